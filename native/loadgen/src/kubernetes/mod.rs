//! Simulates the calls of a kube-apiserver for a cluster of a given size. The load is an open loop: each call is timed
//! from when it was due.
//!
//! It reads commands of the form `step NODES STEADY-MS COMPACTING-MS` from standard input and prints one line of JSON
//! for each. A step grows the cluster to NODES nodes and measures for STEADY-MS. The apiserver then compacts, as it
//! does every five minutes, and the step measures for another COMPACTING-MS. The load is paused between steps.

mod apiserver;
mod cluster;
mod messages;
mod objects;

use crate::connection::{Completion, Connection};
use crate::cpu_time;
use crate::protobuf::watch_response;
use crate::streams::{Streams, WINDOW_MAX};
use crate::wait::wait;
use apiserver::Apiserver;
use cluster::{Cluster, SECOND, Task};
use mio::{Events, Interest, Poll, Token};
pub use objects::Resource;
use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Warm-up time at the start of a step, before measurement begins.
const SETTLE: u64 = 3 * SECOND;
/// How long to wait for calls in flight at the end of a step.
const DRAIN: u64 = 10 * SECOND;
const POLL: u64 = SECOND / 200;
/// Maximum number of calls in flight while the cluster grows.
const IN_FLIGHT: usize = 400;
const GRPC_OK: u8 = 0;
/// The watched resources. Events are not watched, because the apiserver has no watch cache for them.
const WATCHED: [Resource; 3] = [Resource::Leases, Resource::Nodes, Resource::Pods];
/// One connection for each resource, as the apiserver has, and one for compactions.
const CONNECTIONS: usize = 5;

pub struct Settings {
    pub address: SocketAddr,
    pub pid: u32,
    pub seed: u64,
    /// The apiserver's --event-ttl, in seconds.
    pub event_ttl: u64,
}

/// Runs until standard input ends.
pub fn run(settings: &Settings) {
    let mut run = Run::open(settings);
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| -> u64 { words[at].parse().expect("a number") };
        assert!(words[0] == "step", "no such command: {line}");
        let millisecond = SECOND / 1000;
        println!(
            "{}",
            run.step(number(1), number(2) * millisecond, number(3) * millisecond)
        );
    }
}

/// Pairs of due time and latency, in ns.
type Times = Vec<(u64, u64)>;

/// The measurements of one step.
#[derive(Default)]
struct StepStats {
    writes: Times,
    pages: Times,
    /// Time from when a change was due until its watch event arrived.
    watched: Times,
    /// Time from when a call was due until it was sent: the delay caused by the generator itself or by flow control.
    unsent: Times,
    failed: u64,
}

struct Watch {
    stream: Streams,
    events: u64,
    /// Number of successful changes to the watched resource.
    changes: u64,
    revision: u64,
}

struct Run {
    pid: u32,
    origin: Instant,
    /// Total time since `origin` during which the simulation was paused.
    paused_total: u64,
    /// The simulated time, while the simulation is paused.
    paused_at: Option<u64>,
    cluster: Cluster,
    apiserver: Apiserver,
    poll: Poll,
    connections: Vec<Connection>,
    /// For each connection, the tasks that are due but not yet sent.
    waiting: Vec<VecDeque<(u64, Task)>>,
    watches: Vec<Watch>,
    in_flight: HashMap<u64, Task>,
    sent: u64,
    stats: StepStats,
}

fn connection_of(task: Task) -> usize {
    match task {
        Task::RenewLease { .. } => 0,
        Task::UpdateNode { .. } => 1,
        Task::ChangePod { .. } | Task::LearnRevision | Task::ListPage | Task::Count { .. } => 2,
        Task::PutEvent { .. } | Task::GrantLease => 3,
        Task::TakeCompactionTurn | Task::Compact { .. } => 4,
        Task::RequestProgress => unreachable!("progress requests are sent on the watch streams"),
    }
}

fn watch_of(task: Task) -> Option<usize> {
    match task {
        Task::RenewLease { .. } | Task::UpdateNode { .. } | Task::ChangePod { .. } => {
            Some(connection_of(task))
        }
        _ => None,
    }
}

