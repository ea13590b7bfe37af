//! Tests of `TlsSockets` that use both plaintext ends of a connection, as JavaScript does.

use super::*;
use crate::peer::PeerSockets;
use crate::testing::TIMEOUT;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, channel};

const CA: &[u8] = include_bytes!("../testdata/ca.pem");
const OWN: &[u8] = include_bytes!("../testdata/client.pem");
const OWN_KEY: &[u8] = include_bytes!("../testdata/client.key");

/// Returns settings that present a certificate with the common name "client", and accept only `common_name`.
fn settings(common_name: &str) -> TlsSettings {
    TlsSettings {
        certificate: OWN.into(),
        key: OWN_KEY.into(),
        trusted_cas: Some(CA.into()),
        revocation_list: None,
        allowed_hostnames: vec![],
        allowed_common_names: vec![common_name.into()],
        allows_tls12: true,
        allows_tls13: true,
        cipher_suites: vec![],
        identifies_users: false,
    }
}

fn destination(port: u16) -> Destination {
    Destination {
        address: Address::Tcp {
            host: "localhost".into(),
            port,
        },
        server_name: "localhost".into(),
        local: None,
    }
}

struct Harness {
    sockets: TlsSockets,
    woken: Receiver<()>,
    port: u16,
    dialing: DialConfig,
}

impl Harness {
    fn new(listening: &str, dialing: &str) -> Harness {
        let (wake, woken) = channel();
        let wake = Box::new(move || wake.send(()).expect("the test is running"));
        let sockets = TlsSockets::start(Some(&settings(listening)), wake);
        let sockets = sockets.expect("valid settings");
        let address = Address::Tcp {
            host: "127.0.0.1".into(),
            port: 0,
        };
        let bound = sockets.listen(&address, false, true).expect("a free port");
        let port = bound.parse::<SocketAddr>().expect("an address").port();
        Harness {
            sockets,
            woken,
            dialing: DialConfig::new(&settings(dialing), vec![]).expect("valid settings"),
            port,
        }
    }

    fn dial(&self, port: u16) -> UnixStream {
        self.sockets
            .dial(destination(port), self.dialing.clone())
            .expect("a pair")
            .1
            .into()
    }

    /// Waits for the next events.
    fn events(&self) -> SocketEvents {
        self.woken.recv_timeout(TIMEOUT).expect("an event");
        self.sockets.take_events()
    }

    /// Opens a connection and returns both plaintext ends.
    fn connected(&self) -> (UnixStream, UnixStream) {
        let dialed = self.dial(self.port);
        let accepted = self
            .events()
            .accepted
            .pop()
            .expect("a connection was accepted");
        assert_eq!(accepted.listener, 0);
        let accepted = UnixStream::from(accepted.plain);
        for end in [&dialed, &accepted] {
            end.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        }
        (dialed, accepted)
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        self.sockets.close();
    }
}

fn bytes(count: u32) -> Vec<u8> {
    (0..count).map(|number| (number % 251) as u8).collect()
}

#[test]
fn forwards_data_in_both_directions_and_then_eof() {
    let harness = Harness::new("client", "client");
    let (mut dialed, mut accepted) = harness.connected();
    dialed.write_all(b"question").expect("write");
    let mut request = [0; 8];
    accepted.read_exact(&mut request).expect("read");
    assert_eq!(&request, b"question");
    let sent = bytes(3_000_000);
    let response = sent.clone();
    let writer = std::thread::spawn(move || accepted.write_all(&response));
    let mut received = Vec::new();
    dialed.read_to_end(&mut received).expect("read");
    assert!(received == sent, "received data differs from sent data");
    writer.join().expect("no panic").expect("write");
}

