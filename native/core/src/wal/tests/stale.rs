//! Tests of segments that are recycled without being zeroed.

use std::path::Path;
use std::time::Duration;

use super::log::{entry, mark, segments};
use super::mem_disk::{Faults, MemDisk};
use super::model::{TestWal, create, open, options, read_log, with_large_batches};
use super::random::Random;
use crate::testing::wait_until;
use crate::wal::codec::{BLOCK_BYTES, SECTOR_BYTES};
use crate::wal::disk::Disk;
use crate::wal::error::WalError;
use crate::wal::shared::Options;

const BATCH_BYTES: usize = 2 * BLOCK_BYTES;
const BATCHES_PER_SEGMENT: u64 = 7;
/// The second entry of the eighth segment, whose file has been recycled, like that of the spare after it.
const LAST: u64 = 7 * BATCHES_PER_SEGMENT + 2;
const LAST_OFFSET: usize = BLOCK_BYTES + BATCH_BYTES;
/// All entries are equal, so that most sectors would equal the stale data that they replace.
const DATA: [u8; 5000] = [7; 5000];

fn names_ending(disk: &MemDisk, suffix: &str) -> Vec<String> {
    let mut names = disk.names();
    names.retain(|name| name.ends_with(suffix));
    names
}

/// Appends an entry in a batch of its own, and waits until there is a spare.
fn append(disk: &MemDisk, log: &TestWal, index: u64) {
    let mut records = entry(index, &DATA);
    mark(&mut records, index - 1);
    log.wal.append(&records, index);
    log.tracker.wait_durable(index);
    let spare = format!("{:016x}", index.div_ceil(BATCHES_PER_SEGMENT) + 1);
    wait_until(|| segments(disk).last().unwrap().starts_with(&spare));
}

/// Writes the entries before `LAST`, and keeps only the current segment and the spare.
fn recycled(disk: &MemDisk, options: Options) -> TestWal {
    let log = create(disk, options).unwrap();
    for index in 1..LAST {
        append(disk, &log, index);
        // A release may take effect after the next append, so it must not cover the current segment.
        log.wal.release(index - 1);
        wait_until(|| segments(disk).len() == 2 && names_ending(disk, ".stale").len() <= 2);
    }
    log
}

/// Returns what a crash leaves after `LAST`, the name of its segment, and that segment's contents before `LAST`.
fn crashed() -> (MemDisk, String, Vec<u8>) {
    let disk = MemDisk::default();
    let log = recycled(&disk, with_large_batches());
    let name = segments(&disk).remove(0);
    let before = disk.bytes(&name);
    append(&disk, &log, LAST);
    assert_eq!(names_ending(&disk, ".stale").len(), 2);
    assert!(before[LAST_OFFSET..].iter().any(|&byte| byte != 0));
    (disk.copy(), name, before)
}

fn modified(disk: &MemDisk, name: &str, modify: impl FnOnce(&mut Vec<u8>)) -> MemDisk {
    let (copy, mut bytes) = (disk.copy(), disk.bytes(name));
    modify(&mut bytes);
    copy.set_bytes(name, bytes);
    copy
}

