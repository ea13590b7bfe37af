//! An exclusive lock that prevents a second process from using a data directory.
//!
//! It is a `flock(2)` on a file that is never removed. The kernel releases the lock when the process exits, for any
//! reason.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::Path;

/// Holds the lock until it is dropped.
#[derive(Debug)]
pub struct DirLock {
    _file: File,
}

/// Locks the file at `path`, creating it if necessary. Returns `Ok(None)` if another process holds the lock.
pub fn try_lock(path: &Path) -> io::Result<Option<DirLock>> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(DirLock { _file: file })),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excludes_a_second_holder_until_dropped() {
        let path = std::env::temp_dir().join(format!("dir-lock-{}", std::process::id()));
        let held = try_lock(&path).expect("lock");
        assert!(held.is_some());
        assert!(try_lock(&path).expect("second").is_none());
        drop(held);
        assert!(try_lock(&path).expect("third").is_some());
        std::fs::remove_file(&path).expect("remove");
    }
}
