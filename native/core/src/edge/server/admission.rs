//! Accepts client connections, within a budget of file descriptors, and assigns them to the edge threads.
//!
//! One thread accepts for all, so the budget needs no lock. A connection goes to the thread that has the fewest, and
//! stays there. Their current load would be a poor guide, because most clients connect long before they are busy.
//!
//! The process reserves some descriptors for its own files, because the member exits if the WAL cannot open its next
//! segment. As in etcd, clients beyond the limit wait in the listen backlog until other clients disconnect.
//!
//! Each client uses one descriptor. A small part of the budget is set aside for the Unix sockets that connect HTTP/1.1
//! clients to the HTTP server. Further HTTP/1.1 clients use channels (`channel.rs`), which are slower but need none.
//!
//! The listeners share most of the budget. Each also has a reserve, which it uses only while the shared part is full.
//! So whatever the clients of one address do, an operator or a probe can still connect to another.

use super::config::Tls;
use super::state::{ACCEPTOR, Client, Server};
use crate::edge::batch::{call_kind, put_metadata, tag};
use crate::edge::http1::splice::Side;
use crate::edge::inbox::Notice;
use crate::edge::socket::Socket;
use crate::tls::{AcceptedConnection, Admitted, HandshakeOutcome, HandshakePool, Rejected};
use std::sync::atomic::Ordering::Relaxed;

/// Maximum number of connections accepted from a listener at a time. The rest are accepted on the next retry.
const ACCEPTS_MAX: usize = 256;
/// Microseconds to wait before retrying when the process is out of file descriptors or the HTTP server's backlog is
/// full.
const RETRY_DELAY_US: u64 = 20_000;
/// The sockets between the edge and the HTTP server may use one in this many descriptors.
const HTTP_SOCKETS_RATIO: usize = 16;
/// Each listener's reserve is one in this many descriptors, within the following bounds.
const RESERVE_RATIO: usize = 64;
const RESERVE_MIN: usize = 16;
const RESERVE_MAX: usize = 128;

/// The part of the budget that a descriptor is taken from.
#[derive(PartialEq, Eq)]
enum Pool {
    Shared,
    Reserve,
}

impl Server {
    /// Returns the maximum number of Unix socket connections to the HTTP server. Each uses two descriptors.
    fn http_sockets_max(&self) -> usize {
        self.context.limits.descriptors_max / HTTP_SOCKETS_RATIO / 2
    }

    /// Returns whether a client may connect to the HTTP server through a Unix socket, and not only through a channel.
    pub(super) fn has_http_socket(&self) -> bool {
        self.live_clients() - self.http2_clients <= self.http_sockets_max() / self.shared.threads()
    }

    /// Returns the pool that has a descriptor for another client of this listener, if any.
    fn available_pool(&self, listener: usize) -> Option<Pool> {
        let budget = self.context.limits.descriptors_max - 2 * self.http_sockets_max();
        let listeners = self.reserve_used.len();
        let reserve = (budget / RESERVE_RATIO)
            .clamp(RESERVE_MIN, RESERVE_MAX)
            .min(budget / 2 / listeners);
        let handshaking = self.handshakes.as_ref().map_or(0, |pool| pool.pending);
        let used = self.assigned.iter().sum::<usize>() + handshaking;
        let reserved: usize = self.reserve_used.iter().map(|used| reserve - used).sum();
        if used + reserved < budget {
            return Some(Pool::Shared);
        }
        (self.reserve_used[listener] < reserve).then_some(Pool::Reserve)
    }

    /// Returns a closed connection's descriptor to its listener's reserve, or else to any reserve that is not full.
    /// Resumes accepting if the limit had been reached.
    fn release_descriptor(&mut self, listener: usize) {
        let (before, from_own) = self.reserve_used.split_at_mut(listener);
        if let Some(used) = from_own.iter_mut().chain(before).find(|used| **used > 0) {
            *used -= 1;
        }
        if self.shared.at_descriptor_limit.swap(false, Relaxed) {
            self.retry_at = Some(self.context.now);
        }
    }

    pub(super) fn live_clients(&self) -> usize {
        self.clients.len() - self.free.len() - self.freed.len()
    }

    pub(super) fn update_connection_count(&self) {
        let connections = self.live_clients() - self.relays.len();
        self.context.counters.set_connections(connections);
    }

