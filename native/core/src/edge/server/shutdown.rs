//! Shuts an edge thread down: closes its listeners at once, and each connection once it has no call to wait for.

use super::state::{ACCEPTOR, ClientState, Closing, Server};
use crate::edge::inbox::{Notice, Shutdown};
use std::sync::Arc;

/// Interval between checks for connections that need not be waited for.
const CHECK_INTERVAL_US: u64 = 50_000;

impl Closing {
    pub(super) fn next_timer(&self) -> u64 {
        self.deadline.min(self.next_check)
    }

    /// Returns whether the client has a call in progress that gets the whole grace period.
    fn waits_for(&self, state: &ClientState, server: &Server) -> bool {
        match state {
            ClientState::Http2(connection) => connection.streams.values().any(|&id| {
                let call = server.context.calls.peek(id);
                // The virtual client of a relayed request is checked separately, and ends the call when it is dropped.
                call.is_http || self.is_stream.get(usize::from(call.method)) != Some(&true)
            }),
            ClientState::Http1(splice) => splice.current_path().is_some_and(|current| {
                let mut paths = self.request.stream_paths.iter();
                paths.all(|path| path.as_bytes() != current)
            }),
            ClientState::Unknown(_) | ClientState::Lingering { .. } => false,
        }
    }
}

impl Server {
    /// Starts a requested shutdown, or continues it.
    pub(super) fn run_shutdown(&mut self) {
        let now = self.context.now;
        if let Some(request) = self.requested_shutdown.take()
            && self.closing.is_none()
        {
            self.start_shutdown(request);
        }
        if let Some(closing) = &mut self.closing
            && now >= closing.next_check
        {
            closing.next_check = now + CHECK_INTERVAL_US;
            self.note_awaited_clients(Server::close_unawaited);
        }
    }

    pub(super) fn is_shutdown_complete(&self) -> bool {
        (self.closing.as_ref())
            .is_some_and(|closing| self.live_clients() == 0 || self.context.now >= closing.deadline)
    }

    fn start_shutdown(&mut self, request: Arc<Shutdown>) {
        self.listeners.clear();
        if self.thread == ACCEPTOR {
            for thread in ACCEPTOR + 1..self.shared.threads() {
                (self.shared).notify(thread, Notice::Shutdown(request.clone()));
            }
        }
        let methods = self.context.methods.iter();
        self.closing = Some(Closing {
            is_stream: Vec::from_iter(
                methods.map(|each| request.stream_paths.contains(&each.path)),
            ),
            deadline: self.context.now + request.grace_ms * 1000,
            next_check: self.context.now + request.stream_grace_ms * 1000,
            request,
        });
        self.note_awaited_clients(|_, _| {});
        for slot in 0..self.clients.len() as u32 {
            let Some(client) = self.clients[slot as usize].as_mut() else {
                continue;
            };
            match &mut client.state {
                ClientState::Http2(connection) => connection.start_shutdown(&self.context),
                ClientState::Http1(splice) => {
                    if !splice.start_shutdown() {
                        self.drop_client(slot);
                    }
                    continue;
                }
                ClientState::Unknown(_) | ClientState::Lingering { .. } => {
                    self.drop_client(slot);
                    continue;
                }
            }
            self.mark_dirty(slot);
        }
    }

    /// Sets `is_awaited` for the clients that have a call to wait for, and calls `otherwise` with the others.
    fn note_awaited_clients(&mut self, otherwise: fn(&mut Server, u32)) {
        for slot in 0..self.clients.len() {
            let (Some(client), Some(closing)) = (&self.clients[slot], &self.closing) else {
                continue;
            };
            if !closing.waits_for(&client.state, self) {
                otherwise(self, slot as u32);
            } else if let Some(client) = &mut self.clients[slot] {
                client.is_awaited = true;
            }
        }
    }

    /// Closes a connection that has only streams left. If it has had another call, the response may still be in the
    /// socket's buffer, so the connection must end without a reset.
    fn close_unawaited(&mut self, slot: u32) {
        let Some(client) = &self.clients[slot as usize] else {
            return;
        };
        if !client.is_awaited {
            self.drop_client(slot);
        } else if matches!(&client.state, ClientState::Http2(connection) if connection.is_draining())
        {
            self.linger(slot);
            self.mark_dirty(slot);
        }
    }
}
