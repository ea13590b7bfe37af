//! Connections by TLS of which JavaScript has the plain end, a Unix socket. Peers and our own clients use them.
//!
//! JavaScript's thread uses `TlsSockets`. `Pump`, on a thread of its own, moves the bytes of all connections; clients shake
//! hands on further ones (`tls/handshake_pool.rs`), and whoever is dialled on one that ends with that.
//!
//! Bounds: `CONNECTIONS_MAX` and `DIALS_MAX`. A connection holds one buffer of bytes each way; until they are taken, it reads
//! no more there.

use crate::edge::socket::{Address, ListenError, Listener, Socket, prepare, write_some};
use crate::tls::{
    AcceptedConnection, HANDSHAKE_TIMEOUT, HandshakeOutcome, HandshakePool, HandshakeProgress,
    TlsConfig, TlsConfigHandle, TlsSettings, TlsStream, describe_failure,
};
use mio::event::Event;
use mio::{Events, Poll, Token, Waker};
use rustls::pki_types::ServerName;
use socket2::{Domain, Protocol, SockRef, Socket as RawSocket, Type};
use std::collections::HashMap;
use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub use crate::tls::{DialConfig, Rejected};

/// Clients beyond it wait to be accepted until others have gone.
const CONNECTIONS_MAX: usize = 1024;
/// Maximum number of dials in flight; more of them fail.
const DIALS_MAX: usize = 64;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// When clients wait, or the process has no file descriptor left, accepting is tried again after so long.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(20);
const BUFFER_BYTES: usize = 64 << 10;
/// What JavaScript has sent before it closed a connection goes on to whoever takes it; who does not has so long.
const LINGER: Duration = Duration::from_secs(10);
/// Members are few, and connect seldom.
const HANDSHAKE_THREADS: usize = 1;

const WAKER: Token = Token(0);
const LISTENERS: Token = Token(1);
/// From here on a connection has two, the first for its side with TLS.
const FIRST_CONNECTION_TOKEN: usize = 2;

/// What has happened since the last time.
#[derive(Default)]
pub struct SocketEvents {
    pub accepted: Vec<Accepted>,
    pub rejected: Vec<Rejected>,
    pub failed: Vec<DialFailure>,
}

/// A client that has been let in.
pub struct Accepted {
    pub plain: OwnedFd,
    /// The number of the `listen` by which it has come.
    pub listener: usize,
    /// "ip:port"
    pub remote: String,
}

/// A connection that was dialled, and could not be made or has broken.
pub struct DialFailure {
    pub dial: u32,
    /// Of the system, or 0.
    pub errno: i32,
    pub why: String,
    /// JavaScript's end ends with it: the reason is known there first.
    _plain: Socket,
}

/// See the module.
pub struct TlsSockets {
    shared: Arc<Shared>,
    /// There are some if clients may come.
    listener_config: Option<TlsConfigHandle>,
    dials: AtomicU32,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// What all threads share.
struct Shared {
    waker: Waker,
    inbox: Mutex<Vec<PumpItem>>,
    socket_events: Mutex<SocketEvents>,
    /// Tells JavaScript that there is news.
    wake: Mutex<Option<Box<dyn Fn() + Send>>>,
    dials_in_flight: AtomicUsize,
    closing: AtomicBool,
}

/// For the pump.
enum PumpItem {
    Listener(OpenListener),
    Dialed(Connection),
}

struct OpenListener {
    listener: Listener,
    checks_hosts: bool,
}

/// Whom to dial.
pub struct Destination {
    pub address: Address,
    /// The host that the server's certificate must be valid for.
    pub server_name: String,
    /// From where, if it matters.
    pub local: Option<IpAddr>,
}

impl TlsSockets {
    /// `listening` is for clients, if any may come. `wake` is called when there is news. Errors are worded as Go's.
    pub fn start(
        listening: Option<&TlsSettings>,
        wake: Box<dyn Fn() + Send>,
    ) -> Result<TlsSockets, String> {
        let to_text = |error: io::Error| error.to_string();
        let poll = Poll::new().map_err(to_text)?;
        let shared = Arc::new(Shared {
            waker: Waker::new(poll.registry(), WAKER).map_err(to_text)?,
            inbox: Mutex::default(),
            socket_events: Mutex::default(),
            wake: Mutex::new(Some(wake)),
            dials_in_flight: AtomicUsize::new(0),
            closing: AtomicBool::new(false),
        });
        let handshakes = match listening {
            None => None,
            Some(settings) => {
                let waking = shared.clone();
                let wake = Box::new(move || waking.wake_pump());
                let config = TlsConfig::new(settings, &[])?;
                Some(HandshakePool::start(config, HANDSHAKE_THREADS, wake).map_err(to_text)?)
            }
        };
        let listener_config = handshakes.as_ref().map(HandshakePool::config_handle);
        let pump = Pump {
            poll,
            shared: shared.clone(),
            handshakes,
            listeners: Vec::new(),
            connections: HashMap::new(),
            next: 0,
            busy: Vec::new(),
            accept_pending: false,
            buffer: vec![0; BUFFER_BYTES],
        };
        let thread = std::thread::Builder::new()
            .name("tls-sockets".into())
            .spawn(move || pump.run())
            .map_err(to_text)?;
        Ok(TlsSockets {
            shared,
            listener_config,
            dials: AtomicU32::new(0),
            thread: Mutex::new(Some(thread)),
        })
    }

