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
use crate::tls::{AcceptedConnection, HandshakeOutcome, HandshakePool, Rejected};

/// Accepted at once; more wait a turn.
const ACCEPTS_MAX: usize = 256;
/// When the process has no file descriptor left, or the HTTP server's backlog is full, this is tried again
/// after so long.
const RETRY_DELAY_US: u64 = 20_000;
/// Descriptors of a client that may speak HTTP/1.1, and of one that speaks HTTP/2.
pub(super) const DESCRIPTORS_HTTP: usize = 3;
const DESCRIPTORS_HTTP2: usize = 1;

impl Server {
    /// Descriptors that the clients take, or may take at any moment.
    pub(super) fn descriptors(&self) -> usize {
        let handshaking = self.handshakes.as_ref().map_or(0, |pool| pool.pending);
        let all = self.live_clients() + handshaking;
        (all - self.http2_clients) * DESCRIPTORS_HTTP + self.http2_clients * DESCRIPTORS_HTTP2
    }

    /// A client has gone, or takes less than it might have.
    pub(super) fn on_descriptors_freed(&mut self) {
        if std::mem::take(&mut self.at_descriptor_limit) {
            self.retry_at = Some(self.context.now);
        }
    }

    pub(super) fn live_clients(&self) -> usize {
        self.clients.len() - self.free.len() - self.freed.len()
    }

    pub(super) fn update_connection_count(&self) {
        let connections = self.live_clients() - self.relays.len();
        self.shared.counters.set_connections(connections);
    }

    /// Tries again what could not be done for want of descriptors or of room in a backlog.
    pub(super) fn retry(&mut self) {
        if self.retry_at.is_none_or(|at| self.context.now < at) {
            return;
        }
        self.retry_at = None;
        for index in 0..self.listeners.len() {
            self.accept(index);
        }
        for slot in std::mem::take(&mut self.awaiting_http_server) {
            self.mark_readable(slot);
        }
    }

    pub(super) fn schedule_retry(&mut self) {
        self.retry_at = Some(self.context.now + RETRY_DELAY_US);
    }

    pub(super) fn accept(&mut self, index: usize) {
        if self.close_at.is_some() {
            return;
        }
        for _ in 0..ACCEPTS_MAX {
            if self.descriptors() + DESCRIPTORS_HTTP > self.context.limits.descriptors_max {
                self.at_descriptor_limit = true;
                return;
            }
            match self.listeners[index].accept() {
                Ok((socket, remote)) => self.on_accepted(index, socket, remote),
                Err(error) => match error.kind() {
                    std::io::ErrorKind::WouldBlock => return,
                    std::io::ErrorKind::Interrupted | std::io::ErrorKind::ConnectionAborted => {}
                    // No file descriptor or memory: clients in the backlog wait until there is.
                    _ => break,
                },
            }
        }
        self.schedule_retry();
    }

    /// Starts the TLS handshake for a new connection, or admits it directly if the listener does not use TLS.
    fn on_accepted(&mut self, listener: usize, socket: Socket, remote: String) {
        match (&mut self.handshakes, self.listener_configs[listener].tls) {
            (Some(handshakes), tls @ (Tls::Optional | Tls::Required)) => {
                handshakes.submit(AcceptedConnection {
                    socket,
                    remote,
                    listener,
                    accepts_plain: tls == Tls::Optional,
                    checks_host: self.listener_configs[listener].checks_hosts,
                })
            }
            _ => self.admit(listener, socket, remote, String::new()),
        }
    }

    /// Lets those in that have shaken hands, and tells of those that may not.
    pub(super) fn process_handshake_results(&mut self) {
        let outcomes = self.handshakes.as_mut().map(HandshakePool::take_outcomes);
        for outcome in outcomes.into_iter().flatten() {
            match outcome {
                HandshakeOutcome::Admitted(client) if self.close_at.is_none() => {
                    self.admit(
                        client.listener,
                        client.socket,
                        client.remote,
                        client.common_name,
                    );
                }
                HandshakeOutcome::Admitted(_) | HandshakeOutcome::Closed => {
                    self.on_descriptors_freed()
                }
                HandshakeOutcome::Rejected(rejected) => {
                    self.on_descriptors_freed();
                    self.report_rejection(&rejected);
                }
            }
        }
    }

    fn report_rejection(&mut self, rejected: &Rejected) {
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
    pub(super) fn allocate_slot(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() as u32 - 1
        })
    }

    fn admit(&mut self, listener: usize, mut socket: Socket, remote: String, common_name: String) {
        let slot = self.allocate_slot();
        if socket
            .register(self.poll.registry(), self.token(slot, Side::Client))
            .is_err()
        {
            return self.free.push(slot);
        }
        // What came with the end of a handshake has been read already: no event tells of it.
        let may_have_buffered_data = matches!(socket, Socket::Tls(_));
        self.clients[slot as usize] = Some(Client {
            common_name,
            since: self.context.now,
            ..Client::new(socket, remote, listener)
        });
        self.update_connection_count();
        if may_have_buffered_data {
            self.mark_readable(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::connection::Connection;
    use crate::edge::server::PREFACE_TIMEOUT_US;
    use crate::edge::socket_io::ClientState;
    use crate::edge::tests::server;
    use mio::net::UnixStream;

    #[test]
    fn keeps_a_silent_client_until_the_descriptor_limit_is_reached() {
        let mut server = server().0;
        let (_client, socket) = UnixStream::pair().expect("a pair");
        server.admit(0, Socket::Unix(socket), "@".into(), String::new());
        server.context.now += 10 * PREFACE_TIMEOUT_US;
        server.tick();
        assert_eq!(server.live_clients(), 1);
        server.at_descriptor_limit = true;
        server.tick();
        assert_eq!(server.live_clients(), 0);
    }

    #[test]
    fn skips_connection_ids_in_use_after_wraparound() {
        let mut server = server().0;
        let (_client, socket) = UnixStream::pair().expect("a pair");
        server.admit(0, Socket::Unix(socket), "@".into(), String::new());
        let open = Connection::new(0, server.new_connection_id(), &server.context);
        server.clients[0].as_mut().expect("admitted").state = ClientState::Http2(Box::new(open));
        server.next_connection = u32::MAX;
        assert_eq!(server.new_connection_id(), u32::MAX);
        assert_eq!(server.new_connection_id(), 2);
    }
}
