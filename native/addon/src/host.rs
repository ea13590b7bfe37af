//! Bindings for `etcd_core::sys::host`.

use etcd_core::sys::host;
use napi_derive::napi;

/// See `host::forbidden_calls`.
#[napi]
pub fn forbidden_calls() -> Vec<&'static str> {
    host::forbidden_calls()
}

/// See `host::allows_unix_sockets`.
#[napi]
pub fn allows_unix_sockets() -> bool {
    host::allows_unix_sockets()
}

/// See `host::allows_threads`.
#[napi]
pub fn allows_threads(count: u32) -> bool {
    host::allows_threads(count)
}
