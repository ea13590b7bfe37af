//! N-API bindings for the WAL (`etcd_core::wal`) and for CRC-32C. `src/platform/native/wal.ts` declares the same names.

use crate::wake::{Wake, wake_function};
use etcd_core::wal::{EntryRange, Observer, Options, OsDisk, Recovered, Replay, Wal, WalError};
use napi::bindgen_prelude::{
    AsyncTask, BigInt, Env, Error, Float64ArraySlice, Function, Result, Task, Uint8Array, Unknown,
};
use napi_derive::napi;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Approximate size of the chunks in which entries are replayed.
const REPLAY_CHUNK_BYTES: usize = 1 << 20;

/// Number of low bits in the result of `poll` that hold the status flags.
const FLAG_BITS: u32 = 2;

/// Returns the CRC-32C of `bytes`, continuing from `crc`.
#[napi(js_name = "crc32c")]
pub fn crc32c(crc: u32, bytes: &[u8]) -> u32 {
    ::crc32c::crc32c_append(crc, bytes)
}

#[napi(object)]
pub struct WalOptions {
    pub dir: String,
    pub segment_bytes: f64,
    pub batch_bytes_max: f64,
    pub no_fsync: bool,
    pub direct: bool,
    pub spin_us: u32,
    pub space_retry_ms: u32,
}

impl WalOptions {
    fn to_core(&self) -> Options {
        Options {
            segment_bytes: self.segment_bytes as u64,
            batch_bytes_max: self.batch_bytes_max as usize,
            no_fsync: self.no_fsync,
            direct: self.direct,
            spin: Duration::from_micros(self.spin_us.into()),
            space_retry: Duration::from_millis(self.space_retry_ms.into()),
            ..Options::new(&self.dir)
        }
    }
}

#[napi(object)]
pub struct WalHardState {
    pub term: f64,
    pub vote: BigInt,
    pub commit: f64,
}

#[napi(object)]
pub struct WalSnapshotMark {
    pub index: f64,
    pub term: f64,
    pub conf_state: Uint8Array,
}

/// Describes a torn write that was truncated from the end of the WAL.
#[napi(object)]
pub struct WalCut {
    pub segment: String,
    pub offset: f64,
    pub bytes: f64,
}

/// The state recovered when the WAL was opened.
#[napi(object)]
pub struct WalRecovered {
    pub metadata: Uint8Array,
    pub hard_state: Option<WalHardState>,
    pub mark: Option<WalSnapshotMark>,
    pub last_index: f64,
    pub cut: Option<WalCut>,
    pub direct: bool,
}

impl WalRecovered {
    fn of(recovered: Recovered) -> Self {
        Self {
            metadata: recovered.metadata.into(),
            hard_state: recovered.hard_state.map(|state| WalHardState {
                term: state.term as f64,
                vote: state.vote.into(),
                commit: state.commit as f64,
            }),
            mark: recovered.mark.map(|mark| WalSnapshotMark {
                index: mark.index as f64,
                term: mark.term as f64,
                conf_state: mark.conf_state.into(),
            }),
            last_index: recovered.last_index as f64,
            cut: recovered.torn_tail.map(|(segment, offset, bytes)| WalCut {
                segment,
                offset: offset as f64,
                bytes: bytes as f64,
            }),
            direct: recovered.direct,
        }
    }
}

/// See `etcd_core::wal::Room`.
#[napi(object)]
pub struct WalRoom {
    pub pending_bytes: f64,
    pub current_bytes: f64,
    pub spare_bytes: f64,
    /// Infinity if no segment can be released.
    pub releasable_index: f64,
}

/// Converts an error for JavaScript. Its message is a JSON object that includes the name of the error class.
fn to_js(error: &WalError) -> Error {
    Error::from_reason(error_json(error))
}

fn error_json(error: &WalError) -> String {
    let (segment, offset, reason) = match error {
        WalError::Corrupt {
            segment,
            offset,
            reason,
        } => (segment.as_str(), *offset, reason.as_str()),
        _ => ("", 0, ""),
    };
    format!(
        "{{\"name\":{},\"message\":{},\"segment\":{},\"offset\":{offset},\"reason\":{},\"noSpace\":{}}}",
        quoted(error.name()),
        quoted(&error.to_string()),
        quoted(segment),
        quoted(reason),
        error.is_no_space()
    )
}

fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for character in text.chars() {
        match character {
            '"' | '\\' => out.extend(['\\', character]),
            control if control < ' ' => out.push_str(&format!("\\u{:04x}", control as u32)),
            other => out.push(other),
        }
    }
    out + "\""
}

