//! A connection for unary calls. It sends requests and reports how each one completed.

use crate::grpc_status::read_status;
use crate::http2::Http2Connection;
use crate::request::{HeaderEncoder, Requests, grpc_frame};
use crate::upload::{FRAME_BYTES_MAX, Upload};
use etcd_core::edge::frame::flag::{END_HEADERS, END_STREAM};
use etcd_core::edge::frame::{HEADER_BYTES, Header, kind};
use etcd_core::edge::grpc::PREFIX_BYTES;
use etcd_core::edge::hpack::Decoder;
use std::collections::VecDeque;
use std::net::SocketAddr;

/// HTTP/2 receive window: how much the server may send before our next window update.
const RECEIVE_WINDOW: u32 = 1 << 30;

/// Pseudo status code: the stream ended without a grpc-status.
pub const NO_STATUS: u8 = 255;
/// Pseudo status code: the server reset the stream.
pub const RESET: u8 = 253;

/// Sentinel start time that marks a request as completed.
const ENDED: u64 = u64::MAX;

/// A completed request.
pub struct Completion {
    /// The start time that was passed to `send`.
    pub begin: u64,
    /// The number of its key or lease.
    pub key: u64,
    /// Its grpc-status, or one of the pseudo status codes.
    pub code: u8,
    /// Its grpc-message.
    pub message: String,
    /// The response message, if the connection keeps responses.
    pub response: Vec<u8>,
}

pub struct Connection {
    pub wire: Http2Connection,
    blocks: HeaderEncoder,
    /// The token generation of the last request that `send` queued.
    token_generation: Option<u32>,
    /// The large request that is being sent. Further requests wait for it.
    upload: Option<Upload>,
    calls: Calls,
}

/// The requests in flight.
struct Calls {
    next_stream: u32,
    /// Indexed by stream, starting at `first_pending_stream`.
    pending: VecDeque<PendingCall>,
    first_pending_stream: u32,
    in_flight: usize,
    decoder: Decoder,
    keeps_responses: bool,
}

struct PendingCall {
    begin: u64,
    key: u64,
    /// The payload of the response's DATA frames.
    data: Vec<u8>,
}

impl Connection {
    pub fn open(address: SocketAddr) -> Connection {
        Connection {
            wire: Http2Connection::open(address, RECEIVE_WINDOW),
            blocks: HeaderEncoder::new(&address.to_string()),
            token_generation: None,
            upload: None,
            calls: Calls {
                next_stream: 1,
                pending: VecDeque::new(),
                first_pending_stream: 1,
                in_flight: 0,
                decoder: Decoder::new(),
                keeps_responses: false,
            },
        }
    }

    /// Opens a connection that keeps each response message.
    pub fn open_with_responses(address: SocketAddr) -> Connection {
        let mut connection = Connection::open(address);
        connection.calls.keeps_responses = true;
        connection
    }

    pub fn in_flight(&self) -> usize {
        self.calls.in_flight
    }

    /// Queues a request. Returns false if flow control does not allow it yet.
    pub fn send(&mut self, requests: &Requests, key: u64, begin: u64) -> bool {
        if self.upload.is_some() {
            return false;
        }
        let bytes = requests.data_bytes();
        let is_large = bytes > FRAME_BYTES_MAX;
        let Some(stream) = self.open_stream(if is_large { 0 } else { bytes }, key, begin) else {
            return false;
        };
        let generation = Some(requests.token_generation);
        let is_first = std::mem::replace(&mut self.token_generation, generation) != generation;
        requests.write(&mut self.wire.out, stream, key, is_first);
        if is_large {
            // Take back the template's single DATA frame.
            let out = &mut self.wire.out;
            self.upload = Some(Upload::new(stream, out.split_off(out.len() - bytes)));
            out.truncate(out.len() - HEADER_BYTES);
            self.continue_upload();
        }
        true
    }

