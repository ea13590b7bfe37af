//! Walks and validates the trees of an LMDB file. Every page must be reachable at most once, and no reachable page may
//! be on the free list.

use super::digest::Digest;
use super::page::{
    DEPTH_MAX, HEADER_BYTES, INTEGER_KEY, Kind, Meta, Node, Page, Tree, Value, ValueLocation,
};
use super::{LmdbError, corrupt};
use crate::little_endian::u64_at;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::thread;

/// Flag that lmdb-js sets on trees that use its own key comparison, which is bytewise.
const TREE_FLAGS: u16 = 0x100;

type Visit<'a> = dyn FnMut(&[u8], &Value) -> Result<(), LmdbError> + 'a;
/// Adds an entry to a digest.
type Add<'a> = dyn Fn(&mut Digest, &[u8], &Value) -> Result<(), LmdbError> + Sync + 'a;

/// Number of pages to read ahead when pages are sequential, as in a bucket that was filled in key order.
const PAGES_AHEAD: usize = 64;

pub struct TreeWalker<'f> {
    file: &'f File,
    page_bytes: usize,
    last_page: u64,
    transaction: u64,
    file_pages: u64,
    /// Read-ahead buffer. It holds consecutive pages from `read_ahead_start` on.
    read_ahead: Vec<u8>,
    read_ahead_start: u64,
    /// Bitmap of the pages reached so far.
    reached: Vec<u64>,
    overflow: Vec<u8>,
}

/// Validation state of the tree being walked.
struct TreeProgress<'t> {
    name: &'t str,
    tree: &'t Tree,
    is_integer: bool,
    found: Tree,
    last_key: Option<Vec<u8>>,
    /// Lower bound for all following keys.
    low_key: Vec<u8>,
}

/// A branch's child page and its separator key. The first child has no key.
struct Child {
    key: Option<Vec<u8>>,
    page: u64,
}

impl<'t> TreeProgress<'t> {
    fn new(name: &'t str, tree: &'t Tree) -> Result<Self, LmdbError> {
        let is_integer = tree.flags & INTEGER_KEY != 0;
        let flags_are_valid = if name == "free pages" {
            is_integer
        } else {
            tree.flags & !TREE_FLAGS == 0
        };
        // With depth 0, the descent would never reach the leaf level, where it ends.
        if !flags_are_valid || tree.depth > DEPTH_MAX || tree.root.is_some() != (tree.depth > 0) {
            return corrupt(format!(
                "bucket \"{name}\" has invalid flags {:#x} or depth {}",
                tree.flags, tree.depth
            ));
        }
        let found = Tree {
            branches: 0,
            leaves: 0,
            overflows: 0,
            entries: 0,
            ..tree.clone()
        };
        Ok(Self {
            name,
            tree,
            is_integer,
            found,
            last_key: None,
            low_key: Vec::new(),
        })
    }

    /// Checks that the pages and entries found match the tree's descriptor.
    fn finish(&self) -> Result<(), LmdbError> {
        let Self {
            name, tree, found, ..
        } = self;
        if found == *tree && (tree.root.is_some() || tree.depth == 0) {
            return Ok(());
        }
        corrupt(format!(
            "bucket \"{name}\" is {found:?}, but its descriptor says {tree:?}"
        ))
    }

    /// Checks that a branch's separator key follows all previous keys, and makes it the lower bound for the next ones.
    fn check_separator(&mut self, key: &[u8]) -> Result<(), LmdbError> {
        let follows = self
            .last_key
            .as_ref()
            .is_none_or(|last| self.is_less(last, key));
        if !follows {
            return corrupt(format!(
                "a branch of bucket \"{}\" has the out-of-order separator key \"{}\"",
                self.name,
                key.escape_ascii()
            ));
        }
        self.low_key = key.to_vec();
        Ok(())
    }

    /// Merges the results of another walker, which continued where this one stopped.
    fn merge(&mut self, next: TreeProgress) {
        self.found.branches += next.found.branches;
        self.found.leaves += next.found.leaves;
        self.found.overflows += next.found.overflows;
        self.found.entries += next.found.entries;
        self.last_key = next.last_key.or(self.last_key.take());
    }

