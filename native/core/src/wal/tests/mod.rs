//! Tests of the whole WAL on an in-memory disk.

mod corruption;
mod crash;
mod log;
mod lookup;
pub(super) mod mem_disk;
pub(super) mod model;
mod new_segment;
mod random;
mod stale;
mod state;
