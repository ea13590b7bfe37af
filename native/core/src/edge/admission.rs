//! Who is let in: accepting connections as far as file descriptors go.
//!
//! The process keeps some descriptors for its own files: a log that cannot open its next segment ends the member. So,
//! as in etcd, clients beyond a number wait in the listener's backlog until others go. A client of HTTP/1.1 takes three
//! (its socket, and both ends of the one to the HTTP server), and each counts as one until it is known to be none.

use super::Tls;
use super::batch::{call_kind, put_metadata, tag};
use super::http1::splice::Side;
use super::server::Server;
use super::socket::Socket;
use super::socket_io::Client;
use crate::tls::{Arrival, Handshakes, Outcome, Rejected};

/// Accepted at once; more wait a turn.
const ACCEPTS_MAX: usize = 256;
/// When the process has no file descriptor left, or the HTTP server's backlog is full, this is tried again
/// after so long.
const AGAIN_AFTER: u64 = 20_000;
/// Descriptors of a client that may speak HTTP/1.1, and of one that speaks HTTP/2.
pub(super) const DESCRIPTORS_HTTP: usize = 3;
const DESCRIPTORS_HTTP2: usize = 1;

impl Server {
    /// Descriptors that the clients take, or may take at any moment.
    pub(super) fn descriptors(&self) -> usize {
        let arriving = self.handshakes.as_ref().map_or(0, |one| one.pending);
        let all = self.live_clients() + arriving;
        (all - self.http2_clients) * DESCRIPTORS_HTTP + self.http2_clients * DESCRIPTORS_HTTP2
    }

    /// A client has gone, or takes less than it might have.
    pub(super) fn has_more_room(&mut self) {
        if std::mem::take(&mut self.crowded) {
            self.again = Some(self.context.now);
        }
    }

    pub(super) fn live_clients(&self) -> usize {
        self.clients.len() - self.free.len() - self.freed.len()
    }

    pub(super) fn count_clients(&self) {
        let connections = self.live_clients() - self.relays.len();
        self.shared.counters.set_connections(connections);
    }

    /// Tries again what could not be done for want of descriptors or of room in a backlog.
    pub(super) fn retry(&mut self) {
        if self.again.is_none_or(|at| self.context.now < at) {
            return;
        }
        self.again = None;
        for index in 0..self.listeners.len() {
            self.accept(index);
        }
        for slot in std::mem::take(&mut self.held) {
            self.read_again(slot);
        }
    }

    pub(super) fn try_again_later(&mut self) {
        self.again = Some(self.context.now + AGAIN_AFTER);
    }

    pub(super) fn accept(&mut self, index: usize) {
        if self.close_at.is_some() {
            return;
        }
        for _ in 0..ACCEPTS_MAX {
            if self.descriptors() + DESCRIPTORS_HTTP > self.context.limits.descriptors_max {
                self.crowded = true;
                return;
            }
            match self.listeners[index].accept() {
                Ok((socket, remote)) => self.welcome(index, socket, remote),
                Err(error) => match error.kind() {
                    std::io::ErrorKind::WouldBlock => return,
                    std::io::ErrorKind::Interrupted | std::io::ErrorKind::ConnectionAborted => {}
                    // No file descriptor or memory: clients in the backlog wait until there is.
                    _ => break,
                },
            }
        }
        self.try_again_later();
    }

    fn welcome(&mut self, door: usize, socket: Socket, remote: String) {
        match (&mut self.handshakes, self.doors[door].tls) {
            (Some(handshakes), tls @ (Tls::Both | Tls::Only)) => handshakes.begin(Arrival {
                socket,
                remote,
                door,
                accepts_plain: tls == Tls::Both,
                checks_host: self.doors[door].checks_hosts,
            }),
            _ => self.admit(door, socket, remote, String::new()),
        }
    }

    /// Lets those in that have shaken hands, and tells of those that may not.
    pub(super) fn take_handshakes(&mut self) {
        let outcomes = self.handshakes.as_mut().map(Handshakes::take);
        for outcome in outcomes.into_iter().flatten() {
            match outcome {
                Outcome::Admitted(one) if self.close_at.is_none() => {
                    self.admit(one.door, one.socket, one.remote, one.common_name);
                }
                Outcome::Admitted(_) | Outcome::Gone => self.has_more_room(),
                Outcome::Rejected(rejected) => {
                    self.has_more_room();
                    self.tell_of(&rejected);
                }
            }
        }
    }

    fn tell_of(&mut self, rejected: &Rejected) {
        let mut metadata = Vec::new();
        let mut put = |tag, value: &str| put_metadata(&mut metadata, tag, value.as_bytes());
        put(tag::REMOTE_ADDRESS, &rejected.remote);
        put(tag::SERVER_NAME, &rejected.server_name);
        put(tag::REASON, &rejected.why);
        if let Some(certificate) = &rejected.certificate {
            let addresses = certificate
                .extensions
                .ip_addresses
                .iter()
                .map(ToString::to_string);
            put(tag::IP_ADDRESSES, &addresses.collect::<Vec<_>>().join(","));
            put(tag::DNS_NAMES, &certificate.extensions.dns_names.join(","));
        }
        self.context
            .put_connection_record(0, call_kind::REJECTED, &metadata);
    }

    /// A place for a new client.
    pub(super) fn free_slot(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() as u32 - 1
        })
    }

    fn admit(&mut self, door: usize, mut socket: Socket, remote: String, common_name: String) {
        let slot = self.free_slot();
        if socket
            .register(self.poll.registry(), self.token(slot, Side::Client))
            .is_err()
        {
            return self.free.push(slot);
        }
        // What came with the end of a handshake has been read already: no event tells of it.
        let has_begun = matches!(socket, Socket::Tls(_));
        self.clients[slot as usize] = Some(Client {
            common_name,
            since: self.context.now,
            ..Client::new(socket, remote, door)
        });
        self.count_clients();
        if has_begun {
            self.read_again(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::connection::Connection;
    use crate::edge::server::PREFACE_WITHIN;
    use crate::edge::socket_io::Peer;
    use crate::edge::tests::server;
    use mio::net::UnixStream;

    #[test]
    fn a_client_that_says_nothing_stays_until_others_wait() {
        let mut server = server().0;
        let (_client, socket) = UnixStream::pair().expect("a pair");
        server.admit(0, Socket::Unix(socket), "@".into(), String::new());
        server.context.now += 10 * PREFACE_WITHIN;
        server.tick();
        assert_eq!(server.live_clients(), 1);
        server.crowded = true;
        server.tick();
        assert_eq!(server.live_clients(), 0);
    }

    #[test]
    fn numbers_of_connections_that_come_again_are_of_none_that_is_open() {
        let mut server = server().0;
        let (_client, socket) = UnixStream::pair().expect("a pair");
        server.admit(0, Socket::Unix(socket), "@".into(), String::new());
        let open = Connection::new(0, server.new_connection_id(), &server.context);
        server.clients[0].as_mut().expect("admitted").peer = Peer::Http2(Box::new(open));
        server.next_connection = u32::MAX;
        assert_eq!(server.new_connection_id(), u32::MAX);
        assert_eq!(server.new_connection_id(), 2);
    }
}
