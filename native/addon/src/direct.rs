//! Functions for the calls that JavaScript makes for every request.
//!
//! A method that napi-rs generates looks up its object's native state and tracks each borrowed buffer, which at low
//! load, with cold caches, costs more than the work of the call. These functions carry their state with them and read
//! their arguments with one N-API call each.

use napi::bindgen_prelude::{Error, FromNapiValue, Object, Result, ToNapiValue, Unknown};
use napi::{Env, JsError, sys};
use std::ffi::c_void;
use std::ptr;

const ARGUMENTS_MAX: usize = 3;

/// The arguments of one call. Missing ones are `undefined`.
pub struct Arguments {
    env: sys::napi_env,
    values: [sys::napi_value; ARGUMENTS_MAX],
}

impl Arguments {
    pub fn get<T: FromNapiValue>(&self, index: usize) -> Result<T> {
        // SAFETY: the value belongs to the call in progress.
        unsafe { T::from_napi_value(self.env, self.values[index]) }
    }

    /// Returns the first argument, a `Uint8Array`.
    pub fn buffer(&mut self) -> Result<&mut [u8]> {
        let (mut kind, mut length, mut data) = (0, 0, ptr::null_mut());
        // SAFETY: the value belongs to the call in progress, and null is allowed for the last two results.
        let status = unsafe {
            sys::napi_get_typedarray_info(
                self.env,
                self.values[0],
                &mut kind,
                &mut length,
                &mut data,
                ptr::null_mut(),
                ptr::null_mut(),
            )
        };
        if status != sys::Status::napi_ok || kind != sys::TypedarrayType::uint8_array {
            return Err(Error::from_reason("expected a Uint8Array"));
        }
        if length == 0 {
            return Ok(&mut []);
        }
        // SAFETY: JavaScript is blocked in this call on this thread, so nothing else accesses the array.
        Ok(unsafe { std::slice::from_raw_parts_mut(data.cast(), length) })
    }

    /// Returns `bytes[0, length)` for the first two arguments `(bytes, length)`.
    pub fn bytes(&mut self) -> Result<&[u8]> {
        let length = self.get::<u32>(1)? as usize;
        let bytes = self.buffer()?.get(..length);
        bytes.ok_or_else(|| Error::from_reason("the length exceeds the array"))
    }
}

/// Builds an object of functions that share one `state`.
pub struct DirectFunctions<'env, S> {
    env: &'env Env,
    object: Object<'env>,
    state: S,
}

impl<'env, S: Clone + 'static> DirectFunctions<'env, S> {
    pub fn new(env: &'env Env, state: S) -> Result<Self> {
        let object = Object::new(env)?;
        Ok(DirectFunctions { env, object, state })
    }

    /// Adds a function. `run` must not call into JavaScript.
    pub fn add<R: ToNapiValue, F>(mut self, name: &str, run: F) -> Result<Self>
    where
        F: Fn(&S, &mut Arguments) -> Result<R> + 'static,
    {
        let env = self.env.raw();
        let data: *mut c_void = Box::into_raw(Box::new((self.state.clone(), run))).cast();
        let (text, length) = (name.as_ptr().cast(), name.len() as isize);
        let mut function = ptr::null_mut();
        // SAFETY: `call` is instantiated for the type behind `data`, which lives until the function is collected.
        napi::check_status!(unsafe {
            sys::napi_create_function(
                env,
                text,
                length,
                Some(call::<S, R, F>),
                data,
                &mut function,
            )
        })?;
        // SAFETY: `free` is instantiated for the same type, and runs once.
        napi::check_status!(unsafe {
            sys::napi_add_finalizer(
                env,
                function,
                data,
                Some(free::<(S, F)>),
                ptr::null_mut(),
                ptr::null_mut(),
            )
        })?;
        // SAFETY: `function` belongs to the current scope.
        let function = unsafe { Unknown::from_raw_unchecked(env, function) };
        self.object.set(name, function)?;
        Ok(self)
    }

    pub fn finish(self) -> Result<Object<'env>> {
        Ok(self.object)
    }
}

unsafe extern "C" fn call<S, R: ToNapiValue, F: Fn(&S, &mut Arguments) -> Result<R>>(
    env: sys::napi_env,
    info: sys::napi_callback_info,
) -> sys::napi_value {
    let values = [ptr::null_mut(); ARGUMENTS_MAX];
    let mut arguments = Arguments { env, values };
    let (mut count, mut data) = (ARGUMENTS_MAX, ptr::null_mut());
    // SAFETY: `values` has space for `count` arguments.
    unsafe {
        sys::napi_get_cb_info(
            env,
            info,
            &mut count,
            arguments.values.as_mut_ptr(),
            ptr::null_mut(),
            &mut data,
        )
    };
    // SAFETY: `add` created the function with this data.
    let (state, run) = unsafe { &*data.cast::<(S, F)>() };
    // SAFETY: `env` is alive, and this is its thread.
    let result =
        run(state, &mut arguments).and_then(|value| unsafe { R::to_napi_value(env, value) });
    result.unwrap_or_else(|error| {
        // SAFETY: as above.
        unsafe { JsError::from(error).throw_into(env) };
        ptr::null_mut()
    })
}

unsafe extern "C" fn free<T>(_env: sys::napi_env, data: *mut c_void, _hint: *mut c_void) {
    // SAFETY: the pointer came from `Box::into_raw`, and its function can no longer be called.
    drop(unsafe { Box::from_raw(data.cast::<T>()) });
}
