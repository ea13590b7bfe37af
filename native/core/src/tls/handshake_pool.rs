//! Handshakes, on threads of their own: each costs as much as hundreds of requests, and clients that are connected do not
//! wait for those that come.
//!
//! A connection comes here when it is accepted, and goes back when it is known what the client may do, or why it may
//! nothing. A client has `HANDSHAKE_WITHIN` for its part, whatever it sends.

use super::config::{Rules, take_asked_for};
use super::error_text::{reason, words};
use super::host_check::{self, Answer};
use super::stream::{Progress, TlsStream};
use crate::edge::socket::Socket;
use crate::tls::x509::Certificate;
use mio::{Events, Poll, Token, Waker};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// As etcd sets it.
pub const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
const LOOKS_EVERY: Duration = Duration::from_millis(500);
const WAKER: Token = Token(usize::MAX);
/// Clients whose names are looked up at once, on a thread each; more are refused.
const LOOK_UPS_MAX: usize = 64;
/// The first byte of each TLS connection.
const HANDSHAKE_RECORD: u8 = 22;

/// A connection that has been accepted.
pub struct Arrival {
    pub socket: Socket,
    pub remote: String,
    pub door: usize,
    /// A client may also speak without TLS here.
    pub accepts_plain: bool,
    /// Its certificate must be good for where it comes from, see `host_check.rs`.
    pub checks_host: bool,
}

/// What has become of it.
pub enum Outcome {
    Admitted(Admitted),
    Rejected(Box<Rejected>),
    /// It went before it said anything.
    Gone,
}

pub struct Admitted {
    pub socket: Socket,
    pub remote: String,
    pub door: usize,
    /// Whom the client's certificate names, if that may stand for a user.
    pub common_name: String,
}

/// Why a client was sent away.
#[derive(Debug, Default)]
pub struct Rejected {
    pub remote: String,
    /// Which server it has asked for.
    pub server_name: String,
    /// Its certificate, if that was looked at.
    pub certificate: Option<Certificate>,
    pub why: String,
}

/// See the module.
pub struct Handshakes {
    common: Arc<Common>,
    workers: Vec<(Arc<Inbox>, JoinHandle<()>)>,
    next: usize,
    /// Connections that have come and are not back yet.
    pub pending: usize,
}

/// What the threads share.
struct Common {
    rules: RwLock<Arc<Rules>>,
    outcomes: Mutex<Vec<Outcome>>,
    /// Wakes whoever takes the outcomes.
    wake: Box<dyn Fn() + Send + Sync>,
    closing: AtomicBool,
    look_ups: AtomicUsize,
}

struct Inbox {
    arrivals: Mutex<Vec<Arrival>>,
    waker: Waker,
}

impl Handshakes {
    /// With a thread for each core, `threads_max` at most.
    pub fn start(
        rules: Rules,
        threads_max: usize,
        wake: Box<dyn Fn() + Send + Sync>,
    ) -> io::Result<Handshakes> {
        let common = Arc::new(Common {
            rules: RwLock::new(Arc::new(rules)),
            outcomes: Mutex::default(),
            wake,
            closing: AtomicBool::new(false),
            look_ups: AtomicUsize::new(0),
        });
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let mut workers = Vec::new();
        for _ in 0..count.min(threads_max) {
            let poll = Poll::new()?;
            let inbox = Arc::new(Inbox {
                arrivals: Mutex::default(),
                waker: Waker::new(poll.registry(), WAKER)?,
            });
            let worker = Worker {
                poll,
                inbox: inbox.clone(),
                common: common.clone(),
                pending: Vec::new(),
                free: Vec::new(),
                looks_at: Instant::now(),
            };
            let thread = std::thread::Builder::new()
                .name("tls".into())
                .spawn(move || worker.run())?;
            workers.push((inbox, thread));
        }
        Ok(Handshakes {
            common,
            workers,
            next: 0,
            pending: 0,
        })
    }

    /// Where rules for handshakes that are yet to begin go.
    pub fn rules(&self) -> RulesDoor {
        RulesDoor(self.common.clone())
    }

    pub fn begin(&mut self, arrival: Arrival) {
        self.pending += 1;
        self.next = (self.next + 1) % self.workers.len();
        let (inbox, _) = &self.workers[self.next];
        lock(&inbox.arrivals).push(arrival);
        // Fails only if the thread's poll is gone, and then nothing matters any more.
        let _ = inbox.waker.wake();
    }

