//! The edge's links to the HTTP threads: which thread serves a request, and which one receives a reply.
//!
//! Thread 0 serves any request. Under load, JavaScript opens further threads (`src/api/http/gateway-pool.ts`), and the
//! JSON gateway's requests are then spread over all of them. A client can move to another thread between two requests.
//!
//! Invariant: once a thread is closed and has no assignment left, no request reaches it, so it can exit.

use super::batch::{GATEWAY_CALL_BIT, peek};
use crate::queue::mailbox::Mailbox;
use crate::sync::{SharedGuard, SharedLock};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// The ID of a gateway call has its thread's number in the bits from this one up to `GATEWAY_CALL_BIT`.
const HTTP_THREAD_SHIFT: u32 = 28;
const HTTP_THREADS_MAX: usize = (GATEWAY_CALL_BIT >> HTTP_THREAD_SHIFT) as usize;

/// Factor by which replies that wait for an HTTP thread are counted. Small keys and values grow that much as JSON.
const JSON_GROWTH: u64 = 4;

static MAILBOXES: RwLock<[Option<Arc<Mailbox>>; HTTP_THREADS_MAX]> =
    RwLock::new([const { None }; HTTP_THREADS_MAX]);
/// The memory that each thread holds for responses: their unsent bytes, and the rest.
static RESPONSE_BYTES: [[AtomicU64; 2]; HTTP_THREADS_MAX] =
    [const { [const { AtomicU64::new(0) }; 2] }; HTTP_THREADS_MAX];
/// The balancer of this process.
pub static BALANCER: Balancer = Balancer::new();

/// Sets the mailbox for replies to a thread's calls.
pub fn set_gateway_mailbox(thread: usize, mailbox: Option<Arc<Mailbox>>) {
    MAILBOXES.write().unwrap_or_else(PoisonError::into_inner)[thread] = mailbox;
    set_gateway_response_bytes(thread, 0, 0);
}

/// Sends records to a thread, as one message.
pub(super) fn send_to_thread(thread: usize, records: &[u8]) {
    if let Some(mailbox) = &MAILBOXES.read().unwrap_or_else(PoisonError::into_inner)[thread] {
        mailbox.send_always(records);
    }
}

/// Sends reply records to the threads that made the calls.
pub(super) fn send_to_gateway(mut records: &[u8]) {
    let caller_of = |call: u32| (call >> HTTP_THREAD_SHIFT) as usize % HTTP_THREADS_MAX;
    while let Some((mut end, first)) = peek(records) {
        while let Some((length, call)) = peek(&records[end..])
            && caller_of(call) == caller_of(first)
        {
            end += length;
        }
        send_to_thread(caller_of(first), &records[..end]);
        records = &records[end..];
    }
}

/// Sets the memory that a thread holds for responses.
pub fn set_gateway_response_bytes(thread: usize, unsent_bytes: u64, other_bytes: u64) {
    let [unsent, other] = &RESPONSE_BYTES[thread];
    unsent.store(unsent_bytes, Ordering::Relaxed);
    other.store(other_bytes, Ordering::Relaxed);
}

/// Returns the memory that all threads hold for responses, or only their unsent bytes.
pub fn gateway_response_bytes(unsent_only: bool) -> u64 {
    RESPONSE_BYTES
        .iter()
        .flat_map(|counts| &counts[..if unsent_only { 1 } else { 2 }])
        .map(|bytes| bytes.load(Ordering::Relaxed))
        .sum()
}

/// Returns the estimated size of the responses that have not been sent to HTTP clients yet.
pub(super) fn pending_http_bytes() -> u64 {
    let mailboxes = MAILBOXES.read().unwrap_or_else(PoisonError::into_inner);
    let queued: usize = mailboxes
        .iter()
        .flatten()
        .map(|mailbox| mailbox.queued_bytes())
        .sum();
    JSON_GROWTH * queued as u64 + gateway_response_bytes(false)
}

