//! Tests for reading and validating the specification of a submitted run.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::sync::Arc;

use tonic::Code;

use super::*;
use roundhouse_proto::{LimitsRule, QuarantineReason, QuarantinedProblem};
use roundhouse_tests::run_fixture::Fixture;

fn good() -> RunSpec {
    Arc::unwrap_or_clone(Fixture::sample().run.spec)
}

fn text(spec: &RunSpec) -> String {
    serde_json::to_string(spec).unwrap()
}

fn quarantine(positions: &[u32]) -> Quarantine {
    let problem = |position: &u32| QuarantinedProblem {
        position: *position,
        reason: QuarantineReason::Unknown,
    };
    Quarantine {
        sha256: Digest::compute(b"q"),
        problems: positions.iter().map(problem).collect(),
    }
}

/// Applies `change` to a valid specification and returns the resulting error.
fn refusal(change: impl FnOnce(&mut RunSpec)) -> String {
    let mut spec = good();
    let run = spec.run;
    change(&mut spec);
    let Err(error) = check(&spec, run) else {
        panic!("the specification is valid");
    };
    error.to_string()
}

#[test]
fn valid_specification_is_accepted() {
    let spec = good();
    let read = read(text(&spec).as_bytes()).unwrap();
    assert_eq!(read, spec);
    check(&read, spec.run).unwrap();
    let statements: BTreeSet<Digest> = spec.problems.iter().map(|problem| problem.statement).collect();
    assert!(blobs_of(&spec).is_superset(&statements));
}

#[test]
fn all_evaluation_settings_are_accepted() {
    let mut spec = good();
    let program = Digest::compute(b"a checker");
    spec.evaluation.comparator = Comparator::Checker { program };
    let time = TimeRule::Problem {
        factor_per_mille: FACTOR_MAX,
    };
    let memory = MemoryRule::Problem { floor_bytes: 1 };
    spec.evaluation.limits_rule = LimitsRule { time, memory };
    spec.quarantine = Some(quarantine(&[2, 1]));
    let read = read(text(&spec).as_bytes()).unwrap();
    assert_eq!(read, spec);
    check(&read, spec.run).unwrap();
    assert!(blobs_of(&spec).contains(&program) && !blobs_of(&good()).contains(&program));
}

#[test]
fn settings_of_a_base_model_are_accepted_and_checked() {
    let (mut base, mut system) = (good(), good());
    let (prompt, prefix) = (Digest::compute(b"to continue"), Digest::compute(b"prefix"));
    base.session.completion = Some(roundhouse_proto::Completion::default());
    base.problems[0].completion = Some(CompletionPrompt {
        prompt,
        prefix: Some(prefix),
        stop: Vec::new(),
    });
    system.prompts.insert("system".to_owned(), prompt);
    for spec in [&base, &system] {
        assert_eq!(read(text(spec).as_bytes()).unwrap(), *spec);
        check(spec, spec.run).unwrap();
    }
    assert!(blobs_of(&base).is_superset(&[prompt, prefix].into()));
    base.problems[0]
        .completion
        .as_mut()
        .unwrap()
        .stop
        .push(String::new());
    assert!(
        check(&base, base.run)
            .unwrap_err()
            .to_string()
            .contains("completion.stop[0]")
    );
}

#[test]
fn specification_that_an_older_release_stored_is_read() {
    let mut text = text(&good());
    for newer in [
        "\"lang\":\"zh\",",
        ",\"execution\":{\"start\":\"fast\",\"audit_per_mille\":10,\"reuse\":true}",
        ",\"limits_rule\":{\"time\":\"run\",\"memory\":\"run\"}",
        ",\"quarantine\":null",
    ] {
        assert!(text.contains(newer), "{newer} {text}");
        text = text.replacen(newer, "", 1);
    }
    let mut stored: Value = text.parse().unwrap();
    for part in ["session", "prompts"] {
        stored[part] = serde_json::json!(["a tag", stored[part]]);
    }

    assert_eq!(
        RunSpec::from_stored(stored.to_string().as_bytes()).unwrap(),
        good()
    );
}

