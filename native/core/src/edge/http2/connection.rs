//! The server side of one HTTP/2 connection (RFC 9113), without I/O. `receive` consumes bytes read from the socket, and
//! `out` holds the bytes to write to it.
//!
//! This file holds the state and dispatches frames. The files next to it add methods.
//!
//! Invariants:
//!
//! * `streams` contains exactly this connection's calls in flight.
//! * Memory is bounded whatever the client does: `assembly_bytes_max` for incomplete messages, `deferred_bytes_max`
//!   plus one window for complete messages awaiting dispatch, `overhead_bytes_max` for other call state,
//!   `BLOCK_BYTES_MAX` for `block`, and one reply per call in flight.
//! * No more calls are dispatched for a client that does not read its replies.
//! * If small input causes a lot of work or output, processing pauses (`Consumed::paused`), so that one client cannot
//!   starve other clients.

use super::keepalive::{Keepalive, TickAction};
use super::pacing::Pacer;
use crate::edge::batch::call_kind;
use crate::edge::calls::call_stats;
use crate::edge::calls::call_table::Call;
use crate::edge::calls::context::Context;
use crate::edge::counters::Counters;
use crate::edge::wire::frame::{self, Fatal, HEADER_BYTES, Header, Reason, flag, kind, setting};
use crate::edge::wire::grpc::code;
use crate::edge::wire::hpack::Decoder;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};

/// Maximum size of one header block, including its CONTINUATION frames.
const BLOCK_BYTES_MAX: usize = 128 << 10;
/// Maximum work that one connection may cause before yielding to other connections, about a millisecond. It is measured
/// in bytes copied or examined beyond the bytes received.
const WORK_BYTES_MAX: usize = 512 << 10;
/// Size at which accumulated call records are flushed to JavaScript.
pub const RECORDS_BYTES_MAX: usize = 256 << 10;
/// Maximum capacity that `out` retains while the connection is busy. It fits `Limits::out_bytes_max` plus one frame.
const BUSY_OUT_BYTES_KEPT: usize = 512 << 10;
/// Capacity that `out` retains while the connection is idle.
const IDLE_OUT_BYTES_KEPT: usize = 4 << 10;

/// A cheap hasher for stream IDs. They are sequential, so one multiplication spreads them well enough.
#[derive(Default)]
pub struct StreamHasher(u64);

impl Hasher for StreamHasher {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, _: &[u8]) {
        unreachable!("only u32 keys are hashed");
    }
    fn write_u32(&mut self, stream: u32) {
        self.0 = u64::from(stream).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

type StreamMap = HashMap<u32, u32, BuildHasherDefault<StreamHasher>>;

/// Framed bytes waiting to be written to the socket.
#[derive(Default)]
pub struct OutBuffer {
    pub bytes: Vec<u8>,
    /// Offset of the first byte that has not been written.
    pub start: usize,
}

impl OutBuffer {
    /// Returns the number of bytes that have not been written.
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.start
    }

    /// Marks `count` bytes as written.
    pub fn consume(&mut self, count: usize) {
        self.start += count;
        if self.start < self.remaining() {
            return;
        }
        // On a slow network the buffer may never drain completely, so discard the written prefix before it piles up.
        self.bytes.drain(..self.start);
        self.start = 0;
        if self.bytes.is_empty() && self.bytes.capacity() > BUSY_OUT_BYTES_KEPT {
            self.bytes = Vec::new();
        }
    }

    /// Releases the memory left over from a burst, so that thousands of idle connections stay small.
    fn shrink(&mut self) {
        if self.bytes.is_empty() {
            self.bytes.shrink_to(IDLE_OUT_BYTES_KEPT);
        }
    }
}

/// The result of `Connection::receive`: how much of the input it consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumed {
    pub bytes: usize,
    /// Whether processing stopped early because the input caused too much work or output. The caller must pass the
    /// remaining bytes again after it has served other connections and written `out`.
    pub paused: bool,
}

/// The kinds of requests that an HTTP/2 connection serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedProtocols {
    Grpc,
    Http,
    /// Each request's content type decides between gRPC and plain HTTP.
    Both,
}

