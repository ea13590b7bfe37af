//! Opens TCP connections to hosts of which only some addresses are reachable (RFC 8305). Attempts overlap, so an
//! address that drops packets delays the next one only briefly, and a slow address is never given up for a dead one.
//!
//! `src/platform/base/dial.ts` does the same for Node's sockets, because the client library has no addon.

use super::dns::addresses_of;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use socket2::{Domain, Protocol, Socket, Type};
use std::ffi::CString;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// Time to wait for an address before the next one is tried concurrently.
const HEAD_START: Duration = Duration::from_millis(200);
/// Time to wait after the last attempt has started.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to a host name or IP address, from the IP address `local` if it is given. Both may have an IPv6 zone.
pub fn connect(host: &str, port: u16, local: Option<&str>) -> io::Result<TcpStream> {
    let local = local.map(|local| resolve(local, 0)).transpose()?;
    let addresses = alternate_families(resolve(host, port)?);
    race(&addresses, local.and_then(|all| all.first().copied()))
}

fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let (name, scope) = host
        .split_once('%')
        .map_or((host, 0), |(ip, zone)| (ip, interface_index(zone)));
    let ips =
        addresses_of(name).map_err(|error| io::Error::other(format!("lookup {host}: {error}")))?;
    let with_port = |ip| match ip {
        IpAddr::V4(_) => SocketAddr::new(ip, port),
        IpAddr::V6(ip) => std::net::SocketAddrV6::new(ip, port, 0, scope).into(),
    };
    Ok(ips.into_iter().map(with_port).collect())
}

/// Returns the index of the interface that a zone identifies by name or by number, or 0 if there is none.
fn interface_index(zone: &str) -> u32 {
    let name = CString::new(zone).unwrap_or_default();
    // SAFETY: `name` is a C string that outlives the call.
    match unsafe { libc::if_nametoindex(name.as_ptr()) } {
        0 => zone.parse().unwrap_or(0),
        index => index,
    }
}

/// Puts the first address of each family before the second of either, and so on.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut counts = [0, 0];
    let mut ranked = Vec::new();
    for address in addresses {
        let count = &mut counts[usize::from(address.is_ipv6())];
        *count += 1;
        ranked.push((*count, address));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

/// Returns the first connection that is established. If all addresses fail, returns the error of the first.
fn race(addresses: &[SocketAddr], local: Option<SocketAddr>) -> io::Result<TcpStream> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(8);
    let mut attempts = Vec::new();
    for (index, &address) in addresses.iter().enumerate() {
        attempts.push(start(address, local, &poll, Token(index)));
        // Only the latest attempt holds back the next one. After the last has started, all of them are awaited.
        let is_last = index + 1 == addresses.len();
        let (first_awaited, wait) = if is_last {
            (0, TIMEOUT)
        } else {
            (index, HEAD_START)
        };
        let deadline = Instant::now() + wait;
        while attempts[first_awaited..].iter().any(Result::is_ok)
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            match poll.poll(&mut events, Some(left)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                result => result?,
            }
            for Token(ready) in events.iter().map(mio::event::Event::token) {
                let Ok(stream) = &mut attempts[ready] else {
                    continue;
                };
                if let Some(error) = stream.take_error()? {
                    attempts[ready] = Err(error);
                } else if stream.peer_addr().is_ok() {
                    poll.registry().deregister(stream)?;
                    return attempts.swap_remove(ready);
                }
            }
        }
    }
    if attempts.iter().any(Result::is_ok) {
        return Err(io::Error::new(ErrorKind::TimedOut, "i/o timeout"));
    }
    let first = attempts.into_iter().next();
    first.unwrap_or_else(|| Err(io::Error::other("no such host")))
}

fn start(
    address: SocketAddr,
    local: Option<SocketAddr>,
    poll: &Poll,
    token: Token,
) -> io::Result<TcpStream> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    socket.set_nonblocking(true)?;
    if let Some(local) = local {
        socket.bind(&local.into())?;
    }
    match socket.connect(&address.into()) {
        Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => {}
        result => result?,
    }
    let mut stream = TcpStream::from_std(socket.into());
    poll.registry()
        .register(&mut stream, token, Interest::WRITABLE)?;
    Ok(stream)
}
