//! A bounded queue of byte records between threads that coalesces wake-ups of the receiver.
//!
//! Any number of threads may send, and one thread at a time may receive. After the receiver has found the queue empty,
//! the next record wakes it once, and it then drains the queue.
//!
//! Each record starts with its total length as a little-endian `u32`, which lets the receiver copy only whole records.

use crate::sync::{AtomicUsize, Mutex, SharedLock, lock};
use std::collections::VecDeque;
use std::sync::atomic::Ordering;

/// An empty buffer larger than this is freed instead of reused.
const BUFFER_BYTES_KEPT: usize = 1 << 20;
/// A new block is started at this size, so that growing the queue copies little.
const BLOCK_BYTES: usize = 1 << 20;

type Wake = Box<dyn Fn() + Send>;

/// Holds the wake-up callback of a receiver that may go away at any time. The callback is never called after `clear`
/// returns.
#[derive(Default)]
pub struct WakeSlot(Mutex<Option<Wake>>);

impl WakeSlot {
    /// Sets the callback.
    pub fn set(&self, wake: Wake) {
        *lock(&self.0) = Some(wake);
    }

    /// Drops the callback, waiting for a call in progress to return.
    pub fn clear(&self) {
        let taken = lock(&self.0).take();
        drop(taken);
    }

    /// Calls the callback if there is one.
    pub fn wake(&self) {
        if let Some(wake) = lock(&self.0).as_ref() {
            wake();
        }
    }
}

/// The senders' side: queued records, oldest block first.
#[derive(Default)]
struct Inbound {
    blocks: VecDeque<Vec<u8>>,
    /// An empty block kept for the next send.
    spare: Vec<u8>,
    /// Set when the receiver has found the queue empty and needs a wake-up for the next record.
    armed: bool,
}

/// The receiver's side: the block being read.
#[derive(Default)]
struct Outbound {
    block: Vec<u8>,
    next: usize,
}

/// A bounded multi-producer, single-consumer queue of length-prefixed records.
pub struct ByteQueue {
    capacity: usize,
    inbound: SharedLock<Inbound>,
    outbound: Mutex<Outbound>,
    /// Bytes sent and not yet received.
    queued_bytes: AtomicUsize,
    wake: WakeSlot,
}

/// Error from `receive`: the next record does not fit into the buffer.
#[derive(Debug, PartialEq, Eq)]
pub struct BufferTooSmall {
    /// Length of the next record.
    pub needed: usize,
}

impl ByteQueue {
    /// Creates a queue that rejects records once `capacity` bytes are queued.
    pub fn new(capacity: usize) -> ByteQueue {
        ByteQueue {
            capacity,
            inbound: SharedLock::new(Inbound {
                armed: true,
                ..Inbound::default()
            }),
            outbound: Mutex::default(),
            queued_bytes: AtomicUsize::new(0),
            wake: WakeSlot::default(),
        }
    }

