//! N-API bindings for verifying, compressing and bulk loading LMDB files (`etcd_core::lmdb`).
//! `src/platform/native/lmdb.ts` declares the same names.

use etcd_core::lmdb::{self, BboltBucket, BboltReader, BulkLoader, compression};
use napi::bindgen_prelude::{AsyncTask, Env, Error, Result, Task, Uint8Array, Uint8ArraySlice};
use napi_derive::napi;
use std::path::Path;
use std::sync::Arc;

/// Starts verifying the LMDB file in the background. A later `find_lmdb_error` call uses the result, or runs the check
/// itself if it could not be started here.
#[napi]
pub fn start_lmdb_check(path: String) {
    let _ = lmdb::start_check(Path::new(&path));
}

/// Verifies the LMDB file at `path`. Returns a description of the first problem, or null if the file is valid.
#[napi]
pub fn find_lmdb_error(path: String) -> Option<String> {
    lmdb::verify_file(Path::new(&path))
        .err()
        .map(|error| error.to_string())
}

/// Like `find_lmdb_error`, but does not read the records.
#[napi]
pub fn find_lmdb_error_outside_records(path: String) -> Option<String> {
    lmdb::verify_without_records(Path::new(&path))
        .err()
        .map(|error| error.to_string())
}

/// An entry of a corrupt LMDB file.
#[napi(object)]
pub struct SalvagedEntry {
    pub key: Uint8Array,
    pub value: Uint8Array,
    pub is_intact: bool,
}

/// Reads one bucket of a corrupt LMDB file.
#[napi]
pub struct BucketSalvage {
    salvage: lmdb::BucketSalvage,
}

#[napi]
impl BucketSalvage {
    #[napi(constructor)]
    pub fn new(path: String, bucket: String) -> Result<BucketSalvage> {
        match lmdb::BucketSalvage::open(Path::new(&path), &bucket) {
            Ok(salvage) => Ok(BucketSalvage { salvage }),
            Err(error) => Err(Error::from_reason(error.to_string())),
        }
    }

    #[napi]
    pub fn next_leaf(&mut self) -> Option<Vec<SalvagedEntry>> {
        let convert = |entry: lmdb::SalvagedEntry| SalvagedEntry {
            key: entry.key.into(),
            value: entry.value.into(),
            is_intact: entry.is_intact,
        };
        Some(self.salvage.next_leaf()?.into_iter().map(convert).collect())
    }
}

/// Index and term of the last Raft entry applied to an LMDB file.
#[napi(object)]
pub struct LmdbPosition {
    pub index: f64,
    pub term: f64,
}

/// Verifies the LMDB file at `path` and returns its last applied index and term. Throws if verification fails.
#[napi]
pub fn read_lmdb_position(path: String) -> Result<LmdbPosition> {
    match lmdb::verify_file(Path::new(&path)) {
        Ok(checked) => Ok(LmdbPosition {
            index: checked.index as f64,
            term: checked.term as f64,
        }),
        Err(error) => Err(Error::from_reason(error.to_string())),
    }
}

/// Writes each entry's checksum after its value. Returns the sum of the checksums of the `key` bucket's records.
#[napi]
pub fn lmdb_write_checksums(
    keys: &[u8],
    mut values: Uint8ArraySlice<'_>,
    table: &[u32],
) -> Result<f64> {
    // SAFETY: the caller owns the buffer exclusively, and no JavaScript runs while this function writes to it.
    let values = unsafe { values.as_mut() };
    match lmdb::write_checksums(keys, values, table) {
        Some(sum) => Ok(sum as f64),
        None => Err(Error::from_reason(
            "cannot write checksum: entry is outside its buffer",
        )),
    }
}

/// Verifies the stored value `stored[..length]` and returns the checksum that the entry contributes to its bucket's
/// digest. Returns -1 if the entry is corrupt.
#[napi]
pub fn lmdb_entry_checksum(key: &[u8], stored: &[u8], length: u32) -> f64 {
    let checked = stored
        .get(..length as usize)
        .and_then(|stored| lmdb::split_checked(key, stored));
    checked.map_or(-1.0, |(value, checksum)| {
        compression::plain_checksum(value, checksum).into()
    })
}

/// Returns the uncompressed length of a compressed record, or -1 if `stored` is not a valid compressed record.
#[napi]
pub fn lmdb_uncompressed_length(stored: &[u8]) -> f64 {
    compression::plain_length(stored).map_or(-1.0, |length| length as f64)
}

/// Decompresses the record `stored[..length]` into `output`, which must have the record's uncompressed length. Returns
/// false if the record is corrupt.
#[napi]
pub fn lmdb_decompress(
    key: &[u8],
    stored: &[u8],
    length: u32,
    mut output: Uint8ArraySlice<'_>,
) -> bool {
    // SAFETY: the caller owns the buffer exclusively, and no JavaScript runs while this function writes to it.
    let output = unsafe { output.as_mut() };
    let stored = stored.get(..length as usize);
    stored.is_some_and(|stored| compression::decompress(key, stored, output).is_some())
}

/// Makes a zstd dictionary available to all threads for decompression. Returns false if the dictionary is invalid or a
/// different one already has its ID.
#[napi]
pub fn lmdb_register_dictionary(bytes: &[u8]) -> bool {
    compression::register(bytes)
}

