//! Runs TLS handshakes on dedicated threads. A handshake costs as much CPU time as hundreds of requests, and
//! established connections must not wait for new ones.
//!
//! The owner submits each accepted connection and later receives its outcome: admitted, with the client's identity, or
//! rejected, with a reason. A client must complete its handshake within `HANDSHAKE_TIMEOUT`, regardless of what it
//! sends.

use super::config::{TlsConfig, take_server_name};
use super::error_text::{describe_error, describe_failure};
use super::host_check::{self, HostCheck};
use super::revocations::Revocations;
use super::stream::{HandshakeProgress, TlsStream};
use crate::edge::socket::Socket;
use crate::sync::SharedLock;
use crate::sys::cores;
use crate::tls::x509::Certificate;
use mio::{Events, Poll, Token, Waker};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The same timeout as in etcd.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const WAKER: Token = Token(usize::MAX);
/// Maximum number of concurrent DNS checks of clients, each on its own thread. Further clients are rejected.
const DNS_LOOKUPS_MAX: usize = 64;
/// Content type of a handshake record, and so the first byte of every TLS connection.
const HANDSHAKE_RECORD: u8 = 22;

/// A newly accepted connection.
pub struct AcceptedConnection {
    pub socket: Socket,
    pub remote: String,
    /// Index of the listener that accepted the connection.
    pub listener: usize,
    /// Whether the listener also accepts plaintext connections.
    pub accepts_plain: bool,
    /// Whether the client's certificate must match its address; see `host_check.rs`.
    pub checks_host: bool,
}

/// The result of a handshake.
pub enum HandshakeOutcome {
    Admitted(Admitted),
    Rejected(Box<Rejected>),
    /// The connection was closed or dropped, and there is nothing to report.
    Closed {
        listener: usize,
    },
}

pub struct Admitted {
    pub socket: Socket,
    pub remote: String,
    pub listener: usize,
    /// The common name of the client's certificate if it may identify a user, otherwise empty.
    pub common_name: String,
}

/// Details of a rejected client, for logging.
#[derive(Debug, Default)]
pub struct Rejected {
    pub listener: usize,
    pub remote: String,
    /// The server name (SNI) that the client requested.
    pub server_name: String,
    /// The client's certificate, if it was examined.
    pub certificate: Option<Certificate>,
    pub why: String,
}

/// A pool of threads that run server-side handshakes.
pub struct HandshakePool {
    shared: Arc<Shared>,
    workers: Vec<(Arc<Inbox>, JoinHandle<()>)>,
    next: usize,
    /// Number of submitted connections whose outcome has not been collected yet.
    pub pending: usize,
}

/// State shared by the pool and its threads.
struct Shared {
    config: RwLock<Arc<TlsConfig>>,
    revocations: Revocations,
    outcomes: SharedLock<Vec<HandshakeOutcome>>,
    /// Wakes the thread that collects the outcomes.
    wake: Box<dyn Fn() + Send + Sync>,
    closing: AtomicBool,
    dns_lookups: AtomicUsize,
}

struct Inbox {
    arrivals: SharedLock<Vec<AcceptedConnection>>,
    waker: Waker,
}

impl HandshakePool {
    /// Starts one thread per core, up to `threads_max`.
    pub fn start(
        config: TlsConfig,
        threads_max: usize,
        wake: Box<dyn Fn() + Send + Sync>,
    ) -> io::Result<HandshakePool> {
        let revocations = Revocations::default();
        revocations.update(&config);
        let shared = Arc::new(Shared {
            config: RwLock::new(Arc::new(config)),
            revocations,
            outcomes: SharedLock::default(),
            wake,
            closing: AtomicBool::new(false),
            dns_lookups: AtomicUsize::new(0),
        });
        let mut workers = Vec::new();
        for _ in 0..cores::usable().min(threads_max) {
            let poll = Poll::new()?;
            let inbox = Arc::new(Inbox {
                arrivals: SharedLock::default(),
                waker: Waker::new(poll.registry(), WAKER)?,
            });
            let worker = Worker {
                poll,
                inbox: inbox.clone(),
                shared: shared.clone(),
                pending: Vec::new(),
                free: Vec::new(),
                next_timeout_check: Instant::now(),
            };
            let thread = std::thread::Builder::new()
                .name("tls".into())
                .spawn(move || worker.run())?;
            workers.push((inbox, thread));
        }
        Ok(HandshakePool {
            shared,
            workers,
            next: 0,
            pending: 0,
        })
    }

