//! Proxies an HTTP/1.1 connection on the gRPC port to the HTTP server's Unix socket.
//!
//! Requests are parsed just enough to find where each one ends. The HTTP server therefore gets complete, well-formed
//! heads and one request at a time. The next request waits until the previous response has been written to the client.
//! The HTTP server closes idle connections, so the splice reconnects on demand.
//!
//! A client may half-close the connection after its requests and still receive the responses. From then on there is no
//! way to detect that the client has gone, so requests that can block indefinitely are canceled at that point, as in
//! etcd.
//!
//! Invariants: each direction buffers at most one read buffer plus one head, and its source is not read until that data
//! has been written. A source is read only after a poll event, and then until a read finds it empty.

use super::body::Body;
use super::head::{self, Rejection};
use super::response::Response;
use crate::edge::gateway::{Assignment, BALANCER};
use crate::edge::large_requests::{LargeRequests, Share};
use crate::edge::socket::{ReadResult, Socket, read_some, write_some};
use std::mem;

/// Seconds within which a request head must arrive completely, as in etcd.
const HEAD_TIMEOUT_SECS: u32 = 300;
/// Seconds that a client has to read the final response before the connection is closed.
const LINGER_SECS: u32 = 2;
/// Seconds without a request after which the splice closes its connection to the HTTP server. This is shorter than that
/// server's own idle timeout.
const SERVER_IDLE_SECS: u32 = 5;
/// Maximum number of pipelined bytes to read ahead of the request in flight.
const READ_AHEAD_BYTES_MAX: usize = 64 << 10;
/// Exceeds the length of every path that a shutdown treats specially.
const PATH_BYTES_MAX: usize = 64;
/// A larger request body is read only with a share of the budget for large requests.
const SMALL_BODY_BYTES_MAX: u64 = 64 << 10;
/// Maximum size that a body counts as. A client can declare any length, but the HTTP server discards oversized bodies.
const SHARE_BYTES_MAX: u64 = 16 << 20;

/// The read state of the client socket or the server socket.
#[derive(Default)]
struct Source {
    /// Whether the socket may have data to read.
    ready: bool,
    /// Whether an event has reported that the remote side closed. Reading must then continue after a short read, to
    /// reach end of stream.
    ending: bool,
    ended: bool,
    /// Whether the socket has failed, so that it cannot be written either.
    failed: bool,
}

/// The state of the current request.
enum Stage {
    /// Reading a request head. The search for its end resumes at this offset.
    Head(usize),
    /// The head is complete, and is forwarded once there is a connection to the HTTP server and, for a large body, a
    /// share.
    HeadComplete(head::Request),
    /// Forwarding the request body.
    Body(Body),
    /// The whole request has been forwarded to the HTTP server.
    Sent,
    /// The connection is a WebSocket. Bytes pass through unchanged in both directions.
    Raw,
    /// The connection closes once the buffered output has been written to the client.
    Closing,
}

/// Server-wide options that apply to every splice.
pub struct SpliceOptions<'a> {
    /// Maximum size of a request head.
    pub head_bytes_max: usize,
    /// Paths of requests that can block indefinitely.
    pub long_running_paths: &'a [String],
}

/// The state of a connection after one round of I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The connection has ended.
    Closed,
    /// More work is ready, but the connection yields to other connections first.
    Yield,
    /// Nothing can be done until the next poll event.
    Blocked,
}

/// Identifies the client socket or the socket to the HTTP server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Client,
    Server,
}

/// A proxy between one HTTP/1.1 client and the HTTP server.
pub struct Splice {
    server: Option<Socket>,
    /// The HTTP thread that `server` leads to, if any thread could serve the last request. Otherwise it is thread 0.
    assignment: Option<Assignment>,
    /// Whether `server` must not receive another request.
    is_server_single_use: bool,
    client_source: Source,
    server_source: Source,
    stage: Stage,
    /// The response in progress. `None` if no response is expected or it is complete.
    response: Option<Response>,
    /// Whether the current request can block indefinitely.
    is_long_running: bool,
    /// The path of the last request, cut to `PATH_BYTES_MAX`.
    path: Vec<u8>,
    /// The current request's part of the budget for large requests, until its response starts.
    share: Option<Share>,
    /// Bytes from the client that have not been parsed yet.
    received: Vec<u8>,
    to_server: Vec<u8>,
    to_client: Vec<u8>,
    /// Whether the current request is the last one on this connection.
    closes: bool,
    /// Whether the client's half-close has been passed on to the HTTP server.
    server_write_closed: bool,
    /// Whether the write side of the client socket has been shut down.
    client_write_closed: bool,
    /// Lengths of `to_client` and `to_server` after the last attempt to write them.
    unsent: (usize, usize),
    /// Whether no request has been parsed on this connection yet.
    is_first: bool,
    /// Seconds since the stage last changed.
    seconds: u32,
    security: Security,
    /// The client's "ip:port", which is forwarded to the HTTP server.
    remote: String,
    /// Whether the client is a virtual one that relays an HTTP/2 request.
    is_relayed: bool,
}

