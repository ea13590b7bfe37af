//! Keeps the pages of a mapped file in memory: mlock(2).
//!
//! The file grows within its mapping, and another file may take its place: [`MemoryLock::extend`] is called again and
//! again, and does what has become necessary. On Linux, where /proc tells of mappings.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// See the module.
pub struct MemoryLock {
    path: PathBuf,
    /// What is locked: the file, where it is mapped, and so many of its first bytes.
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

    /// Locks what of the file is not locked yet, which reads it from the disk; returns how many bytes are. 0: the file
    /// is not mapped at the moment.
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
    // SAFETY: it reads and writes nothing of the range. One that is mapped no more is refused; another mapping that has
    // come to its place meanwhile stays in memory, too.
    let result = unsafe { libc::mlock(start as *const libc::c_void, length) };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// From where to where the file is mapped from its beginning on, by what /proc/self/maps says. What is locked and what is
/// not are two lines there.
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

    /// KiB of this process that are locked.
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
        // SAFETY: a new mapping, which the kernel places; nothing reads it.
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
        // SAFETY: the mapping made above, of which nothing is used any more.
        unsafe { libc::munmap(start, length) };
        fs::remove_file(&path).expect("remove");
    }
}
