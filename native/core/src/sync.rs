//! Locking without poisoning. A panic aborts the process, so a poisoned lock is never seen.
//!
//! `native/model` replaces the locks and atomics that are exported here, to run their users in a model checker.

use crate::sys::priority::thread_cpu_time;
use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, MutexGuard, PoisonError};
use std::time::Duration;

pub use std::sync::Mutex;
pub use std::sync::atomic::{AtomicU8, AtomicUsize};

/// A thread times one in this many of its `SharedLock` sections. It is prime, so that a loop's sections all get a turn.
const SAMPLE_PERIOD: u64 = 251;

static LOCKED_NS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static SECTIONS: Cell<u64> = const { Cell::new(0) };
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn wait<'a, T>(condvar: &Condvar, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
    condvar.wait(guard).unwrap_or_else(PoisonError::into_inner)
}

/// Returns the estimated CPU time that threads have spent holding a `SharedLock`.
pub fn shared_lock_time() -> Duration {
    Duration::from_nanos(LOCKED_NS.load(Ordering::Relaxed))
}

/// A mutex that several threads take for requests. More cores cannot shorten the time for which it is held, so that
/// time is measured.
#[derive(Default)]
#[repr(align(64))]
pub struct SharedLock<T>(Mutex<T>);

pub struct SharedGuard<'a, T> {
    guard: MutexGuard<'a, T>,
    timed_from: Option<Duration>,
}

impl<T> SharedLock<T> {
    pub const fn new(value: T) -> SharedLock<T> {
        SharedLock(Mutex::new(value))
    }

    pub fn lock(&self) -> SharedGuard<'_, T> {
        SECTIONS.set(SECTIONS.get() + 1);
        let is_timed = SECTIONS.get().is_multiple_of(SAMPLE_PERIOD);
        if is_timed {
            // A first reading of the clock misses the CPU caches, and lets the kernel end an expired time slice. Neither
            // should happen while the lock is held.
            thread_cpu_time();
        }
        SharedGuard {
            guard: lock(&self.0),
            timed_from: is_timed.then(thread_cpu_time),
        }
    }
}

impl<T> Drop for SharedGuard<'_, T> {
    fn drop(&mut self) {
        if let Some(start) = self.timed_from {
            let end = thread_cpu_time();
            // Reading the clock takes longer than most sections do.
            let held = (end - start).saturating_sub(thread_cpu_time() - end);
            LOCKED_NS.fetch_add(SAMPLE_PERIOD * held.as_nanos() as u64, Ordering::Relaxed);
        }
    }
}

impl<T> Deref for SharedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for SharedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimates_the_time_for_which_locks_are_held() {
        let (shared, before) = (SharedLock::new(()), shared_lock_time());
        let (section, count) = (Duration::from_micros(20), 8 * SAMPLE_PERIOD as u32);
        for _ in 0..count {
            let (_guard, start) = (shared.lock(), thread_cpu_time());
            while thread_cpu_time() < start + section {}
        }
        assert!(shared_lock_time() - before > section * count / 2);
    }
}
