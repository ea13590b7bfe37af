//! Compresses the records of a write transaction before LMDB stores them, and trains dictionaries on samples of them.

use super::instructions::Instructions;
use super::{PLAIN_BYTES_MAX, dictionary};
use crate::lmdb::{CHECKSUM_BYTES, entry_checksum};
use crate::sync::lock;
use crate::sys::priority;
use std::mem;
use std::sync::Mutex;
use std::thread::{self, JoinHandle};
use zstd_safe::{CCtx, CParameter, DictAttachPref, ParamSwitch};

/// zstd compression level. Faster levels compress less and do not decompress faster. With the same dictionary, LZ4
/// needs at least two thirds of the time to decompress a pod, and its output is 1.7 times as large.
pub const LEVEL: i32 = 1;
/// Records are read more often than written, so these parameters favor decompression speed.
const PARAMETERS: [CParameter; 4] = [
    CParameter::CompressionLevel(LEVEL),
    // The maximum value, for few and long matches.
    CParameter::MinMatch(7),
    // Store literals, such as IDs and hashes, as they are. Huffman coding would shrink a record by up to a third, but
    // double its decompression time.
    CParameter::LiteralCompressionMode(ParamSwitch::Disable),
    // Otherwise zstd copies the dictionary's tables for every record larger than 8 KiB.
    CParameter::ForceAttachDict(DictAttachPref::ForceAttach),
];
/// Shorter records consist of little more than their keys and are not compressed.
const PLAIN_BYTES_MIN: usize = 64;
/// Total size of the samples for one dictionary. With 4 MB, kube-apiserver objects get only 1% smaller, and the
/// dictionary is ready so late that much of a fast initial load is stored uncompressed.
const SAMPLES_BYTES: usize = 512 << 10;
/// Maximum size of the sample taken from one record.
const SAMPLE_BYTES_MAX: usize = 64 << 10;
/// Each dictionary samples records this many times more sparsely than the previous one. The first is ready quickly, and
/// later ones reflect the cluster's long-term workload.
const SAMPLING_INTERVAL_FACTOR: u64 = 8;
/// Maximum number of dictionaries in an environment.
pub const DICTIONARIES_MAX: u32 = 8;
/// Niceness of the training thread when a dictionary already exists. Retraining can wait; puts cannot.
const RETRAINING_NICENESS: i32 = 19;
/// Compressed records are buffered in chunks of this size, which are never reallocated.
const CHUNK_BYTES: usize = 1 << 20;

/// Compresses the records of write transactions and trains new dictionaries.
#[derive(Default)]
pub struct Compressor {
    state: Mutex<State>,
    /// A newly trained dictionary that has not been stored yet.
    trained: Mutex<Option<Vec<u8>>>,
}

#[derive(Default)]
struct State {
    /// Compression context with the current dictionary, or `None` if there is no dictionary yet.
    context: Option<CCtx<'static>>,
    frame: Vec<u8>,
    /// Compressed records of the transaction in progress.
    chunks: Vec<Vec<u8>>,
    samples: Samples,
    training: Option<JoinHandle<Option<Vec<u8>>>>,
}

impl Compressor {
    /// Sets the dictionary for future records. `number` is its 1-based position in the environment; with 0, records
    /// stay uncompressed until there is a dictionary. Returns false if `bytes` is not a valid dictionary. Must not run
    /// concurrently with `compress_transaction`.
    #[must_use]
    pub fn set_dictionary(&self, bytes: &[u8], number: u32) -> bool {
        if number > 0 && !dictionary::register(bytes) {
            return false;
        }
        let state = &mut *lock(&self.state);
        state.samples.reset(number);
        state.context = (number > 0).then(|| context_with(bytes));
        true
    }

    /// Returns the dictionary trained since the last call, if any. The caller must store it and then call
    /// `set_dictionary`.
    #[must_use]
    pub fn take_trained_dictionary(&self) -> Option<Vec<u8>> {
        lock(&self.trained).take()
    }

