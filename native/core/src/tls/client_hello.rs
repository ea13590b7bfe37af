//! Inspects a ClientHello for the key exchange groups that the client supports, and for its server name.
//!
//! If P-384 were enabled, rustls would choose it whenever the client supports it, as nearly all do. That takes several
//! times as long as the rest of the handshake, plus an extra round trip, because clients send a key share for X25519.
//! The slow groups are therefore enabled only for clients that support nothing else.

use std::ops::Range;

const RECORD_HEADER_BYTES: usize = 5;
const CHANGE_CIPHER_SPEC: u8 = 20;
const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const SERVER_NAME: &[u8] = &[0, 0];
const HOST_NAME: u8 = 0;
const SUPPORTED_GROUPS: &[u8] = &[0, 10];
/// P-256, X25519 and X25519MLKEM768.
const FAST_GROUPS: [&[u8]; 3] = [&[0, 23], &[0, 29], &[0x11, 0xec]];
/// Size of the handshake header, the version and the random bytes.
const FIXED_BYTES: usize = 4 + 2 + 32;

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
    let (_, mut body) = extension(received.get(RECORD_HEADER_BYTES..)?, SUPPORTED_GROUPS)?;
    read_prefixed(&mut body, 2)
}

/// Returns the position of the ClientHello message, if the next handshake record holds exactly that.
pub fn locate(received: &[u8]) -> Option<Range<usize>> {
    let mut rest = received;
    loop {
        let kind = *rest.first()?;
        rest = rest.get(3..)?;
        let payload = read_prefixed(&mut rest, 2)?;
        // This record may precede the second ClientHello, which follows a HelloRetryRequest.
        if kind == CHANGE_CIPHER_SPEC {
            continue;
        }
        let mut body = payload.strip_prefix(&[CLIENT_HELLO])?;
        read_prefixed(&mut body, 3)?;
        let end = received.len() - rest.len();
        return (kind == HANDSHAKE && body.is_empty()).then_some(end - payload.len()..end);
    }
}

/// Returns the offset of a ClientHello's server_name extension and the name in it, if it holds exactly one.
pub fn server_name(hello: &[u8]) -> Option<(usize, &[u8])> {
    let (offset, mut body) = extension(hello, SERVER_NAME)?;
    let mut names = read_prefixed(&mut body, 2)?.strip_prefix(&[HOST_NAME])?;
    let name = read_prefixed(&mut names, 2)?;
    (body.is_empty() && names.is_empty() && !name.is_empty()).then_some((offset, name))
}

/// Returns the offset and the body of a ClientHello's extension.
fn extension<'a>(hello: &'a [u8], wanted: &[u8]) -> Option<(usize, &'a [u8])> {
    let mut rest = hello.get(FIXED_BYTES..)?;
    // Skip the session ID, the cipher suites and the compression methods.
    for size_bytes in [1, 2, 1] {
        read_prefixed(&mut rest, size_bytes)?;
    }
    let mut extensions = read_prefixed(&mut rest, 2)?;
    loop {
        let offset = hello.len() - rest.len() - extensions.len();
        let (kind, after) = extensions.split_at_checked(2)?;
        extensions = after;
        let body = read_prefixed(&mut extensions, 2)?;
        if kind == wanted {
            return Some((offset, body));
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
