//! Records that are read and framed for apply's thread, which makes a message of a RangeStream of them.

use super::record_refs::{Named, Sink, frame};
use super::{Damaged, Read, Turn, lock};
use std::sync::{Arc, Mutex};

/// Fields of a RangeResponse.
#[derive(Default)]
pub struct Framed {
    pub bytes: Vec<u8>,
    /// Where the last one begins.
    pub last_start: usize,
    records: usize,
}

/// Fills a `Framed`.
pub struct Framing {
    pub named: Named,
    /// No record is begun beyond so many bytes.
    pub bytes_max: usize,
    pub into: Arc<Mutex<Framed>>,
}

impl Read for Framing {
    /// The result is how many of the records were taken.
    fn read(&self) -> Result<Turn, Damaged> {
        let mut framed = Framed::default();
        let has_room = |framed: &Framed| framed.bytes.len() <= self.bytes_max;
        self.named.put_into(&mut framed, has_room)?;
        let records = framed.records;
        *lock(&self.into) = framed;
        Ok(Turn::Ended(records as f64))
    }
}

impl Sink for Framed {
    fn record(&mut self, record: &[u8]) {
        self.last_start = self.bytes.len();
        self.records += 1;
        frame(&mut self.bytes, record);
    }

    fn fields(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }
}
