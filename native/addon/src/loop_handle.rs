//! A libuv handle on the N-API environment's event loop that calls a JavaScript function. Wake-ups, timers and socket
//! polling are built on it, because Node's own wrappers cost more per event than a Raft message does.
//!
//! Lifetime: the event loop holds one reference from `open` until libuv's close callback. The handle starts closing
//! when `close` is called or the environment is torn down.

use napi::bindgen_prelude::{Error, Function, JsValue, Result, Unknown};
use napi::{Env, sys};
use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::Arc;

/// The values of libuv's `uv_handle_type`.
#[derive(Clone, Copy)]
pub enum HandleKind {
    Async = 1,
    Poll = 8,
    Timer = 13,
}

unsafe extern "C" {
    fn uv_handle_size(kind: c_int) -> usize;
    fn uv_close(handle: *mut c_void, callback: extern "C" fn(*mut c_void));
    fn uv_unref(handle: *mut c_void);
    fn uv_handle_set_data(handle: *mut c_void, data: *mut c_void);
    fn uv_handle_get_data(handle: *const c_void) -> *mut c_void;
}

/// Only the JavaScript thread may call its methods, except for `raw`. `T` is state of the handle's user.
pub struct LoopHandle<T = ()> {
    /// Storage for the libuv handle, whose size is queried at run time.
    handle: Box<[Cell<u64>]>,
    env: sys::napi_env,
    callback: sys::napi_ref,
    context: sys::napi_async_context,
    hook: Cell<sys::napi_async_cleanup_hook_handle>,
    on_teardown: RefCell<Option<Box<dyn FnOnce()>>>,
    is_closing: Cell<bool>,
    pub state: T,
}

impl<T> LoopHandle<T> {
    /// Creates a handle that keeps the event loop alive. `init` receives the loop and the handle's memory, and must call
    /// libuv's initializer for `kind`.
    pub fn open(
        env: &Env,
        callback: Function<'_, (), Unknown<'static>>,
        kind: HandleKind,
        state: T,
        init: impl FnOnce(*mut c_void, *mut c_void) -> c_int,
    ) -> Result<Arc<Self>> {
        let raw = env.raw();
        let mut event_loop = ptr::null_mut();
        // SAFETY: `env` is alive and this is its thread, here and below.
        check(unsafe { sys::napi_get_uv_event_loop(raw, &mut event_loop) })?;
        let mut reference = ptr::null_mut();
        // SAFETY: `callback` is a value of the current scope.
        check(unsafe { sys::napi_create_reference(raw, callback.raw(), 1, &mut reference) })?;
        let mut name = ptr::null_mut();
        let text = c"etcd-ts";
        // SAFETY: the length passed is the length of the string.
        check(unsafe {
            sys::napi_create_string_utf8(raw, text.as_ptr(), text.count_bytes() as isize, &mut name)
        })?;
        let mut context = ptr::null_mut();
        // SAFETY: `name` belongs to the current scope.
        check(unsafe { sys::napi_async_init(raw, ptr::null_mut(), name, &mut context) })?;
        // SAFETY: the function only returns a constant.
        let size = unsafe { uv_handle_size(kind as c_int) };
        let this = Arc::new(LoopHandle {
            handle: vec![Cell::new(0); size.div_ceil(8)].into_boxed_slice(),
            env: raw,
            callback: reference,
            context,
            hook: Cell::new(ptr::null_mut()),
            on_teardown: RefCell::new(None),
            is_closing: Cell::new(false),
            state,
        });
        let status = init(event_loop.cast(), this.raw());
        if status != 0 {
            return Err(Error::from_reason(format!("libuv error {status}")));
        }
        let data: *mut c_void = Arc::into_raw(this.clone()).cast_mut().cast();
        // SAFETY: the handle is initialized.
        unsafe { uv_handle_set_data(this.raw(), data) };
        let mut hook = ptr::null_mut();
        // SAFETY: the event loop's reference lives until the hook has been removed.
        check(unsafe {
            sys::napi_add_async_cleanup_hook(raw, Some(on_env_cleanup::<T>), data, &mut hook)
        })?;
        this.hook.set(hook);
        Ok(this)
    }

