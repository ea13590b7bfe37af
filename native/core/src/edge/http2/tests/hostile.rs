//! Tests with misbehaving clients, which check that the edge's memory and work stay bounded.

use super::{Harness, PUT, WATCH, framed, head};
use crate::edge::batch::call_kind;
use crate::edge::wire::frame::{Fatal, Header, Reason, flag, kind};

#[test]
fn rapid_resets_leak_nothing_and_respect_the_in_flight_limit() {
    let mut harness = Harness::new(|limits| limits.in_flight_max = 100);
    let mut dispatched = 0;
    for stream in (0..20_000u32).map(|round| 2 * round + 1) {
        harness.open(stream, PUT);
        if stream % 4 == 1 {
            harness.data(stream, false, &framed(b"x"));
        }
        harness.frame(kind::RST_STREAM, 0, stream, &8u32.to_be_bytes());
        harness.deliver().expect("allowed");
        let kinds: Vec<u8> = harness.records().iter().map(|(kind, ..)| *kind).collect();
        if !kinds.is_empty() {
            assert_eq!(kinds, [call_kind::CALL, call_kind::CANCEL]);
            dispatched += 1;
        }
        harness.out();
        harness.check_invariants();
    }
    assert_eq!(dispatched, 100, "no call has been replied to");
    assert_eq!(harness.context.calls.live(), 0);
}

#[test]
fn disconnects_a_client_that_floods_frames() {
    let calm =
        |result: Result<(), Fatal>| result.expect_err("a flood").reason == Reason::EnhanceYourCalm;
    let mut harness = Harness::new(|_| {});
    harness.frame(kind::HEADERS, 0, 1, &head(PUT, &[]));
    for _ in 0..20 {
        harness.frame(kind::CONTINUATION, 0, 1, &[0x88; 10_000]);
    }
    assert!(calm(harness.deliver()));

    let mut harness = Harness::new(|_| {});
    harness
        .frame(kind::HEADERS, 0, 1, &head(PUT, &[]))
        .frame(kind::CONTINUATION, 0, 1, &[]);
    assert!(calm(harness.deliver()), "empty continuations");

    let mut harness = Harness::new(|_| {});
    for _ in 0..2000 {
        harness.frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 255, 255]);
    }
    assert!(calm(harness.deliver()), "settings");

    let mut harness = Harness::new(|_| {});
    for _ in 0..4 {
        harness.frame(kind::PING, 0, 0, &[0; 8]);
    }
    assert!(calm(harness.deliver()), "pings");
}

#[test]
fn a_header_list_beyond_the_limit_resets_its_stream_only() {
    let mut harness = Harness::new(|_| {});
    // One long table entry, repeated by index, makes a small block that decodes to a large header list.
    let mut block = vec![0x40, 1, b'x', 127, 0x81, 0x17];
    block.extend_from_slice(&[b'y'; 3072]);
    block.extend_from_slice(&[0xbe; 1000]);
    let mut whole = head(PUT, &[]);
    whole.extend_from_slice(&block);
    harness.frame(
        kind::HEADERS,
        flag::END_HEADERS | flag::END_STREAM,
        1,
        &whole,
    );
    harness.deliver().expect("the connection stays open");
    let resets: Vec<(Header, Vec<u8>)> = harness
        .out()
        .into_iter()
        .filter(|(header, _)| header.kind == kind::RST_STREAM)
        .collect();
    assert_eq!(
        resets[0].1,
        6u32.to_be_bytes(),
        "FRAME_SIZE_ERROR, as grpc-go"
    );
    harness.unary(3, b"x");
    assert_eq!(harness.calls().len(), 1);
}

#[test]
fn messages_that_never_end_are_bounded() {
    let mut harness = Harness::new(|limits| limits.assembly_bytes_max = 1 << 20);
    for round in 0..1000u32 {
        let stream = 2 * round + 1;
        harness
            .open(stream, PUT)
            .data(stream, false, &framed(&[7; 50_000])[..16_000]);
        harness.deliver().expect("allowed");
        harness.out();
        assert!(harness.connection.assembly_bytes <= (1 << 20) + 16_384);
    }
    harness.check_invariants();
}

#[test]
fn grants_window_to_large_messages_one_after_another() {
    let mut harness = Harness::new(|limits| {
        limits.stream_window = 20_000;
        limits.granted_bytes_max = 100_000;
    });
    let message = framed(&[7; 90_000]);
    for stream in [1, 3, 5] {
        harness
            .open(stream, PUT)
            .data(stream, false, &message[..16_000]);
    }
    harness.deliver().expect("allowed");
    for stream in [1, 3, 5] {
        let granted: Vec<Header> = harness
            .out()
            .into_iter()
            .filter(|(header, _)| header.kind == kind::WINDOW_UPDATE && header.stream != 0)
            .map(|(header, _)| header)
            .collect();
        assert_eq!(
            granted
                .iter()
                .map(|header| header.stream)
                .collect::<Vec<_>>(),
            [stream]
        );
        for chunk in message[16_000..].chunks(16_000) {
            harness.data(stream, false, chunk);
        }
        harness.deliver().expect("granted");
        harness.check_invariants();
    }
    assert_eq!(harness.calls().len(), 3);
    assert_eq!(harness.connection.granted_bytes, 0);
}

#[test]
fn a_client_that_ignores_its_windows_is_stopped() {
    let mut harness = Harness::new(|limits| limits.stream_window = 20_000);
    harness
        .open(1, PUT)
        .data(1, false, &framed(&[7; 90_000])[..16_000])
        .data(3, false, &[]);
    assert_eq!(
        harness.deliver().expect_err("stream 3 is idle").reason,
        Reason::Protocol
    );
    let mut harness = Harness::new(|limits| limits.stream_window = 20_000);
    harness
        .open(1, WATCH)
        .data(1, false, &framed(&[7; 90_000])[..16_000]);
    harness.open(3, WATCH);
    harness.deliver().expect("allowed");
    harness.out();
    let more = 90_005 - 16_000;
    harness
        .data(3, false, &framed(&[1; 30_000])[..16_000])
        .data(3, false, &[1; 16_000]);
    harness.deliver().expect("only the stream ends");
    assert!(harness.connection.streams.contains_key(&1) && more > 0);
    harness.check_invariants();
}
