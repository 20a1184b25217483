//! Decides whether and when to retry a call.
//!
//! It does not wait, and random numbers are arguments. [`crate::llm::remote`] calls it after each failed try.

use std::time::{Duration, SystemTime};

use roundhouse_proto::backoff::Backoff;

/// The limits of the retries of one call.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Retries {
    /// Most tries that fail with a transient error, including the first try, without rate limits.
    pub tries_max: u32,
    /// Most tries that meet a rate limit or an overloaded server.
    pub throttled_max: u32,
    /// Longest total wait between the tries of a call.
    pub waited_max: Duration,
    /// How long after its start a call can still be retried.
    pub call_max: Duration,
    /// Longest wait after the first try. It doubles with every further try.
    pub wait_first: Duration,
    /// Longest wait, unless the server asks for more.
    pub wait_max: Duration,
    /// Longest wait that a server can ask for. If it asks for more, the call fails, because an earlier retry would be
    /// refused.
    pub asked_max: Duration,
    /// How long to retry while nothing listens at the server's address, or the server does not have the model. It may be
    /// restarting.
    pub outage_max: Duration,
    /// How long to retry while the network or name resolution is down.
    pub network_outage_max: Duration,
    /// Longest wait between two tries in an outage. They are free.
    pub outage_wait: Duration,
}

impl Retries {
    /// The default: a server can be down for some minutes, and overloaded for an hour.
    pub const DEFAULT: Self = Self {
        tries_max: 12,
        throttled_max: 60,
        waited_max: Duration::from_secs(60 * 60),
        call_max: Duration::from_secs(3 * 60 * 60),
        wait_first: Duration::from_secs(1),
        wait_max: Duration::from_secs(2 * 60),
        asked_max: Duration::from_secs(30 * 60),
        outage_max: Duration::from_secs(60),
        network_outage_max: Duration::from_secs(10 * 60),
        outage_wait: Duration::from_secs(4),
    };
}

/// The kind of error that ended a try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// A rate limit, or an overloaded server.
    Throttled,
    /// A transient error: a broken connection, a failed server.
    Passing,
    /// A permanent error: a retry would fail too.
    Lasting,
}

/// The tries of one call so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tries {
    /// The number of tries.
    pub n: u32,
    /// Those that met a rate limit or an overloaded server.
    pub throttled: u32,
    /// The total wait between them.
    pub waited: Duration,
}

/// What follows a failed try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// A retry after this wait.
    TryAfter(Duration),
    /// No retry: the error is permanent.
    Hopeless,
    /// No retry: a limit is reached.
    Enough,
    /// No retry: the server asks for a wait over the limit.
    AsksTooLong(Duration),
}

/// Random extension of a wait that a server asks for, as a share of it, so that not all callers return at once.
const STRETCH: f64 = 0.1;
/// Lower bound of that extension, for short waits.
const STRETCH_LEAST: Duration = Duration::from_millis(250);

impl Tries {
    /// Counts a failed try and decides what follows. `asked` is the wait that the server asks for, `elapsed` the time since
    /// the call began, and `roll` a random number in 0.0..1.0.
    pub fn next(
        &mut self,
        retries: &Retries,
        trouble: Trouble,
        asked: Option<Duration>,
        elapsed: Duration,
        roll: f64,
    ) -> Next {
        self.n += 1;
        let is_enough = match trouble {
            Trouble::Lasting => return Next::Hopeless,
            Trouble::Throttled => {
                self.throttled += 1;
                self.throttled >= retries.throttled_max
            }
            Trouble::Passing => self.n - self.throttled >= retries.tries_max,
        };
        if is_enough {
            return Next::Enough;
        }
        // Full jitter: anything between nothing and the bound, which spreads callers best.
        let backoff = Backoff {
            first: retries.wait_first,
            longest: retries.wait_max,
        };
        let own = backoff.after(self.n).mul_f64(roll);
        let wait = match asked {
            None => own,
            Some(asked) if asked > retries.asked_max => return Next::AsksTooLong(asked),
            // At least the requested wait, and longer each time: a server that always asks for one second may be busy for an
            // hour.
            Some(asked) => own.max(asked + asked.mul_f64(STRETCH).max(STRETCH_LEAST).mul_f64(roll)),
        };
        if self.waited + wait > retries.waited_max || elapsed + wait > retries.call_max {
            return Next::Enough;
        }
        self.waited += wait;
        Next::TryAfter(wait)
    }
}

