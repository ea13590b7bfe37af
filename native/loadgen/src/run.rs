//! The main loop for unary calls. It keeps a fixed number of requests in flight (closed loop) or sends them at a fixed
//! rate (open loop), and records the responses within the measurement window.

use crate::arrivals::Arrivals;
use crate::connection::{Completion, Connection};
use crate::cpu_time::{self, Sample, TICKS_PER_SECOND, ThreadCpu};
use crate::request::{Call, Requests};
use crate::token;
use crate::wait::wait;
use mio::{Events, Interest, Poll, Token};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long to wait for requests in flight after the measurement window.
const DRAIN: Duration = Duration::from_secs(10);
/// Maximum time between two checks of the clock.
const POLL: Duration = Duration::from_millis(5);
/// Keeps the open loop from spinning while a request is overdue because no connection has capacity.
const PAUSE_MIN: Duration = Duration::from_micros(20);
/// Maximum number of requests in flight per connection in the open loop. Further requests wait, and the wait counts
/// toward their latency.
const OPEN_STREAMS_MAX: usize = 500;
/// The same limit for the bytes of their values.
const OPEN_BYTES_MAX: usize = 8 << 20;
const GRPC_OK: u8 = 0;
/// Number of different errors after which failures are counted only by their status.
const MESSAGES_MAX: usize = 100;
/// Interval between checks of `while_file`.
const FILE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The options of a run, which are documented in main.rs.
pub struct Settings {
    /// Connections are assigned to these addresses round-robin.
    pub addresses: Vec<SocketAddr>,
    pub call: Call,
    pub connections: usize,
    pub streams: usize,
    pub warmup: Duration,
    pub measure: Duration,
    pub rate: u64,
    /// Whether the open loop has Poisson arrivals instead of evenly spaced ones.
    pub is_poisson: bool,
    pub keys: u64,
    /// Number of the first fill transaction.
    pub first: u64,
    /// Prefix of the keys.
    pub prefix: String,
    pub value_bytes: usize,
    pub seed: u64,
    pub pids: Vec<u32>,
    /// If not 0, the run ends after this many requests, and all of them are measured.
    pub total: u64,
    /// The run ends early after this many requests.
    pub requests_max: u64,
    /// The measurement ends early when this file is removed.
    pub while_file: Option<PathBuf>,
    pub keeps_timeline: bool,
}

impl Settings {
    /// Returns the request templates, with the current token.
    fn requests(&self) -> Requests {
        let authority = self.addresses[0].to_string();
        Requests::new(self.call, &authority, &self.prefix, self.value_bytes)
    }
}

/// The results of a run.
pub struct Outcome {
    /// Length of the measurement window.
    pub seconds: f64,
    /// Number of successful requests within the measurement window.
    pub completed: u64,
    /// Number of successful requests overall, including warm-up and drain.
    pub succeeded_total: u64,
    /// Failures by gRPC status, or by one of the pseudo status codes in connection.rs, and by message.
    pub failed: BTreeMap<(u8, String), u64>,
    /// Number of requests without a response at the end.
    pub unfinished: u64,
    /// The longest time after the warm-up, in ns, in which a request was waiting and none succeeded.
    pub pause_max: u64,
    /// Latencies, in units of 100 ns, of the requests that succeeded within the window. In the open loop, of those that
    /// were due within it.
    pub latencies: Vec<u32>,
    /// With `total`: the response time for key or lease n, in µs since the epoch.
    pub response_times: Vec<u64>,
    /// Start and end time of each successful request, in µs since the epoch.
    pub timeline: Vec<u64>,
    pub server_cpu_seconds: f64,
    pub own_cpu_seconds: f64,
    pub threads: Vec<ThreadCpu>,
}

/// The measurement window, in ns since the start of the run, and the CPU samples at both ends.
struct Window {
    begin: u64,
    end: u64,
    before: Sample,
    own_before: u64,
    after: Sample,
    own_after: u64,
}

struct Run<'a> {
    settings: &'a Settings,
    requests: Requests,
    connections: Vec<Connection>,
    origin: Instant,
    origin_us: u64,
    random: u64,
    /// Number of requests sent so far.
    sent: u64,
    arrivals: Arrivals,
    ended: Vec<Completion>,
    window: Window,
    /// When to next check `while_file`.
    next_file_check: u64,
    stopped: bool,
    last_success: u64,
    pause_max: u64,
    completed: u64,
    succeeded_total: u64,
    failed: BTreeMap<(u8, String), u64>,
    latencies: Vec<u32>,
    response_times: Vec<u64>,
    timeline: Vec<u64>,
}

