//! `coordinator dataset verify`: judges the solutions in a data set, stopping at each solution's first failing case.
//! This checks both the data set and the judge.

mod answers;
mod args;
mod causes;
mod judging;
mod packages;
mod quarantine;
mod training;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::iter::repeat;
use std::num::NonZeroUsize;
use std::process::ExitCode;

use anyhow::Context;
use roundhouse_judge::SandboxPool;
use roundhouse_judge::isolation;
use roundhouse_judge::isolation::IsolationDecision;
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::{CaseResult, Language, Problem, Program, QuarantineReason, Verdict};
use roundhouse_runtime::log::{Level, Message};
use serde::Serialize;
use strum::Display;

pub use self::args::VerifyArgs;
use self::judging::judge_all;
use self::packages::{JudgedSubmission, MissingLimits, VerificationPass};
use self::training::{RowChecker, WeakTests};
use crate::client::block_on;
use crate::console::count::{self, CountProgress};
use crate::console::messages::{hint, note, printing, warning};
use crate::console::{exit_code, messages};
use crate::host::sandboxes;
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::checker::{ComparatorRules, check_flags};
use crate::spec::environment;
use crate::spec::inputs::{ProblemOrigin, load_named};
use crate::spec::survey::ProblemSurvey;
use crate::spec::test_packages;
use roundhouse_dataset::RowLayout;
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::judging::JudgingChoices;
use roundhouse_dataset::quarantine::QuarantineReport;
use roundhouse_dataset::{
    DatasetError, LoadedDataset, ProblemHead, ProblemSelection, RowPurpose, UnsupportedRule,
};
use roundhouse_storage::new_file::NewFile;

/// The maximum length, in characters, of the reason why a program could not be judged.
const REASON_CHARS_MAX: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
enum SolutionKind {
    Correct,
    Incorrect,
    /// A program that does nothing. It is added to each problem of a user's benchmark, to find tests that cannot fail.
    Empty,
}

/// The settings for judging programs.
struct JudgingRules<'a> {
    args: &'a VerifyArgs,
    comparators: ComparatorRules,
    layout: &'a RowLayout,
    protocol: Option<&'a BenchmarkProtocol>,
}

impl JudgingRules<'_> {
    /// Returns the judging options for programs in `language`.
    fn choices(&self, language: Language) -> JudgingChoices {
        JudgingChoices {
            comparator: Some(self.comparators.comparator),
            time_limit: self.args.time_limit,
            timeouts_max: Some(1),
            stop_on_first_failure: true,
            no_patch: self.args.no_patch || self.layout.packages.is_some(),
            ..JudgingChoices::usual(language)
        }
        .under(self.protocol)
    }
}

#[derive(Debug, Serialize)]
struct JudgedProgram {
    problem: String,
    kind: SolutionKind,
    index: u32,
    language: String,
    verdict: Verdict,
    first_failing_case: Option<u32>,
    /// One line about the failure. It may be the program's output.
    #[serde(skip_serializing_if = "String::is_empty")]
    cause: String,
    /// Set for a submission of a contest package.
    #[serde(flatten)]
    submission: Option<JudgedSubmission>,
    /// The problem's position in the data set.
    #[serde(skip)]
    position: u32,
    /// The text for `--show`.
    #[serde(skip)]
    details: String,
    /// The total CPU time of the program's tests, in milliseconds. Each test counts once and is capped at its limit.
    #[serde(skip)]
    cpu_ms: u64,
    /// The result of the first failing case, which explains the failure.
    #[serde(skip)]
    failing: Option<CaseResult>,
}

impl JudgedProgram {
    fn agrees(&self) -> bool {
        if let Some(submission) = &self.submission {
            return submission.is_as_labelled;
        }
        match (self.kind, self.verdict) {
            (SolutionKind::Empty, verdict) => verdict != Verdict::Accepted,
            (_, Verdict::InternalError) => false,
            (SolutionKind::Correct, verdict) => verdict == Verdict::Accepted,
            (SolutionKind::Incorrect, verdict) => verdict != Verdict::Accepted,
        }
    }
}

#[derive(Debug, Serialize)]
struct CorrectCounts {
    total: usize,
    accepted: usize,
}

#[derive(Debug, Serialize)]
struct IncorrectCounts {
    total: usize,
    rejected: usize,
}

