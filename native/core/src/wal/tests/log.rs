//! Tests of segment rollover, recycling and release, group commit, quiet appends, and failures.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::mem_disk::{Faults, MemDisk};
use super::model::{
    Model, TestWal, create, create_on, model_of, normalized, open, options, read_log,
    with_large_batches, with_writer_filling,
};
use super::random::Random;
use crate::testing::{TIMEOUT, wait_until};
use crate::wal::codec::{HardState, SnapshotMark, put_entries, put_hard_state, put_snapshot_mark};
use crate::wal::disk::{Disk, OsDisk};
use crate::wal::error::WalError;
use crate::wal::log::Wal;
use crate::wal::shared::{FLAG_FAILED, FLAG_SPACE_LOW, Options};
use crate::wal::stats::{BUCKETS, STATS_NUMBERS};

pub fn entry(index: u64, data: &[u8]) -> Vec<u8> {
    let mut records = Vec::new();
    put_entries(&mut records, 1, index, &[data.len() as u32], &[0], data);
    records
}

fn commit(records: &mut Vec<u8>, commit: u64) {
    put_hard_state(
        records,
        &HardState {
            term: 1,
            vote: 1,
            commit,
        },
    );
}

pub fn mark(records: &mut Vec<u8>, index: u64) {
    put_snapshot_mark(
        records,
        &SnapshotMark {
            index,
            term: 1,
            install: false,
            conf_state: b"conf".to_vec(),
        },
    );
}

/// Appends committed entries `from..=to` of 5,000 bytes, one batch each.
fn append_each(log: &TestWal, from: u64, to: u64) {
    for index in from..=to {
        let mut records = entry(index, &[index as u8; 5000]);
        commit(&mut records, index);
        log.wal.append(&records, index);
        log.tracker.wait_durable(index);
    }
}

pub fn segments(disk: &MemDisk) -> Vec<String> {
    disk.names()
        .into_iter()
        .filter(|name| name.ends_with(".seg"))
        .collect()
}

/// Waits until the preallocation thread has brought the number of segments to `count`.
#[track_caller]
fn wait_for_segments(disk: &MemDisk, count: usize) {
    wait_until(|| segments(disk).len() == count);
}

#[test]
fn a_new_log_is_empty_and_keeps_its_metadata() {
    let disk = MemDisk::default();
    create(&disk, options()).unwrap().wal.close();
    let (log, recovered, mut replay) = open(&disk, options()).unwrap();
    assert_eq!(recovered.metadata, b"member 1");
    assert_eq!(
        (
            recovered.hard_state,
            recovered.last_index,
            recovered.torn_tail.clone()
        ),
        (None, 0, None)
    );
    assert_eq!(model_of(&recovered, &mut replay).unwrap(), Model::default());
    drop(log);
    assert!(matches!(
        create(&disk, options()),
        Err(WalError::Exists { .. })
    ));
}

#[test]
fn open_fails_if_the_wal_is_absent_or_locked() {
    let disk = MemDisk::default();
    assert!(matches!(
        open(&disk, options()),
        Err(WalError::Absent { .. })
    ));
    let _log = create(&disk, options()).unwrap();
    assert!(matches!(
        open(&disk, options()),
        Err(WalError::Locked { .. })
    ));
}

#[test]
fn an_unreadable_directory_is_not_reported_as_an_absent_wal() {
    let disk = MemDisk::default();
    create(&disk, options()).unwrap().wal.close();
    let list = |error| {
        disk.set_faults(Faults {
            list: Some(error),
            ..Faults::default()
        });
        open(&disk, options()).map(|_| ()).unwrap_err()
    };
    let denied = list(libc::EACCES);
    assert!(
        matches!(&denied, WalError::Io { operation: "list", message, .. } if message.contains("denied")),
        "{denied}"
    );
    assert!(matches!(list(libc::ENOENT), WalError::Absent { .. }));
}

#[test]
fn random_appends_read_back_over_many_segments() {
    let mut random = Random::new(11);
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    let mut model = Model::default();
    for token in 1..=400 {
        log.wal
            .append(&model.random_append(&mut random, 3000), token);
        if random.below(4) == 0 {
            log.tracker.wait_durable(token);
        }
    }
    log.wal.close();
    assert!(log.wal.failure().is_none());
    assert!(segments(&disk).len() > 5);
    assert_eq!(normalized(&read_log(&disk).unwrap()), normalized(&model));
}

