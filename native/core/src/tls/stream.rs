//! A socket with TLS: it reads and writes as any other, and the same holds of it that the edge takes for granted with
//! edge-triggered events. A short read means that the socket was empty; a short write, that it was full.
//!
//! What was written and has been encrypted, but not taken by the socket, counts as not written: whoever writes offers it
//! again, as after any short write, and then only the rest of its records is sent.

use super::client_config::DialRules;
use super::client_hello;
use super::config::Rules;
use super::error_text::words;
use super::verifier::{Refused, take_refused};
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
use std::sync::Arc;

/// Read at once.
const READ_BYTES: usize = 64 << 10;
/// The longest record, its head included; what comes of one after the handshake is kept until its rest has come.
const RECORD_BYTES_MAX: usize = (16 << 10) + 256 + 5;
/// Encrypted at once: four records.
const SEAL_BYTES: usize = 64 << 10;
/// More than a record adds to its bytes.
const RECORD_OVERHEAD: usize = 64;

thread_local! {
    /// Where sockets are read to; connections themselves keep only what they must.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; RECORD_BYTES_MAX + READ_BYTES]);
    /// The memory of `sealed`, for the next connection that writes.
    static SPARE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// See the module.
pub struct TlsStream {
    socket: Socket,
    connection: Connection,
    /// Until the client has said what it knows.
    slow_config: Option<Arc<ServerConfig>>,
    /// The start of a record whose rest has not come.
    received: Vec<u8>,
    /// Decrypted, and not read yet, from `opened_start` on.
    opened: Vec<u8>,
    opened_start: usize,
    /// Encrypted, and not taken by the socket yet, from `sealed_start` on.
    sealed: Vec<u8>,
    sealed_start: usize,
    /// Of what was to be written, so many bytes are in `sealed` or gone, and count once all of it is.
    unconfirmed: usize,
    /// The client sends no more.
    ended: bool,
}

/// By who has begun it: rustls has a type for each, and nothing in common for them.
enum Connection {
    Accepted(UnbufferedServerConnection),
    Dialled(UnbufferedClientConnection),
}

impl Connection {
    fn state(&self) -> &CommonState {
        match self {
            Connection::Accepted(one) => one,
            Connection::Dialled(one) => one,
        }
    }
}

/// What both types can do.
trait Records {
    type Data;
    fn next<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;
}

impl Records for UnbufferedServerConnection {
    type Data = ServerConnectionData;
    fn next<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }
}

impl Records for UnbufferedClientConnection {
    type Data = ClientConnectionData;
    fn next<'c, 'i>(&'c mut self, received: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }
}

/// How far a handshake is.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    Done,
    /// An event of the socket will tell.
    Waits,
}

/// Why a handshake has failed.
#[derive(Debug)]
pub enum Failure {
    Tls(Error),
    /// The other side's certificate is not one that may be shown here.
    Refused(Box<Refused>),
    Socket(io::Error),
    /// The client has gone.
    End,
}

impl TlsStream {
    /// Of a client that has come.
    pub fn new(socket: Socket, rules: &Rules) -> Result<TlsStream, Error> {
        let connection = UnbufferedServerConnection::new(rules.config.clone())?;
        let mut stream = TlsStream::begin(socket, Connection::Accepted(connection));
        stream.slow_config = Some(rules.slow_config.clone());
        Ok(stream)
    }

    /// To a server, which must be `name`.
    pub fn dial(
        socket: Socket,
        rules: &DialRules,
        name: ServerName<'static>,
    ) -> Result<TlsStream, Error> {
        let connection = UnbufferedClientConnection::new(rules.0.clone(), name)?;
        Ok(TlsStream::begin(socket, Connection::Dialled(connection)))
    }

    fn begin(socket: Socket, connection: Connection) -> TlsStream {
        TlsStream {
            socket,
            connection,
            slow_config: None,
            received: Vec::new(),
            opened: Vec::new(),
            opened_start: 0,
            sealed: Vec::new(),
            sealed_start: 0,
            unconfirmed: 0,
            ended: false,
        }
    }

    pub fn socket_mut(&mut self) -> &mut Socket {
        &mut self.socket
    }

    /// The client's certificate, which has been checked.
    pub fn certificate(&self) -> Option<&[u8]> {
        let shown = self.connection.state().peer_certificates()?;
        shown.first().map(AsRef::as_ref)
    }

