//! The edge: the client-facing server, which implements HTTP/2 and gRPC framing on dedicated threads.
//!
//! Each thread owns its connections and their calls, and its number is part of their call IDs. The first thread also
//! accepts new connections for all (`server/admission.rs`).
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
//! 4. `calls/`: the calls in flight, and the other state that a thread's connections share.
//! 5. `wire/`: HTTP/2 frames, HPACK and gRPC.
//! 6. `shared.rs`: all state that threads share. It consists of `call_queue.rs`, `doorbell.rs`, `inbox.rs`,
//!    `large_requests.rs` and `usage.rs`. After a change, run the model checker: `cargo test -p etcd-model`.
//! 7. The interfaces to JavaScript (`batch.rs`, `channel.rs`, `counters.rs`, `gateway.rs`) and to the network
//!    (`socket.rs`, `tunnel.rs`).
//!
//! Usage: call [`Edge::start`] with a wake-up function. After each wake-up, call [`Edge::drain`] until it returns 0,
//! and respond with [`reply_batch`]. [`Edge::close`] shuts down gracefully.
//!
//! Invariant: memory is bounded. Calls wait for JavaScript in an 8 MiB queue, and no socket is read while it is full.
//! [`Limits`] bounds what one connection may hold.

mod batch;
mod call_queue;
mod calls;
mod channel;
mod counters;
mod doorbell;
#[cfg(all(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod gateway;
mod http1;
mod http2;
mod inbox;
mod large_requests;
mod server;
mod shared;
pub(crate) mod socket;
mod tunnel;
mod usage;
mod wire;

pub use crate::tls::TlsSettings;
pub use batch::{REPLY_HEADER_BYTES, reply_kind, seal_reply};
pub use calls::call_table::MethodKind;
pub use calls::context::Method;
pub use calls::limits::Limits;
pub use counters::{PER_METHOD, TOTALS, VersionCount};
pub use gateway::{
    BALANCER, gateway_response_bytes, set_gateway_mailbox, set_gateway_response_bytes,
};
pub use inbox::Shutdown;
pub use server::config::{ListenerConfig, ProbeConfig, Tls};
pub use shared::{gateway_submit, pending_reply_bytes, reply_batch, reply_to_call};
pub use socket::{Address, ListenError, Listener};
pub use wire::{frame, grpc, header_field, hpack};

use crate::audit::{Audit, Lines};
use crate::queue::byte_queue::BufferTooSmall;
use crate::sync::lock;
use crate::tls::{HandshakePool, TlsConfig, TlsConfigHandle};
use calls::context::Context;
use counters::Counters;
use doorbell::Doorbell;
use inbox::Notice;
use mio::{Poll, Token, Waker};
use server::event_loop;
use server::state::{ACCEPTOR, Server, WAKER_TOKEN};
use shared::Shared;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::thread::JoinHandle;

/// There is a handshake thread for each edge thread, and at least this many if there are cores for them.
const HANDSHAKE_THREADS_MIN: usize = 4;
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
    /// Number of edge threads, from 1 to 16.
    pub threads: usize,
    /// The audit log, if auditing is enabled.
    pub audit: Option<Arc<Audit>>,
    /// Microseconds since the process started.
    pub clock_offset: u64,
}

