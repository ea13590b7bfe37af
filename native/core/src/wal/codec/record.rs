//! Encodes and decodes record headers, and the data of all record kinds except entries.

use crate::little_endian::{u16_at, u32_at, u64_at};
use std::fmt;

/// Size of a record's header.
pub const HEADER_BYTES: usize = 24;
/// Maximum length of a record or a batch. A larger length indicates corruption.
pub const RECORD_BYTES_MAX: usize = 1 << 30;
/// Maximum index or term, because JavaScript represents them as doubles.
pub(super) const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

const FORMAT_VERSION: u64 = 1;

/// The type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// Starts a batch. `index` is the batch number.
    BatchHead = 1,
    /// Starts a segment. `index` is that of the last entry before the segment.
    SegmentHead = 2,
    /// The cluster and member IDs, which are opaque to the WAL.
    Metadata = 3,
    HardState = 4,
    /// The store contains all entries up to `index`. With [`FLAG_INSTALL`], the Raft log restarts after that index.
    SnapshotMark = 5,
    /// One batch of Raft entries. `index` is that of the first.
    Entries = 6,
}

/// Snapshot mark flag: all entries written before the mark are invalid, even those with a higher index.
const FLAG_INSTALL: u16 = 1;

impl Kind {
    fn from_u8(value: u8) -> Option<Self> {
        Some(match value {
            1 => Self::BatchHead,
            2 => Self::SegmentHead,
            3 => Self::Metadata,
            4 => Self::HardState,
            5 => Self::SnapshotMark,
            6 => Self::Entries,
            _ => return None,
        })
    }
}

/// Describes a format violation. The reader adds the segment and offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// Raft's hard state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct HardState {
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
}

/// Records that the store contains all entries up to `index`, and that the membership at that index was `conf_state`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SnapshotMark {
    pub index: u64,
    pub term: u64,
    /// Whether the snapshot was received from a peer, so that the Raft log restarts after it.
    pub install: bool,
    pub conf_state: Vec<u8>,
}

/// A decoded record, which borrows from its batch.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub kind: Kind,
    pub flags: u16,
    pub index: u64,
    /// The record's data, without the padding.
    pub data: &'a [u8],
    /// Offset of the record in its batch.
    pub at: usize,
    /// Total length, including the header and the padding.
    pub length: usize,
}

/// Decodes the record at offset `at` of `bytes`, without verifying its CRC.
pub fn record_at(bytes: &[u8], at: usize) -> Result<Record<'_>, Malformed> {
    let rest = bytes
        .get(at..)
        .ok_or(Malformed("record outside its batch"))?;
    if rest.len() < HEADER_BYTES {
        return Err(Malformed("truncated record header"));
    }
    let length = u32_at(rest, 4) as usize;
    if length < HEADER_BYTES
        || length > rest.len()
        || length > RECORD_BYTES_MAX
        || !length.is_multiple_of(8)
    {
        return Err(Malformed("invalid record length"));
    }
    let kind = Kind::from_u8(rest[8]).ok_or(Malformed("invalid record kind"))?;
    let padding = rest[9] as usize;
    if padding > 7 || HEADER_BYTES + padding > length {
        return Err(Malformed("invalid record padding"));
    }
    let index = u64_at(rest, 16);
    if index > SAFE_INTEGER_MAX {
        return Err(Malformed("invalid record index"));
    }
    let data = &rest[HEADER_BYTES..length - padding];
    Ok(Record {
        kind,
        flags: u16_at(rest, 10),
        index,
        data,
        at,
        length,
    })
}

/// Appends a record whose CRC is filled in when its batch is sealed.
pub fn put_record(out: &mut Vec<u8>, kind: Kind, flags: u16, index: u64, parts: &[&[u8]]) {
    let data: usize = parts.iter().map(|part| part.len()).sum();
    let padding = (8 - data % 8) % 8;
    let length = HEADER_BYTES + data + padding;
    assert!(length <= RECORD_BYTES_MAX, "record too long");
    out.extend_from_slice(&0u32.to_le_bytes());
    out.extend_from_slice(&(length as u32).to_le_bytes());
    out.extend_from_slice(&[kind as u8, padding as u8]);
    out.extend_from_slice(&flags.to_le_bytes());
    out.extend_from_slice(&0u32.to_le_bytes());
    out.extend_from_slice(&index.to_le_bytes());
    for part in parts {
        out.extend_from_slice(part);
    }
    out.resize(out.len() + padding, 0);
}

