//! Reads a list of records into buffers that the edge can take over without copying them.

use super::record_refs::{RecordRefs, Sink};
use super::{CorruptRecord, Read, ReadStep};
use crate::edge::{REPLY_HEADER_BYTES, reply_kind, reply_to_call, seal_reply};
use crate::sync::lock;
use std::sync::{Arc, Mutex};

/// Usual capacity of a buffer.
const PART_BYTES: usize = 256 << 10;
/// Maximum padding of a reply record.
const PADDING_BYTES: usize = 7;

/// The result of a fetch. Each buffer has space for a reply header, followed by whole fields of a message.
#[derive(Default)]
pub struct Parts(Vec<Vec<u8>>);

impl Parts {
    /// Passes the buffers to the edge, as parts of the call's next message. `code` and `is_bulk` are as in
    /// `ReplyRecord` and `reply_to_call`.
    pub fn send(self, call: u32, code: u8, is_bulk: bool) {
        for mut part in self.0 {
            seal_reply(&mut part, 0, call, reply_kind::PART);
            part[9] = code;
            reply_to_call(part, is_bulk);
        }
    }

    fn message_bytes(&self) -> usize {
        let lengths = self.0.iter().map(|part| part.len() - REPLY_HEADER_BYTES);
        lengths.sum()
    }

    /// Frees the unused capacity of the last buffer if it is large, because no budget covers it.
    fn trim(&mut self) {
        if let Some(part) = self.0.last_mut()
            && part.len() < part.capacity() / 4 * 3
        {
            part.shrink_to(part.len() + PADDING_BYTES);
        }
    }
}

impl Sink for Parts {
    fn buffer_for(&mut self, bytes: usize) -> &mut Vec<u8> {
        let needed = bytes + PADDING_BYTES;
        if (self.0.last()).is_none_or(|part| part.capacity() - part.len() < needed) {
            self.trim();
            let mut part = Vec::with_capacity(REPLY_HEADER_BYTES + needed.max(PART_BYTES));
            part.resize(REPLY_HEADER_BYTES, 0);
            self.0.push(part);
        }
        self.0.last_mut().expect("a buffer was added")
    }
}

pub struct Fetch {
    pub refs: RecordRefs,
    pub output: Arc<Mutex<Parts>>,
}

impl Read for Fetch {
    /// The result is the number of bytes that the parts add to a message.
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let mut parts = Parts::default();
        self.refs.write_to(&mut parts)?;
        parts.trim();
        let bytes = parts.message_bytes();
        *lock(&self.output) = parts;
        Ok(ReadStep::Done(bytes as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::super::record_refs::{FIELDS, PREFIX, RECORD};
    use super::*;

    fn fetch(table: Vec<u32>, bytes: Vec<u8>) -> Vec<Vec<u8>> {
        let refs = RecordRefs {
            table,
            bytes,
            tag: 0x12,
            records: None,
        };
        let output = Arc::<Mutex<Parts>>::default();
        let read = Fetch {
            refs,
            output: output.clone(),
        };
        assert!(read.read().is_ok());
        std::mem::take(&mut lock(&output).0)
    }

    #[test]
    fn frames_records_and_nests_one_that_has_a_prefix() {
        let table = [
            [1, FIELDS, 0],
            [2, RECORD, 0],
            [1, PREFIX, 0x5a],
            [1, RECORD, 0],
        ];
        let parts = fetch(table.concat(), vec![1, 2, 3, 4, 5]);
        let expected = [1, 0x12, 2, 2, 3, 0x5a, 4, 4, 0x12, 1, 5];
        assert_eq!(parts.concat()[REPLY_HEADER_BYTES..], expected);
    }

    #[test]
    fn every_buffer_holds_whole_records_and_is_mostly_full() {
        for length in [100, 140_000, 1_000_000] {
            let count = 3_000_000 / length;
            let table = [length as u32, RECORD, 0].repeat(count);
            let framed = length + if length < 128 { 2 } else { 4 };
            let mut records = 0;
            for part in fetch(table, vec![0; length * count]) {
                assert_eq!((part.len() - REPLY_HEADER_BYTES) % framed, 0);
                assert!(part.len() >= part.capacity() / 4 * 3);
                records += part.len() / framed;
            }
            assert_eq!(records, count);
        }
    }
}