/// The protocol state of one HTTP/2 client connection.
pub struct Connection {
    /// Index of the connection in `Server::clients`. Calls use it to find their connection.
    pub slot: u32,
    /// The connection ID that JavaScript sees.
    pub id: u32,
    /// The client's "ip:port" and, below, its certificate's common name. Both are for the audit log.
    pub remote: String,
    pub common_name: String,
    /// Metadata that describes the client for load accounting. The first call adds its user agent.
    pub origin: Vec<u8>,
    pub has_user_agent: bool,
    pub protocols: ServedProtocols,
    pub out: OutBuffer,
    /// Call IDs by stream.
    pub streams: StreamMap,
    pub last_stream: u32,
    pub(super) decoder: Decoder,
    /// The most recent auth token on this connection and, below, a number that uniquely identifies it to JavaScript. 0
    /// means that the token has no number.
    pub(super) token: Vec<u8>,
    pub(super) token_number: u32,
    /// Work done in the current `receive` call. See `WORK_BYTES_MAX`.
    pub(super) work_bytes: usize,
    pub(super) settings_seen: bool,
    pub(super) settings_count: u32,
    /// The incomplete header block and, below, its stream (0 if there is none) and whether it ends that stream.
    block: Vec<u8>,
    block_stream: u32,
    block_ends_stream: bool,

    pub(super) receive_window: i64,
    pub(super) receive_credit: u32,
    /// Total size of incomplete messages.
    pub(super) assembly_bytes: usize,
    /// Total size of the complete requests of server-streaming calls whose client has not half-closed yet.
    pub(super) awaiting_half_close_bytes: usize,
    /// Total size of the request messages of the calls in `deferred`.
    pub(super) deferred_bytes: usize,
    /// Total memory of the calls excluding messages: slots, metadata and content subtypes.
    pub(super) overhead_bytes: usize,
    pub(super) granted_bytes: usize,
    /// Calls waiting for extra window for a large message. As in `sending`, ended calls are removed lazily.
    pub(super) awaiting_grant: VecDeque<u32>,

    pub(super) send_window: i64,
    pub(super) peer_initial_window: i64,
    pub(super) encoder: Encoder,
    /// Round-robin queue of calls that have data to send and an open stream window. In this list and the following
    /// ones, entries for calls that have ended or changed state are skipped when reached. `list_max` bounds their
    /// number.
    pub(super) sending: VecDeque<u32>,
    /// Like `sending`, for calls with at most one frame to send. They go first.
    pub(super) sending_small: VecDeque<u32>,
    /// Bytes framed from `sending_small` since `sending` was last served.
    pub(super) small_run_bytes: usize,
    pub(super) pacer: Pacer,
    /// Calls whose stream window is exhausted.
    pub(super) window_blocked: Vec<u32>,
    /// Unsent bytes of unary responses, as counted toward `Limits::pending_bytes_max`.
    pub(super) response_bytes: usize,
    pub(super) pending_bytes: usize,
    /// Pending reply bytes that have been framed since `progress_since`. Used to detect a stalled client.
    pub(super) progress_bytes: usize,
    progress_since: u64,
    /// Number of calls that count toward `Limits::in_flight_max`, including orphans.
    pub(super) in_flight: usize,
    /// Expiry time and ID of each orphan, in order. An orphan is a canceled call that JavaScript may still be working
    /// on. The list can include orphans that have already been replied to.
    orphans: VecDeque<(u64, u32)>,
    /// Complete unary calls that are held back until the client reads its replies or earlier calls finish.
    pub(super) deferred: VecDeque<u32>,
    pub(super) keepalive: Keepalive,
    /// Time at which the SETTINGS frame is sent, while it is being delayed.
    pub handshake_at: Option<u64>,
}

/// The state of the HPACK encoder: which response headers the client's dynamic table contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoder {
    /// The table is empty.
    Empty,
    /// `content-type: application/grpc` at index 62.
    ContentType,
    /// The content type at index 64, `grpc-status: 0` at 63, and an empty `grpc-message` at 62.
    Full,
    /// The client's table is smaller than the default, and the size update that disables it has not been sent yet.
    Disabling,
    /// The table is not used, and all headers are sent as literals.
    Disabled,
}

