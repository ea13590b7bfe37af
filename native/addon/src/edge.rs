//! N-API bindings for the edge, the client-facing network front end (`etcd_core::edge`).

use crate::audit::{EdgeAudit, open_audit};
use crate::mailbox::encode_receive_result;
use crate::wake::wake_function;
use etcd_core::edge::{
    self, Address, Limits, ListenError, ListenerConfig, Method, MethodKind, Tls, TlsSettings,
};
use etcd_core::queue::mailbox::Mailbox;
use napi::bindgen_prelude::{
    AsyncTask, Error, Float64ArraySlice, Function, Result, Uint8Array, Uint8ArraySlice, Unknown,
};
use napi::{Env, Task};
use napi_derive::napi;
use std::sync::Arc;

/// Configuration of one listener: a TCP address, or a Unix socket if `path` is set.
#[napi(object, use_nullable = true)]
pub struct EdgeListener {
    pub host: String,
    pub port: u16,
    pub path: Option<String>,
    pub shared: bool,
    /// TLS mode: 0 plaintext only, 1 TLS or plaintext, 2 TLS only.
    pub tls: u32,
    pub grpc: bool,
    pub http_socket_path: Option<String>,
    pub checks_hosts: bool,
    pub is_metrics: bool,
}

/// Certificates and TLS options as JavaScript passes them. `etcd_core::edge::TlsSettings` documents the fields.
#[napi(object, use_nullable = true)]
pub struct NativeTlsConfig {
    pub certificate: Uint8Array,
    pub key: Uint8Array,
    pub trusted_cas: Option<Uint8Array>,
    pub revocation_list: Option<Uint8Array>,
    pub allowed_hostnames: Vec<String>,
    pub allowed_common_names: Vec<String>,
    pub allows_tls12: bool,
    pub allows_tls13: bool,
    pub cipher_suites: Vec<u32>,
    pub identifies_users: bool,
}

/// An RPC method that the edge serves.
#[napi(object, use_nullable = true)]
pub struct EdgeMethod {
    pub path: String,
    /// Method kind: 0 unary, 1 client streaming, 2 server streaming, 3 bidirectional streaming.
    pub kind: u32,
    pub blocking: bool,
}

/// gRPC keepalive settings. Times are in milliseconds.
#[napi(object, use_nullable = true)]
pub struct EdgeKeepalive {
    pub min_time: f64,
    pub permit_without_stream: bool,
    pub interval: f64,
    pub timeout: f64,
}

/// Settings for starting the edge. `src/platform/native/edge.ts` documents the fields.
#[napi(object, use_nullable = true)]
pub struct EdgeSettings {
    pub listeners: Vec<EdgeListener>,
    pub tls: Option<NativeTlsConfig>,
    pub long_running_paths: Vec<String>,
    pub probe_socket_path: Option<String>,
    pub probe_paths: Vec<String>,
    pub methods: Vec<EdgeMethod>,
    pub receive_bytes_max: u32,
    pub max_concurrent_streams: u32,
    pub keepalive: EdgeKeepalive,
    /// Unary calls that take at least this many milliseconds are reported as slow.
    pub slow_after: f64,
    /// The initial delay of HTTP/2 handshakes, in milliseconds.
    pub handshake_delay: f64,
    /// Number of unary calls per million to trace. A negative value disables tracing, even if a client requests it.
    pub traced_per_million: i32,
    pub samples_load: bool,
    pub audit: Option<EdgeAudit>,
    /// Maximum number of file descriptors for client connections. May be `Infinity`.
    pub descriptors_max: f64,
    /// Fraction of their full size that the buffers for requests and responses get.
    pub buffer_share: f64,
    pub threads: u32,
    /// Microseconds since the process started.
    pub clock_offset: f64,
}

/// Call counts for one value of the `client-api-version` header.
#[napi(object, use_nullable = true)]
pub struct ClientVersion {
    pub version: String,
    pub unary: f64,
    pub stream: f64,
}

/// JavaScript's handle to a running edge.
#[napi]
pub struct EdgeHandle {
    edge: Arc<edge::Edge>,
}

#[napi]
impl EdgeHandle {
    /// Opens the listeners and starts serving. `on_wake` runs on the calling thread when call records are ready to be
    /// drained.
    #[napi(factory)]
    pub fn start(
        env: Env,
        settings: EdgeSettings,
        on_wake: Function<'_, (), Unknown<'static>>,
    ) -> Result<EdgeHandle> {
        let slot: Arc<std::sync::OnceLock<std::sync::Weak<edge::Edge>>> = Arc::default();
        let weak_slot = slot.clone();
        let clear_wake = move || {
            if let Some(edge) = weak_slot.get().and_then(std::sync::Weak::upgrade) {
                edge.clear_wake();
            }
        };
        let wake = wake_function(&env, on_wake, clear_wake)?;
        let edge = edge::Edge::start(options(settings)?, wake).map_err(listen_error)?;
        let edge = Arc::new(edge);
        // The slot is still empty, so this cannot fail.
        let _ = slot.set(Arc::downgrade(&edge));
        Ok(EdgeHandle { edge })
    }

