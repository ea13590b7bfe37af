//! The running hash of a HashKV over records of the file; `src/storage/mvcc/key-hasher.ts` has its rules.

use super::{Damaged, Read, Turn, begin, lock, thread_count};
use crate::lmdb::{KEY_BYTES, Part, Records};
use crate::queue::mailbox::Mailbox;
use std::mem;
use std::sync::{Arc, Mutex};

/// A set of revisions as `src/storage/mvcc/key-index-revision-set.ts` has it, by open addressing.
#[derive(Default)]
pub struct Kept {
    /// 0: a free slot.
    mains: Vec<f64>,
    subs: Vec<u32>,
}

impl Kept {
    /// The next slots.
    pub fn append(&mut self, mains: &[f64], subs: &[u32]) {
        self.mains.extend_from_slice(mains);
        self.subs.extend_from_slice(subs);
    }

    fn has(&self, main: u64, sub: u64) -> bool {
        let slots = self.mains.len();
        let mut slot = slot_of(main, sub, slots);
        while self.mains[slot] != 0.0 {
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

/// Which records count.
pub struct HashRules {
    /// Records up to here count only if they are kept, and not as tombstones exactly here.
    pub compact_revision: i64,
    /// Records from here on do not count.
    pub end_revision: u64,
    /// Without slots: all are.
    pub kept: Kept,
}

/// CRC-32C over key and value of the records that count. All threads read them, piece by piece.
pub struct Hash {
    records: Arc<Records>,
    /// Of what comes before.
    crc: u32,
    rules: HashRules,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// What is still to be read, the last records first.
    waiting: Vec<Part>,
    /// CRC and length in bytes of each piece that has been begun.
    pieces: Vec<(u32, usize)>,
    /// Pieces under way.
    reading: usize,
    is_damaged: bool,
    is_told: bool,
}

impl Hash {
    /// Goes on from `crc`; `done` gets the number and the CRC.
    pub fn begin(
        records: Arc<Records>,
        crc: u32,
        rules: HashRules,
        number: u32,
        done: &Arc<Mailbox>,
    ) {
        let progress = Progress {
            waiting: Vec::from_iter(records.all()),
            ..Progress::default()
        };
        let hash = Arc::new(Self {
            records,
            crc,
            rules,
            progress: Mutex::new(progress),
        });
        for _ in 0..thread_count() {
            begin(Box::new(hash.clone()), number, done.clone());
        }
    }

    /// Reads the next piece; false: there was none.
    fn read_piece(&self) -> bool {
        let mut progress = lock(&self.progress);
        let Some(part) = progress.waiting.pop() else {
            return false;
        };
        let first = self.records.first_piece(part, &mut progress.waiting);
        let number = progress.pieces.len();
        progress.pieces.push((0, 0));
        progress.reading += 1;
        drop(progress);
        let counts = |key: &[u8]| self.rules.count(key);
        let piece = first.and_then(|piece| self.records.hash(&piece, 0, &counts));
        let mut progress = lock(&self.progress);
        progress.reading -= 1;
        match piece {
            Ok(piece) => progress.pieces[number] = piece,
            Err(_) => {
                progress.is_damaged = true;
                progress.waiting.clear();
            }
        }
        true
    }
}

impl Read for Arc<Hash> {
    /// The thread that finds all read tells of it. A fault's place is not told: who reads the records again finds it.
    fn read(&self) -> Result<Turn, Damaged> {
        let was_some = self.read_piece();
        let mut progress = lock(&self.progress);
        if was_some && !progress.waiting.is_empty() {
            return Ok(Turn::GoesOn);
        }
        if progress.reading > 0 || mem::replace(&mut progress.is_told, true) {
            return Ok(Turn::Left);
        }
        if progress.is_damaged {
            return Err(Damaged { main: 1, sub: 0 });
        }
        let join = |crc, &(next, length): &(u32, usize)| crc32c::crc32c_combine(crc, next, length);
        let crc = progress.pieces.iter().fold(self.crc, join);
        Ok(Turn::Ended(crc.into()))
    }
}

impl HashRules {
    /// Whether a record does; `None`: neither does any later one.
    fn count(&self, key: &[u8]) -> Option<bool> {
        let (main, sub) = revision_of(key)?;
        if main >= self.end_revision {
            return None;
        }
        let age = self.compact_revision - main.cast_signed();
        if age < 0 {
            return Some(true);
        }
        let is_kept = self.kept.mains.is_empty() || self.kept.has(main, sub);
        let is_tombstone = key.len() > KEY_BYTES;
        Some(is_kept && !(age == 0 && is_tombstone))
    }
}

/// Main and sub revision.
fn revision_of(key: &[u8]) -> Option<(u64, u64)> {
    let main = key.get(..8)?.try_into().ok()?;
    let sub = key.get(9..KEY_BYTES)?.try_into().ok()?;
    Some((u64::from_be_bytes(main), u64::from_be_bytes(sub)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_that_javascript_finds() {
        // Of slotOf(main, sub, slots) there.
        for (main, sub, slots, slot) in [
            (1, 0, 1000, 781),
            ((1 << 40) + 77, 3, 12_345, 6146),
            (4_000_000_000, 0, 77_777, 32_811),
        ] {
            assert_eq!(slot_of(main, sub, slots), slot, "{main}.{sub}");
        }
    }
}