impl Connection {
    /// Creates a connection whose client preface has already been read.
    pub fn new(slot: u32, id: u32, context: &Context) -> Connection {
        let limits = &context.limits;
        let mut out = OutBuffer::default();
        let mut settings = vec![(setting::INITIAL_WINDOW_SIZE, limits.stream_window)];
        if limits.concurrent_streams_max != u32::MAX {
            settings.push((
                setting::MAX_CONCURRENT_STREAMS,
                limits.concurrent_streams_max,
            ));
        }
        frame::put_settings(&mut out.bytes, &settings);
        if limits.connection_window > frame::WINDOW_DEFAULT {
            let more = limits.connection_window - frame::WINDOW_DEFAULT;
            frame::put_window_update(&mut out.bytes, 0, more);
        }
        Connection {
            slot,
            id,
            remote: String::new(),
            common_name: String::new(),
            origin: Vec::new(),
            has_user_agent: false,
            protocols: ServedProtocols::Grpc,
            out,
            streams: StreamMap::default(),
            last_stream: 0,
            decoder: Decoder::new(),
            token: Vec::new(),
            token_number: 0,
            work_bytes: 0,
            settings_seen: false,
            settings_count: 0,
            block: Vec::new(),
            block_stream: 0,
            block_ends_stream: false,
            receive_window: i64::from(limits.connection_window.max(frame::WINDOW_DEFAULT)),
            receive_credit: 0,
            assembly_bytes: 0,
            awaiting_half_close_bytes: 0,
            deferred_bytes: 0,
            overhead_bytes: 0,
            granted_bytes: 0,
            awaiting_grant: VecDeque::new(),
            send_window: i64::from(frame::WINDOW_DEFAULT),
            peer_initial_window: i64::from(frame::WINDOW_DEFAULT),
            encoder: Encoder::Empty,
            sending: VecDeque::new(),
            sending_small: VecDeque::new(),
            small_run_bytes: 0,
            pacer: Pacer::default(),
            window_blocked: Vec::new(),
            pending_bytes: 0,
            response_bytes: 0,
            progress_bytes: 0,
            progress_since: context.now,
            in_flight: 0,
            orphans: VecDeque::new(),
            deferred: VecDeque::new(),
            keepalive: Keepalive::new(context.now),
            handshake_at: None,
        }
    }

    /// Processes the complete frames in `bytes`, and always at least one if there is one. After a `Fatal` error, `out`
    /// ends with a GOAWAY, all calls have been released, and the caller only needs to flush `out`.
    pub fn receive(&mut self, bytes: &[u8], context: &mut Context) -> Result<Consumed, Fatal> {
        self.keepalive.received(context.now);
        self.work_bytes = 0;
        let out_before = self.out.remaining();
        let mut at = 0;
        while let Some(head) = bytes.get(at..at + HEADER_BYTES) {
            let header = Header::read(head);
            if header.length > frame::PAYLOAD_BYTES_MAX {
                return Err(self.fatal(Fatal::new(Reason::FrameSize, "frame too large"), context));
            }
            let Some(payload) = bytes.get(at + HEADER_BYTES..at + HEADER_BYTES + header.length)
            else {
                break;
            };
            if let Err(fatal) = self.handle_frame(header, payload, context) {
                return Err(self.fatal(fatal, context));
            }
            at += HEADER_BYTES + header.length;
            if self.should_yield(out_before, context) {
                return Ok(Consumed {
                    bytes: at,
                    paused: true,
                });
            }
        }
        Ok(Consumed {
            bytes: at,
            paused: false,
        })
    }

    /// Returns whether the input has produced enough output, call records or work that the connection must yield.
    fn should_yield(&self, out_before: usize, context: &Context) -> bool {
        self.out.remaining() >= out_before + context.limits.out_bytes_max
            || self.is_flooded(context)
            || context.records.len() >= RECORDS_BYTES_MAX
            || self.work_bytes >= WORK_BYTES_MAX
    }

    /// Returns whether the client has left so many control frames and errors unread that its input must wait.
    ///
    /// Responses alone never cause this, because they fill `out` to at most twice `out_bytes_max`. Some clients read
    /// nothing while a write is in progress, so they would deadlock with a server that does the same.
    pub fn is_flooded(&self, context: &Context) -> bool {
        self.out.remaining() >= 4 * context.limits.out_bytes_max
    }

