//! Creates and opens a WAL, and defines `Wal`, the handle for using it.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use super::codec::{BLOCK_BYTES, Chain, HardState, SnapshotMark, padded, seal};
use super::disk::{Access, Disk};
use super::error::WalError;
use super::lookup::{self, EntryRange};
use super::new_segment::{
    OpenSegment, SegmentPlan, create_segment, open_for_writing, unthrottled, write_zeros,
};
use super::preallocate::{self, Spares};
use super::replay::Replay;
use super::scan::{Scan, scan};
use super::segment::{SegmentId, TEMPORARY_SUFFIX};
use super::shared::{Notify, Observer, Options, Progress, Room, SEGMENT_BYTES_MIN, Shared};
use super::stale::StaleList;
use super::state::LogState;
use super::stats::Stats;
use super::writer::{self, Writer, head_buffer};
use crate::sync::lock;

/// Maximum size of a new WAL's first segment. It is kept small because `create` waits until it is zero-filled (0.1 s
/// for 64 MiB). A full-size segment is preallocated in the background while the first is in use.
const FIRST_SEGMENT_BYTES: u64 = 8 << 20;

/// The state that was recovered when the WAL was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    pub metadata: Vec<u8>,
    pub hard_state: Option<HardState>,
    /// The latest snapshot mark. Replay starts after it.
    pub mark: Option<SnapshotMark>,
    /// Index of the last entry, or of the snapshot mark if no entry follows it.
    pub last_index: u64,
    /// The torn batch that was truncated, if any: segment name, offset and length.
    pub torn_tail: Option<(String, u64, u64)>,
    /// Whether writes use direct I/O.
    pub direct: bool,
}

/// An open WAL. [`Wal::close`] stops its threads.
pub struct Wal {
    shared: Arc<Shared>,
    threads: Mutex<Option<Threads>>,
}

struct Threads {
    writer: JoinHandle<Writer>,
    preallocator: JoinHandle<()>,
    /// The directory lock, which excludes other processes.
    _lock: Box<dyn Send + Sync>,
}

impl Wal {
    /// Creates a new WAL that starts at entry 1.
    pub fn create(
        disk: Arc<dyn Disk>,
        options: Options,
        metadata: &[u8],
        notify: Notify,
    ) -> Result<(Self, Recovered), WalError> {
        options.check()?;
        let dir = &options.dir;
        disk.create_dir(dir).map_err(WalError::io("create", dir))?;
        let guard = lock_dir(disk.as_ref(), &options)?;
        let names = disk.list(dir).map_err(WalError::io("list", dir))?;
        if names
            .iter()
            .any(|name| name.ends_with(".seg") || name.ends_with(".wal"))
        {
            return Err(WalError::Exists { dir: dir.clone() });
        }
        let temporary: Vec<_> = names
            .into_iter()
            .filter(|name| name.ends_with(TEMPORARY_SUFFIX))
            .collect();
        remove_files(disk.as_ref(), &options, &temporary)?;
        let state = LogState {
            metadata: metadata.to_vec(),
            ..LogState::default()
        };
        let (current, offset, chain) = first_segment(disk.as_ref(), &options, &state)?;
        let recovered = Recovered {
            metadata: metadata.to_vec(),
            hard_state: None,
            mark: None,
            last_index: 0,
            torn_tail: None,
            direct: current.direct,
        };
        let mut spares = Spares::default();
        spares.next_sequence = current.segment.sequence + 1;
        let shared = Arc::new(Shared::new(disk, options, spares, notify));
        let older = VecDeque::new();
        let writer = Writer {
            shared: shared.clone(),
            current,
            offset,
            max_index: 0,
            older,
            chain,
            state,
        };
        Ok((Self::start(shared, writer, guard)?, recovered))
    }

