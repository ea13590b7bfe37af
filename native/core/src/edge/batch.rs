//! The binary format of the call batches and reply batches exchanged with JavaScript. This is the counterpart of
//! `src/platform/native/call-batch.ts` and `src/platform/native/reply-batch.ts`, which describe the layout.

/// Kinds of call records.
pub mod call_kind {
    pub const CALL: u8 = 1;
    pub const MESSAGE: u8 = 2;
    pub const HALF_CLOSE: u8 = 3;
    pub const CANCEL: u8 = 4;
    pub const CONNECT: u8 = 5;
    pub const DISCONNECT: u8 = 6;
    pub const WRITABLE: u8 = 7;
    pub const SLOW: u8 = 8;
    pub const HTTP_WANTED: u8 = 9;
    pub const REJECTED: u8 = 10;
    pub const SAMPLE: u8 = 11;
}

/// Bits of a call record's flags.
pub mod call_flag {
    pub const REQUIRE_LEADER: u8 = 1;
    pub const GATEWAY: u8 = 2;
    pub const BAD_CLIENT_API_VERSION: u8 = 4;
    pub const TRACED: u8 = 16;
}

/// Length to which user agents and certificate names are truncated for load accounting.
pub const NAME_BYTES_MAX: usize = 128;

/// Tags of a call record's metadata.
pub mod tag {
    pub const TOKEN: u8 = 1;
    pub const CLIENT_API_VERSION: u8 = 2;
    pub const REMOTE_ADDRESS: u8 = 3;
    pub const COMMON_NAME: u8 = 4;
    pub const SERVER_NAME: u8 = 5;
    pub const REASON: u8 = 6;
    pub const IP_ADDRESSES: u8 = 7;
    pub const DNS_NAMES: u8 = 8;
    pub const TRACE_PARENT: u8 = 9;
    pub const TOKEN_NUMBER: u8 = 10;
    pub const USER_AGENT: u8 = 12;
    pub const CERTIFICATE_NAME: u8 = 13;
    pub const CERTIFICATE_EXPIRY: u8 = 14;
}

/// Kinds of reply records.
pub mod reply_kind {
    pub const MESSAGE: u8 = 1;
    pub const END: u8 = 2;
    pub const MESSAGE_AND_END: u8 = 3;
    /// A part of a message that contains only complete protobuf fields. More parts follow.
    pub const PART: u8 = 4;
    pub const LAST_PART: u8 = 5;
    pub const GO_AWAY: u8 = 6;
    /// Belongs to a connection to the HTTP server, and not to a call. See `channel.rs`.
    pub const CHANNEL: u8 = 7;
    /// A `MESSAGE` whose end is that of an earlier message in the batch. See `ReplyRecord::shared_tail`.
    pub const SHARED_TAIL: u8 = 8;
}

/// The code of a `PART` record, unless it holds whole fields of the message.
pub mod part_code {
    pub const DISCARD: u8 = 1;
    pub const OPAQUE: u8 = 2;
    pub const SUMMARY: u8 = 3;
}

pub const CALL_HEADER_BYTES: usize = 32;
pub const REPLY_HEADER_BYTES: usize = 16;
/// Call IDs with this bit belong to the JSON gateway.
pub const GATEWAY_CALL_BIT: u32 = 0x8000_0000;
/// The ID of any other call, or of a channel, has the number of its edge thread in the bits from this one up.
pub const THREAD_SHIFT: u32 = 27;
/// Maximum number of edge threads.
pub const THREADS_MAX: usize = (GATEWAY_CALL_BIT >> THREAD_SHIFT) as usize;

/// Returns the edge thread that owns an ID. For the JSON gateway's calls, the result is `THREADS_MAX` or more.
pub fn thread_of(id: u32) -> usize {
    (id >> THREAD_SHIFT) as usize
}

/// Returns the lowest ID of an edge thread.
pub fn id_base(thread: usize) -> u32 {
    (thread as u32) << THREAD_SHIFT
}

/// A record that the edge sends to JavaScript.
#[derive(Default)]
pub struct CallRecord<'a> {
    pub call_id: u32,
    pub kind: u8,
    pub flags: u8,
    pub method: u16,
    pub connection: u32,
    pub arrival: u32,
    /// Encoded by `put_metadata`.
    pub metadata: &'a [u8],
    pub message: &'a [u8],
}

