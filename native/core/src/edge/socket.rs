//! Listening sockets and connected sockets: TCP, Unix, TLS and in-memory relays.

use super::channel::Channel;
use super::tunnel::Tunnel;
use crate::sys::tcp_listen::listen_tcp;
use crate::tls::TlsStream;
use mio::event::Source;
use mio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use mio::{Interest, Registry, Token};
use socket2::{SockRef, TcpKeepalive};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// TCP keepalive interval. This is Go's default.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// An address to listen on.
#[derive(Clone, Debug)]
pub enum Address {
    Tcp { host: String, port: u16 },
    Unix(PathBuf),
}

/// A listening socket.
pub enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

/// A failure to listen on an address.
#[derive(Debug)]
pub struct ListenError {
    /// The failed operation, in Go's wording: `listen tcp 127.0.0.1:2379: bind`.
    pub what: String,
    pub cause: io::Error,
}

/// The sockets from `Listener::reserve` that have not been taken over, by host and port.
type Reserved = BTreeMap<(String, u16), std::net::TcpListener>;

fn reserved() -> MutexGuard<'static, Reserved> {
    static RESERVED: Mutex<Reserved> = Mutex::new(BTreeMap::new());
    RESERVED.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Listener {
    /// Listens on an unshared address, so that connections wait for the next `open` of it. That call reports any error.
    /// `opened` is a socket that already listens there.
    pub fn reserve(host: String, port: u16, opened: Option<std::net::TcpListener>) {
        if let Some(listener) = opened.or_else(|| listen_tcp(&host, port, false).ok()) {
            reserved().insert((host, port), listener);
        }
    }

    /// Opens a listener. With `shared`, other processes may listen on the same TCP address.
    pub fn open(address: &Address, shared: bool) -> Result<Listener, ListenError> {
        match address {
            Address::Tcp { host, port } => open_tcp(host, *port, shared).map_err(|cause| {
                let host = if host.contains(':') {
                    format!("[{host}]")
                } else {
                    host.clone()
                };
                ListenError {
                    what: format!("listen tcp {host}:{port}: bind"),
                    cause,
                }
            }),
            Address::Unix(path) => open_unix(path),
        }
    }

    /// Like `open`, and registers the listener for events.
    pub fn open_registered(
        address: &Address,
        shared: bool,
        registry: &Registry,
        token: Token,
    ) -> Result<Listener, ListenError> {
        let mut listener = Listener::open(address, shared)?;
        let what = format!("listen {}", listener.local_address());
        listener
            .register(registry, token)
            .map_err(|cause| ListenError { what, cause })?;
        Ok(listener)
    }

    /// Returns the numeric address and the actual port of a TCP listener.
    pub fn bound_tcp_address(&self) -> Option<Address> {
        let Listener::Tcp(listener) = self else {
            return None;
        };
        let address = listener.local_addr().ok()?;
        let host = match address {
            SocketAddr::V6(v6) if v6.scope_id() != 0 => format!("{}%{}", v6.ip(), v6.scope_id()),
            _ => address.ip().to_string(),
        };
        Some(Address::Tcp {
            host,
            port: address.port(),
        })
    }

    /// Returns the bound address, such as "127.0.0.1:2379", with the actual port if 0 was requested. For a Unix socket,
    /// returns its path.
    pub fn local_address(&self) -> String {
        match self {
            Listener::Tcp(listener) => listener
                .local_addr()
                .map_or_else(|error| error.to_string(), |addr| addr.to_string()),
            Listener::Unix(_, path) => path.display().to_string(),
        }
    }

    /// Accepts a pending connection, and returns it with its remote address.
    pub fn accept(&self) -> io::Result<(Socket, String)> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, remote) = listener.accept()?;
                prepare(&stream);
                Ok((Socket::Tcp(stream), canonical(remote).to_string()))
            }
            Listener::Unix(listener, _) => {
                let (stream, _) = listener.accept()?;
                Ok((Socket::Unix(stream), "@".into()))
            }
        }
    }

    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        match self {
            Listener::Tcp(listener) => listener.register(registry, token, Interest::READABLE),
            Listener::Unix(listener, _) => listener.register(registry, token, Interest::READABLE),
        }
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Listener::Tcp(listener) => listener.as_fd(),
            Listener::Unix(listener, _) => listener.as_fd(),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Listener::Unix(_, path) = self {
            // Ignore errors: the file may already be gone, and nothing depends on its removal.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// Listens on a Unix socket. As in etcd, any file at the path is removed first. It is usually a stale socket left by a
/// killed server.
fn open_unix(path: &Path) -> Result<Listener, ListenError> {
    let error = |what, cause| ListenError { what, cause };
    match std::fs::remove_file(path) {
        Err(cause) if cause.kind() != io::ErrorKind::NotFound => {
            return Err(error(format!("remove {}", path.display()), cause));
        }
        _ => {}
    }
    UnixListener::bind(path)
        .map(|listener| Listener::Unix(listener, path.to_owned()))
        .map_err(|cause| error(format!("listen unix {}: bind", path.display()), cause))
}

fn open_tcp(host: &str, port: u16, shared: bool) -> io::Result<Listener> {
    let reservation = reserved().remove(&(host.to_owned(), port));
    let listener = reservation.map_or_else(|| listen_tcp(host, port, shared), Ok)?;
    Ok(Listener::Tcp(TcpListener::from_std(listener)))
}

/// Enables TCP_NODELAY for low latency and TCP keepalive to detect dead clients. Errors are ignored, because the socket
/// works without these options.
///
/// TCP_USER_TIMEOUT is deliberately not set, because it also closes connections whose client stops reading for that
/// long. grpc-go sets it only on raw TCP connections, and etcd's connections come through a multiplexer.
pub fn prepare(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    let socket = SockRef::from(stream);
    let _ = socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE)
            .with_interval(KEEPALIVE),
    );
}

