//! The watch benchmark. It creates watchers and checks that each receives every event for its keys, exactly once and in
//! order.
//!
//! It prints a line once all watchers exist. It then reads commands from standard input and prints one line for each:
//!
//! - `puts N` puts key 0 N times. It times each put until all watchers have received it, and only then sends the next.
//! - `wait N MS` reads until N events have arrived since the start, for at most MS milliseconds.

use crate::connection::{Completion, Connection};
use crate::cpu_time;
use crate::protobuf::{Event, WatchHead, watch_response};
use crate::request::{Call, KEY_PREFIX, LEASE_KEY_PREFIX, Requests, key_of};
use crate::streams::{EventLoop, Streams, WINDOW_MAX};
use etcd_core::edge::frame::WINDOW_DEFAULT;
use etcd_core::protobuf::{put_bytes, put_number};
use std::io::BufRead;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, Instant};

const PATH: &str = "/etcdserverpb.Watch/Watch";
const POLL: Duration = Duration::from_millis(5);
const OPEN_TIMEOUT: Duration = Duration::from_secs(120);
const PUT_TIMEOUT: Duration = Duration::from_secs(60);

/// The keys that the watchers watch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Watched {
    /// Every watcher watches key 0.
    OneKey,
    /// Watcher n watches key n.
    EachKey,
    /// Every watcher watches all keys that `call=put` writes.
    AllKeys,
    /// Every watcher watches all keys that have leases.
    LeaseKeys,
}

impl Watched {
    pub fn of(name: &str) -> Option<Watched> {
        match name {
            "one-key" => Some(Watched::OneKey),
            "each-key" => Some(Watched::EachKey),
            "all-keys" => Some(Watched::AllKeys),
            "lease-keys" => Some(Watched::LeaseKeys),
            _ => None,
        }
    }

    fn request(self, number: u64, from: u64) -> Vec<u8> {
        let mut create = Vec::new();
        put_number(&mut create, 3, from);
        let prefix = match self {
            Watched::OneKey => {
                put_bytes(&mut create, 1, &key_of(KEY_PREFIX, 0));
                return nested(&create);
            }
            Watched::EachKey => {
                put_bytes(&mut create, 1, &key_of(KEY_PREFIX, number));
                return nested(&create);
            }
            Watched::AllKeys => KEY_PREFIX,
            Watched::LeaseKeys => LEASE_KEY_PREFIX,
        };
        put_bytes(&mut create, 1, prefix.as_bytes());
        let end = prefix.replace('/', "0");
        put_bytes(&mut create, 2, end.as_bytes());
        nested(&create)
    }
}

fn nested(create: &[u8]) -> Vec<u8> {
    let mut request = Vec::new();
    put_bytes(&mut request, 1, create);
    request
}

pub struct Settings {
    pub address: SocketAddr,
    pub connections: usize,
    pub streams: usize,
    /// Number of watches per stream.
    pub watches: usize,
    pub watched: Watched,
    /// Start revision, or 0 for future events only.
    pub from: u64,
    /// If not 0, simulates slow readers: nothing is read between creation and `wait`, and then only this many
    /// connections are read.
    pub drained: usize,
    pub value_bytes: usize,
    pub pid: u32,
    /// Expiry time of the lease of key n, in µs since the epoch.
    pub lease_ends: Vec<u64>,
}

/// The events that one watcher has received.
#[derive(Clone, Default)]
struct Watcher {
    events: u64,
    mod_revision: u64,
    version: u64,
}

/// Tracks and checks the events of all watchers.
struct Tracker {
    settings: Settings,
    watchers: Vec<Watcher>,
    created: usize,
    events: u64,
    /// Number of missed, duplicate or out-of-order events, plus canceled watchers.
    wrong: u64,
    /// For each leased key, the delay from its lease's expiry to its delete event, in µs.
    late_us: Vec<i64>,
    last_event_us: u64,
}

impl Tracker {
    fn message(&mut self, connection: usize, stream: usize, message: &[u8]) {
        let Settings {
            streams, watches, ..
        } = self.settings;
        let first = (connection * streams + stream) * watches;
        let mut now = 0;
        let head = watch_response(message, |head, event| {
            if now == 0 {
                now = cpu_time::epoch_us();
            }
            self.event(first + head.watch_id as usize, head, &event, now);
        });
        self.wrong += u64::from(head.canceled);
        if head.created {
            self.created += 1;
            let before = self.settings.from.checked_sub(1).unwrap_or(head.revision);
            self.watchers[first + head.watch_id as usize].mod_revision = before;
        }
    }