    /// Returns a handle for replacing the configuration of future handshakes.
    pub fn config_handle(&self) -> TlsConfigHandle {
        TlsConfigHandle(self.shared.clone())
    }

    /// Hands a connection to the next thread, round-robin.
    pub fn submit(&mut self, arrival: AcceptedConnection) {
        self.pending += 1;
        self.next = (self.next + 1) % self.workers.len();
        let (inbox, _) = &self.workers[self.next];
        inbox.arrivals.lock().push(arrival);
        // This fails only if the thread has exited, in which case the pool is shutting down.
        let _ = inbox.waker.wake();
    }

    /// Returns the outcomes of the handshakes that have finished since the last call.
    pub fn take_outcomes(&mut self) -> Vec<HandshakeOutcome> {
        if self.pending == 0 {
            return Vec::new();
        }
        let outcomes = std::mem::take(&mut *self.shared.outcomes.lock());
        self.pending -= outcomes.len();
        outcomes
    }
}

impl Drop for HandshakePool {
    fn drop(&mut self) {
        self.shared.closing.store(true, Ordering::SeqCst);
        for (inbox, thread) in self.workers.drain(..) {
            let _ = inbox.waker.wake();
            thread.join().expect("a panic aborts the process");
        }
    }
}

/// Lets any thread replace the pool's TLS configuration.
pub struct TlsConfigHandle(Arc<Shared>);

impl TlsConfigHandle {
    pub fn revocations(&self) -> Revocations {
        self.0.revocations.clone()
    }

    /// Also ends the established connections whose certificates `config` revokes.
    pub fn set(&self, config: TlsConfig) {
        self.0.revocations.update(&config);
        *self
            .0
            .config
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(config);
    }
}

struct Worker {
    poll: Poll,
    inbox: Arc<Inbox>,
    shared: Arc<Shared>,
    /// Handshakes in progress, indexed by poll token.
    pending: Vec<Option<PendingHandshake>>,
    free: Vec<usize>,
    /// When to next check for handshakes that have timed out.
    next_timeout_check: Instant,
}

/// A handshake in progress.
struct PendingHandshake {
    state: State,
    client: ClientInfo,
    deadline: Instant,
}

/// What is known about a client so far.
struct ClientInfo {
    remote: String,
    listener: usize,
    server_name: String,
    identifies_users: bool,
    checks_host: bool,
}

impl ClientInfo {
    fn closed(&self) -> HandshakeOutcome {
        HandshakeOutcome::Closed {
            listener: self.listener,
        }
    }

    fn rejected(self, why: String, certificate: Option<Certificate>) -> HandshakeOutcome {
        HandshakeOutcome::Rejected(Box::new(Rejected {
            listener: self.listener,
            remote: self.remote,
            server_name: self.server_name,
            certificate,
            why,
        }))
    }

    fn admitted(self, socket: Socket, common_name: String) -> HandshakeOutcome {
        HandshakeOutcome::Admitted(Admitted {
            socket,
            remote: self.remote,
            listener: self.listener,
            common_name,
        })
    }
}

enum State {
    /// No data has arrived yet, so it is unknown whether the client uses TLS.
    AwaitingFirstByte(Socket),
    Handshake(Box<TlsStream>),
}