    /// Bytes sent and not yet received.
    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Acquire)
    }

    /// Whether `count` more bytes fit. A record larger than the whole capacity fits into an empty queue.
    pub fn fits(&self, count: usize) -> bool {
        let queued = self.queued_bytes();
        queued == 0 || queued + count <= self.capacity
    }

    /// Returns the capacity in bytes.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Sets the callback that wakes the receiver. If records are already queued, it is called immediately, because
    /// their wake-up had no receiver.
    pub fn set_wake(&self, wake: Wake) {
        self.wake.set(wake);
        if self.queued_bytes() > 0 {
            self.inbound.lock().armed = false;
            self.wake.wake();
        }
    }

    /// Removes the callback. It is never called after this returns.
    pub fn clear_wake(&self) {
        self.wake.clear();
    }

    /// Moves all of `records` into the queue, ignoring the capacity. Does not wake the receiver.
    pub fn append(&self, records: &mut Vec<u8>) {
        if records.is_empty() {
            return;
        }
        let mut inbound = self.inbound.lock();
        self.queued_bytes.fetch_add(records.len(), Ordering::AcqRel);
        let fresh = match inbound.blocks.back_mut() {
            Some(last) if last.len() + records.len() <= BLOCK_BYTES => {
                last.extend_from_slice(records);
                records.clear();
                return;
            }
            _ => std::mem::take(&mut inbound.spare),
        };
        inbound.blocks.push_back(std::mem::replace(records, fresh));
    }

    /// Sends one record, consisting of `parts` followed by `padding` zero bytes. Returns false if it does not fit.
    pub fn send(&self, parts: [&[u8]; 2], padding: usize) -> bool {
        let is_sent = self.send_quietly(&parts, padding);
        self.wake_if_due();
        is_sent
    }

    /// Like `send`, but does not wake the receiver.
    pub fn send_quietly(&self, parts: &[&[u8]], padding: usize) -> bool {
        let length = parts.iter().map(|part| part.len()).sum::<usize>() + padding;
        let mut inbound = self.inbound.lock();
        if !self.fits(length) {
            return false;
        }
        self.queued_bytes.fetch_add(length, Ordering::AcqRel);
        let has_space = inbound
            .blocks
            .back()
            .is_some_and(|last| last.len() + length <= BLOCK_BYTES);
        if !has_space {
            let fresh = std::mem::take(&mut inbound.spare);
            inbound.blocks.push_back(fresh);
        }
        let block = inbound.blocks.back_mut().expect("a block was pushed");
        block.reserve(length);
        parts.iter().for_each(|part| block.extend_from_slice(part));
        block.resize(block.len() + padding, 0);
        true
    }

    /// Wakes the receiver if records are queued and it has not been woken since it last found the queue empty.
    pub fn wake_if_due(&self) {
        let mut inbound = self.inbound.lock();
        if inbound.blocks.is_empty() || !std::mem::replace(&mut inbound.armed, false) {
            return;
        }
        drop(inbound);
        self.wake.wake();
    }

    /// Copies whole records into `into` and returns the number of bytes. Returns 0 if the queue is empty, which arms
    /// the wake-up.
    pub fn receive(&self, into: &mut [u8]) -> Result<usize, BufferTooSmall> {
        let mut outbound = lock(&self.outbound);
        let mut filled = 0;
        loop {
            if outbound.next == outbound.block.len() && !self.next_block(&mut outbound, filled == 0)
            {
                break;
            }
            let rest = &outbound.block[outbound.next..];
            let count = whole_records(rest, into.len() - filled);
            if count == 0 {
                if filled > 0 {
                    break;
                }
                return Err(BufferTooSmall {
                    needed: record_length(rest),
                });
            }
            into[filled..filled + count].copy_from_slice(&rest[..count]);
            filled += count;
            outbound.next += count;
        }
        self.queued_bytes.fetch_sub(filled, Ordering::AcqRel);
        Ok(filled)
    }

    /// Advances to the next block. If there is none, returns false and, if `arm` is set, arms the wake-up.
    fn next_block(&self, outbound: &mut Outbound, arm: bool) -> bool {
        let mut empty = std::mem::take(&mut outbound.block);
        outbound.next = 0;
        empty.clear();
        let mut inbound = self.inbound.lock();
        if empty.capacity() > inbound.spare.capacity() && empty.capacity() <= BUFFER_BYTES_KEPT {
            inbound.spare = empty;
        }
        match inbound.blocks.pop_front() {
            Some(block) => {
                outbound.block = block;
                true
            }
            None => {
                inbound.armed |= arm;
                false
            }
        }
    }
}

/// Returns the total length of the leading whole records in `bytes` that fit into `space`.
fn whole_records(bytes: &[u8], space: usize) -> usize {
    if bytes.len() <= space {
        return bytes.len();
    }
    let mut count = 0;
    while count < bytes.len() {
        let length = record_length(&bytes[count..]);
        if count + length > space {
            break;
        }
        count += length;
    }
    count
}

