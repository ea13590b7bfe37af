//! Measures the highest rate at which this machine allows three members to store values, with no other work.
//!
//! `move_bytes <dir> <mebibytes>`
//!
//! A client streams bytes to a leader over loopback, which forwards them to two followers. Each of the three writes
//! them to a WAL file with direct I/O and a sync for each MiB, and to a database file through the page cache. Prints the
//! rate in MB/s. Run it under `time` to get the CPU time.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread::{self, Scope};
use std::time::Instant;

use etcd_core::wal::{Access, AlignedBuffer, Disk, OsDisk};

const USAGE: &str = "usage: move_bytes <dir> <mebibytes>";
const CHUNK_BYTES: usize = 1 << 20;
/// Number of chunks between two syncs of the database file.
const CHUNKS_PER_COMMIT: usize = 8;

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, chunks] = args.as_slice() else {
        panic!("{USAGE}");
    };
    let chunks: usize = chunks.parse().expect(USAGE);
    let start = Instant::now();
    thread::scope(|scope| {
        let start =
            |name, followers| start_member(scope, &Path::new(dir).join(name), chunks, followers);
        let followers = vec![start("follower-1", vec![]), start("follower-2", vec![])];
        let mut leader = start("leader", followers);
        let chunk = vec![7; CHUNK_BYTES];
        for _ in 0..chunks {
            leader.write_all(&chunk).expect("send");
        }
    });
    let megabytes = (chunks * CHUNK_BYTES) as f64 / 1e6;
    println!("{:.1} MB/s", megabytes / start.elapsed().as_secs_f64());
}

/// Starts a thread that receives, forwards and stores `chunks` chunks, and returns a connection to it.
fn start_member<'scope>(
    scope: &'scope Scope<'scope, '_>,
    path: &Path,
    chunks: usize,
    mut followers: Vec<TcpStream>,
) -> TcpStream {
    let create = |extension, access| {
        let path = path.with_extension(extension);
        let file = OsDisk.create(&path, access).expect("create");
        OsDisk.remove(&path).expect("remove");
        file
    };
    let (wal, database) = (
        create("wal", Access::Direct),
        create("db", Access::Buffered),
    );
    wal.allocate((chunks * CHUNK_BYTES) as u64)
        .expect("allocate");
    let listener = TcpListener::bind("127.0.0.1:0").expect("listen");
    let connection = TcpStream::connect(listener.local_addr().expect("address")).expect("connect");
    let (mut input, _) = listener.accept().expect("accept");
    scope.spawn(move || {
        let mut chunk = AlignedBuffer::new(CHUNK_BYTES);
        chunk.set_len(CHUNK_BYTES);
        for number in 1..=chunks {
            input.read_exact(chunk.as_mut()).expect("receive");
            for follower in &mut followers {
                follower.write_all(chunk.as_ref()).expect("forward");
            }
            let offset = ((number - 1) * CHUNK_BYTES) as u64;
            wal.write_at(chunk.as_ref(), offset).expect("write");
            wal.sync_data().expect("sync");
            database.write_at(chunk.as_ref(), offset).expect("write");
            if number % CHUNKS_PER_COMMIT == 0 || number == chunks {
                database.sync_data().expect("sync");
            }
        }
    });
    connection
}
