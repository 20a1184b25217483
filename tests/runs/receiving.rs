//! Tests that third-party tools can read the exports and get the run's score from them. `receive.py` invokes each tool.

use std::fs;
use std::path::PathBuf;

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, json, workspace, write_rows};
use serde_json::{Value, json};

use super::evaluating::{function_task, run};

/// A test directory, and a Python interpreter that has the packages in `tests/requirements-exports.txt`.
struct ExportTools {
    place: TestDir,
    python: PathBuf,
}

impl ExportTools {
    fn new() -> Option<Self> {
        let what = "Python with the packages of tests/requirements-exports.txt";
        Some(Self {
            python: Need::EXPORT_TOOLS.variable("ROUNDHOUSE_INSPECT", what)?.into(),
            place: TestDir::new(),
        })
    }

    /// Exports the test directory's only run, and runs `tool` on the export.
    fn start(&self, format: &str, output: &str, tool: &str) -> ProcessOutput {
        let run_dir = self.place.run_dir();
        let export = [
            "export",
            run_dir.to_str().unwrap(),
            "--to",
            format,
            "--output",
            output,
        ];
        let exported = self.place.coordinator(&export);
        assert_eq!(exported.code, Some(0), "{}", exported.stderr);
        let mut command = self.place.command(&self.python);
        command
            .arg(workspace().join("tests/runs/receive.py"))
            .args([tool, output]);
        for variable in ["XDG_CACHE_HOME", "XDG_DATA_HOME"] {
            command.env(variable, self.place.path());
        }
        ProcessOutput::of(command.output().unwrap())
    }

    /// Returns the JSON summary that `tool` extracts from the export.
    fn read(&self, format: &str, output: &str, tool: &str) -> Value {
        let ran = self.start(format, output, tool);
        assert_eq!(ran.code, Some(0), "{}{}", ran.stdout, ran.stderr);
        serde_json::from_str(ran.stdout.lines().last().unwrap()).unwrap()
    }

    /// Runs two problems against a model that rejects the `temperature` parameter and solves only the first problem.
    fn run_model(&self) {
        let server = ModelServer::start(|request| match request.body.get("temperature") {
            Some(_) => ScriptedResponse::refusal(
                400,
                "unsupported_parameter",
                "Unsupported parameter: 'temperature' is not supported with this model.",
            ),
            None => ScriptedResponse::text("Here\u{2028}it is.\n```python\ndef f(x):\n    return x + 1\n```"),
        });
        write_rows(
            &self.place,
            "problems.jsonl",
            &[function_task(1), function_task(2)],
        );
        let command =
            "run --problems problems.jsonl --method direct --model qwen3:8b --max-tokens 900 --base-url";
        let url = server.url();
        let ran = self
            .place
            .coordinator(&Vec::from_iter(command.split(' ').chain([url.as_str()])));
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    }

    /// Edits summary.json to look as if the run stopped before its second problem.
    fn make_unfinished(&self) {
        let path = self.place.run_dir().join("summary.json");
        let mut summary = json(&path);
        summary["results"][1]["outcome"] = "open".into();
        summary["results"][1]["stop_reason"] = Value::Null;
        fs::write(path, summary.to_string()).unwrap();
    }
}

#[test]
fn inspect_tool_reads_the_exported_log() {
    let Some(tools) = ExportTools::new() else {
        return;
    };
    tools.run_model();
    let parameters = json!({"max_tokens": 900, "top_p": 0.95});
    let events = ["model", "score"];
    assert_eq!(
        tools.read("inspect", "logs/", "inspect"),
        json!({"status": "success", "accuracy": [0.5], "parameters": parameters, "scores": ["C", "I"], "events": events})
    );
    tools.make_unfinished();
    assert_eq!(
        tools.read("inspect", "logs/", "inspect"),
        json!({"status": "error", "accuracy": [], "parameters": parameters, "scores": ["C"], "events": events})
    );
}

#[test]
fn every_eval_ever_tool_accepts_the_export() {
    let Some(tools) = ExportTools::new() else {
        return;
    };
    tools.run_model();
    let expected =
        |name: &str| json!({"scores": {name: 0.5}, "parameters": {"max_tokens": 900, "top_p": 0.95}});
    let read = || tools.read("every-eval-ever", "store/", "every_eval_ever");
    assert_eq!(read(), expected("HumanEval"));
    tools.make_unfinished();
    assert_eq!(read(), expected("HumanEval (unfinished)"));
}

#[test]
fn human_eval_computes_same_score() {
    let Some(tools) = ExportTools::new() else {
        return;
    };
    let samples = [
        "def f(x):\n    return same(x) + 1\n",
        "",
        "from __future__ import annotations\ndef f(x: Number):\n    return same(x) + 1\n",
        "def f(x):\n    return x\n",
    ];
    let samples = samples.map(|program| json!({"task_id": "HumanEval/1", "solution": program}));
    run(&tools.place, &[function_task(1)], &samples);
    assert_eq!(
        tools.read("parquet", "results.parquet", "parquet"),
        json!({"passed": [true, false, true, false], "run_finished": vec![true; 4]})
    );
    assert_eq!(tools.read("samples", "out.jsonl", "human_eval"), 0.5);
    tools.make_unfinished();
    let refused = tools.start("samples", "out.jsonl", "human_eval");
    assert!(
        refused.stderr.contains("KeyError: 'completion'"),
        "{}",
        refused.stderr
    );
}

#[test]
fn evalplus_recognises_mbpp_tasks() {
    let Some(tools) = ExportTools::new() else {
        return;
    };
    let reference = "def f(x):\n    return x + 1\n";
    let of_hub = json!({
        "task_id": 11, "prompt": "Add one.", "code": reference, "test_list": ["assert f(1) == 2"], "test": "assert f(2) == 3",
    });
    let samples = ["f = lambda x: 1 + x\n", ""].map(|program| json!({"task_id": 11, "solution": program}));
    run(&tools.place, &[of_hub], &samples);
    let of_evalplus = json!({
        "task_id": "Mbpp/11", "prompt": "", "contract": "", "entry_point": "f", "canonical_solution": reference,
        "base_input": [[1]], "plus_input": [[2]], "atol": 0,
    });
    write_rows(&tools.place, "problems.jsonl", &[of_evalplus]);
    assert_eq!(
        tools.read("samples", "out.jsonl", "evalplus"),
        json!({"Mbpp/11": ["pass", "fail"]})
    );
    tools.make_unfinished();
    let refused = tools.start("samples", "unfinished.jsonl", "evalplus");
    assert!(
        refused.stderr.contains("No completion or solution"),
        "{}",
        refused.stderr
    );
}
