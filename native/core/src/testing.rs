//! Helpers for tests. Waits are bounded, so that a deadlock fails a test instead of hanging the run.

use std::path::Path;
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

/// Maximum size of a saved input. Longer ones would slow the fuzzer down.
pub const FUZZ_INPUT_BYTES_MAX: usize = 5000;

/// Adds an input to the corpus of a fuzz target, if `FUZZ_CORPUS` names a directory (see `fuzzing.rs`).
pub fn save_fuzz_input(target: &str, input: &[u8]) {
    if let Some(corpus) = std::env::var_os("FUZZ_CORPUS") {
        let input = &input[..input.len().min(FUZZ_INPUT_BYTES_MAX)];
        let name = format!("{target}/{:08x}", crc32c::crc32c(input));
        std::fs::write(Path::new(&corpus).join(name), input).expect("the directory exists");
    }
}