#[test]
fn stored_run_without_rules_gets_those_of_its_format() {
    let scores_of = |tiers: &[(Tier, u32)], has_empty_rules: bool| {
        let mut spec = good();
        spec.data_set.format = "humaneval_plus jsonl".to_owned();
        for problem in &mut spec.problems {
            problem.tiers = tiers.to_vec();
        }
        let mut stored = text(&spec);
        if !has_empty_rules {
            stored = stored.replace(r#","benchmark":{}"#, "");
        }

        let read = RunSpec::from_stored(stored.as_bytes()).unwrap();
        read.data_set.benchmark.scores.into_keys().collect::<Vec<_>>()
    };
    let separate = [(Tier::Private, 1), (Tier::Generated, 1)];

    assert_eq!(scores_of(&separate, false), ["base", "plus"]);
    assert!(scores_of(&separate[1..], false).is_empty());
    assert!(scores_of(&separate, true).is_empty());
}

#[test]
fn error_identifies_unparsable_field() {
    let good = text(&good());
    for (from, to, named) in [
        ("\"workers\":4", "\"workers\":\"four\"", "`workers\":\"four\"`"),
        ("\"workers\":4,", "", "missing field `workers`"),
        (
            "\"workers\":4",
            "\"workers\":4,\"budget\":{\"tokens\":1}",
            "`budget.tokens`",
        ),
        (
            "\"position\":1,",
            "\"position\":1,\"images\":[1],",
            "`problems[].images[]`",
        ),
        (
            "\"tester\":\"cases\"",
            "\"tester\":\"oracle\"",
            "unknown variant `oracle`",
        ),
    ] {
        assert!(good.contains(from), "{from}");
        let status = read(good.replacen(from, to, 1).as_bytes()).unwrap_err();
        assert_eq!(status.code(), Code::FailedPrecondition);
        let named = named.trim_matches('`');
        assert!(status.message().contains(named), "{to}: {}", status.message());
        assert!(status.message().contains("\nhint: "));
    }
    // An unknown field is ignored if it is null.
    let unset = good.replacen("\"workers\":4", "\"workers\":4,\"budget\":null", 1);
    assert!(read(unset.as_bytes()).is_ok());
    assert!(read(b"").is_err() && read(b"[]").is_err() && read(&[0xff]).is_err());
}

#[test]
fn error_truncates_long_field_name() {
    let name = "x".repeat(1 << 20);
    let hostile = text(&good()).replacen(
        "\"workers\":4",
        &format!("\"workers\":4,\"{name}\":{{\"a\":1}}"),
        1,
    );
    let status = read(hostile.as_bytes()).unwrap_err();
    assert!(status.message().contains("`xxx") && status.message().len() < 1_000);
}

#[test]
fn run_may_have_many_samples() {
    let mut spec = good();
    let sample = |position| ProblemSpec {
        position,
        name: format!("p{position}"),
        ..spec.problems[0].clone()
    };
    spec.problems = (1..=100_001).map(sample).collect();
    check(&spec, spec.run).unwrap();
}

#[test]
fn error_identifies_invalid_field() {
    type Change = fn(&mut RunSpec);
    let changes: [(&str, Change); 30] = [
        ("`run`", |spec| spec.run = RunId(uuid::Uuid::from_u128(1))),
        ("`problems`", |spec| spec.problems.clear()),
        ("`problems[1].position`", |spec| spec.problems[1].position = 1),
        ("`problems[1].position`", |spec| spec.problems[1].position = 0),
        ("`problems[0].name`", |spec| {
            spec.problems[0].name = "../x".to_owned();
        }),
        ("`problems[0].name`", |spec| {
            spec.problems[0].name = ".state".to_owned();
        }),
        ("`problems[0].name`", |spec| {
            spec.problems[0].name = "a/b".to_owned();
        }),
        ("`problems[0].name`", |spec| {
            spec.problems[0].name = "Summary.JSON".to_owned();
        }),
        ("`problems[1].name`", |spec| {
            spec.problems[1].name = spec.problems[0].name.to_uppercase();
        }),
        ("`problems[0].source_id`", |spec| {
            spec.problems[0].source_id = "x".repeat(5_000);
        }),
        ("`problems[0].tiers`", |spec| {
            spec.problems[0].tiers = vec![(Tier::Public, u32::MAX), (Tier::Private, u32::MAX)];
        }),
        ("`problems[0].tiers`", |spec| {
            spec.problems[0].tiers = vec![(Tier::Public, 1), (Tier::Public, 1)];
        }),
        ("`problems[0].tests`", |spec| spec.problems[0].tiers.clear()),
        ("`problems[0].entry_point`", |spec| {
            spec.problems[0].task = roundhouse_proto::TaskType::function("f()\nimport os");
        }),
        ("`attempts_max`", |spec| spec.attempts_max = 0),
        ("`priority`", |spec| spec.priority = 101),
        ("`priority`", |spec| spec.priority = i8::MIN),
        ("`workers`", |spec| spec.workers = u32::MAX),
        ("`eval_workers`", |spec| spec.eval_workers = 1_000_000),
        ("`session.max_rounds`", |spec| spec.session.max_rounds = 0),
        ("`session.max_rounds`", |spec| spec.session.max_rounds = 65),
        ("`session.sampling.top_p`", |spec| {
            spec.session.sampling.top_p = Some(2.0);
        }),
        ("`session.model`", |spec| {
            spec.session.model = "a\u{1b}[2J".to_owned();
        }),
        ("`evaluation.tiers`", |spec| spec.evaluation.tiers.clear()),
        ("`evaluation.limits.cpu_ms`", |spec| {
            spec.evaluation.limits.cpu_ms = 0;
        }),
        ("`evaluation.execution.audit_per_mille`", |spec| {
            spec.evaluation.execution.audit_per_mille = 1_001;
        }),
        ("`evaluation.limits_rule.time.factor_per_mille`", |spec| {
            spec.evaluation.limits_rule.time = TimeRule::Problem { factor_per_mille: 0 };
        }),
        ("`evaluation.limits_rule.memory.floor_bytes`", |spec| {
            spec.evaluation.limits_rule.memory = MemoryRule::Problem { floor_bytes: 0 };
        }),
        ("`quarantine.problems[0].position`", |spec| {
            spec.quarantine = Some(quarantine(&[u32::MAX]));
        }),
        ("`quarantine.problems[1].position`", |spec| {
            spec.quarantine = Some(quarantine(&[1, 1]));
        }),
    ];
    for (field, change) in changes {
        let message = refusal(change);
        assert!(
            message.starts_with(&format!("field {field} of RunSpec: expected ")),
            "{message}"
        );
    }
}
