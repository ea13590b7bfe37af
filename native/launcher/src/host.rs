//! Handles the restrictions of a host under which Node.js would crash before any of our JavaScript runs.

use crate::call_filter::{Call, attempt, fatal_calls};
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

/// Lets threads start under a seccomp profile that rejects the unknown call `clone3` with EPERM, as those of Docker before
/// 20.10.10 do. glibc falls back to `clone` only after ENOSYS, and the error of the newest filter takes precedence.
pub fn hide_forbidden_clone3() {
    const CLONE3: Call = ("clone3", libc::SYS_clone3);
    let is_forbidden = || attempt(CLONE3).raw_os_error() == Some(libc::EPERM);
    // SAFETY: the argument is an integer.
    let is_filtered = unsafe { libc::prctl(libc::PR_GET_SECCOMP) } != 0;
    if !is_filtered || !is_forbidden() {
        return;
    }
    let instruction = |code: u32, k: u32, jf: u8| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    let mut code = [
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, CLONE3.1 as u32, 1),
        instruction(
            libc::BPF_RET,
            libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32,
            0,
        ),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let program = libc::sock_fprog {
        len: code.len() as u16,
        filter: code.as_mut_ptr(),
    };
    let [unused, set, mode]: [libc::c_ulong; 3] = [0, 1, libc::SECCOMP_MODE_FILTER.into()];
    // SAFETY: the arguments are integers. An unprivileged process needs this setting to add a filter.
    unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, set, unused, unused, unused) };
    // SAFETY: the kernel copies the program during the call.
    unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) };
    if is_forbidden() {
        eprintln!(
            "the seccomp profile forbids clone3. If Node.js cannot start its threads, allow that call"
        );
    }
}

/// Maps as much writable memory as Node.js does for its main thread, most of it for compiled code.
pub fn check_writable_memory() -> io::Result<()> {
    const BYTES: usize = 640 << 20;
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: this creates a new mapping at an address that the kernel chooses.
    let start = unsafe { libc::mmap(std::ptr::null_mut(), BYTES, access, flags, -1, 0) };
    if start == libc::MAP_FAILED {
        return Err(io::Error::other(
            "cannot allocate memory: the host does not let Node.js reserve 640 MiB. Raise LimitDATA (ulimit -d) or, \
             with vm.overcommit_memory=2, vm.overcommit_ratio",
        ));
    }
    // SAFETY: nothing else uses the mapping.
    unsafe { libc::munmap(start, BYTES) };
    Ok(())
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
