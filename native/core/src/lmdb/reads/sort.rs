//! Sorts a range response by something other than key order. Records are buffered until all have been read.

use super::record_refs::Sink;
use crate::protobuf::Fields;
use std::mem;
use std::ops::Range;

/// The requested sort order. Records that compare equal stay in key order.
#[derive(Clone, Copy)]
pub struct SortOrder {
    /// Protobuf field number in KeyValue to sort by.
    pub field: u64,
    pub is_descending: bool,
    /// Maximum number of records to return.
    pub limit: usize,
}

/// Collects records and sorts them.
pub struct SortBuffer {
    order: SortOrder,
    bytes: Vec<u8>,
    records: Vec<Record>,
    /// The other fields of the response. The first element precedes the records, and the rest follow them.
    fields: Vec<Vec<u8>>,
}

struct Record {
    range: Range<usize>,
    /// The sort key: either a number, or a byte range within the record.
    number: i64,
    text: Range<usize>,
}

impl SortBuffer {
    pub fn new(order: SortOrder) -> Self {
        Self {
            order,
            bytes: Vec::new(),
            records: Vec::new(),
            fields: Vec::new(),
        }
    }

    /// Returns an empty buffer with the same sort order.
    pub fn empty_like(&self) -> Self {
        Self::new(self.order)
    }

    pub fn length(&self) -> usize {
        self.bytes.len()
    }

    /// Appends the records of the next slice. Above `bytes_max`, drops those beyond the limit immediately.
    pub fn append(&mut self, next: Self, bytes_max: usize) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&next.bytes);
        self.records
            .extend(next.records.into_iter().map(|record| Record {
                range: start + record.range.start..start + record.range.end,
                ..record
            }));
        self.fields.extend(next.fields);
        if self.records.len() / 2 > self.order.limit || self.bytes.len() > bytes_max {
            self.sort();
        }
    }

    /// Sorts the records and drops those beyond the limit.
    pub fn sort(&mut self) {
        let sort_key = |record: &Record| {
            let text = &self.bytes[record.range.clone()][record.text.clone()];
            (record.number, text)
        };
        if self.order.is_descending {
            self.records.sort_by(|a, b| sort_key(b).cmp(&sort_key(a)));
        } else {
            self.records.sort_by(|a, b| sort_key(a).cmp(&sort_key(b)));
        }
        if self.records.len() > self.order.limit {
            self.records.truncate(self.order.limit);
            self.compact();
        }
    }

    fn compact(&mut self) {
        let all = mem::take(&mut self.bytes);
        for record in &mut self.records {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(&all[record.range.clone()]);
            record.range = start..self.bytes.len();
        }
    }

    /// Writes the complete, sorted response to `sink`.
    pub fn write_to(&mut self, sink: &mut impl Sink) {
        self.sort();
        for (i, fields) in self.fields.iter().enumerate() {
            sink.fields(fields);
            if i == 0 {
                for record in &self.records {
                    sink.record(&self.bytes[record.range.clone()]);
                }
            }
        }
    }
}

impl Sink for SortBuffer {
    fn record(&mut self, record: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(record);
        let (number, text) = value_of(record, self.order.field).unwrap_or_default();
        self.records.push(Record {
            range: start..self.bytes.len(),
            number,
            text,
        });
    }

    fn fields(&mut self, bytes: &[u8]) {
        self.fields.push(bytes.to_vec());
    }
}

/// Returns a field's numeric value or the range of its bytes, or `None` if the field is not set.
fn value_of(record: &[u8], field: u64) -> Option<(i64, Range<usize>)> {
    let mut fields = Fields(record);
    let found = fields.find(|found| found.number() == field)?;
    let end = record.len() - fields.0.len();
    let is_bytes = found.tag & 7 == 2;
    let number = if is_bytes {
        0
    } else {
        found.value.cast_signed()
    };
    Some((number, end - found.bytes.len()..end))
}
