//! Records that are stored compressed: what Kubernetes keeps is so much alike that a dictionary of it leaves little of
//! each record.
//!
//! A plain record is a marshalled KeyValue, which begins with the tag of its key, and its checksum. A compressed one is a
//! frame of zstd, which begins with a magic number and names its dictionary and the plain length; the checksum that the
//! plain record has; and a checksum of all this, as every stored value has. So a file is checked without expanding
//! anything, and a record that is read is verified as it was written.
//!
//! Dictionaries are entries of `checks`. Whoever opens an environment lets all threads know those that it has.

mod compressor;
mod decompressor;
mod dictionary;
mod instructions;
#[cfg(test)]
mod tests;

pub use compressor::Compressor;
pub use dictionary::{id_of, register};
pub use instructions::Instructions;

use super::crc::append_both;
use super::{CHECKSUM_BYTES, entry_checksum, split_checked};
use zstd_safe::WriteBuf;

const MAGIC: [u8; 4] = zstd_safe::MAGICNUMBER.to_le_bytes();
/// Longer records are stored plain: what a frame says of its length must not take any amount of memory.
pub const PLAIN_BYTES_MAX: usize = 16 << 20;

#[must_use]
pub fn is_compressed(stored: &[u8]) -> bool {
    stored.starts_with(&MAGIC)
}

/// The number of the dictionary of a compressed record; 0: it has none.
#[must_use]
pub fn dictionary_of(stored: &[u8]) -> Option<u32> {
    let id = || zstd_safe::get_dict_id_from_frame(stored).map_or(0, Into::into);
    is_compressed(stored).then(id)
}

/// The checksum that counts for an entry in the digests: that of its plain value. `value` and `checksum` are what
/// `split_checked` gives.
#[must_use]
pub fn plain_checksum(value: &[u8], checksum: u32) -> u32 {
    match value.last_chunk() {
        Some(plain) if is_compressed(value) => u32::from_le_bytes(*plain),
        _ => checksum,
    }
}

/// The plain length of a compressed record; `None` when it cannot be one.
#[must_use]
pub fn plain_length(stored: &[u8]) -> Option<usize> {
    let length = zstd_safe::get_frame_content_size(stored).ok()??;
    let length = usize::try_from(length).ok()?;
    (length <= PLAIN_BYTES_MAX).then_some(length)
}

/// The plain value of a stored record: where it lies or, when it was compressed, in `room`. `None` when it is not what was
/// written.
pub fn decode<'a>(key: &[u8], stored: &'a [u8], buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    if !is_compressed(stored) {
        return split_checked(key, stored).map(|(value, _)| value);
    }
    buffer.clear();
    buffer.reserve(plain_length(stored)?);
    decompress(key, stored, buffer)?;
    Some(buffer)
}

/// Goes on with a CRC over key and plain value of a stored record; returns that and their length. `None` when the record is
/// not what was written.
pub fn hash(crc: u32, key: &[u8], stored: &[u8], buffer: &mut Vec<u8>) -> Option<(u32, usize)> {
    if is_compressed(stored) {
        let value = decode(key, stored, buffer)?;
        let crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, key), value);
        return Some((crc, key.len() + value.len()));
    }
    let (value, trailer) = stored.split_last_chunk::<CHECKSUM_BYTES>()?;
    let [checksum, crc] = append_both(append_both([0, crc], key), value);
    (checksum.to_le_bytes() == *trailer).then_some((crc, key.len() + value.len()))
}

/// Expands a compressed record into `room`, which has its plain length, and verifies it.
pub fn decompress<B: WriteBuf + ?Sized>(key: &[u8], stored: &[u8], buffer: &mut B) -> Option<()> {
    let (frame, checksums) =
        stored.split_at_checked(stored.len().checked_sub(2 * CHECKSUM_BYTES)?)?;
    let length = decompressor::decompress(frame, dictionary_of(frame)?, buffer)?;
    let is_complete = plain_length(frame) == Some(length);
    let checksum = entry_checksum(key, &buffer.as_slice()[..length]).to_le_bytes();
    (is_complete && checksums.starts_with(&checksum)).then_some(())
}
