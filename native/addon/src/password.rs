//! N-API bindings for bcrypt password hashing (`etcd_core::password`).

use etcd_core::password;
use etcd_core::sys::priority;
use napi::bindgen_prelude::{AsyncTask, Env, Error, Object, Result, Task, ToNapiValue, Uint8Array};
use napi_derive::napi;
use std::sync::mpsc;

/// A background hash gets half the CPU time of a competing thread. With less, it would end later on a saturated machine
/// than if it had waited for the hash before it.
const BACKGROUND_NICENESS: i32 = 3;

/// See `password::threads_max`.
#[napi]
pub fn password_threads_max() -> u32 {
    password::threads_max() as u32
}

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

/// Like `hash_password`, on a new thread of low priority.
#[napi]
pub fn hash_password_in_background(
    env: &Env,
    password: Uint8Array,
    cost: u32,
) -> Result<Object<'_>> {
    let password = password.to_vec();
    run_in_background(env, HashTask { password, cost })
}

/// Like `verify_password`, on a new thread of low priority.
#[napi]
pub fn verify_password_in_background(
    env: &Env,
    password: Uint8Array,
    hash: Uint8Array,
) -> Result<Object<'_>> {
    let (password, hash) = (password.to_vec(), hash.to_vec());
    run_in_background(env, VerifyTask { password, hash })
}

/// Returns a promise for the task's result, or an error if no thread can be created. libuv's pool would not do: it has
/// four threads, which file I/O needs, and a thread cannot regain its priority.
fn run_in_background<T>(env: &Env, mut task: T) -> Result<Object<'_>>
where
    T: Task + 'static,
    T::Output: ToNapiValue,
{
    // The thread is created first, because a promise that is never settled would keep the event loop alive.
    let (sender, receiver) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
    std::thread::Builder::new()
        .name("password".into())
        .spawn(move || receiver.recv().map(|work| work()))?;
    let (deferred, promise) = env.create_deferred()?;
    let work = move || {
        priority::lower_priority(BACKGROUND_NICENESS);
        priority::schedule_as_batch(0);
        let result = task.compute();
        deferred.resolve(move |_| result);
    };
    sender.send(Box::new(work)).expect("the thread waits");
    Ok(promise)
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
