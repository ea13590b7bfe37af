//! Measures the lowest latency that this machine allows a request: loopback round trips and at most one durable write,
//! with no other work.
//!
//! `lower_bound <dir> <round-trips> <sync: 0|1> <rate> <count>`
//!
//! A request passes through a chain of threads that are connected by TCP, one per round trip. With `sync`, the last
//! one writes a 4 KiB block to a zero-filled file and calls fdatasync. `round-trips` is a list such as `2,3,3`, which
//! the requests cycle through. They have Poisson arrivals at `rate` per second, so that the threads sleep as long as a
//! server's do, or follow each other directly if `rate` is 0. Latency counts from the due time, but excludes the wait
//! for the previous request, which a server can avoid by batching. Prints the latencies in ms, as a JSON array.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use etcd_core::wal::{Access, AlignedBuffer, Disk, DiskFile, OsDisk};

const USAGE: &str = "usage: lower_bound <dir> <round-trips> <sync: 0|1> <rate> <count>";
const BLOCK_BYTES: usize = 4096;
/// About the size of a put with a value of 256 bytes. The first byte is the number of remaining round trips.
const MESSAGE_BYTES: usize = 320;

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, round_trips, sync, rate, count] = args.as_slice() else {
        panic!("{USAGE}");
    };
    let round_trips: Vec<u8> = round_trips
        .split(',')
        .map(|text| text.parse().ok().filter(|&trips| trips > 0).expect(USAGE))
        .collect();
    let rate: f64 = rate.parse().expect(USAGE);
    let count: usize = count.parse().expect(USAGE);
    let mut chain = None;
    for hop in 0..*round_trips.iter().max().expect(USAGE) {
        let path = Path::new(dir).join(format!("lower-bound-{hop}"));
        let file = (sync == "1").then(|| BlockFile::create(&path, count));
        chain = Some(start_hop(chain, file));
    }
    let latencies = send_requests(chain.expect(USAGE), &round_trips, rate, count);
    println!("{latencies:?}");
}

/// Returns the latency of each request in milliseconds.
fn send_requests(mut server: TcpStream, round_trips: &[u8], rate: f64, count: usize) -> Vec<f64> {
    let mut random = 1;
    let mut due = Instant::now();
    let mut message = [0; MESSAGE_BYTES];
    let measure = |&trips: &u8| {
        if rate > 0.0 {
            due += Duration::from_secs_f64(-next_uniform(&mut random).ln() / rate);
        }
        let now = Instant::now();
        std::thread::sleep(due.saturating_duration_since(now));
        message[0] = trips;
        round_trip(&mut server, &mut message);
        due.max(now).elapsed().as_secs_f64() * 1000.0
    };
    round_trips
        .iter()
        .cycle()
        .take(count)
        .map(measure)
        .collect()
}

/// Returns a number in (0, 1] from Knuth's 64-bit linear congruential generator.
fn next_uniform(state: &mut u64) -> f64 {
    *state = state
        .wrapping_mul(6_364_136_223_846_793_005)
        .wrapping_add(1_442_695_040_888_963_407);
    ((*state >> 11) + 1) as f64 / (1u64 << 53) as f64
}

fn round_trip(stream: &mut TcpStream, message: &mut [u8]) {
    stream.write_all(message).expect("send");
    stream.read_exact(message).expect("receive");
}

/// Starts a thread that forwards each request to `next` or completes it, and returns a connection to that thread.
fn start_hop(mut next: Option<TcpStream>, mut file: Option<BlockFile>) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").expect("listen");
    let client = TcpStream::connect(listener.local_addr().expect("address")).expect("connect");
    let (mut server, _) = listener.accept().expect("accept");
    for stream in [&client, &server] {
        stream.set_nodelay(true).expect("TCP_NODELAY");
    }
    std::thread::spawn(move || {
        let mut message = [0; MESSAGE_BYTES];
        while server.read_exact(&mut message).is_ok() {
            message[0] -= 1;
            if message[0] > 0 {
                round_trip(next.as_mut().expect("another hop"), &mut message);
            } else if let Some(file) = &mut file {
                file.append();
            }
            server.write_all(&message).expect("respond");
        }
    });
    client
}

/// A zero-filled file that is overwritten block by block, so that a sync writes no metadata.
struct BlockFile {
    file: Box<dyn DiskFile>,
    block: AlignedBuffer,
    offset: u64,
}

impl BlockFile {
    fn create(path: &Path, blocks: usize) -> Self {
        let zeros = OsDisk.create(path, Access::Buffered).expect("create");
        zeros
            .write_at(&vec![0; blocks * BLOCK_BYTES], 0)
            .expect("write");
        zeros.sync_data().expect("sync");
        let file = OsDisk
            .open(path, Access::Direct)
            .or_else(|_| OsDisk.open(path, Access::Buffered))
            .expect("open");
        let mut block = AlignedBuffer::new(BLOCK_BYTES);
        block.extend(&[7; BLOCK_BYTES]);
        Self {
            file,
            block,
            offset: 0,
        }
    }

    fn append(&mut self) {
        self.file
            .write_at(self.block.as_ref(), self.offset)
            .expect("write");
        self.file.sync_data().expect("sync");
        self.offset += BLOCK_BYTES as u64;
    }
}
