//! A member's two files. The WAL overwrites one file in a circle with direct I/O, so that a sync needs no metadata. The
//! database is appended to through the page cache, and synced, on a thread of its own.

use etcd_core::wal::{Access, AlignedBuffer, Disk, DiskFile, OsDisk};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const BLOCK_BYTES: usize = 4096;
const WAL_BYTES: usize = 64 << 20;
const COMMIT_BYTES: usize = 4 << 20;
/// Number of commits by which the database may lag, before the member waits for it.
const QUEUED_COMMITS_MAX: usize = 16;

/// What a member has used in a run.
pub struct Usage {
    pub cpu: Duration,
    /// Size of the database file.
    pub stored_bytes: u64,
}

pub struct Storage {
    /// The entries of the next WAL write.
    pub batch: AlignedBuffer,
    wal: Box<dyn DiskFile>,
    wal_offset: usize,
    uncommitted_bytes: usize,
    /// Passes only the size of each commit, because a real member need not copy the bytes between threads either.
    commits: SyncSender<usize>,
    committer: JoinHandle<Usage>,
}

impl Storage {
    pub fn create(dir: &Path) -> Storage {
        let wal = unnamed_file(dir, Access::Direct);
        let mut batch = AlignedBuffer::new(WAL_BYTES);
        batch.extend(&vec![7; WAL_BYTES]);
        write_durably(wal.as_ref(), batch.as_ref(), 0);
        batch.set_len(0);
        let database = unnamed_file(dir, Access::Buffered);
        let (commits, sizes) = sync_channel(QUEUED_COMMITS_MAX);
        let content = vec![7; COMMIT_BYTES];
        let committer = thread::spawn(move || commit(database.as_ref(), &content, sizes));
        Storage {
            batch,
            wal,
            wal_offset: 0,
            uncommitted_bytes: 0,
            commits,
            committer,
        }
    }

    /// Makes the batch durable, and empties it.
    pub fn write_batch(&mut self) {
        if self.batch.is_empty() {
            return;
        }
        self.uncommitted_bytes += self.batch.len();
        self.batch
            .set_len(self.batch.len().next_multiple_of(BLOCK_BYTES));
        if self.wal_offset + self.batch.len() > WAL_BYTES {
            self.wal_offset = 0;
        }
        write_durably(self.wal.as_ref(), self.batch.as_ref(), self.wal_offset);
        self.wal_offset += self.batch.len();
        self.batch.set_len(0);
        while self.uncommitted_bytes >= COMMIT_BYTES {
            self.commits.send(COMMIT_BYTES).expect("the committer");
            self.uncommitted_bytes -= COMMIT_BYTES;
        }
    }

    /// Commits the rest. The result includes the CPU time of the calling thread.
    pub fn close(self) -> Usage {
        self.commits
            .send(self.uncommitted_bytes)
            .expect("the committer");
        drop(self.commits);
        let mut usage = self.committer.join().expect("the committer");
        usage.cpu += thread_cpu();
        usage
    }
}

fn commit(database: &dyn DiskFile, content: &[u8], sizes: Receiver<usize>) -> Usage {
    let mut offset = 0;
    for size in sizes {
        write_durably(database, &content[..size], offset);
        offset += size;
    }
    Usage {
        cpu: thread_cpu(),
        stored_bytes: database.size().expect("size"),
    }
}

fn unnamed_file(dir: &Path, access: Access) -> Box<dyn DiskFile> {
    let path = dir.join(format!("move-bytes-{}", std::process::id()));
    let buffered = OsDisk.create(&path, Access::Buffered).expect("create");
    // Some file systems have no direct I/O.
    let file = OsDisk.open(&path, access).unwrap_or(buffered);
    OsDisk.remove(&path).expect("remove");
    file
}

fn write_durably(file: &dyn DiskFile, bytes: &[u8], offset: usize) {
    file.write_at(bytes, offset as u64).expect("write");
    file.sync_data().expect("sync");
}

fn thread_cpu() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the pointer refers to a local that outlives the call.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
