//! The records of a file of etcd's: the bucket `key` of a bbolt file, whose meta pages JavaScript has read (`src/storage/bolt/`).
//! Nothing in it is trusted: every number is checked before it leads anywhere, each record before it is used, and no more
//! pages are read than the file has.
//!
//! A page: header of 16 bytes (number `u64`, flags `u16`, count `u16`, further pages `u32`), elements of 16 bytes, data. An
//! element of a leaf: flags, place of its key from here on, lengths of key and value, which follow each other (all `u32`);
//! of a branch: place and length of its key, page below (`u64`).

use super::page::{u16_at, u32_at, u64_at};
use crate::protobuf::Fields;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// A page never has more: no value of bbolt does.
const PAGE_BYTES_MAX: usize = 1 << 31;
/// Pages that follow each other are read ahead, up to so much at a time.
const READ_AHEAD_BYTES_MAX: usize = 1 << 20;
/// JavaScript's numbers are exact so far.
const REVISION_MAX: u64 = (1 << 53) - 1;

/// Where the bucket is.
pub struct BboltBucket<'a> {
    pub path: &'a Path,
    pub page_bytes: usize,
    /// Pages that the file has.
    pub pages: u64,
    pub root: u64,
    /// Instead of a root: the only page of a small bucket.
    pub page: Option<&'a [u8]>,
}

type Visit<'v> = dyn FnMut(&[u8], &[u8]) -> Result<(), String> + 'v;

/// Reads them page by page.
pub struct BboltReader {
    pages: Pages,
    /// The next one last.
    stack: Vec<u64>,
    page: Option<Vec<u8>>,
    last_key: Vec<u8>,
}

impl BboltReader {
    /// # Errors
    /// When the file cannot be opened.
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

    /// Of the last record; 0 when there was none.
    #[must_use]
    pub fn last_main(&self) -> u64 {
        revision(&self.last_key).map_or(0, |(main, _)| main)
    }

    /// Reads the next page, and visits key and value of each record on it; its length, 0 when there is none.
    ///
    /// # Errors
    /// What is wrong with the file or a record, or what the visitor says.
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
    /// So many may still be read: more would be some of them twice.
    left: u64,
    /// What was read last, from this byte of the file on.
    window: Vec<u8>,
    window_at: u64,
}

impl Pages {
    /// A page with what overflows of it.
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

/// The head of an element.
fn element(page: &[u8], i: usize) -> Option<&[u8]> {
    let at = HEADER_BYTES + i * ELEMENT_BYTES;
    page.get(at..at + ELEMENT_BYTES)
}

/// Key and value of a leaf's element.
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

/// What could not be read once it is stored is refused.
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

/// Main and sub, of a put or of a tombstone, whose key has a `t` at its end.
fn revision(key: &[u8]) -> Option<(u64, u64)> {
    let (number, mark) = key.split_at_checked(super::KEY_BYTES)?;
    let main = u64::from_be_bytes(number[..8].try_into().ok()?);
    let sub = u64::from_be_bytes(number[9..].try_into().ok()?);
    let is_valid = number[8] == b'_' && matches!(mark, b"" | b"t");
    (is_valid && main.max(sub) <= REVISION_MAX).then_some((main, sub))
}

/// Whether protobuf reads it as a KeyValue, which has no messages within.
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

    /// What is read of a bucket with this page alone.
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
