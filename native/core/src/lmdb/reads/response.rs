//! The answer to a range of many keys. It is read in slices, several at a time, and leaves in parts, in order.

use super::record_refs::{Named, Sink, frame};
use super::sort::{Gathered, Order};
use super::{Damaged, Read, Turn, lock};
use crate::edge::{REPLY_HEADER_BYTES, reply_kind, reply_to_call, seal_reply};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

/// A part leaves once it has this size.
const PART_BYTES: usize = 256 << 10;
/// What a slice may hold while those before it are read.
const HELD_BYTES_MAX: usize = 2 << 20;
/// How long one response may be: gRPC's limit as etcd sets it.
pub const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// What the slices of an answer share.
pub struct Answer {
    call: u32,
    /// The slice whose parts may leave.
    turn: Mutex<u32>,
    turned: Condvar,
    /// What the slices before have read, if the records are to be sorted.
    gathered: Option<Mutex<Gathered>>,
    sent_bytes: AtomicUsize,
    /// Nobody waits for it any more, or it cannot be read.
    is_dropped: AtomicBool,
}

impl Answer {
    /// Without an order the records leave as they come.
    #[must_use]
    pub fn new(call: u32, order: Option<Order>) -> Self {
        Self {
            call,
            turn: Mutex::new(0),
            turned: Condvar::new(),
            gathered: order.map(|order| Mutex::new(Gathered::new(order))),
            sent_bytes: AtomicUsize::new(0),
            is_dropped: AtomicBool::new(false),
        }
    }

    /// Replies to its call, behind the parts that have left.
    pub fn reply(&self, records: &[u8]) {
        reply_to_call(records.to_vec());
    }

    /// Nothing more need be read of it.
    pub fn forsake(&self) {
        self.is_dropped.store(true, Ordering::Relaxed);
    }

    fn is_turn_of(&self, slice: u32) -> bool {
        *lock(&self.turn) == slice
    }

    /// Those before are under way already, on other threads.
    fn wait_for_turn_of(&self, slice: u32) {
        let mut turn = lock(&self.turn);
        while *turn != slice {
            turn = self
                .turned
                .wait(turn)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn end_turn(&self) {
        *lock(&self.turn) += 1;
        self.turned.notify_all();
    }
}

/// Some of an answer's records.
pub struct Slice {
    pub answer: Arc<Answer>,
    /// From 0 on; they are begun in this order.
    pub number: u32,
    pub is_last: bool,
    pub named: Named,
}

impl Read for Slice {
    /// The result is how many bytes of the response these were; infinite when they have made it longer than it may be.
    fn read(&self) -> Result<Turn, Damaged> {
        let mut parts = Parts::new(self);
        let read = match &self.answer.gathered {
            None => self.put_all(&mut parts),
            Some(before) => self.gather(before, &mut parts),
        };
        if read.is_err() {
            self.answer.forsake();
        }
        self.answer.wait_for_turn_of(self.number);
        if !self.answer.is_dropped.load(Ordering::Relaxed) {
            parts.end();
        }
        self.answer.end_turn();
        read.map(|()| Turn::Ended(parts.result))
    }
}

impl Slice {
    /// Adds the records to those of the slices before. The last slice gives all of them.
    fn gather(&self, before: &Mutex<Gathered>, parts: &mut Parts) -> Result<(), Damaged> {
        let mut own = lock(before).another();
        let read = self.put_all(&mut own);
        own.sort();
        self.answer.wait_for_turn_of(self.number);
        let mut gathered = lock(before);
        gathered.append(own);
        if gathered.length() > RESPONSE_BYTES_MAX {
            parts.refuse();
        } else if self.is_last && read.is_ok() {
            gathered.give(parts);
        }
        read
    }

    fn put_all(&self, sink: &mut impl Sink) -> Result<(), Damaged> {
        let is_dropped = &self.answer.is_dropped;
        self.named
            .put_into(sink, |_| !is_dropped.load(Ordering::Relaxed))
    }
}

/// The slice's bytes on their way to the edge.
struct Parts<'s> {
    slice: &'s Slice,
    /// A reply's header, then its message.
    buffer: Vec<u8>,
    result: f64,
}

impl<'s> Parts<'s> {
    fn new(slice: &'s Slice) -> Self {
        Self {
            slice,
            buffer: new_buffer(),
            result: 0.0,
        }
    }

    fn leave_if_possible(&mut self) {
        let Slice { answer, number, .. } = self.slice;
        if !answer.is_turn_of(*number) {
            if self.buffer.len() < HELD_BYTES_MAX {
                return;
            }
            answer.wait_for_turn_of(*number);
        }
        if !answer.is_dropped.load(Ordering::Relaxed) {
            self.send(reply_kind::PART);
        }
        self.buffer = new_buffer();
    }

