//! Exports to the Every Eval Ever schema: one record for the score (`eval.schema.json`) and one line per sample
//! (`instance_level_eval.schema.json`).
//!
//! Its database compares published scores, so it gets the verdicts of the official judge.

use std::collections::BTreeMap;

use bytes::Bytes;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::{Digest, Usage};
use serde_json::{Value, json};

use super::{
    ExportError, ExportOutput, ExportRequest, ExportedCall, ExportedRun, ProblemResult, document, json_lines,
};
use crate::sentences::EN;
use crate::statistics::pass_at::{PassAt, SampleCounts, estimate_each_k};

/// The version of both schemas.
const VERSION: &str = "0.3.0";
/// The name suffix of the samples file.
const SAMPLES_ENDING: &str = "_samples.jsonl";
/// The confidence level of the intervals in summary.json.
const CONFIDENCE_LEVEL: f64 = 0.95;
/// The placeholder for an unknown developer. Every Eval Ever's validator warns about this value.
const UNKNOWN: &str = "unknown";
/// Model name prefixes, each with the developer's name as the Every Eval Ever database spells it.
const DEVELOPERS: [(&[&str], &str); 8] = [
    (&["claude"], "anthropic"),
    (&["deepseek"], "deepseek"),
    (&["gemini", "gemma", "codegemma"], "google"),
    (
        &["gpt-3", "gpt-4", "gpt-5", "gpt-oss", "o1", "o3", "o4"],
        "openai",
    ),
    (&["llama", "codellama"], "meta-llama"),
    (&["mistral", "mixtral", "codestral", "devstral"], "mistralai"),
    (&["phi"], "microsoft"),
    (&["qwen", "qwq"], "Qwen"),
];

/// A model's identity in the Every Eval Ever database.
struct ModelIdentity {
    /// The model name without empty path segments, such as the leading one in `/models/coder`.
    id: String,
    developer: String,
    /// The model's directory in the database: `data/BENCHMARK/DEVELOPER/MODEL`.
    directory: String,
}

pub(super) fn export(run: &ExportedRun, request: ExportRequest<'_>) -> Result<ExportOutput, ExportError> {
    let model = ModelIdentity::new(run, request.developer);
    let stem = format!("{}/{}", model.directory, component(&run.summary.run_id));
    let lines = samples(run, &model, request.now_s)?;

    let mut record = record(run, &model, request.now_s);
    record["detailed_evaluation_results"] = json!({
        "format": "jsonl",
        "file_path": format!("{stem}{SAMPLES_ENDING}"),
        "hash_algorithm": "sha256",
        "checksum": Digest::compute(&lines).to_string(),
        "total_rows": run.results.len(),
    });
    if !run.summary.answered_by.is_empty() {
        // The schema allows only strings here.
        record["model_info"]["additional_details"]["answered_by"] =
            json!(run.summary.answered_by).to_string().into();
    }

    let mut warnings = Vec::new();
    if model.developer == UNKNOWN {
        let warning = "Every Eval Ever needs the developer of the model; name it with `--developer NAME`";
        warnings.push(warning.to_owned());
    }

    Ok(ExportOutput {
        second: Some((SAMPLES_ENDING, lines)),
        warnings,
        ..ExportOutput::file(format!("{stem}.json"), document(&record))
    })
}

impl ModelIdentity {
    fn new(run: &ExportedRun, developer: Option<&str>) -> Self {
        let parts: Vec<&str> = run
            .summary
            .model
            .split('/')
            .filter(|part| !part.is_empty())
            .collect();
        let id = parts.join("/");
        let default_owner = developer.or(known_developer(&id)).unwrap_or(UNKNOWN);

        // The database names a model's directory after the first part of the model's id, even if that part is not the
        // developer's name.
        let (owner, name) = id.split_once('/').unwrap_or((default_owner, &id));
        let components = [run.data_set(), owner, name].map(component);

        Self {
            developer: developer.unwrap_or(owner).to_owned(),
            directory: format!("data/{}", components.join("/")),
            id,
        }
    }
}

