//! Chooses the responses to sample for load accounting. Only the edge sees both a call's client and the size of its responses.
//!
//! A response is sampled with a probability proportional to its size, and carries the inverse of that probability as
//! its weight, so that weighted sums are unbiased. Each method has its own budget, so a flood of one hides no other.

use crate::edge::batch::CallRecord;
use crate::xorshift::xorshift;

/// Length of a sampling period in microseconds. Samples wait this long, so that they rarely wake the main thread.
const PERIOD: u64 = 1_000_000;
/// Expected number of samples per method and period under a steady load.
const SAMPLES_PER_PERIOD: u64 = 64;
/// Cost of a response in addition to its size and that of its request.
const BASE_COST: u64 = 1024;
/// Number of samples that are sent before the period ends, so that a batch takes little time to process.
const BATCH_SAMPLES: usize = 16;

pub struct LoadSampler {
    /// Total cost of each method in the previous and the current period.
    costs: Vec<[u64; 2]>,
    period_end: u64,
    /// Samples that wait for the end of the period.
    records: Vec<u8>,
    record_count: usize,
}

impl LoadSampler {
    pub fn new(methods: usize) -> LoadSampler {
        LoadSampler {
            costs: vec![[0; 2]; methods],
            period_end: 0,
            records: Vec::new(),
            record_count: 0,
        }
    }

    /// Returns the weight of a response, or `None` if it is not sampled.
    pub fn weigh(&mut self, method: u16, bytes: u64, prng: &mut u64) -> Option<f64> {
        let cost = BASE_COST + bytes;
        let [previous, current] = &mut self.costs[usize::from(method)];
        *current += cost;
        let threshold = cost.max((*previous).max(*current) / SAMPLES_PER_PERIOD);
        let draw = (u128::from(xorshift(prng)) * u128::from(threshold)) >> 64;
        (draw < u128::from(cost)).then(|| threshold as f64 / cost as f64)
    }

    /// Queues a sample.
    pub fn add(&mut self, record: &CallRecord<'_>) {
        record.put(&mut self.records);
        self.record_count += 1;
    }

    /// Moves the samples to `out` if they are due.
    pub fn flush(&mut self, now: u64, out: &mut Vec<u8>) {
        if now >= self.period_end {
            let is_adjacent = now < self.period_end + PERIOD;
            for costs in &mut self.costs {
                *costs = [if is_adjacent { costs[1] } else { 0 }, 0];
            }
            self.period_end = now + PERIOD;
        } else if self.record_count < BATCH_SAMPLES {
            return;
        }
        out.append(&mut self.records);
        self.record_count = 0;
    }

    /// Returns the time at which the waiting samples are due, if there are any.
    pub fn due_at(&self) -> Option<u64> {
        (!self.records.is_empty()).then_some(self.period_end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_large_requests_wait_for_a_full_batch() {
        let (mut sampler, mut out) = (LoadSampler::new(1), Vec::new());
        sampler.flush(0, &mut out);
        for count in 1..=2 * BATCH_SAMPLES {
            sampler.add(&CallRecord {
                message: &[0; 4096],
                ..CallRecord::default()
            });
            out.clear();
            sampler.flush(1, &mut out);
            assert_eq!(out.is_empty(), count % BATCH_SAMPLES != 0);
        }
    }
}
