//! Bounded waiting for tests, so that a deadlock fails a test instead of hanging the run.

use std::time::{Duration, Instant};

/// Far longer than any wait takes, even on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(180);

/// Polls until `poll` returns a value. On a timeout, the panic has the caller's location.
#[track_caller]
pub fn wait_for<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out");
        std::thread::yield_now();
    }
}

#[track_caller]
pub fn wait_until(mut is_done: impl FnMut() -> bool) {
    wait_for(|| is_done().then_some(()));
}
