//! The report of an external method's round: its calls, the method's opinion of its program, its test results and the log.
//!
//! The report is derived from the session's events and is never stored, so it has no effect on replays or on reuse.
//!
//! It lists a repeated test request once in each round, and does not list a request without a program or without tests.

use roundhouse_answers::assertion::expected_value;
use roundhouse_core::views::summary::{ProblemSummary, TestRunResult, TestRunSummary};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::evaluation::failed_case::FailedCase;
use roundhouse_proto::file_marks::{EMPTY_LOG, LOG_HEADING, METHOD_REPORT};
use roundhouse_proto::{
    Case, CaseResult, Digest, Payload, ProblemSpec, SessionEvent, SessionSettings, Tier, Verdict, task,
};
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::blobs::{BlobReader, text, unless_lost};
use super::error::ReportError;
use super::judged::{for_each_case_in, read_report};
use super::losses::content_or_note;
use super::session::TRANSCRIPT_FILE;
use super::test_runs::{EndedRound, are_public, as_the_method_sees, ended_rounds};

/// The maximum number of test runs that a round's report lists. It counts the others.
const RUNS_MAX: usize = 10;
/// The maximum number of failed tests that it describes for one test run.
const FAILURES_MAX: usize = 5;
/// It describes no further failed test once those descriptions have this many bytes.
const FAILURE_BYTES_MAX: usize = 8_000;

/// Splits the contents of a `report_iteration.txt` into the report and, in an external method's last round, the log. The
/// log is [`EMPTY_LOG`] if the method printed nothing.
pub fn split_log(file: &str) -> (&str, Option<&str>) {
    if !file.starts_with(METHOD_REPORT) {
        return (file, None);
    }

    // A program's output is indented, so it cannot imitate these lines.
    let mut line_start = 0;
    for line in file.split_inclusive('\n') {
        let (report, rest) = file.split_at(line_start);
        if let Some(log) = rest.strip_prefix(LOG_HEADING) {
            return (report.trim_end(), Some(log));
        }
        if line.trim_end() == EMPTY_LOG {
            return (report.trim_end(), Some(EMPTY_LOG));
        }
        line_start += line.len();
    }
    (file, None)
}

/// The finished rounds of one sample of an external method.
pub(super) struct MethodRounds<'a> {
    spec: &'a ProblemSpec,
    problem: &'a ProblemSummary,
    rounds: Vec<EndedRound>,
    blobs: &'a dyn BlobReader,
}

/// The tests that a program did not pass in one test run.
#[derive(Default)]
struct Failures {
    /// The descriptions of the first failed tests.
    described: Vec<String>,
    failed_count: usize,
    /// The number of tests that only collected output. The judge calls that a wrong answer.
    without_expectation_count: usize,
}

impl<'a> MethodRounds<'a> {
    /// Returns `None` for a built-in method.
    pub(super) fn new(
        settings: &SessionSettings,
        spec: &'a ProblemSpec,
        problem: &'a ProblemSummary,
        blobs: &'a dyn BlobReader,
    ) -> Option<Self> {
        settings.external.as_ref()?;
        Some(Self {
            spec,
            problem,
            rounds: ended_rounds(&problem.events),
            blobs,
        })
    }

    /// Returns the contents of a round's `report_iteration.txt`. `stored` is the report in the round's event.
    pub(super) fn report(&self, round: u32, stored: &Payload) -> Result<String, ReportError> {
        let mut report = self.describe_calls(round);
        match self.rounds.get(round as usize).and_then(|ended| ended.passed) {
            Some(true) => report += "It reported that this program passed.\n",
            Some(false) => report += "It reported that this program failed.\n",
            None => {}
        }

        match self.test_results(round)? {
            Some(results) => report += &format!("\n{results}"),
            None => report += "No test ran in this round.\n",
        }

        let stored = text(&content_or_note(
            stored,
            &self.spec.name,
            "report of a round",
            self.blobs,
        )?);
        let is_only_a_placeholder = stored.starts_with(METHOD_REPORT) && split_log(&stored).1.is_none();
        if !is_only_a_placeholder {
            report += &format!("\n{stored}");
        }
        Ok(report)
    }

    fn describe_calls(&self, round: u32) -> String {
        let mut earlier_count = 0;
        let mut call_count = 0;
        let mut roles: Vec<(&str, usize)> = Vec::new();
        for (its_round, event) in SessionEvent::with_rounds(&self.problem.events) {
            let SessionEvent::Said { speaker, role, .. } = event else {
                continue;
            };

            if its_round < round {
                earlier_count += 1;
            } else if its_round == round {
                call_count += 1;
                let role = role.as_deref().unwrap_or(speaker.as_ref());
                match roles.iter_mut().find(|(name, _)| *name == role) {
                    Some((_, count)) => *count += 1,
                    None => roles.push((role, 1)),
                }
            }
        }

        let lines = match call_count {
            0 => return format!("{METHOD_REPORT} made no call in this round.\n"),
            1 => format!("line {}", earlier_count + 1),
            _ => format!("lines {} to {}", earlier_count + 1, earlier_count + call_count),
        };
        let roles: Vec<String> = roles
            .iter()
            .map(|(role, count)| format!("{count} as {role}"))
            .collect();
        format!(
            "{METHOD_REPORT} made {} in this round: {} ({lines} of {TRANSCRIPT_FILE}).\n",
            counted(call_count, "call"),
            one_line(&roles.join(", "), NAME_CHARS_MAX)
        )
    }

