//! Tests of the HTTP/1.1 proxy between a client and an HTTP server, over Unix socket pairs.

use super::*;
use crate::edge::doorbell::Doorbell;
use crate::edge::http1::head::HEAD_BYTES_MAX;
use crate::edge::large_requests::Budget;
use mio::net::UnixStream;
use std::io::{Read, Write};
use std::net::Shutdown;

/// A client and an HTTP server, with the splice between them.
struct Harness {
    long_running_paths: Vec<String>,
    splice: Splice,
    socket: Socket,
    client: UnixStream,
    server: Option<UnixStream>,
    buffer: Vec<u8>,
    connects: usize,
}

impl Harness {
    fn new() -> Harness {
        let (client, socket) = UnixStream::pair().expect("a pair");
        Harness {
            long_running_paths: vec!["/endless".into()],
            splice: Splice::new(Vec::new(), Security::Plain, String::new()),
            socket: Socket::Unix(socket),
            client,
            server: None,
            buffer: vec![0; 64 << 10],
            connects: 0,
        }
    }

    fn step(&mut self) -> Step {
        let options = SpliceOptions {
            head_bytes_max: HEAD_BYTES_MAX,
            long_running_paths: &self.long_running_paths,
        };
        self.splice
            .run(&mut self.socket, &mut self.buffer, &options)
    }

    fn run(&mut self) -> Step {
        loop {
            self.splice.mark_ready(Side::Client, false);
            self.splice.mark_ready(Side::Server, false);
            match self.step() {
                Step::Yield => {}
                Step::Blocked if self.splice.wants_server() => {
                    let (ours, theirs) = UnixStream::pair().expect("a pair");
                    self.splice.connected(Socket::Unix(ours));
                    self.server = Some(theirs);
                    self.connects += 1;
                }
                step => return step,
            }
        }
    }

    /// Sends `text` from the client.
    fn client_send(&mut self, text: &str) -> Step {
        crate::testing::save_fuzz_input("http1", text.as_bytes());
        let mut rest = text.as_bytes();
        loop {
            match self.client.write(rest) {
                Ok(count) => rest = &rest[count..],
                Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock),
            }
            let step = self.run();
            if rest.is_empty() || step == Step::Closed {
                return step;
            }
        }
    }

    /// Returns the new data that the HTTP server has received.
    fn server_read(&mut self) -> String {
        self.run();
        self.server.as_mut().map(read_all).unwrap_or_default()
    }

    /// Sends `text` from the HTTP server.
    fn server_send(&mut self, text: &str) -> Step {
        crate::testing::save_fuzz_input("http1", text.as_bytes());
        let server = self.server.as_mut().expect("connected");
        server
            .write_all(text.as_bytes())
            .expect("the socket buffer has space");
        self.run()
    }

    /// Returns the new data that the client has received.
    fn client_read(&mut self) -> String {
        self.run();
        read_all(&mut self.client)
    }
}

fn read_all(socket: &mut UnixStream) -> String {
    let mut all = Vec::new();
    // The socket is non-blocking, so this returns after reading the available data.
    let _ = socket.read_to_end(&mut all);
    String::from_utf8(all).expect("text")
}

fn is_at_eof(socket: &mut UnixStream) -> bool {
    matches!(socket.read(&mut [0; 16]), Ok(0))
}

const GET: &str = "GET /a HTTP/1.1\r\nHost: x\r\n\r\n";
const HI: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi";
/// A streamed response with one message, as the HTTP server sends it. `CHUNKED` is what the client receives.
const STREAM: &str =
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n6\r\n\0\0\0\x02hi\r\n0\r\n\r\n";
const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n";

fn budget_for_one() -> LargeRequests {
    LargeRequests::new(Budget::new(1, [Doorbell::new(|| {})].into()).into(), 0)
}

#[test]
fn forwards_a_head_only_when_it_is_complete() {
    let mut harness = Harness::new();
    for byte in GET[..GET.len() - 1].chars() {
        harness.client_send(&byte.to_string());
        assert_eq!(harness.server_read(), "");
    }
    harness.client_send("\n");
    assert_eq!(harness.server_read(), GET);
    harness.server_send(HI);
    assert_eq!(harness.client_read(), HI);
}

