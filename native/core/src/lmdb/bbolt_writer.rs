//! Writes the B+trees of a bbolt file, page by page. `bbolt_reader.rs` documents the layout of a page, and
//! `src/storage/bolt/file-writer.ts` assembles the trees into a file.
//!
//! [`BboltTreeWriter`] takes the entries of any bucket from its caller. [`BboltRecordTree`] feeds one with the records
//! of an LMDB environment, which make up etcd's `key` bucket.
//!
//! A bbolt file starts with the location of its root, so a counting pass must precede the pass that writes. Pages are
//! emitted as they are completed, children before their parents, so memory use does not grow with the tree.
//!
//! The file's size counts against etcd's quota, so entries are divided into leaves in the way that takes the fewest
//! pages. Only leaves that bbolt itself leaves whole are used. Larger ones would waste less space, but etcd's next
//! compaction would split them, and could double the file.

use super::records::{LeafCursor, Records};
use super::{CHECKSUM_BYTES, LmdbError, compression, corrupt};
use std::ops::Range;
use std::sync::Arc;

const PAGE_BYTES: usize = 4096;
const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// Maximum number of entries in a leaf of several pages. bbolt splits one with more when it next writes to it.
const OVERFLOW_ENTRIES_MAX: usize = 4;
/// Size of the entries that are collected before they are divided into leaves.
const PENDING_BYTES: usize = 256 << 10;
/// Minimum number of children of a branch before it may be closed, including the one that moves to the next branch.
const FULL_CHILDREN_MIN: usize = 3;

/// Size of the tree in the bbolt file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TreeSize {
    pub entries: u64,
    pub pages: u64,
    /// Number of pages of the root, which is written last.
    pub root_pages: u64,
    /// Size of the leaf if the tree has only one, otherwise `None`.
    pub leaf_bytes: Option<usize>,
}

/// A pass over the entries of one tree, in key order, that either counts or builds its pages.
pub struct BboltTreeWriter {
    pages: Pages,
    /// The entries that are not in a leaf yet.
    pending: Builder,
    /// The branch being filled at each level, lowest level first.
    branches: Vec<Builder>,
    entries: u64,
    /// Set by `finish`.
    size: Option<TreeSize>,
}

impl BboltTreeWriter {
    /// Starts a pass that builds pages numbered from `first_page`, or only counts them if it is `None`.
    #[must_use]
    pub fn new(first_page: Option<u64>) -> Self {
        Self {
            pages: Pages {
                next: first_page.unwrap_or(0),
                count: 0,
                last_count: 0,
                output: first_page.map(|_| Vec::new()),
                read_offset: 0,
            },
            pending: Builder::new(LEAF),
            branches: Vec::new(),
            entries: 0,
            size: None,
        }
    }

    /// Adds a batch of entries. `table` holds the flags, key length and value length of each. `bytes` holds the keys,
    /// each followed by its value unless this is a counting pass.
    ///
    /// # Panics
    /// Panics if `table` does not describe `bytes`, or if the tree is finished.
    pub fn add_batch(&mut self, table: &[u32], mut bytes: &[u8]) {
        let mut take = |length: u32| bytes.split_off(..length as usize).expect("a whole entry");
        for &[flags, key_length, value_length] in table.as_chunks().0 {
            let key = take(key_length);
            let value = if self.only_counts() {
                Value::Counted(value_length as usize)
            } else {
                Value::Known(take(value_length))
            };
            self.add(flags, key, &value);
        }
        assert_eq!(bytes.len(), 0, "bytes after the last entry");
    }

    /// Completes the remaining pages.
    pub fn finish(&mut self) -> TreeSize {
        assert!(self.size.is_none(), "the tree is finished");
        let leaves = self.pending.plan_leaves();
        let leaf_bytes =
            (self.branches.is_empty() && leaves.len() == 1).then(|| self.pending.bytes());
        self.close_leaves(&leaves);
        self.pending = Builder::new(LEAF);
        let mut level = 0;
        while self.branches[level].count() > 1 {
            close_branch(level, &mut self.branches, &mut self.pages);
            level += 1;
        }
        *self.size.insert(TreeSize {
            entries: self.entries,
            pages: self.pages.count,
            root_pages: self.pages.last_count,
            leaf_bytes,
        })
    }

    /// Returns the number of completed pages that have not been read to their end.
    #[must_use]
    pub fn unread_pages(&self) -> usize {
        self.pages.unread().len().div_ceil(PAGE_BYTES)
    }

