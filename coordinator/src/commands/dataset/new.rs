//! `coordinator dataset new`: drafts a benchmark from a file of problems.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};
use clap::Args;
use roundhouse_dataset::Benchmark;
use roundhouse_dataset::draft::{BenchmarkDraft, DraftError, DraftRules};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_path;
use roundhouse_text::quote::quoted;

use crate::console::exit_code::{self, WithHint as _};
use crate::console::messages::{hint, note, warning};
use crate::console::table::print;
use crate::messages::list::MessageList;
use crate::spec::benchmark::BenchmarkChoice;

/// The number of problems on which each candidate for a draft is tried.
const PROBLEMS_TRIED: &str = "4";

/// Arguments of `coordinator dataset new`.
#[derive(Debug, Args)]
pub struct NewArgs {
    /// Directory for `benchmark.toml`; existing files are never overwritten
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// A file with one problem in each row: JSON Lines, JSON, CSV, Parquet or Arrow. It is copied unless it is in DIR
    #[arg(long, value_name = "FILE")]
    problems: PathBuf,
    /// The built-in benchmark whose rules the draft keeps, as `NAME` or `NAME:VARIANT`; by default the one that recognises the rows
    #[arg(long, value_name = "NAME")]
    benchmark: Option<String>,
}

/// How many solutions a candidate was tried on, and how many of them passed.
#[derive(Clone, Copy)]
struct Trial {
    passed: u64,
    total: u64,
}

/// Writes the draft, and prints the paths of the new files.
pub fn run(args: &NewArgs) -> anyhow::Result<()> {
    let NewArgs {
        directory,
        problems,
        benchmark,
    } = args;
    let file = problems
        .canonicalize()
        .with_context(|| format!("read `{}`", problems.display()))?;
    if !file.is_file() {
        roundhouse_dataset::refuse_problem_directories(problems)?;
        let kind = if file.is_dir() {
            "a directory"
        } else {
            "a pipe or a device"
        };
        return Err(exit_code::usage(format!(
            "`{}` is {kind}, but a draft needs a file",
            problems.display()
        ))
        .hint("name one file; the draft can list more of them later"));
    }

    let inside = directory
        .canonicalize()
        .ok()
        .and_then(|root| file.strip_prefix(root).ok());
    let name = match inside {
        Some(relative) => Some(relative.as_os_str()),
        None => problems.file_name(),
    };
    let Some(name) = name.and_then(|name| name.to_str()) else {
        return Err(
            exit_code::usage(format!("the name of `{}` is not UTF-8", problems.display()))
                .hint("rename the file"),
        );
    };
    let named = benchmark.as_deref().map(built_in).transpose()?;
    let draft = match BenchmarkDraft::from_file(problems, name, named) {
        // Only the inner error has a hint.
        Err(DraftError::Rows(error)) => return Err(error.into()),
        draft => draft?,
    };

    let manifest = directory.join("benchmark.toml");
    let copy = inside.is_none().then(|| directory.join(name));
    let mut new_files = copy.iter().chain([&manifest]);
    if let Some(path) = new_files.find(|path| path.symlink_metadata().is_ok()) {
        bail!(
            Diagnostic::new(format!(
                "`{}` exists already; nothing was written",
                path.display()
            ))
            .hint("choose another directory")
        );
    }

    fs::create_dir_all(directory).with_context(|| format!("create `{}`", directory.display()))?;
    if let Some(copy) = &copy {
        create(copy, |new| std::io::copy(&mut File::open(&file)?, new).map(drop))?;
    }
    create(&manifest, |new| new.write_all(draft.candidates[0].as_bytes()))?;

    match &draft.rules {
        DraftRules::Guessed => {}
        DraftRules::GuessedDespite(name) => {
            note!(
                "the rows look like those of `{name}`, which cannot read them, so the draft has rules of its own"
            );
        }
        DraftRules::Extended(name) => note!("the draft keeps the rules of `{name}`"),
    }

    if draft.missing.is_empty() {
        keep_best(&manifest, &draft.candidates)?;
    } else {
        note!(
            "no field was recognised for {}; fill in the lines marked TODO",
            draft.missing.join(" or ")
        );
    }

    for field in &draft.unscored {
        note!(
            "the tests in {} are public, and do not count for the score; to count them, remove `scored = false`",
            quoted(field)
        );
    }
    for field in &draft.uncounted {
        note!(
            "the tests in {} are not used, since they could change verdicts; to count them, remove the `#` before their entry",
            quoted(field)
        );
    }
    if draft.has_only_public_tests {
        warning!("only public tests were found, so a method can run all tests of its score");
    }

    // With a slash, the path cannot be mistaken for the name of a built-in benchmark.
    let directory = shell_path(&Path::new(".").join(directory));
    hint!(
        "read the lines marked GUESS, then check them with `coordinator dataset verify --benchmark {directory}`"
    );
    hint!(
        "to see what a model will be asked, run `coordinator dataset show --benchmark {directory} --prompt`"
    );
    Ok(())
}

/// Resolves the value of `--benchmark`.
fn built_in(text: &str) -> anyhow::Result<&'static Benchmark> {
    let choice = BenchmarkChoice::parse(text, &mut MessageList::default())?;
    if choice.directory.is_some() {
        return Err(
            exit_code::usage("a draft can only start from a built-in benchmark")
                .hint("to change a benchmark of your own, edit its `benchmark.toml`"),
        );
    }
    Ok(choice.benchmark)
}

/// Verifies the first problems with each candidate, and leaves the one in `manifest` whose solutions pass most often.
fn keep_best(manifest: &Path, candidates: &[String]) -> anyhow::Result<()> {
    let write =
        |text: &String| fs::write(manifest, text).with_context(|| format!("write `{}`", manifest.display()));

    let mut best: Option<(Trial, &String)> = None;
    for candidate in candidates {
        write(candidate)?;
        let Some(trial) = try_solutions(manifest) else {
            continue;
        };
        if best.is_none_or(|(best_trial, _)| trial.passed > best_trial.passed) {
            best = Some((trial, candidate));
            if trial.passed == trial.total {
                break;
            }
        }
    }

    match best {
        Some((Trial { passed, total }, _)) => {
            note!(
                "this draft was tried on {}, and passed {passed}",
                counted(total, "solution")
            );
        }
        None => note!("this draft could not be tried on a solution; `dataset verify` says why"),
    }
    write(best.map_or(&candidates[0], |(_, text)| text))
}

/// Judges the solutions of the first problems. Returns `None` if none can be judged.
fn try_solutions(manifest: &Path) -> Option<Trial> {
    let program = std::env::current_exe().ok()?;
    let manifest = std::path::absolute(manifest).ok()?;
    let output = Command::new(program)
        .args(["dataset", "verify", "--json", "--limit", PROBLEMS_TRIED])
        .arg("--benchmark")
        .arg(manifest.parent()?)
        .output()
        .ok()?;

    let report: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
    let correct = &report["correct"];
    let passed = correct["accepted"].as_u64()?;
    let total = correct["total"].as_u64()?;
    (total > 0).then_some(Trial { passed, total })
}

fn create(path: &Path, fill: impl FnOnce(&mut File) -> std::io::Result<()>) -> anyhow::Result<()> {
    let written = File::create_new(path).and_then(|mut file| fill(&mut file));
    written.with_context(|| format!("write `{}`", path.display()))?;
    print(&format!("{}\n", path.display()))
}
