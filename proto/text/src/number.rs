//! Formats numbers: seconds, percentages, thousands separators and byte sizes.

use roundhouse_proto::amounts::SIZES;
pub use roundhouse_proto::amounts::thousands;

/// Formats centiseconds as seconds with two decimal places, such as `900.45`.
pub fn seconds(centiseconds: u64) -> String {
    format!("{}.{:02}", centiseconds / 100, centiseconds % 100)
}

/// Removes the words that are counts or amounts, such as `12`, `$0.50` or `30s`. A name such as `prompt2.txt` stays.
pub fn without_amounts(text: &str) -> String {
    let is_amount = |word: &str| word.starts_with(char::is_numeric) || !word.contains(char::is_alphabetic);
    let words: Vec<&str> = text.split_whitespace().filter(|word| !is_amount(word)).collect();
    words.join(" ")
}

/// Converts centiseconds to seconds.
pub fn seconds_value(centiseconds: u64) -> f64 {
    centiseconds as f64 / 100.0
}

/// Formats the average seconds per problem with two decimal places. Returns `0.00` if there are no problems.
pub fn seconds_per(centiseconds: u64, problem_count: usize) -> String {
    format!("{:.2}", ratio(seconds_value(centiseconds), problem_count as f64))
}

/// Returns `part` as a percentage of `whole`, or 0 if `whole` is 0.
pub fn percent(part: f64, whole: f64) -> f64 {
    ratio(part * 100.0, whole)
}

/// Returns the quotient, or 0 if the divisor is 0.
pub fn ratio(dividend: f64, divisor: f64) -> f64 {
    if divisor == 0.0 { 0.0 } else { dividend / divisor }
}

/// Formats points to the millionth in which they are counted, without trailing zeros.
pub fn points(points: f64) -> String {
    ((points * 1e6).round() / 1e6).to_string()
}

/// Formats a byte count with its unit, such as `12 B`, `1.5 KiB` or `12.0 MiB`.
pub fn bytes(count: u64) -> String {
    match SIZES.into_iter().find(|(_, unit)| count >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", count as f64 / unit as f64),
        None => format!("{count} B"),
    }
}

/// Formats the share of passed test cases as an integer percentage, without the `%` sign. Never returns `100` for a
/// problem that failed.
pub fn accuracy(share: f64, passed: PassStatus) -> String {
    let shown = format!("{:.0}", share.clamp(0.0, 1.0) * 100.0);
    match passed {
        PassStatus::No if shown == "100" => "99".to_owned(),
        PassStatus::Yes | PassStatus::No => shown,
    }
}

/// Whether a problem passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PassStatus {
    /// Every test case passed.
    Yes,
    /// At least one test case did not pass.
    No,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_use_largest_fitting_unit() {
        let shown = [0, 1_023, 1_024, 1_536, 12 << 20, 5 << 30].map(bytes);
        assert_eq!(
            shown,
            ["0 B", "1023 B", "1.0 KiB", "1.5 KiB", "12.0 MiB", "5.0 GiB"]
        );
    }

    #[test]
    fn average_time_is_zero_for_zero_problems() {
        assert_eq!(
            [0, 5, 90_045, 104_577].map(seconds),
            ["0.00", "0.05", "900.45", "1045.77"]
        );
        assert_eq!(seconds_per(90_045, 100), "9.00");
        assert_eq!(seconds_per(90_045, 0), "0.00");
    }

    #[test]
    fn thousands_are_grouped_from_right() {
        assert_eq!(
            [0, 7, 999, 1_000, 12_345, 1_234_567, u64::MAX].map(thousands),
            [
                "0",
                "7",
                "999",
                "1,000",
                "12,345",
                "1,234,567",
                "18,446,744,073,709,551,615"
            ]
        );
    }

    #[test]
    fn failed_problem_never_shows_100_percent() {
        assert_eq!(accuracy(199.0 / 200.0, PassStatus::No), "99");
        assert_eq!(accuracy(999.0 / 1000.0, PassStatus::No), "99");
        assert_eq!(accuracy(1.0, PassStatus::No), "99");
        assert_eq!(accuracy(1.0, PassStatus::Yes), "100");
        assert_eq!(accuracy(0.5, PassStatus::No), "50");
        assert_eq!(
            accuracy(0.125, PassStatus::No),
            "12",
            "half to even, as Python rounds"
        );
    }
}
