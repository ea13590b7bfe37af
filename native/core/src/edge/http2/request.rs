//! Validates request headers and opens a call. The checks run in the same order as in grpc-go 1.82.

use super::connection::{Connection, ServedProtocols};
use super::load_samples;
use crate::edge::batch::{NAME_BYTES_MAX, call_flag, call_kind, put_metadata, tag};
use crate::edge::calls::call_table::MethodKind;
use crate::edge::calls::context::Context;
use crate::edge::calls::trace_sampling::is_traced;
use crate::edge::wire::base64::{self, IllegalAt};
use crate::edge::wire::frame::{self, Fatal, Reason};
use crate::edge::wire::grpc::{self, code};
use crate::edge::wire::header_field::{Coding, UNKNOWN_METHOD};
use crate::edge::wire::hpack::DecodeError;
use crate::edge::wire::request_headers::{HeadSink, RequestHead, TokenSource};
use std::sync::atomic::Ordering::Relaxed;

/// The way in which a request is rejected before it becomes a call.
enum Rejection {
    Reset(Reason),
    /// A trailers-only response with an HTTP status, a gRPC status and a message.
    Response {
        http: u16,
        code: u8,
        text: String,
    },
}

impl Connection {
    /// Handles a complete header block on `stream`.
    pub(super) fn handle_header_block(
        &mut self,
        stream: u32,
        ends_stream: bool,
        block: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        context.head.clear();
        context.head.collects_http_fields = self.protocols != ServedProtocols::Grpc;
        let mut sink = HeadSink {
            head: &mut context.head,
            paths: &context.paths,
        };
        let decoded = self.decoder.decode(block, &mut sink);
        self.work_bytes += self.decoder.literal_bytes();
        match decoded {
            Ok(()) => {}
            Err(DecodeError::Invalid) => {
                return Err(Fatal::new(Reason::Compression, "bad header block"));
            }
            Err(DecodeError::TooLarge) => {
                return Err(Fatal::new(
                    Reason::EnhanceYourCalm,
                    "header block too large",
                ));
            }
        }
        if let Some(&id) = self.streams.get(&stream) {
            return self.handle_trailers(id, stream, ends_stream, context);
        }
        if stream.is_multiple_of(2) || stream <= self.last_stream {
            return Err(Fatal::new(
                Reason::Protocol,
                "received an illegal stream id",
            ));
        }
        self.last_stream = stream;
        if self.keepalive.is_draining() {
            return Ok(());
        }
        if self.is_http_request(&context.head) {
            self.open_http_request(stream, ends_stream, context);
            return Ok(());
        }
        match self.validate_headers(context) {
            Ok(timeout) => self.open_call(stream, ends_stream, timeout, context),
            Err(Rejection::Reset(reason)) => self.reject(stream, reason, context),
            Err(Rejection::Response { http, code, text }) => {
                self.audit_rejection(code, context);
                let subtype = subtype(&context.head);
                self.put_trailers_only(stream, http, subtype, code, text.as_bytes());
                if !ends_stream {
                    frame::put_reset(&mut self.out.bytes, stream, Reason::NoError);
                }
            }
        }
        Ok(())
    }

    /// Resets a stream that has not become a call.
    fn reject(&mut self, stream: u32, reason: Reason, context: &mut Context) {
        // The status that a gRPC client derives from the reset.
        let status = match reason {
            Reason::RefusedStream => code::UNAVAILABLE,
            _ => code::INTERNAL,
        };
        self.audit_rejection(status, context);
        self.reset(stream, reason, context);
    }

    /// Handles request trailers. gRPC requests have none, so only their END_STREAM flag matters.
    fn handle_trailers(
        &mut self,
        id: u32,
        stream: u32,
        ends_stream: bool,
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if !ends_stream {
            self.reset(stream, Reason::Protocol, context);
        } else if context.calls.at(id).remote_closed {
            self.reset(stream, Reason::StreamClosed, context);
        } else {
            self.handle_end_of_stream(id, context);
        }
        Ok(())
    }

    /// Validates the request headers. Returns the call's timeout in nanoseconds, if it has one.
    fn validate_headers(&self, context: &Context) -> Result<Option<u64>, Rejection> {
        let head = &context.head;
        let respond = |http, code, text| Err(Rejection::Response { http, code, text });
        if head.malformed {
            return Err(Rejection::Reset(Reason::Protocol));
        }
        if head.too_large() {
            return Err(Rejection::Reset(Reason::FrameSize));
        }
        if head.authorities > 1 || head.hosts > 1 {
            let text = format!(
                "num values of :authority: {}, num values of host: {}, both must only have 1 value as per HTTP/2 spec",
                head.authorities, head.hosts
            );
            return respond(400, code::INTERNAL, text);
        }
        if head.connection_header {
            return Err(Rejection::Reset(Reason::Protocol));
        }
        if !head.grpc {
            let quoted = grpc::go_quoted(&head.content_type);
            let text = format!("invalid gRPC request content-type {quoted}");
            return respond(415, code::INVALID_ARGUMENT, text);
        }
        if let Some(Err(error)) = head.timeout {
            let text = grpc::timeout_error_text(error, &head.timeout_text);
            return respond(400, code::INTERNAL, text);
        }
        if !head.bad_binary_name.is_empty() {
            return respond(400, code::INTERNAL, bad_binary_text(head));
        }
        if self.streams.len() >= context.limits.concurrent_streams_max as usize {
            return Err(Rejection::Reset(Reason::RefusedStream));
        }
        if !head.post {
            let quoted = grpc::go_quoted(&head.http_method);
            let text =
                format!("Received a HEADERS frame with :method {quoted} which should be POST");
            return respond(405, code::INTERNAL, text);
        }
        let timeout = head.timeout.and_then(Result::ok);
        // A timeout below the clock's resolution of 1 microsecond has already expired.
        if timeout.is_some_and(|nanoseconds| nanoseconds < 1000) {
            return respond(
                200,
                code::DEADLINE_EXCEEDED,
                "context deadline exceeded".into(),
            );
        }
        if head.method == UNKNOWN_METHOD {
            return respond(
                200,
                code::UNIMPLEMENTED,
                context.paths.unknown_text(&head.path),
            );
        }
        if head.coding == Coding::Unknown {
            let quoted = grpc::go_quoted(&head.encoding);
            let text = format!("grpc: Decompressor is not installed for grpc-encoding {quoted}");
            return respond(200, code::UNIMPLEMENTED, text);
        }
        Ok(timeout)
    }

