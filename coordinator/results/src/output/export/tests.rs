//! Tests each export format on a run that has a failed problem, a program that looks like a spreadsheet formula, and a
//! problem without a verdict.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::RowAccessor;
use serde_json::json;
use tempfile::TempDir;

use super::*;

/// The fixed timestamp that all exports in these tests use.
const NOW_S: u64 = 1_770_000_000;

fn run_dir() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let result = |name: &str, id: &str, code: &str, verdict: &str| {
        json!({
            "instance_id": name, "source_id": id, "code": code, "accuracy": 0.5, "passed": verdict == "AC",
            "outcome": if verdict == "AC" { "passed" } else { "failed" }, "test_count": 2, "passed_tests": 1,
            "test_results": [{"status": "AC"}, {"status": verdict}], "rounds": 1, "tokens_used": 7,
            "stop_reason": "passed", "error": null,
        })
    };
    let mut lost = result("problem_003", "c", "", "IE");
    lost["outcome"] = "error".into();
    lost["stop_reason"] = Value::Null;
    lost["error"] = json!({"class": "infra_fatal", "message": "three workers were lost"});
    let mut failed = result("problem_002", "b", "=1+1", "WA");
    (failed["difficulty"], failed["tags"]) = (json!("easy"), json!(["dp", "math"]));
    (failed["date"], failed["failure_cause"]) = (json!("2024-08-01"), json!("wrong_result"));
    failed["round_results"] = json!([{"round": 0}, {"round": 1, "passed": false}]);
    let line = |usd: f64| json!({"problem": "problem_002", "usd": usd, "duration_ms": 750});
    fs::write(
        dir.path().join(LEDGER_FILE),
        format!("{}\n{}\n", line(0.1), line(0.2)),
    )
    .unwrap();
    let summary = json!({
        "summary": {
            "pass_at_1": 33.3, "passed": 1, "total": 3,
            "run_id": "r", "started": "2026-02-09T15:30:45", "timestamp": "2026-02-09T15:48:11",
            "model": "m", "pass_at_k": [{"k": 1, "rate": 33.3, "low": 6.1, "high": 79.2}],
            "token_usage": {"total": 21, "input": 14, "cached_input": 0, "output": 7, "reasoning": 0},
            "provenance": {
                "version": "0.1.0", "model": "m",
                "data_set": {"name": "Mine", "path": "mine.jsonl", "sha256": "0".repeat(64), "rows": 3,
                    "format": "apps jsonl"},
                "sampling": {"temperature": 0.0, "top_p": 0.95, "max_tokens": 4096},
            },
        },
        "results": [result("problem_001", "a", "print(1)\n", "AC"), failed, lost],
    });
    fs::write(dir.path().join(SUMMARY_FILE), summary.to_string()).unwrap();
    let problem = dir.path().join("problem_001");
    fs::create_dir(&problem).unwrap();
    fs::write(problem.join(STATEMENT_FILE), "Print 1.").unwrap();
    let call = json!({"speaker": "coder", "system": "Be brief.", "prompt": "Write it.", "reply": "print(1)", "usage": null});
    fs::write(problem.join(TRANSCRIPT_FILE), format!("{call}\n")).unwrap();
    dir
}

fn request(format: ExportFormat) -> ExportRequest<'static> {
    ExportRequest {
        format,
        now_s: NOW_S,
        developer: None,
    }
}

fn exported(format: ExportFormat) -> ExportOutput {
    changed(format, |_| {})
}

/// Exports the run after applying `change` to summary.json.
fn changed(format: ExportFormat, change: impl FnOnce(&mut Value)) -> ExportOutput {
    let dir = run_dir();
    let path = dir.path().join(SUMMARY_FILE);
    let mut summary: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    change(&mut summary);
    fs::write(&path, summary.to_string()).unwrap();
    export(dir.path(), request(format)).unwrap()
}

fn values(bytes: &[u8]) -> Vec<Value> {
    let values = serde_json::Deserializer::from_slice(bytes).into_iter();
    values.map(Result::unwrap).collect()
}

#[test]
fn samples_without_verdict_are_marked() {
    let exported = changed(ExportFormat::Samples, |file| {
        file["results"][1]["outcome"] = "open".into();
    });
    let mut rows = values(&exported.main);
    for row in rows.iter_mut().filter_map(Value::as_object_mut) {
        assert_eq!(
            ["model", "benchmark"].map(|key| row.remove(key).unwrap()),
            ["m", "Mine (mine.jsonl)"]
        );
    }
    assert_eq!(
        rows,
        [
            json!({"task_id": "a", "solution": "print(1)\n", "completion": "print(1)\n"}),
            json!({"task_id": "b", "solution": "=1+1", "completion": "=1+1", "outcome": "open"}),
            json!({"task_id": "c", "outcome": "error"}),
        ]
    );
}