    /// When the retry time has come, retries the accepts and connects that failed for lack of descriptors or backlog
    /// space.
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
        if !self.is_listening(index) {
            return;
        }
        for _ in 0..ACCEPTS_MAX {
            let Some(pool) = self.available_pool(index) else {
                self.shared.at_descriptor_limit.store(true, Relaxed);
                return;
            };
            match self.listeners[index].as_ref().expect("listening").accept() {
                Ok((socket, remote)) => {
                    self.reserve_used[index] += usize::from(pool == Pool::Reserve);
                    self.on_accepted(index, socket, remote);
                }
                Err(error) => match error.kind() {
                    std::io::ErrorKind::WouldBlock => return,
                    std::io::ErrorKind::Interrupted | std::io::ErrorKind::ConnectionAborted => {}
                    // Out of file descriptors or memory. Clients wait in the backlog until the retry.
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
            _ => self.assign(Admitted {
                socket,
                remote,
                listener,
                common_name: String::new(),
            }),
        }
    }

    /// Admits clients whose TLS handshake succeeded, and reports the rejected ones to JavaScript.
    pub(super) fn process_handshake_results(&mut self) {
        let outcomes = self.handshakes.as_mut().map(HandshakePool::take_outcomes);
        for outcome in outcomes.into_iter().flatten() {
            match outcome {
                HandshakeOutcome::Admitted(client) if self.is_listening(client.listener) => {
                    self.assign(client);
                }
                HandshakeOutcome::Admitted(client) => self.release_descriptor(client.listener),
                HandshakeOutcome::Closed { listener } => self.release_descriptor(listener),
                HandshakeOutcome::Rejected(rejected) => {
                    self.release_descriptor(rejected.listener);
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

    /// Returns an unused slot in `clients`.
    pub(super) fn allocate_slot(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() as u32 - 1
        })
    }

    /// Passes a connection to the thread that has the fewest. Of several, it is the one that has waited longest for a new
    /// connection, so that older, idle connections do not make a busy client's connections share a thread.
    pub(super) fn assign(&mut self, client: Admitted) {
        let (position, &thread) = (self.assignment_order.iter().enumerate())
            .min_by_key(|&(_, &thread)| self.assigned[thread])
            .expect("at least one thread");
        self.assigned[thread] += 1;
        self.assignment_order[position..].rotate_left(1);
        self.notify(thread, Notice::Serve(client));
    }

    /// Called after a connection's socket has been closed.
    pub(super) fn report_closed(&mut self, listener: usize) {
        let thread = self.thread;
        self.notify(ACCEPTOR, Notice::Closed { thread, listener });
    }

    pub(super) fn notify(&mut self, thread: usize, notice: Notice) {
        if thread == self.thread {
            self.handle_notice(notice);
        } else {
            self.shared.notify(thread, notice);
        }
    }

    pub(super) fn handle_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Serve(client) => self.admit(client),
            Notice::Redirect => self.redirect_clients(),
            Notice::Offline => self.drop_offline_clients(),
            Notice::Shutdown(request) => self.requested_shutdown = Some(request),
            Notice::Closed { thread, listener } => {
                self.assigned[thread] -= 1;
                self.release_descriptor(listener);
            }
        }
    }

    fn admit(&mut self, client: Admitted) {
        let Admitted {
            mut socket,
            remote,
            listener,
            common_name,
        } = client;
        let slot = self.allocate_slot();
        if socket
            .register(&self.registry, self.token(slot, Side::Client))
            .is_err()
        {
            drop(socket);
            self.report_closed(listener);
            return self.free.push(slot);
        }
        // Data that arrived with the end of the TLS handshake is already buffered, so no poll event will announce it.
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
    use crate::edge::http2::connection::Connection;
    use crate::edge::server::event_loop::PREFACE_TIMEOUT_US;
    use crate::edge::server::state::ClientState;
    use crate::edge::server::tests::{connect, server};

    #[test]
    fn keeps_a_silent_client_until_the_descriptor_limit_is_reached() {
        let mut server = server().0;
        let _client = connect(&mut server);
        server.context.now += 10 * PREFACE_TIMEOUT_US;
        server.tick();
        assert_eq!(server.live_clients(), 1);
        server.shared.at_descriptor_limit.store(true, Relaxed);
        server.tick();
        assert_eq!(server.live_clients(), 0);
    }

    #[test]
    fn skips_connection_ids_in_use_after_wraparound() {
        let mut server = server().0;
        let _client = connect(&mut server);
        let open = Connection::new(0, server.new_connection_id(), &server.context);
        server.clients[0].as_mut().expect("admitted").state = ClientState::Http2(Box::new(open));
        server.next_connection = u32::MAX;
        assert_eq!(server.new_connection_id(), u32::MAX);
        assert_eq!(server.new_connection_id(), 2);
    }
}
