//! Scenarios with their own measurement: closed-loop keepalives, a snapshot download, and the first request of new
//! clients.

use crate::connection::Connection;
use crate::cpu_time;
use crate::protobuf::{bytes as bytes_of, number};
use crate::request::{Call, FIRST_LEASE, KEY_PREFIX, Requests};
use crate::run::{GOLDEN, splitmix};
use crate::streams::{EventLoop, Streams, WINDOW_MAX};
use etcd_core::protobuf::put_number;
use mio::{Events, Interest, Poll, Token};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(5);

pub struct KeepAlives {
    pub address: SocketAddr,
    pub connections: usize,
    /// Number of streams per connection, each with one message in flight.
    pub streams: usize,
    pub leases: u64,
    pub warmup: Duration,
    pub measure: Duration,
    pub seed: u64,
    pub pid: u32,
}

/// Sends keepalives for random leases and prints the number completed.
pub fn keep_alive(settings: &KeepAlives) {
    let path = "/etcdserverpb.Lease/LeaseKeepAlive";
    let mut connections: Vec<Streams> = (0..settings.connections)
        .map(|_| Streams::open(settings.address, path, settings.streams, WINDOW_MAX))
        .collect();
    let mut random = settings.seed;
    let mut next = move || {
        let mut message = Vec::new();
        put_number(
            &mut message,
            1,
            FIRST_LEASE + splitmix(random) % settings.leases,
        );
        random = random.wrapping_add(GOLDEN);
        message
    };
    for connection in &mut connections {
        for stream in 0..settings.streams {
            connection.send(stream, &next());
        }
        connection.flush();
    }
    let mut event_loop = EventLoop::new(&mut connections);
    let ticks = || {
        (
            cpu_time::cpu_ticks(&settings.pid.to_string()),
            cpu_time::cpu_ticks("self"),
        )
    };
    let mut before = ticks();
    let started_at = Instant::now();
    let mut measuring = false;
    let (mut completed, mut failed) = (0u64, 0u64);
    let mut responded: Vec<usize> = Vec::new();
    while started_at.elapsed() < settings.warmup + settings.measure {
        if !measuring && started_at.elapsed() >= settings.warmup {
            measuring = true;
            before = ticks();
            (completed, failed) = (0, 0);
        }
        event_loop.poll_once(POLL, |at, readable| {
            if readable {
                connections[at].receive(&mut |stream, message| {
                    // A lease that does not exist has no TTL.
                    completed += u64::from(number(message, 3) > 0);
                    failed += u64::from(number(message, 3) == 0);
                    responded.push(stream);
                });
            }
            for stream in responded.drain(..) {
                connections[at].send(stream, &next());
            }
            connections[at].flush();
        });
    }
    let after = ticks();
    let seconds = |ticks: u64| ticks as f64 / cpu_time::TICKS_PER_SECOND;
    println!(
        "{{\"completed\":{completed},\"failed\":{failed},\"cpuSeconds\":{},\"ownCpuSeconds\":{}}}",
        seconds(after.0 - before.0),
        seconds(after.1 - before.1)
    );
}

/// Downloads a snapshot and prints its duration and size.
pub fn snapshot(address: SocketAddr, pid: u32) {
    let started_at = Instant::now();
    let cpu = cpu_time::cpu_ticks(&pid.to_string());
    let path = "/etcdserverpb.Maintenance/Snapshot";
    let mut connections = [Streams::open(address, path, 1, WINDOW_MAX)];
    connections[0].send(0, &[]);
    connections[0].flush();
    connections[0].close(0);
    let (mut bytes, mut announced) = (0, 0);
    let mut event_loop = EventLoop::new(&mut connections);
    while connections[0].ended() == 0 {
        event_loop.poll_once(POLL, |_, _| {
            connections[0].receive(&mut |_, message| {
                let blob = bytes_of(message, 3).len() as u64;
                if bytes == 0 {
                    announced = number(message, 2) + blob;
                }
                bytes += blob;
            });
        });
    }
    println!(
        "{{\"bytes\":{bytes},\"announced\":{announced},\"ms\":{},\"cpuSeconds\":{}}}",
        started_at.elapsed().as_millis(),
        (cpu_time::cpu_ticks(&pid.to_string()) - cpu) as f64 / cpu_time::TICKS_PER_SECOND
    );
}

/// Connects all clients simultaneously, sends one get on each, and prints the time until all have a response.
pub fn connect(address: SocketAddr, clients: usize, pid: u32) {
    let call = Call::Range {
        serializable: false,
    };
    let requests = Requests::new(call, &address.to_string(), KEY_PREFIX, 0);
    let mut poll = Poll::new().expect("poll");
    let cpu = cpu_time::cpu_ticks(&pid.to_string());
    let own_cpu = cpu_time::cpu_ticks("self");
    let started_at = Instant::now();
    let mut connections: Vec<Connection> = (0..clients)
        .map(|at| {
            let mut connection = Connection::open(address);
            let interest = Interest::READABLE | Interest::WRITABLE;
            poll.registry()
                .register(&mut connection.wire.stream, Token(at), interest)
                .expect("register");
            assert!(
                connection.send(&requests, 0, 0),
                "a get fits in the flow control window"
            );
            connection.wire.flush();
            connection
        })
        .collect();
    let mut events = Events::with_capacity(1024);
    let mut ended = Vec::new();
    while ended.len() < clients {
        poll.poll(&mut events, None).expect("poll");
        for event in &events {
            let connection = &mut connections[event.token().0];
            if event.is_readable() {
                connection.receive(&mut ended);
            }
            connection.wire.flush();
        }
    }
    let ms = started_at.elapsed().as_secs_f64() * 1e3;
    let failed = ended.iter().filter(|end| end.code != 0).count();
    let seconds = |ticks: u64| ticks as f64 / cpu_time::TICKS_PER_SECOND;
    println!(
        "{{\"ms\":{ms:.3},\"failed\":{failed},\"cpuSeconds\":{},\"ownCpuSeconds\":{}}}",
        seconds(cpu_time::cpu_ticks(&pid.to_string()) - cpu),
        seconds(cpu_time::cpu_ticks("self") - own_cpu)
    );
}
