//! The queues through which other threads give work to one edge thread.

use crate::tls::Admitted;
use std::collections::VecDeque;
use std::sync::Arc;

/// A batch of reply records. All edge threads with a record in it share the batch, and each skips the others' records.
pub type Replies = Arc<Vec<u8>>;

/// The queue that a batch of replies goes through. Only the replies in one lane stay in order.
#[derive(Clone, Copy)]
pub enum Lane {
    /// Latency-sensitive replies, which are all delivered in one loop iteration.
    Priority,
    /// Watch events and other potentially large replies, which are delivered in chunks.
    Events,
    /// Parts of large ranges. They alternate with `Events`, so that they do not delay those.
    Ranges,
}

/// The time limits of a graceful shutdown.
#[derive(Clone, Default)]
pub struct Shutdown {
    /// Maximum time to wait for calls in progress.
    pub grace_ms: u64,
    /// Time after which a connection is closed if it is idle, or if all its calls have one of `stream_paths`.
    pub stream_grace_ms: u64,
    /// The gRPC and HTTP paths of streams that end only when their client ends them.
    pub stream_paths: Vec<String>,
}

/// A message to or from the first thread, which accepts all connections.
pub enum Notice {
    /// The receiver is to serve this connection.
    Serve(Admitted),
    /// Requests a shutdown. The first thread passes it on once it has closed the listeners, so no `Serve` follows.
    Shutdown(Arc<Shutdown>),
    /// The receiver is to send a graceful GOAWAY on the HTTP/2 connections of the client listeners.
    Redirect,
    /// The client listeners are offline, so the receiver is to close their connections.
    Offline,
    /// `thread` has closed a connection.
    Closed { thread: usize, listener: usize },
}

#[derive(Default)]
pub struct Inbox {
    /// Bounded by the limit on connections.
    pub notices: Vec<Notice>,
    pub priority: Vec<Replies>,
    bulk: [VecDeque<Replies>; 2],
    /// Index of the bulk queue that was served last.
    bulk_last: usize,
}

impl Inbox {
    pub fn push(&mut self, lane: Lane, replies: Replies) {
        match lane {
            Lane::Priority => self.priority.push(replies),
            Lane::Events => self.bulk[0].push_back(replies),
            Lane::Ranges => self.bulk[1].push_back(replies),
        }
    }

    /// Dequeues the oldest batch of `Lane::Events` or `Lane::Ranges`, alternating between the two.
    pub fn take_bulk(&mut self) -> Option<Replies> {
        if !self.bulk[1 - self.bulk_last].is_empty() {
            self.bulk_last = 1 - self.bulk_last;
        }
        self.bulk[self.bulk_last].pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::Lane::{Events, Priority, Ranges};
    use super::*;

    #[test]
    fn priority_replies_bypass_bulk_and_bulk_batches_stay_in_order() {
        let mut inbox = Inbox::default();
        for (number, lane) in (0..).zip([Events, Events, Priority, Ranges, Ranges, Ranges, Ranges])
        {
            inbox.push(lane, Arc::new(vec![number]));
        }
        assert_eq!(*inbox.priority[0], [2]);
        let bulk = std::iter::from_fn(|| Some(inbox.take_bulk()?[0]));
        assert_eq!(Vec::from_iter(bulk), [3, 0, 4, 1, 5, 6]);
    }
}
