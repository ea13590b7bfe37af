//! The edge's counters for metrics. Each edge thread writes its own, and any thread may add them up.

use crate::sync::lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// Number of counters per method. In order: calls started, messages received, messages sent, calls ended with each
/// status from 0 to 16, the duration histogram (`HANDLING_BOUNDS` plus an overflow bucket), and the total duration in
/// microseconds.
pub const PER_METHOD: usize = 33;
/// Upper bounds of the buckets of the call duration histogram, in microseconds.
const HANDLING_BOUNDS: [u64; 11] = [
    5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
    10_000_000,
];
/// Number of global counters. In order: message bytes received, message bytes sent, connections, and calls in flight.
pub const TOTALS: usize = 4;
/// Maximum number of distinct client API versions that are counted. Further ones count as "other".
const VERSIONS_MAX: usize = 32;
const VERSION_BYTES_MAX: usize = 64;

const STARTED: usize = 0;
const RECEIVED: usize = 1;
const SENT: usize = 2;
const ENDED: usize = 3;
const HANDLING: usize = 20;
const HANDLING_SUM: usize = 32;

/// Call counts for one value of the `client-api-version` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionCount {
    pub version: String,
    pub unary: u64,
    pub stream: u64,
}

/// Per-method and global counters, written by one edge thread and readable from any thread.
pub struct Counters {
    methods: Box<[AtomicU64]>,
    bytes_received: AtomicU64,
    bytes_sent: AtomicU64,
    connections: AtomicU64,
    calls: AtomicU64,
    versions: Mutex<Vec<VersionCount>>,
}

impl Counters {
    pub fn new(methods: usize) -> Counters {
        Counters {
            methods: (0..methods * PER_METHOD)
                .map(|_| AtomicU64::new(0))
                .collect(),
            bytes_received: AtomicU64::new(0),
            bytes_sent: AtomicU64::new(0),
            connections: AtomicU64::new(0),
            calls: AtomicU64::new(0),
            versions: Mutex::default(),
        }
    }

    pub fn started(&self, method: u16) {
        self.add(method, STARTED);
    }

    pub fn received(&self, method: u16, bytes: usize) {
        self.add(method, RECEIVED);
        add(&self.bytes_received, bytes as u64);
    }

    pub fn sent(&self, method: u16, bytes: usize) {
        self.add(method, SENT);
        add(&self.bytes_sent, bytes as u64);
    }

    /// Counts a finished call. `duration_us` is the time since its headers arrived.
    pub fn ended(&self, method: u16, code: u8, duration_us: u64) {
        self.add(method, ENDED + usize::from(code.min(16)));
        let bounds = HANDLING_BOUNDS.iter();
        self.add(
            method,
            HANDLING + bounds.take_while(|&&bound| duration_us > bound).count(),
        );
        add(
            &self.methods[usize::from(method) * PER_METHOD + HANDLING_SUM],
            duration_us,
        );
    }

    pub fn set_connections(&self, count: usize) {
        self.connections.store(count as u64, Ordering::Relaxed);
    }

    pub fn set_calls(&self, count: usize) {
        self.calls.store(count as u64, Ordering::Relaxed);
    }

    /// Counts one call from a client with this API version.
    pub fn count_version(&self, version: &str, unary: bool) {
        let mut versions = lock(&self.versions);
        let count = count_of(&mut versions, version);
        if unary {
            count.unary += 1
        } else {
            count.stream += 1
        }
    }

    /// Adds the call counts by client API version to `into`.
    pub fn add_versions_to(&self, into: &mut Vec<VersionCount>) {
        for own in lock(&self.versions).iter() {
            let sum = count_of(into, &own.version);
            sum.unary += own.unary;
            sum.stream += own.stream;
        }
    }

    /// Adds the counters to `into`: those of each method in order, and then the totals. `into` may be too short for
    /// all of them.
    pub fn add_to(&self, into: &mut [f64]) {
        let totals = [
            &self.bytes_received,
            &self.bytes_sent,
            &self.connections,
            &self.calls,
        ];
        for (number, counter) in into.iter_mut().zip(self.methods.iter().chain(totals)) {
            *number += counter.load(Ordering::Relaxed) as f64;
        }
    }

    fn add(&self, method: u16, counter: usize) {
        add(&self.methods[usize::from(method) * PER_METHOD + counter], 1);
    }
}

/// Returns the entry that counts a version. The list is short and in order of first use, so a linear search is enough.
fn count_of<'a>(versions: &'a mut Vec<VersionCount>, version: &str) -> &'a mut VersionCount {
    if let Some(index) = versions.iter().position(|known| known.version == version) {
        return &mut versions[index];
    }
    if version != "other" && (versions.len() >= VERSIONS_MAX || version.len() > VERSION_BYTES_MAX) {
        return count_of(versions, "other");
    }
    versions.push(VersionCount {
        version: version.to_owned(),
        unary: 0,
        stream: 0,
    });
    versions.last_mut().expect("just added")
}

/// Adds to a counter. There is only one writer, so an atomic read-modify-write is unnecessary.
fn add(counter: &AtomicU64, count: u64) {
    counter.store(counter.load(Ordering::Relaxed) + count, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_laid_out_by_method() {
        let counters = Counters::new(2);
        counters.started(1);
        counters.received(1, 300);
        counters.sent(1, 20);
        counters.ended(1, 0, 5_000);
        counters.ended(1, 14, 5_001);
        counters.ended(1, 14, 10_000_001);
        counters.set_connections(3);
        let mut numbers = [0.0; 2 * PER_METHOD + TOTALS];
        counters.add_to(&mut numbers);
        let second = &numbers[PER_METHOD..2 * PER_METHOD];
        assert_eq!(second[..4], [1.0, 1.0, 1.0, 1.0]);
        assert_eq!(second[ENDED + 14], 2.0);
        assert_eq!(second[HANDLING..HANDLING + 3], [1.0, 1.0, 0.0]);
        assert_eq!(second[HANDLING_SUM - 1..], [1.0, 10_010_002.0]);
        assert_eq!(numbers[2 * PER_METHOD..], [300.0, 20.0, 3.0, 0.0]);
        assert_eq!(numbers[..PER_METHOD], [0.0; PER_METHOD]);
    }

    #[test]
    fn versions_are_bounded() {
        let counters = Counters::new(1);
        for version in 0..100 {
            counters.count_version(&format!("3.{version}"), true);
        }
        counters.count_version("3.0", false);
        let mut versions = Vec::new();
        counters.add_versions_to(&mut versions);
        assert_eq!(versions.len(), VERSIONS_MAX + 1);
        assert_eq!(
            versions[0],
            VersionCount {
                version: "3.0".into(),
                unary: 1,
                stream: 1
            }
        );
        assert_eq!(versions[VERSIONS_MAX].unary, 68);
    }
}
