//! N-API bindings for building the trees of a bbolt file (`etcd_core::lmdb::bbolt_writer`).

use etcd_core::lmdb::{self, Records};
use napi::bindgen_prelude::{Error, Result, Uint8ArraySlice};
use napi_derive::napi;
use std::sync::Arc;

/// Size of a tree in a bbolt file.
#[napi(object)]
pub struct BboltTreeSize {
    pub entries: f64,
    pub pages: f64,
    pub root_pages: f64,
    pub leaf_bytes: f64,
}

impl From<lmdb::TreeSize> for BboltTreeSize {
    fn from(size: lmdb::TreeSize) -> Self {
        Self {
            entries: size.entries as f64,
            pages: size.pages as f64,
            root_pages: size.root_pages as f64,
            leaf_bytes: size.leaf_bytes.map_or(f64::INFINITY, |bytes| bytes as f64),
        }
    }
}

/// Number of LMDB leaf pages that one `count` call processes.
const LEAVES_PER_STEP: usize = 500;

/// Generates or counts the pages of the `key` bucket of a bbolt file from the records in the LMDB file.
#[napi]
pub struct BboltTree {
    tree: Option<lmdb::BboltRecordTree>,
}

#[napi]
impl BboltTree {
    pub fn new(records: Arc<Records>, first_page: Option<f64>) -> BboltTree {
        let first_page = first_page.map(|number| number as u64);
        BboltTree {
            tree: Some(lmdb::BboltRecordTree::new(records, first_page)),
        }
    }

    /// Counts pages for about a millisecond. Returns the size when done, or null if the caller must call again.
    #[napi]
    pub fn count(&mut self) -> Result<Option<BboltTreeSize>> {
        let size = self
            .open_tree()?
            .count_step(LEAVES_PER_STEP)
            .map_err(to_js_error)?;
        Ok(size.map(BboltTreeSize::from))
    }

    /// Fills `into` with the next pages and returns the number of bytes written. The result is short only at the end of
    /// the tree.
    #[napi]
    pub fn read(&mut self, mut into: Uint8ArraySlice<'_>) -> Result<u32> {
        // SAFETY: the caller owns the buffer exclusively, and no JavaScript runs while this function writes to it.
        let into = unsafe { into.as_mut() };
        Ok(self.open_tree()?.read(into).map_err(to_js_error)? as u32)
    }

    /// Releases the LMDB file.
    #[napi]
    pub fn close(&mut self) {
        self.tree = None;
    }

    fn open_tree(&mut self) -> Result<&mut lmdb::BboltRecordTree> {
        match &mut self.tree {
            Some(tree) => Ok(tree),
            None => Err(Error::from_reason("bbolt tree is closed")),
        }
    }
}

fn to_js_error(error: lmdb::LmdbError) -> Error {
    Error::from_reason(error.to_string())
}

/// Generates or counts the pages of a tree whose entries JavaScript provides.
#[napi]
pub struct BboltEntryTree {
    tree: lmdb::BboltTreeWriter,
}

#[napi]
impl BboltEntryTree {
    /// Starts a pass that generates pages numbered from `first_page`, or only counts them if it is null.
    #[napi(constructor)]
    pub fn new(first_page: Option<f64>) -> BboltEntryTree {
        BboltEntryTree {
            tree: lmdb::BboltTreeWriter::new(first_page.map(|number| number as u64)),
        }
    }

    #[napi]
    pub fn add(&mut self, table: &[u32], bytes: &[u8]) {
        self.tree.add_batch(table, bytes);
    }

    #[napi]
    pub fn finish(&mut self) -> BboltTreeSize {
        self.tree.finish().into()
    }

    #[napi]
    pub fn unread_pages(&self) -> u32 {
        self.tree.unread_pages() as u32
    }

    #[napi]
    pub fn read(&mut self, mut into: Uint8ArraySlice<'_>) -> u32 {
        // SAFETY: the caller owns the buffer exclusively, and no JavaScript runs while this function writes to it.
        let into = unsafe { into.as_mut() };
        self.tree.read(into) as u32
    }
}
