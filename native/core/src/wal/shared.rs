//! The state shared by the WAL's threads and its caller.
//!
//! The caller appends to the newest chunk of a queue, and the writer thread removes chunks from the other end.
//! Everything that arrives during one sync is therefore committed together by the next (group commit). After a wake-up,
//! the caller reads the progress with [`Shared::poll`]. At most one wake-up is outstanding.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use super::aligned::AlignedBuffer;
use super::codec::{BATCH_HEAD_BYTES, BLOCK_BYTES};
use super::disk::Disk;
use super::error::WalError;
use super::lookup::Catalog;
use super::preallocate::Spares;
use super::stats::Stats;
use crate::sync::{lock, wait};

/// Initial size of a batch buffer. It doubles as needed, up to `batch_bytes_max`.
const BUFFER_BYTES_MIN: usize = 64 << 10;
/// Maximum number of buffers kept for reuse.
const BUFFERS_KEPT_MAX: usize = 4;
/// Minimum size of a segment.
pub(crate) const SEGMENT_BYTES_MIN: u64 = 4 * BLOCK_BYTES as u64;

/// WAL configuration.
#[derive(Clone, Debug)]
pub struct Options {
    pub dir: PathBuf,
    /// Size of a segment. A batch that does not fit gets a larger one.
    pub segment_bytes: u64,
    /// Appends are combined into one batch up to this size. A single append may be larger.
    pub batch_bytes_max: usize,
    /// Acknowledge appends without syncing them (`--unsafe-no-fsync`).
    pub no_fsync: bool,
    /// Use direct I/O if the file system supports it.
    pub direct: bool,
    /// How long the writer spins waiting for work before it sleeps.
    pub spin: Duration,
    /// Interval between attempts to preallocate a segment on a full disk.
    pub space_retry: Duration,
    /// Time without a rollover after which only one file is kept for recycling.
    pub pool_expiry: Duration,
    /// Pause between the writes that zero-fill the next segment, unless the writer will need it soon.
    pub fill_pause: Duration,
    /// Time without writes after which zero-filling no longer pauses.
    pub idle_after: Duration,
    /// Average batch size from which zeros are not written. Writing this many takes about as long as the metadata update
    /// that they save.
    pub large_batch_bytes: usize,
    /// Average batch size below which the writer writes the zeros that were skipped. It is lower than `large_batch_bytes`,
    /// because appends wait for these writes.
    pub small_batch_bytes: usize,
}

impl Options {
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            segment_bytes: 64 << 20,
            batch_bytes_max: 4 << 20,
            no_fsync: false,
            direct: true,
            spin: Duration::ZERO,
            space_retry: Duration::from_secs(1),
            pool_expiry: Duration::from_secs(5),
            fill_pause: Duration::from_millis(20),
            idle_after: Duration::from_millis(100),
            large_batch_bytes: 64 << 10,
            small_batch_bytes: 16 << 10,
        }
    }

    pub(crate) fn check(&self) -> Result<(), WalError> {
        let is_aligned = self.segment_bytes.is_multiple_of(BLOCK_BYTES as u64);
        if !is_aligned || self.segment_bytes < SEGMENT_BYTES_MIN {
            return Err(WalError::Invalid {
                reason: "segment size must be a multiple of 4096, at least 16384",
            });
        }
        Ok(())
    }
}

/// Appends that are written as one batch.
pub(crate) struct Chunk {
    /// Space for the batch head, followed by the records.
    pub buffer: AlignedBuffer,
    /// Token of the last append in the chunk.
    pub token: u64,
    /// The chunk's share of `Queue::pending_bytes`.
    pending_bytes: usize,
    /// A release that was requested while this was the last chunk. It may depend on a snapshot mark in the chunk.
    release: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Queue {
    chunks: VecDeque<Chunk>,
    free: Vec<AlignedBuffer>,
    queued_bytes: usize,
    /// Upper bound of the space that the queued chunks and the one being written will take in a segment.
    pending_bytes: usize,
    /// A release that runs before the next chunk.
    release: Option<u64>,
    closing: bool,
    /// Whether the writer thread is asleep and must be woken.
    parked: bool,
}

/// The writer thread's next task.
pub(crate) enum Work {
    Write(Chunk),
    Release(u64),
    Close,
}

/// Called on a WAL thread when the result of [`Shared::poll`] has changed. Must not block.
pub type Notify = Box<dyn Fn() + Send + Sync>;

/// Called on the writer thread with the newest durable token. Must not block.
pub type Observer = Box<dyn Fn(u64) + Send + Sync>;

/// Bit in [`Progress::flags`]: the WAL has failed permanently.
pub const FLAG_FAILED: u32 = 1;
/// Bit in [`Progress::flags`]: no spare segment could be created because the disk is full.
pub const FLAG_SPACE_LOW: u32 = 2;

/// The result of `poll`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// All appends up to this token are durable.
    pub durable: u64,
    pub flags: u32,
}

