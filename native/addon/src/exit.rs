//! Conversions for `etcd_core::sys::exit`.

use napi_derive::napi;

/// Ends the process with `code`, without any cleanup.
#[napi]
pub fn exit_now(code: i32) {
    etcd_core::sys::exit::exit_now(code)
}