impl CallRecord<'_> {
    /// Appends the encoded record to `out`.
    pub fn put(&self, out: &mut Vec<u8>) {
        let length = (CALL_HEADER_BYTES + self.metadata.len() + self.message.len() + 7) & !7;
        let end = out.len() + length;
        out.reserve(length);
        let mut header = [0; CALL_HEADER_BYTES];
        header[0..4].copy_from_slice(&(length as u32).to_le_bytes());
        header[4..8].copy_from_slice(&self.call_id.to_le_bytes());
        header[8] = self.kind;
        header[9] = self.flags;
        header[10..12].copy_from_slice(&self.method.to_le_bytes());
        header[12..16].copy_from_slice(&(self.message.len() as u32).to_le_bytes());
        header[16..20].copy_from_slice(&(self.metadata.len() as u32).to_le_bytes());
        header[20..24].copy_from_slice(&self.connection.to_le_bytes());
        header[24..28].copy_from_slice(&self.arrival.to_le_bytes());
        out.extend_from_slice(&header);
        out.extend_from_slice(self.metadata);
        out.extend_from_slice(self.message);
        out.resize(end, 0);
    }
}

/// Returns whether call records report anything but opened and closed connections, for which no client waits.
pub fn is_urgent(mut records: &[u8]) -> bool {
    while let Some((length, _)) = peek(records)
        && matches!(records[8], call_kind::CONNECT | call_kind::DISCONNECT)
    {
        records = &records[length..];
    }
    !records.is_empty()
}

/// Appends one metadata value, truncated to 65,535 bytes.
pub fn put_metadata(metadata: &mut Vec<u8>, tag: u8, value: &[u8]) {
    let value = &value[..value.len().min(usize::from(u16::MAX))];
    let [low, high] = (value.len() as u16).to_le_bytes();
    metadata.extend_from_slice(&[tag, 0, low, high]);
    metadata.extend_from_slice(value);
}

/// A record that JavaScript sends to the edge.
#[derive(Debug, PartialEq, Eq)]
pub struct ReplyRecord<'a> {
    pub call_id: u32,
    pub kind: u8,
    /// For a record that ends the call, the gRPC status. For `MESSAGE` and `LAST_PART`, 1 requests a `WRITABLE` record.
    /// For `PART`, 0 or a `part_code`.
    pub code: u8,
    pub message: &'a [u8],
    pub status: &'a [u8],
    /// Total length of the record, which is the offset of the next one.
    pub length: usize,
}

impl ReplyRecord<'_> {
    /// Returns whether the sender will send more replies, either immediately or after a `WRITABLE` record.
    pub fn expects_more(&self) -> bool {
        match self.kind {
            reply_kind::PART => self.code != part_code::DISCARD,
            reply_kind::MESSAGE | reply_kind::LAST_PART => self.code == 1,
            _ => false,
        }
    }

    /// For `SHARED_TAIL`, returns how far before this record the rest of its message starts, and how long that is.
    pub fn shared_tail(&self) -> Option<(usize, usize)> {
        let word = |at: usize| read_u32(&self.status[at..]) as usize;
        (self.kind == reply_kind::SHARED_TAIL).then(|| (word(0), word(4)))
    }

    /// Returns the length of the record together with its shared tail.
    pub fn expanded_length(&self) -> usize {
        self.length + self.shared_tail().map_or(0, |(_, length)| length)
    }

    /// Parses the record at the start of `bytes`. Returns `None` if its lengths are inconsistent.
    pub fn read(bytes: &[u8]) -> Option<ReplyRecord<'_>> {
        let header = bytes.get(..REPLY_HEADER_BYTES)?;
        let length = read_u32(header) as usize;
        let record = bytes.get(..length)?;
        let status_length = usize::from(u16::from_le_bytes([header[10], header[11]]));
        let message_length = read_u32(&header[12..]) as usize;
        let message_end = REPLY_HEADER_BYTES.checked_add(message_length)?;
        Some(ReplyRecord {
            call_id: read_u32(&header[4..]),
            kind: header[8],
            code: header[9],
            message: record.get(REPLY_HEADER_BYTES..message_end)?,
            status: record.get(message_end..message_end + status_length)?,
            length,
        })
    }
}

