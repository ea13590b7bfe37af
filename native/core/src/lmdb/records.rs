//! Reads the records of a file that LMDB has open and writes, without LMDB and on any thread.
//!
//! The pages that a transaction has written stay as they are until a later one needs room, and it takes none that a read
//! transaction may still see. So whoever asks for `newest` holds one of LMDB's read transactions that sees this state,
//! for as long as the records are used.

use super::mmap::Mmap;
use super::page::{HEADER_BYTES, Kind, Meta, Node, Page, Tree, ValueLocation};
use super::{LmdbError, Prefetch, compression, corrupt};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

/// The bucket of records; lmdb-js ends a database's name with a zero.
pub const KEY_BUCKET_NAME: &[u8] = b"key\0";
const CHECKS_NAME: &[u8] = b"checks\0";
const DIGESTS: &[u8] = b"digests";
/// Of a record's key: main revision, '_', sub revision. A tombstone's has one byte more.
pub const KEY_BYTES: usize = 17;
/// So many records are looked for at a time: what one needs of the memory comes while the others ask for theirs.
pub const LOOKUP_BATCH_SIZE: usize = 16;
/// Some slices of a scan.
const READ_AHEAD_BYTES: usize = 1 << 20;
const MAP_BYTES_MIN: usize = 64 << 20;
/// Levels of pages that are read at a time: about 150 leaves.
const CHUNK_LEVELS: u16 = 2;

/// Of a put: main and sub.
pub type Revision = (u64, u64);
/// Whoever visits a tree says false when it has seen enough.
type Visit<'v, 'p> = dyn FnMut(&'p [u8], &ValueLocation<'p>) -> Result<bool, LmdbError> + 'v;
/// Is told key and stored value of a record.
type RecordVisit<'v> = dyn FnMut(&[u8], &[u8]) -> Result<(), LmdbError> + 'v;

/// The file, open beside LMDB.
pub struct RecordFile {
    file: Arc<File>,
    map: Mutex<Option<Arc<Mmap>>>,
}

/// All records as one transaction left them.
pub struct Records {
    pages: Pages,
    main: Tree,
    tree: Tree,
}

/// Neighbouring records: those below a page.
#[derive(Clone, Copy)]
pub struct Subtree {
    page: u64,
    levels: u16,
}

/// What a transaction sees of the file.
struct Pages {
    map: Arc<Mmap>,
    page_bytes: usize,
    last_page: u64,
}

impl RecordFile {
    /// # Errors
    /// When it cannot be opened.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            file: Arc::new(File::open(path)?),
            map: Mutex::default(),
        })
    }

    /// The records as of the last transaction, none being on its way to the file.
    ///
    /// # Errors
    /// When pages on the way to them are damaged, or the file cannot be read.
    pub fn newest(&self) -> Result<Records, LmdbError> {
        let meta = Meta::newest(&self.file)?;
        let length = (meta.last_page as usize)
            .checked_add(1)
            .and_then(|pages| pages.checked_mul(meta.page_bytes));
        let Some(length) = length else {
            return corrupt(format!("invalid last page number {}", meta.last_page));
        };
        let pages = Pages {
            map: self.map(length)?,
            page_bytes: meta.page_bytes,
            last_page: meta.last_page,
        };
        match pages.bucket(&meta.main, KEY_BUCKET_NAME)? {
            Some(tree) => Ok(Records {
                pages,
                main: meta.main,
                tree,
            }),
            None => corrupt("the main tree has no bucket \"key\""),
        }
    }

    /// For any thread, whatever transactions are under way.
    #[must_use]
    pub fn prefetch(&self, revision: Revision) -> Prefetch {
        let file = self.file.clone();
        Prefetch { file, revision }
    }

    /// A map that reaches so far. The file grows, so a new one is made for twice as much.
    fn map(&self, length: usize) -> io::Result<Arc<Mmap>> {
        let mut cached = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(map) = cached.as_ref().filter(|map| map.length() >= length) {
            return Ok(map.clone());
        }
        let map = Arc::new(Mmap::new(&self.file, (2 * length).max(MAP_BYTES_MIN))?);
        *cached = Some(map.clone());
        Ok(map)
    }
}

/// A record where it lies in the file.
#[derive(Clone, Copy, Default)]
pub struct StoredRecord<'r> {
    key: [u8; KEY_BYTES],
    bytes: &'r [u8],
}

impl StoredRecord<'_> {
    /// The record itself, its checksum verified; `None` when it is not what was written. See `compression::open`.
    pub fn decode<'a>(&'a self, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        compression::decode(&self.key, self.bytes, buffer)
    }
}

