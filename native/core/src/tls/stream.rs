//! A nonblocking socket with TLS. It behaves like a plain socket, including the guarantees that the edge relies on with
//! edge-triggered events: a short read means that the socket is drained, and a short write that it is full.
//!
//! Data that has been encrypted but not yet accepted by the socket is reported as not written. The caller must offer it
//! again, as after any short write, and then only the unsent remainder of its records is sent.

use super::client_config::DialConfig;
use super::client_hello;
use super::config::TlsConfig;
use super::error_text::describe_error;
use super::masked_hello::{self, MaskedHello};
use super::revocations::{Revocations, TrackedConnection};
use super::verifier::{CertificateRejection, take_rejection};
use crate::edge::socket::Socket;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::pki_types::ServerName;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus,
};
use rustls::{CommonState, Error, ServerConfig};
use std::cell::RefCell;
use std::io::{self, Read, Write};
use std::mem;
use std::os::fd::AsFd;
use std::sync::Arc;

/// Maximum number of bytes per socket read.
const READ_BYTES: usize = 64 << 10;
/// Maximum size of a record, including its header. After the handshake, a partial record is buffered until the rest
/// arrives.
const RECORD_BYTES_MAX: usize = (16 << 10) + 256 + 5;
/// Maximum number of bytes to encrypt in one step: four records.
const ENCRYPT_BYTES: usize = 64 << 10;
/// Upper bound on the bytes that a record adds to its payload.
const RECORD_OVERHEAD: usize = 64;

thread_local! {
    /// Socket read buffer shared by all of a thread's connections, so that each keeps only its leftover bytes.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; RECORD_BYTES_MAX + READ_BYTES]);
    /// An empty `ciphertext` buffer, for reuse by the next connection that writes.
    static SPARE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A nonblocking TLS connection, on either the server or the client side.
pub struct TlsStream {
    socket: Socket,
    tracked: Option<TrackedConnection>,
    connection: Connection,
    /// Fallback configuration for clients that support only slow key exchange groups. Kept until the ClientHello has
    /// arrived.
    slow_config: Option<Arc<ServerConfig>>,
    /// The latest ClientHello whose server name was masked. Kept until the handshake ends.
    masked_hello: Option<Box<MaskedHello>>,
    /// The start of a record that has not been received completely.
    received: Vec<u8>,
    /// Decrypted bytes. Those from `plaintext_start` on have not been read yet.
    plaintext: Vec<u8>,
    plaintext_start: usize,
    /// Encrypted bytes. Those from `ciphertext_start` on have not been written to the socket yet.
    ciphertext: Vec<u8>,
    ciphertext_start: usize,
    /// Number of the caller's bytes that have been encrypted but not reported as written. They are reported once
    /// `ciphertext` is flushed.
    unconfirmed: usize,
    /// The remote side has finished sending.
    peer_closed: bool,
}

/// rustls has separate types for server and client connections, with no common interface.
enum Connection {
    Accepted(UnbufferedServerConnection),
    Dialed(UnbufferedClientConnection),
}

impl Connection {
    fn state(&self) -> &CommonState {
        match self {
            Connection::Accepted(inner) => inner,
            Connection::Dialed(inner) => inner,
        }
    }
}

/// The common interface of both connection types.
trait RecordProcessor {
    type Data;
    fn next<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;
}

impl RecordProcessor for UnbufferedServerConnection {
    type Data = ServerConnectionData;
    fn next<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }
}

impl RecordProcessor for UnbufferedClientConnection {
    type Data = ClientConnectionData;
    fn next<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }
}

/// The state of a handshake.
#[derive(Debug, PartialEq, Eq)]
pub enum HandshakeProgress {
    Done,
    /// Retry after the next socket event.
    WouldBlock,
}

/// Why a handshake failed.
#[derive(Debug)]
pub enum HandshakeError {
    Tls(Error),
    /// The remote certificate was rejected.
    CertificateRejected(Box<CertificateRejection>),
    Socket(io::Error),
    /// The remote side closed the connection.
    Eof,
}

impl TlsStream {
    /// Creates the server side of an accepted connection.
    pub fn new(socket: Socket, config: &TlsConfig) -> Result<TlsStream, Error> {
        let connection = UnbufferedServerConnection::new(config.config.clone())?;
        let mut stream = TlsStream::with_connection(socket, Connection::Accepted(connection));
        stream.slow_config = Some(config.slow_config.clone());
        Ok(stream)
    }

