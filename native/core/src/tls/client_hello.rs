//! Inspects a ClientHello for the key exchange groups that the client supports.
//!
//! If P-384 were enabled, rustls would choose it whenever the client supports it, as nearly all do. That takes several
//! times as long as the rest of the handshake, plus an extra round trip, because clients send a key share for X25519.
//! The slow groups are therefore enabled only for clients that support nothing else.

const SUPPORTED_GROUPS: &[u8] = &[0, 10];
/// P-256, X25519 and X25519MLKEM768.
const FAST_GROUPS: [&[u8]; 3] = [&[0, 23], &[0, 29], &[0x11, 0xec]];
/// Size of the record header, the handshake header, the version and the random bytes.
const FIXED_BYTES: usize = 5 + 4 + 2 + 32;

/// Returns whether the first record, which holds the ClientHello, has been received completely.
pub fn is_complete(received: &[u8]) -> bool {
    let mut rest = received.get(3..).unwrap_or_default();
    read_prefixed(&mut rest, 2).is_some()
}

/// Returns whether the client lists supported groups and none of them is fast.
pub fn supports_only_slow_groups(received: &[u8]) -> bool {
    let groups = groups(received).unwrap_or_default();
    let mut known = groups.chunks_exact(2);
    !groups.is_empty() && !known.any(|group| FAST_GROUPS.contains(&group))
}

/// Returns the supported_groups list, or `None` if it is absent or has not been received yet.
fn groups(received: &[u8]) -> Option<&[u8]> {
    let mut rest = received.get(FIXED_BYTES..)?;
    // Skip the session ID, the cipher suites and the compression methods.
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

/// Reads a value with a length prefix of `size_bytes` bytes.
fn read_prefixed<'a>(rest: &mut &'a [u8], size_bytes: usize) -> Option<&'a [u8]> {
    let (size, after) = rest.split_at_checked(size_bytes)?;
    let size = size
        .iter()
        .fold(0, |size, &byte| size << 8 | usize::from(byte));
    let (value, after) = after.split_at_checked(size)?;
    *rest = after;
    Some(value)
}
