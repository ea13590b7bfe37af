//! A load generator for etcd's gRPC API. It runs on one thread, speaks HTTP/2 with prior knowledge, and times every
//! response. Unlike h2load, it uses a new key for each put, checks the `grpc-status` of every response, supports
//! streams and an open loop (a fixed request rate, timed from when each request was due), and needs less CPU.
//!
//! ```text
//! load address=127.0.0.1:2379
//!   call=put|put-pod|range|serializable|list|list-keys|list-stream|count|grant|put-lease|fill|filled
//!   [connections=100] [streams=10] [warmup-ms=1000] [measure-ms=4000] [rate=0] [keys=500000] [prefix=key/]
//!   [value-bytes=256] [seed=1] [pid=0] [total=0] [first=0] [ttl=60] [limit=10000]
//!   [latencies=FILE] [answered=FILE] [timeline=FILE] [while=FILE]
//! ```
//!
//! Unary calls:
//!
//! - `range` and `serializable` read key 0.
//! - `list` reads the first `limit` keys. `list-keys` omits the values, and `list-stream` uses RangeStream.
//! - `grant` grants lease n, and `put-lease` puts key n with lease n.
//! - `fill` is a transaction of ten puts whose keys derive from its number, starting at `first`. `filled` reads a
//!   random key of the first `keys` fills.
//! - `put-pod` puts a 4,000-byte value like those that a kube-apiserver stores.
//!
//! Options:
//!
//! - `rate=0` selects the closed loop, in which every connection keeps `streams` requests in flight.
//! - `poisson=1` gives the open loop Poisson arrivals instead of evenly spaced ones.
//! - `total` ends the run after that many requests, all of which are measured.
//! - `requests-max` ends the run early after that many requests, of which the warm-up gets at most a quarter.
//! - `while` ends the measurement as soon as that file is removed, or after `measure-ms` at the latest.
//! - `pid` is the server process. Its CPU time is sampled at the start and end of the measurement.
//! - For unary calls, `address` may list several members, across which the connections are spread, and `pid` several
//!   processes, whose CPU time is summed: `address=127.0.0.1:2379,127.0.0.1:3379 pid=17,18`.
//! - `cert=FILE key=FILE`, both PEM, enable TLS with that client certificate. The server is not verified.
//! - `server-name=HOST,…`, one for each address, enables TLS as etcdctl uses it. The server's certificate must be valid
//!   for that host and signed by a CA in `cacert=FILE` or, by default, in the system's trust store, unless
//!   `skip-verify=1` is given. `cert` and `key` are then optional.
//! - `token=TEXT` authenticates all calls with that token. `token=-` reads it from standard input instead, where other
//!   users cannot see it. For unary calls, each further line of input replaces the token.
//!
//! The result is printed as one line of JSON. The optional output files hold little-endian integers:
//!
//! - `latencies`: a u32 for each measured request, in units of 100 ns.
//! - `answered` (requires `total`): a u64 for request n, the time of its response in µs since the epoch.
//! - `timeline`: two such times for each successful request, ordered by response time: when it started (in the open
//!   loop, when it was due) and when its response arrived.
//!
//! Other modes:
//!
//! - `call=keepalive`: `streams` streams per connection, each with one keepalive in flight for a random one of `keys`
//!   leases.
//! - `call=snapshot`: downloads one snapshot.
//! - `call=connect`: `connections` clients connect simultaneously and send one get each.
//! - `call=watch watched=one-key|each-key|all-keys|lease-keys watches=N [drained=0] [from=REVISION] [answered=FILE
//!   ttl=N]`: see watch.rs. The last file is the one written by a `grant` run.
//! - `call=kubernetes [event-ttl=3600]`: simulates a kube-apiserver; see kubernetes/mod.rs.

mod arrivals;
mod calls;
mod connection;
mod cpu_time;
mod grpc_status;
mod http2;
mod kubernetes;
mod protobuf;
mod request;
mod run;
mod streams;
mod token;
mod transport;
mod upload;
mod wait;
mod watch;

use run::{Outcome, Settings};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

