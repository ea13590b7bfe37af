//! A minimal blocking gRPC client that makes one unary call on its own connection, on the calling thread.
//!
//! It is for commands that make one call and exit, where loading Node's HTTP/2 module would take longer than everything
//! else. The request stays within the HTTP/2 defaults, so a server accepts it whatever its settings are.

use super::connection::unpadded;
use super::frame::{
    self, HEADER_BYTES, Header, PAYLOAD_BYTES_MAX, PREFACE, WINDOW_DEFAULT, flag, kind, setting,
};
use super::grpc;
use super::header_field::Field;
use super::hpack::{Decoder, Sink};
use super::send::{HeaderBlock, put_data};
use std::io::{BufReader, Error, ErrorKind, Read, Result, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Largest message that fits in the default window of a new stream.
const MESSAGE_BYTES_MAX: usize = WINDOW_DEFAULT as usize - grpc::PREFIX_BYTES;
const STREAM: u32 = 1;
const INPUT_BYTES: usize = 64 << 10;

/// The server's response.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// The gRPC status, or `None` if the stream or connection ended before it arrived.
    pub status: Option<String>,
    pub status_text: String,
    /// All response messages, each preceded by its gRPC prefix.
    pub messages: Vec<u8>,
}

impl Sink for Response {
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

/// Calls the server at `address` ("host:port"). `headers` alternates names and values.
///
/// Returns `None` if the request was not sent, because the message is too large or no HTTP/2 server responded within
/// `connect_timeout`, and if the server refused the stream. If the deadline passes after the request was sent, the
/// response has the status DeadlineExceeded.
pub fn call(
    address: &str,
    headers: &[String],
    message: &[u8],
    connect_timeout: Duration,
    deadline: Option<Instant>,
) -> Option<Response> {
    if message.len() > MESSAGE_BYTES_MAX {
        return None;
    }
    let stream = address
        .to_socket_addrs()
        .ok()?
        .find_map(|candidate| TcpStream::connect_timeout(&candidate, connect_timeout).ok())?;
    let handshake_deadline = Instant::now() + connect_timeout;
    let mut session = Session {
        connection: BufReader::with_capacity(INPUT_BYTES, stream),
        deadline: Some(handshake_deadline.min(deadline.unwrap_or(handshake_deadline))),
        payload: Vec::new(),
        block: Vec::new(),
        decoder: Decoder::new(),
        response: Response::default(),
        is_refused: false,
    };
    // A hung process, or a load balancer without backends, also accepts connections. Wait for the server's SETTINGS
    // before sending the request.
    session.handshake().ok()?;
    session.deadline = deadline;
    let result = session.run(&request(headers, message));
    if session.is_refused {
        return None;
    }
    if result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
        session.response.status = Some(grpc::code::DEADLINE_EXCEEDED.to_string());
    }
    Some(session.response)
}

