//! Conversions for `etcd_core::sys::bounded_write`.

use napi_derive::napi;

/// Writes what an open file takes within `wait_ms`; returns how many bytes that were.
#[napi]
pub fn write_bounded(file: i32, bytes: &[u8], wait_ms: i32) -> u32 {
    etcd_core::sys::bounded_write::write_bounded(file, bytes, wait_ms) as u32
}