    /// Creates the client side of a connection. The server's certificate must be valid for `name`.
    pub fn dial(
        socket: Socket,
        config: &DialConfig,
        name: ServerName<'static>,
    ) -> Result<TlsStream, Error> {
        let connection = UnbufferedClientConnection::new(config.0.clone(), name)?;
        Ok(TlsStream::with_connection(
            socket,
            Connection::Dialed(connection),
        ))
    }

    fn with_connection(socket: Socket, connection: Connection) -> TlsStream {
        TlsStream {
            socket,
            tracked: None,
            connection,
            slow_config: None,
            masked_hello: None,
            received: Vec::new(),
            plaintext: Vec::new(),
            plaintext_start: 0,
            ciphertext: Vec::new(),
            ciphertext_start: 0,
            unconfirmed: 0,
            peer_closed: false,
        }
    }

    pub fn socket_mut(&mut self) -> &mut Socket {
        &mut self.socket
    }

    /// Returns the remote side's verified leaf certificate.
    pub fn certificate(&self) -> Option<&[u8]> {
        let presented = self.connection.state().peer_certificates()?;
        presented.first().map(AsRef::as_ref)
    }

    /// Makes the established connection end when the remote certificate is revoked. Fails if it already is.
    pub fn end_when_revoked(&mut self, revocations: &Revocations) -> Result<(), String> {
        let fd = match &self.socket {
            Socket::Tcp(stream) => stream.as_fd(),
            Socket::Unix(stream) => stream.as_fd(),
            _ => unreachable!("TLS runs only on the kernel's sockets"),
        };
        let presented = self.connection.state().peer_certificates();
        self.tracked = revocations.track(fd, presented.unwrap_or_default())?;
        Ok(())
    }

