//! Parses the pages of an LMDB file (data format 2 of lmdb-js 3.5). All numbers are little-endian.
//!
//! A page starts with a 24-byte header: page number, transaction ID, padding, flags, and then the bounds of the free
//! space or, in an overflow page, the page count. Node offsets grow from the front and nodes from the back. Offsets and
//! bounds are relative to the end of the header. See `MDB_page_header`, `MDB_node`, `MDB_db` and `MDB_meta` in LMDB's
//! mdb.c.

use super::{LmdbError, corrupt};
use crate::little_endian::{u16_at, u32_at, u64_at};
use std::fs::File;
use std::os::unix::fs::FileExt;

pub const HEADER_BYTES: usize = 24;
const META_BYTES: usize = 160;
pub const NODE_BYTES: usize = 8;
pub const TREE_BYTES: usize = 48;
/// Maximum depth of an LMDB tree.
pub const DEPTH_MAX: u16 = 32;
const META_FLAG: u16 = 0x08;
const MAGIC: u32 = 0xbeef_c0de;
const VERSION: u16 = 2;
const NO_PAGE: u64 = u64::MAX;
/// Meta page flag: the page was written before its transaction was flushed.
const OVERLAPPING_SYNC: u16 = 0x1000;
/// Maximum number of pages by which a meta page's last page may exceed the file's length. That is legitimate when a
/// transaction allocated and freed pages without writing them, or when a power failure persisted the meta page but not
/// the new file length. LMDB's map has space for this many pages in any case.
const PAGES_BEYOND_MAX: u64 = 1 << 24;
/// Tree flag: the keys are integers. Set on the tree of free pages.
pub const INTEGER_KEY: u16 = 0x08;
/// Node flag: the value is stored on overflow pages.
pub const BIG_DATA: u16 = 1;
const SUB_DATA: u16 = 2;
/// Size of a node's reference to overflow pages: their first number, a transaction ID and their count.
const OVERFLOW_REF_BYTES: usize = 24;
/// The page flags that LMDB acts on. The two highest belong only in memory, and keep a page from being written.
const PAGE_FLAGS: u16 = 0xc06f;
/// Meta page flags that we never set: encryption, and duplicate or reversed keys in the tree of free pages.
const FOREIGN_META_FLAGS: u16 = 0x2076;
/// Transaction IDs must stay exact as JavaScript numbers, and below the keys of the bitmap in the tree of free pages.
const TRANSACTION_MAX: u64 = 1 << 52;

/// A tree's descriptor (`MDB_db`): its root page and statistics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tree {
    pub flags: u16,
    pub depth: u16,
    pub branches: u64,
    pub leaves: u64,
    pub overflows: u64,
    pub entries: u64,
    pub root: Option<u64>,
}

impl Tree {
    pub fn read(bytes: &[u8]) -> Self {
        let root = u64_at(bytes, 40);
        Self {
            flags: u16_at(bytes, 4),
            depth: u16_at(bytes, 6),
            branches: u64_at(bytes, 8),
            leaves: u64_at(bytes, 16),
            overflows: u64_at(bytes, 24),
            entries: u64_at(bytes, 32),
            root: (root != NO_PAGE).then_some(root),
        }
    }

    /// Encodes the descriptor as stored in the main tree. The first four bytes are unused there and are left unchanged.
    pub fn write(&self, into: &mut [u8]) {
        into[4..6].copy_from_slice(&self.flags.to_le_bytes());
        into[6..8].copy_from_slice(&self.depth.to_le_bytes());
        let root = self.root.unwrap_or(NO_PAGE);
        let numbers = [
            self.branches,
            self.leaves,
            self.overflows,
            self.entries,
            root,
        ];
        for (number, at) in numbers.iter().zip((8..).step_by(8)) {
            into[at..at + 8].copy_from_slice(&number.to_le_bytes());
        }
    }
}

/// The contents of a meta page, which describe the file as of one transaction.
#[derive(Debug, Clone)]
pub struct Meta {
    pub page_bytes: usize,
    pub last_page: u64,
    pub free: Tree,
    pub main: Tree,
    pub transaction: u64,
    flags: u16,
}

