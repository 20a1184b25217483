//! Generates REPORT.txt, the human-readable results of a run. It is built solely from summary.json.

use std::fmt::Display;
use std::sync::Arc;

use roundhouse_core::run::{DataSet, ReportLanguage};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX};
use roundhouse_text::number::{self, PassStatus, accuracy, seconds, thousands};

use crate::files::summary::{SummaryError, SummaryFile};
use crate::model::caveat::{Caveat, CaveatKind};
use crate::model::subject::RunSubject;
use crate::model::summary::{ProblemResult, SampleOutcome, SummaryDocument};
use crate::sentences::{ReportTexts, Template, Texts, fill, report_line, rule};

/// The file name of the text report.
pub const REPORT_FILE: &str = "REPORT.txt";

/// The maximum length, in characters, of a verdict or a session's stop reason.
const STATUS_CHARS_MAX: usize = 40;
/// The maximum length, in characters, of the list of a problem's groups.
const GROUPS_CHARS_MAX: usize = 500;

/// Generates REPORT.txt from the contents of summary.json, in `lang` or else in the run's language.
///
/// # Errors
/// Fails if the input is not a valid summary.json or was written by a newer release.
pub fn report_of_bytes(summary: &[u8], lang: Option<ReportLanguage>) -> Result<String, SummaryError> {
    let SummaryFile { mut summary, results } = SummaryFile::parse(summary)?;
    summary.lang = lang.unwrap_or(summary.lang);

    let mut report = ReadableReport::new(Arc::new(summary));
    for result in &results {
        report.add(result);
    }
    Ok(report.finish())
}

/// Builds REPORT.txt from the parts of summary.json.
pub(crate) struct ReadableReport {
    summary: Arc<SummaryDocument>,
    /// The lines about individual problems.
    details: ReportText,
    error_count: u64,
    open_count: u64,
}

impl ReadableReport {
    pub(crate) fn new(summary: Arc<SummaryDocument>) -> Self {
        Self {
            summary,
            details: ReportText::default(),
            error_count: 0,
            open_count: 0,
        }
    }

    pub(crate) fn add(&mut self, result: &ProblemResult) {
        match result.outcome() {
            SampleOutcome::Error => self.error_count += 1,
            SampleOutcome::Open => self.open_count += 1,
            SampleOutcome::Passed | SampleOutcome::Failed | SampleOutcome::NotJudgeable => {}
        }

        let texts = Texts::for_language(self.summary.lang);
        self.details.add_result(result, &texts.report);
        self.details.add_points(result, texts);
    }

    pub(crate) fn finish(self) -> String {
        let summary = &*self.summary;
        let texts = Texts::for_language(summary.lang);
        let words = &texts.report;

        let mut page = ReportText::default();
        page.add_header(summary, texts);
        page.add_benchmark(summary, texts);
        page.add_settings(summary, texts);
        page.add_departures(summary, texts);

        page.heading(words.figures);
        page.add_main_score(summary, texts);
        page.add_other_scores(summary, texts);
        page.add_times(summary, words);
        page.add_calls(summary, texts);
        page.fill_positive(words.errors, self.error_count);
        if self.open_count > 0 {
            let status = report_line(&summary.status, MESSAGE_CHARS_MAX);
            page.fill(words.open, &[&self.open_count, &status]);
        }

        page.add_rounds(summary, texts);
        page.add_failures(summary, texts);
        page.add_diagnosis(summary, texts);

        page.heading(words.details);
        page.0 + &self.details.0
    }
}

#[derive(Default)]
struct ReportText(String);

impl ReportText {
    /// Adds the title, the start time, the data set and the run that supplied the answers.
    fn add_header(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let words = &texts.report;
        let data_set = summary.data_set().map_or("CodeContests", DataSet::title);
        let data_set = report_line(data_set, NAME_CHARS_MAX);

        self.line(&rule());
        self.fill(words.title, &[&data_set]);
        self.line(&rule());
        self.line("");
        self.fill(words.started, &[&to_the_second(&summary.started)]);
        self.fill(words.data_set, &[&data_set]);

        for line in texts.copies.lines(summary) {
            self.line(&line);
        }
    }

