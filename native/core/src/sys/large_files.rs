//! Reserves space for large files, and releases them, their mappings and their page cache incrementally.
//!
//! Releasing them all at once stalls other threads. The last close of a removed file frees all of its blocks, and the
//! next WAL fsync waits for the file system's journal: 60 ms for 4 GB. Unmapping a file holds the address space lock,
//! which every thread needs to allocate memory: more than a second for 14 GB.

use crate::sync::lock;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// A file up to this size is freed all at once.
const SMALL_FILE_BYTES: u64 = 32 << 20;
/// Number of bytes by which a file is truncated in one step. On a file system mounted with `discard`, a WAL fsync can
/// wait about 0.5 ms for each mebibyte.
const FILE_STEP_BYTES: u64 = 2 << 20;
/// After each step, pause for this many times as long as the step took.
const PAUSE_FACTOR: u32 = 2;
/// Number of bytes of a mapping to release in one step, which takes about 0.3 ms.
const MAP_STEP_BYTES: usize = 16 << 20;
/// Interval between checks of whether the file is still open elsewhere.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Held while a mapping is being released, so that no other thread can unmap it and let its addresses be reused.
static UNMAPPING: Mutex<()> = Mutex::new(());

/// A large file that is about to be unlinked, by removal or by a rename over it. Keeping it open defers freeing its
/// blocks.
pub struct DeferredDeletion(File);

impl DeferredDeletion {
    /// Returns `None` if the file cannot be opened, or is small enough to delete directly.
    #[must_use]
    pub fn open(path: &Path) -> Option<DeferredDeletion> {
        if fs::metadata(path).ok()?.len() <= SMALL_FILE_BYTES {
            return None;
        }
        let file = OpenOptions::new().write(true).open(path);
        file.ok().map(DeferredDeletion)
    }

