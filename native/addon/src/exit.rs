//! N-API binding for exiting the process immediately (`etcd_core::sys::exit`).

use napi_derive::napi;

/// Exits the process with `code`, without running any cleanup.
#[napi]
pub fn exit_now(code: i32) {
    etcd_core::sys::exit::exit_now(code)
}

/// Makes the signal with this number exit the process with status 2, without running any cleanup.
#[napi]
pub fn exit_on_signal(signal: i32) {
    etcd_core::sys::exit::exit_on_signal(signal)
}