    fn send(&mut self, kind: u8) {
        let Answer {
            call, sent_bytes, ..
        } = &*self.slice.answer;
        let length = self.buffer.len() - REPLY_HEADER_BYTES;
        if sent_bytes.fetch_add(length, Ordering::Relaxed) + length > RESPONSE_BYTES_MAX {
            return self.refuse();
        }
        self.result += length as f64;
        let mut reply = std::mem::take(&mut self.buffer);
        seal_reply(&mut reply, 0, *call, kind);
        if kind == reply_kind::LAST_PART {
            let start = reply.len();
            reply.resize(start + REPLY_HEADER_BYTES, 0);
            seal_reply(&mut reply, start, *call, reply_kind::END);
        }
        reply_to_call(reply);
    }

    /// The response is longer than it may be.
    fn refuse(&mut self) {
        self.slice.answer.forsake();
        self.result = f64::INFINITY;
    }

    /// Sends what is left; it is the slice's turn.
    fn end(&mut self) {
        let is_whole = self.slice.answer.sent_bytes.load(Ordering::Relaxed) == 0;
        match (self.slice.is_last, is_whole) {
            (true, true) => self.send(reply_kind::MESSAGE_AND_END),
            (true, false) => self.send(reply_kind::LAST_PART),
            (false, _) if self.buffer.len() > REPLY_HEADER_BYTES => self.send(reply_kind::PART),
            _ => {}
        }
    }
}

impl Sink for Parts<'_> {
    fn record(&mut self, record: &[u8]) {
        frame(&mut self.buffer, record);
        if self.buffer.len() >= PART_BYTES {
            self.leave_if_possible();
        }
    }

    fn fields(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }
}

fn new_buffer() -> Vec<u8> {
    let mut buffer = Vec::with_capacity(PART_BYTES + (4 << 10));
    buffer.resize(REPLY_HEADER_BYTES, 0);
    buffer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::set_gateway_mailbox;
    use crate::lmdb::reads::begin;
    use crate::lmdb::reads::record_refs::{KVS_TAG, RECORD};
    use crate::queue::mailbox::{Mailbox, PREFIX_BYTES};

    /// Of the gateway, whose replies come into a mailbox.
    const CALL: u32 = 0x8000_0001;

    fn slice(answer: &Arc<Answer>, number: u32, record: &[u8], records: usize) -> Slice {
        let entry = [record.len() as u32, RECORD, 0];
        Slice {
            answer: answer.clone(),
            number,
            is_last: number == 49,
            named: Named {
                table: entry.repeat(records),
                bytes: record.repeat(records),
                records: None,
            },
        }
    }

    fn receive(mailbox: &Mailbox, into: &mut Vec<u8>) {
        let mut buffer = vec![0; 8 << 20];
        let length = mailbox.receive(&mut buffer).expect("there is room");
        into.extend_from_slice(&buffer[..length]);
    }

    #[test]
    fn slices_leave_in_order_though_threads_read_several_at_a_time() {
        let (answers, done) = (Mailbox::open(1 << 20), Mailbox::open(1 << 20));
        set_gateway_mailbox(Some(answers.clone()));
        let answer = Arc::new(Answer::new(CALL, None));
        let mut expected = Vec::new();
        for number in 0..50 {
            let record = vec![number as u8; 100];
            // Slices of one record to some parts.
            let records = 1 + number as usize * 7919 % 5000;
            for _ in 0..records {
                expected.extend_from_slice(&[KVS_TAG, 100]);
                expected.extend_from_slice(&record);
            }
            begin(
                Box::new(slice(&answer, number, &record, records)),
                number,
                done.clone(),
            );
        }
        let (mut reports, mut replies) = (Vec::new(), Vec::new());
        while reports.len() < 50 * (PREFIX_BYTES + 32) {
            receive(&done, &mut reports);
            receive(&answers, &mut replies);
        }
        receive(&answers, &mut replies);
        set_gateway_mailbox(None);
        let (mut found, mut kinds) = (Vec::new(), Vec::new());
        let mut rest = &replies[..];
        while !rest.is_empty() {
            let length = u32::from_le_bytes(rest[..4].try_into().expect("four bytes")) as usize;
            let mut batch = &rest[PREFIX_BYTES..PREFIX_BYTES + length];
            rest = &rest[PREFIX_BYTES + length.next_multiple_of(8)..];
            while !batch.is_empty() {
                let word = |at: usize| {
                    u32::from_le_bytes(batch[at..at + 4].try_into().expect("four bytes")) as usize
                };
                kinds.push(batch[8]);
                found.extend_from_slice(&batch[REPLY_HEADER_BYTES..REPLY_HEADER_BYTES + word(12)]);
                batch = &batch[word(0)..];
            }
        }
        assert!(found == expected, "{} of {}", found.len(), expected.len());
        assert_eq!(kinds.pop(), Some(reply_kind::END));
        assert_eq!(kinds.pop(), Some(reply_kind::LAST_PART));
        assert!(kinds.iter().all(|&kind| kind == reply_kind::PART));
    }
}