#[derive(Debug, Serialize)]
struct VerificationReport {
    problems: usize,
    correct: CorrectCounts,
    incorrect: IncorrectCounts,
    /// The total CPU time of all programs, in milliseconds.
    cpu_ms: u64,
    programs: Vec<JudgedProgram>,
    /// The programs that do nothing, and that their problems' tests accept.
    empty_accepted: Vec<JudgedProgram>,
    /// By a package's id, what could make its verdicts wrong.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    findings: BTreeMap<String, Vec<String>>,
    #[serde(flatten)]
    weak: WeakTests,
}

/// What is known about the problems from reading them once. Judging can take an hour, so the required toolchains and
/// any unusable rows must be known before it begins.
#[derive(Default)]
struct Inventory<'a> {
    survey: ProblemSurvey,
    program_counts: BTreeMap<Language, usize>,
    with_programs: Vec<&'a ProblemHead>,
    /// The packages whose validators should accept their answer files.
    with_answers: Vec<&'a ProblemHead>,
    missing_limits: MissingLimits,
}

/// The file that `--write-quarantine` or `--for-training` names.
struct OutputFile {
    file: NewFile,
    error_context: String,
}

/// Verifies a data set.
pub fn run(args: &VerifyArgs) -> anyhow::Result<ExitCode> {
    let (choice, paths) = printing(|messages| {
        BenchmarkChoice::from_arguments(args.benchmark.as_deref(), &args.data, &args.problems, messages)
    })?;
    let comparator = args.comparator.as_ref();
    let checkers = args.checkers.as_deref();
    if let Some(choice) = &choice
        && choice.needs_download(paths)
    {
        check_flags(comparator, checkers, choice.benchmark)?;
    }

    let (loaded, origin) = printing(|messages| load_named(paths, choice.as_ref(), args.purpose(), messages))?;
    let reward_protocol = if args.purpose() == RowPurpose::Reward {
        origin.protocol.map(BenchmarkProtocol::earlier)
    } else {
        None
    };
    let protocol = reward_protocol.as_ref().or(origin.protocol);
    let problems = select_problems(args, &loaded, &origin)?;
    let comparators = printing(|messages| {
        ComparatorRules::read(comparator, checkers, &loaded, &origin, protocol, messages)
    })?;
    let rule = JudgingRules {
        args,
        comparators,
        layout: &loaded.info.layout,
        protocol,
    };

    let mut inventory = Inventory::gather(&rule, &loaded, &problems)?;
    let toolchains = select_languages(&mut inventory.program_counts, inventory.survey.checker_language);
    let languages: Vec<Language> = inventory.program_counts.keys().copied().collect();
    for toolchain in &toolchains {
        inventory.survey.check_joined_tests(toolchain)?;
    }
    printing(|messages| inventory.survey.warn("", rule.layout, messages));
    let interpreter = find_interpreter(&rule, &origin, &inventory.survey)?;

    // Open the file now, so that any error is reported before an hour is spent on judging.
    let mut output = OutputFile::create(args)?;

    let cores = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let (pool, admission) = sandboxes::start(&interpreter, toolchains, cores, args.isolation.flags())?;
    match admission {
        IsolationDecision::Granted(None) => {}
        IsolationDecision::Granted(Some(warning)) => {
            messages::print(Message::new(Level::Warn, warning.to_string()));
        }
        IsolationDecision::Refused(error) => {
            messages::print(Message::error(error));
            return Ok(isolation::EXIT_REFUSED.into());
        }
    }

    if args.for_training.is_some()
        && let Some(output) = output.take()
    {
        let packages: Vec<&str> = inventory.survey.packages.iter().map(String::as_str).collect();
        let missing = interpreter
            .examine_without_servers()?
            .missing(&packages)?
            .into_keys()
            .collect();
        let checker = RowChecker {
            rule: &rule,
            pool: &pool,
            missing,
        };
        let report = block_on(checker.check_all(&loaded, &problems, &languages))?;
        output.write(|file| report.write(file))?;
        report.print(args.json).context("write to standard output")?;
        return Ok(ExitCode::SUCCESS);
    }

    let programs = judge_in_two_passes(&rule, &pool, &loaded, &languages, &mut inventory)?;
    let weak = if rule.layout.is_unchecked() {
        let checker = RowChecker {
            rule: &rule,
            pool: &pool,
            missing: BTreeSet::new(),
        };
        block_on(checker.find_weak_tests(&loaded, &problems))?
    } else {
        WeakTests::default()
    };

    let mut verified = summarise(problems.len(), programs, weak);
    verified.findings = inventory.survey.package_notes.findings;
    block_on(answers::check(
        &rule,
        &pool,
        &loaded,
        &inventory.with_answers,
        &mut verified.findings,
    ))?;

    print(&verified, args.json).context("write to standard output")?;
    if args.show.is_none()
        && output.is_none()
        && !args.json
        && let Some(judged) = verified.unexpected().next()
    {
        hint!(
            "to see a program as it was judged, with its test and its errors, run `{}`",
            causes::command_that_shows(judged)
        );
    }
    print_caveats(&verified, problems.len() - inventory.with_programs.len());

    if let Some(output) = output {
        let entries = quarantine::entries(&verified.programs, &loaded, &problems, &languages)?;
        let comparator = rule.comparators.comparator.to_string();
        let limits = rule.choices(Language::Python3).settings(rule.layout).limits;
        let report = QuarantineReport::new(&loaded.info, comparator, limits, &interpreter.name, entries);
        note!("{}", quarantined(&report.counts(), verified.problems));
        output.write(|file| report.write(file))?;
    }

    Ok(conclude(&verified, rule.layout))
}

