//! Extracts `grpc-status` and `grpc-message` from the response header blocks of one connection.

use etcd_core::edge::header_field::Field;
use etcd_core::edge::hpack::{Decoder, Sink};

/// Pseudo status code: the header's value is not a valid status.
const UNREADABLE: u8 = 254;

/// Returns the status in this header block. Must be called for every block of the decoder's connection, in order.
/// Panics on a malformed block.
pub fn read_status(decoder: &mut Decoder, block: &[u8]) -> Status {
    let mut status = Status::default();
    decoder.decode(block, &mut status).expect("a header block");
    status
}

#[derive(Default)]
pub struct Status {
    pub code: Option<u8>,
    /// Percent-encoded, as it was sent.
    pub message: String,
}

impl Sink for Status {
    fn classify(&self, _: &[u8], _: &[u8]) -> Field {
        Field::Other
    }

    fn field(&mut self, _: Field, name: &[u8], value: &[u8]) {
        if name == b"grpc-status" {
            // Status codes range from 0 to 16.
            self.code = Some(match *value {
                [digit @ b'0'..=b'9'] => digit - b'0',
                [b'1', digit @ b'0'..=b'6'] => 10 + (digit - b'0'),
                _ => UNREADABLE,
            });
        } else if name == b"grpc-message" {
            self.message = String::from_utf8_lossy(value).into_owned();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_literal_and_indexed_statuses() {
        let mut decoder = Decoder::new();
        let mut read = |block: &[u8]| read_status(&mut decoder, block).code;
        assert_eq!(read(b"\x88"), None, "only :status");
        assert_eq!(read(b"\x40\x0bgrpc-status\x0214"), Some(14));
        assert_eq!(read(b"\xbe"), Some(14), "the same field by index");
        assert_eq!(read(b"\x7e\x81\x07"), Some(0), "a Huffman-coded value");
        assert_eq!(read(b"\x7e\x0217"), Some(UNREADABLE));
    }
}