/// Returns the client's connection preface and initial settings.
fn client_preface() -> Vec<u8> {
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

/// Encodes the frames of the whole request.
fn request(headers: &[String], message: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut block = HeaderBlock::default();
    for field in headers.chunks_exact(2) {
        block.named(0, field[0].as_bytes(), field[1].as_bytes());
    }
    block.frame(&mut out, STREAM, flag::END_HEADERS);
    put_data(&mut out, STREAM, &grpc::prefix(message.len()), message);
    frame::put_header(&mut out, 0, kind::DATA, flag::END_STREAM, STREAM);
    out
}

struct Session {
    connection: BufReader<TcpStream>,
    deadline: Option<Instant>,
    /// Payload of the current frame.
    payload: Vec<u8>,
    /// The start of a header block that continues in the next frame.
    block: Vec<u8>,
    decoder: Decoder,
    response: Response,
    /// Whether the server has stated that it did not process the request.
    is_refused: bool,
}

impl Session {
    /// Exchanges the HTTP/2 prefaces. Fails unless an HTTP/2 server responds.
    fn handshake(&mut self) -> Result<()> {
        self.connection.get_ref().set_nodelay(true)?;
        self.write(&client_preface())?;
        let header = self.read()?;
        if header.kind != kind::SETTINGS {
            return Err(invalid());
        }
        self.handle_frame(header)?;
        Ok(())
    }

    /// Sends the request and reads the response. Fails if the connection ends first, or with `WouldBlock` if the
    /// deadline passes.
    fn run(&mut self, request: &[u8]) -> Result<()> {
        self.write(request)?;
        let mut has_ended = false;
        while !has_ended || !self.block.is_empty() {
            let header = self.read()?;
            has_ended |= self.handle_frame(header)?;
        }
        Ok(())
    }

    /// Handles one frame. Returns whether it ends the stream, in which case only CONTINUATION frames may follow.
    fn handle_frame(&mut self, header: Header) -> Result<bool> {
        let content = unpadded(header, &self.payload).map_err(|_| invalid())?;
        match header.kind {
            kind::DATA => self.response.messages.extend_from_slice(content),
            kind::HEADERS | kind::CONTINUATION => {
                self.block.extend_from_slice(content);
                if header.has(flag::END_HEADERS) {
                    let decoded = self.decoder.decode(&self.block, &mut self.response);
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
            kind::RST_STREAM => {
                self.is_refused = content == (frame::Reason::RefusedStream as u32).to_be_bytes();
                return Err(ErrorKind::ConnectionReset.into());
            }
            _ => {}
        }
        let may_end = matches!(header.kind, kind::DATA | kind::HEADERS);
        Ok(may_end && header.has(flag::END_STREAM))
    }

    /// Reads one frame. Returns its header and stores its payload in `payload`.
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

    /// Returns the time until the deadline, but at least 1 ms, because a zero socket timeout is invalid.
    fn time_left(&self) -> Option<Duration> {
        let left = self.deadline?.saturating_duration_since(Instant::now());
        Some(left.max(Duration::from_millis(1)))
    }
}

/// Returns the error for input that is not HTTP/2 or that violates this client's settings.
fn invalid() -> Error {
    ErrorKind::InvalidData.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::tests::{framed, literal};
    use std::net::{Shutdown, TcpListener};
    use std::thread;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Calls a server that writes `frames` and then closes the connection, unless `stays_open` is set.
    fn call_mock_server(frames: Vec<u8>, stays_open: bool, wait: Duration) -> Option<Response> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("local address").to_string();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            let mut received = [0; PREFACE.len()];
            stream.read_exact(&mut received).expect("the preface");
            assert_eq!(&received, PREFACE);
            stream.write_all(&frames).expect("write frames");
            if !stays_open {
                stream.shutdown(Shutdown::Write).expect("a connection");
            }
            // Read until the client disconnects.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        });
        let deadline = Some(Instant::now() + wait);
        let head = [":path", "/a"].map(String::from);
        let response = call(&address, &head, b"request", TIMEOUT, deadline);
        server.join().expect("server thread");
        response
    }

    fn put(out: &mut Vec<u8>, kind: u8, flags: u8, payload: &[u8]) {
        frame::put_header(out, payload.len(), kind, flags, STREAM);
        out.extend_from_slice(payload);
    }

    #[test]
    fn reads_a_fragmented_response_interleaved_with_other_frames() {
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
        let expected = Response {
            status: Some("5".into()),
            status_text: "no%20such".into(),
            messages: message,
        };
        assert_eq!(call_mock_server(frames, true, TIMEOUT), Some(expected));
    }

    /// Returns the server's initial SETTINGS frame.
    fn settings() -> Vec<u8> {
        let mut frames = Vec::new();
        frame::put_settings(&mut frames, &[]);
        frames
    }

    #[test]
    fn returns_no_status_if_the_stream_ends_before_the_response() {
        let mut reset = settings();
        frame::put_reset(&mut reset, STREAM, frame::Reason::Cancel);
        for (frames, stays_open) in [(settings(), false), (reset, true)] {
            assert_eq!(
                call_mock_server(frames, stays_open, TIMEOUT),
                Some(Response::default())
            );
        }
    }

    #[test]
    fn returns_none_if_the_server_refuses_the_stream() {
        let mut frames = settings();
        frame::put_reset(&mut frames, STREAM, frame::Reason::RefusedStream);
        assert_eq!(call_mock_server(frames, true, TIMEOUT), None);
    }

    #[test]
    fn does_not_send_the_request_to_a_server_without_http2() {
        let http1_error = b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec();
        assert_eq!(call_mock_server(Vec::new(), false, TIMEOUT), None);
        assert_eq!(call_mock_server(http1_error, true, TIMEOUT), None);
        let short_wait = Duration::from_millis(10);
        assert_eq!(call_mock_server(Vec::new(), true, short_wait), None);
    }

    #[test]
    fn returns_deadline_exceeded_if_the_server_never_responds() {
        // On a slow machine, the first deadlines may pass before the server sends its SETTINGS.
        let waits = (0..).map(|doubled| Duration::from_millis(10 << doubled));
        let response = waits
            .filter_map(|wait| call_mock_server(settings(), true, wait))
            .next();
        assert_eq!(
            response
                .expect("the iterator is infinite")
                .status
                .as_deref(),
            Some("4")
        );
    }

    #[test]
    fn returns_none_for_an_oversized_message_or_a_closed_port() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("local address").to_string();
        let long = vec![0; MESSAGE_BYTES_MAX + 1];
        assert_eq!(call(&address, &[], &long, TIMEOUT, None), None);
        drop(listener);
        assert_eq!(call(&address, &[], b"", TIMEOUT, None), None);
    }
}
