//! Tests of the limits on the memory that a client can make the edge hold, and on how long it can delay other clients.

use super::{Harness, PUT, SNAPSHOT, WATCH, framed, head, literal, string};
use crate::edge::batch::{reply_kind, tag};
use crate::edge::calls::limits::Limits;
use crate::edge::wire::frame::{self, Reason, flag, kind};

/// Returns a field that adds a 3,900-byte name to the HPACK table, followed by `times` literals that reuse the name by
/// index.
fn repeated_long_name(times: usize) -> Vec<u8> {
    [
        vec![0x40],
        string(&[b'a'; 3900]),
        string(b""),
        [0x7e, 0].repeat(times),
    ]
    .concat()
}

#[test]
fn rejects_or_throttles_header_blocks_that_expand_greatly() {
    let mut harness = Harness::new(|_| {});
    let block = [head(PUT, &[]), repeated_long_name(30_000)].concat();
    let mut kind = kind::HEADERS;
    for chunk in block.chunks(16_000) {
        harness.frame(kind, 0, 1, chunk);
        kind = kind::CONTINUATION;
    }
    harness.frame(kind, flag::END_HEADERS, 1, &[0x7e, 0]);
    let fatal = harness.deliver().expect_err("a bomb");
    assert_eq!(fatal.reason, Reason::EnhanceYourCalm);

    let mut harness = Harness::new(|_| {});
    let block = [head(PUT, &[]), repeated_long_name(60)].concat();
    for stream in 0..10 {
        let flags = flag::END_HEADERS | flag::END_STREAM;
        harness.frame(kind::HEADERS, flags, 2 * stream + 1, &block);
    }
    let iterations = harness
        .deliver_with_yields(|_| {})
        .expect("each one is allowed");
    assert!(
        iterations >= 4,
        "all at once would be 2 MB of names: {iterations}"
    );
}

#[test]
fn yields_when_small_requests_cause_large_error_responses() {
    let mut harness = Harness::new(|_| {});
    let flags = flag::END_HEADERS | flag::END_STREAM;
    let first = [
        vec![0x83, 0x86, 0x44],
        string(&[0xff; 3900]),
        vec![0x5f],
        string(b"application/grpc"),
    ]
    .concat();
    harness.frame(kind::HEADERS, flags, 1, &first);
    for stream in 1..2000 {
        // A fully indexed request: 13 bytes that cause a 12,000-byte response.
        let again = [0x83, 0x86, 0xbf, 0xbe];
        harness.frame(kind::HEADERS, flags, 2 * stream + 1, &again);
    }
    let iterations = harness.deliver_with_yields(|current| {
        let waiting = current.connection.out.remaining();
        assert!(waiting <= (256 << 10) + 16_384, "{waiting} bytes to write");
    });
    assert!(iterations.expect("allowed") > 80);
}

#[test]
fn yields_when_small_requests_cause_large_call_records() {
    let mut harness = Harness::new(|_| {});
    let mut block = vec![0x83, 0x86];
    literal(&mut block, ":path", WATCH);
    literal(&mut block, "content-type", "application/grpc");
    let first = [
        block.clone(),
        vec![0x40],
        string(b"token"),
        string(&[b'x'; 3900]),
    ]
    .concat();
    harness.frame(kind::HEADERS, flag::END_HEADERS, 1, &first);
    block.push(0xbe);
    for stream in 1..1000 {
        harness.frame(kind::HEADERS, flag::END_HEADERS, 2 * stream + 1, &block);
    }
    let iterations = harness.deliver_with_yields(|current| {
        let records = current.context.records.len();
        assert!(records <= (256 << 10) + 8192, "{records} bytes of records");
    });
    assert!(iterations.expect("allowed") > 10);
    harness.check_invariants();
}

