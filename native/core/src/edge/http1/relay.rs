//! Relays non-gRPC requests that arrive over HTTP/2, which clients negotiate through ALPN: the JSON gateway, health
//! checks and metrics.
//!
//! Each such request is a call that is never dispatched to JavaScript, so it shares flow control, limits and cleanup
//! with gRPC streams. A virtual client represents the request. That client sends HTTP/1.1 through `splice.rs`, over an
//! in-memory socket (`Tunnel`). When either side has data for the other, it adds the call's ID to `Context::relayed`.

use super::head::{head_end, lines};
use super::response::field;
use super::splice::{Security, Side, Splice};
use crate::edge::admission::DESCRIPTORS_HTTP;
use crate::edge::call_table::{CallStatus, SendState};
use crate::edge::connection::Connection;
use crate::edge::context::Context;
use crate::edge::frame::{self, Reason, flag};
use crate::edge::grpc::code;
use crate::edge::request_headers::RequestHead;
use crate::edge::send::HeaderBlock;
use crate::edge::server::Server;
use crate::edge::socket::Socket;
use crate::edge::socket_io::{Client, ClientState, LIVE};
use std::io::{self, Read, Write};
use std::mem;

/// A tunnel stops accepting writes once it buffers this many response bytes. A single write may exceed the limit.
const RESPONSE_BUFFER_BYTES: usize = 64 << 10;

/// The kinds of requests that an HTTP/2 connection serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedProtocols {
    Grpc,
    Http,
    /// Each request's content type decides between gRPC and plain HTTP.
    Both,
}

/// The in-memory socket of the virtual client that relays one request.
pub struct Tunnel {
    call: u32,
    /// Request bytes for the splice to read.
    incoming: Vec<u8>,
    /// Response bytes that the splice has written.
    outgoing: Vec<u8>,
    /// Whether the response head has been consumed, so that all further bytes are body.
    is_body: bool,
    /// Whether the splice has finished writing.
    pub ended: bool,
}

/// A part of a response.
enum ResponsePart {
    Head(Vec<u8>),
    Body(Vec<u8>),
}

impl Tunnel {
    fn next_part(&mut self) -> Option<ResponsePart> {
        if self.is_body {
            let body = mem::take(&mut self.outgoing);
            return (!body.is_empty()).then_some(ResponsePart::Body(body));
        }
        let end = head_end(&self.outgoing, 0).ok()?;
        let head: Vec<u8> = self.outgoing.drain(..end).collect();
        // An informational (1xx) head is followed by another head.
        self.is_body = status(&head)[0] != b'1';
        Some(ResponsePart::Head(head))
    }
}

impl Read for Tunnel {
    /// Never reports end of stream. When the request is canceled, the virtual client is dropped instead.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.incoming.len().min(into.len());
        if count == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        into[..count].copy_from_slice(&self.incoming[..count]);
        self.incoming.drain(..count);
        Ok(count)
    }
}

impl Write for Tunnel {
    /// Writes all of `bytes` or nothing, so that a head is never split.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.outgoing.len() >= RESPONSE_BUFFER_BYTES {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.outgoing.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the three-digit status code in a response head.
fn status(head: &[u8]) -> &[u8] {
    head.get(9..12).unwrap_or(b"500")
}

/// Formats the request head as HTTP/1.1. The splice validates it later.
fn request_text(head: &RequestHead, context: &Context, ends_stream: bool) -> Vec<u8> {
    let method = if head.post {
        b"POST"
    } else {
        head.http_method.as_slice()
    };
    let served = context.methods.get(usize::from(head.method));
    let path = served.map_or(head.path.as_slice(), |method| method.path.as_bytes());
    let mut text = [method, b" ", path, b" HTTP/1.1\r\n"].concat();
    if head.hosts == 0 || !head.authority.is_empty() {
        text.extend([b"host: ", head.authority.as_slice(), b"\r\n"].concat());
    }
    text.extend_from_slice(&head.http_fields);
    if !ends_stream {
        text.extend_from_slice(b"transfer-encoding: chunked\r\n");
    }
    text.extend_from_slice(b"\r\n");
    text
}

impl Connection {
    /// Returns whether a request is plain HTTP rather than gRPC. Like etcd, this searches the content type for
    /// "application/grpc".
    pub(in crate::edge) fn is_http_request(&self, head: &RequestHead) -> bool {
        let mentions_grpc = |text: &[u8]| text.windows(16).any(|part| part == b"application/grpc");
        match self.protocols {
            ServedProtocols::Grpc => false,
            ServedProtocols::Http => true,
            ServedProtocols::Both => !head.grpc && !mentions_grpc(&head.content_type),
        }
    }

