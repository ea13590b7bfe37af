//! Scans the WAL at startup: verifies every batch of every segment, finds the end, and distinguishes a torn batch from
//! corruption. The scan modifies nothing; `log.rs` zeroes a torn batch.
//!
//! At most one batch was in flight when the process exited, at the end of the WAL, and segments are zero-filled before
//! use. A torn batch therefore contains an all-zero sector and has no data after it. Any other invalid data is
//! corruption of something that may have been acknowledged, and is an error. The reader presents the stale sectors of a
//! recycled segment as zeros (see `stale.rs`).

use std::path::Path;

use super::codec::{
    BATCH_HEAD_BYTES, Chain, Kind, Malformed, Record, for_each_record, read_segment_head,
};
use super::disk::Disk;
use super::error::WalError;
use super::segment::{ReadResult, SegmentId, SegmentReader, TEMPORARY_SUFFIX};
use super::stale::SectorChecksums;
use super::state::{LogState, Rewrite};

/// A segment that contains batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedSegment {
    pub segment: SegmentId,
    pub size: u64,
    /// Offset of the end of its last batch.
    pub end: u64,
    /// Upper bound on the indexes of its entries.
    pub max_index: u64,
    /// See `OpenSegment::checksums`.
    pub checksums: Option<SectorChecksums>,
}

/// The location of a torn batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    pub segment: SegmentId,
    pub from: u64,
    pub to: u64,
}

/// The position of a record: the segment's index in the list, and the offset in the segment.
pub type Position = (usize, u64);

/// The result of a scan.
#[derive(Debug, Default)]
pub struct Scan {
    pub segments: Vec<UsedSegment>,
    /// All-zero segments after the used ones, with their sizes.
    pub spares: Vec<(SegmentId, u64)>,
    pub temporary: Vec<String>,
    pub chain: Chain,
    pub state: LogState,
    /// Index of the first entry that the segments contain, ignoring the snapshot mark.
    pub first_index: u64,
    pub rewrites: Rewrites,
    pub torn_tail: Option<TornTail>,
}

/// The records that overwrote earlier entries, as position and first overwritten index. Both are strictly increasing,
/// because a later rewrite from a lower index makes an earlier one redundant.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Rewrites(Vec<(Position, u64)>);

impl Rewrites {
    fn push(&mut self, position: Position, rewrite: Rewrite) {
        while self
            .0
            .last()
            .is_some_and(|&(_, first)| first >= rewrite.first)
        {
            self.0.pop();
        }
        self.0.push((position, rewrite.first));
    }

    /// Returns the highest index that is still valid in a record at `position`.
    pub fn last_valid(&self, position: Position) -> u64 {
        let next = self.0.partition_point(|&(at, _)| at <= position);
        self.0.get(next).map_or(u64::MAX, |&(_, first)| first - 1)
    }
}

/// Scans the whole WAL in `dir`.
pub fn scan(disk: &dyn Disk, dir: &Path) -> Result<Scan, WalError> {
    let (found, temporary) = list(disk, dir)?;
    let mut scan = Scan {
        temporary,
        ..Scan::default()
    };
    let used = used_count(disk, dir, &found)?;
    if used == 0 {
        return Err(match found.first() {
            Some(segment) => {
                WalError::corrupt(&segment.file_name(), 0, "the first WAL segment is empty")
            }
            None => WalError::Absent {
                dir: dir.to_path_buf(),
            },
        });
    }
    for (i, segment) in found[..used].iter().enumerate() {
        let mut reader = SegmentReader::open(disk, dir, *segment)?;
        SegmentScan {
            scan: &mut scan,
            ordinal: i,
            newest: i + 1 == used,
            segment: *segment,
        }
        .run(&mut reader)?;
    }
    for segment in &found[used..] {
        let size = SegmentReader::open(disk, dir, *segment)?.size();
        scan.spares.push((*segment, size));
    }
    if scan.segments.is_empty() {
        return Err(WalError::corrupt(
            &found[0].file_name(),
            0,
            "the first WAL segment is empty",
        ));
    }
    check_start(&scan)?;
    Ok(scan)
}

/// Checks that the snapshot mark covers all entries before the oldest segment.
fn check_start(scan: &Scan) -> Result<(), WalError> {
    if scan.first_index > scan.state.mark_index() + 1 {
        let reason = format!(
            "entries {} to {} are missing: no segment before this one",
            scan.state.mark_index() + 1,
            scan.first_index - 1
        );
        return Err(WalError::corrupt(
            &scan.segments[0].segment.file_name(),
            0,
            reason,
        ));
    }
    Ok(())
}

/// Returns the segments in order, and any leftover temporary files.
fn list(disk: &dyn Disk, dir: &Path) -> Result<(Vec<SegmentId>, Vec<String>), WalError> {
    let names = disk.list(dir).map_err(WalError::io("list", dir))?;
    let mut segments: Vec<SegmentId> = names
        .iter()
        .filter_map(|name| SegmentId::parse(name))
        .collect();
    segments.sort_unstable();
    for pair in segments.windows(2) {
        if pair[1].sequence != pair[0].sequence + 1 {
            let reason = format!(
                "the preceding segment is missing; the last one before the gap is {:016x}",
                pair[0].sequence
            );
            return Err(WalError::corrupt(&pair[1].file_name(), 0, reason));
        }
    }
    Ok((
        segments,
        names
            .into_iter()
            .filter(|name| name.ends_with(TEMPORARY_SUFFIX))
            .collect(),
    ))
}

