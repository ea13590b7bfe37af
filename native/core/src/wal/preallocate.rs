//! The thread that preallocates segments. It keeps one spare ready, so that the writer can roll over
//! without any file operation. It also recycles or removes released segments.
//!
//! Zero-filling at full speed would occupy the disk and delay the writer's syncs, so it is throttled for as long as the
//! writer is active and far behind it.
//!
//! Writing the zeros spares each later sync an update of the file system's metadata, but doubles the bytes written. So
//! while batches are large, a new file is only allocated. If small batches follow, the writer fills the rest of such a
//! segment itself. Unless batches are small, a recycled file is not zeroed at all (see `stale.rs`).
//!
//! On a nearly full disk, a spare may be smaller than usual. Two segments of any size can then take turns, as long as the
//! caller releases the older one in time.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use super::codec::BLOCK_BYTES;
use super::disk::{DiskFile, default_if_absent};
use super::error::WalError;
use super::new_segment::{
    Fill, OpenSegment, Recycled, SegmentPlan, create_segment, temporary_path,
};
use super::scan::UsedSegment;
use super::shared::{FLAG_SPACE_LOW, Room, SEGMENT_BYTES_MIN, Shared};
use super::stale::StaleList;
use crate::sync::{lock, wait};

/// The spare is ready by the time the writer has used this share of its segment.
const READY_AT_SHARE: f64 = 0.5;
/// Number of recent batches over which their size is averaged.
const AVERAGED_BATCHES: f64 = 64.0;
/// Maximum number of released segments kept for recycling. With large values, a truncation releases about this many.
const POOL_MAX: usize = 4;
/// Replaces `POOL_MAX` while batches are small, after `pool_expiry` and on close, because the space may be needed.
const LIGHT_LOAD_POOL_MAX: usize = 1;
/// If a segment of the full size does not fit on the disk, the size is divided by this.
const SMALL_SEGMENT_DIVISOR: u64 = 8;

/// State shared by the writer and the preallocation thread.
#[derive(Default)]
pub(crate) struct Spares {
    pub ready: VecDeque<OpenSegment>,
    pub released: VecDeque<UsedSegment>,
    pool: Vec<Recycled>,
    pub next_sequence: u64,
    /// The error of the last attempt, if it failed because the disk is full. A rollover clears it.
    no_space: Option<WalError>,
    /// Whether the writer has asked for a spare since the last attempt began. Space may have been freed in between, so
    /// that attempt does not prove that the disk is full.
    is_attempt_outdated: bool,
    /// Share of its segment that the writer has used.
    used_share: f64,
    /// Unused bytes of the writer's segment.
    rest_bytes: u64,
    /// Highest entry index of the oldest segment before the writer's, if there is one.
    pub releasable_index: Option<u64>,
    /// Moving average of the size of the writer's batches.
    batch_bytes_mean: f64,
    /// When the writer started or completed its last write. `None` during a write.
    idle_since: Option<Instant>,
    closing: bool,
}

impl Spares {
    /// Returns whether zero-filling may pause after `filled_share` of the spare. It may not after the disk was full,
    /// because writes are rejected until the spare is ready.
    fn may_pause(&self, filled_share: f64) -> bool {
        let is_ahead = filled_share * READY_AT_SHARE > self.used_share;
        let has_other_work = self.closing || !self.released.is_empty();
        is_ahead && !has_other_work && self.no_space.is_none()
    }

    fn has_been_idle_for(&self, period: Duration) -> bool {
        self.idle_since
            .is_some_and(|since| since.elapsed() >= period)
    }
}

impl Shared {
    /// Records that the writer is writing a batch of `bytes`. It is not idle, however long that takes.
    pub fn set_writer_busy(&self, bytes: usize) {
        let mut spares = lock(&self.spares);
        spares.idle_since = None;
        spares.batch_bytes_mean += (bytes as f64 - spares.batch_bytes_mean) / AVERAGED_BATCHES;
    }

