//! Parses and formats amounts: durations and sizes on the command line, and counts and money in messages.

use std::fmt::Display;
use std::time::Duration;

/// The size units with their values in bytes, largest first.
pub const SIZES: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
/// The duration units with their values in seconds.
const TIMES: [(&str, u64); 3] = [("h", 60 * 60), ("m", 60), ("s", 1)];
const NO_UNIT: [(&str, u64); 1] = [("", 1)];

/// Parses an integer followed by one of `units`, such as `30m`. Returns `None` for invalid input or on overflow.
pub fn amount(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let digit_count = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (digits, suffix) = text.split_at(digit_count);

    let (_, factor) = units.iter().find(|(unit, _)| *unit == suffix)?;
    let number: u64 = digits.parse().ok()?;
    number.checked_mul(*factor)
}

/// Parses a duration such as `3600`, `90s`, `90m` or `1h30m`; a bare number is in seconds.
///
/// # Errors
/// Fails if the text is not a duration, or if the duration is 0.
pub fn duration(text: &str) -> Result<Duration, String> {
    let seconds = amount(text, &NO_UNIT).or_else(|| {
        let mut parts = text.split_inclusive(|c: char| c.is_ascii_alphabetic());
        parts.try_fold(0_u64, |sum, part| sum.checked_add(amount(part, &TIMES)?))
    });

    seconds
        .filter(|seconds| *seconds > 0)
        .map(Duration::from_secs)
        .ok_or_else(|| format!("invalid time `{text}`; expected seconds, such as `3600`, or `90m`, `1h30m`"))
}

/// Parses a size such as `500MiB`, `2GiB` or a number of bytes.
///
/// # Errors
/// Fails if the text is not a size, or if the size is 0.
pub fn bytes(text: &str) -> Result<u64, String> {
    let bytes = amount(text, &SIZES).or_else(|| amount(text, &NO_UNIT));
    bytes.filter(|bytes| *bytes > 0).ok_or_else(|| {
        format!("invalid size `{text}`; expected bytes, or an amount such as `500MiB`, `2GiB`")
    })
}

/// Formats a count with a noun whose plural ends in `s`: `1 slot`, `8 slots`.
pub fn counted(count: impl Display, noun: &str) -> String {
    format!("{count} {noun}{}", plural(&count, "", "s"))
}

/// Chooses the word that agrees with a count, such as `is` or `are`.
pub fn plural<T>(count: impl Display, one: T, other: T) -> T {
    if count.to_string() == "1" { one } else { other }
}

/// Formats a number with thousands separators, such as `1,234,567`.
pub fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::with_capacity(digits.len() * 4 / 3);
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// Formats an estimate of tokens: `950 tokens`, `12 thousand tokens`, `1.5 million tokens`.
pub fn rounded_tokens(tokens: f64) -> String {
    match tokens {
        0.0..1e3 => format!("{tokens:.0} tokens"),
        1e3..1e6 => format!("{:.0} thousand tokens", tokens / 1e3),
        _ => format!("{:.1} million tokens", tokens / 1e6),
    }
}

/// Formats dollars: `$12.50`, `$0.0330`. A tiny amount gets enough decimals to differ from zero: `$0.00002`.
pub fn usd(dollars: f64) -> String {
    let decimals = if dollars >= 1.0 {
        2
    } else {
        (4..=12)
            .find(|&decimals| dollars * 10_f64.powi(decimals) >= 1.0)
            .unwrap_or(4)
    };
    format!("${dollars:.*}", decimals as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_count_of_one_is_singular() {
        assert_eq!(
            [0, 1, 2, 11].map(|n| counted(n, "slot")),
            ["0 slots", "1 slot", "2 slots", "11 slots"]
        );
        assert_eq!(counted("1,000", "call"), "1,000 calls");
        assert_eq!([0, 1, 2].map(|n| plural(n, "is", "are")), ["are", "is", "are"]);
    }

    #[test]
    fn tiny_amounts_are_never_shown_as_zero() {
        assert_eq!(
            [12.5, 1.0, 0.033, 0.0003, 0.0001, 0.000_02, 0.000_000_3, 0.0].map(usd),
            [
                "$12.50",
                "$1.00",
                "$0.0330",
                "$0.0003",
                "$0.0001",
                "$0.00002",
                "$0.0000003",
                "$0.0000"
            ]
        );
    }

    #[test]
    fn durations_and_sizes_require_known_units() {
        let seconds = |text| duration(text).map(|time| time.as_secs()).ok();
        assert_eq!(
            ["3600", "90m", "1h30m", "1h30m5s", "45s"].map(seconds),
            [Some(3_600), Some(5_400), Some(5_400), Some(5_405), Some(45)]
        );
        for text in [
            "",
            "0",
            "0m",
            "m",
            "1h30",
            "1.5h",
            "-1",
            "1d",
            "99999999999999999999",
            "9999999999999999999h",
        ] {
            assert_eq!(seconds(text), None, "{text}");
        }
        assert_eq!(
            ["1", "2KiB", "500MiB", "2GiB"].map(|text| bytes(text).ok()),
            [Some(1), Some(2 << 10), Some(500 << 20), Some(2 << 30)]
        );
        for text in ["", "0", "GiB", "1GB", "1 GiB", "-1", "99999999999GiB"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }
}
