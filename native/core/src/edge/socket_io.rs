//! What flows through the server's sockets: bytes in, calls out, and the replies' bytes out. With `replies.rs` the
//! other half of `server.rs`.

use super::batch::{call_kind, put_metadata, tag};
use super::connection::{Connection, Out, RECORDS_BYTES_MAX};
use super::context::Context;
use super::frame::PREFACE;
use super::http1::head::HEAD_BYTES_MAX;
use super::http1::relay::Spoken;
use super::http1::splice::{Rules, Security, Side, Splice, Step};
use super::server::{Server, mark};
use super::socket::{Received, Socket, read_some, write_some};
use mio::net::UnixStream;
use std::io::{self, Write};

/// Read at once from one socket, so that one client cannot keep the others waiting.
const READ_BYTES: usize = 64 << 10;
/// The start of a frame that the last read cut off.
const LEFTOVER_BYTES_MAX: usize = 16 << 10 | 16;
/// What the server's buffer for reading must hold.
pub const BUFFER_BYTES: usize = LEFTOVER_BYTES_MAX + READ_BYTES;
/// Written at once to one socket, for the same reason.
const WRITE_BYTES: usize = 256 << 10;
/// A client to whom more than this is on its way has long answers.
const SHORT_BYTES: usize = 64 << 10;
/// One turn writes to so many clients with long answers, which takes about 1 ms: requests and short answers do not wait
/// for all that ten clients list.
const LONG_WRITES_MAX: usize = 4;
/// Bytes of HTTP/1.1 requests that wait here; with more, heads must be short.
const HTTP_BYTES_MAX: usize = 64 << 20;

pub(super) const LIVE: &str = "the client is there";

/// What a client speaks.
pub enum Peer {
    /// Not known yet; these are the bytes so far.
    Unknown(Vec<u8>),
    Http2(Box<Connection>),
    Http1(Box<Splice>),
    /// It has been sent away, for an error or as the server stops, and is only listened to.
    Lingering {
        since: u64,
        out: Out,
    },
}

pub struct Client {
    pub socket: Socket,
    pub remote: String,
    /// Whom its certificate names, where that may stand for a user.
    pub common_name: String,
    /// Which listener it came by.
    pub door: usize,
    pub peer: Peer,
    /// The start of a frame whose rest has not come, or all that has come since `paused`.
    pub leftover: Vec<u8>,
    /// Whole frames are in `leftover`: they come before what the socket has.
    pub paused: bool,
    /// Its end has been announced, and no further event may come: it is read until the end is found.
    pub ending: bool,
    /// When it came, or first said something.
    pub since: u64,
    /// It is in `readable`.
    pub readable: bool,
    /// It is in `dirty`.
    pub dirty: bool,
    /// The socket takes no more bytes for now.
    pub full: bool,
}

impl Client {
    /// Of whom nothing is known yet.
    pub fn new(socket: Socket, remote: String, door: usize) -> Client {
        Client {
            socket,
            remote,
            common_name: String::new(),
            door,
            peer: Peer::Unknown(Vec::new()),
            leftover: Vec::new(),
            paused: false,
            ending: false,
            since: 0,
            readable: false,
            dirty: false,
            full: false,
        }
    }
}

impl Server {
    fn client(&mut self, slot: u32) -> &mut Client {
        self.clients[slot as usize].as_mut().expect(LIVE)
    }

    pub(super) fn read_all(&mut self) {
        let mut again = std::mem::take(&mut self.readable);
        let count = again.len();
        for place in 0..count {
            let slot = again[place];
            if !self.shared.may_read() {
                // They stay readable; the drain of the calls wakes this thread.
                self.readable.extend_from_slice(&again[place..count]);
                break;
            }
            self.read(slot);
            if self.context.records.len() > RECORDS_BYTES_MAX {
                self.hand_over();
            }
        }
        if self.readable.is_empty() {
            again.clear();
            self.readable = again;
        }
    }

