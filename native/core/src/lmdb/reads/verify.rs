//! Verifies consecutive records and summarizes each, so that a compaction or a check of the whole store reads no value
//! on the apply thread.
//!
//! The pages are read with `pread`. The kernel evicts pages that were read once before those that requests have used,
//! whereas it counts an access through the memory map as a use.

use super::{CorruptRecord, Read, ReadStep};
use crate::lmdb::page::{HEADER_BYTES, Kind, Node, Page, ValueLocation};
use crate::lmdb::page_runs::PageRuns;
use crate::lmdb::records::{key_of, overflow_value, revision_of};
use crate::lmdb::{KEY_BYTES, LmdbError, Records, Revision, compression, corrupt, split_checked};
use crate::sync::lock;
use std::ops::Range;
use std::sync::{Arc, Mutex};

/// One leaf is read for this many bytes of the limit. That is about what the records of a leaf of Kubernetes objects
/// occupy.
const BYTES_PER_LEAF: usize = 32 << 10;
/// At most one leaf is read for this many records of the limit.
const RECORDS_PER_LEAF: usize = 4;
const LEAVES_MAX: usize = 256;
/// Maximum size of the values that a background verification requests at once. A WAL sync may queue behind them.
const BACKGROUND_STEP_BYTES: usize = 1 << 20;

/// The result of a `Verification`, and buffers for the next one.
#[derive(Default)]
pub struct Summaries {
    /// Five numbers per record: its main and sub revision, 1 if it is a tombstone, and the checksum and length of its
    /// uncompressed value.
    pub numbers: Vec<f64>,
    /// Why the records could not be verified.
    pub error: Option<String>,
    leaves: Vec<u8>,
    values: Vec<u8>,
}

/// Verifies the records from the revision `from` on. It stops at a limit or at the end of the store.
pub struct Verification {
    pub records: Arc<Records>,
    pub from: Revision,
    pub records_max: usize,
    pub bytes_max: usize,
    pub is_background: bool,
    pub output: Arc<Mutex<Summaries>>,
}

/// The location of a value that is being verified.
enum Source<'l> {
    Leaf(&'l [u8]),
    Overflow {
        node: Node<'l>,
        page: u64,
        bytes: usize,
        at: Range<usize>,
    },
}

impl Read for Verification {
    fn read(&self) -> Result<ReadStep, CorruptRecord> {
        let mut output = lock(&self.output);
        output.numbers.clear();
        output.error = self.run(&mut output).err().map(|error| error.to_string());
        Ok(ReadStep::Done(0.0))
    }
}

/// What remains of a verification.
struct Remainder {
    from: Revision,
    records: usize,
    bytes: usize,
}

impl Verification {
    fn run(&self, output: &mut Summaries) -> Result<(), LmdbError> {
        let mut rest = Remainder {
            from: self.from,
            records: self.records_max,
            bytes: self.bytes_max,
        };
        loop {
            let before = rest.records;
            let later_bytes = if self.is_background {
                rest.bytes.saturating_sub(BACKGROUND_STEP_BYTES)
            } else {
                0
            };
            rest.bytes -= later_bytes;
            self.verify_leaves(&mut rest, output)?;
            rest.bytes += later_bytes;
            if rest.records == before || rest.records == 0 || rest.bytes == 0 {
                return Ok(());
            }
        }
    }

