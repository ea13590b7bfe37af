//! Sends replies: encodes header blocks, frames gRPC messages as DATA, and respects the client's flow-control windows.
//!
//! A reply that fits the windows is framed immediately. Otherwise its bytes are buffered in the call, and are framed
//! round-robin with other calls, `out_bytes_max` at a time, as the socket and the windows allow.
//!
//! Small replies go first, and large ones are paced (`pacing.rs`) while they share the connection with another call.

use super::connection::{Connection, Encoder};
use crate::edge::batch::{ReplyRecord, call_kind, part_code, reply_kind};
use crate::edge::calls::call_stats::add_response_stats;
use crate::edge::calls::call_table::{Call, CallStatus, MethodKind, ResponseStats, SendState};
use crate::edge::calls::context::Context;
use crate::edge::calls::send_buffer::SendBuffer;
use crate::edge::wire::frame::{self, PAYLOAD_BYTES_MAX, Reason, flag, kind};
use crate::edge::wire::grpc::{self, PREFIX_BYTES, code};

/// Maximum length of a status message. Longer ones are truncated so that the header block fits in one frame.
const STATUS_TEXT_BYTES_MAX: usize = 12_000;
/// Cost of requeuing one blocked call, in the units of `work_bytes`.
const UNBLOCK_BYTES: usize = 64;
/// Bytes of queued small replies after which a large reply gets one frame, so that it cannot starve. This overrides the
/// pacer, whose PING frames also wait behind the small replies.
const SMALL_RUN_BYTES_MAX: usize = 64 << 10;

/// Returns whether this many unsent bytes of a call count as a large reply, which is one that exceeds a frame.
///
/// The events of a watch never do. They keep arriving whatever the pace, and the pace of a client that is short of CPU
/// time can be below their rate, so its watch would fall further and further behind.
fn is_large(call: &Call, bytes: usize) -> bool {
    bytes > PAYLOAD_BYTES_MAX && call.kind != MethodKind::Bidi
}

impl Connection {
    /// Handles a reply record from JavaScript for one of this connection's calls.
    pub fn reply(&mut self, id: u32, reply: &ReplyRecord<'_>, context: &mut Context) {
        let call = context.calls.at(id);
        if call.end.is_some() {
            return;
        }
        if reply.kind == reply_kind::GO_AWAY {
            return self.start_shutdown(context);
        }
        call.share = None;
        if reply.kind == reply_kind::PART {
            return buffer_part(call, reply);
        }
        let message = if reply.kind == reply_kind::END {
            &[]
        } else {
            reply.message
        };
        if call.kind == MethodKind::Unary {
            let code = if reply.kind == reply_kind::END {
                reply.code
            } else {
                code::OK
            };
            self.report_completion(id, message, code, context);
        } else {
            self.audit_stream_messages(id, context);
            self.sample_load(id, message, context);
        }
        let call = context.calls.at(id);
        if reply.kind == reply_kind::LAST_PART {
            self.send_parts(id, reply.message, context);
        } else if reply.kind != reply_kind::END {
            context.counters.sent(call.method, reply.message.len());
            self.send_message(id, reply.message, context);
        }
        let call = context.calls.at(id);
        if matches!(reply.kind, reply_kind::MESSAGE | reply_kind::LAST_PART) {
            call.wants_writable |= reply.code == 1;
            return self.notify_if_writable(id, context);
        }
        let end = CallStatus {
            code: reply.code,
            text: reply.status.to_vec(),
        };
        // JavaScript threads may hold state for a stream, so a streaming call always gets a `CANCEL` record when it is
        // freed, regardless of which side ended it.
        call.dispatched &= call.kind != MethodKind::Unary;
        if call.send_state == SendState::Idle {
            self.finish(id, &end, context);
        } else {
            call.end = Some(end);
        }
    }

    /// Ends a call with an error that the edge itself detected. Its unsent replies are discarded.
    pub(super) fn fail(&mut self, id: u32, code: u8, text: &str, context: &mut Context) {
        self.finish(
            id,
            &CallStatus {
                code,
                text: text.as_bytes().to_vec(),
            },
            context,
        );
    }

