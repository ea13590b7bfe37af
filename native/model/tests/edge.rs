//! Runs the edge's shared structures through the interleavings of their threads. A lost wake-up shows as a deadlock.

use etcd_model::edge::call_queue::{CallQueue, ReadGate};
use etcd_model::edge::doorbell::{Doorbell, Doorbells};
use etcd_model::edge::large_requests::{Budget, LargeRequests};
use etcd_model::edge::usage::{Total, Usage};
use loom::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use loom::sync::{Condvar, Mutex};
use loom::thread;
use std::sync::Arc;

/// Checks all executions with at most this many preemptions, or as many as LOOM_MAX_PREEMPTIONS says.
fn check(preemptions: usize, model: fn()) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound.get_or_insert(preemptions);
    builder.check(model);
}

/// Stands in for an eventfd.
#[derive(Clone, Default)]
struct Event(Arc<(Mutex<bool>, Condvar)>);

impl Event {
    fn set(&self) {
        *self.0.0.lock().unwrap() = true;
        self.0.1.notify_one();
    }

    fn wait(&self) {
        let mut is_set = self.0.0.lock().unwrap();
        while !std::mem::take(&mut *is_set) {
            is_set = self.0.1.wait(is_set).unwrap();
        }
    }
}

struct EdgeThread {
    number: usize,
    event: Event,
    doorbells: Doorbells,
}

impl EdgeThread {
    /// Ends an iteration as the event loop does.
    fn poll(&self, is_busy: bool) {
        if !is_busy && self.doorbells[self.number].may_sleep() {
            self.event.wait();
        }
        self.doorbells[self.number].mark_awake();
    }
}

fn edge_threads() -> (Doorbells, [EdgeThread; 2]) {
    let events = [Event::default(), Event::default()];
    let doorbells: Doorbells = events
        .clone()
        .map(|event| Doorbell::new(move || event.set()))
        .into();
    let threads = [0, 1].map(|number| EdgeThread {
        number,
        event: events[number].clone(),
        doorbells: doorbells.clone(),
    });
    (doorbells, threads)
}

#[test]
fn a_thread_sees_the_work_of_every_sender() {
    check(2, || {
        let (doorbells, [edge, _]) = edge_threads();
        let work = Arc::new(AtomicUsize::new(0));
        for _ in 0..2 {
            let (work, doorbells) = (work.clone(), doorbells.clone());
            thread::spawn(move || {
                work.fetch_add(1, Relaxed);
                doorbells[0].ring();
            });
        }
        while work.load(Relaxed) < 2 {
            edge.poll(false);
        }
    });
}

#[test]
fn every_thread_resumes_reading_after_the_call_queue_was_full() {
    const RECORD: [u8; 4] = 4u32.to_le_bytes();
    check(1, || {
        let (doorbells, edges) = edge_threads();
        let queue = Arc::new(CallQueue::new(2 * RECORD.len(), doorbells));
        queue.submit(&mut RECORD.repeat(2));
        let has_calls = Event::default();
        let wake = has_calls.clone();
        queue.records.set_wake(Box::new(move || wake.set()));
        for edge in edges {
            let queue = queue.clone();
            thread::spawn(move || {
                let mut gate = ReadGate::new(queue.clone(), edge.number);
                // The second thread exits in the middle of its turn.
                while !gate.try_read(1 + edge.number) {
                    edge.poll(!gate.is_closed());
                }
                queue.submit(&mut RECORD.to_vec());
            });
        }
        for _ in 0..4 {
            while queue.drain(&mut [0; RECORD.len()]) == Ok(0) {
                has_calls.wait();
            }
        }
    });
}

#[test]
fn large_requests_stay_within_the_budget_and_all_get_a_turn() {
    check(2, || {
        let (doorbells, edges) = edge_threads();
        let budget = Arc::new(Budget::new(1, doorbells));
        let first = LargeRequests::new(budget.clone(), 0).take(0, 1);
        let in_progress = Arc::new(AtomicUsize::new(0));
        for edge in edges {
            let mut requests = LargeRequests::new(budget.clone(), edge.number);
            let in_progress = in_progress.clone();
            // Client 1 lets its turn pass, and client 2 disconnects.
            assert!(requests.take(1 + edge.number as u32, 1).is_none());
            thread::spawn(move || {
                let mut share = requests.take(3, 1);
                requests.forget(2);
                while share.is_none() {
                    match requests.next_turn() {
                        Some(3) => share = requests.take(3, 1),
                        Some(_) => {}
                        None => edge.poll(false),
                    }
                }
                assert_eq!(in_progress.fetch_add(1, Relaxed), 0);
                in_progress.fetch_sub(1, Relaxed);
            });
        }
        drop(first);
    });
}

#[test]
fn a_thread_sees_only_amounts_that_the_other_has_published() {
    check(2, || {
        let totals = Arc::new(Usage::<Total>::default());
        let threads = [[0, 5, 5, 2], [0, 30, 10, 10]];
        let handles = [0, 1].map(|number| {
            let totals = totals.clone();
            thread::spawn(move || {
                let steps = threads[number].map(|calls| Usage {
                    calls,
                    ..Usage::default()
                });
                for step in steps.windows(2) {
                    assert!(threads[1 - number].contains(&totals.exchange(step[0], step[1]).calls));
                }
            })
        });
        for handle in handles {
            handle.join().unwrap();
        }
        assert_eq!(totals.calls.get(), 12);
    });
}
