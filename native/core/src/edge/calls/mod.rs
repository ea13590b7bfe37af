//! The state that all connections share: the calls in flight, their deadlines, the limits and the samplers. `Context`
//! holds all of it.

pub mod call_stats;
pub mod call_table;
pub mod context;
mod deadlines;
pub mod limits;
pub mod load_sampler;
pub mod send_buffer;
pub mod trace_sampling;
