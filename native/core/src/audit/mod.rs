//! The audit log: one JSON line per client request (docs/security.md#audit-log).
//!
//! * `summary.rs` selects requests and extracts their logged fields when a request arrives.
//! * `line.rs` formats the line when the call ends.
//! * `writer.rs` queues lines and writes them on its own thread, to a destination from `output.rs`.
//! * `users.rs` maps tokens to user names.
//!
//! Invariant: every audited request produces a line or increments the drop counter. No caller waits for the output.

mod clock;
mod json;
mod line;
mod output;
mod summary;
mod users;
mod writer;

pub use line::Call;
pub use summary::{AuditPolicy, FieldSpec, Kind};
pub use users::note_user;
pub use writer::Counts;

use clock::Clock;
use output::Output;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use writer::Writer;

/// A thread submits its lines early once they reach this size, so that a full queue drops few at a time.
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// An open audit log, shared by all threads.
pub struct Audit {
    policy: AuditPolicy,
    writer: Writer,
}

static CURRENT: RwLock<Option<Arc<Audit>>> = RwLock::new(None);

/// Returns the audit log that was opened last.
pub fn current() -> Option<Arc<Audit>> {
    CURRENT
        .read()
        .unwrap_or_else(PoisonError::into_inner)
        .clone()
}

impl Audit {
    /// Opens the destination `path`. A regular file is rotated at `bytes_max`.
    pub fn open(path: PathBuf, bytes_max: u64, policy: AuditPolicy) -> io::Result<Arc<Audit>> {
        let writer = Writer::start(Output::open(path, bytes_max)?)?;
        let audit = Arc::new(Audit { policy, writer });
        *CURRENT.write().unwrap_or_else(PoisonError::into_inner) = Some(audit.clone());
        Ok(audit)
    }

    pub fn counts(&self) -> Counts {
        self.writer.counts()
    }

    /// Waits up to `timeout` for the submitted lines to be written. The rest, and any later ones, count as dropped.
    pub fn close(&self, timeout: Duration) {
        self.writer.close(timeout);
    }
}

/// One thread's buffer of lines that have not been submitted to the writer.
pub struct Lines {
    audit: Arc<Audit>,
    clock: Clock,
    bytes: Vec<u8>,
    count: u64,
}

impl Lines {
    pub fn new(audit: Arc<Audit>) -> Lines {
        Lines {
            audit,
            clock: Clock::default(),
            bytes: Vec::new(),
            count: 0,
        }
    }

    pub fn policy(&self) -> &AuditPolicy {
        &self.audit.policy
    }

    /// Adds the call's line if its method is audited.
    pub fn add(&mut self, call: &Call<'_>) {
        let Some((method, _)) = self.audit.policy.method(call.method) else {
            return;
        };
        line::put_line(method, call, &mut self.clock, &mut self.bytes);
        self.count += 1;
        if self.bytes.len() >= BUFFER_BYTES_MAX {
            self.submit();
        }
    }

    /// Passes the buffered lines to the writer. All lines added between two calls to this method share a timestamp.
    pub fn submit(&mut self) {
        self.clock.expire();
        if self.count > 0 {
            self.audit
                .writer
                .submit(&self.bytes, std::mem::take(&mut self.count));
            self.bytes.clear();
            self.bytes.shrink_to(2 * BUFFER_BYTES_MAX);
        }
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.submit();
    }
}