    /// Those that have ended since the last time.
    pub fn take(&mut self) -> Vec<Outcome> {
        if self.pending == 0 {
            return Vec::new();
        }
        let outcomes = std::mem::take(&mut *lock(&self.common.outcomes));
        self.pending -= outcomes.len();
        outcomes
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        self.common.closing.store(true, Ordering::SeqCst);
        for (inbox, thread) in self.workers.drain(..) {
            let _ = inbox.waker.wake();
            thread.join().expect("a panic aborts the process");
        }
    }
}

/// Takes new rules from any thread.
pub struct RulesDoor(Arc<Common>);

impl RulesDoor {
    pub fn set(&self, rules: Rules) {
        *self.0.rules.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(rules);
    }
}

struct Worker {
    poll: Poll,
    inbox: Arc<Inbox>,
    common: Arc<Common>,
    /// By their tokens.
    pending: Vec<Option<Pending>>,
    free: Vec<usize>,
    /// When to look for clients that have had their time.
    looks_at: Instant,
}

/// A handshake under way.
struct Pending {
    state: State,
    about: About,
    until: Instant,
}

/// What is known of a client.
struct About {
    remote: String,
    door: usize,
    server_name: String,
    names_users: bool,
    checks_host: bool,
}

impl About {
    fn rejected(self, why: String, certificate: Option<Certificate>) -> Outcome {
        Outcome::Rejected(Box::new(Rejected {
            remote: self.remote,
            server_name: self.server_name,
            certificate,
            why,
        }))
    }

    fn admitted(self, socket: Socket, common_name: String) -> Outcome {
        Outcome::Admitted(Admitted {
            socket,
            remote: self.remote,
            door: self.door,
            common_name,
        })
    }
}

enum State {
    /// Nothing has come; the client may speak TLS or not.
    Silent(Socket),
    Handshake(Box<TlsStream>),
}