    fn handle_frame(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if self.block_stream != 0
            && (header.kind != kind::CONTINUATION || header.stream != self.block_stream)
        {
            return Err(Fatal::new(Reason::Protocol, "header block interrupted"));
        }
        if !self.settings_seen && header.kind != kind::SETTINGS {
            return Err(Fatal::new(
                Reason::Protocol,
                "the first frame is not SETTINGS",
            ));
        }
        match header.kind {
            kind::DATA => self.handle_data(header, payload, context),
            kind::HEADERS => self.handle_headers(header, payload, context),
            kind::CONTINUATION => self.handle_continuation(header, payload, context),
            kind::RST_STREAM => self.handle_rst_stream(header, payload, context),
            kind::SETTINGS => self.handle_settings(header, payload, context),
            kind::PING => self.handle_ping(header, payload, context),
            kind::WINDOW_UPDATE => self.handle_window_update(header, payload, context),
            kind::PRIORITY => self.handle_priority(header, payload, context),
            kind::PUSH_PROMISE => Err(Fatal::new(Reason::Protocol, "PUSH_PROMISE from a client")),
            kind::GOAWAY if header.stream != 0 => {
                Err(Fatal::new(Reason::Protocol, "GOAWAY on a stream"))
            }
            _ => Ok(()),
        }
    }

    fn handle_headers(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if header.stream == 0 {
            return Err(Fatal::new(Reason::Protocol, "HEADERS on stream 0"));
        }
        let mut fragment = unpadded(header, payload)?;
        if header.has(flag::PRIORITY) {
            let (priority, rest) = fragment
                .split_at_checked(5)
                .ok_or(Fatal::new(Reason::FrameSize, "HEADERS too short"))?;
            if frame::read_u32(priority) & 0x7fff_ffff == header.stream {
                return Err(Fatal::new(Reason::Protocol, "a stream depends on itself"));
            }
            fragment = rest;
        }
        let ends_stream = header.has(flag::END_STREAM);
        if header.has(flag::END_HEADERS) {
            return self.handle_header_block(header.stream, ends_stream, fragment, context);
        }
        self.block_stream = header.stream;
        self.block_ends_stream = ends_stream;
        self.block.extend_from_slice(fragment);
        Ok(())
    }

    fn handle_continuation(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if self.block_stream == 0 {
            return Err(Fatal::new(Reason::Protocol, "CONTINUATION without HEADERS"));
        }
        // An empty CONTINUATION that does not end the block costs the client nothing and could be repeated forever.
        let idle = payload.is_empty() && !header.has(flag::END_HEADERS);
        if idle || self.block.len() + payload.len() > BLOCK_BYTES_MAX {
            return Err(Fatal::new(
                Reason::EnhanceYourCalm,
                "header block too large",
            ));
        }
        self.block.extend_from_slice(payload);
        if !header.has(flag::END_HEADERS) {
            return Ok(());
        }
        let block = std::mem::take(&mut self.block);
        let stream = std::mem::take(&mut self.block_stream);
        self.handle_header_block(stream, self.block_ends_stream, &block, context)
    }

    fn handle_rst_stream(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if payload.len() != 4 {
            return Err(Fatal::new(
                Reason::FrameSize,
                "invalid RST_STREAM frame size",
            ));
        }
        if header.stream == 0 || header.stream > self.last_stream {
            return Err(Fatal::new(Reason::Protocol, "RST_STREAM on an idle stream"));
        }
        if let Some(&id) = self.streams.get(&header.stream) {
            self.release(id, code::CANCELED, context);
        }
        Ok(())
    }

    fn handle_ping(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if header.stream != 0 {
            return Err(Fatal::new(Reason::Protocol, "PING on a stream"));
        }
        let Ok(data) = <&[u8; 8]>::try_from(payload) else {
            return Err(Fatal::new(Reason::FrameSize, "invalid PING frame size"));
        };
        let (now, out) = (context.now, &mut self.out.bytes);
        if header.has(flag::ACK) {
            self.keepalive.acknowledged(data, self.last_stream, out);
            self.pacer.acknowledged(data, now, out);
            self.dispatch_deferred(context);
            return Ok(());
        }
        frame::put_ping(out, true, data);
        let streams = self.streams.len();
        if self.keepalive.ping_allowed(now, streams, &context.limits) {
            Ok(())
        } else {
            Err(Fatal::new(Reason::EnhanceYourCalm, "too_many_pings"))
        }
    }

