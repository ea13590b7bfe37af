//! N-API binding for exiting the process immediately (`etcd_core::sys::exit`).

use napi_derive::napi;

/// Exits the process with `code`, without running any cleanup.
#[napi]
pub fn exit_now(code: i32) {
    etcd_core::sys::exit::exit_now(code)
}
