//! N-API binding for Unix sockets that are addressed by file descriptor (`etcd_core::sys::fd_socket`).

use napi::bindgen_prelude::{Error, Result};
use napi_derive::napi;
use std::path::Path;

/// Makes the Unix socket at `path` reachable as `/proc/self/fd/<descriptor>`, and removes its file.
#[napi]
pub fn pin_socket_to_fd(path: String, descriptor: i32) -> Result<()> {
    etcd_core::sys::fd_socket::hold(Path::new(&path), descriptor)
        .map_err(|error| Error::from_reason(format!("hold {path}: {error}")))
}
