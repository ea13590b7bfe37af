//! TLS for the edge's listeners, for peers and for our own clients. From the outside in: `handshake_pool.rs` (threads that
//! accept clients), `stream.rs` (a socket with TLS), `config.rs` and `client_config.rs` (configuration), `verifier.rs` and
//! `signatures.rs` (adapters from rustls to `crate::tls::x509`), and `host_check.rs` (etcd's check of a peer's address).

mod client_config;
mod client_hello;
mod config;
mod error_text;
mod handshake_pool;
mod host_check;
mod reverse_dns;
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
    AcceptedConnection, HANDSHAKE_TIMEOUT, HandshakeOutcome, HandshakePool, TlsConfigHandle,
};
pub(crate) use stream::{HandshakeProgress, TlsStream};
