//! The iterations of the edge's event loop (`event_loop.rs`), which handle all sockets, replies and timers.
//!
//! Each iteration accepts, reads and parses, passes the new calls to JavaScript with at most one
//! wake-up, delivers the replies, and writes each connection's output with one system call. Sockets are registered
//! once, edge-triggered, so a connection stays in `readable` until a read finds its socket empty.

use super::batch::call_kind;
use super::context::Context;
use super::http1::splice::Side;
use super::keepalive::TickAction;
use super::load_samples::LoadSampler;
use super::shared::Shared;
use super::socket::{Listener, Socket};
use super::socket_io::{BUFFER_BYTES, Client, ClientState};
use super::{ListenerConfig, ProbeConfig};
use crate::tls::HandshakePool;
use mio::event::Event;
use mio::{Events, Registry, Token};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

pub const WAKER_TOKEN: Token = Token(0);
/// Microseconds within which a client must complete its protocol preface after it sends the first byte. A client that
/// has sent nothing may be a pooled connection, so it is closed after this time only if other clients are waiting to be
/// accepted.
pub(super) const PREFACE_TIMEOUT_US: u64 = 120_000_000;
/// Microseconds that a client has to read the remaining output after the final GOAWAY, as in grpc-go. The shutdown
/// grace period may end sooner.
const LINGER_US: u64 = 1_000_000;
const TICK_US: u64 = 1_000_000;
/// Minimum interval between ticks, however short the keepalive timeout is.
const TICK_MIN_US: u64 = 10_000;
/// Maximum number of expired calls that are failed per loop iteration.
const EXPIRED_MAX: usize = 1024;
/// The state of the edge thread: listeners, clients and timers.
pub struct Server {
    pub(super) registry: Registry,
    pub(super) listeners: Vec<Listener>,
    /// The configuration of each listener, in the same order as `listeners`.
    pub(super) listener_configs: Vec<ListenerConfig>,
    /// See `Options::long_running_paths`.
    pub(super) long_running_paths: Vec<String>,
    pub(super) probes: Option<ProbeConfig>,
    /// The TLS handshake pool, if any listener uses TLS. Must be set before `run`.
    pub handshakes: Option<HandshakePool>,
    pub(super) clients: Vec<Option<Client>>,
    pub(super) free: Vec<u32>,
    /// Slots freed in this loop iteration. They are not reused yet, because pending events may still refer to them.
    pub(super) freed: Vec<u32>,
    pub(super) readable: Vec<u32>,
    /// Slots of the clients that may have output to write.
    pub(super) dirty: Vec<u32>,
    pub(super) context: Context,
    pub(super) shared: Arc<Shared>,
    pub(super) replies: Vec<u8>,
    /// The current batch of bulk replies. The records from `bulk_start` on have not been delivered yet.
    pub(super) bulk: Vec<u8>,
    pub(super) bulk_start: usize,
    pub(super) buffer: Vec<u8>,
    started: Instant,
    clock_offset: u64,
    pub(super) next_connection: u32,
    /// Whether connection IDs have wrapped around, so that the next one may still be in use.
    pub(super) ids_wrapped: bool,
    next_tick: u64,
    next_second: u64,
    /// Time at which to retry accepting, and to retry connecting the clients in `awaiting_http_server`.
    pub(super) retry_at: Option<u64>,
    pub(super) awaiting_http_server: Vec<u32>,
    /// End time and client slot of each delayed handshake, in order. The client may have disconnected since.
    pub(super) delayed_handshakes: VecDeque<(u64, u32)>,
    /// Whether JavaScript has been told to start the HTTP server.
    pub(super) http_server_requested: bool,
    /// Total bytes of HTTP/1.1 requests buffered in all connections.
    pub(super) http_bytes: usize,
    /// Maps the call ID of each non-gRPC HTTP/2 request to the slot of the virtual client that relays it.
    pub(super) relays: HashMap<u32, u32>,
    /// Number of clients that are known to use HTTP/2.
    pub(super) http2_clients: usize,
    /// Whether accepting is paused because the file descriptor limit has been reached.
    pub(super) at_descriptor_limit: bool,
    /// The first poll token that belongs to a client.
    client_tokens: usize,
    pub(super) close_at: Option<u64>,
}

/// The source of a poll event.
enum Target {
    Waker,
    Listener(usize),
    Client(u32, Side),
}

