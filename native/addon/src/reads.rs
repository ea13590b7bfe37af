//! Conversions for `etcd_core::lmdb::reads`, and for `RecordFile` and `EtcdTree` of `etcd_core::lmdb`.

use etcd_core::lmdb::reads::{
    self, FramedBuffer, FramingRead, HashKvRead, HashRules, KeptRevisionSet, RangeResponse,
    RecordRefs, Slice, SortOrder,
};
use etcd_core::lmdb::{self, Records};
use etcd_core::queue::mailbox::Mailbox;
use napi::bindgen_prelude::{Error, Result, Uint8Array, Uint8ArraySlice};
use napi_derive::napi;
use std::mem;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// LMDB's file, open beside LMDB.
#[napi]
pub struct RecordFile {
    file: Option<lmdb::RecordFile>,
}

#[napi]
impl RecordFile {
    #[napi(factory)]
    pub fn open(path: String) -> Result<RecordFile> {
        match lmdb::RecordFile::open(Path::new(&path)) {
            Ok(file) => Ok(RecordFile { file: Some(file) }),
            Err(error) => Err(Error::from_reason(format!("open {path}: {error}"))),
        }
    }

    /// The records as of the last transaction; null when they cannot be read.
    #[napi]
    pub fn newest(&self) -> Option<RecordSnapshot> {
        let records = self.file.as_ref()?.newest().ok()?;
        Some(RecordSnapshot {
            records: Some(Arc::new(records)),
        })
    }

    /// See `etcd_core::lmdb::Fetch`.
    #[napi]
    pub fn fetch(&self, main: f64, sub: f64, number: u32, mailbox: u32) -> Result<()> {
        let Some(file) = &self.file else {
            return Err(Error::from_reason("record file is closed"));
        };
        reads::submit_prefetch(
            file.prefetch((main as u64, sub as u64)),
            number,
            find_mailbox(mailbox)?,
        );
        Ok(())
    }

    /// States that are in use stay readable.
    #[napi]
    pub fn close(&mut self) {
        self.file = None;
    }
}

/// See `etcd_core::lmdb::reads::page_waits`.
#[napi]
pub fn major_page_faults() -> f64 {
    reads::major_page_faults() as f64
}

/// See `etcd_core::lmdb::reads::Hash`.
#[napi(object, use_nullable = true)]
pub struct HashBounds {
    pub crc: u32,
    pub compact_revision: f64,
    pub end_revision: f64,
}

/// See `etcd_core::lmdb::reads::Kept`.
#[napi]
#[derive(Default)]
pub struct KeptRevisions {
    kept: KeptRevisionSet,
}

#[napi]
impl KeptRevisions {
    #[napi(constructor)]
    pub fn new() -> KeptRevisions {
        KeptRevisions::default()
    }

    /// A large set comes in pieces.
    #[napi]
    pub fn append(&mut self, mains: &[f64], subs: &[u32]) {
        self.kept.append(mains, subs);
    }
}

/// All records as one transaction left them.
#[napi]
pub struct RecordSnapshot {
    records: Option<Arc<Records>>,
}

#[napi]
impl RecordSnapshot {
    /// One without records.
    #[napi(constructor)]
    pub fn new() -> RecordSnapshot {
        RecordSnapshot { records: None }
    }

    /// Reads that have begun go on.
    #[napi]
    pub fn release(&mut self) {
        self.records = None;
    }

    /// What the transaction has stored of all buckets' digests; null when that cannot be read.
    #[napi]
    pub fn digests(&self) -> Option<Uint8Array> {
        let digests = self.records.as_ref()?.digests().ok()??;
        Some(digests.to_vec().into())
    }

    #[napi]
    pub fn read_ahead(&self, main: f64, sub: f64) {
        if let Some(records) = &self.records {
            records.read_ahead((main as u64, sub as u64));
        }
    }

    /// Makes the pages of the records' tree in a file of etcd's, the first with this number; null: only counts them.
    #[napi]
    pub fn bbolt_tree(&self, first_page: Option<f64>) -> Result<BboltTree> {
        let Some(records) = self.records.clone() else {
            return Err(Error::from_reason("record view was released"));
        };
        let tree = match first_page {
            Some(number) => lmdb::BboltTreeWriter::build(records, number as u64),
            None => lmdb::BboltTreeWriter::count(records),
        };
        Ok(BboltTree { tree: Some(tree) })
    }

    /// CRC-32C over the records that count; see `etcd_core::lmdb::reads::Hash`. It takes what is in `kept`.
    #[napi]
    pub fn hash(
        &self,
        bounds: HashBounds,
        kept: &mut KeptRevisions,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let Some(records) = self.records.clone() else {
            return Err(Error::from_reason("record view was released"));
        };
        let filter = HashRules {
            compact_revision: bounds.compact_revision as i64,
            end_revision: bounds.end_revision as u64,
            kept: mem::take(&mut kept.kept),
        };
        HashKvRead::start(records, bounds.crc, filter, number, &find_mailbox(mailbox)?);
        Ok(())
    }
}

/// See `etcd_core::lmdb::TreeSize`.
#[napi(object)]
pub struct BboltTreeSize {
    pub entries: f64,
    pub pages: f64,
    pub root_pages: f64,
    pub leaf_bytes: f64,
}

/// So many leaves of LMDB's are counted at a time.
const LEAVES_PER_STEP: usize = 500;