#[test]
fn every_format_warns_about_unfinished_run() {
    for format in [
        ExportFormat::Samples,
        ExportFormat::Csv,
        ExportFormat::Parquet,
        ExportFormat::Inspect,
        ExportFormat::EveryEvalEver,
    ] {
        let warning = "the run is unfinished: 1 of 3 samples has no verdict".to_owned();
        assert_eq!(exported(format).warnings[0], warning);
        let finished = changed(format, |file| file["results"][2]["outcome"] = "failed".into());
        assert!(!finished.warnings.iter().any(|text| text.contains("unfinished")));
    }
}

#[test]
fn every_format_marks_copies() {
    let payer = "00000000-0000-0000-0000-000000000001";
    let current = |file: &mut Value| {
        file["results"][0]["copied"] = json!({"paid_by": [payer], "tokens": 7, "paid_usd": 0});
    };
    let older = |file: &mut Value| {
        file["summary"]["provenance"]["source"] = json!({"run": payer, "name": "a", "samples": 1});
    };

    for change in [&current as &dyn Fn(&mut Value), &older] {
        let csv = String::from_utf8(changed(ExportFormat::Csv, change).main.into()).unwrap();
        assert!(
            csv.contains(&format!(",{payer},7,0,,,\r\n")) && csv.contains(",,0,0.3,,,\r\n"),
            "{csv}"
        );

        let samples = values(&changed(ExportFormat::Samples, change).main);
        let log = values(&changed(ExportFormat::Inspect, change).main);
        let lines = values(&changed(ExportFormat::EveryEvalEver, change).second.unwrap().1);
        for (index, expected) in [(0, json!(payer)), (1, Value::Null)] {
            assert_eq!(samples[index]["copied_from"], expected);
            assert_eq!(log[0]["samples"][index]["metadata"]["copied_from"], expected);
            assert_eq!(lines[index]["metadata"]["copied_from"], expected);
        }
        assert_eq!(lines[0]["metadata"]["copied_tokens"], "7");
    }
}

#[test]
fn only_mbpp_ids_get_a_prefix() {
    for (format, id, exported) in [
        ("mbpp jsonl", "11", "Mbpp/11"),
        ("mbpp_plus parquet", "11", "Mbpp/11"),
        ("mbpp_plus jsonl", "Mbpp/11", "Mbpp/11"),
        ("apps jsonl", "11", "11"),
    ] {
        let samples = changed(ExportFormat::Samples, |file| {
            file["summary"]["provenance"]["data_set"]["format"] = format.into();
            file["results"][0]["source_id"] = id.into();
        });
        assert_eq!(values(&samples.main)[0]["task_id"], exported);
    }
}

#[test]
fn model_names_become_portable_paths() {
    for (model, directory) in [
        ("qwen3:8b", "Qwen/qwen3_8b"),
        ("hf.co/org/coder:Q4", "hf.co/org_coder_Q4"),
        ("/models/coder/", "models/coder"),
        ("../..", ".._/.._"),
        ("mine?", "unknown/mine_"),
    ] {
        let exported = changed(ExportFormat::EveryEvalEver, |file| {
            file["summary"]["model"] = model.into();
        });
        assert_eq!(exported.path, Path::new(&format!("data/Mine/{directory}/r.json")));
    }
}

#[test]
fn only_parameters_sent_to_model_are_exported() {
    let config = |key: &str, value: Value| {
        let log = changed(ExportFormat::Inspect, |file| {
            file["summary"]["provenance"][key] = value;
        });
        values(&log.main)[0]["plan"]["config"].take()
    };
    let lowered =
        json!(["`max_tokens` is lowered from 4096 to 2048: the endpoint takes no more for this model"]);
    assert_eq!(
        config("remarks", lowered),
        json!({"temperature": 0.0, "top_p": 0.95})
    );
    let left_out = json!({"temperature": null, "top_p": null, "max_tokens": 9});
    assert_eq!(config("sampling", left_out), json!({"max_tokens": 9}));
    assert_eq!(config("offline", true.into()), json!({}));
}

#[test]
fn exported_parameters_do_not_depend_on_wording() {
    let config = |changed_keys: Value, remark: &str| {
        let log = changed(ExportFormat::Inspect, |file| {
            let provenance = &mut file["summary"]["provenance"];
            provenance["sampling_changed"] = changed_keys;
            provenance["remarks"] = json!([remark]);
        });
        values(&log.main)[0]["plan"]["config"].take()
    };
    assert_eq!(
        config(json!(["max_tokens", "temperature"]), "other words"),
        json!({"top_p": 0.95})
    );
    assert_eq!(
        config(json!([]), "`top_p` is left out: the endpoint does not support it"),
        json!({"temperature": 0.0, "top_p": 0.95, "max_tokens": 4096})
    );
}

