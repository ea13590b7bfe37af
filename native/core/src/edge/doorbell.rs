//! Wakes an edge thread, with a system call only if it is asleep.

use crate::sync::AtomicU8;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

/// The thread is running.
const AWAKE: u8 = 0;
/// The thread is asleep or about to sleep. A thread that adds work must wake it.
const ASLEEP: u8 = 1;
/// Work was added since the thread last woke up, so it must check again before it sleeps.
const NOTIFIED: u8 = 2;

/// The doorbells of all edge threads, by thread number.
pub type Doorbells = Arc<[Doorbell]>;

/// The sleep state of one thread. It has its own cache line, because the thread writes it in every iteration.
#[repr(align(64))]
pub struct Doorbell {
    state: AtomicU8,
    wake: Box<dyn Fn() + Send + Sync>,
}

impl Doorbell {
    /// `wake` must end the thread's current or next sleep.
    pub fn new(wake: impl Fn() + Send + Sync + 'static) -> Doorbell {
        Doorbell {
            state: AtomicU8::new(AWAKE),
            wake: Box::new(wake),
        }
    }

    /// Ensures that the thread sees all work added before this call, in its current loop iteration or the next one.
    pub fn ring(&self) {
        if self.state.swap(NOTIFIED, SeqCst) == ASLEEP {
            (self.wake)();
        }
    }

    /// Whether the thread is asleep and nothing has woken it yet.
    pub fn is_asleep(&self) -> bool {
        self.state.load(SeqCst) == ASLEEP
    }

    /// Called by the thread before it sleeps. Returns false if work may have been added since `mark_awake`.
    pub fn may_sleep(&self) -> bool {
        (self.state.compare_exchange(AWAKE, ASLEEP, SeqCst, SeqCst)).is_ok()
    }

    /// Called by the thread after it wakes up and before it checks for work.
    pub fn mark_awake(&self) {
        // Unlike a store, a swap makes the work of every earlier `ring` visible.
        self.state.swap(AWAKE, SeqCst);
    }
}
