//! The table of calls in flight, indexed by the call ID that JavaScript returns with each reply.
//!
//! An ID combines a slot index and the slot's generation. Slots are reused oldest first, so an ID repeats only after
//! two million calls. The slot of a call that may still get a reply is held back longer. A late reply to a finished
//! call therefore never matches another call.

use super::send_buffer::SendBuffer;
use crate::edge::large_requests::Share;
use std::collections::VecDeque;

const INDEX_BITS: u32 = 20;
const INDEX_MASK: u32 = (1 << INDEX_BITS) - 1;
const GENERATION_MAX: u32 = (1 << (31 - INDEX_BITS)) - 1;
/// Maximum number of calls in flight across all connections.
pub const CALLS_MAX: usize = 1 << INDEX_BITS;
/// Number of free slots that must accumulate before one is reused.
const FREE_SLOTS_MIN: usize = 1024;
/// Maximum number of quarantined slots. A slot is quarantined if its call ended before JavaScript replied, because the
/// reply can arrive minutes later.
const QUARANTINED_MAX: usize = 16 << 10;
/// Maximum capacity that each buffer of a freed call retains. Applies to the first `WARM_SLOTS` slots.
const BUFFER_BYTES_KEPT: usize = 1024;
/// Number of slots that retain their buffers when freed, so that a burst of calls leaves only empty slots behind.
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
    generation: u32,
    used: bool,
    call: Call,
}

/// A slab of calls with generational IDs.
#[derive(Default)]
pub struct CallTable {
    slots: Vec<Slot>,
    free: VecDeque<u32>,
    quarantined: VecDeque<u32>,
    live: usize,
}

impl CallTable {
    /// Returns the number of calls in flight.
    pub fn live(&self) -> usize {
        self.live
    }

    /// Allocates an empty call and returns it with its ID, which is never 0. Returns `None` if the table is full.
    pub fn insert(&mut self) -> Option<(u32, &mut Call)> {
        let index = if self.free.len() < FREE_SLOTS_MIN && self.slots.len() < CALLS_MAX {
            self.slots.push(Slot {
                generation: 1,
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
        Some((slot.generation << INDEX_BITS | index as u32, &mut slot.call))
    }

    /// Returns the call with this ID, or `None` if it has ended.
    pub fn get(&mut self, id: u32) -> Option<&mut Call> {
        let slot = self.slots.get_mut((id & INDEX_MASK) as usize)?;
        (slot.used && slot.generation == id >> INDEX_BITS).then_some(&mut slot.call)
    }

    /// Returns the call with this ID. Panics if it has ended.
    pub fn at(&mut self, id: u32) -> &mut Call {
        self.get(id)
            .expect("every stream of a connection refers to a live call")
    }

    /// Frees the call's slot.
    pub fn remove(&mut self, id: u32) {
        let index = id & INDEX_MASK;
        let slot = &mut self.slots[index as usize];
        assert!(
            slot.used && slot.generation == id >> INDEX_BITS,
            "call was already freed"
        );
        slot.used = false;
        slot.generation = slot.generation % GENERATION_MAX + 1;
        let may_get_late_reply = slot.call.dispatched && slot.call.kind == MethodKind::Unary;
        let is_warm = index < WARM_SLOTS;
        slot.call.clear(if is_warm { BUFFER_BYTES_KEPT } else { 0 });
        self.live -= 1;
        if !may_get_late_reply {
            return self.free.push_back(index);
        }
        self.quarantined.push_back(index);
        if self.quarantined.len() > QUARANTINED_MAX {
            self.free.extend(self.quarantined.pop_front());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn does_not_reuse_an_id_within_a_million_calls() {
        let mut table = CallTable::default();
        let (first, call) = table.insert().expect("capacity");
        call.stream = 1;
        assert_ne!(first, 0);
        assert_eq!(first >> 31, 0);
        table.remove(first);
        assert!(table.get(first).is_none());
        let mut seen = std::collections::HashSet::from([first]);
        for _ in 0..1_000_000 {
            let (id, _) = table.insert().expect("capacity");
            assert!(seen.insert(id), "an ID was reused too soon");
            table.remove(id);
        }
        assert!(table.slots.len() <= FREE_SLOTS_MIN + 1);
        assert_eq!(table.live(), 0);
    }

    #[test]
    fn quarantines_the_slot_of_a_call_that_may_get_a_late_reply() {
        let mut table = CallTable::default();
        let mut cancel_call = || {
            let (id, call) = table.insert().expect("capacity");
            call.dispatched = true;
            table.remove(id);
            id & INDEX_MASK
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
        let mut table = CallTable::default();
        let (id, call) = table.insert().expect("capacity");
        call.pending.extend(&[1; 4096]);
        call.parts.extend(&[1; 4096]);
        call.metadata.extend_from_slice(b"token");
        (call.kind, call.dispatched) = (MethodKind::Bidi, true);
        table.remove(id);
        for _ in 0..=FREE_SLOTS_MIN {
            let (id, call) = table.insert().expect("capacity");
            assert!(call.pending.is_empty() && call.metadata.is_empty() && !call.dispatched);
            assert!(call.parts.is_empty());
            assert!(call.pending.capacity() <= BUFFER_BYTES_KEPT);
            table.remove(id);
        }
    }

    #[test]
    fn releases_buffers_after_a_burst_of_calls() {
        let mut table = CallTable::default();
        let ids: Vec<u32> = (0..4 * WARM_SLOTS)
            .map(|_| {
                let (id, call) = table.insert().expect("capacity");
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
        let mut table = CallTable::default();
        for _ in 0..CALLS_MAX {
            assert!(table.insert().is_some());
        }
        assert!(table.insert().is_none());
        assert_eq!(table.live(), CALLS_MAX);
    }
}
