//! Runs an edge thread's iterations: on that thread whenever it has events, and on the sender's thread for a small reply
//! while the edge thread is asleep. Writing that reply directly is faster than waking the edge thread to do it.
//!
//! Each iteration accepts, reads and parses, passes the new calls to JavaScript with at most one wake-up, delivers the
//! replies, and writes each connection's output with one system call. Sockets are registered once, edge-triggered, so a
//! connection stays in `readable` until a read finds its socket empty.
//!
//! The `Server` is behind a mutex, which the edge thread releases only while it waits for events.

use super::state::{ClientState, Closing, Server, Target, mark};
use crate::edge::calls::load_sampler::LoadSampler;
use crate::edge::http1::splice::Side;
use crate::edge::http2::keepalive::TickAction;
use crate::edge::shared::DirectWriter;
use crate::edge::usage::Usage;
use crate::sync::lock;
use mio::event::Event;
use mio::{Events, Poll};
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::sync::{Mutex, Weak};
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
pub fn run(mutex: &Mutex<Server>, mut poll: Poll) {
    let mut server = lock(mutex);
    let doorbell = &server.shared.doorbells.clone()[server.thread];
    let mut events = Events::with_capacity(EVENTS_MAX);
    while !server.is_shutdown_complete() {
        let timeout = server.timeout();
        let may_sleep =
            !server.is_busy() && timeout != Some(Duration::ZERO) && doorbell.may_sleep();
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
        doorbell.mark_awake();
        server = lock(mutex);
        server.iterate(&events);
    }
    server.cancel_remaining_calls();
}

/// Returns the function for `Shared::direct_writer`.
pub fn direct_writer(servers: Vec<Weak<Mutex<Server>>>) -> DirectWriter {
    Box::new(move |thread| {
        let Some(mutex) = servers[thread].upgrade() else {
            return false;
        };
        let Ok(mut server) = mutex.try_lock() else {
            return false;
        };
        // Only the edge thread sees a shutdown through, and a sleeping one has no other work that this could disturb.
        if !server.shared.doorbells[thread].is_asleep() || server.closing.is_some() {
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
    pub(super) fn iterate(&mut self, events: &Events) {
        self.refresh();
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
        self.refresh();
        self.deliver_replies();
        self.write_output();
    }

    fn write_output(&mut self) {
        self.admit_large_requests();
        // A client that has received its response must see gauges that no longer count the call.
        self.update_gauges();
        self.flush_records();
        if self.shared.threads() > 1 {
            // The client's next request may reach another thread, whose audit line must not come first.
            self.submit_audit_lines();
        }
        self.write_all();
        self.relay();
        self.update_gauges();
        self.submit_audit_lines();
    }

    fn submit_audit_lines(&mut self) {
        if let Some(lines) = &mut self.context.audit {
            lines.submit();
        }
    }

    /// Reads the clock, and the state that other threads change.
    fn refresh(&mut self) {
        self.context.now = self.shared.now();
        self.context.limits.slow_after = self.shared.slow_after.load(Relaxed);
        self.context.handshake_delay = self.shared.handshake_delay.load(Relaxed);
        self.update_gauges();
    }

    /// Cancels the calls that outlasted the grace period of a shutdown, because they still need their audit lines.
    fn cancel_remaining_calls(&mut self) {
        for client in self.clients.iter_mut().flatten() {
            if let ClientState::Http2(connection) = &mut client.state {
                connection.cancel_all_calls(&mut self.context);
            }
        }
    }

    /// Returns whether work is pending, so that the loop must not block.
    pub(super) fn is_busy(&self) -> bool {
        let can_read = !self.readable.is_empty() && !self.read_gate.is_closed();
        can_read || !self.dirty.is_empty() || self.bulk.is_some()
    }

    /// Returns the time of the next timer, or `None` if there is none.
    fn next_timer(&self) -> Option<u64> {
        let tick = (self.live_clients() > 0).then_some(self.next_tick);
        let times = [
            tick,
            self.context.deadlines.next(),
            self.context.load.as_ref().and_then(LoadSampler::due_at),
            self.retry_at,
            self.wake_at,
            self.delayed_handshakes.front().map(|&(at, _)| at),
            self.closing.as_ref().map(Closing::next_timer),
        ];
        times.into_iter().flatten().min()
    }

    /// Returns the time until the next timer, or `None` if there is none.
    fn timeout(&self) -> Option<Duration> {
        let at = self.next_timer()?;
        Some(Duration::from_micros(at.saturating_sub(self.shared.now())))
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
        if self.wake_at.take_if(|at| *at <= now).is_some() {
            self.shared.calls.records.wake_if_due();
        }
        self.run_shutdown();
        if now >= self.next_tick {
            self.next_tick =
                now + (self.context.limits.probe_timeout / 2).clamp(TICK_MIN_US, TICK_US);
            self.tick();
        }
    }

    fn update_gauges(&mut self) {
        let context = &mut self.context;
        context.counters.set_calls(context.calls.live());
        let usage = Usage {
            calls: context.calls.live(),
            relays: self.relays.len(),
            pending_bytes: context.pending_bytes,
            http_bytes: self.http_bytes,
            request_prefix_bytes: context.request_prefix_bytes,
            audit_summary_bytes: context.audit_summary_bytes,
        };
        context.elsewhere = self.shared.usage.exchange(self.usage, usage);
        self.usage = usage;
        if let bytes @ 1.. = std::mem::take(&mut self.delivered_bytes) {
            self.shared.queued_reply_bytes.fetch_sub(bytes, Release);
        }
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
                        && (!head.is_empty() || self.shared.at_descriptor_limit.load(Relaxed))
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
