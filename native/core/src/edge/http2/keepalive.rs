//! Keepalive pings in both directions, and graceful shutdown of a connection. The behavior matches grpc-go.

use crate::edge::calls::limits::Limits;
use crate::edge::wire::frame::{self, Reason};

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

    /// Called after a socket write. As long as response data is being written, the client's pings are legitimate.
    pub fn written(&mut self, has_more: bool) {
        self.sent |= self.waiting;
        self.waiting &= has_more;
    }

    pub fn is_draining(&self) -> bool {
        self.stage == Stage::Draining
    }

    /// Counts a ping from the client. Returns false if the client has pinged too often.
    pub fn ping_allowed(&mut self, now: u64, streams: usize, limits: &Limits) -> bool {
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

    /// Handles the acknowledgment of a ping. `last_stream` is the last stream that the client has opened.
    pub fn acknowledged(&mut self, data: &[u8; 8], last_stream: u32, out: &mut Vec<u8>) {
        if *data == GOAWAY_PING && matches!(self.stage, Stage::GoawaySent(_)) {
            self.drain(last_stream, out);
        }
    }

    /// Appends the second GOAWAY and a keepalive ping when they are due, and checks whether the client is still alive.
    pub fn tick(
        &mut self,
        now: u64,
        limits: &Limits,
        last_stream: u32,
        out: &mut Vec<u8>,
    ) -> TickAction {
        if let Stage::GoawaySent(at) = self.stage
            && now >= at + SECOND_GOAWAY_AFTER
        {
            self.drain(last_stream, out);
        }
        match self.probe_sent {
            Some(sent) if now >= sent + limits.probe_timeout => return TickAction::Close,
            None if now >= self.last_received + limits.probe_after => {
                self.probe_sent = Some(now);
                frame::put_ping(out, false, &PROBE_PING);
            }
            _ => {}
        }
        TickAction::Keep
    }

    /// Appends the first GOAWAY, unless it has already been sent.
    pub fn start_shutdown(&mut self, now: u64, out: &mut Vec<u8>) {
        if self.stage == Stage::Open {
            frame::put_goaway(out, 0x7fff_ffff, Reason::NoError, "");
            frame::put_ping(out, false, &GOAWAY_PING);
            self.stage = Stage::GoawaySent(now);
        }
    }

    fn drain(&mut self, last_stream: u32, out: &mut Vec<u8>) {
        frame::put_goaway(out, last_stream, Reason::NoError, "");
        self.stage = Stage::Draining;
    }
}
