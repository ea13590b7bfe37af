//! A minimal zero-copy reader for protobuf messages, and encoders for their fields.

/// A field of a message.
pub struct Field<'a> {
    /// The field number shifted left by 3 bits, combined with the wire type.
    pub tag: u64,
    /// The value of a varint field, or the length of a length-delimited field.
    pub value: u64,
    /// The contents of a bytes, string, message or fixed-width field.
    pub bytes: &'a [u8],
}

impl Field<'_> {
    pub fn number(&self) -> u64 {
        self.tag >> 3
    }
}

/// Iterates over the fields of a message. Stops at the end or at the first malformed field, which then remains in `.0`.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Field<'a>> {
        let mut rest = self.0;
        let tag = varint(&mut rest)?;
        let (value, length) = match tag & 7 {
            0 => (varint(&mut rest)?, 0),
            1 => (0, 8),
            2 => {
                let length = varint(&mut rest)?;
                (length, usize::try_from(length).ok()?)
            }
            5 => (0, 4),
            _ => return None,
        };
        let (bytes, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some(Field { tag, value, bytes })
    }
}

/// Consumes a varint from the front of `rest`. Returns `None` if it is truncated.
pub fn varint(rest: &mut &[u8]) -> Option<u64> {
    // Fast path: most varints are one byte long.
    if let [byte @ 0..=0x7f, after @ ..] = *rest {
        *rest = after;
        return Some(u64::from(*byte));
    }
    let mut value = 0;
    for (index, &byte) in rest.iter().take(10).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            *rest = &rest[index + 1..];
            return Some(value);
        }
    }
    None
}

/// Appends a varint.
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends a varint field.
pub fn put_number(out: &mut Vec<u8>, field: u8, value: u64) {
    put_varint(out, u64::from(field) << 3);
    put_varint(out, value);
}

/// Appends a bytes, string or message field.
pub fn put_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    put_varint(out, u64::from(field) << 3 | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_fields() {
        let mut out = Vec::new();
        put_number(&mut out, 1, 300);
        put_bytes(&mut out, 16, &[7, 8]);
        assert_eq!(out, [0x08, 0xac, 0x02, 0x82, 0x01, 2, 7, 8]);
    }

    #[test]
    fn reads_fields_up_to_the_first_malformed_one() {
        let message = [
            0x08, 0xac, 0x02, 0x12, 2, 7, 8, 0x1d, 1, 2, 3, 4, 0x21, 1, 2, 3, 4, 5, 6, 7, 8,
        ];
        let read = |bytes| {
            let mut fields = Fields(bytes);
            let found: Vec<_> = fields
                .by_ref()
                .map(|field| (field.number(), field.tag & 7 == 2, field.value))
                .collect();
            (found, fields.0.len())
        };
        let all = [(1, false, 300), (2, true, 2), (3, false, 0), (4, false, 0)];
        assert_eq!(read(&message), (all.to_vec(), 0));
        for (cut, (count, left)) in [(20, (3, 8)), (11, (2, 4)), (6, (1, 3)), (2, (0, 2))] {
            assert_eq!(read(&message[..cut]), (all[..count].to_vec(), left));
        }
        assert_eq!(read(&[0x0b, 1]), (vec![], 2), "a group");
    }
}
