//! Tests of well-behaved clients' calls, at the frame level.

use super::{Harness, PUT, SNAPSHOT, WATCH, fields, framed};
use crate::edge::batch::{call_kind, reply_kind};
use crate::edge::http2::connection::Connection;
use crate::edge::wire::frame::{self, Header, flag, kind};
use crate::edge::wire::hpack::Decoder;

#[test]
fn unary_call_produces_the_expected_frames() {
    let mut harness = Harness::new(|_| {});
    let mut decoder = Decoder::new();
    for stream in [1, 3, 5] {
        harness.unary(stream, b"hello");
        let records = harness.records();
        assert_eq!(records.len(), 1);
        let (record, id, message) = &records[0];
        assert_eq!(
            (*record, message.as_slice()),
            (call_kind::CALL, &b"hello"[..])
        );
        harness.reply(*id, reply_kind::MESSAGE_AND_END, 0, b"world", b"");
        let frames = harness.out();
        let ours = frames.iter().filter(|(header, _)| header.stream == stream);
        let kinds: Vec<(u8, u8)> = ours
            .clone()
            .map(|(header, _)| (header.kind, header.flags))
            .collect();
        assert_eq!(
            kinds,
            [(kind::HEADERS, 4), (kind::DATA, 0), (kind::HEADERS, 5)]
        );
        let payloads: Vec<&[u8]> = ours.map(|(_, payload)| payload.as_slice()).collect();
        let named = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect()
        };
        let first = fields(&mut decoder, payloads[0]);
        assert_eq!(
            first,
            named(&[(":status", "200"), ("content-type", "application/grpc")])
        );
        assert_eq!(payloads[1], framed(b"world"));
        let last = fields(&mut decoder, payloads[2]);
        assert_eq!(last, named(&[("grpc-status", "0"), ("grpc-message", "")]));
        harness.check_invariants();
    }
}

#[test]
fn accepts_input_split_at_any_offset() {
    let mut bytes = Vec::new();
    let mut whole = Harness::new(|_| {});
    whole.open(1, PUT).data(1, true, &framed(b"hello"));
    whole
        .open(3, WATCH)
        .data(3, false, &framed(b"a")[..3])
        .data(3, true, &framed(b"a")[3..]);
    bytes.append(&mut whole.sent);
    for cut in 0..bytes.len() {
        let mut harness = Harness::new(|_| {});
        harness.sent.clear();
        let consumed = harness
            .connection
            .receive(&bytes[..cut], &mut harness.context)
            .expect("valid")
            .bytes;
        let rest = harness
            .connection
            .receive(&bytes[consumed..], &mut harness.context)
            .expect("valid")
            .bytes;
        assert_eq!(consumed + rest, bytes.len());
        let kinds: Vec<u8> = harness.records().iter().map(|(kind, ..)| *kind).collect();
        assert_eq!(
            kinds,
            [
                call_kind::CALL,
                call_kind::CALL,
                call_kind::MESSAGE,
                call_kind::HALF_CLOSE
            ]
        );
        harness.check_invariants();
    }
}

#[test]
fn sends_replies_round_robin_within_the_windows() {
    let mut harness = Harness::new(|_| {});
    harness
        .open(1, SNAPSHOT)
        .data(1, true, &framed(b""))
        .open(3, SNAPSHOT)
        .data(3, true, &framed(b""));
    harness.deliver().expect("valid");
    let ids = harness.calls();
    for id in &ids {
        harness.reply(*id, reply_kind::MESSAGE, 1, &[9; 100_000], b"");
        harness.reply(*id, reply_kind::END, 0, b"", b"");
    }
    let size = |frames: &[(Header, Vec<u8>)], stream| -> usize {
        let data = frames
            .iter()
            .filter(|(header, _)| header.kind == kind::DATA && header.stream == stream);
        data.map(|(header, _)| header.length).sum()
    };
    let first = harness.out();
    assert_eq!(size(&first, 1) + size(&first, 3), 65_535);
    assert!(size(&first, 3) > 16_000, "the second stream gets its share");
    harness.frame(kind::WINDOW_UPDATE, 0, 0, &1_000_000u32.to_be_bytes());
    harness.frame(kind::WINDOW_UPDATE, 0, 1, &1_000_000u32.to_be_bytes());
    harness.deliver().expect("valid");
    let second = harness.out();
    assert_eq!(size(&first, 1) + size(&second, 1), 100_005);
    assert_eq!(
        size(&first, 3) + size(&second, 3),
        65_535,
        "its stream window is exhausted"
    );
    harness.check_invariants();
    harness.frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 1, 134, 165]);
    harness.deliver().expect("valid");
    let third = harness.out();
    assert_eq!(
        size(&first, 3) + size(&second, 3) + size(&third, 3),
        100_005
    );
    let writable = harness
        .records()
        .iter()
        .filter(|(kind, ..)| *kind == call_kind::WRITABLE)
        .count();
    assert_eq!(writable, 2);
    assert_eq!(harness.context.calls.live(), 0);
}

