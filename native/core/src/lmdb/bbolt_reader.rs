//! Reads the records in the `key` bucket of an etcd bbolt file. JavaScript has already read the file's meta pages
//! (`src/storage/bolt/`).
//!
//! The file is untrusted. Every page number, offset and record is validated before it is used, and no more pages are
//! read than the file contains.
//!
//! A page has a 16-byte header (page number `u64`, flags `u16`, element count `u16`, overflow page count `u32`),
//! followed by 16-byte elements and then data. A leaf element holds flags, the key's offset from the element, the key
//! length and the value length (all `u32`). The value follows the key. A branch element holds the key's offset and
//! length, and the child page number (`u64`).

use crate::little_endian::{u16_at, u32_at, u64_at};
use crate::protobuf::Fields;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// Maximum size of a page including its overflow pages. No bbolt value is larger.
const PAGE_BYTES_MAX: usize = 1 << 31;
/// Maximum read-ahead when pages are read sequentially.
const READ_AHEAD_BYTES_MAX: usize = 1 << 20;
/// The largest integer that a JavaScript number represents exactly.
const REVISION_MAX: u64 = (1 << 53) - 1;

/// The location of a bucket in a bbolt file.
pub struct BboltBucket<'a> {
    pub path: &'a Path,
    pub page_bytes: usize,
    /// Number of pages in the file.
    pub pages: u64,
    pub root: u64,
    /// The inline page of a small bucket, which has no root page.
    pub page: Option<&'a [u8]>,
}

type Visit<'v> = dyn FnMut(&[u8], &[u8]) -> Result<(), String> + 'v;

/// Reads a bucket's records in key order, one page at a time.
pub struct BboltReader {
    pages: Pages,
    /// Stack of pages still to visit. The next page is last.
    stack: Vec<u64>,
    page: Option<Vec<u8>>,
    last_key: Vec<u8>,
}

impl BboltReader {
    /// Opens the bucket's file.
    ///
    /// # Errors
    /// Fails if the file cannot be opened.
    pub fn open(bucket: &BboltBucket) -> Result<Self, String> {
        let file = File::open(bucket.path).map_err(|error| error.to_string())?;
        Ok(Self {
            pages: Pages {
                file,
                page_bytes: bucket.page_bytes,
                count: bucket.pages,
                left: bucket.pages,
                window: Vec::new(),
                window_at: 0,
            },
            stack: if bucket.root == 0 {
                vec![]
            } else {
                vec![bucket.root]
            },
            page: bucket.page.map(<[u8]>::to_vec),
            last_key: Vec::new(),
        })
    }

    /// Returns the main revision of the last record read, or 0 if there was none.
    #[must_use]
    pub fn last_main(&self) -> u64 {
        revision(&self.last_key).map_or(0, |(main, _)| main)
    }

    /// Reads the next page and calls `visit` with the key and value of each record on it. Returns the page's length, or
    /// 0 if no pages remain.
    ///
    /// # Errors
    /// Returns a description of the invalid page or record, or the error from `visit`.
    pub fn read(&mut self, visit: &mut Visit) -> Result<usize, String> {
        if let Some(page) = self.page.take() {
            if page.len() < HEADER_BYTES {
                return Err(format!(
                    "bolt: a page of {} bytes has no header",
                    page.len()
                ));
            }
            visit_leaf(&page, &mut self.last_key, visit)?;
            return Ok(page.len());
        }
        let Some(number) = self.stack.pop() else {
            return Ok(0);
        };
        let page = self.pages.page(number)?;
        match u16_at(page, 8) {
            LEAF => visit_leaf(page, &mut self.last_key, visit)?,
            BRANCH => {
                let first_child = self.stack.len();
                for i in 0..usize::from(u16_at(page, 10)) {
                    let element = element(page, i).ok_or_else(|| out_of_bounds_error(page))?;
                    self.stack.push(u64_at(element, 8));
                }
                self.stack[first_child..].reverse();
            }
            flags => {
                return Err(format!(
                    "bolt: page {number} is neither branch nor leaf: flags {flags}"
                ));
            }
        }
        Ok(page.len())
    }
}

struct Pages {
    file: File,
    page_bytes: usize,
    count: u64,
    /// Number of pages that may still be read. Exceeding it means that some page is referenced twice.
    left: u64,
    /// The most recently read bytes, which start at the file offset `window_at`.
    window: Vec<u8>,
    window_at: u64,
}

