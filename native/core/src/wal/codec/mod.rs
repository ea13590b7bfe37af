//! The on-disk format of records and batches. `src/storage/wal/record.ts` is the TypeScript counterpart for records.
//!
//! A record is little-endian, and its length is a multiple of 8:
//!
//! ```text
//!  0 u32 crc      CRC32C of bytes 4.., continued from the previous record in the batch
//!  4 u32 length   of the whole record, including this header and the padding
//!  8 u8  kind     see [`Kind`]
//!  9 u8  padding  number of zero bytes at the end, 0..=7
//! 10 u16 flags
//! 12 u32 0
//! 16 u64 index    of the first entry, of the snapshot mark, or as defined by the kind
//! 24 data
//! ```
//!
//! A batch is the unit that one `pwrite` and one `fdatasync` make durable: a [`Kind::BatchHead`] record, further
//! records, and `0xff` padding up to the next 4 KiB boundary. The head's CRC is seeded with the segment ID, sequence
//! number and offset, so a misplaced block, or one left from before the file was recycled, is never valid. The head
//! also holds the last CRC of the previous batch, which chains batches across segments.
//!
//! No 512-byte sector of a batch is all zero. If the data would produce one, everything after the first sector is XORed
//! with a mask stored in the head. An all-zero sector inside a batch is therefore always one that was never written,
//! which distinguishes a torn batch from a corrupt one. The mask also keeps each sector distinct from the stale data
//! that it replaces (see `stale.rs`).

mod batch;
mod entries;
mod record;

pub use batch::{
    BATCH_HEAD_BYTES, BLOCK_BYTES, BatchHead, BatchLocation, Chain, SECTOR_BYTES, is_torn, is_zero,
    padded, read_batch_head, seal, verify_batch,
};
pub use entries::{Entries, put_entries};
#[cfg(test)]
pub use record::record_at;
pub use record::{
    HEADER_BYTES, HardState, Kind, Malformed, RECORD_BYTES_MAX, Record, SnapshotMark,
    for_each_record, put_hard_state, put_record, put_segment_head, put_snapshot_mark,
    read_hard_state, read_segment_head, read_snapshot_mark,
};
