//! N-API bindings for reading records directly from the LMDB file: large ranges, HashKV, verification and
//! prefetching (`etcd_core::lmdb::reads`).

use crate::bbolt::BboltTree;
use etcd_core::lmdb::reads::{
    self, FramedBuffer, FramingRead, HashKvRead, HashRules, KeptRevisionSet, RangeResponse,
    RecordRefs, ShortRanges, Slice, SortOrder, Summaries, Verification,
};
use etcd_core::lmdb::{self, Records};
use etcd_core::queue::mailbox::Mailbox;
use napi::bindgen_prelude::{Error, Float64ArraySlice, Result, Uint8Array, Uint8ArraySlice};
use napi_derive::napi;
use std::mem;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The LMDB file, opened for direct reads while LMDB also has it open.
#[napi]
pub struct RecordFile {
    file: Option<lmdb::RecordFile>,
}

#[napi]
impl RecordFile {
    #[napi(factory)]
    pub fn open(path: String, cache_bytes: f64) -> Result<RecordFile> {
        match lmdb::RecordFile::open(Path::new(&path)) {
            Ok(mut file) => {
                file.cache_bytes = cache_bytes as usize;
                Ok(RecordFile { file: Some(file) })
            }
            Err(error) => Err(Error::from_reason(format!("open {path}: {error}"))),
        }
    }

    /// Returns a view of the records as of the last committed transaction, or null if they cannot be read.
    #[napi]
    pub fn newest(&self) -> Option<RecordSnapshot> {
        let records = self.file.as_ref()?.newest().ok()?;
        Some(RecordSnapshot {
            records: Some(Arc::new(records)),
        })
    }

    /// Prefetches the record at revision `main`.`sub` into the page cache on another thread. Completion is reported to
    /// `mailbox`, tagged with `number`.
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

    /// Closes the file. Views that are still in use remain readable.
    #[napi]
    pub fn close(&mut self) {
        self.file = None;
    }
}

/// Returns the number of major page faults on the calling thread, or 0 if the platform does not report them.
#[napi]
pub fn major_page_faults() -> f64 {
    reads::major_page_faults() as f64
}

/// Parameters of a HashKV computation: the initial CRC and the revision bounds.
#[napi(object, use_nullable = true)]
pub struct HashBounds {
    pub crc: u32,
    pub compact_revision: f64,
    pub end_revision: f64,
}

/// The set of revisions at or below the compaction revision that HashKV still includes.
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

    /// Appends hash table slots to the set. A large set is passed in several chunks.
    #[napi]
    pub fn append(&mut self, mains: &[f64], subs: &[u32]) {
        self.kept.append(mains, subs);
    }
}

/// A read-only view of all records as of one LMDB transaction.
#[napi]
pub struct RecordSnapshot {
    records: Option<Arc<Records>>,
}

#[napi]
impl RecordSnapshot {
    /// Creates a view without any records.
    #[napi(constructor)]
    pub fn new() -> RecordSnapshot {
        RecordSnapshot { records: None }
    }

    /// Releases the view. Reads that have already started continue.
    #[napi]
    pub fn release(&mut self) {
        self.records = None;
    }

    /// Returns the bucket digests that the transaction stored, or null if they cannot be read.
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

    /// Verifies the pages that hold a range of revisions. Returns a description of the first problem, or null.
    #[napi]
    pub fn find_page_error(
        &self,
        main: f64,
        sub: f64,
        to_main: f64,
        to_sub: f64,
    ) -> Option<String> {
        let (from, to) = ((main as u64, sub as u64), (to_main as u64, to_sub as u64));
        let error = self.records.as_ref()?.verify_pages(from, to).err()?;
        Some(error.to_string())
    }

    /// Returns a generator of the bbolt pages for these records, numbered from `first_page`. If `first_page` is null,
    /// it only counts the pages.
    #[napi]
    pub fn bbolt_tree(&self, first_page: Option<f64>) -> Result<BboltTree> {
        let Some(records) = self.records.clone() else {
            return Err(Error::from_reason("record view was released"));
        };
        Ok(BboltTree::new(records, first_page))
    }

    /// Starts responding to short ranges on another thread. Completion is reported to `mailbox`, tagged with `number`.
    #[napi]
    pub fn respond(
        &self,
        calls: &[u32],
        table: &[u32],
        bytes: &[u8],
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let ranges = ShortRanges {
            calls: calls.to_vec(),
            refs: record_refs(self, table, bytes),
        };
        reads::submit_short(ranges, number, find_mailbox(mailbox)?);
        Ok(())
    }