#[test]
fn defers_calls_over_the_in_flight_limit_until_replies_arrive() {
    let mut harness = Harness::new(|limits| limits.in_flight_max = 2);
    for stream in [1, 3, 5, 7, 9] {
        harness.unary(stream, &[stream as u8]);
    }
    let first = harness.calls();
    assert_eq!(first.len(), 2);
    harness.frame(kind::RST_STREAM, 0, 5, &8u32.to_be_bytes());
    harness.deliver().expect("valid");
    harness.check_invariants();
    harness.reply(first[0], reply_kind::MESSAGE_AND_END, 0, b"", b"");
    let records = harness.records();
    assert_eq!(records.len(), 1);
    assert_eq!(records[0].2, [7], "the canceled call is skipped");
    harness.reply(first[1], reply_kind::END, 5, b"", b"no");
    assert_eq!(harness.calls().len(), 1);
    harness.check_invariants();
}

#[test]
fn graceful_shutdown_lets_calls_finish() {
    let mut harness = Harness::new(|_| {});
    harness.unary(1, b"x");
    let id = harness.calls()[0];
    harness.connection.start_shutdown(&harness.context);
    harness.unary(3, b"crossed the first GOAWAY");
    let crossed = harness.calls()[0];
    harness.frame(kind::PING, flag::ACK, 0, &[1, 6, 1, 8, 0, 3, 3, 9]);
    harness.unary(5, b"too late");
    assert!(harness.calls().is_empty());
    let goaways: Vec<u32> = harness
        .out()
        .iter()
        .filter(|(header, _)| header.kind == kind::GOAWAY)
        .map(|(_, payload)| frame::read_u32(payload))
        .collect();
    assert_eq!(goaways, [0x7fff_ffff, 3]);
    assert!(!harness.connection.is_drained());
    harness.reply(id, reply_kind::MESSAGE_AND_END, 0, b"", b"");
    harness.reply(crossed, reply_kind::MESSAGE_AND_END, 0, b"", b"");
    assert!(harness.connection.is_drained());
}

/// Returns a harness whose client connected at `now`, has a 100,000-byte response pending and has read none of it.
fn slow_reader_since(now: u64) -> Harness {
    let mut harness = Harness::new(|limits| {
        limits.pending_bytes_total_max = 30_000;
        limits.stall_time = 1_000;
        limits.stall_bytes_min = 20_000;
    });
    harness.context.now = now;
    harness.connection = Connection::new(0, 1, &harness.context);
    harness.open(1, SNAPSHOT).data(1, true, &framed(b""));
    harness.deliver().expect("valid");
    let id = harness.calls()[0];
    harness.reply(id, reply_kind::MESSAGE, 0, &[9; 100_000], b"");
    harness
}

/// Like `slow_reader_since`, but the client has read as much as its windows allow.
fn slow_reader() -> Harness {
    let mut harness = slow_reader_since(0);
    harness.out();
    harness
}

#[test]
fn new_client_gets_the_full_stall_timeout() {
    let mut harness = slow_reader_since(60_000_000);
    assert!(!harness.connection.is_stalled(&harness.context));
    harness.context.now += 1_000;
    assert!(harness.connection.is_stalled(&harness.context));
}

#[test]
fn client_that_stops_reading_is_stalled_under_memory_pressure() {
    let mut harness = slow_reader();
    assert!(harness.context.pending_bytes > 30_000);
    assert!(
        !harness.connection.is_stalled(&harness.context),
        "the client has read one window"
    );
    harness.context.now = 999;
    assert!(!harness.connection.is_stalled(&harness.context));
    harness.context.now = 1_000;
    assert!(harness.connection.is_stalled(&harness.context));
    harness.connection.cancel_all_calls(&mut harness.context);
    assert_eq!(harness.context.pending_bytes, 0);
}

