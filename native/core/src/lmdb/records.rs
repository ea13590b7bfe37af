//! Reads records from any thread, bypassing LMDB, while LMDB has the file open for writing.
//!
//! The pages of a transaction remain unchanged until a later one reuses them, and LMDB never reuses a page that a read
//! transaction can still see. The caller of `newest` must therefore hold an LMDB read transaction on that state for as
//! long as it uses the records.

use super::digest::{Digest, StoredDigests};
use super::mmap::Mmap;
use super::page::{DEPTH_MAX, HEADER_BYTES, Kind, Meta, Node, Page, Tree, ValueLocation};
use super::{LmdbError, Prefetch, checked_value, compression, corrupt};
use crate::sync::lock;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// Name of the bucket that holds the records. lmdb-js terminates database names with a zero byte.
pub const KEY_BUCKET_NAME: &[u8] = b"key\0";
const CHECKS_NAME: &[u8] = b"checks\0";
const DIGESTS: &[u8] = b"digests";
/// Length of a record's key: main revision, '_', sub revision. A tombstone's key has one more byte.
pub const KEY_BYTES: usize = 17;
/// Lookups are interleaved in batches of this size, so that their CPU cache misses overlap.
pub const LOOKUP_BATCH_SIZE: usize = 16;
/// Read-ahead size, enough for a few slices of a scan.
const READ_AHEAD_BYTES: usize = 1 << 20;
const MAP_BYTES_MIN: usize = 64 << 20;
/// Height of a subtree that is read as one chunk: about 150 leaves.
const CHUNK_LEVELS: u16 = 2;

/// The main and sub revision of a put.
pub type Revision = (u64, u64);
/// Visitor of a tree's entries. Returns false to stop.
type Visit<'v, 'p> = dyn FnMut(&'p [u8], &ValueLocation<'p>) -> Result<bool, LmdbError> + 'v;
/// Visitor that receives each record's key and stored value.
type RecordVisit<'v> = dyn FnMut(&[u8], &[u8]) -> Result<(), LmdbError> + 'v;

/// A handle on the database file, separate from LMDB's.
pub struct RecordFile {
    file: Arc<File>,
    map: Mutex<Option<Arc<Mmap>>>,
    /// Size that the page cache can reach. In a file that may outgrow it, a page fault loads no neighboring pages,
    /// because they would evict more than they gain.
    pub cache_bytes: usize,
}

/// A view of all records as of one transaction.
pub struct Records {
    pages: Pages,
    main: Tree,
    tree: Tree,
}

/// The consecutive records under one page.
#[derive(Clone, Copy)]
pub struct Subtree {
    page: u64,
    levels: u16,
}

/// The pages of the file as of one transaction.
struct Pages {
    map: Arc<Mmap>,
    page_bytes: usize,
    last_page: u64,
    transaction: u64,
}

impl RecordFile {
    /// Opens the file read-only.
    ///
    /// # Errors
    /// Fails if the file cannot be opened.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            file: Arc::new(File::open(path)?),
            map: Mutex::default(),
            cache_bytes: usize::MAX,
        })
    }

    /// Returns the records as of the latest transaction. No commit may be in progress.
    ///
    /// # Errors
    /// Fails if the main tree is corrupt or the file cannot be read.
    pub fn newest(&self) -> Result<Records, LmdbError> {
        let meta = Meta::newest(&self.file)?;
        let length = (meta.last_page as usize)
            .checked_add(1)
            .and_then(|pages| pages.checked_mul(meta.page_bytes))
            .filter(|&length| length <= usize::MAX / 2);
        let Some(length) = length else {
            return corrupt(format!("invalid last page number {}", meta.last_page));
        };
        let pages = Pages {
            map: self.map(length)?,
            page_bytes: meta.page_bytes,
            last_page: meta.last_page,
            transaction: meta.transaction,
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

    /// Creates a prefetch request, which can run on any thread regardless of transactions in progress.
    #[must_use]
    pub fn prefetch(&self, mut revisions: Vec<Revision>) -> Prefetch {
        let file = self.file.clone();
        revisions.sort_unstable();
        Prefetch { file, revisions }
    }

    /// Returns a mapping of at least `length` bytes. A new mapping is twice that size, because the file grows.
    fn map(&self, length: usize) -> io::Result<Arc<Mmap>> {
        let mut cached = lock(&self.map);
        if let Some(map) = cached.as_ref().filter(|map| map.length() >= length) {
            return Ok(map.clone());
        }
        let mut map = Mmap::new(&self.file, (2 * length).max(MAP_BYTES_MIN))?;
        if map.length() > self.cache_bytes {
            map.disable_read_ahead();
        }
        Ok(cached.insert(Arc::new(map)).clone())
    }
}

/// A record in its stored form, borrowed from the file.
#[derive(Clone, Copy, Default)]
pub struct StoredRecord<'r> {
    key: [u8; KEY_BYTES],
    bytes: &'r [u8],
}

