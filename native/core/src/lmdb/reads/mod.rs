//! Runs large reads on a pool of reader threads. The apply thread lists the records to read from a pinned state and
//! continues with other work. The reader threads read them, verify their checksums and frame them.
//!
//! The pool has one thread per core, up to `THREADS_MAX`, and starts with the first read. If no thread can be created,
//! the apply thread does the reading. Reads start in submission order, and a long one yields to the others between
//! steps.
//!
//! `submit` takes a read, an ID and a mailbox. On completion the mailbox receives four doubles: the ID, the result, and
//! the main and sub revision of a corrupt or missing record (both 0 on success).
//!
//! Prefetches have their own pool, because they block on the disk and a client is waiting for each.
//! So do batches of short ranges, which must neither wait behind long reads nor run at their priority.
//! Background reads have one thread, which never runs at normal priority.

mod fetch;
mod hash;
mod prefetch;
mod rank;
mod record_refs;
mod short_ranges;
mod verify;

pub use fetch::{Fetch, Parts};
pub use hash::{ChecksumRead, RevisionRange, RevisionSet, Selection};
pub use prefetch::major_page_faults;
pub use rank::Ranking;
pub use record_refs::RecordRefs;
pub use short_ranges::ShortRanges;
pub use verify::{Summaries, Verification};

use crate::lmdb::Prefetch;
use crate::queue::mailbox::Mailbox;
use crate::sync::{lock, wait};
use crate::sys::cores;
use crate::sys::priority::{self, StarvationMeter};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// Maximum number of reader threads. The apply thread could not keep more of them busy.
const THREADS_MAX: usize = 8;
/// Niceness of the reader threads, so that large scans cannot starve puts and point reads.
const NICENESS: i32 = 10;
/// How long reads run at normal priority after a reader thread was starved, as it is on a busy host.
const PROMOTION: Duration = Duration::from_secs(30);
/// Niceness of the thread for background reads. It gets a quarter of the CPU time of a competing thread.
const BACKGROUND_NICENESS: i32 = 6;
/// Number of prefetch threads, and so the maximum of concurrent prefetches.
const PREFETCH_THREADS: usize = 8;

/// The revision of a corrupt or missing record.
#[derive(Debug, PartialEq, Eq)]
pub struct CorruptRecord {
    pub main: u64,
    pub sub: u64,
}

/// The outcome of one step of a read.
pub enum ReadStep {
    /// The read is complete. The value is its result, which is reported to the submitter.
    Done(f64),
    /// There is more to read.
    Continue,
    /// This task is finished, but other threads complete the read and report the result.
    Detached,
}

/// A read that can run on a reader thread.
pub trait Read: Send {
    /// Performs the next step of the read.
    fn read(&self) -> Result<ReadStep, CorruptRecord>;
}

struct Task {
    read: Box<dyn Read>,
    number: u32,
    completions: Arc<Mailbox>,
    queued_at: Instant,
}

/// How the threads of a pool are scheduled. Except for `Normal`, the threads of the request pipeline can preempt them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Priority {
    Normal,
    Background,
    LowUntilStarved,
    /// Takes over from `LowUntilStarved`. These are separate threads, because a thread cannot regain its priority.
    Promoted,
}

struct ThreadPool {
    name: &'static str,
    target_size: fn() -> usize,
    priority: Priority,
    count: AtomicUsize,
    promoted_count: AtomicUsize,
    queue: Mutex<Queue>,
    task_available: Condvar,
    promoted_task_available: Condvar,
}

/// Threads of both priorities share one queue, so that tasks start in order.
struct Queue {
    tasks: VecDeque<Task>,
    /// While this is set, only the promoted threads take tasks. The first task that is added later clears it.
    promoted_until: Option<Instant>,
}

static READERS: ThreadPool = ThreadPool::new("read", thread_count, Priority::LowUntilStarved);
static PREFETCHERS: ThreadPool = ThreadPool::new("fetch", || PREFETCH_THREADS, Priority::Normal);
static SHORT_READERS: ThreadPool = ThreadPool::new("read-short", thread_count, Priority::Normal);
static BACKGROUND: ThreadPool = ThreadPool::new("read-background", || 1, Priority::Background);

/// Queues a read. On completion, `completions` receives `number` and the result.
pub fn submit(read: Box<dyn Read>, number: u32, completions: Arc<Mailbox>) {
    READERS.submit(Task::new(read, number, completions));
}