    /// Describes the test runs of a round. Returns `None` if it has none, and its program has had none before.
    pub(super) fn test_results(&self, round: u32) -> Result<Option<String>, ReportError> {
        let program = self.rounds.get(round as usize).map(|ended| ended.program);
        let all_runs = &self.problem.test_runs;

        let mut paragraphs = self.describe_runs(round, program)?;

        let mut its_runs = all_runs.iter().filter(|run| Some(run.program) == program);
        if let Some(latest) = its_runs.rfind(|run| run.round <= round)
            && latest.round < round
        {
            paragraphs.push(format!(
                "Round {} has the test results of this program.\n",
                latest.round
            ));
        }

        Ok((!paragraphs.is_empty()).then(|| paragraphs.join("\n")))
    }

    /// Returns a paragraph for each listed test run, and one that counts the others. The runs of the round's `program` are
    /// listed first if there are too many, and among them the public tests and then the failures.
    fn describe_runs(&self, round: u32, program: Option<Digest>) -> Result<Vec<String>, ReportError> {
        let has_passed = |run: &TestRunSummary| run.result.as_ref().is_some_and(TestRunResult::is_pass);
        let in_round = self.problem.test_runs.iter().filter(|run| run.round == round);

        let mut listed: Vec<(usize, &TestRunSummary)> = (1..).zip(in_round).collect();
        listed.sort_by_key(|(_, run)| {
            let is_public = Some(run.cases) == self.spec.public_cases;
            (Some(run.program) != program, !is_public, has_passed(run))
        });
        let unlisted = listed.split_off(listed.len().min(RUNS_MAX));

        let mut bytes_left = FAILURE_BYTES_MAX;
        let mut described = Vec::new();
        for (number, run) in listed {
            described.push((number, self.describe_run(run, &mut bytes_left)?));
        }
        described.sort();

        let mut paragraphs: Vec<String> = described
            .into_iter()
            .map(|(number, text)| format!("Test run {number}: {text}"))
            .collect();
        if !unlisted.is_empty() {
            let passed_count = unlisted.iter().filter(|(_, run)| has_passed(run)).count();
            paragraphs.push(format!(
                "Not shown: {}, of which {passed_count} passed.\n",
                counted(unlisted.len(), "more test run")
            ));
        }
        Ok(paragraphs)
    }

    fn describe_run(&self, run: &TestRunSummary, bytes_left: &mut usize) -> Result<String, ReportError> {
        let program = self.name_program(run);
        let Some(result) = &run.result else {
            return Ok(format!("{program} got no result.\n"));
        };

        let TestRunResult { passed, total, .. } = *result;
        let is_public = are_public(self.spec, run.cases, self.blobs)?;
        let tests = if is_public {
            counted(total, "public test")
        } else {
            format!("{} that the method supplied", counted(total, "test"))
        };

        let failures = unless_lost(self.read_failures(run, result, bytes_left))?.unwrap_or_default();
        let mut text = match failures.without_expectation_count {
            0 => format!("{program} passed {passed} of {tests}.\n"),
            count => format!(
                "{program} ran on {tests}: {passed} passed, {} failed, and {count} had no expected output.\n",
                failures.failed_count
            ),
        };

        for line in failures.described.iter().flat_map(|failure| failure.lines()) {
            text += &format!("  {line}\n");
        }
        let undescribed_count = failures.failed_count - failures.described.len();
        if undescribed_count > 0 {
            text += &format!("  Not shown: {}.\n", counted(undescribed_count, "failed test"));
        }
        Ok(text)
    }

    /// Names the program of a test run by the latest round that has it, up to the run's own round.
    fn name_program(&self, run: &TestRunSummary) -> String {
        let so_far = self.rounds.iter().take(run.round as usize + 1);
        match so_far
            .enumerate()
            .rfind(|(_, ended)| ended.program == run.program)
        {
            Some((round, _)) if round == run.round as usize => "this round's program".to_owned(),
            Some((round, _)) => format!("the program of round {round}"),
            None => "another program".to_owned(),
        }
    }

    fn read_failures(
        &self,
        run: &TestRunSummary,
        result: &TestRunResult,
        bytes_left: &mut usize,
    ) -> Result<Failures, ReportError> {
        let mut failures = Failures::default();
        if result.is_pass() {
            return Ok(failures);
        }

        let report = read_report(self.spec, &result.report, self.blobs)?;
        let mut has_compile_error = false;
        for_each_case_in(self.spec, run.cases, self.blobs, |index, case| {
            let result = report.cases.get(index as usize);
            let Some(result) = result.filter(|result| result.verdict != Verdict::Accepted) else {
                return;
            };
            if self.only_collects_output(&case, result) {
                failures.without_expectation_count += 1;
                return;
            }

            failures.failed_count += 1;
            let is_news = !result.not_run && !has_compile_error;
            let has_room = failures.described.len() < FAILURES_MAX && *bytes_left > 0;
            if has_room && (is_news || failures.described.is_empty()) {
                let description = self.describe_failure(&case, result);
                *bytes_left = bytes_left.saturating_sub(description.len());
                failures.described.push(description);
            }
            has_compile_error |= result.verdict == Verdict::CompileError;
        })?;
        Ok(failures)
    }

    fn only_collects_output(&self, case: &Case, result: &CaseResult) -> bool {
        let is_own_input = self.spec.task.is_stdio() && case.tier == Tier::Generated;
        is_own_input && case.expected.is_empty() && result.verdict == Verdict::WrongAnswer
    }

    fn describe_failure(&self, case: &Case, result: &CaseResult) -> String {
        let (input, expected_output) = as_the_method_sees(case);
        let input = text(input);

        let (input, expected) = if self.spec.task.is_stdio() {
            (input.as_str(), Some(text(expected_output)))
        } else {
            (task::code_of(&input), expected_value(&input))
        };

        let failed = FailedCase {
            number: result.case as usize + 1,
            input,
            expected: expected.as_deref(),
            label: "",
            result,
        };
        failed.describe()
    }
}
