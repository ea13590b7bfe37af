//! The socket I/O of the event loop: reads client data, detects the protocol, and writes replies.

use super::state::{Client, ClientState, LIVE, READ_BYTES, Server, mark};
use crate::edge::batch::{call_kind, id_base, put_metadata, tag};
use crate::edge::calls::context::Context;
use crate::edge::channel::Channel;
use crate::edge::http1::head::HEAD_BYTES_MAX;
use crate::edge::http1::splice::{Security, Side, Splice, SpliceOptions, Step};
use crate::edge::http2::connection::{Connection, OutBuffer, RECORDS_BYTES_MAX, ServedProtocols};
use crate::edge::http2::load_samples::put_certificate;
use crate::edge::socket::{ReadResult, Socket, read_some, write_some};
use crate::edge::wire::frame::PREFACE;
use mio::net::UnixStream;
use std::io::{self, Write};

/// Maximum number of bytes written to one socket per loop iteration, so that one client cannot starve other clients.
const WRITE_BYTES: usize = 256 << 10;
/// A client with more unsent bytes than this counts as receiving large responses.
const SMALL_OUTPUT_BYTES_MAX: usize = 64 << 10;
/// Maximum number of clients with large responses that are written to per loop iteration, which takes about 1 ms. This
/// keeps large ranges from delaying new requests and small responses.
const LARGE_WRITES_MAX: usize = 4;

impl Server {
    fn client(&mut self, slot: u32) -> &mut Client {
        self.clients[slot as usize].as_mut().expect(LIVE)
    }

    pub(super) fn read_all(&mut self) {
        let mut slots = std::mem::take(&mut self.readable);
        let count = slots.len();
        for index in 0..count {
            let slot = slots[index];
            if !self.read_gate.try_read(count - index + self.readable.len()) {
                // The remaining clients go first when JavaScript has drained the call queue and wakes this thread.
                self.readable
                    .splice(..0, slots[index..count].iter().copied());
                break;
            }
            self.read(slot);
            if self.context.records.len() > RECORDS_BYTES_MAX {
                self.flush_records();
            }
        }
        if self.readable.is_empty() {
            slots.clear();
            self.readable = slots;
        }
    }

    fn read(&mut self, slot: u32) {
        let Some(client) = self.clients[slot as usize].as_mut() else {
            return;
        };
        client.readable = false;
        if let ClientState::Http1(splice) = &mut client.state {
            let is_under_pressure = self.http_bytes + self.context.elsewhere.http_bytes
                >= self.context.limits.http_bytes_max;
            let options = SpliceOptions {
                head_bytes_max: if is_under_pressure {
                    READ_BYTES
                } else {
                    HEAD_BYTES_MAX
                },
                long_running_paths: &self.long_running_paths,
            };
            self.http_bytes -= splice.buffered_bytes();
            let step = splice.run(&mut client.socket, &mut self.buffer, &options);
            self.http_bytes += splice.buffered_bytes();
            let is_admitted = splice.take_share(slot, &mut self.context.large_requests);
            match step {
                Step::Closed => return self.drop_client(slot),
                Step::Yield => self.mark_readable(slot),
                Step::Blocked if is_admitted => self.mark_readable(slot),
                Step::Blocked if splice.wants_server() => self.connect(slot),
                Step::Blocked => {}
            }
            return self.pump_relay(slot);
        }
        if client.full
            && matches!(&client.state, ClientState::Http2(connection) if connection.is_flooded(&self.context))
        {
            // The next poll event marks the client readable again.
            return;
        }
        let kept = client.leftover.len();
        self.buffer[..kept].copy_from_slice(&client.leftover);
        if client.paused {
            mark(&mut client.readable, &mut self.readable, slot);
            return self.process_input(slot, kept);
        }
        let end = kept + READ_BYTES;
        match read_some(&mut client.socket, &mut self.buffer[kept..end]) {
            ReadResult::WouldBlock => {}
            ReadResult::End | ReadResult::Failure => self.drop_client(slot),
            ReadResult::Bytes(count) => {
                if kept + count == end || client.is_read_closed {
                    mark(&mut client.readable, &mut self.readable, slot);
                }
                self.process_input(slot, kept + count);
            }
        }
    }