impl Worker {
    fn run(mut self) {
        let mut events = Events::with_capacity(256);
        while !self.shared.closing.load(Ordering::SeqCst) {
            let timeout = self.timeout();
            if let Err(error) = self.poll.poll(&mut events, timeout) {
                assert!(
                    error.kind() == io::ErrorKind::Interrupted,
                    "poll failed: {error}"
                );
                continue;
            }
            for event in &events {
                if event.token() == WAKER {
                    let arrivals = std::mem::take(&mut *self.inbox.arrivals.lock());
                    for arrival in arrivals {
                        self.start_handshake(arrival);
                    }
                } else {
                    self.drive(event.token().0);
                }
            }
            self.expire_timed_out();
        }
    }

    fn timeout(&self) -> Option<Duration> {
        let is_idle = self.free.len() == self.pending.len();
        (!is_idle).then(|| {
            self.next_timeout_check
                .saturating_duration_since(Instant::now())
        })
    }

    fn start_handshake(&mut self, arrival: AcceptedConnection) {
        let config = self.shared.config();
        let mut socket = arrival.socket;
        let client = ClientInfo {
            remote: arrival.remote,
            listener: arrival.listener,
            server_name: String::new(),
            identifies_users: config.identifies_users,
            checks_host: arrival.checks_host,
        };
        let slot = self.free.pop().unwrap_or_else(|| {
            self.pending.push(None);
            self.pending.len() - 1
        });
        if let Err(error) = socket.register(self.poll.registry(), Token(slot)) {
            self.free.push(slot);
            return self.shared.finish(client.rejected(error.to_string(), None));
        }
        let state = if arrival.accepts_plain {
            Ok(State::AwaitingFirstByte(socket))
        } else {
            TlsStream::new(socket, &config).map(|stream| State::Handshake(Box::new(stream)))
        };
        match state {
            Ok(state) => {
                self.pending[slot] = Some(PendingHandshake {
                    state,
                    client,
                    deadline: Instant::now() + HANDSHAKE_TIMEOUT,
                });
                self.drive(slot);
            }
            Err(error) => {
                self.free.push(slot);
                self.shared
                    .finish(client.rejected(describe_error(&error, true), None));
            }
        }
    }

    /// Continues a handshake after its socket became readable or writable.
    fn drive(&mut self, slot: usize) {
        let Some(pending) = self.pending[slot].take() else {
            return;
        };
        match self.advance(pending) {
            Ok(pending) => self.pending[slot] = Some(pending),
            Err(outcome) => {
                self.free.push(slot);
                if let Some(outcome) = outcome {
                    self.shared.finish(outcome);
                }
            }
        }
    }

    /// Advances a handshake. Returns `Ok` if it is still in progress, and otherwise its outcome. `Err(None)` means that
    /// a DNS thread will report the outcome.
    fn advance(
        &self,
        mut pending: PendingHandshake,
    ) -> Result<PendingHandshake, Option<HandshakeOutcome>> {
        if let State::AwaitingFirstByte(socket) = pending.state {
            match socket.peek_byte() {
                Ok(Some(HANDSHAKE_RECORD)) => {
                    let stream = TlsStream::new(socket, &self.shared.config());
                    let stream = stream.map_err(|_| Some(pending.client.closed()))?;
                    pending.state = State::Handshake(Box::new(stream));
                }
                Ok(Some(_)) => {
                    return Err(Some(self.admit(socket, pending.client, String::new())));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    pending.state = State::AwaitingFirstByte(socket);
                    return Ok(pending);
                }
                _ => return Err(Some(pending.client.closed())),
            }
        }
        let State::Handshake(mut stream) = pending.state else {
            unreachable!("the state was just set to Handshake");
        };
        let progress = stream.handshake();
        if let Some(name) = take_server_name() {
            pending.client.server_name = name;
        }
        match progress {
            Ok(HandshakeProgress::WouldBlock) => {
                pending.state = State::Handshake(stream);
                Ok(pending)
            }
            Ok(HandshakeProgress::Done) => Err(self.finish_handshake(stream, pending.client)),
            Err(failure) => {
                let is_first = pending.client.server_name.is_empty();
                let (why, certificate) = describe_failure(failure, is_first);
                Err(Some(pending.client.rejected(why, certificate)))
            }
        }
    }