    /// Goes on with the handshake as far as what has come allows. After a failure the client has been told why, if it
    /// can be.
    pub fn shake_hands(&mut self) -> Result<Progress, Failure> {
        let mut buffer = [0; 16 << 10];
        loop {
            let mut received = mem::take(&mut self.received);
            let mut opened = Opened {
                into: &mut [],
                filled: 0,
                rest: &mut self.opened,
            };
            let (taken, processed) = process(
                &mut self.connection,
                &mut received,
                &mut opened,
                &mut self.sealed,
            );
            received.drain(..taken);
            self.received = received;
            let flushed = self.flush_sealed();
            self.ended |= processed.map_err(|error| match take_refused() {
                Some(refused) => Failure::Refused(Box::new(refused)),
                None => Failure::Tls(error),
            })?;
            if flushed.map_err(Failure::Socket)? && !self.connection.state().is_handshaking() {
                return Ok(Progress::Done);
            }
            if self.ended {
                return Err(Failure::End);
            }
            match self.socket.read(&mut buffer) {
                Ok(0) => return Err(Failure::End),
                Ok(count) => {
                    self.received.extend_from_slice(&buffer[..count]);
                    // Until then rustls has taken nothing of it.
                    if client_hello::is_whole(&self.received)
                        && let Some(config) = self.slow_config.take()
                        && client_hello::knows_slow_groups_alone(&self.received)
                    {
                        let anew = UnbufferedServerConnection::new(config);
                        self.connection = Connection::Accepted(anew.map_err(Failure::Tls)?);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(Progress::Waits);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(Failure::Socket(error)),
            }
        }
    }

    /// Whether the socket has taken all that was encrypted.
    fn flush_sealed(&mut self) -> io::Result<bool> {
        while self.sealed_start < self.sealed.len() {
            match self.socket.write(&self.sealed[self.sealed_start..]) {
                Ok(count) => self.sealed_start += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if !self.sealed.is_empty() {
            self.sealed_start = 0;
            self.sealed.clear();
            SPARE.set(mem::take(&mut self.sealed));
        }
        Ok(true)
    }

    fn take_opened(&mut self, into: &mut [u8]) -> usize {
        let waiting = &self.opened[self.opened_start..];
        let count = waiting.len().min(into.len());
        into[..count].copy_from_slice(&waiting[..count]);
        self.opened_start += count;
        if self.opened_start == self.opened.len() {
            self.opened_start = 0;
            self.opened.clear();
        }
        count
    }

    /// Encrypts, behind what rustls itself has to say.
    fn seal(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.sealed.capacity() == 0 {
            self.sealed = SPARE.take();
        }
        let (received, sealed) = (&mut self.received, &mut self.sealed);
        self.ended |= match &mut self.connection {
            Connection::Accepted(one) => seal(one, bytes, received, sealed)?,
            Connection::Dialled(one) => seal(one, bytes, received, sealed)?,
        };
        Ok(())
    }

    /// Tells the other side that nothing more comes, so that it can tell the end from a cut.
    pub fn close_notify(&mut self) {
        if self.unconfirmed > 0 || self.connection.state().is_handshaking() {
            return;
        }
        let (received, sealed) = (&mut self.received, &mut self.sealed);
        match &mut self.connection {
            Connection::Accepted(one) => say_goodbye(one, received, sealed),
            Connection::Dialled(one) => say_goodbye(one, received, sealed),
        }
        // It is the last that is written: who takes no more has gone.
        let _ = self.flush_sealed();
    }
}

/// Appends `bytes`, encrypted, to `sealed`. `true`: the other side has ended meanwhile.
fn seal(
    connection: &mut impl Records,
    bytes: &[u8],
    received: &mut Vec<u8>,
    sealed: &mut Vec<u8>,
) -> io::Result<bool> {
    let room = bytes.len() + (bytes.len() / (16 << 10) + 1) * RECORD_OVERHEAD;
    let mut ended = false;
    loop {
        let UnbufferedStatus { discard, state } = connection.next(received);
        match state {
            Ok(ConnectionState::WriteTraffic(mut traffic)) => {
                encode(sealed, room, |out| match traffic.encrypt(bytes, out) {
                    Ok(count) => Ok(count),
                    Err(EncryptError::InsufficientSize(size)) => Err(size.required_size),
                    Err(EncryptError::EncryptExhausted) => Ok(0),
                })?;
                return Ok(ended);
            }
            Ok(ConnectionState::EncodeTlsData(data)) => encode_own(sealed, data)?,
            Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
            Ok(ConnectionState::PeerClosed) => ended = true,
            _ => return Err(broken()),
        }
        received.drain(..discard);
    }
}

fn say_goodbye(connection: &mut impl Records, received: &mut [u8], sealed: &mut Vec<u8>) {
    if let Ok(ConnectionState::WriteTraffic(mut traffic)) = connection.next(received).state {
        let _ = encode(sealed, RECORD_OVERHEAD, |out| {
            match traffic.queue_close_notify(out) {
                Err(EncryptError::InsufficientSize(size)) => Err(size.required_size),
                result => Ok(result.unwrap_or(0)),
            }
        });
    }
}

/// Where decrypted bytes go: to whoever reads, and what is too much for that is kept.
struct Opened<'a> {
    into: &'a mut [u8],
    filled: usize,
    rest: &'a mut Vec<u8>,
}

impl Opened<'_> {
    fn put(&mut self, bytes: &[u8]) {
        let room = &mut self.into[self.filled..];
        let (now, later) = bytes.split_at(room.len().min(bytes.len()));
        room[..now.len()].copy_from_slice(now);
        self.filled += now.len();
        self.rest.extend_from_slice(later);
    }
}

/// Takes the whole records of `received`: how many bytes that were, and whether the client ends with them. What they ask
/// for goes to `sealed`, and so does what the client is to be told of an error.
fn process(
    connection: &mut Connection,
    received: &mut [u8],
    opened: &mut Opened<'_>,
    sealed: &mut Vec<u8>,
) -> (usize, Result<bool, Error>) {
    match connection {
        Connection::Accepted(one) => process_records(one, received, opened, sealed),
        Connection::Dialled(one) => process_records(one, received, opened, sealed),
    }
}

fn process_records(
    connection: &mut impl Records,
    received: &mut [u8],
    opened: &mut Opened<'_>,
    sealed: &mut Vec<u8>,
) -> (usize, Result<bool, Error>) {
    let mut taken = 0;
    let mut result = Ok(false);
    loop {
        let UnbufferedStatus { discard, state } = connection.next(&mut received[taken..]);
        let mut is_last = false;
        match state {
            Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                while let Some(Ok(record)) = traffic.next_record() {
                    opened.put(record.payload);
                }
            }
            Ok(ConnectionState::EncodeTlsData(data)) => {
                is_last = encode_own(sealed, data).is_err();
            }
            Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
            Ok(ConnectionState::PeerClosed | ConnectionState::Closed) => {
                result = result.map(|_| true);
                is_last = true;
            }
            Ok(_) => is_last = true,
            // What the client is to be told comes next, and then the same error once more.
            Err(error) => {
                is_last = result.is_err();
                result = Err(error);
            }
        }
        taken += discard;
        if is_last {
            return (taken, result);
        }
    }
}

/// Appends what rustls itself has to say.
fn encode_own<Data>(sealed: &mut Vec<u8>, mut data: EncodeTlsData<'_, Data>) -> io::Result<()> {
    encode(sealed, 4096, |out| match data.encode(out) {
        Ok(count) => Ok(count),
        Err(EncodeError::InsufficientSize(size)) => Err(size.required_size),
        Err(EncodeError::AlreadyEncoded) => Ok(0),
    })
}

/// Has `write` append to `out`; where its room is too small, `write` says how much it needs. Nothing written means that
/// the connection cannot go on.
fn encode(
    out: &mut Vec<u8>,
    mut room: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, usize>,
) -> io::Result<()> {
    let start = out.len();
    loop {
        out.resize(start + room, 0);
        match write(&mut out[start..]) {
            Ok(count) => {
                out.truncate(start + count);
                return if count > 0 { Ok(()) } else { Err(broken()) };
            }
            Err(needed) => room = needed,
        }
    }
}

fn broken() -> io::Error {
    io::ErrorKind::ConnectionAborted.into()
}

impl TlsStream {
    /// Reads the socket once and puts what was in its records into `into`: bytes of the socket, and of `into`.
    fn read_records(&mut self, into: &mut [u8], buffer: &mut [u8]) -> io::Result<(usize, usize)> {
        let kept = self.received.len();
        if kept > RECORD_BYTES_MAX {
            return Err(broken());
        }
        let count = self.socket.read(&mut buffer[kept..kept + READ_BYTES])?;
        if count == 0 {
            self.ended = true;
            return Ok((0, 0));
        }
        buffer[..kept].copy_from_slice(&self.received);
        let mut opened = Opened {
            into,
            filled: 0,
            rest: &mut self.opened,
        };
        let records = &mut buffer[..kept + count];
        let (taken, processed) =
            process(&mut self.connection, records, &mut opened, &mut self.sealed);
        let filled = opened.filled;
        self.received.clear();
        self.received.extend_from_slice(&records[taken..]);
        if self.received.is_empty() {
            self.received = Vec::new();
        }
        self.flush_sealed()?;
        self.ended |= processed.map_err(|error| {
            io::Error::new(io::ErrorKind::ConnectionAborted, words(&error, false))
        })?;
        Ok((count, filled))
    }
}

impl Read for TlsStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut filled = self.take_opened(into);
        READ_BUFFER.with_borrow_mut(|buffer| {
            while filled < into.len() && !self.ended {
                match self.read_records(&mut into[filled..], buffer) {
                    Ok((count, more)) => {
                        filled += more;
                        // As with any socket, a short read has emptied it; but then something must have come out of it.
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
            if !self.flush_sealed()? {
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
            let chunk = &rest[..rest.len().min(SEAL_BYTES)];
            self.seal(chunk)?;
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
    }
}
