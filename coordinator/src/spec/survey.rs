//! Collects the facts that a command needs about the selected problems before it starts, reading one problem at a time.

use std::collections::BTreeSet;

use roundhouse_dataset::judging::ProblemRule;
use roundhouse_dataset::{RowLayout, RowWarning, UnpackedProblem, packages};
#[cfg(feature = "local")]
use roundhouse_judge::language::{JoinedTestsError, Toolchain};
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::run::benchmark::PackageNotes;
use roundhouse_proto::{Language, Problem, TaskType};
use roundhouse_text::quote::quoted;

use crate::console::messages::{self, warning};

/// Facts about the selected problems.
#[derive(Debug, Default)]
pub struct ProblemSurvey {
    /// The Python packages that the tests import.
    pub packages: BTreeSet<String>,
    /// The language other than Python that the checkers need, if any.
    pub checker_language: Option<Language>,
    /// The language of the tasks whose tests run in the program's process, if there are any.
    pub joined: Option<Language>,
    /// The libraries needed by the tasks whose tests run in the program's process.
    pub libraries: BTreeSet<&'static str>,
    /// What the report says about the contest packages among the problems.
    pub package_notes: PackageNotes,
    problems_n: usize,
    functions_n: usize,
    warnings: Vec<RowWarning>,
    /// The ids of the interactive problems without an interactor.
    without_interactor: Vec<String>,
    /// The problems whose tests may skip some checks, each with the string that shows it.
    with_skips: Vec<(String, &'static str)>,
    /// The number of problems that have no program for the `reference` model to return.
    pub(super) without_reference_n: usize,
}

impl ProblemSurvey {
    /// Adds a problem that is judged by `rule`.
    pub fn add(&mut self, unpacked: &UnpackedProblem, rule: &ProblemRule) {
        self.problems_n += 1;
        self.functions_n += usize::from(!unpacked.problem.task.is_stdio());
        self.warnings.extend(unpacked.warnings());
        self.packages.extend(packages::of_tests([&unpacked.problem]));
        self.checker_language = self.checker_language.or(rule.comparator.language());
        if let Some(language) = unpacked.language.filter(|_| unpacked.problem.task.is_joined()) {
            self.joined = Some(language);
            self.add_libraries(&unpacked.problem, language);
        }
        let skip = unpacked
            .skip_mark
            .map(|mark| (unpacked.problem.source_id.clone(), mark));
        self.with_skips.extend(skip);
        if let Some(package) = &unpacked.package {
            let notes = &mut self.package_notes;
            notes
                .formats
                .extend(rule.comparator.is_package().then_some(package.format));
            notes.without_time_limit += usize::from(unpacked.problem.time_limit_ms.is_none());
            notes.with_pictures += usize::from(package.has_pictures);
        }
        if rule.lacks_interactor {
            self.without_interactor.push(unpacked.problem.source_id.clone());
        }
    }

    /// Whether any problem's program reads stdin.
    pub fn has_stdio(&self) -> bool {
        self.functions_n < self.problems_n
    }

    /// Checks that this host can judge joined tests (those that run in the program's process) in the toolchain's
    /// language, and has the libraries that they need.
    ///
    /// # Errors
    /// Fails if the host is not set up for these tests.
    #[cfg(feature = "local")]
    pub fn check_joined_tests(&self, toolchain: &Toolchain) -> Result<(), JoinedTestsError> {
        match self.joined == Some(toolchain.language()) {
            true => toolchain.check_joined(self.libraries.iter().copied()),
            false => Ok(()),
        }
    }

    fn add_libraries(&mut self, problem: &Problem, language: Language) {
        let Ok(joined) = language.joined() else {
            return;
        };
        for case in &problem.tests.cases {
            let test = String::from_utf8_lossy(&case.input);
            let solutions = problem.solutions.iter().map(|program| &program.source);
            for code in solutions.chain([&problem.statement]) {
                self.libraries.extend(joined.libraries_of(&test, code));
            }
        }
    }

    /// Prints the warnings about these problems that are relevant to a run with `model`.
    pub fn warn(&self, model: &str, layout: &RowLayout) {
        messages::loaded(&self.warnings, model);
        if self.without_reference_n > 0 {
            warning!(
                "the data set has no reference solution for {} of {}; `--model reference` fails on {}",
                self.without_reference_n,
                counted(self.problems_n, "problem"),
                plural(self.without_reference_n, "it", "them")
            );
        }
        let (keys, all) = match self.functions_n {
            0 => (layout.keys_unused_by(&TaskType::Stdio), "read standard input"),
            n if n == self.problems_n => (
                layout.keys_unused_by(&TaskType::function("")),
                "ask for a function",
            ),
            _ => (Vec::new(), ""),
        };
        for key in keys {
            warning!("the benchmark's key `{key}` has no effect, since all selected problems {all}");
        }
        if let Some((first, mark)) = self.with_skips.first() {
            warning!(
                "the tests of {} of {} may skip some checks, so wrong programs may pass; {} has {}\n\
                 hint: if the benchmark's own harness runs these checks, remove the mark with the filter `replace` in the \
                 test's template",
                self.with_skips.len(),
                counted(self.problems_n, "problem"),
                quoted(first),
                quoted(mark.trim())
            );
        }
        if let Some(first) = self.without_interactor.first() {
            warning!(
                "interactive problems cannot be judged without an interactor: {} of {}, such as {}\n\
                 hint: provide interactors with `--checkers DIR`",
                self.without_interactor.len(),
                self.problems_n,
                quoted(first)
            );
        }
    }
}
