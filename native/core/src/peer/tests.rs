//! Tests of peer sockets on real socket pairs: ordering under backpressure, fairness, closing and deferred writes.

use super::*;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

/// Connects `socket` and returns the remote end.
fn connect(socket: &PeerSocket) -> UnixStream {
    let (near, far) = UnixStream::pair().expect("socket pair");
    near.set_nonblocking(true).expect("nonblocking");
    far.set_nonblocking(true).expect("nonblocking");
    socket.connect_fd(near.as_fd());
    far
}

fn has_work(sockets: &PeerSockets) -> bool {
    let mut descriptor = libc::pollfd {
        fd: sockets.poll_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    // SAFETY: the pointer refers to one valid `pollfd`.
    unsafe { libc::poll(&mut descriptor, 1, 0) == 1 }
}

/// Acts as the event loop until the set has no more work. Returns the records as (socket ID, data).
fn run(sockets: &PeerSockets, buffer_bytes: usize) -> Vec<(u32, Vec<u8>)> {
    let mut buffer = vec![0; buffer_bytes];
    let mut records = Vec::new();
    while has_work(sockets) {
        let length = sockets.receive(&mut buffer);
        let mut rest = &buffer[..length];
        while !rest.is_empty() {
            let word = |at: usize| u32::from_le_bytes(rest[at..at + 4].try_into().unwrap());
            let end = RECORD_HEADER_BYTES + word(4) as usize;
            records.push((word(0), rest[RECORD_HEADER_BYTES..end].to_vec()));
            rest = &rest[end.next_multiple_of(4)..];
        }
    }
    records
}

fn available(mut remote: &UnixStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = remote.read_to_end(&mut bytes);
    bytes
}

#[test]
fn sends_everything_in_order_when_the_peer_reads_slowly() {
    let sockets = PeerSockets::new().unwrap();
    let socket = sockets.open();
    let sent: Vec<u8> = (0..3_000_000u32).map(|i| (i % 251) as u8).collect();
    assert_eq!(socket.write(&sent[..10]), 10, "buffered until connected");
    let remote = connect(&socket);
    let mut received = Vec::new();
    let mut most_unsent = 0;
    for part in sent[10..].chunks(700_000) {
        most_unsent = most_unsent.max(socket.write(part));
        received.extend(available(&remote));
        run(&sockets, 8 << 10);
    }
    assert!(most_unsent > 0, "the socket never blocked");
    for _ in 0..1000 {
        received.extend(available(&remote));
        run(&sockets, 8 << 10);
    }
    assert_eq!(socket.unsent_bytes(), 0);
    assert!(received == sent);
}

#[test]
fn a_busy_socket_does_not_starve_another_and_data_precedes_the_close() {
    let sockets = PeerSockets::new().unwrap();
    let (busy, other) = (sockets.open(), sockets.open());
    let (mut busy_remote, mut other_remote) = (connect(&busy), connect(&other));
    busy_remote.write_all(&[7; 60_001]).unwrap();
    drop(busy_remote);
    other_remote.write_all(b"heartbeat").unwrap();
    let records = run(&sockets, 8 << 10);
    assert_eq!(records[1], (other.id(), b"heartbeat".to_vec()));
    assert_eq!(records.last(), Some(&(busy.id(), Vec::new())));
    let total: usize = records.iter().map(|(_, data)| data.len()).sum();
    assert_eq!(total, 60_001 + 9);
    assert_eq!((busy.failure(), busy.has_lost_bytes()), (None, false));
}

#[test]
fn reports_a_failed_connection_or_write_once() {
    let sockets = PeerSockets::new().unwrap();
    let (refused, broken) = (sockets.open(), sockets.open());
    refused.connect(Err(io::Error::from_raw_os_error(libc::ECONNREFUSED).into()));
    assert_eq!(run(&sockets, 8 << 10), [(refused.id(), Vec::new())]);
    assert_eq!(refused.failure().unwrap().errno, libc::ECONNREFUSED);
    drop(connect(&broken));
    assert_eq!(broken.write(b"lost"), 0);
    assert_eq!(run(&sockets, 8 << 10), [(broken.id(), Vec::new())]);
    assert!(broken.has_lost_bytes());
}

#[test]
fn a_closed_socket_rejects_a_late_connection() {
    let sockets = PeerSockets::new().unwrap();
    let socket = sockets.open();
    sockets.close(&socket);
    let mut remote = connect(&socket);
    assert_eq!(remote.read(&mut [0]).unwrap(), 0);
    assert_eq!(run(&sockets, 8 << 10), []);
}

#[test]
fn a_deferred_write_waits_for_its_token() {
    let sockets = PeerSockets::new().unwrap();
    let (first, second) = (sockets.open(), sockets.open());
    let (first_remote, second_remote) = (connect(&first), connect(&second));
    sockets.write_when_durable(&first, b"a", 1);
    sockets.write_when_durable(&first, b"b", 2);
    sockets.write_when_durable(&second, b"c", 2);
    sockets.write_when_durable(&first, b"d", 3);
    first.write(b"now");
    assert_eq!(available(&first_remote), b"now");
    sockets.on_durable(2);
    assert_eq!(available(&first_remote), b"ab");
    assert_eq!(available(&second_remote), b"c");
    sockets.on_durable(4);
    sockets.write_when_durable(&first, b"e", 4);
    sockets.write_when_durable(&first, b"f", 5);
    assert_eq!(available(&first_remote), b"de");
}