    fn is_writing_large_batches(&self) -> bool {
        let spares = lock(&self.spares);
        spares.batch_bytes_mean >= self.options.large_batch_bytes as f64
            && !spares.has_been_idle_for(self.options.idle_after)
    }

    pub fn is_writing_small_batches(&self) -> bool {
        lock(&self.spares).batch_bytes_mean < self.options.small_batch_bytes as f64
    }

    /// Records that the writer is idle at `offset` in its segment of `size` bytes.
    pub fn set_writer_idle(&self, offset: u64, size: u64) {
        let mut spares = lock(&self.spares);
        spares.used_share = offset as f64 / size as f64;
        spares.rest_bytes = size - offset;
        spares.idle_since = Some(Instant::now());
    }

    /// See `Wal::room`.
    pub fn room(&self) -> Room {
        // Read first, so that a write that completes in between is counted twice instead of not at all.
        let pending_bytes = self.pending_bytes();
        let spares = lock(&self.spares);
        Room {
            pending_bytes,
            current_bytes: spares.rest_bytes,
            spare_bytes: spares.ready.front().map_or(0, |spare| spare.size),
            releasable_index: spares.releasable_index,
        }
    }

    /// Returns the next spare, waiting if it is still being prepared.
    pub fn take_spare(&self) -> Result<OpenSegment, WalError> {
        let mut spares = lock(&self.spares);
        // An error here stops the WAL, and space may have been freed since the last attempt, so force a retry.
        spares.no_space = None;
        spares.is_attempt_outdated = true;
        loop {
            if let Some(spare) = spares.ready.pop_front() {
                spares.used_share = 0.0;
                spares.rest_bytes = spare.size;
                self.spares_changed.notify_all();
                return Ok(spare);
            }
            if let Some(error) = spares.no_space.clone().or_else(|| self.failure()) {
                return Err(error);
            }
            spares.used_share = 1.0;
            self.spares_changed.notify_all();
            spares = wait(&self.spares_changed, spares);
        }
    }

    pub fn queue_released(&self, released: UsedSegment) {
        lock(&self.spares).released.push_back(released);
        self.spares_changed.notify_all();
    }

    /// Stops the preallocation thread, canceling any segment that it is preparing.
    pub fn close_spares(&self) {
        lock(&self.spares).closing = true;
        self.spares_changed.notify_all();
    }
}

enum Task {
    Release(UsedSegment),
    Remove(Vec<Recycled>),
    Prepare {
        sequence: u64,
        recycled: Option<Recycled>,
    },
}

/// Main loop of the preallocation thread.
pub(crate) fn run(shared: &Arc<Shared>) {
    while let Some(task) = next_task(shared) {
        let done = match task {
            Task::Release(released) => {
                let lacks_spare = lock(&shared.spares).ready.is_empty();
                retire(shared, released, lacks_spare)
            }
            Task::Remove(surplus) => surplus.iter().try_for_each(|Recycled { path, .. }| {
                let removed = shared.disk.remove(path);
                default_if_absent(removed).map_err(WalError::io("remove", path))
            }),
            Task::Prepare { sequence, recycled } => prepare_spare(shared, sequence, recycled),
        };
        if let Err(error) = done {
            shared.fail(error);
            return;
        }
    }
}

