//! Dictionaries: made of samples, and known to all threads by the numbers that zstd makes of their contents.

use super::compressor::LEVEL;
use std::sync::{Arc, PoisonError, RwLock};
use zstd_safe::DDict;
use zstd_safe::zstd_sys::{self, ZDICT_fastCover_params_t, ZDICT_params_t};

/// Larger ones take longer to be read into the processor's caches than they save.
const BYTES_MAX: usize = 64 << 10;
/// A dictionary consists of pieces of the samples that are long enough for whole objects, so that a record is few and long
/// copies out of it. Left to itself zstd takes 50 to 2,000 bytes, whatever suits a handful of samples: that may leave
/// twice as much of a pod, which expands half as fast.
const TRAINING: ZDICT_fastCover_params_t = ZDICT_fastCover_params_t {
    k: 8000,
    d: 8,
    // Zeros are zstd's defaults.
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
    /// Of all its bytes. The number is made of its pieces alone, without its tables of codes.
    checksum: u32,
    pub decoder: DDict<'static>,
}

/// Few: an environment has no more than `packer::DICTIONARIES_MAX`, and hands the newest on when it is rebuilt.
static REGISTRY: RwLock<Vec<Arc<Dictionary>>> = RwLock::new(Vec::new());

/// A dictionary's number; `None`: it is none.
#[must_use]
pub fn id_of(bytes: &[u8]) -> Option<u32> {
    zstd_safe::get_dict_id_from_dict(bytes).map(Into::into)
}

/// Lets all threads expand what was compressed with a dictionary; false: it is none, or another one has its number.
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

/// Makes and learns a dictionary of samples that lie one behind the other; `None` when they are too few, or its number is
/// taken. Of 512 KiB it takes 10 ms.
pub fn train(samples: &[u8], lengths: &[usize]) -> Option<Vec<u8>> {
    assert_eq!(lengths.iter().sum::<usize>(), samples.len());
    let count = u32::try_from(lengths.len()).ok()?;
    let mut dictionary = vec![0; BYTES_MAX];
    // SAFETY: the dictionary has that room, and the samples have these lengths.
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
    // Errors are the greatest numbers.
    let dictionary = dictionary.get(..length)?;
    register(dictionary).then(|| dictionary.to_vec())
}
