//! The server side of an HTTP/2 connection, without I/O.
//!
//! `connection.rs` defines `Connection`, which contains the state machines of `keepalive.rs` and `pacing.rs`. The other
//! files add methods for settings and windows (`settings.rs`), request headers (`request.rs`), incoming messages
//! (`receive.rs`), outgoing replies (`send.rs`), non-gRPC requests (`plain_http.rs`), redirection (`redirect.rs`), the
//! audit log (`audit_events.rs`) and load accounting (`load_samples.rs`).

mod audit_events;
pub mod connection;
pub mod keepalive;
pub mod load_samples;
mod pacing;
pub mod plain_http;
mod receive;
mod redirect;
mod request;
mod send;
mod settings;
#[cfg(test)]
pub mod tests;