#[test]
fn client_is_not_stalled_if_it_reads_slowly_or_memory_is_plentiful() {
    let mut harness = slow_reader();
    harness.connection.is_stalled(&harness.context);
    for (stream, widened) in [(0, 25_000u32), (1, 25_000)] {
        harness.frame(kind::WINDOW_UPDATE, 0, stream, &widened.to_be_bytes());
    }
    harness.deliver().expect("valid");
    harness.out();
    harness.context.now = 1_500;
    assert!(
        !harness.connection.is_stalled(&harness.context),
        "the client has read 25,000 bytes"
    );
    harness.context.limits.pending_bytes_total_max = 1 << 20;
    harness.context.now = 9_000;
    assert!(!harness.connection.is_stalled(&harness.context));
}

/// Drains the output, opening the windows as needed, and returns the gRPC messages in its DATA frames.
fn messages(harness: &mut Harness) -> Vec<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let frames = harness.out();
        if frames.is_empty() {
            break;
        }
        for (header, payload) in frames {
            if header.kind == kind::DATA {
                body.extend(payload);
            }
        }
        for stream in [0_u32, 1] {
            harness.frame(kind::WINDOW_UPDATE, 0, stream, &60_000_u32.to_be_bytes());
        }
        harness.deliver().expect("valid");
    }
    let mut messages = Vec::new();
    let mut rest = body.as_slice();
    while !rest.is_empty() {
        let end = 5 + frame::read_u32(&rest[1..]) as usize;
        messages.push(rest[5..end].to_vec());
        rest = &rest[end..];
    }
    messages
}

#[test]
fn sends_a_multipart_message_only_when_complete_without_blocking_others() {
    let mut harness = Harness::new(|_| {});
    harness.open(1, SNAPSHOT).data(1, true, &framed(b""));
    harness.deliver().expect("valid");
    let id = harness.calls()[0];
    harness.reply(id, reply_kind::PART, 0, b"dropped", b"");
    harness.reply(id, reply_kind::PART, 1, b"", b"");
    harness.reply(id, reply_kind::PART, 0, &[1; 100_000], b"");
    harness.reply(id, reply_kind::MESSAGE, 0, b"other", b"");
    harness.reply(id, reply_kind::PART, 0, &[2; 3], b"");
    harness.check_invariants();
    harness.reply(id, reply_kind::LAST_PART, 1, &[3; 100_000], b"");
    harness.reply(id, reply_kind::MESSAGE, 0, b"next", b"");
    harness.check_invariants();
    let whole = [&[1; 100_000][..], &[2; 3], &[3; 100_000]].concat();
    assert_eq!(
        messages(&mut harness),
        [b"other".to_vec(), whole, b"next".to_vec()]
    );
    let records = harness.records();
    assert_eq!(
        records.len(),
        1,
        "one notification was requested: {records:?}"
    );
    assert_eq!(records[0].0, call_kind::WRITABLE);
    harness.check_invariants();
}

#[test]
fn stream_gets_exactly_one_final_cancel_record_whichever_side_ends_it() {
    let mut harness = Harness::new(|_| {});
    for (stream, replies_first) in [(1, true), (3, false)] {
        harness.open(stream, WATCH);
        harness.deliver().expect("valid");
        let id = harness.calls()[0];
        if replies_first {
            harness.reply(id, reply_kind::MESSAGE, 0, &[1; 100_000], b"");
            harness.reply(id, reply_kind::END, 0, b"", b"");
        }
        harness.data(stream, false, &framed(b"more"));
        harness.frame(kind::RST_STREAM, 0, stream, &8u32.to_be_bytes());
        harness.deliver().expect("valid");
        let emitted = harness.records();
        let message = (call_kind::MESSAGE, id, b"more".to_vec());
        assert_eq!(emitted, [message, (call_kind::CANCEL, id, vec![])]);
    }
    assert_eq!(harness.context.calls.live(), 0);
}

#[test]
fn discards_buffered_parts_when_the_call_ends() {
    let mut harness = Harness::new(|_| {});
    harness.open(1, SNAPSHOT).data(1, true, &framed(b""));
    harness.deliver().expect("valid");
    let id = harness.calls()[0];
    harness.reply(id, reply_kind::PART, 0, &[1; 100_000], b"");
    harness.reply(id, reply_kind::END, 5, b"", b"gone");
    assert!(messages(&mut harness).is_empty());
    assert_eq!(harness.context.calls.live(), 0);
    harness.check_invariants();
}
