//! Computes the content of summary.json from a run's records and the blobs that they reference.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary};
use roundhouse_proto::method_files::MethodFiles;
use roundhouse_proto::run::judging::ProblemLimits;
use roundhouse_proto::{
    CaseResult, EvaluationReport, EvaluationSettings, FinishReason, Isolation, LimitsRule, ProblemSpec,
    Remark, SessionEvent, Speaker, Tier, Verdict,
};
use roundhouse_text::number::{ratio, seconds_value};

use super::failures::FailureTally;
use super::failures::capped_recursion::CappedRecursion;
use super::figures::{RunStatistics, TokenTotals, USD_PER_MILLION_TOKENS};
use super::judging_time::TimeAfterFailures;
use super::points::PointsTally;
use super::requests::{RequestSummary, remarks_of};
use super::retry::has_unjudged_examples;
use super::round_points;
use super::suites::SuitesCount;
use super::unequal_workers::{FailedImports, FileDifferences};
use crate::files::blobs::{BlobReader, text};
use crate::files::error::ReportError;
use crate::files::judged::{examples_of, report_of};
use crate::files::ledger;
use crate::files::session::{final_solution, history};
use crate::model::answer_days::AnswerDays;
use crate::model::diagnosis::{MethodDiagnosis, SampleDiagnosis};
use crate::model::failures::FailureSummary;
use crate::model::judged_samples::JudgedSamples;
use crate::model::method_faults::MethodFaults;
use crate::model::moment;
use crate::model::provenance::Provenance;
use crate::model::scores::{HarnessIdioms, RoundResult};
use crate::model::subject::RunSubject;
use crate::model::summary::{
    BusyTimes, ConcurrencyConfig, JudgeSummary, ModelWindow, ProblemResult, ProblemTokens, RunCost,
    SCHEMA_VERSION, SampleOutcome, SummaryDocument, TestEntry, TestLimits, TierFigures, TimeCost, TokenUsage,
};
use crate::model::test_caveats::TestCaveats;
use crate::model::unequal_workers::UnequalWorkers;

/// Computes the statistics of a whole run.
///
/// # Errors
/// Fails if a blob is missing or malformed.
pub(crate) fn document(
    run: &RunSummary,
    run_dir: &str,
    blobs: &dyn BlobReader,
) -> Result<SummaryDocument, ReportError> {
    let mut judging = EvaluationTotals::new(&run.spec);
    for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
        let report = report_of(spec, problem, blobs)?;
        judging.add(&run.spec, spec, problem, report.as_ref());
        judging
            .capped_recursion
            .add(spec, problem, report.as_ref(), blobs);

        let examples = examples_of(spec, problem, blobs)?;
        let public = examples.as_ref().or(report.as_ref());
        judging.samples.add(&run.spec, spec, problem, public, blobs);
    }

    let harness_idioms = HarnessIdioms::count(run, blobs)?;
    let missing_modules = judging.imports.available_elsewhere(run, blobs);
    let mut document = summary(run, run_dir, judging, harness_idioms);
    document.unequal_workers.missing_modules = missing_modules;
    document.diagnosis = MethodDiagnosis::compute(run, blobs)?;
    document.cut_off_loss = super::cut_off::for_run(run, blobs);
    if let Some(rounds) = &mut document.rounds {
        rounds.set_points(round_points::by_round(run, rounds.by_round.len(), blobs)?);
    }

    let files = method_files(run, blobs);
    let differences = FileDifferences::find(run, &files, blobs);
    document.method_faults.changed_files = differences.changed;
    document.method_faults.add_own_files(run, &files, blobs);
    document.unequal_workers.differing_files = differences.differing;
    if let Some(provenance) = &mut document.provenance {
        provenance.method_files = files.hashes();
    }

    if !document.has_score() {
        remove_scores(&mut document);
    }

    let subject = RunSubject::from_summary(Some(&document));
    document.method_label = subject.shown_method().unwrap_or_default().to_owned();
    document.saved_caveats = document.caveats();
    Ok(document)
}

impl RunStatistics {
    /// Computes the statistics that summary.json has. If a blob cannot be read, it leaves out those that need any.
    pub fn with_reports(run: &RunSummary, blobs: &dyn BlobReader) -> Self {
        let document = document(run, "", blobs).unwrap_or_else(|_| SummaryDocument {
            suites: None,
            ..summary(run, "", EvaluationTotals::new(&run.spec), None)
        });
        document.figures().figures
    }
}

