//! Writes that never wait for a reader longer than they may: for logs, which must not hold up the server.
//!
//! A pipe or a terminal whose reader pauses blocks whoever writes, and making the file non-blocking would do so for all
//! processes that share it. So each piece is written only once the file says that it takes one.

use std::os::fd::RawFd;

/// What a pipe takes whole when it takes anything: PIPE_BUF.
const CHUNK_BYTES: usize = 4096;

/// Writes `bytes` as far as `file` takes them, waiting up to `wait_ms` for each piece; returns how many were written.
/// Whatever else stops it, such as a full disk or a reader that is gone, counts as taking no more.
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
    // SAFETY: it is one valid pollfd, ours alone.
    let ready = unsafe { libc::poll(&mut poll, 1, wait_ms) };
    ready == 1 && poll.revents & libc::POLLOUT != 0
}

fn write(file: RawFd, chunk: &[u8]) -> usize {
    // SAFETY: the pointer and the length are those of one slice.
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