impl Run {
    fn open(settings: &Settings) -> Run {
        let poll = Poll::new().expect("poll");
        let interest = Interest::READABLE | Interest::WRITABLE;
        let mut connections: Vec<Connection> = (0..CONNECTIONS)
            .map(|_| Connection::open_with_responses(settings.address))
            .collect();
        let mut watches: Vec<Watch> = WATCHED
            .map(|resource| {
                let mut stream = Streams::open(settings.address, messages::WATCH, 1, WINDOW_MAX);
                stream.send(0, &messages::watch(resource));
                Watch {
                    stream,
                    events: 0,
                    changes: 0,
                    revision: 0,
                }
            })
            .into();
        let wires = connections.iter_mut().map(|each| &mut each.wire);
        let all = wires.chain(watches.iter_mut().map(|each| &mut each.stream.wire));
        for (at, wire) in all.enumerate() {
            let registry = poll.registry();
            let registered = registry.register(&mut wire.stream, Token(at), interest);
            registered.expect("register");
        }
        let mut run = Run {
            pid: settings.pid,
            origin: Instant::now(),
            paused_total: 0,
            paused_at: Some(0),
            cluster: Cluster::new(settings.seed),
            apiserver: Apiserver::new(settings.event_ttl),
            poll,
            connections,
            waiting: vec![VecDeque::new(); CONNECTIONS],
            watches,
            in_flight: HashMap::new(),
            sent: 0,
            stats: StepStats::default(),
        };
        // A starting apiserver also runs the compaction transaction, but has nothing to compact yet.
        run.submit(run.now(), Task::TakeCompactionTurn);
        run.submit(run.now(), Task::GrantLease);
        run.drain();
        assert!(
            run.is_idle() && run.watches.iter().all(|watch| watch.revision > 0),
            "the watches were not created"
        );
        run
    }

    fn now(&self) -> u64 {
        self.origin.elapsed().as_nanos() as u64
    }

    /// Returns the simulated time, which does not advance while paused.
    fn cluster_now(&self) -> u64 {
        self.paused_at
            .unwrap_or_else(|| self.now() - self.paused_total)
    }

    fn step(&mut self, nodes: u64, steady: u64, compacting: u64) -> String {
        let begun = self.now();
        self.grow(nodes);
        let grown = self.now() - begun;
        self.stats = StepStats::default();
        self.apiserver.restart_list();
        self.paused_total = self.now() - self.cluster_now();
        self.paused_at = None;
        let begin = self.now() + SETTLE;
        self.run_until(begin);
        let (server, own) = self.cpu_seconds();
        let compaction = begin + steady;
        self.run_until(compaction);
        let cpu = self.cpu_seconds();
        self.submit(compaction, Task::TakeCompactionTurn);
        let end = compaction + compacting;
        self.run_until(end);
        self.paused_at = Some(self.cluster_now());
        self.drain();
        let StepStats {
            writes,
            pages,
            watched,
            unsent,
            failed,
        } = &self.stats;
        let of = |times: &Times| quantiles(times, begin, compaction);
        format!(
            "{{\"nodes\":{nodes},\"growSeconds\":{},\"seconds\":{},\"writes\":{},\"pages\":{},\"watched\":{},\"unsent\":{},\
             \"writesCompacting\":{},\"failed\":{failed},\"unfinished\":{},\"untold\":{},\"serverCpuSeconds\":{},\"ownCpuSeconds\":{}}}",
            grown as f64 / SECOND as f64,
            steady as f64 / SECOND as f64,
            of(writes),
            of(pages),
            of(watched),
            of(unsent),
            quantiles(writes, compaction, end),
            self.unfinished(),
            self.undelivered(),
            cpu.0 - server,
            cpu.1 - own,
        )
    }

    /// Returns the CPU time used so far by the server and by this program.
    fn cpu_seconds(&self) -> (f64, f64) {
        let of = |process: &str| cpu_time::cpu_ticks(process) as f64 / cpu_time::TICKS_PER_SECOND;
        (of(&self.pid.to_string()), of("self"))
    }

    /// Writes the objects of new nodes as fast as possible.
    fn grow(&mut self, nodes: u64) {
        let mut tasks = self.cluster.grow(nodes).into_iter();
        loop {
            let capacity = IN_FLIGHT.saturating_sub(self.in_flight.len());
            let now = self.now();
            for task in tasks.by_ref().take(capacity) {
                self.submit(now, task);
            }
            if self.is_idle() {
                return;
            }
            self.poll_once(now + POLL);
        }
    }

    fn run_until(&mut self, end: u64) {
        while self.now() < end {
            while let Some((due, task)) = self.cluster.due(self.cluster_now()) {
                self.submit(due + self.paused_total, task);
            }
            self.poll_once(end.min(self.cluster.next().saturating_add(self.paused_total)));
        }
    }

    /// Waits up to `DRAIN` for the calls and events in flight.
    fn drain(&mut self) {
        let end = self.now() + DRAIN;
        while !self.is_idle() && self.now() < end {
            self.poll_once(end);
        }
    }

    fn unfinished(&self) -> usize {
        let waiting = self.waiting.iter().map(VecDeque::len).sum::<usize>();
        self.in_flight.len() + waiting
    }

    /// Returns the number of changes whose watch events have not arrived yet.
    fn undelivered(&self) -> u64 {
        let of = |watch: &Watch| watch.changes.saturating_sub(watch.events);
        self.watches.iter().map(of).sum()
    }

