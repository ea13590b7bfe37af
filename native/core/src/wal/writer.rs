//! The writer thread. It takes a chunk from the queue, seals it as a batch, writes and syncs it, and reports it as
//! durable.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::aligned::AlignedBuffer;
use super::codec::{
    BATCH_HEAD_BYTES, Chain, Kind, Malformed, RECORD_BYTES_MAX, for_each_record, padded, seal,
};
use super::error::WalError;
use super::lookup::HeldSegment;
use super::new_segment::{OpenSegment, unthrottled, write_zeros};
use super::scan::UsedSegment;
use super::segment::SegmentId;
use super::shared::{Chunk, Shared, Work};
use super::state::LogState;
use crate::sync::lock;

/// The size of a segment that is enlarged for a big batch is a multiple of this.
const LARGE_SEGMENT_STEP: u64 = 1 << 20;
/// Number of zeros that the writer writes at a time. The next append may have to wait for them.
const FILL_AHEAD_BYTES: u64 = 256 << 10;

pub(crate) struct Writer {
    pub shared: Arc<Shared>,
    pub current: OpenSegment,
    /// Offset of the next batch in the current segment.
    pub offset: u64,
    /// Highest index of an entry in the current segment.
    pub max_index: u64,
    /// Segments before the current one, oldest first.
    pub older: VecDeque<UsedSegment>,
    pub chain: Chain,
    pub state: LogState,
}

/// Main loop of the writer thread. Runs until the WAL is closed or fails.
pub(crate) fn run(writer: &mut Writer) {
    let shared = writer.shared.clone();
    loop {
        let done = match shared.next_work() {
            // Chunks that were queued before a failure are dropped.
            Work::Write(_) if shared.failed() => Ok(()),
            Work::Write(chunk) => writer.write_chunk(chunk),
            Work::Release(index) => {
                writer.release(index);
                Ok(())
            }
            Work::Close => return,
        };
        if let Err(error) = done {
            shared.fail(error);
            return;
        }
    }
}

impl Writer {
    /// Returns each segment that has not been released, with the offset at which its batches end.
    pub fn segment_ends(&self) -> impl Iterator<Item = (SegmentId, u64)> {
        let older = self.older.iter().map(|used| (used.segment, used.end));
        older.chain([(self.current.segment, self.offset)])
    }

    /// Writes a chunk and reports it as durable, unless the preallocation thread failed in the meantime.
    fn write_chunk(&mut self, mut chunk: Chunk) -> Result<(), WalError> {
        if chunk.buffer.len() > RECORD_BYTES_MAX {
            // The reader would reject such a batch.
            return Err(WalError::Invalid {
                reason: "append is too long",
            });
        }
        let length = padded(chunk.buffer.len());
        if self.offset + length as u64 > self.current.size {
            self.roll(length)?;
        }
        self.apply(&chunk.buffer.as_ref()[BATCH_HEAD_BYTES..])?;
        self.write_batch(&mut chunk.buffer)?;
        if self.shared.failed() {
            return Ok(());
        }
        self.shared.report_durable(chunk);
        self.fill_ahead()
    }

    /// Writes zeros to the next blocks if they are only allocated and batches are small. The file system then
    /// updates its metadata once, instead of at every sync. Only this thread can do so without overwriting a batch.
    fn fill_ahead(&mut self) -> Result<(), WalError> {
        let options = &self.shared.options;
        let from = self.current.filled.max(self.offset);
        let to = (from + FILL_AHEAD_BYTES).min(self.current.size);
        let is_due = from < to && from - self.offset < options.small_batch_bytes as u64;
        if !is_due || options.no_fsync || !self.shared.is_writing_small_batches() {
            return Ok(());
        }
        let start = Instant::now();
        write_zeros(self.current.file.as_ref(), from, to, &unthrottled)
            .map_err(WalError::io("zero-fill", &self.path()))?;
        self.shared.stats.write.observe(start.elapsed());
        self.current.filled = to;
        self.sync(start)
    }

    /// Validates the records and applies them to the WAL's state, before they are written.
    fn apply(&mut self, records: &[u8]) -> Result<(), WalError> {
        let (state, max_index) = (&mut self.state, &mut self.max_index);
        let applied = for_each_record(records, |record| {
            state.apply(&record)?;
            if record.kind == Kind::Entries {
                *max_index = (*max_index).max(state.last_index);
            }
            Ok(())
        });
        applied.map_err(|Malformed(reason)| WalError::Invalid { reason })
    }

