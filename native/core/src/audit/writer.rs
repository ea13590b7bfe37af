//! The thread that writes the audit log, and its bounded queue.
//!
//! Invariant: every submitted line is pending, written or dropped, and none is pending after `close`.

use super::output::Output;
use crate::sync::lock;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Maximum size of the queue. Lines beyond it are dropped.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Pause after each batch, so that writes are few and large.
const BATCH_INTERVAL: Duration = Duration::from_millis(50);
/// How long lines are kept for a pipe without a reader, so that a log collector can restart.
const NO_READER_GRACE: Duration = Duration::from_secs(5);

/// Line counts since the writer started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub written: u64,
    pub dropped: u64,
}

#[derive(Default)]
struct State {
    queue: Vec<u8>,
    /// Lines in the queue or in the batch that is being written.
    pending: u64,
    counts: Counts,
    is_closed: bool,
    /// Whether the writer thread is waiting for lines and must be notified.
    is_idle: bool,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Waits for at most `timeout` while `condition` holds.
    fn wait_while(
        &self,
        timeout: Duration,
        condition: fn(&mut State) -> bool,
    ) -> MutexGuard<'_, State> {
        let waited = self
            .changed
            .wait_timeout_while(self.lock(), timeout, condition);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Counts the lines that end in `bytes` as written or as dropped.
    fn settle(&self, bytes: &[u8], counter: fn(&mut Counts) -> &mut u64) {
        let lines = bytes.iter().filter(|&&byte| byte == b'\n').count() as u64;
        let mut state = self.lock();
        // If `close` timed out, it has already counted them.
        let lines = lines.min(state.pending);
        state.pending -= lines;
        *counter(&mut state.counts) += lines;
        if state.is_closed {
            self.changed.notify_all();
        }
    }
}

/// The handle through which other threads submit lines. Submitting never waits for the destination.
pub struct Writer {
    shared: Arc<Shared>,
}

impl Writer {
    pub fn start(output: Output) -> io::Result<Writer> {
        let shared = Arc::new(Shared::default());
        let thread = WriterThread {
            shared: shared.clone(),
            is_within_line: output.ends_within_line(),
            output,
            no_reader_since: None,
        };
        std::thread::Builder::new()
            .name("audit".into())
            .spawn(move || thread.run())?;
        Ok(Writer { shared })
    }

    /// Queues or drops `count` whole lines.
    pub fn submit(&self, lines: &[u8], count: u64) {
        let mut state = self.shared.lock();
        if state.is_closed || state.queue.len() + lines.len() > QUEUE_BYTES_MAX {
            state.counts.dropped += count;
            return;
        }
        state.queue.extend_from_slice(lines);
        state.pending += count;
        if std::mem::take(&mut state.is_idle) {
            self.shared.changed.notify_all();
        }
    }

    pub fn counts(&self) -> Counts {
        self.shared.lock().counts
    }

    /// Waits up to `timeout` for the pending lines to be written, and counts the rest as dropped. The thread is not
    /// joined, because it may be blocked in a write.
    pub fn close(&self, timeout: Duration) {
        self.shared.lock().is_closed = true;
        self.shared.changed.notify_all();
        let mut state = self.shared.wait_while(timeout, |state| state.pending > 0);
        state.counts.dropped += std::mem::take(&mut state.pending);
        state.queue.clear();
    }
}

struct WriterThread {
    shared: Arc<Shared>,
    output: Output,
    /// Whether the output ends with a partial line, which must be terminated before the next line.
    is_within_line: bool,
    no_reader_since: Option<Instant>,
}

impl WriterThread {
    fn run(mut self) {
        let mut batch = Vec::new();
        while self.next_batch(&mut batch) {
            let mut rest = &batch[..];
            while let Err(error) = self.write(&mut rest) {
                if !self.should_retry(&error) {
                    self.shared.settle(rest, |counts| &mut counts.dropped);
                    break;
                }
                std::thread::sleep(BATCH_INTERVAL);
            }
            drop(
                self.shared
                    .wait_while(BATCH_INTERVAL, |state| !state.is_closed),
            );
        }
    }

    /// Waits for lines and moves them to `batch`. Returns false once the writer is closed and the queue is empty.
    fn next_batch(&self, batch: &mut Vec<u8>) -> bool {
        let waited = self.shared.changed.wait_while(self.shared.lock(), |state| {
            state.is_idle = state.queue.is_empty() && !state.is_closed;
            state.is_idle
        });
        batch.clear();
        std::mem::swap(
            &mut waited.unwrap_or_else(PoisonError::into_inner).queue,
            batch,
        );
        !batch.is_empty()
    }

