//! The list of records that the apply thread passes to a reader thread. Each record is either referenced by revision or
//! included as a copy.

use super::CorruptRecord;
use crate::lmdb::{LOOKUP_BATCH_SIZE, LeafFinder, Records, Revision, StoredRecord};
use crate::protobuf::put_bytes;
use std::sync::Arc;

/// Protobuf tag of field 2 of RangeResponse, a KeyValue.
pub const KVS_TAG: u8 = 0x12;

/// Marker in place of a main revision's upper half: the record is the next bytes of `RecordRefs::bytes`, and the lower
/// half is its length.
pub const RECORD: u32 = u32::MAX;
/// Like `RECORD`, for bytes that are already encoded as response fields.
pub const FIELDS: u32 = u32::MAX - 1;

/// The records and other fields of one slice of a response, in order.
pub struct RecordRefs {
    /// Three words per record: the lower and upper half of its main revision, and its sub revision. See also `RECORD`
    /// and `FIELDS`.
    pub table: Vec<u32>,
    /// Inline data: encoded fields, and records that have not been committed to the file yet.
    pub bytes: Vec<u8>,
    /// The pinned state that the revisions refer to, or `None` if all records are in `bytes`.
    pub records: Option<Arc<Records>>,
}

/// Receives the records of a response and the other fields around them.
pub trait Sink {
    /// Receives a marshaled KeyValue.
    fn record(&mut self, record: &[u8]);
    fn fields(&mut self, bytes: &[u8]);
}

impl RecordRefs {
    /// Verifies the records and passes them to `sink` for as long as `wants_more` returns true.
    pub(super) fn write_to<S: Sink>(
        &self,
        sink: &mut S,
        wants_more: impl Fn(&S) -> bool,
    ) -> Result<(), CorruptRecord> {
        let mut finder = LeafFinder::default();
        let mut rest = &self.bytes[..];
        let mut buffer = Vec::new();
        for entries in self.table.chunks(3 * LOOKUP_BATCH_SIZE) {
            let found = self.find(&mut finder, entries)?;
            let mut found = found.iter();
            for entry in entries.chunks_exact(3) {
                if !wants_more(sink) {
                    return Ok(());
                }
                if is_revision(entry) {
                    let record = found.next().and_then(|stored| stored.decode(&mut buffer));
                    sink.record(record.ok_or_else(|| corrupt_record(revision_of(entry)))?);
                    continue;
                }
                let (bytes, remaining) = rest.split_at(entry[0] as usize);
                rest = remaining;
                if entry[1] == RECORD {
                    sink.record(bytes);
                } else {
                    sink.fields(bytes);
                }
            }
        }
        Ok(())
    }

    /// Looks up the records that `entries` reference by revision, in order.
    fn find(
        &self,
        finder: &mut LeafFinder,
        entries: &[u32],
    ) -> Result<[StoredRecord<'_>; LOOKUP_BATCH_SIZE], CorruptRecord> {
        let mut revisions: [Revision; LOOKUP_BATCH_SIZE] = [(0, 0); LOOKUP_BATCH_SIZE];
        let mut count = 0;
        for entry in entries.chunks_exact(3).filter(|entry| is_revision(entry)) {
            revisions[count] = revision_of(entry);
            count += 1;
        }
        let found = match &self.records {
            _ if count == 0 => Ok([StoredRecord::default(); LOOKUP_BATCH_SIZE]),
            Some(records) => records.find(finder, &revisions[..count]),
            None => Err(0),
        };
        found.map_err(|i| corrupt_record(revisions[i]))
    }
}

fn corrupt_record((main, sub): Revision) -> CorruptRecord {
    CorruptRecord { main, sub }
}

/// Returns the revision of a table entry for which `is_revision` is true.
fn revision_of(entry: &[u32]) -> Revision {
    (
        u64::from(entry[1]) << 32 | u64::from(entry[0]),
        entry[2].into(),
    )
}

/// Returns whether a table entry references a record by revision, as opposed to inline data.
fn is_revision(entry: &[u32]) -> bool {
    entry[1] < FIELDS
}

/// Appends a record as a field of a RangeResponse.
pub fn frame(out: &mut Vec<u8>, record: &[u8]) {
    put_bytes(out, KVS_TAG >> 3, record);
}
