//! Measures what the kernel and the disk alone charge for replicated puts: three members that only move the bytes.
//!
//! A client sends values to the members in turn, over loopback. A follower forwards them to the leader, which sends
//! them to both followers. Each member writes them to a WAL file and a database file. A put completes once the leader,
//! a follower and the member that received it have synced their WALs. There is no gRPC, checksum, index or B-tree.
//!
//! All values have the same size, so they need no framing. The first byte of each is the number of the member that
//! received it. An acknowledgment or response is one byte per value.

mod link;
mod member;
mod storage;

use crate::arrivals::Arrivals;
use crate::wait::wait;
use link::Link;
use member::{MEMBERS, Member};
use mio::{Events, Poll};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use storage::Usage;

/// Interval at which idle threads check whether the run has ended.
const POLL: Duration = Duration::from_millis(50);

pub struct Settings {
    /// Directory for the members' files.
    pub dir: PathBuf,
    pub value_bytes: usize,
    /// Mean puts per second, with Poisson arrivals. 0 selects the closed loop.
    pub rate: u64,
    /// Number of puts in flight in the closed loop.
    pub in_flight: usize,
    pub measure: Duration,
}

struct Outcome {
    latencies: Vec<Duration>,
    elapsed: Duration,
    usages: [Usage; MEMBERS],
}

/// Runs the load, and prints the puts per second, their latencies in ms and the members' CPU per put in µs as JSON.
pub fn run(settings: &Settings) {
    let Outcome {
        mut latencies,
        elapsed,
        usages,
    } = measure(settings);
    latencies.sort();
    let count = latencies.len();
    let percentile = |percent: usize| latencies[count * percent / 100].as_secs_f64() * 1e3;
    let cpu: Duration = usages.iter().map(|usage| usage.cpu).sum();
    println!(
        r#"{{"rate":{},"mean":{},"p50":{},"p99":{},"cpu":{},"storedBytes":{}}}"#,
        count as f64 / elapsed.as_secs_f64(),
        latencies.iter().sum::<Duration>().as_secs_f64() * 1e3 / count as f64,
        percentile(50),
        percentile(99),
        cpu.as_secs_f64() * 1e6 / count as f64,
        usages.iter().map(|usage| usage.stored_bytes).sum::<u64>(),
    );
}

fn measure(settings: &Settings) -> Outcome {
    assert!(settings.value_bytes > 0, "value-bytes must not be 0");
    let mut poll = Poll::new().expect("poll");
    let (members, mut links) = Member::connect_all(settings, &poll);
    let total = &AtomicUsize::new(usize::MAX);
    thread::scope(|scope| {
        let threads = members.map(|member| scope.spawn(move || member.run(total)));
        let start = Instant::now();
        let latencies = send_puts(settings, &mut poll, &mut links);
        total.store(latencies.len(), Ordering::Relaxed);
        Outcome {
            latencies,
            elapsed: start.elapsed(),
            usages: threads.map(|thread| thread.join().expect("a member")),
        }
    })
}

/// Returns the latency of each put, once all have completed.
fn send_puts(settings: &Settings, poll: &mut Poll, links: &mut [Link]) -> Vec<Duration> {
    let mut events = Events::with_capacity(MEMBERS);
    let mut arrivals = (settings.rate > 0).then(|| Arrivals::poisson(settings.rate, 1));
    let mut value = vec![7; settings.value_bytes];
    let mut due_times: [VecDeque<Duration>; MEMBERS] = Default::default();
    let (mut sent, mut latencies) = (0, Vec::new());
    let start = Instant::now();
    loop {
        let now = start.elapsed();
        let due = match &arrivals {
            Some(arrivals) => Duration::from_nanos(arrivals.due()),
            None if sent - latencies.len() < settings.in_flight => now,
            None => Duration::MAX,
        };
        let has_next = due < settings.measure;
        if has_next && due <= now {
            value[0] = (sent % MEMBERS) as u8;
            links[sent % MEMBERS].send(&value);
            due_times[sent % MEMBERS].push_back(due);
            sent += 1;
            arrivals.iter_mut().for_each(Arrivals::advance);
            continue;
        }
        if !has_next && latencies.len() == sent {
            return latencies;
        }
        wait(poll, &mut events, if has_next { due - now } else { POLL });
        for (link, due_times) in links.iter_mut().zip(&mut due_times) {
            let completed = link.receive(&events, 1).len();
            latencies.extend(
                due_times
                    .drain(..completed)
                    .map(|due| start.elapsed() - due),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_stores_every_value_in_a_closed_and_an_open_loop() {
        for (value_bytes, rate) in [(1_000_000, 0), (256, 2000)] {
            let Outcome {
                latencies, usages, ..
            } = measure(&Settings {
                dir: std::env::temp_dir(),
                value_bytes,
                rate,
                in_flight: 16,
                measure: Duration::from_millis(200),
            });
            assert!(!latencies.is_empty());
            let sent_bytes = (latencies.len() * value_bytes) as u64;
            assert_eq!(
                usages.map(|usage| usage.stored_bytes),
                [sent_bytes; MEMBERS]
            );
        }
    }
}