#[test]
fn a_quiet_append_reaches_the_observer_and_wakes_the_caller_only_on_request() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    let (sender, observed) = std::sync::mpsc::channel();
    let observed_disk = disk.clone();
    log.wal.observe(Box::new(move |token| {
        let _ = sender.send((token, observed_disk.counts().1));
    }));
    wait_for_segments(&disk, 2);
    let (wakes, syncs) = (log.tracker.wakes(), disk.counts().1);
    log.wal.set_quiet(true);
    for token in 1..=2 {
        log.wal.append(&entry(token, b"quiet"), token);
        let (durable, syncs_so_far) = observed.recv_timeout(TIMEOUT).unwrap();
        assert_eq!(durable, token);
        assert!(syncs_so_far >= syncs + token, "observed before the sync");
    }
    assert_eq!(log.tracker.wakes(), wakes);
    log.wal.set_quiet(false);
    log.tracker.wait_durable(2);
}

#[test]
fn a_failed_sync_wakes_a_quiet_caller_and_is_not_observed() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    log.wal
        .observe(Box::new(|token| panic!("{token} is not durable")));
    wait_for_segments(&disk, 2);
    log.wal.set_quiet(true);
    disk.set_faults(Faults {
        sync: Some(disk.counts().1),
        ..Faults::default()
    });
    log.wal.append(&entry(1, b"lost"), 1);
    log.tracker.wait(|_, flags| flags & FLAG_FAILED != 0);
    assert_eq!(log.wal.poll().durable, 0);
}

#[test]
fn appends_continue_after_reopening() {
    let disk = MemDisk::default();
    for round in 0..10 {
        let log = if round == 0 {
            create(&disk, options()).unwrap()
        } else {
            open(&disk, options()).unwrap().0
        };
        append_each(&log, round * 3 + 1, round * 3 + 3);
    }
    let model = read_log(&disk).unwrap();
    assert_eq!(model.entries.len(), 30);
    assert_eq!(model.hard_state.unwrap().commit, 30);
}

#[test]
fn queued_appends_share_one_sync() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    let before = disk.counts().1;
    // The writer is held after its first sync, until everything is queued.
    let (hold, held) = std::sync::mpsc::channel::<()>();
    let held = std::sync::Mutex::new(held);
    log.wal.observe(Box::new(move |_| {
        let _ = held.lock().unwrap().recv();
    }));
    for index in 1..=1000 {
        log.wal.append(&entry(index, b"x"), index);
    }
    drop(hold);
    log.tracker.wait_durable(1000);
    let syncs = disk.counts().1 - before;
    log.wal.close();
    // One sync is for the spare, and there is less than one per ten appends.
    assert!(syncs < 100, "{syncs} syncs");
    assert!(log.tracker.wakes() <= syncs);
    assert_eq!(read_log(&disk).unwrap().entries.len(), 1000);
}

#[test]
fn a_single_append_may_exceed_the_batch_size_limit() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    let large = Random::new(3).bytes(300_000);
    log.wal.append(&entry(1, b"small"), 1);
    log.wal.append(&entry(2, &large), 2);
    log.wal.append(&entry(3, b"small"), 3);
    log.tracker.wait_durable(3);
    log.wal.close();
    let model = read_log(&disk).unwrap();
    assert_eq!(model.entries[&2].2, large);
    assert_eq!(model.entries[&3].2, b"small");
    // The large append got an enlarged segment.
    assert!(
        segments(&disk)
            .iter()
            .any(|name| disk.bytes(name).len() == 1 << 20)
    );
    let (log, ..) = open(&disk, options()).unwrap();
    log.wal.append(&entry(4, b"behind it"), 1);
    log.wal.close();
    assert_eq!(read_log(&disk).unwrap().entries.len(), 4);
}