    fn handle_priority(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if header.stream == 0 {
            return Err(Fatal::new(Reason::Protocol, "PRIORITY on stream 0"));
        }
        if payload.len() != 5 {
            self.reset(header.stream, Reason::FrameSize, context);
        } else if frame::read_u32(payload) & 0x7fff_ffff == header.stream {
            self.reset(header.stream, Reason::Protocol, context);
        }
        Ok(())
    }

    /// Resets a stream with RST_STREAM, and releases its call if there is one.
    pub fn reset(&mut self, stream: u32, reason: Reason, context: &mut Context) {
        frame::put_reset(&mut self.out.bytes, stream, reason);
        if let Some(&id) = self.streams.get(&stream) {
            self.release(id, code::CANCELED, context);
        }
    }

    /// Notifies JavaScript that a call has ended. If JavaScript is still working on it, the call becomes an orphan and
    /// keeps counting toward `in_flight`.
    fn notify_canceled(&mut self, id: u32, context: &mut Context) {
        if !context.calls.at(id).dispatched {
            return;
        }
        context.put_record(id, self.id, call_kind::CANCEL, &[]);
        if std::mem::take(&mut context.calls.at(id).in_flight) {
            context.orphans.insert(id, self.slot);
            let until = context.now + context.limits.orphan_time;
            self.orphans.push_back((until, id));
        }
    }

    /// Called when JavaScript has replied to an orphaned call, or when the orphan has expired.
    pub fn orphan_ended(&mut self, context: &mut Context) {
        self.in_flight -= 1;
        self.dispatch_deferred(context);
    }

    /// Releases everything that a call holds, regardless of which side ended it. `status` is its gRPC status for
    /// metrics.
    pub(super) fn release(&mut self, id: u32, status: u8, context: &mut Context) {
        self.notify_canceled(id, context);
        // The call's ID may remain in the connection's lists, where it is skipped later.
        let call = context.calls.at(id);
        if call.started {
            count_end(call, status, context.now, &context.counters);
        }
        self.report_completion(id, &[], status, context);
        let call = context.calls.at(id);
        self.streams.remove(&call.stream);
        self.assembly_bytes -= call.assembly.len();
        self.overhead_bytes -= call.overhead_bytes();
        *self.deferred_bytes_counter(call.kind) -= call.deferred_message.len();
        let pending = call.pending_bytes();
        self.response_bytes -= call.response_bytes(pending);
        self.in_flight -= usize::from(call.in_flight);
        let granted = std::mem::take(&mut call.granted);
        let prefix_bytes = call.request_prefix.len();
        if call.is_http {
            context.relayed.push(id);
        }
        context.request_prefix_bytes -= prefix_bytes;
        context.calls.remove(id);
        self.pending_bytes -= pending;
        context.pending_bytes -= pending;
        self.release_grant(granted, context);
        self.dispatch_deferred(context);
    }

    /// Reports a completed call to the audit log, and to JavaScript if it is a slow or traced unary call. `response` is
    /// empty if there is none.
    pub(super) fn report_completion(
        &self,
        id: u32,
        response: &[u8],
        code: u8,
        context: &mut Context,
    ) {
        self.audit_end(id, response, code, context);
        self.sample_load(id, response, context);
        let (now, slow_after) = (context.now, context.limits.slow_after);
        let call = context.calls.at(id);
        if let Some(payload) = call_stats::slow_record(call, (response, code), now, slow_after) {
            context.put_record(id, self.id, call_kind::SLOW, &payload);
        }
    }

    /// Cancels all calls without sending responses, because the client has disconnected.
    pub fn cancel_all_calls(&mut self, context: &mut Context) {
        self.deferred.clear();
        self.sending.clear();
        self.sending_small.clear();
        self.window_blocked.clear();
        self.awaiting_grant.clear();
        for (_, id) in self.orphans.drain(..) {
            context.orphans.remove(&id);
        }
        context.pending_bytes -= std::mem::take(&mut self.pending_bytes);
        self.response_bytes = 0;
        for id in std::mem::take(&mut self.streams).into_values() {
            let call = context.calls.at(id);
            let is_http = call.is_http;
            if call.started {
                count_end(call, code::CANCELED, context.now, &context.counters);
            }
            if call.dispatched {
                context.put_record(id, self.id, call_kind::CANCEL, &[]);
            }
            self.audit_end(id, &[], code::CANCELED, context);
            self.sample_load(id, &[], context);
            if is_http {
                context.relayed.push(id);
            }
            context.request_prefix_bytes -= context.calls.at(id).request_prefix.len();
            context.calls.remove(id);
        }
    }

