//! Which calls are traced: those whose client says so, by a `traceparent` (W3C Trace Context), and of others so many in a
//! million.

/// `chance` is any number but 0 at first.
pub fn is_traced(parent: &[u8], per_million: u32, chance: &mut u64) -> bool {
    if let Some(sampled) = is_sampled(parent) {
        return sampled;
    }
    // Marsaglia's xorshift: whoever could guess it would learn nothing.
    *chance ^= *chance << 13;
    *chance ^= *chance >> 7;
    *chance ^= *chance << 17;
    *chance % 1_000_000 < u64::from(per_million)
}

/// What "00-<trace>-<span>-<flags>" says; `None`: it is none.
fn is_sampled(parent: &[u8]) -> Option<bool> {
    let head = parent.get(..55)?;
    let is_form = head.iter().enumerate().all(|(at, byte)| match at {
        2 | 35 | 52 => *byte == b'-',
        _ => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
    });
    let is_nobodys = |id: &[u8]| id.iter().all(|&byte| byte == b'0');
    if !is_form || &head[..2] == b"ff" || is_nobodys(&head[3..35]) || is_nobodys(&head[36..52]) {
        return None;
    }
    // The last digit's lowest bit.
    Some(matches!(
        head[54],
        b'1' | b'3' | b'5' | b'7' | b'9' | b'b' | b'd' | b'f'
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_decides_for_its_own_calls() {
        let traced = |parent: &str, per_million| is_traced(parent.as_bytes(), per_million, &mut 7);
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-0";
        assert!(traced(&format!("{parent}1"), 0));
        assert!(!traced(&format!("{parent}0"), 1_000_000));
        let zero = "00-00000000000000000000000000000000-b7ad6b7169203331-01";
        for none in ["", "00", parent, zero, &format!("{parent}G")] {
            assert!(!traced(none, 0) && traced(none, 1_000_000), "{none}");
        }
    }

    #[test]
    fn of_the_others_as_many_are_traced_as_is_asked_for() {
        let mut chance = 1;
        let count = (0..1_000_000)
            .filter(|_| is_traced(b"", 10_000, &mut chance))
            .count();
        assert!((9_000..11_000).contains(&count), "{count}");
    }
}