    /// Starts computing the HashKV CRC-32C on the reader threads, and empties `kept`. The result is reported to
    /// `mailbox`, tagged with `number`.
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

/// Sort order and limit for a range that is not returned in key order.
#[napi(object, use_nullable = true)]
pub struct ListOrder {
    pub field: u32,
    pub is_descending: bool,
    pub limit: f64,
}

/// The response to a large range request, which the reader threads build and send slice by slice.
#[napi]
pub struct LargeRangeResponse {
    response: Arc<RangeResponse>,
    slices: u32,
}

#[napi]
impl LargeRangeResponse {
    #[napi(constructor)]
    pub fn new(call_id: u32, order: Option<ListOrder>, bytes_max: u32) -> LargeRangeResponse {
        let order = order.map(|order| SortOrder {
            field: order.field.into(),
            is_descending: order.is_descending,
            limit: order.limit as usize,
        });
        LargeRangeResponse {
            response: Arc::new(RangeResponse::new(call_id, order, bytes_max as usize)),
            slices: 0,
        }
    }

    /// Starts reading the next slice of records on a reader thread. Completion is reported to `mailbox`, tagged with
    /// `number`.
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

    /// Sends the reply records in `bytes[0, length)`, ordered after the response parts that were already sent.
    #[napi]
    pub fn reply(&self, bytes: &[u8], length: u32) {
        self.response.reply(&bytes[..length as usize]);
    }

    /// Cancels the response because no client is waiting for it any more.
    #[napi]
    pub fn cancel(&self) {
        self.response.cancel();
    }
}

/// A buffer of records that a reader thread has encoded as RangeResponse fields, for a RangeStream message.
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

    /// Starts reading and encoding records on a reader thread, which stops once it has `bytes_max` bytes. The number of
    /// records read is reported to `mailbox`, tagged with `number`.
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

    /// Moves the encoded records to the start of `into`. Returns the offset of the last record.
    #[napi]
    pub fn copy_into(&self, mut into: Uint8ArraySlice<'_>) -> u32 {
        let framed = mem::take(&mut *self.lock());
        // SAFETY: the caller owns the buffer exclusively, and no JavaScript runs while this function writes to it.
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

/// The first revision that a verification reads, and its limits.
#[napi(object)]
pub struct VerificationBounds {
    pub main: f64,
    pub sub: f64,
    pub records: f64,
    pub bytes: f64,
    pub is_background: Option<bool>,
}

/// Verifies records on a reader thread, one run of them at a time.
#[napi]
#[derive(Default)]
pub struct RecordVerifier {
    summaries: Arc<Mutex<Summaries>>,
}

#[napi]
impl RecordVerifier {
    #[napi(constructor)]
    pub fn new() -> RecordVerifier {
        RecordVerifier::default()
    }

    /// Starts a verification. Completion is reported to `mailbox`, tagged with `number`.
    #[napi]
    pub fn read(
        &self,
        state: &RecordSnapshot,
        bounds: VerificationBounds,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let Some(records) = state.records.clone() else {
            return Err(Error::from_reason("record view was released"));
        };
        let verification = Verification {
            records,
            from: (bounds.main as u64, bounds.sub as u64),
            records_max: bounds.records as usize,
            bytes_max: bounds.bytes as usize,
            output: self.summaries.clone(),
        };
        let submit = match bounds.is_background {
            Some(true) => reads::submit_background,
            _ => reads::submit,
        };
        submit(Box::new(verification), number, find_mailbox(mailbox)?);
        Ok(())
    }

    /// Copies the summaries of the completed verification to `into`, and returns the count of numbers. Throws if it found
    /// corruption.
    #[napi]
    pub fn copy_into(&self, mut into: Float64ArraySlice<'_>) -> Result<u32> {
        let summaries = self
            .summaries
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(error) = &summaries.error {
            return Err(Error::from_reason(error));
        }
        // SAFETY: the caller owns the buffer exclusively, and no JavaScript runs while this function writes to it.
        let into = unsafe { into.as_mut() };
        into[..summaries.numbers.len()].copy_from_slice(&summaries.numbers);
        Ok(summaries.numbers.len() as u32)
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