#[test]
fn yields_between_gzip_bombs() {
    use std::io::Write;
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&[0; 300_000]).expect("memory");
    let mut bomb = framed(&encoder.finish().expect("memory"));
    bomb[0] = 1;
    let mut harness = Harness::new(|limits| limits.receive_bytes_max = 200_000);
    for stream in 0..30 {
        let block = head(PUT, &[("grpc-encoding", "gzip")]);
        harness
            .frame(kind::HEADERS, flag::END_HEADERS, 2 * stream + 1, &block)
            .data(2 * stream + 1, true, &bomb);
    }
    let iterations = harness.deliver_with_yields(|_| {}).expect("allowed");
    assert_eq!(
        iterations, 11,
        "three messages of 200,000 bytes per iteration"
    );
}

/// Sends 10,000-byte messages for as long as the connection window allows. Returns the number sent.
fn send_while_allowed(harness: &mut Harness, next_stream: &mut u32, window: &mut i64) -> usize {
    let message = framed(&[7; 10_000]);
    for sent in 0.. {
        for (header, payload) in harness.out() {
            if header.kind == kind::WINDOW_UPDATE && header.stream == 0 {
                *window += i64::from(frame::read_u32(&payload));
            }
        }
        if *window < message.len() as i64 {
            return sent;
        }
        *window -= message.len() as i64;
        harness
            .open(*next_stream, PUT)
            .data(*next_stream, true, &message);
        *next_stream += 2;
        harness.deliver().expect("the client respects its windows");
        assert!(sent < 1_000_000, "the window never closed");
    }
    unreachable!()
}

#[test]
fn deferred_messages_close_the_window_and_none_is_lost() {
    let mut harness = Harness::new(|limits| {
        limits.in_flight_max = 4;
        limits.connection_window = 1 << 20;
        limits.deferred_bytes_max = 2 << 20;
    });
    let (mut next_stream, mut window) = (1, 65_535);
    let sent = send_while_allowed(&mut harness, &mut next_stream, &mut window);
    assert!(
        (200..400).contains(&sent),
        "{sent} messages of 10,000 bytes"
    );
    harness.check_invariants();
    assert!(harness.connection.deferred_bytes <= 3 << 20);
    let (mut replied, mut more) = (0, 0);
    while replied < sent + more {
        let calls = harness.calls();
        assert!(!calls.is_empty(), "{replied} of {sent} and {more}");
        for id in calls {
            harness.reply(id, reply_kind::MESSAGE_AND_END, 0, b"", b"");
            replied += 1;
        }
        if more < 500 {
            more += send_while_allowed(&mut harness, &mut next_stream, &mut window);
        }
        harness.check_invariants();
    }
    assert!(more >= 500, "the window has opened again");
    assert_eq!(harness.connection.deferred_bytes, 0);
}

#[test]
fn bounds_server_stream_requests_that_are_never_half_closed() {
    let mut harness = Harness::new(|limits| limits.assembly_bytes_max = 1 << 20);
    for round in 0..1000 {
        let stream = 2 * round + 1;
        harness
            .open(stream, SNAPSHOT)
            .data(stream, false, &framed(&[7; 10_000]));
        harness.deliver().expect("allowed");
        harness.out();
        assert!(harness.connection.awaiting_half_close_bytes <= 1 << 20);
    }
    harness.check_invariants();
    assert!(harness.connection.streams.len() < 110);
}

#[test]
fn limits_the_calls_of_a_connection_by_their_memory_overhead() {
    let mut harness = Harness::new(|limits| limits.overhead_bytes_max = 1 << 20);
    let token = "x".repeat(100);
    let block = head(WATCH, &[("token", &token)]);
    let mut next_stream = 1;
    let mut open = |harness: &mut Harness, count: u32| -> (usize, usize) {
        for _ in 0..count {
            harness.frame(kind::HEADERS, flag::END_HEADERS, next_stream, &block);
            next_stream += 2;
        }
        harness.deliver().expect("allowed");
        let rejected = harness
            .out()
            .iter()
            .filter(|(header, payload)| {
                header.kind == kind::RST_STREAM && payload == &7u32.to_be_bytes()
            })
            .count();
        (harness.calls().len(), rejected)
    };
    let (opened, rejected) = open(&mut harness, 3000);
    assert_eq!(opened + rejected, 3000);
    assert!((1500..2000).contains(&opened), "{opened} streams");
    harness.check_invariants();
    harness.frame(kind::RST_STREAM, 0, 1, &8u32.to_be_bytes());
    assert_eq!(
        open(&mut harness, 2),
        (1, 1),
        "resetting one stream frees capacity for one more"
    );
    harness.check_invariants();
}