    fn add_benchmark(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let words = &texts.report;
        let benchmark = summary.rules();

        if let Some(name) = &benchmark.name {
            self.fill(words.benchmark, &[&report_line(name, MESSAGE_CHARS_MAX)]);
        }
        if let Some(warning) = &benchmark.warning {
            let warning = report_line(warning, MESSAGE_CHARS_MAX);
            self.fill(words.benchmark_warning, &[&warning]);
        }
        if let Some(window) = &benchmark.window {
            self.line(&texts.window(window));
        }
        self.fill(words.problems, &[&summary.problem_count()]);

        if let Some(environment) = &benchmark.environment
            && let Some(failing) = &environment.failing_references
        {
            self.fill(words.failing_references, &[&failing.len()]);
            for id in failing {
                self.line(&format!("  - {}", report_line(id, NAME_CHARS_MAX)));
            }
        }
    }

    fn add_settings(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let words = &texts.report;
        self.heading(words.settings);

        let parallel = if summary.config.parallel {
            texts.parallel_on
        } else {
            texts.parallel_off
        };
        self.fill(words.parallel_mode, &[&parallel]);
        self.fill(words.workers, &[&summary.config.workers]);
        self.fill(words.eval_workers, &[&summary.config.eval_workers]);

        if let Some(provenance) = &summary.provenance
            && provenance.completion.is_some()
        {
            self.line(words.base_model);
        }

        if let Some(data_set) = summary.data_set() {
            for line in texts.subject(&summary.model, data_set) {
                self.line(&line);
            }
            let subject = RunSubject::from_summary(Some(summary));
            let method = subject.shown_method().unwrap_or(texts.existing_programs);
            self.fill(texts.method, &[&report_line(method, NAME_CHARS_MAX)]);
        }
    }

    fn add_departures(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let Some(departures) = &summary.departures else {
            return;
        };

        let (heading, lines) = texts.departures(departures);
        self.heading(heading);
        for line in lines {
            self.line(&format!("  - {line}"));
        }
    }

    /// Adds Pass@1 and the points, followed by any reasons to doubt them.
    fn add_main_score(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let pass_at_1 = summary.pass_rate();
        if summary.stage.is_some() {
            self.line(&format!("  - {}", texts.later_stage));
        } else if summary.unjudged {
            self.line(&format!("  - {}", texts.unjudged));
        } else if let Some(range) = texts.pass_at_1_range(pass_at_1) {
            self.line(&format!("  - {range}"));
        } else {
            self.fill(texts.report.pass_at_1, &[&pass_at_1.text(2)]);
        }

        if let Some(line) = texts.official_score(summary.suites.as_ref()) {
            self.line(&line);
        }
        if let Some(line) = texts.uneven_samples_line(pass_at_1) {
            self.line(line);
        }
        if let Some(line) = texts.packages.points_line(summary.points, summary.points_range) {
            self.line(&line);
        }

        // These two kinds have their places further down.
        let mut findings = summary.findings();
        findings
            .retain(|found| !matches!(found.kind, CaveatKind::UncopiedValues | CaveatKind::EarlyFailures));
        for finding in &findings {
            self.add_caveat(finding, summary.lang);
        }
        for line in texts.answered_by.notes(&summary.answered_by) {
            self.line(&format!("  - {line}"));
        }
    }

