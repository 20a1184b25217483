//! `coordinator show RUN_DIR PROBLEM`: uses the files in the run directory to show why a program passed or failed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use roundhouse_core::views::summary::SampleWorkers;
use roundhouse_proto::KnownFault;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::evaluation::view::describe_passed;
use roundhouse_proto::problem::problem_name;
use roundhouse_proto::shell::shell_path;
use serde::Serialize;
use serde_json::Value;

use crate::client::live;
use crate::console::exit_code::{self, WithHint as _};
use crate::console::sections::{LINE_CHARS_MAX, failure, first_lines, numbered, section};
use crate::console::table::print_json_or;
use crate::run_search::one_run;
use crate::saved::runs::problem_files;
use roundhouse_results::files::evaluation::EvaluationView;
use roundhouse_results::files::method_rounds::split_log;
use roundhouse_results::files::run_dir::{ProblemReader, name};
use roundhouse_results::files::session::round_in_transcript;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::diagnosis::Belief;
use roundhouse_results::model::failures::FailureCause;
use roundhouse_results::model::run_data::{RunData, SampleTableRow};
use roundhouse_results::model::summary::SampleOutcome;
use roundhouse_results::sentences::EN;
use roundhouse_text::line::one_line;
use roundhouse_text::number;
use roundhouse_worker::generate::report_text;

/// The maximum number of lines to show from an input, a message, or stderr.
const LINES_MAX: usize = 20;
/// The same for a round's test report.
const REPORT_LINES_MAX: usize = 60;

/// Arguments of `coordinator show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// The run directory
    #[arg(value_name = "RUN_DIR")]
    run_dir: PathBuf,
    /// The problem: its directory name (`problem_003`), its number, or its id in the data set
    #[arg(value_name = "PROBLEM")]
    problem: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The details of a problem, read from its files.
#[derive(Debug, Default, Serialize)]
struct ProblemDetails {
    problem: String,
    statement: String,
    /// The test report or review of each round.
    rounds: Vec<String>,
    /// Whether the program of each round passed the tests that count, if the run has judged its rounds.
    #[serde(skip_serializing_if = "String::is_empty")]
    round_outcomes: String,
    program: String,
    /// What the method believed about that program.
    #[serde(skip_serializing_if = "Option::is_none")]
    belief: Option<Belief>,
    /// The evaluation result, or `None` if no program was judged.
    evaluation: Option<EvaluationView>,
    /// The standard input of the first failed test.
    input: Option<String>,
    /// The command that reruns the first failed test.
    command: Option<String>,
    /// The fault that the benchmark lists for this problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    known_fault: Option<KnownFault>,
    /// The sentence with which the statement allows several answers, if the program got a wrong answer without a checker.
    #[serde(skip_serializing_if = "Option::is_none")]
    free_choice: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    crash: Option<CrashDetails>,
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    workers: SampleWorkers,
    /// The problem's result, if the run has a summary yet.
    #[serde(skip)]
    row: Option<SampleTableRow>,
    #[serde(skip)]
    finished_method: Option<FinishedMethod>,
}

/// What an external method did before it gave its answer.
#[derive(Debug)]
struct FinishedMethod {
    /// The lines of the transcript.
    calls: Vec<Value>,
    /// Its program, or its whole answer if that has none.
    answer: String,
}

/// What an external method did before it crashed or was interrupted.
#[derive(Debug, Serialize)]
struct CrashDetails {
    /// The lines of the transcript.
    calls: Vec<Value>,
    tests: String,
    log: String,
}

impl CrashDetails {
    fn text(&self) -> String {
        let mut page = String::new();
        for (title, text) in [
            ("the method's test runs", &self.tests),
            ("the method's log", &self.log),
        ] {
            let lines: Vec<String> = text.lines().map(str::to_owned).collect();
            if !lines.is_empty() {
                page += &section(title, &lines);
            }
        }
        page
    }
}

/// Formats the beginning of each prompt and reply in the lines of a transcript, for the calls of one `round`. `None` selects
/// the calls whose round is unknown.
fn calls_text(calls: &[Value], round: Option<usize>) -> String {
    let prefix = round.map(|round| format!("round {round}: ")).unwrap_or_default();

    let mut page = String::new();
    for (number, call) in (1_usize..).zip(calls) {
        if round_in_transcript(call) != round {
            continue;
        }

        let text = |key: &str| call[key].as_str().unwrap_or_default();
        let role = one_line(text("speaker"), LINE_CHARS_MAX);
        for part in ["prompt", "reply"] {
            page += &section(
                &format!("{prefix}call {number} ({role}): {part}"),
                &first_lines(text(part), LINES_MAX),
            );
        }
    }
    page
}

