//! State shared between the edge thread and JavaScript threads: the call queue, the reply queues, and the edge thread's
//! sleep state.

use super::batch::{GATEWAY_CALL_BIT, peek};
use super::counters::Counters;
use super::gateway::{pending_http_bytes, send_to_gateway};
use crate::queue::byte_queue::ByteQueue;
use mio::Waker;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};

/// Maximum size of the queue of calls for JavaScript. No connection is read while it is full.
pub const CALLS_BYTES_MAX: usize = 8 << 20;

/// Limits on a batch of replies that its sender may write itself. Each reply may cost it a system call, and a busy
/// sender has no time for that.
const DIRECT_REPLIES_MAX: usize = 2;
const DIRECT_BYTES_MAX: usize = 16 << 10;

/// Writes the queued replies on the calling thread. Returns false if the edge thread must be woken to finish the work.
pub type DirectWriter = Box<dyn Fn(&Shared) -> bool + Send + Sync>;

/// Edge thread state: running.
const AWAKE: u8 = 0;
/// Edge thread state: asleep or about to sleep. A thread that adds work must wake it.
const ASLEEP: u8 = 1;
/// Edge thread state: work was added since it last woke up, so it must check again before it sleeps.
const NOTIFIED: u8 = 2;

/// The queues and flags through which JavaScript threads and the edge thread communicate.
pub struct Shared {
    /// Call records for JavaScript, from the edge and the JSON gateway.
    pub calls: ByteQueue,
    pub counters: Arc<Counters>,
    replies: Mutex<Replies>,
    waker: Waker,
    direct_writer: OnceLock<DirectWriter>,
    /// `AWAKE`, `ASLEEP` or `NOTIFIED`.
    state: AtomicU8,
    /// Whether the edge has stopped reading connections until `calls` is drained.
    stalled: AtomicBool,
    /// The shutdown grace period in milliseconds, plus 1. 0 means that no shutdown was requested.
    closing: AtomicU64,
    /// The current value for `Limits::slow_after`.
    slow_after: AtomicU64,
    /// The current value for `Context::handshake_delay`.
    handshake_delay: AtomicU64,
}

/// Replies queued for the edge. All replies to one call go through the same queue.
#[derive(Default)]
struct Replies {
    /// Latency-sensitive replies. The edge delivers all of them in one loop iteration.
    priority: Vec<u8>,
    /// Batches of potentially large replies, in two queues: watch events and similar, and parts of large ranges. The
    /// edge delivers them in chunks and alternates between the queues, so that large ranges do not delay watch events.
    bulk: [VecDeque<Vec<u8>>; 2],
    bulk_bytes: usize,
    /// Index of the bulk queue that was served last.
    bulk_last: usize,
}

/// Indexes into `Replies::bulk`.
const EVENTS: usize = 0;
const RANGES: usize = 1;

/// The running edge, which receives all replies other than the JSON gateway's.
static CURRENT: RwLock<Option<Arc<Shared>>> = RwLock::new(None);

impl Shared {
    pub fn new(waker: Waker, counters: Arc<Counters>) -> Shared {
        Shared {
            calls: ByteQueue::new(CALLS_BYTES_MAX),
            counters,
            replies: Mutex::default(),
            waker,
            direct_writer: OnceLock::new(),
            state: AtomicU8::new(AWAKE),
            stalled: AtomicBool::new(false),
            closing: AtomicU64::new(0),
            slow_after: AtomicU64::new(u64::MAX),
            handshake_delay: AtomicU64::new(0),
        }
    }

    /// Ensures that the edge thread sees all work added before this call, in its current loop iteration or the next
    /// one.
    pub fn wake(&self) {
        if self.state.swap(NOTIFIED, Ordering::SeqCst) == ASLEEP {
            // This fails only if the edge's poller no longer exists, and then there is nothing to wake.
            let _ = self.waker.wake();
        }
    }

    /// Queues replies to this edge's calls. Called on JavaScript threads.
    pub(super) fn push_replies(&self, records: &[u8], is_bulk: bool) {
        if is_bulk {
            self.push_bulk(EVENTS, records.to_vec());
        } else {
            self.lock_replies().priority.extend_from_slice(records);
        }
        let writer = self
            .direct_writer
            .get()
            .filter(|_| self.is_asleep() && is_small(records));
        if !writer.is_some_and(|write| write(self)) {
            self.wake();
        }
    }

