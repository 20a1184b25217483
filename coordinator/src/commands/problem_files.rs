//! Reads the files of a problem in a run directory.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use anyhow::Context;
use roundhouse_proto::Language;
use serde_json::Value;

use crate::spec::model_servers::shell_word;
use roundhouse_results::pages::problem::{ProblemFiles, RoundFiles};
use roundhouse_results::report::evaluation::{EVALUATION_FILE, FAILED_TEST_FILE};
use roundhouse_results::report::session::{STATEMENT_FILE, TRANSCRIPT_FILE};
use roundhouse_results::run_dir::name;
use roundhouse_storage::disk::if_found;

/// How much of a statement is read for a list of problems, in bytes.
const BEGINNING_BYTES: u64 = 2 << 10;

/// Whether `problem` is a problem directory of the run. Samples after the first are stored in subdirectories of their
/// problem's directory.
pub(super) fn is_problem(run_dir: &Path, problem: &str) -> bool {
    problem.split('/').all(|part| name::check(part).is_ok())
        && run_dir.join(problem).join(STATEMENT_FILE).is_file()
}

/// Reads all files of a problem except its transcript. `problem` is the name of its directory.
pub(super) fn read(run_dir: &Path, problem: &str) -> anyhow::Result<ProblemFiles> {
    let dir = run_dir.join(problem);
    let (judged, language) = program(&dir, "final_solution")?;
    let file = dir.join(EVALUATION_FILE);
    let evaluation = text(&file)?.map(|text| serde_json::from_str(&text)).transpose();
    let evaluation = evaluation.with_context(|| format!("read `{}`", file.display()))?;
    let failed = dir.join(FAILED_TEST_FILE);
    let failed_test: Option<Value> = text(&failed)?.and_then(|line| serde_json::from_str(&line).ok());
    let has_input = failed_test.as_ref().is_some_and(|test| test["input"].is_string());
    let cases = shell_word(&failed.display().to_string());
    let mut rounds = Vec::new();
    loop {
        let dir = dir.join(format!("round_{}", rounds.len()));
        let Some(report) = text(&dir.join("report_iteration.txt"))? else {
            break;
        };
        rounds.push(RoundFiles {
            program: program(&dir, "code_iteration")?.0,
            report,
            tests: text(&dir.join("tests_raw.txt"))?.unwrap_or_default(),
        });
    }
    Ok(ProblemFiles {
        statement: text(&dir.join(STATEMENT_FILE))?.unwrap_or_default(),
        program: judged,
        language,
        evaluation,
        command: has_input.then(|| format!("worker judge --cases {cases}")),
        failed_test,
        rounds,
        transcript: Vec::new(),
    })
}

/// Reads the beginning of a problem's statement. It is empty if the file cannot be read.
pub(super) fn statement_beginning(run_dir: &Path, problem: &str) -> String {
    let mut bytes = Vec::new();
    if is_problem(run_dir, problem) {
        let file = File::open(run_dir.join(problem).join(STATEMENT_FILE));
        // The problem's own page reports the error.
        let _ = file.and_then(|file| file.take(BEGINNING_BYTES).read_to_end(&mut bytes));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Reads the model responses from a problem's transcript.
pub(super) fn transcript(run_dir: &Path, problem: &str) -> anyhow::Result<Vec<Value>> {
    let text = text(&run_dir.join(problem).join(TRANSCRIPT_FILE))?.unwrap_or_default();
    let lines = text.lines();
    Ok(lines.filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// Reads the program whose file stem is `name`, and finds its language by the extension. The program is empty if no
/// such file exists.
fn program(dir: &Path, name: &str) -> anyhow::Result<(String, Option<Language>)> {
    let mut files = fs::read_dir(dir)
        .with_context(|| format!("read `{}`", dir.display()))?
        .flatten()
        .map(|entry| entry.path());
    let Some(path) = files.find(|path| path.file_stem().is_some_and(|stem| stem == name)) else {
        return Ok(Default::default());
    };
    let mut languages = Language::all().iter().copied();
    let language = languages.find(|language| {
        path.extension()
            .is_some_and(|found| found == language.extension())
    });
    Ok((text(&path)?.unwrap_or_default(), language))
}

/// Reads a file as text, or returns `None` if it does not exist.
fn text(path: &Path) -> anyhow::Result<Option<String>> {
    let bytes = if_found(fs::read(path)).with_context(|| format!("read `{}`", path.display()))?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}
