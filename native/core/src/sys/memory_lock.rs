//! Locks the pages of a mapped file in memory with mlock(2).
//!
//! The file can grow within its mapping or be replaced by another file, so the owner calls [`MemoryLock::extend`]
//! periodically to lock whatever is new. Requires Linux, because mappings are found through /proc.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Tracks how much of the mapped file at `path` is locked in memory.
pub struct MemoryLock {
    path: PathBuf,
    /// The locked region: the file's inode, the address of its mapping, and the length locked from the start.
    inode: u64,
    start: usize,
    bytes: usize,
}

impl MemoryLock {
    pub fn new(path: PathBuf) -> MemoryLock {
        MemoryLock {
            path,
            inode: 0,
            start: 0,
            bytes: 0,
        }
    }

    /// Locks the part of the file that is not locked yet, which reads it from disk. Returns the total number of locked
    /// bytes, or 0 if the file is not currently mapped.
    pub fn extend(&mut self) -> io::Result<usize> {
        let file = fs::metadata(&self.path)?;
        let is_same = file.ino() == self.inode;
        if is_same && file.len() as usize <= self.bytes {
            return Ok(self.bytes);
        }
        let maps = fs::read_to_string("/proc/self/maps")?;
        let Some((start, end)) = mapping_of(&maps, &fs::canonicalize(&self.path)?) else {
            return Ok(0);
        };
        let bytes = (file.len() as usize).min(end - start);
        let locked = if is_same && start == self.start {
            self.bytes
        } else {
            0
        };
        if bytes > locked {
            lock(start + locked, bytes - locked)?;
        }
        (self.inode, self.start, self.bytes) = (file.ino(), start, bytes);
        Ok(bytes)
    }
}

fn lock(start: usize, length: usize) -> io::Result<()> {
    // SAFETY: `mlock` does not access the memory's contents. It fails if the range is no longer mapped. If another
    // mapping has replaced it, that one is locked instead, which is harmless.
    let result = unsafe { libc::mlock(start as *const libc::c_void, length) };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Returns the address range of the mapping that starts at the file's offset 0. Adjacent lines of /proc/self/maps are
/// merged, because the locked and unlocked parts are listed separately.
fn mapping_of(maps: &str, path: &Path) -> Option<(usize, usize)> {
    let mut found: Option<(usize, usize)> = None;
    for line in maps.lines() {
        let Some(path_start) = line.find('/') else {
            continue;
        };
        if Path::new(&line[path_start..]) != path {
            continue;
        }
        let mut words = line.split_ascii_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let start = usize::from_str_radix(start, 16).ok()?;
        let end = usize::from_str_radix(end, 16).ok()?;
        let is_first = words.nth(1) == Some("00000000");
        match &mut found {
            None if is_first => found = Some((start, end)),
            Some((_, until)) if *until == start => *until = end,
            _ => {}
        }
    }
    found
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::AsRawFd;

    const MAPS: &str = "\
7f0000000000-7f0000100000 r--s 00000000 fe:00 264 /d/other.mdb
7f1000000000-7f1000100000 r--s 00000000 fe:00 265 /d/data.mdb
7f1000100000-7f1000200000 r--s 00100000 fe:00 265 /d/data.mdb
7f2000000000-7f2000100000 r--s 00000000 fe:00 263 /d/data.mdb (deleted)
";

    #[test]
    fn finds_a_partially_locked_mapping() {
        let found = mapping_of(MAPS, Path::new("/d/data.mdb"));
        assert_eq!(found, Some((0x7f10_0000_0000, 0x7f10_0020_0000)));
        assert_eq!(mapping_of(MAPS, Path::new("/d/none")), None);
    }

    /// Returns this process's locked memory in KiB.
    fn locked_kib() -> usize {
        let status = fs::read_to_string("/proc/self/status").expect("status");
        let line = status.lines().find(|line| line.starts_with("VmLck:"));
        let number = line.and_then(|line| line.split_ascii_whitespace().nth(1));
        number.expect("VmLck").parse().expect("a number")
    }

    #[test]
    fn locks_the_existing_contents_and_later_growth() {
        const PAGE: usize = 4096;
        let path = std::env::temp_dir().join(format!("locked-{}", std::process::id()));
        let mut file = fs::File::create_new(&path).expect("create");
        let mut lock = MemoryLock::new(path.clone());
        file.write_all(&[1; 2 * PAGE]).expect("write");
        assert_eq!(lock.extend().expect("not mapped"), 0);
        let readable = fs::File::open(&path).expect("open");
        let length = 8 * PAGE;
        // SAFETY: this creates a new mapping at an address that the kernel chooses. It is never read.
        let start = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                length,
                libc::PROT_READ,
                libc::MAP_SHARED,
                readable.as_raw_fd(),
                0,
            )
        };
        assert_ne!(start, libc::MAP_FAILED);
        assert_eq!(lock.extend().expect("lock"), 2 * PAGE);
        assert_eq!(locked_kib(), 8);
        file.write_all(&[1; PAGE]).expect("write");
        assert_eq!(lock.extend().expect("lock"), 3 * PAGE);
        assert_eq!(lock.extend().expect("lock"), 3 * PAGE);
        assert_eq!(locked_kib(), 12);
        // SAFETY: mapped above, and no longer in use.
        unsafe { libc::munmap(start, length) };
        fs::remove_file(&path).expect("remove");
    }
}