/// A reused number would let a call run as the user whose token had that number before.
#[test]
fn does_not_reuse_token_numbers_when_they_run_out() {
    let mut harness = Harness::new(|_| {});
    harness.context.last_token_number = std::sync::Arc::new((u32::MAX - 1).into());
    let mut number_of = |stream, token| {
        let block = head(WATCH, &[("token", token)]);
        harness.frame(kind::HEADERS, flag::END_HEADERS, stream, &block);
        harness.deliver().expect("allowed");
        // The token number is the first metadata item, right after the record header.
        let record = std::mem::take(&mut harness.context.records);
        assert_eq!(record[32], tag::TOKEN_NUMBER);
        record[36..40].to_vec()
    };
    assert_eq!(number_of(1, "a"), [0xff; 4]);
    assert_eq!(number_of(3, "b"), [0; 4]);
    assert_eq!(number_of(5, "c"), [0; 4]);
}

/// Removing each reset stream from the list would take quadratic time.
#[test]
fn removes_reset_streams_from_the_grant_queue_lazily() {
    let mut harness = Harness::new(|limits| {
        limits.stream_window = 100;
        limits.granted_bytes_max = 100_000;
        limits.overhead_bytes_max = usize::MAX;
    });
    let streams = (0..10_000u32).map(|index| 2 * index + 1);
    let part = &framed(&[7; 90_000])[..6];
    for stream in streams.clone() {
        harness.open(stream, PUT).data(stream, false, part);
    }
    harness.deliver_with_yields(|_| {}).expect("allowed");
    let waiting = harness.connection.awaiting_grant.len();
    assert!(waiting >= 9_998, "{waiting} streams are waiting");
    let reset = |harness: &mut Harness, stream| {
        harness.frame(kind::RST_STREAM, 0, stream, &8u32.to_be_bytes());
    };
    for stream in streams.skip(2).rev() {
        reset(&mut harness, stream);
    }
    harness.deliver_with_yields(|_| {}).expect("allowed");
    assert_eq!(harness.connection.awaiting_grant.len(), waiting);
    reset(&mut harness, 1);
    reset(&mut harness, 3);
    harness.deliver_with_yields(|_| {}).expect("allowed");
    assert!(harness.connection.awaiting_grant.is_empty());
    assert_eq!(harness.context.calls.live(), 0);
    harness.check_invariants();
}

#[test]
fn windows_that_are_opened_one_byte_at_a_time_cost_little() {
    let mut harness = Harness::new(|_| {});
    harness.frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    let count = 1000u32;
    let streams = (0..count).map(|index| 2 * index + 1);
    for stream in streams.clone() {
        harness.open(stream, WATCH);
    }
    harness.deliver().expect("allowed");
    for id in harness.calls() {
        harness.reply(id, reply_kind::MESSAGE, 0, &[1; 500], b"");
    }
    harness.out();
    for _ in 0..5 {
        for stream in streams.clone() {
            harness.frame(kind::WINDOW_UPDATE, 0, stream, &1u32.to_be_bytes());
        }
        harness.deliver_with_yields(|_| {}).expect("allowed");
        assert_eq!(
            harness.connection.window_blocked.len(),
            count as usize,
            "each is listed once"
        );
    }
    harness.frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 255, 255]);
    harness.deliver().expect("allowed");
    harness.frame(kind::WINDOW_UPDATE, 0, 0, &1_000_000u32.to_be_bytes());
    harness.deliver().expect("allowed");
    harness.out();
    assert_eq!(harness.connection.pending_bytes, 0, "all streams resume");
    assert!(harness.connection.window_blocked.is_empty());
    harness.check_invariants();
}

