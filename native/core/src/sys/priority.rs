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

/// Time slice of a batch thread. It is longer than the kernel's default, which is at most 3 ms.
const BATCH_SLICE: Duration = Duration::from_millis(10);

/// Lets other threads run ahead of the given one (0 is the caller), without reducing its share of the CPU. With `SCHED_BATCH`, it preempts
/// no thread when it wakes. Since Linux 6.12, its long time slice also lets waking threads preempt it.
///
/// The niceness is kept, as is any policy that the operator has set. If the kernel refuses, nothing changes.
pub fn schedule_as_batch(thread_id: i32) {
    let size = size_of::<libc::sched_attr>();
    // SAFETY: `sched_attr` consists of integers.
    let mut attr: libc::sched_attr = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes at most `size` bytes of `attr`.
    let read = unsafe { libc::syscall(libc::SYS_sched_getattr, thread_id, &raw mut attr, size, 0) };
    if read == 0 && attr.sched_policy == libc::SCHED_OTHER as u32 {
        attr.sched_policy = libc::SCHED_BATCH as u32;
        attr.sched_runtime = BATCH_SLICE.as_nanos() as u64;
        // SAFETY: the call only reads `attr`, whose size the previous one has stored in it.
        unsafe { libc::syscall(libc::SYS_sched_setattr, thread_id, &raw const attr, 0) };
    }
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

/// Returns the CPU time that the calling thread has used.
pub fn thread_cpu_time() -> Duration {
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
    fn batch_scheduling_keeps_the_niceness_and_any_other_policy() {
        for (initial, expected) in [
            (libc::SCHED_OTHER, libc::SCHED_BATCH),
            (libc::SCHED_IDLE, libc::SCHED_IDLE),
        ] {
            let check = move || {
                lower_priority(1);
                let before = niceness();
                let parameters = libc::sched_param { sched_priority: 0 };
                // SAFETY: `parameters` outlives the call.
                unsafe { libc::sched_setscheduler(0, initial, &raw const parameters) };
                schedule_as_batch(0);
                // SAFETY: the argument is an integer.
                assert_eq!(unsafe { libc::sched_getscheduler(0) }, expected);
                assert_eq!(niceness(), before);
            };
            std::thread::spawn(check).join().unwrap();
        }
    }

    #[test]
    fn a_thread_is_starved_if_it_used_little_of_its_busy_time() {
        let mut meter = StarvationMeter::default();
        while thread_cpu_time() < WINDOW / 4 {}
        assert!(!meter.record(WINDOW));
        assert!(!meter.record(WINDOW / 2));
        assert!(meter.record(WINDOW));
    }
}