    fn is_less(&self, a: &[u8], b: &[u8]) -> bool {
        if self.is_integer && a.len() == 8 && b.len() == 8 {
            return u64_at(a, 0) < u64_at(b, 0);
        }
        a < b
    }

    fn check_key(&mut self, key: &[u8], page: u64) -> Result<(), LmdbError> {
        let follows = self
            .last_key
            .as_ref()
            .is_none_or(|last| self.is_less(last, key));
        let fits = self.low_key.is_empty() || !self.is_less(key, &self.low_key);
        if key.is_empty() || !follows || !fits || (self.is_integer && key.len() != 8) {
            return corrupt(format!(
                "the key \"{}\" on page {page} of bucket \"{}\" is out of order",
                key.escape_ascii(),
                self.name
            ));
        }
        let last = self.last_key.get_or_insert_default();
        last.clear();
        last.extend_from_slice(key);
        Ok(())
    }
}

impl<'f> TreeWalker<'f> {
    pub fn new(file: &'f File, meta: &Meta) -> Result<Self, LmdbError> {
        Ok(Self {
            file,
            page_bytes: meta.page_bytes,
            last_page: meta.last_page,
            transaction: meta.transaction,
            file_pages: file.metadata()?.len() / meta.page_bytes as u64,
            read_ahead: Vec::new(),
            read_ahead_start: 0,
            reached: Vec::new(),
            overflow: Vec::new(),
        })
    }

    /// Visits the entries of a tree in order.
    pub fn tree(&mut self, name: &str, tree: &Tree, visit: &mut Visit) -> Result<(), LmdbError> {
        let mut progress = TreeProgress::new(name, tree)?;
        if let Some(root) = tree.root {
            self.walk_page(&mut progress, root, 1, visit)?;
        }
        progress.finish()
    }

    /// Checks a tree's branch pages, and that they refer to as many distinct leaves as its descriptor says. Reads no leaf.
    pub fn branches(&mut self, name: &str, tree: &Tree) -> Result<(), LmdbError> {
        let mut progress = TreeProgress::new(name, tree)?;
        if let Some(root) = tree.root {
            self.walk_branches(&mut progress, root, 1)?;
        }
        progress.found.overflows = tree.overflows;
        progress.found.entries = tree.entries;
        progress.finish()
    }

    fn walk_branches(
        &mut self,
        progress: &mut TreeProgress,
        number: u64,
        depth: u16,
    ) -> Result<(), LmdbError> {
        if depth == progress.tree.depth {
            progress.found.leaves += 1;
            return self.mark_reached(number, 1);
        }
        for child in self.children(progress, number)? {
            if let Some(key) = child.key {
                progress.check_separator(&key)?;
                progress.last_key = Some(key);
            }
            self.walk_branches(progress, child.page, depth + 1)?;
        }
        Ok(())
    }

    /// Computes the digest of a tree's entries. A tree with branches is read by one thread per core.
    pub fn digest(&mut self, name: &str, tree: &Tree, add: &Add) -> Result<Digest, LmdbError> {
        let threads = match tree.depth {
            0 | 1 => 1,
            _ => crate::sys::cores::usable(),
        };
        let mut digest = Digest::default();
        let root = tree.root.filter(|_| threads > 1);
        let Some(root) = root else {
            self.tree(name, tree, &mut |key, node| add(&mut digest, key, node))?;
            return Ok(digest);
        };
        let mut progress = TreeProgress::new(name, tree)?;
        let children = self.children(&mut progress, root)?;
        let read = |part: &[Child]| {
            let mut walk = self.fork();
            walk.walk_children(name, tree, part, add)
                .map(|read| (walk, read))
        };
        let parts: Vec<_> = thread::scope(|scope| {
            let spawned: Vec<_> = children
                .chunks(children.len().div_ceil(threads))
                .map(|part| {
                    let thread = thread::Builder::new();
                    (part, thread.spawn_scoped(scope, move || read(part)))
                })
                .collect();
            spawned
                .into_iter()
                .map(|(part, thread)| match thread {
                    Ok(thread) => (part, thread.join().expect("a panic aborts the process")),
                    // The thread could not be created, so do its work here.
                    Err(_) => (part, read(part)),
                })
                .collect()
        });
        for (part, read) in parts {
            if let Some(key) = &part[0].key {
                progress.check_separator(key)?;
            }
            let (walk, (next, found)) = read?;
            progress.merge(next);
            digest.merge(&found);
            self.merge(&walk)?;
        }
        progress.finish()?;
        Ok(digest)
    }

