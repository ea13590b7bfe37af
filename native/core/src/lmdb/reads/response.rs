//! Builds the response to a large range request. Several slices are read concurrently, and their output is sent in
//! order, in parts.

use super::record_refs::{RecordRefs, Sink, frame};
use super::sort::{SortBuffer, SortOrder};
use super::{CorruptRecord, Read, ReadStep};
use crate::edge::{REPLY_HEADER_BYTES, reply_kind, reply_to_call, seal_reply};
use crate::sync::{lock, wait};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};

/// A part is sent once it reaches this size.
const PART_BYTES: usize = 256 << 10;
/// Maximum number of bytes that a slice buffers while earlier slices are still being read.
const BUFFERED_BYTES_MAX: usize = 2 << 20;
/// A slice of a sorted response holds at most this fraction (1/n) of the response's size limit.
const SORT_STEPS: usize = 16;

/// State shared by all slices of one range response.
pub struct RangeResponse {
    call: u32,
    /// Maximum size of the response.
    bytes_max: usize,
    /// Number of the slice that may send its parts now.
    turn: Mutex<u32>,
    turn_changed: Condvar,
    /// The records of all earlier slices, if the response must be sorted.
    sort_buffer: Option<Mutex<SortBuffer>>,
    sent_bytes: AtomicUsize,
    /// Set when the client is gone or the read has failed.
    is_canceled: AtomicBool,
}

impl RangeResponse {
    /// Creates the response for `call`. Without an `order`, records are sent in the order of the slices.
    #[must_use]
    pub fn new(call: u32, order: Option<SortOrder>, bytes_max: usize) -> Self {
        Self {
            call,
            bytes_max,
            turn: Mutex::new(0),
            turn_changed: Condvar::new(),
            sort_buffer: order.map(|order| Mutex::new(SortBuffer::new(order))),
            sent_bytes: AtomicUsize::new(0),
            is_canceled: AtomicBool::new(false),
        }
    }

    /// Sends reply records to the call, after the parts already sent.
    pub fn reply(&self, records: &[u8]) {
        reply_to_call(records.to_vec());
    }

    /// Cancels the response, so that its slices stop reading.
    pub fn cancel(&self) {
        self.is_canceled.store(true, Ordering::Relaxed);
    }

    fn is_turn_of(&self, slice: u32) -> bool {
        *lock(&self.turn) == slice
    }

    /// Blocks until `slice` may send. This cannot deadlock, because all earlier slices are already running on other
    /// threads.
    fn wait_for_turn_of(&self, slice: u32) {
        let mut turn = lock(&self.turn);
        while *turn != slice {
            turn = wait(&self.turn_changed, turn);
        }
    }

    fn end_turn(&self) {
        *lock(&self.turn) += 1;
        self.turn_changed.notify_all();
    }
}

/// A consecutive run of a response's records.
pub struct Slice {
    pub response: Arc<RangeResponse>,
    /// Zero-based position in the response. Slices must be submitted in this order.
    pub number: u32,
    pub is_last: bool,
    pub refs: RecordRefs,
}

impl Read for Slice {
    /// The result is the number of response bytes that this slice sent, or infinity if the response exceeded its size
    /// limit.
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let mut parts = PartWriter::new(self);
        let read = match &self.response.sort_buffer {
            None => self.write_all(&mut parts),
            Some(before) => self.collect_and_sort(before, &mut parts),
        };
        if read.is_err() {
            self.response.cancel();
        }
        self.response.wait_for_turn_of(self.number);
        if !self.response.is_canceled.load(Ordering::Relaxed) {
            parts.finish();
        }
        self.response.end_turn();
        read.map(|()| ReadStep::Done(parts.result))
    }
}

impl Slice {
    /// Adds this slice's records to those of the earlier slices. The last slice sends all of them in sorted order.
    fn collect_and_sort(
        &self,
        before: &Mutex<SortBuffer>,
        parts: &mut PartWriter,
    ) -> Result<(), CorruptRecord> {
        let own = lock(before).empty_like();
        let mut collector = SortCollector {
            slice: self,
            own,
            before,
            is_too_large: false,
        };
        let read = self.write_all(&mut collector);
        collector.merge();
        if collector.is_too_large {
            parts.fail_too_large();
        } else if self.is_last && read.is_ok() && !self.response.is_canceled.load(Ordering::Relaxed)
        {
            lock(before).write_to(parts);
        }
        read
    }

    fn write_all(&self, sink: &mut impl Sink) -> Result<(), CorruptRecord> {
        let is_canceled = &self.response.is_canceled;
        self.refs
            .write_to(sink, |_| !is_canceled.load(Ordering::Relaxed))
    }
}

/// Collects a slice's records for sorting. A slice of large records is merged in steps, so that an oversized response
/// fails before all of it is in memory.
struct SortCollector<'s> {
    slice: &'s Slice,
    own: SortBuffer,
    before: &'s Mutex<SortBuffer>,
    is_too_large: bool,
}