    /// Admits a client after its handshake, unless its certificate does not match its address. Returns `None` if a DNS
    /// thread will decide.
    fn finish_handshake(
        &self,
        mut stream: Box<TlsStream>,
        client: ClientInfo,
    ) -> Option<HandshakeOutcome> {
        let certificate = match stream.certificate().map(Certificate::parse).transpose() {
            Ok(certificate) => certificate,
            Err(why) => return Some(client.rejected(why, None)),
        };
        if let Err(why) = stream.end_when_revoked(&self.shared.revocations) {
            return Some(client.rejected(why, certificate));
        }
        let common_name = match &certificate {
            Some(certificate) if client.identifies_users => certificate.common_name.clone(),
            _ => String::new(),
        };
        let socket = Socket::Tls(stream);
        let Some(certificate) = certificate.filter(|_| client.checks_host) else {
            return Some(self.admit(socket, client, common_name));
        };
        match host_check::check(&certificate, &client.remote) {
            HostCheck::Accepted => Some(self.admit(socket, client, common_name)),
            HostCheck::Rejected(why) => Some(client.rejected(why, Some(certificate))),
            HostCheck::NeedsDns => {
                let mut socket = socket;
                if socket.deregister(self.poll.registry()).is_err() {
                    return Some(client.closed());
                }
                self.shared
                    .spawn_dns_check(certificate, socket, client, common_name);
                None
            }
        }
    }

    fn admit(
        &self,
        mut socket: Socket,
        client: ClientInfo,
        common_name: String,
    ) -> HandshakeOutcome {
        // The new owner registers the socket with its own poll.
        match socket.deregister(self.poll.registry()) {
            Err(_) => client.closed(),
            Ok(()) => client.admitted(socket, common_name),
        }
    }

    fn expire_timed_out(&mut self) {
        let now = Instant::now();
        if now < self.next_timeout_check {
            return;
        }
        self.next_timeout_check = now + TIMEOUT_CHECK_INTERVAL;
        for slot in 0..self.pending.len() {
            let Some(expired) = self.pending[slot].take_if(|pending| pending.deadline <= now)
            else {
                continue;
            };
            self.free.push(slot);
            let why = format!("read tcp {}: i/o timeout", expired.client.remote);
            self.shared.finish(expired.client.rejected(why, None));
        }
    }
}

impl Shared {
    fn config(&self) -> Arc<TlsConfig> {
        self.config
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn finish(&self, outcome: HandshakeOutcome) {
        self.outcomes.lock().push(outcome);
        (self.wake)();
    }

    /// Checks through DNS whether the client's address matches its certificate. This can take seconds, so it runs on
    /// its own thread.
    fn spawn_dns_check(
        self: &Arc<Shared>,
        certificate: Certificate,
        socket: Socket,
        client: ClientInfo,
        common_name: String,
    ) {
        if self.dns_lookups.fetch_add(1, Ordering::SeqCst) >= DNS_LOOKUPS_MAX {
            self.dns_lookups.fetch_sub(1, Ordering::SeqCst);
            let why = "tls: too many concurrent DNS lookups for client certificates".into();
            return self.finish(client.rejected(why, Some(certificate)));
        }
        let shared = self.clone();
        let closed = client.closed();
        let look_up = move || {
            let outcome = match host_check::check_with_dns(&certificate, &client.remote) {
                None => client.admitted(socket, common_name),
                Some(why) => client.rejected(why, Some(certificate)),
            };
            shared.dns_lookups.fetch_sub(1, Ordering::SeqCst);
            shared.finish(outcome);
        };
        let thread = std::thread::Builder::new().name("tls-names".into());
        if thread.spawn(look_up).is_err() {
            self.dns_lookups.fetch_sub(1, Ordering::SeqCst);
            self.finish(closed);
        }
    }
}
