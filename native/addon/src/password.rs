//! Conversions for `etcd_core::password`.

use napi::bindgen_prelude::{Error, Result, Uint8Array};
use napi_derive::napi;

/// Takes 50 to 100 ms at the usual cost of 10, on the calling thread.
#[napi]
pub fn hash_password(password: Uint8Array, cost: u32) -> Result<String> {
    etcd_core::password::hash(&password, cost).map_err(Error::from_reason)
}

/// Takes as long as the hash took to make.
#[napi]
pub fn verify_password(password: Uint8Array, hash: Uint8Array) -> bool {
    etcd_core::password::matches_hash(&password, &hash)
}
