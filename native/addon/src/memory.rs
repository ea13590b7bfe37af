//! N-API bindings for returning unused memory to the operating system (`etcd_core::sys::memory` and
//! `etcd_core::sys::v8_heaps`).

use etcd_core::sys::v8_heaps;
use napi::bindgen_prelude::{AsyncTask, Object};
use napi::{Env, Result, Task};
use napi_derive::napi;

/// Runs on each thread that loads the addon. Registers the thread's V8 heap with `collect_garbage` until the thread
/// exits.
#[napi(module_exports)]
pub fn register_heap(_exports: Object<'_>, env: Env) -> Result<()> {
    if let Some(heap) = v8_heaps::register() {
        env.add_env_cleanup_hook(heap, v8_heaps::unregister)?;
    }
    Ok(())
}

/// Requests an incremental garbage collection on every registered V8 heap.
#[napi]
pub fn collect_garbage() {
    v8_heaps::collect();
}

/// Tells V8 whether the calling thread is loading its program.
#[napi]
pub fn set_v8_loading(is_loading: bool) {
    v8_heaps::set_loading(is_loading);
}

/// The task behind `release_memory`. It runs on libuv's thread pool because it takes a few milliseconds.
pub struct ReleaseMemory {
    includes_program: bool,
}

impl Task for ReleaseMemory {
    type Output = ();
    type JsValue = ();

    fn compute(&mut self) -> Result<()> {
        if self.includes_program {
            etcd_core::sys::memory::release_program();
        }
        etcd_core::sys::memory::release_heap();
        Ok(())
    }

    fn resolve(&mut self, _env: Env, _output: ()) -> Result<()> {
        Ok(())
    }
}

/// Returns unused memory to the operating system: memory that `malloc` holds free and, optionally, resident pages of
/// the executable.
#[napi]
pub fn release_memory(includes_program: bool) -> AsyncTask<ReleaseMemory> {
    AsyncTask::new(ReleaseMemory { includes_program })
}