impl Meta {
    /// Returns the file offsets of the three meta pages.
    pub fn offsets(page_bytes: usize) -> [u64; 3] {
        [0, page_bytes as u64 / 2, page_bytes as u64]
    }
    /// Offset of the last page number within a meta page.
    pub const LAST_PAGE: u64 = (HEADER_BYTES + 24 + 2 * TREE_BYTES) as u64;

    /// Returns the meta page that LMDB will open the file with. Follows `mdb_env_pick_meta` with overlapping sync and
    /// safe restore: there are two regular meta pages, and the second half of page 0 holds that of the last flush.
    pub fn choose(file: &File) -> Result<Self, LmdbError> {
        let first = Self::read(file, 0)?;
        let second = Self::read(file, first.page_bytes as u64)?;
        let flushed = Self::read(file, first.page_bytes as u64 / 2)?;
        if second.page_bytes != first.page_bytes || flushed.page_bytes != first.page_bytes {
            return corrupt("the meta pages disagree on the page size");
        }
        // LMDB sizes its map for the largest of these, and cannot recover if mapping fails.
        let file_pages = file.metadata()?.len() / first.page_bytes as u64;
        for Self {
            last_page,
            flags,
            transaction,
            ..
        } in [&first, &second, &flushed]
        {
            if flags & FOREIGN_META_FLAGS != 0 || *transaction > TRANSACTION_MAX {
                return corrupt(format!(
                    "a meta page has invalid flags {flags:#x} or transaction {transaction}"
                ));
            }
            if *last_page > file_pages + PAGES_BEYOND_MAX {
                return corrupt(format!(
                    "the last page is {last_page}, but the file has {file_pages} pages"
                ));
            }
        }
        let latest = if first.transaction >= second.transaction {
            first.clone()
        } else {
            second.clone()
        };
        let safe = Self::pick(Self::pick(first, second), flushed);
        // If both are for the same transaction, LMDB continues from the regular meta page, so they must agree.
        if latest.transaction == safe.transaction && !latest.has_same_state(&safe) {
            return corrupt("the meta pages describe different trees for the same transaction");
        }
        Ok(safe)
    }

    /// Returns the meta page of the latest transaction, whether or not it was flushed.
    pub fn newest(file: &File) -> Result<Self, LmdbError> {
        let first = Self::read(file, 0)?;
        let second = Self::read(file, first.page_bytes as u64)?;
        Ok(if first.transaction >= second.transaction {
            first
        } else {
            second
        })
    }

    fn has_same_state(&self, other: &Self) -> bool {
        let same_free = Tree {
            flags: self.flags & INTEGER_KEY,
            ..self.free.clone()
        } == Tree {
            flags: other.flags & INTEGER_KEY,
            ..other.free.clone()
        };
        same_free && self.main == other.main && self.last_page == other.last_page
    }

    fn pick(a: Self, b: Self) -> Self {
        if b.transaction == 0 {
            return a;
        }
        let (latest, oldest) = if a.transaction >= b.transaction {
            (a, b)
        } else {
            (b, a)
        };
        if latest.flags & OVERLAPPING_SYNC == 0 {
            latest
        } else {
            oldest
        }
    }

    fn read(file: &File, at: u64) -> Result<Self, LmdbError> {
        let mut bytes = [0; META_BYTES];
        file.read_exact_at(&mut bytes, at)?;
        let body = &bytes[HEADER_BYTES..];
        if at == 0
            && (u16_at(&bytes, 18) & META_FLAG == 0
                || u32_at(body, 0) != MAGIC
                || u16_at(body, 4) != VERSION)
        {
            return corrupt("the first page is not an LMDB meta page");
        }
        let page_bytes = u32_at(body, 24) as usize;
        if !(512..=65_536).contains(&page_bytes) || !page_bytes.is_power_of_two() {
            return corrupt(format!(
                "a meta page has the invalid page size {page_bytes}"
            ));
        }
        let free = Tree::read(&body[24..]);
        Ok(Self {
            page_bytes,
            last_page: u64_at(body, 24 + 2 * TREE_BYTES),
            main: Tree::read(&body[24 + TREE_BYTES..]),
            transaction: u64_at(body, 32 + 2 * TREE_BYTES),
            flags: free.flags,
            free,
        })
    }
}

