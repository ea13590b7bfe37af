//! The auth token that is sent with every call. It can be replaced during a run, because a JWT expires even while it
//! is in use.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

static TOKEN: Mutex<Option<String>> = Mutex::new(None);
static GENERATION: AtomicU32 = AtomicU32::new(0);

/// Authenticates all subsequent calls with this token.
pub fn set(token: String) {
    *TOKEN.lock().expect("the token") = Some(token);
    GENERATION.fetch_add(1, Ordering::Release);
}

/// Waits for a token on the first line of standard input. Each further line replaces it.
pub fn follow_stdin() {
    let first = std::io::stdin().lines().next();
    set(first
        .and_then(Result::ok)
        .expect("token=- requires a token on standard input"));
    std::thread::spawn(|| std::io::stdin().lines().map_while(Result::ok).for_each(set));
}

pub fn current() -> Option<String> {
    TOKEN.lock().expect("the token").clone()
}

/// Returns a number that changes whenever the token does.
pub fn generation() -> u32 {
    GENERATION.load(Ordering::Acquire)
}
