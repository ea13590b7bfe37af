//! Tests of how a recycled file becomes a segment.

use std::path::Path;

use super::mem_disk::{Faults, MemDisk};
use crate::wal::codec::BLOCK_BYTES;
use crate::wal::disk::{Access, Disk};
use crate::wal::error::WalError;
use crate::wal::new_segment::{Recycled, SegmentPlan, create_segment, unthrottled};
use crate::wal::segment::{SegmentId, SegmentReader};
use crate::wal::stale::SectorChecksums;

const DIR: &str = "/wal";

/// Recycles a file that has data in every block.
fn recycle(disk: &MemDisk, faults: Faults, keeps_stale: bool) -> Result<SegmentId, WalError> {
    let data = [7; 4 * BLOCK_BYTES];
    let path = Path::new(DIR).join("old.tmp");
    let file = disk.create(&path, Access::Buffered).unwrap();
    file.write_at(&data, 0).unwrap();
    let mut checksums = SectorChecksums::default();
    assert!(checksums.try_replace(0, &data));
    disk.set_faults(faults);
    let plan = SegmentPlan {
        dir: Path::new(DIR),
        sequence: 2,
        size: data.len() as u64,
        direct: true,
        fills_new: true,
        recycled: Some(Recycled {
            path,
            size: data.len() as u64,
            checksums: Some(checksums),
        }),
        keeps_stale,
        before_write: &unthrottled,
        finish: &|_| Ok(()),
    };
    Ok(create_segment(disk, &plan)?.unwrap().segment)
}

#[test]
fn a_full_file_reads_as_empty_with_and_without_direct_io() {
    for no_direct in [false, true] {
        for keeps_stale in [false, true] {
            let disk = MemDisk::default();
            let faults = Faults {
                no_direct,
                ..Faults::default()
            };
            let segment = recycle(&disk, faults, keeps_stale).unwrap();
            let mut reader = SegmentReader::open(&disk, Path::new(DIR), segment).unwrap();
            assert_eq!(reader.first_nonzero(0), Ok(None));
        }
    }
}

#[test]
fn a_failed_rename_leaves_no_files() {
    let disk = MemDisk::default();
    let faults = Faults {
        rename: Some(libc::ENOSPC),
        ..Faults::default()
    };
    assert!(recycle(&disk, faults, true).unwrap_err().is_no_space());
    assert!(disk.names().is_empty());
}

#[test]
fn a_failure_after_the_rename_cannot_be_retried() {
    let faults = Faults {
        no_space_to_sync_dir: true,
        ..Faults::default()
    };
    let error = recycle(&MemDisk::default(), faults, false).unwrap_err();
    assert!(!error.is_no_space());
}
