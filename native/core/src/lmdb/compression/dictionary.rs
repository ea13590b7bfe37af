//! Trains zstd dictionaries, and keeps a process-wide registry of them by the ID that zstd derives from their contents.

use super::compressor::LEVEL;
use std::sync::{Arc, PoisonError, RwLock};
use zstd_safe::DDict;
use zstd_safe::zstd_sys::{self, ZDICT_fastCover_params_t, ZDICT_params_t};

/// Maximum size of a dictionary. A larger one costs more time in CPU cache misses than it saves.
const BYTES_MAX: usize = 64 << 10;
/// Training parameters. The segment size `k` is large enough for whole objects, so that a record compresses to a few
/// long matches. By default zstd picks 50 to 2,000 bytes based on a handful of samples, which can double both the
/// compressed size of a pod and its decompression time.
const TRAINING: ZDICT_fastCover_params_t = ZDICT_fastCover_params_t {
    k: 8000,
    d: 8,
    // Zero selects zstd's default.
    f: 0,
    steps: 0,
    nbThreads: 0,
    splitPoint: 0.0,
    accel: 0,
    shrinkDict: 0,
    shrinkDictMaxRegression: 0,
    zParams: ZDICT_params_t {
        compressionLevel: LEVEL,
        notificationLevel: 0,
        dictID: 0,
    },
};

pub struct Dictionary {
    pub id: u32,
    /// Checksum of the whole dictionary. The ID covers only its content segments, not its entropy tables.
    checksum: u32,
    pub decoder: DDict<'static>,
}

/// The registry. It stays small: an environment has at most `compressor::DICTIONARIES_MAX` dictionaries, and a rebuild
/// carries over only the newest.
static REGISTRY: RwLock<Vec<Arc<Dictionary>>> = RwLock::new(Vec::new());

/// Returns a dictionary's ID, or `None` if `bytes` is not a dictionary.
#[must_use]
pub fn id_of(bytes: &[u8]) -> Option<u32> {
    zstd_safe::get_dict_id_from_dict(bytes).map(Into::into)
}

/// Registers a dictionary, so that all threads can decompress records that use it. Returns false if it is invalid or a
/// different dictionary has the same ID.
#[must_use]
pub fn register(bytes: &[u8]) -> bool {
    let Some(id) = id_of(bytes) else {
        return false;
    };
    let checksum = crc32c::crc32c(bytes);
    let mut known = REGISTRY.write().unwrap_or_else(PoisonError::into_inner);
    if let Some(other) = known.iter().find(|other| other.id == id) {
        return other.checksum == checksum;
    }
    let Some(decoder) = DDict::try_create(bytes) else {
        return false;
    };
    known.push(Arc::new(Dictionary {
        id,
        checksum,
        decoder,
    }));
    true
}

pub fn find(id: u32) -> Option<Arc<Dictionary>> {
    let known = REGISTRY.read().unwrap_or_else(PoisonError::into_inner);
    known.iter().find(|known| known.id == id).cloned()
}

/// Trains and registers a dictionary from concatenated samples. Returns `None` if there are too few samples or the ID
/// is already in use. Takes 10 ms for 512 KiB.
pub fn train(samples: &[u8], lengths: &[usize]) -> Option<Vec<u8>> {
    assert_eq!(lengths.iter().sum::<usize>(), samples.len());
    let count = u32::try_from(lengths.len()).ok()?;
    let mut dictionary = vec![0; BYTES_MAX];
    // SAFETY: `dictionary` has the given capacity, and `lengths` adds up to the length of `samples`.
    let length = unsafe {
        zstd_sys::ZDICT_trainFromBuffer_fastCover(
            dictionary.as_mut_ptr().cast(),
            dictionary.len(),
            samples.as_ptr().cast(),
            lengths.as_ptr(),
            count,
            TRAINING,
        )
    };
    // zstd's error codes are very large numbers, so they fail this bounds check.
    let dictionary = dictionary.get(..length)?;
    register(dictionary).then(|| dictionary.to_vec())
}
