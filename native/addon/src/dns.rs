//! N-API bindings for DNS lookups (`etcd_core::sys::dns`).

use napi::bindgen_prelude::{Env, Error, Object, Result};
use napi_derive::napi;

/// Returns a promise for the host's IP addresses. The lookup runs on a dedicated thread, so it never blocks libuv's
/// thread pool.
#[napi]
pub fn resolve_host(env: &Env, host: String) -> Result<Object<'_>> {
    let (deferred, promise) = env.create_deferred()?;
    let lookup = move || match etcd_core::sys::dns::addresses_of(&host) {
        Ok(addresses) => {
            let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            deferred.resolve(move |_| Ok(texts));
        }
        Err(error) => deferred.reject(Error::from_reason(format!("lookup {host}: {error}"))),
    };
    std::thread::Builder::new()
        .name("resolve".into())
        .spawn(lookup)?;
    Ok(promise)
}