#[test]
fn recycles_or_removes_released_segments_but_keeps_those_after_the_mark() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    append_each(&log, 1, 100);
    wait_for_segments(&disk, 16);
    // Without a snapshot mark, every segment is still needed.
    log.wal.release(100);
    log.wal.close();
    assert_eq!(segments(&disk).len(), 16);
    let (log, ..) = open(&disk, options()).unwrap();
    let mut records = Vec::new();
    mark(&mut records, 50);
    log.wal.append(&records, 1);
    log.tracker.wait_durable(1);
    log.wal.release(100);
    wait_for_segments(&disk, 9);
    assert_eq!(
        disk.names()
            .iter()
            .filter(|name| name.ends_with(".tmp"))
            .count(),
        1
    );
    let model = read_log(&disk).unwrap();
    assert_eq!(
        model.entries.keys().copied().collect::<Vec<_>>(),
        (51..=100).collect::<Vec<_>>()
    );
    log.wal.close();
    let (log, recovered, mut replay) = open(&disk, options()).unwrap();
    assert_eq!(recovered.mark.as_ref().unwrap().conf_state, b"conf");
    assert_eq!(
        normalized(&model_of(&recovered, &mut replay).unwrap()),
        normalized(&model)
    );
    // The temporary file from the previous run has been removed.
    log.wal.close();
    assert!(disk.names().iter().all(|name| !name.ends_with(".tmp")));
}

/// Writes 300 entries and releases them in steps, so that segments are recycled.
fn write_and_release(log: &TestWal) {
    for round in 0..30u64 {
        append_each(log, round * 10 + 1, round * 10 + 10);
        let mut records = Vec::new();
        mark(&mut records, round * 10 + 10);
        // Reusing a token is fine: it only means that everything before it is durable.
        log.wal.append(&records, round * 10 + 10);
        log.wal.release(round * 10 + 10);
    }
    log.wal.close();
}

#[test]
fn a_recycled_segment_reads_as_zeros() {
    for (options, no_allocate) in [
        (options(), false),
        (with_large_batches(), false),
        (with_large_batches(), true),
    ] {
        let disk = MemDisk::default();
        disk.set_faults(Faults {
            no_allocate,
            ..Faults::default()
        });
        write_and_release(&create(&disk, options).unwrap());
        assert!(segments(&disk).len() <= 4, "{:?}", disk.names());
        let model = read_log(&disk).unwrap();
        assert_eq!((model.entries.len(), model.mark.unwrap().index), (0, 300));
    }
}

#[test]
fn a_recycled_segment_reads_as_zeros_on_the_real_file_system() {
    let dir = std::env::temp_dir().join(format!("etcd-ts-recycled-{}", std::process::id()));
    let options = Options {
        dir: dir.clone(),
        ..with_large_batches()
    };
    write_and_release(&create_on(Arc::new(OsDisk), options.clone()).unwrap());
    let (_, recovered, _) = Wal::open(Arc::new(OsDisk), options, Box::new(|| {})).unwrap();
    assert_eq!((recovered.last_index, recovered.torn_tail), (300, None));
    std::fs::remove_dir_all(dir).unwrap();
}

#[test]
fn zeros_are_written_only_while_batches_are_small() {
    let disk = MemDisk::default();
    let options = Options {
        segment_bytes: 2 << 20,
        large_batch_bytes: 6 << 10,
        fill_pause: Duration::ZERO,
        ..with_large_batches()
    };
    let log = create(&disk, options).unwrap();
    let spare_written_bytes = |count| {
        wait_for_segments(&disk, count);
        disk.written_bytes(&segments(&disk)[count - 1])
    };
    assert_eq!(spare_written_bytes(2), 2 << 20);
    // A segment holds 255 of these batches of 8 KiB.
    append_each(&log, 1, 260);
    assert_eq!(spare_written_bytes(3), 4096);
    for index in 261..=800 {
        log.wal.append(&entry(index, b"small"), index);
        log.tracker.wait_durable(index);
    }
    assert_eq!(spare_written_bytes(4), 2 << 20);
}

#[test]
fn zeros_are_written_for_large_batches_too_if_the_file_system_cannot_allocate() {
    let disk = MemDisk::default();
    disk.set_faults(Faults {
        no_allocate: true,
        ..Faults::default()
    });
    let _log = create(&disk, with_large_batches()).unwrap();
    wait_for_segments(&disk, 2);
    assert_eq!(disk.written_bytes(&segments(&disk)[1]), 64 << 10);
}

