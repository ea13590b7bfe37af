//! The table of calls in flight, indexed by the call ID that JavaScript returns with each reply.
//!
//! An ID combines the thread's number, a slot index and the slot's generation. Slots are reused oldest first, so an ID
//! repeats only after two million calls. The slot of a call that may still get a reply is held back longer. A late reply
//! to a finished call therefore never matches another call.
//!
//! One thread may have all of the member's calls, and the bits do not suffice for both a wide index and a wide
//! generation. So there are two layouts, and a table that needs the second one keeps more slots free:
//!
//! ```text
//! thread (4 bits) | 0 | generation (11 bits) | index (15 bits)
//! thread (4 bits) | 1 | generation  (6 bits) | index (20 bits)
//! ```

use super::send_buffer::SendBuffer;
use crate::edge::batch::{THREAD_SHIFT, id_base};
use crate::edge::large_requests::Share;
use std::collections::VecDeque;

/// Marks an ID with the second layout.
const WIDE_BIT: u32 = 1 << (THREAD_SHIFT - 1);
/// Number of slots whose IDs have the first layout.
const NARROW_SLOTS: usize = 1 << 15;
/// Maximum number of calls in flight across all connections.
pub const CALLS_MAX: usize = 1 << 20;
/// Number of free slots that must accumulate before one is reused, without and with IDs of the second layout.
const FREE_SLOTS_MIN: usize = 1024;
const WIDE_FREE_SLOTS_MIN: usize = FREE_SLOTS_MIN * (CALLS_MAX / NARROW_SLOTS);
/// Maximum number of quarantined slots, in all threads together. A slot is quarantined if its call ended before
/// JavaScript replied, because the reply can arrive minutes later.
const QUARANTINED_MAX: usize = 16 << 10;
/// Maximum capacity that each buffer of a freed call retains. Applies to the first `WARM_SLOTS` slots.
const BUFFER_BYTES_KEPT: usize = 1024;
/// Number of slots, in all threads together, that retain their buffers when freed, so that a burst of calls leaves only
/// empty slots behind.
const WARM_SLOTS: u32 = 16 << 10;
/// Estimated fixed memory cost of a call: its slot and its entries in lists.
const CALL_BYTES: usize = 512;

/// Maximum number of bytes that one unary response counts toward `Limits::pending_bytes_max`. The cap lets a client
/// keep making small calls while it reads a large response.
pub const LARGE_RESPONSE_BYTES: usize = 1 << 20;

/// The streaming mode of a gRPC method.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MethodKind {
    #[default]
    Unary,
    ClientStream,
    ServerStream,
    Bidi,
}

impl MethodKind {
    /// Returns whether the client can send any number of messages.
    pub fn client_streams(self) -> bool {
        matches!(self, MethodKind::ClientStream | MethodKind::Bidi)
    }
}

/// The state of a call's outgoing data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SendState {
    /// No data is waiting to be sent.
    #[default]
    Idle,
    /// The call is in its connection's round-robin send queue.
    Queued,
    /// The stream's flow-control window is exhausted.
    Blocked,
}

/// The final gRPC status of a call.
#[derive(Debug, PartialEq, Eq)]
pub struct CallStatus {
    pub code: u8,
    pub text: Vec<u8>,
}

/// Statistics about a KV response, extracted by field number: the values of fields 2 and 4 if they are varints (a
/// count, or whether a Txn succeeded), the number of occurrences of fields 2 and 3 as messages, and the revision in the
/// header.
pub type ResponseStats = [u64; 5];