/// Totals over the evaluation reports of a run.
#[derive(Default)]
struct EvaluationTotals {
    tiers: BTreeMap<Tier, TierFigures>,
    suites: SuitesCount,
    /// The weakest isolation level in any report.
    isolation: Option<Isolation>,
    missing_layers: BTreeSet<String>,
    unsupported: BTreeSet<String>,
    interpreters: BTreeSet<String>,
    reused: usize,
    uncopied: usize,
    points: PointsTally,
    unused_scores: usize,
    after_failures: TimeAfterFailures,
    failures: FailureTally,
    capped_recursion: CappedRecursion,
    imports: FailedImports,
    samples: JudgedSamples,
}

impl EvaluationTotals {
    fn new(run: &RunSpec) -> Self {
        Self {
            suites: SuitesCount::new(run),
            ..Self::default()
        }
    }

    fn add(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
    ) {
        self.failures.add(run, spec, problem, report);
        self.points.add(run, spec, problem, report);

        self.suites.add(run, spec, problem, report);
        self.add_tiers(spec, report);

        if let Some(report) = report {
            self.reused += usize::from(report.reused);
            self.uncopied += usize::from(report.has_uncopied());
            self.unused_scores += usize::from(report.has_unused_score());
            self.after_failures.add(report);
            self.imports.add(problem, report);

            let weakest = self.isolation.unwrap_or(report.isolation);
            self.isolation = Some(weakest.min(report.isolation));
            self.missing_layers.extend(report.missing_layers.iter().cloned());
            self.unsupported.extend(report.unsupported.iter().cloned());
            self.interpreters.insert(report.interpreter.clone());
        }
    }

    /// Returns why the samples failed. A run without a score gets no warning that its score may be too low.
    fn failure_summary(&self, run: &RunSummary) -> FailureSummary {
        let mut failures = self.failures.summary(&run.spec);
        failures
            .capped_recursion
            .clone_from(&self.capped_recursion.samples);
        if run.is_unjudged || run.spec.stage.is_some() {
            failures.warning = None;
        }
        failures
    }

    /// Counts a sample's results for each tier. The report lists the tiers one after the other.
    fn add_tiers(&mut self, spec: &ProblemSpec, report: Option<&EvaluationReport>) {
        let has_skipped = report.is_some_and(|report| report.skipped() > 0);
        let mut remaining = report.iter().flat_map(|report| &report.cases);

        for &(tier, case_count) in spec.tiers.iter().filter(|(_, count)| *count > 0) {
            let cases: Vec<&CaseResult> = remaining.by_ref().take(case_count as usize).collect();
            let passed = cases
                .iter()
                .filter(|case| case.verdict == Verdict::Accepted)
                .count() as u64;

            let figures = self.tiers.entry(tier).or_default();
            figures.cases += u64::from(case_count);
            figures.cases_passed += passed;
            if has_skipped {
                figures.cases_skipped += cases.iter().filter(|case| case.not_run).count() as u64;
            }
            figures.problems += 1;
            if passed == u64::from(case_count) {
                figures.problems_passed += 1;
            }
        }
    }
}