#[test]
fn serves_pipelined_requests_one_at_a_time() {
    for (response, seen) in [(HI, HI), (STREAM, CHUNKED)] {
        let mut harness = Harness::new();
        let post = "POST /b HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc";
        harness.client_send(&format!("{GET}{post}{GET}"));
        assert_eq!(harness.server_read(), GET);
        for byte in response[..response.len() - 1].chars() {
            harness.server_send(&byte.to_string());
            assert_eq!(harness.server_read(), "");
        }
        harness.server_send(&response[response.len() - 1..]);
        assert_eq!(harness.client_read(), seen);
        assert_eq!(harness.server_read(), post);
        harness.server_send(response);
        assert_eq!(harness.server_read(), GET);
        harness.server_send(response);
        assert_eq!(harness.client_read(), seen.repeat(2));
        assert_eq!(harness.connects, 1);
    }
}

#[test]
fn applies_backpressure_when_the_client_does_not_read() {
    let mut harness = Harness::new();
    harness.client_send(GET);
    let long = "x".repeat(100_000);
    harness.server_send(&format!(
        "HTTP/1.1 200 OK\r\nContent-Length: 100000000\r\n\r\n{long}"
    ));
    let mut passed = long.len();
    loop {
        let server = harness.server.as_mut().expect("connected");
        match server.write(long.as_bytes()) {
            Ok(count) => passed += count,
            Err(_) => break,
        }
        harness.run();
    }
    assert!(harness.splice.to_client.len() <= 64 << 10);
    assert!(passed < 4 << 20, "{passed}");
    let mut got = 0;
    while got < passed {
        got += harness.client_read().len();
    }
}

#[test]
fn forwards_a_body_one_buffer_at_a_time() {
    let mut harness = Harness::new();
    harness.client_send("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n");
    assert!(harness.splice.take_share(0, &mut budget_for_one()));
    harness.run();
    harness.server_read();
    harness.buffer = vec![0; 16 << 10];
    harness
        .client
        .write_all(&[b'7'; 100_000])
        .expect("the socket buffer has space");
    harness.splice.mark_ready(Side::Client, false);
    let (mut moved, mut iterations) = (0, 0);
    loop {
        let step = harness.step();
        let count = read_all(harness.server.as_mut().expect("connected")).len();
        assert!(
            count <= harness.buffer.len(),
            "{count} bytes in one iteration"
        );
        moved += count;
        iterations += 1;
        if step != Step::Yield {
            break;
        }
    }
    assert_eq!((moved, iterations), (100_000, 7));
}

#[test]
fn reconnects_after_the_http_server_closes_an_idle_connection() {
    let mut harness = Harness::new();
    for round in 1..=3 {
        harness.client_send(GET);
        assert_eq!(harness.server_read(), GET);
        harness.server_send(HI);
        assert_eq!(harness.client_read(), HI);
        assert_eq!(harness.connects, round);
        harness.server = None;
        assert_eq!(harness.run(), Step::Blocked);
    }
    // The splice also closes an idle connection itself, before the HTTP server would.
    harness.client_send(GET);
    harness.server_send(HI);
    for _ in 0..SERVER_IDLE_SECS {
        assert!(harness.splice.on_second_tick());
    }
    assert!(
        is_at_eof(harness.server.as_mut().expect("connected")) || harness.splice.server.is_none()
    );
    harness.client_send(GET);
    assert_eq!(harness.connects, 5);
}

#[test]
fn closes_the_connection_after_a_truncated_response() {
    let short = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nh";
    for (part, seen) in [
        ("", ""),
        (short, short),
        (&STREAM[..STREAM.len() - 2], &CHUNKED[..CHUNKED.len() - 5]),
    ] {
        let mut harness = Harness::new();
        harness.client_send(GET);
        harness.server_send(part);
        harness.server = None;
        harness.run();
        assert_eq!(harness.client_read(), seen);
        assert!(is_at_eof(&mut harness.client));
    }
}

