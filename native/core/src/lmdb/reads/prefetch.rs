//! Waits for the disk in apply's place: a thread fetches a record, and tells whether the system's cache has lacked it.

use super::{CorruptRecord, Read, ReadStep};
use crate::lmdb::Prefetch;

impl Read for Prefetch {
    /// The result is 1 when the disk was read, else 0.
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let before = usage().ru_inblock;
        // A record that is not found is left to the one who reads it.
        let _ = self.run();
        Ok(ReadStep::Done(
            u8::from(usage().ru_inblock != before).into(),
        ))
    }
}

/// How often the calling thread has waited for a page of a mapped file; 0 where the system does not tell.
#[must_use]
pub fn major_page_faults() -> u64 {
    usage().ru_majflt as u64
}

/// Of the calling thread.
fn usage() -> libc::rusage {
    // SAFETY: it consists of numbers.
    let mut usage = unsafe { std::mem::zeroed() };
    #[cfg(target_os = "linux")]
    // SAFETY: the place is one for the result.
    unsafe {
        libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage)
    };
    usage
}
