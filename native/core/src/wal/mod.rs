//! The write-ahead log (WAL), which makes Raft entries and state durable before a member acknowledges them.
//!
//! The owner calls `Wal::create` or `Wal::open`, reads the recovered entries from the `Replay`, and then appends
//! records. A writer thread syncs them in batches and reports progress. A second thread preallocates segments.
//!
//! - `codec`: the format of records and batches, and their checksums.
//! - `aligned`: buffers for direct I/O.
//! - `disk`: the file system interface and its real implementation.
//! - `segment`: segment file names, and reading a segment batch by batch.
//! - `state`: the state that the records describe, and its validation.
//! - `scan`: reads and verifies the whole WAL at startup.
//! - `replay`: returns the recovered entries.
//! - `lookup`: reads entries back while the WAL is being written.
//! - `log`: creates, opens and closes the WAL.
//! - `shared`: the queue between the caller and the writer thread.
//! - `writer`: the thread that writes and syncs.
//! - `preallocate`: the thread that keeps the next segment ready.
//! - `new_segment`: creates an empty segment.
//! - `stale`: recycles a segment without zeroing it.
//!
//! Invariants:
//!
//! - An append is acknowledged only after the fdatasync that covers it.
//! - At most one batch is unsynced at any time.
//! - Before a segment is used, each of its sectors is durably zero or listed as stale.
//! - After any error, nothing more is acknowledged and nothing is retried.

mod aligned;
mod codec;
mod disk;
mod error;
#[cfg(all(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod log;
mod lookup;
mod new_segment;
mod preallocate;
mod replay;
mod scan;
mod segment;
mod shared;
mod stale;
mod state;
mod stats;
#[cfg(test)]
mod tests;
mod writer;

pub use aligned::AlignedBuffer;
pub use codec::{
    HEADER_BYTES, HardState, Kind, SnapshotMark, put_entries, put_hard_state, put_record,
    put_snapshot_mark,
};
pub use disk::{Access, Disk, DiskFile, OsDisk};
pub use error::WalError;
pub use log::{Recovered, Wal};
pub use lookup::EntryRange;
pub use replay::Replay;
pub use shared::{FLAG_FAILED, FLAG_SPACE_LOW, Notify, Observer, Options, Progress, Room};
pub use stats::{BUCKETS, STATS_NUMBERS, Stats};