    fn push_bulk(&self, queue: usize, batch: Vec<u8>) {
        let mut replies = self.lock_replies();
        replies.bulk_bytes += batch.len();
        replies.bulk[queue].push_back(batch);
    }

    /// Lets senders of small replies write them while the edge thread is asleep.
    pub(super) fn set_direct_writer(&self, writer: DirectWriter) {
        let _ = self.direct_writer.set(writer);
    }

    /// Whether the edge thread is asleep and nothing has woken it yet.
    pub(super) fn is_asleep(&self) -> bool {
        self.state.load(Ordering::SeqCst) == ASLEEP
    }

    fn lock_replies(&self) -> MutexGuard<'_, Replies> {
        self.replies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Called by JavaScript after it drains calls. Wakes the edge if it had stopped reading and the queue is now at
    /// most half full.
    pub fn on_calls_drained(&self) {
        if self.stalled.load(Ordering::SeqCst)
            && self.calls.queued_bytes() <= CALLS_BYTES_MAX / 2
            && self.stalled.swap(false, Ordering::SeqCst)
        {
            self.wake();
        }
    }

    /// Sets the duration at which a unary call is reported as slow.
    pub fn set_slow_after(&self, microseconds: u64) {
        self.slow_after.store(microseconds, Ordering::Relaxed);
    }

    /// Returns the current slow call threshold in microseconds. Called on the edge thread.
    pub fn slow_after(&self) -> u64 {
        self.slow_after.load(Ordering::Relaxed)
    }

    pub fn set_handshake_delay(&self, microseconds: u64) {
        self.handshake_delay.store(microseconds, Ordering::Relaxed);
        self.wake();
    }

    pub fn handshake_delay(&self) -> u64 {
        self.handshake_delay.load(Ordering::Relaxed)
    }

    /// Requests that the edge shut down within `grace` milliseconds.
    pub fn close(&self, grace: u32) {
        self.closing.store(u64::from(grace) + 1, Ordering::SeqCst);
        self.wake();
    }

    /// Returns the grace period in milliseconds if a shutdown was requested. Called on the edge thread.
    pub fn closing(&self) -> Option<u64> {
        self.closing.load(Ordering::SeqCst).checked_sub(1)
    }

    /// Dequeues all priority replies by swapping buffers with `into`, which must be empty. Called on the edge thread.
    pub fn take_replies(&self, into: &mut Vec<u8>) {
        let mut replies = self.lock_replies();
        std::mem::swap(&mut replies.priority, into);
        self.counters.add_pending(into.len());
    }

    /// Dequeues the oldest bulk batch, alternating between the two queues. Called on the edge thread.
    pub fn take_bulk(&self) -> Option<Vec<u8>> {
        let mut replies = self.lock_replies();
        let (last, next) = (replies.bulk_last, 1 - replies.bulk_last);
        let queue = if replies.bulk[next].is_empty() {
            last
        } else {
            next
        };
        replies.bulk_last = queue;
        let batch = replies.bulk[queue].pop_front()?;
        replies.bulk_bytes -= batch.len();
        self.counters.add_pending(batch.len());
        Some(batch)
    }

    /// Returns the number of reply bytes that are queued for the edge or buffered in it.
    fn pending_reply_bytes(&self) -> u64 {
        let replies = self.lock_replies();
        (replies.priority.len() + replies.bulk_bytes) as u64 + self.counters.pending()
    }

    /// Returns false if the call queue is full, so that connections must not be read. Called on the edge thread.
    pub fn may_read(&self) -> bool {
        if self.calls.queued_bytes() < CALLS_BYTES_MAX {
            return true;
        }
        self.stalled.store(true, Ordering::SeqCst);
        // Check again, because JavaScript may have drained the queue just before the flag was set.
        self.calls.queued_bytes() < CALLS_BYTES_MAX
    }

    /// Called by the edge thread before it sleeps. Returns false if work may have been added since `mark_awake`.
    pub fn may_sleep(&self) -> bool {
        self.state
            .compare_exchange(AWAKE, ASLEEP, Ordering::SeqCst, Ordering::SeqCst)
            .is_ok()
    }

