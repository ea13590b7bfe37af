//! The fuzz target for WAL recovery.
//!
//! A mutated segment would rarely pass its checksums. The input is therefore a sequence of records, which the target
//! seals into batches. The four bytes in place of a record's CRC are instructions: flags, and then a byte that is XORed
//! into the sealed batch, and the `u16` offset for that.

use super::codec::{
    BATCH_HEAD_BYTES, Chain, Kind, Malformed, SECTOR_BYTES, for_each_record, padded, seal,
};
use super::disk::{Access, Disk};
use super::segment::SegmentId;
use super::tests::mem_disk::MemDisk;
use super::tests::model::{options, read_log};
use crate::little_endian::u16_at;

/// The record starts a batch. An entries record or a segment head always does.
const STARTS_BATCH: u8 = 1;
/// The sector at the offset was never written.
const IS_TORN: u8 = 2;

/// Scans and replays the WAL that the input describes.
pub fn wal(input: &[u8]) {
    let (disk, mut chain) = (MemDisk::default(), Chain::default());
    for (sequence, batches) in (0..).zip(segments_of(input)) {
        let (segment, mut bytes) = (SegmentId { sequence, id: 1 }, Vec::new());
        for records in batches {
            let used = BATCH_HEAD_BYTES + records.len();
            let mut batch = vec![0; padded(used)];
            batch[BATCH_HEAD_BYTES..used].copy_from_slice(&records);
            chain = seal(
                &mut batch,
                used,
                segment.location(bytes.len() as u64),
                chain,
                |_| true,
            );
            corrupt(&mut batch, &records);
            bytes.extend(batch);
        }
        let mut file = vec![0; options().segment_bytes as usize];
        bytes.truncate(file.len());
        file[..bytes.len()].copy_from_slice(&bytes);
        let name = segment.file_name();
        disk.create(name.as_ref(), Access::Read)
            .expect("a new file");
        disk.set_bytes(&name, file);
    }
    let _ = read_log(&disk);
}

/// Divides the records before the first malformed one into segments and batches.
fn segments_of(input: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let mut segments: Vec<Vec<Vec<u8>>> = Vec::new();
    let _ = for_each_record(input, |record| {
        let bytes = &input[record.at..][..record.length];
        if segments.is_empty() || record.kind == Kind::SegmentHead {
            segments.push(Vec::new());
        }
        let batches = segments.last_mut().expect("a segment");
        let continues = record.kind != Kind::Entries && bytes[0] & STARTS_BATCH == 0;
        match batches.last_mut() {
            Some(batch) if continues => batch.extend_from_slice(bytes),
            _ => batches.push(bytes.to_vec()),
        }
        Ok::<(), Malformed>(())
    });
    segments
}

fn corrupt(batch: &mut [u8], instructions: &[u8]) {
    let at = usize::from(u16_at(instructions, 2)) % batch.len();
    batch[at] ^= instructions[1];
    if instructions[0] & IS_TORN != 0 {
        batch[at - at % SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
    }
}
