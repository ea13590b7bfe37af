//! The signal handler. All unsafe code of the crash handler is in this file.

use std::io;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use libc::{c_int, c_void, sigaction, siginfo_t, ucontext_t};

use super::log_line::Line;
use super::proc_maps::MapsSearch;
use crate::sys::exit::exit_now;

const PAGE_BYTES: u64 = 4096;
const EXIT_CODE: i32 = 1;
/// Number of stack bytes to scan for return addresses in LMDB. Enough for `memcpy`, and for `abort` and its callers.
const STACK_BYTES_MAX: u64 = 2048;

const SIGNALS: [c_int; 3] = [libc::SIGSEGV, libc::SIGBUS, libc::SIGABRT];
/// The previous handler of each of `SIGNALS`.
static PREVIOUS: [OnceLock<sigaction>; 3] = [const { OnceLock::new() }; 3];
/// Set once a thread has started to write the log line.
static IS_REPORTING: AtomicBool = AtomicBool::new(false);

/// Installs the crash handler for all threads.
///
/// # Errors
/// Fails if `sigaction` fails. The affected signals then keep their previous behavior.
pub fn install() -> io::Result<()> {
    SIGNALS
        .iter()
        .zip(&PREVIOUS)
        .try_for_each(|(signal, previous)| install_for(*signal, previous))
}

