//! All state that the edge threads share with each other and with JavaScript threads, and the routing of replies.

use super::batch::{GATEWAY_CALL_BIT, ReplyRecord, THREADS_MAX, peek, thread_of};
use super::call_queue::CallQueue;
use super::doorbell::Doorbells;
use super::gateway::{pending_http_bytes, send_to_gateway};
use super::inbox::{Inbox, Lane, Notice};
use super::large_requests::Budget;
use super::usage::{MethodCosts, Total, Usage};
use crate::sync::SharedLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Instant;

/// Maximum size of the queue of calls for JavaScript. No connection is read while it is full.
const CALLS_BYTES_MAX: usize = 8 << 20;

/// Limits on a batch of replies that its sender may write itself. Each reply may cost it a system call, and a busy
/// sender has no time for that.
const DIRECT_REPLIES_MAX: usize = 2;
const DIRECT_BYTES_MAX: usize = 16 << 10;

/// Writes the queued replies of the given edge thread, which is asleep, on the calling thread. Returns false if the
/// edge thread must be woken to finish the work.
pub type DirectWriter = Box<dyn Fn(usize) -> bool + Send + Sync>;

pub struct Shared {
    /// Call records for JavaScript, from the edge threads and the JSON gateway.
    pub calls: Arc<CallQueue>,
    pub doorbells: Doorbells,
    pub inboxes: Vec<SharedLock<Inbox>>,
    pub direct_writer: OnceLock<DirectWriter>,
    pub large_requests: Arc<Budget>,
    pub usage: Usage<Total>,
    pub method_costs: Arc<SharedLock<MethodCosts>>,
    /// Size of the replies that are queued, or that `usage` does not include yet.
    pub queued_reply_bytes: AtomicUsize,
    /// The number most recently assigned to an auth token.
    pub last_token_number: Arc<AtomicU32>,
    /// Whether accepting is paused because the file descriptor limit has been reached.
    pub at_descriptor_limit: AtomicBool,
    /// The current value for `Limits::slow_after`.
    pub slow_after: AtomicU64,
    /// The current value for `Context::handshake_delay`.
    pub handshake_delay: AtomicU64,
    started: Instant,
    clock_offset: u64,
}

/// The running edge, which receives all replies other than the JSON gateway's.
static CURRENT: RwLock<Option<Arc<Shared>>> = RwLock::new(None);

impl Shared {
    /// `clock_offset` is the current time in microseconds since the process started.
    pub fn new(doorbells: Doorbells, large_request_bytes_max: usize, clock_offset: u64) -> Shared {
        Shared {
            calls: Arc::new(CallQueue::new(CALLS_BYTES_MAX, doorbells.clone())),
            inboxes: doorbells.iter().map(|_| SharedLock::default()).collect(),
            large_requests: Arc::new(Budget::new(large_request_bytes_max, doorbells.clone())),
            doorbells,
            direct_writer: OnceLock::new(),
            usage: Usage::default(),
            method_costs: Arc::default(),
            queued_reply_bytes: AtomicUsize::new(0),
            last_token_number: Arc::default(),
            at_descriptor_limit: AtomicBool::new(false),
            slow_after: AtomicU64::new(u64::MAX),
            handshake_delay: AtomicU64::new(0),
            started: Instant::now(),
            clock_offset,
        }
    }

    /// Returns the number of edge threads.
    pub fn threads(&self) -> usize {
        self.inboxes.len()
    }

    /// Returns the microseconds since the process started.
    pub fn now(&self) -> u64 {
        self.clock_offset + self.started.elapsed().as_micros() as u64
    }

    pub fn notify(&self, thread: usize, notice: Notice) {
        self.inboxes[thread].lock().notices.push(notice);
        self.doorbells[thread].ring();
    }

    /// Queues a batch of replies for each thread that has a call in it. During a shutdown, late replies to a thread
    /// that has already exited stay queued.
    pub fn push_replies(&self, lane: Lane, records: Vec<u8>) {
        let may_write = !matches!(lane, Lane::Ranges) && is_small(&records);
        let bytes = bytes_by_thread(&records);
        let threads = (0..self.threads()).filter(|&thread| bytes[thread] > 0);
        let total = threads.clone().map(|thread| bytes[thread]).sum();
        self.queued_reply_bytes.fetch_add(total, Ordering::Relaxed);
        // The last thread gets the original, so that a sole receiver can take over the buffer.
        let copies = std::iter::repeat_n(Arc::new(records), threads.clone().count());
        for (thread, records) in threads.zip(copies) {
            self.inboxes[thread].lock().push(lane, records);
            if !(may_write && self.write_directly(thread)) {
                self.doorbells[thread].ring();
            }
        }
    }