/// Shows a problem.
pub fn run(args: &ShowArgs) -> anyhow::Result<()> {
    let run_dir = one_run(&args.run_dir)?;

    let files = ProblemReader::open(&run_dir)?;
    let summary = match live::details_of(&run_dir, "") {
        Some(details) => Ok(RunData::interim(details)),
        None => read_summary(&run_dir, &args.problem),
    };

    let by_number = args.problem.parse().ok().map(problem_name);
    let mut names = [args.problem.clone()].into_iter().chain(by_number);
    let shown = match names.find(|name| files.has(name)) {
        // An interrupted run has a problem's files, but no summary.
        Some(name) => ProblemDetails::read(&files, &name, summary.ok().as_ref())?,
        None => {
            let summary = summary?;
            ProblemDetails::read(&files, directory(&summary, args)?, Some(&summary))?
        }
    };

    print_json_or(args.json, &shown, &shown.text())
}

/// Reads the summary. An error explains why `problem` cannot be found without it.
fn read_summary(run_dir: &Path, problem: &str) -> anyhow::Result<RunData> {
    let path = run_dir.join(SUMMARY_FILE);
    let summary = match fs::read(&path) {
        Ok(summary) => summary,
        Err(error) if error.kind() == io::ErrorKind::NotFound && !run_dir.is_dir() => {
            return Err(
                exit_code::usage(format!("`{}` is not a run directory", run_dir.display()))
                    .hint("`coordinator fetch RUN` copies that of a coordinator here"),
            );
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => bail!(
            Diagnostic::new(format!(
                "`{}` has no files for `{}`, and no `{SUMMARY_FILE}` yet",
                run_dir.display(),
                one_line(problem, LINE_CHARS_MAX)
            ))
            .hint(format!(
                "if the run was interrupted, `coordinator report {}` writes its results so far",
                shell_path(run_dir)
            ))
        ),
        Err(error) => return Err(error).with_context(|| format!("read `{}`", path.display())),
    };
    RunData::parse(&summary, &[]).with_context(|| format!("read `{}`", path.display()))
}

/// Finds the name of a problem's directory by its id in the data set.
fn directory<'s>(summary: &'s RunData, args: &ShowArgs) -> anyhow::Result<&'s str> {
    let ShowArgs { run_dir, problem, .. } = args;
    match summary.rows.iter().find(|row| row.source_id == *problem) {
        Some(row) if name::check(&row.id).is_ok() => Ok(&row.id),
        Some(_) | None => Err(exit_code::usage(format!(
            "`{}` has no problem `{}`",
            run_dir.display(),
            one_line(problem, LINE_CHARS_MAX)
        ))),
    }
}

impl ProblemDetails {
    fn read(run: &ProblemReader, problem: &str, summary: Option<&RunData>) -> anyhow::Result<Self> {
        let mut files = problem_files::read(run, problem)?;

        // Until a run writes its reports, only its coordinator has the verdicts.
        let is_live = summary.is_some_and(|run| run.is_interim);
        if is_live && let Some(details) = live::details_of(run.run_dir(), problem) {
            files.evaluation = serde_json::from_slice(&details.evaluation).ok();
        }

        let input = files.failed_test.as_ref().and_then(|test| test["input"].as_str());
        let row = summary.and_then(|run| run.rows.iter().find(|row| row.id == problem));

        let crash = if files.crash_log.is_empty() {
            None
        } else {
            Some(CrashDetails {
                calls: problem_files::transcript(run, problem)?,
                tests: files.crash_tests,
                log: files.crash_log,
            })
        };

        let finished_method = match files.rounds.last() {
            Some(last) if crash.is_none() && summary.is_some_and(RunData::has_external_method) => {
                Some(FinishedMethod {
                    calls: problem_files::transcript(run, problem)?,
                    answer: last.program.clone(),
                })
            }
            Some(_) | None => None,
        };

        Ok(Self {
            crash,
            finished_method,
            problem: problem.to_owned(),
            input: input.map(str::to_owned),
            statement: files.statement,
            rounds: files.rounds.into_iter().map(|round| round.report).collect(),
            round_outcomes: row.map(|row| row.round_outcomes.clone()).unwrap_or_default(),
            program: files.program,
            belief: row.and_then(|row| row.diagnosis.belief),
            command: files.command,
            evaluation: files.evaluation,
            known_fault: summary.and_then(|run| run.fault_of(row?)),
            free_choice: files.free_choice,
            workers: row.map(|row| row.workers.clone()).unwrap_or_default(),
            row: row.cloned(),
        })
    }