/// Returns a WAL whose next batch rolls over to a segment of 1 MiB that is only allocated. It has entries 1 to 127.
fn before_unfilled_segment(disk: &MemDisk, options: Options) -> TestWal {
    let options = Options {
        segment_bytes: 1 << 20,
        ..options
    };
    let log = create(disk, options).unwrap();
    append_each(&log, 1, 127);
    wait_for_segments(disk, 2);
    log
}

#[test]
fn the_writer_fills_a_segment_in_steps_ahead_of_small_batches() {
    let larger_batches = Options {
        small_batch_bytes: 4 << 10,
        ..with_writer_filling()
    };
    let unsynced = Options {
        no_fsync: true,
        ..with_writer_filling()
    };
    for (options, batches, written_kib) in [
        (larger_batches, 1, 12),
        (unsynced, 1, 12),
        (with_writer_filling(), 1, 12 + 256),
        (with_writer_filling(), 31, 12 + 256),
        (with_writer_filling(), 32, 12 + 512),
        (with_writer_filling(), 100, 1024),
    ] {
        let disk = MemDisk::default();
        let log = before_unfilled_segment(&disk, options);
        append_each(&log, 128, 127 + batches);
        log.wal.close();
        assert_eq!(disk.written_bytes(&segments(&disk)[1]), written_kib << 10);
        assert_eq!(read_log(&disk).unwrap().entries.len() as u64, 127 + batches);
    }
}

#[test]
fn filling_resumes_after_a_batch_that_ends_beyond_the_zeros() {
    let disk = MemDisk::default();
    let log = before_unfilled_segment(&disk, with_writer_filling());
    append_each(&log, 128, 128);
    log.wal.append(&entry(129, &vec![7; 299 << 10]), 129);
    log.wal.close();
    assert_eq!(
        disk.written_bytes(&segments(&disk)[1]),
        (12 + 300 + 256) << 10
    );
    assert_eq!(read_log(&disk).unwrap().entries.len(), 129);
}

#[test]
fn filling_is_synced_and_appears_in_the_latency_histograms() {
    let log = before_unfilled_segment(&MemDisk::default(), with_writer_filling());
    append_each(&log, 128, 128);
    log.wal.close();
    let mut numbers = [0.0; STATS_NUMBERS];
    log.wal.stats().read(&mut numbers);
    for histogram in numbers.chunks_exact(BUCKETS + 1) {
        // The entries, the segment's head and the zeros.
        assert_eq!(histogram[..BUCKETS].iter().sum::<f64>(), 130.0);
    }
}

#[test]
fn a_failure_to_fill_stops_the_wal_and_keeps_the_preceding_batch() {
    let disk = MemDisk::default();
    let log = before_unfilled_segment(&disk, with_writer_filling());
    append_each(&log, 128, 158);
    wait_for_segments(&disk, 3);
    disk.set_faults(Faults {
        write: Some((disk.counts().0 + 1, libc::EIO)),
        ..Faults::default()
    });
    log.wal.append(&entry(159, &[7; 5000]), 159);
    log.wal.close();
    assert!(log.wal.failure().unwrap().to_string().contains("zero-fill"));
    assert_eq!(log.wal.poll().durable, 159);
    assert_eq!(read_log(&disk).unwrap().entries.len(), 159);
}

/// With space that is only allocated, each sync of a fresh block also has to write file system metadata.
#[test]
fn every_segment_is_fully_written_before_use() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    wait_for_segments(&disk, 2);
    for name in segments(&disk) {
        assert_eq!(disk.written_bytes(&name), disk.bytes(&name).len(), "{name}");
    }
    log.wal.close();
}

#[test]
fn rejects_a_wal_with_a_missing_segment() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    append_each(&log, 1, 40);
    wait_for_segments(&disk, 7);
    log.wal.close();
    let names = segments(&disk);
    for (i, name) in names.iter().enumerate() {
        let incomplete = disk.copy();
        incomplete.remove(std::path::Path::new(name)).unwrap();
        let spare_at_the_end = i + 1 == names.len();
        assert_eq!(read_log(&incomplete).is_ok(), spare_at_the_end, "{name}");
    }
}