    /// Returns the children of a page, which must be a branch.
    fn children(
        &mut self,
        progress: &mut TreeProgress,
        number: u64,
    ) -> Result<Vec<Child>, LmdbError> {
        self.mark_reached(number, 1)?;
        let bytes = self.read_tree_page(number)?;
        let page = Page::parse(&bytes, number)?;
        page.verify(self.transaction)?;
        if page.kind != Kind::Branch || page.node_count() == 0 {
            return corrupt(format!(
                "page {number} of bucket \"{}\" has the unexpected type {:?}",
                progress.name, page.kind
            ));
        }
        progress.found.branches += 1;
        (0..page.node_count())
            .map(|i| {
                let node = page.node(i)?;
                Ok(Child {
                    key: (i > 0).then(|| node.key.to_vec()),
                    page: node.child(),
                })
            })
            .collect()
    }

    /// Walks a run of adjacent children of a tree's root.
    fn walk_children<'t>(
        &mut self,
        name: &'t str,
        tree: &'t Tree,
        children: &[Child],
        add: &Add,
    ) -> Result<(TreeProgress<'t>, Digest), LmdbError> {
        let mut progress = TreeProgress::new(name, tree)?;
        let mut digest = Digest::default();
        for child in children {
            if let Some(key) = &child.key {
                progress.check_separator(key)?;
            }
            self.walk_page(&mut progress, child.page, 2, &mut |key, node| {
                add(&mut digest, key, node)
            })?;
        }
        Ok((progress, digest))
    }

    /// Returns a walker for another thread, with no pages reached yet.
    fn fork(&self) -> Self {
        Self {
            read_ahead: Vec::new(),
            reached: Vec::new(),
            overflow: Vec::new(),
            ..*self
        }
    }

    /// Merges the pages that another walker reached. Fails if both reached the same page.
    fn merge(&mut self, other: &Self) -> Result<(), LmdbError> {
        if self.reached.len() < other.reached.len() {
            self.reached.resize(other.reached.len(), 0);
        }
        for (i, (mine, others)) in self.reached.iter_mut().zip(&other.reached).enumerate() {
            let both = *mine & *others;
            if both != 0 {
                return duplicate_page_error(i as u64 * 64 + u64::from(both.trailing_zeros()));
            }
            *mine |= others;
        }
        Ok(())
    }

    fn walk_page(
        &mut self,
        progress: &mut TreeProgress,
        number: u64,
        depth: u16,
        visit: &mut Visit,
    ) -> Result<(), LmdbError> {
        self.mark_reached(number, 1)?;
        let bytes = self.read_tree_page(number)?;
        let page = Page::parse(&bytes, number)?;
        page.verify(self.transaction)?;
        let kind = if depth == progress.tree.depth {
            Kind::Leaf
        } else {
            Kind::Branch
        };
        if page.kind != kind {
            return corrupt(format!(
                "page {number} of bucket \"{}\" has the unexpected type {:?}",
                progress.name, page.kind
            ));
        }
        for i in 0..page.node_count() {
            let node = page.node(i)?;
            if kind == Kind::Leaf {
                self.visit_leaf_node(progress, &node, number, visit)?;
                continue;
            }
            if i > 0 {
                progress.check_separator(node.key)?;
            }
            self.walk_page(progress, node.child(), depth + 1, visit)?;
        }
        match kind {
            Kind::Branch => progress.found.branches += 1,
            _ => progress.found.leaves += 1,
        }
        Ok(())
    }

    fn visit_leaf_node(
        &mut self,
        progress: &mut TreeProgress,
        node: &Node,
        page: u64,
        visit: &mut Visit,
    ) -> Result<(), LmdbError> {
        progress.check_key(node.key, page)?;
        progress.found.entries += 1;
        match node.value_location() {
            Some(ValueLocation::Inline(value)) => visit(
                node.key,
                &Value {
                    value,
                    is_tree: false,
                },
            ),
            Some(ValueLocation::Tree(value)) => visit(
                node.key,
                &Value {
                    value,
                    is_tree: true,
                },
            ),
            Some(ValueLocation::Overflow { page, bytes }) => {
                progress.found.overflows += self.read_overflow(node, page, bytes)?;
                let value = &self.overflow[HEADER_BYTES..HEADER_BYTES + bytes];
                visit(
                    node.key,
                    &Value {
                        value,
                        is_tree: false,
                    },
                )
            }
            None => corrupt(format!(
                "entry \"{}\" on page {page} of bucket \"{}\" extends past the end of the page",
                node.key.escape_ascii(),
                progress.name
            )),
        }
    }

    /// Reads a value's overflow pages into `self.overflow` and returns their number.
    fn read_overflow(&mut self, node: &Node, number: u64, bytes: usize) -> Result<u64, LmdbError> {
        let pages = (HEADER_BYTES + bytes).div_ceil(self.page_bytes);
        self.mark_reached(number, pages as u64)?;
        let mut buffer = std::mem::take(&mut self.overflow);
        buffer.resize(pages * self.page_bytes, 0);
        self.read(&mut buffer, number)?;
        let header = Page::parse(&buffer, number)?;
        let allocated = header.overflow_page_count();
        if header.kind != Kind::Overflow || allocated < pages as u64 {
            return corrupt(format!(
                "page {number} is not an overflow page for a value of {bytes} bytes"
            ));
        }
        header.verify_overflow(node, self.transaction)?;
        self.overflow = buffer;
        // A value that replaces a longer one of the same transaction keeps all of its pages.
        self.mark_reached(number + pages as u64, allocated - pages as u64)?;
        Ok(allocated)
    }

    /// Returns a page's bytes. If the page directly follows the buffered ones, the next pages are read along with it.
    fn read_tree_page(&mut self, number: u64) -> Result<Vec<u8>, LmdbError> {
        let end = self.read_ahead_start + (self.read_ahead.len() / self.page_bytes) as u64;
        if !(self.read_ahead_start..end).contains(&number) {
            let pages = if number == end { PAGES_AHEAD } else { 1 };
            let available = self.file_pages.saturating_sub(number).min(pages as u64) as usize;
            let mut read_ahead = std::mem::take(&mut self.read_ahead);
            read_ahead.resize(available * self.page_bytes, 0);
            if available > 1 && self.read(&mut read_ahead, number).is_err() {
                // The error may be in a later page that is not in use. Retry with this page alone.
                read_ahead.truncate(self.page_bytes);
            }
            if read_ahead.len() <= self.page_bytes {
                read_ahead.resize(self.page_bytes, 0);
                self.read(&mut read_ahead, number)?;
            }
            (self.read_ahead, self.read_ahead_start) = (read_ahead, number);
        }
        let start = (number - self.read_ahead_start) as usize * self.page_bytes;
        Ok(self.read_ahead[start..start + self.page_bytes].to_vec())
    }

    fn read(&self, bytes: &mut [u8], number: u64) -> Result<(), LmdbError> {
        match self
            .file
            .read_exact_at(bytes, number * self.page_bytes as u64)
        {
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                corrupt(format!("the file ends before page {number}"))
            }
            result => Ok(result?),
        }
    }

    fn mark_reached(&mut self, number: u64, pages: u64) -> Result<(), LmdbError> {
        let end = number.saturating_add(pages);
        if number < 2 || end > self.last_page.saturating_add(1) || end > self.file_pages {
            return corrupt(format!("reference to nonexistent page {number}"));
        }
        for page in number..end {
            let (word, bit) = ((page / 64) as usize, 1 << (page % 64));
            if word >= self.reached.len() {
                self.reached.resize((word + 1) * 2, 0);
            }
            if self.reached[word] & bit != 0 {
                return duplicate_page_error(page);
            }
            self.reached[word] |= bit;
        }
        Ok(())
    }

    /// Checks the tree of free pages. native/lmdb/free-space.c describes its records.
    pub fn check_free_pages(&mut self, tree: &Tree) -> Result<(), LmdbError> {
        let mut free: Vec<(u64, u64)> = Vec::new();
        let (last_page, mut previous_key) = (self.last_page, None);
        self.tree("free pages", tree, &mut |key, node| {
            let key = key.try_into().ok().map(u64::from_le_bytes);
            let Some(key) = key.filter(|&key| previous_key.replace(key) < Some(key)) else {
                return corrupt(UNDECODABLE_FREE_LIST);
            };
            match key.checked_sub(REGION_KEY) {
                None => parse_free_list(node.value, &mut free),
                Some(region) if region <= last_page / REGION_PAGES as u64 => {
                    parse_free_region(region * REGION_PAGES as u64, node.value, &mut free)
                }
                Some(_) => corrupt(UNDECODABLE_FREE_LIST),
            }
        })?;
        // A page that is listed twice would be allocated twice. Only our allocator, which writes the regions, is known
        // never to list one twice.
        let has_regions = previous_key >= Some(REGION_KEY);
        let mut previous_end = 0;
        free.sort_unstable();
        for (first, count) in free {
            let end = first.saturating_add(count);
            if first < 2 || end > self.last_page.saturating_add(1) {
                return corrupt(format!("the free list refers to nonexistent page {first}"));
            }
            if has_regions && first < previous_end {
                return corrupt(format!("page {first} is on the free list twice"));
            }
            previous_end = end;
            for page in first..end {
                let reached = self
                    .reached
                    .get((page / 64) as usize)
                    .is_some_and(|word| word >> (page % 64) & 1 != 0);
                if reached {
                    return corrupt(format!("page {page} is both in use and on the free list"));
                }
            }
        }
        Ok(())
    }
}