/// Compresses the records of a write transaction before LMDB stores them, and trains dictionaries from samples of them.
#[napi]
pub struct RecordCompressor {
    compressor: Arc<compression::Compressor>,
}

#[napi]
impl RecordCompressor {
    #[napi(constructor)]
    pub fn new() -> RecordCompressor {
        RecordCompressor {
            compressor: Arc::default(),
        }
    }

    #[napi]
    pub fn set_dictionary(&self, bytes: &[u8], number: u32) -> bool {
        self.compressor.set_dictionary(bytes, number)
    }

    /// Returns the dictionary that was trained since the last call, if any. The caller must store it and then set it.
    #[napi]
    pub fn take_trained_dictionary(&self) -> Option<Uint8Array> {
        self.compressor.take_trained_dictionary().map(Into::into)
    }

    /// Compresses the records that the lmdb-js write instructions at `address` put into `database`.
    #[napi]
    pub fn pack(&self, address: f64, database: u32) -> AsyncTask<CompressTask> {
        AsyncTask::new(CompressTask {
            compressor: self.compressor.clone(),
            address: address as usize,
            database,
        })
    }
}

pub struct CompressTask {
    compressor: Arc<compression::Compressor>,
    address: usize,
    database: u32,
}

impl Task for CompressTask {
    type Output = ();
    type JsValue = ();

    fn compute(&mut self) -> Result<()> {
        // SAFETY: the caller does not touch the instructions, or pass them to LMDB, until this task has finished.
        let mut instructions = unsafe { compression::Instructions::at(self.address) };
        self.compressor
            .compress_transaction(&mut instructions, self.database);
        Ok(())
    }

    fn resolve(&mut self, _env: Env, (): ()) -> Result<()> {
        Ok(())
    }
}

/// Location of the `key` bucket in a bbolt file. `BboltBucket` documents the fields.
#[napi(object, use_nullable = true)]
pub struct RecordSource {
    pub path: String,
    pub page_bytes: u32,
    pub pages: f64,
    pub root: f64,
    pub page: Option<Uint8Array>,
}

/// Summary of the loaded records, used for the digest of the `key` bucket.
#[napi(object)]
pub struct LoadedRecords {
    pub count: f64,
    pub checksums: f64,
    pub value_bytes: f64,
    pub last_main: f64,
}

/// Minimum number of bytes that one `read` call processes, unless it reaches the end.
const STEP_BYTES: usize = 1 << 18;

/// Copies the records of a bbolt file into a new LMDB file, or only validates them.
#[napi]
pub struct RecordLoader {
    from: Option<BboltReader>,
    into: Option<BulkLoader>,
    value_bytes: usize,
}

#[napi]
impl RecordLoader {
    /// `into` is the path of the LMDB file. If it is null, the records are only validated.
    #[napi(constructor)]
    pub fn new(source: RecordSource, into: Option<String>) -> Result<RecordLoader> {
        let bucket = BboltBucket {
            path: Path::new(&source.path),
            page_bytes: source.page_bytes as usize,
            pages: source.pages as u64,
            root: source.root as u64,
            page: source.page.as_deref(),
        };
        let from = BboltReader::open(&bucket).map_err(Error::from_reason)?;
        let into = into
            .map(|path| BulkLoader::open(Path::new(&path)))
            .transpose();
        Ok(RecordLoader {
            from: Some(from),
            into: into.map_err(|error| Error::from_reason(error.to_string()))?,
            value_bytes: 0,
        })
    }

    /// Processes records for about a millisecond. Returns the number of bytes read, or 0 when all records have been
    /// read.
    #[napi]
    pub fn read(&mut self) -> Result<u32> {
        let from = self.from.as_mut().ok_or_else(loader_closed)?;
        let into = &mut self.into;
        let mut visit = |key: &[u8], value: &[u8]| match into {
            Some(load) => {
                self.value_bytes += value.len();
                load.put(key, value).map_err(|error| error.to_string())
            }
            None => Ok(()),
        };
        let mut done = 0;
        while done < STEP_BYTES {
            match from.read(&mut visit).map_err(Error::from_reason)? {
                0 => break,
                bytes => done += bytes,
            }
        }
        Ok(done as u32)
    }

    /// Completes the LMDB file after all records have been read, and returns their summary.
    #[napi]
    pub fn finish(&mut self) -> Result<LoadedRecords> {
        let last_main = self.from.as_ref().ok_or_else(loader_closed)?.last_main();
        let digest = match self.into.take().map(BulkLoader::finish).transpose() {
            Ok(digest) => digest.unwrap_or_default(),
            Err(error) => return Err(Error::from_reason(error.to_string())),
        };
        Ok(LoadedRecords {
            count: digest.count as f64,
            checksums: digest.sum as f64,
            value_bytes: self.value_bytes as f64,
            last_main: last_main as f64,
        })
    }

    /// Closes both files.
    #[napi]
    pub fn close(&mut self) {
        self.from = None;
        self.into = None;
    }
}

fn loader_closed() -> Error {
    Error::from_reason("record loader is closed")
}
