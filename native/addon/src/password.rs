//! N-API bindings for bcrypt password hashing (`etcd_core::password`).

use etcd_core::password;
use napi::bindgen_prelude::{AsyncTask, Env, Error, Result, Task, Uint8Array};
use napi_derive::napi;

/// Hashes a password with bcrypt. Blocks the calling thread for 50 to 100 ms at the default cost of 10.
#[napi]
pub fn hash_password_sync(password: Uint8Array, cost: u32) -> Result<String> {
    password::hash(&password, cost).map_err(Error::from_reason)
}

/// Hashes a password on libuv's thread pool.
#[napi]
pub fn hash_password(password: Uint8Array, cost: u32) -> AsyncTask<HashTask> {
    AsyncTask::new(HashTask {
        password: password.to_vec(),
        cost,
    })
}

/// Checks a password against a hash on libuv's thread pool. Takes as long as computing the hash did.
#[napi]
pub fn verify_password(password: Uint8Array, hash: Uint8Array) -> AsyncTask<VerifyTask> {
    AsyncTask::new(VerifyTask {
        password: password.to_vec(),
        hash: hash.to_vec(),
    })
}

pub struct HashTask {
    password: Vec<u8>,
    cost: u32,
}

impl Task for HashTask {
    type Output = String;
    type JsValue = String;

    fn compute(&mut self) -> Result<String> {
        password::hash(&self.password, self.cost).map_err(Error::from_reason)
    }

    fn resolve(&mut self, _: Env, hash: String) -> Result<String> {
        Ok(hash)
    }
}

pub struct VerifyTask {
    password: Vec<u8>,
    hash: Vec<u8>,
}

impl Task for VerifyTask {
    type Output = bool;
    type JsValue = bool;

    fn compute(&mut self) -> Result<bool> {
        Ok(password::matches_hash(&self.password, &self.hash))
    }

    fn resolve(&mut self, _: Env, matches: bool) -> Result<bool> {
        Ok(matches)
    }
}