pub(crate) fn result(
    run: &RunSummary,
    run_dir: &str,
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    test_results: Vec<TestEntry>,
    blobs: &dyn BlobReader,
) -> Result<ProblemResult, ReportError> {
    let is_pass = problem.outcome.is_pass();
    let (passed_tests, test_count) = match &problem.outcome {
        ProblemOutcome::Judged { passed, total, .. } => (*passed, *total),
        ProblemOutcome::Open | ProblemOutcome::NoProgram(_) | ProblemOutcome::Error(_) => {
            (0, spec.case_count())
        }
    };
    let error = match &problem.outcome {
        ProblemOutcome::Error(failure) => Some(failure.clone()),
        ProblemOutcome::Open | ProblemOutcome::Judged { .. } | ProblemOutcome::NoProgram(_) => None,
    };

    let generation = problem.generation.as_ref();
    let stop_reason = match (&problem.outcome, generation) {
        (_, Some(generation)) => Some(generation.stop_reason),
        (ProblemOutcome::NoProgram(stop_reason), None) => Some(*stop_reason),
        (ProblemOutcome::Open | ProblemOutcome::Judged { .. } | ProblemOutcome::Error(_), None) => None,
    };

    let code = final_solution(run.spec.session.language, &spec.name, problem, blobs)?;
    let rounds = problem
        .events
        .iter()
        .filter(|event| matches!(event, SessionEvent::RoundEnd { .. }));
    let round_results = problem
        .rounds
        .iter()
        .map(|round| RoundResult::read(spec, round, blobs))
        .collect::<Result<_, _>>()?;
    let category = run.spec.category_of(spec);

    Ok(ProblemResult {
        instance_id: spec.name.clone(),
        problem_dir: format!("{run_dir}/{}", spec.name),
        code: Some(text(&code)),
        accuracy: ratio(f64::from(passed_tests), f64::from(test_count)),
        passed: is_pass,
        tokens_used: TokenTotals::for_problem(problem).total().unwrap_or(0),
        test_results,
        session_history: history(&run.spec.session, spec, problem, blobs)?,
        source_id: spec.source_id.clone(),
        problem_sha256: Some(run.spec.content_of(spec)),
        entry_point: spec.task.entry_point().map(str::to_owned),
        joined: spec.has_joined_tests(),
        name: spec.name.clone(),
        position: run.spec.data_set.row_of(spec),
        sample: spec.sample,
        outcome: Some(SampleOutcome::from_problem(spec, problem)),
        points: None,
        points_max: spec.points_max,
        groups: Vec::new(),
        passed_official: None,
        passed_public: None,
        public_score: None,
        examples_unjudged: has_unjudged_examples(&run.spec, spec, problem),
        sample_cost: Some(ledger::sample_cost(&run.spec, problem)),
        copied: ledger::sample_copy(&run.spec, problem),
        failure_cause: None,
        failure_message: String::new(),
        diagnosis: SampleDiagnosis::compute(&run.spec, spec, problem, blobs)?,
        had_failed_import: false,
        had_unknown_finish: remarks_of(run, problem)
            .any(|remark| matches!(remark, Remark::UnknownFinish { .. })),
        had_redrawn_answer: has_redrawn_answer(run, problem),
        had_cut_off_answer: super::cut_off::has_costly_answer(problem)
            || super::warnings::has_lost_prompt(problem),
        test_count,
        passed_tests,
        skipped_tests: 0,
        stop_reason: stop_reason.map(|reason| reason.to_string()),
        patched: generation.map_or_else(Vec::new, |generation| generation.patched.clone()),
        notes: generation.map_or_else(Vec::new, |generation| Remark::texts(&generation.notes)),
        rounds: rounds.count(),
        round_results,
        attempts: problem.attempts,
        error,
        counts_as_failed: problem.counts_as_failed,
        limits: test_limits(&run.spec.evaluation, spec),
        quarantined: None,
        difficulty: category.difficulty,
        tags: category.tags,
        date: category.date,
        answered_by: super::answered_by::for_sample(run, problem),
        workers: problem.workers.clone(),
    })
}

fn method_files(run: &RunSummary, blobs: &dyn BlobReader) -> MethodFiles {
    let sessions = run.problems.iter().map(|problem| problem.events.as_slice());
    let mut files = MethodFiles::from_sessions(sessions, |blob| blobs.read_blob(blob).ok());
    files.add_outputs(run.spec.earlier_outputs());
    files
}

fn test_limits(settings: &EvaluationSettings, spec: &ProblemSpec) -> Option<TestLimits> {
    if settings.limits_rule == LimitsRule::default() {
        return None;
    }

    let resolved = ProblemLimits::compute(settings, spec);
    Some(TestLimits {
        cpu_ms: resolved.limits.cpu_ms,
        wall_ms: resolved.limits.wall_ms,
        memory_bytes: resolved.limits.memory_bytes,
        time_from: resolved.time_from,
        memory_from: resolved.memory_from,
    })
}

