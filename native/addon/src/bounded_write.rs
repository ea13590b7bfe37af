//! N-API bindings for writes that block for a limited time (`etcd_core::sys::bounded_write`).

use napi_derive::napi;

/// Writes as much of `bytes` as the file descriptor accepts, waiting up to `wait_ms` for each chunk. Returns the number
/// of bytes written.
#[napi]
pub fn write_bounded(file: i32, bytes: &[u8], wait_ms: i32) -> u32 {
    etcd_core::sys::bounded_write::write_bounded(file, bytes, wait_ms) as u32
}
