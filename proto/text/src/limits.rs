//! Parses and formats test limits and the audit rate, for both flags and reports.

use std::fmt;
use std::str::FromStr;

use roundhouse_proto::amounts::{SIZES, amount};
use roundhouse_proto::run::judging::{CPU_MS_MAX, MEMORY_BYTES_MAX, TimeLimitScope};
use roundhouse_proto::{EvaluationSettings, Language, Limits, MemoryRule, TimeRule};

/// Error for an invalid audit rate.
const AUDIT_RATE_EXPECTED: &str =
    "expected a percentage from 0 to 100 with at most one decimal, such as `1` or `0.5`";
/// Error for an invalid time limit.
const TIME_LIMIT_EXPECTED: &str = "expected a time of at most an hour such as `10s` or `500ms`, or the problem's own limit: `problem`, or \
     `problem*3` with a factor from 0.1 to 1000";
/// Error for an invalid memory limit.
const MEMORY_LIMIT_EXPECTED: &str = "expected an amount from 16MiB to 1024GiB such as `1GiB` or `256MiB`, or \
                                     `problem`, the problem's own limit";
/// The minimum memory limit. An interpreter cannot start with less.
const MEMORY_BYTES_MIN: u64 = 16 << 20;
/// The largest multiplier for a problem's time limit, in thousandths.
const FACTOR_MAX: u32 = 1_000_000;

/// The percentage of tests to audit, with at most one decimal place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditRate {
    /// The rate in thousandths, from 0 to 1000.
    pub per_mille: u32,
}

impl FromStr for AuditRate {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match thousandths(text) {
            Some(percent) if percent <= 100_000 && percent.is_multiple_of(100) => Ok(Self {
                per_mille: percent / 100,
            }),
            Some(_) | None => Err(AUDIT_RATE_EXPECTED),
        }
    }
}

impl fmt::Display for AuditRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        decimal(f, self.per_mille * 100)
    }
}

/// The CPU time limit of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeLimit {
    /// The same limit for all problems.
    Fixed {
        /// The limit, in milliseconds.
        cpu_ms: u64,
    },
    /// The problem's own limit, multiplied by a factor.
    Problem {
        /// The factor in thousandths, or `None` for the language's default factor.
        factor_per_mille: Option<u32>,
    },
}

impl TimeLimit {
    /// If this is a fixed limit, writes it to `limits`. Returns the rule that determines each problem's time limit.
    pub fn apply(self, limits: &mut Limits, scope: TimeLimitScope, language: Language) -> TimeRule {
        limits.call_cpu_ms = None;

        match self {
            Self::Fixed { cpu_ms } => {
                match scope {
                    TimeLimitScope::Test => limits.set_cpu_ms(cpu_ms),
                    TimeLimitScope::Call => limits.call_cpu_ms = Some(cpu_ms),
                }
                TimeRule::Run
            }
            Self::Problem { factor_per_mille } => TimeRule::Problem {
                factor_per_mille: factor_per_mille.unwrap_or(language.definition().time_factor_per_mille()),
            },
        }
    }

    /// Returns the limit of each call, if `limits` have one.
    pub fn of_calls(limits: &Limits) -> Option<Self> {
        limits.call_cpu_ms.map(|cpu_ms| Self::Fixed { cpu_ms })
    }

    /// Returns the time limit that `settings` specify for a test.
    pub fn from_settings(settings: &EvaluationSettings) -> Self {
        match settings.limits_rule.time {
            TimeRule::Run => Self::Fixed {
                cpu_ms: settings.limits.cpu_ms,
            },
            TimeRule::Problem { factor_per_mille } => Self::Problem {
                factor_per_mille: Some(factor_per_mille),
            },
        }
    }
}

impl FromStr for TimeLimit {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "problem" {
            return Ok(Self::Problem {
                factor_per_mille: None,
            });
        }

        if let Some(factor) = text.strip_prefix("problem*") {
            return match thousandths(factor) {
                Some(factor @ 100..=FACTOR_MAX) => Ok(Self::Problem {
                    factor_per_mille: Some(factor),
                }),
                Some(_) | None => Err(TIME_LIMIT_EXPECTED),
            };
        }

        let seconds = || thousandths(text.strip_suffix('s')?).map(u64::from);
        match amount(text, &[("ms", 1)]).or_else(seconds) {
            Some(cpu_ms @ 1..=CPU_MS_MAX) => Ok(Self::Fixed { cpu_ms }),
            Some(_) | None => Err(TIME_LIMIT_EXPECTED),
        }
    }
}

