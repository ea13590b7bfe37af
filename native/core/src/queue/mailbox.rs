//! Mailboxes: bounded byte queues between JavaScript threads. Each is identified by a numeric handle that can be passed
//! to a worker.
//!
//! A message is received as `{u32 length, u32 0, bytes, zeros up to a multiple of 8}`, so its bytes are 8-byte aligned.
//! Inside the queue, the first word is instead the padded record length that `byte_queue` requires. `receive` rewrites
//! the prefix.

use crate::queue::byte_queue::{BufferTooSmall, ByteQueue};
use crate::sync::lock;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

/// Size of the prefix before each message.
pub const PREFIX_BYTES: usize = 8;

/// Maximum length of a message.
pub const MESSAGE_BYTES_MAX: usize = 1 << 30;

static OPEN: LazyLock<Mutex<HashMap<u32, Arc<Mailbox>>>> = LazyLock::new(Mutex::default);
static NEXT_HANDLE: AtomicU32 = AtomicU32::new(1);

/// A bounded message queue that any thread can look up by its handle.
pub struct Mailbox {
    handle: u32,
    queue: ByteQueue,
    closed: AtomicBool,
}

impl Mailbox {
    /// Opens a mailbox that queues at most `capacity` bytes.
    pub fn open(capacity: usize) -> Arc<Mailbox> {
        let handle = NEXT_HANDLE.fetch_add(1, Ordering::Relaxed);
        let mailbox = Arc::new(Mailbox {
            handle,
            queue: ByteQueue::new(capacity),
            closed: AtomicBool::new(false),
        });
        registry().insert(handle, mailbox.clone());
        mailbox
    }

    /// Returns the open mailbox with this handle.
    pub fn find(handle: u32) -> Option<Arc<Mailbox>> {
        registry().get(&handle).cloned()
    }

    /// Returns the handle, which identifies this mailbox in every thread of the process.
    pub fn handle(&self) -> u32 {
        self.handle
    }

    /// Returns the number of bytes that were sent and not yet received.
    pub fn queued_bytes(&self) -> usize {
        self.queue.queued_bytes()
    }

    /// Sends one message. Returns false if the mailbox is full or closed.
    pub fn send(&self, message: &[u8]) -> bool {
        let is_sent = self.send_quietly(message, &[]);
        self.wake_if_due();
        is_sent
    }

    /// Wakes the receiver if it is waiting and messages are queued.
    pub fn wake_if_due(&self) {
        self.queue.wake_if_due();
    }

    /// Like `send`, but does not wake the receiver. The message is `head` followed by `body`.
    pub fn send_quietly(&self, head: &[u8], body: &[u8]) -> bool {
        let length = head.len() + body.len();
        if self.closed.load(Ordering::Acquire) || length > MESSAGE_BYTES_MAX {
            return false;
        }
        let (prefix, padding) = frame(length);
        self.queue.send_quietly(&[&prefix, head, body], padding)
    }

    /// Sends one message regardless of the capacity, for traffic that is bounded elsewhere. A closed mailbox drops it.
    pub fn send_always(&self, message: &[u8]) {
        if self.closed.load(Ordering::Acquire) {
            return;
        }
        let (prefix, padding) = frame(message.len());
        let mut record = Vec::with_capacity(prefix.len() + message.len() + padding);
        record.extend_from_slice(&prefix);
        record.extend_from_slice(message);
        record.resize(record.len() + padding, 0);
        self.queue.append(&mut record);
        self.queue.wake_if_due();
    }

    /// Copies whole messages into `into`. Returns the number of bytes, or 0 if the mailbox is empty.
    pub fn receive(&self, into: &mut [u8]) -> Result<usize, BufferTooSmall> {
        let filled = self.queue.receive(into)?;
        let mut at = 0;
        while at < filled {
            let record = u32::from_le_bytes(into[at..at + 4].try_into().expect("four bytes"));
            into.copy_within(at + 4..at + 8, at);
            into[at + 4..at + 8].fill(0);
            at += record as usize;
        }
        Ok(filled)
    }

    /// Sets the callback that wakes the receiver. It is called immediately if messages are already queued.
    pub fn set_wake(&self, wake: Box<dyn Fn() + Send>) {
        self.queue.set_wake(wake);
    }

    /// Removes the callback. It is never called after this returns.
    pub fn clear_wake(&self) {
        self.queue.clear_wake();
    }

    /// Closes the mailbox: rejects further messages, removes the callback and unregisters the handle.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.queue.clear_wake();
        registry().remove(&self.handle);
    }
}

/// Returns a message's prefix and the number of padding bytes after it.
fn frame(length: usize) -> ([u8; PREFIX_BYTES], usize) {
    let padding = length.wrapping_neg() & 7;
    let record = (PREFIX_BYTES + length + padding) as u32;
    let mut prefix = [0; PREFIX_BYTES];
    prefix[..4].copy_from_slice(&record.to_le_bytes());
    prefix[4..].copy_from_slice(&(length as u32).to_le_bytes());
    (prefix, padding)
}

fn registry() -> std::sync::MutexGuard<'static, HashMap<u32, Arc<Mailbox>>> {
    lock(&OPEN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_prefixed_and_aligned() {
        let mailbox = Mailbox::open(1 << 16);
        let other = Mailbox::find(mailbox.handle()).expect("it is open");
        assert!(other.send(b"hello"));
        assert!(other.send(b""));
        assert!(other.send(b"12345678"));
        let mut into = [0xffu8; 64];
        assert_eq!(mailbox.receive(&mut into), Ok(16 + 8 + 16));
        assert_eq!(into[..16], *b"\x05\0\0\0\0\0\0\0hello\0\0\0");
        assert_eq!(into[16..24], [0; 8]);
        assert_eq!(into[24..40], *b"\x08\0\0\0\0\0\0\x0012345678");
        assert_eq!(mailbox.receive(&mut into), Ok(0));
    }

    #[test]
    fn a_closed_mailbox_rejects_messages_and_is_not_found() {
        let mailbox = Mailbox::open(64);
        mailbox.close();
        assert!(!mailbox.send(b"x"));
        assert!(Mailbox::find(mailbox.handle()).is_none());
    }
}
