//! Explains the restrictions of a host under which Node.js would crash before any of our JavaScript runs.

use crate::call_filter::{Call, fatal_calls};
use std::io;

/// Calls that etcd does not make, but that the launcher or Node.js may make while they start.
const STARTUP_CALLS: &[Call] = &[
    ("capget", libc::SYS_capget),
    ("io_uring_enter", libc::SYS_io_uring_enter),
    ("io_uring_setup", libc::SYS_io_uring_setup),
    ("memfd_create", libc::SYS_memfd_create),
    ("pkey_alloc", libc::SYS_pkey_alloc),
];

/// This only warns, because the calls that Node.js makes depend on the kernel and the processor.
pub fn warn_of_fatal_calls() {
    let names = fatal_calls(STARTUP_CALLS).join(" ");
    if !names.is_empty() {
        eprintln!(
            "etcd: the host forbids system calls that Node.js may need. If this process is killed by SIGSYS, allow them \
             (SystemCallFilter={names} in a systemd unit, or the container's seccomp profile)"
        );
    }
}

/// Makes a page writable and executable, as V8 does for the code that it compiles.
pub fn check_executable_memory() -> io::Result<()> {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: this creates a new mapping at an address that the kernel chooses.
    let page = unsafe { libc::mmap(std::ptr::null_mut(), 1, libc::PROT_NONE, flags, -1, 0) };
    if page == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    let access = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
    // SAFETY: nothing else uses the page.
    let is_allowed = unsafe { libc::mprotect(page, 1, access) } == 0;
    // SAFETY: as above.
    unsafe { libc::munmap(page, 1) };
    if is_allowed {
        return Ok(());
    }
    Err(io::Error::other(
        "the host forbids executable memory, which Node.js needs. Allow it (MemoryDenyWriteExecute=no in a systemd \
         unit, or execmem in the SELinux policy)",
    ))
}

pub fn check_address_space(minimum_kib: u64) -> io::Result<()> {
    let mut limit = libc::rlimit {
        rlim_cur: libc::RLIM_INFINITY,
        rlim_max: libc::RLIM_INFINITY,
    };
    // SAFETY: the call only writes to `limit`.
    unsafe { libc::getrlimit(libc::RLIMIT_AS, &mut limit) };
    let limit_kib = limit.rlim_cur / 1024;
    if limit_kib >= minimum_kib {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "cannot allocate memory: the address space is limited to {limit_kib} KiB, which is too little for Node.js. \
         Lift the limit (ulimit -v unlimited; LimitAS=infinity in a systemd unit)"
    )))
}
