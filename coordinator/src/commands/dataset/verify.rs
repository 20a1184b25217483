//! `coordinator dataset verify`: judges the solutions in a data set, stopping at each solution's first failing case.
//! This checks both the data set and the judge.

mod args;
mod causes;
mod packages;
mod quarantine;
mod training;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::iter::repeat;
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use futures_util::{StreamExt, TryStreamExt};
use roundhouse_judge::SandboxPool;
use roundhouse_judge::isolation;
use roundhouse_judge::isolation::IsolationDecision;
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::{CaseResult, Language, Problem, Program, QuarantineReason, Tier, Verdict};
use roundhouse_runtime::log::{Level, Message};
use roundhouse_worker::prepare::{PreparedProblem, ProgramInput};
use serde::Serialize;
use strum::{Display, VariantArray};

pub use self::args::VerifyArgs;
use self::packages::{JudgedSubmission, MissingLimits, VerificationPass};
use self::training::{RowChecker, TrivialProgram, WeakTests};
use crate::client::block_on;
use crate::commands::sandboxes;
use crate::console::count::{self, CountProgress};
use crate::console::messages::{hint, note, warning};
use crate::console::{exit_code, messages};
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::checker::{ComparatorRules, check_flags};
use crate::spec::environment;
use crate::spec::inputs::load_named;
use crate::spec::survey::ProblemSurvey;
use crate::spec::test_packages;
use roundhouse_dataset::RowLayout;
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::contest::submissions::Submission;
use roundhouse_dataset::judging::JudgingChoices;
use roundhouse_dataset::quarantine::QuarantineReport;
use roundhouse_dataset::{
    DatasetError, ProblemHead, ProblemSelection, RowPurpose, UnpackedProblem, UnsupportedRule,
};
use roundhouse_storage::new_file::NewFile;

/// The number of output characters to keep when diagnosing a mismatch.
const OUTPUT_CHARS_TO_COMPARE: u32 = 20_000;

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
    #[serde(flatten)]
    weak: WeakTests,
}