/// A record on the way to it.
#[derive(Clone, Copy)]
struct Lookup<'r> {
    key: [u8; KEY_BYTES],
    page: u64,
    leaf: Option<Page<'r>>,
    slot: usize,
}

impl Records {
    /// Finds the records of up to `TOGETHER` revisions.
    ///
    /// # Errors
    /// Which one is not there.
    pub fn find<'r>(
        &'r self,
        finder: &mut LeafFinder,
        revisions: &[Revision],
    ) -> Result<[StoredRecord<'r>; LOOKUP_BATCH_SIZE], usize> {
        let empty = Lookup {
            key: [0; KEY_BYTES],
            page: 0,
            leaf: None,
            slot: 0,
        };
        let mut all = [empty; LOOKUP_BATCH_SIZE];
        let lookups = &mut all[..revisions.len()];
        for (i, (lookup, &(main, sub))) in lookups.iter_mut().zip(revisions).enumerate() {
            lookup.key = key_of((main, sub));
            lookup.page = finder.leaf_of(self, main, &lookup.key).map_err(|_| i)?;
        }
        for (i, lookup) in lookups.iter_mut().enumerate() {
            lookup.leaf = Some(self.pages.page(lookup.page, true).map_err(|_| i)?);
        }
        for (lookup, &(main, _)) in lookups.iter_mut().zip(revisions) {
            lookup.slot = lookup.leaf.map_or(0, |leaf| likely_slot(&leaf, main));
        }
        let mut found = [StoredRecord::default(); LOOKUP_BATCH_SIZE];
        for (i, lookup) in lookups.iter().enumerate() {
            found[i] = StoredRecord {
                key: lookup.key,
                bytes: self.stored(lookup).map_err(|_| i)?,
            };
        }
        Ok(found)
    }

    /// Has the disk begin to read what lies behind a put's record: mostly the next ones, as records are appended.
    pub fn read_ahead(&self, revision: Revision) {
        if let Ok([record, ..]) = self.find(&mut LeafFinder::default(), &[revision]) {
            self.pages
                .map
                .prefetch_after(record.bytes, READ_AHEAD_BYTES);
        }
    }

    /// The value with its checksum.
    fn stored<'r>(&'r self, lookup: &Lookup<'r>) -> Result<&'r [u8], LmdbError> {
        let Some(leaf) = lookup.leaf else {
            return corrupt("no leaf page for the record");
        };
        let node = match node_of(&leaf, lookup)? {
            Some(node) => node,
            None => return corrupt("record not found"),
        };
        match node.value_location() {
            Some(location) => self.pages.value(&location),
            None => corrupt(format!(
                "a node of page {} extends past the end of the page",
                leaf.number
            )),
        }
    }

    /// What the same transaction has stored of all buckets' digests, which no other has: their checksum is still behind
    /// them.
    ///
    /// # Errors
    /// When a page on the way to them is damaged.
    pub fn digests(&self) -> Result<Option<&[u8]>, LmdbError> {
        let Some(checks) = self.pages.bucket(&self.main, CHECKS_NAME)? else {
            return Ok(None);
        };
        let mut found = None;
        self.pages.visit_tree(&checks, &mut |key, location| {
            if key == DIGESTS {
                found = Some(self.pages.value(location)?);
            }
            Ok(found.is_none())
        })?;
        Ok(found)
    }

    /// All of them; `None`: there are none.
    #[must_use]
    pub fn root(&self) -> Option<Subtree> {
        let levels = self.tree.depth;
        self.tree.root.map(|page| Subtree { page, levels })
    }

    /// The first piece of a part that is read soon; the other pieces are put on `waiting`, the next one last.
    ///
    /// # Errors
    /// When a page above them is damaged.
    pub fn split_first_chunk(
        &self,
        part: Subtree,
        pending: &mut Vec<Subtree>,
    ) -> Result<Subtree, LmdbError> {
        let mut first = part;
        while first.levels > CHUNK_LEVELS {
            let page = self.pages.page(first.page, false)?;
            let levels = first.levels - 1;
            for i in (1..page.node_count()).rev() {
                let page = page.node(i)?.child();
                pending.push(Subtree { page, levels });
            }
            let page = page.node(0)?.child();
            first = Subtree { page, levels };
        }
        Ok(first)
    }

    /// Goes on with a CRC over key and value of a part's records, which it verifies, in order of revision. `counts` is asked
    /// of each key whether its record counts; `None`: no further one does. The result is the CRC and how many bytes it is
    /// of.
    ///
    /// # Errors
    /// When a page is damaged, or a record is not what was written.
    pub fn hash(
        &self,
        part: &Subtree,
        crc: u32,
        filter: &dyn Fn(&[u8]) -> Option<bool>,
    ) -> Result<(u32, usize), LmdbError> {
        let mut hash = (crc, 0);
        let mut buffer = Vec::new();
        self.pages
            .visit_subtree(part.page, part.levels, &mut |key, location| {
                let Some(is_included) = filter(key) else {
                    return Ok(false);
                };
                let stored = self.pages.value(location)?;
                let Some((crc, length)) = compression::hash(hash.0, key, stored, &mut buffer)
                else {
                    return corrupt("a record fails its checksum");
                };
                if is_included {
                    hash = (crc, hash.1 + length);
                }
                Ok(true)
            })?;
        Ok(hash)
    }
}

