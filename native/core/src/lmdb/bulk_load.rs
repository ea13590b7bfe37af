//! Bulk-loads records into a new LMDB environment. They are written in key order directly into the file that LMDB
//! created, on pages as full as LMDB's own appends would leave them. This avoids transactions, an in-memory copy and
//! frequent fsyncs, and takes a tenth of the time.
//!
//! The file must not be open elsewhere during the load. Until `finish`, the environment still has no records. The data
//! becomes durable with LMDB's next fsync.

use super::page::{BIG_DATA, HEADER_BYTES, Kind, Meta, NODE_BYTES, Page, TREE_BYTES, Tree};
use super::{
    CHECKSUM_BYTES, LmdbError, corrupt, digest::Digest, entry_checksum, records::KEY_BUCKET_NAME,
};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Pages are buffered until they reach this size.
const WRITE_BYTES: usize = 1 << 20;
/// Writeback is started after this many bytes, so that the final fsync has little left to do.
const WRITEBACK_BYTES: u64 = 8 << 20;
/// LMDB requires a branch to have at least this many children.
const CHILDREN_MIN: usize = 2;

/// A bulk load in progress.
pub struct BulkLoader {
    pages: Pages,
    leaf: Builder,
    /// The branch being filled at each level, lowest level first.
    branches: Vec<Builder>,
    tree: Tree,
    digest: Digest,
}

impl BulkLoader {
    /// Opens the LMDB file at `path`, which must have an empty `key` bucket.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the file is not a new environment.
    pub fn open(path: &Path) -> Result<Self, LmdbError> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let meta = Meta::choose(&file)?;
        let (_, tree) = find_key_bucket(&file, &meta)?;
        if tree.root.is_some() {
            return corrupt("bucket \"key\" is not empty");
        }
        let page_bytes = meta.page_bytes;
        Ok(Self {
            pages: Pages::new(file, &meta),
            leaf: Builder::new(page_bytes, Kind::Leaf),
            branches: Vec::new(),
            tree,
            digest: Digest::default(),
        })
    }

    /// Adds a record. Its key must be greater than all previous keys.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let checksum = entry_checksum(key, value);
        self.digest.add(checksum);
        self.tree.entries += 1;
        let trailer = checksum.to_le_bytes();
        let stored = value.len() + CHECKSUM_BYTES;
        if NODE_BYTES + key.len() + stored <= self.leaf.node_bytes_max() {
            return self.add(key, stored as u64, 0, &[value, &trailer]);
        }
        let (number, count) = self.pages.append_overflow(&[value, &trailer])?;
        self.tree.overflows += count;
        let overflow_ref = [number, self.pages.transaction, count].map(u64::to_le_bytes);
        self.add(key, stored as u64, BIG_DATA, &[overflow_ref.as_flattened()])
    }

    fn add(&mut self, key: &[u8], low: u64, flags: u16, value: &[&[u8]]) -> io::Result<()> {
        let bytes = value.iter().map(|part| part.len()).sum();
        if !self.leaf.has_space(key.len(), bytes) {
            self.close_leaf()?;
        }
        self.leaf.add(key, low | u64::from(flags) << 32, value);
        Ok(())
    }

    fn close_leaf(&mut self) -> io::Result<()> {
        let number = self.pages.append_page(&mut self.leaf)?;
        self.tree.leaves += 1;
        let first = std::mem::take(&mut self.leaf.first_key);
        self.add_child(0, &first, number)
    }

    fn close_branch(&mut self, level: usize) -> io::Result<()> {
        let branch = &mut self.branches[level];
        let first = std::mem::take(&mut branch.first_key);
        let number = self.pages.append_page(branch)?;
        self.tree.branches += 1;
        self.add_child(level + 1, &first, number)
    }

    /// Adds a child to the branch at `level`. `key` is the first key in the child's subtree.
    fn add_child(&mut self, level: usize, key: &[u8], child: u64) -> io::Result<()> {
        if level == self.branches.len() {
            let page_bytes = self.pages.page_bytes;
            self.branches.push(Builder::new(page_bytes, Kind::Branch));
        }
        if !self.branches[level].has_space(key.len(), 0) {
            // Move the last child to the next branch, so that the new child is never a branch's only one.
            let (last_key, last) = self.branches[level].pop_child();
            self.close_branch(level)?;
            self.branches[level].add(&last_key, last, &[]);
        }
        self.branches[level].add(key, child, &[]);
        Ok(())
    }

    /// Completes the tree and links it into the environment. Returns the bucket's digest.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn finish(mut self) -> Result<Digest, LmdbError> {
        if self.tree.entries == 0 {
            return Ok(self.digest);
        }
        self.close_leaf()?;
        let mut top = 0;
        while self.branches[top].count() >= CHILDREN_MIN {
            self.close_branch(top)?;
            top += 1;
        }
        // The topmost builder has a single child, which is the root.
        self.tree.root = Some(self.branches[top].pop_child().1);
        self.tree.depth = top as u16 + 1;
        self.pages.write()?;
        let Pages { file, next, .. } = &self.pages;
        let meta = Meta::choose(file)?;
        let (at, _) = find_key_bucket(file, &meta)?;
        let mut entry = [0; TREE_BYTES];
        file.read_exact_at(&mut entry, at)?;
        self.tree.write(&mut entry);
        file.write_all_at(&entry, at)?;
        for offset in Meta::offsets(meta.page_bytes) {
            file.write_all_at(&(next - 1).to_le_bytes(), offset + Meta::LAST_PAGE)?;
        }
        Ok(self.digest)
    }
}

