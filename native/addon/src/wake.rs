//! Wakes a JavaScript thread from any other thread.
//!
//! This uses a dedicated `uv_async_t` on the N-API environment's event loop. An N-API threadsafe function would also
//! work, but it signals while holding its queue's mutex. The woken thread runs immediately, finds the mutex locked and
//! sleeps again, which costs a second wake-up on each of the four thread hops of a put.
//!
//! Lifetime of a `Waker`: `wake_function` creates it and the event loop owns it. It starts closing when its `Wake` is
//! dropped, on any thread, or when the environment is torn down. libuv's close callback frees it.

use napi::bindgen_prelude::{Error, Function, JsValue, Result, Unknown};
use napi::{Env, sys};
use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::{Mutex, PoisonError};

/// The wake-up function that `wake_function` creates for `etcd-core`.
pub type Wake = Box<dyn Fn() + Send>;

/// The value of `UV_ASYNC` in libuv's `uv_handle_type`.
const UV_ASYNC: c_int = 1;

unsafe extern "C" {
    fn uv_handle_size(kind: c_int) -> usize;
    fn uv_async_init(
        event_loop: *mut c_void,
        handle: *mut c_void,
        callback: extern "C" fn(*mut c_void),
    ) -> c_int;
    fn uv_async_send(handle: *mut c_void) -> c_int;
    fn uv_close(handle: *mut c_void, callback: extern "C" fn(*mut c_void));
    fn uv_handle_set_data(handle: *mut c_void, data: *mut c_void);
    fn uv_handle_get_data(handle: *const c_void) -> *mut c_void;
}

/// The state attached to one `uv_async_t`. Only the JavaScript thread accesses it, except for `dropped`.
struct Waker {
    /// Storage for the `uv_async_t`, whose size is queried from libuv at run time.
    handle: Box<[u64]>,
    env: sys::napi_env,
    callback: sys::napi_ref,
    context: sys::napi_async_context,
    hook: Cell<sys::napi_async_cleanup_hook_handle>,
    /// Called on environment teardown to make `etcd-core` drop its `Wake`.
    on_teardown: RefCell<Option<Box<dyn FnOnce()>>>,
    closing: Cell<bool>,
    /// Whether `etcd-core` has dropped its `Wake`.
    dropped: Mutex<bool>,
}

impl Waker {
    fn handle(&self) -> *mut c_void {
        self.handle.as_ptr().cast_mut().cast()
    }

    /// Starts closing the waker. Later calls do nothing. Must run on the JavaScript thread.
    fn close(&self) {
        if self.closing.replace(true) {
            return;
        }
        // SAFETY: `env` lives until this waker is freed, and `wake_function` created the reference.
        unsafe { sys::napi_delete_reference(self.env, self.callback) };
        // SAFETY: as above, for the async context.
        unsafe { sys::napi_async_destroy(self.env, self.context) };
        // SAFETY: the handle is open, because this runs only once, and its memory lives until the close callback.
        unsafe { uv_close(self.handle(), on_closed) };
    }

    /// Calls the JavaScript callback, and then runs pending microtasks and `nextTick` callbacks.
    fn call(&self) {
        let env = self.env;
        let mut scope = ptr::null_mut();
        // SAFETY: `env` is alive, and this is its thread.
        unsafe { sys::napi_open_handle_scope(env, &mut scope) };
        let mut function = ptr::null_mut();
        // SAFETY: the reference lives until `close`, which has not been called.
        unsafe { sys::napi_get_reference_value(env, self.callback, &mut function) };
        let mut global = ptr::null_mut();
        // SAFETY: `env` is alive.
        unsafe { sys::napi_get_global(env, &mut global) };
        let mut result = ptr::null_mut();
        // SAFETY: all values belong to the open handle scope.
        let status = unsafe {
            sys::napi_make_callback(
                env,
                self.context,
                global,
                function,
                0,
                ptr::null(),
                &mut result,
            )
        };
        if status == sys::Status::napi_pending_exception {
            let mut error = ptr::null_mut();
            // SAFETY: an exception is pending.
            unsafe { sys::napi_get_and_clear_last_exception(env, &mut error) };
            // SAFETY: `error` belongs to the open handle scope.
            unsafe { sys::napi_fatal_exception(env, error) };
        }
        // SAFETY: the scope was opened above.
        unsafe { sys::napi_close_handle_scope(env, scope) };
    }
}

/// The sending side of a waker, which `etcd-core` owns through the `Wake`.
struct Sender(*const Waker);

// SAFETY: the pointer is only used to call `uv_async_send`, which is thread-safe, and to set a mutex-protected flag.
unsafe impl Send for Sender {}

