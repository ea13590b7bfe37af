//! Finds the records of a list that come first when they are ordered by the bytes of one field.

use super::record_refs::{RecordRefs, Sink};
use super::{CorruptRecord, Read, ReadStep};
use crate::protobuf::Fields;
use crate::sync::lock;
use std::sync::{Arc, Mutex};

pub struct Ranking {
    pub refs: RecordRefs,
    /// The tag of the field. A record that lacks it has no bytes.
    pub field: u8,
    pub is_descending: bool,
    pub count: usize,
    /// Receives the positions of the first `count` records, in ascending order. Among equals, the earlier ones win.
    pub output: Arc<Mutex<Vec<u32>>>,
}

struct Framed(Vec<u8>);

impl Sink for Framed {
    fn buffer_for(&mut self, _bytes: usize) -> &mut Vec<u8> {
        &mut self.0
    }
}

impl Read for Ranking {
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let mut records = Framed(Vec::new());
        self.refs.write_to(&mut records)?;
        let field_of = |record| Fields(record).find(|field| field.tag == self.field.into());
        let mut ranked: Vec<(&[u8], u32)> = Fields(&records.0)
            .map(|record| field_of(record.bytes).map_or(&[][..], |field| field.bytes))
            .zip(0..)
            .collect();
        if self.count < ranked.len() {
            ranked.select_nth_unstable_by(self.count, |a, b| {
                let (first, second) = if self.is_descending { (b, a) } else { (a, b) };
                first.0.cmp(second.0).then(a.1.cmp(&b.1))
            });
            ranked.truncate(self.count);
        }
        let mut positions: Vec<u32> = ranked.iter().map(|&(_, position)| position).collect();
        positions.sort_unstable();
        *lock(&self.output) = positions;
        Ok(ReadStep::Done(0.0))
    }
}
