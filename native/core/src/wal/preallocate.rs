//! The thread that preallocates segments. It keeps one zero-filled spare ready, so that the writer can roll over
//! without any file operation. It also recycles or removes released segments.
//!
//! Zero-filling at full speed would occupy the disk and delay the writer's syncs, so it is throttled for as long as the
//! writer is active and far behind it.
//!
//! Writing the zeros spares each later sync an update of the file system's metadata, but doubles the bytes written. So
//! while batches are large, the file system is only asked to mark the blocks as zero. If small batches
//! follow, the writer fills the rest of such a segment itself.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use super::aligned::AlignedBuffer;
use super::codec::BLOCK_BYTES;
use super::disk::{Access, Disk, DiskFile};
use super::error::WalError;
use super::segment::{SegmentId, TEMPORARY_SUFFIX};
use super::shared::{FLAG_SPACE_LOW, Shared};
use crate::sync::{lock, wait};

/// Size of each write of zeros. It is small so that a WAL fsync waits for at most one such write.
const ZERO_BYTES: usize = 128 << 10;
/// The spare is ready by the time the writer has used this share of its segment.
const READY_AT_SHARE: f64 = 0.5;
/// Number of recent batches over which their size is averaged.
const AVERAGED_BATCHES: f64 = 64.0;
/// Maximum number of released segments kept for recycling. They are zeroed when a spare is needed.
const POOL_MAX: usize = 1;

/// A segment open for writing.
pub(crate) struct OpenSegment {
    pub segment: SegmentId,
    pub file: Box<dyn DiskFile>,
    pub size: u64,
    pub direct: bool,
    /// Offset up to which zeros were written. Later blocks are only marked as zero. A segment from an earlier run counts
    /// as filled.
    pub filled: u64,
}

/// A segment that the WAL no longer needs.
pub(crate) struct Released {
    pub segment: SegmentId,
    pub size: u64,
}