    /// Fails a call whose deadline has passed.
    pub fn expire(&mut self, id: u32, context: &mut Context) {
        let call = context.calls.at(id);
        if call.headers_sent && call.pending_bytes() > 0 {
            // After part of a message, a client would report trailers as "unexpected EOF". As grpc-go does, reset the
            // stream, which the client reports as its expired deadline.
            frame::put_reset(&mut self.out.bytes, call.stream, Reason::Cancel);
            return self.release(id, code::DEADLINE_EXCEEDED, context);
        }
        self.fail(
            id,
            code::DEADLINE_EXCEEDED,
            "context deadline exceeded",
            context,
        );
    }

    /// Frames the message immediately if possible, and otherwise buffers it for `pump`.
    fn send_message(&mut self, id: u32, message: &[u8], context: &mut Context) {
        let total = (PREFIX_BYTES + message.len()) as i64;
        let out_max = context.limits.out_bytes_max;
        let is_large = is_large(context.calls.at(id), total as usize);
        let has_space = self.out.remaining() < out_max
            && total <= out_max as i64
            && (!is_large || self.may_send_large());
        let call = context.calls.at(id);
        let window = self
            .send_window
            .min(self.peer_initial_window + call.send_offset);
        let prefix = grpc::prefix(message.len());
        if call.send_state == SendState::Idle && has_space && total <= window {
            self.ensure_headers_sent(call);
            call.send_offset -= total;
            self.send_window -= total;
            put_data(&mut self.out.bytes, call.stream, &prefix, message);
            if is_large {
                self.count_large(total as usize, context.now);
            }
            return;
        }
        call.pending.extend(&prefix);
        call.pending.extend(message);
        self.add_pending(id, total as usize, context);
    }

    /// Completes a multipart message with its `last` part, and queues it for sending.
    fn send_parts(&mut self, id: u32, last: &[u8], context: &mut Context) {
        let call = context.calls.at(id);
        let parts = std::mem::take(&mut call.parts);
        let length = parts.len() + last.len();
        context.counters.sent(call.method, length);
        call.pending.extend(&grpc::prefix(length));
        call.pending.append(parts);
        call.pending.extend(last);
        self.add_pending(id, PREFIX_BYTES + length, context);
    }

    /// Accounts for `count` bytes that were just added to the call's `pending` buffer, and queues the call if it was
    /// idle.
    pub(super) fn add_pending(&mut self, id: u32, count: usize, context: &mut Context) {
        self.pending_bytes += count;
        context.pending_bytes += count;
        let call = context.calls.at(id);
        let total = call.pending_bytes();
        self.response_bytes += call.response_bytes(total) - call.response_bytes(total - count);
        if call.send_state == SendState::Idle {
            self.queue(id, context);
        }
    }

    /// Adds a call with pending bytes to the send queue.
    pub(super) fn queue(&mut self, id: u32, context: &mut Context) {
        let list_max = self.list_max();
        let call = context.calls.at(id);
        let list = if is_large(call, call.pending_bytes()) {
            &mut self.sending
        } else {
            &mut self.sending_small
        };
        if list.len() > list_max {
            list.retain(|&id| is_queued(id, context));
        }
        context.calls.at(id).send_state = SendState::Queued;
        list.push_back(id);
    }

    /// Returns whether large replies are paced. A call that has the connection to itself delays no other.
    fn is_paced(&self) -> bool {
        self.streams.len() > 1
    }

    fn may_send_large(&self) -> bool {
        !self.is_paced() || self.pacer.is_open()
    }

    /// Accounts for bytes of a large reply that were just framed.
    fn count_large(&mut self, count: usize, now: u64) {
        if self.is_paced() {
            self.pacer.sent(count, now, &mut self.out.bytes);
        }
    }

    /// Returns the length at which a list of call IDs is purged of ended calls, so that they do not accumulate.
    pub(super) fn list_max(&self) -> usize {
        2 * self.streams.len() + 64
    }

