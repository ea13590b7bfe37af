//! Waits for socket events with a precise timeout.

use mio::{Events, Poll};
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::time::Duration;

/// Fills `events`, after waiting at most `timeout` for one. `Poll` alone rounds a timeout up to whole milliseconds. An
/// open loop would then send its requests late, and count that as the server's latency.
pub fn wait(poll: &mut Poll, events: &mut Events, timeout: Duration) {
    let whole_milliseconds = if timeout.subsec_nanos().is_multiple_of(1_000_000) {
        timeout
    } else {
        wait_until_readable(poll, timeout);
        Duration::ZERO
    };
    if let Err(error) = poll.poll(events, Some(whole_milliseconds)) {
        assert!(error.kind() == ErrorKind::Interrupted, "poll: {error}");
    }
}

/// May return early, for example after a signal.
fn wait_until_readable(poll: &Poll, timeout: Duration) {
    let mut descriptor = libc::pollfd {
        fd: poll.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    let timeout = libc::timespec {
        tv_sec: timeout.as_secs() as libc::time_t,
        tv_nsec: timeout.subsec_nanos().into(),
    };
    // SAFETY: both pointers refer to locals that outlive the call, and the signal mask may be null.
    unsafe { libc::ppoll(&mut descriptor, 1, &timeout, std::ptr::null()) };
}
