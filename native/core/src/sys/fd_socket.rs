//! Unix sockets without a file: a descriptor of this process leads to them.

use std::io;
use std::path::Path;

/// Has `/proc/self/fd/<descriptor>` lead to the socket at `path`, whose file is removed. The descriptor is one that the
/// caller has open for this.
///
/// # Errors
/// When there is no such file or descriptor, or no /proc.
#[cfg(target_os = "linux")]
pub fn hold(path: &Path, descriptor: i32) -> io::Result<()> {
    use std::fs::{OpenOptions, remove_file};
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::OpenOptionsExt;

    let socket = OpenOptions::new()
        .read(true)
        .custom_flags(libc::O_PATH)
        .open(path)?;
    // SAFETY: both descriptors are open, and nobody uses what the second one was.
    if unsafe { libc::dup3(socket.as_raw_fd(), descriptor, libc::O_CLOEXEC) } < 0 {
        return Err(io::Error::last_os_error());
    }
    remove_file(path)
}

#[cfg(not(target_os = "linux"))]
pub fn hold(_: &Path, _: i32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
