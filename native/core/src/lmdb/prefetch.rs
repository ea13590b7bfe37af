//! Brings the pages of one record into the system's cache, so that whoever reads it next waits for no disk.
//!
//! It holds no transaction and reads by `pread`: where LMDB writes meanwhile it may go astray, and then it gives up. What
//! it has read is never used.

use super::page::{HEADER_BYTES, Kind, Meta, Page, Tree, ValueLocation};
use super::records::{KEY_BUCKET_NAME, Revision, first_greater, key_of};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// No tree has more.
const LEVELS_MAX: u16 = 32;
/// Of a value on pages of its own.
const VALUE_BYTES_MAX: usize = 16 << 20;
const CHUNK_BYTES: usize = 128 << 10;

/// A record that is to be fetched.
pub struct Prefetch {
    pub(super) file: Arc<File>,
    pub(super) revision: Revision,
}

/// Pages as they are in the file now.
struct Pages<'f> {
    file: &'f File,
    page_bytes: usize,
    buffer: Vec<u8>,
}

impl Prefetch {
    /// Reads the pages on the way to the record, and its own; `None`: it was not found.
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
        for _ in 1..tree.depth.min(LEVELS_MAX) {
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
    /// That of the records. The main tree has a few names, on one leaf.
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

    /// So many bytes from `at` on, counted from the beginning of a page.
    fn read(&mut self, number: u64, at: usize, length: usize) -> Option<()> {
        let start = number.checked_mul(self.page_bytes as u64)?;
        self.buffer.resize(length, 0);
        let at = start.checked_add(at as u64)?;
        self.file.read_exact_at(&mut self.buffer, at).ok()
    }
}
