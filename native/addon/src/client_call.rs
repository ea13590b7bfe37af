//! N-API bindings for the one-shot gRPC client (`etcd_core::edge::client_call`).

use etcd_core::edge::client_call;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;
use std::time::{Duration, Instant};

/// The response to `client_call`. `src/platform/native/client-call.ts` documents the fields.
#[napi(object, use_nullable = true)]
pub struct ClientResponse {
    pub status: Option<String>,
    pub status_text: String,
    pub messages: Buffer,
}

/// Makes one unary gRPC call and blocks the calling thread until it completes. `headers` alternates names and values.
/// Without `wait_ms` the call has no deadline. Returns null if the request was not sent.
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
