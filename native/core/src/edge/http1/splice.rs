//! An HTTP/1.1 connection on the gRPC port: its requests go to the HTTP server's Unix socket, the answers come back.
//!
//! Requests are read here as far as it takes to know where each ends, so that the HTTP server gets well-formed heads,
//! each whole, and one request at a time: the next waits until the answer before it is with the client. The
//! connection to the HTTP server, which closes it when nothing moves, is made anew when it is wanted.
//!
//! A client may end its side of the connection after its requests and still gets their answers. But from there on nobody
//! can tell whether it is there at all, so calls that may wait for ever end then, as etcd ends them.
//!
//! Invariants: in each direction at most one buffer of bytes waits, and a head; until it is gone its source is not
//! read. A source is read only after an event has said that it has something, until a read has found it empty.

use super::body::Body;
use super::head::{self, Rejection};
use super::response::Response;
use crate::edge::socket::{ReadResult, Socket, read_some, write_some};
use std::mem;

/// Seconds within which a head must be there, as etcd sets it.
const HEAD_TIMEOUT_SECS: u32 = 300;
/// Seconds for a client to read why it was refused.
const LINGER_SECS: u32 = 2;
/// The connection to the HTTP server is given up after so many seconds without a request: before that does.
const SERVER_IDLE_SECS: u32 = 5;
/// Read ahead of the request under way.
const READ_AHEAD_BYTES_MAX: usize = 64 << 10;

/// One of the two sockets' incoming side.
#[derive(Default)]
struct Source {
    /// It may have bytes.
    ready: bool,
    /// Its end has been announced: a short read does not mean that nothing more comes.
    ending: bool,
    ended: bool,
    /// Nothing can be written to it either.
    failed: bool,
}

/// Where a connection is.
enum Stage {
    /// A request's head is coming; the search for its end goes on at this offset.
    Head(usize),
    /// A head is there, and goes to the HTTP server once there is a connection to it.
    HeadComplete(head::Request),
    /// The request's body is coming.
    Body(Body),
    /// The request is with the HTTP server.
    Sent,
    /// A WebSocket's bytes go both ways as they are.
    Raw,
    /// What waits for the client is the last that it gets.
    Closing,
}

/// What the server's settings say of all connections.
pub struct SpliceOptions<'a> {
    /// Longest head of a request.
    pub head_bytes_max: usize,
    /// Paths of calls that may wait for ever.
    pub long_running_paths: &'a [String],
}

/// What becomes of a connection after some of its bytes were moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It has ended.
    Closed,
    /// There is more, and others come first.
    Yield,
    /// An event will tell.
    Blocked,
}

/// One of the two sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Client,
    Server,
}

/// See the module.
pub struct Splice {
    server: Option<Socket>,
    client_source: Source,
    server_source: Source,
    stage: Stage,
    /// The answer under way; none is wanted, or all of it has come.
    response: Option<Response>,
    /// The request under way may wait for ever.
    is_long_running: bool,
    /// Of the client, and looked at by no stage yet.
    received: Vec<u8>,
    to_server: Vec<u8>,
    to_client: Vec<u8>,
    /// The request under way is the last.
    closes: bool,
    /// The HTTP server knows that the client has ended.
    server_write_closed: bool,
    /// The client knows that nothing more comes.
    client_write_closed: bool,
    /// What the sockets did not take, of each direction.
    unsent: (usize, usize),
    /// No request of this connection has been read.
    is_first: bool,
    /// Seconds in which the stage has not changed.
    seconds: u32,
    security: Security,
    /// "ip:port", which the HTTP server is told.
    remote: String,
    /// The client stands for a request that came over HTTP/2.
    is_relayed: bool,
}

/// What the HTTP server is told of how a client's requests come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    Plain,
    /// By TLS.
    Secure,
    /// By TLS, with a certificate whose common name may stand for a user.
    ClientCertificate,
}