    /// Opens an existing WAL. Verifies all of it, truncates a torn batch, and resumes after the last complete one.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
        notify: Notify,
    ) -> Result<(Self, Recovered, Replay), WalError> {
        options.check()?;
        match disk.list(&options.dir) {
            Ok(names) if !names.is_empty() => {}
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(WalError::io("list", &options.dir)(error));
            }
            _ => return Err(WalError::Absent { dir: options.dir }),
        }
        let guard = lock_dir(disk.as_ref(), &options)?;
        let mut scan = scan(disk.as_ref(), &options.dir)?;
        remove_files(disk.as_ref(), &options, &scan.temporary)?;
        if let Some(cut) = &scan.torn_tail {
            // This must be durable before anything new is written there.
            zero_segment(
                disk.as_ref(),
                &cut.segment.path(&options.dir),
                cut.from,
                Some(cut.to),
            )?;
        }
        // An earlier process may have removed a stale list or its segment without syncing the directory.
        disk.sync_dir(&options.dir)
            .map_err(WalError::io("sync", &options.dir))?;
        let used = scan.segments.iter().map(|used| (used.segment, used.end));
        let unused = scan.spares.iter().map(|&(segment, _)| (segment, 0));
        erase_stale(disk.as_ref(), &options.dir, &used.chain(unused).collect())?;
        let spares = open_spares(disk.as_ref(), &options, &mut scan)?;
        let newest = scan.segments.last().expect("a scan has a segment").clone();
        let current = open_newest(disk.as_ref(), &options, &scan)?;
        let recovered = recovered(&scan, current.direct);
        let replay = replay(disk.clone(), &options, &mut scan);
        let mut older: VecDeque<_> = replay.segments.clone().into();
        older.pop_back();
        let shared = Arc::new(Shared::new(disk, options, spares, notify));
        let writer = Writer {
            shared: shared.clone(),
            current,
            offset: newest.end,
            max_index: newest.max_index,
            older,
            chain: scan.chain,
            state: scan.state,
        };
        Ok((Self::start(shared, writer, guard)?, recovered, replay))
    }

    fn start(
        shared: Arc<Shared>,
        mut writer: Writer,
        guard: Box<dyn Send + Sync>,
    ) -> Result<Self, WalError> {
        shared.set_writer_idle(writer.offset, writer.current.size);
        writer.report_segments();
        let dir = shared.options.dir.clone();
        let spawn = |name: &str| thread::Builder::new().name(name.to_owned());
        let for_preallocator = shared.clone();
        let preallocator = spawn("wal-prepare")
            .spawn(move || preallocate::run(&for_preallocator))
            .map_err(WalError::io("start thread for", &dir))?;
        let writer = spawn("wal")
            .spawn(move || {
                writer::run(&mut writer);
                writer
            })
            .map_err(WalError::io("start thread for", &dir))?;
        Ok(Self {
            shared,
            threads: Mutex::new(Some(Threads {
                writer,
                preallocator,
                _lock: guard,
            })),
        })
    }

    /// Queues complete records (see `codec`), which are written in a single batch. Their CRCs are filled in later.
    /// `token` must increase with each append. Returns the number of queued bytes. Never blocks on the disk.
    pub fn append(&self, records: &[u8], token: u64) -> usize {
        self.append_parts(&[records], token)
    }

    /// Like `append`, with the concatenation of `parts` as the records.
    pub fn append_parts(&self, parts: &[&[u8]], token: u64) -> usize {
        self.shared.append(parts, token)
    }

    /// Turns the wake-ups for completed writes off or on. Failures and low space always cause one. Turning them on
    /// causes one if a write has completed since the last `poll`.
    pub fn set_quiet(&self, is_quiet: bool) {
        self.shared.set_quiet(is_quiet);
    }

    /// Sets a function that the writer thread calls with the newest durable token after each sync. It must not block.
    /// Only the first call has an effect.
    pub fn observe(&self, observer: Observer) {
        let _ = self.shared.observer.set(observer);
    }

    /// Allows the segments that hold only entries up to `index` to be recycled.
    pub fn release(&self, index: u64) {
        self.shared.release(index);
    }

    /// Returns entries records from the start of `range`, which must be durable and not released. Stops at the end of
    /// the batch with which they reach `bytes`. Blocks on the disk.
    pub fn read(&self, range: EntryRange, bytes: usize) -> Result<Vec<u8>, WalError> {
        lookup::read(&self.shared, range, bytes)
    }

    /// Returns the size of the segments that are in use and not released.
    pub fn held_bytes(&self) -> u64 {
        lock(&self.shared.catalog).bytes()
    }

    /// Returns the WAL's progress. Call it after each wake-up.
    pub fn poll(&self) -> Progress {
        self.shared.poll()
    }

    /// Returns how much more the WAL can store without new disk space. Never blocks on the disk.
    pub fn room(&self) -> Room {
        self.shared.room()
    }

    /// Returns the error that stopped the WAL, if any.
    pub fn failure(&self) -> Option<WalError> {
        self.shared.failure()
    }

    pub fn stats(&self) -> &Stats {
        &self.shared.stats
    }

    /// Writes the queued records and stops the threads. Further calls do nothing.
    pub fn close(&self) {
        let Some(threads) = lock(&self.threads).take() else {
            return;
        };
        self.shared.close_queue();
        // A panic aborts the process, so `join` cannot fail.
        let writer = threads.writer.join();
        self.shared.close_spares();
        let _ = threads.preallocator.join();
        if let Ok(writer) = writer
            && !self.shared.failed()
        {
            let spares = std::mem::take(&mut lock(&self.shared.spares).ready);
            let unused = spares.iter().map(|spare| (spare.segment, 0));
            let ends = writer.segment_ends().chain(unused).collect();
            // A failure leaves the WAL as valid as a crash would. The next `open` tries again, and reports it.
            let _ = erase_stale(self.shared.disk.as_ref(), &self.shared.options.dir, &ends);
        }
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.close();
    }
}