/// One call: an HTTP/2 stream that carries an RPC.
#[derive(Default)]
pub struct Call {
    pub connection: u32,
    pub stream: u32,
    pub method: u16,
    pub kind: MethodKind,
    pub flags: u8,
    pub arrival: u32,
    /// Size of the request message in bytes.
    pub request_bytes: u32,
    /// Number and total size of the requests that load accounting has not seen yet.
    pub unsampled: (u64, u64),
    /// Time at which the request message was complete, in microseconds on the edge's clock.
    pub received: u64,
    /// Whether the call has been reported to JavaScript as slow or traced.
    pub is_reported: bool,
    /// Whether the call's audit line has been written or is not needed.
    pub is_audit_done: bool,
    /// The request's summary for the audit log. For a client stream, one line per message that has not been logged yet.
    pub audit_summaries: Vec<u8>,
    /// A prefix of the request, retained for logging if the call is slow, and for load accounting.
    pub request_prefix: Vec<u8>,
    /// Time at which the request headers arrived, in microseconds on the edge's clock.
    pub started_at: u64,
    /// Whether this is a non-gRPC HTTP request. See `server/relay.rs`.
    pub is_http: bool,
    /// Whether the client has half-closed the stream.
    pub remote_closed: bool,
    /// Whether JavaScript knows about the call and must be notified when it ends. Cleared once JavaScript has replied
    /// to a unary call.
    pub dispatched: bool,
    /// Whether the single request message of a non-client-streaming call is complete.
    pub message_complete: bool,
    /// Whether the call counts toward its connection's `in_flight`.
    pub in_flight: bool,
    /// Whether metrics have counted the call as started, and so must count its end.
    pub started: bool,
    pub headers_sent: bool,
    pub send_state: SendState,
    /// Whether JavaScript wants a `WRITABLE` record once the send buffer has nearly drained.
    pub wants_writable: bool,
    /// Number of bytes that the client may still send on this stream.
    pub receive_window: i64,
    /// Consumed bytes that have not yet been returned to `receive_window` by a WINDOW_UPDATE.
    pub receive_credit: u32,
    /// Bytes granted beyond the normal stream window for one large message.
    pub granted: u32,
    /// Whether the call is waiting for its connection to grant extra window for a large message.
    pub awaits_grant: bool,
    /// A large unary request's part of `Context::large_requests`, from its grant until its reply.
    pub share: Option<Share>,
    /// Whether the call is in its connection's `window_blocked` list, even if it is no longer blocked.
    pub listed_as_blocked: bool,
    /// The stream's send window minus the client's initial window size.
    pub send_offset: i64,
    /// Whether the client compresses its messages with gzip.
    pub gzip: bool,
    /// A complete request message, held until the call can be dispatched.
    pub deferred_message: Vec<u8>,
    /// The partially received message, including its gRPC prefix.
    pub assembly: Vec<u8>,
    /// Metadata, encoded for the call record.
    pub metadata: Vec<u8>,
    /// Reply bytes, including their gRPC prefixes, that have not been sent yet.
    pub pending: SendBuffer,
    /// The parts of a multipart message received so far. `part_stats` holds the statistics extracted from them.
    pub parts: SendBuffer,
    pub part_stats: ResponseStats,
    /// The final status, to be sent once `pending` has drained.
    pub end: Option<CallStatus>,
    /// The content subtype after "application/grpc+", which the response echoes. Usually `None`.
    pub subtype: Option<Box<[u8]>>,
}

impl Call {
    /// Returns the number of reply bytes waiting to be sent.
    pub fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    /// Returns how much `pending` unsent bytes of this call count toward `Limits::pending_bytes_max`.
    pub fn response_bytes(&self, pending: usize) -> usize {
        if self.kind == MethodKind::Unary && !self.is_http {
            pending.min(LARGE_RESPONSE_BYTES)
        } else {
            0
        }
    }

    /// Returns the call's memory use excluding messages. The value does not change after the call is opened.
    pub fn overhead_bytes(&self) -> usize {
        CALL_BYTES + self.metadata.len() + self.subtype.as_ref().map_or(0, |subtype| subtype.len())
    }

    fn clear(&mut self, bytes_kept: usize) {
        let mut buffers = [
            &mut self.assembly,
            &mut self.deferred_message,
            &mut self.metadata,
            &mut self.request_prefix,
            &mut self.audit_summaries,
        ]
        .map(std::mem::take);
        for buffer in &mut buffers {
            buffer.clear();
            if buffer.capacity() > bytes_kept {
                *buffer = Vec::new();
            }
        }
        let [
            assembly,
            deferred_message,
            metadata,
            request_prefix,
            audit_summaries,
        ] = buffers;
        let mut pending = std::mem::take(&mut self.pending);
        pending.reset(bytes_kept);
        *self = Call {
            assembly,
            deferred_message,
            metadata,
            pending,
            request_prefix,
            audit_summaries,
            ..Call::default()
        };
    }
}

