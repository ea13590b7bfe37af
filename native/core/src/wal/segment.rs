//! Names segment files and reads them batch by batch.
//!
//! A segment is named `<sequence>-<id>.seg`, both in hexadecimal. Sequence numbers have no gaps. The ID is random and
//! is part of every batch's checksum, so data from another file, or from before this file was recycled, is never
//! accepted. `*.tmp` files are segments being prepared and contain no data.

use std::path::{Path, PathBuf};

use super::codec::{
    BLOCK_BYTES, BatchHead, BatchLocation, Chain, Malformed, SECTOR_BYTES, is_torn, is_zero,
    read_batch_head, verify_batch,
};
use super::disk::{Access, Disk, DiskFile};
use super::error::WalError;
use super::stale::{SectorChecksums, StaleList};

/// Size of the read buffer.
const WINDOW_BYTES: usize = 1 << 20;
const SUFFIX: &str = ".seg";
pub const TEMPORARY_SUFFIX: &str = ".tmp";

/// Identifies a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentId {
    pub sequence: u64,
    pub id: u32,
}

impl SegmentId {
    pub fn file_name(&self) -> String {
        format!("{:016x}-{:08x}{SUFFIX}", self.sequence, self.id)
    }

    pub fn path(&self, dir: &Path) -> PathBuf {
        dir.join(self.file_name())
    }

    pub fn parse(name: &str) -> Option<Self> {
        let (sequence, id) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let parsed = Self {
            sequence: u64::from_str_radix(sequence, 16).ok()?,
            id: u32::from_str_radix(id, 16).ok()?,
        };
        (parsed.file_name() == name).then_some(parsed)
    }

    pub fn location(&self, offset: u64) -> BatchLocation {
        BatchLocation {
            segment_id: self.id,
            sequence: self.sequence,
            offset,
        }
    }
}

/// The result of reading at an offset of a segment.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadResult<'a> {
    /// A complete, valid batch. `bytes` holds its head and records, without the padding.
    Batch {
        bytes: &'a [u8],
        next: Chain,
        length: u64,
    },
    /// The rest of the segment is zero.
    End,
    /// A batch with at least one unwritten sector. `length` is known if its head was written.
    Torn { length: Option<u64> },
    /// Any other invalid data.
    Corrupt { at: u64, reason: &'static str },
}

/// Reads one segment sequentially through a buffer. Stale sectors read as zeros.
pub struct SegmentReader {
    segment: SegmentId,
    path: PathBuf,
    file: Box<dyn DiskFile>,
    size: u64,
    stale: SectorChecksums,
    window: Vec<u8>,
    window_at: u64,
}

impl SegmentReader {
    pub fn open(disk: &dyn Disk, dir: &Path, segment: SegmentId) -> Result<Self, WalError> {
        let path = segment.path(dir);
        let file = disk
            .open(&path, Access::Read)
            .map_err(WalError::io("open", &path))?;
        let size = file.size().map_err(WalError::io("stat", &path))?;
        Ok(Self {
            segment,
            path,
            file,
            size,
            stale: StaleList { disk, dir, segment }.read(size)?,
            window: Vec::new(),
            window_at: 0,
        })
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the bytes at `[at, at + length)`, which must be within the file and start at a sector.
    fn view(&mut self, at: u64, length: usize) -> Result<&mut [u8], WalError> {
        if at < self.window_at || at + length as u64 > self.window_at + self.window.len() as u64 {
            let wanted = length.max(WINDOW_BYTES).min((self.size - at) as usize);
            self.window.resize(wanted, 0);
            self.window_at = at;
            self.file
                .read_at(&mut self.window, at)
                .map_err(WalError::io("read", &self.path))?;
            self.stale.zero_matching(at, &mut self.window);
        }
        let from = (at - self.window_at) as usize;
        Ok(&mut self.window[from..from + length])
    }

    /// Reads the batch at `offset`, a multiple of 4096. The batch must continue `chain`, unless that is `None`.
    pub fn read(&mut self, offset: u64, chain: Option<Chain>) -> Result<ReadResult<'_>, WalError> {
        if offset == self.size {
            return Ok(ReadResult::End);
        }
        if offset + BLOCK_BYTES as u64 > self.size {
            return Ok(ReadResult::Corrupt {
                at: offset,
                reason: "segment ends within a block",
            });
        }
        let location = self.segment.location(offset);
        let sector = self.view(offset, SECTOR_BYTES)?;
        if is_zero(sector) {
            let end = self.first_nonzero(offset)?.is_none();
            return Ok(if end {
                ReadResult::End
            } else {
                ReadResult::Torn { length: None }
            });
        }
        let head = match read_batch_head(sector, location) {
            Ok(head) => head,
            Err(Malformed(reason)) => return Ok(ReadResult::Corrupt { at: offset, reason }),
        };
        if chain.is_some_and(|chain| chain != head.chain) {
            return Ok(ReadResult::Corrupt {
                at: offset,
                reason: "batch does not follow the one before it",
            });
        }
        if offset + head.length() as u64 > self.size {
            return Ok(ReadResult::Corrupt {
                at: offset,
                reason: "batch is longer than its segment",
            });
        }
        self.read_body(offset, head)
    }