/// Returns the index of the last entry, or `None` if the WAL is corrupt.
fn last_index(disk: &MemDisk) -> Option<u64> {
    match read_log(disk) {
        Ok(mut model) => {
            let (index, (_, _, data)) = model.entries.pop_last().unwrap();
            assert_eq!(data, DATA);
            Some(index)
        }
        Err(WalError::Corrupt { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn keeps_entries_that_equal_the_stale_data() {
    assert_eq!(last_index(&crashed().0), Some(LAST));
}

#[test]
fn tells_a_torn_last_batch_from_a_corrupt_one_at_every_sector() {
    let (disk, name, before) = crashed();
    for at in (LAST_OFFSET..LAST_OFFSET + BATCH_BYTES).step_by(SECTOR_BYTES) {
        let sector = at..at + SECTOR_BYTES;
        let torn = modified(&disk, &name, |bytes| {
            bytes[sector.clone()].copy_from_slice(&before[sector])
        });
        assert_eq!(last_index(&torn), Some(LAST - 1), "torn at {at}");
        let corrupt = modified(&disk, &name, |bytes| bytes[at + 9] ^= 4);
        assert_eq!(last_index(&corrupt), None, "corrupt at {at}");
    }
}

#[test]
fn a_corrupt_or_missing_list_never_changes_the_entries() {
    let (disk, ..) = crashed();
    for name in names_ending(&disk, ".stale") {
        let missing = disk.copy();
        missing.remove(Path::new(&name)).unwrap();
        // This is also how a version without stale lists reads the WAL.
        assert_eq!(last_index(&missing), None);
        let mut corrupt = vec![modified(&disk, &name, |bytes| bytes.fill(0))];
        for at in 0..disk.bytes(&name).len() {
            corrupt.push(modified(&disk, &name, |bytes| bytes[at] ^= 1));
            corrupt.push(modified(&disk, &name, |bytes| bytes.truncate(at)));
        }
        for disk in corrupt {
            assert!(matches!(last_index(&disk), None | Some(LAST)));
        }
    }
}

/// A version without stale lists may write such a batch, if it starts after an interrupted erasure.
#[test]
fn keeps_a_valid_batch_that_matches_the_list() {
    let (disk, name, _) = crashed();
    let segment = disk.bytes(&name);
    for batch in [LAST_OFFSET - BATCH_BYTES, LAST_OFFSET] {
        let at = batch + SECTOR_BYTES;
        let checksum = crc32c::crc32c(&segment[at..][..SECTOR_BYTES]).to_le_bytes();
        let matching = modified(&disk, &format!("{name}.stale"), |list| {
            list[at / SECTOR_BYTES * checksum.len()..][..checksum.len()].copy_from_slice(&checksum)
        });
        assert_eq!(last_index(&matching), Some(LAST), "batch at {batch}");
    }
}

#[test]
fn closing_erases_the_stale_data() {
    let disk = MemDisk::default();
    recycled(&disk, with_large_batches()).wal.close();
    assert!(names_ending(&disk, ".stale").is_empty());
    let (_, recovered, _) = open(&disk, options()).unwrap();
    assert_eq!(
        (recovered.last_index, recovered.torn_tail),
        (LAST - 1, None)
    );
}

#[test]
fn opening_erases_the_stale_data_and_survives_a_power_failure_at_any_point() {
    let (image, ..) = crashed();
    let mut random = Random::new(3);
    for at in 0..100 {
        let disk = image.copy();
        disk.set_faults(Faults {
            capture: Some(disk.operations() + at),
            ..Faults::default()
        });
        let _log = open(&disk, options()).unwrap();
        assert!(names_ending(&disk, ".stale").is_empty());
        for _ in 0..20 {
            let Some(after) = disk.captured(&mut random) else {
                return;
            };
            assert_eq!(last_index(&after), Some(LAST), "power failure at {at}");
        }
    }
    panic!("opening took more than 100 operations");
}

#[test]
fn zeroes_the_segment_if_batches_are_small_or_there_is_no_space_for_the_list() {
    let three_segments = Some(3 * options().segment_bytes);
    for (options, capacity) in [(options(), None), (with_large_batches(), three_segments)] {
        let disk = MemDisk::default();
        disk.set_faults(Faults {
            capacity,
            ..Faults::default()
        });
        let _log = recycled(&disk, options);
        assert!(names_ending(&disk, ".stale").is_empty());
        assert_eq!(last_index(&disk), Some(LAST - 1));
    }
}

#[test]
fn keeps_more_segments_for_recycling_unless_batches_are_small() {
    for (options, count) in [(options(), 1), (with_large_batches(), 4)] {
        let disk = MemDisk::default();
        let log = create(&disk, options).unwrap();
        (1..=LAST).for_each(|index| append(&disk, &log, index));
        log.wal.release(LAST);
        wait_until(|| segments(&disk).len() == 2);
        assert_eq!(names_ending(&disk, ".tmp").len(), count);
        log.wal.close();
        assert_eq!(names_ending(&disk, ".tmp").len(), 1);
    }
}

#[test]
fn frees_the_space_of_unused_files_without_further_writes() {
    let disk = MemDisk::default();
    let options = Options {
        pool_expiry: Duration::from_millis(10),
        ..with_large_batches()
    };
    let log = create(&disk, options).unwrap();
    (1..=LAST).for_each(|index| append(&disk, &log, index));
    log.wal.release(LAST);
    wait_until(|| disk.names().len() == 3);
    assert_eq!(names_ending(&disk, ".tmp").len(), 1);
}
