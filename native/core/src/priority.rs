//! The share of the processors that a thread gets beside those that answer clients.

/// Lets the calling thread stand back: by 10 it gets a tenth of what another gets, by 19 little more than what is left.
pub fn stand_back(niceness: i32) {
    // SAFETY: it takes numbers alone; 0 is the calling thread.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, niceness) };
}