/// Queues a read for a compaction or a periodic check. Completion is reported as for `submit`.
pub fn submit_background(read: Box<dyn Read>, number: u32, completions: Arc<Mailbox>) {
    BACKGROUND.submit(Task::new(read, number, completions));
}

/// Queues a batch of short ranges. Completion is reported as for `submit`.
pub fn submit_short(ranges: ShortRanges, number: u32, completions: Arc<Mailbox>) {
    SHORT_READERS.submit(Task::new(Box::new(ranges), number, completions));
}

/// Queues a prefetch. Completion is reported as for `submit`.
pub fn submit_prefetch(fetch: Prefetch, number: u32, completions: Arc<Mailbox>) {
    let read = Box::new(fetch);
    PREFETCHERS.submit(Task::new(read, number, completions));
}

fn thread_count() -> usize {
    cores::usable().min(THREADS_MAX)
}

impl ThreadPool {
    const fn new(name: &'static str, target_size: fn() -> usize, priority: Priority) -> Self {
        Self {
            name,
            target_size,
            priority,
            count: AtomicUsize::new(0),
            promoted_count: AtomicUsize::new(0),
            queue: Mutex::new(Queue {
                tasks: VecDeque::new(),
                promoted_until: None,
            }),
            task_available: Condvar::new(),
            promoted_task_available: Condvar::new(),
        }
    }

    fn submit(&'static self, task: Task) {
        self.ensure_started();
        self.add(task);
        if self.count.load(Relaxed) == 0 {
            self.run_all();
        }
    }

    fn ensure_started(&'static self) {
        if self.count.load(Relaxed) == 0 {
            self.count
                .store(self.start(self.name, self.priority), Relaxed);
        }
        // Threads inherit their creator's priority, so a starved thread could not start these.
        if self.priority == Priority::LowUntilStarved && self.promoted_count.load(Relaxed) == 0 {
            let count = self.start(&format!("{}-normal", self.name), Priority::Promoted);
            self.promoted_count.store(count, Relaxed);
        }
    }

    /// Runs tasks at low priority, and leaves them to the promoted threads while that starves them.
    fn work_at_low_priority(&self) -> ! {
        priority::lower_priority(NICENESS);
        let mut meter = StarvationMeter::default();
        let mut idle_since = Instant::now();
        loop {
            let task = self.next(Priority::LowUntilStarved);
            let runnable_since = task.queued_at.max(idle_since);
            task.run(self);
            idle_since = Instant::now();
            if meter.record(idle_since - runnable_since) {
                self.promote(idle_since + PROMOTION);
            }
        }
    }

    fn promote(&self, until: Instant) {
        if self.promoted_count.load(Relaxed) > 0 {
            lock(&self.queue).promoted_until = Some(until);
            self.promoted_task_available.notify_all();
        }
    }

    /// Returns the number of threads that were started.
    fn start(&'static self, name: &str, priority: Priority) -> usize {
        let target_size = (self.target_size)();
        for number in 1..=target_size {
            let work = move || {
                if priority != Priority::Normal {
                    priority::schedule_as_batch(0);
                }
                match priority {
                    Priority::Normal | Priority::Promoted => {}
                    Priority::Background => priority::lower_priority(BACKGROUND_NICENESS),
                    Priority::LowUntilStarved => self.work_at_low_priority(),
                }
                loop {
                    self.next(priority).run(self);
                }
            };
            let name = format!("{name}-{number}");
            if thread::Builder::new().name(name).spawn(work).is_err() {
                return number - 1;
            }
        }
        target_size
    }

    fn add(&self, task: Task) {
        let mut queue = lock(&self.queue);
        let expired = queue
            .promoted_until
            .take_if(|until| *until <= Instant::now());
        let is_promoted = queue.promoted_until.is_some();
        queue.tasks.push_back(task);
        drop(queue);
        if expired.is_some() {
            self.task_available.notify_all();
        } else {
            self.condvar(is_promoted).notify_one();
        }
    }

    fn condvar(&self, is_promoted: bool) -> &Condvar {
        if is_promoted {
            &self.promoted_task_available
        } else {
            &self.task_available
        }
    }

    fn run_all(&self) {
        loop {
            let task = lock(&self.queue).tasks.pop_front();
            let Some(task) = task else { return };
            task.run(self);
        }
    }

