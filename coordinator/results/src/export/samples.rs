//! Exports `samples.jsonl` for human-eval, EvalPlus and `coordinator evaluate`, with one row per sample.
//!
//! A sample that has not been generated gets a row without a program. This is deliberate, because all three tools
//! reject such a row. If the program were empty, they would count it as wrong. If the row were missing, they would
//! compute a score from fewer samples.

use roundhouse_core::run::DataSet;
use roundhouse_proto::amounts::plural;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::{ExportOutput, ExportedRun, ExportedSample, json_lines};

pub(super) fn export(run: &ExportedRun) -> ExportOutput {
    let data_set = DataSet::deserialize(&run.summary.provenance["data_set"]).ok();
    let id_prefix = data_set
        .and_then(|data_set| data_set.rules().id_prefix.clone())
        .unwrap_or_default();
    let subject = run.subject();
    let rows = run.results.iter().map(|sample| {
        let mut row = row(run, sample, &id_prefix);
        (row["model"], row["benchmark"]) = (json!(subject.model), json!(subject.benchmark));
        row
    });
    let mut exported = ExportOutput::file("samples.jsonl", json_lines(rows));
    let missing = run.results.iter().filter(|sample| !is_generated(sample)).count();
    if missing > 0 {
        exported.warnings.push(format!(
            "{missing} {} no program, so the tools that read the file refuse it; finish the run first",
            plural(missing, "row has", "rows have")
        ));
    }
    exported
}

/// Whether generation has ended. If generation failed, the program is just a comment, which fails every test.
fn is_generated(sample: &ExportedSample) -> bool {
    sample.has_verdict() || sample.stop_reason.is_some()
}

fn row(run: &ExportedRun, sample: &ExportedSample, id_prefix: &str) -> Value {
    let mut row = json!({"task_id": task_id(sample, id_prefix)});
    if is_generated(sample) {
        row["solution"] = sample.code.as_str().into();
        row["completion"] = completion(&sample.code).into();
    }
    if !sample.has_verdict() {
        row["outcome"] = sample.outcome.as_str().into();
    }
    if !sample.patched.is_empty() {
        row["patched"] = sample.patched.as_slice().into();
    }
    let language = run.summary.provenance["language"].as_str();
    if let Some(language) = language.filter(|language| !matches!(*language, "" | "python3")) {
        row["language"] = language.into();
    }
    row
}

/// Returns the id that the benchmark's own tools use. For example, `11` in MBPP or in the Hugging Face copy of MBPP+
/// becomes `Mbpp/11`.
fn task_id(sample: &ExportedSample, prefix: &str) -> String {
    match sample.task().parse::<u32>() {
        Ok(number) if !prefix.is_empty() => format!("{prefix}{number}"),
        _ => sample.task().to_owned(),
    }
}

/// Adapts a complete program for human-eval. That tool prepends the prompt, which would break a `from __future__`
/// import, so a program with such an import is wrapped in `exec`.
fn completion(program: &str) -> String {
    match program.lines().any(|line| line.starts_with("from __future__")) {
        // A JSON string is also a valid Python string literal.
        true => format!("exec({})\n", Value::from(program)),
        false => program.to_owned(),
    }
}
