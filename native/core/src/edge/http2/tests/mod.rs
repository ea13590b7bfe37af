//! Tests of whole HTTP/2 connections, without sockets. This file contains the harness: a `Connection` and a fake client
//! that writes frames to it.

mod calls;
pub mod fuzz;
mod hostile;
mod limits;
mod scheduling;

use crate::edge::batch::{ReplyRecord, call_kind, peek};
use crate::edge::calls::call_table::MethodKind;
use crate::edge::calls::context::{Context, Method};
use crate::edge::calls::limits::Limits;
use crate::edge::doorbell::Doorbell;
use crate::edge::http2::connection::Connection;
use crate::edge::shared::Shared;
use crate::edge::wire::frame::{self, Fatal, HEADER_BYTES, Header, flag, kind};
use crate::edge::wire::hpack::{Decoder, Sink};
use crate::testing::{FUZZ_INPUT_BYTES_MAX, save_fuzz_input};

pub const PUT: &str = "/etcdserverpb.KV/Put";
pub const WATCH: &str = "/etcdserverpb.Watch/Watch";
pub const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";

pub fn context(change: impl FnOnce(&mut Limits)) -> Context {
    let mut limits = Limits::new(100_000);
    change(&mut limits);
    let method = |path: &str, kind| Method {
        path: path.into(),
        kind,
        blocking: false,
    };
    let methods = vec![
        method(PUT, MethodKind::Unary),
        method(WATCH, MethodKind::Bidi),
        method(SNAPSHOT, MethodKind::ServerStream),
    ];
    let shared = Shared::new(
        [Doorbell::new(|| {})].into(),
        limits.large_request_bytes_max,
        0,
    );
    Context::new(limits, methods, &shared, 0)
}

/// A connection and a fake client that writes frames to it.
pub struct Harness {
    pub context: Context,
    pub connection: Connection,
    pub sent: Vec<u8>,
    history: History,
}

/// The first frames that a client has written, which become an input for the fuzzer.
struct History(Vec<u8>);

impl Drop for History {
    fn drop(&mut self) {
        save_fuzz_input("http2", &self.0);
    }
}

impl Harness {
    pub fn new(change: impl FnOnce(&mut Limits)) -> Harness {
        let context = context(change);
        let connection = Connection::new(0, 1, &context);
        let mut harness = Harness {
            context,
            connection,
            sent: Vec::new(),
            history: History(Vec::new()),
        };
        harness.frame(kind::SETTINGS, 0, 0, &[]);
        harness
    }

    pub fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> &mut Harness {
        let start = self.sent.len();
        frame::put_header(&mut self.sent, payload.len(), kind, flags, stream);
        self.sent.extend_from_slice(payload);
        if self.history.0.len() < FUZZ_INPUT_BYTES_MAX {
            self.history.0.extend_from_slice(&self.sent[start..]);
            if kind == kind::HEADERS {
                save_fuzz_input("hpack", payload);
            }
        }
        self
    }

    pub fn open(&mut self, stream: u32, path: &str) -> &mut Harness {
        self.frame(kind::HEADERS, flag::END_HEADERS, stream, &head(path, &[]))
    }

    pub fn data(&mut self, stream: u32, end: bool, payload: &[u8]) -> &mut Harness {
        self.frame(kind::DATA, u8::from(end), stream, payload)
    }

    /// Feeds all of the client's buffered frames to the connection.
    pub fn deliver(&mut self) -> Result<(), Fatal> {
        let sent = std::mem::take(&mut self.sent);
        let mut at = 0;
        loop {
            let consumed = self.connection.receive(&sent[at..], &mut self.context)?;
            at += consumed.bytes;
            if !consumed.paused {
                break;
            }
        }
        assert_eq!(at, sent.len());
        Ok(())
    }

    /// Feeds the client's buffered frames to the connection, and drains its output and records each time it yields.
    /// Calls `inspect` before each drain. Returns the number of iterations.
    pub fn deliver_with_yields(
        &mut self,
        mut inspect: impl FnMut(&mut Harness),
    ) -> Result<usize, Fatal> {
        let sent = std::mem::take(&mut self.sent);
        let (mut at, mut iterations) = (0, 0);
        loop {
            let consumed = self.connection.receive(&sent[at..], &mut self.context)?;
            at += consumed.bytes;
            iterations += 1;
            inspect(self);
            self.out();
            self.context.records.clear();
            if !consumed.paused {
                assert_eq!(at, sent.len());
                return Ok(iterations);
            }
        }
    }

    pub fn unary(&mut self, stream: u32, message: &[u8]) {
        self.open(stream, PUT).data(stream, true, &framed(message));
        self.deliver().expect("a valid request");
    }

    /// Removes the call records produced so far, and returns the kind, call ID and message of each.
    pub fn records(&mut self) -> Vec<(u8, u32, Vec<u8>)> {
        let bytes = std::mem::take(&mut self.context.records);
        let mut records = Vec::new();
        let mut rest = bytes.as_slice();
        while let Some((length, id)) = peek(rest) {
            let number =
                |at: usize| u32::from_le_bytes(rest[at..at + 4].try_into().expect("four")) as usize;
            let message = 32 + number(16);
            records.push((rest[8], id, rest[message..message + number(12)].to_vec()));
            rest = &rest[length..];
        }
        records
    }

