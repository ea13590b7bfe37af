//! Tests of reading entries back from a WAL that is being written.

use super::log::{entry, mark, segments};
use super::mem_disk::MemDisk;
use super::model::{TestWal, create, open, options, with_large_batches};
use super::random::Random;
use crate::testing::wait_until;
use crate::wal::codec::{Entries, Malformed, for_each_record, put_entries};
use crate::wal::error::WalError;
use crate::wal::lookup::EntryRange;
use crate::wal::shared::Options;

/// Returns the data of the entries that one read yields.
fn read(log: &TestWal, range: EntryRange, bytes: usize) -> Result<Vec<Vec<u8>>, WalError> {
    let mut data = Vec::new();
    for_each_record(&log.wal.read(range, bytes)?, |record| {
        let entries = Entries::read(&record)?;
        assert_eq!(entries.first_index, range.first + data.len() as u64);
        let indexes = entries.first_index..=entries.last_index();
        data.extend(indexes.map(|index| entries.entry(index).to_vec()));
        Ok::<(), Malformed>(())
    })
    .unwrap();
    Ok(data)
}

fn only(index: u64) -> EntryRange {
    EntryRange {
        first: index,
        last: index,
        term: 1,
    }
}

/// Appends random entries to `log` and to `expected`, which holds the term and data of each. Some overwrite others.
fn append_random(
    log: &TestWal,
    random: &mut Random,
    expected: &mut Vec<(u64, Vec<u8>)>,
    size: u64,
) {
    let mut term = expected.last().map_or(1, |&(term, _)| term);
    if random.below(8) == 0 {
        term += 1;
        expected.truncate(expected.len().saturating_sub(random.below(12) as usize));
    }
    let first = expected.len() as u64 + 1;
    let (mut ends, mut bytes, mut records) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..1 + random.below(4) {
        let length = random.below(size) as usize;
        // A batch with zeros is stored masked.
        let is_zero = random.below(4) == 0;
        let data = if is_zero {
            vec![0; length]
        } else {
            random.bytes(length)
        };
        bytes.extend_from_slice(&data);
        ends.push(bytes.len() as u32);
        expected.push((term, data));
    }
    put_entries(
        &mut records,
        term,
        first,
        &ends,
        &vec![0; ends.len()],
        &bytes,
    );
    let token = log.wal.poll().durable + 1;
    log.wal.append(&records, token);
    log.tracker.wait_durable(token);
}

/// Reads from a random entry to the end, as a leader does for a follower.
fn check_reads(log: &TestWal, random: &mut Random, expected: &[(u64, Vec<u8>)], size: u64) {
    let mut at = random.below(expected.len() as u64) as usize;
    while at < expected.len() {
        let term = expected[at].0;
        let last = expected.partition_point(|entry| entry.0 <= term) as u64;
        let first = at as u64 + 1;
        let bytes = random.below(8 * size) as usize;
        let data = read(log, EntryRange { first, last, term }, bytes).unwrap();
        assert!(!data.is_empty());
        assert!(data.iter().map(Vec::len).sum::<usize>() <= bytes + 4 * size as usize);
        for each in data {
            assert!(expected[at] == (term, each), "entry {}", at + 1);
            at += 1;
        }
    }
}

#[test]
fn reads_skip_overwritten_entries_across_segments_and_restarts() {
    // The larger batches cross the end of the reader's window, or exceed it.
    for (size, segment_bytes, appends) in [(4000, 64 << 10, 200), (500_000, 4 << 20, 12)] {
        let options = Options {
            segment_bytes,
            ..options()
        };
        let (disk, random, mut expected) = (MemDisk::default(), &mut Random::new(size), Vec::new());
        let log = create(&disk, options.clone()).unwrap();
        for _ in 0..appends {
            append_random(&log, random, &mut expected, size);
        }
        for _ in 0..5 {
            check_reads(&log, random, &expected, size);
        }
        log.wal.close();
        check_reads(&open(&disk, options).unwrap().0, random, &expected, size);
    }
}

#[test]
fn a_released_or_corrupt_entry_fails_only_its_read() {
    let disk = MemDisk::default();
    let log = create(&disk, with_large_batches()).unwrap();
    let append = |index: u64| {
        let mut records = entry(index, &[index as u8; 5000]);
        mark(&mut records, index);
        log.wal.append(&records, index);
        log.tracker.wait_durable(index);
    };
    (1..=40).for_each(append);
    assert_eq!(read(&log, only(2), 0).unwrap(), [[2; 5000]]);
    let held_bytes = log.wal.held_bytes();
    log.wal.release(30);
    wait_until(|| log.wal.held_bytes() < held_bytes / 2);
    // These reuse the released files.
    (41..=70).for_each(append);
    assert!(read(&log, only(2), 0).is_err());
    assert_eq!(read(&log, only(70), 0).unwrap(), [[70; 5000]]);

    for name in segments(&disk) {
        let mut bytes = disk.bytes(&name);
        if let Some(at) = bytes.windows(100).position(|run| run == [50; 100]) {
            bytes[at] ^= 1;
            disk.set_bytes(&name, bytes);
        }
    }
    assert!(matches!(
        read(&log, only(50), 0),
        Err(WalError::Corrupt { .. })
    ));
    append(71);
    assert!(log.wal.failure().is_none());
}
