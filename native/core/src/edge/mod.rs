//! The edge: the client-facing server, which implements HTTP/2 and gRPC framing on one dedicated thread.
//!
//! The edge passes calls to JavaScript in batches (`batch.rs`), and any JavaScript thread can send reply batches back.
//! Connections on the same port that are not HTTP/2 are proxied to the HTTP server (`http1/splice.rs`). HTTP/2
//! connections negotiated by ALPN can also carry non-gRPC requests (`http1/relay.rs`).
//!
//! The layers, from the outside in:
//!
//! * The event loop and socket I/O: `event_loop.rs`, `server.rs`, `admission.rs`, `socket_io.rs` and `replies.rs`.
//! * HTTP/2 and gRPC state, without I/O: `connection.rs`, `settings.rs`, `request.rs`, `receive.rs`, `send.rs`,
//!   `pacing.rs`, `keepalive.rs` and `redirect.rs`.
//! * Wire formats: `hpack.rs`, `frame.rs` and `grpc.rs`.
//!
//! `shared.rs` holds the only state that JavaScript threads access.
//!
//! Usage: call [`Edge::start`] with a wake-up function. After each wake-up, call [`Edge::drain`] until it returns 0,
//! and respond with [`reply_batch`]. [`Edge::close`] shuts down gracefully.
//!
//! Invariant: memory is bounded. Calls wait for JavaScript in an 8 MiB queue, and no socket is read while it is full.
//! [`Limits`] bounds what one connection may hold.

mod admission;
mod audit_events;
mod base64;
mod batch;
mod call_stats;
mod call_table;
mod connection;
mod context;
mod counters;
mod deadlines;
mod event_loop;
mod frame;
mod grpc;
mod header_field;
mod hpack;
mod http1;
mod huffman;
mod inflate;
mod keepalive;
mod load_samples;
mod pacing;
mod receive;
mod redirect;
mod replies;
mod request;
mod request_headers;
mod send;
mod send_buffer;
mod server;
mod settings;
mod shared;
pub(crate) mod socket;
mod socket_io;
#[cfg(test)]
mod tests;
mod trace_sampling;

pub use crate::tls::TlsSettings;
pub use batch::{REPLY_HEADER_BYTES, reply_kind, seal_reply};
pub use call_table::MethodKind;
pub use context::{Limits, Method};
pub use counters::{Counters, PER_METHOD, TOTALS, VersionCount};
pub use shared::{
    gateway_submit, pending_reply_bytes, reply_batch, reply_to_call, set_gateway_mailbox,
};
pub use socket::{Address, ListenError};

use crate::audit::{Audit, Lines};
use crate::queue::byte_queue::BufferTooSmall;
use crate::tls::{HandshakePool, TlsConfig, TlsConfigHandle};
use context::Context;
use mio::{Poll, Token, Waker};
use server::{Server, WAKER_TOKEN};
use shared::Shared;
use socket::Listener;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

const HANDSHAKE_THREADS_MAX: usize = 4;
/// Smallest receive window. A client may send HTTP/2's default of 65,535 bytes before it has seen our settings.
const WINDOW_MIN: u32 = 64 << 10;
/// Protocols offered through ALPN.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Options for [`Edge::start`].
pub struct Options {
    pub listeners: Vec<ListenerConfig>,
    /// TLS settings. Required if any listener uses TLS.
    pub tls: Option<TlsSettings>,
    /// HTTP paths whose requests can block indefinitely. Such a request is canceled as soon as its client half-closes
    /// the connection.
    pub long_running_paths: Vec<String>,
    pub probes: Option<ProbeConfig>,
    pub methods: Vec<Method>,
    pub limits: Limits,
    /// The audit log, if auditing is enabled.
    pub audit: Option<Arc<Audit>>,
    /// Microseconds since the process started.
    pub clock_offset: u64,
}

/// Configuration of one client listener.
pub struct ListenerConfig {
    pub address: Address,
    /// Whether other processes may listen on the same address (SO_REUSEPORT).
    pub shared: bool,
    pub tls: Tls,
    /// Whether this listener serves gRPC. If not, all requests go to the HTTP server.
    pub grpc: bool,
    /// The HTTP server's Unix socket, to which HTTP/1 connections are proxied. If `None`, they are closed.
    pub http_path: Option<PathBuf>,
    /// With TLS, whether a client's certificate must be valid for the address that it connects from.
    pub checks_hosts: bool,
}

/// A server that responds to health probes while the HTTP server is not listening.
pub struct ProbeConfig {
    pub socket_path: PathBuf,
    /// It receives the GET requests for these paths and their subpaths.
    pub http_paths: Vec<String>,
}

/// Whether a listener uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    None,
    /// Accepts both TLS and plaintext connections.
    Optional,
    Required,
}