/// A pass over all records, leaf by leaf.
pub struct LeafCursor {
    records: Arc<Records>,
    /// The branches above the last leaf, the root first, and the child of each that comes next.
    branches: Vec<(u64, usize)>,
    /// Where it begins.
    root: Option<u64>,
}

impl LeafCursor {
    #[must_use]
    pub fn new(records: Arc<Records>) -> Self {
        Self {
            root: records.tree.root,
            records,
            branches: Vec::new(),
        }
    }

    /// Visits key and stored value of each record on the next leaf; false: there is none.
    ///
    /// # Errors
    /// When a page is damaged, or what the visitor says.
    pub fn visit_next_leaf(&mut self, visit: &mut RecordVisit<'_>) -> Result<bool, LmdbError> {
        let next = match self.root.take() {
            Some(root) => Some(root),
            None => self.next_child()?,
        };
        let Some(mut number) = next else {
            return Ok(false);
        };
        let Records { pages, tree, .. } = &*self.records;
        while self.branches.len() + 1 < usize::from(tree.depth) {
            self.branches.push((number, 1));
            number = pages.page(number, false)?.node(0)?.child();
        }
        pages.visit_subtree(number, 1, &mut |key, location| {
            visit(key, pages.value(location)?)?;
            Ok(true)
        })
    }

    fn next_child(&mut self) -> Result<Option<u64>, LmdbError> {
        while let Some((number, next)) = self.branches.last_mut() {
            let page = self.records.pages.page(*number, false)?;
            if *next < page.node_count() {
                *next += 1;
                return Ok(Some(page.node(*next - 1)?.child()));
            }
            self.branches.pop();
        }
        Ok(None)
    }
}

impl Pages {
    fn bucket(&self, main: &Tree, wanted_name: &[u8]) -> Result<Option<Tree>, LmdbError> {
        let mut tree = None;
        self.visit_tree(main, &mut |name, location| {
            if let (true, ValueLocation::Tree(bytes)) = (name == wanted_name, location) {
                tree = Some(Tree::read(bytes));
            }
            Ok(tree.is_none())
        })?;
        Ok(tree)
    }

    fn bytes(&self, number: u64, count: usize) -> Result<&[u8], LmdbError> {
        let is_in_range = number >= 2 && number.saturating_add(count as u64) <= self.last_page + 1;
        let bytes = (number as usize)
            .checked_mul(self.page_bytes)
            .filter(|_| is_in_range)
            .and_then(|start| self.map.get(start, count * self.page_bytes));
        match bytes {
            Some(bytes) => Ok(bytes),
            None => corrupt(format!("reference to nonexistent page {number}")),
        }
    }

