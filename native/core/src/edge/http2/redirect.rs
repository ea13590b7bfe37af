//! The two mechanisms with which a member sends gRPC clients to their other endpoints. `src/api/grpc/redirector.ts`
//! decides when to use them.
//!
//! * Refusing a call makes the client retry it transparently, on another connection.
//! * Delaying the SETTINGS frame of a new connection keeps the client's balancer from using that connection.

use super::connection::Connection;
use crate::edge::calls::context::Context;
use crate::edge::wire::frame::{self, Reason};
use crate::edge::wire::grpc::code;

/// Maximum output that is held back. A client that causes more is not waiting for the handshake.
const DELAYED_BYTES_MAX: usize = 1024;

impl Connection {
    /// Resets a call that has not been processed with REFUSED_STREAM, and closes the connection gracefully.
    pub(super) fn refuse(&mut self, id: u32, context: &mut Context) {
        // The GOAWAY goes first, or the client could spend its only transparent retry on this connection.
        self.start_shutdown(context);
        let call = context.calls.at(id);
        call.dispatched = false;
        frame::put_reset(&mut self.out.bytes, call.stream, Reason::RefusedStream);
        self.release(id, code::UNAVAILABLE, context);
    }

    /// Returns whether output must still be held back. The delay ends early for a client that does not wait for it.
    pub fn delays_handshake(&mut self, now: u64) -> bool {
        let is_waiting = self.last_stream == 0 && self.out.remaining() <= DELAYED_BYTES_MAX;
        self.handshake_at = self.handshake_at.filter(|&at| is_waiting && now < at);
        self.handshake_at.is_some()
    }
}

#[cfg(test)]
mod tests {
    use crate::edge::batch::{call_flag, reply_kind};
    use crate::edge::http2::tests::{Harness, WATCH, head};
    use crate::edge::wire::frame::{flag, kind};

    #[test]
    fn sends_one_goaway_before_it_refuses_calls() {
        let mut harness = Harness::new(|_| {});
        harness.unary(1, b"a");
        harness.unary(3, b"b");
        harness.out();
        for id in harness.calls() {
            harness.reply(id, reply_kind::REFUSE, 0, b"", b"");
        }
        let frames = harness.out();
        let kinds = Vec::from_iter(frames.iter().map(|(header, _)| header.kind));
        assert_eq!(
            kinds,
            [kind::GOAWAY, kind::PING, kind::RST_STREAM, kind::RST_STREAM]
        );
        assert_eq!(frames[2].1, [0, 0, 0, 7]);
        assert_eq!(harness.connection.in_flight, 0);
    }

    #[test]
    fn only_a_grpc_library_that_waits_for_the_handshake_is_redirectable() {
        for (agent, now, expected) in [
            ("app grpc-go/1", 10, true),
            ("grpc-go/1", 9, false),
            ("curl", 10, false),
        ] {
            let mut harness = Harness::new(|_| {});
            harness.connection.handshake_at = Some(10);
            assert_eq!(harness.connection.delays_handshake(now), now < 10);
            let block = head(WATCH, &[("user-agent", agent)]);
            harness.frame(kind::HEADERS, flag::END_HEADERS, 1, &block);
            harness.deliver().expect("valid");
            assert!(!harness.connection.delays_handshake(now));
            let id = harness.calls()[0];
            let flags = harness.context.calls.at(id).flags;
            assert_eq!(flags & call_flag::REDIRECTABLE != 0, expected);
        }
    }
}
