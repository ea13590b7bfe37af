//! N-API bindings for locking the database in memory (`etcd_core::sys::memory_lock`).

use etcd_core::sys::memory_lock;
use napi::bindgen_prelude::{AsyncTask, Error, Result};
use napi::{Env, Task};
use napi_derive::napi;
use std::sync::{Arc, Mutex, PoisonError};

/// Keeps the pages of a memory-mapped file resident with mlock(2).
#[napi]
pub struct MemoryLock {
    lock: Arc<Mutex<memory_lock::MemoryLock>>,
}

#[napi]
impl MemoryLock {
    #[napi(factory)]
    pub fn of(path: String) -> MemoryLock {
        let lock = memory_lock::MemoryLock::new(path.into());
        MemoryLock {
            lock: Arc::new(Mutex::new(lock)),
        }
    }

    #[napi(ts_return_type = "Promise<number>")]
    pub fn extend(&self) -> AsyncTask<Extend> {
        AsyncTask::new(Extend(self.lock.clone()))
    }
}

/// Locks the pages that are not locked yet. It runs on libuv's thread pool because it reads non-resident pages from
/// disk.
pub struct Extend(Arc<Mutex<memory_lock::MemoryLock>>);

impl Task for Extend {
    type Output = usize;
    type JsValue = f64;

    fn compute(&mut self) -> Result<usize> {
        let mut lock = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lock.extend()
            .map_err(|error| Error::from_reason(error.to_string()))
    }

    fn resolve(&mut self, _: Env, bytes: usize) -> Result<f64> {
        Ok(bytes as f64)
    }
}
