//! Maps a dynamically linked ELF executable and its dynamic loader into this process, as execve(2) would. Unlike
//! execve, it can start at an offset in a file. See elf(5) for the structures.

use std::ffi::{CStr, OsStr, c_int};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;

use libc::{Elf64_Ehdr, Elf64_Phdr};

use crate::payload::read_at;

/// The addresses that are needed to start a mapped executable.
pub struct Executable {
    pub entry: usize,
    pub program_headers: usize,
    pub program_header_count: usize,
    pub loader_base: usize,
    pub loader_entry: usize,
}

/// Maps the executable that starts at `offset`, which must be a multiple of the page size.
pub fn load(file: &File, offset: u64) -> io::Result<Executable> {
    let program = Object::read(file, offset)?;
    let base = program.map()?;

    let interpreter = program.segment(libc::PT_INTERP)?;
    let path = read_at(
        file,
        offset + interpreter.p_offset,
        interpreter.p_filesz as usize,
    )?;
    let path = CStr::from_bytes_until_nul(&path).map_err(io::Error::other)?;
    let loader_file = File::open(OsStr::from_bytes(path.to_bytes()))?;
    let loader = Object::read(&loader_file, 0)?;
    let loader_base = loader.map()?;

    Ok(Executable {
        entry: base + program.header.e_entry as usize,
        program_headers: base + program.segment(libc::PT_PHDR)?.p_vaddr as usize,
        program_header_count: program.segments.len(),
        loader_base,
        loader_entry: loader_base + loader.header.e_entry as usize,
    })
}

struct Object<'a> {
    file: &'a File,
    offset: u64,
    header: Elf64_Ehdr,
    segments: Vec<Elf64_Phdr>,
}

impl<'a> Object<'a> {
    fn read(file: &'a File, offset: u64) -> io::Result<Self> {
        let bytes = read_at(file, offset, size_of::<Elf64_Ehdr>())?;
        // SAFETY: `bytes` has the size of the structure, which contains only integers.
        let header = unsafe { bytes.as_ptr().cast::<Elf64_Ehdr>().read_unaligned() };
        if !header.e_ident.starts_with(b"\x7fELF\x02") {
            return Err(io::Error::other("Node.js is not a 64-bit ELF file"));
        }
        let table_bytes = usize::from(header.e_phnum) * size_of::<Elf64_Phdr>();
        let segments = read_at(file, offset + header.e_phoff, table_bytes)?
            .chunks_exact(size_of::<Elf64_Phdr>())
            // SAFETY: each chunk has the size of the structure, which contains only integers.
            .map(|chunk| unsafe { chunk.as_ptr().cast::<Elf64_Phdr>().read_unaligned() })
            .collect();
        Ok(Self {
            file,
            offset,
            header,
            segments,
        })
    }

    fn segments_of(&self, kind: u32) -> impl Iterator<Item = &Elf64_Phdr> {
        (self.segments.iter()).filter(move |segment| segment.p_type == kind)
    }

    fn segment(&self, kind: u32) -> io::Result<&Elf64_Phdr> {
        (self.segments_of(kind).next())
            .ok_or_else(|| io::Error::other(format!("Node.js has no ELF segment of type {kind}")))
    }

    /// Maps all loadable segments, and returns the amount to add to the addresses in the file.
    fn map(&self) -> io::Result<usize> {
        // Loadable segments are sorted by address.
        let first = self.segment(libc::PT_LOAD)?;
        let last = self.segments_of(libc::PT_LOAD).last().unwrap_or(first);
        let start = page_start(first.p_vaddr as usize);
        let bytes = page_end((last.p_vaddr + last.p_memsz) as usize) - start;
        let is_relocatable = self.header.e_type == libc::ET_DYN;
        let base = reserve((!is_relocatable).then_some(start), bytes)? - start;
        for segment in self.segments_of(libc::PT_LOAD) {
            self.map_segment(segment, base)?;
        }
        Ok(base)
    }

    /// Maps a segment into the object's reserved range. The part beyond its size in the file is zero (.bss).
    fn map_segment(&self, segment: &Elf64_Phdr, base: usize) -> io::Result<()> {
        let address = base + segment.p_vaddr as usize;
        let file_end = address + segment.p_filesz as usize;
        let memory_end = address + segment.p_memsz as usize;
        let protection = protection_of(segment);
        let offset = page_start((self.offset + segment.p_offset) as usize);
        let source = Some((self.file, offset));
        replace_pages(page_start(address), page_end(file_end), protection, source)?;
        if memory_end > file_end {
            // SAFETY: the range is the rest of a page that was just mapped, and a segment with a .bss is writable.
            unsafe { (file_end as *mut u8).write_bytes(0, page_end(file_end) - file_end) };
            replace_pages(page_end(file_end), page_end(memory_end), protection, None)?;
        }
        Ok(())
    }
}

fn protection_of(segment: &Elf64_Phdr) -> c_int {
    [
        (libc::PF_R, libc::PROT_READ),
        (libc::PF_W, libc::PROT_WRITE),
        (libc::PF_X, libc::PROT_EXEC),
    ]
    .into_iter()
    .filter(|(flag, _)| segment.p_flags & flag != 0)
    .fold(libc::PROT_NONE, |all, (_, protection)| all | protection)
}

/// Reserves unused address space, at `address` if one is given, and returns its start.
fn reserve(address: Option<usize>, bytes: usize) -> io::Result<usize> {
    let hint = address.unwrap_or(0) as *mut _;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: without `MAP_FIXED`, no existing mapping is replaced.
    let start = unsafe { libc::mmap(hint, bytes, libc::PROT_NONE, flags, -1, 0) };
    if start == libc::MAP_FAILED {
        return Err(mapping_error());
    }
    if address.is_some() && start != hint {
        return Err(io::Error::other(
            "cannot map Node.js: its addresses are in use",
        ));
    }
    Ok(start as usize)
}

/// Maps a file from an offset, or else zeros, over pages that `reserve` returned.
fn replace_pages(
    start: usize,
    end: usize,
    protection: c_int,
    source: Option<(&File, usize)>,
) -> io::Result<()> {
    if start == end {
        return Ok(());
    }
    let (kind, fd, offset) = match source {
        Some((file, offset)) => (0, file.as_raw_fd(), offset as libc::off_t),
        None => (libc::MAP_ANONYMOUS, -1, 0),
    };
    let flags = libc::MAP_PRIVATE | libc::MAP_FIXED | kind;
    // SAFETY: the pages belong to a reservation, to which no reference exists.
    let mapped = unsafe { libc::mmap(start as *mut _, end - start, protection, flags, fd, offset) };
    match mapped {
        libc::MAP_FAILED => Err(mapping_error()),
        _ => Ok(()),
    }
}

fn mapping_error() -> io::Error {
    let error = io::Error::last_os_error();
    io::Error::other(format!("cannot map Node.js: {error}"))
}

fn page_bytes() -> usize {
    // SAFETY: the argument is an integer.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

fn page_start(address: usize) -> usize {
    address / page_bytes() * page_bytes()
}

fn page_end(address: usize) -> usize {
    address.next_multiple_of(page_bytes())
}