    /// Returns the addresses that the listeners are bound to.
    #[napi(getter)]
    pub fn addresses(&self) -> Vec<String> {
        self.edge.addresses().to_vec()
    }

    /// Copies complete call records into a buffer. Returns the number of bytes copied, 0 if the queue is empty, or the
    /// negated size of the first record if it does not fit.
    #[napi]
    pub fn drain(&self, mut into: Uint8ArraySlice<'_>) -> f64 {
        // SAFETY: JavaScript is blocked in this call on this thread, so nothing else accesses the array.
        encode_receive_result(self.edge.drain(unsafe { into.as_mut() }))
    }

    /// Copies the metric counters into `into`, in the layout of `etcd_core::edge::Edge::read_counters`.
    #[napi]
    pub fn counters(&self, mut into: Float64ArraySlice<'_>) {
        // SAFETY: JavaScript is blocked in this call on this thread, so nothing else accesses the array.
        let into = unsafe { into.as_mut() };
        self.edge.read_counters(into);
    }

    #[napi]
    pub fn client_versions(&self) -> Vec<ClientVersion> {
        let counts = self.edge.client_versions().into_iter();
        counts
            .map(|count| ClientVersion {
                version: count.version,
                unary: count.unary as f64,
                stream: count.stream as f64,
            })
            .collect()
    }

    /// Sets the duration at which a unary call is reported as slow.
    #[napi]
    pub fn set_slow_after(&self, milliseconds: f64) {
        self.edge.set_slow_after(microseconds(milliseconds));
    }

    /// Sets the time for which new HTTP/2 connections wait for the server's SETTINGS frame.
    #[napi]
    pub fn set_handshake_delay(&self, milliseconds: f64) {
        self.edge.set_handshake_delay(microseconds(milliseconds));
    }

    /// Sends a graceful GOAWAY to all HTTP/2 clients, except those of the metrics listeners.
    #[napi]
    pub fn redirect_clients(&self) {
        self.edge.redirect_clients();
    }

    /// Closes the listeners and connections of clients, but not those for metrics.
    #[napi]
    pub fn go_offline(&self) {
        self.edge.go_offline();
    }

    /// Opens the listeners that `go_offline` has closed.
    #[napi]
    pub fn go_online(&self) -> Result<()> {
        self.edge.go_online().map_err(listen_error)
    }

    /// Replaces the certificates and TLS options. If they are invalid, throws and keeps the previous ones.
    #[napi]
    pub fn set_tls(&self, tls: NativeTlsConfig) -> Result<()> {
        self.edge
            .set_tls(&tls_settings(tls))
            .map_err(Error::from_reason)
    }

    /// Shuts down gracefully (see `edge::Shutdown`). The promise resolves when the edge threads have exited.
    #[napi(ts_return_type = "Promise<void>")]
    pub fn close(
        &self,
        grace_ms: u32,
        stream_grace_ms: u32,
        stream_paths: Vec<String>,
    ) -> AsyncTask<Close> {
        AsyncTask::new(Close {
            edge: self.edge.clone(),
            request: edge::Shutdown {
                grace_ms: grace_ms.into(),
                stream_grace_ms: stream_grace_ms.into(),
                stream_paths,
            },
        })
    }
}

/// Waits on libuv's thread pool for the edge to shut down, because the JavaScript thread must keep serving calls during
/// the grace period.
pub struct Close {
    edge: Arc<edge::Edge>,
    request: edge::Shutdown,
}

impl Task for Close {
    type Output = ();
    type JsValue = ();

    fn compute(&mut self) -> Result<()> {
        self.edge.close(self.request.clone());
        Ok(())
    }

    fn resolve(&mut self, _: Env, (): ()) -> Result<()> {
        Ok(())
    }
}

/// Submits the reply records in `bytes[0, length)` from any JavaScript thread. Bulk replies have lower priority than
/// other replies.
#[napi]
pub fn reply_batch(bytes: &[u8], length: u32, is_bulk: bool) {
    edge::reply_batch(&bytes[..length as usize], is_bulk);
}

/// Returns the number of reply bytes that have not yet been sent to clients.
#[napi]
pub fn pending_reply_bytes() -> f64 {
    edge::pending_reply_bytes() as f64
}

/// Queues the JSON gateway's call records in `bytes[0, length)`.
#[napi]
pub fn gateway_submit(bytes: &[u8], length: u32) {
    edge::gateway_submit(&bytes[..length as usize]);
}

/// Sets the memory that an HTTP thread holds for responses.
#[napi]
pub fn set_gateway_response_bytes(thread: u32, unsent_bytes: f64, other_bytes: f64) {
    edge::set_gateway_response_bytes(thread as usize, unsent_bytes as u64, other_bytes as u64);
}

/// Returns the memory that all HTTP threads hold for responses, or only their unsent bytes.
#[napi]
pub fn gateway_response_bytes(unsent_only: bool) -> f64 {
    edge::gateway_response_bytes(unsent_only) as f64
}

/// Opens a further HTTP thread to the JSON gateway's clients or, with null, closes it.
#[napi]
pub fn set_gateway_socket(thread: u32, path: Option<String>) {
    edge::BALANCER.set_socket(thread as usize, path.map(Into::into));
}

