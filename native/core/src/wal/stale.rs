//! Lets a segment be recycled without zeroing it.
//!
//! Recovery tells a torn batch from a corrupt one by its unwritten sectors, which normally read as zeros. In such a
//! segment, they hold stale data instead. The file `<segment name>.stale` therefore lists a checksum of each sector's
//! stale data, and the reader treats a sector that still matches as zero. Corruption does not make a sector match, so
//! it is still detected. The file is an array of little-endian CRC32C values. If it is corrupt or missing, stale data
//! may be reported as corruption, but is never accepted as a batch.
//!
//! Invariants:
//!
//! - The list is durable before the segment gets its final name, and never changes.
//! - No sector that the writer writes matches the list.
//! - The list is removed only after the stale data, or the segment, is durably gone.
//!
//! Opening and closing the WAL zero all stale data. Lists thus exist only while the WAL is open, and after a crash.

use std::path::{Path, PathBuf};

use super::codec::SECTOR_BYTES;
use super::disk::{Access, Disk, default_if_absent};
use super::error::WalError;
use super::segment::SegmentId;
use crate::little_endian::u32_at;

const SUFFIX: &str = ".stale";
const CHECKSUM_BYTES: usize = size_of::<u32>();

/// The checksums of a file's first sectors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SectorChecksums(Vec<u32>);

impl SectorChecksums {
    /// Records that `batch` will be written at `offset`. Returns false, and changes nothing, if one of its sectors
    /// could not be told from the one that it replaces.
    pub fn try_replace(&mut self, offset: u64, batch: &[u8]) -> bool {
        let first = offset as usize / SECTOR_BYTES;
        let new: Vec<u32> = batch.chunks(SECTOR_BYTES).map(crc32c::crc32c).collect();
        if self.0[first..].iter().zip(&new).any(|(a, b)| a == b) {
            return false;
        }
        let end = self.0.len().min(first + new.len());
        self.0.splice(first..end, new);
        true
    }

    /// Zeroes the matching sectors of `bytes`, which were read from `offset`.
    pub fn zero_matching(&self, offset: u64, bytes: &mut [u8]) {
        let checksums = self.0.iter().skip(offset as usize / SECTOR_BYTES);
        for (sector, &checksum) in bytes.chunks_exact_mut(SECTOR_BYTES).zip(checksums) {
            if crc32c::crc32c(sector) == checksum {
                sector.fill(0);
            }
        }
    }
}

/// The file that lists the stale sectors of a segment. It may not exist.
pub struct StaleList<'a> {
    pub disk: &'a dyn Disk,
    pub dir: &'a Path,
    pub segment: SegmentId,
}

impl StaleList<'_> {
    /// Returns the segment that the file `name` is the list of, if any.
    pub fn segment_of(name: &str) -> Option<SegmentId> {
        SegmentId::parse(name.strip_suffix(SUFFIX)?)
    }

    fn path(&self) -> PathBuf {
        self.dir.join(self.segment.file_name() + SUFFIX)
    }

    /// Durably creates the list. Returns false if the disk is full.
    pub fn create(&self, checksums: &SectorChecksums) -> Result<bool, WalError> {
        let path = self.path();
        let bytes: Vec<u8> = checksums.0.iter().flat_map(|c| c.to_le_bytes()).collect();
        let written = self.disk.create(&path, Access::Buffered).and_then(|file| {
            file.write_at(&bytes, 0)?;
            file.sync_data()?;
            self.disk.sync_dir(self.dir)
        });
        match written.map_err(WalError::io("write", &path)) {
            Err(error) if error.is_no_space() => self.remove().map(|()| false),
            written => written.map(|()| true),
        }
    }

    /// Reads the list of a segment of `segment_bytes`. The result is empty if there is none.
    pub fn read(&self, segment_bytes: u64) -> Result<SectorChecksums, WalError> {
        let path = self.path();
        let read = self.disk.open(&path, Access::Read).and_then(|file| {
            let sectors = segment_bytes as usize / SECTOR_BYTES;
            let mut bytes = vec![0; (file.size()? as usize).min(sectors * CHECKSUM_BYTES)];
            file.read_at(&mut bytes, 0)?;
            let checksums = bytes.chunks_exact(CHECKSUM_BYTES).map(|c| u32_at(c, 0));
            Ok(SectorChecksums(checksums.collect()))
        });
        default_if_absent(read).map_err(WalError::io("read", &path))
    }

    /// Durably removes the list, if there is one.
    pub fn remove(&self) -> Result<(), WalError> {
        let path = self.path();
        let removed = self.disk.remove(&path);
        default_if_absent(removed.and_then(|()| self.disk.sync_dir(self.dir)))
            .map_err(WalError::io("remove", &path))
    }
}