/// The transport security of a client's connection, which is forwarded to the HTTP server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    Plain,
    /// TLS, without a certificate that identifies a user.
    Secure,
    /// TLS, with a client certificate whose common name may identify a user.
    ClientCertificate,
}

impl Splice {
    /// Creates a splice. `received` holds the bytes that the client has sent so far.
    pub fn new(received: Vec<u8>, security: Security, remote: String) -> Splice {
        Splice {
            security,
            remote,
            is_relayed: false,
            server: None,
            assignment: None,
            is_server_single_use: false,
            client_source: Source {
                ready: true,
                ..Source::default()
            },
            server_source: Source::default(),
            stage: Stage::Head(0),
            response: None,
            is_long_running: false,
            path: Vec::new(),
            share: None,
            received,
            to_server: Vec::new(),
            to_client: Vec::new(),
            closes: false,
            server_write_closed: false,
            client_write_closed: false,
            unsent: (0, 0),
            is_first: true,
            seconds: 0,
        }
    }

    /// Creates a splice for one HTTP/2 request whose head is complete (see `relay.rs`). The response is formatted as
    /// for an HTTP/1.0 client: the body follows the head without chunked encoding, and ends with the connection.
    pub fn relayed(head: Vec<u8>, security: Security, remote: String) -> Splice {
        Splice {
            is_relayed: true,
            ..Splice::new(head, security, remote)
        }
    }

    /// Returns whether every response was complete.
    pub fn is_response_complete(&self) -> bool {
        self.response.is_none()
    }

    /// Returns the HTTP thread that is to serve the waiting request, if the balancer has chosen one.
    pub fn assignment(&self) -> Option<&Assignment> {
        self.assignment.as_ref()
    }

    /// Supplies the connection to the HTTP server after `wants_server` returned true.
    pub fn connected(&mut self, server: Socket) {
        self.server = Some(server);
        self.server_source = Source::default();
        self.is_server_single_use = false;
    }

    /// Returns the size of the waiting request's body if it still needs a share.
    fn wanted_share(&self, request: &head::Request) -> Option<usize> {
        let Body::Length(bytes) = request.body else {
            return None;
        };
        let is_wanted =
            bytes > SMALL_BODY_BYTES_MAX && self.share.is_none() && !self.is_long_running;
        is_wanted.then_some(bytes.min(SHARE_BYTES_MAX) as usize)
    }

    /// Asks for a share if the waiting request needs one. Returns whether it got one now.
    pub fn take_share(&mut self, slot: u32, budget: &mut LargeRequests) -> bool {
        let Stage::HeadComplete(request) = &self.stage else {
            return false;
        };
        let Some(bytes) = self.wanted_share(request) else {
            return false;
        };
        self.share = budget.take(slot, bytes);
        self.share.is_some()
    }

    /// Handles a record from the HTTP server for the channel to it.
    pub fn receive_on_channel(&mut self, message: &[u8]) {
        if let Some(Socket::Channel(channel)) = &mut self.server {
            channel.receive(message);
            let is_closed = channel.is_closed;
            self.mark_ready(Side::Server, is_closed);
        }
    }

    /// Uses the current server connection only for the waiting request. The next request gets a new one.
    pub fn disconnect_after_response(&mut self) {
        self.is_server_single_use = true;
    }

    /// Returns whether the waiting request is a GET without a body, for one of `paths` or a subpath.
    pub fn is_get_of(&self, paths: &[String]) -> bool {
        let Stage::HeadComplete(request) = &self.stage else {
            return false;
        };
        let is_within = |path: &String| {
            let rest = request.path().strip_prefix(path.as_bytes());
            rest.is_some_and(|rest| rest.is_empty() || rest[0] == b'/')
        };
        request.head.starts_with(b"GET ") && request.body.is_done() && paths.iter().any(is_within)
    }

    /// Marks one side as readable. `ending` means that the event also reported that the remote side closed.
    pub fn mark_ready(&mut self, side: Side, ending: bool) {
        let source = match side {
            Side::Client => &mut self.client_source,
            Side::Server => &mut self.server_source,
        };
        source.ready = true;
        source.ending |= ending;
    }

