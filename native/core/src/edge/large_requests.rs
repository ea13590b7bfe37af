//! Limits the total size of the large requests that the server works on, across all connections.
//!
//! A large request needs a `Share` before the edge reads the rest of it, and keeps it until the response. Without one,
//! its data stays with the client: an HTTP/2 stream gets no further window, and an HTTP/1.1 body is not read. Other
//! requests are not affected. Waiting connections take turns, one request each.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The budget for large requests, and the clients that wait for it.
pub struct LargeRequests {
    /// No request is admitted from this total on. The last one may exceed it.
    bytes_max: usize,
    used_bytes: Arc<AtomicUsize>,
    /// Slots of the waiting clients, each listed once.
    waiting: VecDeque<u32>,
    /// The client that may take a share ahead of the waiting ones.
    turn: Option<u32>,
}

impl LargeRequests {
    pub fn new(bytes_max: usize) -> LargeRequests {
        LargeRequests {
            bytes_max,
            used_bytes: Arc::default(),
            waiting: VecDeque::new(),
            turn: None,
        }
    }

    /// Returns a share for a request of the client in `slot`. If there is none yet, the client gets a turn later.
    pub fn take(&mut self, slot: u32, bytes: usize) -> Option<Share> {
        let is_turn = self.turn.take() == Some(slot);
        if !self.has_room() || !(is_turn || self.waiting.is_empty()) {
            if !self.waiting.contains(&slot) {
                self.waiting.push_back(slot);
            }
            return None;
        }
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        Some(Share {
            used_bytes: self.used_bytes.clone(),
            bytes,
            is_counted: true,
        })
    }

    /// Returns whether a waiting client could take a share now.
    pub fn is_turn_due(&self) -> bool {
        !self.waiting.is_empty() && self.has_room()
    }

    /// Returns the next client that may take a share. The turn ends with the next call to this function or to `take`.
    pub fn next_turn(&mut self) -> Option<u32> {
        let is_due = self.is_turn_due();
        self.turn = is_due.then(|| self.waiting.pop_front()).flatten();
        self.turn
    }

    /// Called when a client has disconnected.
    pub fn forget(&mut self, slot: u32) {
        self.waiting.retain(|&waiting| waiting != slot);
    }

    fn has_room(&self) -> bool {
        self.used_bytes.load(Ordering::Relaxed) < self.bytes_max
    }
}

/// One request's part of the budget, which is returned when this is dropped.
pub struct Share {
    used_bytes: Arc<AtomicUsize>,
    bytes: usize,
    is_counted: bool,
}

impl Share {
    /// Sets whether the request counts toward the budget. Once per second, the requests that are still arriving stop
    /// counting until they are complete, so that a slow client cannot block the others.
    pub fn set_counted(&mut self, is_counted: bool) {
        match (
            std::mem::replace(&mut self.is_counted, is_counted),
            is_counted,
        ) {
            (false, true) => self.used_bytes.fetch_add(self.bytes, Ordering::Relaxed),
            (true, false) => self.used_bytes.fetch_sub(self.bytes, Ordering::Relaxed),
            _ => return,
        };
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set_counted(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_clients_take_turns() {
        let mut budget = LargeRequests::new(100);
        let first = budget.take(1, 150).expect("one request always fits");
        for slot in [1, 2, 1, 3, 4] {
            assert!(budget.take(slot, 10).is_none());
        }
        budget.forget(3);
        assert_eq!(budget.next_turn(), None);
        drop(first);
        let mut order = Vec::new();
        let mut shares = Vec::new();
        while let Some(slot) = budget.next_turn() {
            order.push(slot);
            shares.push(budget.take(slot, 30).expect("its turn"));
            assert!(budget.take(slot, 30).is_none());
        }
        assert_eq!(order, [1, 2, 4, 1]);
    }
}