    /// Frees the file's blocks on a background thread, once it is no longer open elsewhere. A file that still has a
    /// link is left untouched.
    pub fn free(self) {
        // Errors are ignored: the kernel frees the remainder when the file is closed.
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

    /// Returns whether the file is open elsewhere, in any process. The kernel grants a write lease only to a file's
    /// sole user.
    #[cfg(target_os = "linux")]
    fn is_open_elsewhere(&self) -> io::Result<bool> {
        let lease = |kind: libc::c_int| {
            // SAFETY: the arguments are integers, and the descriptor is open.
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

/// Writes back the first `bytes` bytes of a file, or all if that is 0, and with `evicts` drops them from the page cache.
/// Unlike fsync, it neither commits the journal nor flushes the disk's cache, which would delay WAL fsyncs. It therefore
/// does not make the data durable.
///
/// # Errors
/// Fails if the writeback fails. A later fsync does not report that error again.
#[cfg(target_os = "linux")]
pub fn write_through(fd: RawFd, bytes: u64, evicts: bool) -> io::Result<()> {
    let bytes = bytes.cast_signed();
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
        | libc::SYNC_FILE_RANGE_WRITE
        | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the arguments are integers.
    if unsafe { libc::sync_file_range(fd, 0, bytes, flags) } != 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Unsupported {
            return Err(error);
        }
    }
    if evicts {
        // SAFETY: the arguments are integers, and the call is only a hint.
        unsafe { libc::posix_fadvise(fd, 0, bytes, libc::POSIX_FADV_DONTNEED) };
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
pub fn write_through(_: RawFd, _: u64, _: bool) -> io::Result<()> {
    Ok(())
}

/// Allocates `bytes` after the end of a file without changing its size, so that the file can grow into them. Returns
/// false if the disk is full. Does nothing on a file system that cannot do this.
#[cfg(target_os = "linux")]
pub fn allocate_after_end(path: &Path, bytes: u64) -> io::Result<bool> {
    let file = OpenOptions::new().write(true).open(path)?;
    let (size, bytes) = (file.metadata()?.len().cast_signed(), bytes.cast_signed());
    // SAFETY: the descriptor belongs to `file`, which outlives the call.
    if unsafe { libc::fallocate(file.as_raw_fd(), libc::FALLOC_FL_KEEP_SIZE, size, bytes) } == 0 {
        return Ok(true);
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        Some(libc::ENOSPC | libc::EDQUOT) => Ok(false),
        Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL | libc::EINTR) => Ok(true),
        _ => Err(error),
    }
}

#[cfg(not(target_os = "linux"))]
pub fn allocate_after_end(_: &Path, _: u64) -> io::Result<bool> {
    Ok(true)
}

/// Unmaps a file on a background thread.
///
/// # Safety
/// `addresses` must be a shared file mapping that is no longer in use.
pub unsafe fn unmap(addresses: Range<usize>) {
    run_in_background(move || {
        let _guard = lock(&UNMAPPING);
        // SAFETY: the caller has transferred ownership of the mapping.
        unsafe { drop_pages(&addresses) };
        // SAFETY: as above.
        unsafe { libc::munmap(addresses.start as *mut libc::c_void, addresses.len()) };
    });
}

/// Drops the resident pages from all mappings of the unlinked file that was at `path`, so that unmapping it later is
/// fast. The mappings stay valid: a page is faulted in again on access. Takes up to a second.
/// `file_bytes` is the size of the file, which a mapping can far exceed.
///
/// # Safety
/// No mapping of the file may be unmapped concurrently, except by [`unmap`].
pub unsafe fn drop_mapped_pages(path: &Path, inode: u64, file_bytes: usize) -> io::Result<()> {
    let dir = fs::canonicalize(path.parent().unwrap_or(path))?;
    let path = dir.join(path.file_name().unwrap_or_default());
    let _guard = lock(&UNMAPPING);
    for addresses in mappings_of_removed_file(&fs::read_to_string("/proc/self/maps")?, &path, inode)
    {
        let addresses = addresses.start..addresses.start + addresses.len().min(file_bytes);
        // SAFETY: this is a shared file mapping. The lock and the caller's guarantee keep it mapped.
        unsafe { drop_pages(&addresses) };
    }
    Ok(())
}

/// Returns the address ranges at which an unlinked file is mapped. `maps` is the text of /proc/self/maps.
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

/// Drops the resident pages of a mapping, in steps. The file's contents are not affected.
///
/// # Safety
/// `addresses` must be a shared file mapping. Any other memory would be zeroed.
unsafe fn drop_pages(addresses: &Range<usize>) {
    for start in addresses.clone().step_by(MAP_STEP_BYTES) {
        let length = MAP_STEP_BYTES.min(addresses.end - start);
        let start = start as *mut libc::c_void;
        // SAFETY: guaranteed by the caller.
        let advise = || unsafe { libc::madvise(start, length, libc::MADV_DONTNEED) };
        // The call fails for pages locked by --memory-mlock, so unlock them and retry.
        if advise() != 0 {
            // SAFETY: `munlock` does not access the memory.
            unsafe { libc::munlock(start, length) };
            advise();
        }
    }
}

/// Runs `work` on a new thread, or on the current one if no thread can be created.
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

    const LENGTH: u64 = 3 * SMALL_FILE_BYTES;

    /// Creates a large file whose last byte is 7.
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
        // SAFETY: this creates a new mapping at an address that the kernel chooses.
        let start = unsafe { libc::mmap(std::ptr::null_mut(), length, 1, shared, fd, 0) };
        assert_ne!(start, libc::MAP_FAILED);
        let last = start.cast::<u8>().wrapping_add(length - 1);
        // SAFETY: the address is within the mapping and the file.
        let read_last = || unsafe { last.read_volatile() };
        let is_mapped = || {
            // SAFETY: the argument is an integer.
            let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as u64;
            let mut entry = [0; 8];
            let pages = File::open("/proc/self/pagemap").expect("pagemap");
            let at = last as u64 / page_bytes * 8;
            pages.read_exact_at(&mut entry, at).expect("an entry");
            u64::from_ne_bytes(entry) >> 63 == 1
        };
        assert_eq!((read_last(), is_mapped()), (7, true));
        fs::remove_file(&path).expect("remove");
        // SAFETY: the file's only mapping is the one above.
        unsafe { drop_mapped_pages(&path, file.metadata().expect("open").ino(), length) }
            .expect("maps");
        assert_eq!((is_mapped(), read_last()), (false, 7));
        // SAFETY: mapped above, and no longer in use.
        unsafe { unmap(start as usize..start as usize + length) };
    }
}
