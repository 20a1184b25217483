//! Exports `samples.jsonl` for human-eval, EvalPlus and `coordinator evaluate`, with one row per sample.
//!
//! A sample that has not been generated gets a row without a program. This is deliberate, because all three tools
//! reject such a row. If the program were empty, they would count it as wrong. If the row were missing, they would
//! compute a score from fewer samples.

use std::collections::BTreeMap;

use roundhouse_proto::Digest;
use roundhouse_proto::amounts::plural;
use serde_json::{Value, json};

use super::{ExportOutput, ExportedRun, ProblemResult, SummaryError, SummaryFile, json_lines};
use crate::model::summary::SampleOutcome;

pub(super) fn export(run: &ExportedRun) -> ExportOutput {
    let id_prefix = run.summary.rules().id_prefix.clone().unwrap_or_default();
    let subject = run.subject();
    let rows = run.results.iter().map(|sample| {
        let mut row = row(run, sample, &id_prefix);
        row["model"] = json!(subject.model);
        row["benchmark"] = json!(subject.benchmark);
        sample.with_copy_marks(row)
    });
    let mut exported = ExportOutput::file("samples.jsonl", json_lines(rows));

    let missing = run
        .results
        .iter()
        .filter(|sample| program(sample).is_none())
        .count();
    if missing > 0 {
        exported.warnings.push(format!(
            "{missing} {} no program, so the tools that read the file refuse it; finish the run first",
            plural(missing, "row has", "rows have")
        ));
    }
    exported
}

/// Returns the samples in a summary.json as the rows that `coordinator evaluate` judges again. A sample that has not been
/// generated has no `code`.
///
/// # Errors
/// Fails if the input is not a valid summary.json or was written by a newer release.
pub fn rows_of_summary(bytes: &[u8]) -> Result<Vec<Value>, SummaryError> {
    let SummaryFile { summary, results } = SummaryFile::parse(bytes)?;
    let known = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let language = summary.provenance.and_then(|run| known(&run.language));

    let row = |result: ProblemResult| {
        let outcome = if result.counts_as_failed {
            SampleOutcome::Failed
        } else {
            result.outcome()
        };
        json!({
            "instance_id": result.instance_id, "source_id": known(&result.source_id), "code": program(&result),
            "outcome": outcome, "patched": result.patched, "language": language,
        })
    };
    Ok(results.into_iter().map(row).collect())
}

/// Returns the hash of each problem in a summary.json by its id, as far as the file has recorded them.
pub fn problem_hashes(bytes: &[u8]) -> BTreeMap<String, Digest> {
    let results = SummaryFile::parse(bytes)
        .into_iter()
        .flat_map(|file| file.results);
    results
        .filter_map(|result| Some((result.source_id, result.problem_sha256?)))
        .collect()
}

fn row(run: &ExportedRun, sample: &ProblemResult, id_prefix: &str) -> Value {
    let mut row = json!({"task_id": task_id(sample, id_prefix)});
    if let Some(program) = program(sample) {
        row["solution"] = program.into();
        // A harness for infilling would put the whole program into the gap.
        if run.summary.provenance.as_ref().is_none_or(|run| !run.has_gaps) {
            row["completion"] = completion(program).into();
        }
    }

    if !sample.is_scored() {
        row["outcome"] = json!(sample.outcome());
    }
    if !sample.patched.is_empty() {
        row["patched"] = sample.patched.as_slice().into();
    }

    let language = run.recorded(|run| &run.language);
    if !matches!(language, "" | "python3") {
        row["language"] = language.into();
    }
    row
}

/// Returns a sample's program. If its error counts as failed, that is a comment, so that the sample fails again.
fn program(sample: &ProblemResult) -> Option<&str> {
    if sample.counts_as_failed {
        sample.code.as_deref()
    } else {
        sample.program()
    }
}

/// Returns the id that the benchmark's own tools use. For example, `11` in MBPP or in the Hugging Face copy of MBPP+
/// becomes `Mbpp/11`.
fn task_id(sample: &ProblemResult, prefix: &str) -> String {
    match sample.task().parse::<u32>() {
        Ok(number) if !prefix.is_empty() => format!("{prefix}{number}"),
        _ => sample.task().to_owned(),
    }
}

/// Adapts a complete program for human-eval. That tool prepends the prompt, which would break a `from __future__`
/// import, so a program with such an import is wrapped in `exec`.
fn completion(program: &str) -> String {
    if program.lines().any(|line| line.starts_with("from __future__")) {
        // A JSON string is also a valid Python string literal.
        format!("exec({})\n", Value::from(program))
    } else {
        program.to_owned()
    }
}
