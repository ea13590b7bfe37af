//! TLS for the edge's listeners, for peer connections and for our own clients, built on rustls.
//!
//! - `sockets/`: TLS connections for JavaScript, which gets a plaintext Unix socket for each. Used by peers and our own
//!   clients; runs on its own thread.
//! - `x509/`: parses certificates, keys and revocation lists, and verifies chains by Go's rules.
//! - `handshake_pool.rs`: runs server handshakes on dedicated threads, so that they do not delay established
//!   connections.
//! - `stream.rs`: a nonblocking socket with TLS. `client_hello.rs` helps it choose a key exchange group.
//! - `masked_hello.rs`: lets rustls accept a server name with a port or brackets.
//! - `config.rs` and `client_config.rs`: the configuration of listeners and dialers.
//! - `verifier.rs` and `signatures.rs`: adapters from rustls to `x509/`.
//! - `revocations.rs`: ends established connections when their certificates are revoked.
//! - `host_check.rs` and `reverse_dns.rs`: etcd's check of a peer's address against its certificate.
//! - `error_text.rs`: Go's wording for handshake errors.
//!
//! A listener builds a `TlsConfig` from `TlsSettings`, passes each accepted socket to `HandshakePool::submit`, and
//! collects the results with `HandshakePool::take_outcomes`. Sessions are never resumed, so every connection's
//! certificate is verified.

mod client_config;
mod client_hello;
mod config;
mod error_text;
mod handshake_pool;
mod host_check;
mod masked_hello;
mod reverse_dns;
mod revocations;
mod signatures;
pub mod sockets;
mod stream;
#[cfg(test)]
mod tests;
mod verifier;
pub mod x509;

pub use client_config::DialConfig;
pub(crate) use config::TlsConfig;
pub use config::TlsSettings;
pub(crate) use error_text::describe_failure;
pub use handshake_pool::Rejected;
pub(crate) use handshake_pool::{
    AcceptedConnection, Admitted, HANDSHAKE_TIMEOUT, HandshakeOutcome, HandshakePool,
    TlsConfigHandle,
};
pub(crate) use revocations::Revocations;
pub(crate) use stream::{HandshakeProgress, TlsStream};