fn main() {
    // Expected failures, such as a closed connection, panic too. Their message is all that a user needs.
    std::panic::set_hook(Box::new(|panic| {
        let payload = panic.payload();
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or(payload.downcast_ref::<&str>().copied());
        eprintln!("{}", message.unwrap_or("unexpected error"));
    }));
    let arguments = Arguments::read();
    let addresses = arguments.addresses();
    let address = addresses[0];
    if arguments.0.contains_key("server-name") {
        transport::use_client_tls(&client_tls(&arguments, &addresses));
    } else if let Some(certificate) = arguments.0.get("cert") {
        transport::use_tls(certificate, arguments.text("key"));
    }
    match arguments.text("token") {
        "" => {}
        "-" => token::follow_stdin(),
        text => token::set(text.to_owned()),
    }
    match arguments.text("call") {
        "keepalive" => calls::keep_alive(&keep_alives(&arguments, address)),
        "snapshot" => calls::snapshot(address, arguments.number("pid", 0) as u32),
        "connect" => calls::connect(
            address,
            arguments.number("connections", 100) as usize,
            arguments.number("pid", 0) as u32,
        ),
        "watch" => watch::run(watches(&arguments, address)),
        "kubernetes" => kubernetes::run(&kubernetes::Settings {
            address,
            pid: arguments.number("pid", 0) as u32,
            seed: arguments.number("seed", 1),
            event_ttl: arguments.number("event-ttl", 3600),
        }),
        _ => unary(&arguments, addresses),
    }
}

fn client_tls<'a>(arguments: &'a Arguments, addresses: &[SocketAddr]) -> transport::ClientTls<'a> {
    let names: Vec<&str> = arguments.text("server-name").split(',').collect();
    assert!(
        names.len() == addresses.len(),
        "server-name= must have one host for each address"
    );
    let path = |name: &str| arguments.0.get(name).map(String::as_str);
    transport::ClientTls {
        server_names: addresses.iter().copied().zip(names).collect(),
        certificate: path("cert"),
        key: path("key"),
        trusted_cas: path("cacert"),
        skips_verification: arguments.number("skip-verify", 0) != 0,
    }
}

fn unary(arguments: &Arguments, addresses: Vec<SocketAddr>) {
    let ttl = arguments.number("ttl", 60);
    let limit = arguments.number("limit", 10_000);
    let settings = Settings {
        addresses,
        call: request::Call::of(arguments.text("call"), ttl, limit)
            .expect("call= must name a known call; see src/main.rs"),
        connections: arguments.number("connections", 100) as usize,
        streams: arguments.number("streams", 10) as usize,
        warmup: arguments.milliseconds("warmup-ms", 1000),
        measure: arguments.milliseconds("measure-ms", 4000),
        rate: arguments.number("rate", 0),
        is_poisson: arguments.number("poisson", 0) != 0,
        keys: arguments.number("keys", 500_000).max(1),
        first: arguments.number("first", 0),
        prefix: match arguments.text("prefix") {
            "" => request::KEY_PREFIX.to_owned(),
            prefix => prefix.to_owned(),
        },
        value_bytes: arguments.number("value-bytes", 256) as usize,
        seed: arguments.number("seed", 1),
        pids: arguments.pids(),
        total: arguments.number("total", 0),
        requests_max: arguments.number("requests-max", u64::MAX),
        while_file: arguments.0.get("while").map(PathBuf::from),
        keeps_timeline: arguments.0.contains_key("timeline"),
    };
    let outcome = run::run(&settings);
    if let Some(path) = arguments.0.get("latencies") {
        let bytes = outcome.latencies.iter().flat_map(|ns| ns.to_le_bytes());
        std::fs::write(path, bytes.collect::<Vec<u8>>()).expect("write the latencies");
    }
    for (name, times) in [
        ("answered", &outcome.response_times),
        ("timeline", &outcome.timeline),
    ] {
        if let Some(path) = arguments.0.get(name) {
            let bytes = times.iter().flat_map(|us| us.to_le_bytes());
            std::fs::write(path, bytes.collect::<Vec<u8>>()).expect("write the times");
        }
    }
    println!("{}", json(&outcome));
}

