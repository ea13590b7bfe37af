//! The Node.js addon: N-API bindings for `etcd-core`. This crate converts arguments and results and has no logic of its
//! own.

mod audit;
mod bbolt;
mod bounded_write;
mod crash_handler;
mod datagram;
mod dir_lock;
mod dns;
mod edge;
mod exit;
mod fd_socket;
mod host;
mod large_files;
mod lmdb;
mod loop_handle;
mod mailbox;
mod memory;
mod memory_lock;
mod password;
mod peer_sockets;
mod priority;
mod reads;
mod timer;
mod tls_sockets;
mod wake;
mod wal;
