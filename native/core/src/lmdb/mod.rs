//! An LMDB environment's file without LMDB. It is checked before LMDB maps it: every page that its trees reach, and the checksums and
//! digests that the backend stores beside etcd's data. LMDB itself has no checksums and trusts what it reads: a page
//! number or a length that has rotted leads it outside the file, which ends the process.
//!
//! The check reads by `pread`, changes nothing, and knows nothing of transactions: nobody may write the file meanwhile.
//! `records.rs` reads single records while LMDB has the file open, and `prefetch.rs` brings one into the system's cache.
//! `bulk_load.rs` writes all of them into a new file, which come as `bbolt_reader.rs` reads them in a file of etcd's;
//! `bbolt_writer.rs` makes such a file's pages of them.
//!
//! What the backend stores (`src/storage/backend/checks.ts`): each value ends in the CRC32C of key and value; the
//! database `checks` has `layout`, and `digests`: the consistent index, then of each bucket its name, the count of its
//! entries and the sum of their checksums. `consistent_index` and `term` of `meta` stand outside its digest.
//! With records that are compressed it has their dictionaries, too, and another `layout`, which versions refuse that would
//! misread them.

mod bbolt_reader;
mod bbolt_writer;
mod bulk_load;
pub mod compression;
mod crc;
mod digest;
mod mmap;
mod page;
mod prefetch;
pub mod reads;
mod records;
mod tree_walk;

#[cfg(test)]
mod tests;

pub use bbolt_reader::{BboltBucket, BboltReader};
pub use bbolt_writer::{BboltTreeWriter, TreeSize};
pub use bulk_load::BulkLoader;
pub use digest::Digest;
pub use prefetch::Prefetch;
pub use records::{
    KEY_BYTES, LOOKUP_BATCH_SIZE, LeafFinder, RecordFile, Records, Revision, StoredRecord, Subtree,
};

use digest::StoredDigests;
use page::{Meta, Tree};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::{fmt, io};
use tree_walk::TreeWalker;

/// Versions of what is written beside etcd's buckets: with plain records only, and with compressed ones.
const LAYOUTS: [&[u8]; 2] = [b"1", b"2"];
/// The keys of dictionaries in `checks` begin so.
const DICTIONARY_PREFIX: &[u8] = b"dictionary ";
const CHECKS: &[u8] = b"checks";
const CHECKSUM_BYTES: usize = 4;

/// Why a file must not be used.
#[derive(Debug)]
pub enum LmdbError {
    /// Something in it is not as it was written.
    Corrupt(String),
    /// It was written by another version of this server, or by another program.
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

/// What was read.
#[derive(Debug, Default)]
pub struct VerifiedFile {
    /// Of all buckets.
    pub entries: u64,
    /// Index and term of the last entry of Raft's log that it holds.
    pub index: u64,
    pub term: u64,
}

/// A check on a thread of its own.
struct PendingCheck {
    /// Which one is checked. As long as it is open, no other file gets its number.
    file: Arc<File>,
    check: JoinHandle<Result<VerifiedFile, LmdbError>>,
}

static PENDING_CHECK: Mutex<Option<PendingCheck>> = Mutex::new(None);

/// Begins to check a file that somebody will ask `check_environment` for. Nobody may write it before.
///
/// # Errors
/// When it cannot be opened, or there is no thread.
pub fn start_check(path: &Path) -> io::Result<()> {
    let file = Arc::new(File::open(path)?);
    let checked = file.clone();
    let check = thread::Builder::new()
        .name("check".into())
        .spawn(move || check_file(&checked))?;
    *PENDING_CHECK.lock().unwrap_or_else(PoisonError::into_inner) =
        Some(PendingCheck { file, check });
    Ok(())
}

/// Checks the file, or waits for the check that has begun.
///
/// # Errors
/// The first fault found, with bucket, page and key where it has them.
pub fn verify_file(path: &Path) -> Result<VerifiedFile, LmdbError> {
    let file = File::open(path)?;
    let pending = PENDING_CHECK
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .take();
    if let Some(PendingCheck { file: other, check }) = pending {
        let (this, other) = (file.metadata()?, other.metadata()?);
        if (this.dev(), this.ino()) == (other.dev(), other.ino()) {
            return check.join().expect("a panic aborts the process");
        }
    }
    check_file(&file)
}

fn check_file(file: &File) -> Result<VerifiedFile, LmdbError> {
    let meta = Meta::choose(file)?;
    let mut walk = TreeWalker::new(file, &meta)?;
    let mut buckets: Vec<(Vec<u8>, Tree)> = Vec::new();
    walk.tree("main", &meta.main, &mut |key, node| {
        // lmdb-js ends a database's name with a zero.
        let name = key.strip_suffix(&[0]).unwrap_or(key);
        buckets.push((name.to_vec(), node.tree()?));
        Ok(())
    })?;
    let checks = read_checks(&mut walk, &buckets)?;
    let mut checked = VerifiedFile::default();
    for (name, tree) in buckets.iter().filter(|(name, _)| name != CHECKS) {
        check_bucket(&mut walk, name, tree, &checks, &mut checked)?;
    }
    walk.check_free_pages(&meta.free)?;
    Ok(checked)
}

/// What the bucket `checks` says of the others.
struct Checks {
    expected: StoredDigests,
    /// The dictionaries that are there.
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

/// Of the bucket `meta`, whose consistent index must be that of the digests.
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

/// As the backend stores it; 0 when it is none.
fn number(value: &[u8]) -> u64 {
    value.try_into().map_or(0, u64::from_be_bytes)
}

/// The value without its checksum, and the checksum, which must be right.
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

/// Takes a stored value apart; `None` when its checksum is not that of key and value.
#[must_use]
pub fn split_checked<'a>(key: &[u8], stored: &'a [u8]) -> Option<(&'a [u8], u32)> {
    let end = stored.len().checked_sub(CHECKSUM_BYTES)?;
    let (value, trailer) = stored.split_at(end);
    let checksum = entry_checksum(key, value);
    (trailer == checksum.to_le_bytes()).then_some((value, checksum))
}

/// The checksum of an entry: CRC32C over key and value.
#[must_use]
pub fn entry_checksum(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

/// Writes the checksum of each entry behind its value and returns the sum of those that are records.
///
/// `table` has four numbers an entry: where its key starts in `keys`, the key's length (the top bit set: a record of
/// the `key` bucket), and where its value starts and ends in `values`; four bytes behind the end are the checksum's.
/// `None` when the table points outside.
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