/// Keeps the numbers of active gateway clients on the open threads level.
pub struct Balancer(SharedLock<Threads>);

struct Threads {
    /// The Unix socket of each open thread. Thread 0 is always open, and its socket depends on the listener.
    sockets: [Option<Arc<Path>>; HTTP_THREADS_MAX],
    assignments: [u32; HTTP_THREADS_MAX],
}

/// A client's claim on a thread, which lasts until it is dropped.
pub struct Assignment {
    balancer: &'static Balancer,
    pub thread: usize,
    /// `None` for thread 0.
    pub socket: Option<Arc<Path>>,
}

impl Balancer {
    const fn new() -> Balancer {
        Balancer(SharedLock::new(Threads {
            sockets: [const { None }; HTTP_THREADS_MAX],
            assignments: [0; HTTP_THREADS_MAX],
        }))
    }

    /// Opens a thread to clients or, with `None`, closes it. Its clients then leave at their next request.
    pub fn set_socket(&self, thread: usize, socket: Option<PathBuf>) {
        self.lock().sockets[thread] = socket.map(Arc::from);
    }

    /// Returns the number of clients that are assigned to a thread.
    pub fn clients(&self, thread: usize) -> u32 {
        self.lock().assignments[thread]
    }

    /// Returns the assignment for a client's next request. A move costs a new connection, so the client stays unless
    /// its thread is closed or moving makes the numbers more even.
    pub(super) fn assign(&'static self, current: Option<Assignment>) -> Assignment {
        let mut threads = self.lock();
        let Threads {
            sockets,
            assignments,
        } = &mut *threads;
        let is_open = |thread: &usize| *thread == 0 || sockets[*thread].is_some();
        let open = (0..HTTP_THREADS_MAX).filter(is_open);
        let thread = open.min_by_key(|&thread| assignments[thread]).unwrap_or(0);
        match current {
            Some(kept)
                if is_open(&kept.thread) && assignments[kept.thread] <= assignments[thread] + 1 =>
            {
                kept
            }
            previous => {
                assignments[thread] += 1;
                let socket = sockets[thread].clone();
                // Dropping an assignment takes the lock.
                drop(threads);
                drop(previous);
                Assignment {
                    balancer: self,
                    thread,
                    socket,
                }
            }
        }
    }

    fn lock(&self) -> SharedGuard<'_, Threads> {
        self.0.lock()
    }
}

impl Drop for Assignment {
    fn drop(&mut self) {
        self.balancer.lock().assignments[self.thread] -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::{Assignment, Balancer};

    #[test]
    fn clients_spread_over_open_threads_and_leave_a_closed_one() {
        static BALANCER: Balancer = Balancer::new();
        let next_requests = |clients: Vec<Assignment>| -> Vec<Assignment> {
            clients
                .into_iter()
                .map(|client| BALANCER.assign(Some(client)))
                .collect()
        };
        let threads = |clients: &[Assignment]| -> Vec<usize> {
            clients.iter().map(|client| client.thread).collect()
        };
        let counts = || [0, 1, 2].map(|thread| BALANCER.clients(thread));
        let mut clients: Vec<_> = (0..7).map(|_| BALANCER.assign(None)).collect();
        assert_eq!(counts(), [7, 0, 0]);
        BALANCER.set_socket(1, Some("one".into()));
        BALANCER.set_socket(2, Some("two".into()));
        for _ in 0..2 {
            clients = next_requests(clients);
            assert_eq!(threads(&clients), [1, 2, 1, 2, 0, 0, 0]);
        }
        BALANCER.set_socket(2, None);
        assert_eq!(counts(), [3, 2, 2]);
        assert!(
            clients[1].socket.is_some(),
            "a request may have yet to connect"
        );
        clients = next_requests(clients);
        assert_eq!(counts(), [4, 3, 0]);
        drop(clients);
        assert_eq!(counts(), [0, 0, 0]);
    }
}
