//! Receives request messages: handles DATA frames, extracts the gRPC messages from them, and manages the receive
//! windows.
//!
//! A stream's window is `stream_window`. A larger message is granted the extra window as soon as its length is known
//! and the connection's budget for large messages allows it. A unary request also needs a share of the server's budget
//! (`large_requests.rs`). Until then that stream waits, while other streams continue.

use super::connection::{Connection, unpadded};
use crate::edge::batch::call_kind;
use crate::edge::calls::call_stats;
use crate::edge::calls::call_table::MethodKind;
use crate::edge::calls::context::Context;
use crate::edge::calls::limits::Limits;
use crate::edge::wire::frame::{self, Fatal, Header, Reason, flag};
use crate::edge::wire::grpc::{PREFIX_BYTES, code};
use crate::edge::wire::inflate::{self, gunzip};

/// Capacity that a call's assembly buffer retains between messages.
const ASSEMBLY_BYTES_KEPT: usize = 4096;
/// Unsent response bytes at which a stream gets no window for further requests.
const UNREAD_BYTES_MAX: usize = 1 << 20;

const ASSEMBLY_LIMIT_MESSAGE: &str = "grpc: too much data buffered in incomplete messages";

/// An error in a call's request messages: the gRPC status code and message.
struct MessageError(u8, String);

impl Connection {
    /// Handles a DATA frame.
    pub(super) fn handle_data(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if header.stream == 0 || header.stream > self.last_stream {
            return Err(Fatal::new(Reason::Protocol, "DATA on an idle stream"));
        }
        self.receive_window -= payload.len() as i64;
        if self.receive_window < 0 {
            return Err(Fatal::new(
                Reason::FlowControl,
                "more data than the window allows",
            ));
        }
        self.receive_credit += payload.len() as u32;
        self.replenish_window(context);
        let data = unpadded(header, payload)?;
        let Some(&id) = self.streams.get(&header.stream) else {
            return Ok(());
        };
        let call = context.calls.at(id);
        call.receive_window -= payload.len() as i64;
        if call.remote_closed {
            self.reset(header.stream, Reason::StreamClosed, context);
            return Ok(());
        }
        if call.receive_window < 0 {
            self.reset(header.stream, Reason::FlowControl, context);
            return Ok(());
        }
        call.receive_credit += (payload.len() - data.len()) as u32;
        if call.is_http {
            self.handle_http_data(id, data, context);
        } else if let Err(MessageError(code, text)) = self.split_messages(id, data, context) {
            self.fail(id, code, &text, context);
            return Ok(());
        }
        if header.has(flag::END_STREAM) && self.streams.contains_key(&header.stream) {
            self.handle_end_of_stream(id, context);
        }
        Ok(())
    }

    /// Replenishes the connection's receive window, unless too many request bytes are deferred.
    fn replenish_window(&mut self, context: &Context) {
        let limits = &context.limits;
        if self.receive_credit >= limits.connection_window / 4
            && self.deferred_bytes < limits.deferred_bytes_max
        {
            let credit = std::mem::take(&mut self.receive_credit);
            self.receive_window += i64::from(credit);
            frame::put_window_update(&mut self.out.bytes, 0, credit);
        }
    }

    /// Splits a stream's data into gRPC messages.
    fn split_messages(
        &mut self,
        id: u32,
        mut data: &[u8],
        context: &mut Context,
    ) -> Result<(), MessageError> {
        while !data.is_empty() {
            let call = context.calls.at(id);
            if call.message_complete && call.kind == MethodKind::Unary {
                // The unary call already has its request, so further data is ignored.
                return Ok(());
            }
            if call.assembly.is_empty() && data.len() >= PREFIX_BYTES {
                let length = message_length(data, &context.limits)?;
                if let Some(message) = data.get(PREFIX_BYTES..PREFIX_BYTES + length) {
                    self.handle_message(id, data[0], message, context)?;
                    data = &data[PREFIX_BYTES + length..];
                    continue;
                }
            }
            data = self.assemble(id, data, context)?;
        }
        Ok(())
    }

