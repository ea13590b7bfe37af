//! Direct access to the LMDB file, without the LMDB library.
//!
//! This file verifies the database before LMDB maps it. It checks every page reachable from the trees, and the
//! checksums and digests that the backend stores alongside etcd's data. LMDB has no checksums and trusts what it reads,
//! so a corrupt page number or length makes it read outside the file and crashes the process. The check uses `pread`,
//! modifies nothing and ignores transactions, so nothing may write to the file while it runs.
//!
//! Usage: optionally call [`start_check`] to begin on a background thread, and then [`verify_file`] to get the result.
//! [`verify_without_records`] leaves out the records, which `reads::Verification` can check while the file is in use.
//!
//! * `records.rs` reads individual records while LMDB has the file open, and `prefetch.rs` loads one into the page
//!   cache.
//! * `bbolt_reader.rs` reads the records of an etcd bbolt file, and `bulk_load.rs` writes them to a new LMDB file.
//! * `salvage.rs` reads the intact entries of a file that fails the verification.
//! * `bbolt_writer.rs` builds the trees of a bbolt file, from records or from any other entries.
//!
//! The stored format (`src/storage/backend/checks.ts`): each value ends with the CRC-32C of its key and value. The
//! `checks` database contains `layout` and `digests`. `digests` holds the consistent index, followed by each bucket's
//! name, entry count and sum of checksums. The `consistent_index` and `term` entries of `meta` are excluded from that
//! bucket's digest. If records are compressed, `checks` also holds their dictionaries and a different `layout`, so that
//! versions without compression reject the file instead of misreading it.

mod bbolt_reader;
mod bbolt_writer;
mod bulk_load;
pub mod compression;
mod crc;
mod digest;
#[cfg(all(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod mmap;
mod page;
mod page_runs;
mod prefetch;
pub mod reads;
mod records;
mod salvage;
mod tree_walk;

#[cfg(test)]
mod tests;

pub use bbolt_reader::{BboltBucket, BboltReader};
pub use bbolt_writer::{BboltRecordTree, BboltTreeWriter, TreeSize};
pub use bulk_load::BulkLoader;
pub use digest::Digest;
pub use prefetch::Prefetch;
pub use records::{
    KEY_BYTES, LOOKUP_BATCH_SIZE, LeafFinder, RecordFile, Records, Revision, StoredRecord, Subtree,
};
pub use salvage::{BucketSalvage, SalvagedEntry};

use crate::sync::lock;
use digest::StoredDigests;
use page::{Meta, Tree};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::{fmt, io};
use tree_walk::TreeWalker;

/// Supported values of `layout`: 1 if all records are uncompressed, and 2 if some may be compressed.
const LAYOUTS: [&[u8]; 2] = [b"1", b"2"];
/// Key prefix of the compression dictionaries in `checks`.
const DICTIONARY_PREFIX: &[u8] = b"dictionary ";
const CHECKS: &[u8] = b"checks";
const CHECKSUM_BYTES: usize = 4;

/// The reason why an LMDB file cannot be used.
#[derive(Debug)]
pub enum LmdbError {
    /// The file's contents differ from what was written.
    Corrupt(String),
    /// The file was written by an incompatible version of this server, or by another program.
    UnknownLayout(String),
    Io(io::Error),
}

impl fmt::Display for LmdbError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrupt(what) => write!(f, "file is corrupt: {what}"),
            Self::UnknownLayout(what) => {
                write!(f, "unsupported file layout: {what}")
            }
            Self::Io(error) => write!(f, "cannot read file: {error}"),
        }
    }
}

impl From<io::Error> for LmdbError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

pub(crate) fn corrupt<T>(what: impl Into<String>) -> Result<T, LmdbError> {
    Err(LmdbError::Corrupt(what.into()))
}

/// The result of a successful verification.
#[derive(Debug, Default)]
pub struct VerifiedFile {
    /// Total number of entries in all buckets.
    pub entries: u64,
    /// Index and, below, term of the last Raft entry applied to the database.
    pub index: u64,
    pub term: u64,
}

/// A verification that is running on a background thread.
struct PendingCheck {
    /// The file being verified. Keeping it open prevents another file from reusing its inode number.
    file: Arc<File>,
    check: JoinHandle<Result<VerifiedFile, LmdbError>>,
}