    /// What the listener is bound to. With `checks_hosts` a client's certificate must be good for where it comes from.
    pub fn listen(&self, address: &Address, checks_hosts: bool) -> Result<String, ListenError> {
        let listener = Listener::open(address, false)?;
        let bound = listener.local_address();
        self.shared.send_to_pump(PumpItem::Listener(OpenListener {
            listener,
            checks_hosts,
        }));
        Ok(bound)
    }

    /// The connection's number and its plain end, which takes bytes at once. `News` tells if it fails.
    pub fn dial(&self, destination: Destination, config: DialConfig) -> io::Result<(u32, OwnedFd)> {
        let dial = self.dials.fetch_add(1, Ordering::Relaxed);
        let (near, far) = plain_pair()?;
        let shared = self.shared.clone();
        if shared.dials_in_flight.fetch_add(1, Ordering::SeqCst) >= DIALS_MAX {
            shared.dials_in_flight.fetch_sub(1, Ordering::SeqCst);
            return Err(io::Error::other("too many concurrent connection attempts"));
        }
        let run = move || {
            match connect(&destination, &config) {
                Ok(secure) => {
                    let connection = Connection::new(secure, near, Some(dial));
                    shared.send_to_pump(PumpItem::Dialed(connection));
                }
                Err((errno, why)) => shared.report_failure(DialFailure {
                    dial,
                    errno,
                    why,
                    _plain: near,
                }),
            }
            shared.dials_in_flight.fetch_sub(1, Ordering::SeqCst);
        };
        let thread = std::thread::Builder::new().name("tls-dial".into());
        if let Err(error) = thread.spawn(run) {
            self.shared.dials_in_flight.fetch_sub(1, Ordering::SeqCst);
            return Err(error);
        }
        Ok((dial, far))
    }

    /// Returns and clears the pending events.
    pub fn take_events(&self) -> SocketEvents {
        std::mem::take(&mut lock(&self.shared.socket_events))
    }

    /// For handshakes from now on. Where an error is returned, all stays as it was.
    pub fn set_tls(&self, listening: &TlsSettings) -> Result<(), String> {
        if let Some(handle) = &self.listener_config {
            handle.set(TlsConfig::new(listening, &[])?);
        }
        Ok(())
    }

    /// No wake-up is made after this.
    pub fn clear_wake(&self) {
        *lock(&self.shared.wake) = None;
    }

    /// Ends all connections and threads.
    pub fn close(&self) {
        self.shared.closing.store(true, Ordering::SeqCst);
        self.shared.wake_pump();
        if let Some(thread) = lock(&self.thread).take() {
            thread.join().expect("a panic aborts the process");
        }
        self.clear_wake();
    }
}

impl Shared {
    fn wake_pump(&self) {
        // Fails only if the pump's poll is gone, and then nothing matters any more.
        let _ = self.waker.wake();
    }

    fn send_to_pump(&self, item: PumpItem) {
        lock(&self.inbox).push(item);
        self.wake_pump();
    }

    fn report_failure(&self, failed: DialFailure) {
        self.push_event(|socket_events| socket_events.failed.push(failed));
    }