/// Performs one run and returns its results.
pub fn run(settings: &Settings) -> Outcome {
    let mut poll = Poll::new().expect("poll");
    let mut run = Run::new(settings);
    for (at, connection) in run.connections.iter_mut().enumerate() {
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry()
            .register(&mut connection.wire.stream, Token(at), interest)
            .expect("register");
    }
    let mut events = Events::with_capacity(1024);
    run.start();
    while !run.is_done() {
        wait(&mut poll, &mut events, run.timeout());
        for event in &events {
            run.ready(event.token().0, event.is_readable());
        }
        run.tick();
    }
    run.outcome()
}

impl<'a> Run<'a> {
    fn new(settings: &'a Settings) -> Run<'a> {
        let empty = Sample::default;
        let window = Window {
            begin: u64::MAX,
            end: u64::MAX,
            before: empty(),
            own_before: 0,
            after: empty(),
            own_after: 0,
        };
        Run {
            settings,
            requests: settings.requests(),
            connections: (0..settings.connections)
                .map(|at| Connection::open(settings.addresses[at % settings.addresses.len()]))
                .collect(),
            origin: Instant::now(),
            origin_us: cpu_time::epoch_us(),
            random: settings.seed,
            sent: 0,
            arrivals: if settings.is_poisson {
                Arrivals::poisson(settings.rate, settings.seed)
            } else {
                Arrivals::uniform(settings.rate)
            },
            ended: Vec::new(),
            window,
            next_file_check: 0,
            stopped: false,
            last_success: 0,
            pause_max: 0,
            completed: 0,
            succeeded_total: 0,
            failed: BTreeMap::new(),
            latencies: Vec::with_capacity(1 << 20),
            response_times: vec![0; settings.total as usize],
            timeline: Vec::new(),
        }
    }

    fn now(&self) -> u64 {
        self.origin.elapsed().as_nanos() as u64
    }

    fn start(&mut self) {
        for at in 0..self.connections.len() {
            self.fill(at);
        }
        self.tick();
    }

    /// Handles a connection that has become readable or writable.
    fn ready(&mut self, at: usize, readable: bool) {
        if readable {
            self.connections[at].receive(&mut self.ended);
            self.note_ended();
        }
        self.fill(at);
    }

    fn note_ended(&mut self) {
        let now = self.now();
        let mut ended = std::mem::take(&mut self.ended);
        for Completion {
            begin,
            key,
            code,
            message,
            ..
        } in ended.drain(..)
        {
            if code == GRPC_OK {
                self.succeeded(begin, now);
                if let Some(response_time) = self.response_times.get_mut(key as usize) {
                    *response_time = cpu_time::epoch_us();
                }
            } else {
                let message = if self.failed.len() < MESSAGES_MAX {
                    message
                } else {
                    String::new()
                };
                *self.failed.entry((code, message)).or_default() += 1;
            }
        }
        self.ended = ended;
    }

    fn succeeded(&mut self, begin: u64, now: u64) {
        self.succeeded_total += 1;
        if self.settings.keeps_timeline {
            for at in [begin, now] {
                self.timeline.push(self.origin_us + at / 1000);
            }
        }
        let Window {
            begin: from,
            end: to,
            ..
        } = self.window;
        let waiting_since = begin.max(self.last_success).max(from);
        self.pause_max = self.pause_max.max(now.saturating_sub(waiting_since));
        self.last_success = now;
        let within = from <= now && now < to;
        if within {
            self.completed += 1;
        }
        let is_measured = if self.settings.rate == 0 {
            within
        } else {
            from <= begin && begin < to
        };
        if is_measured {
            self.latencies
                .push(((now - begin) / 100).min(u64::from(u32::MAX)) as u32);
        }
    }

    /// In the closed loop, tops up a connection to its maximum number of requests in flight. Always flushes it.
    fn fill(&mut self, at: usize) {
        if self.settings.rate == 0 && !self.stopped {
            let begin = self.now();
            while self.connections[at].in_flight() < self.settings.streams && !self.is_exhausted() {
                if !self.send(at, begin) {
                    break;
                }
            }
        }
        self.connections[at].wire.flush();
    }

    fn is_exhausted(&self) -> bool {
        (self.settings.total > 0 && self.sent == self.settings.total)
            || self.sent == self.settings.requests_max
    }

    fn is_warm(&self, now: u64) -> bool {
        let due = (now as f64 / 1e9 * self.settings.rate as f64) as u64;
        now >= self.settings.warmup.as_nanos() as u64
            || self.sent.max(due) >= self.settings.requests_max / 4
    }

    fn send(&mut self, at: usize, begin: u64) -> bool {
        let key = match self.settings.call {
            Call::Put | Call::PutPod => splitmix(self.random) % self.settings.keys,
            Call::Fill => splitmix(self.settings.first + self.sent),
            Call::Filled => splitmix(splitmix(self.random) % self.settings.keys),
            Call::Range { .. } | Call::List { .. } | Call::Count => 0,
            Call::PutLease | Call::Grant { .. } => self.sent,
        };
        let sent = self.connections[at].send(&self.requests, key, begin);
        if sent {
            self.random = self.random.wrapping_add(GOLDEN);
            self.sent += 1;
        }
        sent
    }

    /// Runs once per loop iteration. Sends the requests that are due, and opens or closes the measurement window.
    fn tick(&mut self) {
        if self.requests.token_generation != token::generation() {
            self.requests = self.settings.requests();
        }
        if self.settings.rate > 0 && !self.stopped {
            self.send_due();
        }
        let now = self.now();
        if self.window.begin == u64::MAX && self.is_warm(now) {
            self.window.before = cpu_time::sample(&self.settings.pids);
            self.window.own_before = cpu_time::cpu_ticks("self");
            self.window.begin = self.now();
        }
        if self.window.begin != u64::MAX && !self.stopped {
            let end = self.window.begin + self.settings.measure.as_nanos() as u64;
            let all = self.is_exhausted() && self.in_flight() == 0;
            if all || ((now >= end || self.is_while_file_gone(now)) && self.settings.total == 0) {
                self.stopped = true;
                self.window.end = self.now();
                self.window.after = cpu_time::sample(&self.settings.pids);
                self.window.own_after = cpu_time::cpu_ticks("self");
            }
        }
    }

    /// Returns how long the loop may wait for responses before the next request is due.
    fn timeout(&self) -> Duration {
        if self.settings.rate == 0 || self.stopped || self.is_exhausted() {
            return POLL;
        }
        Duration::from_nanos(self.arrivals.due().saturating_sub(self.now())).clamp(PAUSE_MIN, POLL)
    }

    /// Returns whether `while_file` has been removed, checking at most once per interval.
    fn is_while_file_gone(&mut self, now: u64) -> bool {
        let Some(path) = &self.settings.while_file else {
            return false;
        };
        if now < self.next_file_check {
            return false;
        }
        self.next_file_check = now + FILE_CHECK_INTERVAL.as_nanos() as u64;
        !path.exists()
    }

    /// The open loop: sends each request that is due on the next connection with capacity.
    fn send_due(&mut self) {
        let now = self.now();
        let count = self.connections.len();
        let streams_max =
            (OPEN_BYTES_MAX / self.settings.value_bytes.max(1)).clamp(1, OPEN_STREAMS_MAX);
        let mut tried = 0;
        while self.arrivals.due() <= now && tried < count && !self.is_exhausted() {
            let at = self.sent as usize % count + tried;
            let at = if at < count { at } else { at - count };
            let begin = self.arrivals.due();
            if self.connections[at].in_flight() < streams_max && self.send(at, begin) {
                self.arrivals.advance();
                self.connections[at].wire.flush();
                tried = 0;
            } else {
                tried += 1;
            }
        }
    }

    fn in_flight(&self) -> u64 {
        self.connections
            .iter()
            .map(|connection| connection.in_flight() as u64)
            .sum()
    }

    fn is_done(&self) -> bool {
        self.stopped
            && (self.in_flight() == 0 || self.now() > self.window.end + DRAIN.as_nanos() as u64)
    }

    fn outcome(self) -> Outcome {
        let unfinished = self.in_flight();
        let Window {
            begin,
            end,
            before,
            own_before,
            after,
            own_after,
        } = self.window;
        let seconds = |ticks: u64| ticks as f64 / TICKS_PER_SECOND;
        Outcome {
            seconds: (end - begin) as f64 / 1e9,
            completed: self.completed,
            succeeded_total: self.succeeded_total,
            failed: self.failed,
            unfinished,
            pause_max: self.pause_max,
            latencies: self.latencies,
            response_times: self.response_times,
            timeline: self.timeline,
            server_cpu_seconds: seconds(after.cpu_ticks.saturating_sub(before.cpu_ticks)),
            own_cpu_seconds: seconds(own_after - own_before),
            threads: cpu_time::between(&before, after),
        }
    }
}

pub const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns the SplitMix64 output for `state`. The next state is `state + GOLDEN`.
pub fn splitmix(state: u64) -> u64 {
    let mut z = state.wrapping_add(GOLDEN);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
