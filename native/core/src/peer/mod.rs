//! The sockets that carry Raft messages between members.
//!
//! They have no thread of their own. The JavaScript thread reads and writes them directly, including encryption, so a
//! message costs no thread switch and none of Node's stream machinery. Its event loop watches one file descriptor,
//! [`PeerSockets::poll_fd`], and calls [`PeerSockets::receive`] when that is readable.
//!
//! An acknowledgment must not leave before the WAL has synced the entries that it covers. JavaScript can hand it over
//! in advance ([`PeerSockets::write_when_durable`]), and the WAL's thread then sends it right after the sync.
//!
//! The caller bounds the memory: every write returns the number of bytes that its socket still has to send.

mod socket;
#[cfg(test)]
mod tests;

pub use socket::{Failure, PeerSocket};

use crate::sync::lock;
use mio::{Events, Poll, Registry, Token, Waker};
use socket::Received;
use std::collections::{HashMap, VecDeque};
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Size of the header of each record from [`PeerSockets::receive`]: the socket's ID, and the number of data bytes that
/// follow, both as little-endian `u32`. No data means that the socket has closed. Records are padded to 4 bytes.
pub const RECORD_HEADER_BYTES: usize = 8;
/// A socket is not read unless this much of the caller's buffer is free.
const READ_BYTES_MIN: usize = 4 << 10;
/// Socket IDs start at 1.
const WAKER: Token = Token(0);

/// A set of sockets that one JavaScript thread polls.
pub struct PeerSockets {
    readiness: Arc<Readiness>,
    poller: Mutex<Poller>,
    deferred: Mutex<Deferred>,
}

/// The part of the set that its sockets use, on any thread.
struct Readiness {
    registry: Registry,
    waker: Waker,
    /// IDs of sockets that must be read although the kernel has reported no event.
    flagged: Mutex<Vec<u32>>,
}

/// State that only the JavaScript thread uses.
struct Poller {
    poll: Poll,
    events: Events,
    sockets: HashMap<u32, Arc<PeerSocket>>,
    last_id: u32,
    /// IDs of sockets that may have data. Events are edge-triggered, so a socket stays here until it is drained.
    readable: VecDeque<u32>,
}

/// Writes that wait for the WAL.
#[derive(Default)]
struct Deferred {
    /// The WAL's newest durable token.
    durable: u64,
    /// In order of their tokens.
    writes: VecDeque<(u64, Arc<PeerSocket>, Vec<u8>)>,
}

impl PeerSockets {
    pub fn new() -> io::Result<PeerSockets> {
        let poll = Poll::new()?;
        let readiness = Readiness {
            registry: poll.registry().try_clone()?,
            waker: Waker::new(poll.registry(), WAKER)?,
            flagged: Mutex::default(),
        };
        let poller = Poller {
            poll,
            events: Events::with_capacity(64),
            sockets: HashMap::new(),
            last_id: 0,
            readable: VecDeque::new(),
        };
        Ok(PeerSockets {
            readiness: Arc::new(readiness),
            poller: Mutex::new(poller),
            deferred: Mutex::default(),
        })
    }

    /// A file descriptor that is readable whenever `receive` has work.
    pub fn poll_fd(&self) -> RawFd {
        lock(&self.poller).poll.as_raw_fd()
    }

    /// Adds a socket that is not connected yet. It buffers writes until [`PeerSocket::connect`] is called.
    pub fn open(&self) -> Arc<PeerSocket> {
        let mut poller = lock(&self.poller);
        let id = loop {
            poller.last_id = poller.last_id.wrapping_add(1);
            if poller.last_id != 0 && !poller.sockets.contains_key(&poller.last_id) {
                break poller.last_id;
            }
        };
        let socket = Arc::new(PeerSocket::new(id, self.readiness.clone()));
        poller.sockets.insert(id, socket.clone());
        socket
    }

    /// Closes a socket and discards its unsent bytes. `receive` reports nothing more about it.
    pub fn close(&self, socket: &PeerSocket) {
        lock(&self.poller).sockets.remove(&socket.id());
        socket.close();
    }

