//! A connection to the HTTP server that needs no file descriptors. `src/api/http/edge-channels.ts` is the other end.
//!
//! Both ends send reply records of the kind `CHANNEL`, whose call ID is the client's slot plus its thread's `id_base`.
//! The message consists of the channel's serial number (`u32`), an operation (`u8`) and data. The serial number
//! tells a channel from an earlier one in the same slot.
//!
//! Invariant: each direction has at most one `DATA` record that has not been acknowledged.

use super::batch::{REPLY_HEADER_BYTES, reply_kind, seal_reply};
use super::gateway::send_to_thread;
use std::io::{self, Read, Write};

mod operation {
    pub const OPEN: u8 = 0;
    /// Opens a channel to the server of the metrics listeners.
    pub const OPEN_METRICS: u8 = 1;
    pub const DATA: u8 = 2;
    /// The last `DATA` record has been consumed.
    pub const ACK: u8 = 3;
    /// The client has half-closed its connection.
    pub const END: u8 = 4;
    pub const CLOSE: u8 = 5;
}

/// The edge's end of a channel. Dropping it closes the channel.
pub struct Channel {
    /// The HTTP thread at the other end.
    thread: usize,
    id: u32,
    serial: u32,
    incoming: Vec<u8>,
    awaits_ack: bool,
    /// Whether the HTTP server has closed the channel.
    pub is_closed: bool,
}

impl Channel {
    pub fn open(thread: usize, id: u32, serial: u32, is_metrics: bool) -> Channel {
        let channel = Channel {
            thread,
            id,
            serial,
            incoming: Vec::new(),
            awaits_ack: false,
            is_closed: false,
        };
        let open = if is_metrics {
            operation::OPEN_METRICS
        } else {
            operation::OPEN
        };
        channel.send(open, &[]);
        channel
    }

    /// Handles the message of a record from the HTTP server.
    pub fn receive(&mut self, message: &[u8]) {
        match message.strip_prefix(&self.serial.to_le_bytes()) {
            Some([operation::DATA, data @ ..]) => self.incoming.extend_from_slice(data),
            Some([operation::ACK]) => self.awaits_ack = false,
            Some([operation::CLOSE]) => self.is_closed = true,
            _ => {}
        }
    }

    pub fn shutdown_write(&self) {
        self.send(operation::END, &[]);
    }

    fn send(&self, operation: u8, data: &[u8]) {
        let mut record = vec![0; REPLY_HEADER_BYTES];
        record.extend_from_slice(&self.serial.to_le_bytes());
        record.push(operation);
        record.extend_from_slice(data);
        seal_reply(&mut record, 0, self.id, reply_kind::CHANNEL);
        send_to_thread(self.thread, &record);
    }
}

impl Read for Channel {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.incoming.len().min(into.len());
        if count == 0 && !self.is_closed {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        into[..count].copy_from_slice(&self.incoming[..count]);
        self.incoming = self.incoming.split_off(count);
        if self.incoming.is_empty() && !self.is_closed {
            self.send(operation::ACK, &[]);
        }
        Ok(count)
    }
}

impl Write for Channel {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if std::mem::replace(&mut self.awaits_ack, true) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.send(operation::DATA, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.send(operation::CLOSE, &[]);
    }
}
