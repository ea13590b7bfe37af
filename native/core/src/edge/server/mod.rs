//! The event loop and all socket I/O.
//!
//! `state.rs` defines `Server`, and `event_loop.rs` drives it. The other files add methods that accept clients
//! (`admission.rs`), read and write sockets (`socket_io.rs`), deliver replies (`replies.rs`), relay non-gRPC requests
//! (`relay.rs`), take the listeners offline (`offline.rs`) and shut down (`shutdown.rs`).

mod admission;
pub mod config;
pub mod event_loop;
mod offline;
mod relay;
mod replies;
mod shutdown;
mod socket_io;
pub mod state;
#[cfg(test)]
mod tests;