    /// Advances the handshake as far as the received data allows. On failure, an alert has been sent if possible.
    pub fn handshake(&mut self) -> Result<HandshakeProgress, HandshakeError> {
        let mut buffer = [0; 16 << 10];
        loop {
            let mut received = mem::take(&mut self.received);
            let mut plaintext = PlaintextSink {
                into: &mut [],
                filled: 0,
                rest: &mut self.plaintext,
            };
            let (consumed, processed) = masked_hello::unmasking(&mut self.masked_hello, || {
                process(
                    &mut self.connection,
                    &mut received,
                    &mut plaintext,
                    &mut self.ciphertext,
                )
            });
            received.drain(..consumed);
            self.received = received;
            let flushed = self.flush_ciphertext();
            self.peer_closed |= processed.map_err(|error| match take_rejection() {
                Some(rejection) => HandshakeError::CertificateRejected(Box::new(rejection)),
                None => HandshakeError::Tls(error),
            })?;
            if flushed.map_err(HandshakeError::Socket)? && !self.connection.state().is_handshaking()
            {
                self.masked_hello = None;
                return Ok(HandshakeProgress::Done);
            }
            if self.peer_closed {
                return Err(HandshakeError::Eof);
            }
            match self.socket.read(&mut buffer) {
                Ok(0) => return Err(HandshakeError::Eof),
                Ok(count) => {
                    self.received.extend_from_slice(&buffer[..count]);
                    if matches!(self.connection, Connection::Accepted(_))
                        && let Some(hello) = masked_hello::mask(&mut self.received)
                    {
                        self.masked_hello = Some(hello);
                    }
                    // rustls consumes nothing until the record is complete, so the connection can still be replaced.
                    if client_hello::is_complete(&self.received)
                        && let Some(config) = self.slow_config.take()
                        && client_hello::supports_only_slow_groups(&self.received)
                    {
                        let replacement = UnbufferedServerConnection::new(config);
                        self.connection =
                            Connection::Accepted(replacement.map_err(HandshakeError::Tls)?);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(HandshakeProgress::WouldBlock);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(HandshakeError::Socket(error)),
            }
        }
    }

    /// Writes pending ciphertext. Returns whether the socket accepted all of it.
    fn flush_ciphertext(&mut self) -> io::Result<bool> {
        while self.ciphertext_start < self.ciphertext.len() {
            match self.socket.write(&self.ciphertext[self.ciphertext_start..]) {
                Ok(count) => self.ciphertext_start += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if !self.ciphertext.is_empty() {
            self.ciphertext_start = 0;
            self.ciphertext.clear();
            SPARE.set(mem::take(&mut self.ciphertext));
        }
        Ok(true)
    }

    fn read_buffered_plaintext(&mut self, into: &mut [u8]) -> usize {
        let waiting = &self.plaintext[self.plaintext_start..];
        let count = waiting.len().min(into.len());
        into[..count].copy_from_slice(&waiting[..count]);
        self.plaintext_start += count;
        if self.plaintext_start == self.plaintext.len() {
            self.plaintext_start = 0;
            self.plaintext.clear();
        }
        count
    }

    /// Encrypts `bytes`, after any protocol messages that rustls has pending.
    fn encrypt_records(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.ciphertext.capacity() == 0 {
            self.ciphertext = SPARE.take();
        }
        let (received, ciphertext) = (&mut self.received, &mut self.ciphertext);
        self.peer_closed |= match &mut self.connection {
            Connection::Accepted(inner) => encrypt_records(inner, bytes, received, ciphertext)?,
            Connection::Dialed(inner) => encrypt_records(inner, bytes, received, ciphertext)?,
        };
        Ok(())
    }

    /// Sends close_notify, so that the remote side can distinguish a clean close from truncation.
    pub fn close_notify(&mut self) {
        if self.unconfirmed > 0 || self.connection.state().is_handshaking() {
            return;
        }
        let (received, ciphertext) = (&mut self.received, &mut self.ciphertext);
        match &mut self.connection {
            Connection::Accepted(inner) => queue_close_notify(inner, received, ciphertext),
            Connection::Dialed(inner) => queue_close_notify(inner, received, ciphertext),
        }
        // This is the last write, so a failure is ignored.
        let _ = self.flush_ciphertext();
    }
}

/// Encrypts `bytes` and appends them to `ciphertext`. Returns true if the remote side has closed in the meantime.
fn encrypt_records(
    connection: &mut impl RecordProcessor,
    bytes: &[u8],
    received: &mut Vec<u8>,
    ciphertext: &mut Vec<u8>,
) -> io::Result<bool> {
    let space = bytes.len() + (bytes.len() / (16 << 10) + 1) * RECORD_OVERHEAD;
    let mut peer_closed = false;
    loop {
        let UnbufferedStatus { discard, state } = connection.next(received);
        match state {
            Ok(ConnectionState::WriteTraffic(mut traffic)) => {
                encode(ciphertext, space, |out| match traffic.encrypt(bytes, out) {
                    Ok(count) => Ok(count),
                    Err(EncryptError::InsufficientSize(size)) => Err(size.required_size),
                    Err(EncryptError::EncryptExhausted) => Ok(0),
                })?;
                return Ok(peer_closed);
            }
            Ok(ConnectionState::EncodeTlsData(data)) => encode_protocol_data(ciphertext, data)?,
            Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
            Ok(ConnectionState::PeerClosed) => peer_closed = true,
            _ => return Err(broken()),
        }
        received.drain(..discard);
    }
}

fn queue_close_notify(
    connection: &mut impl RecordProcessor,
    received: &mut [u8],
    ciphertext: &mut Vec<u8>,
) {
    if let Ok(ConnectionState::WriteTraffic(mut traffic)) = connection.next(received).state {
        let _ = encode(ciphertext, RECORD_OVERHEAD, |out| {
            match traffic.queue_close_notify(out) {
                Err(EncryptError::InsufficientSize(size)) => Err(size.required_size),
                result => Ok(result.unwrap_or(0)),
            }
        });
    }
}

/// Destination of decrypted bytes: the reader's buffer first, and `rest` for the overflow.
struct PlaintextSink<'a> {
    into: &'a mut [u8],
    filled: usize,
    rest: &'a mut Vec<u8>,
}

impl PlaintextSink<'_> {
    fn put(&mut self, bytes: &[u8]) {
        let space = &mut self.into[self.filled..];
        let (now, later) = bytes.split_at(space.len().min(bytes.len()));
        space[..now.len()].copy_from_slice(now);
        self.filled += now.len();
        self.rest.extend_from_slice(later);
    }
}

/// Processes the complete records in `received`. Returns the number of bytes consumed, and whether the remote side
/// closed the connection. Protocol responses and alerts are appended to `ciphertext`.
fn process(
    connection: &mut Connection,
    received: &mut [u8],
    plaintext: &mut PlaintextSink<'_>,
    ciphertext: &mut Vec<u8>,
) -> (usize, Result<bool, Error>) {
    match connection {
        Connection::Accepted(inner) => process_records(inner, received, plaintext, ciphertext),
        Connection::Dialed(inner) => process_records(inner, received, plaintext, ciphertext),
    }
}

fn process_records(
    connection: &mut impl RecordProcessor,
    received: &mut [u8],
    plaintext: &mut PlaintextSink<'_>,
    ciphertext: &mut Vec<u8>,
) -> (usize, Result<bool, Error>) {
    let mut consumed = 0;
    let mut result = Ok(false);
    loop {
        let UnbufferedStatus { discard, state } = connection.next(&mut received[consumed..]);
        let mut is_last = false;
        match state {
            Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                while let Some(Ok(record)) = traffic.next_record() {
                    plaintext.put(record.payload);
                }
            }
            Ok(ConnectionState::EncodeTlsData(data)) => {
                is_last = encode_protocol_data(ciphertext, data).is_err();
            }
            Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
            Ok(ConnectionState::PeerClosed | ConnectionState::Closed) => {
                result = result.map(|_| true);
                is_last = true;
            }
            Ok(_) => is_last = true,
            // After an error, rustls yields the alert to send and then repeats the error.
            Err(error) => {
                is_last = result.is_err();
                result = Err(error);
            }
        }
        consumed += discard;
        if is_last {
            return (consumed, result);
        }
    }
}

/// Appends a protocol message from rustls, such as a handshake message or an alert.
fn encode_protocol_data<Data>(
    ciphertext: &mut Vec<u8>,
    mut data: EncodeTlsData<'_, Data>,
) -> io::Result<()> {
    encode(ciphertext, 4096, |out| match data.encode(out) {
        Ok(count) => Ok(count),
        Err(EncodeError::InsufficientSize(size)) => Err(size.required_size),
        Err(EncodeError::AlreadyEncoded) => Ok(0),
    })
}

/// Lets `write` append to `out`. If `space` is too small, `write` returns the size that it needs and is called again.
/// Writing nothing means that the connection is unusable.
fn encode(
    out: &mut Vec<u8>,
    mut space: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, usize>,
) -> io::Result<()> {
    let start = out.len();
    loop {
        out.resize(start + space, 0);
        match write(&mut out[start..]) {
            Ok(count) => {
                out.truncate(start + count);
                return if count > 0 { Ok(()) } else { Err(broken()) };
            }
            Err(needed) => space = needed,
        }
    }
}

fn broken() -> io::Error {
    io::ErrorKind::ConnectionAborted.into()
}

impl TlsStream {
    /// Reads from the socket once and decrypts the records into `into`. Returns the number of bytes read from the
    /// socket and the number written to `into`.
    fn read_records(&mut self, into: &mut [u8], buffer: &mut [u8]) -> io::Result<(usize, usize)> {
        let buffered = self.received.len();
        if buffered > RECORD_BYTES_MAX {
            return Err(broken());
        }
        let count = self
            .socket
            .read(&mut buffer[buffered..buffered + READ_BYTES])?;
        if count == 0 {
            self.peer_closed = true;
            return Ok((0, 0));
        }
        buffer[..buffered].copy_from_slice(&self.received);
        let mut plaintext = PlaintextSink {
            into,
            filled: 0,
            rest: &mut self.plaintext,
        };
        let records = &mut buffer[..buffered + count];
        let (consumed, processed) = process(
            &mut self.connection,
            records,
            &mut plaintext,
            &mut self.ciphertext,
        );
        let filled = plaintext.filled;
        self.received.clear();
        self.received.extend_from_slice(&records[consumed..]);
        if self.received.is_empty() {
            self.received = Vec::new();
        }
        self.flush_ciphertext()?;
        self.peer_closed |= processed.map_err(|error| {
            io::Error::new(
                io::ErrorKind::ConnectionAborted,
                describe_error(&error, false),
            )
        })?;
        Ok((count, filled))
    }
}

impl Read for TlsStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut filled = self.read_buffered_plaintext(into);
        READ_BUFFER.with_borrow_mut(|buffer| {
            while filled < into.len() && !self.peer_closed {
                match self.read_records(&mut into[filled..], buffer) {
                    Ok((count, more)) => {
                        filled += more;
                        // A short read has drained the socket. Continue if there is no plaintext yet, because 0 would
                        // signal EOF.
                        if count < READ_BYTES && filled > 0 {
                            break;
                        }
                    }
                    Err(error) if filled > 0 && error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => return Err(error),
                }
            }
            Ok(filled)
        })
    }
}

impl Write for TlsStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut written = 0;
        loop {
            if !self.flush_ciphertext()? {
                return if written > 0 {
                    Ok(written)
                } else {
                    Err(io::ErrorKind::WouldBlock.into())
                };
            }
            written += mem::take(&mut self.unconfirmed);
            let rest = &bytes[written..];
            if rest.is_empty() {
                return Ok(written);
            }
            let chunk = &rest[..rest.len().min(ENCRYPT_BYTES)];
            self.encrypt_records(chunk)?;
            self.unconfirmed = chunk.len();
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for TlsStream {
    fn drop(&mut self) {
        self.close_notify();
        // The socket is still open at this point.
        self.tracked = None;
    }
}
