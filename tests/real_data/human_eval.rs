//! Serves recorded HumanEval completions from a model server, and compares each task's verdict with the published one.

use std::collections::BTreeMap;
use std::fs;

use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, json, shared};
use serde_json::Value;

fn text<'a>(row: &'a Value, key: &str) -> &'a str {
    row[key].as_str().unwrap()
}

#[test]
fn completions_match_published_verdicts() {
    let Some(shared) = shared() else {
        return;
    };
    let data = shared.join("data/humaneval");
    let rows = |name: &str| -> Vec<Value> {
        let lines = fs::read_to_string(data.join(name)).unwrap();
        lines
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    };
    let problems = Vec::from_iter(rows("HumanEval.jsonl").into_iter().step_by(sample_or_whole(4, 1)));
    let ids: Vec<&str> = problems.iter().map(|problem| text(problem, "task_id")).collect();
    let published = rows("verdicts.jsonl");
    for (file, is_fenced) in [("sessions_doubao.jsonl", false), ("sessions_gpt35.jsonl", true)] {
        let sessions = rows(file);
        let completions: Vec<(String, String)> = problems
            .iter()
            .map(|problem| {
                let same = |session: &&Value| session["task_id"] == problem["task_id"];
                let completion = text(sessions.iter().find(same).unwrap(), "completion");
                let reply = match is_fenced {
                    true => format!("```python\n{completion}\n```"),
                    false => completion.to_owned(),
                };
                (text(problem, "prompt").trim().to_owned(), reply)
            })
            .collect();
        let server = ModelServer::start(move |request| {
            let asked = request.prompt();
            let (_, reply) = completions
                .iter()
                .find(|(prompt, _)| asked.contains(prompt))
                .unwrap();
            ScriptedResponse::Reply(Reply::text(reply.clone()))
        });
        let place = TestDir::new();
        let problems = data.join("HumanEval.jsonl");
        let flags = [
            "--model",
            "m",
            "--ids",
            &ids.join(","),
            "--method",
            "direct",
            "--workers",
            "4",
            "--base-url",
            &server.url(),
        ];
        let ran =
            place.coordinator(&[&["run", "--problems", problems.to_str().unwrap()][..], &flags].concat());
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        let summary = json(&place.run_dir().join("summary.json"));
        let results = summary["results"].as_array().unwrap();
        let verdicts: BTreeMap<&str, bool> = results
            .iter()
            .map(|result| (text(result, "source_id"), result["passed"] == true))
            .collect();
        let expected: BTreeMap<&str, bool> = published
            .iter()
            .filter(|verdict| verdict["file"] == file && ids.contains(&text(verdict, "task_id")))
            .map(|verdict| (text(verdict, "task_id"), verdict["passed"] == true))
            .collect();
        assert_eq!(verdicts, expected, "{file}");
        assert_eq!(summary["summary"]["programs_patched"], 0);
    }
}