impl Sender {
    fn send(&self) {
        // SAFETY: the waker is freed only after this sender has been dropped.
        let waker = unsafe { &*self.0 };
        // SAFETY: likewise, the handle is not closed until this sender has been dropped.
        unsafe { uv_async_send(waker.handle()) };
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        // SAFETY: the waker is not closed until it has seen the flag that is set here.
        let waker = unsafe { &*self.0 };
        // Holding the lock prevents the JavaScript thread from seeing the flag, and closing the handle, before the last
        // wake-up has been sent.
        let mut dropped = waker.dropped.lock().unwrap_or_else(PoisonError::into_inner);
        *dropped = true;
        self.send();
    }
}

extern "C" fn on_async(handle: *mut c_void) {
    // SAFETY: the handle's data was set to its waker before any thread could signal the handle.
    let data = unsafe { uv_handle_get_data(handle) };
    // SAFETY: as above; the waker lives until the handle is closed.
    let waker = unsafe { &*data.cast::<Waker>() };
    if waker.closing.get() {
        return;
    }
    let dropped = *waker.dropped.lock().unwrap_or_else(PoisonError::into_inner);
    if dropped {
        waker.close();
    } else {
        waker.call();
    }
}

extern "C" fn on_closed(handle: *mut c_void) {
    // SAFETY: as in `on_async`.
    let data = unsafe { uv_handle_get_data(handle) };
    // SAFETY: the pointer came from `Box::into_raw`, and this is its last use.
    let waker = unsafe { Box::from_raw(data.cast::<Waker>()) };
    // SAFETY: `wake_function` added the hook. During environment teardown, removing it lets the teardown continue.
    unsafe { sys::napi_remove_async_cleanup_hook(waker.hook.get()) };
}

/// Cleanup hook for environment teardown. Makes `etcd-core` drop its `Wake`, and then closes the handle.
unsafe extern "C" fn on_env_cleanup(_hook: sys::napi_async_cleanup_hook_handle, data: *mut c_void) {
    // SAFETY: the hook is removed before the waker is freed.
    let waker = unsafe { &*data.cast::<Waker>() };
    let on_teardown = waker.on_teardown.borrow_mut().take();
    if let Some(on_teardown) = on_teardown {
        on_teardown();
    }
    waker.close();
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
    let raw = env.raw();
    let mut event_loop = ptr::null_mut();
    // SAFETY: `env` is alive and this is its thread, here and below.
    check(unsafe { sys::napi_get_uv_event_loop(raw, &mut event_loop) })?;
    let mut reference = ptr::null_mut();
    // SAFETY: `callback` is a value of the current scope.
    check(unsafe { sys::napi_create_reference(raw, callback.raw(), 1, &mut reference) })?;
    let mut name = ptr::null_mut();
    let text = c"etcd-ts wake";
    // SAFETY: the length passed is the length of the string.
    check(unsafe {
        sys::napi_create_string_utf8(raw, text.as_ptr(), text.count_bytes() as isize, &mut name)
    })?;
    let mut context = ptr::null_mut();
    // SAFETY: `name` belongs to the current scope.
    check(unsafe { sys::napi_async_init(raw, ptr::null_mut(), name, &mut context) })?;
    // SAFETY: the function only returns a constant.
    let size = unsafe { uv_handle_size(UV_ASYNC) };
    let waker = Box::into_raw(Box::new(Waker {
        handle: vec![0u64; size.div_ceil(8)].into_boxed_slice(),
        env: raw,
        callback: reference,
        context,
        hook: Cell::new(ptr::null_mut()),
        on_teardown: RefCell::new(Some(Box::new(on_teardown))),
        closing: Cell::new(false),
        dropped: Mutex::new(false),
    }));
    // SAFETY: the waker was just allocated, and only `on_closed` frees it.
    let waker_ref = unsafe { &*waker };
    // SAFETY: the memory is large enough for the handle, and outlives it.
    let status = unsafe { uv_async_init(event_loop.cast(), waker_ref.handle(), on_async) };
    if status != 0 {
        return Err(Error::from_reason(format!("uv_async_init: {status}")));
    }
    // SAFETY: the handle is initialized.
    unsafe { uv_handle_set_data(waker_ref.handle(), waker.cast()) };
    let mut hook = ptr::null_mut();
    // SAFETY: the waker lives until its hook has been removed.
    check(unsafe {
        sys::napi_add_async_cleanup_hook(raw, Some(on_env_cleanup), waker.cast(), &mut hook)
    })?;
    waker_ref.hook.set(hook);
    let sender = Sender(waker);
    Ok(Box::new(move || sender.send()))
}

fn check(status: sys::napi_status) -> Result<()> {
    if status == sys::Status::napi_ok {
        return Ok(());
    }
    Err(Error::from_reason(format!("N-API status {status}")))
}