    /// Moves as many bytes of the completed pages as fit to `into`, and returns their number.
    pub fn read(&mut self, into: &mut [u8]) -> usize {
        let count = self.pages.read(into);
        // Free the buffer now, because JavaScript's garbage collector may keep the writer for a long time.
        if self.size.is_some() && self.pages.unread().is_empty() {
            self.pages.output = None;
        }
        count
    }

    fn only_counts(&self) -> bool {
        self.pages.output.is_none()
    }

    fn add(&mut self, flags: u32, key: &[u8], value: &Value) {
        assert!(self.size.is_none(), "the tree is finished");
        if self.pending.count() >= OVERFLOW_ENTRIES_MAX && self.pending.bytes() >= PENDING_BYTES {
            let mut leaves = self.pending.plan_leaves();
            // The entries that follow may fill the last leaves better.
            let held = (leaves.len() / 2).min(OVERFLOW_ENTRIES_MAX);
            leaves.truncate(leaves.len() - held);
            self.close_leaves(&leaves);
        }
        self.pending.add(flags.into(), key, value);
        self.entries += 1;
    }

    /// Writes the first pending entries as `leaves`, and removes them.
    fn close_leaves(&mut self, leaves: &[Range<usize>]) {
        for leaf in leaves {
            close(
                &self.pending.node(leaf.clone()),
                0,
                &mut self.branches,
                &mut self.pages,
            );
        }
        self.pending
            .remove_first(leaves.last().map_or(0, |leaf| leaf.end));
    }
}

/// A pass over all records that either counts or builds the pages of their bbolt tree.
pub struct BboltRecordTree {
    records: LeafCursor,
    tree: BboltTreeWriter,
}

impl BboltRecordTree {
    /// Starts a pass that builds pages numbered from `first_page`, which `read` drives. If `first_page` is `None`, the
    /// pass only counts them, and `count_step` drives it.
    #[must_use]
    pub fn new(records: Arc<Records>, first_page: Option<u64>) -> Self {
        Self {
            records: LeafCursor::new(records),
            tree: BboltTreeWriter::new(first_page),
        }
    }

    /// Processes up to `leaves` more LMDB leaves. Returns the size once all records are counted.
    ///
    /// # Errors
    /// Fails if a page is corrupt.
    pub fn count_step(&mut self, leaves: usize) -> Result<Option<TreeSize>, LmdbError> {
        for _ in 0..leaves {
            if self.tree.size.is_some() {
                break;
            }
            self.process_next_leaf()?;
        }
        Ok(self.tree.size)
    }

    /// Fills `into` with the next pages and returns the number of bytes. The result is short, or 0, only at the end.
    ///
    /// # Errors
    /// Fails if a page is corrupt or a record fails its checksum.
    pub fn read(&mut self, into: &mut [u8]) -> Result<usize, LmdbError> {
        while self.tree.size.is_none() && self.tree.pages.unread().len() < into.len() {
            self.process_next_leaf()?;
        }
        Ok(self.tree.read(into))
    }

    fn process_next_leaf(&mut self) -> Result<(), LmdbError> {
        let Self { records, tree } = self;
        let mut buffer = Vec::new();
        let has_more = records.visit_next_leaf(&mut |key, stored| {
            let value = if tree.only_counts() {
                Value::Counted(plain_length(key, stored)?)
            } else {
                Value::Known(verified_value(key, stored, &mut buffer)?)
            };
            tree.add(0, key, &value);
            Ok(())
        })?;
        if !has_more {
            tree.finish();
        }
        Ok(())
    }
}

fn verified_value<'a>(
    key: &[u8],
    stored: &'a [u8],
    buffer: &'a mut Vec<u8>,
) -> Result<&'a [u8], LmdbError> {
    match compression::decode(key, stored, buffer) {
        Some(value) => Ok(value),
        None => corrupt(format!(
            "record \"{}\" fails its checksum",
            key.escape_ascii()
        )),
    }
}

fn plain_length(key: &[u8], stored: &[u8]) -> Result<usize, LmdbError> {
    let length = if compression::is_compressed(stored) {
        compression::plain_length(stored)
    } else {
        stored.len().checked_sub(CHECKSUM_BYTES)
    };
    match length {
        Some(length) => Ok(length),
        None => corrupt(format!(
            "record \"{}\" has an invalid length",
            key.escape_ascii()
        )),
    }
}

