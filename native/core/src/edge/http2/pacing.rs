//! Limits how far large responses run ahead of the client, so that small responses do not wait behind them.
//!
//! Bytes that have been written to a socket cannot be overtaken. A client's flow-control windows and the kernel's
//! buffers admit tens of megabytes, most of which wait in the client's receive buffer, where no socket option of the
//! server limits them. The edge therefore places PING frames between the DATA frames of large messages. Each
//! acknowledgment reports how far the client has read, and how long the PING took to get there.
//!
//! The budget for unread bytes follows the client's reading rate, so that a round trip takes at most twice its minimum
//! plus `QUEUE_TIME`. That keeps a long-distance link full. Small messages are neither counted nor held back, and a
//! client that has never acknowledged a PING is not limited.

use crate::edge::wire::frame;
use std::collections::VecDeque;

/// Minimum and initial budget. A smaller one would lose throughput to wake-ups and PING frames.
pub(super) const BUDGET_BYTES_MIN: u64 = 512 << 10;
const BUDGET_BYTES_MAX: u64 = 1 << 30;
/// Number of PING frames per budget of data.
const MARKS_PER_BUDGET: u64 = 4;
/// Microseconds of queued data that are tolerated, so that short pauses of either side do not drain the connection.
const QUEUE_TIME: u64 = 1000;
/// Microseconds after which the minimum round-trip time may be replaced by a longer one, because routes change.
const ROUND_TRIP_LIFETIME: u64 = 10_000_000;
/// Microseconds after an acknowledgment during which the client counts as reading.
const READING_TIME: u64 = 1_000_000;
/// First byte of the PING payload. The other seven hold the mark's offset.
const TAG: u8 = b'p';

/// A PING that the client has not acknowledged yet.
struct Mark {
    /// Number of paced bytes that precede it.
    offset: u64,
    sent_at: u64,
    /// Number of paced bytes that were unread when it was sent.
    unread: u64,
}

impl Mark {
    fn payload(&self) -> [u8; 8] {
        let mut payload = self.offset.to_be_bytes();
        payload[0] = TAG;
        payload
    }
}

/// The pacing state of one connection. All times are in microseconds.
pub struct Pacer {
    /// Totals of paced bytes: framed, followed by a mark, and known to have been read.
    sent: u64,
    marked: u64,
    read: u64,
    marks: VecDeque<Mark>,
    budget: u64,
    round_trip_min: u64,
    round_trip_min_at: u64,
    acknowledged_at: Option<u64>,
}

impl Default for Pacer {
    fn default() -> Pacer {
        Pacer {
            sent: 0,
            marked: 0,
            read: 0,
            marks: VecDeque::new(),
            budget: BUDGET_BYTES_MIN,
            round_trip_min: u64::MAX,
            round_trip_min_at: 0,
            acknowledged_at: None,
        }
    }
}

impl Pacer {
    /// Returns whether more of a large message may be framed. If not, an acknowledgment is outstanding.
    pub fn is_open(&self) -> bool {
        self.acknowledged_at.is_none() || self.sent - self.read < self.budget
    }

    /// Returns whether the client has recently proved that it reads its large responses.
    pub fn is_client_reading(&self, now: u64) -> bool {
        self.acknowledged_at
            .is_some_and(|at| now < at + READING_TIME)
    }

    /// Counts bytes of a large message that were just framed into `out`.
    pub fn sent(&mut self, count: usize, now: u64, out: &mut Vec<u8>) {
        self.sent += count as u64;
        self.mark_if_due(now, out);
    }

    /// Handles a PING acknowledgment. Ignores one that belongs to no mark.
    pub fn acknowledged(&mut self, payload: &[u8; 8], now: u64, out: &mut Vec<u8>) {
        let mut marks = self.marks.iter();
        let Some(index) = marks.position(|mark| mark.payload() == *payload) else {
            return;
        };
        let mark = &self.marks[index];
        self.read = mark.offset;
        self.adjust_budget(mark.unread, (now - mark.sent_at).max(1), now);
        self.marks.drain(..=index);
        self.acknowledged_at = Some(now);
        self.mark_if_due(now, out);
    }

    /// Adjusts the budget after the client took `round_trip` to read `bytes` and respond.
    fn adjust_budget(&mut self, bytes: u64, round_trip: u64, now: u64) {
        // Only a sample at the minimum budget may raise the minimum, because any other includes queuing that we caused.
        let is_outdated =
            self.budget == BUDGET_BYTES_MIN && now >= self.round_trip_min_at + ROUND_TRIP_LIFETIME;
        if round_trip <= self.round_trip_min || is_outdated {
            (self.round_trip_min, self.round_trip_min_at) = (round_trip, now);
        }
        let target = 2 * self.round_trip_min + QUEUE_TIME;
        let fitting = bytes.saturating_mul(target) / round_trip;
        let budget = if round_trip <= target {
            fitting.min(2 * bytes).clamp(self.budget, 2 * self.budget)
        } else {
            fitting.clamp(self.budget / 4 * 3, self.budget)
        };
        self.budget = budget.clamp(BUDGET_BYTES_MIN, BUDGET_BYTES_MAX);
    }

    fn mark_if_due(&mut self, now: u64, out: &mut Vec<u8>) {
        let awaits_first = self.acknowledged_at.is_none() && !self.marks.is_empty();
        if awaits_first || self.sent - self.marked < self.budget / MARKS_PER_BUDGET {
            return;
        }
        let mark = Mark {
            offset: self.sent,
            sent_at: now,
            unread: self.sent - self.read,
        };
        frame::put_ping(out, false, &mark.payload());
        self.marked = self.sent;
        self.marks.push_back(mark);
    }
}
