//! Appends JSON to a buffer. Every member of an object starts with a comma.

pub fn put_name(out: &mut Vec<u8>, name: &str) {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
}

pub fn put_number<const RADIX: u64>(out: &mut Vec<u8>, mut value: u64) {
    let mut digits = [0; 20];
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b"0123456789abcdef"[(value % RADIX) as usize];
        value /= RADIX;
        if value == 0 {
            break;
        }
    }
    out.extend_from_slice(&digits[at..]);
}

/// Appends a string that needs no escaping. `before` ends with the opening quote.
pub fn put_plain(out: &mut Vec<u8>, before: &[u8], text: impl AsRef<[u8]>) {
    out.extend_from_slice(before);
    out.extend_from_slice(text.as_ref());
    out.push(b'"');
}

/// Appends a string member. A value that is not UTF-8 is written in hexadecimal, as `NAME-hex`.
pub fn put_text(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    // The common case. Without an early exit the loop is vectorized.
    let is_plain = value.iter().fold(true, |is_plain, byte| {
        is_plain & (b' '..0x7f).contains(byte) & (*byte != b'"') & (*byte != b'\\')
    });
    if is_plain {
        put_name(out, name);
        return put_plain(out, b"\"", value);
    }
    let Ok(text) = std::str::from_utf8(value) else {
        put_name(out, &format!("{name}-hex"));
        out.push(b'"');
        out.extend(value.iter().flat_map(|&byte| hex_digits(byte)));
        out.push(b'"');
        return;
    };
    put_name(out, name);
    put_string(out, text);
}

pub fn put_string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    let mut rest = text.as_bytes();
    while let Some(at) = rest
        .iter()
        .position(|&byte| byte < b' ' || byte == b'"' || byte == b'\\' || byte == 0x7f)
    {
        out.extend_from_slice(&rest[..at]);
        match rest[at] {
            byte @ (b'"' | b'\\') => out.extend_from_slice(&[b'\\', byte]),
            byte => {
                out.extend_from_slice(b"\\u00");
                out.extend(hex_digits(byte));
            }
        }
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

fn hex_digits(byte: u8) -> [u8; 2] {
    [byte >> 4, byte & 15].map(|half| b"0123456789abcdef"[usize::from(half)])
}
