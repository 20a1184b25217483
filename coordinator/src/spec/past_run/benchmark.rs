//! Chooses the benchmark for a command that judges a run again, and names none.
//!
//! The run's directory may come from another user, so no path that it records is ever opened.

use std::path::{Path, PathBuf};

use roundhouse_core::run::DataSet;
use roundhouse_dataset::Benchmark;
use roundhouse_dataset::bundled::BUNDLED;
use roundhouse_proto::run::benchmark::BenchmarkRules;
use roundhouse_text::quote::quoted;

use crate::console::exit_code::{WithHint as _, usage};
use crate::messages::list::MessageList;
use crate::request::options::RunOptions;
use crate::spec::benchmark::{recorded_name, split};

/// Adds the run's built-in benchmark to `options`, unless they name a benchmark, or the rows of another one.
///
/// # Errors
/// Fails if `options` name no problems, and the run's cannot be found by the name of a built-in benchmark.
pub(super) fn keep(
    run: &DataSet,
    options: &mut RunOptions,
    messages: &mut MessageList,
) -> anyhow::Result<()> {
    if options.benchmark.is_some() {
        return Ok(());
    }

    let built_in = built_in_of(&run.benchmark);
    let is_found_by_name = built_in.is_some() && run.benchmark.has_own_files;
    if options.problems.is_empty() && !is_found_by_name {
        return Err(missing_problems(run, built_in.is_some()));
    }
    let Some((benchmark, name)) = built_in else {
        return Ok(());
    };

    // The run itself did not use the variable.
    if is_found_by_name && !options.problems.is_empty() && !options.has_flag("problems") {
        messages.note("ignoring `ROUNDHOUSE_PROBLEMS`, since the run's benchmark has its own problems");
        options.problems.clear();
    }

    if let Some(other) = other_benchmark(run, benchmark, &options.problems) {
        messages.notice(format!(
            "the problems are those of {}, so its rules replace those of the run's benchmark {}",
            other.title,
            quoted(&name)
        ));
        return Ok(());
    }

    messages.notice(format!("keeping the run's benchmark {}", quoted(&name)));
    options.benchmark = Some(name);
    Ok(())
}

/// Returns the built-in benchmark that a run has named, and its name with the variant.
fn built_in_of(rules: &BenchmarkRules) -> Option<(&'static Benchmark, String)> {
    // A user's directory may have the name of a benchmark that a later release has built in.
    if rules.has_own_harness {
        return None;
    }

    let name = recorded_name(rules)?;
    let benchmark = Benchmark::named(split(&name).0)?;
    Some((benchmark, name))
}

/// Returns the benchmark that recognises the rows in `paths`, if they are neither the run's own nor rows of its
/// `benchmark`. For example, HumanEval's rules would ignore the added tests in a file of HumanEval+.
fn other_benchmark(run: &DataSet, benchmark: &Benchmark, paths: &[PathBuf]) -> Option<&'static Benchmark> {
    // A pipe can be read only once.
    let is_pipe = |path: &PathBuf| !path.is_file() && !path.is_dir();
    let is_same_path = matches!(paths, [only] if only == Path::new(&run.path));
    if paths.is_empty() || is_same_path || paths.iter().any(is_pipe) {
        return None;
    }

    // Any error is reported when the benchmark reads the rows.
    let loaded = roundhouse_dataset::load(paths, None).ok()?;
    let recognised = Benchmark::with_layout(&loaded.detected_layout()?)?;

    let mut candidates = loaded.suggested.into_iter().chain([recognised]);
    let fits_benchmark = candidates.any(|candidate| candidate.name == benchmark.name);
    (!fits_benchmark && loaded.info.sha256 != run.sha256).then_some(recognised)
}

/// Returns the error for a run whose problems the user has to name.
fn missing_problems(run: &DataSet, is_built_in: bool) -> anyhow::Error {
    match &run.benchmark.name {
        Some(name) if !is_built_in => usage(format!("the run's benchmark {} is not built in", quoted(name)))
            .hint("name its directory with `--benchmark DIR`"),
        None if run.path == BUNDLED => usage("the run had the bundled problems, and no benchmark")
            .hint("name the problems with `--benchmark NAME` or `--problems PATH`"),
        Some(_) | None => usage(format!("the run read its problems from {}", quoted(&run.path)))
            .hint("name them with `--problems PATH`"),
    }
}