static PENDING_CHECK: Mutex<Option<PendingCheck>> = Mutex::new(None);

/// Starts verifying a file on a background thread. A later `verify_file` call returns the result, and nothing may write
/// to the file until then.
///
/// # Errors
/// Fails if the file cannot be opened or the thread cannot be spawned.
pub fn start_check(path: &Path) -> io::Result<()> {
    let file = Arc::new(File::open(path)?);
    let checked = file.clone();
    let check = thread::Builder::new()
        .name("check".into())
        .spawn(move || check_file(&checked, true))?;
    *lock(&PENDING_CHECK) = Some(PendingCheck { file, check });
    Ok(())
}

/// Verifies the file, or waits for the verification that `start_check` began on the same file.
///
/// # Errors
/// Returns the first problem found, with its bucket, page and key where they apply.
pub fn verify_file(path: &Path) -> Result<VerifiedFile, LmdbError> {
    let file = File::open(path)?;
    let pending = lock(&PENDING_CHECK).take();
    if let Some(PendingCheck { file: other, check }) = pending {
        let (this, other) = (file.metadata()?, other.metadata()?);
        if (this.dev(), this.ino()) == (other.dev(), other.ino()) {
            return check.join().expect("a panic aborts the process");
        }
    }
    check_file(&file, true)
}

/// Verifies everything except the leaves and overflow pages of the `key` bucket, which are nearly all of a large file.
///
/// # Errors
/// As for `verify_file`.
pub fn verify_without_records(path: &Path) -> Result<(), LmdbError> {
    check_file(&File::open(path)?, false).map(drop)
}

fn check_file(file: &File, reads_records: bool) -> Result<VerifiedFile, LmdbError> {
    let meta = Meta::choose(file)?;
    let mut walk = TreeWalker::new(file, &meta)?;
    let mut buckets: Vec<(Vec<u8>, Tree)> = Vec::new();
    walk.tree("main", &meta.main, &mut |key, node| {
        // lmdb-js terminates database names with a NUL byte.
        let name = key.strip_suffix(&[0]).unwrap_or(key);
        buckets.push((name.to_vec(), node.tree()?));
        Ok(())
    })?;
    let checks = read_checks(&mut walk, &buckets)?;
    let mut checked = VerifiedFile::default();
    for (name, tree) in buckets.iter().filter(|(name, _)| name != CHECKS) {
        if name == b"key" && !reads_records {
            walk.branches("key", tree)?;
        } else {
            check_bucket(&mut walk, name, tree, &checks, &mut checked)?;
        }
    }
    walk.check_free_pages(&meta.free)?;
    Ok(checked)
}

/// The contents of the `checks` bucket, against which the other buckets are verified.
struct Checks {
    expected: StoredDigests,
    /// IDs of the stored compression dictionaries.
    dictionaries: Vec<u32>,
}

fn read_checks(walk: &mut TreeWalker, buckets: &[(Vec<u8>, Tree)]) -> Result<Checks, LmdbError> {
    let Some((_, tree)) = buckets.iter().find(|(name, _)| name == CHECKS) else {
        return Err(LmdbError::UnknownLayout("no checksums found".into()));
    };
    let mut layout: Option<Vec<u8>> = None;
    let mut digests: Option<Vec<u8>> = None;
    let mut dictionaries = Vec::new();
    walk.tree("checks", tree, &mut |key, node| {
        let (value, _) = checked_value("checks", key, node.value)?;
        match key {
            b"layout" => layout = Some(value.to_vec()),
            b"digests" => digests = Some(value.to_vec()),
            _ if key.starts_with(DICTIONARY_PREFIX) => {
                dictionaries.extend(compression::id_of(value))
            }
            _ => {}
        }
        Ok(())
    })?;
    match layout {
        Some(layout) if LAYOUTS.contains(&&layout[..]) => Ok(Checks {
            expected: StoredDigests::decode(digests.as_deref())?,
            dictionaries,
        }),
        Some(layout) => Err(LmdbError::UnknownLayout(format!(
            "layout {}",
            layout.escape_ascii()
        ))),
        None => Err(LmdbError::UnknownLayout("no layout version found".into())),
    }
}

