//! N-API binding that opens listening sockets for Node's servers (`etcd_core::edge::Listener`).

use crate::edge::listen_error;
use etcd_core::edge::{Address, Listener};
use napi::bindgen_prelude::Result;
use napi_derive::napi;
use std::net::TcpListener;
use std::os::fd::{AsFd, FromRawFd, IntoRawFd};

/// Returns the descriptor of a new listening socket, which the caller owns.
#[napi]
pub fn listen_tcp(host: String, port: u16, shared: bool) -> Result<i32> {
    let listener = Listener::open(&Address::Tcp { host, port }, shared).map_err(listen_error)?;
    Ok(listener.as_fd().try_clone_to_owned()?.into_raw_fd())
}

/// Listens on an address until a listener for it is opened. Does nothing if that fails.
#[napi]
pub fn reserve_tcp(host: String, port: u16, fd: Option<i32>) {
    // SAFETY: the caller passes the ownership of an open descriptor.
    let opened = fd.map(|fd| unsafe { TcpListener::from_raw_fd(fd) });
    Listener::reserve(host, port, opened);
}