    fn read(&mut self, slot: u32) {
        let Some(client) = self.clients[slot as usize].as_mut() else {
            return;
        };
        client.readable = false;
        if let Peer::Http1(splice) = &mut client.peer {
            let pressed = self.http_bytes >= HTTP_BYTES_MAX;
            let rules = Rules {
                head_bytes_max: if pressed { READ_BYTES } else { HEAD_BYTES_MAX },
                endless_paths: &self.endless_paths,
            };
            self.http_bytes -= splice.held_bytes();
            let step = splice.run(&mut client.socket, &mut self.buffer, &rules);
            self.http_bytes += splice.held_bytes();
            match step {
                Step::Over => return self.drop_client(slot),
                Step::More => self.read_again(slot),
                Step::Waits if splice.wants_server() => self.connect(slot),
                Step::Waits => {}
            }
            return self.relay_on(slot);
        }
        if client.full {
            // It takes no replies, so it may send nothing more. An event marks it again.
            return;
        }
        let kept = client.leftover.len();
        self.buffer[..kept].copy_from_slice(&client.leftover);
        if client.paused {
            mark(&mut client.readable, &mut self.readable, slot);
            return self.received(slot, kept);
        }
        let end = kept + READ_BYTES;
        match read_some(&mut client.socket, &mut self.buffer[kept..end]) {
            Received::Nothing => {}
            Received::End | Received::Failure => self.drop_client(slot),
            Received::Bytes(count) => {
                if kept + count == end || client.ending {
                    mark(&mut client.readable, &mut self.readable, slot);
                }
                self.received(slot, kept + count);
            }
        }
    }

