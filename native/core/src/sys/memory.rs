//! Returns unused memory to the operating system.
//!
//! * [`release_program`] drops resident pages of the executable and its libraries. Startup touches far more of them
//!   (Node's snapshot, locale tables, the compiler) than is used afterward. The pages stay in the page cache, and those
//!   that are needed again return through minor faults, 64 KiB at a time.
//! * [`release_heap`] releases the free memory that `malloc` retains after a burst.
//!
//! Both require Linux with glibc, and do nothing elsewhere.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub use linux::{release_heap, release_program};

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
mod elsewhere {
    pub fn release_program() {}
    pub fn release_heap() {}
}
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub use elsewhere::{release_heap, release_program};

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod linux {
    use std::ffi::{CStr, CString, c_int, c_void};
    use std::fs::{self, File};
    use std::io;
    use std::ops::Range;
    use std::os::unix::fs::FileExt;

    /// Releases the free memory of every arena. Each arena is locked while it is trimmed, about 1 ms per 20 MiB.
    pub fn release_heap() {
        // SAFETY: `malloc_trim` has no pointer arguments and is thread-safe.
        unsafe { libc::malloc_trim(0) };
    }

    /// Drops the resident read-only pages of the executable and its libraries. Does not block other threads.
    pub fn release_program() {
        let maps = fs::read_to_string("/proc/self/maps");
        let (Ok(maps), Ok(pagemap)) = (maps, File::open("/proc/self/pagemap")) else {
            return;
        };
        let segments = read_only_segments();
        for pages in read_only_mappings(&maps) {
            let is_known = segments
                .iter()
                .any(|segment| segment.start <= pages.start && pages.end <= segment.end);
            if is_known && has_private_page(&pagemap, &pages).is_ok_and(|has| !has) {
                let length = pages.end - pages.start;
                // SAFETY: the range is a read-only segment that stays mapped until the process exits. None of its pages
                // differs from the file, so each is restored unchanged on the next access.
                unsafe { libc::madvise(pages.start as *mut c_void, length, libc::MADV_DONTNEED) };
            }
        }
    }

    /// Returns the read-only file mappings in the text of /proc/self/maps.
    pub(super) fn read_only_mappings(maps: &str) -> impl Iterator<Item = Range<usize>> {
        maps.lines().filter_map(|line| {
            let mut words = line.split_ascii_whitespace();
            let (range, permissions) = (range_of(words.next()?)?, words.next()?);
            let is_file = words.nth(3)?.starts_with('/');
            (is_file && (permissions == "r--p" || permissions == "r-xp")).then_some(range)
        })
    }

    /// Returns whether any page is a private copy and not file-backed, as after relocation, with debugger breakpoints,
    /// or with `node --use-largepages`. /proc/self/smaps has the same information, but reading it walks all pages of
    /// the database too.
    pub(super) fn has_private_page(pagemap: &File, pages: &Range<usize>) -> io::Result<bool> {
        const IS_PRESENT_OR_SWAPPED: u64 = 1 << 63 | 1 << 62;
        const IS_FILE_BACKED: u64 = 1 << 61;
        const ENTRY_BYTES: usize = 8;
        let first = pages.start / page_bytes() * ENTRY_BYTES;
        let mut entries = vec![0; pages.len() / page_bytes() * ENTRY_BYTES];
        pagemap.read_exact_at(&mut entries, first as u64)?;
        Ok(entries.chunks_exact(ENTRY_BYTES).any(|entry| {
            let entry = u64::from_ne_bytes(entry.try_into().expect("eight bytes"));
            entry & IS_PRESENT_OR_SWAPPED != 0 && entry & IS_FILE_BACKED == 0
        }))
    }

    pub(super) fn page_bytes() -> usize {
        // SAFETY: the argument is an integer.
        unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
    }

    /// Parses an address range such as "00400000-00b6f000".
    fn range_of(text: &str) -> Option<Range<usize>> {
        let (start, end) = text.split_once('-')?;
        Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
    }

    /// A loaded ELF object: a library, or the executable, whose name is empty.
    struct Object {
        name: CString,
        /// Address ranges of the read-only segments, rounded to whole pages.
        segments: Vec<Range<usize>>,
    }

    fn read_only_segments() -> Vec<Range<usize>> {
        let names = loaded_objects().into_iter().map(|object| object.name);
        let pinned = Vec::from_iter(names.filter(|name| pin_object(name)));
        let mut objects = loaded_objects();
        objects.retain(|object| pinned.contains(&object.name));
        objects
            .into_iter()
            .flat_map(|object| object.segments)
            .collect()
    }

    /// Prevents an object from being unloaded. Returns false if it is already gone or cannot be pinned.
    fn pin_object(name: &CStr) -> bool {
        let flags = libc::RTLD_LAZY | libc::RTLD_NOLOAD | libc::RTLD_NODELETE;
        // SAFETY: the name is a C string. `RTLD_NOLOAD` loads nothing, so no library code runs.
        let object = unsafe { libc::dlopen(name.as_ptr(), flags) };
        !object.is_null()
    }

    fn loaded_objects() -> Vec<Object> {
        let mut objects = Vec::new();
        // SAFETY: the callback runs only during this call, and casts its last argument back to the same type.
        unsafe { libc::dl_iterate_phdr(Some(add_object), (&raw mut objects).cast()) };
        objects
    }

    unsafe extern "C" fn add_object(
        info: *mut libc::dl_phdr_info,
        _size: usize,
        objects: *mut c_void,
    ) -> c_int {
        // SAFETY: `dl_iterate_phdr` passes a pointer that is valid for this call.
        let info = unsafe { &*info };
        // SAFETY: `loaded_objects` passes its own vector, which is not otherwise borrowed.
        let objects = unsafe { &mut *objects.cast::<Vec<Object>>() };
        // SAFETY: the name is a C string that lives as long as the object.
        let name = unsafe { CStr::from_ptr(info.dlpi_name) }.to_owned();
        let page_bytes = page_bytes();
        let mut segments = Vec::new();
        // SAFETY: the program header table has `dlpi_phnum` entries and lives as long as the object.
        let headers =
            unsafe { std::slice::from_raw_parts(info.dlpi_phdr, usize::from(info.dlpi_phnum)) };
        for header in headers {
            if header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_W == 0 {
                let start = info.dlpi_addr as usize + header.p_vaddr as usize;
                let end = start + header.p_memsz as usize;
                segments.push(start / page_bytes * page_bytes..end.next_multiple_of(page_bytes));
            }
        }
        objects.push(Object { name, segments });
        0
    }
}

