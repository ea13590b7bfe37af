//! Computes one CRC-32C over a selection of the records in the file. The caller decides which records count.

use super::{CorruptRecord, Read, ReadStep, submit, thread_count};
use crate::lmdb::records::revision_of;
use crate::lmdb::{Digest, KEY_BYTES, Records, Subtree};
use crate::queue::mailbox::Mailbox;
use crate::sync::lock;
use std::mem;
use std::ops::Range;
use std::sync::{Arc, Mutex};

/// A set of revisions: an open-addressing hash set with the layout of
/// `src/storage/mvcc/key-index-revision-set.ts`.
#[derive(Default)]
pub struct RevisionSet {
    /// Main revision of each slot, or 0 if the slot is empty.
    mains: Vec<f64>,
    subs: Vec<u32>,
}

impl RevisionSet {
    /// Appends the next slots of the table.
    pub fn append(&mut self, mains: &[f64], subs: &[u32]) {
        self.mains.extend_from_slice(mains);
        self.subs.extend_from_slice(subs);
    }

    fn has(&self, main: u64, sub: u64) -> bool {
        let slots = self.mains.len();
        let mut slot = slot_of(main, sub, slots);
        while slots > 0 && self.mains[slot] != 0.0 {
            if self.mains[slot] == main as f64 && u64::from(self.subs[slot]) == sub {
                return true;
            }
            slot = if slot + 1 == slots { 0 } else { slot + 1 };
        }
        false
    }
}

fn slot_of(main: u64, sub: u64, slots: usize) -> usize {
    let mut hash = (main as u32).wrapping_mul(0x9e37_79b1) ^ (sub as u32).wrapping_mul(0x85eb_ca6b);
    hash ^= hash >> 15;
    hash = hash.wrapping_mul(0x2c1b_3c6d);
    hash ^= hash >> 13;
    (f64::from(hash) / 4_294_967_296.0 * slots as f64) as usize
}

/// The records with main revisions in `mains`.
pub struct RevisionRange {
    pub mains: Range<u64>,
    /// Whether tombstones are left out.
    pub puts_only: bool,
}

/// The records below the main revision `end` that are in one of the ranges, or are listed.
pub struct Selection {
    pub ranges: Vec<RevisionRange>,
    pub listed: RevisionSet,
    pub end: u64,
}

/// A CRC-32C over the keys and values of the selected records. All reader threads work on it, one chunk at a time.
pub struct ChecksumRead {
    records: Arc<Records>,
    /// CRC of the data that precedes the records.
    crc: u32,
    selection: Selection,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// Stack of subtrees that remain to be read, with the next one on top.
    pending: Vec<Subtree>,
    /// CRC and length in bytes of each chunk that has been started, in order.
    chunks: Vec<(u32, usize)>,
    /// Number of chunks being read.
    in_flight: usize,
    /// Digest of all records in the finished chunks, including those that are not hashed.
    digest: Digest,
    is_corrupt: bool,
    is_reported: bool,
}

impl ChecksumRead {
    /// Starts hashing, continuing from `crc`. On completion, `completions` receives `number` and the final CRC.
    pub fn start(
        records: Arc<Records>,
        crc: u32,
        selection: Selection,
        number: u32,
        completions: &Arc<Mailbox>,
    ) {
        let progress = Progress {
            pending: Vec::from_iter(records.root()),
            ..Progress::default()
        };
        let hash = Arc::new(Self {
            records,
            crc,
            selection,
            progress: Mutex::new(progress),
        });
        for _ in 0..thread_count() {
            submit(Box::new(hash.clone()), number, completions.clone());
        }
    }

    /// Hashes the next chunk. Returns false if none was left.
    fn read_chunk(&self) -> bool {
        let mut progress = lock(&self.progress);
        let Some(part) = progress.pending.pop() else {
            return false;
        };
        let first = self.records.split_first_chunk(part, &mut progress.pending);
        let number = progress.chunks.len();
        progress.chunks.push((0, 0));
        progress.in_flight += 1;
        drop(progress);
        let filter = |key: &[u8]| self.selection.includes(key);
        let mut digest = Digest::default();
        let chunk = first.and_then(|chunk| self.records.hash(&chunk, 0, &filter, &mut digest));
        let mut progress = lock(&self.progress);
        progress.in_flight -= 1;
        progress.digest.merge(&digest);
        match chunk {
            Ok(chunk) => progress.chunks[number] = chunk,
            Err(_) => {
                progress.is_corrupt = true;
                progress.pending.clear();
            }
        }
        true
    }
}

impl Read for Arc<ChecksumRead> {
    /// The thread that finishes last reports the result. On corruption it reports a placeholder revision.
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let did_read = self.read_chunk();
        let mut progress = lock(&self.progress);
        if did_read && !progress.pending.is_empty() {
            return Ok(ReadStep::Continue);
        }
        if progress.in_flight > 0 || mem::replace(&mut progress.is_reported, true) {
            return Ok(ReadStep::Detached);
        }
        if progress.is_corrupt || self.records.check_digest(&progress.digest).is_err() {
            return Err(CorruptRecord { main: 1, sub: 0 });
        }
        let join = |crc, &(next, length): &(u32, usize)| crc32c::crc32c_combine(crc, next, length);
        let crc = progress.chunks.iter().fold(self.crc, join);
        Ok(ReadStep::Done(crc.into()))
    }
}

impl Selection {
    /// Returns whether the record with this key is selected.
    fn includes(&self, key: &[u8]) -> bool {
        let Some((main, sub)) = revision_of(key).filter(|(main, _)| *main < self.end) else {
            return false;
        };
        let is_put = key.len() == KEY_BYTES;
        let covers =
            |range: &RevisionRange| range.mains.contains(&main) && (is_put || !range.puts_only);
        self.ranges.iter().any(covers) || self.listed.has(main, sub)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_match_the_javascript_implementation() {
        // Expected values come from `slotOf(main, sub, slots)` in TypeScript.
        for (main, sub, slots, slot) in [
            (1, 0, 1000, 781),
            ((1 << 40) + 77, 3, 12_345, 6146),
            (4_000_000_000, 0, 77_777, 32_811),
        ] {
            assert_eq!(slot_of(main, sub, slots), slot, "{main}.{sub}");
        }
    }
}
