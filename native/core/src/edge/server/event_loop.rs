//! Runs the edge's iterations: on the edge thread whenever it has events, and on a JavaScript thread for a small reply
//! while the edge thread is asleep. Writing that reply directly is faster than waking the edge thread to do it.
//!
//! Each iteration accepts, reads and parses, passes the new calls to JavaScript with at most one wake-up, delivers the
//! replies, and writes each connection's output with one system call. Sockets are registered once, edge-triggered, so a
//! connection stays in `readable` until a read finds its socket empty.
//!
//! The `Server` is behind a mutex, which the edge thread releases only while it waits for events.

use super::state::{ClientState, Server, Target, mark};
use crate::edge::calls::load_sampler::LoadSampler;
use crate::edge::http1::splice::Side;
use crate::edge::http2::keepalive::TickAction;
use crate::edge::shared::{self, DirectWriter};
use mio::event::Event;
use mio::{Events, Poll};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const EVENTS_MAX: usize = 1024;
/// Microseconds within which a client must complete its protocol preface after it sends the first byte. A client that
/// has sent nothing may be a pooled connection, so it is closed after this time only if other clients are waiting to be
/// accepted.
pub(super) const PREFACE_TIMEOUT_US: u64 = 120_000_000;
/// Microseconds that a client has to read the remaining output after the final GOAWAY, as in grpc-go. The shutdown
/// grace period may end sooner.
const LINGER_US: u64 = 1_000_000;
const TICK_US: u64 = 1_000_000;
/// Minimum interval between ticks, however short the keepalive timeout is.
const TICK_MIN_US: u64 = 10_000;
/// Maximum number of expired calls that are failed per loop iteration.
const EXPIRED_MAX: usize = 1024;