fn select_problems<'a>(
    args: &VerifyArgs,
    loaded: &'a LoadedDataset,
    origin: &ProblemOrigin,
) -> anyhow::Result<Vec<&'a ProblemHead>> {
    let (ids, limit) = match &args.show {
        Some(id) => (std::slice::from_ref(id), None),
        None => (args.ids.as_slice(), args.limit),
    };
    let selection = ProblemSelection {
        limit,
        ids,
        ..origin.window()
    };
    // The check for training lists an unsupported package as a row to leave out.
    if args.purpose() == RowPurpose::Reward {
        return Ok(roundhouse_dataset::select(loaded, &selection)?);
    }

    let unsupported = UnsupportedRule {
        are_skipped: args.skip_unsupported,
        needs_statements: false,
        language: None,
    };

    let (problems, _) =
        printing(|messages| crate::spec::packages::select(loaded, &selection, unsupported, messages))?;
    Ok(problems)
}

impl<'a> Inventory<'a> {
    fn gather(
        rule: &JudgingRules<'_>,
        loaded: &LoadedDataset,
        problems: &[&'a ProblemHead],
    ) -> anyhow::Result<Self> {
        let args = rule.args;
        let languages = args.languages.as_deref().unwrap_or(Language::all());
        let unpacking = loaded.unpack(problems.iter().copied(), languages);
        let unpacking = count::shown(loaded, problems.len(), unpacking);

        let mut inventory = Self::default();
        let mut unread_submissions = 0;
        for (head, unpacked) in problems.iter().zip(unpacking) {
            let unpacked = match unpacked {
                Err(DatasetError::Row { .. } | DatasetError::Package { .. })
                    if args.purpose() == RowPurpose::Reward =>
                {
                    continue;
                }
                unpacked => unpacked?,
            };

            inventory
                .survey
                .add(&unpacked, &rule.comparators.rule_for(&unpacked)?);
            if args.time_limit.is_none() {
                inventory.missing_limits.add(&unpacked);
            }
            if let Some(package) = &unpacked.package {
                unread_submissions += package.unread_submission_count;
                if answers::are_outputs(&package.rules) {
                    inventory.with_answers.push(head);
                }
            }

            for (_, program) in programs_of(&unpacked.problem) {
                *inventory.program_counts.entry(program.language).or_default() += 1;
            }
            if programs_of(&unpacked.problem).next().is_some() {
                inventory.with_programs.push(head);
            }
        }

        let unaskable = problems.iter().filter_map(|head| head.statement_warning());
        inventory.survey.warnings.extend(unaskable);

        if unread_submissions > 0 {
            note!(
                "leaving out {} with several files, or in a language such as Python 2 that is unknown or not allowed",
                counted(unread_submissions, "submission")
            );
        }
        Ok(inventory)
    }
}

impl OutputFile {
    /// Creates the file, if the flags ask for one.
    fn create(args: &VerifyArgs) -> anyhow::Result<Option<Self>> {
        let Some(path) = args.output_path() else {
            return Ok(None);
        };

        let content = if args.for_training.is_some() {
            "the list of rows"
        } else {
            "the quarantine"
        };
        let error_context = format!("write {content} `{}`", path.display());
        let file = NewFile::create(path).with_context(|| error_context.clone())?;
        Ok(Some(Self { file, error_context }))
    }

