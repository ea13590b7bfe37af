//! Compresses the records of a write transaction before LMDB gets them, and makes dictionaries of what goes by.

use super::instructions::Instructions;
use super::{PLAIN_BYTES_MAX, dictionary};
use crate::lmdb::{CHECKSUM_BYTES, entry_checksum};
use crate::sys::priority;
use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use zstd_safe::{CCtx, CParameter, DictAttachPref, ParamSwitch};

/// Of zstd. Its faster levels leave more of a record and expand it no sooner. LZ4 with the same dictionary expands a pod in
/// two thirds of the time or more, and leaves 1.7 times as much.
pub const LEVEL: i32 = 1;
/// A record is read more often than written, so these favour its expansion.
const PARAMETERS: [CParameter; 4] = [
    CParameter::CompressionLevel(LEVEL),
    // The greatest: few and long copies.
    CParameter::MinMatch(7),
    // What no dictionary has, IDs and hashes, stays as it is. Huffman's code would take up to a third off a record, and
    // make its expansion twice as long.
    CParameter::LiteralCompressionMode(ParamSwitch::Disable),
    // Else the dictionary's tables are copied for each record of more than 8 KiB.
    CParameter::ForceAttachDict(DictAttachPref::ForceAttach),
];
/// Shorter records are hardly more than their keys.
const PLAIN_BYTES_MIN: usize = 64;
/// A dictionary is made of so many bytes of samples. One of 4 MB leaves 1 % less of a kube-apiserver's objects, but comes so
/// late that much of a fast first load is stored plain.
const SAMPLES_BYTES: usize = 512 << 10;
/// Of each record, at most.
const SAMPLE_BYTES_MAX: usize = 64 << 10;
/// Each dictionary is made of samples out of so many times more records than the one before: the first comes soon, the
/// next ones have seen what a cluster is used for.
const SAMPLING_INTERVAL_FACTOR: u64 = 8;
/// An environment has no more.
pub const DICTIONARIES_MAX: u32 = 8;
/// Of the thread that makes a dictionary while there is one: it can wait, and puts cannot.
const RETRAINING_NICENESS: i32 = 19;
/// Compressed records lie in pieces of this size, which do not move.
const CHUNK_BYTES: usize = 1 << 20;

/// Compresses the records of write transactions and trains new dictionaries.
#[derive(Default)]
pub struct Compressor {
    state: Mutex<State>,
    /// A dictionary that is not stored yet.
    trained: Mutex<Option<Vec<u8>>>,
}

#[derive(Default)]
struct State {
    /// It has the dictionary; `None`: there is none.
    context: Option<CCtx<'static>>,
    frame: Vec<u8>,
    /// Records of the transaction under way.
    chunks: Vec<Vec<u8>>,
    samples: Samples,
    training: Option<JoinHandle<Option<Vec<u8>>>>,
}

impl Compressor {
    /// Compresses with this dictionary from now on, the `number`th of the environment; none (0): records stay plain until
    /// there is one. False: it is no dictionary. No `pack` may be under way.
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

    /// A dictionary made since the last call. It is to be stored, then set.
    #[must_use]
    pub fn take_trained_dictionary(&self) -> Option<Vec<u8>> {
        lock(&self.trained).take()
    }

    /// Compresses the records among the values that a transaction puts into their database. What LMDB reads then is here
    /// until the next call.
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
    /// Leaves a frame that is shorter than the value with what else is stored; `None`: there is none.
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

    /// Puts the frame where LMDB will read it, with its checksums.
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

    /// Has a dictionary made once there are samples; returns it when it is ready.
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

/// Records from which the next dictionary is made.
#[derive(Default)]
struct Samples {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
    is_collecting: bool,
    /// That of the dictionary before.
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

    /// Takes one of so many.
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

/// A panic aborts the process, so a poisoned lock is never seen.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
