//! Fuzz test with clients that send random, mostly valid frames. Fixed seeds make it repeatable.

use super::{Harness, PUT, SNAPSHOT, WATCH, framed, head};
use crate::edge::batch::reply_kind;
use crate::edge::wire::frame::{Fatal, flag, kind};
use crate::xorshift::xorshift;

/// A small deterministic pseudorandom number generator (xorshift).
pub struct Random(pub u64);

impl Random {
    fn next(&mut self, below: usize) -> usize {
        (xorshift(&mut self.0) >> 16) as usize % below
    }
}

/// Writes one random, usually valid frame for one of the most recent streams.
fn random_frame(harness: &mut Harness, random: &mut Random, next_stream: &mut u32) {
    let stream = (*next_stream)
        .saturating_sub(2 * random.next(12) as u32)
        .max(1);
    let message = framed(&vec![1; [0, 5, 300, 30_000, 99_990][random.next(5)]]);
    let numbers = [random.next(100_000) as u32, random.next(200_000) as u32];
    match random.next(14) {
        0..=4 => random_request(harness, random, next_stream, &message),
        5 | 6 => {
            let end = random.next(2) == 0;
            harness.data(stream, end, &message[..message.len().min(16_000)]);
        }
        7 => {
            harness.data(stream, true, &[]);
        }
        8 => {
            harness.frame(kind::RST_STREAM, 0, stream, &8u32.to_be_bytes());
        }
        9 => {
            harness.frame(kind::WINDOW_UPDATE, 0, 0, &(numbers[0] + 1).to_be_bytes());
        }
        10 | 11 => {
            harness.frame(kind::WINDOW_UPDATE, 0, stream, &numbers[0].to_be_bytes());
        }
        12 => {
            let [a, b, c, d] = numbers[1].to_be_bytes();
            harness.frame(kind::SETTINGS, 0, 0, &[0, 4, a, b, c, d]);
        }
        _ => {
            harness.frame(kind::DATA, flag::PADDED, stream, &[3, 0, 1, 2, 3]);
        }
    }
}

fn random_request(
    harness: &mut Harness,
    random: &mut Random,
    next_stream: &mut u32,
    message: &[u8],
) {
    *next_stream += 2;
    let path = [PUT, PUT, WATCH, SNAPSHOT, "/no/such"][random.next(5)];
    let more: [&[(&str, &str)]; 4] = [
        &[],
        &[("grpc-timeout", "5u")],
        &[("grpc-encoding", "gzip")],
        &[("x-bin", "!")],
    ];
    let flags = flag::END_HEADERS | u8::from(random.next(20) == 0);
    let head = head(path, more[random.next(4)]);
    harness.frame(kind::HEADERS, flags, *next_stream, &head);
    for chunk in message.chunks(16_000) {
        if random.next(30) > 0 {
            harness.data(*next_stream, false, chunk);
        }
    }
}

fn random_reply(harness: &mut Harness, random: &mut Random, known: &mut Vec<u32>) {
    if known.is_empty() {
        return;
    }
    let index = random.next(known.len());
    let id = known[index];
    let message = vec![2; [0, 10, 20_000, 150_000][random.next(4)]];
    match random.next(4) {
        0 => harness.reply(id, reply_kind::MESSAGE, random.next(2) as u8, &message, b""),
        1 => harness.reply(id, reply_kind::END, 5, b"", "nö".as_bytes()),
        _ => harness.reply(id, reply_kind::MESSAGE_AND_END, 0, &message, b""),
    }
    if random.next(3) > 0 {
        known.swap_remove(index);
    }
}

pub fn harness_with_low_limits() -> Harness {
    Harness::new(|limits| {
        limits.in_flight_max = 6;
        limits.pending_bytes_max = 200_000;
        limits.stream_window = 40_000;
        limits.granted_bytes_max = 150_000;
        limits.assembly_bytes_max = 600_000;
    })
}

/// Delivers the client's frames, replies to one of the `known` calls, lets time pass and checks the invariants.
pub fn serve(
    harness: &mut Harness,
    random: &mut Random,
    known: &mut Vec<u32>,
) -> Result<(), Fatal> {
    let sent = std::mem::take(&mut harness.sent);
    let received = harness.connection.receive(&sent, &mut harness.context);
    let consumed = received.inspect_err(|_| assert_eq!(harness.context.calls.live(), 0))?;
    harness.sent.extend_from_slice(&sent[consumed.bytes..]);
    harness.connection.on_second_tick(&mut harness.context);
    known.extend(harness.calls());
    random_reply(harness, random, known);
    let context = &mut harness.context;
    while let Some(id) = context.deadlines.pop_due(context.now, &mut context.calls) {
        harness.connection.expire(id, context);
    }
    known.extend(harness.calls());
    harness.check_invariants();
    if random.next(3) > 0 {
        harness.out();
    }
    harness.context.now += 3;
    Ok(())
}

/// Asserts that a closed connection leaves nothing allocated.
pub fn close(mut harness: Harness) {
    harness.connection.cancel_all_calls(&mut harness.context);
    assert_eq!(harness.context.calls.live(), 0);
    assert_eq!(harness.context.pending_bytes, 0);
    assert!(harness.context.orphans.is_empty());
}

#[test]
fn invariants_hold_under_random_traffic() {
    for seed in 1..=60u64 {
        println!("seed {seed}");
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut harness = harness_with_low_limits();
        let (mut next_stream, mut known) = (1, Vec::new());
        for _ in 0..2000 {
            random_frame(&mut harness, &mut random, &mut next_stream);
            if random.next([40, 1000][seed as usize % 2]) == 0 {
                let at = random.next(harness.sent.len());
                harness.sent[at] ^= 1 << random.next(8);
            }
            if serve(&mut harness, &mut random, &mut known).is_err() {
                break;
            }
        }
        close(harness);
    }
}
