//! Overtime: how far a program must exceed its CPU limit until the load of the host cannot be the cause.
//!
//! CPU time does not include waiting for a processor, but the same work takes more of it beside other work: with less
//! cache, at a lower clock rate, and above all on the other thread of its core.

use std::fs::read_to_string;

use serde::{Deserialize, Serialize};

/// The longest run with overtime, in CPU limits.
pub(crate) const FACTOR_MAX: u32 = 2;
/// The overtime for each other processor of the host, in percent of the limit.
const PERCENT_PER_PROCESSOR: u32 = 10;

/// What happens when a program reaches its CPU limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Overtime {
    /// It is killed.
    None,
    /// It continues until [`crate::Crossed::Overtime`], for at most twice its limit in total.
    Granted,
}

/// The overtime on this host, in percent of a limit.
pub(crate) fn percent_of_host() -> u32 {
    let read = |file| read_to_string(format!("/sys/devices/system/cpu/{file}")).unwrap_or_default();
    percent(read("online").trim(), read("smt/active").trim())
}

/// `online` lists the processors, as in `0-3`; `smt` is `1` where a core runs several threads. A host that does not show
/// its processors gets the longest overtime.
fn percent(online: &str, smt: &str) -> u32 {
    let longest = 100 * (FACTOR_MAX - 1);
    let last = online
        .rsplit(['-', ','])
        .next()
        .and_then(|last| last.parse::<u32>().ok());
    match last {
        Some(others) if smt != "1" => others.max(1).saturating_mul(PERCENT_PER_PROCESSOR).min(longest),
        _ => longest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overtime_grows_with_what_can_slow_a_program() {
        for (online, smt, expected) in [
            ("0", "", 10),
            ("0-1", "0", 10),
            ("0-2,4-7", "0", 70),
            ("0-63", "0", 100),
            ("0-1", "1", 100),
            ("", "", 100),
        ] {
            assert_eq!(percent(online, smt), expected, "{online} {smt}");
        }
    }
}