/// Recognises a model's developer by the beginning of its name.
fn known_developer(model: &str) -> Option<&'static str> {
    let model = model.to_lowercase();
    DEVELOPERS
        .iter()
        .find(|(prefixes, _)| prefixes.iter().any(|prefix| model.starts_with(prefix)))
        .map(|(_, developer)| *developer)
}

/// Sanitises a name for use as a path component in the database. The path must also be valid on Windows.
fn component(name: &str) -> String {
    let is_invalid = |letter: char| letter.is_control() || "/<>:\"\\|?*".contains(letter);
    let name = name.trim().replace(is_invalid, "_");

    if name.is_empty() || name == "data" || name.ends_with('.') {
        format!("{name}_")
    } else {
        name
    }
}

fn evaluation_id(run: &ExportedRun, model: &ModelIdentity, now_s: u64) -> String {
    format!("{}/{}/{now_s}", run.data_set(), model.id)
}

/// Returns the evaluation's name. The schema has no status field, so the name is the only way to tell an unfinished
/// run's score from a real benchmark score.
fn evaluation_name(run: &ExportedRun, k: u32) -> String {
    if run.without_verdict() > 0 {
        format!("{} (unfinished)", run.task())
    } else if k == 1 {
        run.task()
    } else {
        format!("{} pass@{k}", run.task())
    }
}

fn record(run: &ExportedRun, model: &ModelIdentity, now_s: u64) -> Value {
    let head = &run.summary;
    json!({
        "schema_version": VERSION,
        "evaluation_id": evaluation_id(run, model, now_s),
        "evaluation_timestamp": head.timestamp,
        "retrieved_timestamp": now_s.to_string(),
        "source_metadata": {
            "source_type": "evaluation_run",
            "source_organization_name": "unknown",
            "evaluator_relationship": "other",
        },
        "eval_library": {"name": "roundhouse", "version": run.recorded(|run| &run.version)},
        "model_info": {
            "name": head.model,
            "id": model.id,
            "developer": model.developer,
            "additional_details": {"deployment_type": "unknown", "model_availability": "unknown"},
        },
        "evaluation_results": results(run),
    })
}

/// Returns pass@k for each k. For an unfinished run, returns only the fraction of all samples that have passed so far.
fn results(run: &ExportedRun) -> Vec<Value> {
    if let Some(unfinished) = run.unfinished() {
        let official_rate = run.summary.official_score().map(|score| score.share.lowest());
        let lowest_rate = run.summary.score_range().map(|range| range.low);
        let rate = official_rate.or(run.summary.pass_at_1).or(lowest_rate);
        let score = json!({
            "score": rate.map(|rate| rate / 100.0),
            "details": {"status": "unfinished", "samples_without_verdict": run.without_verdict().to_string()},
        });
        let description = format!("lower bound of pass@1, since {unfinished}");
        return vec![result(run, 1, &description, &score)];
    }

    let score = |rate: f64, low: f64, high: f64| {
        json!({
            "score": rate / 100.0,
            "uncertainty": {
                "confidence_interval": {"lower": low / 100.0, "upper": high / 100.0, "confidence_level": CONFIDENCE_LEVEL},
                "num_samples": run.results.len(),
            },
        })
    };

    let mut results = Vec::new();
    for pass_at in official_pass_at_k(run) {
        let samples = counted(pass_at.k, "sample");
        let description = format!("pass@{}: share of problems solved by {samples}", pass_at.k);
        let details = score(pass_at.rate, pass_at.low, pass_at.high);
        results.push(result(run, pass_at.k, &description, &details));
    }

    if let Some(points) = run.summary.points {
        let details = score(points.rate, points.low, points.high);
        let mut entry = result(run, 1, "mean share of the maximum points", &details);
        entry["evaluation_name"] = format!("{} points", run.data_set()).into();
        results.push(entry);
    }

    results
}

/// Returns pass@k by the official judge, for a run whose samples all have their verdicts.
fn official_pass_at_k(run: &ExportedRun) -> Vec<PassAt> {
    if run.summary.official_score().is_none() {
        return run.summary.pass_at_k.clone();
    }

    let mut problems = BTreeMap::<u32, SampleCounts>::new();
    for result in &run.results {
        let samples = problems.entry(result.position).or_default();
        samples.judged += 1;
        samples.passed += u32::from(result.passes_officially());
    }

    let counts: Vec<SampleCounts> = problems.into_values().collect();
    estimate_each_k(&counts)
}