    /// Returns the owner of the libuv handle that a libuv callback received.
    ///
    /// # Safety
    ///
    /// `handle` must belong to a `LoopHandle<T>`, and the result must not outlive the callback.
    pub unsafe fn of<'a>(handle: *mut c_void) -> &'a Self {
        // SAFETY: `open` set the handle's data to the event loop's reference.
        let data = unsafe { uv_handle_get_data(handle) };
        // SAFETY: that reference lives until the handle is closed.
        unsafe { &*data.cast::<Self>() }
    }

    /// The libuv handle. It must not be passed to libuv once it is closing.
    pub fn raw(&self) -> *mut c_void {
        self.handle.as_ptr().cast_mut().cast()
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing.get()
    }

    /// Sets a function to call when the environment is torn down, before the handle closes.
    pub fn on_teardown(&self, run: impl FnOnce() + 'static) {
        *self.on_teardown.borrow_mut() = Some(Box::new(run));
    }

    /// Lets the event loop exit although the handle is active.
    pub fn unref(&self) {
        // SAFETY: the handle is initialized, and this only changes a flag.
        unsafe { uv_unref(self.raw()) };
    }

    /// Starts closing the handle. Later calls do nothing.
    pub fn close(&self) {
        if self.is_closing.replace(true) {
            return;
        }
        // SAFETY: the handle is open, because this runs only once, and its memory lives until the close callback.
        unsafe { uv_close(self.raw(), on_closed::<T>) };
    }

    /// Calls the JavaScript function, and then runs pending microtasks and `nextTick` callbacks. Must be called from
    /// one of the handle's libuv callbacks.
    pub fn call(&self) {
        let env = self.env;
        let mut scope = ptr::null_mut();
        // SAFETY: `env` is alive, and this is its thread.
        unsafe { sys::napi_open_handle_scope(env, &mut scope) };
        let mut function = ptr::null_mut();
        // SAFETY: the reference lives until the close callback.
        unsafe { sys::napi_get_reference_value(env, self.callback, &mut function) };
        let mut result = ptr::null_mut();
        // SAFETY: all values belong to the open handle scope. The function ignores `this`, so any object will do.
        let status = unsafe {
            sys::napi_make_callback(
                env,
                self.context,
                function,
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

extern "C" fn on_closed<T>(handle: *mut c_void) {
    // SAFETY: `open` set the handle's data.
    let data = unsafe { uv_handle_get_data(handle) };
    // SAFETY: the pointer came from `Arc::into_raw`, and this is its last use.
    let this = unsafe { Arc::from_raw(data.cast::<LoopHandle<T>>()) };
    // SAFETY: the cleanup hook keeps `env` alive, and `open` created the reference.
    unsafe { sys::napi_delete_reference(this.env, this.callback) };
    // SAFETY: as above, for the async context.
    unsafe { sys::napi_async_destroy(this.env, this.context) };
    this.on_teardown.take();
    // SAFETY: `open` added the hook. During environment teardown, removing it lets the teardown continue.
    unsafe { sys::napi_remove_async_cleanup_hook(this.hook.get()) };
}

unsafe extern "C" fn on_env_cleanup<T>(
    _hook: sys::napi_async_cleanup_hook_handle,
    data: *mut c_void,
) {
    // SAFETY: the hook is removed before the event loop's reference is dropped.
    let this = unsafe { &*data.cast::<LoopHandle<T>>() };
    if let Some(on_teardown) = this.on_teardown.take() {
        on_teardown();
    }
    this.close();
}

fn check(status: sys::napi_status) -> Result<()> {
    if status == sys::Status::napi_ok {
        return Ok(());
    }
    Err(Error::from_reason(format!("N-API status {status}")))
}