    /// Returns whether all calls have completed and all their watch events have arrived.
    fn is_idle(&self) -> bool {
        let has_begun = |watch: &Watch| watch.revision > 0;
        self.unfinished() == 0 && self.undelivered() == 0 && self.watches.iter().all(has_begun)
    }

    fn submit(&mut self, due: u64, task: Task) {
        if task == Task::RequestProgress {
            for watch in &mut self.watches {
                watch.stream.send(0, &messages::progress());
                watch.stream.flush();
            }
            return;
        }
        if matches!(task, Task::PutEvent { .. }) && self.apiserver.wants_lease(due) {
            self.submit(due, Task::GrantLease);
        }
        let at = connection_of(task);
        self.waiting[at].push_back((due, task));
        self.send(at);
    }

    /// Sends the queued tasks of a connection, as far as flow control allows.
    fn send(&mut self, at: usize) {
        while let Some(&(due, task)) = self.waiting[at].front() {
            let (path, message) = self.apiserver.call(task, due);
            if !self.connections[at].call(path, &message, self.sent, due) {
                break;
            }
            self.waiting[at].pop_front();
            self.in_flight.insert(self.sent, task);
            self.sent += 1;
            let now = self.now();
            self.stats.unsent.push((due, now.saturating_sub(due)));
        }
        self.connections[at].wire.flush();
    }

    /// Waits for I/O until `latest` at most, and handles what has arrived.
    fn poll_once(&mut self, latest: u64) {
        let pause = latest.saturating_sub(self.now()).min(POLL);
        let mut events = Events::with_capacity(64);
        wait(&mut self.poll, &mut events, Duration::from_nanos(pause));
        let mut ended = Vec::new();
        for event in &events {
            let at = event.token().0;
            if at >= CONNECTIONS {
                self.read_watch(at - CONNECTIONS);
                continue;
            }
            if event.is_readable() {
                self.connections[at].receive(&mut ended);
            }
            for end in ended.drain(..) {
                self.handle_response(end);
            }
            self.send(at);
        }
    }

    fn handle_response(&mut self, end: Completion) {
        let now = self.now();
        let task = self.in_flight.remove(&end.key).expect("a call");
        let outcome = (end.code == GRPC_OK)
            .then(|| self.apiserver.handle_response(task, &end.response))
            .flatten();
        // A failed task gets no follow-up tasks, and makes the step count as failed.
        let Some(outcome) = outcome else {
            self.stats.failed += 1;
            return;
        };
        let time = (end.begin, now - end.begin);
        match task {
            Task::ListPage => self.stats.pages.push(time),
            Task::RenewLease { .. }
            | Task::UpdateNode { .. }
            | Task::ChangePod { .. }
            | Task::PutEvent { .. } => self.stats.writes.push(time),
            _ => {}
        }
        if let Some(watch) = watch_of(task) {
            self.watches[watch].changes += 1;
        }
        let due = end.begin.saturating_sub(self.paused_total);
        self.cluster
            .done(task, due, self.cluster_now(), outcome.revision);
        if let Some(next) = outcome.next {
            self.submit(now, next);
        }
    }

    fn read_watch(&mut self, at: usize) {
        let now = self.now();
        let Watch {
            stream,
            events,
            revision,
            ..
        } = &mut self.watches[at];
        let watched = &mut self.stats.watched;
        stream.receive(&mut |_, message| {
            let head = watch_response(message, |_, event| {
                assert!(
                    event.mod_revision > *revision,
                    "duplicate or out-of-order event"
                );
                *revision = event.mod_revision;
                *events += 1;
                // A deleted object has no value.
                if let Some(due) = event.value.first_chunk() {
                    let due = u64::from_be_bytes(*due);
                    watched.push((due, now.saturating_sub(due)));
                }
            });
            assert!(!head.canceled, "a watch was canceled");
            if head.created {
                *revision = head.revision;
            }
        });
        assert!(stream.ended() == 0, "a watch has ended");
    }
}

/// Returns, as JSON, the latency quantiles in ms of the calls that were due between `from` and `to`.
fn quantiles(times: &Times, from: u64, to: u64) -> String {
    let within = times.iter().filter(|(due, _)| (from..to).contains(due));
    let mut sorted: Vec<u64> = within.map(|&(_, took)| took).collect();
    sorted.sort_unstable();
    let at = |share: f64| -> f64 {
        let rank = (sorted.len() as f64 * share).ceil() as usize;
        sorted
            .get(rank.max(1) - 1)
            .map_or(0.0, |&took| took as f64 / 1e6)
    };
    format!(
        "{{\"count\":{},\"p50\":{:.3},\"p99\":{:.3},\"max\":{:.3}}}",
        sorted.len(),
        at(0.5),
        at(0.99),
        at(1.0)
    )
}
