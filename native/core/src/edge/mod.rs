//! The edge: the client-facing server, which implements HTTP/2 and gRPC framing on one dedicated thread.
//!
//! The edge passes calls to JavaScript in batches (`batch.rs`), and any JavaScript thread can send reply batches back.
//! Connections on the same port that are not HTTP/2 are proxied to the HTTP server (`http1/splice.rs`). HTTP/2
//! connections negotiated by ALPN can also carry non-gRPC requests (`server/relay.rs`).
//!
//! The layers, from the top down. Each imports only those below it, and a tidy rule rejects import cycles.
//!
//! 1. `server/`: the event loop and socket I/O.
//! 2. `http2/`: the state of one HTTP/2 connection, without I/O.
//! 3. `http1/`: the HTTP/1.1 proxy.
//! 4. `calls/`: the calls in flight, and the other state that all connections share.
//! 5. `wire/`: HTTP/2 frames, HPACK and gRPC.
//! 6. The interfaces to JavaScript (`batch.rs`, `channel.rs`, `counters.rs`, `gateway.rs`, `shared.rs`) and to the network
//!    (`socket.rs`, `tunnel.rs`), and the budget that HTTP/2 and HTTP/1.1 share (`large_requests.rs`).
//!
//! `shared.rs` holds the state that JavaScript threads access without the server's mutex.
//!
//! Usage: call [`Edge::start`] with a wake-up function. After each wake-up, call [`Edge::drain`] until it returns 0,
//! and respond with [`reply_batch`]. [`Edge::close`] shuts down gracefully.
//!
//! Invariant: memory is bounded. Calls wait for JavaScript in an 8 MiB queue, and no socket is read while it is full.
//! [`Limits`] bounds what one connection may hold.

mod batch;
mod calls;
mod channel;
mod counters;
mod gateway;
mod http1;
mod http2;
mod large_requests;
mod server;
mod shared;
pub(crate) mod socket;
mod tunnel;
mod wire;

pub use crate::tls::TlsSettings;
pub use batch::{REPLY_HEADER_BYTES, reply_kind, seal_reply};
pub use calls::call_table::MethodKind;
pub use calls::context::Method;
pub use calls::limits::Limits;
pub use counters::{Counters, PER_METHOD, TOTALS, VersionCount};
pub use gateway::{BALANCER, set_gateway_mailbox, set_gateway_unsent_bytes};
pub use server::config::{ListenerConfig, ProbeConfig, Tls};
pub use shared::{gateway_submit, pending_reply_bytes, reply_batch, reply_to_call};
pub use socket::{Address, ListenError, Listener};
pub use wire::{frame, grpc, header_field, hpack};

use crate::audit::{Audit, Lines};
use crate::queue::byte_queue::BufferTooSmall;
use crate::tls::{HandshakePool, TlsConfig, TlsConfigHandle};
use calls::context::Context;
use mio::{Poll, Token, Waker};
use server::event_loop;
use server::state::{Server, WAKER_TOKEN};
use shared::Shared;
use std::io;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::JoinHandle;

const HANDSHAKE_THREADS_MAX: usize = 4;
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

/// A running edge.
pub struct Edge {
    shared: Arc<Shared>,
    /// The edge thread owns the server, and drops it when it ends.
    server: Weak<Mutex<Server>>,
    /// Handle for replacing the TLS configuration. Present if any listener uses TLS.
    tls_config: Option<TlsConfigHandle>,
    addresses: Vec<String>,
    thread: Mutex<Option<JoinHandle<()>>>,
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
        for (index, config) in options.listeners.iter().enumerate() {
            listeners.push(Listener::open_registered(
                &config.address,
                config.shared,
                poll.registry(),
                Token(1 + index),
            )?);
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
        let owned = Arc::new(Mutex::new(server));
        let server = Arc::downgrade(&owned);
        let thread = std::thread::Builder::new()
            .name("edge".into())
            .spawn(move || event_loop::run(&owned, poll))
            .map_err(start_error)?;
        Ok(Edge {
            shared,
            server,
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

    /// Closes the listeners and connections of clients, but not those for metrics.
    pub fn go_offline(&self) {
        self.between_iterations(Server::go_offline);
    }

    /// Opens the listeners that `go_offline` has closed.
    pub fn go_online(&self) -> Result<(), ListenError> {
        self.between_iterations(Server::go_online).unwrap_or(Ok(()))
    }

    /// Changes the server while the edge thread waits for events. Returns `None` after a shutdown.
    fn between_iterations<T>(&self, change: impl FnOnce(&mut Server) -> T) -> Option<T> {
        let server = self.server.upgrade()?;
        let result = change(&mut server.lock().unwrap_or_else(PoisonError::into_inner));
        self.shared.wake();
        Some(result)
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