fn summary(
    run: &RunSummary,
    run_dir: &str,
    judging: EvaluationTotals,
    harness_idioms: Option<HarnessIdioms>,
) -> SummaryDocument {
    let spec = &*run.spec;
    let figures = RunStatistics::compute(run);
    let failures = judging.failure_summary(run);
    let requests = RequestSummary::from_run(run);
    let departures = super::departures::list(run, &requests);
    let provenance = Provenance::from_run(run, run_dir, requests, judging.isolation, judging.interpreters);

    // An unfinished run has no end time, so add its active time so far to its start time.
    let timestamp = run
        .finished
        .unwrap_or_else(|| moment::later(spec.started, run.times.total_ms));

    let points = judging.points.mean();
    let pass_at_1 = figures.pass_at_1();
    // A curve of the samples that happen to have verdicts would pass for that of the run.
    let retry = match pass_at_1.range {
        Some(_) => Vec::new(),
        None => judging.samples.points(),
    };
    let best_of_k = if points.is_some() && !retry.is_empty() {
        judging.samples.ceiling()
    } else {
        Vec::new()
    };

    SummaryDocument {
        pass_at_1: pass_at_1.rate,
        pass_at_1_range: pass_at_1.range,
        unjudged: run.is_unjudged,
        stage: spec.stage,
        passed: figures.passed,
        total: figures.total,
        time_cost: TimeCost {
            total: seconds_value(figures.times.total_cs),
            generation: seconds_value(figures.times.generation_cs),
            evaluation: seconds_value(figures.times.evaluation_cs()),
        },
        token_usage: token_usage(run, &figures),
        config: ConcurrencyConfig {
            parallel: spec.parallel,
            workers: figures.workers,
            eval_workers: figures.eval_workers,
        },
        timestamp: moment::iso(timestamp),
        schema_version: SCHEMA_VERSION,
        run_id: spec.run.to_string(),
        status: status(&run.status),
        state: <&str>::from(&run.status).to_owned(),
        budget_used_up: matches!(run.status.pause_cause(), Some(PauseCause::Budget { .. })),
        errors: figures.errors,
        errors_counted_as_failed: figures.errors + figures.open - figures.without_verdict,
        open: figures.open,
        problems: Some(figures.problems),
        problems_joined: figures.problems_joined,
        samples_uncopied: judging.uncopied,
        samples_not_generated: spec.data_set.benchmark.not_generated,
        warnings: super::warnings::for_run(run, &failures),
        cut_off_loss: None,
        failures,
        diagnosis: MethodDiagnosis::default(),
        started: moment::iso(spec.started),
        lang: spec.lang,
        model: spec.session.model.clone(),
        models: models(run),
        cost: Some(run_cost(spec, &figures)),
        copies: ledger::copies(run),
        tiers: judging.tiers,
        suites: judging.suites.finish(),
        by_category: super::categories::category_scores(run),
        harness_idioms,
        busy_s: Some(BusyTimes {
            generation: run.times.generation_busy_ms as f64 / 1_000.0,
            evaluation: run.times.evaluation_busy_ms as f64 / 1_000.0,
        }),
        departures,
        rounds: figures.rounds,
        judge: JudgeSummary {
            audit: figures.audit,
            reused: judging.reused,
            unused_scores: judging.unused_scores,
            percent_after_failures: judging.after_failures.large_percent(run),
            missing_layers: judging.missing_layers,
            unsupported: judging.unsupported,
        },
        model_rooms: model_windows(run),
        judgeable: figures.judgeable,
        programs_patched: count_patched_programs(run),
        answers_cut_off: count_cut_off_answers(run),
        calls_repeated: figures.repeated,
        provenance: Some(provenance),
        best_of_k,
        points,
        points_range: judging.points.range(),
        retry: Some(retry),
        pass_at_k: figures.pass_at,
        pass_at_k_range: figures.pass_at_range,
        answered_by: figures.answered_by,
        answer_days: AnswerDays::from_run(run),
        temperature_ignored: super::temperature::is_ignored(run),
        unknown_finish_reasons: super::requests::count_unknown_finishes(run),
        test_caveats: TestCaveats::for_run(run),
        method_faults: MethodFaults::count(run),
        unequal_workers: UnequalWorkers::from_crashes(run),
        samples_redrawn: count_redrawn_passes(run),
        method_label: String::new(),
        saved_caveats: Vec::new(),
    }
}

fn token_usage(run: &RunSummary, figures: &RunStatistics) -> TokenUsage {
    let tokens = figures.tokens;
    TokenUsage {
        total: tokens.total().into(),
        average_per_problem: figures.tokens_per_problem().into(),
        per_problem_details: per_problem(run),
        usage: Some(tokens.usage),
        calls: tokens.calls,
        calls_unaccounted: figures.calls_unaccounted,
        by_speaker: ledger::by_speaker(run),
        reused: tokens.reused.into(),
        lost: figures.lost.into(),
        broken_estimate: figures.broken.into(),
    }
}