impl Worker {
    fn run(mut self) {
        let mut events = Events::with_capacity(256);
        while !self.common.closing.load(Ordering::SeqCst) {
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
                    let arrivals = std::mem::take(&mut *lock(&self.inbox.arrivals));
                    for arrival in arrivals {
                        self.begin(arrival);
                    }
                } else {
                    self.go_on(event.token().0);
                }
            }
            self.end_late();
        }
    }

    fn timeout(&self) -> Option<Duration> {
        let is_idle = self.free.len() == self.pending.len();
        (!is_idle).then(|| self.looks_at.saturating_duration_since(Instant::now()))
    }

    fn begin(&mut self, arrival: Arrival) {
        let rules = self.common.rules();
        let mut socket = arrival.socket;
        let about = About {
            remote: arrival.remote,
            door: arrival.door,
            server_name: String::new(),
            names_users: rules.names_users,
            checks_host: arrival.checks_host,
        };
        let slot = self.free.pop().unwrap_or_else(|| {
            self.pending.push(None);
            self.pending.len() - 1
        });
        if let Err(error) = socket.register(self.poll.registry(), Token(slot)) {
            self.free.push(slot);
            return self.common.finish(about.rejected(error.to_string(), None));
        }
        let state = if arrival.accepts_plain {
            Ok(State::Silent(socket))
        } else {
            TlsStream::new(socket, &rules).map(|stream| State::Handshake(Box::new(stream)))
        };
        match state {
            Ok(state) => {
                self.pending[slot] = Some(Pending {
                    state,
                    about,
                    until: Instant::now() + HANDSHAKE_WITHIN,
                });
                self.go_on(slot);
            }
            Err(error) => {
                self.free.push(slot);
                self.common
                    .finish(about.rejected(words(&error, true), None));
            }
        }
    }

    /// The socket has something, or takes something again.
    fn go_on(&mut self, slot: usize) {
        let Some(pending) = self.pending[slot].take() else {
            return;
        };
        match self.advance(pending) {
            Ok(pending) => self.pending[slot] = Some(pending),
            Err(outcome) => {
                self.free.push(slot);
                if let Some(outcome) = outcome {
                    self.common.finish(outcome);
                }
            }
        }
    }

    /// One step: the handshake goes on, or this has become of it. `None`: another thread will tell.
    fn advance(&self, mut pending: Pending) -> Result<Pending, Option<Outcome>> {
        if let State::Silent(socket) = pending.state {
            match socket.peek_byte() {
                Ok(Some(HANDSHAKE_RECORD)) => {
                    let stream = TlsStream::new(socket, &self.common.rules());
                    let stream = stream.map_err(|_| Some(Outcome::Gone))?;
                    pending.state = State::Handshake(Box::new(stream));
                }
                Ok(Some(_)) => {
                    return Err(Some(self.admit(socket, pending.about, String::new())));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    pending.state = State::Silent(socket);
                    return Ok(pending);
                }
                _ => return Err(Some(Outcome::Gone)),
            }
        }
        let State::Handshake(mut stream) = pending.state else {
            unreachable!("it is one now");
        };
        let progress = stream.shake_hands();
        if let Some(name) = take_asked_for() {
            pending.about.server_name = name;
        }
        match progress {
            Ok(Progress::Waits) => {
                pending.state = State::Handshake(stream);
                Ok(pending)
            }
            Ok(Progress::Done) => Err(self.welcome(stream, pending.about)),
            Err(failure) => {
                let is_first = pending.about.server_name.is_empty();
                let (why, certificate) = reason(failure, is_first);
                Err(Some(pending.about.rejected(why, certificate)))
            }
        }
    }

    /// The handshake is over: the client may come in, unless its certificate is not good for where it comes from.
    fn welcome(&self, stream: Box<TlsStream>, about: About) -> Option<Outcome> {
        let certificate = match stream.certificate().map(Certificate::parse).transpose() {
            Ok(certificate) => certificate,
            Err(why) => return Some(about.rejected(why, None)),
        };
        let common_name = match &certificate {
            Some(certificate) if about.names_users => certificate.common_name.clone(),
            _ => String::new(),
        };
        let socket = Socket::Tls(stream);
        let Some(certificate) = certificate.filter(|_| about.checks_host) else {
            return Some(self.admit(socket, about, common_name));
        };
        match host_check::check(&certificate, &about.remote) {
            Answer::Good => Some(self.admit(socket, about, common_name)),
            Answer::Bad(why) => Some(about.rejected(why, Some(certificate))),
            Answer::Names => {
                let mut socket = socket;
                if socket.deregister(self.poll.registry()).is_err() {
                    return Some(Outcome::Gone);
                }
                self.common.look_up(certificate, socket, about, common_name);
                None
            }
        }
    }

    fn admit(&self, mut socket: Socket, about: About, common_name: String) -> Outcome {
        // Whoever takes it registers it anew.
        match socket.deregister(self.poll.registry()) {
            Err(_) => Outcome::Gone,
            Ok(()) => about.admitted(socket, common_name),
        }
    }

    fn end_late(&mut self) {
        let now = Instant::now();
        if now < self.looks_at {
            return;
        }
        self.looks_at = now + LOOKS_EVERY;
        for slot in 0..self.pending.len() {
            let Some(late) = self.pending[slot].take_if(|pending| pending.until <= now) else {
                continue;
            };
            self.free.push(slot);
            let why = format!("read tcp {}: i/o timeout", late.about.remote);
            self.common.finish(late.about.rejected(why, None));
        }
    }
}

impl Common {
    fn rules(&self) -> Arc<Rules> {
        self.rules
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn finish(&self, outcome: Outcome) {
        lock(&self.outcomes).push(outcome);
        (self.wake)();
    }

    /// Looks up whether the client comes from where its certificate says. That may take seconds, and gets a thread.
    fn look_up(
        self: &Arc<Common>,
        certificate: Certificate,
        socket: Socket,
        about: About,
        common_name: String,
    ) {
        if self.look_ups.fetch_add(1, Ordering::SeqCst) >= LOOK_UPS_MAX {
            self.look_ups.fetch_sub(1, Ordering::SeqCst);
            let why = "tls: too many clients' names are being looked up".into();
            return self.finish(about.rejected(why, Some(certificate)));
        }
        let common = self.clone();
        let look_up = move || {
            let outcome = match host_check::look_up(&certificate, &about.remote) {
                None => about.admitted(socket, common_name),
                Some(why) => about.rejected(why, Some(certificate)),
            };
            common.look_ups.fetch_sub(1, Ordering::SeqCst);
            common.finish(outcome);
        };
        let thread = std::thread::Builder::new().name("tls-names".into());
        if thread.spawn(look_up).is_err() {
            self.look_ups.fetch_sub(1, Ordering::SeqCst);
            self.finish(Outcome::Gone);
        }
    }
}

/// A panic aborts the process, so a poisoned lock is never seen.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
