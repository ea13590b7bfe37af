//! Sends a request body that needs several DATA frames, as fast as flow control allows.

use crate::http2::Http2Connection;
use etcd_core::edge::frame::flag::END_STREAM;
use etcd_core::edge::frame::{Header, kind, read_u32};

/// The largest frame that every HTTP/2 server accepts.
pub const FRAME_BYTES_MAX: usize = 16_384;

pub struct Upload {
    pub stream: u32,
    body: Vec<u8>,
    sent: usize,
    /// Sum of the stream's window updates.
    granted: i64,
}

impl Upload {
    pub fn new(stream: u32, body: Vec<u8>) -> Upload {
        Upload {
            stream,
            body,
            sent: 0,
            granted: 0,
        }
    }

    pub fn handle_frame(&mut self, header: Header, payload: &[u8]) {
        if header.kind == kind::WINDOW_UPDATE && header.stream == self.stream {
            self.granted += i64::from(read_u32(payload));
        }
    }

    /// Queues as much as the windows allow. Returns whether the whole body has been queued.
    pub fn send(&mut self, wire: &mut Http2Connection) -> bool {
        let stream_window = wire.stream_window + self.granted - self.sent as i64;
        let allowed = stream_window.min(wire.window).max(0) as usize;
        let end = self.body.len().min(self.sent + allowed);
        for chunk in self.body[self.sent..end].chunks(FRAME_BYTES_MAX) {
            self.sent += chunk.len();
            wire.window -= chunk.len() as i64;
            let is_last = self.sent == self.body.len();
            let flags = if is_last { END_STREAM } else { 0 };
            wire.put(kind::DATA, flags, self.stream, chunk);
        }
        self.sent == self.body.len()
    }
}
