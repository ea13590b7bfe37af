//! Conversions for `etcd_core::sys::fd_socket`.

use napi::bindgen_prelude::{Error, Result};
use napi_derive::napi;
use std::path::Path;

/// See `etcd_core::sys::fd_socket::hold`.
#[napi]
pub fn pin_socket_to_fd(path: String, descriptor: i32) -> Result<()> {
    etcd_core::sys::fd_socket::hold(Path::new(&path), descriptor)
        .map_err(|error| Error::from_reason(format!("hold {path}: {error}")))
}
