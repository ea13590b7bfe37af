//! Loads the pages of one record into the page cache, so that the next read of it does not wait for the disk.
//!
//! A prefetch uses `pread` and holds no transaction. If LMDB writes concurrently, it may follow a stale pointer, and
//! then it gives up. The data that it reads is never used.

use super::page::{DEPTH_MAX, HEADER_BYTES, Kind, Meta, Page, Tree, ValueLocation};
use super::records::{KEY_BUCKET_NAME, Revision, first_greater, key_of};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// Maximum number of bytes to prefetch of a value on overflow pages.
const VALUE_BYTES_MAX: usize = 16 << 20;
const CHUNK_BYTES: usize = 128 << 10;

/// A request to prefetch one record.
pub struct Prefetch {
    pub(super) file: Arc<File>,
    pub(super) revision: Revision,
}

/// Reads pages from the current contents of the file.
struct Pages<'f> {
    file: &'f File,
    page_bytes: usize,
    buffer: Vec<u8>,
}

impl Prefetch {
    /// Reads the pages from the root to the record, including its overflow pages. Returns `None` if it was not found.
    pub fn run(&self) -> Option<()> {
        let meta = Meta::newest(&self.file).ok()?;
        let mut pages = Pages {
            file: &self.file,
            page_bytes: meta.page_bytes,
            buffer: Vec::new(),
        };
        let tree = pages.bucket(&meta.main)?;
        let (main, key) = (self.revision.0, key_of(self.revision));
        let mut number = tree.root?;
        for _ in 1..tree.depth.min(DEPTH_MAX) {
            let branch = pages.page(number, Kind::Branch)?;
            let next = first_greater(&branch, main, &key, 1).ok()?;
            number = branch.node(next - 1).ok()?.child();
        }
        let leaf = pages.page(number, Kind::Leaf)?;
        let next = first_greater(&leaf, main, &key, 0).ok()?;
        let node = leaf.node(next.checked_sub(1)?).ok()?;
        match node.value_location().filter(|_| node.key == key)? {
            ValueLocation::Overflow { page, bytes } => pages.value(page, bytes),
            _ => Some(()),
        }
    }
}

impl Pages<'_> {
    /// Returns the `key` bucket's descriptor. The main tree has only a few entries, so it is a single leaf.
    fn bucket(&mut self, main: &Tree) -> Option<Tree> {
        let leaf = self.page(main.root?, Kind::Leaf)?;
        let mut nodes = (0..leaf.node_count()).filter_map(|i| leaf.node(i).ok());
        match nodes
            .find(|node| node.key == KEY_BUCKET_NAME)?
            .value_location()?
        {
            ValueLocation::Tree(bytes) => Some(Tree::read(bytes)),
            _ => None,
        }
    }

    fn page(&mut self, number: u64, kind: Kind) -> Option<Page<'_>> {
        self.read(number, 0, self.page_bytes)?;
        let page = Page::parse(&self.buffer, number).ok()?;
        (page.kind == kind).then_some(page)
    }

    fn value(&mut self, number: u64, bytes: usize) -> Option<()> {
        let end = HEADER_BYTES + bytes.min(VALUE_BYTES_MAX);
        (0..end)
            .step_by(CHUNK_BYTES)
            .try_for_each(|at| self.read(number, at, CHUNK_BYTES.min(end - at)))
    }

    /// Reads `length` bytes at offset `at` from the start of page `number`.
    fn read(&mut self, number: u64, at: usize, length: usize) -> Option<()> {
        let start = number.checked_mul(self.page_bytes as u64)?;
        self.buffer.resize(length, 0);
        let at = start.checked_add(at as u64)?;
        self.file.read_exact_at(&mut self.buffer, at).ok()
    }
}