/// A running edge.
pub struct Edge {
    shared: Arc<Shared>,
    /// Handle for replacing the TLS configuration. Present if any listener uses TLS.
    tls_config: Option<TlsConfigHandle>,
    addresses: Vec<String>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Limits {
    /// Returns the default limits, given the maximum size of a request message.
    pub fn new(receive_bytes_max: usize) -> Limits {
        let (stream_window, granted_bytes_max, in_flight_max) = (256 << 10, 16 << 20, 1024);
        Limits {
            receive_bytes_max,
            concurrent_streams_max: u32::MAX,
            stream_window,
            connection_window: 16 << 20,
            granted_bytes_max,
            // Clients interleave their messages, so every call that may be in flight can have a nearly complete message
            // buffered at the same time.
            assembly_bytes_max: in_flight_max * stream_window as usize
                + granted_bytes_max
                + receive_bytes_max,
            deferred_bytes_max: 16 << 20,
            overhead_bytes_max: 64 << 20,
            in_flight_max,
            orphan_time: 1_000_000,
            pending_bytes_max: 4 << 20,
            reading_pending_bytes_max: 64 << 20,
            pending_bytes_total_max: 256 << 20,
            stall_time: 30_000_000,
            stall_bytes_min: 1 << 20,
            out_bytes_max: 256 << 10,
            writable_bytes: 64 << 10,
            ping_interval_min: 5_000_000,
            ping_without_stream: false,
            probe_after: 7_200_000_000,
            probe_timeout: 20_000_000,
            slow_after: u64::MAX,
            traced_per_million: None,
            samples_load: false,
            descriptors_max: usize::MAX,
        }
    }

    /// Reduces the limits on buffered requests and responses to `share` of their size, for a member with little memory.
    pub fn scale_buffers(&mut self, share: f64) {
        let scaled = |bytes: usize| (bytes as f64 * share) as usize;
        self.stream_window = WINDOW_MIN.max(scaled(self.stream_window as usize) as u32);
        self.connection_window = WINDOW_MIN.max(scaled(self.connection_window as usize) as u32);
        for limit in [
            &mut self.granted_bytes_max,
            &mut self.deferred_bytes_max,
            &mut self.overhead_bytes_max,
            &mut self.reading_pending_bytes_max,
            &mut self.pending_bytes_total_max,
        ] {
            *limit = scaled(*limit);
        }
        self.assembly_bytes_max = self.in_flight_max * self.stream_window as usize
            + self.granted_bytes_max
            + self.receive_bytes_max;
    }
}

impl Edge {
    /// Opens the listeners and starts the edge thread. `wake` is called when the call queue becomes non-empty.
    pub fn start(options: Options, wake: Box<dyn Fn() + Send>) -> Result<Edge, ListenError> {
        let start_error = |cause: io::Error| ListenError {
            what: "start the edge".into(),
            cause,
        };
        let poll = Poll::new().map_err(start_error)?;
        let waker = Waker::new(poll.registry(), WAKER_TOKEN).map_err(start_error)?;
        let mut listeners = Vec::new();
        for (index, listener_config) in options.listeners.iter().enumerate() {
            let mut listener = Listener::open(&listener_config.address, listener_config.shared)?;
            listener
                .register(poll.registry(), Token(1 + index))
                .map_err(start_error)?;
            listeners.push(listener);
        }
        let addresses = listeners.iter().map(Listener::local_address).collect();
        let counters = Arc::new(Counters::new(options.methods.len()));
        let shared = Arc::new(Shared::new(waker, counters.clone()));
        shared.set_slow_after(options.limits.slow_after);
        shared.calls.set_wake(wake);
        shared::set_current(shared.clone());
        let handshakes = match &options.tls {
            None => None,
            Some(settings) => {
                let config = TlsConfig::new(settings, &PROTOCOLS)
                    .map_err(|error| start_error(io::Error::other(error)))?;
                let waking = shared.clone();
                let wake = Box::new(move || waking.wake());
                let started = HandshakePool::start(config, HANDSHAKE_THREADS_MAX, wake);
                Some(started.map_err(start_error)?)
            }
        };
        let tls_config = handshakes.as_ref().map(HandshakePool::config_handle);
        let mut context = Context::new(options.limits, options.methods, counters);
        context.audit = options.audit.map(Lines::new);
        let mut server = Server::new(
            poll.registry().try_clone().map_err(start_error)?,
            listeners,
            options.listeners,
            options.long_running_paths,
            context,
            shared.clone(),
            options.clock_offset,
        );
        server.handshakes = handshakes;
        server.probes = options.probes;
        let thread = std::thread::Builder::new()
            .name("edge".into())
            .spawn(move || event_loop::run(server, poll))
            .map_err(start_error)?;
        Ok(Edge {
            shared,
            tls_config,
            addresses,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Returns the addresses that the listeners are bound to, in the order of `Options::listeners`.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Copies complete call records into `into` and returns the number of bytes copied. After this returns 0, the next
    /// record triggers a wake-up.
    pub fn drain(&self, into: &mut [u8]) -> Result<usize, BufferTooSmall> {
        let filled = self.shared.calls.receive(into)?;
        self.shared.on_calls_drained();
        Ok(filled)
    }

    /// Returns the counters for metrics.
    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// Replaces the TLS configuration for future handshakes. On error, the previous configuration stays in effect.
    pub fn set_tls(&self, settings: &TlsSettings) -> Result<(), String> {
        let config = TlsConfig::new(settings, &PROTOCOLS)?;
        if let Some(handle) = &self.tls_config {
            handle.set(config);
        }
        Ok(())
    }

    /// Sets the duration at which a unary call is reported as slow.
    pub fn set_slow_after(&self, microseconds: u64) {
        self.shared.set_slow_after(microseconds);
    }

    /// Sets the time for which new HTTP/2 connections wait for the server's SETTINGS frame.
    pub fn set_handshake_delay(&self, microseconds: u64) {
        self.shared.set_handshake_delay(microseconds);
    }

    /// Drops the wake-up function. It is not called after this returns.
    pub fn clear_wake(&self) {
        self.shared.calls.clear_wake();
    }

    /// Shuts down gracefully: sends GOAWAY to clients, waits up to `grace` milliseconds for their calls, and joins the
    /// edge thread.
    pub fn close(&self, grace: u32) {
        self.shared.close(grace);
        let thread = self
            .thread
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(thread) = thread {
            thread.join().expect("a panic aborts the process");
        }
        self.shared.calls.clear_wake();
    }
}
