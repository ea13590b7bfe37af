//! Conversions for `etcd_core::edge::client_call`.

use etcd_core::edge::client_call;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;
use std::time::{Duration, Instant};

/// See `src/platform/native/client-call.ts`.
#[napi(object, use_nullable = true)]
pub struct ClientResponse {
    pub status: Option<String>,
    pub status_text: String,
    pub messages: Buffer,
}

/// `head` has names and values in turn. Holds the calling thread; without `wait_ms` for as long as the server takes.
#[napi]
pub fn client_call(
    address: String,
    headers: Vec<String>,
    message: &[u8],
    connect_ms: u32,
    wait_ms: Option<u32>,
) -> Option<ClientResponse> {
    let millis = |ms: u32| Duration::from_millis(u64::from(ms));
    let deadline = wait_ms.map(|ms| Instant::now() + millis(ms));
    let response = client_call::call(&address, &headers, message, millis(connect_ms), deadline)?;
    Some(ClientResponse {
        status: response.status,
        status_text: response.status_text,
        messages: response.messages.into(),
    })
}