    /// Continues blocked writes, and fills `into` with records of received data. Returns their total length.
    pub fn receive(&self, into: &mut [u8]) -> usize {
        let mut poller = lock(&self.poller);
        poller.collect_events(&self.readiness);
        let mut filled = 0;
        // Each socket is read at most once and then queues behind the others, so that none can starve them.
        for _ in 0..poller.readable.len() {
            if into.len() - filled < RECORD_HEADER_BYTES + READ_BYTES_MIN {
                break;
            }
            filled += poller.read_next(&mut into[filled..]);
        }
        if !poller.readable.is_empty() {
            self.readiness.wake();
        }
        filled
    }

    /// Writes `bytes` to `socket` once `token` is durable. Tokens must not decrease from one call to the next.
    pub fn write_when_durable(&self, socket: &Arc<PeerSocket>, bytes: &[u8], token: u64) {
        let mut deferred = lock(&self.deferred);
        if token <= deferred.durable {
            socket.write(bytes);
        } else {
            let write = (token, socket.clone(), bytes.to_vec());
            deferred.writes.push_back(write);
        }
    }

    /// Performs the writes that waited for `token` or an earlier one. Called by the WAL's thread after each sync.
    pub fn on_durable(&self, token: u64) {
        let mut deferred = lock(&self.deferred);
        deferred.durable = token;
        let is_due = |write: &(u64, _, _)| write.0 <= token;
        while deferred.writes.front().is_some_and(is_due) {
            let (_, socket, mut bytes) = deferred.writes.pop_front().expect("a write is due");
            // One sync often covers several acknowledgments. They share a system call.
            while let Some(next) = deferred.writes.front()
                && is_due(next)
                && Arc::ptr_eq(&next.1, &socket)
            {
                bytes.extend_from_slice(&next.2);
                deferred.writes.pop_front();
            }
            socket.write(&bytes);
        }
    }
}

impl Poller {
    fn collect_events(&mut self, readiness: &Readiness) {
        if let Err(error) = self.poll.poll(&mut self.events, Some(Duration::ZERO)) {
            assert!(
                error.kind() == io::ErrorKind::Interrupted,
                "poll failed: {error}"
            );
            return;
        }
        let mut mark_readable = |id| {
            if !self.readable.contains(&id) {
                self.readable.push_back(id);
            }
        };
        for event in &self.events {
            if event.token() == WAKER {
                lock(&readiness.flagged)
                    .drain(..)
                    .for_each(&mut mark_readable);
            } else if let Some(socket) = self.sockets.get(&(event.token().0 as u32))
                && socket.handle_event(event)
            {
                mark_readable(socket.id());
            }
        }
    }

    /// Reads the first readable socket into a record. Returns the record's length, or 0 if there was no data.
    fn read_next(&mut self, into: &mut [u8]) -> usize {
        let id = self.readable.pop_front().expect("a socket is readable");
        let Some(socket) = self.sockets.get(&id) else {
            return 0;
        };
        let (header, data) = into.split_at_mut(RECORD_HEADER_BYTES);
        let space = data.len() & !3;
        let length = match socket.read(&mut data[..space]) {
            Received::Nothing => return 0,
            Received::Bytes { count, has_more } => {
                if has_more {
                    self.readable.push_back(id);
                }
                count
            }
            Received::Closed => {
                self.sockets.remove(&id);
                0
            }
        };
        header[..4].copy_from_slice(&id.to_le_bytes());
        header[4..].copy_from_slice(&(length as u32).to_le_bytes());
        RECORD_HEADER_BYTES + length.next_multiple_of(4)
    }
}

impl Readiness {
    /// Makes the next `receive` read the socket.
    fn flag(&self, id: u32) {
        lock(&self.flagged).push(id);
        self.wake();
    }

    fn wake(&self) {
        // This fails only if the set no longer exists.
        let _ = self.waker.wake();
    }
}