/// Writes `node`, and adds it as a child to the branch at `level`.
fn close(node: &Node, level: usize, branches: &mut Vec<Builder>, pages: &mut Pages) {
    let number = pages.add(node);
    if level == branches.len() {
        branches.push(Builder::new(BRANCH));
    }
    let parent = &mut branches[level];
    if parent.count() >= FULL_CHILDREN_MIN && parent.bytes() > PAGE_BYTES {
        // Move the last child to the next branch, so that the new child is never a branch's only one. bbolt panics
        // when it rebalances below a branch with a single child.
        let (last, last_key) = parent.pop_child();
        close_branch(level, branches, pages);
        branches[level].add(last, &last_key, &Value::Known(&[]));
    }
    branches[level].add(number, node.first_key(), &Value::Known(&[]));
}

fn close_branch(level: usize, branches: &mut Vec<Builder>, pages: &mut Pages) {
    let branch = std::mem::replace(&mut branches[level], Builder::new(BRANCH));
    close(&branch.node(0..branch.count()), level + 1, branches, pages);
}

/// Output pages in order of completion: children come before their parents.
struct Pages {
    /// Number of the next page.
    next: u64,
    /// Number of pages so far.
    count: u64,
    /// Number of pages that the most recently added node occupies.
    last_count: u64,
    /// The encoded pages, or `None` in a counting pass and after the last page has been read.
    output: Option<Vec<u8>>,
    /// Number of bytes of `output` that have been read.
    read_offset: usize,
}

impl Pages {
    fn add(&mut self, node: &Node) -> u64 {
        let number = self.next;
        self.last_count = node.bytes().div_ceil(PAGE_BYTES) as u64;
        self.next += self.last_count;
        self.count += self.last_count;
        if let Some(output) = &mut self.output {
            node.write(number, self.last_count, output);
        }
        number
    }

    fn unread(&self) -> &[u8] {
        self.output
            .as_ref()
            .map_or(&[], |output| &output[self.read_offset..])
    }

    fn read(&mut self, into: &mut [u8]) -> usize {
        let unread = self.unread();
        let count = unread.len().min(into.len());
        into[..count].copy_from_slice(&unread[..count]);
        self.read_offset += count;
        // Draining moves the remainder, so do it only once half is consumed, not for every chunk of a large node.
        if let Some(output) = self
            .output
            .as_mut()
            .filter(|output| 2 * self.read_offset >= output.len())
        {
            output.drain(..self.read_offset);
            self.read_offset = 0;
        }
        count
    }
}

enum Value<'a> {
    Known(&'a [u8]),
    /// Only the length, in a counting pass.
    Counted(usize),
}

impl Value<'_> {
    fn length(&self) -> usize {
        match self {
            Self::Known(value) => value.len(),
            Self::Counted(length) => *length,
        }
    }
}

struct Element {
    /// The child's page number in a branch. The flags in a leaf.
    child_or_flags: u64,
    key_bytes: usize,
    value_bytes: usize,
    /// Offset of the key in `Builder::data`.
    offset: usize,
}

impl Element {
    fn bytes(&self) -> usize {
        ELEMENT_BYTES + self.key_bytes + self.value_bytes
    }
}

/// Collects the children of a branch, or the entries of several leaves.
struct Builder {
    kind: u16,
    elements: Vec<Element>,
    /// The keys, each followed by its value unless this is a counting pass.
    data: Vec<u8>,
    data_bytes: usize,
}

impl Builder {
    fn new(kind: u16) -> Self {
        Self {
            kind,
            elements: Vec::new(),
            data: Vec::new(),
            data_bytes: 0,
        }
    }

    fn count(&self) -> usize {
        self.elements.len()
    }

    fn bytes(&self) -> usize {
        HEADER_BYTES + self.count() * ELEMENT_BYTES + self.data_bytes
    }

    fn add(&mut self, child_or_flags: u64, key: &[u8], value: &Value) {
        let offset = self.data.len();
        self.data.extend_from_slice(key);
        if let Value::Known(value) = value {
            self.data.extend_from_slice(value);
        }
        self.data_bytes += key.len() + value.length();
        self.elements.push(Element {
            child_or_flags,
            key_bytes: key.len(),
            value_bytes: value.length(),
            offset,
        });
    }

