//! Logs a useful message when the process crashes, in particular while reading the memory-mapped database.
//!
//! LMDB reads its file through a mapping. An I/O error therefore raises SIGBUS, and a corrupt page can cause an invalid
//! access (SIGSEGV) or a failed assertion (SIGABRT). By default, all three kill the process with no message that an
//! operator could act on. This handler writes a fatal line to stderr in the usual log format and exits with code 1.
//! Faults elsewhere are logged too, and then passed to the previous handler.
//!
//! The handler classifies a fault using `/proc/self/maps`. It is a database fault if the address lies in a mapped file
//! named `db`, or if the instruction or a recent return address lies in the LMDB library. The handler runs on the
//! faulting thread, calls only async-signal-safe functions, and does not allocate.
//!
//! Call `install` once at startup.

#[cfg(target_os = "linux")]
mod log_line;
#[cfg(target_os = "linux")]
mod proc_maps;
#[cfg(target_os = "linux")]
mod signals;

#[cfg(target_os = "linux")]
pub use signals::install;

/// Does nothing: the handler is implemented only for Linux.
#[cfg(not(target_os = "linux"))]
pub fn install() -> std::io::Result<()> {
    Ok(())
}