#[test]
fn closes_the_connection_if_the_client_does_not_want_keep_alive() {
    let close = "Connection: close\r\n";
    for (request, version, expected_header) in [
        (
            "GET /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
            "1.1",
            close,
        ),
        ("HEAD /a HTTP/1.0\r\n\r\n", "1.0", ""),
    ] {
        let mut harness = Harness::new();
        harness.client_send(&format!("{request}{GET}"));
        harness.server_read();
        harness.server_send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        assert_eq!(
            harness.server_read(),
            "",
            "the next request is not forwarded"
        );
        let seen = format!("HTTP/{version} 200 OK\r\nContent-Length: 0\r\n{expected_header}\r\n");
        assert_eq!(harness.client_read(), seen);
        assert!(is_at_eof(&mut harness.client));
        assert!(harness.splice.on_second_tick());
        assert!(!harness.splice.on_second_tick());
    }
}

#[test]
fn streams_to_an_http_1_0_client_without_chunks_and_then_closes() {
    let mut harness = Harness::new();
    harness.client_send("GET /a HTTP/1.0\r\n\r\n");
    harness.server_read();
    let (all_but_the_end, end) = STREAM.split_at(STREAM.len() - 5);
    harness.server_send(all_but_the_end);
    assert_eq!(harness.client_read(), "HTTP/1.0 200 OK\r\n\r\nhi");
    assert!(!is_at_eof(&mut harness.client));
    harness.server_send(end);
    assert_eq!(harness.client_read(), "");
    assert!(is_at_eof(&mut harness.client));
}

#[test]
fn responds_to_a_client_that_has_half_closed() {
    for respond_first in [false, true] {
        let mut harness = Harness::new();
        harness.client_send(&GET.repeat(2));
        harness.client.shutdown(Shutdown::Write).expect("open");
        if !respond_first {
            assert_eq!(harness.run(), Step::Blocked);
        }
        for round in 0..2 {
            assert_eq!(harness.server_read(), GET);
            assert!(!is_at_eof(harness.server.as_mut().expect("connected")));
            let step = harness.server_send(HI);
            assert_eq!(step == Step::Closed, round == 1);
        }
        assert_eq!(read_all(&mut harness.client), HI.repeat(2));
    }
}

#[test]
fn cancels_a_long_running_request_when_the_client_half_closes() {
    let endless = "GET /endless?a HTTP/1.1\r\nHost: x\r\n\r\n";
    let begun = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
    for response in ["", begun] {
        let mut harness = Harness::new();
        harness.client_send(endless);
        assert_eq!(harness.server_read(), endless);
        harness.server_send(response);
        harness.client.shutdown(Shutdown::Write).expect("open");
        assert_eq!(harness.run(), Step::Closed);
        assert!(is_at_eof(harness.server.as_mut().expect("connected")));
        let got = read_all(&mut harness.client);
        if response.is_empty() {
            assert!(got.starts_with("HTTP/1.1 499 "), "{got}");
        } else {
            assert_eq!(got, begun);
        }
    }
}

#[test]
fn aborts_the_request_when_the_client_disconnects() {
    let mut harness = Harness::new();
    harness.client_send(GET);
    harness.server_read();
    // Closing a socket that has unread data resets the connection.
    harness.server_send("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab");
    harness.client = UnixStream::pair().expect("a pair").0;
    assert_eq!(harness.run(), Step::Closed);
}

#[test]
fn waits_for_a_slow_client_to_read_the_end_of_a_response() {
    let mut harness = Harness::new();
    harness.client_send(GET);
    harness.server_read();
    harness.server_send("HTTP/1.1 200 OK\r\n\r\n");
    let long = "x".repeat(64 << 10);
    let mut sent = 0;
    while harness.splice.to_client.is_empty() {
        harness.server_send(&long);
        sent += long.len();
    }
    harness.server = None;
    harness.run();
    for _ in 0..10 * LINGER_SECS {
        assert!(harness.splice.on_second_tick());
    }
    let mut got = 0;
    while got < sent {
        let count = harness.client_read().len();
        assert!(count > 0, "{got} of {sent}");
        got += count;
    }
    assert!(is_at_eof(&mut harness.client));
}

