//! A file's bytes in memory, only to be read.

use crate::sys::large_files;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::ptr::{self, NonNull};
use std::slice;
use std::sync::Arc;

/// Of a longer range the system may read only the beginning.
const ADVISE_BYTES: usize = 128 << 10;

/// See the module.
pub struct Mmap {
    start: NonNull<u8>,
    length: usize,
    /// Some file systems tell only by its descriptor that a file is in use; see `LeavingFile`.
    _file: Arc<File>,
}

// SAFETY: the memory is only read, and stays mapped until the map is dropped.
unsafe impl Send for Mmap {}
// SAFETY: as above.
unsafe impl Sync for Mmap {}

impl Mmap {
    /// The first `length` bytes of the file, which may still be shorter: what is behind its end must not be read.
    pub fn new(file: &Arc<File>, length: usize) -> io::Result<Self> {
        // SAFETY: a new mapping, where the system has room for it.
        let start = unsafe {
            libc::mmap(
                ptr::null_mut(),
                length,
                libc::PROT_READ,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                0,
            )
        };
        match NonNull::new(start.cast()) {
            Some(address) if start != libc::MAP_FAILED => Ok(Self {
                start: address,
                length,
                _file: file.clone(),
            }),
            _ => Err(io::Error::last_os_error()),
        }
    }

    pub fn length(&self) -> usize {
        self.length
    }

    /// `length` bytes from `start` on, which nobody may write while they are looked at; `None` when they are not all here.
    pub fn get(&self, start: usize, length: usize) -> Option<&[u8]> {
        if start.checked_add(length)? > self.length {
            return None;
        }
        // SAFETY: the place is within the mapping.
        let first = unsafe { self.start.as_ptr().add(start) };
        // SAFETY: as above, up to the last byte; whoever asks sees to it that they stay as they are.
        Some(unsafe { slice::from_raw_parts(first, length) })
    }

    /// Has the system begin to read what follows `bytes`, which are of this map, and does not wait for it.
    pub fn prefetch_after(&self, bytes: &[u8], length: usize) {
        let end = bytes.as_ptr_range().end as usize - self.start.as_ptr() as usize;
        let from = end - end % ADVISE_BYTES;
        for at in (from..self.length.min(end + length)).step_by(ADVISE_BYTES) {
            let start = self.start.as_ptr().wrapping_add(at).cast();
            let length = ADVISE_BYTES.min(self.length - at);
            // SAFETY: it is only advice, about a part of the mapping.
            unsafe { libc::madvise(start, length, libc::MADV_WILLNEED) };
        }
    }
}

impl Drop for Mmap {
    fn drop(&mut self) {
        let start = self.start.as_ptr() as usize;
        // SAFETY: mapped by `new`, and no reference to it is left.
        unsafe { large_files::unmap(start..start + self.length) };
    }
}
