//! N-API bindings for sending Unix datagrams to systemd (`etcd_core::sys::datagram`).

use napi::bindgen_prelude::{Error, Result};
use napi_derive::napi;
use std::time::Duration;

/// Sends one datagram to a Unix socket. Returns false if the receiver's queue stayed full for `wait_ms`.
#[napi]
pub fn send_datagram(socket: String, datagram: &[u8], wait_ms: u32) -> Result<bool> {
    let wait = Duration::from_millis(u64::from(wait_ms));
    etcd_core::sys::datagram::send(&socket, datagram, wait)
        .map_err(|error| Error::from_reason(error.to_string()))
}
