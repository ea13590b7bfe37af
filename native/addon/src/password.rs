//! N-API bindings for bcrypt password hashing (`etcd_core::password`).

use napi::bindgen_prelude::{Error, Result, Uint8Array};
use napi_derive::napi;

/// Hashes a password with bcrypt. Blocks the calling thread for 50 to 100 ms at the default cost of 10.
#[napi]
pub fn hash_password(password: Uint8Array, cost: u32) -> Result<String> {
    etcd_core::password::hash(&password, cost).map_err(Error::from_reason)
}

/// Returns whether the password matches the hash. Takes as long as computing the hash did.
#[napi]
pub fn verify_password(password: Uint8Array, hash: Uint8Array) -> bool {
    etcd_core::password::matches_hash(&password, &hash)
}
