//! Request templates. A request is one HEADERS and one DATA frame, in which only the stream ID, key, lease and pod
//! value vary.

use crate::http2::put_frame;
use crate::kubernetes::Resource;
use crate::token;
use crate::transport::has_tls;
use etcd_core::edge::frame::{self, flag, kind};
use etcd_core::edge::grpc;
use etcd_core::protobuf::{put_bytes, put_number, put_varint};
use std::ops::Range;

pub const KEY_PREFIX: &str = "key/";
pub const LEASE_KEY_PREFIX: &str = "lease/";
const KEY_DIGITS: usize = 12;
/// Number of puts in a fill transaction. With 1 KiB values, it fits in one frame.
const FILL_PUTS: usize = 10;
/// The first lease ID. All IDs from here to 2^35 encode as varints of the same length.
pub const FIRST_LEASE: u64 = 1 << 28;
const LEASE_BYTES: usize = 5;
/// Size of a `PutPod` value, which is the minimum size of a generated pod.
const POD_BYTES: usize = 4000;

/// The kind of request to send.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// Puts a random key.
    Put,
    /// Puts a random key whose value is the first `POD_BYTES` of a pod generated for that key.
    PutPod,
    /// Puts key n with lease n.
    PutLease,
    /// A transaction of `FILL_PUTS` puts, whose keys derive from the request's number.
    Fill,
    /// A linearizable get of a random key that `Fill` has put.
    Filled,
    Range {
        serializable: bool,
    },
    /// Reads the first keys, up to `limit`.
    List {
        limit: u64,
        form: ListForm,
    },
    /// Counts the keys.
    Count,
    /// Grants a lease whose ID is derived from the number of the request.
    Grant {
        ttl: u64,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ListForm {
    Whole,
    KeysOnly,
    /// Uses RangeStream.
    Streamed,
}

impl Call {
    pub fn of(name: &str, ttl: u64, limit: u64) -> Option<Call> {
        let list = |form| Some(Call::List { limit, form });
        match name {
            "put" => Some(Call::Put),
            "put-pod" => Some(Call::PutPod),
            "put-lease" => Some(Call::PutLease),
            "fill" => Some(Call::Fill),
            "filled" => Some(Call::Filled),
            "range" => Some(Call::Range {
                serializable: false,
            }),
            "serializable" => Some(Call::Range { serializable: true }),
            "list" => list(ListForm::Whole),
            "list-keys" => list(ListForm::KeysOnly),
            "list-stream" => list(ListForm::Streamed),
            "count" => Some(Call::Count),
            "grant" => Some(Call::Grant { ttl }),
            _ => None,
        }
    }

    fn path(self) -> &'static str {
        match self {
            Call::Put | Call::PutPod | Call::PutLease => "/etcdserverpb.KV/Put",
            Call::List {
                form: ListForm::Streamed,
                ..
            } => "/etcdserverpb.KV/RangeStream",
            Call::Fill => "/etcdserverpb.KV/Txn",
            Call::Filled | Call::Range { .. } | Call::List { .. } | Call::Count => {
                "/etcdserverpb.KV/Range"
            }
            Call::Grant { .. } => "/etcdserverpb.Lease/LeaseGrant",
        }
    }
}

/// A request template, encoded for stream 0 and key 0.
struct Frames {
    bytes: Vec<u8>,
    data_at: usize,
    /// The byte ranges to overwrite with the key's number.
    digits: Vec<Range<usize>>,
    lease: Option<usize>,
}

/// Generates requests for all connections.
pub struct Requests {
    /// A connection's first request with this token. It adds its header fields to the server's HPACK table, as gRPC
    /// clients do.
    first: Frames,
    next: Frames,
    call: Call,
    /// The generation of the token in the templates.
    pub token_generation: u32,
}

impl Requests {
    /// `prefix` is the prefix of the keys that the requests put or read.
    pub fn new(call: Call, authority: &str, prefix: &str, value_bytes: usize) -> Requests {
        let message = message(call, prefix, value_bytes);
        // Read before the token, so that a concurrent replacement is not missed.
        let token_generation = token::generation();
        let mut blocks = HeaderEncoder::new(authority);
        Requests {
            first: Frames::of(&blocks.next(call.path()), &message),
            next: Frames::of(&blocks.next(call.path()), &message),
            call,
            token_generation,
        }
    }

