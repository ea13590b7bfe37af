//! Loads the pages of some records into the page cache, so that the next reads of them do not wait for the disk.
//!
//! A prefetch descends the tree one level at a time, and requests all pages of a level before it waits for the first.
//! It uses `pread` and holds no transaction. If LMDB writes concurrently, it may follow a stale pointer, and then it
//! gives up on the records below that. The data that it reads is never used.

use super::page::{DEPTH_MAX, HEADER_BYTES, Kind, Meta, Page, Tree, ValueLocation};
use super::records::{KEY_BUCKET_NAME, Revision, first_greater, key_of};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// Maximum number of bytes to prefetch of a value on overflow pages.
const VALUE_BYTES_MAX: usize = 16 << 20;
/// The kernel may shorten a larger request to the device's read-ahead size.
const REQUEST_BYTES: usize = 128 << 10;

/// A request to prefetch records.
pub struct Prefetch {
    pub(super) file: Arc<File>,
    /// In ascending order.
    pub(super) revisions: Vec<Revision>,
}

/// A page number, and the wanted records below that page.
type Subtree<'r> = (u64, &'r [Revision]);

/// Reads pages from the current contents of the file.
struct Pages<'f> {
    file: &'f File,
    buffer: Vec<u8>,
}

impl Prefetch {
    /// Reads the pages from the root to each record, including its overflow pages.
    pub fn run(&self) -> Option<()> {
        let meta = Meta::newest(&self.file).ok()?;
        let mut pages = Pages {
            file: &self.file,
            buffer: vec![0; meta.page_bytes],
        };
        let tree = pages.bucket(&meta.main)?;
        let mut level = vec![(tree.root?, &self.revisions[..])];
        for _ in 1..tree.depth.min(DEPTH_MAX) {
            let mut children = Vec::new();
            for subtree in level {
                pages.split(subtree, &mut children);
            }
            level = children;
            if level.len() > 1 {
                for &(number, _) in &level {
                    pages.request(number, meta.page_bytes);
                }
            }
        }
        let mut values = Vec::new();
        for (number, revisions) in level {
            if let Some(leaf) = pages.page(number, Kind::Leaf) {
                values.extend(revisions.iter().filter_map(|&at| overflow_of(&leaf, at)));
            }
        }
        for &(number, bytes) in &values {
            pages.request(number, bytes);
        }
        for (number, bytes) in values {
            pages.wait_for(number, bytes);
        }
        Some(())
    }
}

/// Returns the first page and the size of a record's overflow pages, if it has any.
fn overflow_of(leaf: &Page, revision: Revision) -> Option<(u64, usize)> {
    let key = key_of(revision);
    let next = first_greater(leaf, revision.0, &key, 0).ok()?;
    let node = leaf.node(next.checked_sub(1)?).ok()?;
    match node.value_location().filter(|_| node.key == key)? {
        ValueLocation::Overflow { page, bytes } => {
            Some((page, HEADER_BYTES + bytes.min(VALUE_BYTES_MAX)))
        }
        _ => None,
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

    /// Reads a branch page, and distributes its wanted records among its children.
    fn split<'r>(&mut self, subtree: Subtree<'r>, children: &mut Vec<Subtree<'r>>) -> Option<()> {
        let branch = self.page(subtree.0, Kind::Branch)?;
        let next = |at: &Revision| first_greater(&branch, at.0, &key_of(*at), 1).ok();
        for revisions in subtree.1.chunk_by(|a, b| next(a) == next(b)) {
            let node = branch.node(next(&revisions[0])? - 1).ok()?;
            children.push((node.child(), revisions));
        }
        Some(())
    }

    fn page(&mut self, number: u64, kind: Kind) -> Option<Page<'_>> {
        let offset = self.offset(number, 0)?;
        self.file.read_exact_at(&mut self.buffer, offset).ok()?;
        let page = Page::parse(&self.buffer, number).ok()?;
        (page.kind == kind).then_some(page)
    }

    /// Starts to load `bytes` from the start of a page on.
    fn request(&self, number: u64, bytes: usize) -> Option<()> {
        for at in (0..bytes).step_by(REQUEST_BYTES) {
            let offset = self.offset(number, at)?.try_into().ok()?;
            let length = REQUEST_BYTES.min(bytes - at) as libc::off_t;
            let fd = self.file.as_raw_fd();
            // SAFETY: the arguments are integers, and the call is only a hint.
            unsafe { libc::posix_fadvise(fd, offset, length, libc::POSIX_FADV_WILLNEED) };
        }
        Some(())
    }

    /// Waits for what `request` has started, by reading the last byte of each of its parts.
    fn wait_for(&self, number: u64, bytes: usize) -> Option<()> {
        for at in (0..bytes).step_by(REQUEST_BYTES) {
            let last = self.offset(number, bytes.min(at + REQUEST_BYTES) - 1)?;
            self.file.read_exact_at(&mut [0], last).ok()?;
        }
        Some(())
    }

    fn offset(&self, number: u64, at: usize) -> Option<u64> {
        let start = number.checked_mul(self.buffer.len() as u64)?;
        start.checked_add(at as u64)
    }
}
