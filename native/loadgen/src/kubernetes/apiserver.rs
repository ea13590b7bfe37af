//! Builds the request that a kube-apiserver (1.37, `pkg/storage/etcd3`) sends for each task, and updates its state from
//! the responses.

use super::cluster::{DELETED, PAGE, SECOND, Task};
use super::messages::{self, COMPACT, GRANT, RANGE, TXN};
use super::objects::{RESOURCES, Resource};
use crate::protobuf::{bytes, number};

/// An event lease is reused for one minute, and for at most `LEASE_USES_MAX` events.
const LEASE_USED_FOR: u64 = 60 * SECOND;
const LEASE_USES_MAX: u64 = 1000;
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// Number of resource types that are counted. Only those in `RESOURCES` have many objects.
const RESOURCES_COUNTED: u64 = 60;
const SMALL_RESOURCE: &str = "/registry/configmaps/";

#[derive(Default)]
pub struct Apiserver {
    /// Retention time of events, in seconds.
    event_ttl: u64,
    event_lease: u64,
    lease_uses: u64,
    lease_since: u64,
    /// Continuation key and revision of the paginated pod list. The revision is 0 before the first page.
    page_from: Vec<u8>,
    page_revision: u64,
    compactions: u64,
    /// The revision at the last compaction, which the next one compacts to.
    compaction_revision: u64,
}

impl Apiserver {
    pub fn new(event_ttl: u64) -> Apiserver {
        Apiserver {
            event_ttl,
            ..Apiserver::default()
        }
    }

    /// Returns the method and message for a task. `due` is embedded in written values, so that watchers can compute the
    /// latency.
    pub fn call(&mut self, task: Task, due: u64) -> (&'static str, Vec<u8>) {
        let put = |resource: Resource, number: u64, revision: u64, lease: u64| {
            let value = resource.value(number, due);
            let message =
                messages::optimistic(&resource.key(number), Some(&value), revision, lease);
            (TXN, message)
        };
        match task {
            Task::RenewLease { node, revision } => put(Resource::Leases, node, revision, 0),
            Task::UpdateNode { node, revision } => put(Resource::Nodes, node, revision, 0),
            Task::ChangePod {
                pod,
                change: DELETED,
                revision,
            } => {
                let key = Resource::Pods.key(pod);
                (TXN, messages::optimistic(&key, None, revision, 0))
            }
            Task::ChangePod { pod, revision, .. } => put(Resource::Pods, pod, revision, 0),
            Task::PutEvent { number } => {
                self.lease_uses += 1;
                put(Resource::Events, number, 0, self.event_lease)
            }
            Task::LearnRevision => (RANGE, messages::get(b"/registry/pods")),
            Task::Count { number } => (RANGE, messages::count(counted(number))),
            Task::ListPage => {
                let from = match self.page_revision {
                    0 => Resource::Pods.prefix().as_bytes(),
                    _ => &self.page_from,
                };
                let page = messages::page(Resource::Pods, from, PAGE, self.page_revision);
                (RANGE, page)
            }
            Task::TakeCompactionTurn => {
                let (turn, revision) = (self.compactions, self.compaction_revision);
                let message = messages::compaction_turn(COMPACTION_KEY, turn, revision);
                (TXN, message)
            }
            Task::Compact { revision } => (COMPACT, messages::compact(revision)),
            Task::GrantLease => (
                GRANT,
                messages::grant(self.event_ttl + LEASE_USED_FOR / SECOND),
            ),
            Task::RequestProgress => {
                unreachable!("progress requests are sent on the watch streams")
            }
        }
    }

    /// Returns whether events need a new lease. Returns true only once for each lease.
    pub fn wants_lease(&mut self, now: u64) -> bool {
        let age = now.saturating_sub(self.lease_since);
        let wants = self.lease_uses >= LEASE_USES_MAX || age >= LEASE_USED_FOR;
        if wants {
            (self.lease_uses, self.lease_since) = (0, now);
        }
        wants
    }

    /// Restarts the pod list, because its revision may have been compacted.
    pub fn restart_list(&mut self) {
        self.page_revision = 0;
    }

    /// Processes a task's response. Returns `None` if the transaction's revision check failed.
    pub fn handle_response(&mut self, task: Task, response: &[u8]) -> Option<TaskOutcome> {
        let revision = number(bytes(response, 1), 3);
        let mut next = None;
        match task {
            Task::RenewLease { .. }
            | Task::UpdateNode { .. }
            | Task::ChangePod { .. }
            | Task::PutEvent { .. }
            | Task::TakeCompactionTurn
                if number(response, 2) == 0 =>
            {
                return None;
            }
            Task::TakeCompactionTurn => {
                if self.compaction_revision > 0 {
                    let revision = self.compaction_revision;
                    next = Some(Task::Compact { revision });
                }
                self.compactions += 1;
                self.compaction_revision = revision;
            }
            Task::ListPage => self.advance_page(response, revision),
            Task::GrantLease => self.event_lease = number(response, 2),
            _ => {}
        }
        Some(TaskOutcome { revision, next })
    }

    fn advance_page(&mut self, response: &[u8], revision: u64) {
        let has_more = number(response, 3) != 0;
        if !has_more {
            self.page_revision = 0;
            return;
        }
        if self.page_revision == 0 {
            self.page_revision = revision;
        }
        let last = bytes(response, 2);
        self.page_from = bytes(last, 1).to_vec();
        self.page_from.push(0);
    }
}

pub struct TaskOutcome {
    /// The store's revision, which is also that of the object just written.
    pub revision: u64,
    /// A follow-up task to run immediately.
    pub next: Option<Task>,
}

fn counted(number: u64) -> &'static str {
    let at = (number % RESOURCES_COUNTED) as usize;
    RESOURCES
        .get(at)
        .map_or(SMALL_RESOURCE, |resource| resource.prefix())
}
