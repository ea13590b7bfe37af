//! Bindings for `etcd_core::sys::cores`.

use etcd_core::sys::cores;
use napi_derive::napi;

/// See `cores::usable`.
#[napi]
pub fn usable_cores() -> u32 {
    cores::usable() as u32
}

/// See `cores::size_pools`. The limit may be `Infinity`.
#[napi]
pub fn size_pools(memory_limit_bytes: f64) {
    cores::size_pools(memory_limit_bytes as u64);
}

/// See `etcd_core::shared_lock_time`.
#[napi]
pub fn shared_lock_seconds() -> f64 {
    etcd_core::shared_lock_time().as_secs_f64()
}