    fn push_event(&self, add: impl FnOnce(&mut SocketEvents)) {
        add(&mut lock(&self.socket_events));
        if let Some(wake) = &*lock(&self.wake) {
            wake();
        }
    }
}

/// A connection that has shaken hands; or why there is none, with the system's number for that or 0.
fn connect(destination: &Destination, config: &DialConfig) -> Result<Socket, (i32, String)> {
    let Destination {
        address,
        server_name,
        local,
    } = destination;
    let name =
        ServerName::try_from(server_name.clone()).map_err(|error| (0, format!("tls: {error}")))?;
    let (target, socket) = match address {
        Address::Tcp { host, port } if host.contains(':') => (
            format!("tcp [{host}]:{port}"),
            connect_tcp(host, *port, *local),
        ),
        Address::Tcp { host, port } => (
            format!("tcp {host}:{port}"),
            connect_tcp(host, *port, *local),
        ),
        Address::Unix(path) => (
            format!("unix {}", path.display()),
            mio::net::UnixStream::connect(path).map(Socket::Unix),
        ),
    };
    let socket = socket.map_err(|error| {
        let why = format!("dial {target}: {}", connect_error_text(&error));
        (error.raw_os_error().unwrap_or(0), why)
    })?;
    client_handshake(socket, config, name).map_err(|why| (0, why))
}

/// Words a system error as Go does: "connect: connection refused".
fn connect_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    match text.split_once(" (os error") {
        Some((cause, _)) => format!("connect: {}", cause.to_lowercase()),
        None => text,
    }
}

