//! Refuses a run that has too many samples, before it costs time or money.
//!
//! Most refusals rest on lower bounds, so that a run that could finish is accepted.

use anyhow::ensure;
use roundhouse_proto::ProblemSpec;
use roundhouse_storage::blobs::BLOB_BYTES_MAX;
use roundhouse_text::number::{bytes, thousands};
use rustix::process::{Resource, getrlimit};

use crate::console::messages::warning;

/// The least memory that a coordinator needs for a sample until the reports are written.
const SAMPLE_BYTES_MIN: u64 = 1_536;
/// The same for a sample with one answer of the usual length.
const SAMPLE_BYTES_USUAL: u64 = 16 << 10;
/// A shared coordinator accepts more samples than this only if they are likely to fit.
const SHARED_RISK_SAMPLES_MAX: usize = 100_000;
const HINT: &str = "hint: use fewer samples or problems in one run";

/// Returns the most memory that this process can get, including swap, beside `held_n` samples of other runs.
pub fn memory_bytes(held_n: usize) -> u64 {
    let host = rustix::system::sysinfo();
    let [memory, swap] = [host.totalram, host.totalswap].map(|n| n.saturating_mul(host.mem_unit.into()));
    #[cfg(feature = "local")]
    let memory = memory.min(roundhouse_judge::memory_limit_bytes().unwrap_or(u64::MAX));
    let limits = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    let most = limits.into_iter().flatten().fold(memory + swap, u64::min);
    most.saturating_sub(held_n as u64 * SAMPLE_BYTES_MIN / 2)
}

/// Checks that a coordinator with `memory_bytes` can hold a run, and warns if that is unlikely.
///
/// # Errors
/// Fails if the run cannot fit.
pub fn check_memory(samples_n: usize, memory_bytes: u64) -> anyhow::Result<()> {
    require_memory(samples_n, SAMPLE_BYTES_MIN, memory_bytes)
}

/// Like [`check_memory`], but for a shared coordinator. There, a run that does not fit would stop everyone's runs, and
/// do so again after each restart.
///
/// # Errors
/// Fails if the run cannot fit, or is very large and unlikely to fit.
pub fn check_shared_memory(samples_n: usize, memory_bytes: u64) -> anyhow::Result<()> {
    match samples_n > SHARED_RISK_SAMPLES_MAX {
        true => require_memory(samples_n, SAMPLE_BYTES_USUAL, memory_bytes),
        false => check_memory(samples_n, memory_bytes),
    }
}

fn require_memory(samples_n: usize, sample_bytes: u64, memory_bytes: u64) -> anyhow::Result<()> {
    let [least, usual] = [SAMPLE_BYTES_MIN, SAMPLE_BYTES_USUAL].map(|each| each * samples_n as u64);
    let [at_least, usually, has] = [least, usual, memory_bytes].map(bytes);
    let text = format!(
        "{} samples need at least {at_least} of memory, and usually {usually}, but the coordinator has {has} for them",
        thousands(samples_n as u64)
    );
    ensure!(
        sample_bytes * samples_n as u64 <= memory_bytes,
        "{text}\n{HINT}, or give the coordinator more memory"
    );
    if usual > memory_bytes {
        warning!("{text}");
    }
    Ok(())
}

/// Checks that a specification can be built and stored, given each problem with its number of samples.
pub(super) fn check_list<'a>(problems: impl Iterator<Item = (&'a ProblemSpec, usize)>) -> anyhow::Result<()> {
    let mut length = 0;
    for (problem, samples_n) in problems {
        length += (serde_json::to_vec(problem)?.len() * samples_n) as u64;
    }
    ensure!(
        length <= BLOB_BYTES_MAX,
        "the list of the run's samples would take {}; the maximum is {}\n{HINT}",
        bytes(length),
        bytes(BLOB_BYTES_MAX)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_coordinator_takes_no_chance_on_a_very_large_run() {
        let accepted = [100_000, 500_000, 5_000_000]
            .map(|n| [check_memory, check_shared_memory].map(|check| check(n, 1 << 30).is_ok()));
        assert_eq!(accepted, [[true, true], [true, false], [false, false]]);
    }
}
