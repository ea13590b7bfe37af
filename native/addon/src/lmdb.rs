//! Conversions for `etcd_core::lmdb`. `src/platform/native/lmdb.ts` has the same names.

use etcd_core::lmdb::{self, BboltBucket, BboltReader, BulkLoader, compression};
use napi::bindgen_prelude::{AsyncTask, Env, Error, Result, Task, Uint8Array, Uint8ArraySlice};
use napi_derive::napi;
use std::path::Path;
use std::sync::Arc;

/// Begins the check that `environment_fault` will be asked for; if that fails, it is made then.
#[napi]
pub fn start_lmdb_check(path: String) {
    let _ = lmdb::start_check(Path::new(&path));
}

/// Checks the LMDB file at `path`; what is wrong with it, or null.
#[napi]
pub fn find_lmdb_error(path: String) -> Option<String> {
    lmdb::verify_file(Path::new(&path))
        .err()
        .map(|error| error.to_string())
}

/// The last entry of Raft's log that an environment holds.
#[napi(object)]
pub struct LmdbPosition {
    pub index: f64,
    pub term: f64,
}

/// Checks the LMDB file at `path`; throws what is wrong with it.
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

/// Writes the checksums of entries behind their values; the sum of those of records.
#[napi]
pub fn lmdb_write_checksums(
    keys: &[u8],
    mut values: Uint8ArraySlice<'_>,
    table: &[u32],
) -> Result<f64> {
    // SAFETY: the block is the caller's alone, and no JavaScript runs while it is written here.
    let values = unsafe { values.as_mut() };
    match lmdb::write_checksums(keys, values, table) {
        Some(sum) => Ok(sum as f64),
        None => Err(Error::from_reason(
            "cannot write checksum: entry is outside its buffer",
        )),
    }
}

/// The checksum that counts for an entry whose stored value is `stored[..length]`; −1 when it is not what was written.
#[napi]
pub fn lmdb_entry_checksum(key: &[u8], stored: &[u8], length: u32) -> f64 {
    let checked = stored
        .get(..length as usize)
        .and_then(|stored| lmdb::split_checked(key, stored));
    checked.map_or(-1.0, |(value, checksum)| {
        compression::plain_checksum(value, checksum).into()
    })
}

/// The plain length of a compressed record; −1 when it cannot be one.
#[napi]
pub fn lmdb_uncompressed_length(stored: &[u8]) -> f64 {
    compression::plain_length(stored).map_or(-1.0, |length| length as f64)
}

/// Expands the compressed record `stored[..length]` into `room`, which has its plain length; false: it is damaged.
#[napi]
pub fn lmdb_decompress(
    key: &[u8],
    stored: &[u8],
    length: u32,
    mut output: Uint8ArraySlice<'_>,
) -> bool {
    // SAFETY: the room is the caller's alone, and no JavaScript runs while it is written here.
    let output = unsafe { output.as_mut() };
    let stored = stored.get(..length as usize);
    stored.is_some_and(|stored| compression::decompress(key, stored, output).is_some())
}

/// See `etcd_core::lmdb::compression::learn`.
#[napi]
pub fn lmdb_register_dictionary(bytes: &[u8]) -> bool {
    compression::register(bytes)
}

/// See `etcd_core::lmdb::compression::Packer`.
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

    /// Compresses the records that the instructions at `address` put into `database`.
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
        // SAFETY: whoever asks gives the instructions to LMDB only when this has ended, and leaves them alone until then.
        let mut instructions = unsafe { compression::Instructions::at(self.address) };
        self.compressor
            .compress_transaction(&mut instructions, self.database);
        Ok(())
    }

    fn resolve(&mut self, _env: Env, (): ()) -> Result<()> {
        Ok(())
    }
}

/// Where the records of a file of etcd's are; see `EtcdBucket`.
#[napi(object, use_nullable = true)]
pub struct RecordSource {
    pub path: String,
    pub page_bytes: u32,
    pub pages: f64,
    pub root: f64,
    pub page: Option<Uint8Array>,
}

/// What was read: for the digest of the bucket `key`.
#[napi(object)]
pub struct LoadedRecords {
    pub count: f64,
    pub checksums: f64,
    pub last_main: f64,
}

/// A call reads on until it has so much.
const STEP_BYTES: usize = 1 << 18;

/// Records on their way from a file of etcd's into a new environment, or only looked at.
#[napi]
pub struct RecordLoader {
    from: BboltReader,
    into: Option<BulkLoader>,
}

#[napi]
impl RecordLoader {
    /// `into` is the path of the LMDB file; null: the records are only checked.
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
            from,
            into: into.map_err(|error| Error::from_reason(error.to_string()))?,
        })
    }

    /// Goes on for about a millisecond, and tells how many bytes that were; 0: all records have been read.
    #[napi]
    pub fn read(&mut self) -> Result<u32> {
        let into = &mut self.into;
        let mut visit = |key: &[u8], value: &[u8]| match into {
            Some(load) => load.put(key, value).map_err(|error| error.to_string()),
            None => Ok(()),
        };
        let mut done = 0;
        while done < STEP_BYTES {
            match self.from.read(&mut visit).map_err(Error::from_reason)? {
                0 => break,
                bytes => done += bytes,
            }
        }
        Ok(done as u32)
    }

    /// All records have been read: they are the environment's.
    #[napi]
    pub fn finish(&mut self) -> Result<LoadedRecords> {
        let digest = match self.into.take().map(BulkLoader::finish).transpose() {
            Ok(digest) => digest.unwrap_or_default(),
            Err(error) => return Err(Error::from_reason(error.to_string())),
        };
        Ok(LoadedRecords {
            count: digest.count as f64,
            checksums: digest.sum as f64,
            last_main: self.from.last_main() as f64,
        })
    }

    /// Lets go of the LMDB file.
    #[napi]
    pub fn close(&mut self) {
        self.into = None;
    }
}
