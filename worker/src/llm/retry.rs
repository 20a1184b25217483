//! Decides whether and when to retry a call.
//!
//! This module never sleeps, and takes its random numbers as arguments. [`crate::llm::remote`] calls it after each
//! failed try.

use std::time::{Duration, SystemTime};

use roundhouse_runtime::backoff::Backoff;

/// The retry limits for one call.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RetryLimits {
    /// The maximum number of tries, including the first, that may fail with a transient error. Rate-limited tries do
    /// not count.
    pub tries_max: u32,
    /// The maximum number of tries that hit a rate limit or an overloaded server.
    pub throttled_max: u32,
    /// The maximum total delay between the tries of a call.
    pub waited_max: Duration,
    /// A call is no longer retried once this much time has passed since it started, not counting the time in which tokens
    /// were arriving. The limit is at least twice the longest silence, so that one long wait never uses it up.
    pub call_max: Duration,
    /// The maximum delay after the first try. This maximum doubles with each further try.
    pub wait_first: Duration,
    /// The maximum delay between two tries, unless the server requests a longer one.
    pub wait_max: Duration,
    /// The longest delay that a server may request. If the server requests a longer one, the call fails, because an
    /// earlier retry would be refused.
    pub requested_wait_max: Duration,
    /// How long to retry while the server refuses connections or does not have the model, since it may be restarting.
    pub outage_max: Duration,
    /// How long to retry while the network or name resolution is down.
    pub network_outage_max: Duration,
    /// The maximum delay between tries during an outage. These tries cost nothing.
    pub outage_wait: Duration,
}

impl RetryLimits {
    /// The default limits, which tolerate a server that is down for a few minutes or overloaded for an hour.
    pub const DEFAULT: Self = Self {
        tries_max: 12,
        throttled_max: 60,
        waited_max: Duration::from_secs(60 * 60),
        call_max: Duration::from_secs(3 * 60 * 60),
        wait_first: Duration::from_secs(1),
        wait_max: Duration::from_secs(2 * 60),
        requested_wait_max: Duration::from_secs(30 * 60),
        outage_max: Duration::from_secs(60),
        network_outage_max: Duration::from_secs(10 * 60),
        outage_wait: Duration::from_secs(4),
    };
}

/// The kind of error that ended a try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// A rate limit, or an overloaded server.
    Throttled,
    /// A transient error, such as a broken connection or a server failure.
    Passing,
    /// A permanent error: a retry would fail too.
    Lasting,
}

/// The tries of one call so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryState {
    /// The number of tries.
    pub count: u32,
    /// The number of tries that hit a rate limit or an overloaded server.
    pub throttled: u32,
    /// The total delay between tries.
    pub waited: Duration,
    /// The longest time that one try has spent before its first token and after its last.
    pub longest_silence: Duration,
}

/// The decision after a failed try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryDecision {
    /// Retry after this delay.
    TryAfter(Duration),
    /// Give up, because the error is permanent.
    Hopeless,
    /// Give up, because a retry limit was reached.
    Enough,
    /// Give up, because the server requested a delay that exceeds the limit.
    AsksTooLong(Duration),
}

/// The maximum jitter added to a delay that the server requested, as a fraction of that delay. Jitter keeps callers
/// from all retrying at the same time.
const JITTER_FRACTION: f64 = 0.1;
/// The minimum width of the jitter range. It matters when the requested delay is short.
const JITTER_RANGE_MIN: Duration = Duration::from_millis(250);

impl RetryState {
    /// Counts a failed try and decides whether to retry. `asked` is the delay that the server requested, `elapsed` is
    /// the time since the call began, and `roll` is a random number in 0.0..1.0.
    pub fn next(
        &mut self,
        retries: &RetryLimits,
        trouble: ErrorClass,
        asked: Option<Duration>,
        elapsed: Duration,
        roll: f64,
    ) -> RetryDecision {
        self.count += 1;
        let is_enough = match trouble {
            ErrorClass::Lasting => return RetryDecision::Hopeless,
            ErrorClass::Throttled => {
                self.throttled += 1;
                self.throttled >= retries.throttled_max
            }
            ErrorClass::Passing => self.count - self.throttled >= retries.tries_max,
        };
        if is_enough {
            return RetryDecision::Enough;
        }

        // Use full jitter (a random delay between zero and the current maximum), which spreads out the callers' retries
        // best.
        let backoff = Backoff {
            first: retries.wait_first,
            longest: retries.wait_max,
        };
        let backoff_wait = backoff.after(self.count).mul_f64(roll);
        let wait = match asked {
            None => backoff_wait,
            Some(asked) if asked > retries.requested_wait_max => return RetryDecision::AsksTooLong(asked),
            // Wait for at least the requested delay, but keep backing off, because a server that always asks for one
            // second may stay busy for an hour.
            Some(asked) => {
                let jitter_range = asked.mul_f64(JITTER_FRACTION).max(JITTER_RANGE_MIN);
                backoff_wait.max(asked + jitter_range.mul_f64(roll))
            }
        };

        let call_max = retries.call_max.max(2 * self.longest_silence);
        if self.waited + wait > retries.waited_max || elapsed + wait > call_max {
            return RetryDecision::Enough;
        }
        self.waited += wait;
        RetryDecision::TryAfter(wait)
    }
}

