//! Conversions for `etcd_core::sys::datagram`.

use napi::bindgen_prelude::{Error, Result};
use napi_derive::napi;
use std::time::Duration;

/// See `etcd_core::sys::datagram::send`.
#[napi]
pub fn send_datagram(socket: String, datagram: &[u8], wait_ms: u32) -> Result<bool> {
    let wait = Duration::from_millis(u64::from(wait_ms));
    etcd_core::sys::datagram::send(&socket, datagram, wait)
        .map_err(|error| Error::from_reason(error.to_string()))
}
