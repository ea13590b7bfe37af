//! N-API conversions for `etcd-core`; no logic of its own.

mod audit;
mod client_call;
mod datagram;
mod dir_lock;
mod edge;
mod environment;
mod exit_now;
mod fault_end;
mod held_socket;
mod large_files;
mod mailbox;
mod memory;
mod memory_lock;
mod names;
mod password;
mod patient_write;
mod reads;
mod tls_sockets;
mod wake;
mod wal;