    /// Writes `rest`, and leaves in it the lines that were not written completely.
    fn write(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        self.output.prepare(rest.len())?;
        if self.is_within_line {
            self.output.write(b"\n")?;
        }
        let mut unwritten = *rest;
        while !unwritten.is_empty() {
            self.is_within_line = unwritten.len() < rest.len();
            let (written, after) = unwritten.split_at(self.output.write(unwritten)?);
            self.shared.settle(written, |counts| &mut counts.written);
            self.no_reader_since = None;
            if let Some(end) = written.iter().rposition(|&byte| byte == b'\n') {
                *rest = &unwritten[end + 1..];
            }
            unwritten = after;
        }
        self.is_within_line = false;
        Ok(())
    }

    fn should_retry(&mut self, error: &io::Error) -> bool {
        error.kind() == ErrorKind::BrokenPipe
            && self
                .no_reader_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                < NO_READER_GRACE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::{Path, PathBuf};

    const TIMEOUT: Duration = Duration::from_secs(300);

    fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("audit-{name}-{}", std::process::id()));
        fs::create_dir(&path).expect("create");
        path
    }

    fn start(path: &Path, bytes_max: u64) -> Writer {
        Writer::start(Output::open(path.into(), bytes_max).expect("open")).expect("start")
    }

    /// Returns once the line has been written or dropped.
    fn write_line(writer: &Writer, text: &str) {
        writer.submit(format!("{text}\n").as_bytes(), 1);
        let start = Instant::now();
        while writer.shared.lock().pending > 0 {
            assert!(start.elapsed() < TIMEOUT);
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn counts(written: u64, dropped: u64) -> Counts {
        Counts { written, dropped }
    }

    #[test]
    fn rotates_at_the_maximum_size_without_splitting_lines() {
        let directory = directory("rotation");
        let path = directory.join("audit.log");
        let writer = start(&path, 20);
        for i in 0..8 {
            write_line(&writer, &format!("line {i:02}"));
        }
        writer.close(TIMEOUT);
        writer.submit(b"late\n", 1);
        assert_eq!(writer.counts(), counts(8, 1));
        let files = fs::read_dir(&directory).expect("read");
        let mut files: Vec<PathBuf> = files.map(|file| file.expect("file").path()).collect();
        assert_eq!(files.len(), 4, "{files:?}");
        files.sort_by_key(|file| (*file == path, file.clone()));
        let all: String = files
            .iter()
            .map(|file| fs::read_to_string(file).expect("text"))
            .collect();
        assert_eq!(
            all,
            (0..8).map(|i| format!("line {i:02}\n")).collect::<String>()
        );
        fs::remove_dir_all(&directory).expect("remove");
    }

    #[test]
    fn truncation_resets_the_size_and_a_torn_line_is_terminated() {
        let directory = directory("truncation");
        let path = directory.join("audit.log");
        fs::write(&path, "torn").expect("write");
        let writer = start(&path, 20);
        write_line(&writer, "first line");
        assert_eq!(
            fs::read_to_string(&path).expect("read"),
            "torn\nfirst line\n"
        );
        fs::write(&path, "").expect("truncate");
        write_line(&writer, "second line");
        assert_eq!(fs::read_to_string(&path).expect("read"), "second line\n");
        assert_eq!(fs::read_dir(&directory).expect("read").count(), 1);
        fs::remove_dir_all(&directory).expect("remove");
    }

    #[test]
    fn lines_for_a_deleted_file_that_cannot_be_recreated_are_dropped() {
        let directory = directory("deleted");
        let writer = start(&directory.join("audit.log"), 100);
        fs::remove_dir_all(&directory).expect("remove");
        write_line(&writer, "lost");
        fs::create_dir(&directory).expect("create");
        write_line(&writer, "kept");
        assert_eq!(writer.counts(), counts(1, 1));
        assert_eq!(
            fs::read_to_string(directory.join("audit.log")).expect("read"),
            "kept\n"
        );
        fs::remove_dir_all(&directory).expect("remove");
    }

    #[test]
    fn lines_for_a_full_disk_are_dropped() {
        if !Path::new("/dev/full").exists() {
            return;
        }
        let writer = start(Path::new("/dev/full"), 1 << 20);
        writer.submit(b"{}\n{}\n", 2);
        writer.close(TIMEOUT);
        assert_eq!(writer.counts(), counts(0, 2));
    }
}
