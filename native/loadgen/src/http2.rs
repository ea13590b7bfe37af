//! Framing and flow control for one HTTP/2 connection. A connection error aborts the program.

use crate::transport::Transport;
use etcd_core::edge::frame::flag::{ACK, END_STREAM};
use etcd_core::edge::frame::setting::INITIAL_WINDOW_SIZE;
use etcd_core::edge::frame::{self, HEADER_BYTES, Header, PREFACE, WINDOW_DEFAULT, kind, read_u32};
use std::collections::HashMap;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;

const READ_BYTES: usize = 128 << 10;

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
        frame::put_settings(&mut wire.out, &[(INITIAL_WINDOW_SIZE, receive_window)]);
        if receive_window > WINDOW_DEFAULT {
            frame::put_window_update(&mut wire.out, 0, receive_window - WINDOW_DEFAULT);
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

    /// Reads all available data, and calls `each` with the header and payload of every frame that belongs to a stream.
    pub fn receive(&mut self, each: &mut impl FnMut(Header, &[u8])) {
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

    fn process_frames(&mut self, each: &mut impl FnMut(Header, &[u8])) {
        let input = std::mem::take(&mut self.input);
        let mut rest = &input[..self.input_end];
        while rest.len() >= HEADER_BYTES {
            let header = Header::read(rest);
            let Some((payload, after)) = rest[HEADER_BYTES..].split_at_checked(header.length)
            else {
                break;
            };
            if !self.handle_connection_frame(header, payload) {
                each(header, payload);
            }
            rest = after;
        }
        let left = self.input_end - rest.len()..self.input_end;
        self.input_end = left.len();
        self.input = input;
        self.input.copy_within(left, 0);
    }

    /// Handles the connection-level effects of a frame. Returns true if the frame needs no further processing.
    fn handle_connection_frame(&mut self, header: Header, payload: &[u8]) -> bool {
        match header.kind {
            kind::DATA => {
                self.update_receive_windows(header.stream, payload.len() as u32);
                if header.has(END_STREAM) {
                    self.unacknowledged.remove(&header.stream);
                }
                false
            }
            kind::WINDOW_UPDATE if header.stream == 0 => {
                self.window += i64::from(read_u32(payload));
                true
            }
            kind::HEADERS if header.has(END_STREAM) => {
                self.unacknowledged.remove(&header.stream);
                false
            }
            kind::SETTINGS if !header.has(ACK) => {
                self.apply_settings(payload);
                true
            }
            kind::PING if !header.has(ACK) => {
                self.put(kind::PING, ACK, 0, payload);
                true
            }
            kind::GOAWAY => panic!(
                "the server is closing the connection (GOAWAY with error code {} \"{}\")",
                read_u32(&payload[4..]),
                payload[8..].escape_ascii()
            ),
            _ => header.stream == 0,
        }
    }

    fn apply_settings(&mut self, payload: &[u8]) {
        for setting in payload.chunks_exact(6) {
            if u16::from_be_bytes([setting[0], setting[1]]) == INITIAL_WINDOW_SIZE {
                self.stream_window = i64::from(read_u32(&setting[2..]));
            }
        }
        frame::put_settings_ack(&mut self.out);
    }

    fn update_receive_windows(&mut self, stream: u32, bytes: u32) {
        let unacknowledged = self.unacknowledged.entry(stream).or_default();
        *unacknowledged += bytes;
        // Replenish a small window immediately, because the next frame could exhaust it.
        if *unacknowledged > 0
            && (self.receive_window == WINDOW_DEFAULT || *unacknowledged > self.receive_window / 2)
        {
            frame::put_window_update(&mut self.out, stream, std::mem::take(unacknowledged));
        }
        self.received += bytes;
        if self.received > self.receive_window / 2 {
            frame::put_window_update(&mut self.out, 0, std::mem::take(&mut self.received));
        }
    }

    /// Queues a frame.
    pub fn put(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        put_frame(&mut self.out, kind, flags, stream, payload);
    }
}

/// Appends a frame.
pub fn put_frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    frame::put_header(out, payload.len(), kind, flags, stream);
    out.extend_from_slice(payload);
}
