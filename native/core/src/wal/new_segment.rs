//! Turns a new or recycled file into an empty segment that is open for writing.

use std::io;
use std::path::{Path, PathBuf};

use super::aligned::AlignedBuffer;
use super::codec::BLOCK_BYTES;
use super::disk::{Access, Disk, DiskFile};
use super::error::WalError;
use super::segment::{SegmentId, TEMPORARY_SUFFIX};
use super::stale::{SectorChecksums, StaleList};

/// Size of each write of zeros. It is small so that a WAL fsync waits for at most one such write.
const ZERO_BYTES: usize = 128 << 10;

/// A segment open for writing.
pub(crate) struct OpenSegment {
    pub segment: SegmentId,
    pub file: Box<dyn DiskFile>,
    pub size: u64,
    pub direct: bool,
    /// Offset up to which the blocks were written. Later ones are only allocated. A segment from an earlier run counts
    /// as filled.
    pub filled: u64,
    /// Each sector of the file is zero or matches its checksum. `None` for a segment from an earlier run.
    pub checksums: Option<SectorChecksums>,
}

/// A temporary file that was a segment, and still has its data.
pub(crate) struct Recycled {
    pub path: PathBuf,
    pub size: u64,
    /// Without checksums, the file has to be zeroed.
    pub checksums: Option<SectorChecksums>,
}

pub(crate) fn temporary_path(dir: &Path, segment: SegmentId) -> PathBuf {
    dir.join(segment.file_name() + TEMPORARY_SUFFIX)
}

/// How zero-filling goes on.
pub(crate) enum Fill {
    Continue,
    /// The rest of the file already reads as zeros.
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
    pub recycled: Option<Recycled>,
    /// Whether the data of a recycled file is listed as stale, if possible, instead of being zeroed.
    pub keeps_stale: bool,
    pub before_write: BeforeWrite<'a>,
    /// Runs just before the segment is renamed to its final name.
    pub finish: &'a dyn Fn(&OpenSegment) -> Result<(), WalError>,
}

/// Creates a segment, which durably reads as zeros before it gets its final name. Returns `None` if canceled. If
/// it does not get that name, the file is removed to free its space.
pub(crate) fn create_segment(
    disk: &dyn Disk,
    plan: &SegmentPlan<'_>,
) -> Result<Option<OpenSegment>, WalError> {
    let id = disk.random().map_err(WalError::io("random", plan.dir))?;
    let segment = SegmentId {
        sequence: plan.sequence,
        id,
    };
    let temporary = match &plan.recycled {
        Some(recycled) => recycled.path.clone(),
        None => temporary_path(plan.dir, segment),
    };
    let dir = plan.dir;
    let renamed = fill_temporary(disk, plan, segment, &temporary).and_then(|filled| {
        if let Some(open) = &filled {
            (plan.finish)(open)?;
            disk.rename(&temporary, &segment.path(dir))
                .map_err(WalError::io("rename", &temporary))?;
        }
        Ok(filled)
    });
    if matches!(renamed, Ok(Some(_))) {
        // `other` makes even ENOSPC fatal, because a retry would create a second segment with this sequence number.
        disk.sync_dir(dir)
            .map_err(io::Error::other)
            .map_err(WalError::io("sync", dir))?;
    } else if disk.remove(&temporary).is_ok() {
        // Ignore a failure here and report the original error.
        let _ = StaleList { disk, dir, segment }.remove();
    }
    renamed
}

fn fill_temporary(
    disk: &dyn Disk,
    plan: &SegmentPlan<'_>,
    segment: SegmentId,
    temporary: &Path,
) -> Result<Option<OpenSegment>, WalError> {
    let step = |operation| WalError::io(operation, temporary);
    if plan.recycled.is_none() {
        let file = disk
            .create(temporary, Access::Buffered)
            .map_err(step("create"))?;
        file.allocate(plan.size).map_err(step("allocate"))?;
    }
    let last_block = plan.size - BLOCK_BYTES as u64;
    // A recycled file keeps its old head. A version without stale lists then rejects it, instead of writing sectors
    // that match the list.
    let probe_at = plan.recycled.as_ref().map_or(0, |_| last_block);
    let (file, direct) = open_for_writing(disk, temporary, plan.direct, probe_at)?;
    let stale = plan
        .recycled
        .as_ref()
        .and_then(|recycled| recycled.checksums.clone());
    let list = StaleList {
        disk,
        dir: plan.dir,
        segment,
    };
    let mut checksums = SectorChecksums::default();
    let from = if let Some(stale) = stale
        && plan.keeps_stale
        && list.create(&stale)?
    {
        checksums = stale;
        plan.size
    } else if plan.fills_new || plan.recycled.is_some() {
        0
    } else {
        // Writing the last block sets the length on file systems that cannot allocate.
        last_block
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
        checksums: Some(checksums),
    }))
}

/// Opens a file with direct I/O if that is requested and works, otherwise buffered. Only a write shows whether it
/// works, so a block of zeros is written at `zero_at`, which must be unused. Also returns whether direct I/O is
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