    /// Requeues all blocked calls after the client has increased the initial window size.
    pub(super) fn unblock(&mut self, context: &mut Context) {
        let listed = std::mem::take(&mut self.window_blocked);
        self.work_bytes += listed.len() * UNBLOCK_BYTES;
        for id in listed {
            let Some(call) = context.calls.get(id) else {
                continue;
            };
            call.listed_as_blocked = false;
            if call.send_state == SendState::Blocked {
                self.queue(id, context);
            }
        }
    }

    /// Frames pending bytes round-robin, one frame per call, as far as the windows, the pacer and `out` allow.
    pub fn pump(&mut self, context: &mut Context) {
        while self.send_window > 0 && self.out.remaining() < context.limits.out_bytes_max {
            let is_large = !self.sending.is_empty()
                && (self.small_run_bytes >= SMALL_RUN_BYTES_MAX
                    || (self.sending_small.is_empty() && self.may_send_large()));
            let next = if is_large {
                self.sending.pop_front()
            } else {
                self.sending_small.pop_front()
            };
            let Some(id) = next else {
                return;
            };
            if is_queued(id, context) {
                self.pump_one(id, is_large, context);
            }
        }
    }

    fn pump_one(&mut self, id: u32, is_large: bool, context: &mut Context) {
        let call = context.calls.at(id);
        let window = self
            .send_window
            .min(self.peer_initial_window + call.send_offset);
        if window <= 0 {
            return self.block(id, context);
        }
        self.ensure_headers_sent(call);
        let data = call.pending.front(PAYLOAD_BYTES_MAX.min(window as usize));
        let count = data.len();
        put_data(&mut self.out.bytes, call.stream, data, &[]);
        if is_large {
            self.small_run_bytes = 0;
            self.count_large(count, context.now);
        } else {
            self.small_run_bytes += count;
        }
        call.send_offset -= count as i64;
        self.send_window -= count as i64;
        self.pending_bytes -= count;
        context.pending_bytes -= count;
        self.progress_bytes += count;
        let before = call.pending_bytes();
        self.response_bytes -= call.response_bytes(before) - call.response_bytes(before - count);
        call.pending.consume(count);
        if call.pending_bytes() > 0 {
            self.queue(id, context);
        } else {
            call.send_state = SendState::Idle;
            if let Some(end) = call.end.take() {
                return self.finish(id, &end, context);
            }
        }
        self.replenish_stream_window(id, context);
        self.notify_if_writable(id, context);
        self.dispatch_deferred(context);
    }

    fn block(&mut self, id: u32, context: &mut Context) {
        let call = context.calls.at(id);
        call.send_state = SendState::Blocked;
        // The call may still be listed from last time, because a WINDOW_UPDATE for a single stream does not remove it.
        if std::mem::replace(&mut call.listed_as_blocked, true) {
            return;
        }
        if self.window_blocked.len() > self.list_max() {
            self.window_blocked
                .retain(|&id| context.calls.get(id).is_some());
        }
        self.window_blocked.push(id);
    }

    /// Notifies JavaScript that the stream is writable, if it requested that and the send buffer has nearly drained.
    fn notify_if_writable(&mut self, id: u32, context: &mut Context) {
        let writable_bytes = context.limits.writable_bytes;
        let call = context.calls.at(id);
        if call.wants_writable && call.pending_bytes() < writable_bytes {
            call.wants_writable = false;
            if call.is_http {
                return context.relayed.push(id);
            }
            context.put_record(id, self.id, call_kind::WRITABLE, &[]);
        }
    }

    /// Sends the status and frees the call.
    pub(super) fn finish(&mut self, id: u32, end: &CallStatus, context: &mut Context) {
        let call = context.calls.at(id);
        let (stream, remote_closed) = (call.stream, call.remote_closed);
        if call.is_http {
            frame::put_header(&mut self.out.bytes, 0, kind::DATA, flag::END_STREAM, stream);
            self.keepalive.sent();
        } else if call.headers_sent {
            self.put_trailers(stream, end.code, &end.text);
        } else {
            self.put_trailers_only(stream, 200, call.subtype.as_deref(), end.code, &end.text);
        }
        if !remote_closed {
            frame::put_reset(&mut self.out.bytes, stream, Reason::NoError);
        }
        self.release(id, end.code, context);
    }