/// The disk space that the WAL has allocated and not used yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// Upper bound of the space that the appends in flight will take.
    pub pending_bytes: u64,
    /// Unused bytes of the current segment.
    pub current_bytes: u64,
    /// Size of the next segment, or 0 if it is not ready.
    pub spare_bytes: u64,
    /// The lowest index with which `Wal::release` frees a segment, if the current one is not the only one.
    pub releasable_index: Option<u64>,
}

pub(crate) struct Shared {
    pub disk: Arc<dyn Disk>,
    pub options: Options,
    pub stats: Stats,
    pub spares: Mutex<Spares>,
    pub spares_changed: Condvar,
    pub catalog: Mutex<Catalog>,
    pub observer: OnceLock<Observer>,
    queue: Mutex<Queue>,
    queue_changed: Condvar,
    /// Incremented on every change of the queue, so that the writer can spin without the lock.
    queue_version: AtomicU64,
    durable: AtomicU64,
    /// The value of `durable` that `poll` returned last.
    polled: AtomicU64,
    /// Whether completed writes cause no wake-up.
    is_quiet: AtomicBool,
    flags: AtomicU32,
    wake_pending: AtomicBool,
    notify: Notify,
    failure: Mutex<Option<WalError>>,
}

impl Shared {
    pub fn new(disk: Arc<dyn Disk>, options: Options, spares: Spares, notify: Notify) -> Self {
        Self {
            disk,
            options,
            stats: Stats::default(),
            spares: Mutex::new(spares),
            spares_changed: Condvar::new(),
            catalog: Mutex::default(),
            queue: Mutex::new(Queue::default()),
            queue_changed: Condvar::new(),
            queue_version: AtomicU64::new(0),
            observer: OnceLock::new(),
            durable: AtomicU64::new(0),
            polled: AtomicU64::new(0),
            is_quiet: AtomicBool::new(false),
            flags: AtomicU32::new(0),
            wake_pending: AtomicBool::new(false),
            notify,
            failure: Mutex::new(None),
        }
    }

    /// See `Wal::append_parts`. After a failure or close, the records are dropped.
    pub fn append(&self, parts: &[&[u8]], token: u64) -> usize {
        let mut queue = lock(&self.queue);
        if self.failed() || queue.closing {
            return queue.queued_bytes;
        }
        queue.push(parts, token, self.options.batch_bytes_max);
        let queued = queue.queued_bytes;
        self.wake_writer(queue);
        queued
    }

    pub fn pending_bytes(&self) -> u64 {
        lock(&self.queue).pending_bytes as u64
    }

    pub fn release(&self, index: u64) {
        let mut queue = lock(&self.queue);
        queue.push_release(index);
        self.wake_writer(queue);
    }

    /// Tells the writer thread to exit after it has written what is queued.
    pub fn close_queue(&self) {
        let mut queue = lock(&self.queue);
        queue.closing = true;
        self.wake_writer(queue);
    }

    fn wake_writer(&self, mut queue: MutexGuard<'_, Queue>) {
        self.queue_version.fetch_add(1, Ordering::Release);
        if std::mem::take(&mut queue.parked) {
            drop(queue);
            self.queue_changed.notify_one();
        }
    }

    /// Waits for work.
    pub fn next_work(&self) -> Work {
        let mut queue = lock(&self.queue);
        let mut spun = self.options.spin.is_zero();
        loop {
            if let Some(work) = queue.pop_work() {
                return work;
            }
            if spun {
                queue.parked = true;
                queue = wait(&self.queue_changed, queue);
            } else {
                let seen = self.queue_version.load(Ordering::Acquire);
                drop(queue);
                self.spin_until_change(seen);
                spun = true;
                queue = lock(&self.queue);
            }
        }
    }

    fn spin_until_change(&self, seen: u64) {
        let start = Instant::now();
        while self.queue_version.load(Ordering::Acquire) == seen
            && start.elapsed() < self.options.spin
        {
            std::hint::spin_loop();
        }
    }

    /// Reports that `chunk` is durable.
    pub fn report_durable(&self, chunk: Chunk) {
        // Sequential consistency with `set_quiet` ensures that at least one of the two sends the wake-up.
        self.durable.store(chunk.token, Ordering::SeqCst);
        if let Some(observer) = self.observer.get() {
            observer(chunk.token);
        }
        let mut queue = lock(&self.queue);
        queue.pending_bytes -= chunk.pending_bytes;
        queue.recycle_buffer(chunk.buffer, self.options.batch_bytes_max);
        drop(queue);
        if !self.is_quiet.load(Ordering::SeqCst) {
            self.wake_caller();
        }
    }

