//! Bucket digests: the number of entries and the sum of their checksums. They detect a lost or stale page, which the
//! checksums of individual entries cannot.

use super::{LmdbError, compression, corrupt};

/// Sums are reduced by this modulus so that JavaScript numbers represent them exactly.
const SUM_MODULUS: u64 = 1 << 48;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    pub count: u64,
    pub sum: u64,
}

impl Digest {
    pub fn add(&mut self, checksum: u32) {
        self.count += 1;
        self.sum = (self.sum + u64::from(checksum)) % SUM_MODULUS;
    }

    /// Adds the checksum that a stored record states, without verifying it.
    pub fn add_record(&mut self, stored: &[u8]) {
        if let Some((value, checksum)) = stored.split_last_chunk() {
            self.add(compression::plain_checksum(
                value,
                u32::from_le_bytes(*checksum),
            ));
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.sum = (self.sum + other.sum) % SUM_MODULUS;
    }
}

/// The digests that the last transaction stored.
#[derive(Debug, Default)]
pub struct StoredDigests {
    pub consistent_index: u64,
    buckets: Vec<(Vec<u8>, Digest)>,
}

impl StoredDigests {
    /// Decodes the stored value. `None` means that nothing was ever written, so all buckets must be empty.
    pub fn decode(stored: Option<&[u8]>) -> Result<Self, LmdbError> {
        let Some(bytes) = stored else {
            return Ok(Self::default());
        };
        match Self::parse(bytes) {
            Some(expected) => Ok(expected),
            None => corrupt("the bucket digests cannot be decoded"),
        }
    }

    /// Format, little-endian: the consistent index (8 bytes), then for each bucket its name length (1), name, count (8)
    /// and sum (8).
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (index, mut rest) = bytes.split_first_chunk::<8>()?;
        let mut buckets = Vec::new();
        while let Some((&length, tail)) = rest.split_first() {
            let (name, tail) = tail.split_at_checked(length.into())?;
            let (count, tail) = tail.split_first_chunk::<8>()?;
            let (sum, tail) = tail.split_first_chunk::<8>()?;
            let digest = Digest {
                count: u64::from_le_bytes(*count),
                sum: u64::from_le_bytes(*sum),
            };
            buckets.push((name.to_vec(), digest));
            rest = tail;
        }
        Some(Self {
            consistent_index: u64::from_le_bytes(*index),
            buckets,
        })
    }

    pub fn check(&self, name: &[u8], bucket: &str, found: &Digest) -> Result<(), LmdbError> {
        let expected = self.buckets.iter().find(|(other, _)| other == name);
        let expected = expected.map_or_else(Digest::default, |(_, digest)| *digest);
        if *found == expected {
            return Ok(());
        }
        corrupt(format!(
            "bucket \"{bucket}\" has {} entries with checksum sum {:x}, expected {} with sum {:x}",
            found.count, found.sum, expected.count, expected.sum
        ))
    }
}
