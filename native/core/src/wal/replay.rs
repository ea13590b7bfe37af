//! Streams the recovered entries in order and without gaps, in chunks of bounded size.

use std::path::PathBuf;
use std::sync::Arc;

use super::codec::{BATCH_HEAD_BYTES, Chain, Entries, Kind, Malformed, for_each_record};
use super::disk::Disk;
use super::error::WalError;
use super::scan::{Position, Rewrites, UsedSegment};
use super::segment::{ReadResult, SegmentReader};

/// Yields the entries after the snapshot mark as entries records. Entries that were later overwritten, or are at or
/// below the mark, are omitted.
pub struct Replay {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) segments: Vec<UsedSegment>,
    pub(crate) rewrites: Rewrites,
    /// Index of the next entry to return.
    pub(crate) next_index: u64,
    pub(crate) last_index: u64,
    pub(crate) ordinal: usize,
    pub(crate) offset: u64,
    pub(crate) chain: Option<Chain>,
    pub(crate) reader: Option<SegmentReader>,
}

impl Replay {
    /// Fills `into` with at least `bytes` of records, or with all that remain. Leaves it empty at the end. It stops
    /// only at a batch boundary, so it may exceed `bytes` by one batch.
    pub fn next_chunk(&mut self, bytes: usize, into: &mut Vec<u8>) -> Result<(), WalError> {
        into.clear();
        while into.len() < bytes
            && self.next_index <= self.last_index
            && self.ordinal < self.segments.len()
        {
            if self.offset >= self.segments[self.ordinal].end || !self.segment_has_needed_entries()
            {
                (self.ordinal, self.offset, self.chain, self.reader) =
                    (self.ordinal + 1, 0, None, None);
                continue;
            }
            self.next_batch(into)?;
        }
        if into.is_empty() && self.next_index <= self.last_index {
            return Err(self.corruption_error(format!(
                "entry {} disappeared after the WAL was scanned",
                self.next_index
            )));
        }
        Ok(())
    }

    /// Returns whether the current segment may contain an entry that has not been returned yet.
    fn segment_has_needed_entries(&self) -> bool {
        self.segments[self.ordinal].max_index >= self.next_index
    }

    fn corruption_error(&self, reason: impl Into<String>) -> WalError {
        let segment = self.segments.get(self.ordinal).or(self.segments.last());
        let name = segment.map_or(String::new(), |used| used.segment.file_name());
        WalError::corrupt(&name, self.offset, reason)
    }

    fn next_batch(&mut self, into: &mut Vec<u8>) -> Result<(), WalError> {
        let segment = self.segments[self.ordinal].segment;
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => SegmentReader::open(self.disk.as_ref(), &self.dir, segment)?,
        };
        match reader.read(self.offset, self.chain)? {
            ReadResult::Batch {
                bytes,
                next,
                length,
            } => {
                self.append_valid_entries(bytes, into)
                    .map_err(|Malformed(reason)| self.corruption_error(reason))?;
                (self.offset, self.chain) = (self.offset + length, Some(next));
            }
            ReadResult::Corrupt { at, reason } => {
                return Err(WalError::corrupt(&segment.file_name(), at, reason));
            }
            ReadResult::End | ReadResult::Torn { .. } => {
                return Err(self.corruption_error("batch disappeared after the WAL was scanned"));
            }
        }
        self.reader = Some(reader);
        Ok(())
    }

    fn append_valid_entries(&mut self, bytes: &[u8], into: &mut Vec<u8>) -> Result<(), Malformed> {
        let (ordinal, offset) = (self.ordinal, self.offset + BATCH_HEAD_BYTES as u64);
        for_each_record(&bytes[BATCH_HEAD_BYTES..], |record| {
            if record.kind != Kind::Entries {
                return Ok(());
            }
            let position: Position = (ordinal, offset + record.at as u64);
            let entries = Entries::read(&record)?;
            let last = entries.last_index().min(self.rewrites.last_valid(position));
            let first = entries.first_index.max(self.next_index);
            if first > last {
                return Ok(());
            }
            if first != self.next_index {
                return Err(Malformed("entries leave a gap in the log"));
            }
            entries.put_slice(into, first, last);
            self.next_index = last + 1;
            Ok(())
        })
    }
}