    /// Divides the entries into at least one leaf, such that the leaves take the fewest pages.
    fn plan_leaves(&self) -> Vec<Range<usize>> {
        let count = self.count();
        let mut bytes_before = vec![0; count + 1];
        for (i, element) in self.elements.iter().enumerate() {
            bytes_before[i + 1] = bytes_before[i] + element.bytes();
        }
        // For the entries from each index on: the fewest pages that they take, and where their first leaf then ends.
        let mut best = vec![(0, count); count + 1];
        let mut page_end = count;
        for start in (0..count).rev() {
            let bytes = |end: usize| bytes_before[end] - bytes_before[start];
            let pages = |end: usize| (HEADER_BYTES + bytes(end)).div_ceil(PAGE_BYTES);
            let unused_per_entry =
                |end: usize| (pages(end) * PAGE_BYTES - bytes(end)) / (end - start);
            while pages(page_end) > 1 {
                page_end -= 1;
            }
            // A leaf is never shorter than what fits in one page.
            let ends =
                page_end.max(start + 1)..=page_end.max(count.min(start + OVERFLOW_ENTRIES_MAX));
            // Of equal choices, the fullest leaves the unused space to the last leaves, which are planned again.
            // Of those, the longest needs the fewest branches.
            best[start] = ends
                .rev()
                .map(|end| (pages(end) + best[end].0, end))
                .min_by_key(|&(total, end)| (total, unused_per_entry(end)))
                .expect("a leaf can end after its first entry");
        }
        let leaf_at = |start: usize| start..best[start].1;
        std::iter::successors(Some(leaf_at(0)), |leaf| {
            (leaf.end < count).then(|| leaf_at(leaf.end))
        })
        .collect()
    }

    fn offset_of(&self, index: usize) -> usize {
        self.elements
            .get(index)
            .map_or(self.data.len(), |element| element.offset)
    }

    fn node(&self, range: Range<usize>) -> Node<'_> {
        Node {
            kind: self.kind,
            data: &self.data[self.offset_of(range.start)..self.offset_of(range.end)],
            elements: &self.elements[range],
        }
    }

    fn remove_first(&mut self, count: usize) {
        let offset = self.offset_of(count);
        self.data.drain(..offset);
        for element in self.elements.drain(..count) {
            self.data_bytes -= element.key_bytes + element.value_bytes;
        }
        for element in &mut self.elements {
            element.offset -= offset;
        }
    }

    /// Removes the last child from a branch. Returns its page number and first key.
    fn pop_child(&mut self) -> (u64, Vec<u8>) {
        let last = self.elements.pop().expect("a full branch has children");
        self.data_bytes -= last.key_bytes;
        (last.child_or_flags, self.data.split_off(self.data_bytes))
    }
}

/// A complete leaf or branch, which takes one or more pages.
struct Node<'a> {
    kind: u16,
    elements: &'a [Element],
    data: &'a [u8],
}

impl Node<'_> {
    fn bytes(&self) -> usize {
        HEADER_BYTES + self.elements.iter().map(Element::bytes).sum::<usize>()
    }

    fn first_key(&self) -> &[u8] {
        let length = self.elements.first().map_or(0, |first| first.key_bytes);
        &self.data[..length]
    }

    fn write(&self, number: u64, pages: u64, into: &mut Vec<u8>) {
        let end = into.len() + pages as usize * PAGE_BYTES;
        into.reserve(end - into.len());
        into.extend_from_slice(&number.to_le_bytes());
        into.extend_from_slice(&self.kind.to_le_bytes());
        into.extend_from_slice(&(self.elements.len() as u16).to_le_bytes());
        into.extend_from_slice(&(pages as u32 - 1).to_le_bytes());
        // Offset from an element to its key.
        let mut key_offset = self.elements.len() * ELEMENT_BYTES;
        for element in self.elements {
            let (key_offset_bytes, key_bytes) = (
                (key_offset as u32).to_le_bytes(),
                (element.key_bytes as u32).to_le_bytes(),
            );
            if self.kind == LEAF {
                into.extend_from_slice(&(element.child_or_flags as u32).to_le_bytes());
                into.extend_from_slice(&key_offset_bytes);
                into.extend_from_slice(&key_bytes);
                into.extend_from_slice(&(element.value_bytes as u32).to_le_bytes());
            } else {
                into.extend_from_slice(&key_offset_bytes);
                into.extend_from_slice(&key_bytes);
                into.extend_from_slice(&element.child_or_flags.to_le_bytes());
            }
            key_offset = key_offset + element.key_bytes + element.value_bytes - ELEMENT_BYTES;
        }
        into.extend_from_slice(self.data);
        into.resize(end, 0);
    }
}
