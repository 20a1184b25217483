//! Reads the files of a problem in a run directory, for `show` and the pages.

use anyhow::Context;
use roundhouse_dataset::quarantine::reason::free_choice_in;
use roundhouse_proto::checker::CheckerFile;
use roundhouse_proto::shell::shell_path;
use roundhouse_proto::{Language, Verdict};
use serde_json::Value;

use roundhouse_results::files::evaluation::{EVALUATION_FILE, EvaluationView, FAILED_TEST_FILE};
use roundhouse_results::files::run_dir::ProblemReader;
use roundhouse_results::files::session::{CRASH_LOG_FILE, CRASH_TESTS_FILE, STATEMENT_FILE, TRANSCRIPT_FILE};
use roundhouse_results::output::pages::problem::{ProblemFiles, RoundFiles};

/// How much of a statement is read for a list of problems, in bytes.
const BEGINNING_BYTES: usize = 2 << 10;

/// Reads all files of a problem except its transcript. `problem` is the name of its directory.
pub(crate) fn read(run: &ProblemReader, problem: &str) -> anyhow::Result<ProblemFiles> {
    let dir = run.run_dir().join(problem);
    let text = |file: &str| run.text(problem, file);

    let (judged, language) = program(run, problem, "final_solution")?;
    let evaluation = text(EVALUATION_FILE)?
        .map(|text| serde_json::from_str(&text))
        .transpose()
        .with_context(|| format!("read `{}`", dir.join(EVALUATION_FILE).display()))?;
    let failed_test: Option<Value> =
        text(FAILED_TEST_FILE)?.and_then(|line| serde_json::from_str(&line).ok());
    let has_input = failed_test.as_ref().is_some_and(|test| test["input"].is_string());
    let rounds = read_rounds(run, problem)?;

    let statement = text(STATEMENT_FILE)?.unwrap_or_default();
    let free_choice = if is_wrong_without_checker(evaluation.as_ref(), failed_test.as_ref()) {
        free_choice_in(&statement).map(str::to_owned)
    } else {
        None
    };

    Ok(ProblemFiles {
        statement,
        free_choice,
        program: judged,
        language,
        evaluation,
        command: has_input.then(|| rerun_command(run, problem)),
        failed_test,
        rounds,
        transcript: Vec::new(),
        crash_log: text(CRASH_LOG_FILE)?.unwrap_or_default(),
        crash_tests: text(CRASH_TESTS_FILE)?.unwrap_or_default(),
    })
}

/// Whether a built-in comparator has found a wrong answer. The failed test names a checker by its file, and a contest
/// package has no such test.
fn is_wrong_without_checker(evaluation: Option<&EvaluationView>, failed_test: Option<&Value>) -> bool {
    let is_wrong = evaluation.is_some_and(|view| view.verdict == Verdict::WrongAnswer.to_string());
    let rule = failed_test.and_then(|test| test["comparator"].as_str());
    is_wrong && rule.is_some_and(|rule| CheckerFile::parse(rule).is_none())
}

/// Reads the files of each round, up to the first round that has no report.
fn read_rounds(run: &ProblemReader, problem: &str) -> anyhow::Result<Vec<RoundFiles>> {
    let mut rounds = Vec::new();
    loop {
        let round = format!("round_{}", rounds.len());
        let Some(report) = run.text(problem, &format!("{round}/report_iteration.txt"))? else {
            return Ok(rounds);
        };

        let (program, _) = program(run, problem, &format!("{round}/code_iteration"))?;
        let tests = run
            .text(problem, &format!("{round}/tests_raw.txt"))?
            .unwrap_or_default();
        rounds.push(RoundFiles {
            program,
            report,
            tests,
        });
    }
}

/// Returns the shell command that reruns a problem's first failed test. It first unpacks the test if necessary.
fn rerun_command(run: &ProblemReader, problem: &str) -> String {
    let cases = run.run_dir().join(problem).join(FAILED_TEST_FILE);
    let file = shell_path(&cases);
    if cases.exists() {
        return format!("worker judge --cases {file}");
    }

    let run_dir = shell_path(run.run_dir());
    format!("coordinator report {run_dir} --files all >/dev/null && worker judge --cases {file}")
}

/// Reads the beginning of a problem's statement. It is empty if the file cannot be read, since the problem's own page
/// reports the error.
pub(crate) fn statement_beginning(run: &ProblemReader, problem: &str) -> String {
    if !run.has(problem) {
        return String::new();
    }

    match run.beginning(problem, STATEMENT_FILE, BEGINNING_BYTES) {
        Ok(Some(text)) => text,
        Ok(None) | Err(_) => String::new(),
    }
}

/// Reads the model responses from a problem's transcript.
pub(crate) fn transcript(run: &ProblemReader, problem: &str) -> anyhow::Result<Vec<Value>> {
    let text = run.text(problem, TRANSCRIPT_FILE)?.unwrap_or_default();
    let lines = text.lines();
    Ok(lines.filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// Reads the program whose file name without the extension is `stem`, and finds its language by the extension. The
/// program is empty if no such file exists.
fn program(run: &ProblemReader, problem: &str, stem: &str) -> anyhow::Result<(String, Option<Language>)> {
    let Some(extension) = run.extension_of(problem, stem)? else {
        return Ok(Default::default());
    };

    let language = Language::all()
        .iter()
        .copied()
        .find(|language| language.extension() == extension);
    let text = run.text(problem, &format!("{stem}.{extension}"))?;
    Ok((text.unwrap_or_default(), language))
}
