//! The client's side of gRPC, for one call with one message each way: on a connection of its own, and on the calling
//! thread.
//!
//! For commands that make one call and end: Node takes longer to load its HTTP/2 than they do for all else. The request
//! is one that a server with any settings takes.

use super::connection::unpadded;
use super::frame::{
    self, HEADER_BYTES, Header, PAYLOAD_BYTES_MAX, PREFACE, WINDOW_DEFAULT, flag, kind, setting,
};
use super::grpc;
use super::header_field::Field;
use super::hpack::{Decoder, Sink};
use super::send::{Block, put_data};
use std::io::{BufReader, Error, ErrorKind, Read, Result, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

/// The longest message that fits the window of a new stream.
const MESSAGE_BYTES_MAX: usize = WINDOW_DEFAULT as usize - grpc::PREFIX_BYTES;
const STREAM: u32 = 1;
const INPUT_BYTES: usize = 64 << 10;

/// What a server has answered.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// gRPC's; none if the stream or the connection ended before it came.
    pub status: Option<String>,
    pub status_text: String,
    /// All messages, each behind its prefix.
    pub messages: Vec<u8>,
}

impl Sink for Answer {
    fn classify(&self, _: &[u8], _: &[u8]) -> Field {
        Field::Other
    }

    fn field(&mut self, _: Field, name: &[u8], value: &[u8]) {
        let text = String::from_utf8_lossy(value);
        match name {
            b"grpc-status" => self.status = Some(text.into_owned()),
            b"grpc-message" => self.status_text = text.into_owned(),
            _ => {}
        }
    }
}

/// Calls the server at `address` ("host:port"); `head` has names and values in turn. None: the message is too long for
/// this, or no server has spoken within `patience`, and the call was not sent. The deadline's passing is a status.
pub fn call(
    address: &str,
    head: &[String],
    message: &[u8],
    patience: Duration,
    deadline: Option<Instant>,
) -> Option<Answer> {
    if message.len() > MESSAGE_BYTES_MAX {
        return None;
    }
    let stream = address
        .to_socket_addrs()
        .ok()?
        .find_map(|one| TcpStream::connect_timeout(&one, patience).ok())?;
    let spoken_by = Instant::now() + patience;
    let mut conversation = Conversation {
        connection: BufReader::with_capacity(INPUT_BYTES, stream),
        deadline: Some(spoken_by.min(deadline.unwrap_or(spoken_by))),
        payload: Vec::new(),
        block: Vec::new(),
        decoder: Decoder::new(),
        answer: Answer::default(),
    };
    // A process that hangs, or a balancer with nobody behind it, takes connections, too.
    conversation.begin().ok()?;
    conversation.deadline = deadline;
    if let Err(error) = conversation.run(&request(head, message))
        && error.kind() == ErrorKind::WouldBlock
    {
        conversation.answer.status = Some(grpc::code::DEADLINE_EXCEEDED.to_string());
    }
    Some(conversation.answer)
}

/// What a client says first.
fn greeting() -> Vec<u8> {
    let mut out = PREFACE.to_vec();
    let window = i32::MAX as u32;
    let settings = [
        (setting::ENABLE_PUSH, 0),
        (setting::INITIAL_WINDOW_SIZE, window),
    ];
    frame::put_settings(&mut out, &settings);
    frame::put_window_update(&mut out, 0, window - WINDOW_DEFAULT);
    out
}

/// The whole call.
fn request(head: &[String], message: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut block = Block::default();
    for field in head.chunks_exact(2) {
        block.named(0, field[0].as_bytes(), field[1].as_bytes());
    }
    block.frame(&mut out, STREAM, flag::END_HEADERS);
    put_data(&mut out, STREAM, &grpc::prefix(message.len()), message);
    frame::put_header(&mut out, 0, kind::DATA, flag::END_STREAM, STREAM);
    out
}

struct Conversation {
    connection: BufReader<TcpStream>,
    deadline: Option<Instant>,
    /// Of the frame at hand.
    payload: Vec<u8>,
    /// The beginning of a header block that goes on in the next frame.
    block: Vec<u8>,
    decoder: Decoder,
    answer: Answer,
}

impl Conversation {
    /// Fails unless a server of HTTP/2 answers.
    fn begin(&mut self) -> Result<()> {
        self.connection.get_ref().set_nodelay(true)?;
        self.write(&greeting())?;
        let header = self.read()?;
        if header.kind != kind::SETTINGS {
            return Err(invalid());
        }
        self.take(header)?;
        Ok(())
    }

    /// Fails if the connection ends before the answer does, and by `WouldBlock` when the deadline passes.
    fn run(&mut self, request: &[u8]) -> Result<()> {
        self.write(request)?;
        let mut has_ended = false;
        while !has_ended || !self.block.is_empty() {
            let header = self.read()?;
            has_ended |= self.take(header)?;
        }
        Ok(())
    }

    /// Whether this is the last frame, but for the rest of its header block.
    fn take(&mut self, header: Header) -> Result<bool> {
        let content = unpadded(header, &self.payload).map_err(|_| invalid())?;
        match header.kind {
            kind::DATA => self.answer.messages.extend_from_slice(content),
            kind::HEADERS | kind::CONTINUATION => {
                self.block.extend_from_slice(content);
                if header.has(flag::END_HEADERS) {
                    let decoded = self.decoder.decode(&self.block, &mut self.answer);
                    decoded.map_err(|_| invalid())?;
                    self.block.clear();
                }
            }
            kind::SETTINGS if !header.has(flag::ACK) => {
                let mut ack = Vec::new();
                frame::put_settings_ack(&mut ack);
                self.write(&ack)?;
            }
            kind::PING if !header.has(flag::ACK) => {
                let mut ack = Vec::new();
                let data = content.try_into().map_err(|_| invalid())?;
                frame::put_ping(&mut ack, true, data);
                self.write(&ack)?;
            }
            kind::RST_STREAM => return Err(ErrorKind::ConnectionReset.into()),
            _ => {}
        }
        let may_end = matches!(header.kind, kind::DATA | kind::HEADERS);
        Ok(may_end && header.has(flag::END_STREAM))
    }