    pub fn calls(&mut self) -> Vec<u32> {
        let records = self.records();
        records
            .into_iter()
            .filter(|(kind, ..)| *kind == call_kind::CALL)
            .map(|(_, id, _)| id)
            .collect()
    }

    pub fn reply(&mut self, id: u32, kind: u8, code: u8, message: &[u8], status: &[u8]) {
        if self.context.calls.get(id).is_some() {
            let reply = ReplyRecord {
                call_id: id,
                kind,
                code,
                message,
                status,
                length: 0,
            };
            self.connection.reply(id, &reply, &mut self.context);
        } else if self.context.orphans.remove(&id).is_some() {
            self.connection.orphan_ended(&mut self.context);
        }
    }

    /// Drains the connection's output as if the socket had accepted all of it, and returns the frames.
    pub fn out(&mut self) -> Vec<(Header, Vec<u8>)> {
        let mut frames = Vec::new();
        self.connection.pump(&mut self.context);
        while self.connection.out.remaining() > 0 {
            let bytes = self.connection.out.bytes[self.connection.out.start..].to_vec();
            let mut rest = bytes.as_slice();
            while !rest.is_empty() {
                let header = Header::read(rest);
                let end = HEADER_BYTES + header.length;
                frames.push((header, rest[HEADER_BYTES..end].to_vec()));
                rest = &rest[end..];
            }
            self.connection.out.consume(bytes.len());
            self.connection.pump(&mut self.context);
        }
        frames
    }

    /// Asserts that the connection's counters match the state of its calls, and that its lists are bounded.
    pub fn check_invariants(&mut self) {
        let ids: Vec<u32> = self.connection.streams.values().copied().collect();
        assert_eq!(self.context.calls.live(), ids.len());
        let (mut assembly, mut pending, mut in_flight, mut granted) = (0, 0, 0, 0);
        let (mut deferred, mut opening, mut overhead, mut responses) = (0, 0, 0, 0);
        for id in ids {
            let call = self.context.calls.at(id);
            assembly += call.assembly.len();
            if call.kind == MethodKind::Unary {
                deferred += call.deferred_message.len();
            } else {
                opening += call.deferred_message.len();
            }
            overhead += call.overhead_bytes();
            pending += call.pending_bytes();
            responses += call.response_bytes(call.pending_bytes());
            in_flight += usize::from(call.in_flight);
            granted += call.granted as usize;
        }
        let connection = &self.connection;
        assert_eq!(connection.assembly_bytes, assembly);
        assert_eq!(connection.deferred_bytes, deferred);
        assert_eq!(connection.awaiting_half_close_bytes, opening);
        assert_eq!(connection.overhead_bytes, overhead);
        assert_eq!(connection.pending_bytes, pending);
        assert_eq!(connection.response_bytes, responses);
        assert_eq!(self.context.pending_bytes, pending);
        assert_eq!(connection.in_flight, in_flight + self.context.orphans.len());
        assert_eq!(connection.granted_bytes, granted);
        let lists = [
            connection.sending.len(),
            connection.sending_small.len(),
            connection.window_blocked.len(),
            connection.deferred.len(),
            connection.awaiting_grant.len(),
        ];
        assert!(
            lists
                .iter()
                .all(|length| *length <= connection.list_max() + 3),
            "{lists:?}"
        );
    }
}

/// Encodes an HPACK string literal without Huffman coding.
pub fn string(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    out.push(text.len().min(127) as u8);
    if let Some(rest) = text.len().checked_sub(127) {
        crate::protobuf::put_varint(&mut out, rest as u64);
    }
    out.extend_from_slice(text);
    out
}

pub fn literal(block: &mut Vec<u8>, name: &str, value: &str) {
    block.push(0);
    for text in [name, value] {
        assert!(text.len() < 127);
        block.push(text.len() as u8);
        block.extend_from_slice(text.as_bytes());
    }
}

pub fn head(path: &str, more: &[(&str, &str)]) -> Vec<u8> {
    let mut block = vec![0x83, 0x86];
    literal(&mut block, ":path", path);
    literal(&mut block, "content-type", "application/grpc");
    for (name, value) in more {
        literal(&mut block, name, value);
    }
    block
}

pub fn framed(message: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0];
    bytes.extend_from_slice(&(message.len() as u32).to_be_bytes());
    bytes.extend_from_slice(message);
    bytes
}

struct Fields(Vec<(String, String)>);

impl Sink for Fields {
    fn classify(&self, _: &[u8], _: &[u8]) -> crate::edge::wire::header_field::Field {
        crate::edge::wire::header_field::Field::Other
    }
    fn field(&mut self, _: crate::edge::wire::header_field::Field, name: &[u8], value: &[u8]) {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("UTF-8");
        self.0.push((text(name), text(value)));
    }
}

pub fn fields(decoder: &mut Decoder, block: &[u8]) -> Vec<(String, String)> {
    let mut fields = Fields(Vec::new());
    decoder
        .decode(block, &mut fields)
        .expect("our own header blocks are valid");
    fields.0
}