fn connect_tcp(host: &str, port: u16, local: Option<IpAddr>) -> io::Result<Socket> {
    let mut failure = io::Error::new(ErrorKind::NotFound, "no such host");
    let addresses = crate::sys::dns::addresses_of(host)
        .map_err(|error| io::Error::other(format!("lookup {host}: {error}")))?;
    for address in addresses {
        match connect_to(SocketAddr::new(address, port), local) {
            Ok(socket) => return Ok(socket),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

fn connect_to(address: SocketAddr, local: Option<IpAddr>) -> io::Result<Socket> {
    let domain = Domain::for_address(address);
    let socket = RawSocket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    if let Some(local) = local {
        socket.bind(&SocketAddr::new(local, 0).into())?;
    }
    socket.connect_timeout(&address.into(), CONNECT_TIMEOUT)?;
    socket.set_nonblocking(true)?;
    let stream = mio::net::TcpStream::from_std(socket.into());
    prepare(&stream);
    Ok(Socket::Tcp(stream))
}

fn client_handshake(
    mut socket: Socket,
    config: &DialConfig,
    name: ServerName<'static>,
) -> Result<Socket, String> {
    let to_text = |error: io::Error| error.to_string();
    let mut poll = Poll::new().map_err(to_text)?;
    socket.register(poll.registry(), WAKER).map_err(to_text)?;
    let mut stream = TlsStream::dial(socket, config, name).map_err(|error| error.to_string())?;
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let mut events = Events::with_capacity(1);
    loop {
        match stream.handshake() {
            Ok(HandshakeProgress::Done) => break,
            Ok(HandshakeProgress::WouldBlock) => {}
            Err(failure) => return Err(describe_failure(failure, true).0),
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err("tls: handshake: i/o timeout".into());
        }
        match poll.poll(&mut events, Some(left)) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(to_text(error)),
            _ => {}
        }
    }
    let mut socket = Socket::Tls(Box::new(stream));
    // The pump registers it anew.
    socket.deregister(poll.registry()).map_err(to_text)?;
    Ok(socket)
}

/// This side's end of a plain connection, and JavaScript's.
fn plain_pair() -> io::Result<(Socket, OwnedFd)> {
    let (near, far) = UnixStream::pair()?;
    near.set_nonblocking(true)?;
    let near = mio::net::UnixStream::from_std(near);
    Ok((Socket::Unix(near), far.into()))
}

/// See the module.
struct Pump {
    poll: Poll,
    shared: Arc<Shared>,
    handshakes: Option<HandshakePool>,
    listeners: Vec<OpenListener>,
    connections: HashMap<usize, Connection>,
    next: usize,
    /// Connections that may have something to move.
    busy: Vec<usize>,
    /// Clients may wait to be accepted.
    accept_pending: bool,
    buffer: Vec<u8>,
}

impl Pump {
    fn run(mut self) {
        let mut events = Events::with_capacity(256);
        while !self.shared.closing.load(Ordering::SeqCst) {
            let timeout = if self.busy.is_empty() {
                self.accept_pending.then_some(ACCEPT_RETRY_INTERVAL)
            } else {
                Some(Duration::ZERO)
            };
            if let Err(error) = self.poll.poll(&mut events, timeout) {
                assert!(
                    error.kind() == ErrorKind::Interrupted,
                    "poll failed: {error}"
                );
                continue;
            }
            for event in &events {
                self.handle_event(event);
            }
            let items = std::mem::take(&mut *lock(&self.shared.inbox));
            for item in items {
                self.register_item(item);
            }
            self.accept();
            self.take_handshakes();
            for id in std::mem::take(&mut self.busy) {
                self.transfer(id);
            }
        }
    }

    fn handle_event(&mut self, event: &Event) {
        let Some(index) = event.token().0.checked_sub(FIRST_CONNECTION_TOKEN) else {
            self.accept_pending |= event.token() == LISTENERS;
            return;
        };
        let id = index / 2;
        if let Some(connection) = self.connections.get_mut(&id) {
            let flow = if index % 2 == 0 {
                &mut connection.incoming
            } else {
                &mut connection.outgoing
            };
            flow.ready |= event.is_readable();
            flow.eof_pending |= event.is_read_closed();
            if index % 2 == 1 && event.is_write_closed() {
                connection.start_linger();
            }
            connection.mark_busy(id, &mut self.busy);
        }
    }

    fn register_item(&mut self, item: PumpItem) {
        match item {
            PumpItem::Dialed(connection) => self.add(connection),
            PumpItem::Listener(mut open) => {
                let registered = open.listener.register(self.poll.registry(), LISTENERS);
                registered.expect("the listener can be registered");
                self.listeners.push(open);
                self.accept_pending = true;
            }
        }
    }

    fn accept(&mut self) {
        let Some(handshakes) = self.handshakes.as_mut().filter(|_| self.accept_pending) else {
            return;
        };
        for (listener, open) in self.listeners.iter().enumerate() {
            loop {
                if self.connections.len() + handshakes.pending >= CONNECTIONS_MAX {
                    return;
                }
                match open.listener.accept() {
                    Ok((socket, remote)) => handshakes.submit(AcceptedConnection {
                        socket,
                        remote,
                        listener,
                        accepts_plain: false,
                        checks_host: open.checks_hosts,
                    }),
                    Err(error) => match error.kind() {
                        ErrorKind::WouldBlock => break,
                        ErrorKind::Interrupted | ErrorKind::ConnectionAborted => {}
                        // No file descriptor or memory: clients in the backlog wait until there is.
                        _ => return,
                    },
                }
            }
        }
        self.accept_pending = false;
    }

    fn take_handshakes(&mut self) {
        let outcomes = self.handshakes.as_mut().map(HandshakePool::take_outcomes);
        for outcome in outcomes.into_iter().flatten() {
            match outcome {
                HandshakeOutcome::Closed => {}
                HandshakeOutcome::Rejected(rejected) => {
                    self.shared
                        .push_event(|socket_events| socket_events.rejected.push(*rejected));
                }
                HandshakeOutcome::Admitted(admitted) => {
                    // Without a file descriptor it goes as it has come.
                    let Ok((near, plain)) = plain_pair() else {
                        continue;
                    };
                    self.add(Connection::new(admitted.socket, near, None));
                    let accepted = Accepted {
                        plain,
                        listener: admitted.listener,
                        remote: admitted.remote,
                    };
                    self.shared
                        .push_event(|socket_events| socket_events.accepted.push(accepted));
                }
            }
        }
    }

    fn add(&mut self, mut connection: Connection) {
        let id = self.next;
        self.next += 1;
        let registry = self.poll.registry();
        let token = FIRST_CONNECTION_TOKEN + id * 2;
        let registered = connection
            .secure
            .register(registry, Token(token))
            .and_then(|()| connection.plain.register(registry, Token(token + 1)));
        if registered.is_ok() {
            connection.mark_busy(id, &mut self.busy);
            self.connections.insert(id, connection);
        }
    }

    fn transfer(&mut self, id: usize) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.is_busy = false;
        match connection.transfer(&mut self.buffer) {
            Ok(true) => connection.mark_busy(id, &mut self.busy),
            // JavaScript sends no more, and so wants no more either.
            Ok(false) if connection.outgoing.ended => {
                self.connections.remove(&id);
            }
            Ok(false) => {}
            Err(error) => {
                let broken = self.connections.remove(&id).expect("the connection exists");
                if let Some(dial) = broken.dial {
                    self.shared.report_failure(DialFailure {
                        dial,
                        errno: error.raw_os_error().unwrap_or(0),
                        why: error.to_string(),
                        _plain: broken.plain,
                    });
                }
            }
        }
    }
}

struct Connection {
    secure: Socket,
    plain: Socket,
    /// Its number, if it was dialled.
    dial: Option<u32>,
    incoming: Flow,
    outgoing: Flow,
    /// It is in `busy`.
    is_busy: bool,
}

impl Connection {
    fn new(secure: Socket, plain: Socket, dial: Option<u32>) -> Connection {
        // What came with the end of the handshake has been read already: no event tells of it.
        let incoming = Flow {
            ready: true,
            ..Flow::default()
        };
        Connection {
            secure,
            plain,
            dial,
            incoming,
            outgoing: Flow::default(),
            is_busy: false,
        }
    }

    fn mark_busy(&mut self, id: usize, busy: &mut Vec<usize>) {
        if !std::mem::replace(&mut self.is_busy, true) {
            busy.push(id);
        }
    }

    /// Nobody waits for it any more.
    fn start_linger(&mut self) {
        if let Socket::Tls(stream) = &mut self.secure
            && let Socket::Tcp(tcp) = stream.socket_mut()
        {
            // Where that cannot be set, the connection ends when the other side does.
            let _ = SockRef::from(&*tcp).set_tcp_user_timeout(Some(LINGER));
        }
    }

    /// Moves a buffer each way at most. `true`: there may be more. An error is one of the side with TLS.
    fn transfer(&mut self, buffer: &mut [u8]) -> io::Result<bool> {
        let (secure, plain) = (&mut self.secure, &mut self.plain);
        let Ok(mut more) = self.outgoing.transfer(plain, secure, buffer) else {
            // JavaScript has closed its end and not read all.
            self.outgoing.ended = true;
            return Ok(false);
        };
        // If the other side takes no more, it may have said why.
        self.incoming.ready |= self.outgoing.ended;
        more |= self.incoming.transfer(secure, plain, buffer)?;
        Ok(more)
    }
}

/// One way of a connection.
#[derive(Default)]
struct Flow {
    /// Read, and not taken yet.
    unsent: Vec<u8>,
    /// There may be something to read.
    ready: bool,
    /// The end is known to be among that: a short read does not mean that nothing more comes.
    eof_pending: bool,
    /// The end has been passed on.
    ended: bool,
}

impl Flow {
    /// Moves a buffer at most. `true`: there may be more. An error is one of `from`.
    fn transfer(
        &mut self,
        from: &mut Socket,
        to: &mut Socket,
        buffer: &mut [u8],
    ) -> io::Result<bool> {
        if !self.unsent.is_empty() {
            let unsent = std::mem::take(&mut self.unsent);
            self.write_or_buffer(&unsent, to);
        }
        if self.ended || !self.ready || !self.unsent.is_empty() {
            return Ok(false);
        }
        match from.read(buffer) {
            Ok(0) => {
                to.shutdown_write();
                self.ended = true;
            }
            Ok(count) => {
                self.ready = count == buffer.len() || self.eof_pending;
                self.write_or_buffer(&buffer[..count], to);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.ready = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(self.ready && !self.ended && self.unsent.is_empty())
    }

    /// What is not taken now is held; who has gone takes nothing.
    fn write_or_buffer(&mut self, bytes: &[u8], to: &mut Socket) {
        match write_some(to, bytes) {
            Some(count) => self.unsent.extend_from_slice(&bytes[count..]),
            None => self.ended = true,
        }
    }
}

/// A panic aborts the process, so a poisoned lock is never seen.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