fn duplicate_page_error<T>(page: u64) -> Result<T, LmdbError> {
    corrupt(format!("page {page} is used twice"))
}

/// Key of the first part of the bitmap of free pages, and the number of pages in each part.
const REGION_KEY: u64 = 1 << 62;
const REGION_PAGES: usize = 4096;

const UNDECODABLE_FREE_LIST: &str = "the free list cannot be decoded";

fn parse_free_region(
    start: u64,
    value: &[u8],
    free: &mut Vec<(u64, u64)>,
) -> Result<(), LmdbError> {
    if value.len() != 8 + REGION_PAGES / 8 {
        return corrupt(UNDECODABLE_FREE_LIST);
    }
    for bit in (0..REGION_PAGES).filter(|bit| value[8 + bit / 8] >> (bit % 8) & 1 != 0) {
        let page = start + bit as u64;
        match free.last_mut() {
            Some((first, count)) if first.checked_add(*count) == Some(page) => *count += 1,
            _ => free.push((page, 1)),
        }
    }
    Ok(())
}

fn parse_free_list(value: &[u8], free: &mut Vec<(u64, u64)>) -> Result<(), LmdbError> {
    if value.len() < 8
        || !value.len().is_multiple_of(8)
        || u64_at(value, 0) > (value.len() / 8 - 1) as u64
    {
        return corrupt(UNDECODABLE_FREE_LIST);
    }
    let mut count = 1;
    for i in 1..=u64_at(value, 0) as usize {
        let entry = u64_at(value, i * 8).cast_signed();
        match entry {
            0 => {}
            1.. => {
                free.push((entry.cast_unsigned(), count));
                count = 1;
            }
            _ => count = entry.unsigned_abs(),
        }
    }
    Ok(())
}