impl fmt::Display for TimeLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Fixed { cpu_ms } if cpu_ms.is_multiple_of(1_000) => write!(f, "{}s", cpu_ms / 1_000),
            Self::Fixed { cpu_ms } => write!(f, "{cpu_ms}ms"),
            Self::Problem {
                factor_per_mille: None,
            } => f.write_str("problem"),
            Self::Problem {
                factor_per_mille: Some(factor),
            } => {
                f.write_str("problem*")?;
                decimal(f, factor)
            }
        }
    }
}

/// The memory limit of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryLimit {
    /// The same limit for all problems.
    Fixed {
        /// The limit, in bytes.
        bytes: u64,
    },
    /// The problem's own limit.
    Problem,
}

impl MemoryLimit {
    /// Returns the memory limit that `settings` specify.
    pub fn from_settings(settings: &EvaluationSettings) -> Self {
        match settings.limits_rule.memory {
            MemoryRule::Run => Self::Fixed {
                bytes: settings.limits.memory_bytes,
            },
            MemoryRule::Problem { .. } => Self::Problem,
        }
    }
}

impl FromStr for MemoryLimit {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "problem" {
            return Ok(Self::Problem);
        }
        match amount(text, &SIZES) {
            Some(bytes @ MEMORY_BYTES_MIN..=MEMORY_BYTES_MAX) => Ok(Self::Fixed { bytes }),
            Some(_) | None => Err(MEMORY_LIMIT_EXPECTED),
        }
    }
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Problem => f.write_str("problem"),
            Self::Fixed { bytes } => match SIZES.iter().find(|(_, unit)| bytes.is_multiple_of(*unit)) {
                Some((word, unit)) => write!(f, "{}{word}", bytes / unit),
                None => write!(f, "{bytes} bytes"),
            },
        }
    }
}

/// Parses a number with at most three decimal places, and returns it in thousandths.
fn thousandths(text: &str) -> Option<u32> {
    let (integer, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if fraction.len() > 3 {
        return None;
    }

    let scale = 10_u64.pow(3 - fraction.len() as u32);
    let integer_thousandths = amount(integer, &[("", 1_000)])?;
    let fraction_thousandths = amount(fraction, &[("", scale)])?;
    let sum = integer_thousandths.checked_add(fraction_thousandths)?;
    u32::try_from(sum).ok()
}

/// Formats a count of thousandths as a decimal number without trailing zeros.
fn decimal(f: &mut fmt::Formatter<'_>, thousandths: u32) -> fmt::Result {
    let text = format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000);
    f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn settings_round_trip_through_text() {
        for text in ["10s", "500ms", "3600s", "problem", "problem*3", "problem*2.5"] {
            assert_eq!(text.parse::<TimeLimit>().unwrap().to_string(), text);
        }
        assert_eq!("1.5s".parse(), Ok(TimeLimit::Fixed { cpu_ms: 1_500 }));
        for text in ["1GiB", "256MiB", "16385KiB", "problem"] {
            assert_eq!(text.parse::<MemoryLimit>().unwrap().to_string(), text);
        }
        for text in ["0", "1", "0.5", "100", "99.9"] {
            assert_eq!(text.parse::<AuditRate>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn invalid_settings_are_rejected() {
        for text in [
            "",
            "10",
            "s",
            "0s",
            "3601s",
            "-1s",
            "+1s",
            "1.2345s",
            "1.s",
            ".5s",
            "1.5ms",
            "problem*",
            "problem*0",
            "problem*0.05",
            "problem*1001",
            "problem3",
            "Problem",
            "99999999999999999999s",
        ] {
            assert_eq!(text.parse::<TimeLimit>(), Err(TIME_LIMIT_EXPECTED), "{text}");
        }
        for text in [
            "",
            "1",
            "1GB",
            "1gib",
            "15MiB",
            "1025GiB",
            "1.5GiB",
            "-1GiB",
            "problem*2",
            "99999999999999999999KiB",
        ] {
            assert_eq!(text.parse::<MemoryLimit>(), Err(MEMORY_LIMIT_EXPECTED), "{text}");
        }
        for text in ["", "-1", "100.1", "101", "0.25", "1%", "nan", "1.", ".5"] {
            assert_eq!(text.parse::<AuditRate>(), Err(AUDIT_RATE_EXPECTED), "{text}");
        }
    }
}
