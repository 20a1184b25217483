//! Tests with HumanEval's programs and recorded sessions, which are read from the directory named by
//! `ROUNDHOUSE_SHARED`. Every fourth task is judged by default. If `ROUNDHOUSE_THOROUGH` is set, all tasks are judged.

use futures_util::StreamExt;
use roundhouse_answers::extraction::program;
use roundhouse_answers::signature::{ProvidedSignature, RequestedFunction};
use roundhouse_proto::FinishReason;
use roundhouse_tests::sweep::sample_or_whole;
use serde_json::Value;

use super::*;

/// Returns the tasks to judge.
fn tasks() -> Option<Vec<Value>> {
    let all = rows("HumanEval.jsonl")?;
    assert_eq!(all.len(), 164);
    Some(all.into_iter().step_by(sample_or_whole(4, 1)).collect())
}

fn rows(name: &str) -> Option<Vec<Value>> {
    let shared = roundhouse_tests::shared()?;
    let text = std::fs::read_to_string(shared.join("data/humaneval").join(name)).unwrap();
    Some(
        text.lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect(),
    )
}

/// Returns the indices of the rows whose programs pass.
async fn passing(rows: &[Value], program: impl Fn(&Value) -> String) -> Vec<usize> {
    let pool = pool();
    let reports = rows.iter().map(|row| {
        let text = |field: &str| row[field].as_str().unwrap();
        let code = format!("{}\n\ncheck(candidate)\n", text("test").trim_end());
        // The tests use the helper functions defined in the problem statement.
        let helpers = ProvidedSignature::parse(
            text("prompt"),
            text("entry_point"),
            roundhouse_proto::ExtractionVersion::CURRENT,
        )
        .preamble;
        let evaluation = evaluation(&program(row), text("entry_point"), &[&(helpers + &code)]);
        pool.evaluate(separate::separate(evaluation))
    });
    let reports: Vec<_> = futures_util::stream::iter(reports).buffered(4).collect().await;
    let passes = reports.into_iter().enumerate().filter_map(|(index, report)| {
        let result = &report.unwrap().cases[0];
        assert_ne!(result.verdict, Verdict::InternalError, "{}", result.stderr_tail);
        (result.verdict == Verdict::Accepted).then_some(index)
    });
    passes.collect()
}

fn joined(fields: &'static [&'static str]) -> impl Fn(&Value) -> String {
    move |row| fields.iter().map(|field| row[*field].as_str().unwrap()).collect()
}

#[tokio::test]
async fn canonical_human_eval_solutions_pass() {
    let Some(rows) = tasks() else {
        return;
    };
    let passing = passing(&rows, joined(&["prompt", "canonical_solution"])).await;
    assert_eq!(passing, (0..rows.len()).collect::<Vec<_>>());
    // No task passes if the function's body is left out.
    let empty = self::passing(&rows, |row| {
        format!("{}    pass\n", row["prompt"].as_str().unwrap())
    })
    .await;
    assert_eq!(empty, Vec::<usize>::new());
}

#[tokio::test]
async fn recorded_completions_match_published_verdicts() {
    let (Some(problems), Some(verdicts)) = (tasks(), rows("verdicts.jsonl")) else {
        return;
    };
    for name in ["sessions_doubao.jsonl", "sessions_gpt35.jsonl"] {
        let Some(sessions) = rows(name) else { return };
        let is_published = |row: &Value| {
            let same = |verdict: &&Value| verdict["file"] == name && verdict["task_id"] == row["task_id"];
            verdicts.iter().find(same).unwrap()["passed"] == true
        };
        let published: Vec<usize> = (0..problems.len())
            .filter(|index| is_published(&problems[*index]))
            .collect();
        let passing = passing(&problems, |row| {
            let same = |session: &&Value| session["task_id"] == row["task_id"];
            let session = sessions.iter().find(same).unwrap();
            judged(row, session["completion"].as_str().unwrap())
        });
        assert_eq!(passing.await, published, "{name}");
    }
}

/// Builds the program to judge from a model's reply to the problem in `row`.
fn judged(row: &Value, reply: &str) -> String {
    let (prompt, name) = (
        row["prompt"].as_str().unwrap(),
        row["entry_point"].as_str().unwrap(),
    );
    let signature = ProvidedSignature::parse(prompt, name, roundhouse_proto::ExtractionVersion::CURRENT);
    let function = RequestedFunction {
        name,
        signature: &signature,
    };
    let written = program(
        reply,
        Language::Python3,
        roundhouse_proto::ExtractionVersion::CURRENT,
        FinishReason::Stop,
        Some(function),
    );
    signature.complete(&written.unwrap(), name)
}

#[tokio::test]
async fn bare_body_is_completed_from_problem_statement() {
    let Some(rows) = tasks() else {
        return;
    };
    let body = |row: &Value| row["canonical_solution"].as_str().unwrap().to_owned();
    for row in &rows {
        let expected = format!("{}{}", row["prompt"].as_str().unwrap(), body(row));
        let lines = |program: &str| -> Vec<String> {
            let lines = program.lines().map(str::trim_end).filter(|line| !line.is_empty());
            lines.map(str::to_owned).collect()
        };
        assert_eq!(lines(&judged(row, &body(row))), lines(&expected));
    }
    let fenced = passing(&rows, |row| judged(row, &format!("```python\n{}```", body(row)))).await;
    assert_eq!(fenced.len(), rows.len());
    let without_indent = passing(&rows, |row| judged(row, body(row).trim())).await;
    assert_eq!(without_indent.len(), rows.len());
}