pub fn put_hard_state(out: &mut Vec<u8>, state: &HardState) {
    let parts = [
        state.term.to_le_bytes(),
        state.vote.to_le_bytes(),
        state.commit.to_le_bytes(),
    ];
    put_record(
        out,
        Kind::HardState,
        0,
        0,
        &[&parts[0], &parts[1], &parts[2]],
    );
}

pub fn put_snapshot_mark(out: &mut Vec<u8>, mark: &SnapshotMark) {
    let flags = if mark.install { FLAG_INSTALL } else { 0 };
    put_record(
        out,
        Kind::SnapshotMark,
        flags,
        mark.index,
        &[&mark.term.to_le_bytes(), &mark.conf_state],
    );
}

/// Appends the head record for a segment of size `segment_bytes`. `last_index` is the last entry index before the
/// segment.
pub fn put_segment_head(out: &mut Vec<u8>, segment_bytes: u64, last_index: u64) {
    let parts = [FORMAT_VERSION.to_le_bytes(), segment_bytes.to_le_bytes()];
    put_record(
        out,
        Kind::SegmentHead,
        0,
        last_index,
        &[&parts[0], &parts[1]],
    );
}

pub fn read_hard_state(record: &Record<'_>) -> Result<HardState, Malformed> {
    if record.data.len() != 24 {
        return Err(Malformed("invalid hard state length"));
    }
    let state = HardState {
        term: u64_at(record.data, 0),
        vote: u64_at(record.data, 8),
        commit: u64_at(record.data, 16),
    };
    if state.term > SAFE_INTEGER_MAX || state.commit > SAFE_INTEGER_MAX {
        return Err(Malformed("invalid hard state term or commit index"));
    }
    Ok(state)
}

pub fn read_snapshot_mark(record: &Record<'_>) -> Result<SnapshotMark, Malformed> {
    if record.data.len() < 8 {
        return Err(Malformed("invalid snapshot mark length"));
    }
    let term = u64_at(record.data, 0);
    if term > SAFE_INTEGER_MAX {
        return Err(Malformed("invalid snapshot mark term"));
    }
    let install = record.flags & FLAG_INSTALL != 0;
    Ok(SnapshotMark {
        index: record.index,
        term,
        install,
        conf_state: record.data[8..].to_vec(),
    })
}

/// Returns the segment size that a segment head records.
pub fn read_segment_head(record: &Record<'_>) -> Result<u64, Malformed> {
    if record.data.len() != 16 {
        return Err(Malformed("invalid segment head length"));
    }
    if u64_at(record.data, 0) != FORMAT_VERSION {
        return Err(Malformed("unsupported segment format version"));
    }
    Ok(u64_at(record.data, 8))
}

/// Visits the records after the head of a batch, which is either unsealed or has passed `verify_batch`.
pub fn for_each_record<'a, E>(
    records: &'a [u8],
    mut visit: impl FnMut(Record<'a>) -> Result<(), E>,
) -> Result<(), E>
where
    E: From<Malformed>,
{
    let mut at = 0;
    while at < records.len() {
        let record = record_at(records, at)?;
        at += record.length;
        visit(record)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_marks_and_segment_heads_round_trip() {
        let mark = SnapshotMark {
            index: 9,
            term: 2,
            install: true,
            conf_state: b"voters".to_vec(),
        };
        let mut out = Vec::new();
        put_snapshot_mark(&mut out, &mark);
        assert_eq!(read_snapshot_mark(&record_at(&out, 0).unwrap()), Ok(mark));
        out.clear();
        put_segment_head(&mut out, 65536, 17);
        let record = record_at(&out, 0).unwrap();
        assert_eq!((read_segment_head(&record), record.index), (Ok(65536), 17));
    }
}