/// The type of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Branch,
    Leaf,
    Overflow,
}

impl Kind {
    pub fn flag(self) -> u16 {
        match self {
            Self::Branch => 0x01,
            Self::Leaf => 0x02,
            Self::Overflow => 0x04,
        }
    }
}

/// A page with a validated header.
#[derive(Clone, Copy)]
pub struct Page<'a> {
    bytes: &'a [u8],
    pub kind: Kind,
    pub number: u64,
}

/// A node of a branch or leaf, within its page.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    pub key: &'a [u8],
    low: u32,
    flags: u16,
    data: &'a [u8],
}

/// The location of a leaf node's value.
#[derive(Clone, Copy)]
pub enum ValueLocation<'a> {
    Inline(&'a [u8]),
    Tree(&'a [u8]),
    /// The value has `bytes` bytes and is stored on overflow pages starting at `page`.
    Overflow {
        page: u64,
        bytes: usize,
    },
}

impl<'a> Page<'a> {
    pub fn parse(bytes: &'a [u8], number: u64) -> Result<Self, LmdbError> {
        let kind = match u16_at(bytes, 18) & PAGE_FLAGS {
            0x01 => Kind::Branch,
            0x02 => Kind::Leaf,
            0x04 => Kind::Overflow,
            other => return corrupt(format!("page {number} has the invalid type {other:#x}")),
        };
        if u64_at(bytes, 0) != number {
            return corrupt(format!(
                "page {number} has page number {} in its header",
                u64_at(bytes, 0)
            ));
        }
        let page = Self {
            bytes,
            kind,
            number,
        };
        let (lower, upper) = (u16_at(bytes, 20) as usize, u16_at(bytes, 22) as usize);
        let is_valid =
            lower.is_multiple_of(2) && lower <= upper && upper <= bytes.len() - HEADER_BYTES;
        if kind != Kind::Overflow && !is_valid {
            return corrupt(format!(
                "page {number} has invalid free space bounds {lower} to {upper}"
            ));
        }
        Ok(page)
    }

    /// Parses a branch or leaf whose header may be corrupt. Overwrites the fields that a reader can do without.
    pub fn parse_corrupt(bytes: &'a mut [u8], number: u64, expected: Kind) -> Self {
        let kind = Page::parse(bytes, number).map_or(expected, |page| page.kind);
        let lower = u16_at(bytes, 20).min((bytes.len() - HEADER_BYTES) as u16);
        bytes[20..22].copy_from_slice(&lower.to_le_bytes());
        bytes[22..24].fill(0);
        Self {
            bytes,
            kind,
            number,
        }
    }

    /// Checks what LMDB relies on beyond the fields that `parse` covers. `transaction` is the last committed one. LMDB
    /// takes a page of a later transaction for its private copy, and writes to the read-only map. The nodes must fill
    /// the page from the free space on, which shows that their count and their lengths are right.
    pub fn verify(&self, transaction: u64) -> Result<(), LmdbError> {
        let (number, writer) = (self.number, u64_at(self.bytes, 8));
        if writer > transaction {
            return corrupt(format!(
                "page {number} is from transaction {writer}, but the last one is {transaction}"
            ));
        }
        if self.kind == Kind::Overflow {
            return Ok(());
        }
        let mut end = HEADER_BYTES + u16_at(self.bytes, 22) as usize;
        for i in 0..self.node_count() {
            let node = self.node(i)?;
            let value_bytes = match (self.kind, node.flags) {
                (Kind::Branch, _) => 0,
                (_, BIG_DATA) => OVERFLOW_REF_BYTES,
                (_, 0 | SUB_DATA) => node.low as usize,
                _ => return corrupt(format!("node {i} of page {number} has invalid flags")),
            };
            end += (NODE_BYTES + node.key.len() + value_bytes).next_multiple_of(2);
        }
        if end != self.bytes.len() {
            return corrupt(format!(
                "the nodes of page {number} do not match its header"
            ));
        }
        Ok(())
    }

    /// Checks that the keys ascend bytewise, as a binary search assumes.
    pub fn verify_order(&self) -> Result<(), LmdbError> {
        let mut last: &[u8] = &[];
        for i in usize::from(self.kind == Kind::Branch)..self.node_count() {
            let key = self.node(i)?.key;
            if key <= last {
                return corrupt(format!("node {i} of page {} is out of order", self.number));
            }
            last = key;
        }
        Ok(())
    }

    /// Like `verify`, for the first overflow page of `node`. LMDB frees as many pages as this header states.
    pub fn verify_overflow(&self, node: &Node, transaction: u64) -> Result<(), LmdbError> {
        if node.data.get(16..OVERFLOW_REF_BYTES)
            != Some(&self.overflow_page_count().to_le_bytes()[..])
        {
            return corrupt(format!(
                "overflow page {} has another page count than its node",
                self.number
            ));
        }
        self.verify(transaction)
    }

    /// Returns the offset of node `i`'s value within the page.
    pub fn value_at(&self, i: usize) -> Result<usize, LmdbError> {
        let at = HEADER_BYTES + u16_at(self.bytes, HEADER_BYTES + 2 * i) as usize;
        Ok(at + NODE_BYTES + self.node(i)?.key.len())
    }

    /// Returns the number of pages that an overflow value occupies.
    pub fn overflow_page_count(&self) -> u64 {
        u32_at(self.bytes, 20).into()
    }

    pub fn node_count(&self) -> usize {
        u16_at(self.bytes, 20) as usize / 2
    }

    /// Returns the first eight bytes of node `i`'s key, which for a record are its main revision. Returns 0 if they are
    /// outside the page.
    pub fn key_prefix(&self, i: usize) -> u64 {
        let at = HEADER_BYTES + NODE_BYTES + u16_at(self.bytes, HEADER_BYTES + 2 * i) as usize;
        match self.bytes.get(at..at + 8).map(TryInto::try_into) {
            Some(Ok(start)) => u64::from_be_bytes(start),
            _ => 0,
        }
    }

    pub fn node(&self, i: usize) -> Result<Node<'a>, LmdbError> {
        let at = u16_at(self.bytes, HEADER_BYTES + 2 * i) as usize;
        let upper = u16_at(self.bytes, 22) as usize;
        let body = &self.bytes[HEADER_BYTES..];
        let Some(bytes) = body
            .get(at..)
            .filter(|bytes| at >= upper && bytes.len() >= NODE_BYTES)
        else {
            return corrupt(format!(
                "node {i} of page {} has the invalid offset {at}",
                self.number
            ));
        };
        let key_bytes = u16_at(bytes, 6) as usize;
        let Some(key) = bytes.get(NODE_BYTES..NODE_BYTES + key_bytes) else {
            return corrupt(format!(
                "node {i} of page {} has the invalid key length {key_bytes}",
                self.number
            ));
        };
        Ok(Node {
            key,
            low: u32_at(bytes, 0),
            flags: u16_at(bytes, 4),
            data: &bytes[NODE_BYTES + key_bytes..],
        })
    }
}