    fn add_other_scores(&mut self, summary: &SummaryDocument, texts: &Texts) {
        for line in texts.pass_at_lines(&summary.pass_at_k, &summary.pass_at_k_range) {
            self.line(&line);
        }
        for line in texts.retry.lines(summary) {
            self.line(&format!("  - {line}"));
        }

        if let Some(judgeable) = &summary.judgeable {
            self.fill(texts.judgeable, &[&judgeable.text(1)]);
        }
        for line in texts.about_problems(&summary.rules()) {
            self.line(&format!("  - {line}"));
        }

        for line in texts
            .packages
            .categories(&summary.by_category, summary.rules().packages.is_some())
        {
            self.line(&line);
        }
        for line in texts.suites(summary.suites.as_ref()) {
            self.line(&line);
        }
        if let Some(line) = texts.harness_idioms(summary.harness_idioms.as_ref(), summary.pass_rate()) {
            self.line(&line);
        }

        self.fill_positive(texts.problems_joined, summary.problems_joined as u64);
        if summary.samples_uncopied > 0 {
            let uncopied = fill(texts.samples_uncopied, &[&summary.samples_uncopied]);
            self.line(&format!("  - {uncopied}"));
        }
    }

    fn add_times(&mut self, summary: &SummaryDocument, words: &ReportTexts) {
        // Compute in whole hundredths of a second, so that the parts add up to the total even for old files.
        let total = centiseconds(summary.time_cost.total);
        let generation = centiseconds(summary.time_cost.generation).min(total);

        self.fill(words.total_time, &[&seconds(total)]);
        self.fill(words.generation_time, &[&seconds(generation)]);
        self.fill(words.evaluation_time, &[&seconds(total - generation)]);
    }

    /// Adds the tokens and the cost of the calls, and the counts of patched programs, cut-off answers and repeated calls.
    fn add_calls(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let words = &texts.report;
        let tokens = &summary.token_usage;
        match tokens.total.known() {
            Some(total) => self.fill(words.tokens, &[&thousands(total)]),
            None => self.line(words.tokens_unknown),
        }
        if let Some(average) = tokens.average_per_problem.known() {
            self.fill(words.tokens_per_problem, &[&format!("{average:.0}")]);
        }

        self.fill_positive(words.calls_unaccounted, tokens.calls_unaccounted);
        for (template, calls) in [
            (words.broken, &tokens.broken_estimate),
            (words.lost, &tokens.lost),
            (words.reused, &tokens.reused),
        ] {
            if calls.calls > 0 {
                self.fill(template, &[&thousands(calls.total), &calls.calls]);
            }
        }

        if let Some(cost) = summary.exact_usd() {
            self.fill(words.cost, &[&format!("{cost:.4}")]);
        }
        if summary.cost.as_ref().is_some_and(|cost| cost.may_be_incomplete) {
            self.line(texts.cost_incomplete);
        }

        self.fill_positive(words.programs_patched, summary.programs_patched as u64);
        self.fill_positive(words.answers_cut_off, summary.answers_cut_off as u64);
        let repeated = summary.calls_repeated;
        if repeated.total > 0 {
            self.fill(
                words.calls_repeated,
                &[&repeated.total, &repeated.with_more_tokens],
            );
        }
    }

    fn add_rounds(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let rounds = summary.rounds.as_ref();
        for line in texts.rounds.lines(rounds, summary.total) {
            self.line(&line);
        }

        if rounds.is_some_and(|rounds| rounds.rounds_unreported) {
            self.line(&format!("  - {}", texts.diagnosis.rounds_unreported));
        }
        if rounds.is_some_and(|rounds| rounds.rounds_unrevised) {
            self.line(&format!("  - {}", texts.diagnosis.rounds_unrevised));
        }
    }

    fn add_failures(&mut self, summary: &SummaryDocument, texts: &Texts) {
        let words = &texts.failures;
        let failures = &summary.failures;

        if !failures.causes.is_empty() {
            self.heading(words.heading);
        }
        for line in words.causes(failures) {
            self.line(&format!("  - {line}"));
        }

        if let Some(warning) = &failures.warning {
            self.add_caveat(&Caveat::from_early_failures(warning), summary.lang);
        }
    }

