//! The structures that the edge threads share, compiled against the locks and atomics of the model checker loom.

#[path = "../../core/src/edge"]
pub mod edge {
    pub mod call_queue;
    pub mod doorbell;
    pub mod large_requests;
    pub mod usage;
}

#[path = "../../core/src/queue"]
pub mod queue {
    pub mod byte_queue;
}

mod sync {
    pub use loom::sync::Mutex;
    pub use loom::sync::atomic::{AtomicU8, AtomicUsize};

    pub fn lock<T>(mutex: &Mutex<T>) -> loom::sync::MutexGuard<'_, T> {
        mutex.lock().expect("not poisoned")
    }

    #[derive(Default)]
    pub struct SharedLock<T>(Mutex<T>);

    impl<T> SharedLock<T> {
        pub fn new(value: T) -> SharedLock<T> {
            SharedLock(Mutex::new(value))
        }

        pub fn lock(&self) -> loom::sync::MutexGuard<'_, T> {
            lock(&self.0)
        }
    }
}
