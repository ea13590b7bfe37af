//! A call's send buffer. It is a list of chunks, so that a large message is never moved or copied while it waits.

use std::collections::VecDeque;

/// Small writes are appended to the last chunk until it reaches this size.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum capacity that an empty buffer retains.
const BUFFER_BYTES_KEPT: usize = 16 << 10;

/// A FIFO queue of bytes, stored as chunks.
#[derive(Default)]
pub struct SendBuffer {
    /// No chunk is empty, unless it is the only one.
    chunks: VecDeque<Chunk>,
    length: usize,
}

#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    /// Offset of the first unsent byte. Earlier bytes have been sent or are not part of the message.
    start: usize,
}

impl SendBuffer {
    /// Returns the number of buffered bytes.
    pub fn len(&self) -> usize {
        self.length
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Appends a copy of `bytes`.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.length += bytes.len();
        match self.chunks.back_mut() {
            Some(Chunk { bytes: last, .. })
                if last.is_empty() || last.len() + bytes.len() <= CHUNK_BYTES =>
            {
                last.extend_from_slice(bytes);
            }
            _ => self.chunks.push_back(Chunk {
                bytes: bytes.to_vec(),
                start: 0,
            }),
        }
    }

    /// Appends `bytes[start..]`, which must not be empty, without copying.
    pub fn push(&mut self, bytes: Vec<u8>, start: usize) {
        let length = bytes.len() - start;
        self.append(SendBuffer {
            chunks: [Chunk { bytes, start }].into(),
            length,
        });
    }

    /// Appends the contents of `other` without copying.
    pub fn append(&mut self, other: SendBuffer) {
        self.length += other.length;
        let is_empty = |chunk: &Chunk| chunk.bytes.is_empty();
        let chunks = other.chunks.into_iter().filter(|chunk| !is_empty(chunk));
        if self.chunks.back().is_some_and(is_empty) {
            self.chunks.clear();
        }
        self.chunks.extend(chunks);
    }

    /// Returns up to `max` contiguous bytes from the front.
    pub fn front(&self, max: usize) -> &[u8] {
        let Some(first) = self.chunks.front() else {
            return &[];
        };
        let rest = &first.bytes[first.start..];
        &rest[..rest.len().min(max)]
    }

    /// Removes `count` bytes from the front. They must all have been returned by `front`.
    pub fn consume(&mut self, count: usize) {
        self.length -= count;
        let first = &mut self.chunks[0];
        first.start += count;
        if first.start < first.bytes.len() {
            return;
        }
        if self.chunks.len() > 1 {
            self.chunks.pop_front();
        } else {
            self.clear();
        }
    }

    /// Discards the contents, but keeps a normal-sized buffer for reuse.
    pub fn clear(&mut self) {
        self.chunks.truncate(1);
        if let Some(first) = self.chunks.front_mut() {
            first.start = 0;
            first.bytes.clear();
            first.bytes.shrink_to(BUFFER_BYTES_KEPT);
        }
        self.length = 0;
    }

    /// Discards the contents before the buffer is reused by another call. Also frees the memory if it exceeds
    /// `bytes_kept`.
    pub fn reset(&mut self, bytes_kept: usize) {
        self.clear();
        self.chunks
            .retain(|chunk| (1..=bytes_kept).contains(&chunk.bytes.capacity()));
        self.chunks.shrink_to_fit();
    }

    /// Returns the total capacity of the chunks.
    #[cfg(test)]
    pub fn capacity(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes.capacity()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Removes and returns all bytes, at most `max` at a time.
    fn drain(from: &mut SendBuffer, max: usize) -> Vec<u8> {
        let mut all = Vec::new();
        while !from.is_empty() {
            let part = from.front(max).to_vec();
            assert!(!part.is_empty() && part.len() <= max);
            from.consume(part.len());
            all.extend(part);
        }
        assert_eq!(from.front(max), &[] as &[u8]);
        all
    }

    #[test]
    fn preserves_byte_order() {
        let mut out = SendBuffer::default();
        let mut expected = Vec::new();
        for (round, max) in [1000, 7, 1 << 20].into_iter().enumerate() {
            for length in [3, 70_000, 5, 100, CHUNK_BYTES, 1] {
                let bytes: Vec<u8> = (0..length).map(|i| (i + round) as u8).collect();
                out.extend(&bytes);
                expected.extend(bytes);
            }
            let mut parts = SendBuffer::default();
            parts.extend(&[1; 90_000]);
            parts.extend(&[2; 3]);
            parts.push(vec![3; 500], 100);
            out.append(parts);
            expected.extend([1; 90_000]);
            expected.extend([2; 3]);
            expected.extend([3; 400]);
            assert_eq!(out.len(), expected.len());
            assert_eq!(drain(&mut out, max), std::mem::take(&mut expected));
            assert!(out.capacity() <= BUFFER_BYTES_KEPT);
        }
    }

    #[test]
    fn appends_to_a_drained_buffer() {
        let mut out = SendBuffer::default();
        out.extend(b"a");
        out.consume(1);
        let mut parts = SendBuffer::default();
        parts.extend(b"bc");
        out.append(parts);
        out.append(SendBuffer::default());
        out.extend(b"d");
        assert_eq!(drain(&mut out, 10), b"bcd");
    }
}
