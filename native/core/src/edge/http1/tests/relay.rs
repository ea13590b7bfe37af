//! Requests of plain HTTP over HTTP/2, and their answers, at the connection.

use super::*;
use crate::edge::frame::kind;
use crate::edge::hpack::Decoder;
use crate::edge::tests::{Rig, fields, framed, literal};

/// A connection of a client that speaks both.
fn rig() -> Rig {
    let mut rig = Rig::new(|_| {});
    rig.connection.spoken = Spoken::Both;
    rig
}

/// The head of a POST.
fn post(content_type: &str) -> Vec<u8> {
    let mut block = vec![0x83, 0x87];
    literal(&mut block, ":path", "/v3/kv/range");
    literal(&mut block, ":authority", "x:1");
    literal(&mut block, "content-type", content_type);
    literal(&mut block, "content-length", "5");
    block
}

#[test]
fn a_request_becomes_one_of_http_1_1_and_its_answer_goes_back() {
    let mut rig = rig();
    rig.frame(
        kind::HEADERS,
        flag::END_HEADERS,
        1,
        &post("application/json"),
    )
    .data(1, false, b"hello");
    rig.deliver().expect("valid");
    assert!(rig.calls().is_empty(), "JavaScript is told of gRPC alone");
    let id = rig.context.relayed[0];
    let text = String::from_utf8(rig.context.calls.at(id).metadata.clone()).expect("text");
    assert_eq!(
        text,
        "POST /v3/kv/range HTTP/1.1\r\nhost: x:1\r\ncontent-type: application/json\r\n\
         transfer-encoding: chunked\r\n\r\n"
    );
    let take = |rig: &mut Rig| rig.connection.take_body(id, &mut rig.context);
    assert_eq!(take(&mut rig), b"5\r\nhello\r\n");
    assert_eq!(take(&mut rig), b"");
    rig.data(1, true, b"").deliver().expect("valid");
    assert_eq!(take(&mut rig), b"0\r\n\r\n");
    assert_eq!(take(&mut rig), b"");
    rig.check();

    let head = b"HTTP/1.0 404 Not Found\r\nContent-Type: text/plain\r\n\r\n".to_vec();
    for piece in [Piece::Head(head), Piece::Body(b"none".to_vec())] {
        rig.connection.answer_plain(id, &piece, &mut rig.context);
    }
    rig.connection.end_plain(id, true, &mut rig.context);
    let frames = rig.out();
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
    rig.check();
    assert_eq!(rig.context.calls.live(), 0);
}

#[test]
fn grpc_is_told_by_its_content_type() {
    let mut rig = rig();
    rig.unary(1, b"x");
    assert_eq!(rig.calls().len(), 1);
    assert!(rig.context.relayed.is_empty());
    // What only looks like it is refused as by gRPC.
    rig.frame(
        kind::HEADERS,
        flag::END_HEADERS,
        3,
        &post("application/grpc-web"),
    )
    .data(3, true, &framed(b""));
    rig.deliver().expect("valid");
    assert!(rig.context.relayed.is_empty());
    rig.check();
}

#[test]
fn what_is_cut_short_ends_with_a_reset() {
    let mut rig = rig();
    rig.frame(
        kind::HEADERS,
        flag::END_HEADERS,
        1,
        &post("application/json"),
    );
    rig.deliver().expect("valid");
    let id = rig.context.relayed[0];
    let head = Piece::Head(b"HTTP/1.0 200 OK\r\n\r\n".to_vec());
    rig.connection.answer_plain(id, &head, &mut rig.context);
    rig.connection.end_plain(id, false, &mut rig.context);
    let frames = rig.out();
    let (last, reason) = frames.last().expect("a frame");
    assert_eq!(
        (last.kind, reason.as_slice()),
        (kind::RST_STREAM, [0, 0, 0, 2].as_slice())
    );
    rig.check();
}

#[test]
fn a_tunnel_gives_heads_whole_and_then_the_body() {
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
    let empty = tunnel.read(&mut two).expect_err("no end");
    assert_eq!(empty.kind(), io::ErrorKind::WouldBlock);
    let mut given = Vec::new();
    for part in [
        "HTTP/1.1 100 Continue\r\n",
        "\r\nHTTP/1.0 200 OK\r\n\r",
        "\nhi",
        "!",
    ] {
        tunnel.write_all(part.as_bytes()).expect("room");
        while let Some(piece) = tunnel.next_piece() {
            let (Piece::Head(bytes) | Piece::Body(bytes)) = piece;
            given.push(String::from_utf8(bytes).expect("text"));
        }
    }
    let heads = ["HTTP/1.1 100 Continue\r\n\r\n", "HTTP/1.0 200 OK\r\n\r\n"];
    assert_eq!(given, [heads[0], heads[1], "hi", "!"]);
}