#[cfg(all(test, target_os = "linux", target_env = "gnu"))]
mod tests {
    use super::linux::{has_private_page, page_bytes, read_only_mappings};
    use std::fs::File;
    use std::os::fd::AsRawFd;
    use std::ptr;

    const MAPS: &str = "\
00400000-00b6f000 r--p 00000000 fe:00 264 /usr/bin/node
00b72000-025fe000 r-xp 00771000 fe:00 264 /usr/bin/node
0563b000-0563e000 rw-p 05239000 fe:00 264 /usr/bin/node
7f5110000000-7f5110657000 r--p 00000000 00:00 0
7fff00000000-7fff00002000 r-xp 00000000 00:00 0 [vdso]
";

    #[test]
    fn selects_only_read_only_file_mappings() {
        let files = [0x400000..0xb6f000, 0xb72000..0x25fe000];
        assert!(read_only_mappings(MAPS).eq(files));
    }

    #[test]
    fn detects_a_page_that_was_copied_on_write() {
        let program = File::open("/proc/self/exe").expect("this program");
        let pagemap = File::open("/proc/self/pagemap").expect("pagemap");
        let (length, permissions) = (2 * page_bytes(), libc::PROT_READ | libc::PROT_WRITE);
        let file = program.as_raw_fd();
        // SAFETY: this creates a new mapping, which nothing else uses.
        let start = unsafe {
            libc::mmap(
                ptr::null_mut(),
                length,
                permissions,
                libc::MAP_PRIVATE,
                file,
                0,
            )
        };
        assert_ne!(start, libc::MAP_FAILED);
        let first = start.cast::<u8>();
        let pages = start as usize..start as usize + length;
        // SAFETY: the mapping has two pages, and the executable is longer than that.
        let byte = unsafe { first.read_volatile() };
        assert!(!has_private_page(&pagemap, &pages).expect("entries"));
        // SAFETY: as above. The mapping is private, so the file is not modified.
        unsafe { first.write_volatile(byte) };
        assert!(has_private_page(&pagemap, &pages).expect("entries"));
        // SAFETY: the mapping is no longer in use.
        unsafe { libc::munmap(start, length) };
    }
}
