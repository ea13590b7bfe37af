//! N-API bindings for TLS connections to peers and from etcd-ts's own clients (`etcd_core::tls::sockets`).

use crate::edge::{NativeTlsConfig, listen_error, tls_settings};
use crate::peer_sockets::PeerSocketHandle;
use crate::wake::wake_function;
use etcd_core::edge::Address;
use etcd_core::tls::sockets::{self, Accepted, Destination, DialConfig, DialFailure, Rejected};
use napi::Env;
use napi::bindgen_prelude::{Buffer, Error, Function, Result, Unknown};
use napi_derive::napi;
use std::os::fd::IntoRawFd;
use std::sync::{Arc, OnceLock, Weak};

/// Connection events since the last poll. `src/platform/native/tls-sockets.ts` documents this type and the following
/// ones.
#[napi(object, use_nullable = true)]
pub struct TlsSocketEvents {
    pub accepted: Vec<TlsAccepted>,
    pub rejected: Vec<TlsRejected>,
    pub failed: Vec<TlsFailed>,
}

#[napi(object, use_nullable = true)]
pub struct TlsAccepted {
    pub fd: i32,
    pub connection: f64,
    pub listener: u32,
    pub remote: String,
}

#[napi(object, use_nullable = true)]
pub struct TlsRejected {
    pub remote: String,
    pub server_name: String,
    pub ip_addresses: Option<Vec<String>>,
    pub dns_names: Option<Vec<String>>,
    pub error: String,
}

#[napi(object, use_nullable = true)]
pub struct TlsFailed {
    pub dial: u32,
    pub errno: i32,
    pub error: String,
}

#[napi(object, use_nullable = true)]
pub struct TlsDialResult {
    pub dial: u32,
    pub fd: i32,
}

#[napi(object, use_nullable = true)]
pub struct TlsDestination {
    pub host: String,
    pub port: u16,
    pub path: Option<String>,
    pub server_name: String,
    pub local_address: Option<String>,
}

impl TlsDestination {
    fn into_core(self) -> Destination {
        let TlsDestination {
            host,
            port,
            path,
            server_name,
            local_address,
        } = self;
        let address = path.map_or(Address::Tcp { host, port }, |path| {
            Address::Unix(path.into())
        });
        Destination {
            address,
            server_name,
            local: local_address,
        }
    }
}

/// A parsed configuration for outgoing connections.
#[napi]
pub struct TlsDialConfig {
    config: DialConfig,
}

#[napi]
impl TlsDialConfig {
    #[napi(constructor)]
    pub fn new(options: NativeTlsConfig, protocols: Vec<String>) -> Result<TlsDialConfig> {
        let protocols = protocols.into_iter().map(String::into_bytes).collect();
        let config =
            DialConfig::new(&tls_settings(options), protocols).map_err(Error::from_reason)?;
        Ok(TlsDialConfig { config })
    }
}

#[napi]
pub fn system_roots() -> Buffer {
    etcd_core::tls::x509::system_roots_pem().into()
}

/// JavaScript's handle to the thread that runs the TLS connections.
#[napi]
pub struct TlsSocketsHandle {
    sockets: Arc<sockets::TlsSockets>,
}

#[napi]
impl TlsSocketsHandle {
    /// Starts the TLS thread. `on_wake` runs on the calling thread when connection events are pending.
    #[napi(factory)]
    pub fn start(
        env: Env,
        listening: Option<NativeTlsConfig>,
        on_wake: Function<'_, (), Unknown<'static>>,
    ) -> Result<TlsSocketsHandle> {
        let slot: Arc<OnceLock<Weak<sockets::TlsSockets>>> = Arc::default();
        let weak_slot = slot.clone();
        let clear_wake = move || {
            if let Some(sockets) = weak_slot.get().and_then(Weak::upgrade) {
                sockets.clear_wake();
            }
        };
        let wake = wake_function(&env, on_wake, clear_wake)?;
        let listening = listening.map(tls_settings);
        let sockets = sockets::TlsSockets::start(listening.as_ref(), wake);
        let sockets = Arc::new(sockets.map_err(Error::from_reason)?);
        // The slot is still empty, so this cannot fail.
        let _ = slot.set(Arc::downgrade(&sockets));
        Ok(TlsSocketsHandle { sockets })
    }

    #[napi]
    pub fn listen(
        &self,
        host: String,
        port: u16,
        shared: bool,
        checks_hosts: bool,
    ) -> Result<String> {
        let address = Address::Tcp { host, port };
        self.sockets
            .listen(&address, shared, checks_hosts)
            .map_err(listen_error)
    }

    #[napi]
    pub fn dial(
        &self,
        destination: TlsDestination,
        config: &TlsDialConfig,
    ) -> Result<TlsDialResult> {
        let destination = destination.into_core();
        let (dial, plain) = self.sockets.dial(destination, config.config.clone())?;
        let fd = plain.into_raw_fd();
        Ok(TlsDialResult { dial, fd })
    }

    #[napi]
    pub fn dial_direct(
        &self,
        destination: TlsDestination,
        config: &TlsDialConfig,
        into: &PeerSocketHandle,
    ) {
        self.sockets
            .dial_direct(destination.into_core(), config.config.clone(), &into.socket);
    }

    #[napi]
    pub fn detach(&self, connection: f64, into: &PeerSocketHandle) {
        self.sockets
            .detach(connection as usize, into.socket.clone());
    }

    /// Returns and clears the pending connection events.
    #[napi]
    pub fn drain_events(&self) -> TlsSocketEvents {
        let events = self.sockets.take_events();
        TlsSocketEvents {
            accepted: events.accepted.into_iter().map(accepted).collect(),
            rejected: events.rejected.into_iter().map(rejected).collect(),
            failed: events.failed.into_iter().map(failed).collect(),
        }
    }

    #[napi]
    pub fn set_tls(&self, listening: NativeTlsConfig) -> Result<()> {
        self.sockets
            .set_tls(&tls_settings(listening))
            .map_err(Error::from_reason)
    }

    #[napi]
    pub fn close(&self) {
        self.sockets.close();
    }
}

fn accepted(connection: Accepted) -> TlsAccepted {
    TlsAccepted {
        fd: connection.plain.into_raw_fd(),
        connection: connection.connection as f64,
        listener: connection.listener as u32,
        remote: connection.remote,
    }
}

fn rejected(connection: Rejected) -> TlsRejected {
    let (ip_addresses, dns_names) = connection
        .certificate
        .map(|certificate| {
            let addresses = certificate
                .extensions
                .ip_addresses
                .iter()
                .map(ToString::to_string);
            (addresses.collect(), certificate.extensions.dns_names)
        })
        .unzip();
    TlsRejected {
        remote: connection.remote,
        server_name: connection.server_name,
        ip_addresses,
        dns_names,
        error: connection.why,
    }
}

/// Converts a dial failure and drops the native end of its plaintext socket. That is safe because JavaScript closes its
/// own end, with this error, before it does anything else.
fn failed(failure: DialFailure) -> TlsFailed {
    TlsFailed {
        dial: failure.dial,
        errno: failure.errno,
        error: failure.why,
    }
}