impl StoredRecord<'_> {
    /// Returns the uncompressed, verified record, or `None` if it is corrupt. See `compression::decode`.
    pub fn decode<'a>(&'a self, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        compression::decode(&self.key, self.bytes, buffer)
    }
}

/// The state of one lookup in a batch.
#[derive(Clone, Copy)]
struct Lookup<'r> {
    key: [u8; KEY_BYTES],
    page: u64,
    leaf: Option<Page<'r>>,
    slot: usize,
}

impl Records {
    /// Looks up the records of up to `LOOKUP_BATCH_SIZE` revisions.
    ///
    /// # Errors
    /// Returns the index of a revision that could not be found.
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
            let previous = finder.leaf;
            lookup.page = finder.leaf_of(self, main, &lookup.key).map_err(|_| i)?;
            if lookup.page != previous {
                self.pages.expect_access(lookup.page, 1);
            }
        }
        for (i, lookup) in lookups.iter_mut().enumerate() {
            lookup.leaf = Some(self.pages.page(lookup.page, true).map_err(|_| i)?);
        }
        for (lookup, &(main, _)) in lookups.iter_mut().zip(revisions) {
            lookup.slot = lookup.leaf.map_or(0, |leaf| likely_slot(&leaf, main));
        }
        let mut locations = [ValueLocation::Inline(&[]); LOOKUP_BATCH_SIZE];
        for (i, lookup) in lookups.iter().enumerate() {
            locations[i] = locate(lookup).map_err(|_| i)?;
            if let ValueLocation::Overflow { page, bytes } = locations[i] {
                self.pages.expect_access(page, self.pages.count_for(bytes));
            }
        }
        let mut found = [StoredRecord::default(); LOOKUP_BATCH_SIZE];
        for (i, lookup) in lookups.iter().enumerate() {
            found[i] = StoredRecord {
                key: lookup.key,
                bytes: self.pages.value(&locations[i]).map_err(|_| i)?,
            };
        }
        Ok(found)
    }

    /// Starts read-ahead of the data after a put's record. Records are appended, so that is usually the next records.
    pub fn read_ahead(&self, revision: Revision) {
        if let Ok([record, ..]) = self.find(&mut LeafFinder::default(), &[revision]) {
            self.pages
                .map
                .prefetch_after(record.bytes, READ_AHEAD_BYTES);
        }
    }

    /// Verifies the branches and leaves that hold the revisions `from` to `to`, but not the values.
    ///
    /// # Errors
    /// Fails if one of these pages is corrupt.
    pub fn verify_pages(&self, from: Revision, to: Revision) -> Result<(), LmdbError> {
        let mut pending = Vec::from_iter(self.root());
        while let Some(Subtree { page, levels }) = pending.pop() {
            let page = self.pages.page(page, levels <= 1)?;
            page.verify(self.transaction())?;
            page.verify_order()?;
            if page.kind == Kind::Branch {
                let after =
                    |revision: Revision| first_greater(&page, revision.0, &key_of(revision), 1);
                for i in after(from)? - 1..after(to)? {
                    pending.push(Subtree {
                        page: page.node(i)?.child(),
                        levels: levels - 1,
                    });
                }
            }
        }
        Ok(())
    }

    /// Fails unless `found` is the digest that was stored for the records. A new environment has none.
    pub(super) fn check_digest(&self, found: &Digest) -> Result<(), LmdbError> {
        let Some(stored) = self.digests()? else {
            return Ok(());
        };
        let (digests, _) = checked_value("checks", DIGESTS, stored)?;
        StoredDigests::decode(Some(digests))?.check(b"key", "key", found)
    }

    pub(super) fn transaction(&self) -> u64 {
        self.pages.transaction
    }

    pub(super) fn file(&self) -> &File {
        &self.pages.map.file
    }

    pub(super) fn page_bytes(&self) -> usize {
        self.pages.page_bytes
    }

    /// Returns the file offset of page `number`. Fails unless `count` pages exist there.
    pub(super) fn offset_of(&self, number: u64, count: usize) -> Result<u64, LmdbError> {
        self.pages.bytes(number, count)?;
        Ok(number * self.pages.page_bytes as u64)
    }

    /// Fails unless page `page` starts the overflow pages of a value of this length.
    pub(super) fn check_overflow(&self, page: u64, bytes: usize) -> Result<(), LmdbError> {
        let location = ValueLocation::Overflow { page, bytes };
        self.pages.value(&location).map(drop)
    }

    /// Returns the numbers of up to `count` consecutive leaves, starting with the one where `from` belongs. Reads only
    /// branch pages.
    pub(super) fn leaves_from(&self, from: Revision, count: usize) -> Result<Vec<u64>, LmdbError> {
        let key = key_of(from);
        let mut pages = Vec::from_iter(self.tree.root);
        for _ in 1..self.tree.depth {
            let mut children = Vec::new();
            for number in pages {
                if children.len() == count {
                    break;
                }
                let branch = self.pages.page(number, false)?;
                let first = first_greater(&branch, from.0, &key, 1)? - 1;
                for i in (first..branch.node_count()).take(count - children.len()) {
                    children.push(branch.node(i)?.child());
                }
            }
            pages = children;
        }
        Ok(pages)
    }

    /// Returns the bucket digests that the same transaction stored, still followed by their checksum. They differ from
    /// those of any other transaction.
    ///
    /// # Errors
    /// Fails if a page on the path to them is corrupt.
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

    /// Returns the whole tree, or `None` if there are no records.
    #[must_use]
    pub fn root(&self) -> Option<Subtree> {
        let levels = self.tree.depth;
        self.tree.root.map(|page| Subtree { page, levels })
    }

    /// Splits `part` and returns its first chunk, a subtree small enough to read quickly. The remaining subtrees are
    /// pushed onto `pending`, with the next one last.
    ///
    /// # Errors
    /// Fails if a branch page is corrupt.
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

    /// Verifies the records of a subtree and extends `crc` with their keys and values, in revision order. `filter`
    /// returns whether to include a key's record. Returns the CRC and the number of bytes hashed. All records are added
    /// to `digest`.
    ///
    /// # Errors
    /// Fails if a page is corrupt or a record fails its checksum.
    pub fn hash(
        &self,
        part: &Subtree,
        crc: u32,
        filter: &dyn Fn(&[u8]) -> bool,
        digest: &mut Digest,
    ) -> Result<(u32, usize), LmdbError> {
        let mut hash = (crc, 0);
        let mut buffer = Vec::new();
        self.pages
            .visit_subtree(part.page, part.levels, &mut |key, location| {
                let stored = self.pages.value(location)?;
                let Some((crc, length)) = compression::hash(hash.0, key, stored, &mut buffer)
                else {
                    return corrupt("a record fails its checksum");
                };
                digest.add_record(stored);
                if filter(key) {
                    hash = (crc, hash.1 + length);
                }
                Ok(true)
            })?;
        Ok(hash)
    }
}