/// State shared by the writer and the preallocation thread.
#[derive(Default)]
pub(crate) struct Spares {
    pub ready: VecDeque<OpenSegment>,
    pub released: VecDeque<Released>,
    /// Full-size temporary files that are waiting to be recycled. They are not zeroed yet.
    pool: Vec<PathBuf>,
    pub next_sequence: u64,
    /// The error of the last attempt, if it failed because the disk is full.
    no_space: Option<WalError>,
    /// Share of its segment that the writer has used.
    used_share: f64,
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
        spares.idle_since = Some(Instant::now());
    }

    /// Returns the next spare, waiting if it is still being prepared.
    pub fn take_spare(&self) -> Result<OpenSegment, WalError> {
        let mut spares = lock(&self.spares);
        loop {
            if let Some(spare) = spares.ready.pop_front() {
                spares.used_share = 0.0;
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

    pub fn queue_released(&self, released: Released) {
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
    Release(Released),
    Prepare {
        sequence: u64,
        recycled: Option<PathBuf>,
    },
}

/// Main loop of the preallocation thread.
pub(crate) fn run(shared: &Arc<Shared>) {
    while let Some(task) = next_task(shared) {
        let done = match task {
            Task::Release(released) => retire(shared, &released),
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
    let mut retry_due = spares.no_space.is_none();
    loop {
        if shared.failed() {
            return None;
        }
        if let Some(released) = spares.released.pop_front() {
            return Some(Task::Release(released));
        }
        if spares.closing {
            return None;
        }
        let can_try = retry_due || !spares.pool.is_empty();
        if spares.ready.is_empty() && can_try {
            let sequence = spares.next_sequence;
            return Some(Task::Prepare {
                sequence,
                recycled: spares.pool.pop(),
            });
        }
        if retry_due {
            spares = wait(&shared.spares_changed, spares);
        } else {
            let waited = shared
                .spares_changed
                .wait_timeout(spares, shared.options.space_retry);
            let (guard, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            spares = guard;
            retry_due = timeout.timed_out();
        }
    }
}

/// Renames a released segment for recycling, or removes it.
fn retire(shared: &Shared, released: &Released) -> Result<(), WalError> {
    let (disk, dir) = (shared.disk.as_ref(), &shared.options.dir);
    let path = released.segment.path(dir);
    let keep =
        released.size == shared.options.segment_bytes && lock(&shared.spares).pool.len() < POOL_MAX;
    if keep {
        let temporary = temporary_path(dir, released.segment);
        disk.rename(&path, &temporary)
            .map_err(WalError::io("rename", &path))?;
        lock(&shared.spares).pool.push(temporary);
    } else {
        disk.remove(&path).map_err(WalError::io("remove", &path))?;
    }
    disk.sync_dir(dir).map_err(WalError::io("sync", dir))
}

/// Runs before each write to a spare. Pauses if there is time, and retires released segments, so that the pauses do not
/// delay freeing their space. Cancels the fill if the WAL is closing or has failed.
fn throttle_fill(shared: &Shared, file: &dyn DiskFile, filled: u64) -> io::Result<Fill> {
    let size = shared.options.segment_bytes;
    if shared.is_writing_large_batches() && file.zero_range(filled, size)? {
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
        if let Err(error) = retire(shared, &released) {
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

fn prepare_spare(
    shared: &Shared,
    sequence: u64,
    recycled: Option<PathBuf>,
) -> Result<(), WalError> {
    let created = create_segment(
        shared.disk.as_ref(),
        &SegmentPlan {
            dir: &shared.options.dir,
            sequence,
            size: shared.options.segment_bytes,
            direct: shared.options.direct,
            fills_new: !shared.options.no_fsync,
            recycled,
            before_write: &|file, filled| throttle_fill(shared, file, filled),
            finish: &|_| Ok(()),
        },
    );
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
            spares.no_space = Some(error);
            shared.set_flag(FLAG_SPACE_LOW, true);
        }
        Err(error) => return Err(error),
    }
    shared.spares_changed.notify_all();
    Ok(())
}

fn temporary_path(dir: &Path, segment: SegmentId) -> PathBuf {
    dir.join(segment.file_name() + TEMPORARY_SUFFIX)
}

/// How zero-filling goes on.
pub(crate) enum Fill {
    Continue,
    /// The rest of the file has been zeroed by other means.
    Complete,
    Cancel,
}

/// Called with the file and the offset of each write of zeros.
type BeforeWrite<'a> = &'a dyn Fn(&dyn DiskFile, u64) -> io::Result<Fill>;

/// The `BeforeWrite` of a fill at full speed.
pub(crate) fn unthrottled(_file: &dyn DiskFile, _offset: u64) -> io::Result<Fill> {
    Ok(Fill::Continue)
}

/// Parameters for creating a segment.
pub(crate) struct SegmentPlan<'a> {
    pub dir: &'a Path,
    pub sequence: u64,
    pub size: u64,
    pub direct: bool,
    /// Whether a new file is written with zeros, which it reads as anyway. Syncs then need no metadata update.
    pub fills_new: bool,
    /// A temporary file of the right size to reuse.
    pub recycled: Option<PathBuf>,
    pub before_write: BeforeWrite<'a>,
    /// Runs just before the segment is renamed to its final name.
    pub finish: &'a dyn Fn(&OpenSegment) -> Result<(), WalError>,
}

/// Creates a segment, which is zero-filled and durable before it gets its final name. Returns `None` if canceled. If
/// filling it fails, the file is removed to free its space.
pub(crate) fn create_segment(
    disk: &dyn Disk,
    plan: &SegmentPlan<'_>,
) -> Result<Option<OpenSegment>, WalError> {
    let id = disk.random().map_err(WalError::io("random", plan.dir))?;
    let segment = SegmentId {
        sequence: plan.sequence,
        id,
    };
    let temporary = temporary_path(plan.dir, segment);
    let filled = fill_temporary(disk, plan, segment, &temporary);
    if !matches!(filled, Ok(Some(_))) {
        // Ignore a failure here and report the original error.
        let _ = disk.remove(&temporary);
    }
    let Some(open) = filled? else {
        return Ok(None);
    };
    (plan.finish)(&open)?;
    disk.rename(&temporary, &segment.path(plan.dir))
        .map_err(WalError::io("rename", &temporary))?;
    disk.sync_dir(plan.dir)
        .map_err(WalError::io("sync", plan.dir))?;
    Ok(Some(open))
}

fn fill_temporary(
    disk: &dyn Disk,
    plan: &SegmentPlan<'_>,
    segment: SegmentId,
    temporary: &Path,
) -> Result<Option<OpenSegment>, WalError> {
    let step = |operation| WalError::io(operation, temporary);
    if let Some(recycled) = &plan.recycled {
        disk.rename(recycled, temporary).map_err(step("rename"))?;
    } else {
        let file = disk
            .create(temporary, Access::Buffered)
            .map_err(step("create"))?;
        file.allocate(plan.size).map_err(step("allocate"))?;
    }
    let (file, direct) = open_for_writing(disk, temporary, plan.direct, 0)?;
    // The last block is always written. It sets the length on file systems that cannot allocate.
    let from = if plan.fills_new || plan.recycled.is_some() {
        0
    } else {
        plan.size - BLOCK_BYTES as u64
    };
    let filled = write_zeros(file.as_ref(), from, plan.size, plan.before_write);
    let Some(filled) = filled.map_err(step("zero-fill"))? else {
        return Ok(None);
    };
    file.sync_data().map_err(step("sync"))?;
    Ok(Some(OpenSegment {
        segment,
        file,
        size: plan.size,
        direct,
        filled,
    }))
}

/// Opens a file with direct I/O if that is requested and works, otherwise buffered. Only a write shows whether it
/// works, so a block of zeros is written at `zero_at`, which must hold zeros anyway. Also returns whether direct I/O is
/// used.
pub(crate) fn open_for_writing(
    disk: &dyn Disk,
    path: &Path,
    direct: bool,
    zero_at: u64,
) -> Result<(Box<dyn DiskFile>, bool), WalError> {
    if direct {
        match open_direct(disk, path, zero_at) {
            Ok(file) => return Ok((file, true)),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            Err(error) => return Err(WalError::io("open", path)(error)),
        }
    }
    Ok((
        disk.open(path, Access::Buffered)
            .map_err(WalError::io("open", path))?,
        false,
    ))
}

fn open_direct(disk: &dyn Disk, path: &Path, zero_at: u64) -> io::Result<Box<dyn DiskFile>> {
    let file = disk.open(path, Access::Direct)?;
    write_zeros(
        file.as_ref(),
        zero_at,
        zero_at + BLOCK_BYTES as u64,
        &unthrottled,
    )?;
    Ok(file)
}

/// Writes zeros to `[from, to)`, both multiples of 4096. Returns the offset at which the writes ended, or `None` if
/// `before_write` canceled them.
pub(crate) fn write_zeros(
    file: &dyn DiskFile,
    from: u64,
    to: u64,
    before_write: BeforeWrite<'_>,
) -> io::Result<Option<u64>> {
    let mut zeros = AlignedBuffer::new(ZERO_BYTES.min((to - from) as usize));
    zeros.set_len(zeros.capacity());
    let mut at = from;
    while at < to {
        match before_write(file, at)? {
            Fill::Continue => {}
            Fill::Complete => break,
            Fill::Cancel => return Ok(None),
        }
        let length = (zeros.len() as u64).min(to - at) as usize;
        file.write_at(&zeros.as_ref()[..length], at)?;
        at += length as u64;
    }
    Ok(Some(at))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::{Options, OsDisk};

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
