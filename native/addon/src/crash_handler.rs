//! N-API bindings for the crash handler (`etcd_core::sys::crash_handler`).

use napi::bindgen_prelude::{Error, Result};
use napi_derive::napi;

/// Installs signal handlers that log a fatal error and exit when an access to the memory-mapped database crashes.
#[napi]
pub fn install_crash_handler() -> Result<()> {
    etcd_core::sys::crash_handler::install().map_err(|error| Error::from_reason(error.to_string()))
}
