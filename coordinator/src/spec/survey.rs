//! Collects the facts that a command needs about the selected problems before it starts, reading one problem at a time.

use std::collections::BTreeSet;

use roundhouse_dataset::judging::ProblemRule;
use roundhouse_dataset::outline::TestFindings;
use roundhouse_dataset::{RowLayout, RowWarning, UnpackedProblem};
#[cfg(feature = "local")]
use roundhouse_judge::language::{JoinedTestsError, Toolchain};
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::run::benchmark::PackageNotes;
use roundhouse_proto::{Language, TaskType};
use roundhouse_results::model::provenance::REFERENCE_MODEL;
use roundhouse_results::sentences::fill;
use roundhouse_runtime::log::Message;
use roundhouse_text::quote::quoted;

use crate::messages::list::MessageList;
use crate::messages::note_language;

/// The maximum number of warnings to show about data set rows. The rest are only counted.
const WARNINGS_SHOWN: usize = 10;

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
    pub libraries: BTreeSet<String>,
    /// What the report says about the contest packages among the problems.
    pub package_notes: PackageNotes,
    /// The positions of the problems whose programs can forge their results.
    pub forgeable: BTreeSet<u32>,
    /// The ids of the problems whose hidden tests only repeat their public ones.
    pub(super) repeating_public_tests: BTreeSet<String>,
    /// Whether any statement ends with a sentence of ours and the starter code.
    pub(super) has_merged_starter: bool,
    problem_count: usize,
    function_count: usize,
    /// The warnings about single problems.
    pub warnings: Vec<RowWarning>,
    /// The ids of the interactive problems without an interactor.
    without_interactor: Vec<String>,
    /// The problems whose tests may skip some checks, each with the string that shows it.
    with_skips: Vec<(String, String)>,
    /// The number of problems that have no program for the `reference` model to return.
    pub(super) without_reference_count: usize,
}

impl ProblemSurvey {
    /// Adds a problem that is judged by `rule`.
    pub fn add(&mut self, unpacked: &UnpackedProblem, rule: &ProblemRule) {
        let findings = TestFindings::new(unpacked);
        self.add_examined(unpacked, &findings, rule);
        self.libraries.extend(findings.solution_libraries);
    }

    /// Like [`Self::add`], for a problem that no longer has its tests and programs.
    pub(super) fn add_examined(
        &mut self,
        unpacked: &UnpackedProblem,
        findings: &TestFindings,
        rule: &ProblemRule,
    ) {
        let problem = &unpacked.problem;
        self.problem_count += 1;
        if !problem.task.is_stdio() {
            self.function_count += 1;
        }
        if unpacked.is_joined() {
            self.forgeable.insert(problem.position);
        }

        self.packages.extend(findings.packages.iter().cloned());
        self.checker_language = self.checker_language.or(rule.comparator.language());
        if let Some(language) = unpacked.language
            && problem.task.is_joined()
        {
            self.joined = Some(language);
            self.libraries.extend(findings.libraries.iter().cloned());
        }

        self.warnings.extend_from_slice(&findings.warnings);
        if let Some(mark) = unpacked.skip_mark.clone() {
            self.with_skips.push((problem.source_id.clone(), mark));
        }
        if rule.lacks_interactor {
            self.without_interactor.push(problem.source_id.clone());
        }

        if let Some(package) = &unpacked.package {
            let notes = &mut self.package_notes;
            if rule.comparator.is_package() {
                notes.formats.insert(package.format);
            }
            if !package.findings.is_empty() {
                notes
                    .findings
                    .insert(problem.source_id.clone(), package.findings.clone());
            }
            if problem.time_limit_ms.is_none() {
                notes.without_time_limit += 1;
            }
            if package.has_pictures {
                notes.with_pictures += 1;
            }
        }
    }

    /// Whether any problem's program reads stdin.
    pub fn has_stdio(&self) -> bool {
        self.function_count < self.problem_count
    }

    /// Checks that this host can judge joined tests (those that run in the program's process) in the toolchain's
    /// language, and has the libraries that they need.
    ///
    /// # Errors
    /// Fails if the host is not set up for these tests.
    #[cfg(feature = "local")]
    pub fn check_joined_tests(&self, toolchain: &Toolchain) -> Result<(), JoinedTestsError> {
        if self.joined != Some(toolchain.language()) {
            return Ok(());
        }
        toolchain.check_joined(self.libraries.iter().map(String::as_str))
    }

    /// Adds the warnings about these problems that are relevant to a run with `model`.
    pub fn warn(&self, model: &str, layout: &RowLayout, messages: &mut MessageList) {
        warn_of_rows(&self.warnings, model, messages);

        if self.without_reference_count > 0 {
            messages.warning(format!(
                "the data set has no reference solution for {} of {}; `--model reference` fails on {}",
                self.without_reference_count,
                counted(self.problem_count, "problem"),
                plural(self.without_reference_count, "it", "them")
            ));
        }

        self.warn_of_unused_keys(layout, messages);

        if let Some((first, mark)) = self.with_skips.first() {
            let warning = Message::warning(format!(
                "the tests of {} of {} may skip some checks, so wrong programs may pass; {} has {}",
                self.with_skips.len(),
                counted(self.problem_count, "problem"),
                quoted(first),
                quoted(mark.trim())
            ))
            .hint(
                "if the benchmark's own harness runs these checks, remove the mark with the filter \
                 `replace` in the test's template",
            );
            messages.push(warning);
        }

        if let Some(first) = self.without_interactor.first() {
            let warning = Message::warning(format!(
                "interactive problems cannot be judged without an interactor: {} of {}, such as {}",
                self.without_interactor.len(),
                self.problem_count,
                quoted(first)
            ))
            .hint("provide interactors with `--checkers DIR`");
            messages.push(warning);
        }
    }

    /// Warns about the benchmark's keys for a kind of task that no selected problem has.
    fn warn_of_unused_keys(&self, layout: &RowLayout, messages: &mut MessageList) {
        let (task, description) = if self.function_count == 0 {
            (TaskType::Stdio, "read standard input")
        } else if self.function_count == self.problem_count {
            (TaskType::function(""), "ask for a function")
        } else {
            return;
        };

        for key in layout.keys_unused_by(&task) {
            messages.warning(format!(
                "the benchmark's key `{key}` has no effect, since all selected problems {description}"
            ));
        }
    }
}

/// Adds a data set's warnings. If `model` is `reference`, also notes that the score does not come from a real model.
fn warn_of_rows(warnings: &[RowWarning], model: &str, messages: &mut MessageList) {
    // The warnings that concern the score come first.
    let mut warnings: Vec<&RowWarning> = warnings.iter().collect();
    warnings.sort_by_key(|warning| matches!(warning, RowWarning::IgnoredField { .. }));
    for warning in warnings.iter().take(WARNINGS_SHOWN) {
        messages.warning(warning);
    }

    let more = warnings.len().saturating_sub(WARNINGS_SHOWN);
    if more > 0 {
        messages.warning(format!(
            "{}; list them all with `coordinator dataset show FILE`",
            counted(more, "more warning")
        ));
    }

    if model == REFERENCE_MODEL {
        messages.notice(fill(
            note_language::texts().notes.reference_model,
            &[&REFERENCE_MODEL],
        ));
    }
}