#[test]
fn relayed_response_has_no_linger_timeout() {
    let mut harness = Harness::new();
    harness.splice = Splice::relayed(Vec::new(), Security::Plain, String::new());
    harness.client_send(GET);
    harness.server_read();
    harness.server_send("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nhi");
    harness.server = None;
    harness.run();
    harness.client_read();
    for _ in 0..10 * LINGER_SECS {
        assert!(harness.splice.on_second_tick());
    }
}

#[test]
fn enforces_the_size_limit_and_timeout_for_heads() {
    let mut harness = Harness::new();
    harness.client_send("GET / HTTP/1.1\r\nHost: x\r\n");
    harness.client_send(&"A: b\r\n".repeat(HEAD_BYTES_MAX / 6));
    assert!(
        harness
            .client_read()
            .starts_with("HTTP/1.1 431 Request Header Fields Too Large\r\n")
    );
    assert!(is_at_eof(&mut harness.client));
    assert_eq!(harness.connects, 0);

    let mut harness = Harness::new();
    assert_eq!(harness.client_send(""), Step::Blocked);
    for _ in 0..2 * HEAD_TIMEOUT_SECS {
        assert!(harness.splice.on_second_tick());
    }
    harness.client_send("G");
    for _ in 1..HEAD_TIMEOUT_SECS {
        assert!(harness.splice.on_second_tick());
    }
    assert!(!harness.splice.on_second_tick());
}

#[test]
fn forwards_chunked_bodies_and_rejects_malformed_ones() {
    let mut harness = Harness::new();
    harness.client_send(
        "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n",
    );
    assert_eq!(
        harness.server_read(),
        "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
    );
    harness.client_send("0003;x=\"y\"\r\nabc\r\n");
    assert_eq!(harness.server_read(), "3\r\nabc\r\n");
    harness.client_send("0\r\nHost: y\r\n\r\n");
    assert_eq!(harness.server_read(), "0\r\n\r\n");

    let mut harness = Harness::new();
    harness.client_send(
        "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nnonsense\r\n",
    );
    assert!(
        harness
            .client_read()
            .starts_with("HTTP/1.1 400 Bad Request\r\n")
    );
    assert!(is_at_eof(&mut harness.client));
}

#[test]
fn sends_100_continue() {
    let mut harness = Harness::new();
    harness.client_send(
        "POST / HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n",
    );
    assert_eq!(harness.client_read(), "HTTP/1.1 100 Continue\r\n\r\n");
    harness.client_send("ab");
    assert!(harness.server_read().ends_with("\r\n\r\nab"));
}

#[test]
fn passes_websocket_traffic_through_unchanged() {
    let mut harness = Harness::new();
    harness.client_send(
        "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
    );
    harness.server_read();
    harness.server_send("HTTP/1.1 101 Switching Protocols\r\n\r\nframe");
    assert!(harness.client_read().ends_with("\r\n\r\nframe"));
    harness.client_send("GET / HTTP/9");
    assert_eq!(harness.server_read(), "GET / HTTP/9");
    harness.server_send("more");
    assert_eq!(harness.client_read(), "more");
    harness.server = None;
    harness.run();
    assert!(is_at_eof(&mut harness.client));
}

#[test]
fn forwards_a_large_body_only_with_a_share() {
    let mut harness = Harness::new();
    let mut budget = budget_for_one();
    let other = budget.take(1, 1);
    let head = b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n";
    harness.client.write_all(head).expect("written");
    harness.run();
    assert!(!harness.splice.take_share(0, &mut budget));
    assert_eq!(harness.connects, 0);
    drop(other);
    assert_eq!(budget.next_turn(), Some(0));
    assert!(harness.splice.take_share(0, &mut budget));
    harness.run();
    assert_eq!(harness.connects, 1);
    assert!(budget.take(1, 1).is_none());
    // The body does not arrive, which must not block other clients.
    harness.splice.on_second_tick();
    assert_eq!(budget.next_turn(), Some(1));
}
