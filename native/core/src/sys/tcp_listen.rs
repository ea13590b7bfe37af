//! Opens non-blocking TCP listeners. The launcher includes this file too.

use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, ToSocketAddrs};

const BACKLOG: i32 = 4096;

/// Listens on a TCP address as Go does. "0.0.0.0", "::" and an empty host mean all IPv4 and IPv6 addresses. A host name
/// means its first IPv4 address, or its first address if it has no IPv4 address.
pub fn listen_tcp(host: &str, port: u16, shared: bool) -> io::Result<TcpListener> {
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
        // "localhost" must work even without a resolver.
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

fn bind_tcp(address: SocketAddr, shared: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(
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
    Ok(socket.into())
}
