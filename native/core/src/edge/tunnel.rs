//! An in-memory socket, over which `server/relay.rs` passes a request from HTTP/2 to the HTTP/1.1 proxy.

use std::io::{self, Read, Write};

/// A tunnel stops accepting writes once it buffers this many response bytes. A single write may exceed the limit.
const RESPONSE_BUFFER_BYTES: usize = 64 << 10;

/// The in-memory socket of the virtual client that relays one request.
#[derive(Default)]
pub struct Tunnel {
    pub call: u32,
    /// Request bytes for the splice to read.
    pub incoming: Vec<u8>,
    /// Response bytes that the splice has written.
    pub outgoing: Vec<u8>,
    /// Whether the response head has been consumed, so that all further bytes are body.
    pub is_body: bool,
    /// Whether the splice has finished writing.
    pub ended: bool,
}

impl Read for Tunnel {
    /// Never reports end of stream. When the request is canceled, the virtual client is dropped instead.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.incoming.len().min(into.len());
        if count == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        into[..count].copy_from_slice(&self.incoming[..count]);
        self.incoming.drain(..count);
        Ok(count)
    }
}

impl Write for Tunnel {
    /// Writes all of `bytes` or nothing, so that a head is never split.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.outgoing.len() >= RESPONSE_BUFFER_BYTES {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.outgoing.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
