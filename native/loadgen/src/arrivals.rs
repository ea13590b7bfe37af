//! The schedule of an open-loop run: the time at which each request is due.

use crate::run::{GOLDEN, splitmix};

const NANOSECONDS: u128 = 1_000_000_000;

/// An endless, deterministic sequence of due times, in nanoseconds since the start of the run. The first is 0.
pub struct Arrivals {
    rate: u64,
    /// State of the random sequence for Poisson arrivals. `None` if requests are evenly spaced.
    random: Option<u64>,
    count: u64,
    due: u64,
}

impl Arrivals {
    /// `rate` evenly spaced requests per second.
    pub fn uniform(rate: u64) -> Arrivals {
        Arrivals {
            rate,
            random: None,
            count: 0,
            due: 0,
        }
    }

    /// `rate` requests per second on average, with exponentially distributed gaps, as from many independent clients.
    pub fn poisson(rate: u64, seed: u64) -> Arrivals {
        Arrivals {
            random: Some(splitmix(seed)),
            ..Arrivals::uniform(rate)
        }
    }

    /// Returns the time at which the next request is due.
    pub fn due(&self) -> u64 {
        self.due
    }

    /// Moves on to the following request. The rate must not be 0.
    pub fn advance(&mut self) {
        self.count += 1;
        self.due = match &mut self.random {
            None => (u128::from(self.count) * NANOSECONDS / u128::from(self.rate)) as u64,
            Some(state) => {
                *state = state.wrapping_add(GOLDEN);
                // Uniform in (0, 1], so that the logarithm is finite.
                let uniform = ((splitmix(*state) >> 11) + 1) as f64 / (1u64 << 53) as f64;
                self.due + (-uniform.ln() * 1e9 / self.rate as f64) as u64
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gaps(mut arrivals: Arrivals) -> Vec<u64> {
        let next_gap = |_| {
            let before = arrivals.due();
            arrivals.advance();
            arrivals.due() - before
        };
        (0..100_000).map(next_gap).collect()
    }

    #[test]
    fn uniform_arrivals_do_not_drift() {
        let gaps = gaps(Arrivals::uniform(3000));
        assert!(gaps.iter().all(|gap| (333_333..=333_334).contains(gap)));
        assert_eq!(gaps[..3000].iter().sum::<u64>(), 1_000_000_000);
    }

    #[test]
    fn poisson_gaps_are_exponential_with_the_requested_mean() {
        let gaps = gaps(Arrivals::poisson(200, 1));
        let mean = gaps.iter().sum::<u64>() / gaps.len() as u64;
        assert!((4_950_000..5_050_000).contains(&mean), "{mean}");
        // A share of 1/e exceeds the mean.
        let longer = gaps.iter().filter(|&&gap| gap > 5_000_000).count();
        assert!((36_000..37_600).contains(&longer), "{longer}");
    }
}
