//! Bounded queues between threads.
//!
//! * [`byte_queue`]: a multi-producer queue of byte records that coalesces wake-ups of the receiver.
//! * [`mailbox`]: byte queues between JavaScript threads, addressed by a numeric ID.

pub mod byte_queue;
pub mod mailbox;
