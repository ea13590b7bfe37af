//! TLS connections for JavaScript, which reads and writes plaintext on a Unix socket. Used for HTTP requests between
//! peers and by our own clients. The streams of Raft messages bypass this relay: `dial_direct` and `detach` hand their
//! connections to a `PeerSocket`.
//!
//! The JavaScript thread calls `TlsSockets`: `listen` and `dial` create connections, and `take_events` returns what has
//! happened after each wake-up. `Pump` copies the data of all connections on its own thread. Incoming handshakes run in
//! a pool (`tls/handshake_pool.rs`), and each outgoing one on a short-lived thread.
//!
//! Resources are bounded by `CONNECTIONS_MAX` and `DIALS_MAX`. A connection holds at most one buffer per direction, and
//! stops reading in that direction until the buffer has been written.

use crate::edge::socket::{Address, ListenError, Listener, Socket, prepare, write_some};
use crate::peer::{Failure, PeerSocket};
use crate::sync::lock;
use crate::tls::{
    AcceptedConnection, HANDSHAKE_TIMEOUT, HandshakeOutcome, HandshakePool, HandshakeProgress,
    Revocations, TlsConfig, TlsConfigHandle, TlsSettings, TlsStream, describe_failure,
};
use mio::event::Event;
use mio::{Events, Poll, Token, Waker};
use rustls::pki_types::ServerName;
use socket2::SockRef;
use std::collections::HashMap;
use std::io::{self, ErrorKind, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub use crate::tls::{DialConfig, Rejected};

/// Maximum number of connections. Further clients wait in the listen backlog.
const CONNECTIONS_MAX: usize = 1024;
/// Maximum number of dials in flight. Further dials fail. It exceeds the size of a peer's connection pool, which a burst
/// of lease renewals fills at once.
const DIALS_MAX: usize = 256;
/// Delay before retrying to accept, while at the connection limit or out of file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(20);
const BUFFER_BYTES: usize = 64 << 10;
/// How long to keep flushing buffered data to the peer after JavaScript closes a connection.
const LINGER: Duration = Duration::from_secs(10);
/// One thread is enough, because peers are few and rarely connect.
const HANDSHAKE_THREADS: usize = 1;

const WAKER: Token = Token(0);
const LISTENERS: Token = Token(1);
/// Each connection has two consecutive tokens from here on: first the TLS socket, then the plaintext socket.
const FIRST_CONNECTION_TOKEN: usize = 2;

/// Events since the last call to `take_events`.
#[derive(Default)]
pub struct SocketEvents {
    pub accepted: Vec<Accepted>,
    pub rejected: Vec<Rejected>,
    pub failed: Vec<DialFailure>,
}

/// An incoming connection that passed the handshake.
pub struct Accepted {
    pub plain: OwnedFd,
    /// Identifies the connection for `detach`.
    pub connection: usize,
    /// Index of the listener, in the order of the calls to `listen`.
    pub listener: usize,
    /// The remote address, as "ip:port".
    pub remote: String,
}

/// An outgoing connection that could not be established or has broken.
pub struct DialFailure {
    pub dial: u32,
    /// The operating system's error number, or 0.
    pub errno: i32,
    pub why: String,
    /// Keeps JavaScript's socket open until this event is consumed, so that JavaScript learns the reason before it sees
    /// the close.
    _plain: Socket,
}

/// Handle that the JavaScript thread uses to listen, dial and collect events.
pub struct TlsSockets {
    shared: Arc<Shared>,
    /// The listeners' configuration, or `None` if incoming connections are not accepted.
    listener_config: Option<TlsConfigHandle>,
    dials: AtomicU32,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// State shared by all threads.
struct Shared {
    waker: Waker,
    inbox: Mutex<Vec<PumpItem>>,
    socket_events: Mutex<SocketEvents>,
    /// Notifies JavaScript that there are events.
    wake: Mutex<Option<Box<dyn Fn() + Send>>>,
    dials_in_flight: AtomicUsize,
    closing: AtomicBool,
}

/// Work that is handed to the pump.
enum PumpItem {
    Listener(OpenListener),
    Dialed(Connection),
    /// A request to hand over the accepted connection with this ID.
    Detach(usize, Arc<PeerSocket>),
}

struct OpenListener {
    listener: Listener,
    checks_hosts: bool,
}

/// The target of a dial.
pub struct Destination {
    pub address: Address,
    /// The host that the server's certificate must be valid for.
    pub server_name: String,
    /// The source address to bind to, if any.
    pub local: Option<String>,
}

impl TlsSockets {
    /// Starts the threads. `listening` configures incoming connections, if there are to be any. `wake` is called when
    /// there are events. Errors use Go's wording.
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

    /// Opens a listener and returns its bound address. With `checks_hosts`, a client's certificate must match its
    /// address. With `shared`, other processes may listen on the same address.
    pub fn listen(
        &self,
        address: &Address,
        shared: bool,
        checks_hosts: bool,
    ) -> Result<String, ListenError> {
        let listener = Listener::open(address, shared)?;
        let bound = listener.local_address();
        self.shared.send_to_pump(PumpItem::Listener(OpenListener {
            listener,
            checks_hosts,
        }));
        Ok(bound)
    }

    /// Starts connecting. Returns the dial's ID and the plaintext socket, which can be written to immediately. A
    /// failure is reported through `SocketEvents`.
    pub fn dial(&self, destination: Destination, config: DialConfig) -> io::Result<(u32, OwnedFd)> {
        let dial = self.dials.fetch_add(1, Ordering::Relaxed);
        let (near, far) = plain_pair()?;
        let shared = self.shared.clone();
        self.start_dial(destination, config, move |connected| match connected {
            Ok(secure) => {
                let connection = Connection::new(secure, near, Some(dial));
                shared.send_to_pump(PumpItem::Dialed(connection));
            }
            Err(Failure { errno, message }) => shared.report_failure(DialFailure {
                dial,
                errno,
                why: message,
                _plain: near,
            }),
        })?;
        Ok((dial, far))
    }

    /// Starts connecting, and hands the connection or the failure to `into`.
    pub fn dial_direct(
        &self,
        destination: Destination,
        config: DialConfig,
        into: &Arc<PeerSocket>,
    ) {
        let socket = into.clone();
        let done = move |connected| socket.connect(connected);
        if let Err(error) = self.start_dial(destination, config, done) {
            into.connect(Err(error.into()));
        }
    }

    /// Hands an accepted connection to `into`. It is closed instead if the remote side has not read earlier output.
    pub fn detach(&self, connection: usize, into: Arc<PeerSocket>) {
        self.shared.send_to_pump(PumpItem::Detach(connection, into));
    }

    /// Connects on a new thread, and calls `done` there.
    fn start_dial(
        &self,
        destination: Destination,
        config: DialConfig,
        done: impl FnOnce(Result<Socket, Failure>) + Send + 'static,
    ) -> io::Result<()> {
        let shared = self.shared.clone();
        if shared.dials_in_flight.fetch_add(1, Ordering::SeqCst) >= DIALS_MAX {
            shared.dials_in_flight.fetch_sub(1, Ordering::SeqCst);
            return Err(io::Error::other("too many concurrent connection attempts"));
        }
        // A peer also sends Raft messages on the connections that it accepts, so the listeners' list applies to dials.
        let revocations = self
            .listener_config
            .as_ref()
            .map(TlsConfigHandle::revocations);
        let run = move || {
            done(connect(
                &destination,
                &config,
                &revocations.unwrap_or_default(),
            ));
            shared.dials_in_flight.fetch_sub(1, Ordering::SeqCst);
        };
        let thread = std::thread::Builder::new().name("tls-dial".into());
        thread.spawn(run).map(drop).inspect_err(|_| {
            self.shared.dials_in_flight.fetch_sub(1, Ordering::SeqCst);
        })
    }

    /// Returns and clears the pending events.
    pub fn take_events(&self) -> SocketEvents {
        std::mem::take(&mut lock(&self.shared.socket_events))
    }

    /// Replaces the configuration for future incoming handshakes, and ends the connections in either direction whose
    /// certificates it revokes. On error, the previous configuration stays in effect.
    pub fn set_tls(&self, listening: &TlsSettings) -> Result<(), String> {
        if let Some(handle) = &self.listener_config {
            handle.set(TlsConfig::new(listening, &[])?);
        }
        Ok(())
    }

    /// Removes the wake-up callback. It is never called after this returns.
    pub fn clear_wake(&self) {
        *lock(&self.shared.wake) = None;
    }

    /// Closes all connections and stops the threads.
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
        // This fails only if the pump has already exited.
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

/// Connects and completes the handshake.
fn connect(
    destination: &Destination,
    config: &DialConfig,
    revocations: &Revocations,
) -> Result<Socket, Failure> {
    let Destination {
        address,
        server_name,
        local,
    } = destination;
    let tls_failure = |message| Failure { errno: 0, message };
    let name = ServerName::try_from(server_name.clone())
        .map_err(|error| tls_failure(format!("tls: {error}")))?;
    let (target, socket) = match address {
        Address::Tcp { host, port } if host.contains(':') => (
            format!("tcp [{host}]:{port}"),
            connect_tcp(host, *port, local.as_deref()),
        ),
        Address::Tcp { host, port } => (
            format!("tcp {host}:{port}"),
            connect_tcp(host, *port, local.as_deref()),
        ),
        Address::Unix(path) => (
            format!("unix {}", path.display()),
            mio::net::UnixStream::connect(path).map(Socket::Unix),
        ),
    };
    let socket = socket.map_err(|error| Failure {
        errno: error.raw_os_error().unwrap_or(0),
        message: format!("dial {target}: {}", connect_error_text(&error)),
    })?;
    client_handshake(socket, config, name, revocations).map_err(tls_failure)
}

/// Formats an operating system error as Go does: "connect: connection refused".
fn connect_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    match text.split_once(" (os error") {
        Some((cause, _)) => format!("connect: {}", cause.to_lowercase()),
        None => text,
    }
}

fn connect_tcp(host: &str, port: u16, local: Option<&str>) -> io::Result<Socket> {
    let stream = crate::sys::dial::connect(host, port, local)?;
    prepare(&stream);
    Ok(Socket::Tcp(stream))
}

fn client_handshake(
    mut socket: Socket,
    config: &DialConfig,
    name: ServerName<'static>,
    revocations: &Revocations,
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
    stream.end_when_revoked(revocations)?;
    let mut socket = Socket::Tls(Box::new(stream));
    // The pump registers the socket with its own poll.
    socket.deregister(poll.registry()).map_err(to_text)?;
    Ok(socket)
}

/// Returns a socket pair: the pump's end and JavaScript's end.
fn plain_pair() -> io::Result<(Socket, OwnedFd)> {
    let (near, far) = UnixStream::pair()?;
    near.set_nonblocking(true)?;
    let near = mio::net::UnixStream::from_std(near);
    Ok((Socket::Unix(near), far.into()))
}

/// The event loop that accepts connections and copies data between their TLS and plaintext sockets.
struct Pump {
    poll: Poll,
    shared: Arc<Shared>,
    handshakes: Option<HandshakePool>,
    listeners: Vec<OpenListener>,
    connections: HashMap<usize, Connection>,
    next: usize,
    /// IDs of the connections that may have data to transfer.
    busy: Vec<usize>,
    /// Whether a listener may have connections waiting to be accepted.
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
            PumpItem::Dialed(connection) => {
                self.add(connection);
            }
            PumpItem::Detach(id, into) => into.connect(self.detach(id).map_err(Failure::from)),
            PumpItem::Listener(mut open) => {
                let registered = open.listener.register(self.poll.registry(), LISTENERS);
                registered.expect("the listener can be registered");
                self.listeners.push(open);
                self.accept_pending = true;
            }
        }
    }

    /// Stops relaying a connection and returns its TLS socket. JavaScript sees its plaintext socket close.
    fn detach(&mut self, id: usize) -> io::Result<Socket> {
        let connection = self.connections.remove(&id);
        // A TLS stream with a blocked write expects the same bytes again, which its new owner does not have.
        let connection = connection.filter(|connection| connection.outgoing.unsent.is_empty());
        let mut secure = connection.ok_or(ErrorKind::ConnectionReset)?.secure;
        secure.deregister(self.poll.registry())?;
        Ok(secure)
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
                        // Out of file descriptors or memory. Clients wait in the backlog until the next retry.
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
                HandshakeOutcome::Closed { .. } => {}
                HandshakeOutcome::Rejected(rejected) => {
                    self.shared
                        .push_event(|socket_events| socket_events.rejected.push(*rejected));
                }
                HandshakeOutcome::Admitted(admitted) => {
                    // Without file descriptors, the connection is dropped.
                    let Ok((near, plain)) = plain_pair() else {
                        continue;
                    };
                    let connection = self.add(Connection::new(admitted.socket, near, None));
                    let accepted = Accepted {
                        plain,
                        connection,
                        listener: admitted.listener,
                        remote: admitted.remote,
                    };
                    self.shared
                        .push_event(|socket_events| socket_events.accepted.push(accepted));
                }
            }
        }
    }

    /// Starts relaying a connection and returns its ID.
    fn add(&mut self, mut connection: Connection) -> usize {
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
        id
    }

    fn transfer(&mut self, id: usize) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.is_busy = false;
        match connection.transfer(&mut self.buffer) {
            Ok(true) => connection.mark_busy(id, &mut self.busy),
            // JavaScript has finished sending, which means that it has closed the connection.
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
    /// The dial's ID, for an outgoing connection.
    dial: Option<u32>,
    incoming: Flow,
    outgoing: Flow,
    /// Whether the connection is in `Pump::busy`.
    is_busy: bool,
}

