//! Records as apply's thread names them for the threads that read: by their revisions, or as copies.

use super::Damaged;
use crate::lmdb::{Finder, Records, Revision, Stored, TOGETHER};
use std::sync::Arc;

/// Field 2 of a RangeResponse: a KeyValue.
pub const KVS_TAG: u8 = 0x12;

/// In place of a main revision's upper half: the record is the next bytes of `Named::bytes`, as many as the lower half says.
pub const RECORD: u32 = u32::MAX;
/// Likewise of bytes that are fields of the response already.
pub const FIELDS: u32 = u32::MAX - 1;

/// See the module.
pub struct Named {
    /// Three words a record: lower and upper half of its main revision, and its sub revision. See `RECORD` and `FIELDS`.
    pub table: Vec<u32>,
    /// What is not in the file yet.
    pub bytes: Vec<u8>,
    /// The state that the table's records are of; `None` when all are in `bytes`.
    pub records: Option<Arc<Records>>,
}

/// Takes an answer's records, and the fields that stand between them.
pub trait Sink {
    /// A marshalled KeyValue.
    fn record(&mut self, record: &[u8]);
    fn fields(&mut self, bytes: &[u8]);
}

impl Named {
    /// Gives the records, each verified, for as long as more are wanted.
    pub(super) fn put_into<S: Sink>(
        &self,
        sink: &mut S,
        wants_more: impl Fn(&S) -> bool,
    ) -> Result<(), Damaged> {
        let mut finder = Finder::default();
        let mut rest = &self.bytes[..];
        let mut room = Vec::new();
        for entries in self.table.chunks(3 * TOGETHER) {
            let found = self.find(&mut finder, entries)?;
            let mut found = found.iter();
            for entry in entries.chunks_exact(3) {
                if !wants_more(sink) {
                    return Ok(());
                }
                if is_named(entry) {
                    let record = found.next().and_then(|stored| stored.open(&mut room));
                    sink.record(record.ok_or_else(|| damaged(revision_of(entry)))?);
                    continue;
                }
                let (bytes, behind) = rest.split_at(entry[0] as usize);
                rest = behind;
                if entry[1] == RECORD {
                    sink.record(bytes);
                } else {
                    sink.fields(bytes);
                }
            }
        }
        Ok(())
    }

    /// The records that the entries name, in order.
    fn find(
        &self,
        finder: &mut Finder,
        entries: &[u32],
    ) -> Result<[Stored<'_>; TOGETHER], Damaged> {
        let mut revisions: [Revision; TOGETHER] = [(0, 0); TOGETHER];
        let mut count = 0;
        for entry in entries.chunks_exact(3).filter(|entry| is_named(entry)) {
            revisions[count] = revision_of(entry);
            count += 1;
        }
        let found = match &self.records {
            _ if count == 0 => Ok([Stored::default(); TOGETHER]),
            Some(records) => records.find(finder, &revisions[..count]),
            None => Err(0),
        };
        found.map_err(|i| damaged(revisions[i]))
    }
}

fn damaged((main, sub): Revision) -> Damaged {
    Damaged { main, sub }
}

/// Of an entry that names one.
fn revision_of(entry: &[u32]) -> Revision {
    (
        u64::from(entry[1]) << 32 | u64::from(entry[0]),
        entry[2].into(),
    )
}

/// Whether an entry of the table tells where the record is.
fn is_named(entry: &[u32]) -> bool {
    entry[1] < FIELDS
}

/// Appends a record as a field of a RangeResponse.
pub fn frame(out: &mut Vec<u8>, record: &[u8]) {
    out.push(KVS_TAG);
    let mut length = record.len();
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(record);
}
