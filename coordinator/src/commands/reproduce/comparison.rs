//! Rebuilds the command of the comparison that a run was part of.
//!
//! It goes to stderr, because scripts run whatever `reproduce` writes to stdout.

use std::path::Path;

use roundhouse_proto::token_limit::LONG_REASONING_MAX_TOKENS;
use roundhouse_results::analysis::against_sampling::compared_prices;
use roundhouse_results::model::terms::{BaselineSampling, ComparisonTerms};
use roundhouse_text::quote::plain;

use super::{Flags, command_line};
use crate::console::messages::{hint, notice};
use crate::saved;
use crate::saved::runs::terms::{self, TERMS_FILE};

/// Prints the command, if the run in `run_dir` has a conclusion. `run_args` repeat that run alone.
pub(super) fn explain(run_dir: &Path, run_args: &[String]) {
    let Some(terms) = terms::read(&run_dir.join(TERMS_FILE)) else {
        return;
    };
    let Some(sampling) = terms.sampling.or_else(|| sampling_beside(run_dir, &terms)) else {
        notice!("the run was compared with retrying, but its release did not save the baseline's settings");
        hint!("to get the comparison's command, put the baseline's directory beside that of the run");
        return;
    };

    let command = command_line(&comparison_args(run_args, sampling, &terms));
    notice!(
        "that repeats only the run; to repeat its comparison with retrying, use `{}`",
        plain(&command, usize::MAX)
    );
    hint!(
        "in an output directory that already has this comparison, add a new `--name` to draw fresh samples"
    );
    if command.contains(&format!("--max-tokens {LONG_REASONING_MAX_TOKENS}")) {
        hint!(
            "add `--budget` or `--budget-tokens`, because with `--max-tokens` a run does not stop for long answers"
        );
    } else if sampling.samples.is_none() {
        hint!("if the method costs more than ten tries, add `--budget` or `--budget-tokens`");
    }
    if terms.methods > 1 {
        notice!(
            "the saved interval is wider than that command's, because it is corrected for {} methods",
            terms.methods
        );
    }
}

fn comparison_args(run_args: &[String], sampling: BaselineSampling, terms: &ComparisonTerms) -> Vec<String> {
    let mut flags = Flags {
        words: run_args.to_vec(),
    };
    let samples = sampling.samples.map(|count| count.to_string());
    let temperature = sampling.temperature.map(|value| value.to_string());

    // Here the flag would also override the defaults that the baseline had from its server.
    if temperature.is_none() {
        flags.words.retain(|word| word != "--neutral-sampling");
    }

    flags.words.push("--against-sampling".to_owned());
    flags.add("--baseline-samples", samples.as_deref().unwrap_or("auto"));
    flags.add("--baseline-temperature", temperature.as_deref().unwrap_or("none"));
    for price in compared_prices(&terms.prices) {
        flags.add("--price", price);
    }
    flags.words
}

/// Reads the settings from the baseline itself, for a conclusion of an older release.
fn sampling_beside(run_dir: &Path, terms: &ComparisonTerms) -> Option<BaselineSampling> {
    let runs = saved::runs::beside(run_dir);
    let found = runs.iter().find(|run| {
        run.figures()
            .is_ok_and(|summary| summary.run_id == terms.baseline)
    })?;
    let baseline = found.read().ok()?;

    let mut sampling = BaselineSampling::from_run(&baseline)?;
    if !baseline.later_stages.is_empty() {
        sampling.samples = None;
    }
    Some(sampling)
}