    /// Called once per second. Returns false if the client has timed out.
    pub fn on_second_tick(&mut self) -> bool {
        self.seconds += 1;
        if let Some(share) = &mut self.share {
            share.set_counted(matches!(self.stage, Stage::Sent));
        }
        match self.stage {
            Stage::Head(_) if self.received.is_empty() => {
                if self.seconds >= SERVER_IDLE_SECS {
                    self.server = None;
                    self.assignment = None;
                }
                true
            }
            Stage::Head(_) => self.seconds < HEAD_TIMEOUT_SECS,
            // The request waits for a share, during which the HTTP server could close the connection as idle.
            Stage::HeadComplete(_) if self.share.is_none() => {
                self.server = None;
                true
            }
            // As with any response, the client may read the remaining bytes as slowly as it likes.
            Stage::Closing if !self.to_client.is_empty() => {
                self.seconds = 0;
                true
            }
            // A relayed response may still be buffered in its HTTP/2 call. The splice is dropped when that call ends.
            Stage::Closing if self.is_relayed => true,
            Stage::Closing => self.seconds < LINGER_SECS,
            _ => true,
        }
    }

    /// Called on shutdown to close the connection after the current request. Returns false if no request is in flight.
    pub fn start_shutdown(&mut self) -> bool {
        self.closes = true;
        !matches!(self.stage, Stage::Head(_)) || !self.to_client.is_empty()
    }

    /// Returns the path of the request in flight, until its response has been written.
    pub fn current_path(&self) -> Option<&[u8]> {
        let is_idle = matches!(self.stage, Stage::Head(_) | Stage::Closing);
        (!is_idle || !self.to_client.is_empty()).then_some(&self.path)
    }