    fn write_directly(&self, thread: usize) -> bool {
        self.doorbells[thread].is_asleep()
            && self.direct_writer.get().is_some_and(|write| write(thread))
    }

    /// Returns the number of reply bytes that are queued for the edge threads or buffered in them.
    pub fn pending_reply_bytes(&self) -> usize {
        // In this order, a reply that is being delivered is counted twice rather than missed.
        self.queued_reply_bytes.load(Ordering::Acquire) + self.usage.pending_bytes.get()
    }
}

/// Returns the size of each edge thread's replies in a batch.
fn bytes_by_thread(mut records: &[u8]) -> [usize; THREADS_MAX] {
    let mut bytes = [0; THREADS_MAX];
    while let Some(record) = ReplyRecord::read(records) {
        if let Some(sum) = bytes.get_mut(thread_of(record.call_id)) {
            *sum += record.expanded_length();
        }
        records = &records[record.length..];
    }
    bytes
}

/// Returns whether a batch of replies is within the limits for a direct write.
fn is_small(records: &[u8]) -> bool {
    let mut rest = records;
    for _ in 0..DIRECT_REPLIES_MAX {
        rest = &rest[peek(rest).map_or(0, |(length, _)| length)..];
    }
    rest.is_empty() && records.len() <= DIRECT_BYTES_MAX
}

/// Registers this edge as the one that receives replies.
pub fn set_current(shared: Arc<Shared>) {
    *CURRENT.write().unwrap_or_else(PoisonError::into_inner) = Some(shared);
}

/// Unregisters this edge, unless another one has already replaced it. Later replies are discarded.
pub fn clear_current(shared: &Arc<Shared>) {
    let mut current = CURRENT.write().unwrap_or_else(PoisonError::into_inner);
    current.take_if(|other| Arc::ptr_eq(other, shared));
}

fn with_current<T>(action: impl FnOnce(&Shared) -> T) -> Option<T> {
    let current = CURRENT.read().unwrap_or_else(PoisonError::into_inner);
    current.as_deref().map(action)
}

/// Adds the JSON gateway's call records to the edge's call queue, even if it is full. The gateway receives its requests
/// through the edge, which reads no more of them in that case.
pub fn gateway_submit(records: &[u8]) {
    with_current(|shared| shared.calls.submit(&mut records.to_vec()));
}

/// Returns the number of reply bytes that have not yet been sent to gRPC clients or to HTTP clients, whichever is
/// larger. They are not added up, because each side closes stalled connections by its own total. Any thread may call
/// this.
pub fn pending_reply_bytes() -> u64 {
    with_current(Shared::pending_reply_bytes)
        .map_or(0, |grpc| pending_http_bytes().max(grpc as u64))
}

/// Routes reply records from any thread to the edge threads or to the JSON gateway, according to their call IDs.
/// Bulk replies have lower priority. A thread must use the same `is_bulk` for all replies to one call, or they could be
/// reordered.
pub fn reply_batch(records: &[u8], is_bulk: bool) {
    let is_gateway = |call: u32| call & GATEWAY_CALL_BIT != 0;
    // The edge threads get one piece, with any of the gateway's records within it, so that shared tails keep their
    // distance.
    let (mut edge_start, mut edge_end, mut end) = (None, 0, 0);
    while let Some((_, first)) = peek(&records[end..]) {
        let start = end;
        while let Some((length, call)) = peek(&records[end..])
            && is_gateway(call) == is_gateway(first)
        {
            end += length;
        }
        if is_gateway(first) {
            send_to_gateway(&records[start..end]);
        } else {
            (edge_start, edge_end) = (edge_start.or(Some(start)), end);
        }
    }
    if let Some(start) = edge_start {
        let lane = if is_bulk {
            Lane::Events
        } else {
            Lane::Priority
        };
        with_current(|shared| shared.push_replies(lane, records[start..edge_end].to_vec()));
    }
}

/// Queues replies to one call without copying them: the parts of a long response, or a reply that must follow those.
/// With `is_bulk`, they stay in order with the bulk replies of `reply_batch`. Any thread may call this.
pub fn reply_to_call(records: Vec<u8>, is_bulk: bool) {
    if peek(&records).is_some_and(|(_, call)| call & GATEWAY_CALL_BIT != 0) {
        return send_to_gateway(&records);
    }
    let lane = if is_bulk { Lane::Events } else { Lane::Ranges };
    with_current(|shared| shared.push_replies(lane, records));
}
