//! The flags of `coordinator dataset verify`.

use std::path::{Path, PathBuf};

use clap::Args;
use roundhouse_dataset::RowPurpose;
use roundhouse_proto::Language;
use roundhouse_text::limits::TimeLimit;
use roundhouse_worker::commands::isolation::IsolationArgs;

use crate::request::judging::RuleChoice;

/// Arguments of `coordinator dataset verify`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Exit codes: 0 all verdicts match the data set · 1 error · 2 usage · 3 some verdicts differ · 4 no solutions to judge")]
pub struct VerifyArgs {
    /// A built-in benchmark (see `coordinator dataset list`) or a benchmark directory
    #[arg(long, value_name = "NAME[:VARIANT]|DIR")]
    pub(super) benchmark: Option<String>,
    /// A benchmark or problem files, as in `coordinator dataset show`
    #[arg(value_name = "BENCHMARK|PATH", conflicts_with = "problems")]
    pub(super) data: Vec<PathBuf>,
    /// Problem files or contest packages that include solutions, or a directory of them
    #[arg(long, value_name = "PATH", num_args = 1.., required_unless_present_any = ["benchmark", "data"])]
    pub(super) problems: Vec<PathBuf>,
    /// Print one JSON object instead of text
    #[arg(long)]
    pub(super) json: bool,
    /// How to compare outputs [default: the benchmark's, or strict for your own rows]
    ///
    /// The built-in rules are code-contests, strict, tokens, lines, exact, float, float:abs=1e-6,rel=1e-6,
    /// unordered-lines and livecodebench. With this flag, the benchmark's checkers and tolerances are not used.
    ///
    /// You can also supply a program in Python, or in C++ with testlib: checker:FILE checks the output, interactor:FILE
    /// talks to the judged program, and interactor:FILE,checker:FILE does both.
    #[arg(long, value_name = "RULE")]
    pub(super) comparator: Option<RuleChoice>,
    /// Directory of per-problem checkers and interactors
    ///
    /// Name each file after its problem: `ID.py`, `ID.cpp`, `ID.interactor.py` or `ID.interactor.cpp`. For
    /// CodeContests+, put `testlib.h` here too.
    #[arg(long, value_name = "DIR")]
    pub(super) checkers: Option<PathBuf>,
    /// Write a quarantine file for `run --quarantine`
    ///
    /// The file lists each problem for which at least half of the correct solutions fail, with the reason.
    #[arg(long, value_name = "FILE")]
    pub(super) write_quarantine: Option<PathBuf>,
    /// Check a training set by the rules of rewards, and write the rows to leave out to FILE
    ///
    /// For each row, the file says whether its reference solutions pass, whether a trivial program passes, whether its
    /// tests are joined, and how long they take. `roundhouse_bench.filter_rows` reads it.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["write_quarantine", "checkers"])]
    pub(super) for_training: Option<PathBuf>,
    /// Verify only the first N problems
    #[arg(long, value_name = "N")]
    pub(super) limit: Option<usize>,
    /// Verify only these problems: data-set ids, names such as `problem_007`, or positions, separated by commas
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(super) ids: Vec<String>,
    /// Leave out the contest packages that are not supported, instead of refusing to verify
    #[arg(long)]
    pub(super) skip_unsupported: bool,
    /// Verify only this problem, and print its programs as they are judged, with their tests and errors
    #[arg(long, value_name = "ID", conflicts_with = "for_training")]
    pub(super) show: Option<String>,
    /// Verify only solutions in these languages [default: every language installed on this host]
    ///
    /// A comma-separated list of `python3`, `cpp`, `c`, `rust`, `java`, `javascript`, `go`, `pypy3`, `typescript`,
    /// `csharp`, `php`, `bash`, or languages that you define.
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(super) languages: Option<Vec<Language>>,
    /// CPU time limit per test, such as `10s` or `500ms` [default: as in `coordinator run`]
    ///
    /// `problem` uses each problem's own limit, multiplied by 5 for Python; `problem*3` multiplies it by 3.
    #[arg(long, value_name = "LIMIT")]
    pub(super) time_limit: Option<TimeLimit>,
    /// Judge solutions exactly as written, without adding missing imports or a call to `main()`
    #[arg(long)]
    pub(super) no_patch: bool,
    /// Python 3 interpreter that runs the programs [default: `python3` on the PATH]
    #[arg(long, value_name = "PATH", env = "ROUNDHOUSE_PYTHON")]
    pub(super) python: Option<PathBuf>,
    /// Which weaker sandboxes the user accepts.
    #[command(flatten)]
    pub(super) isolation: IsolationArgs,
}

impl VerifyArgs {
    pub(super) fn purpose(&self) -> RowPurpose {
        if self.for_training.is_some() {
            RowPurpose::Reward
        } else {
            RowPurpose::Score
        }
    }

    /// Returns the file in which the command explains why problems should be left out.
    pub(super) fn output_path(&self) -> Option<&Path> {
        self.write_quarantine.as_deref().or(self.for_training.as_deref())
    }
}
