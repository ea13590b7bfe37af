//! Fuzz targets for HTTP/1.1, HTTP/2 and HPACK.

use super::http1::body::Body;
use super::http1::head::{Request, head_end, lines, parse_request};
use super::http1::response::Response;
use super::http2::connection::ServedProtocols;
use super::http2::tests::fuzz::{Random, close, harness_with_low_limits, serve};
use super::http2::tests::string;
use super::wire::frame::{HEADER_BYTES, Header};
use super::wire::header_field::Field;
use super::wire::hpack::{Decoder, Sink, TABLE_BYTES_MAX};

/// Parses the input as a request, as a chunked body and as a response. No result may depend on how it is split.
pub fn http1(input: &[u8]) {
    let (whole, piece) = (input.len().max(1), 1 + input.len() % 7);
    let end = head_end(input, 0).ok();
    let resumed = head_end(&input[..input.len() / 2], 0).or_else(|from| head_end(input, from));
    assert_eq!(resumed.ok(), end);
    if let Some(Ok(request)) = end.map(|end| parse_request(&input[..end])) {
        check_forwarded_head(&request);
    }
    for body in [input, &input[end.unwrap_or(0)..]] {
        assert_eq!(read_chunked(body, whole), read_chunked(body, piece));
    }
    let line = ["GET / HTTP/1.1", "GET / HTTP/1.0", "HEAD / HTTP/1.1"][input.len() % 3];
    let request = parse_request(format!("{line}\nHost: x\n\n").as_bytes()).expect("valid");
    assert_eq!(
        convert_response(&request, input, whole),
        convert_response(&request, input, piece)
    );
}

/// Asserts that the HTTP server would see one request, with the framing that the edge has seen.
fn check_forwarded_head(request: &Request) {
    let head = &request.head;
    assert_eq!(head_end(head, 0), Ok(head.len()));
    assert!(
        lines(head)
            .flatten()
            .all(|&byte| byte == b'\t' || !byte.is_ascii_control())
    );
    let again = parse_request(head).expect("a forwarded head is valid");
    assert_eq!((again.path(), &again.body), (request.path(), &request.body));
}

/// Returns the number of bytes consumed and the payload, or `None` if the body is malformed.
fn read_chunked(input: &[u8], piece_bytes: usize) -> Option<(usize, Vec<u8>)> {
    let (mut body, mut count, mut payload) = (Body::chunked(), 0, Vec::new());
    for piece in input.chunks(piece_bytes) {
        count += body
            .consume(piece, |data| payload.extend_from_slice(data))
            .ok()?;
    }
    Some((count, payload))
}

fn convert_response(request: &Request, mut input: &[u8], piece_bytes: usize) -> Option<Vec<u8>> {
    let (mut response, mut out) = (Response::new(request), Vec::new());
    while !input.is_empty() && !response.is_done() {
        let piece = &input[..piece_bytes.min(input.len())];
        input = &input[response.consume(piece, &mut out).ok()?..];
    }
    Some(out)
}

/// Delivers the input to a connection frame by frame, with replies in between, and checks the connection's invariants.
pub fn http2(mut input: &[u8]) {
    let (mut harness, mut known) = (harness_with_low_limits(), Vec::new());
    let mut random = Random(0x9e37_79b9_7f4a_7c15 ^ input.len() as u64);
    harness.sent.clear();
    if input.len().is_multiple_of(2) {
        harness.connection.protocols = ServedProtocols::Both;
    }
    while let Some(header) = input.get(..HEADER_BYTES).map(Header::read) {
        let (frame, rest) = input.split_at(input.len().min(HEADER_BYTES + header.length));
        harness.sent.extend_from_slice(frame);
        input = rest;
        if serve(&mut harness, &mut random, &mut known).is_err() {
            break;
        }
    }
    close(harness);
}

#[derive(Debug, Default, PartialEq)]
struct Fields(Vec<(Vec<u8>, Vec<u8>)>);

impl Sink for Fields {
    fn classify(&self, _: &[u8], _: &[u8]) -> Field {
        Field::Other
    }
    fn field(&mut self, _: Field, name: &[u8], value: &[u8]) {
        self.0.push((name.to_vec(), value.to_vec()));
    }
}

fn decode(decoder: &mut Decoder, block: &[u8]) -> Option<Fields> {
    let mut fields = Fields::default();
    decoder.decode(block, &mut fields).ok()?;
    Some(fields)
}

/// Decodes a header block twice, so that it also meets a used table. The table must stay within its size, and its entries
/// must survive being encoded as literals.
pub fn hpack(input: &[u8]) {
    let mut decoder = Decoder::new();
    if (0..2).any(|_| decode(&mut decoder, input).is_none()) {
        return;
    }
    let references = (62..127)
        .map(|index| vec![0x80 | index])
        .chain((0..128).map(|rest| vec![0xff, rest]));
    let table = Fields(
        references
            .map_while(|block| decode(&mut decoder, &block)?.0.pop())
            .collect(),
    );
    let (mut size, mut literals) = (0, Vec::new());
    for (name, value) in &table.0 {
        size += name.len() + value.len() + 32;
        literals.extend([vec![0], string(name), string(value)].concat());
    }
    assert!(size <= TABLE_BYTES_MAX, "the table has {size} bytes");
    assert_eq!(decode(&mut Decoder::new(), &literals), Some(table));
}