/// Runs the event loop until a requested shutdown has completed.
pub fn run(mutex: &Arc<Mutex<Server>>, mut poll: Poll) {
    let lock = || mutex.lock().unwrap_or_else(PoisonError::into_inner);
    let shared = lock().shared.clone();
    shared.set_direct_writer(direct_writer(mutex));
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

impl Server {
    /// Runs one iteration of the event loop.
    fn iterate(&mut self, events: &Events) {
        self.update_clock();
        for event in events {
            self.handle_event(event);
        }
        self.retry();
        self.process_handshake_results();
        self.read_all();
        self.relay();
        self.flush_records();
        self.deliver_replies();
        self.run_timers();
        self.write_output();
        self.free.append(&mut self.freed);
    }

    /// Delivers and writes the queued replies between two iterations.
    fn write_replies(&mut self) {
        self.update_clock();
        self.deliver_replies();
        self.write_output();
    }

    fn write_output(&mut self) {
        self.admit_large_requests();
        // A client that has received its response must see gauges that no longer count the call.
        self.update_gauges();
        self.flush_records();
        self.write_all();
        self.relay();
        self.update_gauges();
        if let Some(lines) = &mut self.context.audit {
            lines.submit();
        }
    }

    fn update_clock(&mut self) {
        self.context.now = self.clock_offset + self.started.elapsed().as_micros() as u64;
        self.context.limits.slow_after = self.shared.slow_after();
        self.context.handshake_delay = self.shared.handshake_delay();
    }

    /// Cancels the calls that outlasted the grace period of a shutdown, because they still need their audit lines.
    fn cancel_remaining_calls(&mut self) {
        for client in self.clients.iter_mut().flatten() {
            if let ClientState::Http2(connection) = &mut client.state {
                connection.cancel_all_calls(&mut self.context);
            }
        }
    }

    fn is_shutdown_complete(&self) -> bool {
        self.close_at
            .is_some_and(|at| self.live_clients() == 0 || self.context.now >= at)
    }

    /// Returns whether work is pending, so that the loop must not block.
    pub(super) fn is_busy(&self) -> bool {
        let can_read = !self.readable.is_empty() && self.shared.may_read();
        can_read
            || self.context.large_requests.is_turn_due()
            || !self.dirty.is_empty()
            || self.bulk_start < self.bulk.len()
    }

    /// Returns the time of the next timer, or `None` if there is none.
    fn next_timer(&self) -> Option<u64> {
        let tick = (self.live_clients() > 0).then_some(self.next_tick);
        let times = [
            tick,
            self.context.deadlines.next(),
            self.context.load.as_ref().and_then(LoadSampler::due_at),
            self.retry_at,
            self.delayed_handshakes.front().map(|&(at, _)| at),
            self.close_at,
        ];
        times.into_iter().flatten().min()
    }

    /// Returns the time until the next timer, or `None` if there is none.
    fn timeout(&self) -> Option<Duration> {
        let at = self.next_timer()?;
        let now = self.clock_offset + self.started.elapsed().as_micros() as u64;
        Some(Duration::from_micros(at.saturating_sub(now)))
    }

    fn handle_event(&mut self, event: &Event) {
        match self.target(event.token()) {
            Target::Waker => {}
            Target::Listener(index) => self.accept(index),
            Target::Client(slot, side) => {
                let Some(client) = self.clients[slot as usize].as_mut() else {
                    return;
                };
                if side == Side::Client {
                    client.is_read_closed |= event.is_read_closed();
                }
                if let ClientState::Http1(splice) = &mut client.state {
                    splice.mark_ready(side, event.is_read_closed());
                }
                if event.is_writable() {
                    client.full = false;
                    mark(&mut client.dirty, &mut self.dirty, slot);
                }
                // Reading can be suspended while the socket's send buffer is full, so any event may allow it to resume.
                mark(&mut client.readable, &mut self.readable, slot);
            }
        }
    }

    /// Expires deadlines, starts a requested shutdown and runs the periodic tick.
    fn run_timers(&mut self) {
        let now = self.context.now;
        for _ in 0..EXPIRED_MAX {
            let Some(id) = self.context.deadlines.pop_due(now, &mut self.context.calls) else {
                break;
            };
            let slot = self.context.calls.at(id).connection;
            if let Some(ClientState::Http2(connection)) = self.clients[slot as usize]
                .as_mut()
                .map(|client| &mut client.state)
            {
                connection.expire(id, &mut self.context);
            }
            self.mark_dirty(slot);
        }
        self.resume_handshakes();
        if self.close_at.is_none()
            && let Some(grace) = self.shared.closing()
        {
            self.start_shutdown(grace);
        }
        if now >= self.next_tick {
            self.next_tick =
                now + (self.context.limits.probe_timeout / 2).clamp(TICK_MIN_US, TICK_US);
            self.tick();
        }
    }

    fn update_gauges(&self) {
        let counters = &self.context.counters;
        counters.set_calls(self.context.calls.live());
        counters.set_pending(self.context.pending_bytes + self.bulk.len() - self.bulk_start);
    }

    pub(super) fn tick(&mut self) {
        let now = self.context.now;
        let is_second = now >= self.next_second;
        if is_second {
            self.next_second = now + 1_000_000;
        }
        for slot in 0..self.clients.len() as u32 {
            let Some(client) = self.clients[slot as usize].as_mut() else {
                continue;
            };
            let should_close = match &mut client.state {
                ClientState::Unknown(head) => {
                    now >= client.since + PREFACE_TIMEOUT_US
                        && (!head.is_empty() || self.at_descriptor_limit)
                }
                ClientState::Lingering { since, .. } => now >= *since + LINGER_US,
                ClientState::Http1(splice) => is_second && !splice.on_second_tick(),
                ClientState::Http2(connection) => {
                    if is_second {
                        connection.on_second_tick(&mut self.context);
                    }
                    connection.tick(&self.context) == TickAction::Close
                        || connection.is_stalled(&self.context)
                }
            };
            if should_close {
                self.drop_client(slot);
            } else {
                self.mark_dirty(slot);
            }
        }
    }

    fn start_shutdown(&mut self, grace: u64) {
        self.close_at = Some(self.context.now + grace * 1000);
        self.listeners.clear();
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

    /// Schedules a write for each connection whose delay has passed.
    fn resume_handshakes(&mut self) {
        while let Some(&(at, slot)) = self.delayed_handshakes.front()
            && (at <= self.context.now || self.context.handshake_delay == 0)
        {
            self.delayed_handshakes.pop_front();
            self.mark_dirty(slot);
        }
    }
}