    /// Handles a connection error: cancels all calls and sends a GOAWAY with the reason.
    pub(super) fn fatal(&mut self, fatal: Fatal, context: &mut Context) -> Fatal {
        self.cancel_all_calls(context);
        frame::put_goaway(
            &mut self.out.bytes,
            self.last_stream,
            fatal.reason,
            fatal.text,
        );
        fatal
    }

    /// Returns whether the client has read too little of its replies for too long while reply memory is scarce.
    pub fn is_stalled(&mut self, context: &Context) -> bool {
        let limits = &context.limits;
        if !context.is_under_pressure()
            || self.pending_bytes < limits.stall_bytes_min
            || self.progress_bytes >= limits.stall_bytes_min
        {
            self.progress_since = context.now;
            self.progress_bytes = 0;
        }
        context.now - self.progress_since >= limits.stall_time
    }

    /// Returns the number of unsent reply bytes, including those blocked by flow control.
    pub fn unsent_bytes(&self) -> usize {
        self.out.remaining() + self.pending_bytes
    }

    /// Starts a graceful shutdown. Calls in flight are allowed to finish.
    pub fn start_shutdown(&mut self, context: &Context) {
        self.keepalive
            .start_shutdown(context.now, &mut self.out.bytes);
    }

    /// Returns whether the second GOAWAY has been sent.
    pub fn is_draining(&self) -> bool {
        self.keepalive.is_draining()
    }

    /// Returns whether the second GOAWAY has been sent and the last call has ended.
    pub fn is_drained(&self) -> bool {
        self.keepalive.is_draining() && self.streams.is_empty()
    }

    /// Called after a socket write.
    pub fn on_written(&mut self) {
        self.keepalive.written(self.out.remaining() > 0);
    }

    /// Called periodically, for keepalive pings and graceful shutdown.
    pub fn tick(&mut self, context: &Context) -> TickAction {
        let out = &mut self.out.bytes;
        self.keepalive
            .tick(context.now, &context.limits, self.last_stream, out)
    }

    /// Called once per second. Resets the SETTINGS rate limit, shrinks the output buffer, expires orphans, and stops
    /// counting the large requests that are still arriving.
    pub fn on_second_tick(&mut self, context: &mut Context) {
        self.settings_count = 0;
        self.out.shrink();
        if self.granted_bytes + self.deferred_bytes > 0 {
            for &id in self.streams.values() {
                let call = context.calls.at(id);
                if let Some(share) = &mut call.share {
                    share.set_counted(call.dispatched);
                }
            }
        }
        while let Some(&(until, id)) = self.orphans.front()
            && until <= context.now
        {
            self.orphans.pop_front();
            if context.orphans.remove(&id).is_some() {
                self.orphan_ended(context);
            }
        }
    }
}

/// Records the end of a call in the metrics. As in Go's gRPC middleware, a stream that was still waiting for a client
/// message counts the error as one received message.
fn count_end(call: &Call, status: u8, now: u64, counters: &Counters) {
    if call.kind.client_streams() && !call.remote_closed {
        counters.received(call.method, 0);
    }
    counters.ended(call.method, status, now - call.started_at);
}

/// Returns the frame's payload without its padding.
pub(super) fn unpadded(header: Header, payload: &[u8]) -> Result<&[u8], Fatal> {
    if !header.has(flag::PADDED) {
        return Ok(payload);
    }
    let short = Fatal::new(Reason::FrameSize, "padding without its length");
    let (&padding, rest) = payload.split_first().ok_or(short)?;
    let kept = rest.len().checked_sub(usize::from(padding));
    Ok(&rest[..kept.ok_or(Fatal::new(Reason::Protocol, "padding too long"))?])
}
