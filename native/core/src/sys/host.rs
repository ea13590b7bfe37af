//! Tries what a member needs from its host only later, when it would already have adopted etcd's data.

use super::call_filter::{Call, attempt, fatal_calls};
use crate::sync::lock;
use std::sync::Mutex;
use std::thread;

/// Calls that etcd does not make, and that may fail but must not kill the process.
const OPTIONAL_CALLS: &[Call] = &[
    ("fadvise64", libc::SYS_fadvise64),
    ("getpriority", libc::SYS_getpriority),
    ("preadv2", libc::SYS_preadv2),
    ("sched_getattr", libc::SYS_sched_getattr),
    ("sched_setattr", libc::SYS_sched_setattr),
    ("setpriority", libc::SYS_setpriority),
];

/// Calls that etcd does not make, and that must be permitted.
const REQUIRED_CALLS: &[Call] = &[
    ("dup3", libc::SYS_dup3),
    #[cfg(target_arch = "x86_64")]
    ("epoll_wait", libc::SYS_epoll_wait),
    ("getrusage", libc::SYS_getrusage),
    #[cfg(target_arch = "x86_64")]
    ("rename", libc::SYS_rename),
    #[cfg(target_arch = "x86_64")]
    ("sync_file_range", libc::SYS_sync_file_range),
    // The libc crate has no constant for it on this architecture.
    #[cfg(target_arch = "aarch64")]
    ("sync_file_range", 84),
    ("writev", libc::SYS_writev),
];

/// Returns the names of the system calls that a member needs, but that the host forbids.
#[must_use]
pub fn forbidden_calls() -> Vec<&'static str> {
    let mut names = fatal_calls(&[OPTIONAL_CALLS, REQUIRED_CALLS].concat());
    for &call @ (name, _) in REQUIRED_CALLS {
        if !names.contains(&name) && attempt(call).kind() == std::io::ErrorKind::PermissionDenied {
            names.push(name);
        }
    }
    names
}

/// Returns false if the host forbids Unix sockets.
#[must_use]
pub fn allows_unix_sockets() -> bool {
    socket2::Socket::new(socket2::Domain::UNIX, socket2::Type::STREAM, None)
        .err()
        .is_none_or(|error| matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)))
}

/// Returns whether `count` more threads can run at once.
#[must_use]
pub fn allows_threads(count: u32) -> bool {
    spare_threads(count as usize) == count as usize
}

/// Returns how many more threads can run at once, up to `wanted`. Other threads may fail to start in the meantime.
pub(super) fn spare_threads(wanted: usize) -> usize {
    let gate = Mutex::new(());
    thread::scope(|scope| {
        let closed = lock(&gate);
        let spawn = |_| {
            thread::Builder::new()
                .spawn_scoped(scope, || drop(lock(&gate)))
                .ok()
        };
        let threads = Vec::from_iter((0..wanted).map_while(spawn));
        drop(closed);
        // The end of the scope alone would not wait until the threads have exited.
        threads.into_iter().flat_map(|thread| thread.join()).count()
    })
}