    /// Returns the number of bytes per request that count toward flow control.
    pub fn data_bytes(&self) -> usize {
        self.next.bytes.len() - self.next.data_at - frame::HEADER_BYTES
    }

    /// Appends a request for this key. `is_first` is true if the connection has not used these templates yet.
    pub fn write(&self, out: &mut Vec<u8>, stream: u32, key: u64, is_first: bool) {
        let frames = if is_first { &self.first } else { &self.next };
        let start = out.len();
        out.extend_from_slice(&frames.bytes);
        let added = &mut out[start..];
        for at in [0, frames.data_at] {
            added[at + 5..at + 9].copy_from_slice(&stream.to_be_bytes());
        }
        for digits in &frames.digits {
            put_digits(&mut added[digits.clone()], key);
        }
        if let Some(at) = frames.lease {
            put_lease(&mut added[at..at + LEASE_BYTES], key);
        }
        if self.call == Call::PutPod {
            let at = added.len() - POD_BYTES;
            added[at..].copy_from_slice(&Resource::Pods.value(key, stream.into())[..POD_BYTES]);
        }
    }
}

fn put_digits(digits: &mut [u8], number: u64) {
    let mut rest = number;
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
}

/// Overwrites the template's lease ID with that of lease `number`.
fn put_lease(out: &mut [u8], number: u64) {
    let mut bytes = Vec::with_capacity(LEASE_BYTES);
    put_varint(&mut bytes, FIRST_LEASE + number);
    out.copy_from_slice(&bytes);
}

/// Returns the key with this number.
pub fn key_of(prefix: &str, number: u64) -> Vec<u8> {
    let mut key = prefix.as_bytes().to_vec();
    key.resize(key.len() + KEY_DIGITS, 0);
    put_digits(&mut key[prefix.len()..], number);
    key
}

impl Frames {
    fn of(block: &[u8], message: &Message) -> Frames {
        let mut bytes = Vec::new();
        put_frame(&mut bytes, kind::HEADERS, flag::END_HEADERS, 0, block);
        let data_at = bytes.len();
        put_frame(
            &mut bytes,
            kind::DATA,
            flag::END_STREAM,
            0,
            &grpc_frame(&message.bytes),
        );
        let message_at = bytes.len() - message.bytes.len();
        Frames {
            bytes,
            data_at,
            digits: message
                .digits_at
                .iter()
                .map(|at| message_at + at..message_at + at + KEY_DIGITS)
                .collect(),
            lease: message.lease_at.map(|at| message_at + at),
        }
    }
}

/// Prepends gRPC's length prefix to a message.
pub fn grpc_frame(message: &[u8]) -> Vec<u8> {
    [&grpc::prefix(message.len()), message].concat()
}

/// A request message, and the offsets of its key digits and lease ID.
#[derive(Default)]
struct Message {
    bytes: Vec<u8>,
    digits_at: Vec<usize>,
    lease_at: Option<usize>,
}

impl Message {
    fn key(&mut self, prefix: &str) {
        put_bytes(&mut self.bytes, 1, &key_of(prefix, 0));
        self.digits_at.push(self.bytes.len() - KEY_DIGITS);
    }

    fn nest(&mut self, field: u8, inner: &Message) {
        put_bytes(&mut self.bytes, field, &inner.bytes);
        let start = self.bytes.len() - inner.bytes.len();
        self.digits_at
            .extend(inner.digits_at.iter().map(|at| start + at));
    }

    /// Sets the range to all keys with the prefix.
    fn prefix_range(&mut self, prefix: &str) {
        put_bytes(&mut self.bytes, 1, prefix.as_bytes());
        let mut end = prefix.as_bytes().to_vec();
        *end.last_mut().expect("a prefix") += 1;
        put_bytes(&mut self.bytes, 2, &end);
    }

    fn lease(&mut self, field: u8) {
        self.bytes.push(field << 3);
        self.lease_at = Some(self.bytes.len());
        put_varint(&mut self.bytes, FIRST_LEASE);
    }
}

