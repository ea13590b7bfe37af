//! One peer connection, with a buffer for the bytes that the kernel has not accepted yet. Any thread may write to it.

use super::Readiness;
use crate::edge::socket::Socket;
use crate::sync::lock;
use mio::Token;
use mio::event::Event;
use socket2::{Domain, SockRef};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::sync::{Arc, Mutex};

/// A send buffer larger than this is freed once it is empty.
const UNSENT_BYTES_KEPT: usize = 1 << 20;

/// Why a connection could not be established or has broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The operating system's error number, or 0.
    pub errno: i32,
    pub message: String,
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure {
            errno: error.raw_os_error().unwrap_or(0),
            message: error.to_string(),
        }
    }
}

pub struct PeerSocket {
    id: u32,
    readiness: Arc<Readiness>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None` before the connection is established and after it has closed.
    socket: Option<Socket>,
    is_closed: bool,
    failure: Option<Failure>,
    /// The bytes from `unsent_start` on have not been written yet.
    unsent: Vec<u8>,
    unsent_start: usize,
    /// Whether bytes were discarded because the connection closed.
    has_lost_bytes: bool,
    /// Whether the kernel has reported the end of the stream, which a short read does not consume.
    is_eof_pending: bool,
}

/// The result of one read.
pub(super) enum Received {
    Nothing,
    Bytes { count: usize, has_more: bool },
    Closed,
}

impl PeerSocket {
    pub(super) fn new(id: u32, readiness: Arc<Readiness>) -> PeerSocket {
        PeerSocket {
            id,
            readiness,
            state: Mutex::default(),
        }
    }

    pub fn id(&self) -> u32 {
        self.id
    }

    /// Supplies the established connection, or the reason why there is none.
    pub fn connect(&self, connection: Result<Socket, Failure>) {
        let mut state = lock(&self.state);
        if state.is_closed {
            return;
        }
        let registered = connection.and_then(|mut socket| {
            socket.register(&self.readiness.registry, Token(self.id as usize))?;
            Ok(socket)
        });
        match registered {
            Ok(socket) => {
                state.socket = Some(socket);
                state.flush();
            }
            Err(failure) => state.close(Some(failure)),
        }
        // TLS may already have buffered data, which no event would announce.
        self.readiness.flag(self.id);
    }

    /// Like `connect`, with a duplicate of a connected, nonblocking socket.
    pub fn connect_fd(&self, fd: BorrowedFd<'_>) {
        self.connect(
            fd.try_clone_to_owned()
                .and_then(socket_of)
                .map_err(Failure::from),
        );
    }

    /// Sends `bytes` after all earlier ones, without blocking. Returns the number of bytes that remain buffered.
    pub fn write(&self, bytes: &[u8]) -> usize {
        let mut state = lock(&self.state);
        let is_blocked = state.unsent_bytes() > 0;
        let written = match &mut state.socket {
            Some(socket) if !is_blocked => write_available(socket, bytes),
            _ => Ok(0),
        };
        match written {
            _ if state.is_closed => state.has_lost_bytes = true,
            Ok(count) => state.unsent.extend_from_slice(&bytes[count..]),
            Err(error) => {
                state.close(Some(error.into()));
                state.has_lost_bytes = true;
                self.readiness.flag(self.id);
            }
        }
        state.unsent_bytes()
    }

    /// Number of bytes that the kernel has not accepted yet.
    pub fn unsent_bytes(&self) -> usize {
        lock(&self.state).unsent_bytes()
    }

    /// Why the socket closed, or `None` if it is open or the remote side closed it in order.
    pub fn failure(&self) -> Option<Failure> {
        lock(&self.state).failure.clone()
    }

    /// Whether bytes were discarded because the connection closed.
    pub fn has_lost_bytes(&self) -> bool {
        lock(&self.state).has_lost_bytes
    }

    pub(super) fn close(&self) {
        lock(&self.state).close(None);
    }

    /// Continues a blocked write. Returns whether the socket should be read.
    pub(super) fn handle_event(&self, event: &Event) -> bool {
        let mut state = lock(&self.state);
        state.is_eof_pending |= event.is_read_closed() || event.is_error();
        state.flush();
        event.is_readable() || state.is_eof_pending || state.is_closed
    }

    pub(super) fn read(&self, into: &mut [u8]) -> Received {
        let mut state = lock(&self.state);
        if state.is_closed {
            return Received::Closed;
        }
        let Some(socket) = &mut state.socket else {
            return Received::Nothing;
        };
        let failure = loop {
            match socket.read(into) {
                Ok(0) => break None,
                Ok(count) => {
                    let has_more = count == into.len() || state.is_eof_pending;
                    return Received::Bytes { count, has_more };
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Received::Nothing,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => break Some(error.into()),
            }
        };
        state.close(failure);
        Received::Closed
    }
}

impl State {
    fn unsent_bytes(&self) -> usize {
        self.unsent.len() - self.unsent_start
    }

    /// Writes as much of the buffer as the kernel accepts.
    fn flush(&mut self) {
        let unsent = &self.unsent[self.unsent_start..];
        let Some(socket) = self.socket.as_mut().filter(|_| !unsent.is_empty()) else {
            return;
        };
        match write_available(socket, unsent) {
            Ok(count) => self.unsent_start += count,
            Err(error) => return self.close(Some(error.into())),
        }
        // Moving the rest only once it is the smaller half keeps the cost per byte constant.
        if self.unsent_start >= self.unsent_bytes() {
            self.unsent.drain(..std::mem::take(&mut self.unsent_start));
        }
        if self.unsent.is_empty() && self.unsent.capacity() > UNSENT_BYTES_KEPT {
            self.unsent = Vec::new();
        }
    }

    fn close(&mut self, failure: Option<Failure>) {
        if std::mem::replace(&mut self.is_closed, true) {
            return;
        }
        self.has_lost_bytes |= self.unsent_bytes() > 0;
        (self.socket, self.failure) = (None, failure);
        (self.unsent, self.unsent_start) = (Vec::new(), 0);
    }
}

/// Writes until the socket would block. Returns the number of bytes written.
fn write_available(socket: &mut Socket, bytes: &[u8]) -> io::Result<usize> {
    let mut written = 0;
    while written < bytes.len() {
        match socket.write(&bytes[written..]) {
            Ok(count) => written += count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(written)
}

fn socket_of(fd: OwnedFd) -> io::Result<Socket> {
    let is_unix = SockRef::from(&fd).local_addr()?.domain() == Domain::UNIX;
    Ok(if is_unix {
        Socket::Unix(mio::net::UnixStream::from_std(fd.into()))
    } else {
        Socket::Tcp(mio::net::TcpStream::from_std(fd.into()))
    })
}
