//! Gives large files, their maps and their pages in the cache back to the system piece by piece.
//!
//! Done at once, each holds others up. Whoever closes a removed file last frees all its blocks, and the log's next
//! flush waits for the file system's journal: 60 ms for 4 GB. Whoever unmaps a file holds the lock of the address space,
//! which every thread needs to get memory: more than a second for 14 GB.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::mpsc;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Of a file so much is freed at a time, and the disk then left alone for twice as long as that took.
const FILE_STEP_BYTES: u64 = 32 << 20;
/// After each step, pause for this many times as long as the step took.
const PAUSE_FACTOR: u32 = 2;
/// Of a map so much at a time: about 0.3 ms.
const MAP_STEP_BYTES: usize = 16 << 20;
/// Between two looks whether others have closed the file.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Held while a map is taken apart, so that no other thread unmaps it and something else comes to its addresses.
static UNMAPPING: Mutex<()> = Mutex::new(());

/// A file that is about to lose its name, by a removal or by another one's rename.
pub struct DeferredDeletion(File);

impl DeferredDeletion {
    /// `None`: there is none, or it goes as quickly by itself.
    #[must_use]
    pub fn open(path: &Path) -> Option<DeferredDeletion> {
        if fs::metadata(path).ok()?.len() <= FILE_STEP_BYTES {
            return None;
        }
        let file = OpenOptions::new().write(true).open(path);
        file.ok().map(DeferredDeletion)
    }

    /// Frees its blocks on another thread, as soon as nobody else has it open. One that still has a name stays as it is.
    pub fn free(self) {
        // What fails is left to the system, which frees the rest when the file is closed.
        run_in_background(move || drop(self.shrink()));
    }

    fn shrink(&self) -> io::Result<()> {
        let file = &self.0;
        if file.metadata()?.nlink() > 0 {
            return Ok(());
        }
        while self.is_open_elsewhere()? {
            thread::sleep(POLL_INTERVAL);
        }
        let mut length = file.metadata()?.len();
        while length > 0 {
            let started_at = Instant::now();
            length = length.saturating_sub(FILE_STEP_BYTES);
            file.set_len(length)?;
            file.sync_all()?;
            thread::sleep(started_at.elapsed() * PAUSE_FACTOR);
        }
        Ok(())
    }

