//! Translates non-gRPC requests to HTTP/1.1, and their responses back to HTTP/2. See `server/relay.rs`.

use super::connection::{Connection, ServedProtocols};
use super::send::HeaderBlock;
use crate::edge::calls::call_table::{CallStatus, SendState};
use crate::edge::calls::context::Context;
use crate::edge::http1::head::{head_end, lines};
use crate::edge::http1::response::field;
use crate::edge::tunnel::Tunnel;
use crate::edge::wire::frame::{self, Reason, flag};
use crate::edge::wire::grpc::code;
use crate::edge::wire::request_headers::RequestHead;
use std::mem;

/// A part of a response.
pub enum ResponsePart {
    Head(Vec<u8>),
    Body(Vec<u8>),
}

impl ResponsePart {
    /// Removes the next part from the bytes that the proxy has written to `tunnel`.
    pub fn take(tunnel: &mut Tunnel) -> Option<ResponsePart> {
        if tunnel.is_body {
            let body = mem::take(&mut tunnel.outgoing);
            return (!body.is_empty()).then_some(ResponsePart::Body(body));
        }
        let end = head_end(&tunnel.outgoing, 0).ok()?;
        let head: Vec<u8> = tunnel.outgoing.drain(..end).collect();
        // An informational (1xx) head is followed by another head.
        tunnel.is_body = status(&head)[0] != b'1';
        Some(ResponsePart::Head(head))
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
    pub(super) fn is_http_request(&self, head: &RequestHead) -> bool {
        let mentions_grpc = |text: &[u8]| text.windows(16).any(|part| part == b"application/grpc");
        match self.protocols {
            ServedProtocols::Grpc => false,
            ServedProtocols::Http => true,
            ServedProtocols::Both => !head.grpc && !mentions_grpc(&head.content_type),
        }
    }

    /// Opens a call for a non-gRPC request.
    pub(super) fn open_http_request(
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
        let Some((id, call)) = context.calls.insert(context.elsewhere.calls) else {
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
    pub(super) fn handle_http_data(&mut self, id: u32, data: &[u8], context: &mut Context) {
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
    pub fn take_body(&mut self, id: u32, context: &mut Context) -> Vec<u8> {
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

    pub fn send_http_part(&mut self, id: u32, part: &ResponsePart, context: &mut Context) {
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
    pub fn end_http_response(&mut self, id: u32, is_complete: bool, context: &mut Context) {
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

#[cfg(test)]
#[path = "tests/plain_http.rs"]
mod tests;
