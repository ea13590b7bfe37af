//! Conversions for `etcd_core::edge::client_call`.

use etcd_core::edge::client_call;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;
use std::time::{Duration, Instant};

/// See `src/platform/native/client-call.ts`.
#[napi(object, use_nullable = true)]
pub struct ClientAnswer {
    pub status: Option<String>,
    pub status_text: String,
    pub messages: Buffer,
}

/// `head` has names and values in turn. Holds the calling thread; without `wait_ms` for as long as the server takes.
#[napi]
pub fn client_call(
    address: String,
    head: Vec<String>,
    message: &[u8],
    connect_ms: u32,
    wait_ms: Option<u32>,
) -> Option<ClientAnswer> {
    let after = |ms: u32| Duration::from_millis(u64::from(ms));
    let deadline = wait_ms.map(|ms| Instant::now() + after(ms));
    let answer = client_call::call(&address, &head, message, after(connect_ms), deadline)?;
    Some(ClientAnswer {
        status: answer.status,
        status_text: answer.status_text,
        messages: answer.messages.into(),
    })
}
