//! The state of one edge thread and of its clients. The files next to this one add methods.

use super::config::{ListenerConfig, ProbeConfig};
use crate::edge::batch::{call_kind, is_urgent};
use crate::edge::call_queue::ReadGate;
use crate::edge::calls::context::Context;
use crate::edge::http1::splice::{Side, Splice};
use crate::edge::http2::connection::{Connection, OutBuffer};
use crate::edge::inbox::Replies;
use crate::edge::inbox::Shutdown;
use crate::edge::shared::Shared;
use crate::edge::socket::{Listener, Socket};
use crate::edge::usage::Usage;
use crate::tls::HandshakePool;
use mio::{Registry, Token};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// The thread that owns the listeners, the handshake pool and the budget of file descriptors.
pub const ACCEPTOR: usize = 0;
pub const WAKER_TOKEN: Token = Token(0);
/// Maximum number of bytes read from one socket at a time, so that one client cannot starve other clients.
pub(super) const READ_BYTES: usize = 64 << 10;
/// Maximum size of an incomplete frame left over from the previous read.
const LEFTOVER_BYTES_MAX: usize = 16 << 10 | 16;
/// Required size of the server's read buffer.
const BUFFER_BYTES: usize = LEFTOVER_BYTES_MAX + READ_BYTES;
/// Time for which records that are not urgent may wait for another reason to wake JavaScript.
const WAKE_DELAY_US: u64 = 100_000;
pub(super) const LIVE: &str = "the client slot is in use";

/// The protocol state of a client connection.
pub enum ClientState {
    /// The protocol is not known yet. Holds the bytes received so far.
    Unknown(Vec<u8>),
    Http2(Box<Connection>),
    Http1(Box<Splice>),
    /// The connection is closing after an error or a shutdown. Its remaining output is flushed and its input is
    /// discarded.
    Lingering {
        since: u64,
        out: OutBuffer,
    },
}

pub struct Client {
    pub socket: Socket,
    pub remote: String,
    /// Common name of the client's certificate, if certificates identify users.
    pub common_name: String,
    /// Index of the listener that accepted the client.
    pub listener: usize,
    pub state: ClientState,
    /// Unprocessed input: an incomplete frame or, if `paused`, everything that the connection has not consumed.
    pub leftover: Vec<u8>,
    /// Whether `leftover` may contain complete frames, which must be processed before the socket is read again.
    pub paused: bool,
    /// Whether an event has reported that the client closed its side. No further event may come, so the socket is read
    /// until end of stream.
    pub is_read_closed: bool,
    /// Time at which the client connected, or at which it sent its first bytes.
    pub since: u64,
    /// Whether the client is in `Server::readable`.
    pub readable: bool,
    /// Whether the client is in `Server::dirty`.
    pub dirty: bool,
    /// Whether the socket's send buffer is full.
    pub full: bool,
    /// Whether a shutdown has waited for a call of this client.
    pub is_awaited: bool,
}

impl Client {
    /// Creates a client whose protocol is not known yet.
    pub fn new(socket: Socket, remote: String, listener: usize) -> Client {
        Client {
            socket,
            remote,
            common_name: String::new(),
            listener,
            state: ClientState::Unknown(Vec::new()),
            leftover: Vec::new(),
            paused: false,
            is_read_closed: false,
            since: 0,
            readable: false,
            dirty: false,
            full: false,
            is_awaited: false,
        }
    }
}

/// A shutdown in progress. See `shutdown.rs`.
pub(super) struct Closing {
    pub request: Arc<Shutdown>,
    /// Whether each method's path is in `Shutdown::stream_paths`.
    pub is_stream: Vec<bool>,
    pub deadline: u64,
    pub next_check: u64,
}