    /// Verifies the records of the next few leaves, whose disk reads overlap.
    fn verify_leaves(&self, rest: &mut Remainder, output: &mut Summaries) -> Result<(), LmdbError> {
        let (file, page_bytes) = (self.records.file(), self.records.page_bytes());
        // The first leaf may end before `from`, so at least two are needed.
        let count = (rest.bytes / BYTES_PER_LEAF)
            .min(rest.records / RECORDS_PER_LEAF)
            .clamp(2, LEAVES_MAX);
        let numbers = self.records.leaves_from(rest.from, count)?;
        let mut runs = PageRuns::default();
        for &number in &numbers {
            runs.add(self.records.offset_of(number, 1)?, page_bytes);
        }
        runs.read(file, &mut output.leaves)?;
        let leaves = output.leaves.chunks_exact(page_bytes).zip(numbers);
        let mut runs = PageRuns::default();
        let found = self.locate(leaves, rest, &mut runs)?;
        runs.read(file, &mut output.values)?;
        for (key, source) in found {
            let stored = match source {
                Source::Leaf(stored) => stored,
                Source::Overflow {
                    node,
                    page,
                    bytes,
                    at,
                } => {
                    let pages = &output.values[at];
                    Page::parse(pages, page)?.verify_overflow(&node, self.records.transaction())?;
                    overflow_value(pages, page, bytes, page_bytes)?
                }
            };
            output.numbers.extend(summarize(key, stored)?);
            if let Some((main, sub)) = revision_of(key) {
                rest.from = (main, sub.saturating_add(1));
            }
        }
        Ok(())
    }

    /// Returns the keys and value locations of the records to verify, and adds their overflow pages to `runs`.
    fn locate<'l>(
        &self,
        leaves: impl Iterator<Item = (&'l [u8], u64)>,
        rest: &mut Remainder,
        runs: &mut PageRuns,
    ) -> Result<Vec<(&'l [u8], Source<'l>)>, LmdbError> {
        let first = key_of(rest.from);
        let mut found: Vec<(&[u8], Source)> = Vec::new();
        for (position, (bytes, number)) in leaves.enumerate() {
            let leaf = Page::parse(bytes, number)?;
            if leaf.kind != Kind::Leaf || leaf.node_count() == 0 {
                return corrupt(format!("page {number} is not a leaf with records"));
            }
            leaf.verify(self.records.transaction())?;
            leaf.verify_order()?;
            for i in 0..leaf.node_count() {
                let node = leaf.node(i)?;
                let follows = match found.last() {
                    Some((last, _)) => node.key > *last,
                    None => node.key >= &first[..],
                };
                if !follows && position == 0 && found.is_empty() {
                    continue;
                }
                let (source, bytes) = match node.value_location().filter(|_| follows) {
                    Some(ValueLocation::Inline(value)) => (Source::Leaf(value), value.len()),
                    Some(ValueLocation::Overflow { page, bytes }) => {
                        if bytes > self.bytes_max {
                            // A corrupt length must not become the size of a buffer.
                            self.records.check_overflow(page, bytes)?;
                        }
                        let page_bytes = self.records.page_bytes();
                        let pages = (HEADER_BYTES + bytes).div_ceil(page_bytes);
                        let at = runs.add(self.records.offset_of(page, pages)?, pages * page_bytes);
                        (
                            Source::Overflow {
                                node,
                                page,
                                bytes,
                                at,
                            },
                            bytes,
                        )
                    }
                    _ => return corrupt(format!("node {i} of page {number} is invalid")),
                };
                found.push((node.key, source));
                rest.records = rest.records.saturating_sub(1);
                rest.bytes = rest.bytes.saturating_sub(bytes);
                if rest.records == 0 || rest.bytes == 0 {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }
}

/// Verifies a stored record and returns its five numbers. A compressed one is not decompressed.
fn summarize(key: &[u8], stored: &[u8]) -> Result<[f64; 5], LmdbError> {
    let Some((main, sub)) = revision_of(key) else {
        return corrupt(format!("\"{}\" is not a revision", key.escape_ascii()));
    };
    let summary = split_checked(key, stored).and_then(|(value, checksum)| {
        let length = if compression::is_compressed(value) {
            compression::plain_length(value)?
        } else {
            value.len()
        };
        Some((compression::plain_checksum(value, checksum), length))
    });
    let Some((checksum, length)) = summary else {
        return corrupt(format!(
            "revision {main}.{sub} of the bucket \"key\" fails its checksum"
        ));
    };
    let tombstone = u8::from(key.len() > KEY_BYTES);
    Ok([
        main as f64,
        sub as f64,
        tombstone.into(),
        checksum.into(),
        length as f64,
    ])
}
