//! Exports to Inspect's evaluation log (`inspect_ai.log.EvalLog`), which `inspect view` and `read_eval_log` can read.

use roundhouse_proto::Usage;
use roundhouse_proto::evaluation::view::describe_passed;
use roundhouse_proto::run::benchmark::OFFICIAL_SCORE;
use roundhouse_text::secrets::mask_label;
use serde::Serialize;
use serde_json::{Value, json};

use super::{ExportError, ExportOutput, ExportedCall, ExportedRun, ProblemResult, document};
use crate::files::run_dir::name::safe_name;
use crate::model::run_data::SampleTableRow;

/// Version of the log format.
const VERSION: u32 = 2;
/// Name of the scorer.
const SCORER: &str = "tests";
/// The scorer of the share of the points.
const POINTS: &str = "points";
/// The length of a timestamp such as `2026-02-09T15:30:45`.
const TIME_CHARS: usize = 19;

/// An Inspect log. Inspect stops reading the header at `samples`, so that field must come last.
#[derive(Serialize)]
struct InspectLog {
    version: u32,
    #[serde(flatten)]
    header: Value,
    samples: Vec<Value>,
}

pub(super) fn export(run: &ExportedRun) -> Result<ExportOutput, ExportError> {
    let samples = run.results.iter().map(|result| sample(run, result));
    let log = InspectLog {
        version: VERSION,
        header: header(run),
        samples: samples.collect::<Result<_, _>>()?,
    };

    // `inspect view` lists a JSON file only if its name begins with a timestamp.
    let time: String = run
        .summary
        .started
        .replace(':', "-")
        .chars()
        .take(TIME_CHARS)
        .collect();
    let name = safe_name(&format!("{time}_{}_{}", run.data_set(), run.summary.run_id));
    Ok(ExportOutput::file(format!("{name}.json"), document(&log)))
}

fn header(run: &ExportedRun) -> Value {
    let head = &run.summary;
    let epochs = run.results.iter().map(|result| result.sample + 1).max();
    let problems = run.results.iter().filter(|result| result.sample == 0);
    let ids: Vec<&str> = problems.map(ProblemResult::task).collect();
    let model_usage = match (head.token_usage.usage, head.token_usage.total.known()) {
        (Some(usage), Some(total)) => json!({&head.model: tokens(usage, total)}),
        _ => json!({}),
    };
    let name = head.data_set().map(|data_set| &data_set.name);
    let path = head.data_set().map(|data_set| &data_set.path);

    let mut metadata = json!(head.provenance);
    if let Some(arguments) = metadata.pointer_mut("/external_method/arguments") {
        // A mask after an escape sequence can break the JSON, which then becomes one text.
        let masked = mask_label(&arguments.to_string());
        *arguments = serde_json::from_str(&masked).unwrap_or_else(|_| masked.into());
    }
    metadata["sampling"] = run.sampling().into();
    if !head.answered_by.is_empty() {
        metadata["answered_by"] = json!(head.answered_by);
    }
    if run.copied_samples() > 0 {
        metadata["copied_samples"] = run.copied_samples().into();
    }
    if let Some(caveats) = run.caveat_text() {
        metadata["caveats"] = caveats.into();
    }

    let steps = run.method().map(|method| json!({"solver": method, "params": {}}));
    let mut header = json!({
        "status": "success",
        "eval": {
            "run_id": head.run_id,
            "created": run.summary.started,
            "task": run.task(),
            "dataset": {
                "name": name, "location": path, "samples": ids.len(), "sample_ids": ids,
            },
            "model": head.model,
            "config": {"epochs": epochs},
            "metadata": metadata,
        },
        "plan": {"name": "plan", "steps": steps.as_slice(), "config": run.sampling()},
        "results": {
            "total_samples": run.results.len(),
            "completed_samples": run.results.len() - run.without_verdict(),
            "scores": [{
                "name": SCORER,
                "scorer": SCORER,
                "metrics": {"accuracy": {"name": "accuracy", "value": head.pass_at_1.map(|rate| rate / 100.0)}},
            }],
        },
        "stats": {
            "started_at": run.summary.started,
            "completed_at": head.timestamp,
            "model_usage": model_usage,
        },
    });

    if let Some(points) = head.points
        && let Some(scores) = header["results"]["scores"].as_array_mut()
    {
        let metrics = json!({"mean": {"name": "mean", "value": points.rate / 100.0}});
        scores.push(json!({"name": POINTS, "scorer": POINTS, "metrics": metrics}));
    }

    if let Some(official) = head.official_score()
        && let Some(scores) = header["results"]["scores"].as_array_mut()
    {
        let metrics =
            json!({"accuracy": {"name": "accuracy", "value": official.share.rate.map(|rate| rate / 100.0)}});
        scores.push(json!({"name": OFFICIAL_SCORE, "scorer": OFFICIAL_SCORE, "metrics": metrics}));
    }

    // Omit the score, as Inspect does in its own logs of unfinished runs.
    if let Some(message) = run.unfinished() {
        let status = if head.state == "cancelled" {
            "cancelled"
        } else {
            "error"
        };
        header["status"] = status.into();
        header["error"] = error(&message);
        header["results"]["scores"] = json!([]);
    }

    header
}

