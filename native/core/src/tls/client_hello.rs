//! What a client offers, from its first bytes: rustls would choose P-384 for the exchange of keys wherever a client has it,
//! as nearly all do. That takes several times as long as the rest of a handshake, and one more round trip, since clients
//! are prepared for X25519.

const SUPPORTED_GROUPS: &[u8] = &[0, 10];
/// P-256, X25519 and X25519MLKEM768.
const FAST_GROUPS: [&[u8]; 3] = [&[0, 23], &[0, 29], &[0x11, 0xec]];
/// A record's head, that of the hello, its version and its random bytes.
const FIXED_BYTES: usize = 5 + 4 + 2 + 32;

/// Whether the first record, which is the hello, is there as a whole.
pub fn is_complete(received: &[u8]) -> bool {
    let mut rest = received.get(3..).unwrap_or_default();
    read_prefixed(&mut rest, 2).is_some()
}

/// Whether a client names the groups that it knows, and none of the quick ones is among them.
pub fn supports_only_slow_groups(received: &[u8]) -> bool {
    let groups = groups(received).unwrap_or_default();
    let mut known = groups.chunks_exact(2);
    !groups.is_empty() && !known.any(|group| FAST_GROUPS.contains(&group))
}

/// `None` when they are not there, or not there yet.
fn groups(received: &[u8]) -> Option<&[u8]> {
    let mut rest = received.get(FIXED_BYTES..)?;
    // The session, the cipher suites and the compression methods.
    for size_bytes in [1, 2, 1] {
        read_prefixed(&mut rest, size_bytes)?;
    }
    let mut extensions = read_prefixed(&mut rest, 2)?;
    loop {
        let (kind, after) = extensions.split_at_checked(2)?;
        extensions = after;
        let mut extension = read_prefixed(&mut extensions, 2)?;
        if kind == SUPPORTED_GROUPS {
            return read_prefixed(&mut extension, 2);
        }
    }
}

/// Takes a value behind its length, which has so many bytes.
fn read_prefixed<'a>(rest: &mut &'a [u8], size_bytes: usize) -> Option<&'a [u8]> {
    let (size, after) = rest.split_at_checked(size_bytes)?;
    let size = size
        .iter()
        .fold(0, |size, &byte| size << 8 | usize::from(byte));
    let (value, after) = after.split_at_checked(size)?;
    *rest = after;
    Some(value)
}