/// Turns `bytes[start..]` into a reply record by filling in the header and padding. That range must contain space for
/// the header, followed by the message.
pub fn seal_reply(bytes: &mut Vec<u8>, start: usize, call_id: u32, kind: u8) {
    let message_length = (bytes.len() - start - REPLY_HEADER_BYTES) as u32;
    let length = (bytes.len() - start).next_multiple_of(8);
    bytes.resize(start + length, 0);
    let header = &mut bytes[start..start + REPLY_HEADER_BYTES];
    header[..4].copy_from_slice(&(length as u32).to_le_bytes());
    header[4..8].copy_from_slice(&call_id.to_le_bytes());
    header[8..12].copy_from_slice(&[kind, 0, 0, 0]);
    header[12..].copy_from_slice(&message_length.to_le_bytes());
}

/// Returns the length and call ID of the call or reply record at the start of `bytes`, or `None` if there is no
/// complete record.
pub fn peek(bytes: &[u8]) -> Option<(usize, u32)> {
    let header = bytes.get(..8)?;
    let length = read_u32(header) as usize;
    (length >= 8 && length <= bytes.len()).then(|| (length, read_u32(&header[4..])))
}

fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_record_has_the_documented_layout() {
        let mut metadata = Vec::new();
        put_metadata(&mut metadata, tag::TOKEN, b"abc");
        let mut out = Vec::new();
        let record = CallRecord {
            call_id: 0x0102_0304,
            kind: call_kind::CALL,
            flags: call_flag::REQUIRE_LEADER,
            method: 0x0506,
            connection: 9,
            arrival: 10,
            metadata: &metadata,
            message: b"hello",
        };
        record.put(&mut out);
        assert_eq!(out.len(), 48);
        assert_eq!(out[..16], [48, 0, 0, 0, 4, 3, 2, 1, 1, 1, 6, 5, 5, 0, 0, 0]);
        assert_eq!(
            out[16..32],
            [7, 0, 0, 0, 9, 0, 0, 0, 10, 0, 0, 0, 0, 0, 0, 0]
        );
        assert_eq!(out[32..48], *b"\x01\0\x03\0abchello\0\0\0\0");
        assert_eq!(peek(&out), Some((48, 0x0102_0304)));
    }

    fn reply(call_id: u32, kind: u8, code: u8, message: &[u8], status: &[u8]) -> Vec<u8> {
        let length = (REPLY_HEADER_BYTES + message.len() + status.len() + 7) & !7;
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&(length as u32).to_le_bytes());
        bytes.extend_from_slice(&call_id.to_le_bytes());
        bytes.extend_from_slice(&[kind, code]);
        bytes.extend_from_slice(&(status.len() as u16).to_le_bytes());
        bytes.extend_from_slice(&(message.len() as u32).to_le_bytes());
        bytes.extend_from_slice(message);
        bytes.extend_from_slice(status);
        bytes.resize(length, 0);
        bytes
    }

    #[test]
    fn reply_records_round_trip() {
        let first = reply(7, reply_kind::MESSAGE_AND_END, 0, b"payload", b"");
        let second = reply(8, reply_kind::END, 3, b"", b"bad");
        let bytes = [first.clone(), second].concat();
        let read = ReplyRecord::read(&bytes).expect("whole");
        assert_eq!(
            (read.call_id, read.kind, read.code),
            (7, reply_kind::MESSAGE_AND_END, 0)
        );
        assert_eq!(
            (read.message, read.status, read.length),
            (&b"payload"[..], &b""[..], first.len())
        );
        let read = ReplyRecord::read(&bytes[first.len()..]).expect("whole");
        assert_eq!((read.call_id, read.code, read.status), (8, 3, &b"bad"[..]));
    }

    #[test]
    fn seals_a_reply_that_follows_another_record() {
        let mut bytes = reply(7, reply_kind::MESSAGE, 0, b"first", b"");
        let start = bytes.len();
        bytes.resize(start + REPLY_HEADER_BYTES, 1);
        bytes.extend_from_slice(b"second");
        seal_reply(&mut bytes, start, 8, reply_kind::PART);
        assert_eq!(
            bytes[start..],
            reply(8, reply_kind::PART, 0, b"second", b"")
        );
    }

    #[test]
    fn rejects_truncated_reply_records() {
        let whole = reply(7, reply_kind::END, 3, b"abc", b"status");
        for length in 0..whole.len() {
            assert_eq!(ReplyRecord::read(&whole[..length]), None);
        }
        let mut bad_length = whole.clone();
        bad_length[12..16].copy_from_slice(&u32::MAX.to_le_bytes());
        assert_eq!(ReplyRecord::read(&bad_length), None);
    }
}