    /// `length` bytes of a client are in `buffer`.
    fn received(&mut self, slot: u32, length: usize) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        client.leftover.clear();
        match &mut client.peer {
            Peer::Unknown(head) => {
                if head.is_empty() {
                    client.since = self.context.now;
                }
                head.extend_from_slice(&self.buffer[..length]);
                self.recognize(slot);
            }
            Peer::Http2(connection) => {
                match connection.receive(&self.buffer[..length], &mut self.context) {
                    Ok(taken) => {
                        client
                            .leftover
                            .extend_from_slice(&self.buffer[taken.bytes..length]);
                        client.paused = taken.paused;
                        if taken.paused {
                            mark(&mut client.readable, &mut self.readable, slot);
                        }
                    }
                    Err(_) => self.linger(slot),
                }
                self.mark_dirty(slot);
            }
            Peer::Http1(_) => unreachable!("it is read elsewhere"),
            Peer::Lingering { .. } => {}
        }
    }

    /// No open connection has it, however many there were.
    pub(super) fn new_connection_id(&mut self) -> u32 {
        loop {
            let id = self.next_connection;
            self.next_connection = id.checked_add(1).unwrap_or_else(|| {
                self.ids_come_again = true;
                1
            });
            let has = |client: &Client| matches!(&client.peer, Peer::Http2(one) if one.id == id);
            if !self.ids_come_again || !self.clients.iter().flatten().any(has) {
                return id;
            }
        }
    }

    /// Tells HTTP/2 from anything else by the first bytes. Without TLS, and so without ALPN, etcd takes all of it for gRPC.
    fn recognize(&mut self, slot: u32) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        let Peer::Unknown(head) = &mut client.peer else {
            return;
        };
        let head = std::mem::take(head);
        let compared = head.len().min(PREFACE.len());
        let door = &self.doors[client.door];
        let has_plain = matches!(client.socket, Socket::Tls(_)) && door.http_path.is_some();
        let spoken = match (door.grpc, has_plain) {
            (true, true) => Some(Spoken::Both),
            (true, false) => Some(Spoken::Grpc),
            (false, true) => Some(Spoken::Http),
            (false, false) => None,
        };
        let Some(spoken) = spoken.filter(|_| head[..compared] == PREFACE[..compared]) else {
            return self.recognize_http(slot, head);
        };
        if compared < PREFACE.len() {
            client.peer = Peer::Unknown(head);
            return;
        }
        let id = self.new_connection_id();
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        let mut connection = Box::new(Connection::new(slot, id, &self.context));
        if self.context.audit.is_some() {
            connection.remote.clone_from(&client.remote);
            connection.common_name.clone_from(&client.common_name);
        }
        connection.spoken = spoken;
        if self.close_at.is_some() {
            connection.announce_end(&self.context);
        }
        client.peer = Peer::Http2(connection);
        self.http2_clients += 1;
        let mut metadata = Vec::new();
        put_metadata(&mut metadata, tag::REMOTE_ADDRESS, client.remote.as_bytes());
        if !client.common_name.is_empty() {
            put_metadata(
                &mut metadata,
                tag::COMMON_NAME,
                client.common_name.as_bytes(),
            );
        }
        self.context
            .put_connection_record(id, call_kind::CONNECT, &metadata);
        self.has_more_room();
        let rest = head.len() - PREFACE.len();
        self.buffer[..rest].copy_from_slice(&head[PREFACE.len()..]);
        self.received(slot, rest);
    }

    /// What is not HTTP/2 with prior knowledge is HTTP/1.1, or refused as such.
    fn recognize_http(&mut self, slot: u32, head: Vec<u8>) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        if self.doors[client.door].http_path.is_none() {
            return self.drop_client(slot);
        }
        self.http_bytes += head.len();
        let security = match client.socket {
            Socket::Tls(_) if !client.common_name.is_empty() => Security::Named,
            Socket::Tls(_) => Security::Secure,
            _ => Security::Plain,
        };
        let mut splice = Box::new(Splice::new(head, security, client.remote.clone()));
        splice.ready(Side::Client, client.ending);
        client.peer = Peer::Http1(splice);
        mark(&mut client.readable, &mut self.readable, slot);
    }

    /// Lets a connection go on, also one in `held`.
    pub(super) fn read_again(&mut self, slot: u32) {
        if let Some(client) = self.clients[slot as usize].as_mut() {
            mark(&mut client.readable, &mut self.readable, slot);
        }
    }

    /// Connects an HTTP/1.1 client to the HTTP server.
    fn connect(&mut self, slot: u32) {
        let door = self.client(slot).door;
        let path = self.doors[door]
            .http_path
            .as_deref()
            .expect("served by HTTP");
        let mut server = match UnixStream::connect(path) {
            Ok(stream) => Socket::Unix(stream),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                // Its backlog is full.
                self.held.push(slot);
                return self.try_again_later();
            }
            Err(_) if self.close_at.is_none() => {
                self.ask_for_http();
                self.held.push(slot);
                return self.try_again_later();
            }
            Err(_) => return self.drop_client(slot),
        };
        let token = self.token(slot, Side::Server);
        if server.register(self.poll.registry(), token).is_err() {
            return self.drop_client(slot);
        }
        if let Peer::Http1(splice) = &mut self.client(slot).peer {
            splice.connected(server);
        }
        self.read_again(slot);
    }

    /// The HTTP server is started for its first client.
    fn ask_for_http(&mut self) {
        if !std::mem::replace(&mut self.asked_for_http, true) {
            self.context
                .put_connection_record(0, call_kind::HTTP_WANTED, &[]);
        }
    }

    pub(super) fn write_all(&mut self) {
        let mut dirty = std::mem::take(&mut self.dirty);
        let mut long = Vec::new();
        for slot in dirty.drain(..) {
            if self.has_long_answers(slot) {
                long.push(slot);
            } else {
                self.write(slot);
            }
        }
        if self.dirty.is_empty() {
            self.dirty = dirty;
        }
        let waiting = long.split_off(long.len().min(LONG_WRITES_MAX));
        for slot in long {
            self.write(slot);
        }
        // They come first next time.
        self.dirty.splice(..0, waiting);
        // Writing may have let waiting calls go.
        self.hand_over();
    }

    /// Whether the client takes long answers now.
    fn has_long_answers(&self, slot: u32) -> bool {
        let Some(client) = &self.clients[slot as usize] else {
            return false;
        };
        match &client.peer {
            Peer::Http2(connection) => !client.full && connection.unsent_bytes() > SHORT_BYTES,
            _ => false,
        }
    }

    fn write(&mut self, slot: u32) {
        let Some(client) = self.clients[slot as usize].as_mut() else {
            return;
        };
        client.dirty = false;
        let step = match &mut client.peer {
            Peer::Http2(connection) => {
                let (socket, full) = (&mut client.socket, &mut client.full);
                let step = write_replies(connection, socket, full, &mut self.context);
                if connection.drained() && connection.out.waiting() == 0 {
                    self.linger(slot);
                    return self.mark_dirty(slot);
                }
                step
            }
            Peer::Lingering { out, .. } => match write_out(&mut client.socket, out) {
                None => Step::Over,
                Some(all) => {
                    if all {
                        client.socket.shutdown_write();
                    }
                    Step::Waits
                }
            },
            _ => Step::Waits,
        };
        match step {
            Step::Over => self.drop_client(slot),
            Step::More => mark(&mut client.dirty, &mut self.dirty, slot),
            Step::Waits => {}
        }
    }

    /// The connection is over, and what was sent must still reach the client: a socket that is closed while the client
    /// sends is reset, and what the client has not read is lost.
    fn linger(&mut self, slot: u32) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        let Peer::Http2(connection) = &mut client.peer else {
            return;
        };
        connection.abandon(&mut self.context);
        let id = connection.id;
        let out = std::mem::take(&mut connection.out);
        client.paused = false;
        client.peer = Peer::Lingering {
            since: self.context.now,
            out,
        };
        self.context
            .put_connection_record(id, call_kind::DISCONNECT, &[]);
    }
}