    fn open_call(
        &mut self,
        stream: u32,
        ends_stream: bool,
        timeout: Option<u64>,
        context: &mut Context,
    ) {
        if self.overhead_bytes >= context.limits.overhead_bytes_max {
            return self.reject(stream, Reason::RefusedStream, context);
        }
        let Some((id, call)) = context.calls.insert(context.elsewhere.calls) else {
            return self.reject(stream, Reason::RefusedStream, context);
        };
        let head = &context.head;
        call.connection = self.slot;
        call.stream = stream;
        call.method = head.method;
        call.kind = context.methods[usize::from(head.method)].kind;
        call.arrival = context.now as u32;
        call.started_at = context.now;
        call.receive_window = i64::from(context.limits.stream_window);
        call.subtype = subtype(head).map(Into::into);
        call.flags = flags(head);
        call.gzip = head.coding == Coding::Gzip;
        if head.token_source != TokenSource::Nothing {
            if self.token_number == 0 || self.token != head.token {
                self.token.clone_from(&head.token);
                // Numbers are never reused, because a reused number would identify another user's token. Once they run
                // out, tokens get 0.
                let last = (context.last_token_number)
                    .fetch_update(Relaxed, Relaxed, |last| last.checked_add(1));
                self.token_number = last.map_or(0, |last| last + 1);
            }
            let number = self.token_number.to_le_bytes();
            put_metadata(&mut call.metadata, tag::TOKEN_NUMBER, &number);
            put_metadata(&mut call.metadata, tag::TOKEN, &head.token);
        }
        if head.has_client_version {
            put_metadata(
                &mut call.metadata,
                tag::CLIENT_API_VERSION,
                &head.client_version,
            );
        }
        if let Some(per_million) = context.limits.traced_per_million
            && call.kind == MethodKind::Unary
            && is_traced(&head.trace_parent, per_million, &mut context.prng)
        {
            call.flags |= call_flag::TRACED;
            put_metadata(&mut call.metadata, tag::TRACE_PARENT, &head.trace_parent);
        }
        if !self.has_user_agent && context.load.is_some() {
            self.has_user_agent = true;
            let agent = load_samples::head(&head.user_agent, NAME_BYTES_MAX);
            put_metadata(&mut self.origin, tag::USER_AGENT, agent);
        }
        let kind = call.kind;
        if kind.client_streams() {
            call.metadata.extend_from_slice(&self.origin);
        }
        self.overhead_bytes += call.overhead_bytes();
        self.streams.insert(stream, id);
        count_version(context, kind);
        if let Some(timeout) = timeout {
            let at = context.now.saturating_add(timeout.div_ceil(1000));
            context.deadlines.add(at, id, &mut context.calls);
        }
        if kind.client_streams() {
            self.count_started(id, context);
            self.dispatch(id, &[], context);
        }
        if ends_stream {
            self.handle_end_of_stream(id, context);
        }
    }

    /// Counts the call as started in the metrics.
    pub(super) fn count_started(&mut self, id: u32, context: &mut Context) {
        let call = context.calls.at(id);
        call.started = true;
        context.counters.started(call.method);
    }

    /// Passes a call to JavaScript.
    pub(super) fn dispatch(&mut self, id: u32, message: &[u8], context: &mut Context) {
        context.put_record(id, self.id, call_kind::CALL, message);
        let call = context.calls.at(id);
        call.dispatched = true;
        if let Some(share) = &mut call.share {
            share.set_counted(true);
        }
    }
}

fn bad_binary_text(head: &RequestHead) -> String {
    let name = grpc::go_quoted(&head.bad_binary_name);
    let value = grpc::go_quoted(&head.bad_binary);
    let at = base64::check(&head.bad_binary).map_or_else(|IllegalAt(at)| at, |()| 0);
    format!(
        "malformed binary metadata {value} in header {name}: illegal base64 data at input byte {at}"
    )
}

/// Returns the subtype to put after "application/grpc+" in the response's content type.
fn subtype(head: &RequestHead) -> Option<&[u8]> {
    if head.plain_content_type || !head.grpc {
        return None;
    }
    grpc::content_subtype(&head.content_type).filter(|subtype| !subtype.is_empty())
}

fn flags(head: &RequestHead) -> u8 {
    let mut flags = 0;
    if head.require_leader == Some(true) {
        flags |= call_flag::REQUIRE_LEADER;
    }
    if head.gateway {
        flags |= call_flag::GATEWAY;
    }
    if std::str::from_utf8(&head.client_version).is_err() {
        flags |= call_flag::BAD_CLIENT_API_VERSION;
    }
    flags
}

fn count_version(context: &Context, kind: MethodKind) {
    let head = &context.head;
    let version = if head.has_client_version {
        std::str::from_utf8(&head.client_version)
    } else {
        Ok("unknown")
    };
    if let Ok(version) = version {
        context
            .counters
            .count_version(version, kind == MethodKind::Unary);
    }
}