#[test]
fn yields_after_each_settings_frame_that_unblocks_many_streams() {
    let mut harness = Harness::new(|_| {});
    harness.frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    for stream in 0..9000u32 {
        harness.open(2 * stream + 1, WATCH);
    }
    harness.deliver().expect("allowed");
    for id in harness.calls() {
        harness.reply(id, reply_kind::MESSAGE, 0, &[1; 500], b"");
    }
    harness.out();
    harness.frame(kind::WINDOW_UPDATE, 0, 0, &100_000_000u32.to_be_bytes());
    for window in 1..=20 {
        harness.frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, window]);
    }
    let iterations = harness.deliver_with_yields(|_| {}).expect("allowed");
    assert!(iterations >= 20, "{iterations} iterations");
    harness.check_invariants();
}

#[test]
fn idle_connection_shrinks_its_output_buffer() {
    let mut harness = Harness::new(|_| {});
    for stream in 0..10 {
        harness.unary(2 * stream + 1, b"x");
    }
    for id in harness.calls() {
        harness.reply(id, reply_kind::MESSAGE_AND_END, 0, &[1; 5000], b"");
    }
    harness.connection.on_second_tick(&mut harness.context);
    assert!(
        harness.connection.out.remaining() > 50_000,
        "it is not idle yet"
    );
    harness.out();
    assert!(harness.connection.out.bytes.capacity() > 50_000);
    harness.connection.on_second_tick(&mut harness.context);
    let kept = harness.connection.out.bytes.capacity();
    assert!(kept <= 4096, "{kept} bytes");
}

#[test]
fn client_can_make_calls_before_reading_a_stream_or_a_large_response() {
    let mut harness = Harness::new(|_| {});
    harness.open(1, WATCH);
    harness.deliver().expect("valid");
    let watch = harness.calls()[0];
    harness.reply(watch, reply_kind::MESSAGE, 0, &vec![1; 9 << 20], b"");
    for stream in [3, 5, 7, 9] {
        harness.unary(stream, b"list");
        let calls = harness.calls();
        assert_eq!(calls.len(), 1, "call {stream}");
        harness.reply(
            calls[0],
            reply_kind::MESSAGE_AND_END,
            0,
            &vec![1; 9 << 20],
            b"",
        );
        harness.check_invariants();
    }
    harness.unary(11, b"one more");
    assert!(
        harness.calls().is_empty(),
        "four large responses are unread"
    );
    harness.frame(kind::RST_STREAM, 0, 3, &8u32.to_be_bytes());
    harness.deliver().expect("valid");
    assert_eq!(harness.calls().len(), 1);
    harness.check_invariants();
}

#[test]
fn accepts_a_message_of_the_maximum_size() {
    let length = 65 << 20;
    let mut harness = Harness::new(|limits| *limits = Limits::new(length));
    harness.open(1, PUT);
    for part in framed(&vec![7; length]).chunks(16_384) {
        harness.data(1, false, part);
    }
    harness.deliver().expect("valid");
    assert_eq!(harness.calls().len(), 1);
}

#[test]
fn accepts_a_thousand_interleaved_large_messages() {
    let mut harness = Harness::new(|_| {});
    let streams = (0..1000).map(|index| 2 * index + 1);
    for stream in streams.clone() {
        harness.open(stream, PUT);
    }
    let message = framed(&[7; 90_000]);
    let mut parts = message.chunks(16_000).peekable();
    while let Some(part) = parts.next() {
        for stream in streams.clone() {
            harness.data(stream, parts.peek().is_none(), part);
        }
        harness.deliver().expect("valid");
    }
    assert_eq!(harness.calls().len(), 1000);
    harness.check_invariants();
}

