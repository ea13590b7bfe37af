//! Immediate process exit.
//!
//! After a failed write, nothing more may be written. A normal exit runs every library's cleanup handlers, and LMDB's
//! handler calls fsync again. That could mark pages as durable although their first fsync failed.

/// Exits with `code` without running exit handlers or flushing buffers.
pub fn exit_now(code: i32) -> ! {
    // SAFETY: `_exit` accepts any code and does not return.
    unsafe { libc::_exit(code) }
}