impl Server {
    /// Creates the server. `clock_offset` is the current time in microseconds since the process started.
    pub fn new(
        registry: Registry,
        listeners: Vec<Listener>,
        listener_configs: Vec<ListenerConfig>,
        long_running_paths: Vec<String>,
        context: Context,
        shared: Arc<Shared>,
        clock_offset: u64,
    ) -> Server {
        Server {
            client_tokens: 1 + listeners.len(),
            registry,
            listeners,
            listener_configs,
            long_running_paths,
            probes: None,
            handshakes: None,
            clients: Vec::new(),
            free: Vec::new(),
            freed: Vec::new(),
            readable: Vec::new(),
            dirty: Vec::new(),
            context,
            shared,
            replies: Vec::new(),
            bulk: Vec::new(),
            bulk_start: 0,
            buffer: vec![0; BUFFER_BYTES],
            started: Instant::now(),
            clock_offset,
            next_connection: 1,
            ids_wrapped: false,
            next_tick: 0,
            next_second: 0,
            retry_at: None,
            awaiting_http_server: Vec::new(),
            delayed_handshakes: VecDeque::new(),
            http_server_requested: false,
            http_bytes: 0,
            relays: HashMap::new(),
            http2_clients: 0,
            at_descriptor_limit: false,
            close_at: None,
        }
    }

    /// Runs one iteration of the event loop.
    pub(super) fn iterate(&mut self, events: &Events) {
        self.update_clock();
        for event in events {
            self.handle_event(event);
        }
        self.retry();
        self.process_handshake_results();
        self.read_all();
        self.relay();
        self.flush_records();
        self.deliver_replies();
        self.run_timers();
        self.write_output();
        self.free.append(&mut self.freed);
    }

    /// Delivers and writes the queued replies between two iterations.
    pub(super) fn write_replies(&mut self) {
        self.update_clock();
        self.deliver_replies();
        self.write_output();
    }

    fn write_output(&mut self) {
        // A client that has received its response must see gauges that no longer count the call.
        self.update_gauges();
        self.flush_records();
        self.write_all();
        self.relay();
        self.update_gauges();
        if let Some(lines) = &mut self.context.audit {
            lines.submit();
        }
    }

    fn update_clock(&mut self) {
        self.context.now = self.clock_offset + self.started.elapsed().as_micros() as u64;
        self.context.limits.slow_after = self.shared.slow_after();
        self.context.handshake_delay = self.shared.handshake_delay();
    }

    /// Cancels the calls that outlasted the grace period of a shutdown, because they still need their audit lines.
    pub(super) fn cancel_remaining_calls(&mut self) {
        for client in self.clients.iter_mut().flatten() {
            if let ClientState::Http2(connection) = &mut client.state {
                connection.cancel_all_calls(&mut self.context);
            }
        }
    }

    pub(super) fn is_shutdown_complete(&self) -> bool {
        self.close_at
            .is_some_and(|at| self.live_clients() == 0 || self.context.now >= at)
    }

    /// Returns whether work is pending, so that the loop must not block.
    pub(super) fn is_busy(&self) -> bool {
        let can_read = !self.readable.is_empty() && self.shared.may_read();
        can_read || !self.dirty.is_empty() || self.bulk_start < self.bulk.len()
    }

    /// Returns the time of the next timer, or `None` if there is none.
    pub(super) fn next_timer(&self) -> Option<u64> {
        let tick = (self.live_clients() > 0).then_some(self.next_tick);
        let times = [
            tick,
            self.context.deadlines.next(),
            self.context.load.as_ref().and_then(LoadSampler::due_at),
            self.retry_at,
            self.delayed_handshakes.front().map(|&(at, _)| at),
            self.close_at,
        ];
        times.into_iter().flatten().min()
    }

    /// Returns the time until the next timer, or `None` if there is none.
    pub(super) fn timeout(&self) -> Option<Duration> {
        let at = self.next_timer()?;
        let now = self.clock_offset + self.started.elapsed().as_micros() as u64;
        Some(Duration::from_micros(at.saturating_sub(now)))
    }

    fn target(&self, token: Token) -> Target {
        match token.0.checked_sub(self.client_tokens) {
            Some(index) => {
                let side = if index % 2 == 0 {
                    Side::Client
                } else {
                    Side::Server
                };
                Target::Client((index / 2) as u32, side)
            }
            None => token
                .0
                .checked_sub(1)
                .map_or(Target::Waker, Target::Listener),
        }
    }

    /// Returns the poll token for a client's socket or, with `Side::Server`, for its connection to the HTTP server.
    pub(super) fn token(&self, slot: u32, side: Side) -> Token {
        Token(self.client_tokens + slot as usize * 2 + usize::from(side == Side::Server))
    }

    fn handle_event(&mut self, event: &Event) {
        match self.target(event.token()) {
            Target::Waker => {}
            Target::Listener(index) => self.accept(index),
            Target::Client(slot, side) => {
                let Some(client) = self.clients[slot as usize].as_mut() else {
                    return;
                };
                if side == Side::Client {
                    client.is_read_closed |= event.is_read_closed();
                }
                if let ClientState::Http1(splice) = &mut client.state {
                    splice.mark_ready(side, event.is_read_closed());
                }
                if event.is_writable() {
                    client.full = false;
                    mark(&mut client.dirty, &mut self.dirty, slot);
                }
                // Reading is suspended while the socket's send buffer is full, so any event may allow it to resume.
                mark(&mut client.readable, &mut self.readable, slot);
            }
        }
    }

