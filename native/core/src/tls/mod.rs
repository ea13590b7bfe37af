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

pub use client_config::DialRules;
pub(crate) use config::Rules;
pub use config::Settings;
pub(crate) use error_text::reason;
pub use handshake_pool::Rejected;
pub(crate) use handshake_pool::{Arrival, HANDSHAKE_WITHIN, Handshakes, Outcome, RulesDoor};
pub(crate) use stream::{Progress, TlsStream};