impl<'a> Node<'a> {
    /// Returns the child page of a branch node.
    pub fn child(&self) -> u64 {
        u64::from(self.low) | u64::from(self.flags) << 32
    }

    /// Returns the location of a leaf node's value, or `None` if the node is malformed.
    pub fn value_location(&self) -> Option<ValueLocation<'a>> {
        let size = self.low as usize;
        match self.flags {
            0 => self.data.get(..size).map(ValueLocation::Inline),
            SUB_DATA => self
                .data
                .get(..size)
                .filter(|data| data.len() == TREE_BYTES)
                .map(ValueLocation::Tree),
            BIG_DATA => {
                let at = self.data.get(..OVERFLOW_REF_BYTES)?;
                Some(ValueLocation::Overflow {
                    page: u64_at(at, 0),
                    bytes: size,
                })
            }
            _ => None,
        }
    }
}

/// A leaf entry's value, as passed to a visitor.
pub struct Value<'a> {
    pub value: &'a [u8],
    pub is_tree: bool,
}

impl Value<'_> {
    /// Decodes an entry of the main tree as a tree descriptor.
    pub fn tree(&self) -> Result<Tree, LmdbError> {
        if self.is_tree {
            Ok(Tree::read(self.value))
        } else {
            corrupt("the main tree has an entry that is not a database")
        }
    }
}
