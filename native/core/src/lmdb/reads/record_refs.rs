//! The list of records that the apply thread passes to a reader thread. Each record is either referenced by revision or
//! included as a copy.

use super::CorruptRecord;
use crate::lmdb::{LOOKUP_BATCH_SIZE, LeafFinder, Records, Revision, StoredRecord};
use crate::protobuf::{put_bytes, put_varint};
use std::sync::Arc;

/// Marker in place of a main revision's upper half: the record is the next bytes of `RecordRefs::bytes`, and the lower
/// half is its length.
pub const RECORD: u32 = u32::MAX;
/// Like `RECORD`, for bytes that are already encoded as response fields.
pub const FIELDS: u32 = u32::MAX - 1;
/// Like `FIELDS`, for the start of a nested message that ends with the next record. The third word is its tag.
pub const PREFIX: u32 = u32::MAX - 2;
/// Maximum size of a field's tag and length.
const FRAME_BYTES_MAX: usize = 6;

/// The records and other fields of one slice of a response, in order.
pub struct RecordRefs {
    /// Three words per record: the lower and upper half of its main revision, and its sub revision. See also `RECORD`,
    /// `FIELDS` and `PREFIX`.
    pub table: Vec<u32>,
    /// Inline data: encoded fields, and records that have not been committed to the file yet.
    pub bytes: Vec<u8>,
    /// Protobuf tag of the field in which each record is framed.
    pub tag: u8,
    /// The pinned state that the revisions refer to, or `None` if all records are in `bytes`.
    pub records: Option<Arc<Records>>,
}

/// Receives the fields of a response.
pub trait Sink {
    /// Returns the buffer to which a field of at most `bytes` is appended.
    fn buffer_for(&mut self, bytes: usize) -> &mut Vec<u8>;

    /// Receives the bytes of a `FIELDS` entry.
    fn fields(&mut self, fields: &[u8]) {
        self.buffer_for(fields.len()).extend_from_slice(fields);
    }
}

impl RecordRefs {
    /// Verifies and frames the records, and passes them to `sink` with the other fields.
    pub(super) fn write_to(&self, sink: &mut impl Sink) -> Result<(), CorruptRecord> {
        let mut finder = LeafFinder::default();
        let mut rest = &self.bytes[..];
        let mut buffer = Vec::new();
        let mut prefix = None;
        for entries in self.table.chunks(3 * LOOKUP_BATCH_SIZE) {
            let found = self.find(&mut finder, entries)?;
            let mut found = found.iter();
            for entry in entries.chunks_exact(3) {
                if is_revision(entry) {
                    let record = found.next().and_then(|stored| stored.decode(&mut buffer));
                    let record = record.ok_or_else(|| corrupt_record(revision_of(entry)))?;
                    self.frame(sink, prefix.take(), record);
                    continue;
                }
                let (bytes, remaining) = rest.split_at(entry[0] as usize);
                rest = remaining;
                match entry[1] {
                    RECORD => self.frame(sink, prefix.take(), bytes),
                    PREFIX => prefix = Some((entry[2] as u8, bytes)),
                    FIELDS => sink.fields(bytes),
                    _ => unreachable!("every other entry is a revision"),
                }
            }
        }
        Ok(())
    }

    fn frame(&self, sink: &mut impl Sink, prefix: Option<(u8, &[u8])>, record: &[u8]) {
        let prefix_bytes = prefix.map_or(0, |(_, bytes)| bytes.len());
        let out = sink.buffer_for(2 * FRAME_BYTES_MAX + prefix_bytes + record.len());
        if let Some((tag, bytes)) = prefix {
            let length_bytes = (record.len() | 1).ilog2() as usize / 7 + 1;
            out.push(tag);
            put_varint(out, (bytes.len() + 1 + length_bytes + record.len()) as u64);
            out.extend_from_slice(bytes);
        }
        put_bytes(out, self.tag >> 3, record);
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
    entry[1] < PREFIX
}
