//! CPU priority of background threads.

use std::time::Duration;

/// Raises the calling thread's niceness by `increment`. At 10 it gets a tenth of the CPU time of a competing thread.
/// Without privileges this cannot be undone.
pub fn lower_priority(increment: i32) {
    // SAFETY: the arguments are integers. On Linux, ID 0 means the calling thread.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, niceness() + increment) };
}

/// Returns the calling thread's niceness.
pub fn niceness() -> i32 {
    // SAFETY: the arguments are integers.
    unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) }
}

/// Amount of time with pending work over which a thread's share of a CPU is measured.
const WINDOW: Duration = Duration::from_millis(200);
/// A thread is starved if it gets less than one part in this many of a CPU.
const STARVED_DIVISOR: u32 = 8;

/// Detects that the calling thread gets little CPU time although it has work.
#[derive(Default)]
pub struct StarvationMeter {
    busy: Duration,
    cpu_at_start: Duration,
}

impl StarvationMeter {
    /// Records that the thread had work for `busy`. Returns true if that completes a window in which it was starved.
    pub fn record(&mut self, busy: Duration) -> bool {
        self.busy += busy;
        if self.busy < WINDOW {
            return false;
        }
        let cpu = thread_cpu_time();
        let used = cpu - std::mem::replace(&mut self.cpu_at_start, cpu);
        used * STARVED_DIVISOR < std::mem::take(&mut self.busy)
    }
}

fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is a valid timespec, borrowed exclusively.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_starved_if_it_used_little_of_its_busy_time() {
        let mut meter = StarvationMeter::default();
        while thread_cpu_time() < WINDOW / 4 {}
        assert!(!meter.record(WINDOW));
        assert!(!meter.record(WINDOW / 2));
        assert!(meter.record(WINDOW));
    }
}
