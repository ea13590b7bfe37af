//! TLS for the edge's listeners, for peers and for our own clients. From the outside in: `handshakes.rs` (threads that
//! accept clients), `stream.rs` (a socket with TLS), `rules.rs` and `dialling.rs` (configuration), `verifier.rs` and
//! `signatures.rs` (adapters from rustls to `crate::x509`), and `hosts.rs` (etcd's check of a peer's address).

mod dialling;
mod handshakes;
mod hello;
mod hosts;
mod reverse_names;
mod rules;
mod signatures;
mod stream;
#[cfg(test)]
mod tests;
mod verifier;
mod words;

pub use dialling::DialRules;
pub use handshakes::{Arrival, HANDSHAKE_WITHIN, Handshakes, Outcome, Rejected, RulesDoor};
pub use rules::{Rules, Settings};
pub use stream::{Progress, TlsStream};
pub use words::reason;