    fn read_body(&mut self, offset: u64, head: BatchHead) -> Result<ReadResult<'_>, WalError> {
        let length = head.length() as u64;
        if is_torn(self.view(offset, head.length())?) && !self.reread_if_valid(offset, &head)? {
            return Ok(ReadResult::Torn {
                length: Some(length),
            });
        }
        let bytes = self.view(offset, head.length())?;
        // This unmasks the batch in place, so this part of the buffer must not be read again.
        let opened = verify_batch(bytes, &head);
        let bytes = &bytes[..head.used];
        Ok(match opened {
            Ok(crc) => ReadResult::Batch {
                bytes,
                next: Chain {
                    number: head.chain.number + 1,
                    crc,
                },
                length,
            },
            Err((at, Malformed(reason))) => ReadResult::Corrupt {
                at: offset + at as u64,
                reason,
            },
        })
    }

    /// Returns whether a batch is valid without the stale list, and if so, puts it in the buffer. A list that is out of
    /// date thus cannot make a complete batch look torn.
    fn reread_if_valid(&mut self, offset: u64, head: &BatchHead) -> Result<bool, WalError> {
        let mut stored = vec![0; head.length()];
        self.file
            .read_at(&mut stored, offset)
            .map_err(WalError::io("read", &self.path))?;
        let is_valid = !is_torn(&stored) && verify_batch(&mut stored.clone(), head).is_ok();
        if is_valid {
            self.view(offset, stored.len())?.copy_from_slice(&stored);
        }
        Ok(is_valid)
    }

    /// Returns the offset of the first sector at or after `from` that is not all zero.
    pub fn first_nonzero(&mut self, from: u64) -> Result<Option<u64>, WalError> {
        let mut at = from;
        while at < self.size {
            let length = (WINDOW_BYTES as u64).min(self.size - at) as usize;
            let bytes = self.view(at, length)?;
            if let Some(i) = bytes
                .chunks(SECTOR_BYTES)
                .position(|sector| !is_zero(sector))
            {
                return Ok(Some(at + (i * SECTOR_BYTES) as u64));
            }
            at += length as u64;
        }
        Ok(None)
    }

    /// Inspects every block from `from` on. Finds the end of the last nonzero block, and the first block that starts
    /// with a valid batch head.
    pub fn survey(&mut self, from: u64) -> Result<Survey, WalError> {
        let mut survey = Survey {
            used_end: from,
            valid_head: None,
        };
        let mut at = from;
        while at < self.size {
            let length = (BLOCK_BYTES as u64).min(self.size - at) as usize;
            let location = self.segment.location(at);
            let block = self.view(at, length)?;
            if !is_zero(block) {
                survey.used_end = at + length as u64;
                if survey.valid_head.is_none()
                    && length == BLOCK_BYTES
                    && read_batch_head(block, location).is_ok()
                {
                    survey.valid_head = Some(at);
                }
            }
            at += length as u64;
        }
        Ok(survey)
    }
}

/// The result of [`SegmentReader::survey`].
#[derive(Debug, PartialEq, Eq)]
pub struct Survey {
    pub used_end: u64,
    pub valid_head: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_round_trip() {
        let segment = SegmentId {
            sequence: 0x1f,
            id: 0xdead_beef,
        };
        assert_eq!(segment.file_name(), "000000000000001f-deadbeef.seg");
        assert_eq!(
            SegmentId::parse("000000000000001f-deadbeef.seg"),
            Some(segment)
        );
        for name in [
            "",
            "1f-deadbeef.seg",
            "000000000000001F-deadbeef.seg",
            "000000000000001f-deadbeef.wal",
            "x.tmp",
        ] {
            assert_eq!(SegmentId::parse(name), None, "{name}");
        }
    }
}