#[test]
fn applies_backpressure_when_the_receiver_does_not_read() {
    let harness = Harness::new("client", "client");
    let (mut dialed, mut accepted) = harness.connected();
    let sent = bytes(64 << 20);
    // If a write blocks for this long, all buffers are full.
    let timeout = Some(Duration::from_millis(500));
    dialed.set_write_timeout(timeout).expect("a socket");
    let mut written = 0;
    while let Ok(count) = dialed.write(&sent[written..])
        && count > 0
    {
        written += count;
    }
    assert!(written < sent.len(), "{written} bytes were buffered");
    drop(dialed);
    let mut received = Vec::new();
    accepted.read_to_end(&mut received).expect("read");
    assert!(
        received == sent[..written],
        "received data differs from sent data"
    );
}

#[test]
fn reports_a_rejection_on_both_sides() {
    let reasons = |listening: &str, dialing: &str| {
        let harness = Harness::new(listening, dialing);
        let _plain = harness.dial(harness.port);
        let (mut server, mut client) = (None, None);
        while server.is_none() || client.is_none() {
            let mut events = harness.events();
            server = server.or(events.rejected.pop().map(|rejected| rejected.why));
            client = client.or(events.failed.pop().map(|failed| failed.why));
        }
        (server.unwrap_or_default(), client.unwrap_or_default())
    };
    let rejection = || "client certificate authentication failed".to_string();
    let alert = || "remote error: tls: bad certificate".to_string();
    assert_eq!(reasons("other", "client"), (rejection(), alert()));
    assert_eq!(reasons("client", "other"), (alert(), rejection()));
}

#[test]
fn reports_the_errno_for_a_closed_port() {
    let harness = Harness::new("client", "client");
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = free.local_addr().expect("bound").port();
    drop(free);
    let _plain = harness.dial(port);
    let failed = harness.events().failed.pop().expect("the dial failed");
    assert_eq!((failed.dial, failed.errno), (0, libc::ECONNREFUSED));
}

/// Returns the socket ID and data of the next record from `sockets`.
fn next_record(sockets: &PeerSockets) -> (u32, Vec<u8>) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let (fd, events, revents) = (sockets.poll_fd(), libc::POLLIN, 0);
        let mut descriptor = libc::pollfd {
            fd,
            events,
            revents,
        };
        // SAFETY: the pointer refers to one valid `pollfd`.
        let ready = unsafe { libc::poll(&mut descriptor, 1, 60_000) };
        assert_eq!(ready, 1);
        if sockets.receive(&mut buffer) > 0 {
            let word = |at: usize| u32::from_le_bytes(buffer[at..at + 4].try_into().unwrap());
            return (word(0), buffer[8..8 + word(4) as usize].to_vec());
        }
    }
}

#[test]
fn a_detached_connection_continues_without_the_relay() {
    let harness = Harness::new("client", "client");
    let sockets = PeerSockets::new().unwrap();
    let (dialed, detached) = (sockets.open(), sockets.open());
    dialed.write(b"request");
    harness
        .sockets
        .dial_direct(destination(harness.port), harness.dialing.clone(), &dialed);
    let accepted = harness.events().accepted.pop().expect("accepted");
    let mut plain = UnixStream::from(accepted.plain);
    plain.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    plain.read_exact(&mut [0; 7]).expect("the request");
    detached.write(b"response");
    harness
        .sockets
        .detach(accepted.connection, detached.clone());
    assert_eq!(next_record(&sockets), (dialed.id(), b"response".to_vec()));
    assert_eq!(plain.read(&mut [0]).expect("EOF"), 0);
    sockets.close(&detached);
    assert_eq!(next_record(&sockets), (dialed.id(), Vec::new()));
}

#[test]
fn a_connection_with_blocked_output_is_closed_instead_of_detached() {
    let harness = Harness::new("client", "client");
    let _not_reading = harness.dial(harness.port);
    let accepted = harness.events().accepted.pop().expect("accepted");
    let mut plain = UnixStream::from(accepted.plain);
    // Write until every buffer on the way is full.
    plain
        .set_write_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    plain
        .write_all(&vec![0; 256 << 20])
        .expect_err("the buffers are smaller");
    let sockets = PeerSockets::new().unwrap();
    let detached = sockets.open();
    detached.write(b"response");
    harness
        .sockets
        .detach(accepted.connection, detached.clone());
    assert_eq!(next_record(&sockets), (detached.id(), Vec::new()));
}
