//! Reads scattered pages of a file with few system calls, and with all disk reads in flight at once.

use std::fs::File;
use std::io;
use std::ops::Range;
#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

/// A list of byte ranges of a file, in which adjacent ones are merged.
#[derive(Default)]
pub struct PageRuns {
    runs: Vec<Range<u64>>,
    bytes: usize,
}

impl PageRuns {
    /// Adds `bytes` bytes at the file offset `start`. Returns their position in the result of `read`.
    pub fn add(&mut self, start: u64, bytes: usize) -> Range<usize> {
        let end = start + bytes as u64;
        match self.runs.last_mut() {
            Some(last) if last.end == start => last.end = end,
            _ => self.runs.push(start..end),
        }
        self.bytes += bytes;
        self.bytes - bytes..self.bytes
    }

    /// Reads all ranges into `buffer`, one after the other. The first one that is not in the page cache starts the disk
    /// reads of all that remain.
    pub fn read(&self, file: &File, buffer: &mut Vec<u8>) -> io::Result<()> {
        if buffer.len() < self.bytes {
            buffer.resize(self.bytes, 0);
        }
        let mut rest = &mut buffer[..];
        let mut has_missed = false;
        for (i, run) in self.runs.iter().enumerate() {
            let (into, next) = rest.split_at_mut((run.end - run.start) as usize);
            rest = next;
            if !has_missed {
                if read_cached(file, into, run.start) {
                    continue;
                }
                has_missed = true;
                for run in &self.runs[i..] {
                    start_reading(file, run);
                }
            }
            file.read_exact_at(into, run.start)?;
        }
        Ok(())
    }
}

/// Fills `into` without waiting for the disk. Returns false if that is not possible.
#[cfg(target_os = "linux")]
fn read_cached(file: &File, into: &mut [u8], at: u64) -> bool {
    let vector = libc::iovec {
        iov_base: into.as_mut_ptr().cast(),
        iov_len: into.len(),
    };
    let (fd, at) = (file.as_raw_fd(), at.cast_signed());
    // SAFETY: the vector describes `into`, which is borrowed exclusively for the call.
    let read = unsafe { libc::preadv2(fd, &raw const vector, 1, at, libc::RWF_NOWAIT) };
    read.cast_unsigned() == into.len()
}

#[cfg(target_os = "linux")]
fn start_reading(file: &File, run: &Range<u64>) {
    let (at, length) = (run.start.cast_signed(), (run.end - run.start).cast_signed());
    // SAFETY: the arguments are integers, and the call is only a hint.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), at, length, libc::POSIX_FADV_WILLNEED) };
}

#[cfg(not(target_os = "linux"))]
fn read_cached(_: &File, _: &mut [u8], _: u64) -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
fn start_reading(_: &File, _: &Range<u64>) {}
