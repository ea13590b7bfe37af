//! Applies a revocation list to established connections, whichever thread owns them.
//!
//! A connection is ended by shutting its socket down. Its owner then sees the end of the stream, and cleans up as after
//! any other disconnect.

use super::config::TlsConfig;
use crate::sync::lock;
use crate::tls::x509::{Certificate, RevokedSerials};
use rustls::pki_types::CertificateDer;
use socket2::SockRef;
use std::collections::HashMap;
use std::net::Shutdown;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::{Arc, Mutex};

/// The current revocation list, and the connections to which it applies.
#[derive(Clone, Default)]
pub struct Revocations(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// `None` if no list is configured, in which case no connection is tracked.
    revoked: Option<Arc<RevokedSerials>>,
    /// The serial numbers of the certificates that the other side presented, by socket.
    connections: HashMap<RawFd, Vec<Vec<u8>>>,
}

/// Keeps a connection tracked. It must be dropped before the socket is closed.
pub struct TrackedConnection {
    revocations: Revocations,
    fd: RawFd,
}

impl Revocations {
    /// Switches to the list in `config`, and ends the connections whose certificates it revokes.
    pub(super) fn update(&self, config: &TlsConfig) {
        let mut state = lock(&self.0);
        state.revoked.clone_from(&config.revoked);
        let Some(revoked) = &config.revoked else {
            return;
        };
        for (&fd, serials) in &state.connections {
            if revoked.check(serials).is_err() {
                // SAFETY: a socket is removed from the map, under this lock, before it is closed.
                let socket = unsafe { BorrowedFd::borrow_raw(fd) };
                // This fails only if the other side has already disconnected.
                let _ = SockRef::from(&socket).shutdown(Shutdown::Both);
            }
        }
    }

    /// Starts tracking a connection. Fails if its certificate is revoked, perhaps since the handshake began.
    pub(super) fn track(
        &self,
        socket: BorrowedFd<'_>,
        presented: &[CertificateDer<'_>],
    ) -> Result<Option<TrackedConnection>, String> {
        if lock(&self.0).revoked.is_none() {
            return Ok(None);
        }
        let serial_of = |der: &CertificateDer<'_>| Certificate::parse(der).map(|one| one.serial);
        let serials: Vec<_> = presented.iter().map(serial_of).collect::<Result<_, _>>()?;
        let mut state = lock(&self.0);
        if let Some(revoked) = &state.revoked {
            revoked.check(&serials)?;
        }
        let fd = socket.as_raw_fd();
        state.connections.insert(fd, serials);
        let revocations = self.clone();
        Ok(Some(TrackedConnection { revocations, fd }))
    }
}

impl Drop for TrackedConnection {
    fn drop(&mut self) {
        lock(&self.revocations.0).connections.remove(&self.fd);
    }
}
