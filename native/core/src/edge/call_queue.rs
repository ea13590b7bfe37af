//! The queue of call records for JavaScript, and the order in which the edge threads fill it.
//!
//! No socket is read while the queue is full. The threads then line up, and each in turn reads once from every client
//! that was waiting when it joined the line. Clients are thus served round-robin, whichever thread they are on. Lease
//! expiry relies on that (`UnreadCalls`): a thread that wakes faster must not keep another from reading a renewal.
//! While the queue is less than half full, all threads may read, which dissolves the line.

use super::doorbell::Doorbells;
use crate::queue::byte_queue::{BufferTooSmall, ByteQueue};
use crate::sync::SharedLock;
use std::collections::VecDeque;
use std::sync::Arc;

pub struct CallQueue {
    pub records: ByteQueue,
    /// The threads that wait to read, each listed once. It is the first one's turn.
    line: SharedLock<VecDeque<usize>>,
    doorbells: Doorbells,
}

impl CallQueue {
    pub fn new(capacity: usize, doorbells: Doorbells) -> CallQueue {
        CallQueue {
            records: ByteQueue::new(capacity),
            line: SharedLock::default(),
            doorbells,
        }
    }

    /// Moves `records` into the queue, even if it is full, and wakes JavaScript.
    pub fn submit(&self, records: &mut Vec<u8>) {
        self.records.append(records);
        self.records.wake_if_due();
    }

    /// Like `ByteQueue::receive`. Reading resumes once the queue is at most half full.
    pub fn drain(&self, into: &mut [u8]) -> Result<usize, BufferTooSmall> {
        let filled = self.records.receive(into)?;
        if filled > 0 && self.records.queued_bytes() <= self.records.capacity() / 2 {
            let line = self.line.lock().clone();
            line.iter()
                .for_each(|&thread| self.doorbells[thread].ring());
        }
        Ok(filled)
    }

    fn first(&self) -> Option<usize> {
        self.line.lock().front().copied()
    }

    fn admits(&self, thread: usize) -> bool {
        let (queued, capacity) = (self.records.queued_bytes(), self.records.capacity());
        queued < capacity / 2
            || (queued < capacity && self.first().is_none_or(|first| first == thread))
    }
}

/// Decides when one thread may read its sockets.
pub struct ReadGate {
    queue: Arc<CallQueue>,
    thread: usize,
    /// Number of reads until the thread leaves the line. 0 if it is not in the line.
    reads_left: usize,
}

impl ReadGate {
    pub fn new(queue: Arc<CallQueue>, thread: usize) -> ReadGate {
        ReadGate {
            queue,
            thread,
            reads_left: 0,
        }
    }

    /// Returns whether the thread may read from the first of its `waiting` clients.
    pub fn try_read(&mut self, waiting: usize) -> bool {
        let is_admitted = self.queue.admits(self.thread);
        match (is_admitted, self.reads_left) {
            (false, 0) => {
                self.reads_left = waiting;
                self.queue.line.lock().push_back(self.thread);
            }
            (true, 1) => self.leave(),
            (true, 2..) => self.reads_left -= 1,
            (true, 0) | (false, 1..) => {}
        }
        is_admitted
    }

    /// Returns whether the thread may sleep although clients are waiting, because it will be woken for its turn.
    pub fn is_closed(&self) -> bool {
        self.reads_left > 0 && !self.queue.admits(self.thread)
    }

    fn leave(&mut self) {
        self.reads_left = 0;
        self.queue.line.lock().retain(|&each| each != self.thread);
        if let Some(next) = self.queue.first() {
            self.queue.doorbells[next].ring();
        }
    }
}

impl Drop for ReadGate {
    fn drop(&mut self) {
        if self.reads_left > 0 {
            self.leave();
        }
    }
}
