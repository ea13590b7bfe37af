//! Computes two CRC-32Cs over the same bytes in one pass: a record's own checksum, and a running hash over many
//! records.

/// From this length on, the `crc32c` crate is faster, because it processes three parts of the input in parallel.
#[cfg(any(test, target_arch = "x86_64"))]
const LONG_BYTES: usize = 768;

/// Extends both CRCs with `bytes`.
pub fn append_both(crcs: [u32; 2], bytes: &[u8]) -> [u32; 2] {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() < LONG_BYTES && is_x86_feature_detected!("sse4.2") {
        // SAFETY: the CPU supports SSE 4.2.
        return unsafe { append_to_short(crcs, bytes) };
    }
    crcs.map(|crc| crc32c::crc32c_append(crc, bytes))
}

/// The CRC instruction has a latency of three cycles but can be issued every cycle, so two CRCs cost as much as one.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn append_to_short(crcs: [u32; 2], bytes: &[u8]) -> [u32; 2] {
    use std::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};
    let (words, rest) = bytes.as_chunks::<8>();
    let mut states = crcs.map(|crc| u64::from(!crc));
    for word in words {
        let word = u64::from_le_bytes(*word);
        states = states.map(|state| _mm_crc32_u64(state, word));
    }
    let mut states = states.map(|state| state as u32);
    for &byte in rest {
        states = states.map(|state| _mm_crc32_u8(state, byte));
    }
    states.map(|state| !state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_crc32c_crate() {
        let bytes: Vec<u8> = (0..LONG_BYTES + 9).map(|i| (i * i) as u8).collect();
        for length in 0..bytes.len() {
            let suffix = &bytes[bytes.len() - length..];
            let expected = [0, 4711].map(|crc| crc32c::crc32c_append(crc, suffix));
            assert_eq!(append_both([0, 4711], suffix), expected, "{length}");
        }
    }
}
