//! Reads and encodes records for the apply thread, which assembles them into RangeStream messages.

use super::record_refs::{RecordRefs, Sink, frame};
use super::{CorruptRecord, Read, ReadStep};
use crate::sync::lock;
use std::sync::{Arc, Mutex};

/// Records encoded as fields of a RangeResponse.
#[derive(Default)]
pub struct FramedBuffer {
    pub bytes: Vec<u8>,
    /// Offset of the last record in `bytes`.
    pub last_start: usize,
    records: usize,
}

/// A read that fills a `FramedBuffer`.
pub struct FramingRead {
    pub refs: RecordRefs,
    /// No further record is added once the output exceeds this size.
    pub bytes_max: usize,
    pub output: Arc<Mutex<FramedBuffer>>,
}

impl Read for FramingRead {
    /// The result is the number of records that were added.
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let mut framed = FramedBuffer::default();
        let has_space = |framed: &FramedBuffer| framed.bytes.len() <= self.bytes_max;
        self.refs.write_to(&mut framed, has_space)?;
        let records = framed.records;
        *lock(&self.output) = framed;
        Ok(ReadStep::Done(records as f64))
    }
}

impl Sink for FramedBuffer {
    fn record(&mut self, record: &[u8]) {
        self.last_start = self.bytes.len();
        self.records += 1;
        frame(&mut self.bytes, record);
    }

    fn fields(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }
}
