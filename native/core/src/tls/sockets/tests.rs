//! Both ends of connections, as JavaScript has them.

use super::*;
use std::io::Write;
use std::sync::mpsc::{Receiver, channel};

const CA: &[u8] = include_bytes!("../testdata/ca.pem");
const OWN: &[u8] = include_bytes!("../testdata/client.pem");
const OWN_KEY: &[u8] = include_bytes!("../testdata/client.key");

/// Of members that show one certificate, with the common name "client", and take only those with `common_name`.
fn settings(common_name: &str) -> Settings {
    Settings {
        certificate: OWN.into(),
        key: OWN_KEY.into(),
        trusted_cas: Some(CA.into()),
        revocation_list: None,
        allowed_hostnames: vec![],
        allowed_common_names: vec![common_name.into()],
        allows_tls12: true,
        allows_tls13: true,
        cipher_suites: vec![],
        names_users: false,
    }
}

struct Rig {
    sockets: TlsSockets,
    woken: Receiver<()>,
    port: u16,
    dialling: DialRules,
}

impl Rig {
    fn new(listening: &str, dialling: &str) -> Rig {
        let (wake, woken) = channel();
        let wake = Box::new(move || wake.send(()).expect("the test goes on"));
        let sockets = TlsSockets::start(Some(&settings(listening)), wake);
        let sockets = sockets.expect("good settings");
        let address = Address::Tcp {
            host: "127.0.0.1".into(),
            port: 0,
        };
        let bound = sockets.listen(&address, true).expect("a free port");
        let port = bound.parse::<SocketAddr>().expect("an address").port();
        Rig {
            sockets,
            woken,
            dialling: DialRules::new(&settings(dialling), vec![]).expect("good settings"),
            port,
        }
    }

    fn dial(&self, port: u16) -> UnixStream {
        let destination = Destination {
            address: Address::Tcp {
                host: "localhost".into(),
                port,
            },
            server_name: "localhost".into(),
            local: None,
        };
        self.sockets
            .dial(destination, self.dialling.clone())
            .expect("a pair")
            .1
            .into()
    }

    /// What is told next.
    fn news(&self) -> News {
        self.woken.recv().expect("the sockets are there");
        self.sockets.take()
    }

    /// Both ends of a connection.
    fn connected(&self) -> (UnixStream, UnixStream) {
        let dialled = self.dial(self.port);
        let accepted = self.news().accepted.pop().expect("somebody has come");
        assert_eq!(accepted.listener, 0);
        (dialled, accepted.plain.into())
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.sockets.close();
    }
}

fn bytes(count: u32) -> Vec<u8> {
    (0..count).map(|number| (number % 251) as u8).collect()
}

#[test]
fn bytes_go_both_ways_and_then_the_end() {
    let rig = Rig::new("client", "client");
    let (mut dialled, mut accepted) = rig.connected();
    dialled.write_all(b"question").expect("taken");
    let mut question = [0; 8];
    accepted.read_exact(&mut question).expect("it comes");
    assert_eq!(&question, b"question");
    let sent = bytes(3_000_000);
    let answer = sent.clone();
    let writer = std::thread::spawn(move || accepted.write_all(&answer));
    let mut received = Vec::new();
    dialled.read_to_end(&mut received).expect("all of it");
    assert!(received == sent, "it is not what was sent");
    writer.join().expect("no panic").expect("taken");
}

#[test]
fn who_reads_nothing_is_sent_no_more_than_sockets_hold() {
    let rig = Rig::new("client", "client");
    let (mut dialled, mut accepted) = rig.connected();
    let sent = bytes(64 << 20);
    // Nothing is taken for so long: all that holds anything is full.
    let patience = Some(Duration::from_millis(500));
    dialled.set_write_timeout(patience).expect("a socket");
    let mut taken = 0;
    while let Ok(count) = dialled.write(&sent[taken..])
        && count > 0
    {
        taken += count;
    }
    assert!(taken < sent.len(), "{taken} bytes wait somewhere");
    drop(dialled);
    let mut received = Vec::new();
    accepted.read_to_end(&mut received).expect("all of it");
    assert!(received == sent[..taken], "it is not what was sent");
}

#[test]
fn who_is_refused_hears_why() {
    let reasons = |listening: &str, dialling: &str| {
        let rig = Rig::new(listening, dialling);
        let _plain = rig.dial(rig.port);
        let (mut server, mut client) = (None, None);
        while server.is_none() || client.is_none() {
            let mut news = rig.news();
            server = server.or(news.rejected.pop().map(|rejected| rejected.why));
            client = client.or(news.failed.pop().map(|failed| failed.why));
        }
        (server.unwrap_or_default(), client.unwrap_or_default())
    };
    let refusal = || "client certificate authentication failed".to_string();
    let alert = || "remote error: tls: bad certificate".to_string();
    assert_eq!(reasons("other", "client"), (refusal(), alert()));
    assert_eq!(reasons("client", "other"), (alert(), refusal()));
}

#[test]
fn a_port_where_nobody_listens_is_told_by_the_systems_number() {
    let rig = Rig::new("client", "client");
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = free.local_addr().expect("bound").port();
    drop(free);
    let _plain = rig.dial(port);
    let failed = rig.news().failed.pop().expect("nobody is there");
    assert_eq!((failed.dial, failed.errno), (0, libc::ECONNREFUSED));
}