    /// Lets waiting clients send their large requests, as far as the budget allows.
    pub(super) fn admit_large_requests(&mut self) {
        while let Some(slot) = self.context.large_requests.next_turn() {
            match &mut self.clients[slot as usize].as_mut().expect(LIVE).state {
                ClientState::Http2(connection) => {
                    connection.grant_next(&mut self.context);
                    self.mark_dirty(slot);
                }
                ClientState::Http1(splice) => {
                    splice.take_share(slot, &mut self.context.large_requests);
                    self.mark_readable(slot);
                }
                ClientState::Unknown(_) | ClientState::Lingering { .. } => {}
            }
        }
    }

    /// Processes the first `length` bytes of `buffer`, which were read from this client.
    fn process_input(&mut self, slot: u32, length: usize) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        client.leftover.clear();
        match &mut client.state {
            ClientState::Unknown(head) => {
                if head.is_empty() {
                    client.since = self.context.now;
                }
                head.extend_from_slice(&self.buffer[..length]);
                self.detect_protocol(slot);
            }
            ClientState::Http2(connection) => {
                match connection.receive(&self.buffer[..length], &mut self.context) {
                    Ok(consumed) => {
                        client
                            .leftover
                            .extend_from_slice(&self.buffer[consumed.bytes..length]);
                        client.paused = consumed.paused;
                        if consumed.paused {
                            mark(&mut client.readable, &mut self.readable, slot);
                        }
                    }
                    Err(_) => self.linger(slot),
                }
                self.mark_dirty(slot);
            }
            ClientState::Http1(_) => unreachable!("HTTP/1 clients are read by their splice"),
            ClientState::Lingering { .. } => {}
        }
    }

    /// Returns an ID that no open connection has, even after the counter wraps around. Of `n` threads, each has
    /// every `n`th ID.
    pub(super) fn new_connection_id(&mut self) -> u32 {
        loop {
            let id = self.next_connection;
            self.next_connection =
                id.checked_add(self.shared.threads() as u32)
                    .unwrap_or_else(|| {
                        self.ids_wrapped = true;
                        1 + self.thread as u32
                    });
            let uses_id = |client: &Client| matches!(&client.state, ClientState::Http2(open) if open.id == id);
            if !self.ids_wrapped || !self.clients.iter().flatten().any(uses_id) {
                return id;
            }
        }
    }

    /// Detects HTTP/2 from the client's first bytes. Without TLS, and therefore without ALPN, etcd treats all HTTP/2
    /// traffic as gRPC.
    fn detect_protocol(&mut self, slot: u32) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        let ClientState::Unknown(head) = &mut client.state else {
            return;
        };
        let head = std::mem::take(head);
        let compared = head.len().min(PREFACE.len());
        let config = &self.listener_configs[client.listener];
        let serves_http = matches!(client.socket, Socket::Tls(_)) && config.http_path.is_some();
        let protocols = match (config.grpc, serves_http) {
            (true, true) => Some(ServedProtocols::Both),
            (true, false) => Some(ServedProtocols::Grpc),
            (false, true) => Some(ServedProtocols::Http),
            (false, false) => None,
        };
        let Some(protocols) = protocols.filter(|_| head[..compared] == PREFACE[..compared]) else {
            return self.start_http1(slot, head);
        };
        if compared < PREFACE.len() {
            client.state = ClientState::Unknown(head);
            return;
        }
        let id = self.new_connection_id();
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        let mut connection = Box::new(Connection::new(slot, id, &self.context));
        if self.context.audit.is_some() {
            connection.remote.clone_from(&client.remote);
            connection.common_name.clone_from(&client.common_name);
        }
        connection.protocols = protocols;
        if self.closing.is_some() {
            connection.start_shutdown(&self.context);
        }
        let mut metadata = Vec::new();
        put_metadata(&mut metadata, tag::REMOTE_ADDRESS, client.remote.as_bytes());
        if !client.common_name.is_empty() {
            put_metadata(
                &mut metadata,
                tag::COMMON_NAME,
                client.common_name.as_bytes(),
            );
        }
        if self.context.load.is_some() {
            put_certificate(&mut metadata, &client.socket);
            connection.origin.clone_from(&metadata);
        }
        client.state = ClientState::Http2(connection);
        self.http2_clients += 1;
        self.context
            .put_connection_record(id, call_kind::CONNECT, &metadata);
        self.delay_handshake(slot);
        let rest = head.len() - PREFACE.len();
        self.buffer[..rest].copy_from_slice(&head[PREFACE.len()..]);
        self.process_input(slot, rest);
    }

    /// Delays the handshake of a new HTTP/2 connection, if a delay is set.
    fn delay_handshake(&mut self, slot: u32) {
        if self.context.handshake_delay > 0
            && let Some(client) = &mut self.clients[slot as usize]
            && let ClientState::Http2(connection) = &mut client.state
        {
            let at = self.context.now + self.context.handshake_delay;
            connection.handshake_at = Some(at);
            self.delayed_handshakes.push_back((at, slot));
        }
    }

    /// Treats a connection that does not start with the HTTP/2 preface as HTTP/1.1. Invalid input is rejected by that
    /// parser.
    fn start_http1(&mut self, slot: u32, head: Vec<u8>) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        if self.listener_configs[client.listener].http_path.is_none() {
            return self.drop_client(slot);
        }
        self.http_bytes += head.len();
        let security = match client.socket {
            Socket::Tls(_) if !client.common_name.is_empty() => Security::ClientCertificate,
            Socket::Tls(_) => Security::Secure,
            _ => Security::Plain,
        };
        let mut splice = Box::new(Splice::new(head, security, client.remote.clone()));
        splice.mark_ready(Side::Client, client.is_read_closed);
        client.state = ClientState::Http1(splice);
        mark(&mut client.readable, &mut self.readable, slot);
    }

    /// Connects an HTTP/1.1 client to the HTTP server.
    fn connect(&mut self, slot: u32) {
        let listener = self.client(slot).listener;
        let is_metrics = self.listener_configs[listener].is_metrics;
        let assignment = match &self.client(slot).state {
            // The further HTTP threads serve only the gateway, which a metrics listener must not expose.
            ClientState::Http1(splice) if !is_metrics => splice.assignment(),
            _ => None,
        };
        let (thread, socket) = assignment.map_or((0, None), |assigned| {
            (assigned.thread, assigned.socket.clone())
        });
        if self.is_http_server_up && !self.has_http_socket() {
            self.last_channel = self.last_channel.wrapping_add(1);
            let id = id_base(self.thread) + slot;
            let channel = Channel::open(thread, id, self.last_channel, is_metrics);
            return self.connected(slot, Socket::Channel(Box::new(channel)), false);
        }
        let path = socket
            .as_deref()
            .or(self.listener_configs[listener].http_path.as_deref())
            .expect("served by HTTP");
        let mut is_probe = false;
        let connected = UnixStream::connect(path).or_else(|error| {
            let stream = self.connect_probe(slot, &error).ok_or(error)?;
            is_probe = true;
            Ok::<_, io::Error>(stream)
        });
        let server = match connected {
            Ok(stream) => Socket::Unix(stream),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                // The HTTP server's listen backlog is full.
                self.awaiting_http_server.push(slot);
                return self.schedule_retry();
            }
            Err(_) if self.closing.is_none() => {
                self.request_http_server();
                self.awaiting_http_server.push(slot);
                return self.schedule_retry();
            }
            Err(_) => return self.drop_client(slot),
        };
        self.is_http_server_up |= !is_probe;
        self.connected(slot, server, is_probe);
    }

    fn connected(&mut self, slot: u32, mut server: Socket, is_probe: bool) {
        let token = self.token(slot, Side::Server);
        if server.register(&self.registry, token).is_err() {
            return self.drop_client(slot);
        }
        if let ClientState::Http1(splice) = &mut self.client(slot).state {
            splice.connected(server);
            if is_probe {
                splice.disconnect_after_response();
            }
        }
        self.mark_readable(slot);
    }

    /// Connects to the probe server if `error` shows that the HTTP server is not listening, and the client's request is
    /// a health probe.
    fn connect_probe(&self, slot: u32, error: &io::Error) -> Option<UnixStream> {
        let probes = self.probes.as_ref()?;
        let ClientState::Http1(splice) = &self.clients[slot as usize].as_ref()?.state else {
            return None;
        };
        if error.kind() == io::ErrorKind::WouldBlock
            || !splice.is_get_of(&probes.http_paths)
            || !self.has_http_socket()
        {
            return None;
        }
        UnixStream::connect(&probes.socket_path).ok()
    }

    /// Tells JavaScript, once, to start the HTTP server. It is started lazily for its first client.
    fn request_http_server(&mut self) {
        if !std::mem::replace(&mut self.http_server_requested, true) {
            self.context
                .put_connection_record(0, call_kind::HTTP_WANTED, &[]);
        }
    }

    pub(super) fn write_all(&mut self) {
        let mut dirty = std::mem::take(&mut self.dirty);
        let mut large = Vec::new();
        for slot in dirty.drain(..) {
            if self.has_large_responses(slot) {
                large.push(slot);
            } else {
                self.write(slot);
            }
        }
        if self.dirty.is_empty() {
            self.dirty = dirty;
        }
        let waiting = large.split_off(large.len().min(LARGE_WRITES_MAX));
        for slot in large {
            self.write(slot);
        }
        // The clients that were skipped go first in the next iteration.
        self.dirty.splice(..0, waiting);
        // Writing may have dispatched deferred calls.
        self.flush_records();
    }

    /// Returns whether the client has large responses pending and its socket can accept data.
    fn has_large_responses(&self, slot: u32) -> bool {
        let Some(client) = &self.clients[slot as usize] else {
            return false;
        };
        match &client.state {
            ClientState::Http2(connection) => {
                !client.full && connection.unsent_bytes() > SMALL_OUTPUT_BYTES_MAX
            }
            _ => false,
        }
    }

    fn write(&mut self, slot: u32) {
        let Some(client) = self.clients[slot as usize].as_mut() else {
            return;
        };
        client.dirty = false;
        let step = match &mut client.state {
            ClientState::Http2(connection) => {
                if connection.delays_handshake(&self.context) {
                    return;
                }
                let (socket, full) = (&mut client.socket, &mut client.full);
                let step = write_replies(connection, socket, full, &mut self.context);
                if connection.is_drained() && connection.out.remaining() == 0 {
                    self.linger(slot);
                    return self.mark_dirty(slot);
                }
                step
            }
            ClientState::Lingering { out, .. } => match write_out(&mut client.socket, out) {
                None => Step::Closed,
                Some(all) => {
                    if all {
                        client.socket.shutdown_write();
                    }
                    Step::Blocked
                }
            },
            _ => Step::Blocked,
        };
        match step {
            Step::Closed => self.drop_client(slot),
            Step::Yield => mark(&mut client.dirty, &mut self.dirty, slot),
            Step::Blocked => {}
        }
    }

    /// Ends the connection but keeps the socket open, so that the remaining output reaches the client. Closing a socket
    /// while the client is still sending resets it, and the client would lose the data that it has not read.
    pub(super) fn linger(&mut self, slot: u32) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        let ClientState::Http2(connection) = &mut client.state else {
            return;
        };
        connection.cancel_all_calls(&mut self.context);
        let id = connection.id;
        let out = std::mem::take(&mut connection.out);
        client.paused = false;
        client.state = ClientState::Lingering {
            since: self.context.now,
            out,
        };
        self.context
            .put_connection_record(id, call_kind::DISCONNECT, &[]);
    }
}