/// Verifies a data set.
pub fn run(args: &VerifyArgs) -> anyhow::Result<ExitCode> {
    let (choice, paths) =
        BenchmarkChoice::of_arguments(args.benchmark.as_deref(), &args.data, &args.problems)?;
    let (comparator, checkers) = (args.comparator.as_ref(), args.checkers.as_deref());
    if let Some(choice) = choice.as_ref().filter(|choice| choice.needs_download(paths)) {
        check_flags(comparator, checkers, choice.benchmark)?;
    }
    let purpose = args
        .for_training
        .as_ref()
        .map_or(RowPurpose::Score, |_| RowPurpose::Reward);
    let (loaded, origin) = load_named(paths, choice.as_ref(), purpose)?;
    let of_service = origin
        .protocol
        .filter(|_| purpose == RowPurpose::Reward)
        .map(BenchmarkProtocol::earlier);
    let protocol = of_service.as_ref().or(origin.protocol);
    let selection = ProblemSelection {
        limit: args.limit.filter(|_| args.show.is_none()),
        ids: if args.show.is_some() {
            args.show.as_slice()
        } else {
            &args.ids
        },
        ..origin.window()
    };
    let unsupported = UnsupportedRule {
        are_skipped: args.skip_unsupported,
        needs_statements: false,
    };
    let (problems, _) = crate::spec::packages::select(&loaded, &selection, unsupported)?;
    let comparators = ComparatorRules::read(comparator, checkers, &loaded, protocol)?;
    // Judging can take an hour, so make a first pass to find the required toolchains and any unusable rows.
    let (mut survey, mut counts, mut with_programs) = (ProblemSurvey::default(), BTreeMap::new(), Vec::new());
    let (mut limits, mut unread_n) = (MissingLimits::default(), 0);
    let chosen = args.languages.as_deref().unwrap_or(Language::all());
    let all = count::shown(&loaded, problems.len(), loaded.unpack(problems.clone(), chosen));
    for (head, unpacked) in problems.iter().zip(all) {
        let unpacked = match unpacked {
            Err(DatasetError::Row { .. }) if purpose == RowPurpose::Reward => continue,
            unpacked => unpacked?,
        };
        survey.add(&unpacked, &comparators.of(&unpacked)?);
        if args.time_limit.is_none() {
            limits.add(&unpacked);
        }
        unread_n += unpacked.package.as_ref().map_or(0, |it| it.unread_submissions_n);
        for (_, program) in programs_of(&unpacked.problem) {
            *counts.entry(program.language).or_default() += 1;
        }
        with_programs.extend(programs_of(&unpacked.problem).next().map(|_| *head));
    }
    if unread_n > 0 {
        note!(
            "leaving out {} with several files, or in a language such as Python 2 that is unknown",
            counted(unread_n, "submission")
        );
    }
    let toolchains = select_languages(&mut counts, survey.checker_language);
    let languages: Vec<Language> = counts.keys().copied().collect();
    for toolchain in &toolchains {
        survey.check_joined_tests(toolchain)?;
    }
    survey.warn("", &loaded.info.layout);
    let rule = JudgingRules {
        args,
        comparators,
        layout: &loaded.info.layout,
        protocol,
    };
    let needed = rule.layout.environment.as_ref();
    let python = environment::python(
        args.python.as_deref(),
        needed.map(PythonEnvironment::id).as_deref(),
    );
    let interpreter = PythonInstallation::find(python.as_deref())?;
    if let Some(needed) = needed {
        environment::check(&interpreter, needed, &origin, &rule.layout.format)?;
        environment::warn_of_sockets(needed, args.isolation);
    }
    if purpose == RowPurpose::Score {
        test_packages::check(&interpreter, &survey.packages, &[])?;
    }
    let content = args
        .for_training
        .as_ref()
        .map_or("the quarantine", |_| "the list of rows");
    let writing = |path: &Path| format!("write {content} `{}`", path.display());
    let create = |path| NewFile::create(path).with_context(|| writing(path));
    // Open the file now, so that any error is reported before an hour is spent on judging.
    let mut target = args
        .write_quarantine
        .as_deref()
        .or(args.for_training.as_deref())
        .map(create)
        .transpose()?;
    let cores = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let (pool, admission) = sandboxes::start(&interpreter, toolchains, cores, args.isolation)?;
    match admission {
        IsolationDecision::Granted(None) => {}
        IsolationDecision::Granted(Some(text)) => messages::print(Message::new(Level::Warn, text)),
        IsolationDecision::Refused(text) => {
            messages::print(Message::new(Level::Error, text));
            return Ok(isolation::EXIT_REFUSED.into());
        }
    }
    if let Some(path) = &args.for_training
        && let Some(mut file) = target.take()
    {
        let packages = Vec::from_iter(survey.packages.iter().map(String::as_str));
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
        report
            .write(&mut file)
            .and_then(|()| file.finish())
            .with_context(|| writing(path))?;
        report.print(args.json).context("write to standard output")?;
        return Ok(ExitCode::SUCCESS);
    }
    let unchecked_n = problems.len() - with_programs.len();
    let mut progress = CountProgress::new(counts.values().sum(), "program", ["judging", "judged"]);
    let mut judge_pass = |limits: &MissingLimits, pass| {
        let is_in_pass =
            |head: &&ProblemHead| pass == VerificationPass::Checking || limits.has(&head.source_id);
        let unpacked = loaded.unpack(with_programs.iter().copied().filter(is_in_pass), &languages);
        let unpacked = unpacked.map(|unpacked| Ok(limits.prepare(unpacked?, pass)));
        block_on(judge_all(&rule, unpacked, &mut progress, &pool))
    };
    let mut programs = judge_pass(&limits, VerificationPass::Measuring)?;
    limits.derive(&mut programs)?;
    programs.extend(judge_pass(&limits, VerificationPass::Checking)?);
    programs.sort_by_key(|judged| judged.position);
    drop(progress);
    let checker = RowChecker {
        rule: &rule,
        pool: &pool,
        missing: BTreeSet::new(),
    };
    let weak = rule
        .layout
        .is_unchecked()
        .then(|| block_on(checker.find_weak_tests(&loaded, &problems)));
    let verified = summarise(problems.len(), programs, weak.transpose()?.unwrap_or_default());
    print(&verified, args.json).context("write to standard output")?;
    if let Some(judged) = verified
        .unexpected()
        .next()
        .filter(|_| args.show.is_none() && target.is_none() && !args.json)
    {
        hint!(
            "to see a program as it was judged, with its test and its errors, run `{}`",
            causes::command_that_shows(judged)
        );
    }
    if unchecked_n > 0 && !verified.programs.is_empty() {
        note!(
            "{unchecked_n} of {} {} no solution, so {} tests were not checked",
            counted(verified.problems, "problem"),
            plural(unchecked_n, "has", "have"),
            plural(unchecked_n, "its", "their")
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
    if let Some((mut file, path)) = target.zip(args.write_quarantine.as_deref()) {
        let suspects = quarantine::suspects(&verified.programs);
        let heads = problems
            .iter()
            .copied()
            .filter(|head| suspects.contains_key(&*head.source_id));
        let mut entries = Vec::new();
        for unpacked in loaded.unpack(heads, &languages) {
            let problem = unpacked?.problem;
            entries.push(quarantine::entry(&problem, &suspects[&*problem.source_id]));
        }
        let comparator = rule.comparators.comparator.to_string();
        let limits = rule.choices(Language::Python3).settings(rule.layout).limits;
        let report = QuarantineReport::of(&loaded.info, comparator, limits, &interpreter.name, entries);
        note!("{}", quarantined(&report.counts(), verified.problems));
        let written = report.write(&mut file).and_then(|()| file.finish());
        written.with_context(|| writing(path))?;
    }
    if !verified.weak.broken_tests.is_empty() {
        return Ok(exit_code::INCOMPLETE.into());
    }
    if verified.programs.is_empty() {
        let text = "no program was judged: the selected problems have no solutions in a language that this host can run\n\
                    hint: in a benchmark of your own, name their field with `solution` or `solutions` in the table `fields`";
        messages::print(Message::error(text));
        return Ok(exit_code::NOTHING_TO_DO.into());
    }
    Ok(if verified.unexpected().next().is_none() {
        ExitCode::SUCCESS
    } else {
        exit_code::INCOMPLETE.into()
    })
}

fn programs_of(problem: &Problem) -> impl Iterator<Item = (SolutionKind, &Program)> {
    let correct = repeat(SolutionKind::Correct).zip(&problem.solutions);
    correct.chain(repeat(SolutionKind::Incorrect).zip(&problem.incorrect_solutions))
}

/// Returns a program that does nothing, unless the problem has no tests, or no solution that this host can run.
fn empty_program(unpacked: &UnpackedProblem) -> Option<Program> {
    let (language, source) = match TrivialProgram::Nothing.source(&unpacked.problem.task, "") {
        Some(source) => (Language::Python3, source),
        None => (unpacked.language?, String::new()),
    };
    let is_judged =
        !unpacked.problem.tests.cases.is_empty() && programs_of(&unpacked.problem).next().is_some();
    is_judged.then_some(Program {
        index: 0,
        language,
        source,
    })
}

/// Finds the toolchains for the languages in `present`, which maps each language to its number of programs. Removes any
/// language that this host cannot judge, and prints a note about it.
fn select_languages(present: &mut BTreeMap<Language, usize>, checker: Option<Language>) -> Vec<Toolchain> {
    let languages: BTreeSet<Language> = present.keys().copied().chain(checker).collect();
    let languages = Vec::from_iter(languages);
    let toolchains = Toolchain::find_all(&languages);
    present.retain(|language, n| {
        let mut known = toolchains.iter().map(Toolchain::language);
        let is_known = *language == Language::Python3 || known.any(|known| known == *language);
        if !is_known {
            note!(
                "{} in `{language}` {} left out: this host has no compiler or runtime for {}",
                counted(*n, "program"),
                plural(*n, "is", "are"),
                plural(*n, "it", "them")
            );
        }
        is_known
    });
    toolchains
}

/// Judges the programs of all problems. A problem is held in memory only while its programs are running or about to
/// run.
async fn judge_all(
    rule: &JudgingRules<'_>,
    problems: impl Iterator<Item = Result<UnpackedProblem, DatasetError>>,
    progress: &mut CountProgress,
    pool: &SandboxPool,
) -> anyhow::Result<Vec<JudgedProgram>> {
    let judgements = |unpacked: Result<UnpackedProblem, DatasetError>| {
        let unpacked = unpacked?;
        let problem = &unpacked.problem;
        let prepared = PreparedProblem::new(problem, rule.comparators.of(&unpacked)?, Tier::VARIANTS);
        let submissions = unpacked.package.as_ref().map_or(&[][..], |it| &it.submissions);
        let judge = |(kind, program): (_, &Program)| {
            let submission = submissions
                .get(program.index as usize)
                .filter(|_| kind != SolutionKind::Empty);
            judge(rule, pool, &prepared, (kind, program, submission.cloned()))
        };
        let empty = rule
            .layout
            .is_custom()
            .then(|| empty_program(&unpacked))
            .flatten();
        let empty = empty.iter().map(|program| (SolutionKind::Empty, program));
        anyhow::Ok(Vec::from_iter(programs_of(problem).chain(empty).map(judge)))
    };
    let waiting = problems.map(judgements).flat_map(|judgements| match judgements {
        Ok(judgements) => judgements.into_iter().map(Ok).collect(),
        Err(error) => vec![Err(error)],
    });
    let mut programs = BTreeMap::new();
    // Keep one program running and one waiting per sandbox. Results are unordered, so that a slow program does not
    // block the others.
    let waiting = futures_util::stream::iter(waiting).enumerate();
    let waiting = waiting.map(|(place, judgement)| async move { anyhow::Ok((place, judgement?.await?)) });
    let mut judged = waiting.buffer_unordered(pool.sandboxes() * 2);
    while let Some((place, judgement)) = judged.try_next().await? {
        if judgement.kind != SolutionKind::Empty {
            progress.advance();
        }
        programs.insert(place, judgement);
    }
    Ok(programs.into_values().collect())
}

fn summarise(problems: usize, programs: Vec<JudgedProgram>, weak: WeakTests) -> VerificationReport {
    let (mut empty, programs): (Vec<_>, Vec<_>) = programs
        .into_iter()
        .partition(|judged| judged.kind == SolutionKind::Empty);
    empty.retain(|judged| !judged.agrees());
    let of = |kind: SolutionKind| programs.iter().filter(move |judged| judged.kind == kind);
    let agreeing = |kind| of(kind).filter(|judged| judged.agrees()).count();
    VerificationReport {
        problems,
        correct: CorrectCounts {
            total: of(SolutionKind::Correct).count(),
            accepted: agreeing(SolutionKind::Correct),
        },
        incorrect: IncorrectCounts {
            total: of(SolutionKind::Incorrect).count(),
            rejected: agreeing(SolutionKind::Incorrect),
        },
        cpu_ms: programs.iter().map(|judged| judged.cpu_ms).sum(),
        programs,
        empty_accepted: empty,
        weak,
    }
}

impl VerificationReport {
    fn unexpected(&self) -> impl Iterator<Item = &JudgedProgram> {
        let programs = self.programs.iter().filter(|judged| !judged.agrees());
        programs.chain(&self.empty_accepted)
    }
}

fn judge(
    rule: &JudgingRules<'_>,
    pool: &SandboxPool,
    problem: &PreparedProblem,
    (kind, program, submission): (SolutionKind, &Program, Option<Submission>),
) -> impl Future<Output = anyhow::Result<JudgedProgram>> + use<> {
    let choices = rule.choices(program.language);
    let (rules, settings) = (
        choices.assembly(rule.layout, rule.protocol),
        choices.settings(rule.layout),
    );
    let mut evaluation = problem
        .prepare(ProgramInput::Code(&program.source), rules, &settings)
        .evaluation;
    let diagnosed = rule
        .args
        .write_quarantine
        .as_ref()
        .or(rule.args.for_training.as_ref());
    if diagnosed.is_some() {
        evaluation.work.output_chars = OUTPUT_CHARS_TO_COMPARE;
    }
    evaluation.work.stop_on_first_failure &=
        kind != SolutionKind::Empty || !evaluation.work.task.is_function();
    let (limits, is_shown) = (evaluation.work.limits, rule.args.show.is_some());
    let report = pool.evaluate(evaluation.clone());
    let (source_id, index, language) = (problem.spec.source_id.clone(), program.index, program.language);
    let position = problem.spec.position;
    async move {
        let report = report
            .await
            .with_context(|| format!("judge program {index} of `{source_id}`"))?;
        let failing = report.deciding_failure().cloned();
        let submission = submission.map(|it| JudgedSubmission::of(it, &report, limits.cpu_ms));
        let details = || {
            causes::details(
                &causes::title(&source_id, kind, index, submission.as_ref()),
                &evaluation,
                failing.as_ref(),
            )
        };
        Ok(JudgedProgram {
            cause: failing
                .iter()
                .map(|failed| causes::cause(&evaluation, failed))
                .collect(),
            details: is_shown.then(details).unwrap_or_default(),
            submission,
            position,
            problem: source_id,
            kind,
            index,
            language: language.to_string(),
            verdict: report.verdict(),
            first_failing_case: failing.as_ref().map(|case| case.case),
            cpu_ms: report
                .cases
                .iter()
                .map(|case| case.cpu_ms.min(limits.cpu_ms))
                .sum(),
            failing,
        })
    }
}

/// Formats the number of quarantined problems, broken down by reason.
fn quarantined(counts: &BTreeMap<QuarantineReason, usize>, problems: usize) -> String {
    let n: usize = counts.values().sum();
    let kinds: Vec<String> = counts.iter().map(|(reason, n)| format!("{n} {reason}")).collect();
    let kinds = match kinds.is_empty() {
        true => String::new(),
        false => format!(": {}", kinds.join(", ")),
    };
    format!("{n} of {problems} problems cannot be judged{kinds}")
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
    let (correct, incorrect) = (&verified.correct, &verified.incorrect);
    writeln!(
        out,
        "{}: {} of {} correct programs accepted, {} of {} incorrect programs rejected",
        counted(verified.problems, "problem"),
        correct.accepted,
        correct.total,
        incorrect.rejected,
        incorrect.total
    )
}
