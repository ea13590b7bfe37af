//! Delays the SETTINGS frame of a new connection, which keeps the client's balancer from using that connection.
//! Together with a graceful GOAWAY, this moves clients to their other endpoints. `src/api/grpc/redirector.ts` decides
//! when.

use super::connection::Connection;
use crate::edge::calls::context::Context;

/// Maximum output that is held back. A client that causes more is not waiting for the handshake.
const DELAYED_BYTES_MAX: usize = 1024;

impl Connection {
    /// Returns whether output must still be held back. The delay ends early for a client that does not wait for it,
    /// and when the member returns to service.
    pub fn delays_handshake(&mut self, context: &Context) -> bool {
        let is_waiting = self.last_stream == 0 && self.out.remaining() <= DELAYED_BYTES_MAX;
        let is_wanted = is_waiting && context.handshake_delay > 0;
        self.handshake_at = self
            .handshake_at
            .filter(|&at| is_wanted && context.now < at);
        self.handshake_at.is_some()
    }
}

#[cfg(test)]
mod tests {
    use crate::edge::batch::reply_kind;
    use crate::edge::http2::tests::Harness;
    use crate::edge::wire::frame::kind;

    #[test]
    fn sends_one_goaway_and_keeps_the_calls() {
        let mut harness = Harness::new(|_| {});
        harness.unary(1, b"a");
        harness.unary(3, b"b");
        harness.out();
        for id in harness.calls() {
            harness.reply(id, reply_kind::GO_AWAY, 0, b"", b"");
        }
        let kinds = Vec::from_iter(harness.out().iter().map(|(header, _)| header.kind));
        assert_eq!(kinds, [kind::GOAWAY, kind::PING]);
        assert_eq!(harness.connection.in_flight, 2);
    }

    #[test]
    fn the_delay_ends_with_its_time_with_a_request_or_with_the_withdrawal() {
        let ends: [fn(&mut Harness); 3] = [
            |harness| harness.context.now += 10,
            |harness| harness.unary(1, b"a"),
            |harness| harness.context.handshake_delay = 0,
        ];
        for end in ends {
            let mut harness = Harness::new(|_| {});
            harness.context.handshake_delay = 10;
            harness.connection.handshake_at = Some(harness.context.now + 10);
            assert!(harness.connection.delays_handshake(&harness.context));
            end(&mut harness);
            assert!(!harness.connection.delays_handshake(&harness.context));
        }
    }
}
