//! N-API binding for the scheduling of background threads (`etcd_core::sys::priority`).

use napi_derive::napi;

/// Lets other threads run ahead of the given one, without reducing its share of the CPU.
#[napi]
pub fn schedule_as_batch(thread_id: i32) {
    etcd_core::sys::priority::schedule_as_batch(thread_id);
}
