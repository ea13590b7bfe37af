//! Conversions for `etcd_core::sys::crash_handler`.

use napi::bindgen_prelude::{Error, Result};
use napi_derive::napi;

/// Lets faults in the database end the process by name.
#[napi]
pub fn install_crash_handler() -> Result<()> {
    etcd_core::sys::crash_handler::install().map_err(|error| Error::from_reason(error.to_string()))
}
