//! The destination of the audit log: a rotated file, a standard stream, a FIFO or a device.
//!
//! Thread: the audit writer's, after `open`. Writes may block.

use super::clock::file_name_timestamp;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// POSIX's PIPE_BUF on Linux. A write of at most this size is not interleaved with other writes to the same pipe.
const ATOMIC_WRITE_BYTES: usize = 4096;

pub struct Output {
    /// `None` for a standard stream, which is never reopened or rotated.
    path: Option<PathBuf>,
    /// `None` while a FIFO has not had a reader.
    file: Option<File>,
    is_regular: bool,
    bytes_max: u64,
}

impl Output {
    /// Opens `path`, which may also be `stdout`, `-` or `stderr`. A regular file is rotated at `bytes_max`.
    pub fn open(path: PathBuf, bytes_max: u64) -> io::Result<Output> {
        let mut output = Output {
            path: None,
            file: standard_stream(&path),
            is_regular: false,
            bytes_max,
        };
        if output.file.is_some() {
            return Ok(output);
        }
        match output.reopen(&path) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => return Err(error),
            _ => output.path = Some(path),
        }
        Ok(output)
    }

    /// Call before writing a batch of `bytes`. Follows an external rotation, and rotates a file that would grow too
    /// large. If either fails, the current file stays in use, unless it has been deleted.
    pub fn prepare(&mut self, bytes: usize) -> io::Result<()> {
        let Some(path) = self.path.clone() else {
            return Ok(());
        };
        let current = self.file.as_ref().and_then(|file| file.metadata().ok());
        let Some(current) = current else {
            return self.reopen(&path);
        };
        if !fs::metadata(&path).is_ok_and(|named| is_same_file(&named, &current)) {
            let reopened = self.reopen(&path);
            return if current.nlink() == 0 {
                reopened
            } else {
                Ok(())
            };
        }
        // The size is read each time, because logrotate's copytruncate resets it.
        let is_full = current.len() > 0 && current.len() + bytes as u64 > self.bytes_max;
        if self.is_regular && is_full && rename_to_backup(&path).is_ok() {
            self.reopen(&path).ok();
        }
        Ok(())
    }

    /// Writes a prefix of `lines` and returns its length. Waits for a slow reader. `BrokenPipe` means no reader.
    pub fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let file = self.file.as_mut().ok_or(ErrorKind::BrokenPipe)?;
        let chunk = if self.is_regular {
            lines
        } else {
            atomic_chunk(lines)
        };
        loop {
            match file.write(chunk) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => wait_until_writable(file),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }

    /// Whether the file ends within a line, as it can after a crash.
    pub fn ends_within_line(&self) -> bool {
        let last_byte = || {
            let file = File::open(self.path.as_ref()?).ok()?;
            let mut byte = [0];
            file.read_exact_at(&mut byte, file.metadata().ok()?.len().checked_sub(1)?)
                .ok()?;
            Some(byte[0])
        };
        self.is_regular && last_byte().is_some_and(|byte| byte != b'\n')
    }

    fn reopen(&mut self, path: &Path) -> io::Result<()> {
        // Without O_NONBLOCK, opening a FIFO waits for a reader. With it, the open fails with ENXIO.
        let opened = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o600)
            .custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY)
            .open(path);
        let is_fifo = || fs::metadata(path).is_ok_and(|named| named.file_type().is_fifo());
        let file = match opened {
            Err(error) if error.raw_os_error() == Some(libc::ENXIO) && is_fifo() => {
                return Err(ErrorKind::BrokenPipe.into());
            }
            opened => opened?,
        };
        self.is_regular = file.metadata()?.is_file();
        self.file = Some(file);
        Ok(())
    }
}

/// Returns a duplicate of the standard stream that `path` names or resolves to, as /dev/stdout does. Opening that path
/// would fail if the stream is a socket, as it is under systemd.
fn standard_stream(path: &Path) -> Option<File> {
    let stdout = io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .ok()
        .map(File::from);
    let stderr = io::stderr()
        .as_fd()
        .try_clone_to_owned()
        .ok()
        .map(File::from);
    match path.to_str() {
        Some("stdout" | "-") => return stdout,
        Some("stderr") => return stderr,
        _ => {}
    }
    let named = fs::metadata(path).ok()?;
    let mut streams = [stdout, stderr].into_iter().flatten();
    streams.find(|stream| {
        stream
            .metadata()
            .is_ok_and(|open| is_same_file(&open, &named))
    })
}

fn is_same_file(a: &Metadata, b: &Metadata) -> bool {
    (a.dev(), a.ino()) == (b.dev(), b.ino())
}

/// Returns as many whole lines as fit in an atomic write, or else the first line.
fn atomic_chunk(lines: &[u8]) -> &[u8] {
    let is_end = |&byte: &u8| byte == b'\n';
    let within = &lines[..lines.len().min(ATOMIC_WRITE_BYTES)];
    let end = within
        .iter()
        .rposition(is_end)
        .or_else(|| lines.iter().position(is_end));
    end.map_or(lines, |end| &lines[..=end])
}

fn wait_until_writable(file: &File) {
    let mut poll = libc::pollfd {
        fd: file.as_raw_fd(),
        events: libc::POLLOUT,
        revents: 0,
    };
    // SAFETY: `poll` is one valid pollfd, borrowed exclusively.
    unsafe { libc::poll(&mut poll, 1, -1) };
}

/// Adds the time to the file's name, in the form that src/platform/base/rotating-file.ts prunes and compresses.
fn rename_to_backup(path: &Path) -> io::Result<()> {
    let mut name = path.with_extension("").into_os_string();
    name.push("-");
    name.push(file_name_timestamp(SystemTime::now()));
    if let Some(extension) = path.extension() {
        name.push(".");
        name.push(extension);
    }
    if Path::new(&name).exists() {
        return Err(ErrorKind::AlreadyExists.into());
    }
    fs::rename(path, name)
}
