//! Reads what is left of a bucket in a corrupt file. The checksum of an entry shows whether it is intact, so the header
//! of its page may be corrupt.

use super::page::{HEADER_BYTES, Kind, Meta, Node, Page, Tree, ValueLocation};
use super::{LmdbError, compression, corrupt, split_checked};
use std::collections::HashSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// An entry with its plain value or, if it is not intact, the bytes that could be read. One entry without a key stands
/// for an unreadable node or page.
#[derive(Default)]
pub struct SalvagedEntry {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub is_intact: bool,
}

/// Iterates over the leaves of one bucket. Dictionaries must be registered before compressed records are read.
pub struct BucketSalvage {
    file: File,
    file_bytes: u64,
    page_bytes: usize,
    has_records: bool,
    /// Stack of the pages that remain to be read, each with the height of its subtree.
    pending: Vec<(u64, u16)>,
    reached: HashSet<u64>,
}

impl BucketSalvage {
    /// Opens the file read-only.
    ///
    /// # Errors
    /// Fails if the corruption hides the bucket's root page.
    pub fn open(path: &Path, bucket: &str) -> Result<Self, LmdbError> {
        let file = File::open(path)?;
        let meta = Meta::choose(&file).or_else(|_| Meta::newest(&file))?;
        let mut salvage = Self {
            file_bytes: file.metadata()?.len(),
            file,
            page_bytes: meta.page_bytes,
            has_records: bucket == "key",
            pending: Vec::new(),
            reached: HashSet::new(),
        };
        let Some(tree) = salvage.find_bucket(&meta.main, bucket) else {
            return corrupt(format!("bucket \"{bucket}\" cannot be found"));
        };
        salvage
            .pending
            .extend(tree.root.map(|root| (root, tree.depth)));
        Ok(salvage)
    }

    /// The main tree is a single leaf, because there are few buckets.
    fn find_bucket(&self, main: &Tree, bucket: &str) -> Option<Tree> {
        let mut bytes = self.read(main.root?, self.page_bytes)?;
        let page = Page::parse_corrupt(&mut bytes, main.root?, Kind::Leaf);
        let node = (0..page.node_count())
            .filter_map(|i| page.node(i).ok())
            .find(|node| node.key.strip_suffix(&[0]) == Some(bucket.as_bytes()))?;
        match node.value_location()? {
            ValueLocation::Tree(descriptor) => Some(Tree::read(descriptor)),
            _ => None,
        }
    }

    /// Returns the entries of the next leaf, or `None` after the last one.
    pub fn next_leaf(&mut self) -> Option<Vec<SalvagedEntry>> {
        loop {
            let (number, levels) = self.pending.pop()?;
            let is_new = self.reached.insert(number);
            let Some(mut bytes) = self.read(number, self.page_bytes).filter(|_| is_new) else {
                return Some(vec![SalvagedEntry::default()]);
            };
            let kind = if levels > 1 { Kind::Branch } else { Kind::Leaf };
            let page = Page::parse_corrupt(&mut bytes, number, kind);
            if page.node_count() == 0 {
                return Some(vec![SalvagedEntry::default()]);
            }
            let nodes = (0..page.node_count()).map(|i| page.node(i).ok());
            if page.kind != Kind::Branch {
                let entries = nodes.map(|node| node.map(|node| self.entry(&node)));
                return Some(entries.map(Option::unwrap_or_default).collect());
            }
            for node in nodes.rev() {
                let child = node.map_or(u64::MAX, |node| node.child());
                self.pending.push((child, levels.saturating_sub(1)));
            }
        }
    }

    fn entry(&self, node: &Node) -> SalvagedEntry {
        let stored = match node.value_location() {
            Some(ValueLocation::Inline(value)) => value.to_vec(),
            Some(ValueLocation::Overflow { page, bytes }) => self
                .read(page, HEADER_BYTES + bytes)
                .map_or_else(Vec::new, |mut pages| pages.split_off(HEADER_BYTES)),
            _ => Vec::new(),
        };
        let plain = if self.has_records {
            compression::decode(node.key, &stored, &mut Vec::new()).map(<[u8]>::to_vec)
        } else {
            split_checked(node.key, &stored).map(|(value, _)| value.to_vec())
        };
        SalvagedEntry {
            key: node.key.to_vec(),
            // Zeros look like an empty entry with a correct checksum.
            is_intact: plain.is_some() && !node.key.is_empty(),
            value: plain.unwrap_or(stored),
        }
    }

    /// Reads from the start of a page. Returns `None` if the bytes are outside the file, or the disk cannot read them.
    fn read(&self, page: u64, length: usize) -> Option<Vec<u8>> {
        let at = page.checked_mul(self.page_bytes as u64)?;
        if self.file_bytes.checked_sub(at)? < length as u64 {
            return None;
        }
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, at).ok()?;
        Some(bytes)
    }
}
