//! What nodes and pods have an apiserver do, and when. Times are in ns.
//!
//! An object's next change is planned once the last one is answered, so that no two of them are under way at once.

use crate::run::{GOLDEN, splitmix};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

pub const SECOND: u64 = 1_000_000_000;

/// Of each node.
const PODS_PER_NODE: u64 = 10;
const LEASE_EVERY: u64 = 10 * SECOND;
/// A kubelet reports so often what has not changed.
const STATUS_EVERY: u64 = 300 * SECOND;
/// A node gets a new pod, and loses its oldest one.
const POD_EVERY: u64 = 60 * SECOND;
/// So often somebody on a node wants a list as new as can be, which the apiserver answers from its cache.
const CONSISTENT_LIST_EVERY: u64 = 100 * SECOND;
/// Meanwhile it asks how far the watches are.
const PROGRESS_EVERY: u64 = SECOND / 10;
/// Each of 60 resources is counted once a minute.
const COUNT_EVERY: u64 = SECOND;
/// Somebody lists all pods, page by page.
const PODS_LISTED_EVERY: u64 = 60 * SECOND;
pub const PAGE: u64 = 500;

/// Time before each change of a pod: it is created; bound to a node; its containers are made, run, are ready; it is to
/// end; has ended; its object is deleted.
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

/// What the apiserver is to do. `revision` is that of the object, 0 before it is there.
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

/// What happens by itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Plan {
    Do(Task),
    ReplacePod,
}

pub struct Cluster {
    nodes: u64,
    /// All that there ever were.
    pods: u64,
    events: u64,
    /// Those that are ready, oldest first, with their revisions.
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

    /// More nodes, up to so many: what is to be written for them. Their pods are ready at once.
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

    /// The next task that is due by now, and since when.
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

    /// When the next one is due.
    pub fn next(&self) -> u64 {
        self.plans.peek().map_or(u64::MAX, |Reverse((at, _))| *at)
    }

    /// What is done whatever becomes of it.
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

    /// A task that was due then has been done by now, at this revision: what follows from it.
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

    /// A node's first renewal comes at any time within the period, so that all of them are spread over it.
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