/// Returns the number of segments up to the last one that contains data. All later ones are entirely zero.
fn used_count(disk: &dyn Disk, dir: &Path, segments: &[SegmentId]) -> Result<usize, WalError> {
    for (i, segment) in segments.iter().enumerate().rev() {
        let mut reader = SegmentReader::open(disk, dir, *segment)?;
        if reader.size() == 0 {
            return Err(WalError::corrupt(
                &segment.file_name(),
                0,
                "segment is shorter than its original size",
            ));
        }
        if reader.first_nonzero(0)?.is_some() {
            return Ok(i + 1);
        }
    }
    Ok(0)
}

/// The scan of one segment.
struct SegmentScan<'a> {
    scan: &'a mut Scan,
    ordinal: usize,
    /// Whether this is the last segment that contains data.
    newest: bool,
    segment: SegmentId,
}

impl SegmentScan<'_> {
    fn run(&mut self, reader: &mut SegmentReader) -> Result<(), WalError> {
        let (mut offset, mut max_index) = (0, 0);
        let size = reader.size();
        loop {
            let first_of_all = self.ordinal == 0 && offset == 0;
            let chain = (!first_of_all).then_some(self.scan.chain);
            match reader.read(offset, chain)? {
                ReadResult::Batch {
                    bytes,
                    next,
                    length,
                } => {
                    if offset == 0 {
                        self.read_head(bytes, size)?;
                    } else {
                        max_index = max_index.max(self.apply_batch(bytes, offset)?);
                    }
                    self.scan.chain = next;
                    offset += length;
                }
                ReadResult::Torn { length } => {
                    self.handle_torn_batch(reader, offset, length)?;
                    break;
                }
                ReadResult::End => break,
                ReadResult::Corrupt { at, reason } => return Err(self.corrupt(at, reason)),
            }
        }
        if offset == 0 {
            self.scan.spares.push((self.segment, size));
        } else {
            self.scan.segments.push(UsedSegment {
                segment: self.segment,
                size,
                end: offset,
                max_index,
                checksums: None,
            });
        }
        Ok(())
    }

    fn corrupt(&self, at: u64, reason: &str) -> WalError {
        WalError::corrupt(&self.segment.file_name(), at, reason)
    }

    /// Processes the segment's first batch, its head.
    fn read_head(&mut self, bytes: &[u8], size: u64) -> Result<(), WalError> {
        let mut records: Vec<Record<'_>> = Vec::new();
        let read = for_each_record(&bytes[BATCH_HEAD_BYTES..], |record| {
            records.push(record);
            Ok::<(), Malformed>(())
        });
        let head = read
            .and_then(|()| LogState::from_head(&records))
            .map_err(|Malformed(r)| self.corrupt(0, r))?;
        if read_segment_head(&records[0]).map_err(|Malformed(r)| self.corrupt(0, r))? != size {
            return Err(self.corrupt(size, "segment size differs from the size in its head"));
        }
        if self.ordinal == 0 {
            self.scan.first_index = head.last_index + 1;
            self.scan.state = head;
        } else if !self.scan.state.matches_head(&head) {
            return Err(self.corrupt(0, "segment head does not match the preceding WAL state"));
        }
        Ok(())
    }

    /// Applies a batch other than the head. Returns the highest entry index in it.
    fn apply_batch(&mut self, bytes: &[u8], offset: u64) -> Result<u64, WalError> {
        let mut max_index = 0;
        let mut at = offset + BATCH_HEAD_BYTES as u64;
        let read = for_each_record(&bytes[BATCH_HEAD_BYTES..], |record| {
            at = offset + (BATCH_HEAD_BYTES + record.at) as u64;
            if let Some(rewrite) = self.scan.state.apply(&record)? {
                self.scan.rewrites.push((self.ordinal, at), rewrite);
            }
            if record.kind == Kind::Entries {
                max_index = max_index.max(self.scan.state.last_index);
            }
            Ok(())
        });
        read.map_err(|Malformed(r)| self.corrupt(at, r))?;
        Ok(max_index)
    }

    /// Handles a batch at `offset` that has an unwritten sector. It is truncated only if no data follows it.
    fn handle_torn_batch(
        &mut self,
        reader: &mut SegmentReader,
        offset: u64,
        length: Option<u64>,
    ) -> Result<(), WalError> {
        if !self.newest {
            return Err(self.corrupt(offset, "torn batch, but a later segment is in use"));
        }
        if self.ordinal == 0 && offset == 0 {
            return Err(self.corrupt(offset, "head of the only segment is torn"));
        }
        let survey = reader.survey(offset)?;
        let follows = match length {
            Some(length) => survey.used_end > offset + length,
            None => survey.valid_head.is_some(),
        };
        if follows {
            return Err(self.corrupt(offset, "torn batch, but more data follows it"));
        }
        self.scan.torn_tail = Some(TornTail {
            segment: self.segment,
            from: offset,
            to: survey.used_end,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lowest_later_rewrite_counts() {
        let mut rewrites = Rewrites::default();
        for (at, first) in [(10, 50), (20, 70), (30, 60), (40, 80)] {
            rewrites.push((0, at), Rewrite { first });
        }
        assert_eq!(
            rewrites,
            Rewrites(vec![((0, 10), 50), ((0, 30), 60), ((0, 40), 80)])
        );
        assert_eq!(rewrites.last_valid((0, 0)), 49);
        assert_eq!(rewrites.last_valid((0, 10)), 59);
        assert_eq!(rewrites.last_valid((0, 35)), 79);
        assert_eq!(rewrites.last_valid((1, 0)), u64::MAX);
    }
}