/// Converts an IPv4-mapped address from a dual-stack socket to a plain IPv4 address.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// A connected socket.
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Tls(Box<TlsStream>),
    /// The in-memory socket of a virtual client (see `server/relay.rs`). It produces no poll events.
    Relay(Box<Tunnel>),
    /// An in-memory connection to the HTTP server. It produces no poll events either.
    Channel(Box<Channel>),
}

impl Socket {
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let interests = Interest::READABLE | Interest::WRITABLE;
        match self {
            Socket::Tcp(stream) => stream.register(registry, token, interests),
            Socket::Unix(stream) => stream.register(registry, token, interests),
            Socket::Tls(stream) => stream.socket_mut().register(registry, token),
            Socket::Relay(_) | Socket::Channel(_) => Ok(()),
        }
    }

    /// Stops poll events for this socket until it is registered again.
    pub fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        match self {
            Socket::Tcp(stream) => stream.deregister(registry),
            Socket::Unix(stream) => stream.deregister(registry),
            Socket::Tls(stream) => stream.socket_mut().deregister(registry),
            Socket::Relay(_) | Socket::Channel(_) => Ok(()),
        }
    }

    /// Returns the next byte without consuming it, or `None` at end of stream.
    pub fn peek_byte(&self) -> io::Result<Option<u8>> {
        let mut byte = [MaybeUninit::uninit()];
        let count = match self {
            Socket::Tcp(stream) => SockRef::from(stream).peek(&mut byte)?,
            Socket::Unix(stream) => SockRef::from(stream).peek(&mut byte)?,
            Socket::Tls(_) | Socket::Relay(_) | Socket::Channel(_) => {
                return Err(io::ErrorKind::Unsupported.into());
            }
        };
        // SAFETY: the kernel initialized `count` bytes.
        Ok((count > 0).then(|| unsafe { byte[0].assume_init() }))
    }

    /// Half-closes the socket. The remote side receives all written data and then end of stream.
    pub fn shutdown_write(&mut self) {
        // Ignore errors: the remote side may already have disconnected.
        let _ = match self {
            Socket::Tcp(stream) => stream.shutdown(Shutdown::Write),
            Socket::Unix(stream) => stream.shutdown(Shutdown::Write),
            Socket::Tls(stream) => {
                stream.close_notify();
                return stream.socket_mut().shutdown_write();
            }
            Socket::Relay(tunnel) => {
                tunnel.ended = true;
                Ok(())
            }
            Socket::Channel(channel) => return channel.shutdown_write(),
        };
    }
}