/// Writes pending output, and yields after about `WRITE_BYTES`. Otherwise a client that reads as fast as the edge
/// writes would starve other clients.
fn write_replies(
    connection: &mut Connection,
    socket: &mut impl Write,
    full: &mut bool,
    context: &mut Context,
) -> Step {
    let mut written = 0;
    loop {
        // Yield with `out` empty, so that the next iteration's small replies go first.
        if written >= WRITE_BYTES && !*full && connection.unsent_bytes() > 0 {
            return Step::Yield;
        }
        connection.pump(context);
        let waiting = connection.out.remaining();
        if waiting == 0 {
            return Step::Blocked;
        }
        if *full {
            return Step::Blocked;
        }
        match write_out(socket, &mut connection.out) {
            None => return Step::Closed,
            Some(all) => *full = !all,
        }
        written += waiting - connection.out.remaining();
        connection.on_written();
    }
}

/// Writes once. Returns whether the buffer was written completely, or `None` if the socket has failed.
fn write_out(socket: &mut impl Write, out: &mut OutBuffer) -> Option<bool> {
    if out.remaining() > 0 {
        let count = write_some(socket, &out.bytes[out.start..])?;
        out.consume(count);
    }
    Some(out.remaining() == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::http2::tests::{Harness, SNAPSHOT, framed};
    use crate::edge::server::tests::server;
    use std::io::Read;

    /// Returns a connection with a snapshot response of more than 10 MiB pending, and windows large enough for all of
    /// it.
    fn snapshot_in_flight() -> Harness {
        let mut harness = Harness::new(|_| {});
        harness
            .frame(4, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff])
            .frame(8, 0, 0, &0x7000_0000u32.to_be_bytes())
            .open(1, SNAPSHOT)
            .data(1, true, &framed(b""));
        harness.deliver().expect("valid");
        let id = harness.calls()[0];
        harness.reply(id, 1, 0, &vec![9; 11 << 20], b"");
        harness
    }

    #[test]
    fn yields_to_other_clients_while_writing_to_a_fast_reader() {
        let mut harness = snapshot_in_flight();
        let (mut output, mut full, mut iterations) = (Vec::new(), false, 0);
        loop {
            let before = output.len();
            let step = write_replies(
                &mut harness.connection,
                &mut output,
                &mut full,
                &mut harness.context,
            );
            let written = output.len() - before;
            assert!(
                written <= WRITE_BYTES + (512 << 10),
                "{written} bytes in one iteration"
            );
            iterations += 1;
            match step {
                Step::Yield => {}
                Step::Blocked => break,
                Step::Closed => panic!("the connection must stay open"),
            }
        }
        assert!(
            iterations >= 7 && output.len() > 10 << 20,
            "{iterations} iterations"
        );
    }

    /// A socket that accepts at most 50,000 bytes per write.
    struct Slow(usize);

    impl Write for Slow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = bytes.len().min(50_000);
            self.0 += count;
            Ok(count)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn discards_written_bytes_on_a_slow_network() {
        let mut harness = snapshot_in_flight();
        let mut socket = Slow(0);
        while socket.0 < 10 << 20 {
            let mut full = false;
            write_replies(
                &mut harness.connection,
                &mut socket,
                &mut full,
                &mut harness.context,
            );
            assert!(full, "the socket accepts only part of the output");
            let held = harness.connection.out.bytes.len();
            assert!(held < 1 << 20, "{held} bytes after {}", socket.0);
        }
    }

    #[test]
    fn reads_from_a_client_that_leaves_responses_unread_until_it_floods() {
        let mut server = server().0;
        let (ours, mut theirs) = UnixStream::pair().expect("sockets");
        let harness = snapshot_in_flight();
        server.context = harness.context;
        let mut client = Client::new(Socket::Unix(ours), String::new(), 0);
        client.state = ClientState::Http2(Box::new(harness.connection));
        server.clients.push(Some(client));
        server.mark_dirty(0);
        while server.is_busy() {
            server.write_all();
        }
        assert!(server.client(0).full);
        // Returns whether the server reads 4 MiB of such frames.
        let mut reads_all = |frame: &[u8]| {
            let frames = frame.repeat(1000);
            (0..(4 << 20) / frames.len()).all(|_| {
                server.mark_readable(0);
                while server.is_busy() {
                    server.read_all();
                    server.write_all();
                }
                theirs.write_all(&frames).is_ok()
            })
        };
        // A frame of an unknown kind is ignored, and a PRIORITY frame without a payload causes a reset.
        assert!(reads_all(&[0, 0, 0, 99, 0, 0, 0, 0, 0]));
        assert!(!reads_all(&[0, 0, 0, 2, 0, 0, 0, 0, 3]));
    }

    #[test]
    fn lingers_after_goaway_until_the_client_closes() {
        let mut server = server().0;
        let (ours, mut reader) = UnixStream::pair().expect("sockets");
        let mut connection = Connection::new(0, 1, &server.context);
        connection.start_shutdown(&server.context);
        // The client does not acknowledge the ping after the first GOAWAY.
        server.context.now = 5_000_000;
        connection.tick(&server.context);
        assert!(connection.is_drained());
        let mut client = Client::new(Socket::Unix(ours), String::new(), 0);
        client.state = ClientState::Http2(Box::new(connection));
        server.clients.push(Some(client));
        (server.http2_clients, server.assigned[0]) = (1, 1);
        server.mark_dirty(0);
        while server.is_busy() {
            server.write_all();
        }
        assert!(matches!(
            server.client(0).state,
            ClientState::Lingering { .. }
        ));
        let mut sent = Vec::new();
        reader
            .read_to_end(&mut sent)
            .expect("the server has half-closed");
        assert!(!sent.is_empty());
        reader
            .write_all(&[0; 100])
            .expect("the server is still reading");
        drop(reader);
        // The first read returns the client's data, and the second one end of stream.
        for _ in 0..2 {
            assert!(server.clients[0].is_some());
            server.mark_readable(0);
            server.read_all();
        }
        assert!(server.clients[0].is_none());
    }

    #[test]
    fn writes_small_responses_first_and_large_ones_round_robin() {
        let mut server = server().0;
        let mut readers = Vec::new();
        // The last client has a small response.
        for slot in 0..=3 * LARGE_WRITES_MAX as u32 {
            let (ours, reader) = UnixStream::pair().expect("sockets");
            let mut connection = Connection::new(slot, slot + 1, &server.context);
            let is_short = slot == 3 * LARGE_WRITES_MAX as u32;
            connection.out.bytes = vec![
                0;
                if is_short {
                    100
                } else {
                    2 * SMALL_OUTPUT_BYTES_MAX
                }
            ];
            let mut client = Client::new(Socket::Unix(ours), String::new(), 0);
            client.state = ClientState::Http2(Box::new(connection));
            server.clients.push(Some(client));
            server.mark_dirty(slot);
            readers.push(reader);
        }
        let mut have_some = || {
            let mut has_some = |reader: &mut UnixStream| reader.read(&mut [0; 1]).is_ok();
            let readers = readers.iter_mut();
            Vec::from_iter(readers.map(&mut has_some))
        };
        for iteration in 1..=3 {
            server.write_all();
            let have_some = have_some();
            let (long, short) = have_some.split_at(3 * LARGE_WRITES_MAX);
            assert!(short[0] || iteration > 1);
            let count = iteration * LARGE_WRITES_MAX;
            assert!(
                long[..count].iter().all(|&has| has),
                "iteration {iteration}"
            );
            assert!(
                !long[count..].iter().any(|&has| has),
                "iteration {iteration}"
            );
        }
    }
}
