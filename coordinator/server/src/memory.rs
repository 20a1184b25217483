//! Refuses a run whose samples do not fit in memory, before it costs time or money.
//!
//! Most refusals rest on lower bounds, so that a run that could finish is accepted.

use anyhow::bail;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::log::Message;
use roundhouse_text::number::{bytes, thousands};
use rustix::process::{Resource, getrlimit};

/// The least memory that a coordinator needs for a sample until the reports are written.
const SAMPLE_BYTES_MIN: u64 = 1_536;
/// The memory that a coordinator needs for a sample with one answer of the usual length.
pub const SAMPLE_BYTES_USUAL: u64 = 16 << 10;
/// A shared coordinator accepts more samples than this only if they are likely to fit.
const SHARED_RISK_SAMPLES_MAX: usize = 100_000;
/// The hint for a run that is too large.
pub const FEWER_SAMPLES_HINT: &str = "use fewer samples or problems in one run";

/// Returns the most memory that this process can get, including swap, beside the `held_samples` of other runs.
pub fn memory_bytes(held_samples: usize) -> u64 {
    let host = rustix::system::sysinfo();
    let swap = host.totalswap.saturating_mul(host.mem_unit.into());
    let memory = host.totalram.saturating_mul(host.mem_unit.into());
    #[cfg(feature = "local")]
    let memory = memory.min(roundhouse_sandbox::memory_limit_bytes().unwrap_or(u64::MAX));

    let mut available = memory + swap;
    for resource in [Resource::As, Resource::Data] {
        if let Some(limit) = getrlimit(resource).current {
            available = available.min(limit);
        }
    }

    available.saturating_sub(held_samples as u64 * SAMPLE_BYTES_MIN / 2)
}

/// Checks that a coordinator with `memory_bytes` can hold a run, and calls `warn` if that is unlikely.
///
/// # Errors
/// Fails if the run cannot fit.
pub fn check_memory(sample_count: usize, memory_bytes: u64, warn: fn(Message)) -> anyhow::Result<()> {
    require_memory(sample_count, SAMPLE_BYTES_MIN, memory_bytes, warn)
}

/// Like [`check_memory`], but for a shared coordinator. There, a run that does not fit would stop everyone's runs, and
/// do so again after each restart.
///
/// # Errors
/// Fails if the run cannot fit, or is very large and unlikely to fit.
pub fn check_shared_memory(sample_count: usize, memory_bytes: u64, warn: fn(Message)) -> anyhow::Result<()> {
    if sample_count > SHARED_RISK_SAMPLES_MAX {
        require_memory(sample_count, SAMPLE_BYTES_USUAL, memory_bytes, warn)
    } else {
        check_memory(sample_count, memory_bytes, warn)
    }
}

fn require_memory(
    sample_count: usize,
    sample_bytes: u64,
    memory_bytes: u64,
    warn: fn(Message),
) -> anyhow::Result<()> {
    let samples = sample_count as u64;
    let least = SAMPLE_BYTES_MIN * samples;
    let usual = SAMPLE_BYTES_USUAL * samples;
    let text = format!(
        "{} samples need at least {} of memory, and usually {}, but the coordinator has {} for them",
        thousands(samples),
        bytes(least),
        bytes(usual),
        bytes(memory_bytes)
    );

    if sample_bytes * samples > memory_bytes {
        bail!(Diagnostic::new(text).hint(format!(
            "{FEWER_SAMPLES_HINT}, or give the coordinator more memory"
        )));
    }
    if usual > memory_bytes {
        warn(Message::warning(text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_coordinator_takes_no_chance_on_a_very_large_run() {
        let accepted = [100_000, 500_000, 5_000_000]
            .map(|n| [check_memory, check_shared_memory].map(|check| check(n, 1 << 30, drop).is_ok()));
        assert_eq!(accepted, [[true, true], [true, false], [false, false]]);
    }
}
