//! Support for the tests of the server.

use super::state::Server;
use crate::edge::http2::tests::context;
use crate::edge::shared::Shared;
use mio::{Poll, Token, Waker};
use std::sync::Arc;

/// Returns a server without listeners, and the state that it shares with JavaScript threads.
pub fn server() -> (Server, Arc<Shared>) {
    let poll = Poll::new().expect("poll");
    let waker = Waker::new(poll.registry(), Token(0)).expect("waker");
    let context = context(|_| {});
    let shared = Arc::new(Shared::new(waker, context.counters.clone()));
    let server = Server::new(
        poll.registry().try_clone().expect("registry"),
        vec![],
        vec![],
        vec![],
        context,
        shared.clone(),
        0,
    );
    (server, shared)
}
