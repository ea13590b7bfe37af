//! Converts a response from the HTTP server to the client's HTTP version.
//!
//! A body of known length passes through unchanged. A streamed body arrives in chunks whose boundaries are arbitrary,
//! because they depend on the HTTP server's buffers. The chunks carry messages, each preceded by a four-byte length,
//! which `src/api/http/exchange.ts` writes. The client receives each message as one chunk, and the chunk's terminator
//! immediately follows the message's last byte. HTTP/1.0 has no chunked encoding, so there the messages are
//! concatenated until the connection closes.

use super::body::{Body, Malformed};
use super::head::{Request, has_token, head_end, lines, parse_content_length};

/// The conversion state of one response.
pub struct Response {
    /// Whether the request's method was HEAD.
    is_head: bool,
    /// Whether the client uses HTTP/1.0.
    is_http10: bool,
    /// Whether the connection closes after this response.
    closes: bool,
    part: Part,
}

/// The part of the response that is expected next.
enum Part {
    /// The head, with the bytes received so far.
    Head(Vec<u8>),
    Body(Body),
    Stream(Body, MessageSplitter),
    /// The connection was upgraded to a WebSocket, and bytes pass through unchanged.
    Raw,
}

impl Response {
    pub fn new(request: &Request) -> Response {
        Response {
            is_head: request.is_head,
            is_http10: request.is_http10,
            closes: request.closes,
            part: Part::Head(Vec::new()),
        }
    }

    /// Returns whether the connection closes after this response, as far as is known yet.
    pub fn closes(&self) -> bool {
        self.closes
    }

    /// Returns whether the response head is still incomplete, so that the client has received none of the response.
    pub fn is_awaiting_head(&self) -> bool {
        matches!(self.part, Part::Head(_))
    }

    pub fn is_done(&self) -> bool {
        match &self.part {
            Part::Body(body) | Part::Stream(body, _) => body.is_done(),
            Part::Head(_) | Part::Raw => false,
        }
    }

    pub fn is_raw(&self) -> bool {
        matches!(self.part, Part::Raw)
    }

    /// Consumes bytes from the HTTP server and appends the converted output to `out`. Returns the number of bytes
    /// consumed.
    pub fn consume(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<usize, Malformed> {
        let is_http10 = self.is_http10;
        match &mut self.part {
            Part::Head(_) => Ok(self.consume_head(bytes, out)),
            Part::Body(body) => body.consume(bytes, |data| out.extend_from_slice(data)),
            Part::Raw => {
                out.extend_from_slice(bytes);
                Ok(bytes.len())
            }
            Part::Stream(body, messages) => {
                let count = body.consume(bytes, |data| messages.forward(data, is_http10, out))?;
                if body.is_done() {
                    messages.end(is_http10, out)?;
                }
                Ok(count)
            }
        }
    }

    fn consume_head(&mut self, new: &[u8], out: &mut Vec<u8>) -> usize {
        let Part::Head(bytes) = &mut self.part else {
            return 0;
        };
        let before = bytes.len();
        bytes.extend_from_slice(new);
        let Ok(end) = head_end(bytes, before.saturating_sub(3)) else {
            return new.len();
        };
        let head = std::mem::take(bytes);
        self.part = after_head(&head[..end], self.is_head);
        self.put_head(&head[..end], out);
        end - before
    }

    /// Writes a head in the client's HTTP version. Its `Connection` header describes the client's connection, not the
    /// one to the HTTP server.
    fn put_head(&mut self, head: &[u8], out: &mut Vec<u8>) {
        if matches!(self.part, Part::Head(_) | Part::Raw) {
            return out.extend_from_slice(head);
        }
        let has_length = matches!(self.part, Part::Body(Body::Length(_)));
        self.closes |= closes(head) || self.is_http10 && !has_length;
        let (version, connection) = match (self.is_http10, self.closes) {
            (false, false) => ("HTTP/1.1", ""),
            (false, true) => ("HTTP/1.1", "Connection: close\r\n"),
            (true, false) => ("HTTP/1.0", "Connection: keep-alive\r\n"),
            (true, true) => ("HTTP/1.0", ""),
        };
        out.extend_from_slice(version.as_bytes());
        let rest = head.get(version.len()..).unwrap_or_default();
        for line in rest.split_inclusive(|&byte| byte == b'\n') {
            if line == b"\r\n" {
                out.extend_from_slice(connection.as_bytes());
            }
            let name = field(line).map_or(b"".as_slice(), |(name, _)| name);
            let is_ours = name.eq_ignore_ascii_case(CONNECTION)
                || self.is_http10 && name.eq_ignore_ascii_case(TRANSFER_ENCODING);
            if !is_ours {
                out.extend_from_slice(line);
            }
        }
    }
}

/// Returns whether a head contains `Connection: close`.
fn closes(head: &[u8]) -> bool {
    lines(head)
        .filter_map(field)
        .any(|(name, value)| name.eq_ignore_ascii_case(CONNECTION) && has_token(value, b"close"))
}

/// Determines what follows a response head, which must be well-formed.
fn after_head(head: &[u8], is_head: bool) -> Part {
    let mut lines = lines(head);
    let line = lines.next().unwrap_or_default();
    match line.get(9..12).unwrap_or_default() {
        b"101" => return Part::Raw,
        // Another head follows.
        [b'1', ..] => return Part::Head(Vec::new()),
        b"204" | b"304" => return Part::Body(Body::Length(0)),
        _ if is_head => return Part::Body(Body::Length(0)),
        _ => {}
    }
    for (name, value) in lines.filter_map(field) {
        if name.eq_ignore_ascii_case(TRANSFER_ENCODING) {
            return Part::Stream(Body::chunked(), MessageSplitter::default());
        }
        if name.eq_ignore_ascii_case(b"content-length")
            && let Ok(length) = parse_content_length(value)
        {
            return Part::Body(Body::Length(length));
        }
    }
    Part::Body(Body::UntilEnd)
}

const CONNECTION: &[u8] = b"connection";
const TRANSFER_ENCODING: &[u8] = b"transfer-encoding";

/// Splits a header line into its name and value.
pub fn field(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let colon = line.iter().position(|&byte| byte == b':')?;
    Some((&line[..colon], line[colon + 1..].trim_ascii()))
}

/// Splits a streamed body into its length-prefixed messages.
#[derive(Default)]
struct MessageSplitter {
    /// The bytes of the next length prefix received so far.
    length: Vec<u8>,
    /// Number of bytes remaining in the current message.
    rest: usize,
}

const LENGTH_BYTES: usize = 4;

impl MessageSplitter {
    fn forward(&mut self, mut data: &[u8], is_http10: bool, out: &mut Vec<u8>) {
        while !data.is_empty() {
            if self.rest == 0 {
                let count = data.len().min(LENGTH_BYTES - self.length.len());
                self.length.extend_from_slice(&data[..count]);
                data = &data[count..];
                self.begin(is_http10, out);
                continue;
            }
            let count = data.len().min(self.rest);
            out.extend_from_slice(&data[..count]);
            data = &data[count..];
            self.rest -= count;
            if self.rest == 0 && !is_http10 {
                out.extend_from_slice(b"\r\n");
            }
        }
    }