/// A running edge.
pub struct Edge {
    shared: Arc<Shared>,
    /// Each thread owns its server, and drops it when it ends.
    servers: Vec<Weak<Mutex<Server>>>,
    counters: Vec<Arc<Counters>>,
    /// Handle for replacing the TLS configuration. Present if any listener uses TLS.
    tls_config: Option<TlsConfigHandle>,
    addresses: Vec<String>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Edge {
    /// Opens the listeners and starts the threads. `wake` is called when the call queue becomes non-empty.
    pub fn start(options: Options, wake: Box<dyn Fn() + Send>) -> Result<Edge, ListenError> {
        assert!((1..=batch::THREADS_MAX).contains(&options.threads));
        let start_error = |cause: io::Error| ListenError {
            what: "start the edge".into(),
            cause,
        };
        let pollers: io::Result<(Vec<_>, Vec<_>)> =
            (0..options.threads).map(|_| open_poller()).collect();
        let (polls, doorbells) = pollers.map_err(start_error)?;
        let mut listeners = Vec::new();
        for (index, config) in options.listeners.iter().enumerate() {
            listeners.push(Listener::open_registered(
                &config.address,
                config.shared,
                polls[ACCEPTOR].registry(),
                Token(1 + index),
            )?);
        }
        let shared = Shared::new(
            doorbells.into(),
            options.limits.large_request_bytes_max,
            options.clock_offset,
        );
        shared.calls.records.set_wake(wake);
        let mut edge = Edge {
            shared: Arc::new(shared),
            servers: Vec::new(),
            counters: Vec::new(),
            tls_config: None,
            addresses: listeners.iter().map(Listener::local_address).collect(),
            threads: Mutex::default(),
        };
        edge.set_slow_after(options.limits.slow_after);
        edge.set_handshake_delay(options.limits.initial_handshake_delay);
        shared::set_current(edge.shared.clone());
        if let Err(error) = edge.start_threads(&options, polls, listeners) {
            edge.close(Shutdown::default());
            return Err(start_error(error));
        }
        Ok(edge)
    }

    fn start_threads(
        &mut self,
        options: &Options,
        polls: Vec<Poll>,
        mut listeners: Vec<Listener>,
    ) -> io::Result<()> {
        let mut handshakes = options
            .tls
            .as_ref()
            .map(|tls| self.start_handshakes(tls))
            .transpose()?;
        self.tls_config = handshakes.as_ref().map(HandshakePool::config_handle);
        for (thread, poll) in polls.into_iter().enumerate() {
            let mut context = Context::new(
                options.limits.clone(),
                options.methods.clone(),
                &self.shared,
                thread,
            );
            context.audit = options.audit.clone().map(Lines::new);
            self.counters.push(context.counters.clone());
            // The first thread takes the listeners and the handshake pool.
            let mut server = Server::new(
                poll.registry().try_clone()?,
                std::mem::take(&mut listeners),
                options.listeners.clone(),
                options.long_running_paths.clone(),
                context,
                self.shared.clone(),
                thread,
            );
            server.handshakes = handshakes.take();
            server.probes = options.probes.clone();
            let server = Arc::new(Mutex::new(server));
            self.servers.push(Arc::downgrade(&server));
            let builder = std::thread::Builder::new().name("edge".into());
            lock(&self.threads).push(builder.spawn(move || event_loop::run(&server, poll))?);
        }
        (self.shared.direct_writer).get_or_init(|| event_loop::direct_writer(self.servers.clone()));
        Ok(())
    }

    fn start_handshakes(&self, settings: &TlsSettings) -> io::Result<HandshakePool> {
        let config = TlsConfig::new(settings, &PROTOCOLS).map_err(io::Error::other)?;
        let doorbells = self.shared.doorbells.clone();
        let threads = doorbells.len().max(HANDSHAKE_THREADS_MIN);
        HandshakePool::start(
            config,
            threads,
            Box::new(move || doorbells[ACCEPTOR].ring()),
        )
    }

    /// Returns the addresses that the listeners are bound to, in the order of `Options::listeners`.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Copies complete call records into `into` and returns the number of bytes copied. After this returns 0, the next
    /// record triggers a wake-up.
    pub fn drain(&self, into: &mut [u8]) -> Result<usize, BufferTooSmall> {
        self.shared.calls.drain(into)
    }

    /// Fills `into` with the counters for metrics: `PER_METHOD` for each method, and then `TOTALS`.
    pub fn read_counters(&self, into: &mut [f64]) {
        into.fill(0.0);
        self.counters.iter().for_each(|each| each.add_to(into));
    }

    /// Returns the call counts by client API version.
    pub fn client_versions(&self) -> Vec<VersionCount> {
        let mut versions = Vec::new();
        for counters in &self.counters {
            counters.add_versions_to(&mut versions);
        }
        versions
    }

    /// Replaces the TLS configuration for future handshakes, and ends the connections whose certificates it revokes.
    /// On error, the previous configuration stays in effect.
    pub fn set_tls(&self, settings: &TlsSettings) -> Result<(), String> {
        let config = TlsConfig::new(settings, &PROTOCOLS)?;
        if let Some(handle) = &self.tls_config {
            handle.set(config);
        }
        Ok(())
    }

    /// Sets the duration at which a unary call is reported as slow.
    pub fn set_slow_after(&self, microseconds: u64) {
        self.shared.slow_after.store(microseconds, Relaxed);
    }

    /// Sets the time for which new HTTP/2 connections wait for the server's SETTINGS frame.
    pub fn set_handshake_delay(&self, microseconds: u64) {
        self.shared.handshake_delay.store(microseconds, Relaxed);
        self.shared.doorbells.iter().for_each(Doorbell::ring);
    }

    /// Sends a graceful GOAWAY to all HTTP/2 clients, except those of the metrics listeners.
    pub fn redirect_clients(&self) {
        for thread in 0..self.shared.threads() {
            self.shared.notify(thread, Notice::Redirect);
        }
    }

    /// Closes the listeners and connections of clients, but not those for metrics.
    pub fn go_offline(&self) {
        self.between_iterations(Server::go_offline);
    }

    /// Opens the listeners that `go_offline` has closed.
    pub fn go_online(&self) -> Result<(), ListenError> {
        self.between_iterations(Server::go_online).unwrap_or(Ok(()))
    }

    /// Changes the server of the accepting thread while that waits for events. Returns `None` after a shutdown.
    fn between_iterations<T>(&self, change: impl FnOnce(&mut Server) -> T) -> Option<T> {
        let server = self.servers[ACCEPTOR].upgrade()?;
        let result = change(&mut lock(&server));
        self.shared.doorbells[ACCEPTOR].ring();
        Some(result)
    }

    /// Drops the wake-up function. It is not called after this returns.
    pub fn clear_wake(&self) {
        self.shared.calls.records.clear_wake();
    }

    /// Shuts down gracefully: sends GOAWAY to clients, waits for their calls, and joins the threads.
    pub fn close(&self, request: Shutdown) {
        self.shared
            .notify(ACCEPTOR, Notice::Shutdown(Arc::new(request)));
        for thread in lock(&self.threads).drain(..) {
            thread.join().expect("a panic aborts the process");
        }
        shared::clear_current(&self.shared);
        self.clear_wake();
    }
}

fn open_poller() -> io::Result<(Poll, Doorbell)> {
    let poll = Poll::new()?;
    let waker = Waker::new(poll.registry(), WAKER_TOKEN)?;
    // This fails only if the poller no longer exists, and then there is nothing to wake.
    Ok((poll, Doorbell::new(move || drop(waker.wake()))))
}