/// Returns the number of the JSON gateway's clients that are assigned to an HTTP thread.
#[napi]
pub fn gateway_clients(thread: u32) -> u32 {
    edge::BALANCER.clients(thread as usize)
}

/// Sets the mailbox that receives replies to an HTTP thread's calls. With null, those replies are discarded.
#[napi]
pub fn set_gateway_mailbox(thread: u32, handle: Option<u32>) -> Result<()> {
    let mailbox = match handle {
        None => None,
        Some(handle) => match Mailbox::find(handle) {
            None => {
                return Err(Error::from_reason(format!(
                    "mailbox {handle} not found: it was closed"
                )));
            }
            found => found,
        },
    };
    edge::set_gateway_mailbox(thread as usize, mailbox);
    Ok(())
}

/// Returns how many values `counters` writes per method, and how many totals follow them.
#[napi]
pub fn edge_counter_counts() -> Vec<u32> {
    vec![edge::PER_METHOD as u32, edge::TOTALS as u32]
}

fn options(settings: EdgeSettings) -> Result<edge::Options> {
    let mut limits = Limits::new(settings.receive_bytes_max as usize);
    limits.scale_buffers(settings.buffer_share);
    limits.concurrent_streams_max = settings.max_concurrent_streams;
    // The cast saturates, so `Infinity` becomes `usize::MAX`.
    limits.descriptors_max = settings.descriptors_max as usize;
    limits.slow_after = microseconds(settings.slow_after);
    limits.initial_handshake_delay = microseconds(settings.handshake_delay);
    limits.traced_per_million = u32::try_from(settings.traced_per_million).ok();
    limits.samples_load = settings.samples_load;
    limits.ping_interval_min = microseconds(settings.keepalive.min_time);
    limits.ping_without_stream = settings.keepalive.permit_without_stream;
    limits.probe_after = microseconds(settings.keepalive.interval);
    limits.probe_timeout = microseconds(settings.keepalive.timeout);
    let listeners = settings.listeners.into_iter().map(listener_config);
    Ok(edge::Options {
        listeners: listeners.collect(),
        tls: settings.tls.map(tls_settings),
        long_running_paths: settings.long_running_paths,
        probes: settings.probe_socket_path.map(|path| edge::ProbeConfig {
            socket_path: path.into(),
            http_paths: settings.probe_paths,
        }),
        methods: settings
            .methods
            .into_iter()
            .map(method)
            .collect::<Result<_>>()?,
        limits,
        threads: settings.threads as usize,
        audit: settings.audit.map(open_audit).transpose()?,
        clock_offset: settings.clock_offset as u64,
    })
}

fn listener_config(listener: EdgeListener) -> ListenerConfig {
    let address = match listener.path {
        Some(path) => Address::Unix(path.into()),
        None => Address::Tcp {
            host: listener.host,
            port: listener.port,
        },
    };
    ListenerConfig {
        address,
        shared: listener.shared,
        tls: match listener.tls {
            0 => Tls::None,
            1 => Tls::Optional,
            _ => Tls::Required,
        },
        grpc: listener.grpc,
        http_path: listener.http_socket_path.map(Into::into),
        checks_hosts: listener.checks_hosts,
        is_metrics: listener.is_metrics,
    }
}

pub fn tls_settings(tls: NativeTlsConfig) -> TlsSettings {
    TlsSettings {
        certificate: tls.certificate.to_vec(),
        key: tls.key.to_vec(),
        trusted_cas: tls.trusted_cas.map(|pem| pem.to_vec()),
        revocation_list: tls.revocation_list.map(|list| list.to_vec()),
        allowed_hostnames: tls.allowed_hostnames,
        allowed_common_names: tls.allowed_common_names,
        allows_tls12: tls.allows_tls12,
        allows_tls13: tls.allows_tls13,
        cipher_suites: tls.cipher_suites.iter().map(|&id| id as u16).collect(),
        identifies_users: tls.identifies_users,
    }
}

fn method(method: EdgeMethod) -> Result<Method> {
    let kind = match method.kind {
        0 => MethodKind::Unary,
        1 => MethodKind::ClientStream,
        2 => MethodKind::ServerStream,
        3 => MethodKind::Bidi,
        other => return Err(Error::from_reason(format!("unknown method kind {other}"))),
    };
    Ok(Method {
        path: method.path,
        kind,
        blocking: method.blocking,
    })
}

fn microseconds(milliseconds: f64) -> u64 {
    (milliseconds * 1000.0) as u64
}

/// Encodes a listen error as "code|operation|cause", which `src/platform/native/edge.ts` parses.
pub fn listen_error(error: ListenError) -> Error {
    let code = match error.cause.kind() {
        std::io::ErrorKind::AddrInUse => "EADDRINUSE",
        std::io::ErrorKind::AddrNotAvailable => "EADDRNOTAVAIL",
        std::io::ErrorKind::PermissionDenied => "EACCES",
        _ => "ELISTEN",
    };
    Error::from_reason(format!("{code}|{}|{}", error.what, error.cause))
}