    fn event(&mut self, watcher: usize, head: &WatchHead, event: &Event<'_>, now: u64) {
        self.events += 1;
        self.last_event_us = now;
        let last = &mut self.watchers[watcher];
        let follows = match self.settings.watched {
            Watched::OneKey | Watched::AllKeys => event.mod_revision == last.mod_revision + 1,
            Watched::EachKey => {
                event.mod_revision > last.mod_revision
                    && (last.version == 0 || event.version == last.version + 1)
            }
            // Each lease's keys are deleted in a separate revision, and other keys may change in between.
            Watched::LeaseKeys => event.delete && event.mod_revision > last.mod_revision,
        };
        self.wrong += u64::from(!follows || event.mod_revision > head.revision);
        last.events += 1;
        last.mod_revision = event.mod_revision;
        last.version = event.version;
        if self.settings.watched == Watched::LeaseKeys {
            let text = std::str::from_utf8(&event.key[LEASE_KEY_PREFIX.len()..]).expect("digits");
            let number: usize = text.parse().expect("a number");
            let end = self.settings.lease_ends[number] as i64;
            self.late_us.push(now as i64 - end);
        }
    }
}

struct Run {
    tracker: Tracker,
    connections: Vec<Streams>,
    event_loop: EventLoop,
    reading: bool,
    /// Number of connections to read while `reading` is set.
    read_max: usize,
}

/// Runs until standard input ends.
pub fn run(settings: Settings) {
    let total = settings.connections * settings.streams * settings.watches;
    let started_at = Instant::now();
    let slow = settings.drained > 0;
    let window = if slow { WINDOW_DEFAULT } else { WINDOW_MAX };
    let mut connections: Vec<Streams> = (0..settings.connections)
        .map(|_| Streams::open(settings.address, PATH, settings.streams, window))
        .collect();
    for at in 0..total {
        let stream = at / settings.watches;
        let connection = &mut connections[stream / settings.streams];
        connection.send(
            stream % settings.streams,
            &settings.watched.request(at as u64, settings.from),
        );
    }
    for connection in &mut connections {
        connection.flush();
    }
    let event_loop = EventLoop::new(&mut connections);
    let mut run = Run {
        tracker: Tracker {
            watchers: vec![Watcher::default(); total],
            settings,
            created: 0,
            events: 0,
            wrong: 0,
            late_us: Vec::new(),
            last_event_us: 0,
        },
        read_max: connections.len(),
        connections,
        event_loop,
        reading: true,
    };
    run.run_until(OPEN_TIMEOUT, |tracker| tracker.created == total);
    assert!(run.tracker.created == total, "not all watches were created");
    println!("{{\"openedMs\":{}}}", started_at.elapsed().as_millis());
    run.reading = !slow;
    run.run_commands(&commands());
}

/// Returns the lines of standard input, which a background thread reads.
fn commands() -> Receiver<String> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

impl Run {
    fn run_commands(&mut self, commands: &Receiver<String>) {
        loop {
            let line = match commands.try_recv() {
                Ok(line) => line,
                Err(TryRecvError::Empty) => {
                    self.poll_once();
                    continue;
                }
                Err(TryRecvError::Disconnected) => return,
            };
            let words: Vec<&str> = line.split(' ').collect();
            let number = |at: usize| -> u64 { words[at].parse().expect("a number") };
            match words[0] {
                "puts" => self.puts(number(1)),
                "wait" => self.wait(number(1), Duration::from_millis(number(2))),
                other => panic!("no such command: {other}"),
            }
        }
    }

    fn poll_once(&mut self) {
        let Run {
            tracker,
            connections,
            event_loop,
            reading,
            read_max,
        } = self;
        event_loop.poll_once(POLL, |at, readable| {
            if readable && *reading && at < *read_max {
                connections[at]
                    .receive(&mut |stream, message| tracker.message(at, stream, message));
            } else {
                connections[at].flush();
            }
        });
    }