impl SortCollector<'_> {
    /// Waits for the slice's turn, and moves the records collected so far to those of the earlier slices.
    fn merge(&mut self) {
        let response = &self.slice.response;
        self.own.sort();
        response.wait_for_turn_of(self.slice.number);
        let mut before = lock(self.before);
        let own = std::mem::replace(&mut self.own, before.empty_like());
        before.append(own, response.bytes_max);
        if before.length() > response.bytes_max {
            self.is_too_large = true;
            response.cancel();
        }
    }
}

impl Sink for SortCollector<'_> {
    fn record(&mut self, record: &[u8]) {
        if self.is_too_large {
            return;
        }
        self.own.record(record);
        if self.own.length() > self.slice.response.bytes_max / SORT_STEPS {
            self.merge();
        }
    }

    fn fields(&mut self, bytes: &[u8]) {
        self.own.fields(bytes);
    }
}

/// Buffers a slice's output and sends it to the edge in parts.
struct PartWriter<'s> {
    slice: &'s Slice,
    /// A reply header followed by the message bytes.
    buffer: Vec<u8>,
    result: f64,
}

impl<'s> PartWriter<'s> {
    fn new(slice: &'s Slice) -> Self {
        Self {
            slice,
            buffer: new_buffer(),
            result: 0.0,
        }
    }

    fn send_if_possible(&mut self) {
        let Slice {
            response, number, ..
        } = self.slice;
        if !response.is_turn_of(*number) {
            if self.buffer.len() < BUFFERED_BYTES_MAX {
                return;
            }
            response.wait_for_turn_of(*number);
        }
        if !response.is_canceled.load(Ordering::Relaxed) {
            self.send(reply_kind::PART);
        }
        self.buffer = new_buffer();
    }

    fn send(&mut self, kind: u8) {
        let RangeResponse {
            call,
            bytes_max,
            sent_bytes,
            ..
        } = &*self.slice.response;
        let length = self.buffer.len() - REPLY_HEADER_BYTES;
        if sent_bytes.fetch_add(length, Ordering::Relaxed) + length > *bytes_max {
            return self.fail_too_large();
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

    /// Cancels the response because it exceeds the size limit.
    fn fail_too_large(&mut self) {
        self.slice.response.cancel();
        self.result = f64::INFINITY;
    }

    /// Sends the remaining bytes. Must be called during this slice's turn.
    fn finish(&mut self) {
        let is_first_part = self.slice.response.sent_bytes.load(Ordering::Relaxed) == 0;
        match (self.slice.is_last, is_first_part) {
            (true, true) => self.send(reply_kind::MESSAGE_AND_END),
            (true, false) => self.send(reply_kind::LAST_PART),
            (false, _) if self.buffer.len() > REPLY_HEADER_BYTES => self.send(reply_kind::PART),
            _ => {}
        }
    }
}

impl Sink for PartWriter<'_> {
    fn record(&mut self, record: &[u8]) {
        frame(&mut self.buffer, record);
        if self.buffer.len() >= PART_BYTES {
            self.send_if_possible();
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
    use crate::lmdb::reads::record_refs::{KVS_TAG, RECORD};
    use crate::lmdb::reads::submit;
    use crate::queue::mailbox::{Mailbox, PREFIX_BYTES};
    use crate::testing::wait_until;

    /// A gateway call ID, so that the replies arrive in a mailbox.
    const CALL: u32 = 0x8000_0001;

    fn slice(response: &Arc<RangeResponse>, number: u32, record: &[u8], records: usize) -> Slice {
        let entry = [record.len() as u32, RECORD, 0];
        Slice {
            response: response.clone(),
            number,
            is_last: number == 49,
            refs: RecordRefs {
                table: entry.repeat(records),
                bytes: record.repeat(records),
                records: None,
            },
        }
    }

    fn receive(mailbox: &Mailbox, into: &mut Vec<u8>) {
        let mut buffer = vec![0; 8 << 20];
        while let length @ 1.. = mailbox
            .receive(&mut buffer)
            .expect("the buffer is large enough")
        {
            into.extend_from_slice(&buffer[..length]);
        }
    }

    #[test]
    fn sends_slices_in_order_although_they_are_read_concurrently() {
        let (gateway, done) = (Mailbox::open(1 << 20), Mailbox::open(1 << 20));
        set_gateway_mailbox(0, Some(gateway.clone()));
        let response = Arc::new(RangeResponse::new(CALL, None, usize::MAX));
        let mut expected = Vec::new();
        for number in 0..50 {
            let record = vec![number as u8; 100];
            // Slice sizes range from one record to several parts.
            let records = 1 + number as usize * 7919 % 5000;
            for _ in 0..records {
                expected.extend_from_slice(&[KVS_TAG, 100]);
                expected.extend_from_slice(&record);
            }
            submit(
                Box::new(slice(&response, number, &record, records)),
                number,
                done.clone(),
            );
        }
        let (mut reports, mut replies) = (Vec::new(), Vec::new());
        wait_until(|| {
            receive(&done, &mut reports);
            reports.len() >= 50 * (PREFIX_BYTES + 32)
        });
        receive(&gateway, &mut replies);
        set_gateway_mailbox(0, None);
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
