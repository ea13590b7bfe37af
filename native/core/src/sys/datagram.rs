//! Sends single datagrams to local Unix sockets: readiness notifications to systemd (sd_notify(3)), and log lines to
//! its journal.

use std::io::{self, ErrorKind};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Sends `datagram` to `socket`, which is a path or, on Linux, `@` followed by an abstract socket name. Returns false
/// if the receiver's queue stayed full for `wait`. An empty datagram is not sent; the call then only checks that a
/// receiver is listening.
pub fn send(socket: &str, datagram: &[u8], wait: Duration) -> io::Result<bool> {
    let sender = UnixDatagram::unbound()?;
    if wait.is_zero() {
        sender.set_nonblocking(true)?;
    } else {
        sender.set_write_timeout(Some(wait))?;
    }
    sender.connect_addr(&address_of(socket)?)?;
    if datagram.is_empty() {
        return Ok(true);
    }
    match sender.send(datagram) {
        Ok(_) => Ok(true),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

fn address_of(socket: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.strip_prefix('@') {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(5);

    fn send_and_receive(socket: &str) -> String {
        let address = address_of(socket).expect("address");
        let manager = UnixDatagram::bind_addr(&address).expect("bind");
        assert!(send(socket, b"", WAIT).expect("a receiver is listening"));
        assert!(send(socket, b"READY=1", WAIT).expect("send"));
        let mut buffer = [0; 64];
        let length = manager.recv(&mut buffer).expect("receive");
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    }

    fn path_of(name: &str) -> String {
        let path = std::env::temp_dir().join(format!("{name}-{}", std::process::id()));
        path.to_str().expect("path").to_owned()
    }

    #[test]
    fn sends_to_a_socket_path() {
        let path = path_of("notify");
        assert_eq!(send_and_receive(&path), "READY=1");
        for datagram in [&b"READY=1"[..], b""] {
            let gone = send(&path, datagram, WAIT).expect_err("no receiver is listening");
            assert_eq!(gone.kind(), ErrorKind::ConnectionRefused);
        }
        std::fs::remove_file(&path).expect("remove");
    }

    #[test]
    fn does_not_block_on_a_full_socket() {
        let path = path_of("full");
        let listener = UnixDatagram::bind(&path).expect("bind");
        let mut sent = 0;
        while send(&path, &[1; 1000], Duration::ZERO).expect("the socket exists") {
            sent += 1;
        }
        assert!(sent > 0);
        listener.recv(&mut [0; 1000]).expect("receive");
        assert!(send(&path, &[1; 1000], Duration::ZERO).expect("the socket exists"));
        std::fs::remove_file(&path).expect("remove");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn sends_to_an_abstract_socket() {
        assert_eq!(
            send_and_receive(&format!("@notify-{}", std::process::id())),
            "READY=1"
        );
    }
}