    fn next(&self, priority: Priority) -> Task {
        let is_promoted = priority == Priority::Promoted;
        let mut queue = lock(&self.queue);
        loop {
            if queue.promoted_until.is_some() == is_promoted
                && let Some(task) = queue.tasks.pop_front()
            {
                return task;
            }
            queue = wait(self.condvar(is_promoted), queue);
        }
    }
}

impl Task {
    fn new(read: Box<dyn Read>, number: u32, completions: Arc<Mailbox>) -> Task {
        Task {
            read,
            number,
            completions,
            queued_at: Instant::now(),
        }
    }

    fn run(self, threads: &ThreadPool) {
        let (result, corrupt) = match self.read.read() {
            Ok(ReadStep::Done(result)) => (result, CorruptRecord { main: 0, sub: 0 }),
            Ok(ReadStep::Continue) => return threads.add(self),
            Ok(ReadStep::Detached) => return,
            Err(corrupt) => (0.0, corrupt),
        };
        // Drop the read first: its pinned state may be released as soon as completion is reported.
        drop(self.read);
        let numbers = [
            f64::from(self.number),
            result,
            corrupt.main as f64,
            corrupt.sub as f64,
        ];
        self.completions
            .send_always(&numbers.map(f64::to_le_bytes).concat());
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::testing::TIMEOUT;
    use std::sync::mpsc::{Receiver, Sender, channel};

    /// Makes no progress at low priority, like a read on a busy host.
    struct Starving {
        normal_niceness: i32,
        ended: Sender<()>,
    }

    impl Read for Starving {
        fn read(&self) -> Result<ReadStep, CorruptRecord> {
            if priority::niceness() > self.normal_niceness {
                thread::sleep(Duration::from_millis(50));
                return Ok(ReadStep::Continue);
            }
            self.ended.send(()).expect("the test waits");
            Ok(ReadStep::Detached)
        }
    }

    #[test]
    fn a_starved_read_continues_at_normal_priority() {
        let (ended, end) = channel();
        let read = Starving {
            normal_niceness: priority::niceness(),
            ended,
        };
        submit(Box::new(read), 0, Mailbox::open(64));
        end.recv_timeout(TIMEOUT).expect("the read ends");
    }

    /// Reports its number, and occupies its thread until the sender of `end` is dropped.
    struct Blocking {
        number: u32,
        started: Sender<u32>,
        end: Receiver<()>,
    }

    impl Read for Blocking {
        fn read(&self) -> Result<ReadStep, CorruptRecord> {
            self.started.send(self.number).expect("the test waits");
            let _ = self.end.recv();
            Ok(ReadStep::Detached)
        }
    }

    #[test]
    fn reads_start_in_order_when_a_promotion_begins_or_ends() {
        static BEGINS: ThreadPool = ThreadPool::new("begins", || 1, Priority::LowUntilStarved);
        static ENDS: ThreadPool = ThreadPool::new("ends", || 1, Priority::LowUntilStarved);
        let later = Instant::now() + 10 * TIMEOUT;
        ENDS.ensure_started();
        ENDS.promote(later);
        for (pool, promoted_until) in [(&BEGINS, later), (&ENDS, Instant::now())] {
            let (started, starts) = channel();
            let submit = |number| {
                let (started, (hold, end)) = (started.clone(), channel());
                let read = Box::new(Blocking {
                    number,
                    started,
                    end,
                });
                pool.submit(Task::new(read, number, Mailbox::open(64)));
                hold
            };
            let (first, second) = (submit(1), submit(2));
            assert_eq!(starts.recv_timeout(TIMEOUT), Ok(1));
            pool.promote(promoted_until);
            submit(3);
            assert_eq!(starts.recv_timeout(TIMEOUT), Ok(2));
            drop((first, second));
            assert_eq!(starts.recv_timeout(TIMEOUT), Ok(3));
        }
    }

    struct NicenessProbe(Sender<i32>);

    impl Read for NicenessProbe {
        fn read(&self) -> Result<ReadStep, CorruptRecord> {
            self.0.send(priority::niceness()).expect("the test waits");
            Ok(ReadStep::Detached)
        }
    }

    #[test]
    fn a_background_read_runs_at_reduced_priority() {
        let (sender, niceness) = channel();
        submit_background(Box::new(NicenessProbe(sender)), 0, Mailbox::open(64));
        let expected = (priority::niceness() + BACKGROUND_NICENESS).min(19);
        assert_eq!(niceness.recv_timeout(TIMEOUT), Ok(expected));
    }
}