/// The state of one edge thread: listeners, clients and timers.
pub struct Server {
    pub(super) thread: usize,
    pub(super) registry: Registry,
    /// `None` for a listener that is offline. Empty during a shutdown, and on threads other than `ACCEPTOR`.
    pub(super) listeners: Vec<Option<Listener>>,
    /// The configuration of each listener, in the same order as `listeners`.
    pub(super) listener_configs: Vec<ListenerConfig>,
    /// See `Options::long_running_paths`.
    pub(super) long_running_paths: Vec<String>,
    pub probes: Option<ProbeConfig>,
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
    pub(super) read_gate: ReadGate,
    /// This thread's part of `Shared::usage`.
    pub(super) usage: Usage,
    /// Size of the replies that have been delivered, but still count in `Shared::queued_reply_bytes`.
    pub(super) delivered_bytes: usize,
    /// An empty list, to be swapped with that of the priority replies.
    pub(super) replies: Vec<Replies>,
    /// The current batch of bulk replies. The records from `bulk_start` on have not been delivered yet.
    pub(super) bulk: Option<Replies>,
    pub(super) bulk_start: usize,
    pub(super) buffer: Vec<u8>,
    pub(super) next_connection: u32,
    /// Whether connection IDs have wrapped around, so that the next one may still be in use.
    pub(super) ids_wrapped: bool,
    /// Time at which to wake JavaScript for records that are not urgent, unless it has read them by then.
    pub(super) wake_at: Option<u64>,
    pub(super) next_tick: u64,
    pub(super) next_second: u64,
    /// Time at which to retry accepting, and to retry connecting the clients in `awaiting_http_server`.
    pub(super) retry_at: Option<u64>,
    pub(super) awaiting_http_server: Vec<u32>,
    /// End time and client slot of each delayed handshake, in order. The client may have disconnected since.
    pub(super) delayed_handshakes: VecDeque<(u64, u32)>,
    /// Whether JavaScript has been told to start the HTTP server.
    pub(super) http_server_requested: bool,
    /// Whether a connection to the HTTP server has succeeded, so that it also accepts channels.
    pub(super) is_http_server_up: bool,
    /// Serial number of the last channel to the HTTP server.
    pub(super) last_channel: u32,
    /// Total bytes of HTTP/1.1 requests buffered in all connections.
    pub(super) http_bytes: usize,
    /// Maps the call ID of each non-gRPC HTTP/2 request to the slot of the virtual client that relays it.
    pub(super) relays: HashMap<u32, u32>,
    /// Number of clients that are known to use HTTP/2.
    pub(super) http2_clients: usize,
    /// On `ACCEPTOR`, the number of connections of each thread.
    pub(super) assigned: Vec<usize>,
    /// On `ACCEPTOR`, the threads in the order in which they last got a connection.
    pub(super) assignment_order: Vec<usize>,
    /// For each listener, the number of its reserved descriptors that are in use (see `admission.rs`).
    pub(super) reserve_used: Vec<usize>,
    /// The first poll token that belongs to a client.
    client_tokens: usize,
    /// A requested shutdown, which only the edge thread itself may start.
    pub(super) requested_shutdown: Option<Arc<Shutdown>>,
    pub(super) closing: Option<Closing>,
}

/// The source of a poll event.
pub(super) enum Target {
    Waker,
    Listener(usize),
    Client(u32, Side),
}

impl Server {
    pub fn new(
        registry: Registry,
        listeners: Vec<Listener>,
        listener_configs: Vec<ListenerConfig>,
        long_running_paths: Vec<String>,
        context: Context,
        shared: Arc<Shared>,
        thread: usize,
    ) -> Server {
        Server {
            thread,
            read_gate: ReadGate::new(shared.calls.clone(), thread),
            usage: Usage::default(),
            delivered_bytes: 0,
            assigned: vec![0; shared.threads()],
            assignment_order: (ACCEPTOR + 1..shared.threads()).chain([ACCEPTOR]).collect(),
            client_tokens: 1 + listeners.len(),
            reserve_used: vec![0; listeners.len()],
            registry,
            listeners: listeners.into_iter().map(Some).collect(),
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
            bulk: None,
            bulk_start: 0,
            buffer: vec![0; BUFFER_BYTES],
            next_connection: 1 + thread as u32,
            ids_wrapped: false,
            wake_at: None,
            next_tick: 0,
            next_second: 0,
            retry_at: None,
            awaiting_http_server: Vec::new(),
            delayed_handshakes: VecDeque::new(),
            http_server_requested: false,
            is_http_server_up: false,
            last_channel: 0,
            http_bytes: 0,
            relays: HashMap::new(),
            http2_clients: 0,
            requested_shutdown: None,
            closing: None,
        }
    }

    pub(super) fn target(&self, token: Token) -> Target {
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

    /// Passes the accumulated call records to JavaScript.
    pub(super) fn flush_records(&mut self) {
        if let Some(load) = &mut self.context.load {
            load.flush(self.context.now, &mut self.context.records);
        }
        let records = &mut self.context.records;
        if is_urgent(records) {
            self.shared.calls.submit(records);
            self.wake_at = None;
        } else if !records.is_empty() {
            self.shared.calls.records.append(records);
            self.wake_at.get_or_insert(self.context.now + WAKE_DELAY_US);
        }
    }

    /// Schedules a client to be read again, including one from `awaiting_http_server`.
    pub(super) fn mark_readable(&mut self, slot: u32) {
        if let Some(client) = self.clients[slot as usize].as_mut() {
            mark(&mut client.readable, &mut self.readable, slot);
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
        } else {
            drop(client.socket);
            self.report_closed(client.listener);
        }
        self.context.large_requests.forget(slot);
        self.freed.push(slot);
        self.update_connection_count();
    }
}

/// Adds a client's slot to `list`, unless `marked` shows that it is already there.
pub(super) fn mark(marked: &mut bool, list: &mut Vec<u32>, slot: u32) {
    if !std::mem::replace(marked, true) {
        list.push(slot);
    }
}
