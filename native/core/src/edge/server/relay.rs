//! Relays non-gRPC requests that arrive over HTTP/2, which clients negotiate through ALPN: the JSON gateway, health
//! checks and metrics.
//!
//! Each such request is a call that is never dispatched to JavaScript, so it shares flow control, limits and cleanup
//! with gRPC streams. A virtual client represents the request. That client sends HTTP/1.1 through `http1/splice.rs`,
//! over an in-memory socket (`Tunnel`). When either side has data for the other, it adds the call's ID to
//! `Context::relayed`.

use super::state::{Client, ClientState, LIVE, Server};
use crate::edge::http1::splice::{Security, Side, Splice};
use crate::edge::http2::plain_http::ResponsePart;
use crate::edge::socket::Socket;
use crate::edge::tunnel::Tunnel;
use crate::edge::wire::frame::Reason;
use std::mem;

impl Server {
    /// Starts, advances or cleans up each relayed request that has work pending.
    pub(super) fn relay(&mut self) {
        for id in mem::take(&mut self.context.relayed) {
            let is_live = self.context.calls.get(id).is_some();
            match (self.relays.get(&id).copied(), is_live) {
                (Some(slot), true) => self.pump_relay(slot),
                (Some(slot), false) => self.drop_client(slot),
                (None, true) => self.start_relay(id),
                // The call ended in the same loop iteration in which it was opened.
                (None, false) => {}
            }
        }
    }

    fn start_relay(&mut self, id: u32) {
        // A relayed request needs no descriptor, but as much memory as a connection.
        if self.relays.len() + self.context.elsewhere.relays >= self.context.limits.descriptors_max
        {
            return self.reset_call(id, Reason::RefusedStream);
        }
        let call = self.context.calls.at(id);
        let client = self.clients[call.connection as usize].as_ref().expect(LIVE);
        let security = if client.common_name.is_empty() {
            Security::Secure
        } else {
            Security::ClientCertificate
        };
        self.http_bytes += call.metadata.len();
        let (remote, listener) = (client.remote.clone(), client.listener);
        let splice = Splice::relayed(call.metadata.clone(), security, remote.clone());
        let tunnel = Tunnel {
            call: id,
            ..Tunnel::default()
        };
        let mut client = Client::new(Socket::Relay(Box::new(tunnel)), remote, listener);
        client.state = ClientState::Http1(Box::new(splice));
        let slot = self.allocate_slot();
        self.clients[slot as usize] = Some(client);
        self.relays.insert(id, slot);
        self.pump_relay(slot);
        self.mark_readable(slot);
    }

    /// Moves request body bytes from the HTTP/2 stream to the virtual client, and response bytes in the other
    /// direction.
    pub(super) fn pump_relay(&mut self, slot: u32) {
        let Some(client) = self.clients[slot as usize].as_mut() else {
            return;
        };
        let (Socket::Relay(tunnel), ClientState::Http1(splice)) =
            (&mut client.socket, &client.state)
        else {
            return;
        };
        let id = tunnel.call;
        // If the call has ended, the virtual client is about to be dropped.
        let Some(call) = self.context.calls.get(id) else {
            return;
        };
        let owner = call.connection;
        let has_space = call.pending_bytes() < self.context.limits.writable_bytes;
        call.wants_writable = !has_space;
        let mut parts = Vec::new();
        if has_space {
            parts.extend(std::iter::from_fn(|| ResponsePart::take(tunnel)));
        }
        let is_over = tunnel.ended && tunnel.outgoing.is_empty();
        let (is_complete, wants_body) = (splice.is_response_complete(), tunnel.incoming.is_empty());
        let Some(ClientState::Http2(connection)) = self.clients[owner as usize]
            .as_mut()
            .map(|client| &mut client.state)
        else {
            return;
        };
        let mut body = Vec::new();
        if wants_body {
            body = connection.take_body(id, &mut self.context);
        }
        for part in &parts {
            connection.send_http_part(id, part, &mut self.context);
        }
        if is_over {
            connection.end_http_response(id, is_complete, &mut self.context);
        }
        self.mark_dirty(owner);
        if !parts.is_empty() || !body.is_empty() {
            self.feed(slot, body);
        }
    }

    fn feed(&mut self, slot: u32, body: Vec<u8>) {
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        if let (Socket::Relay(tunnel), ClientState::Http1(splice)) =
            (&mut client.socket, &mut client.state)
        {
            tunnel.incoming.extend(body);
            splice.mark_ready(Side::Client, false);
        }
        self.mark_readable(slot);
    }

    /// Called when a virtual client is dropped. If its call is still open, resets the stream, because no response will
    /// come.
    pub(super) fn relay_ended(&mut self, tunnel: &Tunnel) {
        self.relays.remove(&tunnel.call);
        if self.context.calls.get(tunnel.call).is_some() {
            self.reset_call(tunnel.call, Reason::Internal);
        }
    }

    fn reset_call(&mut self, id: u32, reason: Reason) {
        let call = self.context.calls.at(id);
        let (owner, stream) = (call.connection, call.stream);
        if let Some(Client {
            state: ClientState::Http2(connection),
            ..
        }) = self.clients[owner as usize].as_mut()
        {
            connection.reset(stream, reason, &mut self.context);
        }
        self.mark_dirty(owner);
    }
}