struct Slot {
    /// The ID of the current call or, if the slot is free, of the next one.
    id: u32,
    used: bool,
    call: Call,
}

/// Returns the value of the lowest bit of an ID's generation.
fn generation_unit(id: u32) -> u32 {
    (if id & WIDE_BIT == 0 {
        NARROW_SLOTS
    } else {
        CALLS_MAX
    }) as u32
}

fn index_of(id: u32) -> u32 {
    id & (generation_unit(id) - 1)
}

/// Returns the next ID of the same slot. Generation 0 is skipped, so that no ID is 0.
fn next_generation(id: u32) -> u32 {
    let unit = generation_unit(id);
    let mask = WIDE_BIT - unit;
    id & !mask | ((id + unit) & mask).max(unit)
}

/// One thread's slab of calls with generational IDs.
pub struct CallTable {
    id_base: u32,
    warm_slots: u32,
    quarantined_max: usize,
    slots: Vec<Slot>,
    free: VecDeque<u32>,
    quarantined: VecDeque<u32>,
    live: usize,
}

impl CallTable {
    /// Creates the table of one of `threads` threads.
    pub fn new(thread: usize, threads: usize) -> CallTable {
        CallTable {
            id_base: id_base(thread),
            warm_slots: WARM_SLOTS / threads as u32,
            quarantined_max: QUARANTINED_MAX / threads,
            slots: Vec::new(),
            free: VecDeque::new(),
            quarantined: VecDeque::new(),
            live: 0,
        }
    }

    /// Returns the number of calls in flight.
    pub fn live(&self) -> usize {
        self.live
    }

    /// Allocates an empty call and returns it with its ID, which is never 0. Returns `None` if the member has too many
    /// calls, including the given number on other threads.
    pub fn insert(&mut self, calls_elsewhere: usize) -> Option<(u32, &mut Call)> {
        if self.live + calls_elsewhere >= CALLS_MAX {
            return None;
        }
        let (layout, free_min) = match self.slots.len() {
            ..NARROW_SLOTS => (0, FREE_SLOTS_MIN),
            _ => (WIDE_BIT, WIDE_FREE_SLOTS_MIN),
        };
        let index = if self.free.len() < free_min && self.slots.len() < CALLS_MAX {
            self.slots.push(Slot {
                id: next_generation(self.id_base | layout | self.slots.len() as u32),
                used: false,
                call: Call::default(),
            });
            self.slots.len() - 1
        } else {
            let oldest_free = self.free.pop_front();
            oldest_free.or_else(|| self.quarantined.pop_front())? as usize
        };
        let slot = &mut self.slots[index];
        slot.used = true;
        self.live += 1;
        Some((slot.id, &mut slot.call))
    }

    /// Returns the call with this ID, or `None` if it has ended.
    pub fn get(&mut self, id: u32) -> Option<&mut Call> {
        let slot = self.slots.get_mut(index_of(id) as usize)?;
        (slot.used && slot.id == id).then_some(&mut slot.call)
    }

    /// Returns the call with this ID. Panics if it has ended.
    pub fn at(&mut self, id: u32) -> &mut Call {
        self.get(id)
            .expect("every stream of a connection refers to a live call")
    }

    /// Returns the call with this ID, which must not have ended.
    pub fn peek(&self, id: u32) -> &Call {
        &self.slots[index_of(id) as usize].call
    }

