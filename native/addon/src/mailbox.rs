//! N-API bindings for mailboxes, the bounded message queues between threads (`etcd_core::queue::mailbox`).

use crate::wake::wake_function;
use etcd_core::queue::byte_queue::BufferTooSmall;
use etcd_core::queue::mailbox::Mailbox;
use napi::Env;
use napi::bindgen_prelude::{Error, Function, Result, Uint8ArraySlice, Unknown};
use napi_derive::napi;
use std::sync::Arc;

/// One thread's reference to a mailbox.
#[napi]
pub struct MailboxHandle {
    mailbox: Arc<Mailbox>,
}

#[napi]
impl MailboxHandle {
    /// Creates a mailbox that holds up to `capacity_bytes`.
    #[napi(constructor)]
    pub fn new(capacity_bytes: u32) -> MailboxHandle {
        MailboxHandle {
            mailbox: Mailbox::open(capacity_bytes as usize),
        }
    }

    /// Attaches to a mailbox that another thread created, identified by its numeric `handle`.
    #[napi(factory)]
    pub fn attach(handle: u32) -> Result<MailboxHandle> {
        match Mailbox::find(handle) {
            Some(mailbox) => Ok(MailboxHandle { mailbox }),
            None => Err(Error::from_reason(format!(
                "mailbox {handle} not found: it was closed"
            ))),
        }
    }

    #[napi(getter)]
    pub fn handle(&self) -> u32 {
        self.mailbox.handle()
    }

    #[napi]
    pub fn send(&self, bytes: &[u8], length: u32) -> bool {
        self.mailbox.send(&bytes[..length as usize])
    }

    /// Sends `head[0, length)` followed by `body` as one message. Unless `is_quiet`, it wakes the receiver.
    #[napi]
    pub fn send_parts(&self, head: &[u8], length: u32, body: &[u8], is_quiet: bool) -> bool {
        let is_sent = self.mailbox.send_quietly(&head[..length as usize], body);
        if !is_quiet {
            self.mailbox.wake_if_due();
        }
        is_sent
    }

    #[napi]
    pub fn receive(&self, mut into: Uint8ArraySlice<'_>) -> f64 {
        // SAFETY: JavaScript is blocked in this call on this thread, so nothing else accesses the array.
        encode_receive_result(self.mailbox.receive(unsafe { into.as_mut() }))
    }

    /// Wakes the receiver if it is waiting and messages are queued.
    #[napi]
    pub fn wake(&self) {
        self.mailbox.wake_if_due();
    }

    /// Registers `callback` to run on the calling thread when messages arrive.
    #[napi]
    pub fn on_wake(&self, env: Env, callback: Function<'_, (), Unknown<'static>>) -> Result<()> {
        let weak = Arc::downgrade(&self.mailbox);
        let clear_wake = move || {
            if let Some(mailbox) = weak.upgrade() {
                mailbox.clear_wake();
            }
        };
        self.mailbox
            .set_wake(wake_function(&env, callback, clear_wake)?);
        Ok(())
    }

    /// Unregisters the `on_wake` callback.
    #[napi]
    pub fn clear_wake(&self) {
        self.mailbox.clear_wake();
    }

    #[napi]
    pub fn close(&self) {
        self.mailbox.close();
    }
}

/// Encodes the result of a queue read for JavaScript: the number of bytes received, or the negated size of the first
/// record if it does not fit in the buffer.
pub fn encode_receive_result(outcome: std::result::Result<usize, BufferTooSmall>) -> f64 {
    match outcome {
        Ok(filled) => filled as f64,
        Err(BufferTooSmall { needed }) => -(needed as f64),
    }
}
