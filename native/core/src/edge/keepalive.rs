//! Keepalive pings in both directions, and graceful shutdown of a connection. The behavior matches grpc-go.

use super::connection::Connection;
use super::context::{Context, Limits};
use super::frame::{self, Fatal, Header, Reason, flag};

/// Payload of the ping that follows the first GOAWAY. Its ACK proves that the client has seen the GOAWAY.
const GOAWAY_PING: [u8; 8] = [1, 6, 1, 8, 0, 3, 3, 9];
const PROBE_PING: [u8; 8] = *b"etcd-ts\0";
/// Number of too-frequent pings that are tolerated before the client is disconnected.
const STRIKES_MAX: u8 = 2;
/// Minimum interval between pings, in microseconds, on a connection without streams. Does not apply if
/// `Limits::ping_without_stream` is set.
const IDLE_PING_INTERVAL: u64 = 2 * 3600 * 1_000_000;
/// Microseconds after which the second GOAWAY is sent even if the client has not acknowledged the ping.
const SECOND_GOAWAY_AFTER: u64 = 5_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Open,
    /// The first GOAWAY was sent at this time. New streams are still accepted, because the client may have opened them
    /// before it saw the GOAWAY.
    GoawaySent(u64),
    /// The second GOAWAY has been sent. New streams are ignored, and the connection closes when its last call ends.
    Draining,
}

/// The result of `tick`: whether to keep the connection open.
#[derive(Debug, PartialEq, Eq)]
pub enum TickAction {
    Keep,
    /// The client did not respond to a keepalive ping.
    Close,
}

/// The keepalive and shutdown state of one connection.
pub struct Keepalive {
    last_received: u64,
    probe_sent: Option<u64>,
    last_ping: Option<u64>,
    strikes: u8,
    /// Whether HEADERS or DATA frames were sent since the client's last ping. Such a ping is not a strike, because
    /// clients ping to estimate bandwidth when they receive data.
    sent: bool,
    /// Whether HEADERS or DATA frames are still waiting to be written to the socket.
    waiting: bool,
    stage: Stage,
}

impl Keepalive {
    pub fn new(now: u64) -> Keepalive {
        Keepalive {
            last_received: now,
            probe_sent: None,
            last_ping: None,
            strikes: 0,
            sent: false,
            waiting: false,
            stage: Stage::Open,
        }
    }

    pub fn received(&mut self, now: u64) {
        self.last_received = now;
        self.probe_sent = None;
    }

    /// Called when HEADERS or DATA frames have been added to the output buffer.
    pub fn sent(&mut self) {
        self.sent = true;
        self.waiting = true;
    }

    pub fn is_draining(&self) -> bool {
        self.stage == Stage::Draining
    }

    /// Counts a ping from the client. Returns false if the client has pinged too often.
    fn ping_allowed(&mut self, now: u64, streams: usize, limits: &Limits) -> bool {
        let last = self.last_ping.replace(now);
        if std::mem::take(&mut self.sent) {
            self.strikes = 0;
            return true;
        }
        let idle = streams == 0 && !limits.ping_without_stream;
        let interval = if idle {
            IDLE_PING_INTERVAL
        } else {
            limits.ping_interval_min
        };
        if last.is_some_and(|last| now < last + interval) {
            self.strikes += 1;
        }
        self.strikes <= STRIKES_MAX
    }

    /// Checks whether the client is still alive. Returns the action to take, and whether to send a keepalive ping now.
    fn probe(&mut self, now: u64, limits: &Limits) -> (TickAction, bool) {
        match self.probe_sent {
            Some(sent) if now >= sent + limits.probe_timeout => (TickAction::Close, false),
            None if now >= self.last_received + limits.probe_after => {
                self.probe_sent = Some(now);
                (TickAction::Keep, true)
            }
            _ => (TickAction::Keep, false),
        }
    }
}

impl Connection {
    /// Handles a PING frame.
    pub(super) fn handle_ping(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if header.stream != 0 {
            return Err(Fatal::new(Reason::Protocol, "PING on a stream"));
        }
        let Ok(data) = <&[u8; 8]>::try_from(payload) else {
            return Err(Fatal::new(Reason::FrameSize, "invalid PING frame size"));
        };
        if header.has(flag::ACK) {
            if *data == GOAWAY_PING && matches!(self.keepalive.stage, Stage::GoawaySent(_)) {
                self.drain();
            }
            self.pacer
                .acknowledged(data, context.now, &mut self.out.bytes);
            self.dispatch_deferred(context);
            return Ok(());
        }
        frame::put_ping(&mut self.out.bytes, true, data);
        if self
            .keepalive
            .ping_allowed(context.now, self.streams.len(), &context.limits)
        {
            Ok(())
        } else {
            Err(Fatal::new(Reason::EnhanceYourCalm, "too_many_pings"))
        }
    }

    /// Called periodically. Sends the second GOAWAY and keepalive pings when they are due.
    pub fn tick(&mut self, context: &mut Context) -> TickAction {
        if let Stage::GoawaySent(at) = self.keepalive.stage
            && context.now >= at + SECOND_GOAWAY_AFTER
        {
            self.drain();
        }
        let (action, probe) = self.keepalive.probe(context.now, &context.limits);
        if probe {
            frame::put_ping(&mut self.out.bytes, false, &PROBE_PING);
        }
        action
    }

    /// Called after a socket write. As long as response data is being written, the client's pings are legitimate.
    pub fn on_written(&mut self) {
        self.keepalive.sent |= self.keepalive.waiting;
        self.keepalive.waiting &= self.out.remaining() > 0;
    }

    /// Starts a graceful shutdown by sending the first GOAWAY. Calls in flight are allowed to finish.
    pub fn start_shutdown(&mut self, context: &Context) {
        if self.keepalive.stage == Stage::Open {
            frame::put_goaway(&mut self.out.bytes, 0x7fff_ffff, Reason::NoError, "");
            frame::put_ping(&mut self.out.bytes, false, &GOAWAY_PING);
            self.keepalive.stage = Stage::GoawaySent(context.now);
        }
    }

    fn drain(&mut self) {
        frame::put_goaway(&mut self.out.bytes, self.last_stream, Reason::NoError, "");
        self.keepalive.stage = Stage::Draining;
    }

    /// Returns whether the second GOAWAY has been sent and the last call has ended.
    pub fn is_drained(&self) -> bool {
        self.keepalive.stage == Stage::Draining && self.streams.is_empty()
    }
}