    /// Frees the call's slot.
    pub fn remove(&mut self, id: u32) {
        let index = index_of(id);
        let slot = &mut self.slots[index as usize];
        assert!(slot.used && slot.id == id, "call was already freed");
        slot.used = false;
        slot.id = next_generation(id);
        let may_get_late_reply = slot.call.dispatched && slot.call.kind == MethodKind::Unary;
        let is_warm = index < self.warm_slots;
        slot.call.clear(if is_warm { BUFFER_BYTES_KEPT } else { 0 });
        self.live -= 1;
        if !may_get_late_reply {
            return self.free.push_back(index);
        }
        self.quarantined.push_back(index);
        if self.quarantined.len() > self.quarantined_max {
            self.free.extend(self.quarantined.pop_front());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn does_not_reuse_an_id_within_a_million_calls() {
        let mut table = CallTable::new(0, 1);
        let (first, call) = table.insert(0).expect("capacity");
        call.stream = 1;
        assert_ne!(first, 0);
        assert_eq!(first >> 31, 0);
        table.remove(first);
        assert!(table.get(first).is_none());
        let mut seen = std::collections::HashSet::from([first]);
        for _ in 0..1_000_000 {
            let (id, _) = table.insert(0).expect("capacity");
            assert!(seen.insert(id), "an ID was reused too soon");
            table.remove(id);
        }
        assert!(table.slots.len() <= FREE_SLOTS_MIN + 1);
        assert_eq!(table.live(), 0);
    }

    #[test]
    fn a_large_table_keeps_ids_distinct_and_on_its_thread() {
        let mut table = CallTable::new(15, 16);
        for _ in 0..NARROW_SLOTS {
            table.insert(0).expect("capacity");
        }
        let mut seen = std::collections::HashSet::new();
        // This passes the point at which generations wrap around.
        for count in 0..2_200_000 {
            let (id, _) = table.insert(0).expect("capacity");
            assert_eq!(crate::edge::batch::thread_of(id), 15);
            assert!(id % 64 != 0 || seen.insert(id) || count > 2_000_000);
            table.remove(id);
        }
        assert!(table.insert(CALLS_MAX - NARROW_SLOTS).is_none());
    }

    #[test]
    fn quarantines_the_slot_of_a_call_that_may_get_a_late_reply() {
        let mut table = CallTable::new(0, 1);
        let mut cancel_call = || {
            let (id, call) = table.insert(0).expect("capacity");
            call.dispatched = true;
            table.remove(id);
            index_of(id)
        };
        let first = cancel_call();
        assert!((0..QUARANTINED_MAX).all(|_| cancel_call() != first));
        assert!(
            (0..=FREE_SLOTS_MIN).any(|_| cancel_call() == first),
            "the slot is eventually reused"
        );
    }

    #[test]
    fn resets_all_state_of_a_freed_call() {
        let mut table = CallTable::new(0, 1);
        let (id, call) = table.insert(0).expect("capacity");
        call.pending.extend(&[1; 4096]);
        call.parts.extend(&[1; 4096]);
        call.metadata.extend_from_slice(b"token");
        (call.kind, call.dispatched) = (MethodKind::Bidi, true);
        table.remove(id);
        for _ in 0..=FREE_SLOTS_MIN {
            let (id, call) = table.insert(0).expect("capacity");
            assert!(call.pending.is_empty() && call.metadata.is_empty() && !call.dispatched);
            assert!(call.parts.is_empty());
            assert!(call.pending.capacity() <= BUFFER_BYTES_KEPT);
            table.remove(id);
        }
    }

    #[test]
    fn releases_buffers_after_a_burst_of_calls() {
        let mut table = CallTable::new(0, 1);
        let ids: Vec<u32> = (0..4 * WARM_SLOTS)
            .map(|_| {
                let (id, call) = table.insert(0).expect("capacity");
                call.metadata.extend_from_slice(&[1; 900]);
                id
            })
            .collect();
        for id in ids {
            table.remove(id);
        }
        let kept = table.slots.iter();
        let kept: usize = kept.map(|slot| slot.call.metadata.capacity()).sum();
        assert!(kept <= WARM_SLOTS as usize * BUFFER_BYTES_KEPT, "{kept}");
    }

    #[test]
    fn the_table_is_bounded() {
        let mut table = CallTable::new(0, 1);
        for _ in 0..CALLS_MAX {
            assert!(table.insert(0).is_some());
        }
        assert!(table.insert(0).is_none());
        assert_eq!(table.live(), CALLS_MAX);
    }
}
