//! Accepts a ClientHello whose server name (SNI) is not a host name, such as `localhost:2379` or `[::1]`.
//!
//! Some proxies send such names. Go accepts them; rustls rejects them, and 0.23 has no option to change that. Listeners
//! have one certificate and do not need the name, so the extension's type is replaced with one that rustls ignores.
//!
//! Invariant: the handshake authenticates the bytes that the client sent. rustls uses the encoded ClientHello in the
//! transcript hash and to verify a TLS 1.2 client's signature, and `unmask` restores the original for both. If another
//! use were missed, the two sides' transcripts would differ, and the handshake would fail.

use super::client_hello;
use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::pki_types::ServerName;
use std::borrow::Cow;
use std::cell::RefCell;

/// An extension type from the range for private use (RFC 8446, section 11).
const IGNORED_EXTENSION: [u8; 2] = [0xff, 0x53];

thread_local! {
    /// The masked ClientHello of the connection whose records this thread is processing.
    static CURRENT: RefCell<Option<Box<MaskedHello>>> = const { RefCell::new(None) };
}

/// A ClientHello as the client sent it, and as rustls receives it.
pub struct MaskedHello {
    original: Vec<u8>,
    masked: Vec<u8>,
}

/// Masks the server name of the ClientHello in `received` if rustls would reject it. Otherwise returns `None`.
pub fn mask(received: &mut [u8]) -> Option<Box<MaskedHello>> {
    let position = client_hello::locate(received)?;
    let hello = &mut received[position];
    let (offset, name) = client_hello::server_name(hello)?;
    if ServerName::try_from(name).is_ok() {
        return None;
    }
    let original = hello.to_vec();
    hello[offset..offset + 2].copy_from_slice(&IGNORED_EXTENSION);
    let masked = hello.to_vec();
    Some(Box::new(MaskedHello { original, masked }))
}

/// Runs `process`, during which `unmask` restores `hello`.
pub fn unmasking<T>(hello: &mut Option<Box<MaskedHello>>, process: impl FnOnce() -> T) -> T {
    CURRENT.set(hello.take());
    let result = process();
    *hello = CURRENT.take();
    result
}

/// Returns handshake messages as they were on the wire.
pub fn unmask(messages: &[u8]) -> Cow<'_, [u8]> {
    let restored = CURRENT.with_borrow(|hello| {
        let hello = hello.as_ref()?;
        let rest = messages.strip_prefix(hello.masked.as_slice())?;
        Some([hello.original.as_slice(), rest].concat())
    });
    restored.map_or(Cow::Borrowed(messages), Cow::Owned)
}

/// A cipher suite's transcript hash, which applies `unmask` to its input.
pub struct TranscriptHash(pub &'static dyn Hash);

impl Hash for TranscriptHash {
    fn start(&self) -> Box<dyn Context> {
        Box::new(TranscriptContext(self.0.start()))
    }

    fn hash(&self, data: &[u8]) -> Output {
        self.0.hash(&unmask(data))
    }

    fn output_len(&self) -> usize {
        self.0.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.0.algorithm()
    }
}

struct TranscriptContext(Box<dyn Context>);

impl Context for TranscriptContext {
    fn fork_finish(&self) -> Output {
        self.0.fork_finish()
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(TranscriptContext(self.0.fork()))
    }

    fn finish(self: Box<Self>) -> Output {
        self.0.finish()
    }

    fn update(&mut self, data: &[u8]) {
        self.0.update(&unmask(data));
    }
}