    /// Sends the response headers unless they have already been sent.
    fn ensure_headers_sent(&mut self, call: &mut Call) {
        self.keepalive.sent();
        if call.headers_sent {
            return;
        }
        call.headers_sent = true;
        let mut block = HeaderBlock::default();
        self.put_head(&mut block, 200, call.subtype.as_deref());
        block.frame(&mut self.out.bytes, call.stream, flag::END_HEADERS);
    }

    fn put_trailers(&mut self, stream: u32, code: u8, text: &[u8]) {
        let mut block = HeaderBlock::default();
        self.put_status(&mut block, code, text);
        block.frame(
            &mut self.out.bytes,
            stream,
            flag::END_HEADERS | flag::END_STREAM,
        );
        self.keepalive.sent();
    }

    /// Sends a response without messages, as a single header block.
    pub(super) fn put_trailers_only(
        &mut self,
        stream: u32,
        http: u16,
        subtype: Option<&[u8]>,
        code: u8,
        text: &[u8],
    ) {
        let mut block = HeaderBlock::default();
        self.put_head(&mut block, http, subtype);
        self.put_status(&mut block, code, text);
        block.frame(
            &mut self.out.bytes,
            stream,
            flag::END_HEADERS | flag::END_STREAM,
        );
        self.keepalive.sent();
    }

    /// Encodes `:status` and `content-type`.
    fn put_head(&mut self, block: &mut HeaderBlock, http: u16, subtype: Option<&[u8]>) {
        self.put_table_size(block);
        match http {
            200 => block.byte(0x88),
            400 => block.byte(0x8c),
            other => block.literal(&[0x08], other.to_string().as_bytes()),
        }
        let content_type = b"application/grpc";
        match (subtype, self.encoder) {
            (Some(subtype), _) => {
                block.literal(&[0x0f, 0x10], &[content_type, &b"+"[..], subtype].concat());
            }
            (None, Encoder::Full) => block.byte(0xc0),
            (None, Encoder::ContentType) => block.byte(0xbe),
            (None, Encoder::Empty) => {
                block.literal(&[0x5f], content_type);
                self.encoder = Encoder::ContentType;
            }
            (None, _) => block.literal(&[0x0f, 0x10], content_type),
        }
    }

    /// Encodes `grpc-status` and `grpc-message`.
    fn put_status(&mut self, block: &mut HeaderBlock, code: u8, text: &[u8]) {
        self.put_table_size(block);
        let is_ok = code == code::OK && text.is_empty();
        match self.encoder {
            Encoder::Full if is_ok => block.bytes(&[0xbf, 0xbe]),
            Encoder::ContentType if is_ok => {
                block.named(0x40, b"grpc-status", b"0");
                block.named(0x40, b"grpc-message", b"");
                self.encoder = Encoder::Full;
            }
            _ => {
                block.named(0x00, b"grpc-status", code.to_string().as_bytes());
                let mut encoded = Vec::with_capacity(text.len());
                grpc::percent_encode(text, &mut encoded);
                encoded.truncate(STATUS_TEXT_BYTES_MAX);
                block.named(0x00, b"grpc-message", &encoded);
            }
        }
    }

    /// If the client's HPACK table is smaller than the default, encodes a one-time size update that disables the table.
    pub(super) fn put_table_size(&mut self, block: &mut HeaderBlock) {
        if self.encoder == Encoder::Disabling {
            block.byte(0x20);
            self.encoder = Encoder::Disabled;
        }
    }
}

/// Returns whether an ID from the send queue still refers to a queued call.
fn is_queued(id: u32, context: &mut Context) -> bool {
    context
        .calls
        .get(id)
        .is_some_and(|call| call.send_state == SendState::Queued)
}

