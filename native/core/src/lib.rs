//! The parts of etcd-ts that talk to the hardware, in plain Rust.
//!
//! * [`audit`]: who has asked for what, a line a call, which nobody waits for.
//! * [`byte_queue`]: bounded queues of records between threads, with one wake-up for many of them.
//! * [`datagram`]: tells systemd that the server is ready, and its journal what it logs.
//! * [`dir_lock`]: keeps a second process off a data folder.
//! * [`edge`]: the gRPC front: HTTP/2, framing, deadlines; calls leave it in batches.
//! * [`environment`]: the check of an LMDB file, the checksums in it, and its records beside LMDB.
//! * [`exit_now`]: the end of a process that must not write any more.
//! * [`heaps`]: the heaps of JavaScript threads, and their collection.
//! * [`held_socket`]: sockets that need no file.
//! * [`large_files`]: files and maps of gigabytes go without holding anybody up.
//! * [`memory`]: memory that is held and not used is given back.
//! * [`memory_lock`]: the database's file stays in memory.
//! * [`names`]: host name resolution that tolerates DNS outages.
//! * [`patient_write`]: writes to logs, which no reader can hold up.
//! * [`reads`]: long reads of records, on threads of their own.
//! * [`fault_end`]: a name for the end of a process whose database cannot be read.
//! * [`tls_sockets`]: connections by TLS, as plain sockets.
//! * [`wal`]: the write-ahead log: direct I/O, CRC chain, one fdatasync for all that waits.
//! * [`x509`]: certificates, keys and revocation lists, by Go's rules.
//! * [`mailbox`]: bounded byte queues between JavaScript threads.
//!
//! Nothing here knows of N-API; the `addon` crate only converts.

pub mod audit;
pub mod byte_queue;
pub mod datagram;
pub mod dir_lock;
pub mod edge;
pub mod environment;
pub mod exit_now;
pub mod fault_end;
pub mod heaps;
pub mod held_socket;
pub mod large_files;
pub mod mailbox;
pub mod memory;
pub mod memory_lock;
pub mod names;
pub mod password;
pub mod patient_write;
mod priority;
mod protobuf;
pub mod reads;
pub mod tls_sockets;
pub mod wal;
pub mod x509;