    /// Compresses the values that a transaction puts into `database`. The instructions then point into buffers of this
    /// compressor, which remain valid until the next call.
    pub fn compress_transaction(&self, instructions: &mut Instructions, database: u32) {
        let state = &mut *lock(&self.state);
        state.chunks.clear();
        instructions.replace_values(database, &mut |key, stored| {
            let (value, checksum) = stored.split_last_chunk::<CHECKSUM_BYTES>()?;
            state.samples.offer(value);
            state.compress(value)?;
            Some(state.store_frame(key, checksum))
        });
        if let Some(trained) = state.poll_training() {
            *lock(&self.trained) = Some(trained);
        }
    }
}

impl State {
    /// Compresses `value` into `self.frame`. Returns `None` if the value is not eligible, or if the frame and its extra
    /// checksum would not be smaller.
    fn compress(&mut self, value: &[u8]) -> Option<()> {
        let context = self.context.as_mut()?;
        if !(PLAIN_BYTES_MIN..=PLAIN_BYTES_MAX).contains(&value.len()) {
            return None;
        }
        self.frame.clear();
        self.frame.reserve(value.len());
        let length = context.compress2(&mut self.frame, value);
        (length.ok()? + CHECKSUM_BYTES < value.len()).then_some(())
    }

    /// Copies the frame and its two checksums into a chunk. Returns the address and length for LMDB to read.
    fn store_frame(&mut self, key: &[u8], checksum: &[u8]) -> (*const u8, usize) {
        let length = self.frame.len() + 2 * CHECKSUM_BYTES;
        let has_space = |chunk: &&mut Vec<u8>| chunk.capacity() - chunk.len() >= length;
        if self.chunks.last_mut().filter(has_space).is_none() {
            self.chunks
                .push(Vec::with_capacity(length.max(CHUNK_BYTES)));
        }
        let chunk = self.chunks.last_mut().expect("a chunk was pushed");
        let start = chunk.len();
        chunk.extend_from_slice(&self.frame);
        chunk.extend_from_slice(checksum);
        let outer_checksum = entry_checksum(key, &chunk[start..]);
        chunk.extend_from_slice(&outer_checksum.to_le_bytes());
        (chunk[start..].as_ptr(), length)
    }

    /// Starts training once there are enough samples. Returns the dictionary when training has finished.
    fn poll_training(&mut self) -> Option<Vec<u8>> {
        if let Some(training) = self.training.take_if(|training| training.is_finished()) {
            let trained = training.join().expect("a panic aborts the process");
            if trained.is_none() {
                self.samples.reset(self.samples.number + 1);
            }
            return trained;
        }
        if self.samples.bytes.len() >= SAMPLES_BYTES {
            let samples = mem::take(&mut self.samples.bytes);
            let lengths = mem::take(&mut self.samples.lengths);
            self.samples.is_collecting = false;
            let is_retraining = self.context.is_some();
            let train = move || {
                if is_retraining {
                    priority::lower_priority(RETRAINING_NICENESS);
                }
                dictionary::train(&samples, &lengths)
            };
            let thread = thread::Builder::new().name("dictionary".into());
            self.training = thread.spawn(train).ok();
        }
        None
    }
}

fn context_with(dictionary: &[u8]) -> CCtx<'static> {
    let mut context = CCtx::create();
    for parameter in PARAMETERS {
        context
            .set_parameter(parameter)
            .expect("zstd supports the parameter");
    }
    context
        .load_dictionary(dictionary)
        .expect("the dictionary is valid");
    context
}

/// Samples for training the next dictionary.
#[derive(Default)]
struct Samples {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
    is_collecting: bool,
    /// Position of the previous dictionary in the environment.
    number: u32,
    offered: u64,
}

impl Samples {
    fn reset(&mut self, number: u32) {
        *self = Self {
            is_collecting: number < DICTIONARIES_MAX,
            number,
            ..Self::default()
        };
    }

    /// Offers a record as a sample. One in `SAMPLING_INTERVAL_FACTOR.pow(number)` is kept.
    fn offer(&mut self, value: &[u8]) {
        if !self.is_collecting {
            return;
        }
        self.offered += 1;
        if self
            .offered
            .is_multiple_of(SAMPLING_INTERVAL_FACTOR.pow(self.number))
        {
            let sample = &value[..value.len().min(SAMPLE_BYTES_MAX)];
            self.bytes.extend_from_slice(sample);
            self.lengths.push(sample.len());
        }
    }
}
