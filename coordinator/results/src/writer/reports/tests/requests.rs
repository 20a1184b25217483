//! Tests for how a run's files record its requests: the API, the parameters and the system message.

use roundhouse_proto::{Completion, Payload};

use super::*;
use crate::analysis::recipe::RunRecipe;
use crate::files::session::{TRANSCRIPT_FILE, session_files};

/// Returns the mixed fixture with one extra call for each set of parameters.
fn sent(all: impl IntoIterator<Item = Value>) -> Fixture {
    let mut fixture = Fixture::mixed();
    let events = &mut fixture.run.problems[0].events;
    for given in all {
        let mut call = events[0].clone();
        if let SessionEvent::Said { parameters, .. } = &mut call {
            *parameters = given.to_string();
        }
        events.insert(0, call);
    }
    fixture
}

fn provenance(fixture: &Fixture) -> Value {
    let mut value: Value = serde_json::from_slice(&summary_json(fixture)).unwrap();
    value["summary"]["provenance"].take()
}

fn flags(fixture: &Fixture) -> String {
    RunRecipe::from_summary(&summary_json(fixture))
        .unwrap()
        .flags
        .join(" ")
}

#[test]
fn requests_differing_only_in_seed_are_grouped() {
    let seeded = [10, 9, 11, 9].map(|seed| json!({"api": "responses", "seed": seed}));
    let found = provenance(&sent(seeded.into_iter().chain([json!({"api": "chat"})])));
    assert_eq!(found["api"], "chat,responses");
    let expected = json!([
        {"parameters": {"api": "responses", "seed": 9}, "last_seed": 11, "calls": 4},
        {"parameters": {"api": "chat"}, "calls": 1},
    ]);
    assert_eq!(found["requests"], expected);
}

#[test]
fn excess_request_groups_are_only_counted() {
    let found = provenance(&sent((0..40).map(|n| json!({"api": "chat", "max_tokens": n}))));
    assert_eq!(found["requests"].as_array().unwrap().len(), 32);
    assert_eq!(found["calls_left_out"], 8);
}

#[test]
fn recipe_includes_api_and_omitted_parameters() {
    let mut fixture = sent([json!({"api": "messages"})]);
    let session = &mut Arc::make_mut(&mut fixture.run.spec).session;
    session.sampling.top_p = None;
    session.options = r#"{"reasoning_effort":"high","seed":7,"top_k":5}"#.to_owned();
    let sampling = json!({"temperature": 0.0, "top_p": null, "max_tokens": 4096});
    assert_eq!(provenance(&fixture)["sampling"], sampling);
    let flags = flags(&fixture);
    let expected = " --api messages --reasoning-effort high --seed 7 --model-option top_k=5";
    assert!(
        flags.contains(" --top-p none ") && flags.ends_with(expected),
        "{flags}"
    );
}

#[test]
fn base_model_appears_in_all_reports() {
    let mut fixture = Fixture::mixed();
    assert!(!readable(&summary_json(&fixture)).contains("--api"));
    let stop = vec!["\nclass".to_owned(), "\\".to_owned()];
    Arc::make_mut(&mut fixture.run.spec).session.completion = Some(Completion {
        stop,
        trim_prompt: true,
        ..Completion::default()
    });
    let found = provenance(&fixture);
    assert_eq!(found["api"], "completions");
    assert_eq!(
        found["completion"],
        json!({"stop": ["\nclass", "\\"], "trim_prompt": true})
    );
    for lang in [ReportLanguage::Zh, ReportLanguage::En] {
        Arc::make_mut(&mut fixture.run.spec).lang = lang;
        let report = readable(&summary_json(&fixture));
        assert!(report.contains("(--api completions)\n"), "{report}");
        assert!(searched(&report).iter().all(|line| !line.contains("--api")));
    }
    let flags = flags(&fixture);
    assert!(
        flags.ends_with(r" --api completions --stop \nclass --stop \\") && flags.contains(" --trim-prompt "),
        "{flags}"
    );
    assert!(
        !flags.contains("--tester") && !flags.contains("--max-rounds"),
        "{flags}"
    );
}

#[test]
fn transcript_includes_parameters_and_system_message() {
    let mut fixture = sent([json!({"api": "chat"})]);
    if let SessionEvent::Said { system, .. } = &mut fixture.run.problems[0].events[0] {
        *system = Some(Payload::text("Be brief."));
    }
    let run = &fixture.run;
    let files = session_files(
        &run.spec.session,
        &run.spec.problems[0],
        &run.problems[0],
        &fixture.reader(),
    )
    .unwrap();
    let (_, text) = files.iter().find(|(name, _)| name == TRANSCRIPT_FILE).unwrap();
    let lines = serde_json::Deserializer::from_slice(text).into_iter::<Value>();
    let lines: Vec<Value> = lines.map(Result::unwrap).collect();
    assert_eq!(lines[0]["parameters"], json!({"api": "chat"}));
    assert_eq!(lines[0]["system"], "Be brief.");
    assert_eq!((lines[1].get("parameters"), lines[1].get("system")), (None, None));
}
