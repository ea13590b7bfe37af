//! The gRPC edge: HTTP/2 with prior knowledge and gRPC's framing on one thread of its own.
//!
//! Calls leave it in batches for JavaScript (`batch.rs`), replies come back in batches from any JavaScript
//! thread. Anything that is not HTTP/2 on the same port is spliced to the HTTP server (`http1/splice.rs`).
//!
//! HTTP/2 by ALPN carries plain HTTP as well (`http1/relay.rs`).
//!
//! From the outside in: `server.rs`, `admission.rs`, `socket_io.rs` and `replies.rs` (the loop over sockets) → `connection.rs` with
//! `settings.rs`, `request.rs`, `receive.rs`, `send.rs` and `keepalive.rs` (HTTP/2 and gRPC without I/O) → `hpack.rs`,
//! `frame.rs`, `grpc.rs` (formats).
//! `shared.rs` is all that JavaScript's threads touch. `client_call.rs` speaks the same protocol from the other side.
//!
//! Bounds: calls for JavaScript wait in a queue of 8 MiB, beyond which no socket is read; see `context::Limits`
//! for what one connection may hold.

mod admission;
mod audit_events;
mod base64;
mod batch;
mod call_stats;
mod call_table;
pub mod client_call;
mod connection;
mod context;
mod counters;
mod deadlines;
mod frame;
mod grpc;
mod header_field;
mod hpack;
mod http1;
mod huffman;
mod inflate;
mod keepalive;
mod receive;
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
/// By ALPN.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// How an edge is started.
pub struct Options {
    pub listeners: Vec<ListenerConfig>,
    /// There are some if a door has TLS.
    pub tls: Option<TlsSettings>,
    /// Paths of HTTP/1.1 whose calls may wait for ever: they end as soon as their client ends its side.
    pub long_running_paths: Vec<String>,
    pub methods: Vec<Method>,
    pub limits: Limits,
    /// Who is told of calls, if anybody.
    pub audit: Option<Arc<Audit>>,
    /// Microseconds since the process started.
    pub clock_offset: u64,
}

/// Where clients come in.
pub struct ListenerConfig {
    pub address: Address,
    /// Other processes may listen there, too (SO_REUSEPORT).
    pub shared: bool,
    pub tls: Tls,
    /// HTTP/2 is spoken here; otherwise all connections are the HTTP server's.
    pub grpc: bool,
    /// The Unix socket that connections of HTTP/1 are given to; without one they are closed.
    pub http_path: Option<PathBuf>,
    /// With TLS: a client's certificate must be good for where it comes from.
    pub checks_hosts: bool,
}

/// Whether clients speak TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    None,
    /// As each client likes.
    Optional,
    Required,
}

/// A running edge.
pub struct Edge {
    shared: Arc<Shared>,
    /// There is one if some door has TLS.
    tls_config: Option<TlsConfigHandle>,
    addresses: Vec<String>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Limits {
    /// The limits that etcd's flags do not set.
    pub fn new(receive_bytes_max: usize) -> Limits {
        let (stream_window, granted_bytes_max, in_flight_max) = (256 << 10, 16 << 20, 1024);
        Limits {
            receive_bytes_max,
            concurrent_streams_max: u32::MAX,
            stream_window,
            connection_window: 16 << 20,
            granted_bytes_max,
            // Clients send some of each message in turn: all that may be in flight can be nearly whole at once.
            assembly_bytes_max: in_flight_max * stream_window as usize
                + granted_bytes_max
                + receive_bytes_max,
            deferred_bytes_max: 16 << 20,
            overhead_bytes_max: 64 << 20,
            in_flight_max,
            orphan_time: 1_000_000,
            pending_bytes_max: 4 << 20,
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
            descriptors_max: usize::MAX,
        }
    }
}

impl Edge {
    /// Opens the listeners and starts the thread. `wake` is called when calls wait and none did before.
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
            poll,
            listeners,
            options.listeners,
            options.long_running_paths,
            context,
            shared.clone(),
            options.clock_offset,
        );
        server.handshakes = handshakes;
        let thread = std::thread::Builder::new()
            .name("edge".into())
            .spawn(move || server.run())
            .map_err(start_error)?;
        Ok(Edge {
            shared,
            tls_config,
            addresses,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// What the listeners are bound to, in the order of the options.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Copies whole call records into `into`; 0 when none is left, and then the next one wakes.
    pub fn drain(&self, into: &mut [u8]) -> Result<usize, BufferTooSmall> {
        let filled = self.shared.calls.receive(into)?;
        self.shared.on_calls_drained();
        Ok(filled)
    }

    /// See `Counters`.
    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// What handshakes go by from now on. Where an error is returned, all stays as it was.
    pub fn set_tls(&self, settings: &TlsSettings) -> Result<(), String> {
        let config = TlsConfig::new(settings, &PROTOCOLS)?;
        if let Some(handle) = &self.tls_config {
            handle.set(config);
        }
        Ok(())
    }

    /// Unary calls that take so many microseconds, or more, are told of from now on.
    pub fn set_slow_after(&self, microseconds: u64) {
        self.shared.set_slow_after(microseconds);
    }

    /// No wake-up is made after this.
    pub fn clear_wake(&self) {
        self.shared.calls.clear_wake();
    }

    /// Sends clients away, waits for their calls up to `grace` milliseconds, and ends the thread.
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