/// Waits for the next task. Returns `None` on close or failure. While the disk is full, it retries every `space_retry`.
fn next_task(shared: &Shared) -> Option<Task> {
    let mut spares = lock(&shared.spares);
    let mut has_timed_out = false;
    loop {
        if shared.failed() {
            return None;
        }
        if let Some(released) = spares.released.pop_front() {
            return Some(Task::Release(released));
        }
        let has_surplus = spares.pool.len() > LIGHT_LOAD_POOL_MAX;
        if has_surplus && (has_timed_out || spares.closing) {
            return Some(Task::Remove(spares.pool.split_off(LIGHT_LOAD_POOL_MAX)));
        }
        if spares.closing {
            return None;
        }
        let can_try = spares.no_space.is_none() || has_timed_out || !spares.pool.is_empty();
        if spares.ready.is_empty() && can_try {
            spares.is_attempt_outdated = false;
            let sequence = spares.next_sequence;
            return Some(Task::Prepare {
                sequence,
                recycled: spares.pool.pop(),
            });
        }
        let period = if spares.no_space.is_some() {
            shared.options.space_retry
        } else if has_surplus {
            shared.options.pool_expiry
        } else {
            spares = wait(&shared.spares_changed, spares);
            continue;
        };
        let waited = shared.spares_changed.wait_timeout(spares, period);
        let (guard, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
        (spares, has_timed_out) = (guard, timeout.timed_out());
    }
}

/// Renames a released segment for recycling, or removes it. With `lacks_spare`, one of any size is recycled, because
/// another program could take its space.
fn retire(shared: &Shared, released: UsedSegment, lacks_spare: bool) -> Result<(), WalError> {
    let (disk, dir) = (shared.disk.as_ref(), &shared.options.dir);
    let path = released.segment.path(dir);
    let pool_max = if shared.is_writing_small_batches() {
        LIGHT_LOAD_POOL_MAX
    } else {
        POOL_MAX
    };
    let has_usable_size = lacks_spare || released.size == shared.options.segment_bytes;
    let keep = has_usable_size && lock(&shared.spares).pool.len() < pool_max;
    let temporary = temporary_path(dir, released.segment);
    let is_renamed = keep
        && match disk
            .rename(&path, &temporary)
            .map_err(WalError::io("rename", &path))
        {
            Ok(()) => true,
            // Removing the segment still works on a full disk.
            Err(error) if error.is_no_space() => false,
            Err(error) => return Err(error),
        };
    if is_renamed {
        lock(&shared.spares).pool.push(Recycled {
            path: temporary,
            size: released.size,
            checksums: released.checksums,
        });
    } else {
        disk.remove(&path).map_err(WalError::io("remove", &path))?;
    }
    disk.sync_dir(dir).map_err(WalError::io("sync", dir))?;
    let segment = released.segment;
    StaleList { disk, dir, segment }.remove()
}

/// Runs before each write to a spare. Pauses if there is time, and retires released segments, so that the pauses do not
/// delay freeing their space. Cancels the fill if the WAL is closing or has failed.
fn throttle_fill(
    shared: &Shared,
    file: &dyn DiskFile,
    filled: u64,
    size: u64,
    is_new: bool,
) -> io::Result<Fill> {
    // A new file is shorter if the file system cannot allocate. Only writing reserves its space then.
    if is_new && shared.is_writing_large_batches() && file.size()? == size {
        return Ok(Fill::Complete);
    }
    let filled_share = filled as f64 / size as f64;
    // A sync flushes the disk's whole write cache, so the writer's next one would otherwise wait for these zeros.
    let has_time = lock(&shared.spares).may_pause(filled_share);
    if has_time && !shared.options.no_fsync {
        file.sync_data()?;
    }
    let (mut spares, _) = shared
        .spares_changed
        .wait_timeout_while(lock(&shared.spares), shared.options.fill_pause, |spares| {
            spares.may_pause(filled_share) && !spares.has_been_idle_for(shared.options.idle_after)
        })
        .unwrap_or_else(PoisonError::into_inner);
    while let Some(released) = spares.released.pop_front() {
        drop(spares);
        if let Err(error) = retire(shared, released, false) {
            shared.fail(error);
            return Ok(Fill::Cancel);
        }
        spares = lock(&shared.spares);
    }
    Ok(if spares.closing {
        Fill::Cancel
    } else {
        Fill::Continue
    })
}

fn create_spare(
    shared: &Shared,
    sequence: u64,
    size: u64,
    recycled: Option<Recycled>,
) -> Result<Option<OpenSegment>, WalError> {
    let is_new = recycled.is_none();
    create_segment(
        shared.disk.as_ref(),
        &SegmentPlan {
            dir: &shared.options.dir,
            sequence,
            size,
            direct: shared.options.direct,
            fills_new: !shared.options.no_fsync,
            recycled,
            keeps_stale: !shared.is_writing_small_batches(),
            before_write: &|file, filled| throttle_fill(shared, file, filled, size, is_new),
            finish: &|_| Ok(()),
        },
    )
}

fn prepare_spare(
    shared: &Shared,
    sequence: u64,
    recycled: Option<Recycled>,
) -> Result<(), WalError> {
    let full_size = shared.options.segment_bytes;
    let small_size = (full_size / SMALL_SEGMENT_DIVISOR).next_multiple_of(BLOCK_BYTES as u64);
    let size = recycled.as_ref().map_or(full_size, |file| file.size);
    let mut created = create_spare(shared, sequence, size, recycled);
    if created.as_ref().is_err_and(WalError::is_no_space) && small_size >= SEGMENT_BYTES_MIN {
        created = create_spare(shared, sequence, small_size, None);
    }
    let mut spares = lock(&shared.spares);
    match created {
        Ok(Some(spare)) => {
            spares.ready.push_back(spare);
            spares.next_sequence = sequence + 1;
            spares.no_space = None;
            shared.set_flag(FLAG_SPACE_LOW, false);
        }
        Ok(None) => {}
        Err(error) if error.is_no_space() => {
            spares.no_space = (!spares.is_attempt_outdated).then_some(error);
            shared.set_flag(FLAG_SPACE_LOW, true);
        }
        Err(error) => return Err(error),
    }
    shared.spares_changed.notify_all();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::wait_until;
    use crate::wal::codec::BLOCK_BYTES;
    use crate::wal::tests::mem_disk::{Faults, MemDisk};
    use crate::wal::{Options, OsDisk};
    use std::thread;

    #[test]
    fn a_rollover_does_not_fail_because_of_an_attempt_that_began_before_it() {
        let disk = MemDisk::default();
        let options = Options {
            segment_bytes: SEGMENT_BYTES_MIN,
            ..Options::new("/wal")
        };
        let shared = Arc::new(Shared::new(
            Arc::new(disk.clone()),
            options,
            Spares::default(),
            Box::new(|| {}),
        ));
        disk.set_faults(Faults {
            capacity: Some(0),
            ..Faults::default()
        });
        assert!(matches!(next_task(&shared), Some(Task::Prepare { .. })));
        let for_writer = shared.clone();
        let writer = thread::spawn(move || {
            let taken = for_writer.take_spare().map(drop);
            for_writer.close_spares();
            taken
        });
        wait_until(|| lock(&shared.spares).used_share > 0.0);
        prepare_spare(&shared, 0, None).unwrap();
        disk.set_faults(Faults::default());
        run(&shared);
        assert_eq!(writer.join().unwrap(), Ok(()));
    }

    #[test]
    fn the_writer_is_not_idle_during_or_shortly_after_a_write() {
        let shared = Shared::new(
            Arc::new(OsDisk),
            Options::new(""),
            Spares::default(),
            Box::new(|| {}),
        );
        let is_idle_for =
            |seconds| lock(&shared.spares).has_been_idle_for(Duration::from_secs(seconds));
        shared.set_writer_idle(0, 1);
        assert!(is_idle_for(0) && !is_idle_for(3600));
        shared.set_writer_busy(BLOCK_BYTES);
        assert!(!is_idle_for(0));
    }

    #[test]
    fn zero_filling_pauses_only_while_it_is_twice_as_far_as_the_writer() {
        let at = |used_share| Spares {
            used_share,
            ..Spares::default()
        };
        assert!(at(0.24).may_pause(0.5));
        assert!(!at(0.25).may_pause(0.5));
    }
}