#[test]
fn summary_gives_rows_only_with_generated_programs() {
    let file = json!({"summary": {"passed": 1, "total": 4, "provenance": {"language": "cpp"}}, "results": [
        {"instance_id": "problem_001", "passed": true, "code": "a", "session_history": {"plan": "p"}},
        {"instance_id": "p2", "source_id": "8", "passed": false, "code": "b", "outcome": "error", "stop_reason": "passed"},
        {"instance_id": "p3", "source_id": "9", "passed": false, "code": "// Generation failed", "outcome": "open"},
    ]});
    let rows = samples::rows_of_summary(file.to_string().as_bytes()).unwrap();
    let brief = |row: &Value| json!([row["source_id"], row["code"], row["language"]]);
    assert_eq!(
        Value::from_iter(rows.iter().map(brief)),
        json!([[null, "a", "cpp"], ["8", "b", "cpp"], ["9", null, "cpp"]])
    );
    let newer = samples::rows_of_summary(br#"{"summary": {"schema_version": 2}, "results": []}"#);
    assert!(matches!(newer, Err(SummaryError::Newer { found: 2 })));
}

#[test]
fn tables_list_samples_and_escape_formulas() {
    let csv = String::from_utf8(exported(ExportFormat::Csv).main.to_vec()).unwrap();
    assert!(
        csv.contains(
            "problem_002,b,0,failed,false,WA,0.5,2,1,1,passed,7,'=1+1,false,m,,Mine (mine.jsonl),\
             easy,dp;math,2024-08-01,0.3,1.5,wrong_result,,unjudged;failed,0,,0,0.3,,,\r\n"
        ),
        "{csv}"
    );
    let parquet = SerializedFileReader::new(exported(ExportFormat::Parquet).main).unwrap();
    let rows: Vec<_> = parquet.get_row_iter(None).unwrap().map(Result::unwrap).collect();
    let cells: Vec<_> = rows
        .iter()
        .map(|row| {
            (
                row.get_string(1).unwrap().as_str(),
                row.get_bool(4).unwrap(),
                row.get_double(6).unwrap(),
            )
        })
        .collect();
    assert_eq!(cells, [("a", true, 0.5), ("b", false, 0.5), ("c", false, 0.5)]);
    let costs = rows.iter().map(|row| row.get_double(20).ok());
    assert_eq!(Vec::from_iter(costs), [None, Some(0.3), None]);
}

#[test]
fn inspect_log_has_scores_messages_and_errors() {
    let log: Value = serde_json::from_slice(&exported(ExportFormat::Inspect).main).unwrap();
    let samples = log["samples"].as_array().unwrap();
    let scores: Vec<_> = samples
        .iter()
        .map(|sample| sample["scores"]["tests"]["value"].as_str())
        .collect();
    assert_eq!(scores, [Some("C"), Some("I"), None]);
    assert_eq!(samples[0]["input"], "Print 1.");
    assert_eq!(
        samples[0]["messages"][0],
        json!({"role": "system", "content": "Be brief."})
    );
    assert_eq!(samples[0]["messages"][2]["content"], "print(1)");
    assert_eq!(samples[2]["error"]["message"], "three workers were lost");
    assert_eq!(log["results"]["completed_samples"], 2);
    assert_eq!(
        (&log["status"], &log["results"]["scores"]),
        (&json!("error"), &json!([]))
    );
}

fn inspect_status(state: Option<&str>, status: &str) -> Value {
    let log = changed(ExportFormat::Inspect, |file| {
        file["summary"]["status"] = status.into();
        if let Some(state) = state {
            file["summary"]["state"] = state.into();
        }
    });
    values(&log.main)[0]["status"].take()
}

#[test]
fn inspect_status_does_not_depend_on_wording() {
    assert_eq!(inspect_status(Some("cancelled"), "other words"), "cancelled");
    assert_eq!(inspect_status(Some("paused"), "cancelled (as asked)"), "error");
}

#[test]
fn older_summary_names_cancellation_in_status() {
    assert_eq!(inspect_status(None, "cancelled (as asked)"), "cancelled");
    assert_eq!(inspect_status(None, "incomplete (1 error)"), "error");
}

#[test]
fn record_has_path_and_hash_of_samples_file() {
    let exported = exported(ExportFormat::EveryEvalEver);
    let record: Value = serde_json::from_slice(&exported.main).unwrap();
    let (_, samples) = exported.second.unwrap();
    let details = &record["detailed_evaluation_results"];
    assert_eq!(details["file_path"], "data/Mine/unknown/m/r_samples.jsonl");
    assert_eq!(
        details["checksum"],
        roundhouse_proto::Digest::compute(&samples).to_string()
    );
    let score = record["evaluation_results"][0]["score_details"]["score"].as_f64();
    assert_eq!(score, Some(33.3 / 100.0));
    assert_eq!(
        record["evaluation_results"][0]["evaluation_name"],
        "Mine (unfinished)"
    );
}

#[test]
fn newer_summary_version_is_rejected() {
    let dir = run_dir();
    let path = dir.path().join(SUMMARY_FILE);
    let mut summary: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    summary["summary"]["schema_version"] = 99.into();
    fs::write(&path, summary.to_string()).unwrap();
    let refused = export(dir.path(), request(ExportFormat::Csv)).unwrap_err();
    assert!(refused.to_string().contains("schema version 99"), "{refused}");
}
