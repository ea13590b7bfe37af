//! N-API binding that opens listening sockets for Node's servers (`etcd_core::edge::Listener`).

use crate::edge::listen_error;
use etcd_core::edge::{Address, Listener};
use napi::bindgen_prelude::Result;
use napi_derive::napi;
use std::os::fd::{AsFd, IntoRawFd};

/// Returns the descriptor of a new listening socket, which the caller owns.
#[napi]
pub fn listen_tcp(host: String, port: u16, shared: bool) -> Result<i32> {
    let listener = Listener::open(&Address::Tcp { host, port }, shared).map_err(listen_error)?;
    Ok(listener.as_fd().try_clone_to_owned()?.into_raw_fd())
}

/// Listens on an address until a listener for it is opened. Does nothing if that fails.
#[napi]
pub fn reserve_tcp(host: String, port: u16) {
    Listener::reserve(host, port);
}
