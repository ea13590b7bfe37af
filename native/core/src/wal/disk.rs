//! The file system operations that the WAL needs, and their real implementation. Tests substitute one that injects
//! faults.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read-only, through the page cache.
    Read,
    /// Direct I/O, bypassing the page cache. Opening fails with `InvalidInput` if the file system does not support it.
    Direct,
    /// Read-write, through the page cache.
    Buffered,
}

/// The directory and file operations that the WAL needs.
pub trait Disk: Send + Sync {
    /// Durably creates the directory and its parents, with mode 0700.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Returns the names of the files in a directory, in no particular order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Locks the directory against other processes until the guard is dropped. Fails with `WouldBlock` if it is already
    /// locked.
    fn lock_dir(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>>;
    /// Creates an empty file, which must not exist yet.
    fn create(&self, path: &Path, access: Access) -> io::Result<Box<dyn DiskFile>>;
    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn DiskFile>>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in the directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Returns random bits for a segment ID.
    fn random(&self) -> io::Result<u32>;
}

/// An open file.
pub trait DiskFile: Send {
    fn size(&self) -> io::Result<u64>;
    /// Fills `into` or fails.
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` or fails.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Preallocates space up to `size`. Does nothing where that is not supported.
    fn allocate(&self, size: u64) -> io::Result<()>;
    /// Calls fdatasync.
    fn sync_data(&self) -> io::Result<()>;
}

/// The operating system's file system.
pub struct OsDisk;

impl Disk for OsDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        let parent = dir
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        self.create_dir(parent)?;
        fs::DirBuilder::new().mode(0o700).create(dir)?;
        self.sync_dir(parent)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(dir)?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn lock_dir(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let dir = File::open(dir)?;
        dir.try_lock()?;
        Ok(Box::new(dir))
    }

    fn create(&self, path: &Path, access: Access) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(
            options(access).create_new(true).mode(0o600).open(path)?,
        ))
    }

    fn open(&self, path: &Path, access: Access) -> io::Result<Box<dyn DiskFile>> {
        if access == Access::Direct && cfg!(not(target_os = "linux")) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        Ok(Box::new(options(access).open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn random(&self) -> io::Result<u32> {
        let mut bytes = [0; 4];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        Ok(u32::from_le_bytes(bytes))
    }
}

fn options(access: Access) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(access != Access::Read);
    #[cfg(target_os = "linux")]
    if access == Access::Direct {
        options.custom_flags(libc::O_DIRECT);
    }
    options
}

impl DiskFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_exact_at(into, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, size: u64) -> io::Result<()> {
        // SAFETY: the descriptor belongs to `self`, which outlives the call.
        if unsafe { libc::fallocate(self.as_raw_fd(), 0, 0, size as libc::off_t) } == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        match error.raw_os_error() {
            Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL | libc::EINTR) => Ok(()),
            _ => Err(error),
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn allocate(&self, _size: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        File::sync_data(self)
    }
}

/// Returns whether the error means that the disk is full or the quota is exceeded.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT))
}

/// Replaces the error for a missing file with the default value.
pub fn default_if_absent<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}
