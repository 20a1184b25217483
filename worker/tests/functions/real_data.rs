//! HumanEval's programs and recorded sessions, where a directory of them is named by `ROUNDHOUSE_SHARED`: one of four
//! tasks, and in a thorough test all.

use futures_util::StreamExt;
use roundhouse_proto::FinishReason;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_worker::generate::extraction::program;
use roundhouse_worker::generate::signature::{Function, Signature};
use serde_json::Value;

use super::*;

/// The tasks that are judged.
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

/// Which rows' programs pass, by their places.
async fn passing(rows: &[Value], program: impl Fn(&Value) -> String) -> Vec<usize> {
    let pool = pool();
    let reports = rows.iter().map(|row| {
        let text = |field: &str| row[field].as_str().unwrap();
        let code = format!("{}\n\ncheck(candidate)\n", text("test").trim_end());
        // The helpers of the tests are those of the statement.
        let helpers = Signature::of(text("prompt"), text("entry_point")).preamble;
        let evaluation = evaluation(&program(row), text("entry_point"), &[&(helpers + &code)]);
        pool.evaluate(separate::separate(evaluation))
    });
    let reports: Vec<_> = futures_util::stream::iter(reports).buffered(4).collect().await;
    let passes = reports.into_iter().enumerate().filter_map(|(place, report)| {
        let result = &report.unwrap().cases[0];
        assert_ne!(result.verdict, Verdict::InternalError, "{}", result.stderr_tail);
        (result.verdict == Verdict::Accepted).then_some(place)
    });
    passes.collect()
}

fn joined(fields: &'static [&'static str]) -> impl Fn(&Value) -> String {
    move |row| fields.iter().map(|field| row[*field].as_str().unwrap()).collect()
}

#[tokio::test]
async fn every_canonical_solution_of_human_eval_passes() {
    let Some(rows) = tasks() else {
        return;
    };
    let passing = passing(&rows, joined(&["prompt", "canonical_solution"])).await;
    assert_eq!(passing, (0..rows.len()).collect::<Vec<_>>());
    // And none does without its body.
    let empty = self::passing(&rows, |row| {
        format!("{}    pass\n", row["prompt"].as_str().unwrap())
    })
    .await;
    assert_eq!(empty, Vec::<usize>::new());
}

#[tokio::test]
async fn recorded_completions_get_their_published_verdicts() {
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
            .filter(|place| is_published(&problems[*place]))
            .collect();
        let passing = passing(&problems, |row| {
            let same = |session: &&Value| session["task_id"] == row["task_id"];
            let session = sessions.iter().find(same).unwrap();
            judged(row, session["completion"].as_str().unwrap())
        });
        assert_eq!(passing.await, published, "{name}");
    }
}

/// The program that is judged for a reply to a row's problem.
fn judged(row: &Value, reply: &str) -> String {
    let (prompt, name) = (
        row["prompt"].as_str().unwrap(),
        row["entry_point"].as_str().unwrap(),
    );
    let signature = Signature::of(prompt, name);
    let function = Function {
        name,
        signature: &signature,
    };
    let written = program(reply, Language::Python3, FinishReason::Stop, Some(function));
    signature.complete(&written.unwrap(), name)
}

#[tokio::test]
async fn reply_of_nothing_but_a_body_is_made_whole_by_the_statement() {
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