    fn page(&self, number: u64, is_leaf: bool) -> Result<Page<'_>, LmdbError> {
        let page = Page::parse(self.bytes(number, 1)?, number)?;
        let kind = if is_leaf { Kind::Leaf } else { Kind::Branch };
        if page.kind == kind {
            Ok(page)
        } else {
            corrupt(format!(
                "page {number} has the unexpected type {:?}",
                page.kind
            ))
        }
    }

    /// The value that is at a place, or on pages of its own from there on.
    fn value<'p>(&'p self, location: &ValueLocation<'p>) -> Result<&'p [u8], LmdbError> {
        match *location {
            ValueLocation::Inline(value) => Ok(value),
            ValueLocation::Tree(_) => corrupt("a record is a tree"),
            ValueLocation::Overflow { page, bytes } => {
                let pages = (HEADER_BYTES + bytes).div_ceil(self.page_bytes);
                let all = self.bytes(page, pages)?;
                let header = Page::parse(all, page)?;
                if header.kind != Kind::Overflow || header.overflow_page_count() < pages as u64 {
                    return corrupt(format!(
                        "page {page} is not an overflow page for a value of {bytes} bytes"
                    ));
                }
                Ok(&all[HEADER_BYTES..HEADER_BYTES + bytes])
            }
        }
    }

    /// Visits the entries of a tree in order.
    fn visit_tree<'p>(&'p self, tree: &Tree, visit: &mut Visit<'_, 'p>) -> Result<(), LmdbError> {
        match tree.root {
            Some(root) => self.visit_subtree(root, tree.depth, visit).map(drop),
            None => Ok(()),
        }
    }

    /// Of a page so many levels above the ground; false when enough was seen.
    fn visit_subtree<'p>(
        &'p self,
        number: u64,
        levels: u16,
        visit: &mut Visit<'_, 'p>,
    ) -> Result<bool, LmdbError> {
        let page = self.page(number, levels <= 1)?;
        for i in 0..page.node_count() {
            let node = page.node(i)?;
            let should_continue = match (page.kind, node.value_location()) {
                (Kind::Branch, _) => self.visit_subtree(node.child(), levels - 1, visit)?,
                (_, Some(location)) => visit(node.key, &location)?,
                _ => {
                    return corrupt(format!(
                        "node {i} of page {number} extends past the end of the page"
                    ));
                }
            };
            if !should_continue {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Finds the leaves of records. Revisions that follow the one before are mostly on the same.
#[derive(Default)]
pub struct LeafFinder {
    leaf: u64,
    /// Records above this main revision, and below that one, are on that leaf.
    lower_bound: u64,
    upper_bound: u64,
}

impl LeafFinder {
    /// The number of the leaf on which the record is, if it is there at all.
    fn leaf_of(
        &mut self,
        records: &Records,
        main: u64,
        key: &[u8; KEY_BYTES],
    ) -> Result<u64, LmdbError> {
        if self.lower_bound < main && main < self.upper_bound {
            return Ok(self.leaf);
        }
        let Some(mut number) = records.tree.root else {
            return corrupt("there are no records");
        };
        self.upper_bound = u64::MAX;
        for _ in 1..records.tree.depth {
            let page = records.pages.page(number, false)?;
            // The first node's key is not written: it stands for all that are below the second one's.
            let next = first_greater(&page, main, key, 1)?;
            if next < page.node_count() {
                self.upper_bound = page.key_prefix(next);
            }
            number = page.node(next - 1)?.child();
        }
        (self.leaf, self.lower_bound) = (number, main);
        Ok(number)
    }
}

/// That of a put's record.
pub fn key_of((main, sub): Revision) -> [u8; KEY_BYTES] {
    let mut key = [b'_'; KEY_BYTES];
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[9..].copy_from_slice(&sub.to_be_bytes());
    key
}

/// Where a record would be if the revisions on the leaf were evenly spread; they follow each other until a compaction.
fn likely_slot(leaf: &Page, main: u64) -> usize {
    let last = leaf.node_count().saturating_sub(1);
    if last == 0 {
        return 0;
    }
    let (low, high) = (leaf.key_prefix(0), leaf.key_prefix(last));
    if main <= low || main >= high {
        return if main <= low { 0 } else { last };
    }
    let share = (main - low) as f64 / (high - low) as f64;
    (share * last as f64 + 0.5) as usize
}

fn node_of<'r>(leaf: &Page<'r>, lookup: &Lookup) -> Result<Option<Node<'r>>, LmdbError> {
    if lookup.slot < leaf.node_count() {
        let node = leaf.node(lookup.slot)?;
        if node.key == lookup.key {
            return Ok(Some(node));
        }
    }
    let main = u64::from_be_bytes(lookup.key[..8].try_into().expect("eight bytes"));
    let Some(slot) = first_greater(leaf, main, &lookup.key, 0)?.checked_sub(1) else {
        return Ok(None);
    };
    let node = leaf.node(slot)?;
    Ok((node.key == lookup.key).then_some(node))
}

/// The first node from `from` on whose key, a record's, is above; the count of nodes when there is none.
pub fn first_greater(page: &Page, main: u64, key: &[u8], from: usize) -> Result<usize, LmdbError> {
    let (mut low, mut high) = (from, page.node_count().max(from));
    while low < high {
        let middle = low.midpoint(high);
        let start = page.key_prefix(middle);
        if start < main || (start == main && page.node(middle)?.key <= key) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
