//! The native layer of etcd-ts: networking, disk I/O and operating system calls, in plain Rust.
//!
//! * [`audit`]: the audit log, one JSON line per client request, written asynchronously.
//! * [`edge`]: the client-facing server: HTTP/2, gRPC framing, deadlines and HTTP/1.1 forwarding.
//! * [`lmdb`]: direct access to the LMDB file: verification, compression, bulk loading and large reads.
//! * [`password`]: bcrypt password hashes.
//! * [`peer`]: the sockets that carry Raft messages between members.
//! * [`protobuf`]: an in-place reader of protobuf messages, and encoders for their fields.
//! * [`queue`]: bounded queues between threads.
//! * [`sys`]: helpers for the operating system and V8.
//! * [`tls`]: TLS for clients and peers, and X.509 validation.
//! * [`wal`]: the write-ahead log, with direct I/O, chained CRCs and group commit.
//!
//! This crate does not depend on N-API. The `addon` crate contains the bindings.

#![cfg_attr(all(test, feature = "fuzzing"), no_main)]

pub mod audit;
pub mod edge;
#[cfg(all(test, feature = "fuzzing"))]
mod fuzzing;
mod little_endian;
pub mod lmdb;
pub mod password;
pub mod peer;
pub mod protobuf;
pub mod queue;
mod sync;
pub mod sys;
#[cfg(test)]
mod testing;
pub mod tls;
pub mod wal;
mod xorshift;

pub use sync::shared_lock_time;
