//! Finds out which system calls a seccomp filter punishes by killing the process, as systemd's `SystemCallFilter` does
//! by default. Such a death cannot be caught and leaves no message, so the calls are tried in a child process.
//!
//! The launcher compiles this file too, so it depends only on `libc`.

use std::io;

/// The name and number of a system call that does nothing if all its arguments are -1.
pub type Call = (&'static str, libc::c_long);

/// Returns the names of the calls that kill the process. Returns none if no child process can be created.
#[must_use]
pub fn fatal_calls(calls: &[Call]) -> Vec<&'static str> {
    // SAFETY: the argument is an integer.
    let is_filtered = unsafe { libc::prctl(libc::PR_GET_SECCOMP) } != 0;
    if !is_filtered || !kills_child(calls) {
        return Vec::new();
    }
    let fatal = calls.iter().filter(|&&call| kills_child(&[call]));
    fatal.map(|&(name, _)| name).collect()
}

/// Makes the call with invalid arguments, and returns the error of the filter or the kernel.
pub fn attempt((_, number): Call) -> io::Error {
    let invalid: libc::c_long = -1;
    // SAFETY: -1 is neither a descriptor nor an address of this process.
    unsafe { libc::syscall(number, invalid, invalid, invalid, invalid, invalid, invalid) };
    io::Error::last_os_error()
}

fn kills_child(calls: &[Call]) -> bool {
    // SAFETY: the child only makes system calls, so it needs no lock that another thread may hold.
    let child = unsafe { libc::fork() };
    if child == 0 {
        // SAFETY: the arguments are integers. The call prevents a core dump.
        unsafe { libc::prctl(libc::PR_SET_DUMPABLE, 0 as libc::c_ulong) };
        for &call in calls {
            attempt(call);
        }
        // SAFETY: this ends the child without running the parent's exit handlers.
        unsafe { libc::_exit(0) };
    }
    let mut status = 0;
    // SAFETY: the call only writes to `status`.
    let has_ended = child > 0 && unsafe { libc::waitpid(child, &raw mut status, 0) } == child;
    has_ended && libc::WIFSIGNALED(status) && libc::WTERMSIG(status) == libc::SIGSYS
}
