//! Tests of non-gRPC requests over HTTP/2 and their responses, at the level of a `Connection`.

use super::*;
use crate::edge::http2::tests::{Harness, fields, framed, literal};
use crate::edge::wire::frame::kind;
use crate::edge::wire::hpack::Decoder;
use std::io::{self, Read, Write};

/// Returns a harness whose connection serves both gRPC and plain HTTP.
fn mixed_harness() -> Harness {
    let mut harness = Harness::new(|_| {});
    harness.connection.protocols = ServedProtocols::Both;
    harness
}

/// Returns the header block of a POST request.
fn post(content_type: &str) -> Vec<u8> {
    let mut block = vec![0x83, 0x87];
    literal(&mut block, ":path", "/v3/kv/range");
    literal(&mut block, ":authority", "x:1");
    literal(&mut block, "content-type", content_type);
    literal(&mut block, "content-length", "5");
    block
}

#[test]
fn converts_the_request_to_http_1_1_and_relays_the_response() {
    let mut harness = mixed_harness();
    harness
        .frame(
            kind::HEADERS,
            flag::END_HEADERS,
            1,
            &post("application/json"),
        )
        .data(1, false, b"hello");
    harness.deliver().expect("valid");
    assert!(
        harness.calls().is_empty(),
        "only gRPC calls are dispatched to JavaScript"
    );
    let id = harness.context.relayed[0];
    let text = String::from_utf8(harness.context.calls.at(id).metadata.clone()).expect("text");
    assert_eq!(
        text,
        "POST /v3/kv/range HTTP/1.1\r\nhost: x:1\r\ncontent-type: application/json\r\n\
         transfer-encoding: chunked\r\n\r\n"
    );
    let take_body = |harness: &mut Harness| harness.connection.take_body(id, &mut harness.context);
    assert_eq!(take_body(&mut harness), b"5\r\nhello\r\n");
    assert_eq!(take_body(&mut harness), b"");
    harness.data(1, true, b"").deliver().expect("valid");
    assert_eq!(take_body(&mut harness), b"0\r\n\r\n");
    assert_eq!(take_body(&mut harness), b"");
    harness.check_invariants();

    let head = b"HTTP/1.0 404 Not Found\r\nContent-Type: text/plain\r\n\r\n".to_vec();
    for part in [
        ResponsePart::Head(head),
        ResponsePart::Body(b"none".to_vec()),
    ] {
        harness
            .connection
            .send_http_part(id, &part, &mut harness.context);
    }
    harness
        .connection
        .end_http_response(id, true, &mut harness.context);
    let frames = harness.out();
    let [.., (head, block), (body, text), (end, _)] = frames.as_slice() else {
        panic!("{frames:?}");
    };
    let expected = [(":status", "404"), ("content-type", "text/plain")];
    let found = fields(&mut Decoder::new(), block);
    assert!(
        found
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .eq(expected)
    );
    assert_eq!(
        (head.kind, body.kind, end.kind),
        (kind::HEADERS, kind::DATA, kind::DATA)
    );
    assert_eq!((text.as_slice(), end.length), (b"none".as_slice(), 0));
    assert!(end.has(flag::END_STREAM) && !body.has(flag::END_STREAM));
    harness.check_invariants();
    assert_eq!(harness.context.calls.live(), 0);
}

#[test]
fn detects_grpc_by_content_type() {
    let mut harness = mixed_harness();
    harness.unary(1, b"x");
    assert_eq!(harness.calls().len(), 1);
    assert!(harness.context.relayed.is_empty());
    // A content type that only resembles gRPC's is rejected by the gRPC path instead of being relayed.
    harness
        .frame(
            kind::HEADERS,
            flag::END_HEADERS,
            3,
            &post("application/grpc-web"),
        )
        .data(3, true, &framed(b""));
    harness.deliver().expect("valid");
    assert!(harness.context.relayed.is_empty());
    harness.check_invariants();
}

#[test]
fn resets_the_stream_if_the_response_is_truncated() {
    let mut harness = mixed_harness();
    harness.frame(
        kind::HEADERS,
        flag::END_HEADERS,
        1,
        &post("application/json"),
    );
    harness.deliver().expect("valid");
    let id = harness.context.relayed[0];
    let head = ResponsePart::Head(b"HTTP/1.0 200 OK\r\n\r\n".to_vec());
    harness
        .connection
        .send_http_part(id, &head, &mut harness.context);
    harness
        .connection
        .end_http_response(id, false, &mut harness.context);
    let frames = harness.out();
    let (last, reason) = frames.last().expect("a frame");
    assert_eq!(
        (last.kind, reason.as_slice()),
        (kind::RST_STREAM, [0, 0, 0, 2].as_slice())
    );
    harness.check_invariants();
}

#[test]
fn tunnel_yields_complete_heads_and_then_the_body() {
    let mut tunnel = Tunnel {
        call: 1,
        incoming: b"abc".to_vec(),
        outgoing: Vec::new(),
        is_body: false,
        ended: false,
    };
    let mut two = [0; 2];
    assert_eq!(tunnel.read(&mut two).expect("bytes"), 2);
    assert_eq!(tunnel.read(&mut two).expect("bytes"), 1);
    let empty = tunnel
        .read(&mut two)
        .expect_err("a tunnel never reports end of stream");
    assert_eq!(empty.kind(), io::ErrorKind::WouldBlock);
    let mut output = Vec::new();
    for part in [
        "HTTP/1.1 100 Continue\r\n",
        "\r\nHTTP/1.0 200 OK\r\n\r",
        "\nhi",
        "!",
    ] {
        tunnel.write_all(part.as_bytes()).expect("capacity");
        while let Some(next) = ResponsePart::take(&mut tunnel) {
            let (ResponsePart::Head(bytes) | ResponsePart::Body(bytes)) = next;
            output.push(String::from_utf8(bytes).expect("text"));
        }
    }
    let heads = ["HTTP/1.1 100 Continue\r\n\r\n", "HTTP/1.0 200 OK\r\n\r\n"];
    assert_eq!(output, [heads[0], heads[1], "hi", "!"]);
}