    /// See `Wal::set_quiet`.
    pub fn set_quiet(&self, is_quiet: bool) {
        self.is_quiet.store(is_quiet, Ordering::SeqCst);
        if !is_quiet && self.durable.load(Ordering::SeqCst) > self.polled.load(Ordering::Relaxed) {
            self.wake_caller();
        }
    }

    /// Records a fatal error. Nothing is acknowledged after this.
    pub fn fail(&self, error: WalError) {
        let mut failure = lock(&self.failure);
        if failure.is_none() {
            *failure = Some(error);
            self.set_flag(FLAG_FAILED, true);
        }
        drop(failure);
        // A writer waiting for a spare checks for failure under this lock. Without the lock, the notification could
        // arrive between its check and its wait, and be lost.
        let spares = lock(&self.spares);
        self.spares_changed.notify_all();
        drop(spares);
    }

    pub fn failure(&self) -> Option<WalError> {
        lock(&self.failure).clone()
    }

    pub fn failed(&self) -> bool {
        self.flags.load(Ordering::Acquire) & FLAG_FAILED != 0
    }

    /// Sets or clears a flag, and wakes the caller if it changed.
    pub fn set_flag(&self, flag: u32, on: bool) {
        let old = if on {
            self.flags.fetch_or(flag, Ordering::AcqRel)
        } else {
            self.flags.fetch_and(!flag, Ordering::AcqRel)
        };
        if (old & flag != 0) != on {
            self.wake_caller();
        }
    }

    fn wake_caller(&self) {
        if !self.wake_pending.swap(true, Ordering::AcqRel) {
            (self.notify)();
        }
    }

    /// Returns the current progress. Any later change triggers another wake-up.
    pub fn poll(&self) -> Progress {
        self.wake_pending.swap(false, Ordering::AcqRel);
        let durable = self.durable.load(Ordering::Acquire);
        self.polled.store(durable, Ordering::Relaxed);
        Progress {
            durable,
            flags: self.flags.load(Ordering::Acquire),
        }
    }
}

impl Queue {
    fn push(&mut self, parts: &[&[u8]], token: u64, batch_bytes_max: usize) {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let space = batch_bytes_max.saturating_sub(length);
        if let Some(chunk) = self
            .chunks
            .back_mut()
            .filter(|chunk| chunk.buffer.len() <= space)
        {
            chunk.buffer.extend_parts(parts);
            chunk.token = token;
            chunk.pending_bytes += length;
            self.pending_bytes += length;
        } else {
            let space = BATCH_HEAD_BYTES + length;
            let mut buffer = self
                .free
                .pop()
                .unwrap_or_else(|| AlignedBuffer::new(space.max(BUFFER_BYTES_MIN)));
            buffer.set_len(BATCH_HEAD_BYTES);
            buffer.extend_parts(parts);
            let pending_bytes = space + BLOCK_BYTES;
            self.pending_bytes += pending_bytes;
            self.chunks.push_back(Chunk {
                buffer,
                token,
                pending_bytes,
                release: None,
            });
        }
        self.queued_bytes += length;
    }

    /// Queues a release after the chunks so far. It does not wait for later ones, because they may never end.
    fn push_release(&mut self, index: u64) {
        let release = match self.chunks.back_mut() {
            Some(chunk) => &mut chunk.release,
            None => &mut self.release,
        };
        *release = (*release).max(Some(index));
    }

    fn recycle_buffer(&mut self, buffer: AlignedBuffer, bytes_max: usize) {
        if self.free.len() < BUFFERS_KEPT_MAX && buffer.capacity() <= bytes_max {
            self.free.push(buffer);
        }
    }

    fn pop_work(&mut self) -> Option<Work> {
        if let Some(index) = self.release.take() {
            return Some(Work::Release(index));
        }
        if let Some(chunk) = self.chunks.pop_front() {
            self.queued_bytes -= chunk.buffer.len() - BATCH_HEAD_BYTES;
            self.release = chunk.release;
            return Some(Work::Write(chunk));
        }
        self.closing.then_some(Work::Close)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_follows_the_appends_before_it_and_precedes_later_ones() {
        let mut queue = Queue::default();
        queue.push(&[b"mark"], 1, 0);
        queue.push_release(7);
        queue.push(&[b"entry"], 2, 0);
        assert!(matches!(queue.pop_work(), Some(Work::Write(chunk)) if chunk.token == 1));
        assert!(matches!(queue.pop_work(), Some(Work::Release(7))));
        assert!(matches!(queue.pop_work(), Some(Work::Write(chunk)) if chunk.token == 2));
        assert!(queue.pop_work().is_none());
    }
}
