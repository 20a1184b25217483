//! Exponential backoff between retries of a request.

use std::time::Duration;

/// An exponential backoff whose delay doubles from `first` up to `longest`. The caller decides how many times to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The delay after the first failure.
    pub first: Duration,
    /// The maximum delay.
    pub longest: Duration,
}

impl Backoff {
    /// Returns the delay to use after the given number of failures.
    pub fn after(self, failed: u32) -> Duration {
        let doubled = 2u32.saturating_pow(failed.saturating_sub(1));
        self.first.saturating_mul(doubled).min(self.longest)
    }
}

/// Returns a random number in 0.0..1.0, used as jitter so that clients do not all retry at the same time.
pub fn random() -> f64 {
    let (random_bits, ..) = uuid::Uuid::new_v4().as_fields();
    f64::from(random_bits) / (f64::from(u32::MAX) + 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_maximum() {
        let backoff = Backoff {
            first: Duration::from_millis(50),
            longest: Duration::from_secs(5),
        };
        let pauses = [1, 2, 3, 7, 8, 99].map(|failed| backoff.after(failed).as_millis());
        assert_eq!(pauses, [50, 100, 200, 3_200, 5_000, 5_000]);
    }

    #[test]
    fn random_values_span_their_range() {
        let drawn: Vec<f64> = (0..1_000).map(|_| random()).collect();
        assert!(drawn.iter().all(|number| (0.0..1.0).contains(number)));
        assert!(drawn.iter().any(|number| *number < 0.5) && drawn.iter().any(|number| *number > 0.5));
    }
}
