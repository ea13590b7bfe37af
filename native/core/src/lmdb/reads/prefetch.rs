//! Runs prefetches, so that a pool thread waits for the disk instead of the apply thread. Each reports whether it
//! missed the page cache.

use super::{CorruptRecord, Read, ReadStep};
use crate::lmdb::Prefetch;

impl Read for Prefetch {
    /// The result is 1 if the prefetch read from disk, otherwise 0.
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let before = usage().ru_inblock;
        // A missing record is reported later, by the actual read.
        let _ = self.run();
        Ok(ReadStep::Done(
            u8::from(usage().ru_inblock != before).into(),
        ))
    }
}

/// Returns the calling thread's number of major page faults, or 0 on platforms that do not report it.
#[must_use]
pub fn major_page_faults() -> u64 {
    usage().ru_majflt as u64
}

/// Returns the resource usage of the calling thread.
fn usage() -> libc::rusage {
    // SAFETY: `rusage` contains only integers, for which zero is valid.
    let mut usage = unsafe { std::mem::zeroed() };
    #[cfg(target_os = "linux")]
    // SAFETY: the pointer refers to a valid `rusage`.
    unsafe {
        libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage)
    };
    usage
}
