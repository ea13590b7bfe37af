//! Sockets: listening ones, and accepted ones of any kind.

use super::http1::relay::Tunnel;
use crate::tls::TlsStream;
use mio::event::Source;
use mio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use mio::{Interest, Registry, Token};
use socket2::{Domain, Protocol, SockAddr, SockRef, Socket as RawSocket, TcpKeepalive, Type};
use std::io::{self, Read, Write};
use std::mem::MaybeUninit;
use std::net::{IpAddr, Shutdown, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

const BACKLOG: i32 = 4096;
/// Go's own interval for probes of idle connections.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// Where to listen.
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

/// An address that cannot be listened on.
#[derive(Debug)]
pub struct ListenError {
    /// As Go words it: `listen tcp 127.0.0.1:2379: bind`.
    pub what: String,
    pub cause: io::Error,
}

impl Listener {
    /// With `shared` other processes may listen on a TCP address, too.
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

    /// "127.0.0.1:2379", with the port that the system chose for 0; of a Unix socket its path.
    pub fn local_address(&self) -> String {
        match self {
            Listener::Tcp(listener) => listener
                .local_addr()
                .map_or_else(|error| error.to_string(), |addr| addr.to_string()),
            Listener::Unix(_, path) => path.display().to_string(),
        }
    }

    /// The next connection and its address, if one waits.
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

impl Drop for Listener {
    fn drop(&mut self) {
        if let Listener::Unix(_, path) = self {
            // It may have been removed already, and nothing depends on it.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// As etcd opens one: what stands at the path, mostly a socket that a killed server has left there, goes.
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

/// As Go listens: "0.0.0.0", "::" and no host at all mean every address of both families, and a name means its first
/// IPv4 address, or its first one if it has none.
fn open_tcp(host: &str, port: u16, shared: bool) -> io::Result<Listener> {
    let ip: Option<IpAddr> = host.parse().ok();
    if host.is_empty() || ip.is_some_and(|ip| ip.is_unspecified()) {
        let any_ipv4 = SocketAddr::from(([0u8; 4], port));
        return match bind_tcp(SocketAddr::from(([0u16; 8], port)), shared) {
            Err(error) if has_no_ipv6(&error) && ip.is_none_or(|ip| ip.is_ipv4()) => {
                bind_tcp(any_ipv4, shared)
            }
            result => result,
        };
    }
    let addresses: Vec<SocketAddr> = match (host, port).to_socket_addrs() {
        Ok(addresses) => addresses.collect(),
        // The one name that means something without any resolver.
        Err(_) if host == "localhost" => vec![SocketAddr::from(([127, 0, 0, 1], port))],
        Err(error) => return Err(error),
    };
    let ipv4 = addresses.iter().find(|address| address.is_ipv4());
    match ipv4.or(addresses.first()) {
        Some(address) => bind_tcp(*address, shared),
        None => Err(io::Error::new(
            io::ErrorKind::AddrNotAvailable,
            "no such host",
        )),
    }
}

fn has_no_ipv6(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable
        || error.raw_os_error() == Some(libc::EAFNOSUPPORT)
}

fn bind_tcp(address: SocketAddr, shared: bool) -> io::Result<Listener> {
    let socket = RawSocket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(shared)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SockAddr::from(address))?;
    socket.listen(BACKLOG)?;
    Ok(Listener::Tcp(TcpListener::from_std(socket.into())))
}

/// Options that make connections fast and dead clients seen. A socket that refuses one still works.
///
/// TCP_USER_TIMEOUT is none of them: it also ends connections whose client reads nothing for so long. grpc-go sets it on
/// plain TCP connections alone, and etcd's come through a multiplexer.
pub fn prepare(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    let socket = SockRef::from(stream);
    let _ = socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE)
            .with_interval(KEEPALIVE),
    );
}

/// An IPv4 client of a socket for both families has its IPv4 address.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// A connected socket.
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Tls(Box<TlsStream>),
    /// Of a client within the edge, of whom no event tells.
    Relay(Box<Tunnel>),
}

impl Socket {
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let interests = Interest::READABLE | Interest::WRITABLE;
        match self {
            Socket::Tcp(stream) => stream.register(registry, token, interests),
            Socket::Unix(stream) => stream.register(registry, token, interests),
            Socket::Tls(stream) => stream.socket_mut().register(registry, token),
            Socket::Relay(_) => Ok(()),
        }
    }

    /// Its events go to nobody, until it is registered again.
    pub fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        match self {
            Socket::Tcp(stream) => stream.deregister(registry),
            Socket::Unix(stream) => stream.deregister(registry),
            Socket::Tls(stream) => stream.socket_mut().deregister(registry),
            Socket::Relay(_) => Ok(()),
        }
    }

    /// The next byte, which is still there for the next read; `None` at the end.
    pub fn peek_byte(&self) -> io::Result<Option<u8>> {
        let mut byte = [MaybeUninit::uninit()];
        let count = match self {
            Socket::Tcp(stream) => SockRef::from(stream).peek(&mut byte)?,
            Socket::Unix(stream) => SockRef::from(stream).peek(&mut byte)?,
            Socket::Tls(_) | Socket::Relay(_) => return Err(io::ErrorKind::Unsupported.into()),
        };
        // SAFETY: the system has written as many bytes as it says.
        Ok((count > 0).then(|| unsafe { byte[0].assume_init() }))
    }

    /// What was written arrives, and then the end.
    pub fn shutdown_write(&mut self) {
        // The peer may be gone already, which is what was wanted.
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
        }
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads until the buffer is full, the socket is empty or it has ended.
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

/// What a read gave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadResult {
    Bytes(usize),
    /// Not now.
    WouldBlock,
    /// The other side sends no more; it may still read.
    End,
    /// The connection is no more.
    Failure,
}

/// Writes once; 0 when the socket takes nothing now, `None` when it has failed.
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
    use std::net::TcpStream;

    fn listener(host: &str) -> Listener {
        let address = Address::Tcp {
            host: host.into(),
            port: 0,
        };
        Listener::open(&address, false).expect("a free port")
    }

    /// The next connection, which is on its way.
    fn accept(listener: &Listener) -> (Socket, String) {
        loop {
            match listener.accept() {
                Ok(accepted) => return accepted,
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
            }
        }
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
