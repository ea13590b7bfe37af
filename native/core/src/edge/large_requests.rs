//! Limits the total size of the large requests that the server works on, across all connections and threads.
//!
//! A large request needs a `Share` before the edge reads the rest of it, and keeps it until the response. Without one,
//! its data stays with the client: an HTTP/2 stream gets no further window, and an HTTP/1.1 body is not read. Other
//! requests are not affected. Waiting connections take turns, one request each.

use super::doorbell::Doorbells;
use crate::sync::SharedLock;
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

/// The member's budget for large requests, and the clients that wait for it.
pub struct Budget {
    state: SharedLock<State>,
    doorbells: Doorbells,
}

struct State {
    /// No request is admitted from this total on. The last one may exceed it.
    bytes_max: usize,
    used_bytes: usize,
    /// Thread and slot of the waiting clients, each listed once. A client stays first until its turn ends.
    line: VecDeque<(usize, u32)>,
}

impl State {
    fn has_room(&self) -> bool {
        self.used_bytes < self.bytes_max
    }

    /// Returns the waiting client that could take a share now.
    fn due(&self) -> Option<(usize, u32)> {
        self.line.front().copied().filter(|_| self.has_room())
    }
}

impl Budget {
    pub fn new(bytes_max: usize, doorbells: Doorbells) -> Budget {
        let state = SharedLock::new(State {
            bytes_max,
            used_bytes: 0,
            line: VecDeque::new(),
        });
        Budget { state, doorbells }
    }

    /// Changes the state, and wakes the thread of the client whose turn it then is.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let (result, due) = (change(&mut state), state.due());
        drop(state);
        if let Some((thread, _)) = due {
            self.doorbells[thread].ring();
        }
        result
    }
}

/// One thread's access to the budget. It takes no lock unless one of its clients has a large request.
pub struct LargeRequests {
    budget: Arc<Budget>,
    thread: usize,
    /// Slots of this thread's clients in the line.
    waiting: HashSet<u32>,
    /// The client that `next_turn` returned last, unless it has taken its share.
    turn: Option<u32>,
}

impl LargeRequests {
    pub fn new(budget: Arc<Budget>, thread: usize) -> LargeRequests {
        LargeRequests {
            budget,
            thread,
            waiting: HashSet::new(),
            turn: None,
        }
    }

    /// Returns a share for a request of the client in `slot`. If there is none yet, the client gets a turn later.
    pub fn take(&mut self, slot: u32, bytes: usize) -> Option<Share> {
        let is_turn = self.turn.take() == Some(slot);
        self.budget.update(|state| {
            if !state.has_room() || !(is_turn || state.line.is_empty()) {
                if self.waiting.insert(slot) {
                    state.line.push_back((self.thread, slot));
                }
                return None;
            }
            if is_turn {
                self.waiting.remove(&slot);
                state.line.pop_front();
            }
            state.used_bytes += bytes;
            Some(Share {
                budget: self.budget.clone(),
                bytes,
                is_counted: true,
            })
        })
    }

    /// Returns the next client that may take a share. The turn ends with the next call to this function or to `take`.
    pub fn next_turn(&mut self) -> Option<u32> {
        if let Some(unused) = self.turn {
            self.forget(unused);
        }
        if self.waiting.is_empty() {
            return None;
        }
        let (thread, slot) = self.budget.state.lock().due()?;
        self.turn = (thread == self.thread).then_some(slot);
        self.turn
    }

    /// Removes a client from the line, as when it has disconnected.
    pub fn forget(&mut self, slot: u32) {
        self.turn.take_if(|turn| *turn == slot);
        if self.waiting.remove(&slot) {
            let client = (self.thread, slot);
            (self.budget).update(|state| state.line.retain(|&each| each != client));
        }
    }
}

/// One request's part of the budget, which is returned when this is dropped.
pub struct Share {
    budget: Arc<Budget>,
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
            (false, true) => self.budget.update(|state| state.used_bytes += self.bytes),
            (true, false) => self.budget.update(|state| state.used_bytes -= self.bytes),
            _ => {}
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set_counted(false);
    }
}