fn lock_dir(disk: &dyn Disk, options: &Options) -> Result<Box<dyn Send + Sync>, WalError> {
    let dir = &options.dir;
    disk.lock_dir(dir).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => WalError::Locked { dir: dir.clone() },
        _ => WalError::io("lock", dir)(error),
    })
}

fn remove_files(disk: &dyn Disk, options: &Options, names: &[String]) -> Result<(), WalError> {
    for name in names {
        let path = options.dir.join(name);
        disk.remove(&path).map_err(WalError::io("remove", &path))?;
    }
    if !names.is_empty() {
        disk.sync_dir(&options.dir)
            .map_err(WalError::io("sync", &options.dir))?;
    }
    Ok(())
}

/// Creates the first segment. Its head is written before the file gets its final name, so a WAL either exists
/// completely or not at all.
fn first_segment(
    disk: &dyn Disk,
    options: &Options,
    state: &LogState,
) -> Result<(OpenSegment, u64, Chain), WalError> {
    let size = options.segment_bytes.min(FIRST_SEGMENT_BYTES);
    let mut head = head_buffer(state, size);
    let used = head.len();
    head.set_len(padded(used));
    let head = std::cell::RefCell::new(head);
    let chain = std::cell::Cell::new(Chain::default());
    let created = create_segment(
        disk,
        &SegmentPlan {
            dir: &options.dir,
            sequence: 1,
            size,
            direct: options.direct,
            fills_new: !options.no_fsync,
            recycled: None,
            keeps_stale: false,
            before_write: &unthrottled,
            finish: &|open| {
                let path = open.segment.path(&options.dir);
                let mut head = head.borrow_mut();
                chain.set(seal(
                    (*head).as_mut(),
                    used,
                    open.segment.location(0),
                    Chain::default(),
                    |_| true,
                ));
                open.file
                    .write_at((*head).as_ref(), 0)
                    .map_err(WalError::io("write", &path))?;
                open.file.sync_data().map_err(WalError::io("sync", &path))
            },
        },
    )?;
    let mut current = created.expect("creation of the first segment is never canceled");
    // They lack the head, and this segment is normally too small to be recycled.
    current.checksums = None;
    Ok((current, padded(used) as u64, chain.get()))
}