/// Wakes the thread that opened the WAL. It is cleared when the WAL is closed or that thread exits.
type SharedWake = Arc<Mutex<Option<Wake>>>;

fn shared_wake(env: &Env, on_wake: Function<'_, (), Unknown<'static>>) -> Result<SharedWake> {
    let wake = SharedWake::default();
    let teardown_wake = wake.clone();
    let function = wake_function(env, on_wake, move || clear_wake(&teardown_wake))?;
    *wake.lock().unwrap_or_else(PoisonError::into_inner) = Some(function);
    Ok(wake)
}

fn clear_wake(wake: &SharedWake) {
    wake.lock().unwrap_or_else(PoisonError::into_inner).take();
}

/// Opens or creates a WAL on libuv's thread pool.
pub struct OpenTask {
    options: Options,
    /// Metadata for a new WAL, or `None` to open an existing one.
    metadata: Option<Vec<u8>>,
    wake: SharedWake,
}

pub struct Opened {
    wal: Wal,
    recovered: Recovered,
    replay: Option<Replay>,
}

impl Task for OpenTask {
    type Output = Opened;
    type JsValue = WalHandle;

    fn compute(&mut self) -> Result<Opened> {
        let wake = self.wake.clone();
        let notify = Box::new(move || {
            if let Some(wake) = wake.lock().unwrap_or_else(PoisonError::into_inner).as_ref() {
                wake();
            }
        });
        let (disk, options) = (Arc::new(OsDisk), self.options.clone());
        let opened = match &self.metadata {
            Some(metadata) => {
                Wal::create(disk, options, metadata, notify).map(|(wal, recovered)| Opened {
                    wal,
                    recovered,
                    replay: None,
                })
            }
            None => Wal::open(disk, options, notify).map(|(wal, recovered, replay)| Opened {
                wal,
                recovered,
                replay: Some(replay),
            }),
        };
        opened.map_err(|error| to_js(&error))
    }

    fn resolve(&mut self, _env: Env, opened: Opened) -> Result<WalHandle> {
        Ok(WalHandle {
            wal: Arc::new(opened.wal),
            wake: self.wake.clone(),
            recovered: Some(opened.recovered),
            replay: Arc::new(Mutex::new(opened.replay)),
        })
    }

    fn reject(&mut self, _env: Env, error: Error) -> Result<WalHandle> {
        clear_wake(&self.wake);
        Err(error)
    }
}

/// Creates a WAL whose first entry has index 1.
#[napi]
pub fn wal_create(
    env: Env,
    options: WalOptions,
    metadata: &[u8],
    on_wake: Function<'_, (), Unknown<'static>>,
) -> Result<AsyncTask<OpenTask>> {
    let wake = shared_wake(&env, on_wake)?;
    Ok(AsyncTask::new(OpenTask {
        options: options.to_core(),
        metadata: Some(metadata.to_vec()),
        wake,
    }))
}

/// Opens the existing WAL in `options.dir`.
#[napi]
pub fn wal_open(
    env: Env,
    options: WalOptions,
    on_wake: Function<'_, (), Unknown<'static>>,
) -> Result<AsyncTask<OpenTask>> {
    let wake = shared_wake(&env, on_wake)?;
    Ok(AsyncTask::new(OpenTask {
        options: options.to_core(),
        metadata: None,
        wake,
    }))
}

/// JavaScript's handle to an open WAL.
#[napi]
pub struct WalHandle {
    wal: Arc<Wal>,
    wake: SharedWake,
    recovered: Option<Recovered>,
    replay: Arc<Mutex<Option<Replay>>>,
}

/// Converts a token from JavaScript. Tokens are offset by 1, because the WAL uses 0 to mean that nothing is durable yet.
pub fn core_token(token: f64) -> u64 {
    token as u64 + 1
}

impl WalHandle {
    pub fn observe(&self, observer: Observer) {
        self.wal.observe(observer);
    }
}

#[napi]
impl WalHandle {
    /// Returns the recovered state on the first call, and null afterward.
    #[napi]
    pub fn take_recovered(&mut self) -> Option<WalRecovered> {
        self.recovered.take().map(WalRecovered::of)
    }

    /// Reads the next chunk of entry records for replay. The chunk is empty at the end of the WAL.
    #[napi]
    pub fn next_chunk(&self) -> AsyncTask<ReplayTask> {
        AsyncTask::new(ReplayTask {
            replay: self.replay.clone(),
        })
    }

