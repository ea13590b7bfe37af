//! Reads durable entries back from a WAL that is being written.
//!
//! The caller names entries by index and term, so those that were overwritten with another term are skipped. Every batch
//! is verified, which also detects a segment that was recycled during the read. A failure affects only that read.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use super::aligned::AlignedBuffer;
use super::codec::{
    BATCH_HEAD_BYTES, BLOCK_BYTES, Entries, Kind, Malformed, SECTOR_BYTES, for_each_record,
    read_batch_head, verify_batch,
};
use super::disk::{Access, DiskFile};
use super::error::WalError;
use super::segment::SegmentId;
use super::shared::Shared;
use crate::sync::lock;

/// Minimum size of a read from the disk.
const WINDOW_BYTES: u64 = 1 << 20;

/// The entries `first..=last`, all of `term`.
#[derive(Clone, Copy, Debug)]
pub struct EntryRange {
    pub first: u64,
    pub last: u64,
    pub term: u64,
}

/// A segment that has not been released.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldSegment {
    pub segment: SegmentId,
    /// Upper bounds on the offset at which its batches end, and on the indexes of its entries.
    pub end: u64,
    pub max_index: u64,
}

/// Where to look for entries.
#[derive(Default)]
pub(crate) struct Catalog {
    /// Oldest first.
    segments: Vec<HeldSegment>,
    /// For the index at which a read has stopped, the batch from which to search for it and for later ones.
    bookmarks: BTreeMap<u64, (SegmentId, u64)>,
}

impl Catalog {
    pub fn set_segments(&mut self, segments: Vec<HeldSegment>) {
        let oldest = segments[0].segment;
        self.bookmarks.retain(|_, (segment, _)| *segment >= oldest);
        self.segments = segments;
    }

    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|held| held.end).sum()
    }

    /// Returns the segments that may hold entry `index` or later ones, each with the offset at which to start.
    fn places(&self, index: u64) -> Vec<(HeldSegment, u64)> {
        let bookmark = self.bookmarks.range(..=index).next_back();
        let start = |held: &HeldSegment| match bookmark {
            Some((_, &(segment, _))) if held.segment < segment => None,
            Some((_, &(segment, offset))) if held.segment == segment => Some((*held, offset)),
            _ => Some((*held, 0)),
        };
        let candidates = self.segments.iter().filter(|held| held.max_index >= index);
        candidates.filter_map(start).collect()
    }
}

/// See `Wal::read`.
pub(crate) fn read(shared: &Shared, range: EntryRange, bytes: usize) -> Result<Vec<u8>, WalError> {
    let places = lock(&shared.catalog).places(range.first);
    let (mut rest, mut records) = (range, Vec::new());
    for (held, mut offset) in places {
        let mut batches = Batches::open(shared, held)?;
        while offset < held.end {
            let (batch, length) = batches.read(offset)?;
            take_entries(batch, &mut rest, &mut records)
                .map_err(|malformed| corrupt(held.segment, offset, malformed))?;
            if rest.first > rest.last || (!records.is_empty() && records.len() >= bytes) {
                // After the end of the range, this batch may hold the next entries too.
                let next = offset + if rest.first > rest.last { 0 } else { length };
                let bookmarks = &mut lock(&shared.catalog).bookmarks;
                bookmarks.insert(rest.first, (held.segment, next));
                return Ok(records);
            }
            offset += length;
        }
    }
    Err(WalError::Invalid {
        reason: "the entries to read are missing",
    })
}

/// Copies the entries at the start of `rest` from a batch's records, and removes them from `rest`.
fn take_entries(batch: &[u8], rest: &mut EntryRange, into: &mut Vec<u8>) -> Result<(), Malformed> {
    for_each_record(batch, |record| {
        if record.kind != Kind::Entries {
            return Ok(());
        }
        let entries = Entries::read(&record)?;
        let last = entries.last_index().min(rest.last);
        if entries.term == rest.term && (entries.first_index..=last).contains(&rest.first) {
            entries.put_slice(into, rest.first, last);
            rest.first = last + 1;
        }
        Ok(())
    })
}

fn corrupt(segment: SegmentId, offset: u64, Malformed(reason): Malformed) -> WalError {
    WalError::corrupt(&segment.file_name(), offset, reason)
}

/// Reads the durable batches of a segment, in ascending order. It uses direct I/O if the writer does, because a cached
/// page could otherwise outlive a concurrent write, and the reads would evict the database from the page cache.
struct Batches {
    held: HeldSegment,
    path: PathBuf,
    file: Box<dyn DiskFile>,
    window: AlignedBuffer,
    window_at: u64,
}

impl Batches {
    fn open(shared: &Shared, held: HeldSegment) -> Result<Self, WalError> {
        let path = held.segment.path(&shared.options.dir);
        let open = |access| shared.disk.open(&path, access);
        let direct = shared.options.direct.then(|| {
            let file = open(Access::Direct)?;
            // Some file systems reject direct I/O only when it is used.
            let mut block = AlignedBuffer::new(BLOCK_BYTES);
            block.set_len(BLOCK_BYTES);
            file.read_at(block.as_mut(), 0).map(|()| file)
        });
        let file = match direct {
            Some(Err(error)) if error.kind() == ErrorKind::InvalidInput => open(Access::Read),
            Some(result) => result,
            None => open(Access::Read),
        };
        Ok(Self {
            held,
            file: file.map_err(WalError::io("open", &path))?,
            path,
            window: AlignedBuffer::new(WINDOW_BYTES.min(held.end) as usize),
            window_at: 0,
        })
    }

    /// Returns the records of the batch at `offset`, and its length on disk.
    fn read(&mut self, offset: u64) -> Result<(&[u8], u64), WalError> {
        let segment = self.held.segment;
        let sector = &self.view(offset, BLOCK_BYTES)?[..SECTOR_BYTES];
        let head = read_batch_head(sector, segment.location(offset))
            .map_err(|malformed| corrupt(segment, offset, malformed))?;
        let batch = self.view(offset, head.length())?;
        verify_batch(batch, &head)
            .map_err(|(at, malformed)| corrupt(segment, offset + at as u64, malformed))?;
        Ok((&batch[BATCH_HEAD_BYTES..head.used], head.length() as u64))
    }

    fn view(&mut self, at: u64, length: usize) -> Result<&mut [u8], WalError> {
        if at + length as u64 > self.window_at + self.window.len() as u64 {
            // Move the part that is already in the window to its start, and read only the rest.
            let from = ((at - self.window_at) as usize).min(self.window.len());
            let kept = self.window.len() - from;
            self.window.as_mut().copy_within(from.., 0);
            let wanted = length.max(WINDOW_BYTES.min(self.held.end - at) as usize);
            self.window.set_len(wanted);
            self.window_at = at;
            self.file
                .read_at(&mut self.window.as_mut()[kept..], at + kept as u64)
                .map_err(WalError::io("read", &self.path))?;
        }
        let from = (at - self.window_at) as usize;
        Ok(&mut self.window.as_mut()[from..from + length])
    }
}