#[test]
fn a_failed_sync_is_final() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    append_each(&log, 1, 3);
    wait_for_segments(&disk, 2);
    disk.set_faults(Faults {
        sync: Some(disk.counts().1),
        ..Faults::default()
    });
    log.wal.append(&entry(4, b"lost"), 4);
    log.tracker.wait(|_, flags| flags & FLAG_FAILED != 0);
    let syncs = disk.counts().1;
    log.wal.append(&entry(5, b"after"), 5);
    log.wal.release(3);
    log.wal.close();
    assert_eq!(log.tracker.acknowledged.load(Ordering::SeqCst), 3);
    assert_eq!(disk.counts().1, syncs, "synced again after a failure");
    let failure = log.wal.failure().unwrap();
    assert!(
        matches!(
            &failure,
            WalError::Io {
                operation: "sync",
                no_space: false,
                ..
            }
        ),
        "{failure}"
    );
}

/// Options with which a pause in zero-filling never expires. A segment holds 127 entries of `append_each`.
fn throttled() -> Options {
    Options {
        segment_bytes: 1 << 20,
        fill_pause: Duration::from_secs(3600),
        idle_after: Duration::MAX,
        ..options()
    }
}

/// Waits until zero-filling has synced exactly `bytes` of the spare, which it does before it pauses.
fn wait_for_fill_pause(disk: &MemDisk, bytes: usize) {
    wait_until(|| disk.synced_temporary_bytes() == bytes);
}

#[test]
fn a_new_or_reopened_log_fills_its_spare_until_it_is_ahead_and_syncs_before_pausing() {
    let disk = MemDisk::default();
    let log = create(&disk, throttled()).unwrap();
    wait_for_fill_pause(&disk, 128 << 10);
    append_each(&log, 1, 20);
    log.wal.close();
    let (log, ..) = open(&disk, throttled()).unwrap();
    wait_for_fill_pause(&disk, 384 << 10);
    log.wal.close();
    assert_eq!(segments(&disk).len(), 1);
}

#[test]
fn preallocation_is_not_throttled_while_the_writer_is_idle() {
    let disk = MemDisk::default();
    let options = Options {
        idle_after: Duration::ZERO,
        ..throttled()
    };
    let _log = create(&disk, options).unwrap();
    wait_for_segments(&disk, 2);
}

#[test]
fn preallocation_is_not_throttled_after_the_disk_was_full() {
    let disk = MemDisk::default();
    let log = create(&disk, throttled()).unwrap();
    disk.set_faults(Faults {
        capacity: Some(2 << 20),
        ..Faults::default()
    });
    append_each(&log, 1, 130);
    log.tracker.wait(|_, flags| flags & FLAG_SPACE_LOW != 0);
    disk.set_faults(Faults::default());
    log.tracker.wait(|_, flags| flags & FLAG_SPACE_LOW == 0);
    assert_eq!(segments(&disk).len(), 3);
}

#[test]
fn segments_are_released_during_a_throttled_preallocation() {
    let disk = MemDisk::default();
    let log = create(&disk, throttled()).unwrap();
    append_each(&log, 1, 139);
    let mut records = entry(140, b"last");
    commit(&mut records, 140);
    mark(&mut records, 140);
    log.wal.append(&records, 140);
    log.tracker.wait_durable(140);
    log.wal.release(140);
    wait_for_segments(&disk, 1);
    append_each(&log, 141, 300);
    log.wal.close();
    assert_eq!(read_log(&disk).unwrap().entries.len(), 160);
}

#[test]
fn a_rollover_or_close_ends_the_pause_of_a_throttled_preallocation() {
    let disk = MemDisk::default();
    let log = create(&disk, throttled()).unwrap();
    append_each(&log, 1, 280);
    log.wal.close();
    assert_eq!(segments(&disk).len(), 3, "the spare was not throttled");
    assert!(disk.names().iter().all(|name| !name.ends_with(".tmp")));
    assert_eq!(read_log(&disk).unwrap().entries.len(), 280);
}

