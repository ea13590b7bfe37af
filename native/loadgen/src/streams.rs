//! A connection with streaming calls of one method. It sends messages as flow control allows, and passes received
//! messages to a callback.

use crate::http2::Http2Connection;
use crate::request::{HeaderEncoder, grpc_frame};
use etcd_core::edge::frame::flag::{END_HEADERS, END_STREAM};
use etcd_core::edge::frame::{self, Header, kind, read_u32};
use etcd_core::edge::grpc::PREFIX_BYTES;
use mio::{Events, Interest, Poll, Token};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum HTTP/2 receive window, which is more than a run transfers.
pub const WINDOW_MAX: u32 = frame::WINDOW_MAX as u32;

pub struct Streams {
    pub wire: Http2Connection,
    calls: Calls,
}

#[derive(Default)]
struct Calls {
    streams: Vec<Stream>,
    /// Messages waiting for send window, as stream and frame.
    waiting: VecDeque<(usize, Vec<u8>)>,
    /// Number of streams that the server has ended.
    ended: usize,
}

#[derive(Default)]
struct Stream {
    /// The stream's send window, relative to the initial window.
    window_offset: i64,
    input: Vec<u8>,
}

impl Streams {
    pub fn open(address: SocketAddr, path: &str, count: usize, receive_window: u32) -> Streams {
        let mut wire = Http2Connection::open(address, receive_window);
        let mut blocks = HeaderEncoder::new(&address.to_string());
        let mut streams = Vec::new();
        for at in 0..count {
            wire.put(kind::HEADERS, END_HEADERS, id_of(at), &blocks.next(path));
            streams.push(Stream::default());
        }
        let calls = Calls {
            streams,
            ..Calls::default()
        };
        Streams { wire, calls }
    }

    pub fn ended(&self) -> usize {
        self.calls.ended
    }

    /// Queues a message on a stream.
    pub fn send(&mut self, stream: usize, message: &[u8]) {
        self.calls.waiting.push_back((stream, grpc_frame(message)));
    }

    /// Half-closes the stream.
    pub fn close(&mut self, stream: usize) {
        assert!(self.calls.waiting.is_empty(), "a message is still queued");
        self.wire.put(kind::DATA, END_STREAM, id_of(stream), &[]);
    }

    /// Writes as many queued messages as flow control allows.
    pub fn flush(&mut self) {
        while let Some((stream, frame)) = self.calls.waiting.front() {
            let bytes = frame.len() as i64;
            let offset = &mut self.calls.streams[*stream].window_offset;
            if self.wire.window < bytes || self.wire.stream_window + *offset < bytes {
                break;
            }
            self.wire.window -= bytes;
            *offset -= bytes;
            self.wire.put(kind::DATA, 0, id_of(*stream), frame);
            self.calls.waiting.pop_front();
        }
        self.wire.flush();
    }

    /// Reads all available data, and calls `each` with the stream and message for every complete message.
    pub fn receive(&mut self, each: &mut impl FnMut(usize, &[u8])) {
        let calls = &mut self.calls;
        self.wire
            .receive(&mut |header, payload| calls.handle_frame(header, payload, each));
        self.flush();
    }
}

impl Calls {
    fn handle_frame(
        &mut self,
        header: Header,
        payload: &[u8],
        each: &mut impl FnMut(usize, &[u8]),
    ) {
        let at = header.stream as usize / 2;
        match header.kind {
            kind::DATA => self.streams[at].data(payload, &mut |message| each(at, message)),
            kind::WINDOW_UPDATE => {
                self.streams[at].window_offset += i64::from(read_u32(payload));
            }
            kind::RST_STREAM => panic!("the server has reset a stream"),
            _ => {}
        }
        self.ended += usize::from(header.has(END_STREAM) && header.kind <= kind::HEADERS);
    }
}

impl Stream {
    fn data(&mut self, payload: &[u8], each: &mut impl FnMut(&[u8])) {
        if !self.input.is_empty() {
            self.input.extend_from_slice(payload);
            let mut input = std::mem::take(&mut self.input);
            let left = messages(&input, each).len();
            input.drain(..input.len() - left);
            self.input = input;
        } else {
            let left = messages(payload, each);
            self.input.extend_from_slice(left);
        }
    }
}

/// Calls `each` for every complete message and returns the remaining bytes.
fn messages<'a>(mut rest: &'a [u8], each: &mut impl FnMut(&[u8])) -> &'a [u8] {
    while rest.len() >= PREFIX_BYTES {
        let end = PREFIX_BYTES + read_u32(&rest[1..]) as usize;
        if rest.len() < end {
            break;
        }
        each(&rest[PREFIX_BYTES..end]);
        rest = &rest[end..];
    }
    rest
}

fn id_of(stream: usize) -> u32 {
    stream as u32 * 2 + 1
}

/// Polls a set of connections.
pub struct EventLoop {
    poll: Poll,
    events: Events,
}

impl EventLoop {
    pub fn new(connections: &mut [Streams]) -> EventLoop {
        let poll = Poll::new().expect("poll");
        let interest = Interest::READABLE | Interest::WRITABLE;
        for (at, connection) in connections.iter_mut().enumerate() {
            let stream = &mut connection.wire.stream;
            poll.registry()
                .register(stream, Token(at), interest)
                .expect("register");
        }
        EventLoop {
            poll,
            events: Events::with_capacity(1024),
        }
    }

    /// Waits up to `timeout`, then calls `each` with the index of every ready connection and whether it is readable.
    pub fn poll_once(&mut self, timeout: Duration, mut each: impl FnMut(usize, bool)) {
        if let Err(error) = self.poll.poll(&mut self.events, Some(timeout)) {
            assert!(
                error.kind() == std::io::ErrorKind::Interrupted,
                "poll: {error}"
            );
            return;
        }
        for event in &self.events {
            each(event.token().0, event.is_readable());
        }
    }
}
