//! Unix sockets that have no directory entry and are reached through a file descriptor of this process.

use std::io;
use std::path::Path;

/// Makes `/proc/self/fd/<descriptor>` refer to the socket at `path`, then removes the socket's file. `descriptor` must
/// be an open descriptor that the caller reserved for this purpose.
///
/// # Errors
/// Fails if the file or the descriptor does not exist, or if /proc is unavailable.
#[cfg(target_os = "linux")]
pub fn hold(path: &Path, descriptor: i32) -> io::Result<()> {
    use std::fs::{OpenOptions, remove_file};
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::OpenOptionsExt;

    let socket = OpenOptions::new()
        .read(true)
        .custom_flags(libc::O_PATH)
        .open(path)?;
    // SAFETY: both descriptors are open, and the file that the second one replaces is not in use.
    if unsafe { libc::dup3(socket.as_raw_fd(), descriptor, libc::O_CLOEXEC) } < 0 {
        return Err(io::Error::last_os_error());
    }
    remove_file(path)
}

#[cfg(not(target_os = "linux"))]
pub fn hold(_: &Path, _: i32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