    /// Formats the problem as text. The most important section comes last, so that it stays visible in a terminal.
    fn text(&self) -> String {
        let statement: Vec<String> = self.statement.lines().map(str::to_owned).collect();
        let mut page = section(&format!("{}: statement", self.problem), &statement);

        page += &self.rounds_text();
        if !self.round_outcomes.is_empty() {
            let lines: Vec<String> = self
                .round_outcomes
                .split(';')
                .enumerate()
                .map(|(round, outcome)| self.round_line(round, outcome))
                .collect();
            page += &section("rounds, judged like the final program", &lines);
        }

        if let Some(method) = &self.finished_method
            && self.row.as_ref().is_some_and(lacks_program)
            && !method.answer.is_empty()
        {
            page += &section("the method's answer", &first_lines(&method.answer, LINES_MAX));
        }
        page += &match &self.crash {
            Some(crash) => crash.text(),
            None => section("final program", &numbered(&self.program)),
        };
        if let Some(belief @ (Belief::Accepted | Belief::Rejected)) = self.belief {
            let line = format!("The final program was {}.", EN.diagnosis.belief(belief));
            page += &section("the method's own check", &[line]);
        }
        if let Some(fault) = &self.known_fault {
            page += &section("faulty problem", &[EN.known_fault(fault)]);
        } else if let Some(sentence) = &self.free_choice {
            page += &section("several answers", &[EN.failures.free_choice(sentence)]);
        }

        let groups = self.evaluation.iter().flat_map(|evaluation| &evaluation.groups);
        let lines: Vec<String> = groups
            .map(|group| {
                format!(
                    "{}: {} of {}",
                    one_line(&group.name, LINE_CHARS_MAX),
                    group.points,
                    group.points_max
                )
            })
            .collect();
        if !lines.is_empty() {
            page += &section("points by group", &lines);
        }

        page + &self.workers_section() + &self.verdict_section()
    }

    /// Formats each round's test report. An external method's calls come before the report of their round.
    fn rounds_text(&self) -> String {
        let calls: &[Value] = match (&self.crash, &self.finished_method) {
            (Some(crash), _) => &crash.calls,
            (None, Some(method)) => &method.calls,
            (None, None) => &[],
        };

        let mut page = calls_text(calls, None);
        for (round, file) in self.rounds.iter().enumerate() {
            page += &calls_text(calls, Some(round));

            let (report, log) = split_log(file);
            if !report.is_empty() {
                let report = report.trim_prefix(report_text::PREFIX);
                let title = format!("round {round}: test report");
                page += &section(&title, &first_lines(report, REPORT_LINES_MAX));
            }
            if let Some(log) = log {
                let lines: Vec<String> = log.lines().map(str::to_owned).collect();
                page += &section("the method's log", &lines);
            }
        }

        // A method that has crashed may have made calls for a round that never ended.
        page + &calls_text(calls, Some(self.rounds.len()))
    }

    fn workers_section(&self) -> String {
        let SampleWorkers {
            generation,
            evaluation,
        } = &self.workers;

        let mut lines = Vec::new();
        for (step, name) in [("generation", generation), ("evaluation", evaluation)] {
            if let Some(name) = name {
                lines.push(format!("{step}: {}", one_line(name, LINE_CHARS_MAX)));
            }
        }

        if lines.is_empty() {
            String::new()
        } else {
            section("workers", &lines)
        }
    }

    fn round_line(&self, round: usize, outcome: &str) -> String {
        let points = self.row.as_ref().and_then(|row| *row.round_points.get(round)?);
        match points {
            Some(points) => format!("round {round}: {outcome}, {} points", number::points(points)),
            None => format!("round {round}: {outcome}"),
        }
    }

