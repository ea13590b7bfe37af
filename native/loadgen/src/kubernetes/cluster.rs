//! Schedules the tasks that nodes and pods cause in an apiserver. Times are in ns.
//!
//! An object's next change is scheduled only after the previous one has completed, so at most one is in flight per
//! object.

use crate::run::{GOLDEN, splitmix};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

pub const SECOND: u64 = 1_000_000_000;

/// Number of pods per node.
const PODS_PER_NODE: u64 = 10;
const LEASE_EVERY: u64 = 10 * SECOND;
/// Interval at which a kubelet reports an unchanged node status.
const STATUS_EVERY: u64 = 300 * SECOND;
/// Interval at which each node gets a new pod and loses its oldest one.
const POD_EVERY: u64 = 60 * SECOND;
/// Interval, per node, between consistent lists, which the apiserver serves from its cache.
const CONSISTENT_LIST_EVERY: u64 = 100 * SECOND;
/// Interval between the watch progress requests that such lists cause.
const PROGRESS_EVERY: u64 = SECOND / 10;
/// Each of 60 resources is counted once a minute.
const COUNT_EVERY: u64 = SECOND;
/// Interval between paginated lists of all pods.
const PODS_LISTED_EVERY: u64 = 60 * SECOND;
pub const PAGE: u64 = 500;

/// Delay before each change in a pod's life cycle: created, bound to a node, containers created, running, ready,
/// terminating, terminated, deleted.
const POD_CHANGES: [u64; 8] = [
    0,
    SECOND / 50,
    SECOND / 5,
    SECOND,
    SECOND,
    0,
    SECOND,
    SECOND / 10,
];
const READY: usize = 4;
const TERMINATING: usize = 5;
pub const DELETED: usize = 7;

/// A task for the apiserver. `revision` is the object's current revision, or 0 if it does not exist yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    RenewLease {
        node: u64,
        revision: u64,
    },
    UpdateNode {
        node: u64,
        revision: u64,
    },
    ChangePod {
        pod: u64,
        change: usize,
        revision: u64,
    },
    PutEvent {
        number: u64,
    },
    LearnRevision,
    RequestProgress,
    Count {
        number: u64,
    },
    ListPage,
    TakeCompactionTurn,
    Compact {
        revision: u64,
    },
    GrantLease,
}

/// A scheduled action.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Plan {
    Do(Task),
    ReplacePod,
}

pub struct Cluster {
    nodes: u64,
    /// Total number of pods ever created.
    pods: u64,
    events: u64,
    /// The ready pods and their revisions, oldest first.
    ready: VecDeque<(u64, u64)>,
    plans: BinaryHeap<Reverse<(u64, Plan)>>,
    random: u64,
}

impl Cluster {
    pub fn new(seed: u64) -> Cluster {
        let mut cluster = Cluster {
            nodes: 0,
            pods: 0,
            events: 0,
            ready: VecDeque::new(),
            plans: BinaryHeap::new(),
            random: seed,
        };
        for task in [
            Task::LearnRevision,
            Task::RequestProgress,
            Task::Count { number: 0 },
            Task::ListPage,
        ] {
            cluster.plan(0, Plan::Do(task));
        }
        cluster.plan(0, Plan::ReplacePod);
        cluster
    }

    /// Grows the cluster to `nodes` nodes and returns the writes that create them. Their pods are ready immediately.
    pub fn grow(&mut self, nodes: u64) -> Vec<Task> {
        let mut tasks = Vec::new();
        for node in self.nodes..nodes {
            tasks.push(Task::RenewLease { node, revision: 0 });
            tasks.push(Task::UpdateNode { node, revision: 0 });
            for _ in 0..PODS_PER_NODE {
                tasks.push(Task::ChangePod {
                    pod: self.pods,
                    change: READY,
                    revision: 0,
                });
                self.pods += 1;
            }
        }
        self.nodes = nodes.max(self.nodes);
        tasks
    }

    /// Returns the next task that is due at `now`, and its due time.
    pub fn due(&mut self, now: u64) -> Option<(u64, Task)> {
        loop {
            let Reverse((at, plan)) = *self.plans.peek()?;
            if at > now {
                return None;
            }
            self.plans.pop();
            match plan {
                Plan::Do(task) => {
                    self.repeat(at, task);
                    return Some((at, task));
                }
                Plan::ReplacePod => {
                    self.replace_pod(at);
                    self.plan(at + POD_EVERY / self.nodes, plan);
                }
            }
        }
    }

    /// Returns the time at which the next action is due.
    pub fn next(&self) -> u64 {
        self.plans.peek().map_or(u64::MAX, |Reverse((at, _))| *at)
    }

    /// Reschedules the periodic tasks that repeat regardless of their outcome.
    fn repeat(&mut self, at: u64, task: Task) {
        let (pause, next) = match task {
            Task::LearnRevision => (CONSISTENT_LIST_EVERY / self.nodes, task),
            Task::RequestProgress => (PROGRESS_EVERY, task),
            Task::Count { number } => (COUNT_EVERY, Task::Count { number: number + 1 }),
            _ => return,
        };
        self.plan(at + pause, Plan::Do(next));
    }

    fn replace_pod(&mut self, at: u64) {
        let pod = self.pods;
        self.pods += 1;
        self.change_pod(at, pod, 0, 0);
        if let Some((oldest, revision)) = self.ready.pop_front() {
            self.change_pod(at, oldest, TERMINATING, revision);
        }
    }

    fn change_pod(&mut self, after: u64, pod: u64, change: usize, revision: u64) {
        let task = Task::ChangePod {
            pod,
            change,
            revision,
        };
        self.plan(after + POD_CHANGES[change], Plan::Do(task));
    }

    /// Schedules the follow-up of a task that was due at `due`, and completed at `now` with revision `at_revision`.
    pub fn done(&mut self, task: Task, due: u64, now: u64, at_revision: u64) {
        match task {
            Task::RenewLease { node, revision } => {
                let next = self.next_time(revision, due, now, LEASE_EVERY);
                let revision = at_revision;
                self.plan(next, Plan::Do(Task::RenewLease { node, revision }));
            }
            Task::UpdateNode { node, revision } => {
                let next = self.next_time(revision, due, now, STATUS_EVERY);
                let revision = at_revision;
                self.plan(next, Plan::Do(Task::UpdateNode { node, revision }));
            }
            Task::ChangePod {
                pod,
                change,
                revision,
            } => {
                if change == READY {
                    self.ready.push_back((pod, at_revision));
                } else if change != DELETED {
                    self.change_pod(now, pod, change + 1, at_revision);
                }
                if revision > 0 && change <= TERMINATING {
                    let number = self.events;
                    self.events += 1;
                    self.plan(now, Plan::Do(Task::PutEvent { number }));
                }
            }
            Task::ListPage => {
                let pages = (self.ready.len() as u64).div_ceil(PAGE).max(1);
                self.plan(due + PODS_LISTED_EVERY / pages, Plan::Do(task));
            }
            _ => {}
        }
    }

    /// Returns the time of a node's next periodic update. The first is at a random point in the period, to spread the
    /// nodes evenly.
    fn next_time(&mut self, revision: u64, due: u64, now: u64, period: u64) -> u64 {
        if revision > 0 {
            return due + period;
        }
        self.random = self.random.wrapping_add(GOLDEN);
        now + splitmix(self.random) % period
    }

    fn plan(&mut self, at: u64, plan: Plan) {
        self.plans.push(Reverse((at, plan)));
    }
}