impl Pages {
    /// Returns a page together with its overflow pages.
    fn page(&mut self, number: u64) -> Result<&[u8], String> {
        let header = self.bytes(number, 1)?;
        let (stored_number, overflow) = (u64_at(header, 0), u64::from(u32_at(header, 12)));
        if stored_number != number {
            return Err(format!(
                "bolt: page {number} has page number {stored_number} in its header"
            ));
        }
        match self.left.checked_sub(1 + overflow) {
            Some(left) => self.left = left,
            None => return Err("bolt: tree contains a cycle or references a page twice".into()),
        }
        self.bytes(number, 1 + overflow)
    }

    fn bytes(&mut self, number: u64, pages: u64) -> Result<&[u8], String> {
        let length = usize::try_from(pages)
            .map_or(usize::MAX, |pages| pages.saturating_mul(self.page_bytes));
        let is_in_bounds = number >= 2
            && number
                .checked_add(pages)
                .is_some_and(|end| end <= self.count);
        if !is_in_bounds || length > PAGE_BYTES_MAX {
            return Err(format!(
                "bolt: {pages} pages starting at page {number} are out of range (file has {} pages)",
                self.count
            ));
        }
        let at = number * self.page_bytes as u64;
        let end = self.window_at + self.window.len() as u64;
        if at < self.window_at || at + length as u64 > end {
            let is_next = at > self.window_at && at <= end;
            let ahead = if is_next {
                (2 * self.window.len()).min(READ_AHEAD_BYTES_MAX)
            } else {
                0
            };
            let rest = (self.count - number) * self.page_bytes as u64;
            let wanted = length
                .max(ahead)
                .min(usize::try_from(rest).unwrap_or(usize::MAX));
            self.window.resize(wanted, 0);
            self.window_at = at;
            let read = self.file.read_exact_at(&mut self.window, at);
            read.map_err(|error| format!("bolt: cannot read page {number}: {error}"))?;
        }
        let start = (at - self.window_at) as usize;
        Ok(&self.window[start..start + length])
    }
}

fn out_of_bounds_error(page: &[u8]) -> String {
    format!(
        "bolt: an element of page {} is out of bounds",
        u64_at(page, 0)
    )
}

/// Returns the 16-byte header of element `i`.
fn element(page: &[u8], i: usize) -> Option<&[u8]> {
    let at = HEADER_BYTES + i * ELEMENT_BYTES;
    page.get(at..at + ELEMENT_BYTES)
}

/// Returns the flags, key and value of leaf element `i`.
fn entry(page: &[u8], i: usize) -> Option<(u32, &[u8], &[u8])> {
    let element = element(page, i)?;
    let [offset, key, value] = [4, 8, 12].map(|field| u32_at(element, field) as usize);
    let data = page.get(HEADER_BYTES + i * ELEMENT_BYTES + offset..)?;
    let (key, rest) = data.split_at_checked(key)?;
    Some((u32_at(element, 0), key, rest.get(..value)?))
}

fn visit_leaf(page: &[u8], last_key: &mut Vec<u8>, visit: &mut Visit) -> Result<(), String> {
    for i in 0..usize::from(u16_at(page, 10)) {
        let Some((flags, key, value)) = entry(page, i) else {
            return Err(out_of_bounds_error(page));
        };
        if flags != 0 {
            return Err("the key bucket contains a nested bucket".into());
        }
        validate_record(key, value, last_key)?;
        last_key.clear();
        last_key.extend_from_slice(key);
        visit(key, value)?;
    }
    Ok(())
}

/// Validates a record, so that nothing is stored that could not be read back later.
fn validate_record(key: &[u8], value: &[u8], last_key: &[u8]) -> Result<(), String> {
    let Some((main, sub)) = revision(key) else {
        let length = key.len();
        return Err(format!(
            "invalid revision key in the key bucket ({length} bytes)"
        ));
    };
    if main == 0 || !is_message(value) {
        return Err(format!("the record of revision {main}.{sub} is corrupt"));
    }
    if key <= last_key {
        return Err(format!(
            "the record of revision {main}.{sub} is out of order"
        ));
    }
    Ok(())
}

