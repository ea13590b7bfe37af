//! Immediate process exit.
//!
//! After a failed write, nothing more may be written. A normal exit runs every library's cleanup handlers, and LMDB's
//! handler calls fsync again. That could mark pages as durable although their first fsync failed.

/// Exits with `code` without running exit handlers or flushing buffers.
pub fn exit_now(code: i32) -> ! {
    // SAFETY: `_exit` accepts any code and does not return.
    unsafe { libc::_exit(code) }
}

/// Makes `signal` end the process with status 2, as a signal without a handler ends a Go program that is PID 1.
pub fn exit_on_signal(signal: i32) {
    extern "C" fn handler(_: libc::c_int) {
        exit_now(2)
    }
    // SAFETY: the handler calls only `_exit`, which is async-signal-safe. An invalid signal number has no effect.
    unsafe {
        libc::signal(
            signal,
            handler as extern "C" fn(libc::c_int) as libc::sighandler_t,
        )
    };
}