    /// Formats the verdict with the first failed test, or the reason why there is no verdict.
    fn verdict_section(&self) -> String {
        let Some(evaluation) = &self.evaluation else {
            let (title, why) = self.without_evaluation();
            return section(title, &[why]);
        };

        let verdict = &evaluation.verdict;
        let score = match evaluation.points.zip(evaluation.points_max) {
            Some((points, max)) => format!("{points} of {max} points"),
            None => describe_passed(evaluation.passed, evaluation.skipped(), evaluation.total),
        };
        let first_failed = evaluation
            .tests
            .iter()
            .find(|test| Some(test.test) == evaluation.first_failed);
        let Some(test) = first_failed else {
            return section(&format!("{verdict}: {score}"), &[]);
        };

        let name = if test.name.is_empty() {
            &test.tier
        } else {
            &test.name
        };
        let title = format!(
            "{verdict} in test {} ({}); {score}",
            test.test,
            one_line(name, LINE_CHARS_MAX)
        );

        let mut lines = failure(test, self.input.as_deref(), LINES_MAX);
        if let Some(command) = &self.command {
            lines.push(format!("run it again: {command}"));
        }
        section(&title, &lines)
    }

    /// Explains why the problem has no test results. Returns a title and a sentence.
    fn without_evaluation(&self) -> (&'static str, String) {
        let author = if self.finished_method.is_some() {
            "method"
        } else {
            "model"
        };

        match &self.row {
            Some(row) if row.result == SampleOutcome::Error => ("infrastructure error", row.reason.clone()),
            Some(row) if row.result == SampleOutcome::Failed && row.tests == 0 => {
                ("failed", "the problem has no tests".to_owned())
            }
            Some(row) if lacks_program(row) => (
                "failed",
                format!("the {author} gave no complete program; stop reason: {}", row.reason),
            ),
            Some(row) if row.result == SampleOutcome::Open => {
                ("no test results", "the sample is not finished".to_owned())
            }
            None if self.crash.is_some() => ("no test results", "the sample is not finished".to_owned()),
            _ => (
                "no test results",
                "the run is unfinished or of an older release; `coordinator report RUN_DIR` writes the results that it has"
                    .to_owned(),
            ),
        }
    }
}

fn lacks_program(row: &SampleTableRow) -> bool {
    match row.cause {
        Some(cause) => matches!(cause, FailureCause::NoProgram | FailureCause::CutOff),
        // The summaries of older releases have only a stop reason.
        None => row.result == SampleOutcome::Failed && !row.reason.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::json;

    use super::*;

    #[test]
    fn problem_without_tests_is_not_blamed_on_the_model() {
        let row = SampleTableRow {
            result: SampleOutcome::Failed,
            reason: "round_limit".to_owned(),
            ..SampleTableRow::default()
        };
        let shown = ProblemDetails {
            row: Some(row),
            ..ProblemDetails::default()
        };
        let text = shown.text();
        assert!(
            text.ends_with("── failed\nthe problem has no tests\n\n"),
            "{text}"
        );
    }

    #[test]
    fn missing_program_is_recognised_without_a_cause() {
        let row = SampleTableRow {
            result: SampleOutcome::Failed,
            reason: "no_code".to_owned(),
            tests: 2,
            ..SampleTableRow::default()
        };
        let shown = ProblemDetails {
            row: Some(row),
            ..ProblemDetails::default()
        };
        let why = "the model gave no complete program; stop reason: no_code";
        assert_eq!(shown.without_evaluation(), ("failed", why.to_owned()));
    }

    #[test]
    fn failure_output_omits_control_characters() {
        let test = json!({"test": 1, "tier": "public", "verdict": "WA", "cpu_s": 0, "wall_s": 0, "memory_bytes": 0,
            "arguments": "1,\n2", "expected": "3", "returned": "4\u{1b}[2J"});
        let evaluation =
            json!({"verdict": "WA", "passed": 0, "total": 1, "first_failed": 1, "tests": [test]});
        let shown = ProblemDetails {
            evaluation: Some(serde_json::from_value(evaluation).unwrap()),
            ..ProblemDetails::default()
        };
        let text = shown.text();
        assert!(
            text.ends_with("\narguments 1, 2\nexpected 3\nreturned 4 [2J\n\n"),
            "{text}"
        );
    }
}