/// Parses a revision key into its main and sub revision. The key of a tombstone has a trailing `t`.
fn revision(key: &[u8]) -> Option<(u64, u64)> {
    let (number, mark) = key.split_at_checked(super::KEY_BYTES)?;
    let main = u64::from_be_bytes(number[..8].try_into().ok()?);
    let sub = u64::from_be_bytes(number[9..].try_into().ok()?);
    let is_valid = number[8] == b'_' && matches!(mark, b"" | b"t");
    (is_valid && main.max(sub) <= REVISION_MAX).then_some((main, sub))
}

/// Returns whether the value is well-formed protobuf. A KeyValue has no nested messages, so checking the top level is
/// enough.
fn is_message(value: &[u8]) -> bool {
    let mut fields = Fields(value);
    fields.all(|field| field.number() != 0) && fields.0.is_empty()
}

#[cfg(test)]
mod tests {
    use super::{BboltBucket, BboltReader};
    use std::path::Path;

    type Record<'a> = (Vec<u8>, &'a [u8]);
    type Found = (Vec<u8>, Vec<u8>);

    fn key(main: u64, sub: u64, mark: &str) -> Vec<u8> {
        let parts = [
            &main.to_be_bytes(),
            &b"_"[..],
            &sub.to_be_bytes(),
            mark.as_bytes(),
        ];
        parts.concat()
    }

    fn page(records: &[Record]) -> Vec<u8> {
        let mut page = vec![0; 16];
        (page[8], page[10]) = (2, records.len() as u8);
        let mut data = Vec::new();
        for (i, (key, value)) in records.iter().enumerate() {
            let place = 16 * (records.len() - i) + data.len();
            for number in [0, place, key.len(), value.len()] {
                page.extend((number as u32).to_le_bytes());
            }
            data.extend([key, *value].concat());
        }
        [page, data].concat()
    }

    /// Reads the records of a bucket that consists of this inline page.
    fn read(page: &[u8]) -> Result<Vec<Found>, String> {
        let mut records = BboltReader::open(&BboltBucket {
            path: Path::new("/dev/null"),
            page_bytes: 4096,
            pages: 2,
            root: 0,
            page: Some(page),
        })?;
        let mut found = Vec::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            found.push((key.to_vec(), value.to_vec()));
            Ok(())
        };
        while records.read(&mut visit)? > 0 {}
        Ok(found)
    }

    #[test]
    fn visits_valid_records_in_order_and_rejects_invalid_ones() {
        let valid: &[u8] = &[0x0a, 1, b'k', 0x10, 0x80, 0x01, 0x2a, 0];
        let first = || (key(2, 0, ""), valid);
        let records = [first(), (key(2, 1, "t"), valid), (key(300, 0, ""), b"")];
        let expected = records
            .iter()
            .map(|(key, value)| (key.clone(), value.to_vec()));
        assert_eq!(read(&page(&records)), Ok(expected.collect()));
        for (second, error) in [
            (key(2, 0, ""), "the record of revision 2.0 is out of order"),
            (key(1, 9, ""), "the record of revision 1.9 is out of order"),
            (key(0, 1, ""), "the record of revision 0.1 is corrupt"),
            (
                key(3, 0, "x"),
                "invalid revision key in the key bucket (18 bytes)",
            ),
            (
                key(1 << 60, 0, ""),
                "invalid revision key in the key bucket (17 bytes)",
            ),
            (
                vec![1; 17],
                "invalid revision key in the key bucket (17 bytes)",
            ),
        ] {
            assert_eq!(read(&page(&[first(), (second, valid)])), Err(error.into()));
        }
        let malformed: [&[u8]; 6] = [
            &[0x0a, 2, b'k'],
            &[0x10],
            &[0x10, 0x80],
            &[0x02, 0],
            &[0x0b],
            &[0x0a],
        ];
        for value in malformed {
            assert!(read(&page(&[(key(2, 0, ""), value)])).is_err(), "{value:?}");
        }
    }

    #[test]
    fn does_not_panic_on_corrupt_or_truncated_pages() {
        let whole = page(&[(key(2, 0, ""), b""), (key(3, 0, ""), &[0x0a, 1, b'k'])]);
        for at in 0..whole.len() {
            for byte in [0, 1, 0x7f, 0xff] {
                let mut other = whole.clone();
                other[at] = byte;
                let _ = read(&other);
            }
            let _ = read(&whole[..at.max(16)]);
        }
    }
}
