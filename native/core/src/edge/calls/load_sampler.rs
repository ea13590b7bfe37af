//! Chooses the responses to sample for load accounting. Only the edge sees both a call's client and the size of its responses.
//!
//! A response is sampled with a probability proportional to its size, and carries the inverse of that probability as
//! its weight, so that weighted sums are unbiased. Each method has its own budget, so a flood of one hides no other.

use crate::edge::batch::CallRecord;
use crate::edge::usage::MethodCosts;
use crate::sync::SharedLock;
use crate::xorshift::xorshift;
use std::sync::Arc;

/// Length of a sampling period in microseconds. Samples wait this long, so that they rarely wake the main thread.
const PERIOD: u64 = 1_000_000;
/// Expected number of samples per method and period under a steady load, from all threads together.
const SAMPLES_PER_PERIOD: u64 = 64;
/// Cost of a response in addition to its size and that of its request.
const BASE_COST: u64 = 1024;
/// Number of samples that are sent before the period ends, so that a batch takes little time to process.
const BATCH_SAMPLES: usize = 16;

pub struct LoadSampler {
    shared: Arc<SharedLock<MethodCosts>>,
    /// This thread's copy of `shared` and, below, the costs that it has yet to add there.
    costs: MethodCosts,
    unreported: Vec<u64>,
    /// Whether a response has been sampled since the last `flush`. Costs are exchanged at that rate.
    has_sampled: bool,
    /// Samples that wait for the end of the period.
    records: Vec<u8>,
    record_count: usize,
}

impl LoadSampler {
    pub fn new(methods: usize, shared: Arc<SharedLock<MethodCosts>>) -> LoadSampler {
        shared.lock().totals.resize(methods, [0; 2]);
        let costs = shared.lock().clone();
        LoadSampler {
            shared,
            costs,
            unreported: vec![0; methods],
            has_sampled: false,
            records: Vec::new(),
            record_count: 0,
        }
    }

    /// Returns the weight of a response, or `None` if it is not sampled.
    pub fn weigh(&mut self, method: u16, bytes: u64, prng: &mut u64) -> Option<f64> {
        let cost = BASE_COST + bytes;
        let [previous, current] = self.costs.totals[usize::from(method)];
        let unreported = &mut self.unreported[usize::from(method)];
        *unreported += cost;
        let threshold = cost.max(previous.max(current + *unreported) / SAMPLES_PER_PERIOD);
        let draw = (u128::from(xorshift(prng)) * u128::from(threshold)) >> 64;
        let is_sampled = draw < u128::from(cost);
        self.has_sampled |= is_sampled;
        is_sampled.then(|| threshold as f64 / cost as f64)
    }

    /// Queues a sample.
    pub fn add(&mut self, record: &CallRecord<'_>) {
        record.put(&mut self.records);
        self.record_count += 1;
    }

    /// Moves the samples to `out` if they are due.
    pub fn flush(&mut self, now: u64, out: &mut Vec<u8>) {
        let is_due = now >= self.costs.period_end || self.record_count >= BATCH_SAMPLES;
        if std::mem::take(&mut self.has_sampled) || is_due {
            self.exchange_costs(now);
        }
        if is_due {
            out.append(&mut self.records);
            self.record_count = 0;
        }
    }

    /// Reports this thread's costs, starts a new period if one is due, and learns the costs of all threads.
    fn exchange_costs(&mut self, now: u64) {
        let mut shared = self.shared.lock();
        // Another thread may already have ended the period in which the costs arose.
        let period = usize::from(shared.period_end == self.costs.period_end);
        if now < self.costs.period_end + PERIOD {
            for (totals, unreported) in shared.totals.iter_mut().zip(&self.unreported) {
                totals[period] += unreported;
            }
        }
        self.unreported.fill(0);
        if now >= shared.period_end {
            let is_adjacent = now < shared.period_end + PERIOD;
            for totals in &mut shared.totals {
                *totals = [if is_adjacent { totals[1] } else { 0 }, 0];
            }
            shared.period_end = now + PERIOD;
        }
        self.costs.clone_from(&shared);
    }

    /// Returns the time at which the waiting samples are due, if there are any.
    pub fn due_at(&self) -> Option<u64> {
        (!self.records.is_empty()).then_some(self.costs.period_end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_share_the_budget_of_samples() {
        let (shared, mut prng) = (Arc::default(), 1);
        let mut samplers = [(); 8].map(|()| LoadSampler::new(1, Arc::clone(&shared)));
        let mut weights = Vec::new();
        for step in 0..110_000 {
            let (sampler, now) = (&mut samplers[step % 8], step as u64 * PERIOD / 10_000);
            sampler.flush(now, &mut Vec::new());
            weights.extend(sampler.weigh(0, 0, &mut prng).filter(|_| now >= PERIOD));
        }
        assert!(
            (500..800).contains(&weights.len()),
            "{} samples",
            weights.len()
        );
        assert!((85_000.0..115_000.0).contains(&weights.iter().sum::<f64>()));
    }

    #[test]
    fn samples_of_large_requests_wait_for_a_full_batch() {
        let (mut sampler, mut out) = (LoadSampler::new(1, Arc::default()), Vec::new());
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
