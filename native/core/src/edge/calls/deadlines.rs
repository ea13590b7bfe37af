//! The deadlines of calls, in a min-heap. The entry of a call that has ended stays in the heap and is skipped later.
//! The heap is rebuilt when most entries are stale, so its size stays proportional to the number of calls in flight.

use super::call_table::CallTable;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

const REBUILD_MIN: usize = 1024;

/// A min-heap of deadlines and call IDs. Times are in microseconds on the edge's clock.
#[derive(Default)]
pub struct Deadlines(BinaryHeap<Reverse<(u64, u32)>>);

impl Deadlines {
    /// Registers the deadline `at` for call `id`.
    pub fn add(&mut self, at: u64, id: u32, calls: &mut CallTable) {
        self.0.push(Reverse((at, id)));
        if self.0.len() > REBUILD_MIN + 2 * calls.live() {
            self.0.retain(|Reverse((_, id))| calls.get(*id).is_some());
        }
    }

    /// Removes and returns a call whose deadline has passed, if there is one.
    pub fn pop_due(&mut self, now: u64, calls: &mut CallTable) -> Option<u32> {
        while let Some(&Reverse((at, id))) = self.0.peek() {
            let live = calls.get(id).is_some();
            if live && at > now {
                return None;
            }
            self.0.pop();
            if live {
                return Some(id);
            }
        }
        None
    }

    /// Returns the earliest deadline. Call `pop_due` first, because it removes the entries of calls that have ended.
    pub fn next(&self) -> Option<u64> {
        self.0.peek().map(|Reverse((at, _))| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expires_calls_in_order_and_skips_ended_ones() {
        let mut calls = CallTable::new(0, 1);
        let ids = [30, 10, 20].map(|at| (at, calls.insert(0).expect("capacity").0));
        let mut deadlines = Deadlines::default();
        for (at, id) in ids {
            deadlines.add(at, id, &mut calls);
        }
        assert_eq!(deadlines.pop_due(9, &mut calls), None);
        assert_eq!(deadlines.next(), Some(10));
        assert_eq!(deadlines.pop_due(10, &mut calls), Some(ids[1].1));
        calls.remove(ids[2].1);
        assert_eq!(deadlines.pop_due(25, &mut calls), None);
        assert_eq!(deadlines.next(), Some(30));
        assert_eq!(deadlines.pop_due(30, &mut calls), Some(ids[0].1));
        assert_eq!(deadlines.next(), None);
    }

    #[test]
    fn ended_calls_do_not_pile_up() {
        let mut calls = CallTable::new(0, 1);
        let mut deadlines = Deadlines::default();
        for at in 0..100_000 {
            let id = calls.insert(0).expect("capacity").0;
            deadlines.add(3_600_000_000 + at, id, &mut calls);
            calls.remove(id);
        }
        assert!(deadlines.0.len() <= REBUILD_MIN + 1);
    }
}