fn keep_alives(arguments: &Arguments, address: SocketAddr) -> calls::KeepAlives {
    calls::KeepAlives {
        address,
        connections: arguments.number("connections", 100) as usize,
        streams: arguments.number("streams", 10) as usize,
        leases: arguments.number("keys", 1).max(1),
        warmup: arguments.milliseconds("warmup-ms", 1000),
        measure: arguments.milliseconds("measure-ms", 4000),
        seed: arguments.number("seed", 1),
        pid: arguments.number("pid", 0) as u32,
    }
}

fn watches(arguments: &Arguments, address: SocketAddr) -> watch::Settings {
    let ttl_us = arguments.number("ttl", 60) * 1_000_000;
    let lease_ends = arguments.0.get("answered").map_or(Vec::new(), |path| {
        let bytes = std::fs::read(path).expect("read the times");
        let times = bytes.chunks_exact(8).map(|time| {
            let granted = u64::from_le_bytes(time.try_into().expect("8 bytes"));
            granted + ttl_us
        });
        times.collect()
    });
    watch::Settings {
        address,
        connections: arguments.number("connections", 100) as usize,
        streams: arguments.number("streams", 1) as usize,
        watches: arguments.number("watches", 1) as usize,
        watched: watch::Watched::of(arguments.text("watched"))
            .expect("watched= must be one-key, each-key, all-keys or lease-keys"),
        from: arguments.number("from", 0),
        drained: arguments.number("drained", 0) as usize,
        value_bytes: arguments.number("value-bytes", 256) as usize,
        pid: arguments.number("pid", 0) as u32,
        lease_ends,
    }
}

/// The command-line arguments, each of the form `name=value`.
struct Arguments(HashMap<String, String>);

impl Arguments {
    fn read() -> Arguments {
        let pairs = std::env::args().skip(1).map(|argument| {
            let (name, value) = argument.split_once('=').expect("arguments are name=value");
            (name.to_owned(), value.to_owned())
        });
        Arguments(pairs.collect())
    }

    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        let each = self.text("address").split(',');
        each.map(|address| address.parse().expect("address=IP:PORT,…"))
            .collect()
    }

    fn pids(&self) -> Vec<u32> {
        let each = self.text("pid").split(',').filter(|pid| !pid.is_empty());
        each.map(|pid| pid.parse().expect("pid=NUMBER,…")).collect()
    }

    fn milliseconds(&self, name: &str, default: u64) -> Duration {
        Duration::from_millis(self.number(name, default))
    }

    fn number(&self, name: &str, default: u64) -> u64 {
        self.0.get(name).map_or(default, |text| {
            text.parse()
                .unwrap_or_else(|_| panic!("{name} is not a number: {text}"))
        })
    }
}

fn json(outcome: &Outcome) -> String {
    let failed: Vec<String> = outcome
        .failed
        .iter()
        .map(|((code, message), count)| {
            let printable = message.replace(|each: char| !matches!(each, ' '..='~'), "?");
            let escaped = printable.replace('\\', "%5C").replace('"', "%22");
            format!("\"{code} {escaped}\":{count}")
        })
        .collect();
    let threads: Vec<String> = outcome
        .threads
        .iter()
        .map(|thread| {
            let (pid, id, name, ns) = (thread.pid, thread.id, &thread.name, thread.cpu_ns);
            format!("{{\"pid\":{pid},\"id\":{id},\"name\":\"{name}\",\"cpuNs\":{ns}}}")
        })
        .collect();
    format!(
        "{{\"seconds\":{:.6},\"completed\":{},\"succeededTotal\":{},\"failed\":{{{}}},\"unfinished\":{},\
         \"pauseMsMax\":{:.3},\"serverCpuSeconds\":{:.3},\"ownCpuSeconds\":{:.3},\"threads\":[{}]}}",
        outcome.seconds,
        outcome.completed,
        outcome.succeeded_total,
        failed.join(","),
        outcome.unfinished,
        outcome.pause_max as f64 / 1e6,
        outcome.server_cpu_seconds,
        outcome.own_cpu_seconds,
        threads.join(","),
    )
}
