//! The files that follow the launcher in a single-file program. scripts/release/program-file.ts defines the format.

use std::ffi::CString;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, FromRawFd, IntoRawFd, RawFd};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The directory in which JavaScript sees the files. No real file can exist below this path.
pub const ROOT: &str = "/proc/self/exe";

const MAGIC: &[u8; 8] = b"etcd-ts1";
const TRAILER_BYTES: u64 = 16;
const SNAPSHOT: &str = "dist/bundle/member.snapshot";
const COPY_CHUNK_BYTES: usize = 64 << 10;

struct Entry {
    path: String,
    offset: u64,
    bytes: usize,
    /// Whether the file is an addon or a program, which the kernel must be able to map by itself.
    is_native: bool,
}

pub struct Payload {
    file: File,
    default_command: String,
    entries: Vec<Entry>,
}

impl Payload {
    /// Opens the running program. The descriptor stays valid if the file is later replaced or removed.
    pub fn open() -> io::Result<Self> {
        let file = File::open("/proc/self/exe")
            .map_err(|error| io::Error::other(format!("cannot read /proc/self/exe: {error}")))?;
        let file = above_stdio(file)?;
        let (default_command, entries) = read_index(&file).ok_or_else(incomplete)?;
        Ok(Self {
            file,
            default_command,
            entries,
        })
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    pub fn node_offset(&self) -> io::Result<u64> {
        Ok(self.find("node").ok_or_else(incomplete)?.offset)
    }

    /// Returns the command to run: the one that the program was invoked as, so that links to one file can provide all
    /// commands, or else the one that the file was built as.
    pub fn command<'a>(&'a self, invoked_as: &'a Path) -> &'a str {
        (invoked_as.file_name().and_then(|name| name.to_str()))
            .filter(|name| self.find(&format!("dist/bin/{name}")).is_some())
            .unwrap_or(&self.default_command)
    }

    /// Copies a member's startup snapshot (scripts/release/javascript.ts) to a memory file, which the preload script closes.
    pub fn write_snapshot(&self) -> io::Result<RawFd> {
        let entry = self.find(SNAPSHOT).ok_or_else(incomplete)?;
        let mut copy = memory_file(SNAPSHOT)?;
        for done in (0..entry.bytes).step_by(COPY_CHUNK_BYTES) {
            let bytes = COPY_CHUNK_BYTES.min(entry.bytes - done);
            copy.write_all(&read_at(&self.file, entry.offset + done as u64, bytes)?)?;
        }
        Ok(copy.into_raw_fd())
    }

    /// Writes the script that gives Node.js access to the files (scripts/release/preload.ts) to a memory file, and
    /// returns its path. Each native file gets an empty memory file, which the script fills on first use.
    pub fn write_preload(&self, snapshot: Option<RawFd>) -> io::Result<String> {
        let fd = self.file.as_raw_fd();
        let snapshot = snapshot.unwrap_or(-1);
        let mut text = format!(
            "const payload = {{ root: {ROOT:?}, fd: {fd}, snapshotFd: {snapshot}, files: ["
        );
        for entry in &self.entries {
            let (path, offset, bytes) = (&entry.path, entry.offset, entry.bytes);
            let copy_fd: RawFd = match entry.is_native {
                true => memory_file(path)?.into_raw_fd(),
                false => -1,
            };
            write!(text, "[{path:?}, {offset}, {bytes}, {copy_fd}],").map_err(io::Error::other)?;
        }
        let entry = self.find("preload.js").ok_or_else(incomplete)?;
        let script = read_at(&self.file, entry.offset, entry.bytes)?;
        let mut preload = memory_file(&entry.path)?;
        preload.write_all(&[text.as_bytes(), b"] };\n", &script].concat())?;
        Ok(format!("/proc/self/fd/{}", preload.into_raw_fd()))
    }

    fn find(&self, path: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.path == path)
    }
}

pub fn read_at(file: &File, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let mut content = vec![0; bytes];
    file.read_exact_at(&mut content, offset)?;
    Ok(content)
}

fn incomplete() -> io::Error {
    io::Error::other(
        "the program file is incomplete: it was truncated or stripped; install it again",
    )
}

/// Returns the default command and the files, or `None` if the file does not end with a valid index.
fn read_index(file: &File) -> Option<(String, Vec<Entry>)> {
    let end = file.metadata().ok()?.len().checked_sub(TRAILER_BYTES)?;
    let trailer = read_at(file, end, TRAILER_BYTES as usize).ok()?;
    let start = u64::from_le_bytes(trailer.strip_suffix(MAGIC)?.try_into().ok()?);
    let index = read_at(file, start, end.checked_sub(start)? as usize).ok()?;
    let mut lines = str::from_utf8(&index).ok()?.lines();
    let default_command = lines.next()?.to_owned();
    let entries = lines.map(parse_entry).collect::<Option<_>>()?;
    Some((default_command, entries))
}

fn parse_entry(line: &str) -> Option<Entry> {
    let mut fields = line.splitn(4, ' ');
    Some(Entry {
        offset: fields.next()?.parse().ok()?,
        bytes: fields.next()?.parse().ok()?,
        is_native: fields.next()? == "native",
        path: fields.next()?.to_owned(),
    })
}

/// Creates an anonymous file, which /proc/PID/maps shows under the last component of `path`.
fn memory_file(path: &str) -> io::Result<File> {
    let name = CString::new(path.rsplit('/').next().unwrap_or(path))?;
    // SAFETY: the name is a C string.
    let fd = unsafe { libc::memfd_create(name.as_ptr(), libc::MFD_CLOEXEC) };
    if fd < 0 {
        let error = io::Error::last_os_error();
        return Err(io::Error::other(format!(
            "memfd_create failed: {error}. If the host forbids it, allow it (SystemCallFilter=memfd_create in a systemd \
             unit, or the container's seccomp profile)"
        )));
    }
    // SAFETY: the descriptor is new, so nothing else owns it.
    above_stdio(unsafe { File::from_raw_fd(fd) })
}

/// Moves a file off descriptors 0 to 2, which it gets if the caller closed a standard stream.
fn above_stdio(file: File) -> io::Result<File> {
    match file.as_raw_fd() {
        0..=2 => file.try_clone(),
        _ => Ok(file),
    }
}