    /// Starts a message if its length prefix is complete.
    fn begin(&mut self, is_http10: bool, out: &mut Vec<u8>) {
        let Ok(length) = <[u8; LENGTH_BYTES]>::try_from(self.length.as_slice()) else {
            return;
        };
        self.length.clear();
        self.rest = u32::from_be_bytes(length) as usize;
        // An empty chunk would end the body.
        if self.rest > 0 && !is_http10 {
            out.extend_from_slice(format!("{:x}\r\n", self.rest).as_bytes());
        }
    }

    /// Ends the body. Fails if it ends in the middle of a message.
    fn end(&self, is_http10: bool, out: &mut Vec<u8>) -> Result<(), Malformed> {
        if self.rest > 0 || !self.length.is_empty() {
            return Err(Malformed("the stream ends within a message"));
        }
        if !is_http10 {
            out.extend_from_slice(b"0\r\n\r\n");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::http1::head::parse_request;

    const GET: &str = "GET / HTTP/1.1";
    const HTTP10_GET: &str = "GET / HTTP/1.0";

    /// Encodes these messages as the HTTP server streams them, in chunks of `chunk_bytes`.
    pub fn stream(messages: &[&[u8]], chunk_bytes: usize) -> Vec<u8> {
        let mut data = Vec::new();
        for message in messages {
            data.extend_from_slice(&(message.len() as u32).to_be_bytes());
            data.extend_from_slice(message);
        }
        let mut bytes = b"HTTP/1.1 200 OK\r\nA: b\r\nTransfer-Encoding: chunked\r\n\r\n".to_vec();
        for chunk in data.chunks(chunk_bytes) {
            bytes.extend_from_slice(format!("{:x}\r\n", chunk.len()).as_bytes());
            bytes.extend_from_slice(chunk);
            bytes.extend_from_slice(b"\r\n");
        }
        bytes.extend_from_slice(b"0\r\n\r\n");
        bytes
    }

    /// Creates the response state for a request with this request line and these headers.
    fn response_for(line: &str, fields: &str) -> Response {
        let text = format!("{line}\r\nHost: x\r\n{fields}\r\n");
        Response::new(&parse_request(text.as_bytes()).expect("well-formed"))
    }

    fn convert_all(response: &mut Response, bytes: &[u8]) -> Vec<u8> {
        let (mut at, mut out) = (0, Vec::new());
        while at < bytes.len() && !response.is_done() {
            at += response
                .consume(&bytes[at..], &mut out)
                .expect("well-formed");
        }
        assert_eq!(at, bytes.len());
        out
    }

    #[test]
    fn sends_each_message_as_one_chunk_regardless_of_input_chunking() {
        let long = vec![b'x'; 300];
        let messages: [&[u8]; 3] = [b"hello\n", &long, b"!"];
        let mut chunked = b"HTTP/1.1 200 OK\r\nA: b\r\nTransfer-Encoding: chunked\r\n\r\n".to_vec();
        for message in messages {
            chunked.extend_from_slice(format!("{:x}\r\n", message.len()).as_bytes());
            chunked.extend_from_slice(message);
            chunked.extend_from_slice(b"\r\n");
        }
        chunked.extend_from_slice(b"0\r\n\r\n");
        let plain = [
            b"HTTP/1.0 200 OK\r\nA: b\r\n\r\n",
            messages.concat().as_slice(),
        ]
        .concat();
        for chunk_bytes in [1, 2, 3, 5, 7, 64, 1000] {
            let bytes = stream(&messages, chunk_bytes);
            for (line, wanted) in [(GET, &chunked), (HTTP10_GET, &plain)] {
                assert_eq!(&convert_all(&mut response_for(line, ""), &bytes), wanted);
                let mut response = response_for(line, "");
                let mut out = Vec::new();
                for byte in &bytes {
                    assert!(!response.is_done());
                    assert_eq!(response.consume(&[*byte], &mut out), Ok(1));
                }
                assert!(response.is_done());
                assert_eq!(&out, wanted);
            }
        }
    }

    #[test]
    fn terminates_a_chunk_without_waiting_for_the_input_chunk_terminator() {
        let mut response = response_for(GET, "");
        let mut out = Vec::new();
        let head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
        response.consume(head, &mut out).expect("well-formed");
        out.clear();
        response
            .consume(b"6\r\n\0\0\0\x02{}", &mut out)
            .expect("well-formed");
        assert_eq!(out, b"2\r\n{}\r\n");
    }

    #[test]
    fn a_stream_that_ends_within_a_message_is_malformed() {
        for cut in [
            "0\r\n\r\n",
            "2\r\n\0\0\r\n0\r\n\r\n",
            "5\r\n\0\0\0\x02{\r\n0\r\n\r\n",
        ] {
            let mut response = response_for(GET, "");
            let mut out = Vec::new();
            let head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
            response.consume(head, &mut out).expect("well-formed");
            let taken = response.consume(cut.as_bytes(), &mut out);
            assert_eq!(taken.is_ok(), cut.starts_with('0'), "{cut:?}");
        }
    }

    #[test]
    fn derives_body_framing_from_the_response_head() {
        let after = |head: &str, is_head: bool| {
            let line = if is_head { "HEAD / HTTP/1.1" } else { GET };
            let mut response = response_for(line, "");
            let mut out = Vec::new();
            let count = response.consume(head.as_bytes(), &mut out).expect("a head");
            assert_eq!((count, out.as_slice()), (head.len(), head.as_bytes()));
            response.part
        };
        let ok = |fields: &str| format!("HTTP/1.1 200 OK\r\n{fields}\r\n\r\n");
        let length = |part| match part {
            Part::Body(Body::Length(length)) => Some(length),
            _ => None,
        };
        assert_eq!(length(after(&ok("content-length: 7"), false)), Some(7));
        assert_eq!(length(after(&ok("Content-Length: 7"), true)), Some(0));
        assert_eq!(
            length(after("HTTP/1.1 204 No Content\r\n\r\n", false)),
            Some(0)
        );
        assert!(matches!(
            after(&ok("A: b"), false),
            Part::Body(Body::UntilEnd)
        ));
        assert!(matches!(
            after("HTTP/1.1 101 Switching\r\n\r\n", false),
            Part::Raw
        ));
        assert!(matches!(
            after("HTTP/1.1 100 Continue\r\n\r\n", false),
            Part::Head(_)
        ));
    }

    #[test]
    fn rewrites_the_connection_header_for_the_client() {
        let known = "Content-Length: 0\r\n";
        let unknown = "Transfer-Encoding: chunked\r\n";
        let (close, keep) = ("Connection: close\r\n", "Connection: keep-alive\r\n");
        for (line, request_headers, response_headers, expected_header, closes) in [
            (GET, "", known, "", false),
            (GET, close, known, close, true),
            (GET, close, unknown, close, true),
            (
                GET,
                "",
                "connection: close\r\nContent-Length: 0\r\n",
                close,
                true,
            ),
            (HTTP10_GET, "", known, "", true),
            (HTTP10_GET, keep, known, keep, false),
            // With HTTP/1.0, only closing the connection can end a body of unknown length.
            (HTTP10_GET, keep, unknown, "", true),
        ] {
            let mut response = response_for(line, request_headers);
            let mut out = Vec::new();
            let head = format!("HTTP/1.1 200 OK\r\n{response_headers}\r\n");
            response
                .consume(head.as_bytes(), &mut out)
                .expect("well-formed");
            let out = String::from_utf8(out).expect("text");
            assert!(out.ends_with(&format!("{expected_header}\r\n")), "{out:?}");
            assert_eq!(
                out.to_lowercase().contains("connection:"),
                !expected_header.is_empty()
            );
            assert_eq!(
                response.closes(),
                closes,
                "{line} {request_headers} {response_headers}"
            );
        }
    }
}