    /// Called by the edge thread after it wakes up and before it checks for work.
    pub fn mark_awake(&self) {
        self.state.store(AWAKE, Ordering::SeqCst);
    }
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
    if current
        .as_ref()
        .is_some_and(|other| Arc::ptr_eq(other, shared))
    {
        *current = None;
    }
}

/// Adds the JSON gateway's call records to the edge's call queue, even if it is full. The gateway receives its requests
/// through the edge, which reads no more of them in that case.
pub fn gateway_submit(records: &[u8]) {
    let current = CURRENT.read().unwrap_or_else(PoisonError::into_inner);
    if let Some(shared) = current.as_ref() {
        shared.calls.append(&mut records.to_vec());
        shared.calls.wake_if_due();
    }
}

/// Returns the number of reply bytes that have not yet been sent to gRPC clients or to HTTP clients, whichever is
/// larger. They are not added up, because each side closes stalled connections by its own total. Any thread may call
/// this.
pub fn pending_reply_bytes() -> u64 {
    let http = pending_http_bytes();
    let current = CURRENT.read().unwrap_or_else(PoisonError::into_inner);
    current
        .as_ref()
        .map_or(0, |shared| shared.pending_reply_bytes().max(http))
}

/// Routes reply records from any JavaScript thread to the edge or to the JSON gateway, according to their call IDs.
/// Bulk replies have lower priority. A thread must use the same `is_bulk` for all replies to one call, or they could be
/// reordered.
pub fn reply_batch(records: &[u8], is_bulk: bool) {
    let mut rest = records;
    while let Some((_, first)) = peek(rest) {
        let gateway = first & GATEWAY_CALL_BIT != 0;
        let mut end = 0;
        while let Some((length, id)) = peek(&rest[end..])
            && (id & GATEWAY_CALL_BIT != 0) == gateway
        {
            end += length;
        }
        let (run, tail) = rest.split_at(end);
        rest = tail;
        if gateway {
            send_to_gateway(run);
        } else if let Some(shared) = CURRENT
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .as_ref()
        {
            shared.push_replies(run, is_bulk);
        }
    }
}

/// Queues a part of a large range response, or a reply that must follow those parts. Any thread may call this.
pub fn reply_to_call(records: Vec<u8>) {
    let Some((_, call)) = peek(&records) else {
        return;
    };
    if call & GATEWAY_CALL_BIT != 0 {
        return reply_batch(&records, true);
    }
    let current = CURRENT.read().unwrap_or_else(PoisonError::into_inner);
    if let Some(shared) = current.as_ref() {
        shared.push_bulk(RANGES, records);
        shared.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mio::{Poll, Token};

    #[test]
    fn priority_replies_bypass_bulk_and_bulk_batches_stay_in_order() {
        let poll = Poll::new().expect("poll");
        let waker = Waker::new(poll.registry(), Token(0)).expect("waker");
        let shared = Shared::new(waker, Arc::new(Counters::new(1)));
        let large = vec![1; 3 << 20];
        shared.push_replies(&large, true);
        shared.push_replies(b"second", true);
        shared.push_replies(b"prompt", false);
        shared.push_replies(b"ly", false);
        assert_eq!(shared.pending_reply_bytes(), (3 << 20) + 6 + 8);
        let mut taken = Vec::new();
        shared.take_replies(&mut taken);
        assert_eq!(taken, b"promptly");
        shared.push_bulk(RANGES, b"a part".to_vec());
        shared.push_bulk(RANGES, b"another".to_vec());
        assert_eq!(shared.take_bulk(), Some(b"a part".to_vec()));
        assert_eq!(shared.take_bulk(), Some(large));
        assert_eq!(shared.take_bulk(), Some(b"another".to_vec()));
        assert_eq!(shared.take_bulk(), Some(b"second".to_vec()));
        assert_eq!(shared.take_bulk(), None);
        // Dequeued bytes still count as pending until the edge publishes its own total.
        assert_eq!(shared.pending_reply_bytes(), (3 << 20) + 6 + 8 + 6 + 7);
        shared.counters.set_pending(0);
        assert_eq!(shared.pending_reply_bytes(), 0);
    }
}
