//! N-API bindings for the data directory lock (`etcd_core::sys::dir_lock`).

use napi::bindgen_prelude::{Error, Result};
use napi_derive::napi;
use std::path::Path;

/// A file lock that is held until `release` is called or the process exits.
#[napi]
pub struct DirLock {
    held: Option<etcd_core::sys::dir_lock::DirLock>,
}

#[napi]
impl DirLock {
    /// Tries to lock the file at `path`. If another process holds the lock, `held` is false on the result.
    #[napi(factory)]
    pub fn acquire(path: String) -> Result<DirLock> {
        match etcd_core::sys::dir_lock::try_lock(Path::new(&path)) {
            Ok(held) => Ok(DirLock { held }),
            Err(error) => Err(Error::from_reason(format!("lock {path}: {error}"))),
        }
    }

    /// Whether this object holds the lock.
    #[napi(getter)]
    pub fn held(&self) -> bool {
        self.held.is_some()
    }

    #[napi]
    pub fn release(&mut self) {
        self.held = None;
    }
}