impl Splice {
    /// `received` is what the client has sent so far.
    pub fn new(received: Vec<u8>, security: Security, remote: String) -> Splice {
        Splice {
            security,
            remote,
            is_relayed: false,
            server: None,
            client_source: Source {
                ready: true,
                ..Source::default()
            },
            server_source: Source::default(),
            stage: Stage::Head(0),
            response: None,
            is_long_running: false,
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

    /// For one request that came over HTTP/2 and whose head is there, see `relay.rs`. Its answer ends with the connection,
    /// as that of a client of HTTP/1.0: what follows the head is its body, without chunks.
    pub fn relayed(head: Vec<u8>, security: Security, remote: String) -> Splice {
        Splice {
            is_relayed: true,
            ..Splice::new(head, security, remote)
        }
    }

    /// No answer was cut short.
    pub fn is_response_complete(&self) -> bool {
        self.response.is_none()
    }

    /// The connection to the HTTP server that was wanted.
    pub fn connected(&mut self, server: Socket) {
        self.server = Some(server);
        self.server_source = Source::default();
    }

    /// This side may have bytes, or has ended; with `ending` its end is known to be among what waits.
    pub fn mark_ready(&mut self, side: Side, ending: bool) {
        let source = match side {
            Side::Client => &mut self.client_source,
            Side::Server => &mut self.server_source,
        };
        source.ready = true;
        source.ending |= ending;
    }

    /// A second has passed. `false`: the client has had its time.
    pub fn on_second_tick(&mut self) -> bool {
        self.seconds += 1;
        match self.stage {
            Stage::Head(_) if self.received.is_empty() => {
                if self.seconds >= SERVER_IDLE_SECS {
                    self.server = None;
                }
                true
            }
            Stage::Head(_) => self.seconds < HEAD_TIMEOUT_SECS,
            // The client takes the rest as slowly as it likes, like every answer.
            Stage::Closing if !self.to_client.is_empty() => {
                self.seconds = 0;
                true
            }
            // By HTTP/2 that is the call's, whose end is this one's, too.
            Stage::Closing if self.is_relayed => true,
            Stage::Closing => self.seconds < LINGER_SECS,
            _ => true,
        }
    }

    /// The member stops. `false`: nothing is under way.
    pub fn start_shutdown(&mut self) -> bool {
        self.closes = true;
        !matches!(self.stage, Stage::Head(_)) || !self.to_client.is_empty()
    }

    /// Bytes of requests that wait here.
    pub fn buffered_bytes(&self) -> usize {
        self.received.len()
    }

    /// A request waits for a connection to the HTTP server.
    pub fn wants_server(&self) -> bool {
        matches!(self.stage, Stage::HeadComplete(_)) && self.server.is_none()
    }

    /// Moves what can be moved both ways, each way a buffer at most: a body that comes and goes as fast as it is moved
    /// would hold up the other connections.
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

    /// Whether anything was sent; `None` when the client's socket has failed.
    fn send(&mut self, client: &mut Socket) -> Option<bool> {
        let before = (self.to_client.len(), self.to_server.len());
        flush(client, &mut self.to_client)?;
        if let Some(server) = &mut self.server
            && flush(server, &mut self.to_server).is_none()
        {
            // Its answer may be there nevertheless: its end tells.
            self.to_server.clear();
            self.server_source.ready = true;
        }
        let after = (self.to_client.len(), self.to_server.len());
        self.unsent = after;
        Some(before != after)
    }

    /// Something has come to be sent since the last try.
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

    /// Bytes of the HTTP server's.
    fn handle_response_bytes(&mut self, bytes: &[u8]) {
        let mut rest = bytes;
        while !rest.is_empty() {
            // Nobody asked for them.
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

    /// Goes from stage to stage as far as what has come allows.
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

    /// Passes on that a WebSocket's client sends no more.
    fn forward_half_close(&mut self) {
        let all_passed = self.received.is_empty() && self.to_server.is_empty();
        if let (Some(server), true, false) =
            (&mut self.server, all_passed, self.server_write_closed)
        {
            self.server_write_closed = true;
            server.shutdown_write();
        }
    }

    /// One stage further, if that is possible.
    fn step(&mut self, options: &SpliceOptions<'_>) -> bool {
        match mem::replace(&mut self.stage, Stage::Closing) {
            Stage::Head(from) => self.parse_head(from, options),
            Stage::HeadComplete(request) => self.forward_head(request),
            Stage::Body(body) => self.forward_body(body),
            Stage::Sent if self.response.is_none() && self.to_client.is_empty() => {
                if self.closes {
                    self.finish();
                } else {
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
                self.stage = Stage::HeadComplete(request);
                true
            }
            // Before anything was understood it may be any protocol: etcd says nothing then.
            Err(Rejection::NotHttp) if self.is_first => {
                self.finish();
                true
            }
            Err(rejection) => self.reject(&rejection),
        }
    }

    fn forward_head(&mut self, mut request: head::Request) -> bool {
        if self.server.is_none() {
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
        self.stage = Stage::Sent;
        true
    }

    /// Tells the client why, unless an answer is under way.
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

    /// What waits for the client is the last that it gets.
    fn finish(&mut self) {
        self.server = None;
        self.to_server = Vec::new();
        self.received = Vec::new();
        self.stage = Stage::Closing;
        self.seconds = 0;
    }

    fn is_over(&mut self, client: &mut Socket) -> bool {
        if self.server_source.ended && self.server.take().is_some() {
            self.to_server.clear();
            match self.stage {
                // It has closed a connection that nobody used.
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
    /// The number of bytes read.
    fn read(&mut self, socket: &mut Socket, buffer: &mut [u8]) -> Option<usize> {
        match read_some(socket, buffer) {
            ReadResult::WouldBlock => self.ready = false,
            ReadResult::End => self.ended = true,
            ReadResult::Failure => {
                self.ended = true;
                self.failed = true;
            }
            ReadResult::Bytes(count) => {
                // A short read means that the source is empty now; its next bytes raise an event, but its end may
                // have come with these.
                self.ready = count == buffer.len() || self.ending;
                return Some(count);
            }
        }
        None
    }
}

/// Writes what the socket takes; `None` when it has failed.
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