    /// Passes the accumulated call records to JavaScript.
    pub(super) fn flush_records(&mut self) {
        if let Some(load) = &mut self.context.load {
            load.flush(self.context.now, &mut self.context.records);
        }
        if !self.context.records.is_empty() {
            self.shared.calls.append(&mut self.context.records);
            self.shared.calls.wake_if_due();
        }
    }

    /// Expires deadlines, starts a requested shutdown and runs the periodic tick.
    fn run_timers(&mut self) {
        let now = self.context.now;
        for _ in 0..EXPIRED_MAX {
            let Some(id) = self.context.deadlines.pop_due(now, &mut self.context.calls) else {
                break;
            };
            let slot = self.context.calls.at(id).connection;
            if let Some(ClientState::Http2(connection)) = self.clients[slot as usize]
                .as_mut()
                .map(|client| &mut client.state)
            {
                connection.expire(id, &mut self.context);
            }
            self.mark_dirty(slot);
        }
        self.resume_handshakes();
        if self.close_at.is_none()
            && let Some(grace) = self.shared.closing()
        {
            self.start_shutdown(grace);
        }
        if now >= self.next_tick {
            self.next_tick =
                now + (self.context.limits.probe_timeout / 2).clamp(TICK_MIN_US, TICK_US);
            self.tick();
        }
    }

    fn update_gauges(&self) {
        let counters = &self.context.counters;
        counters.set_calls(self.context.calls.live());
        counters.set_pending(self.context.pending_bytes + self.bulk.len() - self.bulk_start);
    }

    pub(super) fn tick(&mut self) {
        let now = self.context.now;
        let is_second = now >= self.next_second;
        if is_second {
            self.next_second = now + 1_000_000;
        }
        for slot in 0..self.clients.len() as u32 {
            let Some(client) = self.clients[slot as usize].as_mut() else {
                continue;
            };
            let should_close = match &mut client.state {
                ClientState::Unknown(head) => {
                    now >= client.since + PREFACE_TIMEOUT_US
                        && (!head.is_empty() || self.at_descriptor_limit)
                }
                ClientState::Lingering { since, .. } => now >= *since + LINGER_US,
                ClientState::Http1(splice) => is_second && !splice.on_second_tick(),
                ClientState::Http2(connection) => {
                    if is_second {
                        connection.on_second_tick(&mut self.context);
                    }
                    connection.tick(&mut self.context) == TickAction::Close
                        || connection.is_stalled(&self.context)
                }
            };
            if should_close {
                self.drop_client(slot);
            } else {
                self.mark_dirty(slot);
            }
        }
    }

    fn start_shutdown(&mut self, grace: u64) {
        self.close_at = Some(self.context.now + grace * 1000);
        self.listeners.clear();
        for slot in 0..self.clients.len() as u32 {
            let Some(client) = self.clients[slot as usize].as_mut() else {
                continue;
            };
            match &mut client.state {
                ClientState::Http2(connection) => connection.start_shutdown(&self.context),
                ClientState::Http1(splice) => {
                    if !splice.start_shutdown() {
                        self.drop_client(slot);
                    }
                    continue;
                }
                ClientState::Unknown(_) | ClientState::Lingering { .. } => {
                    self.drop_client(slot);
                    continue;
                }
            }
            self.mark_dirty(slot);
        }
    }

    pub(super) fn mark_dirty(&mut self, slot: u32) {
        if let Some(client) = self.clients[slot as usize].as_mut() {
            mark(&mut client.dirty, &mut self.dirty, slot);
        }
    }

    pub(super) fn drop_client(&mut self, slot: u32) {
        let Some(mut client) = self.clients[slot as usize].take() else {
            return;
        };
        if let ClientState::Http2(connection) = &mut client.state {
            connection.cancel_all_calls(&mut self.context);
            self.context
                .put_connection_record(connection.id, call_kind::DISCONNECT, &[]);
        }
        if let ClientState::Http1(splice) = &client.state {
            self.http_bytes -= splice.buffered_bytes();
        }
        if matches!(
            client.state,
            ClientState::Http2(_) | ClientState::Lingering { .. }
        ) {
            self.http2_clients -= 1;
        }
        if let Socket::Relay(tunnel) = &client.socket {
            self.relay_ended(tunnel);
        }
        self.freed.push(slot);
        self.update_connection_count();
        self.on_descriptors_freed();
    }
}

/// Adds a client's slot to `list`, unless `marked` shows that it is already there.
pub(super) fn mark(marked: &mut bool, list: &mut Vec<u32>, slot: u32) {
    if !std::mem::replace(marked, true) {
        list.push(slot);
    }
}
