//! The state that the connections of one edge thread share.

use super::call_table::{Call, CallTable, MethodKind};
use super::deadlines::Deadlines;
use super::limits::Limits;
use super::load_sampler::LoadSampler;
use crate::audit::Lines;
use crate::edge::batch::{CallRecord, call_kind};
use crate::edge::counters::Counters;
use crate::edge::large_requests::LargeRequests;
use crate::edge::shared::Shared;
use crate::edge::usage::Usage;
use crate::edge::wire::header_field::Paths;
use crate::edge::wire::request_headers::RequestHead;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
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

/// The state that a thread's connections share, passed to every `Connection` method that needs it.
pub struct Context {
    pub limits: Limits,
    pub methods: Vec<Method>,
    pub paths: Paths,
    pub calls: CallTable,
    pub deadlines: Deadlines,
    pub large_requests: LargeRequests,
    /// Canceled calls that JavaScript may still be working on. Maps the call ID to its connection's slot.
    pub orphans: HashMap<u32, u32>,
    pub counters: Arc<Counters>,
    /// Audit lines buffered in this loop iteration.
    pub audit: Option<Lines>,
    pub load: Option<LoadSampler>,
    /// The number most recently assigned to an auth token, by any thread.
    pub last_token_number: Arc<AtomicU32>,
    /// State of the random number generator for sampling.
    pub prng: u64,
    /// Call records produced in this loop iteration.
    pub records: Vec<u8>,
    /// IDs of non-gRPC HTTP requests that have work pending. See `server/relay.rs`.
    pub relayed: Vec<u32>,
    /// Headers of the request that is being parsed.
    pub head: RequestHead,
    /// What the other threads use of the member's limits.
    pub elsewhere: Usage,
    /// Unsent reply bytes of this thread's connections.
    pub pending_bytes: usize,
    /// Total size of all calls' `request_prefix`.
    pub request_prefix_bytes: usize,
    /// Total size of all calls' `audit_summaries`.
    pub audit_summary_bytes: usize,
    /// Microseconds for which new connections wait for the SETTINGS frame. See `http2/redirect.rs`.
    pub handshake_delay: u64,
    /// Microseconds since the process started, read once per loop iteration.
    pub now: u64,
}

impl Context {
    pub fn new(limits: Limits, methods: Vec<Method>, shared: &Shared, thread: usize) -> Context {
        Context {
            load: limits
                .samples_load
                .then(|| LoadSampler::new(methods.len(), shared.method_costs.clone())),
            large_requests: LargeRequests::new(shared.large_requests.clone(), thread),
            counters: Arc::new(Counters::new(methods.len())),
            limits,
            paths: Paths::new(methods.iter().map(|method| method.path.as_str())),
            methods,
            calls: CallTable::new(thread, shared.threads()),
            deadlines: Deadlines::default(),
            orphans: HashMap::new(),
            audit: None,
            last_token_number: shared.last_token_number.clone(),
            elsewhere: Usage::default(),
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

    /// Returns whether the unsent replies of all threads have reached their limit.
    pub fn is_under_pressure(&self) -> bool {
        self.pending_bytes + self.elsewhere.pending_bytes >= self.limits.pending_bytes_total_max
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
