//! Framing and flow control for one HTTP/2 connection. A connection error aborts the program.

use crate::transport::Transport;
use std::collections::HashMap;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// HTTP/2's default initial flow control window.
pub const WINDOW_DEFAULT: u32 = 65_535;
const FRAME_HEADER_BYTES: usize = 9;
const READ_BYTES: usize = 128 << 10;

pub mod kind {
    pub const DATA: u8 = 0;
    pub const HEADERS: u8 = 1;
    pub const RST_STREAM: u8 = 3;
    pub const SETTINGS: u8 = 4;
    pub const PING: u8 = 6;
    pub const GOAWAY: u8 = 7;
    pub const WINDOW_UPDATE: u8 = 8;
}
pub const END_STREAM: u8 = 1;
const ACK: u8 = 1;
pub const END_HEADERS: u8 = 4;
const INITIAL_WINDOW_SIZE: u16 = 4;

/// A received frame.
pub struct Frame<'a> {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: &'a [u8],
}

pub struct Http2Connection {
    pub stream: Transport,
    pub out: Vec<u8>,
    written: usize,
    input: Vec<u8>,
    input_end: usize,
    /// The connection's remaining send window, and the initial send window of a stream.
    pub window: i64,
    pub stream_window: i64,
    receive_window: u32,
    received: u32,
    /// For each stream, the bytes received since its last window update.
    unacknowledged: HashMap<u32, u32>,
}

impl Http2Connection {
    /// Opens a connection. `receive_window` applies to the connection and to each stream.
    pub fn open(address: SocketAddr, receive_window: u32) -> Http2Connection {
        let mut wire = Http2Connection {
            stream: Transport::open(address),
            out: PREFACE.to_vec(),
            written: 0,
            input: vec![0; READ_BYTES],
            input_end: 0,
            window: i64::from(WINDOW_DEFAULT),
            stream_window: i64::from(WINDOW_DEFAULT),
            receive_window,
            received: 0,
            unacknowledged: HashMap::new(),
        };
        let mut setting = INITIAL_WINDOW_SIZE.to_be_bytes().to_vec();
        setting.extend_from_slice(&receive_window.to_be_bytes());
        wire.put(kind::SETTINGS, 0, 0, &setting);
        if receive_window > WINDOW_DEFAULT {
            let more = receive_window - WINDOW_DEFAULT;
            wire.put(kind::WINDOW_UPDATE, 0, 0, &more.to_be_bytes());
        }
        wire
    }

    /// Writes queued data until the socket would block. A writable event signals when to continue.
    pub fn flush(&mut self) {
        while self.written < self.out.len() {
            match self.stream.write(&self.out[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => panic!("write: {error}"),
            }
        }
        self.out.clear();
        self.written = 0;
        self.stream.flush().expect("write");
    }

    /// Reads all available data, and calls `each` for every frame that belongs to a stream.
    pub fn receive(&mut self, each: &mut impl FnMut(&mut Http2Connection, Frame<'_>)) {
        loop {
            match self.stream.read(&mut self.input[self.input_end..]) {
                Ok(0) => panic!("the server has closed a connection"),
                Ok(count) => {
                    self.input_end += count;
                    let drained = self.input_end < self.input.len();
                    self.process_frames(each);
                    if drained {
                        return;
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => panic!("read: {error}"),
            }
        }
    }

    fn process_frames(&mut self, each: &mut impl FnMut(&mut Http2Connection, Frame<'_>)) {
        let input = std::mem::take(&mut self.input);
        let mut rest = &input[..self.input_end];
        while rest.len() >= FRAME_HEADER_BYTES {
            let length = u32::from_be_bytes([0, rest[0], rest[1], rest[2]]) as usize;
            let end = FRAME_HEADER_BYTES + length;
            if rest.len() < end {
                break;
            }
            let frame = Frame {
                kind: rest[3],
                flags: rest[4],
                stream: read_u32(&rest[5..]) & 0x7fff_ffff,
                payload: &rest[FRAME_HEADER_BYTES..end],
            };
            if !self.handle_connection_frame(&frame) {
                each(self, frame);
            }
            rest = &rest[end..];
        }
        let left = self.input_end - rest.len()..self.input_end;
        self.input_end = left.len();
        self.input = input;
        self.input.copy_within(left, 0);
    }

    /// Handles the connection-level effects of a frame. Returns true if the frame needs no further processing.
    fn handle_connection_frame(&mut self, frame: &Frame<'_>) -> bool {
        let Frame { kind, flags, .. } = *frame;
        match kind {
            kind::DATA => {
                self.update_receive_windows(frame.stream, frame.payload.len() as u32);
                if flags & END_STREAM != 0 {
                    self.unacknowledged.remove(&frame.stream);
                }
                false
            }
            kind::WINDOW_UPDATE if frame.stream == 0 => {
                self.window += i64::from(read_u32(frame.payload));
                true
            }
            kind::HEADERS if flags & END_STREAM != 0 => {
                self.unacknowledged.remove(&frame.stream);
                false
            }
            kind::SETTINGS if flags & ACK == 0 => {
                self.apply_settings(frame.payload);
                true
            }
            kind::PING if flags & ACK == 0 => {
                self.put(kind::PING, ACK, 0, frame.payload);
                true
            }
            kind::GOAWAY => panic!(
                "the server sent GOAWAY: {}",
                String::from_utf8_lossy(frame.payload)
            ),
            _ => frame.stream == 0,
        }
    }

    fn apply_settings(&mut self, payload: &[u8]) {
        for setting in payload.chunks_exact(6) {
            if u16::from_be_bytes([setting[0], setting[1]]) == INITIAL_WINDOW_SIZE {
                self.stream_window = i64::from(read_u32(&setting[2..]));
            }
        }
        self.put(kind::SETTINGS, ACK, 0, &[]);
    }

    fn update_receive_windows(&mut self, stream: u32, bytes: u32) {
        let unacknowledged = self.unacknowledged.entry(stream).or_default();
        *unacknowledged += bytes;
        // Replenish a small window immediately, because the next frame could exhaust it.
        if *unacknowledged > 0
            && (self.receive_window == WINDOW_DEFAULT || *unacknowledged > self.receive_window / 2)
        {
            let unacknowledged = std::mem::take(unacknowledged);
            self.put(
                kind::WINDOW_UPDATE,
                0,
                stream,
                &unacknowledged.to_be_bytes(),
            );
        }
        self.received += bytes;
        if self.received > self.receive_window / 2 {
            let received = std::mem::take(&mut self.received);
            self.put(kind::WINDOW_UPDATE, 0, 0, &received.to_be_bytes());
        }
    }

    /// Queues a frame.
    pub fn put(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.out
            .extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
        self.out.extend_from_slice(&[kind, flags]);
        self.out.extend_from_slice(&stream.to_be_bytes());
        self.out.extend_from_slice(payload);
    }
}

pub fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]])
}