/// See `etcd_core::lmdb::EtcdTree`.
#[napi]
pub struct BboltTree {
    tree: Option<lmdb::BboltTreeWriter>,
}

#[napi]
impl BboltTree {
    /// Goes on counting for about a millisecond; null: there is more.
    #[napi]
    pub fn count(&mut self) -> Result<Option<BboltTreeSize>> {
        let size = self
            .open_tree()?
            .count_step(LEAVES_PER_STEP)
            .map_err(to_js_error)?;
        Ok(size.map(|size| BboltTreeSize {
            entries: size.entries as f64,
            pages: size.pages as f64,
            root_pages: size.root_pages as f64,
            leaf_bytes: size.leaf_bytes.map_or(f64::INFINITY, |bytes| bytes as f64),
        }))
    }

    /// Fills `into` with the next pages; with less, or nothing, only at the end.
    #[napi]
    pub fn read(&mut self, mut into: Uint8ArraySlice<'_>) -> Result<u32> {
        // SAFETY: the memory is the caller's alone, and no JavaScript runs while it is written here.
        let into = unsafe { into.as_mut() };
        Ok(self.open_tree()?.read(into).map_err(to_js_error)? as u32)
    }

    /// Lets go of the LMDB file.
    #[napi]
    pub fn close(&mut self) {
        self.tree = None;
    }

    fn open_tree(&mut self) -> Result<&mut lmdb::BboltTreeWriter> {
        match &mut self.tree {
            Some(tree) => Ok(tree),
            None => Err(Error::from_reason("bbolt tree is closed")),
        }
    }
}

fn to_js_error(error: lmdb::LmdbError) -> Error {
    Error::from_reason(error.to_string())
}

/// See `etcd_core::lmdb::reads::Order`.
#[napi(object, use_nullable = true)]
pub struct ListOrder {
    pub field: u32,
    pub is_descending: bool,
    pub limit: f64,
}

/// The answer to a range, in slices.
#[napi]
pub struct LargeRangeResponse {
    response: Arc<RangeResponse>,
    slices: u32,
}

#[napi]
impl LargeRangeResponse {
    #[napi(constructor)]
    pub fn new(call_id: u32, order: Option<ListOrder>) -> LargeRangeResponse {
        let order = order.map(|order| SortOrder {
            field: order.field.into(),
            is_descending: order.is_descending,
            limit: order.limit as usize,
        });
        LargeRangeResponse {
            response: Arc::new(RangeResponse::new(call_id, order)),
            slices: 0,
        }
    }

    /// The next slice; see `etcd_core::lmdb::reads::Slice`.
    #[napi]
    pub fn read(
        &mut self,
        state: &RecordSnapshot,
        table: &[u32],
        bytes: &[u8],
        is_last: bool,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let slice = Slice {
            response: self.response.clone(),
            number: self.slices,
            is_last,
            refs: record_refs(state, table, bytes),
        };
        self.slices += 1;
        reads::submit(Box::new(slice), number, find_mailbox(mailbox)?);
        Ok(())
    }

    /// Replies to the call, `bytes[0, length)`, behind the parts that have left.
    #[napi]
    pub fn reply(&self, bytes: &[u8], length: u32) {
        self.response.reply(&bytes[..length as usize]);
    }

    /// Nobody waits for it any more.
    #[napi]
    pub fn cancel(&self) {
        self.response.cancel();
    }
}

/// See `etcd_core::lmdb::reads::Framed`.
#[napi]
#[derive(Default)]
pub struct FramedRecords {
    framed: Arc<Mutex<FramedBuffer>>,
}

#[napi]
impl FramedRecords {
    #[napi(constructor)]
    pub fn new() -> FramedRecords {
        FramedRecords::default()
    }

    /// See `etcd_core::lmdb::reads::Framing`.
    #[napi]
    pub fn read(
        &self,
        state: &RecordSnapshot,
        table: &[u32],
        bytes: &[u8],
        bytes_max: f64,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let framing = FramingRead {
            refs: record_refs(state, table, bytes),
            bytes_max: bytes_max as usize,
            output: self.framed.clone(),
        };
        reads::submit(Box::new(framing), number, find_mailbox(mailbox)?);
        Ok(())
    }

    #[napi]
    pub fn length(&self) -> u32 {
        self.lock().bytes.len() as u32
    }

    /// Moves the bytes to the beginning of `into`; returns where the last record begins.
    #[napi]
    pub fn take(&self, mut into: Uint8ArraySlice<'_>) -> u32 {
        let framed = mem::take(&mut *self.lock());
        // SAFETY: the memory is the caller's alone, and no JavaScript runs while it is written here.
        let into = unsafe { into.as_mut() };
        into[..framed.bytes.len()].copy_from_slice(&framed.bytes);
        framed.last_start as u32
    }

    #[napi]
    pub fn clear(&self) {
        *self.lock() = FramedBuffer::default();
    }

    fn lock(&self) -> MutexGuard<'_, FramedBuffer> {
        self.framed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn record_refs(state: &RecordSnapshot, table: &[u32], bytes: &[u8]) -> RecordRefs {
    RecordRefs {
        table: table.to_vec(),
        bytes: bytes.to_vec(),
        records: state.records.clone(),
    }
}

fn find_mailbox(mailbox: u32) -> Result<Arc<Mailbox>> {
    Mailbox::find(mailbox)
        .ok_or_else(|| Error::from_reason(format!("mailbox {mailbox} not found: it was closed")))
}