    /// Opens a call for a non-gRPC request.
    pub(in crate::edge) fn open_http_request(
        &mut self,
        stream: u32,
        ends_stream: bool,
        context: &mut Context,
    ) {
        let (head, limits) = (&context.head, &context.limits);
        if head.malformed || head.connection_header {
            return self.reset(stream, Reason::Protocol, context);
        }
        if head.too_large() {
            return self.reset(stream, Reason::FrameSize, context);
        }
        if self.streams.len() >= limits.concurrent_streams_max as usize
            || self.overhead_bytes >= limits.overhead_bytes_max
        {
            return self.reset(stream, Reason::RefusedStream, context);
        }
        let text = request_text(head, context, ends_stream);
        let Some((id, call)) = context.calls.insert() else {
            return self.reset(stream, Reason::RefusedStream, context);
        };
        call.connection = self.slot;
        call.stream = stream;
        call.is_http = true;
        call.receive_window = i64::from(context.limits.stream_window);
        call.metadata = text;
        call.remote_closed = ends_stream;
        call.message_complete = ends_stream;
        self.overhead_bytes += call.overhead_bytes();
        self.streams.insert(stream, id);
        context.relayed.push(id);
    }

    /// Buffers bytes of a non-gRPC request's body.
    pub(in crate::edge) fn handle_http_data(
        &mut self,
        id: u32,
        data: &[u8],
        context: &mut Context,
    ) {
        let call = context.calls.at(id);
        call.assembly.extend_from_slice(data);
        let stream = call.stream;
        self.assembly_bytes += data.len();
        if self.exceeds_assembly_limit(context) {
            return self.reset(stream, Reason::EnhanceYourCalm, context);
        }
        context.relayed.push(id);
    }

    /// Removes the request body received since the last call, and returns it in chunked encoding. Adds the final empty
    /// chunk once the body is complete.
    fn take_body(&mut self, id: u32, context: &mut Context) -> Vec<u8> {
        let call = context.calls.at(id);
        let body = mem::take(&mut call.assembly);
        self.assembly_bytes -= body.len();
        let mut chunks = Vec::new();
        if !body.is_empty() {
            chunks = [format!("{:x}\r\n", body.len()).as_bytes(), &body, b"\r\n"].concat();
        }
        call.receive_credit += body.len() as u32;
        if call.remote_closed {
            if !mem::replace(&mut call.message_complete, true) {
                chunks.extend_from_slice(b"0\r\n\r\n");
            }
        } else if call.receive_credit >= context.limits.stream_window / 2 {
            let credit = mem::take(&mut call.receive_credit);
            call.receive_window += i64::from(credit);
            frame::put_window_update(&mut self.out.bytes, call.stream, credit);
        }
        chunks
    }

    fn send_http_part(&mut self, id: u32, part: &ResponsePart, context: &mut Context) {
        match part {
            ResponsePart::Head(head) => self.put_http_head(id, head, context),
            ResponsePart::Body(body) => {
                context.calls.at(id).pending.extend(body);
                self.add_pending(id, body.len(), context);
            }
        }
    }

    fn put_http_head(&mut self, id: u32, head: &[u8], context: &mut Context) {
        let call = context.calls.at(id);
        let mut block = HeaderBlock::default();
        self.put_table_size(&mut block);
        block.literal(&[0x08], status(head));
        for (name, value) in lines(head).skip(1).filter_map(field) {
            let name = name.to_ascii_lowercase();
            if name != b"connection" {
                block.named(0x00, &name, value);
            }
        }
        call.headers_sent = status(head)[0] != b'1';
        block.frame(&mut self.out.bytes, call.stream, flag::END_HEADERS);
        self.keepalive.sent();
    }

    /// Ends a relayed response. If `is_complete` is false, the response was truncated and the stream is reset.
    fn end_http_response(&mut self, id: u32, is_complete: bool, context: &mut Context) {
        let call = context.calls.at(id);
        if !is_complete || !call.headers_sent {
            let stream = call.stream;
            return self.reset(stream, Reason::Internal, context);
        }
        let end = CallStatus {
            code: code::OK,
            text: Vec::new(),
        };
        if call.send_state == SendState::Idle {
            self.finish(id, &end, context);
        } else {
            call.end = Some(end);
        }
    }
}

impl Server {
    /// Starts, advances or cleans up each relayed request that has work pending.
    pub(in crate::edge) fn relay(&mut self) {
        for id in mem::take(&mut self.context.relayed) {
            let is_live = self.context.calls.get(id).is_some();
            match (self.relays.get(&id).copied(), is_live) {
                (Some(slot), true) => self.pump_relay(slot),
                (Some(slot), false) => self.drop_client(slot),
                (None, true) => self.start_relay(id),
                // The call ended in the same loop iteration in which it was opened.
                (None, false) => {}
            }
        }
    }

