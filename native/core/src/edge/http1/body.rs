//! Finds the end of an HTTP/1.1 message body: after a fixed length, after the last chunk, or when the connection
//! closes.
//!
//! Chunked encoding is parsed as strictly as in Go's server. Any malformed chunk fails the message.

/// Maximum length of a chunk size line or a trailer line, as in Go.
const LINE_BYTES_MAX: usize = 4 << 10;
/// Maximum total size of a message's trailers.
const TRAILER_BYTES_MAX: usize = 16 << 10;

/// A body framing error, with Go's error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

const BAD_END: Malformed = Malformed("malformed chunked encoding");
const BAD_BYTE: Malformed = Malformed("invalid byte in chunk length");
const BARE_LF: Malformed = Malformed("chunked line ends with bare LF");
const NO_SIZE: Malformed = Malformed("empty hex number for chunk length");
const TOO_LARGE: Malformed = Malformed("http chunk length too large");
const LINE_TOO_LONG: Malformed = Malformed("header line too long");
const TRAILER_TOO_LONG: Malformed = Malformed("http: trailer header too long");

/// The framing of a body, and how much of the body remains.
#[derive(Debug, PartialEq, Eq)]
pub enum Body {
    Length(u64),
    Chunked(ChunkParser),
    /// The body ends when the connection closes.
    UntilEnd,
}

impl Body {
    pub fn chunked() -> Body {
        Body::Chunked(ChunkParser::default())
    }

    pub fn is_done(&self) -> bool {
        match self {
            Body::Length(rest) => *rest == 0,
            Body::Chunked(chunks) => chunks.state == ChunkState::Done,
            Body::UntilEnd => false,
        }
    }

    /// Consumes body bytes from the front of `bytes` and returns their count. Passes the payload, without chunk
    /// framing, to `data`.
    pub fn consume(
        &mut self,
        bytes: &[u8],
        mut data: impl FnMut(&[u8]),
    ) -> Result<usize, Malformed> {
        match self {
            Body::Length(rest) => {
                let count = bytes
                    .len()
                    .min(usize::try_from(*rest).unwrap_or(usize::MAX));
                *rest -= count as u64;
                data(&bytes[..count]);
                Ok(count)
            }
            Body::Chunked(chunks) => chunks.consume(bytes, data),
            Body::UntilEnd => {
                data(bytes);
                Ok(bytes.len())
            }
        }
    }
}

/// The state of the chunked encoding parser.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ChunkState {
    /// In a chunk size line.
    #[default]
    Size,
    /// In a chunk's data, with this many bytes remaining.
    Data(u64),
    /// Expecting the CRLF after a chunk's data.
    DataEnd,
    /// In a trailer line, or in the empty line that ends the trailers.
    Trailer,
    Done,
}

/// An incremental parser for a chunked body.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChunkParser {
    state: ChunkState,
    /// The current line, without its terminator.
    line: Vec<u8>,
    trailer_bytes: usize,
}

impl ChunkParser {
    fn consume(&mut self, bytes: &[u8], mut data: impl FnMut(&[u8])) -> Result<usize, Malformed> {
        let mut at = 0;
        while at < bytes.len() && self.state != ChunkState::Done {
            if let ChunkState::Data(rest) = self.state {
                let count = (bytes.len() - at).min(usize::try_from(rest).unwrap_or(usize::MAX));
                data(&bytes[at..at + count]);
                at += count;
                self.state = match rest - count as u64 {
                    0 => ChunkState::DataEnd,
                    rest => ChunkState::Data(rest),
                };
                continue;
            }
            let byte = bytes[at];
            at += 1;
            if byte != b'\n' {
                self.line.push(byte);
                self.check_line()?;
                continue;
            }
            let has_cr = self.line.last() == Some(&b'\r');
            if has_cr {
                self.line.pop();
            }
            self.state = self.after_line(has_cr)?;
            self.line.clear();
        }
        Ok(at)
    }

    /// Validates the current line while it is still incomplete.
    fn check_line(&self) -> Result<(), Malformed> {
        match self.state {
            ChunkState::DataEnd if self.line != b"\r" => Err(BAD_END),
            _ if self.line.len() > LINE_BYTES_MAX => Err(LINE_TOO_LONG),
            _ => Ok(()),
        }
    }