fn result(run: &ExportedRun, k: u32, description: &str, score: &Value) -> Value {
    let sha256 = run.summary.data_set().map(|data_set| data_set.sha256.to_string());
    let mut details = json!({"comparator": run.recorded(|run| &run.comparator)});
    if let Some(method) = run.method() {
        details["method"] = method.into();
    }
    if run.copied_samples() > 0 {
        details["copied_samples"] = run.copied_samples().to_string().into();
    }
    if let Some(label) = run.subject().method_label {
        details["method_label"] = label.into();
    }
    if let Some(warning) = &run.summary.rules().warning {
        details["benchmark_warning"] = warning.as_str().into();
    }
    if let Some(departure) = run.summary.official_score().and_then(|score| score.departure) {
        details["judge_warning"] = EN.official_departure(departure).into();
    }
    if let Some(caveats) = run.caveat_text() {
        details["caveats"] = caveats.into();
    }

    json!({
        "evaluation_name": evaluation_name(run, k),
        "source_data": {
            "dataset_name": run.data_set(),
            "source_type": "other",
            "additional_details": {"sha256": sha256.unwrap_or_default()},
        },
        "metric_config": {
            "evaluation_description": description,
            "lower_is_better": false,
            "score_type": "continuous",
            "min_score": 0.0,
            "max_score": 1.0,
        },
        "score_details": score,
        "generation_config": {"generation_args": run.sampling(), "additional_details": details},
    })
}

fn samples(run: &ExportedRun, model: &ModelIdentity, now_s: u64) -> Result<Bytes, ExportError> {
    let name = evaluation_name(run, 1);

    let mut lines = Vec::new();
    for result in &run.results {
        let calls = result.calls(run)?;
        let usage = token_usage(&calls);
        let messages = messages(calls);
        let turns = messages.len();

        lines.push(json!({
            "schema_version": VERSION,
            "evaluation_id": evaluation_id(run, model, now_s),
            "model_id": model.id,
            "evaluation_name": name,
            "sample_id": result.task(),
            "interaction_type": "multi_turn",
            "input": {"raw": result.statement(run)?, "reference": []},
            "output": null,
            "messages": messages,
            "answer_attribution": [{
                "turn_idx": turns.saturating_sub(1),
                "source": "messages[turn_idx].content",
                "extracted_value": result.code,
                "extraction_method": "program",
                "is_terminal": true,
            }],
            "evaluation": {
                "score": f64::from(u8::from(result.passes_officially())),
                "is_correct": result.passes_officially(),
                "num_turns": turns.max(1),
            },
            "token_usage": usage,
            "error": result.failure(),
            "metadata": metadata(result),
        }));
    }

    Ok(json_lines(lines.into_iter()))
}

/// Returns a sample's metadata, in which the schema allows only strings.
fn metadata(result: &ProblemResult) -> Value {
    let known = json!({"sample": result.sample, "verdict": result.verdict(), "outcome": result.outcome()});
    let mut metadata = result.with_belief(result.with_copy_marks(known));

    for value in metadata
        .as_object_mut()
        .into_iter()
        .flat_map(|object| object.values_mut())
    {
        if !value.is_string() {
            *value = value.to_string().into();
        }
    }
    metadata
}

/// Adds up the tokens of a sample's calls. Returns `None` if there is no call, or if one has no counts.
fn token_usage(calls: &[ExportedCall]) -> Option<Value> {
    let usages: Option<Vec<Usage>> = calls.iter().map(|call| call.usage).collect();
    let sum = usages?.into_iter().reduce(Usage::plus)?;
    Some(json!({"input_tokens": sum.input, "output_tokens": sum.output, "total_tokens": sum.total()}))
}

fn messages(calls: Vec<ExportedCall>) -> Vec<Value> {
    calls
        .into_iter()
        .flat_map(|call| [("user", call.prompt), ("assistant", call.reply)])
        .enumerate()
        .map(|(index, (role, content))| json!({"turn_idx": index, "role": role, "content": content}))
        .collect()
}
