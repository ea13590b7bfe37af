//! Runs the edge's iterations: on the edge thread whenever it has events, and on a JavaScript thread for a small reply
//! while the edge thread is asleep. Writing that reply directly is faster than waking the edge thread to do it.
//!
//! The `Server` is behind a mutex, which the edge thread releases only while it waits for events.

use super::server::Server;
use super::shared::{self, DirectWriter};
use mio::{Events, Poll};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const EVENTS_MAX: usize = 1024;

/// Runs the event loop until a requested shutdown has completed.
pub fn run(server: Server, mut poll: Poll) {
    let shared = server.shared.clone();
    let mutex = Arc::new(Mutex::new(server));
    let lock = || mutex.lock().unwrap_or_else(PoisonError::into_inner);
    shared.set_direct_writer(direct_writer(&mutex));
    let mut events = Events::with_capacity(EVENTS_MAX);
    let mut server = lock();
    while !server.is_shutdown_complete() {
        let timeout = server.timeout();
        let may_sleep = !server.is_busy() && timeout != Some(Duration::ZERO) && shared.may_sleep();
        drop(server);
        let timeout = if may_sleep {
            timeout
        } else {
            Some(Duration::ZERO)
        };
        if let Err(error) = poll.poll(&mut events, timeout) {
            assert!(
                error.kind() == std::io::ErrorKind::Interrupted,
                "poll failed: {error}"
            );
            events.clear();
        }
        shared.mark_awake();
        server = lock();
        server.iterate(&events);
    }
    server.cancel_remaining_calls();
    shared::clear_current(&shared);
}

/// Returns the function for `Shared::set_direct_writer`.
fn direct_writer(mutex: &Arc<Mutex<Server>>) -> DirectWriter {
    let weak = Arc::downgrade(mutex);
    Box::new(move |shared| {
        let Some(mutex) = weak.upgrade() else {
            return false;
        };
        let Ok(mut server) = mutex.try_lock() else {
            return false;
        };
        // Only the edge thread sees a shutdown through, and a sleeping one has no other work that this could disturb.
        if !shared.is_asleep() || server.close_at.is_some() {
            return false;
        }
        let next_timer = server.next_timer();
        server.write_replies();
        let has_earlier_timer =
            server.next_timer().unwrap_or(u64::MAX) < next_timer.unwrap_or(u64::MAX);
        !server.is_busy() && !has_earlier_timer
    })
}