#[test]
fn reset_calls_count_as_in_flight_until_a_reply_or_a_timeout() {
    let mut harness = Harness::new(|limits| limits.in_flight_max = 2);
    harness.unary(1, b"a");
    harness.unary(3, b"b");
    let first = harness.calls();
    assert_eq!(first.len(), 2);
    for stream in [1, 3] {
        harness.frame(kind::RST_STREAM, 0, stream, &8u32.to_be_bytes());
    }
    for stream in [5, 7, 9, 11] {
        harness.unary(stream, b"c");
    }
    assert!(
        harness.calls().is_empty(),
        "two reset calls still count as in flight"
    );
    harness.check_invariants();
    harness.reply(first[0], reply_kind::MESSAGE_AND_END, 0, b"late", b"");
    assert_eq!(harness.calls().len(), 1);
    harness.reply(first[0], reply_kind::END, 0, b"", b"");
    assert!(
        harness.calls().is_empty(),
        "a second reply frees no further slot"
    );
    harness.context.now = 999_999;
    harness.connection.on_second_tick(&mut harness.context);
    assert!(harness.calls().is_empty());
    harness.context.now = 1_000_000;
    harness.connection.on_second_tick(&mut harness.context);
    assert_eq!(
        harness.calls().len(),
        1,
        "the other orphan expires without a reply"
    );
    harness.check_invariants();
    harness.connection.cancel_all_calls(&mut harness.context);
    assert!(harness.context.orphans.is_empty());
}

#[test]
fn withholds_a_streams_window_until_its_responses_are_read() {
    let mut harness = Harness::new(|limits| limits.stream_window = 64 << 10);
    harness.open(1, WATCH).deliver().expect("valid");
    let id = harness.calls()[0];
    harness.reply(id, reply_kind::MESSAGE, 0, &vec![0; 2 << 20], b"");
    let gets_window = |harness: &mut Harness| {
        harness.deliver().expect("valid");
        harness
            .out()
            .iter()
            .any(|(header, _)| header.kind == kind::WINDOW_UPDATE && header.stream == 1)
    };
    for _ in 0..4 {
        harness.data(1, false, &framed(&[0; 10_000]));
    }
    assert!(!gets_window(&mut harness));
    for stream in [0, 1] {
        harness.frame(kind::WINDOW_UPDATE, 0, stream, &(4u32 << 20).to_be_bytes());
    }
    assert!(gets_window(&mut harness));
}

#[test]
fn large_requests_wait_for_earlier_ones_while_other_calls_proceed() {
    let mut harness = Harness::new(|limits| {
        limits.stream_window = 20_000;
        limits.large_request_bytes_max = 50_000;
    });
    let message = framed(&[7; 90_000]);
    let granted = |harness: &mut Harness| {
        while harness.context.large_requests.next_turn().is_some() {
            harness.connection.grant_next(&mut harness.context);
        }
        let frames = harness.out().into_iter();
        let updates =
            frames.filter(|(header, _)| header.kind == kind::WINDOW_UPDATE && header.stream != 0);
        Vec::from_iter(updates.map(|(header, _)| header.stream))
    };
    for stream in [1, 3, 5] {
        harness
            .open(stream, PUT)
            .data(stream, false, &message[..16_000]);
    }
    harness.deliver().expect("valid");
    assert_eq!(granted(&mut harness), [1]);
    for chunk in message[16_000..].chunks(16_000) {
        harness.data(1, false, chunk);
    }
    harness.unary(7, b"small");
    let calls = harness.calls();
    assert_eq!(calls.len(), 2);
    harness.connection.on_second_tick(&mut harness.context);
    assert_eq!(granted(&mut harness), [0; 0]);
    harness.reply(calls[0], reply_kind::MESSAGE_AND_END, 0, b"", b"");
    assert_eq!(granted(&mut harness), [3]);
    // The client sends nothing more on stream 3, which must not block stream 5.
    harness.connection.on_second_tick(&mut harness.context);
    assert_eq!(granted(&mut harness), [5]);
    harness.check_invariants();
}