fn record_length(record: &[u8]) -> usize {
    u32::from_le_bytes(record[..4].try_into().expect("four bytes")) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::AtomicU32;

    fn record(length: usize, fill: u8) -> Vec<u8> {
        let mut record = vec![fill; length];
        record[..4].copy_from_slice(&(length as u32).to_le_bytes());
        record
    }

    #[test]
    fn whole_records_arrive_in_order() {
        let queue = ByteQueue::new(1 << 20);
        for (length, fill) in [(8, 1), (24, 2), (16, 3)] {
            assert!(queue.send([&record(length, fill), &[]], 0));
        }
        let mut into = [0u8; 40];
        assert_eq!(queue.receive(&mut into), Ok(32));
        assert_eq!(into[..32], [record(8, 1), record(24, 2)].concat());
        assert_eq!(queue.receive(&mut into), Ok(16));
        assert_eq!(into[..16], record(16, 3));
        assert_eq!(queue.receive(&mut into), Ok(0));
        assert_eq!(queue.queued_bytes(), 0);
    }

    #[test]
    fn a_full_queue_rejects_records_until_it_is_drained() {
        let queue = ByteQueue::new(32);
        assert!(queue.send([&record(16, 0), &[]], 0));
        assert!(queue.send([&record(16, 0), &[]], 0));
        assert!(!queue.send([&record(8, 0), &[]], 0));
        assert_eq!(queue.receive(&mut [0; 64]), Ok(32));
        assert!(
            queue.send([&record(48, 0), &[]], 0),
            "one record larger than the bound fits into an empty queue"
        );
        assert!(!queue.send([&record(8, 0), &[]], 0));
    }

    #[test]
    fn reports_a_record_larger_than_the_receive_buffer() {
        let queue = ByteQueue::new(1 << 20);
        queue.append(&mut record(4096, 7));
        assert_eq!(
            queue.receive(&mut [0; 64]),
            Err(BufferTooSmall { needed: 4096 })
        );
        assert_eq!(queue.receive(&mut [0; 4096]), Ok(4096));
    }

    #[test]
    fn wakes_the_receiver_once_until_it_finds_the_queue_empty() {
        let queue = ByteQueue::new(1 << 20);
        let calls = Arc::new(AtomicU32::new(0));
        let seen = calls.clone();
        queue.set_wake(Box::new(move || {
            seen.fetch_add(1, Ordering::Relaxed);
        }));
        let mut into = [0u8; 64];
        for _ in 0..3 {
            assert!(queue.send([&record(16, 0), &[]], 0));
        }
        assert_eq!(calls.load(Ordering::Relaxed), 1);
        assert_eq!(queue.receive(&mut into), Ok(48));
        queue.append(&mut record(16, 0));
        queue.wake_if_due();
        assert_eq!(
            calls.load(Ordering::Relaxed),
            1,
            "the receiver is still draining"
        );
        assert_eq!(queue.receive(&mut into), Ok(16));
        assert_eq!(queue.receive(&mut into), Ok(0));
        queue.append(&mut record(16, 0));
        queue.wake_if_due();
        queue.wake_if_due();
        assert_eq!(calls.load(Ordering::Relaxed), 2);
        queue.clear_wake();
        assert_eq!(queue.receive(&mut into), Ok(16));
        assert_eq!(queue.receive(&mut into), Ok(0));
        assert!(queue.send([&record(16, 0), &[]], 0));
        assert_eq!(calls.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn setting_the_callback_wakes_for_already_queued_records() {
        let queue = ByteQueue::new(64);
        assert!(queue.send([&record(16, 0), &[]], 0));
        let (calls, seen) = std::sync::mpsc::channel();
        queue.set_wake(Box::new(move || calls.send(()).expect("the test waits")));
        assert!(seen.try_recv().is_ok());
        assert!(queue.send([&record(16, 0), &[]], 0));
        assert!(
            seen.try_recv().is_err(),
            "the receiver was already woken and has not read yet"
        );
    }

    #[test]
    fn loses_no_records_with_concurrent_senders() {
        let queue = Arc::new(ByteQueue::new(4096));
        let senders: Vec<_> = (0..4u8)
            .map(|fill| {
                let queue = queue.clone();
                std::thread::spawn(move || {
                    for _ in 0..2000 {
                        while !queue.send([&record(24, fill), &[]], 0) {
                            std::thread::yield_now();
                        }
                    }
                })
            })
            .collect();
        let mut counts = [0; 4];
        let mut into = [0u8; 240];
        while counts.iter().sum::<u32>() < 8000 {
            let filled = queue.receive(&mut into).expect("records are small");
            for record in into[..filled].chunks(24) {
                counts[record[4] as usize] += 1;
            }
        }
        for sender in senders {
            sender.join().expect("sender");
        }
        assert_eq!(counts, [2000; 4]);
    }
}