fn install_for(signal: c_int, previous: &OnceLock<sigaction>) -> io::Result<()> {
    if previous.get().is_some() {
        return Ok(());
    }
    // SAFETY: all fields are integers or optional pointers, for which zero is valid.
    let mut action: sigaction = unsafe { MaybeUninit::zeroed().assume_init() };
    let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = on_fault;
    action.sa_sigaction = handler as usize;
    // No `SA_ONSTACK`: an alternate signal stack may be too small for the log line.
    action.sa_flags = libc::SA_SIGINFO;
    let mut before = MaybeUninit::<sigaction>::zeroed();
    // SAFETY: this only queries the current action, into a valid buffer.
    if unsafe { libc::sigaction(signal, ptr::null(), before.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call initialized it, and any bit pattern is valid.
    let before = unsafe { before.assume_init() };
    // Save the previous action before the new handler can run.
    if previous.set(before).is_err() {
        return Ok(());
    }
    // SAFETY: `action` is fully initialized, and its handler is async-signal-safe.
    if unsafe { libc::sigaction(signal, &raw const action, ptr::null_mut()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// The details of a fatal signal.
#[derive(Clone, Copy)]
struct Fault {
    signal: c_int,
    /// The faulting address, or 0 if it is non-canonical or the signal has none.
    address: u64,
    instruction: u64,
    stack: u64,
}

extern "C" fn on_fault(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    // SAFETY: the kernel passes a valid `siginfo_t`.
    let information = unsafe { &*info };
    // Handle kernel faults and this process's own aborts. Signals from other senders have no address.
    let is_abort = signal == libc::SIGABRT && information.si_code == libc::SI_TKILL;
    if information.si_code > 0 || is_abort {
        let (instruction, stack) = registers(context);
        let address = if is_abort {
            0
        } else {
            // SAFETY: a fault raised by the kernel has an address.
            unsafe { information.si_addr() as u64 }
        };
        report_fault(Fault {
            signal,
            address,
            instruction,
            stack,
        });
    }
    forward_signal(signal, info, context);
}

/// Returns the interrupted thread's instruction pointer and stack pointer.
fn registers(context: *mut c_void) -> (u64, u64) {
    // SAFETY: with `SA_SIGINFO`, the kernel passes a valid `ucontext_t`.
    let context = unsafe { &*context.cast::<ucontext_t>() };
    let machine = &context.uc_mcontext;
    #[cfg(target_arch = "x86_64")]
    return (
        machine.gregs[libc::REG_RIP as usize] as u64,
        machine.gregs[libc::REG_RSP as usize] as u64,
    );
    #[cfg(target_arch = "aarch64")]
    return (machine.pc, machine.sp);
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    return (0, 0);
}

/// Returns whether the fault occurred in LMDB or in a function that LMDB called.
fn is_in_library(fault: Fault, search: &MapsSearch) -> bool {
    if search.library.contains(&fault.instruction) {
        return true;
    }
    let mut at = fault.stack.next_multiple_of(8);
    let end = search.stack_end.min(at.saturating_add(STACK_BYTES_MAX));
    while at + 8 <= end {
        // SAFETY: the address is aligned, and lies between the stack pointer and the end of the stack's mapping.
        let word = unsafe { (at as *const u64).read_volatile() };
        if search.library.contains(&word) {
            return true;
        }
        at += 8;
    }
    false
}

fn report_fault(fault: Fault) {
    let mut search = MapsSearch::new(fault.address, fault.instruction, fault.stack);
    read_maps(&mut search);
    let is_database_fault = search.database.is_some() || is_in_library(fault, &search);
    // An abort prints its own reason, and V8-generated WebAssembly code can fault harmlessly.
    let is_crash = fault.signal != libc::SIGABRT && search.code.is_some();
    if !is_database_fault && !is_crash {
        return;
    }
    if IS_REPORTING.swap(true, Ordering::SeqCst) {
        // Another thread is already reporting, and will terminate the process.
        loop {
            // SAFETY: `pause` has no arguments.
            unsafe { libc::pause() };
        }
    }
    let line = describe(fault, &search, is_database_fault);
    let bytes = line.as_bytes();
    // SAFETY: `bytes` is readable for its length. A short write is not retried.
    let _ = unsafe { libc::write(libc::STDERR_FILENO, bytes.as_ptr().cast(), bytes.len()) };
    if is_database_fault {
        exit_now(EXIT_CODE);
    }
}

fn read_maps(search: &mut MapsSearch) {
    // SAFETY: the path is a C string.
    let fd = unsafe {
        libc::open(
            c"/proc/self/maps".as_ptr(),
            libc::O_RDONLY | libc::O_CLOEXEC,
        )
    };
    if fd < 0 {
        return;
    }
    let mut bytes = [0u8; 4096];
    loop {
        // SAFETY: `bytes` is writable for its length.
        let count = unsafe { libc::read(fd, bytes.as_mut_ptr().cast(), bytes.len()) };
        if count <= 0 {
            break;
        }
        search.feed(&bytes[..count as usize]);
    }
    // SAFETY: the descriptor was opened above.
    unsafe { libc::close(fd) };
}

fn describe(fault: Fault, search: &MapsSearch, is_database_fault: bool) -> Line {
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `now` is writable.
    unsafe { libc::clock_gettime(libc::CLOCK_REALTIME, &raw mut now) };
    let mut line = Line::new();
    line.print(format_args!("{{\"level\":\"fatal\",\"ts\":\""));
    line.time(now.tv_sec as u64, (now.tv_nsec / 1000) as u32);
    let message = if is_database_fault {
        "failed to read the database"
    } else {
        "the process has crashed"
    };
    line.print(format_args!(
        "\",\"caller\":\"crash_handler/signals.rs:{}\",\"msg\":\"{message}\",\"error\":\"",
        line!()
    ));
    describe_location(&mut line, fault, search, is_database_fault);
    let name = match fault.signal {
        libc::SIGBUS => "SIGBUS",
        libc::SIGABRT => "SIGABRT",
        _ => "SIGSEGV",
    };
    let cause = if is_database_fault {
        "the disk failed, the file was truncated, or a page is corrupt"
    } else {
        "this is a bug, or a page of the database is corrupt"
    };
    line.print(format_args!(
        " ({name}): {cause}. Nothing was changed. Restart the member to check the whole database; if the check fails, \
         replace this member or restore a snapshot\"}}\n"
    ));
    line
}

fn describe_location(line: &mut Line, fault: Fault, search: &MapsSearch, is_database_fault: bool) {
    let address = fault.address;
    match (&search.database, &search.code) {
        (Some(region), _) => {
            let page = region.file_offset(address) / PAGE_BYTES;
            line.print(format_args!("page {page} of "));
            line.text(region.path());
            line.print(format_args!(" cannot be read"));
        }
        _ if fault.signal == libc::SIGABRT => {
            line.print(format_args!("a database page failed an LMDB assertion"));
        }
        (None, Some(code)) if !is_database_fault => {
            line.text(code.path());
            let at = code.file_offset(fault.instruction);
            line.print(format_args!(
                " at {at:#x} accessed the invalid address {address:#x}"
            ));
        }
        _ => line.print(format_args!(
            "LMDB accessed the invalid address {address:#x}"
        )),
    }
}

/// Passes the signal to the previous handler, or to the default action.
fn forward_signal(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    let index = SIGNALS.iter().position(|each| *each == signal);
    match index.and_then(|index| PREVIOUS[index].get()) {
        Some(action)
            if action.sa_sigaction != libc::SIG_DFL && action.sa_sigaction != libc::SIG_IGN =>
        {
            call_handler(action, signal, info, context);
        }
        _ => terminate_by_signal(signal, info),
    }
}

fn call_handler(action: &sigaction, signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    let handler = action.sa_sigaction as *const ();
    if action.sa_flags & libc::SA_SIGINFO != 0 {
        // SAFETY: with `SA_SIGINFO`, the handler has this signature.
        let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) =
            unsafe { std::mem::transmute(handler) };
        handler(signal, info, context);
    } else {
        // SAFETY: without `SA_SIGINFO`, the handler has this signature.
        let handler: extern "C" fn(c_int) = unsafe { std::mem::transmute(handler) };
        handler(signal);
    }
}

/// Restores the default action. A hardware fault recurs when the handler returns, but a signal that was sent must be
/// raised again.
fn terminate_by_signal(signal: c_int, info: *mut siginfo_t) {
    // SAFETY: `SIG_DFL` is valid for any signal.
    unsafe { libc::signal(signal, libc::SIG_DFL) };
    // SAFETY: the kernel passes a valid `siginfo_t`.
    let code = unsafe { (*info).si_code };
    if code <= 0 {
        // SAFETY: `raise` accepts any signal. This one is blocked until the handler returns.
        unsafe { libc::raise(signal) };
    }
}
