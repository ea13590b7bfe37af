//! Tests the order and pace in which the responses of one connection are sent.

use super::{Harness, WATCH};
use crate::edge::batch::reply_kind;
use crate::edge::http2::pacing::{BUDGET_BYTES_MIN, Pacer};
use crate::edge::wire::frame::{Header, PAYLOAD_BYTES_MAX, Reason, flag, kind};
use std::collections::VecDeque;

const MIB: usize = 1 << 20;
/// The most that is in flight at the minimum budget.
const PACED_BYTES_MAX: usize = BUDGET_BYTES_MIN as usize + PAYLOAD_BYTES_MAX;

type Frames = Vec<(Header, Vec<u8>)>;

/// Returns a connection whose stream windows never fill, and whose own window has grown by `window`.
fn connection(window: u32) -> Harness {
    let mut harness = Harness::new(|_| {});
    harness
        .frame(kind::SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff])
        .frame(kind::WINDOW_UPDATE, 0, 0, &window.to_be_bytes());
    harness
}

/// Opens a watch on stream 1, and returns its call ID.
fn watch(harness: &mut Harness) -> u32 {
    harness.open(1, WATCH).deliver().expect("valid");
    harness.calls()[0]
}

/// Makes `count` unary calls, starting on stream 3, and responds to each with `bytes`.
fn ranges(harness: &mut Harness, count: u32, bytes: usize) -> Vec<u32> {
    (0..count).for_each(|index| harness.unary(3 + 2 * index, b""));
    let ids = harness.calls();
    for &id in &ids {
        harness.reply(id, reply_kind::MESSAGE_AND_END, 0, &vec![7; bytes], b"");
    }
    ids
}

fn data_bytes(frames: &Frames) -> usize {
    let data = frames.iter().filter(|(head, _)| head.kind == kind::DATA);
    data.map(|(head, _)| head.length).sum()
}

fn data_streams(frames: &Frames) -> Vec<u32> {
    let data = frames.iter().filter(|(head, _)| head.kind == kind::DATA);
    data.map(|(head, _)| head.stream).collect()
}

fn acknowledge(harness: &mut Harness, frames: &Frames) {
    for (_, payload) in frames.iter().filter(|(head, _)| head.kind == kind::PING) {
        harness.frame(kind::PING, flag::ACK, 0, payload);
    }
    harness.deliver().expect("valid");
}

/// Returns a connection with a watch and ten large responses, whose client has read their beginning and has stopped.
/// Also returns the watch's call ID and the unread frames.
fn paced() -> (Harness, u32, Frames) {
    let mut harness = connection(1 << 30);
    let watch = watch(&mut harness);
    ranges(&mut harness, 10, 2 * MIB);
    harness.connection.pump(&mut harness.context);
    let window = std::mem::take(&mut harness.connection.send_window);
    let first = harness.out();
    harness.connection.send_window = window;
    harness.context.now += 100;
    acknowledge(&mut harness, &first);
    let unread = harness.out();
    (harness, watch, unread)
}

#[test]
fn a_small_response_follows_at_most_one_budget_of_large_ones() {
    let (mut harness, watch, unread) = paced();
    assert!((1..=PACED_BYTES_MAX).contains(&data_bytes(&unread)));
    harness.reply(watch, reply_kind::MESSAGE, 0, b"event", b"");
    assert_eq!(data_streams(&harness.out()), [1]);
    acknowledge(&mut harness, &unread);
    assert!(data_bytes(&harness.out()) > 0);
    harness.check_invariants();
}

#[test]
fn the_events_of_a_watch_do_not_wait_for_acknowledgments() {
    let (mut harness, watch, _) = paced();
    harness.reply(watch, reply_kind::MESSAGE, 0, &vec![7; 20_000], b"");
    assert_eq!(data_bytes(&harness.out()), 20_005);
    harness.reply(watch, reply_kind::MESSAGE, 0, &vec![7; 2 * MIB], b"");
    let (events, ranges): (Frames, Frames) =
        (harness.out().into_iter()).partition(|(head, _)| head.stream == 1);
    assert_eq!(data_bytes(&events), 2 * MIB + 5);
    assert_eq!(data_bytes(&ranges), MIB / 2, "ranges keep their share");
    harness.check_invariants();
}

#[test]
fn a_call_is_deferred_behind_large_responses_only_while_the_client_does_not_read() {
    let (mut harness, _, unread) = paced();
    harness.unary(101, b"put");
    assert_eq!(harness.calls().len(), 1);
    harness.context.now += 5_000_000;
    harness.unary(103, b"put");
    assert_eq!(harness.calls().len(), 0);
    acknowledge(&mut harness, &unread);
    assert_eq!(harness.calls().len(), 1);
}

#[test]
fn an_unrelated_acknowledgment_releases_nothing() {
    let (mut harness, ..) = paced();
    harness.frame(kind::PING, flag::ACK, 0, b"p\xff\xff\xff\xff\xff\xff\xff");
    harness.deliver().expect("valid");
    assert_eq!(data_bytes(&harness.out()), 0);
}

