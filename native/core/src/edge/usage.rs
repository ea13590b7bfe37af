//! Adds up what the edge threads use of the resources whose limits apply to the whole member.
//!
//! Each thread counts its own use exactly, and exchanges it for that of the others around every loop iteration. A limit
//! can therefore be exceeded by what the other threads add in one iteration.

use crate::sync::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// An amount of each resource.
#[derive(Clone, Copy, Default)]
pub struct Usage<T = usize> {
    /// Calls in flight.
    pub calls: T,
    /// Non-gRPC requests over HTTP/2.
    pub relays: T,
    /// Replies that connections have not sent yet.
    pub pending_bytes: T,
    /// Buffered HTTP/1.1 requests.
    pub http_bytes: T,
    /// Requests that are retained for logging.
    pub request_prefix_bytes: T,
    /// Summaries that are retained for the audit log.
    pub audit_summary_bytes: T,
}

/// The use of one resource by all threads.
#[derive(Default)]
pub struct Total(AtomicUsize);

impl Total {
    pub fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    fn exchange(&self, old: usize, new: usize) -> usize {
        if old == new {
            return self.get() - old;
        }
        self.0.fetch_add(new.wrapping_sub(old), Relaxed) - old
    }
}

impl Usage<Total> {
    /// Replaces a thread's part, which was `old`, and returns the sum of the other threads' parts.
    pub fn exchange(&self, old: Usage, new: Usage) -> Usage {
        Usage {
            calls: self.calls.exchange(old.calls, new.calls),
            relays: self.relays.exchange(old.relays, new.relays),
            pending_bytes: (self.pending_bytes).exchange(old.pending_bytes, new.pending_bytes),
            http_bytes: self.http_bytes.exchange(old.http_bytes, new.http_bytes),
            request_prefix_bytes: (self.request_prefix_bytes)
                .exchange(old.request_prefix_bytes, new.request_prefix_bytes),
            audit_summary_bytes: (self.audit_summary_bytes)
                .exchange(old.audit_summary_bytes, new.audit_summary_bytes),
        }
    }
}

/// The cost of each method's responses, from which `LoadSampler` derives its sampling rates.
#[derive(Clone, Default)]
pub struct MethodCosts {
    /// By method, the totals of the previous and the current period.
    pub totals: Vec<[u64; 2]>,
    pub period_end: u64,
}