/// A writer waiting for a spare that cannot be created must see the failure, whichever thread runs first, and nothing
/// is written afterward.
#[test]
fn a_preallocation_failure_stops_the_wal_and_wakes_a_waiting_writer() {
    for round in 0..100 {
        let disk = MemDisk::default();
        let log = create(&disk, options()).unwrap();
        wait_for_segments(&disk, 2);
        // The next writes belong to the rollover and to the next spare. One of them fails.
        append_each(&log, 1, 6);
        disk.set_faults(Faults {
            write: Some((disk.counts().0 + 3 + round % 8, libc::EIO)),
            ..Faults::default()
        });
        let mut index = 7;
        while log.wal.failure().is_none() {
            log.wal.append(&entry(index, &[7; 5000]), index);
            index += 1;
        }
        log.wal.close();
        let failure = log.wal.failure().unwrap();
        assert!(
            matches!(
                failure,
                WalError::Io {
                    no_space: false,
                    ..
                }
            ),
            "{failure}"
        );
        let acknowledged = log.wal.poll().durable;
        assert!(read_log(&disk.copy()).unwrap().entries.len() as u64 >= acknowledged);
    }
}

#[test]
fn no_space_inside_a_batch_is_final() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    append_each(&log, 1, 1);
    wait_for_segments(&disk, 2);
    disk.set_faults(Faults {
        write: Some((disk.counts().0, libc::ENOSPC)),
        ..Faults::default()
    });
    log.wal.append(&entry(2, b"lost"), 2);
    log.tracker.wait(|_, flags| flags & FLAG_FAILED != 0);
    assert!(log.wal.failure().unwrap().is_no_space());
    assert_eq!(log.tracker.acknowledged.load(Ordering::SeqCst), 1);
}

/// Creates a WAL with its spare, and leaves `free_bytes` on the disk.
fn create_with_free_space(disk: &MemDisk, options: Options, free_bytes: u64) -> TestWal {
    let capacity = Some(2 * options.segment_bytes + free_bytes);
    let log = create(disk, options).unwrap();
    wait_for_segments(disk, 2);
    disk.set_faults(Faults {
        capacity,
        ..Faults::default()
    });
    log
}

#[test]
fn reports_low_space_early_and_clears_it_when_space_returns() {
    let disk = MemDisk::default();
    let log = create_with_free_space(&disk, options(), 1000);
    // Roll over into the spare. There is no space for another one.
    append_each(&log, 1, 10);
    log.tracker.wait(|_, flags| flags & FLAG_SPACE_LOW != 0);
    append_each(&log, 11, 12);
    // Each attempt creates a temporary file, and must remove it.
    wait_until(|| disk.names().iter().all(|name| !name.ends_with(".tmp")));
    disk.set_faults(Faults::default());
    log.tracker.wait(|_, flags| flags & FLAG_SPACE_LOW == 0);
    append_each(&log, 13, 40);
    log.wal.close();
    assert_eq!(read_log(&disk).unwrap().entries.len(), 40);
}

#[test]
fn a_full_disk_stops_the_wal_when_the_last_segment_is_full() {
    let disk = MemDisk::default();
    let log = create_with_free_space(&disk, options(), 0);
    append_each(&log, 1, 30);
    let failure = log.wal.failure().unwrap();
    assert!(failure.is_no_space(), "{failure}");
    let acknowledged = log.tracker.acknowledged.load(Ordering::SeqCst);
    log.wal.close();
    assert!(acknowledged > 10);
    assert_eq!(
        read_log(&disk.copy()).unwrap().entries.len() as u64,
        acknowledged
    );
}

#[test]
fn a_rollover_succeeds_if_space_returned_since_the_last_retry() {
    let disk = MemDisk::default();
    let options = Options {
        space_retry: Duration::from_secs(3600),
        ..options()
    };
    let log = create_with_free_space(&disk, options, 0);
    append_each(&log, 1, 10);
    log.tracker.wait(|_, flags| flags & FLAG_SPACE_LOW != 0);
    disk.set_faults(Faults::default());
    append_each(&log, 11, 30);
    log.wal.close();
    assert_eq!(read_log(&disk).unwrap().entries.len(), 30);
}

