//! The event loop and all socket I/O.
//!
//! `state.rs` defines `Server`, and `event_loop.rs` drives it. The other files add methods that accept clients
//! (`admission.rs`), read and write sockets (`socket_io.rs`), deliver replies (`replies.rs`), relay non-gRPC requests
//! (`relay.rs`) and take the listeners offline (`offline.rs`).

mod admission;
pub mod config;
pub mod event_loop;
mod offline;
mod relay;
mod replies;
mod socket_io;
pub mod state;
#[cfg(test)]
mod tests;