fn error(message: &str) -> Value {
    json!({"message": message, "traceback": message, "traceback_ansi": message})
}

/// Returns a call's input, followed by its reply.
fn messages(call: &ExportedCall) -> Vec<Value> {
    let mut messages = Vec::new();
    if let Some(system) = &call.system {
        messages.push(json!({"role": "system", "content": system}));
    }
    messages.push(json!({"role": "user", "content": call.prompt}));

    let content = match call.reasoning.as_ref().filter(|text| !text.is_empty()) {
        Some(reasoning) => {
            json!([{"type": "reasoning", "reasoning": reasoning}, {"type": "text", "text": call.reply}])
        }
        None => json!(call.reply),
    };
    messages.push(json!({"role": "assistant", "content": content, "source": "generate"}));
    messages
}

/// Returns the events for the tab Transcript: one for each call, and one for the score. A run records how long a call
/// took but not when it began, so every event has the run's start as its timestamp.
fn events(run: &ExportedRun, calls: &[ExportedCall], score: &Value) -> Vec<Value> {
    let timestamp = &run.summary.started;
    let mut elapsed_s = 0.0;
    let mut events = Vec::new();

    for call in calls {
        let model = call.model.as_ref().unwrap_or(&run.summary.model);
        let seconds = call.duration_ms as f64 / 1_000.0;

        let mut input = messages(call);
        let reply = input.pop();
        let stop_reason = match call.finish.as_deref() {
            Some("length") => "max_tokens",
            Some(same @ ("stop" | "content_filter")) => same,
            Some(_) | None => "unknown",
        };
        let choice = json!({"message": reply, "stop_reason": stop_reason});
        let usage = call.usage.map(|usage| tokens(usage, usage.total()));

        events.push(json!({
            "event": "model", "timestamp": timestamp, "working_start": elapsed_s, "working_time": seconds,
            "model": model, "role": call.speaker, "input": input, "tools": [], "tool_choice": "none", "config": {},
            "output": {"model": model, "choices": [choice], "usage": usage, "time": seconds},
        }));
        elapsed_s += seconds;
    }

    if !score.is_null() {
        events.push(
            json!({"event": "score", "timestamp": timestamp, "working_start": elapsed_s, "score": score}),
        );
    }
    events
}

fn tokens(usage: Usage, total: u64) -> Value {
    json!({"input_tokens": usage.input, "output_tokens": usage.output, "total_tokens": total})
}

fn sample(run: &ExportedRun, result: &ProblemResult) -> Result<Value, ExportError> {
    let calls = result.calls(run)?;
    let messages: Vec<Value> = calls.iter().flat_map(messages).collect();

    let metadata = json!({
        "outcome": result.outcome(), "verdict": result.verdict(), "rounds": result.rounds,
        "stop_reason": result.stop_reason,
    });
    let mut sample = json!({
        "id": result.task(),
        "epoch": result.sample + 1,
        "input": result.statement(run)?,
        "target": "",
        "messages": messages,
        "output": {
            "model": run.summary.model,
            "choices": [{
                "message": {"role": "assistant", "content": result.code, "source": "generate"},
                "stop_reason": "stop",
            }],
        },
        "metadata": result.with_belief(result.with_copy_marks(metadata)),
    });

    if let Some(message) = result.failure() {
        sample["error"] = error(message);
    } else {
        let tests = describe_passed(result.passed_tests, result.skipped_tests, result.test_count);
        sample["scores"] = json!({SCORER: {
            "value": if result.passed { "C" } else { "I" },
            "answer": result.code,
            "explanation": tests,
        }});
        if let Some(passed) = result.passed_official {
            sample["scores"][OFFICIAL_SCORE] = json!({"value": if passed { "C" } else { "I" }});
        }
        if run.summary.has_points() {
            let share = SampleTableRow::share_of(result.points, result.points_max);
            sample["scores"][POINTS] = json!({"value": share.unwrap_or_else(|| result.passed.into())});
        }
    }

    let score = sample
        .get("scores")
        .map_or(&Value::Null, |scores| &scores[SCORER]);
    sample["events"] = events(run, &calls, score).into();
    Ok(sample)
}