/// Returns the file offset and the contents of the `key` bucket's descriptor in the main tree.
fn find_key_bucket(file: &File, meta: &Meta) -> Result<(u64, Tree), LmdbError> {
    let Some(root) = meta.main.root.filter(|_| meta.main.depth == 1) else {
        return corrupt("the main tree is not that of a new environment");
    };
    let start = root * meta.page_bytes as u64;
    let mut bytes = vec![0; meta.page_bytes];
    file.read_exact_at(&mut bytes, start)?;
    let page = Page::parse(&bytes, root)?;
    for i in 0..page.node_count() {
        if page.node(i)?.key == KEY_BUCKET_NAME {
            let at = page.value_at(i)?;
            return match bytes.get(at..at + TREE_BYTES) {
                Some(tree) => Ok((start + at as u64, Tree::read(tree))),
                None => {
                    corrupt("the descriptor of bucket \"key\" extends past the end of its page")
                }
            };
        }
    }
    corrupt("bucket \"key\" is missing")
}

/// Appends pages after the file's existing ones.
struct Pages {
    file: File,
    page_bytes: usize,
    /// Number of the next page.
    next: u64,
    buffer: Vec<u8>,
    written: u64,
    /// File offset up to which writeback has been started.
    writeback_offset: u64,
    transaction: u64,
}

impl Pages {
    fn new(file: File, meta: &Meta) -> Self {
        let next = meta.last_page + 1;
        let written = next * meta.page_bytes as u64;
        Self {
            file,
            page_bytes: meta.page_bytes,
            next,
            buffer: Vec::with_capacity(2 * WRITE_BYTES),
            written,
            writeback_offset: written,
            transaction: meta.transaction,
        }
    }

    /// Appends the builder's page and clears the builder. Returns the page number.
    fn append_page(&mut self, builder: &mut Builder) -> io::Result<u64> {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(&builder.bytes);
        self.write_header(start, builder.kind, &builder.bounds());
        builder.clear();
        self.advance(1)
    }

    /// Appends a value on overflow pages. Returns the first page number and the number of pages.
    fn append_overflow(&mut self, parts: &[&[u8]]) -> io::Result<(u64, u64)> {
        let start = self.buffer.len();
        self.buffer.resize(start + HEADER_BYTES, 0);
        for part in parts {
            self.buffer.extend_from_slice(part);
        }
        let count = (self.buffer.len() - start).div_ceil(self.page_bytes);
        self.buffer.resize(start + count * self.page_bytes, 0);
        self.write_header(start, Kind::Overflow, &(count as u32).to_le_bytes());
        Ok((self.advance(count as u64)?, count as u64))
    }

    fn write_header(&mut self, start: usize, kind: Kind, bounds: &[u8]) {
        let header = &mut self.buffer[start..start + HEADER_BYTES];
        header[..8].copy_from_slice(&self.next.to_le_bytes());
        header[8..16].copy_from_slice(&self.transaction.to_le_bytes());
        header[18..20].copy_from_slice(&kind.flag().to_le_bytes());
        header[20..24].copy_from_slice(bounds);
    }

    fn advance(&mut self, count: u64) -> io::Result<u64> {
        let number = self.next;
        self.next += count;
        if self.buffer.len() >= WRITE_BYTES {
            self.write()?;
        }
        Ok(number)
    }

