//! The calls that a kube-apiserver (1.37, `pkg/storage/etcd3`) makes for each task, and what it learns from the answers.

use super::cluster::{DELETED, PAGE, SECOND, Task};
use super::messages::{self, COMPACT, GRANT, RANGE, TXN};
use super::objects::{RESOURCES, Resource};
use crate::protobuf::{Fields, Value, bytes, number};

/// A lease is used for a minute and for so many events.
const LEASE_USED_FOR: u64 = 60 * SECOND;
const LEASE_USES_MAX: u64 = 1000;
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// Of all that are counted these are the ones with many objects.
const RESOURCES_COUNTED: u64 = 60;
const SMALL_RESOURCE: &str = "/registry/configmaps/";

#[derive(Default)]
pub struct Apiserver {
    /// Seconds for which events are kept.
    event_ttl: u64,
    event_lease: u64,
    lease_uses: u64,
    lease_since: u64,
    /// Where the list of all pods goes on, and its revision; empty and 0 before its first page.
    page_from: Vec<u8>,
    page_revision: u64,
    compactions: u64,
    /// At the last compaction: what the next one compacts to.
    compaction_revision: u64,
}

impl Apiserver {
    pub fn new(event_ttl: u64) -> Apiserver {
        Apiserver {
            event_ttl,
            ..Apiserver::default()
        }
    }

    /// Method and message. `due` stands in what is written.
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

    /// Events want another lease from time to time; says so once.
    pub fn wants_lease(&mut self, now: u64) -> bool {
        let age = now.saturating_sub(self.lease_since);
        let wants = self.lease_uses >= LEASE_USES_MAX || age >= LEASE_USED_FOR;
        if wants {
            (self.lease_uses, self.lease_since) = (0, now);
        }
        wants
    }

    /// A new list begins: a compaction may have taken the revision of the present one.
    pub fn restart_list(&mut self) {
        self.page_revision = 0;
    }

    /// Takes an answer. None: the object had another revision than it must have.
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
        let last = Fields(response).fold(&[][..], |last, field| match field {
            (2, Value::Bytes(object)) => object,
            _ => last,
        });
        self.page_from = bytes(last, 1).to_vec();
        self.page_from.push(0);
    }
}

pub struct TaskOutcome {
    /// Of the store, and so of an object that was written.
    pub revision: u64,
    /// What is to be done at once.
    pub next: Option<Task>,
}

fn counted(number: u64) -> &'static str {
    let at = (number % RESOURCES_COUNTED) as usize;
    RESOURCES
        .get(at)
        .map_or(SMALL_RESOURCE, |resource| resource.prefix())
}