    fn after_line(&mut self, has_cr: bool) -> Result<ChunkState, Malformed> {
        match self.state {
            ChunkState::Size if !has_cr => Err(BARE_LF),
            ChunkState::Size => match size(&self.line)? {
                0 => Ok(ChunkState::Trailer),
                size => Ok(ChunkState::Data(size)),
            },
            ChunkState::DataEnd if has_cr => Ok(ChunkState::Size),
            ChunkState::Trailer if self.line.is_empty() => Ok(ChunkState::Done),
            ChunkState::Trailer => {
                self.trailer_bytes += self.line.len() + 2;
                if self.trailer_bytes > TRAILER_BYTES_MAX {
                    return Err(TRAILER_TOO_LONG);
                }
                Ok(ChunkState::Trailer)
            }
            ChunkState::DataEnd | ChunkState::Data(_) | ChunkState::Done => Err(BAD_END),
        }
    }
}

/// Parses a chunk size line. Chunk extensions after a semicolon are ignored.
fn size(line: &[u8]) -> Result<u64, Malformed> {
    let end = line
        .iter()
        .position(|&byte| byte == b';')
        .unwrap_or(line.len());
    let digits = line[..end].trim_ascii_end();
    match digits.len() {
        0 => return Err(NO_SIZE),
        1..=16 => {}
        _ => return Err(TOO_LARGE),
    }
    digits.iter().try_fold(0, |size: u64, &digit| {
        let value = (digit as char).to_digit(16).ok_or(BAD_BYTE)?;
        Ok(size << 4 | u64::from(value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consume(body: &mut Body, bytes: &[u8]) -> Result<(usize, Vec<u8>), Malformed> {
        crate::testing::save_fuzz_input("http1", bytes);
        let mut data = Vec::new();
        let count = body.consume(bytes, |chunk| data.extend_from_slice(chunk))?;
        Ok((count, data))
    }

    #[test]
    fn decodes_a_chunked_body_split_at_any_offset() {
        let whole =
            b"5\r\nhello\r\n0a;x=y\r\n, world...\r\n1 \r\nA\r\n0\r\nTrailer: x\r\n\r\nGET /";
        let data = b"hello, world...A".to_vec();
        let count = whole.len() - 5;
        assert_eq!(
            consume(&mut Body::chunked(), whole),
            Ok((count, data.clone()))
        );
        for cut in 0..count {
            let mut body = Body::chunked();
            let (first, mut all) = consume(&mut body, &whole[..cut]).expect("well-formed");
            assert_eq!(first, cut);
            assert!(!body.is_done());
            let (rest, more) = consume(&mut body, &whole[cut..]).expect("well-formed");
            all.extend_from_slice(&more);
            assert_eq!((cut + rest, &all), (count, &data));
            assert!(body.is_done());
        }
    }

    #[test]
    fn rejects_malformed_chunks() {
        for (text, error) in [
            ("\r\n", NO_SIZE),
            (";x\r\n", NO_SIZE),
            ("g\r\n", BAD_BYTE),
            ("-1\r\n", BAD_BYTE),
            ("+1\r\n", BAD_BYTE),
            ("0x1\r\n", BAD_BYTE),
            (" 1\r\n", BAD_BYTE),
            ("1\n", BARE_LF),
            ("1\r\nab\r\n", BAD_END),
            ("1\r\na\n", BAD_END),
            ("00000000000000001\r\n", TOO_LARGE),
        ] {
            assert_eq!(
                consume(&mut Body::chunked(), text.as_bytes()),
                Err(error),
                "{text:?}"
            );
        }
        let endless = vec![b'1'; LINE_BYTES_MAX + 1];
        assert_eq!(consume(&mut Body::chunked(), &endless), Err(LINE_TOO_LONG));
        let mut trailers = b"0\r\n".to_vec();
        trailers.extend(b"A: b\r\n".repeat(TRAILER_BYTES_MAX / 6 + 1));
        assert_eq!(
            consume(&mut Body::chunked(), &trailers),
            Err(TRAILER_TOO_LONG)
        );
    }

    #[test]
    fn fixed_length_body_ends_after_its_length() {
        let mut body = Body::Length(3);
        assert_eq!(consume(&mut body, b"ab"), Ok((2, b"ab".to_vec())));
        assert!(!body.is_done());
        assert_eq!(consume(&mut body, b"cde"), Ok((1, b"c".to_vec())));
        assert!(body.is_done());
        assert_eq!(consume(&mut body, b"de"), Ok((0, Vec::new())));
        assert_eq!(consume(&mut Body::UntilEnd, b"de"), Ok((2, b"de".to_vec())));
    }
}