    /// Queues the records in `bytes[0, length)`, and returns the number of queued bytes.
    #[napi]
    pub fn append(&self, bytes: &[u8], length: u32, token: f64) -> f64 {
        self.wal
            .append(&bytes[..length as usize], core_token(token)) as f64
    }

    /// Like `append`, with the concatenation of `parts` as the records.
    #[napi]
    pub fn append_parts(&self, parts: Vec<&[u8]>, token: f64) -> f64 {
        self.wal.append_parts(&parts, core_token(token)) as f64
    }

    #[napi]
    pub fn set_quiet(&self, is_quiet: bool) {
        self.wal.set_quiet(is_quiet);
    }

    /// Returns the newest durable token, followed by `FLAG_BITS` status flags.
    #[napi]
    pub fn poll(&self) -> f64 {
        let progress = self.wal.poll();
        (progress.durable << FLAG_BITS | u64::from(progress.flags)) as f64
    }

    #[napi]
    pub fn release(&self, index: f64) {
        self.wal.release(index as u64);
    }

    /// See `Wal::read`.
    #[napi]
    pub fn read(&self, first: f64, last: f64, term: f64, bytes: f64) -> AsyncTask<ReadTask> {
        AsyncTask::new(ReadTask {
            wal: self.wal.clone(),
            range: EntryRange {
                first: first as u64,
                last: last as u64,
                term: term as u64,
            },
            bytes: bytes as usize,
        })
    }

    #[napi]
    pub fn held_bytes(&self) -> f64 {
        self.wal.held_bytes() as f64
    }

    #[napi]
    pub fn room(&self) -> WalRoom {
        let room = self.wal.room();
        WalRoom {
            pending_bytes: room.pending_bytes as f64,
            current_bytes: room.current_bytes as f64,
            spare_bytes: room.spare_bytes as f64,
            releasable_index: room
                .releasable_index
                .map_or(f64::INFINITY, |index| index as f64),
        }
    }

    /// Copies the WAL's counters into `into`, in the layout of `etcd_core::wal::Stats::read`.
    #[napi]
    pub fn stats(&self, mut into: Float64ArraySlice<'_>) {
        // SAFETY: JavaScript is blocked in this call on this thread, so nothing else accesses the array.
        self.wal.stats().read(unsafe { into.as_mut() });
    }

    /// Returns the error that stopped the WAL, as JSON, or null if it has not failed.
    #[napi]
    pub fn failure(&self) -> Option<String> {
        self.wal.failure().as_ref().map(error_json)
    }

    /// Writes the queued records and releases the WAL's resources.
    #[napi]
    pub fn close(&self) -> AsyncTask<CloseTask> {
        AsyncTask::new(CloseTask {
            wal: self.wal.clone(),
            wake: self.wake.clone(),
        })
    }
}

pub struct ReplayTask {
    replay: Arc<Mutex<Option<Replay>>>,
}

impl Task for ReplayTask {
    type Output = Vec<u8>;
    type JsValue = Uint8Array;

    fn compute(&mut self) -> Result<Vec<u8>> {
        let mut replay = self.replay.lock().unwrap_or_else(PoisonError::into_inner);
        let mut chunk = Vec::new();
        if let Some(replay) = replay.as_mut() {
            replay
                .next_chunk(REPLAY_CHUNK_BYTES, &mut chunk)
                .map_err(|error| to_js(&error))?;
        }
        if chunk.is_empty() {
            *replay = None;
        }
        Ok(chunk)
    }

    fn resolve(&mut self, _env: Env, chunk: Vec<u8>) -> Result<Uint8Array> {
        Ok(chunk.into())
    }
}

pub struct ReadTask {
    wal: Arc<Wal>,
    range: EntryRange,
    bytes: usize,
}

impl Task for ReadTask {
    type Output = Vec<u8>;
    type JsValue = Uint8Array;

    fn compute(&mut self) -> Result<Vec<u8>> {
        let records = self.wal.read(self.range, self.bytes);
        records.map_err(|error| to_js(&error))
    }

    fn resolve(&mut self, _env: Env, records: Vec<u8>) -> Result<Uint8Array> {
        Ok(records.into())
    }
}

pub struct CloseTask {
    wal: Arc<Wal>,
    wake: SharedWake,
}

impl Task for CloseTask {
    type Output = ();
    type JsValue = ();

    fn compute(&mut self) -> Result<()> {
        self.wal.close();
        Ok(())
    }

    /// Stops the wake-ups. The last writes are still reported, because JavaScript polls once more after this.
    fn resolve(&mut self, _env: Env, _output: ()) -> Result<()> {
        clear_wake(&self.wake);
        Ok(())
    }
}