#[test]
fn releasing_segments_clears_low_space() {
    let disk = MemDisk::default();
    let log = create_with_free_space(&disk, options(), 0);
    append_each(&log, 1, 10);
    log.tracker.wait(|_, flags| flags & FLAG_SPACE_LOW != 0);
    let mut records = Vec::new();
    mark(&mut records, 10);
    log.wal.append(&records, 11);
    log.wal.release(10);
    log.tracker.wait(|_, flags| flags & FLAG_SPACE_LOW == 0);
}

#[test]
fn reports_its_room_and_the_index_that_releases_a_segment() {
    let disk = MemDisk::default();
    let log = create_with_free_space(&disk, options(), 0);
    assert_eq!(log.wal.room().releasable_index, None);
    append_each(&log, 1, 10);
    log.wal.close();
    let room = log.wal.room();
    // The segment's head takes one block, and each entry two.
    assert_eq!((room.current_bytes, room.spare_bytes), (9 * 4096, 0));
    assert_eq!((room.pending_bytes, room.releasable_index), (0, Some(7)));
}

#[test]
fn a_small_spare_takes_turns_with_a_full_size_segment_on_a_full_disk() {
    let disk = MemDisk::default();
    let options = Options {
        segment_bytes: 256 << 10,
        ..options()
    };
    disk.set_faults(Faults {
        capacity: Some((256 + 32) << 10),
        ..Faults::default()
    });
    let mut log = create(&disk, options.clone()).unwrap();
    for index in 1..=100 {
        let mut records = entry(index, b"value");
        commit(&mut records, index);
        mark(&mut records, index);
        log.wal.append(&records, index);
        log.tracker.wait(|durable, _| durable >= index);
        log.wal.release(index);
        if index == 10 {
            wait_for_segments(&disk, 2);
            log.wal.close();
            let names = disk.names();
            log = open(&disk, options.clone()).unwrap().0;
            assert_eq!(disk.names(), names, "a restart keeps the small spare");
        }
    }
    log.wal.close();
    assert_eq!(log.wal.failure(), None);
}

/// Releases the first of three segments while renames fail with `errno`.
fn release_with_failing_rename(errno: i32) -> (MemDisk, TestWal) {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    append_each(&log, 1, 10);
    wait_for_segments(&disk, 3);
    disk.set_faults(Faults {
        rename: Some(errno),
        ..Faults::default()
    });
    let mut records = Vec::new();
    mark(&mut records, 10);
    log.wal.append(&records, 11);
    log.tracker.wait_durable(11);
    log.wal.release(10);
    (disk, log)
}

#[test]
fn an_io_error_while_renaming_a_released_segment_stops_the_wal() {
    let (disk, log) = release_with_failing_rename(libc::EIO);
    wait_until(|| log.wal.failure().is_some());
    assert_eq!(segments(&disk).len(), 3);
}

#[test]
fn a_released_segment_is_removed_if_there_is_no_space_to_rename_it() {
    let (disk, log) = release_with_failing_rename(libc::ENOSPC);
    wait_for_segments(&disk, 2);
    log.wal.close();
    assert_eq!(log.wal.failure(), None);
    assert_eq!(disk.names(), segments(&disk));
}

#[test]
fn falls_back_to_buffered_writes_without_direct_io() {
    let disk = MemDisk::default();
    disk.set_faults(Faults {
        no_direct: true,
        ..Faults::default()
    });
    let log = create(&disk, options()).unwrap();
    append_each(&log, 1, 20);
    log.wal.close();
    assert_eq!(disk.opened_direct(), 0);
    let (_log, recovered, _) = open(&disk, options()).unwrap();
    assert!(!recovered.direct);
    let other = MemDisk::default();
    create(&other, options()).unwrap().wal.close();
    assert!(open(&other, options()).unwrap().1.direct);
}

#[test]
fn without_fsync_nothing_is_synced_for_appends() {
    let disk = MemDisk::default();
    let log = create(
        &disk,
        Options {
            no_fsync: true,
            ..options()
        },
    )
    .unwrap();
    wait_for_segments(&disk, 2);
    let before = disk.counts().1;
    append_each(&log, 1, 5);
    assert_eq!(disk.counts().1, before);
}