    fn continue_upload(&mut self) {
        // A server can reject a request before it has received all of it.
        self.upload
            .take_if(|upload| !self.calls.is_open(upload.stream) || upload.send(&mut self.wire));
    }

    /// Like `send`, for an arbitrary method and message. Do not mix it with `send` on one connection, because they keep
    /// separate HPACK state.
    pub fn call(&mut self, path: &str, message: &[u8], key: u64, begin: u64) -> bool {
        let Some(stream) = self.open_stream(PREFIX_BYTES + message.len(), key, begin) else {
            return false;
        };
        let block = self.blocks.next(path);
        self.wire.put(kind::HEADERS, END_HEADERS, stream, &block);
        self.wire
            .put(kind::DATA, END_STREAM, stream, &grpc_frame(message));
        true
    }

    /// Allocates a stream for a new request, if flow control allows sending `data_bytes`.
    fn open_stream(&mut self, data_bytes: usize, key: u64, begin: u64) -> Option<u32> {
        let bytes = data_bytes as i64;
        assert!(
            bytes <= self.wire.stream_window,
            "a request is larger than a stream's window"
        );
        if self.wire.window < bytes {
            return None;
        }
        self.wire.window -= bytes;
        let calls = &mut self.calls;
        let stream = calls.next_stream;
        calls.next_stream += 2;
        calls.pending.push_back(PendingCall {
            begin,
            key,
            data: Vec::new(),
        });
        calls.in_flight += 1;
        Some(stream)
    }

    /// Reads all available data and appends the completed requests to `ended`.
    pub fn receive(&mut self, ended: &mut Vec<Completion>) {
        let calls = &mut self.calls;
        self.wire.receive(&mut |header, payload| {
            if let Some(upload) = &mut self.upload {
                upload.handle_frame(header, payload);
            }
            if let Some((code, message)) = calls.handle_frame(header, payload)
                && calls.is_open(header.stream)
            {
                ended.push(calls.complete(header.stream, code, message));
            }
        });
        self.continue_upload();
    }
}

impl Calls {
    /// Processes a frame. Returns the status code and message if the frame ends its request.
    fn handle_frame(&mut self, header: Header, payload: &[u8]) -> Option<(u8, String)> {
        let ends = header.has(END_STREAM);
        match header.kind {
            kind::DATA => {
                if self.keeps_responses && self.is_open(header.stream) {
                    let at = self.index_of(header.stream);
                    self.pending[at].data.extend_from_slice(payload);
                }
                ends.then_some((NO_STATUS, String::new()))
            }
            kind::HEADERS => {
                assert!(
                    header.has(END_HEADERS),
                    "CONTINUATION frames are not supported"
                );
                let status = read_status(&mut self.decoder, payload);
                ends.then_some((status.code.unwrap_or(NO_STATUS), status.message))
            }
            kind::RST_STREAM => Some((RESET, String::new())),
            _ => None,
        }
    }

    /// Returns whether the stream's request is still in flight. A server may reset a stream after responding.
    fn is_open(&self, stream: u32) -> bool {
        stream >= self.first_pending_stream && self.pending[self.index_of(stream)].begin != ENDED
    }

    fn index_of(&self, stream: u32) -> usize {
        (stream - self.first_pending_stream) as usize / 2
    }

    /// Completes the request on this stream.
    fn complete(&mut self, stream: u32, code: u8, message: String) -> Completion {
        let at = self.index_of(stream);
        let pending = &mut self.pending[at];
        let begin = std::mem::replace(&mut pending.begin, ENDED);
        let (key, mut response) = (pending.key, std::mem::take(&mut pending.data));
        response.drain(..PREFIX_BYTES.min(response.len()));
        self.in_flight -= 1;
        while self.pending.front().is_some_and(|each| each.begin == ENDED) {
            self.pending.pop_front();
            self.first_pending_stream += 2;
        }
        Completion {
            begin,
            key,
            code,
            message,
            response,
        }
    }
}
