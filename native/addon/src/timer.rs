//! A one-shot libuv timer. `src/platform/native/timer.ts` explains why Node's timers are not used.

use crate::loop_handle::{HandleKind, LoopHandle};
use napi::Env;
use napi::bindgen_prelude::{Function, Result, Unknown};
use napi_derive::napi;
use std::ffi::{c_int, c_void};
use std::sync::Arc;

unsafe extern "C" {
    fn uv_timer_init(event_loop: *mut c_void, handle: *mut c_void) -> c_int;
    fn uv_timer_start(
        handle: *mut c_void,
        callback: extern "C" fn(*mut c_void),
        timeout_ms: u64,
        repeat_ms: u64,
    ) -> c_int;
    fn uv_timer_stop(handle: *mut c_void) -> c_int;
}

#[napi]
pub struct LoopTimer {
    handle: Arc<LoopHandle>,
}

#[napi]
impl LoopTimer {
    #[napi(constructor)]
    pub fn new(env: Env, callback: Function<'_, (), Unknown<'static>>) -> Result<LoopTimer> {
        // SAFETY: the memory is large enough for the handle, and outlives it.
        let init = |event_loop, handle| unsafe { uv_timer_init(event_loop, handle) };
        let handle = LoopHandle::open(&env, callback, HandleKind::Timer, (), init)?;
        handle.unref();
        Ok(LoopTimer { handle })
    }

    #[napi]
    pub fn start(&self, delay_ms: u32) {
        if !self.handle.is_closing() {
            // SAFETY: the handle is an open timer, and this is its thread.
            unsafe { uv_timer_start(self.handle.raw(), on_timer, delay_ms.into(), 0) };
        }
    }

    #[napi]
    pub fn stop(&self) {
        if !self.handle.is_closing() {
            // SAFETY: the handle is an open timer, and this is its thread.
            unsafe { uv_timer_stop(self.handle.raw()) };
        }
    }

    #[napi]
    pub fn close(&self) {
        self.handle.close();
    }
}

extern "C" fn on_timer(handle: *mut c_void) {
    // SAFETY: only `LoopTimer` registers this callback.
    unsafe { LoopHandle::<()>::of(handle) }.call();
}
