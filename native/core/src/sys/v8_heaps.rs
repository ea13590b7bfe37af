//! Triggers garbage collection in the V8 heaps of all JavaScript threads.
//!
//! V8 collects only when a heap grows. After a burst of work it can retain garbage for hours: both semi-spaces of the
//! young generation at full size, and unreachable typed arrays. Node has no API for this, so V8's function is looked up
//! by its symbol name. If the symbol is missing, nothing happens.
//!
//! Invariant: every registered heap is alive. The thread that registers a heap must unregister it before the heap is
//! destroyed.

use crate::sync::lock;
use std::ffi::{CStr, c_int, c_void};
use std::sync::{Mutex, MutexGuard};

/// `v8::Isolate::GetCurrent()`.
const CURRENT: &CStr = c"_ZN2v87Isolate10GetCurrentEv";
/// `v8::Isolate::MemoryPressureNotification(v8::MemoryPressureLevel)`, which any thread may call.
const NOTIFY: &CStr = c"_ZN2v87Isolate26MemoryPressureNotificationENS_19MemoryPressureLevelE";
/// `v8::Isolate::SetIsLoading(bool)`.
const SET_LOADING: &CStr = c"_ZN2v87Isolate12SetIsLoadingEb";
/// `v8::MemoryPressureLevel::kModerate`: the heap is marked incrementally, then swept and shrunk.
const MODERATE: c_int = 1;

type Current = unsafe extern "C" fn() -> *mut c_void;
type Notify = unsafe extern "C" fn(*mut c_void, c_int);
type SetLoading = unsafe extern "C" fn(*mut c_void, bool);

/// The address of a heap's `v8::Isolate`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Heap(usize);

static HEAPS: Mutex<Vec<Heap>> = Mutex::new(Vec::new());

/// Registers the calling thread's heap. Returns `None` if this is not a V8 thread.
pub fn register() -> Option<Heap> {
    let heap = current_heap()?;
    heaps().push(heap);
    Some(heap)
}

fn current_heap() -> Option<Heap> {
    let current = find_symbol(CURRENT)?;
    // SAFETY: the symbol is a V8 function with this signature.
    let current: Current = unsafe { std::mem::transmute(current) };
    // SAFETY: the function only reads a thread-local variable.
    let isolate = unsafe { current() };
    (!isolate.is_null()).then_some(Heap(isolate as usize))
}

/// Tells V8 whether the calling thread is loading its program, during which it avoids full collections.
pub fn set_loading(is_loading: bool) {
    let (Some(set), Some(heap)) = (find_symbol(SET_LOADING), current_heap()) else {
        return;
    };
    // SAFETY: the symbol is a V8 method with this signature, whose first argument is `this`.
    let set: SetLoading = unsafe { std::mem::transmute(set) };
    // SAFETY: the heap is alive, because it belongs to the calling thread.
    unsafe { set(heap.0 as *mut c_void, is_loading) };
}

/// Unregisters a heap that is about to be destroyed. Waits for a `collect` in progress.
pub fn unregister(heap: Heap) {
    let mut heaps = heaps();
    if let Some(index) = heaps.iter().position(|&other| other == heap) {
        heaps.swap_remove(index);
    }
}

/// Requests an incremental garbage collection from every registered heap. Each thread runs it, and releases memory, at
/// its next opportunity.
pub fn collect() {
    let Some(notify) = find_symbol(NOTIFY) else {
        return;
    };
    // SAFETY: the symbol is a V8 method with this signature, whose first argument is `this`.
    let notify: Notify = unsafe { std::mem::transmute(notify) };
    for heap in heaps().iter() {
        // SAFETY: the heap is alive, because it is in the locked list. Any thread may call this method.
        unsafe { notify(heap.0 as *mut c_void, MODERATE) };
    }
}

/// Looks up a symbol in the executable and the globally loaded libraries.
fn find_symbol(name: &CStr) -> Option<*mut c_void> {
    // SAFETY: the name is a C string.
    let found = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
    (!found.is_null()).then_some(found)
}

fn heaps() -> MutexGuard<'static, Vec<Heap>> {
    lock(&HEAPS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_v8_there_is_nothing_to_collect() {
        assert_eq!(register(), None);
        collect();
        assert!(heaps().is_empty());
    }
}
