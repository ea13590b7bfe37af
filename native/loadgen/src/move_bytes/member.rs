//! A member's event loop. It waits for each WAL write, so everything that arrives during it forms the next batch.

use super::link::Link;
use super::storage::{Storage, Usage};
use super::{POLL, Settings};
use crate::wait::wait;
use mio::{Events, Poll};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

pub const MEMBERS: usize = 3;
const LEADER: usize = 0;

/// The connections between the leader and one follower.
struct Peer {
    /// Carries proposals to the leader, and entries to the follower.
    values: Link,
    /// Carries acknowledgments to the leader, and the follower's responses back.
    control: Link,
    /// On the leader, the number of entries that the follower has synced.
    acknowledged: usize,
}

pub struct Member {
    number: usize,
    value_bytes: usize,
    poll: Poll,
    client: Link,
    /// The leader's followers in order, or a follower's leader.
    peers: Vec<Peer>,
    storage: Storage,
    /// Number of entries in the WAL.
    stored: usize,
    /// On the leader, the indexes of the entries that each member's client waits for.
    waiting: [VecDeque<usize>; MEMBERS],
}

impl Member {
    /// Returns a connected cluster, and the client's link to each member.
    pub fn connect_all(settings: &Settings, client_poll: &Poll) -> ([Member; MEMBERS], Vec<Link>) {
        let mut links = Vec::new();
        let mut members = std::array::from_fn(|number| {
            let poll = Poll::new().expect("poll");
            let (link, client) = Link::pair(client_poll, &poll);
            links.push(link);
            Member {
                number,
                value_bytes: settings.value_bytes,
                poll,
                client,
                peers: Vec::new(),
                storage: Storage::create(&settings.dir),
                stored: 0,
                waiting: Default::default(),
            }
        });
        let [leader, followers @ ..]: &mut [Member; MEMBERS] = &mut members;
        for follower in followers {
            let values = Link::pair(&leader.poll, &follower.poll);
            let control = Link::pair(&leader.poll, &follower.poll);
            let peer = |values, control| Peer {
                values,
                control,
                acknowledged: 0,
            };
            leader.peers.push(peer(values.0, control.0));
            follower.peers.push(peer(values.1, control.1));
        }
        (members, links)
    }

    /// Runs until `total` entries are stored. The leader waits for its followers to store them too.
    pub fn run(mut self, total: &AtomicUsize) -> Usage {
        let mut events = Events::with_capacity(2 * MEMBERS);
        let mut stored = 0;
        while stored < total.load(Ordering::Relaxed) {
            wait(&mut self.poll, &mut events, POLL);
            stored = if self.number == LEADER {
                self.respond(&events);
                self.replicate(&events);
                self.peers[0].acknowledged.min(self.peers[1].acknowledged)
            } else {
                self.follow(&events);
                self.stored
            };
        }
        self.storage.close()
    }

    fn respond(&mut self, events: &Events) {
        let mut committed = 0;
        for (peer, waiting) in self.peers.iter_mut().zip(&mut self.waiting[LEADER + 1..]) {
            peer.acknowledged += peer.control.receive(events, 1).len();
            peer.control
                .send(&take_responses(waiting, peer.acknowledged));
            committed = committed.max(peer.acknowledged);
        }
        self.client
            .send(&take_responses(&mut self.waiting[LEADER], committed));
    }

    fn replicate(&mut self, events: &Events) {
        let batch = &mut self.storage.batch;
        batch.extend(self.client.receive(events, self.value_bytes));
        for peer in &mut self.peers {
            batch.extend(peer.values.receive(events, self.value_bytes));
        }
        for peer in &mut self.peers {
            peer.values.send(batch.as_ref());
        }
        for value in batch.as_ref().chunks(self.value_bytes) {
            self.stored += 1;
            self.waiting[usize::from(value[0])].push_back(self.stored);
        }
        self.storage.write_batch();
    }

    fn follow(&mut self, events: &Events) {
        let leader = &mut self.peers[0];
        self.client.send(leader.control.receive(events, 1));
        leader
            .values
            .send(self.client.receive(events, self.value_bytes));
        let entries = leader.values.receive(events, self.value_bytes);
        let count = entries.len() / self.value_bytes;
        self.storage.batch.extend(entries);
        self.storage.write_batch();
        self.stored += count;
        leader.control.send(&vec![0; count]);
    }
}

/// Removes the indexes up to `committed`, and returns a response for each.
fn take_responses(waiting: &mut VecDeque<usize>, committed: usize) -> Vec<u8> {
    let count = waiting.partition_point(|&index| index <= committed);
    waiting.drain(..count).map(|_| 0).collect()
}