    fn run_until(&mut self, timeout: Duration, is_done: impl Fn(&Tracker) -> bool) {
        let started_at = Instant::now();
        while !is_done(&self.tracker) && started_at.elapsed() < timeout {
            self.poll_once();
        }
    }

    fn puts(&mut self, count: u64) {
        let Settings {
            address,
            value_bytes,
            pid,
            ..
        } = self.tracker.settings;
        let mut puts = Putter::new(address, value_bytes);
        let cpu = cpu_time::cpu_ticks(&pid.to_string());
        let own = cpu_time::cpu_ticks("self");
        let mut times: Vec<u64> = Vec::new();
        for _ in 0..count {
            let wanted = self.tracker.events + self.tracker.watchers.len() as u64;
            let started_at = Instant::now();
            puts.send();
            self.run_until(PUT_TIMEOUT, |tracker| tracker.events >= wanted);
            assert!(
                self.tracker.events >= wanted,
                "an event did not reach all watchers"
            );
            times.push(started_at.elapsed().as_micros() as u64);
            puts.await_response();
        }
        let seconds = |from: u64, process: &str| {
            (cpu_time::cpu_ticks(process) - from) as f64 / cpu_time::TICKS_PER_SECOND
        };
        println!(
            "{{\"us\":{times:?},\"cpuSeconds\":{},\"ownCpuSeconds\":{},\"wrong\":{}}}",
            seconds(cpu, &pid.to_string()),
            seconds(own, "self"),
            self.tracker.wrong
        );
    }

    fn wait(&mut self, events: u64, timeout: Duration) {
        let started_at = Instant::now();
        if !self.reading {
            self.read_max = self.tracker.settings.drained;
            self.reading = true;
            // The readiness events for data that arrived during the pause have already been consumed.
            for at in 0..self.read_max {
                let tracker = &mut self.tracker;
                self.connections[at]
                    .receive(&mut |stream, message| tracker.message(at, stream, message));
            }
        }
        self.run_until(timeout, |tracker| tracker.events >= events);
        let Tracker {
            events,
            wrong,
            ref mut late_us,
            last_event_us,
            ref watchers,
            ..
        } = self.tracker;
        late_us.sort_unstable();
        let late = |share: f64| -> i64 {
            let at = (late_us.len() as f64 * share) as usize;
            *late_us.get(at.min(late_us.len().max(1) - 1)).unwrap_or(&0)
        };
        let fewest = watchers.iter().map(|watcher| watcher.events).min();
        println!(
            "{{\"events\":{events},\"fewest\":{},\"wrong\":{wrong},\"ms\":{},\"lastEventUs\":{last_event_us},\
             \"lateUs\":{{\"min\":{},\"p50\":{},\"p99\":{},\"max\":{}}}}}",
            fewest.unwrap_or(0),
            started_at.elapsed().as_millis(),
            late(0.0),
            late(0.5),
            late(0.99),
            late(1.0)
        );
    }
}

/// Puts key 0, one at a time.
struct Putter {
    connection: Connection,
    requests: Requests,
    poll: mio::Poll,
    events: mio::Events,
}

impl Putter {
    fn new(address: SocketAddr, value_bytes: usize) -> Putter {
        let mut connection = Connection::open(address);
        let poll = mio::Poll::new().expect("poll");
        poll.registry()
            .register(
                &mut connection.wire.stream,
                mio::Token(0),
                mio::Interest::READABLE,
            )
            .expect("register");
        Putter {
            connection,
            requests: Requests::new(Call::Put, &address.to_string(), KEY_PREFIX, value_bytes),
            poll,
            events: mio::Events::with_capacity(4),
        }
    }

    fn send(&mut self) {
        assert!(
            self.connection.send(&self.requests, 0, 0),
            "a put fits in the flow control window"
        );
        self.connection.wire.flush();
    }

    /// Waits for the response, which may have arrived long ago.
    fn await_response(&mut self) {
        let mut ended: Vec<Completion> = Vec::new();
        while ended.is_empty() {
            self.poll.poll(&mut self.events, Some(POLL)).expect("poll");
            self.connection.receive(&mut ended);
        }
        assert!(ended[0].code == 0, "a put failed: {}", ended[0].code);
        self.connection.wire.flush();
    }
}
