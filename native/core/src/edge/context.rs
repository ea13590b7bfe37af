//! State and limits that all connections share. Only the edge thread accesses them.

use super::batch::{CallRecord, call_kind};
use super::call_table::{Call, CallTable, MethodKind};
use super::counters::Counters;
use super::deadlines::Deadlines;
use super::header_field::Paths;
use super::load_samples::LoadSampler;
use super::request_headers::RequestHead;
use crate::audit::Lines;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// An RPC method that the edge serves.
#[derive(Clone, Debug)]
pub struct Method {
    /// The method's HTTP/2 path, such as "/etcdserverpb.KV/Put".
    pub path: String,
    pub kind: MethodKind,
    /// Whether this is a unary method that can wait for other calls (Lock, Campaign). Such calls do not count toward
    /// `Limits::in_flight_max`, because they could otherwise block the calls that they are waiting for.
    pub blocking: bool,
}

/// Resource limits and timeouts. All times are in microseconds.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum size of one request message.
    pub receive_bytes_max: usize,
    /// Maximum number of concurrent streams per connection. With `u32::MAX`, no limit is advertised.
    pub concurrent_streams_max: u32,
    /// Size of a stream's receive window.
    pub stream_window: u32,
    /// Size of a connection's receive window. It is replenished as bytes are read from the socket. Memory is bounded
    /// instead by not reading sockets while JavaScript is falling behind.
    pub connection_window: u32,
    /// Maximum total window beyond `stream_window` that a connection grants to its large messages.
    pub granted_bytes_max: usize,
    /// Maximum bytes per connection in incomplete messages, and in server-streaming requests that are waiting for the
    /// client to half-close. Beyond it, calls fail.
    pub assembly_bytes_max: usize,
    /// Maximum bytes per connection in deferred unary requests. Beyond it, the connection's receive window is not
    /// replenished.
    pub deferred_bytes_max: usize,
    /// Maximum memory of a connection's calls, excluding messages. Beyond it, new streams are reset with
    /// REFUSED_STREAM.
    pub overhead_bytes_max: usize,
    /// Maximum number of unary calls per connection that are waiting for a reply. Further calls are deferred in the
    /// edge. A call that was reset or timed out still counts until its reply arrives or `orphan_time` passes, because
    /// the server is still working on it. Otherwise a client could cause unbounded work by resetting its calls.
    pub in_flight_max: usize,
    pub orphan_time: u64,
    /// Maximum unsent bytes of a connection's unary responses, each counted up to `LARGE_RESPONSE_BYTES`. Beyond it,
    /// further calls are deferred in the edge. Streamed responses do not count, because a client may need to make
    /// another call before it continues reading a stream.
    pub pending_bytes_max: usize,
    /// Replaces `pending_bytes_max` while the client is reading its responses, so that its small calls are not deferred
    /// behind a few large responses.
    pub reading_pending_bytes_max: usize,
    /// Maximum unsent reply bytes across all connections. Beyond it, unary calls are deferred on connections that have
    /// responses waiting, and stalled connections are closed.
    pub pending_bytes_total_max: usize,
    /// While `pending_bytes_total_max` is exceeded, a connection is stalled if it reads less than `stall_bytes_min`
    /// within this time.
    pub stall_time: u64,
    pub stall_bytes_min: usize,
    /// Maximum number of framed bytes that a connection prepares for its socket at a time.
    pub out_bytes_max: usize,
    /// A stream is writable when it has fewer unsent reply bytes than this.
    pub writable_bytes: usize,
    /// Minimum interval between client pings. More frequent pings count as strikes.
    pub ping_interval_min: u64,
    pub ping_without_stream: bool,
    /// Idle time after which the edge pings a connection. It closes the connection if nothing arrives within
    /// `probe_timeout`.
    pub probe_after: u64,
    pub probe_timeout: u64,
    /// A unary call that takes at least this long is reported to JavaScript as slow when it completes.
    pub slow_after: u64,
    /// Number of unary calls per million to trace when the client makes no sampling decision. `None` disables tracing.
    pub traced_per_million: Option<u32>,
    /// Whether responses are sampled for load accounting.
    pub samples_load: bool,
    /// Maximum number of file descriptors for all clients together. See `admission.rs`.
    pub descriptors_max: usize,
}