    fn add_diagnosis(&mut self, summary: &SummaryDocument, texts: &Texts) {
        for section in texts.diagnosis.sections(summary, &texts.failures) {
            self.heading(&section.heading.text());
            for line in &section.lines {
                self.line(&format!("  - {}", line.text()));
            }
        }
    }

    fn add_caveat(&mut self, caveat: &Caveat, lang: ReportLanguage) {
        for line in caveat.report_lines(lang) {
            self.line(&format!("  ⚠️ {line}"));
        }
    }

    fn add_result(&mut self, result: &ProblemResult, words: &ReportTexts) {
        let name = report_line(&result.instance_id, NAME_CHARS_MAX);
        match result.outcome() {
            SampleOutcome::Error => {
                let message = result.error.as_ref().map_or("", |failure| &failure.message);
                self.fill(words.error, &[&name, &report_line(message, MESSAGE_CHARS_MAX)]);
            }
            SampleOutcome::NotJudgeable => self.fill(words.not_judgeable, &[&name]),
            SampleOutcome::Open => self.fill(words.unsettled, &[&name]),
            SampleOutcome::Passed => {
                self.fill(words.pass, &[&name, &accuracy(result.accuracy, PassStatus::Yes)]);
            }
            SampleOutcome::Failed => {
                let failed = fill(words.fail, &[&name, &accuracy(result.accuracy, PassStatus::No)]);
                self.line(&format!("{failed}{}", reason(result, words)));
            }
        }
    }

    /// Adds a sample's points on lines of their own, because scripts read the line above.
    fn add_points(&mut self, result: &ProblemResult, texts: &Texts) {
        let Some((points, max)) = result.points.zip(result.points_max) else {
            return;
        };
        let name = report_line(&result.instance_id, NAME_CHARS_MAX);
        self.fill(
            texts.packages.sample_points,
            &[&name, &number::points(points), &number::points(max)],
        );

        let groups: Vec<String> = result
            .groups
            .iter()
            .map(|group| format!("{} {}/{}", group.name, group.points, group.points_max))
            .collect();
        if !groups.is_empty() {
            let list = report_line(&groups.join(", "), GROUPS_CHARS_MAX);
            self.fill(texts.packages.group_points, &[&list]);
        }
    }

    /// Adds a line for `number`, unless it is 0.
    fn fill_positive(&mut self, template: Template<1>, number: u64) {
        if number > 0 {
            self.fill(template, &[&number]);
        }
    }

    fn heading(&mut self, heading: &str) {
        self.line("");
        self.line(heading);
    }

    fn line(&mut self, line: &str) {
        self.0.push_str(line);
        self.0.push('\n');
    }

    fn fill<const N: usize>(&mut self, template: Template<N>, values: &[&dyn Display; N]) {
        self.line(&fill(template, values));
    }
}

/// Summarises why a program failed, briefly enough for one line. Never includes the program's output.
fn reason(result: &ProblemResult, words: &ReportTexts) -> String {
    let tests = &result.test_results;
    if let Some((failed, test)) = result.first_failed() {
        let status = report_line(&test.status, STATUS_CHARS_MAX);
        let mut reason = fill(words.failed_test, &[&status, &(failed + 1), &tests.len()]);
        if result.skipped_tests > 0 {
            reason += &fill(words.skipped_tests, &[&result.skipped_tests]);
        }
        return reason;
    }

    match &result.stop_reason {
        Some(reason) if tests.is_empty() && result.test_count > 0 => {
            fill(words.no_program, &[&report_line(reason, STATUS_CHARS_MAX)])
        }
        Some(_) | None => String::new(),
    }
}

/// Formats `2026-02-09T15:30:45.705519` as `2026-02-09 15:30:45`.
fn to_the_second(iso: &str) -> String {
    let line = report_line(iso, MESSAGE_CHARS_MAX);
    let second = line.split('.').next().unwrap_or_default();
    second.replacen('T', " ", 1)
}

fn centiseconds(seconds: f64) -> u64 {
    (seconds * 100.0).round() as u64
}