    /// Appends data to a message that spans several frames. Returns the bytes that belong to the next message.
    fn assemble<'a>(
        &mut self,
        id: u32,
        data: &'a [u8],
        context: &mut Context,
    ) -> Result<&'a [u8], MessageError> {
        let call = context.calls.at(id);
        let prefix_missing = PREFIX_BYTES.saturating_sub(call.assembly.len());
        let (prefix, rest) = data.split_at(prefix_missing.min(data.len()));
        call.assembly.extend_from_slice(prefix);
        self.assembly_bytes += prefix.len();
        if prefix.len() < prefix_missing {
            return Ok(rest);
        }
        let length = message_length(&call.assembly, &context.limits)?;
        let missing = PREFIX_BYTES + length - call.assembly.len();
        let (more, rest) = rest.split_at(missing.min(rest.len()));
        call.assembly.extend_from_slice(more);
        self.assembly_bytes += more.len();
        if more.len() == missing {
            self.finish_assembly(id, context)?;
        } else if self.exceeds_assembly_limit(context) {
            return Err(MessageError(
                code::RESOURCE_EXHAUSTED,
                ASSEMBLY_LIMIT_MESSAGE.into(),
            ));
        } else {
            self.request_grant(id, (missing - more.len()) as i64, context);
        }
        Ok(rest)
    }

    /// Returns whether the connection exceeds `Limits::assembly_bytes_max`.
    pub(super) fn exceeds_assembly_limit(&self, context: &Context) -> bool {
        self.assembly_bytes + self.awaiting_half_close_bytes > context.limits.assembly_bytes_max
    }

    /// Processes the message in the call's `assembly` buffer once it is complete.
    fn finish_assembly(&mut self, id: u32, context: &mut Context) -> Result<(), MessageError> {
        let mut whole = std::mem::take(&mut context.calls.at(id).assembly);
        self.assembly_bytes -= whole.len();
        self.handle_message(id, whole[0], &whole[PREFIX_BYTES..], context)?;
        whole.clear();
        whole.shrink_to(ASSEMBLY_BYTES_KEPT);
        context.calls.at(id).assembly = whole;
        Ok(())
    }

    /// Handles one complete message. `flag` is the compression flag from its prefix.
    fn handle_message(
        &mut self,
        id: u32,
        flag: u8,
        message: &[u8],
        context: &mut Context,
    ) -> Result<(), MessageError> {
        self.return_window_credit(id, PREFIX_BYTES + message.len(), context);
        match flag {
            0 => self.handle_decompressed_message(id, message, context),
            1 if context.calls.at(id).gzip => {
                let max = context.limits.receive_bytes_max;
                let message = gunzip(message, max);
                self.work_bytes += message.as_ref().map_or(max, Vec::len);
                self.handle_decompressed_message(id, &message?, context)
            }
            1 => {
                let text = "grpc: compressed flag set with identity or empty encoding";
                Err(MessageError(code::INTERNAL, text.into()))
            }
            other => {
                let text = format!("grpc: received unexpected payload format {other}");
                Err(MessageError(code::INTERNAL, text))
            }
        }
    }

    /// Handles one complete, decompressed message.
    fn handle_decompressed_message(
        &mut self,
        id: u32,
        message: &[u8],
        context: &mut Context,
    ) -> Result<(), MessageError> {
        let call = context.calls.at(id);
        if call.message_complete {
            let text = "cardinality violation: received multiple request messages for non-client-streaming RPC";
            return Err(MessageError(code::INTERNAL, text.into()));
        }
        context.counters.received(call.method, message.len());
        call.message_complete = !call.kind.client_streams();
        let kind = call.kind;
        call_stats::record_request(id, message, context);
        self.audit_message(id, message, context);
        match kind {
            MethodKind::Unary => {
                self.count_started(id, context);
                self.dispatch_or_defer(id, message, context);
            }
            MethodKind::ServerStream => {
                // The call starts at the half-close, and nghttp2 sends no empty DATA frame while the window is zero.
                let call = context.calls.at(id);
                if call.receive_window == 0 {
                    call.receive_window = 1;
                    frame::put_window_update(&mut self.out.bytes, call.stream, 1);
                }
                self.count_started(id, context);
                self.defer_message(id, message, context);
                if self.exceeds_assembly_limit(context) {
                    return Err(MessageError(
                        code::RESOURCE_EXHAUSTED,
                        ASSEMBLY_LIMIT_MESSAGE.into(),
                    ));
                }
            }
            MethodKind::ClientStream | MethodKind::Bidi => {
                context.put_record(id, self.id, call_kind::MESSAGE, message);
            }
        }
        Ok(())
    }

    /// Returns a message's bytes to the stream's window, and any extra window granted for it to the connection's
    /// budget.
    fn return_window_credit(&mut self, id: u32, bytes: usize, context: &mut Context) {
        let call = context.calls.at(id);
        let granted = std::mem::take(&mut call.granted);
        if call.kind.client_streams() {
            call.receive_credit += (bytes as u32).saturating_sub(granted);
            self.replenish_stream_window(id, context);
        }
        self.release_grant(granted, context);
    }

    /// Replenishes a client stream's receive window, unless the client has left too many responses unread.
    pub(super) fn replenish_stream_window(&mut self, id: u32, context: &mut Context) {
        let call = context.calls.at(id);
        let credit = call.receive_credit;
        if credit >= context.limits.stream_window / 2
            && call.kind.client_streams()
            && !call.is_http
            && call.pending_bytes() < UNREAD_BYTES_MAX
        {
            call.receive_credit = 0;
            call.receive_window += i64::from(credit);
            frame::put_window_update(&mut self.out.bytes, call.stream, credit);
        }
    }

    /// Holds a complete message until the call can be dispatched.
    fn defer_message(&mut self, id: u32, message: &[u8], context: &mut Context) {
        let call = context.calls.at(id);
        call.deferred_message.extend_from_slice(message);
        *self.deferred_bytes_counter(call.kind) += message.len();
    }

    /// Returns the counter that tracks the deferred messages of calls of this kind.
    pub(super) fn deferred_bytes_counter(&mut self, kind: MethodKind) -> &mut usize {
        if kind == MethodKind::Unary {
            &mut self.deferred_bytes
        } else {
            &mut self.awaiting_half_close_bytes
        }
    }

    /// Dispatches a unary call to JavaScript, or defers it if the connection has too many calls in flight or unread
    /// replies.
    fn dispatch_or_defer(&mut self, id: u32, message: &[u8], context: &mut Context) {
        if self.deferred.is_empty() && self.may_dispatch(context) {
            self.count_in_flight(id, context);
            self.dispatch(id, message, context);
        } else {
            self.defer_message(id, message, context);
            if self.deferred.len() > self.list_max() {
                self.deferred
                    .retain(|&waiting| context.calls.get(waiting).is_some());
            }
            self.deferred.push_back(id);
        }
    }

    fn may_dispatch(&self, context: &Context) -> bool {
        let limits = &context.limits;
        let pending_max = if context.is_under_pressure() {
            limits.writable_bytes
        } else if self.pacer.is_client_reading(context.now) {
            limits.reading_pending_bytes_max
        } else {
            limits.pending_bytes_max
        };
        self.in_flight < limits.in_flight_max && self.response_bytes < pending_max
    }

    fn count_in_flight(&mut self, id: u32, context: &mut Context) {
        let call = context.calls.at(id);
        call.in_flight = !context.methods[usize::from(call.method)].blocking;
        self.in_flight += usize::from(call.in_flight);
    }

    /// Dispatches as many deferred calls as the limits now allow.
    pub(super) fn dispatch_deferred(&mut self, context: &mut Context) {
        while !self.deferred.is_empty() && self.may_dispatch(context) {
            let Some(id) = self.deferred.pop_front() else {
                return;
            };
            // The call may have been canceled while it was deferred.
            if context.calls.get(id).is_some() {
                self.count_in_flight(id, context);
                self.dispatch_deferred_message(id, context);
            }
        }
        self.replenish_window(context);
    }

    fn dispatch_deferred_message(&mut self, id: u32, context: &mut Context) {
        let call = context.calls.at(id);
        let message = std::mem::take(&mut call.deferred_message);
        *self.deferred_bytes_counter(call.kind) -= message.len();
        self.dispatch(id, &message, context);
    }

    /// Called when the client half-closes the stream.
    pub(super) fn handle_end_of_stream(&mut self, id: u32, context: &mut Context) {
        let call = context.calls.at(id);
        call.remote_closed = true;
        if call.is_http {
            return context.relayed.push(id);
        }
        // As in grpc-go, a truncated prefix counts as no message at all.
        let partial = call.assembly.len() >= PREFIX_BYTES;
        match call.kind {
            MethodKind::Unary if call.message_complete => {}
            MethodKind::Unary => {
                let text = if partial { "unexpected EOF" } else { "EOF" };
                self.fail(id, code::UNKNOWN, text, context);
            }
            _ if partial => self.fail(id, code::INTERNAL, "unexpected EOF", context),
            MethodKind::ServerStream if call.message_complete => {
                self.dispatch_deferred_message(id, context)
            }
            MethodKind::ServerStream => {
                self.count_started(id, context);
                let text = "cardinality violation: received no request message from non-client-streaming RPC";
                self.fail(id, code::INTERNAL, text, context);
            }
            MethodKind::ClientStream | MethodKind::Bidi => {
                // Go's gRPC middleware counts the end of a client stream as one more received message.
                context.counters.received(call.method, 0);
                context.put_record(id, self.id, call_kind::HALF_CLOSE, &[]);
            }
        }
    }

    /// Requests extra window if the stream's window is too small for the `missing` bytes of its message.
    fn request_grant(&mut self, id: u32, missing: i64, context: &mut Context) {
        let call = context.calls.at(id);
        if missing <= call.receive_window || call.awaits_grant {
            return;
        }
        call.awaits_grant = true;
        if self.awaiting_grant.len() > self.list_max() {
            self.awaiting_grant
                .retain(|&waiting| context.calls.get(waiting).is_some());
        }
        self.awaiting_grant.push_back(id);
        self.grant_next(context);
    }

    /// Returns granted window to the connection's budget, and passes it on to waiting calls.
    pub(super) fn release_grant(&mut self, granted: u32, context: &mut Context) {
        if granted > 0 {
            self.granted_bytes -= granted as usize;
            self.grant_next(context);
        }
    }

    /// Grants window to waiting calls, as far as the budgets allow.
    pub fn grant_next(&mut self, context: &mut Context) {
        while let Some(&id) = self.awaiting_grant.front() {
            let Some(call) = context.calls.get(id) else {
                self.awaiting_grant.pop_front();
                continue;
            };
            debug_assert!(call.awaits_grant && call.assembly.len() >= PREFIX_BYTES);
            let missing = PREFIX_BYTES + length_in_prefix(&call.assembly) - call.assembly.len();
            let more = (missing as i64 - call.receive_window).max(0) as u32;
            if self.granted_bytes > 0
                && self.granted_bytes + more as usize > context.limits.granted_bytes_max
            {
                return;
            }
            // A blocking call could keep its share indefinitely.
            if call.kind == MethodKind::Unary && !context.methods[usize::from(call.method)].blocking
            {
                call.share = context
                    .large_requests
                    .take(self.slot, length_in_prefix(&call.assembly));
                if call.share.is_none() {
                    return;
                }
            }
            self.awaiting_grant.pop_front();
            call.awaits_grant = false;
            call.granted += more;
            call.receive_window += i64::from(more);
            self.granted_bytes += more as usize;
            if more > 0 {
                frame::put_window_update(&mut self.out.bytes, call.stream, more);
            }
        }
    }
}

/// Returns the length from the message prefix at the start of `data`, or an error if it exceeds the limit.
fn message_length(data: &[u8], limits: &Limits) -> Result<usize, MessageError> {
    let length = length_in_prefix(data);
    let max = limits.receive_bytes_max;
    if length > max {
        let text = format!("grpc: received message larger than max ({length} vs. {max})");
        return Err(MessageError(code::RESOURCE_EXHAUSTED, text));
    }
    Ok(length)
}

fn length_in_prefix(prefix: &[u8]) -> usize {
    frame::read_u32(&prefix[1..]) as usize
}

impl From<inflate::InflateError> for MessageError {
    fn from(error: inflate::InflateError) -> MessageError {
        match error {
            inflate::InflateError::TooLarge(text) => MessageError(code::RESOURCE_EXHAUSTED, text),
            inflate::InflateError::Corrupt(text) => MessageError(code::INTERNAL, text),
        }
    }
}