    fn write(mut self, fill: impl FnOnce(&mut NewFile) -> std::io::Result<()>) -> anyhow::Result<()> {
        fill(&mut self.file)
            .and_then(|()| self.file.finish())
            .context(self.error_context)
    }
}

/// Finds the Python interpreter, and checks that it has what the benchmark and its tests need.
fn find_interpreter(
    rule: &JudgingRules<'_>,
    origin: &ProblemOrigin,
    survey: &ProblemSurvey,
) -> anyhow::Result<PythonInstallation> {
    let args = rule.args;
    let needed = rule.layout.environment.as_ref();
    let environment_id = needed.map(PythonEnvironment::id);
    let python = environment::python(args.python.as_deref(), environment_id.as_deref());
    let interpreter = PythonInstallation::find(python.as_deref())?;

    if let Some(needed) = needed {
        environment::check(&interpreter, needed, origin, &rule.layout.format)?;
        if needed.expects_loopback {
            environment::require_loopback(args.isolation.flags())?;
        }
    }
    if args.purpose() == RowPurpose::Score {
        printing(|messages| test_packages::check(&interpreter, &survey.packages, &[], messages))?;
    }
    Ok(interpreter)
}

/// Judges the submissions that decide missing time limits, and then all other programs under those limits.
fn judge_in_two_passes(
    rule: &JudgingRules<'_>,
    pool: &SandboxPool,
    loaded: &LoadedDataset,
    languages: &[Language],
    inventory: &mut Inventory<'_>,
) -> anyhow::Result<Vec<JudgedProgram>> {
    let total = inventory.program_counts.values().sum();
    let mut progress = CountProgress::new(total, "program", "judging", "judged");
    let mut judge_pass = |limits: &MissingLimits, pass| {
        let heads = inventory
            .with_programs
            .iter()
            .copied()
            .filter(|head| pass == VerificationPass::Checking || limits.has(&head.source_id));
        let problems = loaded
            .unpack(heads, languages)
            .map(|unpacked| Ok(limits.prepare(unpacked?, pass)));
        block_on(judge_all(rule, problems, &mut progress, pool))
    };

    let limits = &mut inventory.missing_limits;
    let mut programs = judge_pass(limits, VerificationPass::Measuring)?;
    limits.derive(&mut programs)?;
    programs.extend(judge_pass(limits, VerificationPass::Checking)?);

    programs.sort_by_key(|judged| judged.position);
    Ok(programs)
}

/// Prints reasons to doubt the verdicts. `unchecked` is the number of problems without a solution.
fn print_caveats(verified: &VerificationReport, unchecked: usize) {
    if unchecked > 0 && !verified.programs.is_empty() {
        note!(
            "{unchecked} of {} {} no solution, so {} tests were not checked",
            counted(verified.problems, "problem"),
            plural(unchecked, "has", "have"),
            plural(unchecked, "its", "their")
        );
    }

    if !verified.empty_accepted.is_empty() {
        warning!(
            "the tests of {} accept a program that does nothing, so they pass wrong programs too",
            counted(verified.empty_accepted.len(), "problem")
        );
    }

    let failures = verified.programs.iter().flat_map(|judged| &judged.failing);
    let uncopied = failures.filter(|case| case.uncopied.is_some()).count();
    if uncopied > 0 {
        warning!(
            "{} failed with a value that could not be copied exactly between program and tests, and may be right; \
             `separate = false` in the benchmark judges both in one process",
            counted(uncopied, "program")
        );
    }
}

/// Returns the exit code, and prints an error if no program was judged.
fn conclude(verified: &VerificationReport, layout: &RowLayout) -> ExitCode {
    if !verified.weak.broken_tests.is_empty() {
        return exit_code::INCOMPLETE.into();
    }
    if verified.programs.is_empty() {
        let advice = if layout.packages.is_some() {
            "put a right program into the directory `submissions/accepted` of a package"
        } else {
            "in a benchmark of your own, name their field with `solution` or `solutions` in the table `fields`"
        };
        let error = Message::error(
            "no program was judged: the selected problems have no solutions in a language that this host \
             can run",
        )
        .hint(advice);
        messages::print(error);
        return exit_code::NOTHING_TO_DO.into();
    }

    if verified.unexpected().next().is_none() {
        ExitCode::SUCCESS
    } else {
        exit_code::INCOMPLETE.into()
    }
}

fn programs_of(problem: &Problem) -> impl Iterator<Item = (SolutionKind, &Program)> {
    let correct = repeat(SolutionKind::Correct).zip(&problem.solutions);
    correct.chain(repeat(SolutionKind::Incorrect).zip(&problem.incorrect_solutions))
}

/// Finds the toolchains for the languages in `present`, which maps each language to its number of programs. Removes any
/// language that this host cannot judge, and prints a note about it.
fn select_languages(present: &mut BTreeMap<Language, usize>, checker: Option<Language>) -> Vec<Toolchain> {
    let languages: BTreeSet<Language> = present.keys().copied().chain(checker).collect();
    let languages: Vec<Language> = languages.into_iter().collect();
    let toolchains = Toolchain::find_all(&languages);

    present.retain(|language, count| {
        let is_known = *language == Language::Python3
            || toolchains
                .iter()
                .any(|toolchain| toolchain.language() == *language);
        if !is_known {
            note!(
                "{} in `{language}` {} left out: this host has no compiler or runtime for {}",
                counted(*count, "program"),
                plural(*count, "is", "are"),
                plural(*count, "it", "them")
            );
        }
        is_known
    });
    toolchains
}

fn summarise(problems: usize, programs: Vec<JudgedProgram>, weak: WeakTests) -> VerificationReport {
    let (mut empty, programs): (Vec<_>, Vec<_>) = programs
        .into_iter()
        .partition(|judged| judged.kind == SolutionKind::Empty);
    empty.retain(|judged| !judged.agrees());

    let with_kind = |kind: SolutionKind| programs.iter().filter(move |judged| judged.kind == kind);
    let agreeing = |kind| with_kind(kind).filter(|judged| judged.agrees()).count();
    VerificationReport {
        problems,
        correct: CorrectCounts {
            total: with_kind(SolutionKind::Correct).count(),
            accepted: agreeing(SolutionKind::Correct),
        },
        incorrect: IncorrectCounts {
            total: with_kind(SolutionKind::Incorrect).count(),
            rejected: agreeing(SolutionKind::Incorrect),
        },
        cpu_ms: programs.iter().map(|judged| judged.cpu_ms).sum(),
        programs,
        empty_accepted: empty,
        findings: BTreeMap::new(),
        weak,
    }
}

impl VerificationReport {
    fn unexpected(&self) -> impl Iterator<Item = &JudgedProgram> {
        let programs = self.programs.iter().filter(|judged| !judged.agrees());
        programs.chain(&self.empty_accepted)
    }
}

/// Formats the number of quarantined problems, broken down by reason.
fn quarantined(counts: &BTreeMap<QuarantineReason, usize>, problems: usize) -> String {
    let total: usize = counts.values().sum();
    let reasons: Vec<String> = counts
        .iter()
        .map(|(reason, count)| format!("{count} {reason}"))
        .collect();
    let breakdown = if reasons.is_empty() {
        String::new()
    } else {
        format!(": {}", reasons.join(", "))
    };
    format!("{total} of {problems} problems cannot be judged{breakdown}")
}

fn print(verified: &VerificationReport, as_json: bool) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    if as_json {
        serde_json::to_writer(&mut out, verified)?;
        return writeln!(out);
    }

    for judged in verified.programs.iter().chain(&verified.empty_accepted) {
        write!(out, "{}", judged.details)?;
    }
    packages::print(&verified.programs, &mut out)?;
    causes::print(verified.unexpected(), &mut out)?;
    verified.weak.print(&mut out)?;

    writeln!(
        out,
        "{}: {} of {} correct programs accepted, {} of {} incorrect programs rejected",
        counted(verified.problems, "problem"),
        verified.correct.accepted,
        verified.correct.total,
        verified.incorrect.rejected,
        verified.incorrect.total
    )
}
