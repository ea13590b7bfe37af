//! Read-only memory mapping of a file.

use crate::sys::large_files;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::ptr::{self, NonNull};
use std::slice;
use std::sync::Arc;

/// Size of one `madvise` request. For a longer range, the kernel may read only the beginning.
const ADVISE_BYTES: usize = 128 << 10;

/// A read-only, shared mapping of a file, unmapped on drop.
pub struct Mmap {
    start: NonNull<u8>,
    length: usize,
    /// Keeps the file open, because some file systems detect that a file is in use only by its descriptors. See
    /// `sys::large_files`.
    pub file: Arc<File>,
    /// Whether a page fault also loads the neighboring pages, as it does by default.
    pub reads_ahead: bool,
}

// SAFETY: the memory is only read, and stays mapped until the map is dropped.
unsafe impl Send for Mmap {}
// SAFETY: as above.
unsafe impl Sync for Mmap {}

impl Mmap {
    /// Maps the first `length` bytes of the file. The file may be shorter for now, but bytes past its end must not be
    /// read.
    pub fn new(file: &Arc<File>, length: usize) -> io::Result<Self> {
        // SAFETY: this creates a new mapping at an address that the kernel chooses.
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
                file: file.clone(),
                reads_ahead: true,
            }),
            _ => Err(io::Error::last_os_error()),
        }
    }

    pub fn length(&self) -> usize {
        self.length
    }

    /// Returns `length` bytes at offset `start`, or `None` if they are outside the mapping. They must not be written
    /// while borrowed.
    pub fn get(&self, start: usize, length: usize) -> Option<&[u8]> {
        if start.checked_add(length)? > self.length {
            return None;
        }
        // SAFETY: the offset is within the mapping.
        let first = unsafe { self.start.as_ptr().add(start) };
        // SAFETY: the whole range is within the mapping, and the caller ensures that it is not modified.
        Some(unsafe { slice::from_raw_parts(first, length) })
    }

    /// Makes a page fault load only its own page.
    pub fn disable_read_ahead(&mut self) {
        self.reads_ahead = false;
        // SAFETY: the range is the mapping, and the call is only a hint.
        unsafe { libc::madvise(self.start.as_ptr().cast(), self.length, libc::MADV_RANDOM) };
    }

    /// Starts loading `bytes`, which must be whole pages of this mapping, unless a page fault would read ahead.
    pub fn expect_access(&self, bytes: &[u8]) {
        if self.reads_ahead {
            return;
        }
        // SAFETY: the argument is an integer.
        let host_page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        for part in bytes.chunks(ADVISE_BYTES) {
            // The host's pages can be larger than those of the file.
            let before = part.as_ptr().addr() % host_page_bytes;
            let start = part.as_ptr().wrapping_sub(before).cast_mut().cast();
            // SAFETY: the range is within the mapping, and the call is only a hint.
            unsafe { libc::madvise(start, before + part.len(), libc::MADV_WILLNEED) };
        }
    }

    /// Starts asynchronous read-ahead of the `length` bytes after `bytes`, which must be part of this mapping.
    pub fn prefetch_after(&self, bytes: &[u8], length: usize) {
        let end = bytes.as_ptr_range().end as usize - self.start.as_ptr() as usize;
        let from = end - end % ADVISE_BYTES;
        for at in (from..self.length.min(end + length)).step_by(ADVISE_BYTES) {
            let start = self.start.as_ptr().wrapping_add(at).cast();
            let length = ADVISE_BYTES.min(self.length - at);
            // SAFETY: the range is within the mapping, and the call is only a hint.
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