/// The state that all connections share, passed to every `Connection` method that needs it.
pub struct Context {
    pub limits: Limits,
    pub methods: Vec<Method>,
    pub paths: Paths,
    pub calls: CallTable,
    pub deadlines: Deadlines,
    /// Canceled calls that JavaScript may still be working on. Maps the call ID to its connection's slot.
    pub orphans: HashMap<u32, u32>,
    pub counters: Arc<Counters>,
    /// Audit lines buffered in this loop iteration.
    pub audit: Option<Lines>,
    pub load: Option<LoadSampler>,
    /// The number most recently assigned to an auth token.
    pub last_token_number: u32,
    /// State of the random number generator for sampling.
    pub prng: u64,
    /// Call records produced in this loop iteration.
    pub records: Vec<u8>,
    /// IDs of non-gRPC HTTP requests that have work pending. See `http1/relay.rs`.
    pub relayed: Vec<u32>,
    /// Headers of the request that is being parsed.
    pub head: RequestHead,
    /// Unsent reply bytes across all connections.
    pub pending_bytes: usize,
    /// Total size of all calls' `request_prefix`.
    pub request_prefix_bytes: usize,
    /// Total size of all calls' `audit_summaries`.
    pub audit_summary_bytes: usize,
    /// Microseconds for which new connections wait for the SETTINGS frame. See `redirect.rs`.
    pub handshake_delay: u64,
    /// Microseconds since the process started, read once per loop iteration.
    pub now: u64,
}

impl Context {
    pub fn new(limits: Limits, methods: Vec<Method>, counters: Arc<Counters>) -> Context {
        Context {
            load: limits.samples_load.then(|| LoadSampler::new(methods.len())),
            limits,
            paths: Paths::new(methods.iter().map(|method| method.path.as_str())),
            methods,
            calls: CallTable::default(),
            deadlines: Deadlines::default(),
            orphans: HashMap::new(),
            counters,
            audit: None,
            last_token_number: 0,
            prng: seed(),
            records: Vec::new(),
            relayed: Vec::new(),
            pending_bytes: 0,
            request_prefix_bytes: 0,
            audit_summary_bytes: 0,
            head: RequestHead::new(),
            handshake_delay: 0,
            now: 0,
        }
    }

    /// Appends a record about a call. `connection` is the connection ID that JavaScript sees.
    pub fn put_record(&mut self, id: u32, connection: u32, kind: u8, message: &[u8]) {
        let call: &Call = self.calls.at(id);
        let metadata: &[u8] = if kind == call_kind::CALL {
            &call.metadata
        } else {
            &[]
        };
        let (flags, method, arrival) = (call.flags, call.method, call.arrival);
        let record = CallRecord {
            call_id: id,
            kind,
            flags,
            method,
            connection,
            arrival,
            metadata,
            message,
        };
        record.put(&mut self.records);
    }

    /// Appends another `CANCEL` record for a call that has already been freed, and whose method is therefore unknown.
    pub fn put_late_cancel_record(&mut self, id: u32) {
        let record = CallRecord {
            call_id: id,
            kind: call_kind::CANCEL,
            ..CallRecord::default()
        };
        record.put(&mut self.records);
    }

    /// Appends a record about a connection.
    pub fn put_connection_record(&mut self, connection: u32, kind: u8, metadata: &[u8]) {
        let record = CallRecord {
            kind,
            connection,
            arrival: self.now as u32,
            metadata,
            ..CallRecord::default()
        };
        record.put(&mut self.records);
    }
}

/// Returns a nonzero seed that differs on each start.
fn seed() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(1, |since| since.as_nanos() as u64 | 1)
}
