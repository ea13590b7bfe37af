//! Client-visible details of gRPC over HTTP/2, matching grpc-go 1.82: status codes, message prefixes, timeouts and text
//! encodings.

use std::fmt::Write;

/// gRPC status codes that the edge itself returns.
pub mod code {
    pub const OK: u8 = 0;
    pub const CANCELED: u8 = 1;
    pub const UNKNOWN: u8 = 2;
    pub const INVALID_ARGUMENT: u8 = 3;
    pub const DEADLINE_EXCEEDED: u8 = 4;
    pub const RESOURCE_EXHAUSTED: u8 = 8;
    pub const UNIMPLEMENTED: u8 = 12;
    pub const INTERNAL: u8 = 13;
    pub const UNAVAILABLE: u8 = 14;
}

/// Size of the prefix before each message: a compression flag and the length.
pub const PREFIX_BYTES: usize = 5;

/// Returns the prefix for an uncompressed message.
pub fn prefix(length: usize) -> [u8; PREFIX_BYTES] {
    let [a, b, c, d] = (length as u32).to_be_bytes();
    [0, a, b, c, d]
}

/// The reason why a `grpc-timeout` value is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeoutError {
    Short,
    Long,
    Unit,
    Digits,
}

/// Parses a `grpc-timeout` value into nanoseconds.
pub fn parse_timeout(text: &[u8]) -> Result<u64, TimeoutError> {
    if text.len() < 2 {
        return Err(TimeoutError::Short);
    }
    if text.len() > 9 {
        return Err(TimeoutError::Long);
    }
    let (digits, unit) = text.split_at(text.len() - 1);
    let unit: u64 = match unit[0] {
        b'H' => 3_600_000_000_000,
        b'M' => 60_000_000_000,
        b'S' => 1_000_000_000,
        b'm' => 1_000_000,
        b'u' => 1_000,
        b'n' => 1,
        _ => return Err(TimeoutError::Unit),
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        return Err(TimeoutError::Digits);
    }
    let count = digits
        .iter()
        .fold(0u64, |sum, digit| sum * 10 + u64::from(digit - b'0'));
    Ok(count.saturating_mul(unit))
}

/// Returns the status message for a malformed `grpc-timeout`.
pub fn timeout_error_text(error: TimeoutError, text: &[u8]) -> String {
    let reason = match error {
        TimeoutError::Short => format!(
            "transport: timeout string is too short: {}",
            go_quoted(text)
        ),
        TimeoutError::Long => format!("transport: timeout string is too long: {}", go_quoted(text)),
        TimeoutError::Unit => format!(
            "transport: timeout unit is not recognized: {}",
            go_quoted(text)
        ),
        TimeoutError::Digits => {
            format!(
                "strconv.ParseUint: parsing {}: invalid syntax",
                go_quoted(&text[..text.len() - 1])
            )
        }
    };
    format!("malformed grpc-timeout: {reason}")
}

/// Returns the subtype that follows "application/grpc" and its separator, or `None` if the content type is not gRPC.
pub fn content_subtype(content_type: &[u8]) -> Option<&[u8]> {
    match content_type.strip_prefix(b"application/grpc")? {
        [] => Some(&[]),
        [b'+' | b';', subtype @ ..] => Some(subtype),
        _ => None,
    }
}

/// Appends a status message encoded for `grpc-message`. Printable ASCII other than `%` is kept, and every other byte
/// becomes %XX.
pub fn percent_encode(message: &[u8], into: &mut Vec<u8>) {
    let plain = |byte: &u8| (b' '..=b'~').contains(byte) && *byte != b'%';
    if message.iter().all(plain) {
        return into.extend_from_slice(message);
    }
    for byte in String::from_utf8_lossy(message).as_bytes() {
        if plain(byte) {
            into.push(*byte);
        } else {
            into.extend_from_slice(format!("%{byte:02X}").as_bytes());
        }
    }
}

/// Quotes the text as Go's `%q` does.
pub fn go_quoted(text: &[u8]) -> String {
    let mut quoted = String::from("\"");
    for chunk in text.utf8_chunks() {
        for character in chunk.valid().chars() {
            put_quoted(&mut quoted, character);
        }
        for byte in chunk.invalid() {
            let _ = write!(quoted, "\\x{byte:02x}");
        }
    }
    quoted.push('"');
    quoted
}

fn put_quoted(quoted: &mut String, character: char) {
    match character {
        '"' => quoted.push_str("\\\""),
        '\\' => quoted.push_str("\\\\"),
        '\x07' => quoted.push_str("\\a"),
        '\x08' => quoted.push_str("\\b"),
        '\x0c' => quoted.push_str("\\f"),
        '\n' => quoted.push_str("\\n"),
        '\r' => quoted.push_str("\\r"),
        '\t' => quoted.push_str("\\t"),
        '\x0b' => quoted.push_str("\\v"),
        control if control.is_ascii_control() => {
            let _ = write!(quoted, "\\x{:02x}", control as u32);
        }
        control if control.is_control() => {
            let _ = write!(quoted, "\\u{:04x}", control as u32);
        }
        printable => quoted.push(printable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_timeouts() {
        assert_eq!(parse_timeout(b"1S"), Ok(1_000_000_000));
        assert_eq!(parse_timeout(b"99999999n"), Ok(99_999_999));
        assert_eq!(parse_timeout(b"250m"), Ok(250_000_000));
        assert_eq!(parse_timeout(b"0u"), Ok(0));
        assert_eq!(parse_timeout(b"99999999H"), Ok(u64::MAX), "saturates");
        assert_eq!(parse_timeout(b"S"), Err(TimeoutError::Short));
        assert_eq!(parse_timeout(b"123456789S"), Err(TimeoutError::Long));
        assert_eq!(parse_timeout(b"10s"), Err(TimeoutError::Unit));
        assert_eq!(parse_timeout(b"-1S"), Err(TimeoutError::Digits));
        assert_eq!(
            timeout_error_text(TimeoutError::Digits, b"-1S"),
            "malformed grpc-timeout: strconv.ParseUint: parsing \"-1\": invalid syntax"
        );
    }

    #[test]
    fn percent_encodes_status_messages() {
        let encoded = |message: &[u8]| {
            let mut into = Vec::new();
            percent_encode(message, &mut into);
            String::from_utf8(into).expect("ASCII")
        };
        assert_eq!(
            encoded(b"etcdserver: key is not provided"),
            "etcdserver: key is not provided"
        );
        assert_eq!(encoded(b"100%\n"), "100%25%0A");
        assert_eq!(encoded("schlüssel".as_bytes()), "schl%C3%BCssel");
        assert_eq!(encoded(b"\xff"), "%EF%BF%BD");
        assert_eq!(encoded(b""), "");
    }

    #[test]
    fn extracts_the_content_subtype() {
        assert_eq!(content_subtype(b"application/grpc"), Some(&b""[..]));
        assert_eq!(
            content_subtype(b"application/grpc+proto"),
            Some(&b"proto"[..])
        );
        assert_eq!(content_subtype(b"application/grpc;v=1"), Some(&b"v=1"[..]));
        assert_eq!(content_subtype(b"application/grpcweb"), None);
        assert_eq!(content_subtype(b"application/json"), None);
    }

    #[test]
    fn quotes_strings_as_go_does() {
        assert_eq!(
            go_quoted(b"a\"b\\c\n\x01\xffd"),
            "\"a\\\"b\\\\c\\n\\x01\\xffd\""
        );
        assert_eq!(go_quoted("ü\u{7f}".as_bytes()), "\"ü\\x7f\"");
    }
}
