//! Writes with a bounded wait, for log output, which must never block the server.
//!
//! Writing to a pipe or terminal blocks when its reader stalls. `O_NONBLOCK` is not an option, because it would affect
//! all processes that share the file. Instead, each chunk is written only after `poll` reports that the file is
//! writable.

use std::os::fd::RawFd;

/// `PIPE_BUF`: a writable pipe accepts this many bytes without blocking.
const CHUNK_BYTES: usize = 4096;

/// Writes as much of `bytes` as `file` accepts, waiting up to `wait_ms` for each chunk. Returns the number of bytes
/// written. Any error, such as a full disk or a closed pipe, just ends the write.
pub fn write_bounded(file: RawFd, bytes: &[u8], wait_ms: i32) -> usize {
    let mut written = 0;
    for chunk in bytes.chunks(CHUNK_BYTES) {
        let accepted = if wait_writable(file, wait_ms) {
            write(file, chunk)
        } else {
            0
        };
        written += accepted;
        if accepted < chunk.len() {
            break;
        }
    }
    written
}

fn wait_writable(file: RawFd, wait_ms: i32) -> bool {
    let mut poll = libc::pollfd {
        fd: file,
        events: libc::POLLOUT,
        revents: 0,
    };
    // SAFETY: the pointer refers to one valid, exclusively borrowed `pollfd`.
    let ready = unsafe { libc::poll(&mut poll, 1, wait_ms) };
    ready == 1 && poll.revents & libc::POLLOUT != 0
}

fn write(file: RawFd, chunk: &[u8]) -> usize {
    // SAFETY: the pointer and length come from the same slice.
    let written = unsafe { libc::write(file, chunk.as_ptr().cast(), chunk.len()) };
    usize::try_from(written).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::OpenOptions;
    use std::io::{Read, pipe};
    use std::os::fd::AsRawFd;

    #[test]
    fn a_stalled_pipe_reader_neither_blocks_the_writer_nor_loses_data() {
        let (mut reader, writer) = pipe().expect("pipe");
        let bytes: Vec<u8> = (0..1_000_000_u32).map(|i| i as u8).collect();
        let mut written = write_bounded(writer.as_raw_fd(), &bytes, 0);
        assert!(written > 0 && written < bytes.len());
        assert_eq!(write_bounded(writer.as_raw_fd(), &bytes[written..], 0), 0);
        let mut read = Vec::new();
        while read.len() < bytes.len() {
            let mut buffer = [0; 10_000];
            let length = reader.read(&mut buffer).expect("read");
            read.extend_from_slice(&buffer[..length]);
            written += write_bounded(writer.as_raw_fd(), &bytes[written..], 0);
        }
        assert_eq!(read, bytes);
    }

    #[test]
    fn writes_nothing_to_a_closed_pipe_or_a_full_disk() {
        let (reader, writer) = pipe().expect("pipe");
        drop(reader);
        assert_eq!(write_bounded(writer.as_raw_fd(), b"x", 0), 0);
        if let Ok(full) = OpenOptions::new().write(true).open("/dev/full") {
            assert_eq!(write_bounded(full.as_raw_fd(), b"x", 0), 0);
        }
    }
}
