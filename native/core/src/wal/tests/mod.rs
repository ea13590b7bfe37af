//! Tests of the whole log on a disk in memory.

mod corruption;
mod crash;
mod log;
mod mem_disk;
mod model;
mod random;