/// The wait that a server asks for in its headers `retry-after-ms` and `retry-after`, which has seconds or a date.
pub fn asked_wait(
    milliseconds: Option<&str>,
    retry_after: Option<&str>,
    now: SystemTime,
) -> Option<Duration> {
    let number = |text: &str| {
        let number: f64 = text.trim().parse().ok()?;
        (number.is_finite() && number >= 0.0).then_some(number)
    };
    let precise = milliseconds
        .and_then(number)
        .and_then(|ms| Duration::try_from_secs_f64(ms / 1_000.0).ok());
    precise.or_else(|| {
        let text = retry_after?.trim();
        match number(text) {
            Some(seconds) => Duration::try_from_secs_f64(seconds).ok(),
            // A date in the past means no wait.
            None => {
                let date = httpdate::parse_http_date(text).ok()?;
                Some(date.duration_since(now).unwrap_or_default())
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn waits(trouble: Trouble, asked: Option<Duration>, roll: f64) -> (Vec<Duration>, Next) {
        let mut tries = Tries::default();
        let mut waits = Vec::new();
        loop {
            match tries.next(&Retries::DEFAULT, trouble, asked, Duration::ZERO, roll) {
                Next::TryAfter(wait) => waits.push(wait),
                next => return (waits, next),
            }
        }
    }

    #[test]
    fn waits_double_up_to_a_bound_and_are_shortened_by_chance() {
        let (full, next) = waits(Trouble::Passing, None, 1.0);
        let seconds = [1, 2, 4, 8, 16, 32, 64, 120, 120, 120, 120];
        assert_eq!(full, seconds.map(Duration::from_secs));
        assert_eq!(next, Next::Enough);
        assert_eq!(waits(Trouble::Passing, None, 0.5).0[3], Duration::from_secs(4));
        assert_eq!(waits(Trouble::Passing, None, 0.0).0, [Duration::ZERO; 11]);
    }

    #[test]
    fn what_would_be_the_same_again_is_not_tried_again() {
        assert_eq!(
            waits(Trouble::Lasting, Some(SECOND), 0.5),
            (vec![], Next::Hopeless)
        );
    }

    #[test]
    fn overloaded_server_is_asked_more_often_than_one_that_fails() {
        let (asked, next) = waits(Trouble::Throttled, Some(SECOND), 0.0);
        assert_eq!((asked, next), (vec![SECOND; 59], Next::Enough));
    }

    #[test]
    fn server_that_asks_for_a_second_again_and_again_is_waited_for_longer_each_time() {
        let (waits, _) = waits(Trouble::Passing, Some(SECOND), 0.5);
        let together: Duration = waits.iter().sum();
        assert!(together > 5 * 60 * SECOND, "{waits:?}");
        assert!(waits.is_sorted() && waits[0] >= SECOND, "{waits:?}");
    }

    #[test]
    fn no_call_returns_earlier_than_asked_nor_all_at_once() {
        let minute = 60 * SECOND;
        assert_eq!(waits(Trouble::Throttled, Some(minute), 0.0).0[0], minute);
        assert_eq!(waits(Trouble::Throttled, Some(minute), 1.0).0[0], 66 * SECOND);
        let zero = waits(Trouble::Throttled, Some(Duration::ZERO), 0.1).0[0];
        assert!(zero >= STRETCH_LEAST.mul_f64(0.1), "{zero:?}");
    }

    #[test]
    fn all_waiting_together_has_a_bound() {
        let (asked, next) = waits(Trouble::Throttled, Some(25 * 60 * SECOND), 0.0);
        assert_eq!((asked.len(), next), (2, Next::Enough));
    }

    #[test]
    fn server_that_asks_for_too_long_a_wait_is_given_up_at_once() {
        let day = 24 * 60 * 60 * SECOND;
        assert_eq!(
            waits(Trouble::Throttled, Some(day), 0.0),
            (vec![], Next::AsksTooLong(day))
        );
    }

    #[test]
    fn call_that_began_too_long_ago_is_not_tried_again() {
        let mut tries = Tries::default();
        let elapsed = Retries::DEFAULT.call_max;
        let next = tries.next(&Retries::DEFAULT, Trouble::Passing, None, elapsed, 1.0);
        assert_eq!(next, Next::Enough);
        assert_eq!(tries.n, 1);
    }

    #[test]
    fn asked_wait_is_read_in_every_form() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_777);
        let asked = |ms, after| asked_wait(ms, after, now);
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