fn run_cost(spec: &RunSpec, figures: &RunStatistics) -> RunCost {
    RunCost {
        prices: spec.calls.prices.clone(),
        usd_per_million_tokens: figures.usd_per_million_tokens().unwrap_or(USD_PER_MILLION_TOKENS),
        estimate_usd: figures.cost.map(|cost| cost.usd).into(),
        exact_usd: figures.cost.filter(|cost| cost.is_exact).map(|cost| cost.usd),
        may_be_incomplete: figures.cost_may_be_incomplete,
    }
}

fn model_windows(run: &RunSummary) -> Vec<ModelWindow> {
    run.rooms
        .iter()
        .map(|window| ModelWindow {
            at_s: window.at_ms as f64 / 1_000.0,
            model: window.model.clone(),
            calls: window.calls,
        })
        .collect()
}

fn count_patched_programs(run: &RunSummary) -> usize {
    run.problems
        .iter()
        .filter_map(|problem| problem.generation.as_ref())
        .filter(|generation| !generation.patched.is_empty())
        .count()
}

fn count_redrawn_passes(run: &RunSummary) -> usize {
    let passed = run.problems.iter().filter(|problem| problem.outcome.is_pass());
    passed.filter(|problem| has_redrawn_answer(run, problem)).count()
}

/// Whether a long answer broke off, and the sample has got another. A session that has finished has outlived its breaks.
fn has_redrawn_answer(run: &RunSummary, problem: &ProblemSummary) -> bool {
    let has_remark = remarks_of(run, problem).any(|remark| *remark == Remark::Redrawn);
    problem.has_long_break && (problem.generation.is_some() || has_remark)
}

fn count_cut_off_answers(run: &RunSummary) -> usize {
    run.problems
        .iter()
        .flat_map(|problem| &problem.events)
        .filter(|event| event.spoiling_context().is_none())
        .filter(|event| matches!(event, SessionEvent::Said { finish, .. } if *finish == FinishReason::Length))
        .count()
}

/// Removes every figure that could be taken for a score.
fn remove_scores(summary: &mut SummaryDocument) {
    summary.pass_at_1 = None;
    summary.pass_at_1_range = None;
    summary.suites = None;
    summary.by_category.clear();
    summary.judgeable = None;
    summary.rounds = None;
    summary.diagnosis = MethodDiagnosis::default();
    summary.harness_idioms = None;
    summary.points = None;
    summary.points_range = None;

    summary.pass_at_k.clear();
    summary.pass_at_k_range.clear();
    summary.best_of_k.clear();
    summary.retry = Some(Vec::new());
    summary.tiers.clear();
}

fn status(status: &RunState) -> String {
    match status {
        RunState::Active => "running".to_owned(),
        RunState::Complete => "complete".to_owned(),
        RunState::Paused { cause, reason } => match cause {
            PauseCause::User => format!("incomplete (paused {reason})"),
            PauseCause::NoModel | PauseCause::SmallContext | PauseCause::EditedMethod => {
                format!("incomplete (paused: {reason})")
            }
            PauseCause::Budget { .. }
            | PauseCause::NoBudget { .. }
            | PauseCause::Crashes
            | PauseCause::Unjudged
            | PauseCause::Source => {
                format!("incomplete ({reason})")
            }
        },
        RunState::Incomplete { reason, .. } => format!("incomplete ({reason})"),
        RunState::Cancelled { reason, .. } => format!("cancelled ({reason})"),
    }
}

fn models(run: &RunSummary) -> BTreeMap<Speaker, String> {
    let session = &run.spec.session;
    if session.model_for.is_empty() {
        return BTreeMap::new();
    }

    let events = run.problems.iter().flat_map(|problem| &problem.events);
    events
        .filter_map(|event| match event {
            SessionEvent::Said { speaker, .. } => Some((*speaker, session.model_of(*speaker).to_owned())),
            SessionEvent::CallsInFlight { .. }
            | SessionEvent::FilesRead { .. }
            | SessionEvent::MethodEnded(_)
            | SessionEvent::TestRequest { .. }
            | SessionEvent::RoundEnd { .. }
            | SessionEvent::Finished(_) => None,
        })
        .collect()
}

fn per_problem(run: &RunSummary) -> Vec<ProblemTokens> {
    let problems = run.spec.problems.iter().zip(&run.problems);
    problems
        .map(|(spec, problem)| {
            let tokens = TokenTotals::for_problem(problem);
            ProblemTokens {
                instance_id: spec.name.clone(),
                tokens_used: tokens.total().unwrap_or(0),
                calls: tokens.calls,
            }
        })
        .collect()
}