fn check_bucket(
    walk: &mut TreeWalker,
    name: &[u8],
    tree: &Tree,
    checks: &Checks,
    checked: &mut VerifiedFile,
) -> Result<(), LmdbError> {
    let expected = &checks.expected;
    let bucket = name.escape_ascii().to_string();
    let found = if name == b"meta" {
        meta_digest(walk, tree, expected, checked)?
    } else {
        walk.digest(&bucket, tree, &|digest, key, node| {
            let (value, checksum) = checked_value(&bucket, key, node.value)?;
            digest.add(compression::plain_checksum(value, checksum));
            match compression::dictionary_of(value) {
                Some(id) if !checks.dictionaries.contains(&id) => corrupt(format!(
                    "the entry \"{}\" of bucket \"{bucket}\" needs a missing compression dictionary",
                    key.escape_ascii()
                )),
                _ => Ok(()),
            }
        })?
    };
    checked.entries += found.count;
    expected.check(name, &bucket, &found)
}

/// Computes the digest of the `meta` bucket, and verifies that its consistent index matches the one stored with the
/// digests.
fn meta_digest(
    walk: &mut TreeWalker,
    tree: &Tree,
    expected: &StoredDigests,
    checked: &mut VerifiedFile,
) -> Result<Digest, LmdbError> {
    let mut found = Digest::default();
    walk.tree("meta", tree, &mut |key, node| {
        let (value, checksum) = checked_value("meta", key, node.value)?;
        match key {
            b"consistent_index" => checked.index = number(value),
            b"term" => checked.term = number(value),
            _ => found.add(checksum),
        }
        Ok(())
    })?;
    if checked.index == expected.consistent_index {
        return Ok(found);
    }
    corrupt(format!(
        "bucket \"meta\" has consistent index {}, but its digest is for index {}",
        checked.index, expected.consistent_index
    ))
}

/// Decodes a big-endian `u64` as the backend stores it. Returns 0 if the value has the wrong length.
fn number(value: &[u8]) -> u64 {
    value.try_into().map_or(0, u64::from_be_bytes)
}

/// Verifies a stored value and splits it into the value and its checksum. A mismatch is a corruption error.
fn checked_value<'a>(
    bucket: &str,
    key: &[u8],
    stored: &'a [u8],
) -> Result<(&'a [u8], u32), LmdbError> {
    match split_checked(key, stored) {
        Some(parts) => Ok(parts),
        None => corrupt(format!(
            "the entry \"{}\" of bucket \"{bucket}\" fails its checksum",
            key.escape_ascii()
        )),
    }
}

/// Splits a stored value into the value and its checksum. Returns `None` if the checksum does not match the key and
/// value.
#[must_use]
pub fn split_checked<'a>(key: &[u8], stored: &'a [u8]) -> Option<(&'a [u8], u32)> {
    let end = stored.len().checked_sub(CHECKSUM_BYTES)?;
    let (value, trailer) = stored.split_at(end);
    let checksum = entry_checksum(key, value);
    (trailer == checksum.to_le_bytes()).then_some((value, checksum))
}

/// Returns the checksum of an entry: the CRC-32C of its key and value.
#[must_use]
pub fn entry_checksum(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

/// Writes each entry's checksum after its value, and returns the sum of the checksums of the `key` bucket's records.
///
/// `table` has four numbers per entry: the key's offset in `keys`, the key's length, and the value's start and end
/// offsets in `values`. The top bit of the length is set for a record of the `key` bucket. The checksum goes into the
/// four bytes after the value. Returns `None` if an offset is out of bounds.
pub fn write_checksums(keys: &[u8], values: &mut [u8], table: &[u32]) -> Option<u64> {
    const RECORD: u32 = 1 << 31;
    let mut sum = 0;
    for entry in table.chunks_exact(4) {
        let key_start = entry[0] as usize;
        let key = keys.get(key_start..key_start + (entry[1] & !RECORD) as usize)?;
        let (start, end) = (entry[2] as usize, entry[3] as usize);
        let checksum = entry_checksum(key, values.get(start..end)?);
        values
            .get_mut(end..end + CHECKSUM_BYTES)?
            .copy_from_slice(&checksum.to_le_bytes());
        if entry[1] & RECORD != 0 {
            sum += u64::from(checksum);
        }
    }
    Some(sum)
}
