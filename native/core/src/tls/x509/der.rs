//! A strict DER reader, like Go's cryptobyte. Input is untrusted: every method returns `None` if it is malformed.

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const UTC_TIME: u8 = 0x17;
pub const GENERALIZED_TIME: u8 = 0x18;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;

/// The unread remainder of a sequence of DER values.
#[derive(Clone, Copy)]
pub struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    /// Reads the next value, and returns its tag and content.
    pub fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (&tag, rest) = self.0.split_first().filter(|(tag, _)| *tag & 31 != 31)?;
        let (&first, mut rest) = rest.split_first()?;
        let mut length = usize::from(first);
        if first >= 0x80 {
            let (bytes, after) = rest.split_at_checked(usize::from(first & 0x7f))?;
            length = bytes.iter().fold(0, |sum, &byte| sum << 8 | byte as usize);
            if bytes.len() > 4 || length < 0x80 || bytes[0] == 0 {
                return None;
            }
            rest = after;
        }
        let (content, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, content))
    }

    pub fn is_at(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// Reads the content of the next value, which must have this tag.
    pub fn read(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.is_at(tag).then(|| self.any())?.map(|value| value.1)
    }

    /// Like `read`, but returns `Some(None)` if the next value has another tag.
    pub fn optional(&mut self, tag: u8) -> Option<Option<&'a [u8]>> {
        if self.is_at(tag) {
            self.read(tag).map(Some)
        } else {
            Some(None)
        }
    }

    pub fn sequence(&mut self) -> Option<Der<'a>> {
        self.read(SEQUENCE).map(Der)
    }

    /// Reads a sequence, and returns it with its tag and length.
    pub fn raw_sequence(&mut self) -> Option<&'a [u8]> {
        let before = self.0;
        self.sequence()?;
        Some(&before[..before.len() - self.0.len()])
    }

    /// Calls `read` until nothing is left. `read` must consume a value or fail.
    pub fn each<T>(mut self, mut read: impl FnMut(&mut Der<'a>) -> Option<T>) -> Option<Vec<T>> {
        let mut all = Vec::new();
        while !self.0.is_empty() {
            all.push(read(&mut self)?);
        }
        Some(all)
    }

    pub fn oid(&mut self) -> Option<&'a [u8]> {
        let oid = self.read(OID)?;
        let mut arcs = oid.split_inclusive(|byte| *byte < 0x80);
        (*oid.last()? < 0x80 && arcs.all(|arc| arc[0] != 0x80)).then_some(oid)
    }

    /// Reads an OID whose arcs fit in 31 bits, as Go requires everywhere but in policies.
    pub fn short_oid(&mut self) -> Option<&'a [u8]> {
        let fits = |arc: &[u8]| arc.len() < 5 || arc.len() == 5 && arc[0] < 0x88;
        let oid = self.oid()?;
        let mut arcs = oid.split_inclusive(|byte| *byte < 0x80);
        arcs.all(fits).then_some(oid)
    }

    /// Reads a BOOLEAN DEFAULT FALSE.
    pub fn flag(&mut self) -> Option<bool> {
        match self.optional(BOOLEAN)? {
            None | Some([0]) => Some(false),
            Some([0xff]) => Some(true),
            Some(_) => None,
        }
    }

    /// Reads an integer in two's complement.
    pub fn integer(&mut self) -> Option<&'a [u8]> {
        self.read(INTEGER).filter(|bytes| is_minimal(bytes))
    }

    /// Reads the bytes of a bit string.
    pub fn bits(&mut self) -> Option<&'a [u8]> {
        let (&padding, bytes) = self.read(BIT_STRING)?.split_first()?;
        let last = bytes.last().copied().unwrap_or(0xff);
        (padding < 8 && last & ((1 << padding) - 1) == 0).then_some(bytes)
    }

    /// Reads a time in the form that RFC 5280 requires: in UTC, with seconds.
    pub fn time(&mut self) -> Option<Time> {
        let (tag, text) = self.any()?;
        let digits = text.strip_suffix(b"Z")?;
        let pair = |pair: &[u8]| {
            let is_number = pair.len() == 2 && pair.iter().all(u8::is_ascii_digit);
            is_number.then(|| i64::from(pair[0] - b'0') * 10 + i64::from(pair[1] - b'0'))
        };
        let pairs: Vec<i64> = digits.chunks(2).map(pair).collect::<Option<_>>()?;
        let (year, rest) = match (tag, pairs.as_slice()) {
            (UTC_TIME, [year @ 0..=49, rest @ ..]) => (2000 + year, rest),
            (UTC_TIME, [year, rest @ ..]) => (1900 + year, rest),
            (GENERALIZED_TIME, [century, year, rest @ ..]) => (century * 100 + year, rest),
            _ => return None,
        };
        Time::new(year, rest.try_into().ok()?)
    }
}

fn is_minimal(integer: &[u8]) -> bool {
    !matches!(integer, [] | [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..])
}

/// Converts the content of a non-negative integer that fits in 63 bits.
pub fn small(integer: &[u8]) -> Option<u64> {
    let fits = is_minimal(integer) && integer.len() <= 8 && integer[0] < 0x80;
    fits.then(|| integer.iter().fold(0, |sum, &byte| sum << 8 | byte as u64))
}

/// Returns the absolute value of an integer, without leading zeros.
pub fn magnitude(integer: &[u8]) -> Vec<u8> {
    let mut bytes = integer.to_vec();
    if bytes.first().is_some_and(|byte| *byte >= 0x80) {
        let mut carry = true;
        for byte in bytes.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
        }
    }
    bytes.into_iter().skip_while(|byte| *byte == 0).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Time {
    /// Seconds since 1970.
    pub unix: i64,
    /// RFC 3339.
    pub text: String,
}

impl Time {
    fn new(year: i64, [month, day, hour, minute, second]: [i64; 5]) -> Option<Time> {
        let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
        let february = 28 + i64::from(is_leap);
        let months = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
        let index = usize::try_from(month - 1).ok()?;
        if day < 1 || day > *months.get(index)? || hour > 23 || minute > 59 || second > 59 {
            return None;
        }
        let days_before =
            |year: i64| (year - 1) * 365 + (year - 1) / 4 - (year - 1) / 100 + (year - 1) / 400;
        let in_year = months[..index].iter().sum::<i64>() + day - 1;
        let days = days_before(year) - days_before(1970) + in_year;
        Some(Time {
            unix: ((days * 24 + hour) * 60 + minute) * 60 + second,
            text: format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z"),
        })
    }
}
