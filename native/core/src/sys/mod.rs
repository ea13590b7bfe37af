//! Helpers for the operating system and V8.
//!
//! * [`bounded_write`]: writes with a time limit, so that a stalled reader of log output cannot block the server.
//! * [`cores`]: the number of cores for which thread pools are sized.
//! * [`crash_handler`]: logs the cause of a fatal signal, such as a failed read of the memory-mapped database.
//! * [`datagram`]: sends datagrams to local sockets, for systemd notifications and the journal.
//! * [`dial`]: opens TCP connections to hosts with several addresses.
//! * [`dir_lock`]: the exclusive lock on a data directory.
//! * [`dns`]: host name resolution that tolerates DNS outages.
//! * [`exit`]: immediate process exit, without cleanup handlers.
//! * [`fd_socket`]: Unix sockets that are reached through a file descriptor instead of a directory entry.
//! * [`host`]: detects restrictions of the host, such as a system call filter (`call_filter`).
//! * [`large_files`]: releases large files and mappings incrementally, to avoid stalling other threads.
//! * [`memory`]: returns unused memory to the operating system.
//! * [`memory_lock`]: locks the database file in memory.
//! * `priority`: CPU priority of background threads.
//! * `tcp_listen`: opens TCP listeners.
//! * [`v8_heaps`]: triggers garbage collection in all JavaScript threads.

pub mod bounded_write;
mod call_filter;
pub mod cores;
pub mod crash_handler;
pub mod datagram;
pub mod dial;
pub mod dir_lock;
pub mod dns;
pub mod exit;
pub mod fd_socket;
pub mod host;
pub mod large_files;
pub mod memory;
pub mod memory_lock;
pub mod priority;
pub(crate) mod tcp_listen;
pub mod v8_heaps;
