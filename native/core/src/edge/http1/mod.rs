//! Forwards non-gRPC requests from the client port to the HTTP server, over HTTP/1.1 on a Unix socket. Runs on the edge
//! thread.
//!
//! * `head.rs` parses and normalizes request heads, and `body.rs` finds the end of a message body.
//! * `response.rs` converts responses to the client's HTTP version.
//! * `splice.rs` proxies one HTTP/1.1 connection.
//!
//! Invariant: the HTTP server receives only complete, well-formed request heads, and one request at a time per
//! connection.

pub(super) mod body;
pub(super) mod head;
pub(super) mod response;
pub(super) mod splice;