    fn write(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.buffer, self.written)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        if self.written - self.writeback_offset >= WRITEBACK_BYTES {
            start_writeback(
                &self.file,
                self.writeback_offset,
                self.written - self.writeback_offset,
            );
            self.writeback_offset = self.written;
        }
        Ok(())
    }
}

/// Starts asynchronous writeback of a range. Only a later fsync guarantees that it is durable.
#[cfg(target_os = "linux")]
fn start_writeback(file: &File, from: u64, length: u64) {
    use std::os::fd::AsRawFd;
    let (from, length) = (from.cast_signed(), length.cast_signed());
    // SAFETY: the descriptor is open; no memory is involved.
    unsafe { libc::sync_file_range(file.as_raw_fd(), from, length, libc::SYNC_FILE_RANGE_WRITE) };
}

#[cfg(not(target_os = "linux"))]
fn start_writeback(_: &File, _: u64, _: u64) {}

/// A page being filled. Node offsets grow from the front, and the nodes themselves from the back.
struct Builder {
    bytes: Vec<u8>,
    kind: Kind,
    lower: usize,
    upper: usize,
    first_key: Vec<u8>,
}

impl Builder {
    fn new(page_bytes: usize, kind: Kind) -> Self {
        Self {
            bytes: vec![0; page_bytes],
            kind,
            lower: HEADER_BYTES,
            upper: page_bytes,
            first_key: Vec::new(),
        }
    }

    fn clear(&mut self) {
        self.bytes.fill(0);
        self.lower = HEADER_BYTES;
        self.upper = self.bytes.len();
    }

    fn count(&self) -> usize {
        (self.lower - HEADER_BYTES) / 2
    }

    /// Returns the lower and upper bounds of the free space, encoded as in the page header.
    fn bounds(&self) -> [u8; 4] {
        let bound = |at: usize| ((at - HEADER_BYTES) as u16).to_le_bytes();
        let (lower, upper) = (bound(self.lower), bound(self.upper));
        [lower[0], lower[1], upper[0], upper[1]]
    }

    /// LMDB's `me_nodemax`. A larger node stores its value on overflow pages.
    fn node_bytes_max(&self) -> usize {
        (((self.bytes.len() - HEADER_BYTES) / 2) & !1) - 2
    }

    fn has_space(&self, key_bytes: usize, value_bytes: usize) -> bool {
        2 + node_bytes(key_bytes, value_bytes) <= self.upper - self.lower
    }

    /// Adds a node. `low` holds its first six bytes: value length and flags in a leaf, or the child page in a branch.
    fn add(&mut self, key: &[u8], low: u64, value: &[&[u8]]) {
        let is_first = self.count() == 0;
        if is_first {
            self.first_key = key.to_vec();
        }
        // A branch's first key is not stored: its child covers all keys less than the second key.
        let key = if is_first && self.kind == Kind::Branch {
            &key[..0]
        } else {
            key
        };
        let value_bytes = value.iter().map(|part| part.len()).sum();
        self.upper -= node_bytes(key.len(), value_bytes);
        let offset = ((self.upper - HEADER_BYTES) as u16).to_le_bytes();
        self.bytes[self.lower..self.lower + 2].copy_from_slice(&offset);
        self.lower += 2;
        let node = &mut self.bytes[self.upper..];
        node[..6].copy_from_slice(&low.to_le_bytes()[..6]);
        node[6..8].copy_from_slice(&(key.len() as u16).to_le_bytes());
        let mut at = NODE_BYTES;
        for part in std::iter::once(&key).chain(value) {
            node[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
    }

    /// Removes the last child from a branch. Returns its first key and page number.
    fn pop_child(&mut self) -> (Vec<u8>, u64) {
        let node = &self.bytes[self.upper..];
        let key_bytes = u16::from_le_bytes([node[6], node[7]]) as usize;
        let mut key = node[NODE_BYTES..NODE_BYTES + key_bytes].to_vec();
        let mut child = [0; 8];
        child[..6].copy_from_slice(&node[..6]);
        self.upper += node_bytes(key_bytes, 0);
        self.lower -= 2;
        if self.count() == 0 {
            key = std::mem::take(&mut self.first_key);
        }
        (key, u64::from_le_bytes(child))
    }
}

/// Returns the size of a node, rounded up because nodes start at even offsets.
fn node_bytes(key_bytes: usize, value_bytes: usize) -> usize {
    (NODE_BYTES + key_bytes + value_bytes).next_multiple_of(2)
}