/// Iterates over all records, one leaf at a time.
pub struct LeafCursor {
    records: Arc<Records>,
    /// The branches on the path to the last leaf, root first, each with the index of its next child.
    branches: Vec<(u64, usize)>,
    /// The root page, until the first leaf has been visited.
    root: Option<u64>,
    /// Digest of the records visited so far.
    digest: Digest,
}

impl LeafCursor {
    #[must_use]
    pub fn new(records: Arc<Records>) -> Self {
        Self {
            root: records.tree.root,
            records,
            branches: Vec::new(),
            digest: Digest::default(),
        }
    }

    /// Visits the key and stored value of each record on the next leaf. Returns false if no leaf is left.
    ///
    /// # Errors
    /// Fails if a page is corrupt, the visitor fails, or the end is reached without all records.
    pub fn visit_next_leaf(&mut self, visit: &mut RecordVisit<'_>) -> Result<bool, LmdbError> {
        let next = match self.root.take() {
            Some(root) => Some(root),
            None => self.next_child()?,
        };
        let Some(mut number) = next else {
            self.records.check_digest(&self.digest)?;
            return Ok(false);
        };
        let Records { pages, tree, .. } = &*self.records;
        while self.branches.len() + 1 < usize::from(tree.depth) {
            self.branches.push((number, 1));
            number = pages.page(number, false)?.node(0)?.child();
        }
        pages.visit_subtree(number, 1, &mut |key, location| {
            let stored = pages.value(location)?;
            self.digest.add_record(stored);
            visit(key, stored)?;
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
        check_depth(main)?;
        let mut tree = None;
        self.visit_tree(main, &mut |name, location| {
            if let (true, ValueLocation::Tree(bytes)) = (name == wanted_name, location) {
                check_depth(tree.insert(Tree::read(bytes)))?;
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

    /// Returns a value, which is stored either inline or on overflow pages.
    fn value<'p>(&'p self, location: &ValueLocation<'p>) -> Result<&'p [u8], LmdbError> {
        match *location {
            ValueLocation::Inline(value) => Ok(value),
            ValueLocation::Tree(_) => corrupt("a record is a tree"),
            ValueLocation::Overflow { page, bytes } => {
                let all = self.bytes(page, self.count_for(bytes))?;
                overflow_value(all, page, bytes, self.page_bytes)
            }
        }
    }

    /// Returns the number of overflow pages that a value of this length needs.
    fn count_for(&self, bytes: usize) -> usize {
        (HEADER_BYTES + bytes).div_ceil(self.page_bytes)
    }

    /// Announces that these pages are about to be read, so that the disk reads of several lookups overlap.
    fn expect_access(&self, number: u64, count: usize) {
        if let Ok(bytes) = self.bytes(number, count) {
            self.map.expect_access(bytes);
        }
    }

    /// Announces the pages to which `page` refers. Adjacent ones share a system call and a disk read.
    fn expect_children(&self, page: &Page) {
        if self.map.reads_ahead {
            return;
        }
        let (mut first, mut pages) = (0, 0);
        for node in (0..page.node_count()).filter_map(|i| page.node(i).ok()) {
            let (number, count) = match (page.kind, node.value_location()) {
                (Kind::Branch, _) => (node.child(), 1),
                (_, Some(ValueLocation::Overflow { page, bytes })) => (page, self.count_for(bytes)),
                _ => continue,
            };
            if number.checked_sub(first) != Some(pages as u64) {
                self.expect_access(first, pages);
                (first, pages) = (number, 0);
            }
            pages += count;
        }
        self.expect_access(first, pages);
    }

    /// Visits the entries of a tree in order.
    fn visit_tree<'p>(&'p self, tree: &Tree, visit: &mut Visit<'_, 'p>) -> Result<(), LmdbError> {
        match tree.root {
            Some(root) => self.visit_subtree(root, tree.depth, visit).map(drop),
            None => Ok(()),
        }
    }

    /// Visits the entries under page `number`, whose subtree has `levels` levels. Returns false if the visitor stopped.
    fn visit_subtree<'p>(
        &'p self,
        number: u64,
        levels: u16,
        visit: &mut Visit<'_, 'p>,
    ) -> Result<bool, LmdbError> {
        let page = self.page(number, levels <= 1)?;
        self.expect_children(&page);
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

/// Rejects an impossible depth. Only the depth ends a descent through corrupt branches that form a cycle.
fn check_depth(tree: &Tree) -> Result<(), LmdbError> {
    if tree.depth > DEPTH_MAX {
        return corrupt(format!("a tree has the invalid depth {}", tree.depth));
    }
    Ok(())
}

/// Finds the leaf of a record. Caches the last result, because consecutive revisions are usually on the same leaf.
#[derive(Default)]
pub struct LeafFinder {
    leaf: u64,
    /// Records whose main revision is strictly between these bounds are on `leaf`.
    lower_bound: u64,
    upper_bound: u64,
}

impl LeafFinder {
    /// Returns the number of the leaf that holds the record, if the record exists.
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
            // The first node's key is not stored: its child covers all keys less than the second key.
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

/// Returns the key of a put's record.
pub fn key_of((main, sub): Revision) -> [u8; KEY_BYTES] {
    let mut key = [b'_'; KEY_BYTES];
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[9..].copy_from_slice(&sub.to_be_bytes());
    key
}

/// Decodes the main and sub revision from a record's key.
pub fn revision_of(key: &[u8]) -> Option<Revision> {
    let main = key.get(..8)?.try_into().ok()?;
    let sub = key.get(9..KEY_BYTES)?.try_into().ok()?;
    Some((u64::from_be_bytes(main), u64::from_be_bytes(sub)))
}

/// Returns the value of `bytes` bytes in `pages`, which are the overflow pages from page `number` on.
pub fn overflow_value(
    pages: &[u8],
    number: u64,
    bytes: usize,
    page_bytes: usize,
) -> Result<&[u8], LmdbError> {
    let header = Page::parse(pages, number)?;
    let count = (pages.len() / page_bytes) as u64;
    if header.kind != Kind::Overflow || header.overflow_page_count() < count {
        return corrupt(format!(
            "page {number} is not an overflow page for a value of {bytes} bytes"
        ));
    }
    Ok(&pages[HEADER_BYTES..HEADER_BYTES + bytes])
}

/// Returns the location of the value that a lookup has found.
fn locate<'r>(lookup: &Lookup<'r>) -> Result<ValueLocation<'r>, LmdbError> {
    let Some(leaf) = lookup.leaf else {
        return corrupt("no leaf page for the record");
    };
    match node_of(&leaf, lookup)?.and_then(|node| node.value_location()) {
        Some(location) => Ok(location),
        None => corrupt(format!("page {} does not hold the record", leaf.number)),
    }
}

/// Estimates a record's slot by interpolating between the leaf's first and last revisions. Revisions are consecutive
/// until a compaction.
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

/// Returns the index of the first node at or after `from` whose key is greater than the record key `key`, or the node
/// count if there is none.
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
