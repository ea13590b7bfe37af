//! Decompresses gzip request messages, which etcd also accepts. Responses are always sent uncompressed. Every client
//! accepts that, and compressing a large response would stall all other connections.

use flate2::bufread::GzDecoder;
use std::io::Read;

/// Maximum number of concatenated gzip members in one message. An empty member is only 20 bytes long but takes
/// microseconds to decode, so the count must be limited. Real compressors produce a single member.
const MEMBERS_MAX: usize = 64;

/// The reason why a message cannot be decompressed, with grpc-go's status message.
#[derive(Debug, PartialEq, Eq)]
pub enum InflateError {
    /// Reported with the status ResourceExhausted.
    TooLarge(String),
    /// Reported with the status Internal.
    Corrupt(String),
}

/// Decompresses one message. Fails if the result would exceed `max` bytes.
pub fn gunzip(coded: &[u8], max: usize) -> Result<Vec<u8>, InflateError> {
    check_header(coded)?;
    let mut message = Vec::new();
    let mut rest = coded;
    for _ in 0..MEMBERS_MAX {
        let mut member = GzDecoder::new(rest);
        let remaining = (max - message.len()) as u64;
        if member
            .by_ref()
            .take(remaining + 1)
            .read_to_end(&mut message)
            .is_err()
        {
            let text = "grpc: failed to read decompressed data: unexpected EOF";
            return Err(InflateError::Corrupt(text.into()));
        }
        if message.len() > max {
            let text = format!("grpc: received message after decompression larger than max {max}");
            return Err(InflateError::TooLarge(text));
        }
        rest = member.into_inner();
        if rest.is_empty() {
            return Ok(message);
        }
    }
    let text = "grpc: failed to read decompressed data: too many gzip members";
    Err(InflateError::Corrupt(text.into()))
}

fn check_header(coded: &[u8]) -> Result<(), InflateError> {
    let reason = match coded {
        [] => "EOF",
        [0x1f, 0x8b, 8, ..] if coded.len() >= 10 => return Ok(()),
        _ if coded.len() < 10 => "unexpected EOF",
        _ => "gzip: invalid header",
    };
    Err(InflateError::Corrupt(format!(
        "grpc: failed to decompress the message: {reason}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Write;

    fn gzip(message: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(message).expect("memory");
        encoder.finish().expect("memory")
    }

    #[test]
    fn decompresses_a_message() {
        assert_eq!(gunzip(&gzip(b"hello"), 5), Ok(b"hello".to_vec()));
        assert_eq!(gunzip(&gzip(b""), 0), Ok(Vec::new()));
    }

    #[test]
    fn concatenates_gzip_members_up_to_the_limit() {
        let some = [gzip(b"a"), gzip(b""), gzip(b"bc")].concat();
        assert_eq!(gunzip(&some, 3), Ok(b"abc".to_vec()));
        assert!(matches!(gunzip(&some, 2), Err(InflateError::TooLarge(_))));
        let many = gzip(b"").repeat(100_000);
        let text = "grpc: failed to read decompressed data: too many gzip members";
        assert_eq!(
            gunzip(&many, 2 << 20),
            Err(InflateError::Corrupt(text.into()))
        );
        let rubbish = [gzip(b"a"), b"not gzip at all".to_vec()].concat();
        assert!(matches!(
            gunzip(&rubbish, 99),
            Err(InflateError::Corrupt(_))
        ));
    }

    #[test]
    fn rejects_a_decompression_bomb() {
        let bomb = gzip(&vec![0; 16 << 20]);
        let text = "grpc: received message after decompression larger than max 1000";
        assert_eq!(
            gunzip(&bomb, 1000),
            Err(InflateError::TooLarge(text.into()))
        );
    }

    #[test]
    fn rejects_corrupt_messages() {
        let text = |coded: &[u8]| match gunzip(coded, 100) {
            Err(InflateError::Corrupt(text)) => text,
            other => panic!("{other:?}"),
        };
        let header = "grpc: failed to decompress the message: ";
        assert_eq!(text(b""), format!("{header}EOF"));
        assert_eq!(text(b"abc"), format!("{header}unexpected EOF"));
        assert_eq!(text(b"0123456789"), format!("{header}gzip: invalid header"));
        let whole = gzip(b"hello");
        let body = "grpc: failed to read decompressed data";
        assert!(text(&whole[..whole.len() - 3]).starts_with(body));
    }
}