fn message(call: Call, prefix: &str, value_bytes: usize) -> Message {
    let mut message = Message::default();
    let value: Vec<u8> = (0..value_bytes).map(|i| b'a' + (i % 23) as u8).collect();
    match call {
        Call::Put => {
            message.key(prefix);
            put_bytes(&mut message.bytes, 2, &value);
        }
        Call::PutPod => return self::message(Call::Put, prefix, POD_BYTES),
        Call::PutLease => {
            message.key(LEASE_KEY_PREFIX);
            put_bytes(&mut message.bytes, 2, &value);
            message.lease(3);
        }
        Call::Fill => {
            for i in 0..FILL_PUTS {
                let put = self::message(Call::Put, &format!("{prefix}{i}/"), value_bytes);
                let mut request = Message::default();
                request.nest(2, &put);
                message.nest(2, &request);
            }
        }
        Call::Filled => message.key(&format!("{prefix}0/")),
        Call::Range { serializable } => {
            message.key(prefix);
            if serializable {
                put_number(&mut message.bytes, 7, 1);
            }
        }
        Call::List { limit, form } => {
            message.prefix_range(prefix);
            put_number(&mut message.bytes, 3, limit);
            if form == ListForm::KeysOnly {
                put_number(&mut message.bytes, 8, 1);
            }
        }
        Call::Count => {
            message.prefix_range(prefix);
            put_number(&mut message.bytes, 9, 1);
        }
        Call::Grant { ttl } => {
            put_number(&mut message.bytes, 1, ttl);
            message.lease(2);
        }
    }
    message
}

const METHOD_POST: u8 = 0x83;
/// HPACK index of the newest dynamic table entry, which follows the static table.
const FIRST_DYNAMIC_INDEX: u8 = 62;

fn scheme() -> u8 {
    if has_tls() { 0x87 } else { 0x86 }
}

/// Encodes the header blocks of one connection. As in gRPC clients, each field is sent literally once and referenced by
/// its HPACK index after that.
pub struct HeaderEncoder {
    authority: String,
    token: Option<String>,
    /// The fields in the server's dynamic table, oldest first.
    table: Vec<Vec<u8>>,
    /// The last path and its block, if the block can be reused for the next call.
    repeated: Option<(String, Vec<u8>)>,
}

impl HeaderEncoder {
    pub fn new(authority: &str) -> HeaderEncoder {
        HeaderEncoder {
            authority: authority.to_owned(),
            token: token::current(),
            table: Vec::new(),
            repeated: None,
        }
    }

    /// Returns the header block for the next call. Blocks must be sent in the order in which they are encoded.
    pub fn next(&mut self, path: &str) -> Vec<u8> {
        if let Some((known, block)) = &self.repeated
            && known == path
        {
            return block.clone();
        }
        let mut fields = Vec::new();
        for (name_index, value) in [
            (4, path),
            (1, &self.authority),
            (31, "application/grpc"),
            (58, "etcd-ts-load"),
        ] {
            let mut field = vec![0x40 | name_index];
            put_string(&mut field, value);
            fields.push(field);
        }
        let token = self.token.as_deref().map(|token| ("token", token));
        for (name, value) in [("te", "trailers")].into_iter().chain(token) {
            let mut field = vec![0x40];
            put_string(&mut field, name);
            put_string(&mut field, value);
            fields.push(field);
        }
        let mut block = vec![METHOD_POST, scheme()];
        let table_length = self.table.len();
        for field in fields {
            match self.table.iter().rev().position(|entry| *entry == field) {
                Some(age) => block.push(0x80 | (FIRST_DYNAMIC_INDEX + age as u8)),
                None => {
                    block.extend_from_slice(&field);
                    self.table.push(field);
                }
            }
        }
        self.repeated =
            (self.table.len() == table_length).then(|| (path.to_owned(), block.clone()));
        block
    }
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    match text.len().checked_sub(127) {
        None => out.push(text.len() as u8),
        Some(more) => {
            out.push(127);
            put_varint(out, more as u64);
        }
    }
    out.extend_from_slice(text.as_bytes());
}