impl Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => stream.read(into),
            Socket::Unix(stream) => stream.read(into),
            Socket::Tls(stream) => stream.read(into),
            Socket::Relay(tunnel) => tunnel.read(into),
            Socket::Channel(channel) => channel.read(into),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => stream.write(bytes),
            Socket::Unix(stream) => stream.write(bytes),
            Socket::Tls(stream) => stream.write(bytes),
            Socket::Relay(tunnel) => tunnel.write(bytes),
            Socket::Channel(channel) => channel.write(bytes),
        }
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads once from the socket, retrying if the read is interrupted.
pub fn read_some(socket: &mut Socket, into: &mut [u8]) -> ReadResult {
    loop {
        match socket.read(into) {
            Ok(0) => return ReadResult::End,
            Ok(count) => return ReadResult::Bytes(count),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return ReadResult::WouldBlock;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return ReadResult::Failure,
        }
    }
}

/// The result of a non-blocking read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadResult {
    Bytes(usize),
    /// No data is available now.
    WouldBlock,
    /// End of stream. The remote side may still be reading.
    End,
    /// The connection has failed.
    Failure,
}

/// Writes once and returns the number of bytes written, which is 0 if the socket would block. Returns `None` if the
/// socket has failed.
pub fn write_some(socket: &mut impl Write, bytes: &[u8]) -> Option<usize> {
    loop {
        match socket.write(bytes) {
            Ok(count) => return Some(count),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Some(0),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::wait_for;
    use std::net::{IpAddr, TcpStream};

    fn listener(host: &str) -> Listener {
        let address = Address::Tcp {
            host: host.into(),
            port: 0,
        };
        Listener::open(&address, false).expect("a free port")
    }

    /// Spins until the pending connection has been accepted.
    fn accept(listener: &Listener) -> (Socket, String) {
        wait_for(|| match listener.accept() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            accepted => Some(accepted.expect("accept")),
        })
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn enables_tcp_keepalive_but_no_user_timeout() {
        let listener = listener("127.0.0.1");
        let _client = TcpStream::connect(listener.local_address()).expect("listening");
        let (socket, _) = accept(&listener);
        let Socket::Tcp(stream) = &socket else {
            panic!("expected a TCP socket");
        };
        let socket = SockRef::from(stream);
        assert_eq!(socket.tcp_user_timeout().expect("known"), None);
        assert!(
            socket.keepalive().expect("known"),
            "keepalive detects dead clients"
        );
    }

    #[test]
    fn wildcard_address_listens_on_ipv4_and_ipv6() {
        let families: &[&str] = match std::net::TcpListener::bind("[::1]:0") {
            Ok(_) => &["127.0.0.1", "::1"],
            Err(_) => &["127.0.0.1"],
        };
        for host in ["0.0.0.0", "", "::"] {
            if host == "::" && families.len() == 1 {
                continue;
            }
            let listener = listener(host);
            let port = match &listener {
                Listener::Tcp(tcp) => tcp.local_addr().expect("bound").port(),
                Listener::Unix(..) => unreachable!(),
            };
            for family in families {
                let ip: IpAddr = family.parse().expect("an address");
                let client = TcpStream::connect((ip, port)).expect("listening");
                let (_, remote) = accept(&listener);
                assert_eq!(remote, client.local_addr().expect("connected").to_string());
            }
        }
    }

    #[test]
    fn does_not_fall_back_to_ipv4_when_the_port_is_in_use() {
        let taken = listener("0.0.0.0");
        let Listener::Tcp(tcp) = &taken else {
            unreachable!();
        };
        let address = Address::Tcp {
            host: "0.0.0.0".into(),
            port: tcp.local_addr().expect("bound").port(),
        };
        let error = Listener::open(&address, false).err().expect("in use");
        assert_eq!(error.cause.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn replaces_a_stale_unix_socket() {
        let path = std::env::temp_dir().join(format!("edge-socket-{}", std::process::id()));
        let address = Address::Unix(path.clone());
        drop(std::os::unix::net::UnixListener::bind(&path).expect("free"));
        assert!(path.exists());
        let listener = Listener::open(&address, false).expect("the socket is stale");
        let _client = std::os::unix::net::UnixStream::connect(&path).expect("listening");
        assert_eq!(accept(&listener).1, "@");
        drop(listener);
        assert!(!path.exists(), "the file is removed with its listener");
        std::fs::create_dir(&path).expect("free");
        let error = Listener::open(&address, false)
            .err()
            .expect("a directory is not removed");
        std::fs::remove_dir(&path).expect("still there");
        assert_eq!(error.what, format!("remove {}", path.display()));
    }
}