#[test]
fn a_small_response_is_the_first_to_use_a_new_window() {
    let mut harness = connection(1);
    let watch = watch(&mut harness);
    ranges(&mut harness, 3, MIB);
    harness.out();
    harness.reply(watch, reply_kind::MESSAGE, 0, b"event", b"");
    assert_eq!(data_bytes(&harness.out()), 0);
    harness.frame(kind::WINDOW_UPDATE, 0, 0, &100u32.to_be_bytes());
    harness.deliver().expect("valid");
    assert_eq!(data_streams(&harness.out())[0], 1);
}

#[test]
fn small_responses_do_not_starve_a_large_one() {
    let mut harness = connection(1);
    let watch = watch(&mut harness);
    ranges(&mut harness, 1, MIB);
    harness.out();
    let mut streams = Vec::new();
    for _ in 0..10 {
        harness.reply(watch, reply_kind::MESSAGE, 0, &[0; 15_995], b"");
        harness.frame(kind::WINDOW_UPDATE, 0, 0, &16_000u32.to_be_bytes());
        harness.deliver().expect("valid");
        streams.extend(data_streams(&harness.out()));
    }
    assert!(streams.contains(&3), "{streams:?}");
}

#[test]
fn a_lone_response_is_not_paced() {
    let mut harness = connection(1 << 30);
    ranges(&mut harness, 1, 4 * MIB);
    let frames = harness.out();
    assert_eq!(data_bytes(&frames), 4 * MIB + 5);
    assert!(frames.iter().all(|(head, _)| head.kind != kind::PING));
}

#[test]
fn a_client_that_ignores_pings_receives_one_and_is_not_paced() {
    let mut harness = connection(1 << 30);
    ranges(&mut harness, 2, 4 * MIB);
    let frames = harness.out();
    assert_eq!(data_bytes(&frames), 2 * (4 * MIB + 5));
    let pings = frames.iter().filter(|(head, _)| head.kind == kind::PING);
    assert_eq!(pings.count(), 1);
}

#[test]
fn a_deadline_in_the_middle_of_a_message_resets_the_stream() {
    let mut harness = connection(1);
    let id = ranges(&mut harness, 1, MIB)[0];
    harness.out();
    harness.connection.expire(id, &mut harness.context);
    let frames = harness.out();
    let [(head, reason)] = &frames[..] else {
        panic!("{} frames", frames.len());
    };
    assert_eq!(head.kind, kind::RST_STREAM);
    assert_eq!(reason[..], (Reason::Cancel as u32).to_be_bytes());
    harness.check_invariants();
}

/// Streams large messages for some simulated `seconds`, to a client that reads `rate` bytes per microsecond at a distance
/// of `round_trip(now)` microseconds. Returns the percentage of the last second during which the client was reading,
/// and the longest time in microseconds for which a frame was queued in that second.
fn simulate(rate: u64, round_trip: impl Fn(u64) -> u64, seconds: u64) -> (u64, u64) {
    let (mut pacer, mut out) = (Pacer::default(), Vec::new());
    let mut acknowledgments: VecDeque<(u64, [u8; 8])> = VecDeque::new();
    let (mut idle_at, mut reading, mut queued_max) = (0, 0, 0);
    let frame_time = PAYLOAD_BYTES_MAX as u64 / rate;
    let last_second = (seconds - 1) * 1_000_000;
    for now in (0..seconds * 1_000_000).step_by(20) {
        loop {
            for ping in std::mem::take(&mut out).chunks(17) {
                let payload = ping[9..].try_into().expect("a PING frame");
                acknowledgments.push_back((idle_at.max(now) + round_trip(now), payload));
            }
            if let Some(&(_, payload)) = acknowledgments.front().filter(|(at, _)| *at <= now) {
                acknowledgments.pop_front();
                pacer.acknowledged(&payload, now, &mut out);
            } else if pacer.is_open() && idle_at < now + 200_000 {
                idle_at = idle_at.max(now) + frame_time;
                pacer.sent(PAYLOAD_BYTES_MAX, now, &mut out);
                if now >= last_second {
                    reading += frame_time;
                    queued_max = queued_max.max(idle_at - now);
                }
            } else {
                break;
            }
        }
    }
    (reading / 10_000, queued_max)
}

#[test]
fn pacing_keeps_a_link_full_and_its_queue_short() {
    // Loopback, a LAN at 1 Gbit/s, and long-distance links at 1 and 8 Gbit/s.
    for (rate, round_trip) in [(1024, 50), (128, 300), (128, 30_000), (1024, 50_000)] {
        let (percent, queued) = simulate(rate, |_| round_trip, 4);
        let queued_max = round_trip * 3 / 2 + 5000;
        assert!(percent >= 95, "{rate} {round_trip}: {percent}%");
        assert!(queued <= queued_max, "{rate} {round_trip}: {queued} µs");
    }
}

#[test]
fn pacing_adapts_to_a_longer_route() {
    let round_trip = |now| if now < 1_000_000 { 300 } else { 30_000 };
    let (percent, _) = simulate(128, round_trip, 13);
    assert!(percent >= 95, "{percent}%");
}