/// Parses the delay that a server requests in the `retry-after-ms` or `retry-after` header. `retry-after` holds either
/// a number of seconds or a date.
pub fn parse_retry_after(
    milliseconds: Option<&str>,
    retry_after: Option<&str>,
    now: SystemTime,
) -> Option<Duration> {
    let number = |text: &str| {
        let number: f64 = text.trim().parse().ok()?;
        (number.is_finite() && number >= 0.0).then_some(number)
    };

    if let Some(milliseconds) = milliseconds.and_then(number)
        && let Ok(wait) = Duration::try_from_secs_f64(milliseconds / 1_000.0)
    {
        return Some(wait);
    }

    let text = retry_after?.trim();
    if let Some(seconds) = number(text) {
        return Duration::try_from_secs_f64(seconds).ok();
    }

    // A date in the past means no wait.
    let date = httpdate::parse_http_date(text).ok()?;
    Some(date.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn waits(trouble: ErrorClass, asked: Option<Duration>, roll: f64) -> (Vec<Duration>, RetryDecision) {
        let mut tries = RetryState::default();
        let mut waits = Vec::new();
        loop {
            match tries.next(&RetryLimits::DEFAULT, trouble, asked, Duration::ZERO, roll) {
                RetryDecision::TryAfter(wait) => waits.push(wait),
                next => return (waits, next),
            }
        }
    }

    #[test]
    fn backoff_doubles_with_cap_and_jitter() {
        let (full, next) = waits(ErrorClass::Passing, None, 1.0);
        let seconds = [1, 2, 4, 8, 16, 32, 64, 120, 120, 120, 120];
        assert_eq!(full, seconds.map(Duration::from_secs));
        assert_eq!(next, RetryDecision::Enough);
        assert_eq!(waits(ErrorClass::Passing, None, 0.5).0[3], Duration::from_secs(4));
        assert_eq!(waits(ErrorClass::Passing, None, 0.0).0, [Duration::ZERO; 11]);
    }

    #[test]
    fn permanent_errors_are_not_retried() {
        assert_eq!(
            waits(ErrorClass::Lasting, Some(SECOND), 0.5),
            (vec![], RetryDecision::Hopeless)
        );
    }

    #[test]
    fn throttled_calls_get_more_tries_than_failing_ones() {
        let (asked, next) = waits(ErrorClass::Throttled, Some(SECOND), 0.0);
        assert_eq!((asked, next), (vec![SECOND; 59], RetryDecision::Enough));
    }

    #[test]
    fn backoff_grows_despite_constant_retry_after() {
        let (waits, _) = waits(ErrorClass::Passing, Some(SECOND), 0.5);
        let together: Duration = waits.iter().sum();
        assert!(together > 5 * 60 * SECOND, "{waits:?}");
        assert!(waits.is_sorted() && waits[0] >= SECOND, "{waits:?}");
    }

    #[test]
    fn jitter_only_extends_requested_delay() {
        let minute = 60 * SECOND;
        assert_eq!(waits(ErrorClass::Throttled, Some(minute), 0.0).0[0], minute);
        assert_eq!(waits(ErrorClass::Throttled, Some(minute), 1.0).0[0], 66 * SECOND);
        let zero = waits(ErrorClass::Throttled, Some(Duration::ZERO), 0.1).0[0];
        assert!(zero >= JITTER_RANGE_MIN.mul_f64(0.1), "{zero:?}");
    }

    #[test]
    fn total_delay_is_bounded() {
        let (asked, next) = waits(ErrorClass::Throttled, Some(25 * 60 * SECOND), 0.0);
        assert_eq!((asked.len(), next), (2, RetryDecision::Enough));
    }

    #[test]
    fn excessive_requested_delay_fails_immediately() {
        let day = 24 * 60 * 60 * SECOND;
        assert_eq!(
            waits(ErrorClass::Throttled, Some(day), 0.0),
            (vec![], RetryDecision::AsksTooLong(day))
        );
    }

    #[test]
    fn call_past_its_deadline_is_not_retried() {
        let mut tries = RetryState::default();
        let elapsed = RetryLimits::DEFAULT.call_max;
        let next = tries.next(&RetryLimits::DEFAULT, ErrorClass::Passing, None, elapsed, 1.0);
        assert_eq!(next, RetryDecision::Enough);
        assert_eq!(tries.count, 1);
    }

    #[test]
    fn four_silent_hours_are_retried_once() {
        let silence = Duration::from_hours(4);
        let mut tries = RetryState {
            longest_silence: silence,
            ..RetryState::default()
        };
        let mut after = |elapsed| tries.next(&RetryLimits::DEFAULT, ErrorClass::Passing, None, elapsed, 1.0);

        assert_eq!(after(silence), RetryDecision::TryAfter(SECOND));
        assert_eq!(after(2 * silence), RetryDecision::Enough);
    }

    #[test]
    fn all_retry_after_formats_are_parsed() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_777);
        let asked = |ms, after| parse_retry_after(ms, after, now);
        assert_eq!(asked(None, Some("7")), Some(7 * SECOND));
        assert_eq!(asked(None, Some(" 1.5 ")), Some(Duration::from_millis(1_500)));
        assert_eq!(asked(Some("250"), Some("7")), Some(Duration::from_millis(250)));
        assert_eq!(asked(Some("soon"), Some("7")), Some(7 * SECOND));
        assert_eq!(
            asked(None, Some("Sun, 06 Nov 1994 08:50:37 GMT")),
            Some(60 * SECOND)
        );
        assert_eq!(
            asked(None, Some("Sun, 06 Nov 1994 08:00:00 GMT")),
            Some(Duration::ZERO)
        );
        for text in ["", "soon", "-1", "NaN", "1e400"] {
            assert_eq!(asked(None, Some(text)), None, "{text:?}");
        }
        assert_eq!(asked(None, None), None);
    }
}