    /// In this process or another: only the one who has a file to himself gets a lease to write it.
    #[cfg(target_os = "linux")]
    fn is_open_elsewhere(&self) -> io::Result<bool> {
        let lease = |kind: libc::c_int| {
            // SAFETY: it takes numbers alone, and the descriptor is open.
            match unsafe { libc::fcntl(self.0.as_raw_fd(), libc::F_SETLEASE, kind) } {
                0 => Ok(()),
                _ => Err(io::Error::last_os_error()),
            }
        };
        match lease(libc::F_WRLCK) {
            Ok(()) => lease(libc::F_UNLCK).map(|()| false),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
            Err(error) => Err(error),
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn is_open_elsewhere(&self) -> io::Result<bool> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Writes what the system's cache has of a file's first bytes to the disk, and drops it from the cache. Unlike a flush it
/// commits no journal and empties no cache of the disk, for which the log's flushes would wait; so it makes nothing
/// durable.
///
/// # Errors
/// When they cannot be written; a later flush does not say so again.
#[cfg(target_os = "linux")]
pub fn write_through(fd: RawFd, bytes: u64) -> io::Result<()> {
    let bytes = bytes.cast_signed();
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
        | libc::SYNC_FILE_RANGE_WRITE
        | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: it takes numbers alone.
    if unsafe { libc::sync_file_range(fd, 0, bytes, flags) } != 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Unsupported {
            return Err(error);
        }
    }
    // SAFETY: it takes numbers alone, and is only advice.
    unsafe { libc::posix_fadvise(fd, 0, bytes, libc::POSIX_FADV_DONTNEED) };
    Ok(())
}

#[cfg(not(target_os = "linux"))]
pub fn write_through(_: RawFd, _: u64) -> io::Result<()> {
    Ok(())
}

/// Unmaps a file on another thread.
///
/// # Safety
/// The addresses are a shared mapping of a file, which nobody uses any more.
pub unsafe fn unmap(addresses: Range<usize>) {
    run_in_background(move || {
        let _guard = UNMAPPING.lock().unwrap_or_else(PoisonError::into_inner);
        // SAFETY: the caller has given the mapping away.
        unsafe { drop_pages(&addresses) };
        // SAFETY: as above.
        unsafe { libc::munmap(addresses.start as *mut libc::c_void, addresses.len()) };
    });
}

/// Empties the maps of the file that was at `path` and has lost its name, so that it is unmapped quickly. They stay
/// valid: a page that is read again is mapped again. Takes up to a second.
///
/// # Safety
/// No map of the file is unmapped meanwhile, unless by [`unmap`].
pub unsafe fn drop_mapped_pages(path: &Path, inode: u64) -> io::Result<()> {
    let dir = fs::canonicalize(path.parent().unwrap_or(path))?;
    let path = dir.join(path.file_name().unwrap_or_default());
    let _guard = UNMAPPING.lock().unwrap_or_else(PoisonError::into_inner);
    for addresses in mappings_of_removed_file(&fs::read_to_string("/proc/self/maps")?, &path, inode)
    {
        // SAFETY: it is shared, of a file, and stays so: see the lock, and the caller's promise.
        unsafe { drop_pages(&addresses) };
    }
    Ok(())
}

/// Where a file is mapped that has no name any more, by what /proc/self/maps says.
fn mappings_of_removed_file(maps: &str, path: &Path, inode: u64) -> Vec<Range<usize>> {
    let name = format!("{} (deleted)", path.display());
    let addresses_in = |line: &str| {
        let words: Vec<&str> = line.strip_suffix(&name)?.split_ascii_whitespace().collect();
        let [addresses, permissions, _offset, _device, found] = words[..] else {
            return None;
        };
        let (start, end) = addresses.split_once('-')?;
        let number = |digits| usize::from_str_radix(digits, 16).ok();
        let is_of_file = permissions.ends_with('s') && found.parse() == Ok(inode);
        is_of_file.then_some(number(start)?..number(end)?)
    };
    maps.lines().filter_map(addresses_in).collect()
}

/// # Safety
/// The addresses are a shared mapping of a file, whose bytes this does not change. Other memory would become zeros.
unsafe fn drop_pages(addresses: &Range<usize>) {
    for start in addresses.clone().step_by(MAP_STEP_BYTES) {
        let length = MAP_STEP_BYTES.min(addresses.end - start);
        let start = start as *mut libc::c_void;
        // SAFETY: see the function.
        let advise = || unsafe { libc::madvise(start, length, libc::MADV_DONTNEED) };
        // Pages of --memory-mlock are refused.
        if advise() != 0 {
            // SAFETY: it reads and writes nothing of the range.
            unsafe { libc::munlock(start, length) };
            advise();
        }
    }
}

/// On a thread of its own; on this one when the system gives none.
fn run_in_background<Work: FnOnce() + Send + 'static>(work: Work) {
    let (sender, receiver) = mpsc::channel::<Work>();
    let thread = thread::Builder::new().name("large-files".into());
    match thread.spawn(move || receiver.recv().map(|work| work())) {
        Ok(_) => sender
            .send(work)
            .expect("the thread is waiting for the work"),
        Err(_) => work(),
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt;
    use std::path::PathBuf;

    const LENGTH: u64 = 3 * FILE_STEP_BYTES;

    /// Its last byte is 7.
    fn create_large_file(name: &str) -> (PathBuf, File) {
        let path = std::env::temp_dir().join(format!("large-{name}-{}", std::process::id()));
        let file = File::create_new(&path).expect("create");
        file.write_all_at(&[7], LENGTH - 1).expect("write");
        (path, file)
    }

    #[test]
    fn a_file_is_freed_only_when_its_last_reader_has_closed_it() {
        let (path, reader) = create_large_file("read");
        let deletion = DeferredDeletion::open(&path).expect("the file is large");
        fs::remove_file(&path).expect("remove");
        assert!(deletion.is_open_elsewhere().expect("a lease"));
        drop(reader);
        deletion.shrink().expect("shrink");
        assert_eq!(deletion.0.metadata().expect("open").len(), 0);
    }

    #[test]
    fn a_file_with_another_hard_link_is_not_truncated() {
        let (path, _) = create_large_file("linked");
        let other = path.with_extension("other");
        fs::hard_link(&path, &other).expect("link");
        let deletion = DeferredDeletion::open(&path).expect("the file is large");
        fs::remove_file(&path).expect("remove");
        deletion.shrink().expect("nothing to do");
        assert_eq!(fs::metadata(&other).expect("there").len(), LENGTH);
        fs::remove_file(&other).expect("remove");
        assert!(DeferredDeletion::open(&path).is_none());
    }

    #[test]
    fn finds_only_shared_mappings_of_the_given_file() {
        let maps = "\
1000-2000 r--s 00000000 fe:00 265     /d/data.mdb
2000-3000 r--s 00000000 fe:00 263     /d/data.mdb (deleted)
3000-4000 r--s 00000000 fe:00 264     /d/data.mdb (deleted)
4000-5000 rw-p 00000000 fe:00 263     /d/data.mdb (deleted)
5000-6000 r--s 00000000 fe:01 263     /e/d/data.mdb (deleted)
6000-7000 rw-p 00000000 00:00 0
7000-9000 r--s 00001000 fe:00 263     /d/data.mdb (deleted)
";
        let found = mappings_of_removed_file(maps, Path::new("/d/data.mdb"), 263);
        assert_eq!(found, [0x2000..0x3000, 0x7000..0x9000]);
    }

    #[test]
    fn an_emptied_mapping_has_no_resident_pages_and_stays_readable() {
        let (path, file) = create_large_file("mapped");
        let length = LENGTH as usize;
        let (shared, fd) = (libc::MAP_SHARED, file.as_raw_fd());
        // SAFETY: a new mapping, which the kernel places.
        let start = unsafe { libc::mmap(std::ptr::null_mut(), length, 1, shared, fd, 0) };
        assert_ne!(start, libc::MAP_FAILED);
        let last = start.cast::<u8>().wrapping_add(length - 1);
        // SAFETY: it is within the mapping and the file.
        let read_last = || unsafe { last.read_volatile() };
        let is_mapped = || {
            // SAFETY: it takes a number alone.
            let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as u64;
            let mut entry = [0; 8];
            let pages = File::open("/proc/self/pagemap").expect("pagemap");
            let at = last as u64 / page_bytes * 8;
            pages.read_exact_at(&mut entry, at).expect("an entry");
            u64::from_ne_bytes(entry) >> 63 == 1
        };
        assert_eq!((read_last(), is_mapped()), (7, true));
        fs::remove_file(&path).expect("remove");
        // SAFETY: its only map is the one above.
        unsafe { drop_mapped_pages(&path, file.metadata().expect("open").ino()) }.expect("maps");
        assert_eq!((is_mapped(), read_last()), (false, 7));
        // SAFETY: mapped above, and not read any more.
        unsafe { unmap(start as usize..start as usize + length) };
    }
}