    fn start_relay(&mut self, id: u32) {
        if self.descriptors() + DESCRIPTORS_HTTP > self.context.limits.descriptors_max {
            return self.reset_call(id, Reason::RefusedStream);
        }
        let call = self.context.calls.at(id);
        let client = self.clients[call.connection as usize].as_ref().expect(LIVE);
        let security = if client.common_name.is_empty() {
            Security::Secure
        } else {
            Security::ClientCertificate
        };
        self.http_bytes += call.metadata.len();
        let (remote, listener) = (client.remote.clone(), client.listener);
        let splice = Splice::relayed(call.metadata.clone(), security, remote.clone());
        let tunnel = Tunnel {
            call: id,
            incoming: Vec::new(),
            outgoing: Vec::new(),
            is_body: false,
            ended: false,
        };
        let mut client = Client::new(Socket::Relay(Box::new(tunnel)), remote, listener);
        client.state = ClientState::Http1(Box::new(splice));
        let slot = self.allocate_slot();
        self.clients[slot as usize] = Some(client);
        self.relays.insert(id, slot);
        self.pump_relay(slot);
        self.mark_readable(slot);
    }

    /// Moves request body bytes from the HTTP/2 stream to the virtual client, and response bytes in the other
    /// direction.
    pub(in crate::edge) fn pump_relay(&mut self, slot: u32) {
        let Some(client) = self.clients[slot as usize].as_mut() else {
            return;
        };
        let (Socket::Relay(tunnel), ClientState::Http1(splice)) =
            (&mut client.socket, &client.state)
        else {
            return;
        };
        let id = tunnel.call;
        // If the call has ended, the virtual client is about to be dropped.
        let Some(call) = self.context.calls.get(id) else {
            return;
        };
        let owner = call.connection;
        let has_space = call.pending_bytes() < self.context.limits.writable_bytes;
        call.wants_writable = !has_space;
        let mut parts = Vec::new();
        if has_space {
            parts.extend(std::iter::from_fn(|| tunnel.next_part()));
        }
        let is_over = tunnel.ended && tunnel.outgoing.is_empty();
        let (is_complete, wants_body) = (splice.is_response_complete(), tunnel.incoming.is_empty());
        let Some(ClientState::Http2(connection)) = self.clients[owner as usize]
            .as_mut()
            .map(|client| &mut client.state)
        else {
            return;
        };
        let mut body = Vec::new();
        if wants_body {
            body = connection.take_body(id, &mut self.context);
        }
        for part in &parts {
            connection.send_http_part(id, part, &mut self.context);
        }
        if is_over {
            connection.end_http_response(id, is_complete, &mut self.context);
        }
        self.mark_dirty(owner);
        if !parts.is_empty() || !body.is_empty() {
            self.feed(slot, body);
        }
    }

    fn feed(&mut self, slot: u32, body: Vec<u8>) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        if let (Socket::Relay(tunnel), ClientState::Http1(splice)) =
            (&mut client.socket, &mut client.state)
        {
            tunnel.incoming.extend(body);
            splice.mark_ready(Side::Client, false);
        }
        self.mark_readable(slot);
    }

    /// Called when a virtual client is dropped. If its call is still open, resets the stream, because no response will
    /// come.
    pub(in crate::edge) fn relay_ended(&mut self, tunnel: &Tunnel) {
        self.relays.remove(&tunnel.call);
        if self.context.calls.get(tunnel.call).is_some() {
            self.reset_call(tunnel.call, Reason::Internal);
        }
    }

    fn reset_call(&mut self, id: u32, reason: Reason) {
        let call = self.context.calls.at(id);
        let (owner, stream) = (call.connection, call.stream);
        if let Some(Client {
            state: ClientState::Http2(connection),
            ..
        }) = self.clients[owner as usize].as_mut()
        {
            connection.reset(stream, reason, &mut self.context);
        }
        self.mark_dirty(owner);
    }
}

#[cfg(test)]
#[path = "tests/relay.rs"]
mod tests;