impl Connection {
    fn new(secure: Socket, plain: Socket, dial: Option<u32>) -> Connection {
        // Data that arrived with the end of the handshake is already buffered, so no event will announce it.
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

    /// Limits the time for flushing to `LINGER`, after JavaScript has closed its end.
    fn start_linger(&mut self) {
        if let Socket::Tls(stream) = &mut self.secure
            && let Socket::Tcp(tcp) = stream.socket_mut()
        {
            // If this fails, the connection lasts until the remote side closes it.
            let _ = SockRef::from(&*tcp).set_tcp_user_timeout(Some(LINGER));
        }
    }

    /// Transfers at most one buffer in each direction. Returns true if there may be more. Errors come from the TLS
    /// socket.
    fn transfer(&mut self, buffer: &mut [u8]) -> io::Result<bool> {
        let (secure, plain) = (&mut self.secure, &mut self.plain);
        let Ok(mut more) = self.outgoing.transfer(plain, secure, buffer) else {
            // JavaScript closed its end with data still unread.
            self.outgoing.ended = true;
            return Ok(false);
        };
        // If the remote side no longer accepts data, it may have sent an alert with the reason.
        self.incoming.ready |= self.outgoing.ended;
        more |= self.incoming.transfer(secure, plain, buffer)?;
        Ok(more)
    }
}

/// One direction of a connection.
#[derive(Default)]
struct Flow {
    /// Bytes that were read but not yet written.
    unsent: Vec<u8>,
    /// Whether the source may be readable.
    ready: bool,
    /// The source has reported EOF, so reading must continue after a short read until the EOF is consumed.
    eof_pending: bool,
    /// The EOF has been forwarded, or the destination is gone.
    ended: bool,
}

impl Flow {
    /// Transfers at most one buffer. Returns true if there may be more. Errors come from `from`.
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

    /// Writes `bytes` and buffers what the socket does not accept. Ends the flow if the write fails.
    fn write_or_buffer(&mut self, bytes: &[u8], to: &mut Socket) {
        match write_some(to, bytes) {
            Some(count) => self.unsent.extend_from_slice(&bytes[count..]),
            None => self.ended = true,
        }
    }
}

#[cfg(test)]
mod tests;