    /// Returns the number of buffered request bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.received.len()
    }

    /// Returns whether a request is waiting for a connection to the HTTP server.
    pub fn wants_server(&self) -> bool {
        matches!(&self.stage, Stage::HeadComplete(request) if self.wanted_share(request).is_none())
            && self.server.is_none()
    }

    /// Moves data in both directions, reading at most one buffer from each side. Otherwise a fast transfer of a large
    /// body would starve other connections.
    pub fn run(
        &mut self,
        client: &mut Socket,
        buffer: &mut [u8],
        options: &SpliceOptions<'_>,
    ) -> Step {
        let (mut client_read, mut server_read) = (false, false);
        loop {
            let Some(mut moved) = self.send(client) else {
                return Step::Closed;
            };
            if !client_read && self.may_read_client() {
                client_read = true;
                self.read_client(client, buffer);
            }
            if !server_read && self.may_read_server() {
                server_read = true;
                self.read_server(buffer);
            }
            moved |= self.advance(options);
            if self.is_over(client) {
                return Step::Closed;
            }
            let more = (self.may_read_client(), self.may_read_server());
            let can_continue =
                moved || self.may_send() || more.0 && !client_read || more.1 && !server_read;
            if !can_continue {
                return if more.0 || more.1 {
                    Step::Yield
                } else {
                    Step::Blocked
                };
            }
        }
    }

    /// Writes the buffered data in both directions. Returns whether anything was written, or `None` if the client's
    /// socket has failed.
    fn send(&mut self, client: &mut Socket) -> Option<bool> {
        let before = (self.to_client.len(), self.to_server.len());
        flush(client, &mut self.to_client)?;
        if let Some(server) = &mut self.server
            && flush(server, &mut self.to_server).is_none()
        {
            // The HTTP server may have responded before it closed the connection, so read until end of stream.
            self.to_server.clear();
            self.server_source.ready = true;
        }
        let after = (self.to_client.len(), self.to_server.len());
        self.unsent = after;
        Some(before != after)
    }

    /// Returns whether new data was buffered since the last attempt to write.
    fn may_send(&self) -> bool {
        let now = (self.to_client.len(), self.to_server.len());
        now != self.unsent && (now.0 > 0 || now.1 > 0 && self.server.is_some())
    }

    fn may_read_client(&self) -> bool {
        let has_space = match self.stage {
            Stage::Head(_) | Stage::Closing => true,
            Stage::HeadComplete(_) => false,
            Stage::Body(_) | Stage::Raw => self.received.is_empty() && self.to_server.is_empty(),
            Stage::Sent => self.received.len() < READ_AHEAD_BYTES_MAX,
        };
        has_space && self.client_source.ready && !self.client_source.ended
    }

    fn read_client(&mut self, client: &mut Socket, buffer: &mut [u8]) {
        if let Some(count) = self.client_source.read(client, buffer)
            && !matches!(self.stage, Stage::Closing)
        {
            if self.received.is_empty() {
                self.seconds = 0;
            }
            self.received.extend_from_slice(&buffer[..count]);
        }
    }

    fn may_read_server(&self) -> bool {
        let source = &self.server_source;
        self.server.is_some() && self.to_client.is_empty() && source.ready && !source.ended
    }

    fn read_server(&mut self, buffer: &mut [u8]) {
        let Some(server) = &mut self.server else {
            return;
        };
        if let Some(count) = self.server_source.read(server, buffer) {
            self.handle_response_bytes(&buffer[..count]);
        }
    }

    /// Processes bytes read from the HTTP server.
    fn handle_response_bytes(&mut self, bytes: &[u8]) {
        self.share = None;
        let mut rest = bytes;
        while !rest.is_empty() {
            // The HTTP server sent data without a request.
            let Some(response) = &mut self.response else {
                return self.finish();
            };
            let Ok(count) = response.consume(rest, &mut self.to_client) else {
                return self.finish();
            };
            rest = &rest[count..];
            if response.is_raw() {
                self.stage = Stage::Raw;
            }
            if response.is_done() {
                self.closes |= response.closes();
                self.response = None;
            }
        }
    }

    /// Advances through as many stages as the received data allows. Returns whether it made progress.
    fn advance(&mut self, options: &SpliceOptions<'_>) -> bool {
        let mut moved = false;
        while self.step(options) {
            self.seconds = 0;
            moved = true;
        }
        if self.client_source.ended {
            match self.stage {
                Stage::Sent if self.is_long_running && self.response.is_some() => {
                    moved |= self.reject(&Rejection::Canceled);
                }
                Stage::Raw => self.forward_half_close(),
                _ => {}
            }
        }
        moved
    }

    /// Passes a WebSocket client's half-close on to the HTTP server, once all of its data has been forwarded.
    fn forward_half_close(&mut self) {
        let all_passed = self.received.is_empty() && self.to_server.is_empty();
        if let (Some(server), true, false) =
            (&mut self.server, all_passed, self.server_write_closed)
        {
            self.server_write_closed = true;
            server.shutdown_write();
        }
    }

    /// Advances by one stage. Returns false if that is not possible yet.
    fn step(&mut self, options: &SpliceOptions<'_>) -> bool {
        match mem::replace(&mut self.stage, Stage::Closing) {
            Stage::Head(from) => self.parse_head(from, options),
            Stage::HeadComplete(request) => self.forward_head(request),
            Stage::Body(body) => self.forward_body(body),
            Stage::Sent if self.response.is_none() && self.to_client.is_empty() => {
                if self.closes {
                    self.finish();
                } else {
                    self.server.take_if(|_| self.is_server_single_use);
                    self.stage = Stage::Head(0);
                }
                true
            }
            Stage::Raw => {
                self.to_server.append(&mut self.received);
                self.stage = Stage::Raw;
                false
            }
            stage => {
                self.stage = stage;
                false
            }
        }
    }

    fn parse_head(&mut self, from: usize, options: &SpliceOptions<'_>) -> bool {
        let bytes_max = options.head_bytes_max;
        let end = match head::head_end(&self.received, from) {
            Ok(end) if end <= bytes_max => end,
            Err(from) if self.received.len() <= bytes_max => {
                self.stage = Stage::Head(from);
                return false;
            }
            _ => return self.reject(&Rejection::TooLarge),
        };
        match head::parse_request(&self.received[..end]) {
            Ok(mut request) => {
                match self.security {
                    Security::Plain => {}
                    Security::Secure => request.put_field(b"tls: yes\r\n"),
                    Security::ClientCertificate => request.put_field(b"tls: named\r\n"),
                }
                if !self.remote.is_empty() {
                    request.put_field(format!("remote: {}\r\n", self.remote).as_bytes());
                }
                request.is_http10 |= self.is_relayed;
                request.closes |= self.is_relayed;
                self.received.drain(..end);
                self.is_first = false;
                let mut paths = options.long_running_paths.iter();
                self.is_long_running = paths.any(|path| path.as_bytes() == request.path());
                self.path.clear();
                self.path.extend(request.path().iter().take(PATH_BYTES_MAX));
                self.choose_thread(&request);
                self.stage = Stage::HeadComplete(request);
                true
            }
            // If the first request is not HTTP, the client may be using any protocol. Like etcd, close without a
            // response.
            Err(Rejection::NotHttp) if self.is_first => {
                self.finish();
                true
            }
            Err(rejection) => self.reject(&rejection),
        }
    }

    /// Chooses the HTTP thread for a request, and disconnects from any other. Long-running requests and WebSockets stay
    /// on thread 0, because they would keep another thread from exiting.
    fn choose_thread(&mut self, request: &head::Request) {
        let thread = |splice: &Splice| splice.assignment().map_or(0, |assigned| assigned.thread);
        let previous = thread(self);
        let is_balanced = request.head.starts_with(b"POST /v3") && !self.is_long_running;
        self.assignment = is_balanced.then(|| BALANCER.assign(self.assignment.take()));
        if thread(self) != previous {
            self.server = None;
            self.to_server.clear();
        }
    }

    fn forward_head(&mut self, mut request: head::Request) -> bool {
        if self.server.is_none() || self.wanted_share(&request).is_some() {
            self.stage = Stage::HeadComplete(request);
            return false;
        }
        self.to_server.extend_from_slice(&request.head);
        if request.expects_continue {
            self.to_client
                .extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
        }
        request.closes |= self.closes;
        self.response = Some(Response::new(&request));
        self.stage = Stage::Body(request.body);
        true
    }

    fn forward_body(&mut self, mut body: Body) -> bool {
        let is_chunked = matches!(body, Body::Chunked(_));
        let out = &mut self.to_server;
        let consumed = body.consume(&self.received, |data| {
            if is_chunked {
                out.extend_from_slice(format!("{:x}\r\n", data.len()).as_bytes());
            }
            out.extend_from_slice(data);
            if is_chunked {
                out.extend_from_slice(b"\r\n");
            }
        });
        let count = match consumed {
            Ok(count) => count,
            Err(malformed) => return self.reject(&Rejection::Body(malformed)),
        };
        self.received.drain(..count);
        if !body.is_done() {
            self.stage = Stage::Body(body);
            return false;
        }
        if is_chunked {
            out.extend_from_slice(b"0\r\n\r\n");
        }
        if let Some(share) = &mut self.share {
            share.set_counted(true);
        }
        self.stage = Stage::Sent;
        true
    }

    /// Sends an error response, unless another response has already started, and then closes the connection.
    fn reject(&mut self, rejection: &Rejection) -> bool {
        if self
            .response
            .as_ref()
            .is_none_or(Response::is_awaiting_head)
        {
            self.to_client.extend_from_slice(&rejection.bytes());
            self.response = None;
        }
        self.finish();
        true
    }

    /// Disconnects from the HTTP server, and closes the client connection once its buffered output has been written.
    fn finish(&mut self) {
        self.server = None;
        self.assignment = None;
        self.share = None;
        self.to_server = Vec::new();
        self.received = Vec::new();
        self.stage = Stage::Closing;
        self.seconds = 0;
    }

    fn is_over(&mut self, client: &mut Socket) -> bool {
        if self.server_source.ended && self.server.take().is_some() {
            self.to_server.clear();
            match self.stage {
                // The HTTP server closed an idle connection.
                Stage::Head(_) | Stage::HeadComplete(_) => {}
                Stage::Sent if self.response.is_none() => {}
                _ => self.finish(),
            }
        }
        if self.client_source.failed {
            return true;
        }
        if !self.to_client.is_empty() {
            return false;
        }
        if matches!(self.stage, Stage::Closing) && !self.client_write_closed {
            self.client_write_closed = true;
            client.shutdown_write();
        }
        self.client_source.ended
            && matches!(self.stage, Stage::Head(_) | Stage::Body(_) | Stage::Closing)
    }
}

impl Source {
    /// Reads once and updates the state. Returns the number of bytes read, or `None` if there were none.
    fn read(&mut self, socket: &mut Socket, buffer: &mut [u8]) -> Option<usize> {
        match read_some(socket, buffer) {
            ReadResult::WouldBlock => self.ready = false,
            ReadResult::End => self.ended = true,
            ReadResult::Failure => {
                self.ended = true;
                self.failed = true;
            }
            ReadResult::Bytes(count) => {
                // A short read means that the socket is empty, and new data will raise another event. But if the close
                // has already been reported, keep reading to reach end of stream.
                self.ready = count == buffer.len() || self.ending;
                return Some(count);
            }
        }
        None
    }
}

/// Writes as much as the socket accepts. Returns `None` if the socket has failed.
fn flush(socket: &mut Socket, bytes: &mut Vec<u8>) -> Option<()> {
    if !bytes.is_empty() {
        let count = write_some(socket, bytes)?;
        bytes.drain(..count);
        if bytes.is_empty() && bytes.capacity() > READ_AHEAD_BYTES_MAX {
            *bytes = Vec::new();
        }
    }
    Some(())
}

#[cfg(test)]
#[path = "tests/splice.rs"]
mod tests;
