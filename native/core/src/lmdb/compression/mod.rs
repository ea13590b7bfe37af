//! Record compression with zstd dictionaries. Kubernetes objects are so similar that a shared dictionary shrinks each
//! record to a fraction of its size.
//!
//! A plain record is a marshaled KeyValue, which starts with the tag of its key field, followed by its checksum. A
//! compressed record consists of:
//!
//! - a zstd frame, which starts with a magic number and gives the dictionary ID and the plain length;
//! - the checksum of the plain record;
//! - a checksum of all of the above, as every stored value has.
//!
//! A file can therefore be checked without decompressing anything, and every read is verified against the record as it
//! was originally written.
//!
//! Dictionaries are stored in the `checks` database. Code that opens an environment must `register` its dictionaries,
//! which makes them available to all threads. `Compressor` compresses records before a commit; `decode` reads them on
//! any thread.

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
/// Longer records are stored uncompressed. This bounds the allocation that a frame's length field can cause.
pub const PLAIN_BYTES_MAX: usize = 16 << 20;

#[must_use]
pub fn is_compressed(stored: &[u8]) -> bool {
    stored.starts_with(&MAGIC)
}

/// Returns a compressed record's dictionary ID, which is 0 if it uses none. Returns `None` for a plain record.
#[must_use]
pub fn dictionary_of(stored: &[u8]) -> Option<u32> {
    let id = || zstd_safe::get_dict_id_from_frame(stored).map_or(0, Into::into);
    is_compressed(stored).then(id)
}

/// Returns the checksum that an entry contributes to the digests, which is that of its plain value. `value` and
/// `checksum` are the results of `split_checked`.
#[must_use]
pub fn plain_checksum(value: &[u8], checksum: u32) -> u32 {
    match value.last_chunk() {
        Some(plain) if is_compressed(value) => u32::from_le_bytes(*plain),
        _ => checksum,
    }
}

/// Returns the plain length of a compressed record, or `None` if its frame header is invalid or the length is too
/// large.
#[must_use]
pub fn plain_length(stored: &[u8]) -> Option<usize> {
    let length = zstd_safe::get_frame_content_size(stored).ok()??;
    let length = usize::try_from(length).ok()?;
    (length <= PLAIN_BYTES_MAX).then_some(length)
}

/// Verifies a stored record and returns its plain value, borrowed from `stored` or decompressed into `buffer`. Returns
/// `None` if the record is corrupt.
pub fn decode<'a>(key: &[u8], stored: &'a [u8], buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    if !is_compressed(stored) {
        return split_checked(key, stored).map(|(value, _)| value);
    }
    buffer.clear();
    buffer.reserve(plain_length(stored)?);
    decompress(key, stored, buffer)?;
    Some(buffer)
}

/// Extends `crc` with a stored record's key and plain value. Returns the new CRC and the number of bytes hashed, or
/// `None` if the record is corrupt.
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

/// Decompresses a record into `buffer`, which must have capacity for its plain length, and verifies it.
pub fn decompress<B: WriteBuf + ?Sized>(key: &[u8], stored: &[u8], buffer: &mut B) -> Option<()> {
    let (frame, checksums) =
        stored.split_at_checked(stored.len().checked_sub(2 * CHECKSUM_BYTES)?)?;
    let length = decompressor::decompress(frame, dictionary_of(frame)?, buffer)?;
    let is_complete = plain_length(frame) == Some(length);
    let checksum = entry_checksum(key, &buffer.as_slice()[..length]).to_le_bytes();
    (is_complete && checksums.starts_with(&checksum)).then_some(())
}