/// Writes what waits, `WRITE_BYTES` at most: a client that takes replies as fast as they are written would hold up the
/// others.
fn write_replies(
    connection: &mut Connection,
    socket: &mut impl Write,
    full: &mut bool,
    context: &mut Context,
) -> Step {
    let mut written = 0;
    loop {
        connection.pump(context);
        let waiting = connection.out.waiting();
        if waiting == 0 {
            return Step::Waits;
        }
        if *full {
            return Step::Waits;
        }
        if written >= WRITE_BYTES {
            return Step::More;
        }
        match write_out(socket, &mut connection.out) {
            None => return Step::Over,
            Some(all) => *full = !all,
        }
        written += waiting - connection.out.waiting();
        connection.written();
    }
}

/// Writes once; whether the socket took all, `None` when it has failed.
fn write_out(socket: &mut impl Write, out: &mut Out) -> Option<bool> {
    if out.waiting() > 0 {
        let count = write_some(socket, &out.bytes[out.start..])?;
        out.taken(count);
    }
    Some(out.waiting() == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::tests::{Rig, SNAPSHOT, framed, server};
    use std::io::Read;

    /// Of more than 10 MiB, to a client whose windows let all of it through.
    fn snapshot_under_way() -> Rig {
        let mut rig = Rig::new(|_| {});
        rig.frame(4, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff])
            .frame(8, 0, 0, &0x7000_0000u32.to_be_bytes())
            .open(1, SNAPSHOT)
            .data(1, true, &framed(b""));
        rig.deliver().expect("valid");
        let id = rig.calls()[0];
        rig.reply(id, 1, 0, &vec![9; 11 << 20], b"");
        rig
    }

    #[test]
    fn a_client_that_takes_replies_as_they_are_written_leaves_others_their_turn() {
        let mut rig = snapshot_under_way();
        let (mut taken, mut full, mut turns) = (Vec::new(), false, 0);
        loop {
            let before = taken.len();
            let step = write_replies(&mut rig.connection, &mut taken, &mut full, &mut rig.context);
            let written = taken.len() - before;
            assert!(written <= WRITE_BYTES + (512 << 10), "{written} in a turn");
            turns += 1;
            match step {
                Step::More => {}
                Step::Waits => break,
                Step::Over => panic!("the connection goes on"),
            }
        }
        assert!(turns >= 7 && taken.len() > 10 << 20, "{turns} turns");
    }

    /// A socket that takes a little at a time.
    struct Slow(usize);

    impl Write for Slow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = bytes.len().min(50_000);
            self.0 += count;
            Ok(count)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn what_a_slow_network_has_taken_is_not_kept() {
        let mut rig = snapshot_under_way();
        let mut socket = Slow(0);
        while socket.0 < 10 << 20 {
            let mut full = false;
            write_replies(
                &mut rig.connection,
                &mut socket,
                &mut full,
                &mut rig.context,
            );
            assert!(full, "more waits than it takes");
            let held = rig.connection.out.bytes.len();
            assert!(held < 1 << 20, "{held} bytes after {}", socket.0);
        }
    }

    #[test]
    fn a_client_that_is_sent_away_closes_the_connection_itself() {
        let mut server = server().0;
        let (ours, mut reader) = UnixStream::pair().expect("sockets");
        let mut connection = Connection::new(0, 1, &server.context);
        connection.announce_end(&server.context);
        // The client does not answer the first GOAWAY.
        server.context.now = 5_000_000;
        connection.tick(&mut server.context);
        assert!(connection.drained());
        let mut client = Client::new(Socket::Unix(ours), String::new(), 0);
        client.peer = Peer::Http2(Box::new(connection));
        server.clients.push(Some(client));
        server.http2_clients = 1;
        server.mark_dirty(0);
        while server.is_busy() {
            server.write_all();
        }
        assert!(matches!(server.client(0).peer, Peer::Lingering { .. }));
        let mut sent = Vec::new();
        reader.read_to_end(&mut sent).expect("it has ended");
        assert!(!sent.is_empty());
        reader.write_all(&[0; 100]).expect("it is still read");
        drop(reader);
        // The first read finds what it has sent, the second its end.
        for _ in 0..2 {
            assert!(server.clients[0].is_some());
            server.read_again(0);
            server.read_all();
        }
        assert!(server.clients[0].is_none());
    }

    #[test]
    fn short_answers_wait_for_no_long_ones_which_have_their_turns() {
        let mut server = server().0;
        let mut readers = Vec::new();
        // The last one has a short answer.
        for slot in 0..=3 * LONG_WRITES_MAX as u32 {
            let (ours, reader) = UnixStream::pair().expect("sockets");
            let mut connection = Connection::new(slot, slot + 1, &server.context);
            let is_short = slot == 3 * LONG_WRITES_MAX as u32;
            connection.out.bytes = vec![0; if is_short { 100 } else { 2 * SHORT_BYTES }];
            let mut client = Client::new(Socket::Unix(ours), String::new(), 0);
            client.peer = Peer::Http2(Box::new(connection));
            server.clients.push(Some(client));
            server.mark_dirty(slot);
            readers.push(reader);
        }
        let mut have_some = || {
            let mut has_some = |reader: &mut UnixStream| reader.read(&mut [0; 1]).is_ok();
            let readers = readers.iter_mut();
            Vec::from_iter(readers.map(&mut has_some))
        };
        for turn in 1..=3 {
            server.write_all();
            let have_some = have_some();
            let (long, short) = have_some.split_at(3 * LONG_WRITES_MAX);
            assert!(short[0] || turn > 1);
            let count = turn * LONG_WRITES_MAX;
            assert!(long[..count].iter().all(|&has| has), "turn {turn}");
            assert!(!long[count..].iter().any(|&has| has), "turn {turn}");
        }
    }
}