    /// Reads a frame, its payload into `payload`.
    fn read(&mut self) -> Result<Header> {
        let left = self.time_left();
        self.connection.get_ref().set_read_timeout(left)?;
        let mut bytes = [0; HEADER_BYTES];
        self.connection.read_exact(&mut bytes)?;
        let header = Header::read(&bytes);
        if header.length > PAYLOAD_BYTES_MAX {
            return Err(invalid());
        }
        self.payload.resize(header.length, 0);
        self.connection.read_exact(&mut self.payload)?;
        Ok(header)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let left = self.time_left();
        let stream = self.connection.get_mut();
        stream.set_write_timeout(left)?;
        stream.write_all(bytes)
    }

    /// A timeout of 0 would be refused.
    fn time_left(&self) -> Option<Duration> {
        let left = self.deadline?.saturating_duration_since(Instant::now());
        Some(left.max(Duration::from_millis(1)))
    }
}

/// What has come is not HTTP/2, or not as this side has asked for.
fn invalid() -> Error {
    ErrorKind::InvalidData.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::tests::{framed, literal};
    use std::net::{Shutdown, TcpListener};
    use std::thread;

    const PATIENCE: Duration = Duration::from_secs(60);

    /// What a client gets from a server that writes `frames` and, unless it `stays`, closes.
    fn answer_to(frames: Vec<u8>, stays: bool, wait: Duration) -> Option<Answer> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its number").to_string();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            let mut said = [0; PREFACE.len()];
            stream.read_exact(&mut said).expect("the preface");
            assert_eq!(&said, PREFACE);
            stream.write_all(&frames).expect("it reads");
            if !stays {
                stream.shutdown(Shutdown::Write).expect("a connection");
            }
            // Until the client has gone.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        });
        let deadline = Some(Instant::now() + wait);
        let head = [":path", "/a"].map(String::from);
        let answer = call(&address, &head, b"question", PATIENCE, deadline);
        server.join().expect("the server has not failed");
        answer
    }

    fn put(out: &mut Vec<u8>, kind: u8, flags: u8, payload: &[u8]) {
        frame::put_header(out, payload.len(), kind, flags, STREAM);
        out.extend_from_slice(payload);
    }

    #[test]
    fn an_answer_comes_in_pieces_between_other_frames() {
        let mut frames = settings();
        put(&mut frames, kind::HEADERS, flag::END_HEADERS, &[0x88]);
        frame::put_ping(&mut frames, false, b"12345678");
        let message = framed(b"answer");
        put(&mut frames, kind::DATA, 0, &message[..3]);
        let padded = [&[2][..], &message[3..], &[0, 0]].concat();
        put(&mut frames, kind::DATA, flag::PADDED, &padded);
        let mut trailers = Vec::new();
        literal(&mut trailers, "grpc-status", "5");
        literal(&mut trailers, "grpc-message", "no%20such");
        put(&mut frames, kind::HEADERS, flag::END_STREAM, &trailers[..9]);
        put(
            &mut frames,
            kind::CONTINUATION,
            flag::END_HEADERS,
            &trailers[9..],
        );
        let expected = Answer {
            status: Some("5".into()),
            status_text: "no%20such".into(),
            messages: message,
        };
        assert_eq!(answer_to(frames, true, PATIENCE), Some(expected));
    }

    /// What a server says first.
    fn settings() -> Vec<u8> {
        let mut frames = Vec::new();
        frame::put_settings(&mut frames, &[]);
        frames
    }

    #[test]
    fn an_end_before_the_answer_has_no_status() {
        let mut reset = settings();
        frame::put_reset(&mut reset, STREAM, frame::Reason::RefusedStream);
        for (frames, stays) in [(settings(), false), (reset, true)] {
            assert_eq!(answer_to(frames, stays, PATIENCE), Some(Answer::default()));
        }
    }

    #[test]
    fn who_takes_connections_but_speaks_no_http2_is_not_called() {
        let refusal = b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec();
        assert_eq!(answer_to(Vec::new(), false, PATIENCE), None);
        assert_eq!(answer_to(refusal, true, PATIENCE), None);
        let moment = Duration::from_millis(10);
        assert_eq!(answer_to(Vec::new(), true, moment), None);
    }

    #[test]
    fn the_deadline_ends_a_call_that_nobody_answers() {
        // On a slow machine the server may speak only after the first ones.
        let waits = (0..).map(|doubled| Duration::from_millis(10 << doubled));
        let answer = waits
            .filter_map(|wait| answer_to(settings(), true, wait))
            .next();
        assert_eq!(answer.expect("endless").status.as_deref(), Some("4"));
    }

    #[test]
    fn what_cannot_be_sent_this_way_is_not_begun() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its number").to_string();
        let long = vec![0; MESSAGE_BYTES_MAX + 1];
        assert_eq!(call(&address, &[], &long, PATIENCE, None), None);
        drop(listener);
        assert_eq!(call(&address, &[], b"", PATIENCE, None), None);
    }
}