#[test]
fn rejects_invalid_records_before_writing_them() {
    type Case = (&'static str, fn(&mut Vec<u8>));
    let cases: [Case; 5] = [
        ("gap", |records| records.extend(entry(5, b"x"))),
        ("overwrites committed entries", |records| {
            records.extend(entry(2, b"x"))
        }),
        ("commit beyond the log", |records| commit(records, 9)),
        ("commit index decreases", |records| commit(records, 1)),
        ("mark beyond the log", |records| mark(records, 4)),
    ];
    for (name, make) in cases {
        let disk = MemDisk::default();
        let log = create(&disk, options()).unwrap();
        let mut records = [entry(1, b"a"), entry(2, b"b"), entry(3, b"c")].concat();
        commit(&mut records, 2);
        log.wal.append(&records, 1);
        log.tracker.wait_durable(1);
        let mut records = Vec::new();
        make(&mut records);
        log.wal.append(&records, 2);
        log.tracker.wait_durable(2);
        assert!(
            matches!(log.wal.failure(), Some(WalError::Invalid { .. })),
            "{name}"
        );
        log.wal.close();
        assert_eq!(read_log(&disk).unwrap().entries.len(), 3, "{name}");
    }
}

#[test]
fn segments_of_another_size_are_read_and_followed_by_new_ones() {
    let disk = MemDisk::default();
    let log = create(&disk, options()).unwrap();
    append_each(&log, 1, 20);
    log.wal.close();
    let larger = Options {
        segment_bytes: 128 << 10,
        ..options()
    };
    let (log, ..) = open(&disk, larger).unwrap();
    append_each(&log, 21, 60);
    log.wal.close();
    assert_eq!(read_log(&disk).unwrap().entries.len(), 60);
    assert!(
        segments(&disk)
            .iter()
            .any(|name| disk.bytes(name).len() == 128 << 10)
    );
}

/// Returns whether this process has a segment under `dir` open with `O_DIRECT`, according to /proc.
#[cfg(target_os = "linux")]
fn is_open_with_direct_io(dir: &std::path::Path) -> bool {
    let is_direct = |entry: std::fs::DirEntry| -> Option<bool> {
        let target = std::fs::read_link(entry.path()).ok()?;
        if !target.starts_with(dir) || target.extension()? != "seg" {
            return None;
        }
        let info = std::fs::read_to_string(format!(
            "/proc/self/fdinfo/{}",
            entry.file_name().to_string_lossy()
        ));
        let info = info.ok()?;
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"))?;
        Some(i32::from_str_radix(flags.trim(), 8).ok()? & libc::O_DIRECT != 0)
    };
    let open = std::fs::read_dir("/proc/self/fd").expect("proc");
    open.flatten().filter_map(is_direct).any(|direct| direct)
}

#[test]
fn round_trips_on_the_real_file_system() {
    let dir = std::env::temp_dir().join(format!("etcd-ts-wal-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let options = Options {
        segment_bytes: 256 << 10,
        ..Options::new(dir.join("member/wal"))
    };
    let (wal, recovered) =
        Wal::create(disk.clone(), options.clone(), b"id", Box::new(|| {})).unwrap();
    for index in 1..=200 {
        wal.append(&entry(index, &[7; 4000]), index);
    }
    assert!(matches!(
        Wal::open(disk.clone(), options.clone(), Box::new(|| {})),
        Err(WalError::Locked { .. })
    ));
    #[cfg(target_os = "linux")]
    assert_eq!(is_open_with_direct_io(&dir), recovered.direct);
    wal.close();
    assert_eq!(wal.poll().durable, 200);
    let mut numbers = [0.0; STATS_NUMBERS];
    wal.stats().read(&mut numbers);
    assert!(numbers[STATS_NUMBERS - 1] > 800_000.0);
    drop(wal);
    let (wal, recovered, mut replay) = Wal::open(disk, options, Box::new(|| {})).unwrap();
    assert_eq!(
        model_of(&recovered, &mut replay).unwrap().entries.len(),
        200
    );
    drop(wal);
    std::fs::remove_dir_all(&dir).unwrap();
}