    /// Seals and writes a batch, with one write and one sync.
    fn write_batch(&mut self, buffer: &mut AlignedBuffer) -> Result<(), WalError> {
        let used = buffer.len();
        buffer.set_len(padded(used));
        let location = self.current.segment.location(self.offset);
        let chain = seal(buffer.as_mut(), used, location, self.chain, |batch| {
            let checksums = self.current.checksums.as_mut();
            checksums.is_none_or(|checksums| checksums.try_replace(self.offset, batch))
        });
        self.shared.set_writer_busy(buffer.len());
        let stats = &self.shared.stats;
        let start = Instant::now();
        self.current
            .file
            .write_at(buffer.as_ref(), self.offset)
            .map_err(|e| WalError::io("write", &self.path())(e))?;
        stats.write.observe(start.elapsed());
        stats
            .bytes
            .fetch_add(buffer.len() as u64, Ordering::Relaxed);
        if !self.shared.options.no_fsync {
            self.sync(start)?;
        }
        self.chain = chain;
        self.offset += buffer.len() as u64;
        self.shared.set_writer_idle(self.offset, self.current.size);
        Ok(())
    }

    /// Makes the write that began at `start` durable. The metric includes that write: with direct I/O, a disk with a
    /// protected cache does all its work there.
    fn sync(&self, start: Instant) -> Result<(), WalError> {
        self.current
            .file
            .sync_data()
            .map_err(|e| WalError::io("sync", &self.path())(e))?;
        self.shared.stats.fsync.observe(start.elapsed());
        Ok(())
    }

    fn path(&self) -> PathBuf {
        self.current.segment.path(&self.shared.options.dir)
    }

    /// Rolls over to the spare segment, enlarging it if needed for a batch of `length` bytes. Its head is synced before
    /// anything else is written, so that at most one batch is ever in flight.
    fn roll(&mut self, length: usize) -> Result<(), WalError> {
        let mut next = self.shared.take_spare()?;
        let mut head = head_buffer(&self.state, next.size);
        let needed = (padded(head.len()) + length) as u64;
        if needed > next.size {
            self.enlarge(&mut next, needed.next_multiple_of(LARGE_SEGMENT_STEP))?;
            head = head_buffer(&self.state, next.size);
        }
        let old = std::mem::replace(&mut self.current, next);
        self.older.push_back(UsedSegment {
            segment: old.segment,
            size: old.size,
            end: self.offset,
            max_index: self.max_index,
            checksums: old.checksums,
        });
        (self.offset, self.max_index) = (0, 0);
        self.report_segments();
        self.write_batch(&mut head)
    }

    fn enlarge(&self, spare: &mut OpenSegment, size: u64) -> Result<(), WalError> {
        let path = spare.segment.path(&self.shared.options.dir);
        spare
            .file
            .allocate(size)
            .map_err(WalError::io("allocate", &path))?;
        write_zeros(spare.file.as_ref(), spare.size, size, &unthrottled)
            .map_err(WalError::io("write", &path))?;
        spare
            .file
            .sync_data()
            .map_err(WalError::io("sync", &path))?;
        spare.size = size;
        Ok(())
    }

    /// Releases the oldest segments that have no entry above `index`. Entries above the snapshot mark are always kept,
    /// because a restart needs them.
    fn release(&mut self, index: u64) {
        let index = index.min(self.state.mark_index());
        let count = self.older.len();
        while self
            .older
            .front()
            .is_some_and(|oldest| oldest.max_index <= index)
        {
            if let Some(released) = self.older.pop_front() {
                self.shared.queue_released(released);
            }
        }
        if self.older.len() < count {
            self.report_segments();
        }
    }

    /// Updates the catalog and `Room::releasable_index`.
    pub fn report_segments(&self) {
        let older = self.older.iter().map(|used| HeldSegment {
            segment: used.segment,
            end: used.end,
            max_index: used.max_index,
        });
        let current = HeldSegment {
            segment: self.current.segment,
            end: self.current.size,
            max_index: u64::MAX,
        };
        lock(&self.shared.catalog).set_segments(older.chain([current]).collect());
        let index = self.older.front().map(|oldest| oldest.max_index);
        lock(&self.shared.spares).releasable_index = index;
    }
}

/// Returns the unsealed head batch of a new segment.
pub(crate) fn head_buffer(state: &LogState, segment_bytes: u64) -> AlignedBuffer {
    let mut records = Vec::new();
    state.put_head(&mut records, segment_bytes);
    let mut buffer = AlignedBuffer::new(BATCH_HEAD_BYTES + records.len());
    buffer.set_len(BATCH_HEAD_BYTES);
    buffer.extend(&records);
    buffer
}
