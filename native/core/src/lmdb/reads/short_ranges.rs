//! Builds and sends the responses to a batch of short range requests.

use super::record_refs::{RecordRefs, Sink};
use super::{CorruptRecord, Read, ReadStep, major_page_faults};
use crate::edge::{REPLY_HEADER_BYTES, reply_batch, reply_kind, seal_reply};
use std::slice::Iter;

/// Complete responses are sent once they reach this size, while they are still in the CPU cache.
const SEND_BYTES: usize = 64 << 10;

pub struct ShortRanges {
    pub calls: Vec<u32>,
    /// For each call: one run of fields, the records, and another run of fields.
    pub refs: RecordRefs,
}

impl Read for ShortRanges {
    /// The result is the number of major page faults.
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let faults_before = major_page_faults();
        let mut replies = Replies {
            calls: self.calls.iter(),
            bytes: Vec::with_capacity(SEND_BYTES + SEND_BYTES / 2),
            start: None,
        };
        self.refs.write_to(&mut replies)?;
        Ok(ReadStep::Done((major_page_faults() - faults_before) as f64))
    }
}

struct Replies<'c> {
    calls: Iter<'c, u32>,
    bytes: Vec<u8>,
    /// Offset of the incomplete reply in `bytes`.
    start: Option<usize>,
}

impl Sink for Replies<'_> {
    fn buffer_for(&mut self, _: usize) -> &mut Vec<u8> {
        &mut self.bytes
    }

    fn fields(&mut self, fields: &[u8]) {
        let Some(start) = self.start.take() else {
            self.start = Some(self.bytes.len());
            self.bytes.extend_from_slice(&[0; REPLY_HEADER_BYTES]);
            return self.bytes.extend_from_slice(fields);
        };
        self.bytes.extend_from_slice(fields);
        let call = self.calls.next().expect("a call for each response");
        seal_reply(&mut self.bytes, start, *call, reply_kind::MESSAGE_AND_END);
        if self.bytes.len() >= SEND_BYTES || self.calls.as_slice().is_empty() {
            reply_batch(&self.bytes, false);
            self.bytes.clear();
        }
    }
}
