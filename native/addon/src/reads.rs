//! N-API bindings for reading records directly from the LMDB file: large ranges, checksums, verification and
//! prefetching (`etcd_core::lmdb::reads`).

use crate::bbolt::BboltTree;
use etcd_core::edge;
use etcd_core::lmdb::reads::{
    self, ChecksumRead, Fetch, Parts, Ranking, RecordRefs, RevisionSet, Selection, ShortRanges,
    Summaries, Verification,
};
use etcd_core::lmdb::{self, Records};
use etcd_core::queue::mailbox::Mailbox;
use napi::bindgen_prelude::{Error, Float64ArraySlice, Result, Uint8Array};
use napi_derive::napi;
use std::mem;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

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

    /// Prefetches records, each given as its main and its sub revision, into the page cache on another thread.
    /// Completion is reported to `mailbox`, tagged with `number`.
    #[napi]
    pub fn fetch(&self, revisions: &[f64], number: u32, mailbox: u32) -> Result<()> {
        let Some(file) = &self.file else {
            return Err(Error::from_reason("record file is closed"));
        };
        let pairs = revisions.chunks_exact(2);
        reads::submit_prefetch(
            file.prefetch(pairs.map(|at| (at[0] as u64, at[1] as u64)).collect()),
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

/// The records with main revisions from `from` up to, not including, `end`.
#[napi(object)]
pub struct RevisionRange {
    pub from: f64,
    pub end: f64,
    pub puts_only: bool,
}

/// The initial CRC of a checksum, and the ranges of records that it covers.
#[napi(object)]
pub struct ChecksumBounds {
    pub crc: u32,
    pub ranges: Vec<RevisionRange>,
    pub end: f64,
}

/// The single records that a checksum covers.
#[napi]
#[derive(Default)]
pub struct RevisionTable {
    set: RevisionSet,
}

#[napi]
impl RevisionTable {
    #[napi(constructor)]
    pub fn new() -> RevisionTable {
        RevisionTable::default()
    }

    /// Appends hash table slots to the set. A large set is passed in several chunks.
    #[napi]
    pub fn append(&mut self, mains: &[f64], subs: &[u32]) {
        self.set.append(mains, subs);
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
        tag: u8,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let ranges = ShortRanges {
            calls: calls.to_vec(),
            refs: record_refs(self, table, bytes, tag),
        };
        reads::submit_short(ranges, number, find_mailbox(mailbox)?);
        Ok(())
    }

    /// Starts computing a CRC-32C on the reader threads, and empties `listed`. The result is reported to
    /// `mailbox`, tagged with `number`.
    #[napi]
    pub fn checksum(
        &self,
        bounds: ChecksumBounds,
        listed: &mut RevisionTable,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let Some(records) = self.records.clone() else {
            return Err(Error::from_reason("record view was released"));
        };
        let ranges = bounds.ranges.iter().map(|range| reads::RevisionRange {
            mains: range.from as u64..range.end as u64,
            puts_only: range.puts_only,
        });
        let selection = Selection {
            ranges: ranges.collect(),
            listed: mem::take(&mut listed.set),
            end: bounds.end as u64,
        };
        ChecksumRead::start(
            records,
            bounds.crc,
            selection,
            number,
            &find_mailbox(mailbox)?,
        );
        Ok(())
    }
}

/// Records that a reader thread has verified and framed. They stay in native memory until they are sent.
#[napi]
#[derive(Default)]
pub struct FetchedParts {
    parts: Arc<Mutex<Parts>>,
}

#[napi]
impl FetchedParts {
    #[napi(constructor)]
    pub fn new() -> FetchedParts {
        FetchedParts::default()
    }

    /// Starts reading the listed records on a reader thread. Completion is reported to `mailbox`, tagged with `number`.
    #[napi]
    pub fn read(
        &self,
        state: &RecordSnapshot,
        table: &[u32],
        bytes: &[u8],
        tag: u8,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let fetch = Fetch {
            refs: record_refs(state, table, bytes, tag),
            output: self.parts.clone(),
        };
        reads::submit(Box::new(fetch), number, find_mailbox(mailbox)?);
        Ok(())
    }

    /// Passes the records to the edge, as parts of the call's next message.
    #[napi]
    pub fn send(&self, call_id: u32, code: u8, is_bulk: bool) {
        self.take().send(call_id, code, is_bulk);
    }

    /// Frees the records.
    #[napi]
    pub fn release(&self) {
        self.take();
    }

    fn take(&self) -> Parts {
        mem::take(&mut self.parts.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// See `Ranking`.
#[napi(object)]
pub struct FieldOrder {
    pub field: u8,
    pub is_descending: bool,
    pub count: u32,
}

/// The positions of the records of a list that come first in an order.
#[napi]
#[derive(Default)]
pub struct FirstRecords {
    positions: Arc<Mutex<Vec<u32>>>,
}

#[napi]
impl FirstRecords {
    #[napi(constructor)]
    pub fn new() -> FirstRecords {
        FirstRecords::default()
    }

    /// Starts reading the listed records on a reader thread. Completion is reported to `mailbox`, tagged with `number`.
    #[napi]
    pub fn read(
        &self,
        state: &RecordSnapshot,
        table: &[u32],
        bytes: &[u8],
        order: FieldOrder,
        number: u32,
        mailbox: u32,
    ) -> Result<()> {
        let ranking = Ranking {
            // Any length-delimited field can frame the records.
            refs: record_refs(state, table, bytes, order.field),
            field: order.field,
            is_descending: order.is_descending,
            count: order.count as usize,
            output: self.positions.clone(),
        };
        reads::submit(Box::new(ranking), number, find_mailbox(mailbox)?);
        Ok(())
    }

    #[napi]
    pub fn take(&self) -> Vec<u32> {
        mem::take(
            &mut self
                .positions
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }
}

/// Sends the replies to one call in `bytes[0, length)`, in order with the parts that `FetchedParts` sends.
#[napi]
pub fn reply_in_order(bytes: &[u8], length: u32) {
    edge::reply_to_call(bytes[..length as usize].to_vec(), false);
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
            is_background: bounds.is_background == Some(true),
            output: self.summaries.clone(),
        };
        let submit = if verification.is_background {
            reads::submit_background
        } else {
            reads::submit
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

fn record_refs(state: &RecordSnapshot, table: &[u32], bytes: &[u8], tag: u8) -> RecordRefs {
    RecordRefs {
        table: table.to_vec(),
        bytes: bytes.to_vec(),
        tag,
        records: state.records.clone(),
    }
}

fn find_mailbox(mailbox: u32) -> Result<Arc<Mailbox>> {
    Mailbox::find(mailbox)
        .ok_or_else(|| Error::from_reason(format!("mailbox {mailbox} not found: it was closed")))
}
