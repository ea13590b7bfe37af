//! Wakes a JavaScript thread from any other thread.
//!
//! This uses a dedicated `uv_async_t` on the N-API environment's event loop. An N-API threadsafe function would also
//! work, but it signals while holding its queue's mutex. The woken thread runs immediately, finds the mutex locked and
//! sleeps again, which costs a second wake-up on each thread hop of a put.
//!
//! The handle starts closing when its `Wake` is dropped, on any thread, or when the environment is torn down.

use crate::loop_handle::{HandleKind, LoopHandle};
use napi::Env;
use napi::bindgen_prelude::{Function, Result, Unknown};
use std::ffi::{c_int, c_void};
use std::sync::{Arc, Mutex, PoisonError};

/// The wake-up function that `wake_function` creates for `etcd-core`.
pub type Wake = Box<dyn Fn() + Send>;

/// A handle whose state tells whether `etcd-core` has dropped its `Wake`.
type Waker = LoopHandle<Mutex<bool>>;

unsafe extern "C" {
    fn uv_async_init(
        event_loop: *mut c_void,
        handle: *mut c_void,
        callback: extern "C" fn(*mut c_void),
    ) -> c_int;
    fn uv_async_send(handle: *mut c_void) -> c_int;
}

/// The sending side of a waker, which `etcd-core` owns through the `Wake`.
struct Sender(Arc<Waker>);

// SAFETY: the handle is only used to call `uv_async_send`, which is thread-safe, and to set a mutex-protected flag. If
// this is the last reference, the handle has closed and only its memory is left to free.
unsafe impl Send for Sender {}

impl Sender {
    fn send(&self) {
        // SAFETY: the handle is not closed until this sender has been dropped.
        unsafe { uv_async_send(self.0.raw()) };
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        // Holding the lock prevents the JavaScript thread from seeing the flag, and closing the handle, before the last
        // wake-up has been sent.
        let mut dropped = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        *dropped = true;
        self.send();
    }
}

extern "C" fn on_async(handle: *mut c_void) {
    // SAFETY: only `wake_function` registers this callback.
    let waker = unsafe { Waker::of(handle) };
    if waker.is_closing() {
        return;
    }
    let dropped = *waker.state.lock().unwrap_or_else(PoisonError::into_inner);
    if dropped {
        waker.close();
    } else {
        waker.call();
    }
}

/// Returns a function that any thread can call to run `callback` on the current JavaScript thread. The function keeps
/// the environment's event loop alive until it is dropped.
///
/// `on_teardown` is called when the environment is torn down, and must drop the returned function.
pub fn wake_function(
    env: &Env,
    callback: Function<'_, (), Unknown<'static>>,
    on_teardown: impl FnOnce() + 'static,
) -> Result<Wake> {
    // SAFETY: the memory is large enough for the handle, and outlives it.
    let init = |event_loop, handle| unsafe { uv_async_init(event_loop, handle, on_async) };
    let waker = Waker::open(env, callback, HandleKind::Async, Mutex::new(false), init)?;
    waker.on_teardown(on_teardown);
    let sender = Sender(waker);
    Ok(Box::new(move || sender.send()))
}
