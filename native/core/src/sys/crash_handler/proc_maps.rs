//! Parses `/proc/self/maps` incrementally, without allocating.

use std::ops::Range;

/// Maximum line length: Linux's longest path plus the fields before it.
const LINE_BYTES: usize = 4096 + 128;
const DATABASE: &[u8] = b"/db";
/// Substring of the LMDB library's path (`@lmdb/lmdb-<platform>/…` or `lmdb/build/…`).
const LIBRARY: &[u8] = b"lmdb";

/// A mapped part of a file.
pub(super) struct Region {
    start: u64,
    offset: u64,
    path: [u8; LINE_BYTES],
    path_bytes: usize,
}

impl Region {
    pub fn path(&self) -> &[u8] {
        &self.path[..self.path_bytes]
    }

    /// Converts an address in the region to an offset in the file.
    pub fn file_offset(&self, address: u64) -> u64 {
        address - self.start + self.offset
    }
}

/// Finds the mappings that contain the addresses of a fault.
pub(super) struct MapsSearch {
    address: u64,
    instruction: u64,
    stack: u64,
    line: [u8; LINE_BYTES],
    line_bytes: usize,
    /// The database mapping that contains `address`.
    pub database: Option<Region>,
    /// The executable or library that contains `instruction`, or `None` for code that V8 generated.
    pub code: Option<Region>,
    /// Address range of LMDB's code.
    pub library: Range<u64>,
    /// End of the mapping that contains the thread's stack, or 0 if unknown.
    pub stack_end: u64,
}

impl MapsSearch {
    /// The arguments are the faulting address and the thread's instruction and stack pointers.
    pub fn new(address: u64, instruction: u64, stack: u64) -> Self {
        Self {
            address,
            instruction,
            stack,
            line: [0; LINE_BYTES],
            line_bytes: 0,
            database: None,
            code: None,
            library: 0..0,
            stack_end: 0,
        }
    }

    /// Parses the next bytes of the file, which may end in the middle of a line.
    pub fn feed(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            if byte == b'\n' {
                self.end_line();
                self.line_bytes = 0;
            } else if let Some(slot) = self.line.get_mut(self.line_bytes) {
                *slot = byte;
                self.line_bytes += 1;
            }
        }
    }

    /// Parses a complete line: `start-end permissions offset device inode path`.
    fn end_line(&mut self) {
        let line = &self.line[..self.line_bytes];
        let Some((start, rest)) = parse_hex(line) else {
            return;
        };
        let Some((end, rest)) = parse_hex(rest.get(1..).unwrap_or_default()) else {
            return;
        };
        let mut fields = rest
            .splitn(6, |byte| *byte == b' ')
            .filter(|f| !f.is_empty());
        let permissions = fields.next().unwrap_or_default();
        let Some((offset, _)) = fields.next().and_then(parse_hex) else {
            return;
        };
        let path = fields.nth(2).unwrap_or_default().trim_ascii_start();
        let name = path.strip_suffix(b" (deleted)").unwrap_or(path);
        let region = || {
            let mut path = [0; LINE_BYTES];
            path[..name.len()].copy_from_slice(name);
            Some(Region {
                start,
                offset,
                path,
                path_bytes: name.len(),
            })
        };
        if name.ends_with(DATABASE) && (start..end).contains(&self.address) {
            self.database = region();
        }
        if name.starts_with(b"/") && (start..end).contains(&self.instruction) {
            self.code = region();
        }
        if permissions.contains(&b'x') && contains(name, LIBRARY) {
            self.library = start..end;
        }
        if (start..end).contains(&self.stack) {
            self.stack_end = end;
        }
    }
}

fn contains(whole: &[u8], part: &[u8]) -> bool {
    whole.windows(part.len()).any(|window| window == part)
}

/// Parses a leading hexadecimal number. Returns it and the remaining bytes.
fn parse_hex(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let digits = bytes.iter().take_while(|b| b.is_ascii_hexdigit()).count();
    let (front, rest) = bytes.split_at(digits);
    let text = core::str::from_utf8(front).ok()?;
    Some((u64::from_str_radix(text, 16).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAPS: &str = "\
00400000-00452000 r-xp 00000000 08:02 173521      /usr/bin/node
7f0000000000-7f0000400000 r--s 00200000 fe:01 1234                       /var/lib/my etcd/member/snap/db
7f1000000000-7f1000001000 rw-p 00000000 00:00 0
7f2000000000-7f2000080000 r-xp 00010000 fe:01 77 /n/@lmdb/lmdb-linux-x64/node.napi.glibc.node
7f3000000000-7f3000400000 r--s 00000000 fe:01 99  /d/db (deleted)
";

    fn search(address: u64, stack: u64, chunk: usize) -> MapsSearch {
        let mut search = MapsSearch::new(address, 0x40_1000, stack);
        for bytes in MAPS.as_bytes().chunks(chunk) {
            search.feed(bytes);
        }
        search
    }

    #[test]
    fn maps_a_database_address_to_its_file_offset() {
        for chunk in [1, 7, 4096] {
            let found = search(0x7f00_0000_3010, 0, chunk);
            let region = found.database.expect("a region");
            assert_eq!(region.path(), b"/var/lib/my etcd/member/snap/db");
            assert_eq!(region.file_offset(0x7f00_0000_3010), 0x20_3010);
        }
        let replaced = search(0x7f30_0000_0000, 0, 100);
        assert_eq!(replaced.database.expect("a region").path(), b"/d/db");
        assert!(search(0x7f10_0000_0800, 0, 64).database.is_none());
    }

    #[test]
    fn finds_the_lmdb_code_the_executable_and_the_stack_end() {
        let found = search(0, 0x7f10_0000_0800, 64);
        assert_eq!(found.library, 0x7f20_0000_0000..0x7f20_0008_0000);
        assert_eq!(found.stack_end, 0x7f10_0000_1000);
        assert_eq!(found.code.expect("a program").path(), b"/usr/bin/node");
        assert_eq!(search(0, 0x10, 64).stack_end, 0);
    }

    #[test]
    fn skips_malformed_and_overlong_lines() {
        let mut found = MapsSearch::new(0x10, 0x10, 0x10);
        found.feed(b"nonsense\n\n-\n00-\n00-20 r\n00000000-");
        found.feed(&[b'7'; 10_000]);
        assert_eq!(found.stack_end, 0);
        found.feed(b"\n00000000-00000020 r-xp 0 00:00 0 lmdb\n");
        assert_eq!((found.library, found.stack_end), (0..0x20, 0x20));
        assert!(found.code.is_none());
    }
}