/// Frames `first` and then `second` as DATA.
pub(super) fn put_data(out: &mut Vec<u8>, stream: u32, first: &[u8], second: &[u8]) {
    let total = first.len() + second.len();
    if total <= PAYLOAD_BYTES_MAX {
        frame::put_header(out, total, kind::DATA, 0, stream);
        out.extend_from_slice(first);
        out.extend_from_slice(second);
        return;
    }
    let (head, rest) = second.split_at(PAYLOAD_BYTES_MAX - first.len());
    put_data(out, stream, first, head);
    for chunk in rest.chunks(PAYLOAD_BYTES_MAX) {
        put_data(out, stream, chunk, &[]);
    }
}

/// Buffers a part of a multipart message, or discards the earlier parts if the reply's code is 1.
fn buffer_part(call: &mut Call, reply: &ReplyRecord<'_>) {
    match reply.code {
        part_code::DISCARD => {
            call.parts = SendBuffer::default();
            call.part_stats = ResponseStats::default();
        }
        part_code::OPAQUE => call.parts.extend(reply.message),
        part_code::SUMMARY => add_response_stats(&mut call.part_stats, reply.message),
        _ => {
            add_response_stats(&mut call.part_stats, reply.message);
            call.parts.extend(reply.message);
        }
    }
}

/// An HPACK header block under construction. Typical blocks fit in the inline buffer and need no allocation.
pub struct HeaderBlock {
    short: [u8; 64],
    length: usize,
    long: Vec<u8>,
}

impl Default for HeaderBlock {
    fn default() -> HeaderBlock {
        HeaderBlock {
            short: [0; 64],
            length: 0,
            long: Vec::new(),
        }
    }
}

impl HeaderBlock {
    fn byte(&mut self, byte: u8) {
        self.bytes(&[byte]);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        if self.long.is_empty() && self.length + bytes.len() <= self.short.len() {
            self.short[self.length..self.length + bytes.len()].copy_from_slice(bytes);
            self.length += bytes.len();
            return;
        }
        if self.long.is_empty() {
            self.long.extend_from_slice(&self.short[..self.length]);
        }
        self.long.extend_from_slice(bytes);
    }

    /// Appends a literal field with an indexed name. `start` encodes the representation and the name's index.
    pub fn literal(&mut self, start: &[u8], value: &[u8]) {
        self.bytes(start);
        self.string(value);
    }

    /// Appends a literal field with a literal name.
    pub fn named(&mut self, representation: u8, name: &[u8], value: &[u8]) {
        self.byte(representation);
        self.string(name);
        self.string(value);
    }

    fn string(&mut self, text: &[u8]) {
        if text.len() < 127 {
            self.byte(text.len() as u8);
        } else {
            self.byte(127);
            let mut rest = text.len() - 127;
            while rest >= 128 {
                self.byte((rest & 0x7f | 0x80) as u8);
                rest >>= 7;
            }
            self.byte(rest as u8);
        }
        self.bytes(text);
    }

    /// Writes the block as a HEADERS frame, followed by CONTINUATION frames if it is too large for one. `flags` must
    /// include END_HEADERS.
    pub fn frame(&self, out: &mut Vec<u8>, stream: u32, flags: u8) {
        let block = if self.long.is_empty() {
            &self.short[..self.length]
        } else {
            &self.long
        };
        if block.len() <= PAYLOAD_BYTES_MAX {
            frame::put_header(out, block.len(), kind::HEADERS, flags, stream);
            return out.extend_from_slice(block);
        }
        let mut parts = block.chunks(PAYLOAD_BYTES_MAX).peekable();
        let (mut kind, mut flags) = (kind::HEADERS, flags & !flag::END_HEADERS);
        while let Some(part) = parts.next() {
            if parts.peek().is_none() {
                flags |= flag::END_HEADERS;
            }
            frame::put_header(out, part.len(), kind, flags, stream);
            out.extend_from_slice(part);
            (kind, flags) = (kind::CONTINUATION, 0);
        }
    }
}
