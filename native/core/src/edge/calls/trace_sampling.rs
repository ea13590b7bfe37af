//! Decides which calls are traced. A valid `traceparent` header (W3C Trace Context) decides for its call, and other
//! calls are sampled at a configured rate per million.

use crate::xorshift::xorshift;

/// Returns whether to trace a call. `prng` is the generator's state, and must be seeded with a nonzero value.
pub fn is_traced(parent: &[u8], per_million: u32, prng: &mut u64) -> bool {
    if let Some(sampled) = is_sampled(parent) {
        return sampled;
    }
    xorshift(prng) % 1_000_000 < u64::from(per_million)
}

/// Returns the sampled flag of a "00-<trace>-<span>-<flags>" header, or `None` if the header is invalid.
fn is_sampled(parent: &[u8]) -> Option<bool> {
    let head = parent.get(..55)?;
    let is_well_formed = head.iter().enumerate().all(|(at, byte)| match at {
        2 | 35 | 52 => *byte == b'-',
        _ => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
    });
    let is_zero = |id: &[u8]| id.iter().all(|&byte| byte == b'0');
    if !is_well_formed || &head[..2] == b"ff" || is_zero(&head[3..35]) || is_zero(&head[36..52]) {
        return None;
    }
    // The sampled flag is the lowest bit of the last hex digit.
    Some(matches!(
        head[54],
        b'1' | b'3' | b'5' | b'7' | b'9' | b'b' | b'd' | b'f'
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_traceparent_overrides_the_sampling_rate() {
        let traced = |parent: &str, per_million| is_traced(parent.as_bytes(), per_million, &mut 7);
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-0";
        assert!(traced(&format!("{parent}1"), 0));
        assert!(!traced(&format!("{parent}0"), 1_000_000));
        let zero = "00-00000000000000000000000000000000-b7ad6b7169203331-01";
        for invalid in ["", "00", parent, zero, &format!("{parent}G")] {
            assert!(
                !traced(invalid, 0) && traced(invalid, 1_000_000),
                "{invalid}"
            );
        }
    }

    #[test]
    fn samples_other_calls_at_the_configured_rate() {
        let mut prng = 1;
        let count = (0..1_000_000)
            .filter(|_| is_traced(b"", 10_000, &mut prng))
            .count();
        assert!((9_000..11_000).contains(&count), "{count}");
    }
}