/// Durably zeroes a segment from `from` up to `to`, or to its end.
fn zero_segment(disk: &dyn Disk, path: &Path, from: u64, to: Option<u64>) -> Result<(), WalError> {
    let step = |operation| WalError::io(operation, path);
    let file = disk.open(path, Access::Buffered).map_err(step("open"))?;
    let size = file.size().map_err(step("stat"))?;
    write_zeros(file.as_ref(), from, to.unwrap_or(size), &unthrottled).map_err(step("write"))?;
    file.sync_data().map_err(step("sync"))
}

/// Zeroes all stale data, and removes its lists. `ends` maps every segment to the offset at which its batches end.
fn erase_stale(
    disk: &dyn Disk,
    dir: &Path,
    ends: &BTreeMap<SegmentId, u64>,
) -> Result<(), WalError> {
    let names = disk.list(dir).map_err(WalError::io("list", dir))?;
    for segment in names.iter().filter_map(|name| StaleList::segment_of(name)) {
        if let Some(&end) = ends.get(&segment) {
            zero_segment(disk, &segment.path(dir), end, None)?;
        }
        StaleList { disk, dir, segment }.remove()?;
    }
    Ok(())
}

/// Opens the spare segments left by the previous run. Removes them instead if they are larger than a segment now is.
fn open_spares(disk: &dyn Disk, options: &Options, scan: &mut Scan) -> Result<Spares, WalError> {
    let reusable = scan
        .spares
        .iter()
        .take_while(|&&(_, size)| {
            (SEGMENT_BYTES_MIN..=options.segment_bytes).contains(&size)
                && size.is_multiple_of(BLOCK_BYTES as u64)
        })
        .count();
    for (segment, _) in scan.spares.drain(reusable..).rev() {
        remove_files(disk, options, &[segment.file_name()])?;
    }
    let mut spares = Spares::default();
    for &(segment, size) in &scan.spares {
        let (file, direct) =
            open_for_writing(disk, &segment.path(&options.dir), options.direct, 0)?;
        spares.ready.push_back(OpenSegment {
            segment,
            file,
            size,
            direct,
            filled: size,
            checksums: None,
        });
    }
    let newest = spares
        .ready
        .back()
        .map(|spare| spare.segment)
        .or(scan.segments.last().map(|used| used.segment));
    spares.next_sequence = newest.map_or(1, |segment| segment.sequence + 1);
    Ok(spares)
}

fn open_newest(disk: &dyn Disk, options: &Options, scan: &Scan) -> Result<OpenSegment, WalError> {
    let newest = scan.segments.last().expect("a scan has a segment");
    let path = newest.segment.path(&options.dir);
    // A full segment has no free block for the direct I/O probe, but it will not be written to either.
    let has_space = newest.end + BLOCK_BYTES as u64 <= newest.size;
    let (file, direct) = open_for_writing(disk, &path, options.direct && has_space, newest.end)?;
    Ok(OpenSegment {
        segment: newest.segment,
        file,
        size: newest.size,
        direct: direct || !has_space,
        filled: newest.size,
        checksums: None,
    })
}

fn recovered(scan: &Scan, direct: bool) -> Recovered {
    Recovered {
        metadata: scan.state.metadata.clone(),
        hard_state: scan.state.hard_state,
        mark: scan.state.mark.clone(),
        last_index: scan.state.last_index,
        torn_tail: scan
            .torn_tail
            .as_ref()
            .map(|cut| (cut.segment.file_name(), cut.from, cut.to - cut.from)),
        direct,
    }
}

pub(crate) fn replay(disk: Arc<dyn Disk>, options: &Options, scan: &mut Scan) -> Replay {
    Replay {
        disk,
        dir: options.dir.clone(),
        segments: std::mem::take(&mut scan.segments),
        rewrites: std::mem::take(&mut scan.rewrites),
        next_index: scan.state.mark_index() + 1,
        last_index: scan.state.last_index,
        ordinal: 0,
        offset: 0,
        chain: None,
        reader: None,
    }
}
