//! Tests of the request parser, and of replies that a real program cannot trigger reliably.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use proptest::array::uniform;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use roundhouse_proto::{Audit, CaseResult, Clip, EvaluationReport, Isolation, Verdict};
use roundhouse_tests::fuzz::{Corruption, corruptions, fuzz};
use serde_json::json;

use super::*;
use crate::service::reply::{self, NotJudged};

const MEMORY_BYTES: u64 = 2 << 30;

fn offer() -> ServiceCapabilities {
    ServiceCapabilities {
        problems: Vec::new(),
        languages: vec![Language::Python3, Language::Cpp, Language::JavaScript],
        memory_bytes: MEMORY_BYTES,
        answer_memory_bytes_max: MEMORY_BYTES,
        start: StartMode::Fast,
        reuses_reports: true,
    }
}

fn parse(route: FusionRoute, body: &[u8]) -> Result<Vec<SubmittedProgram>, String> {
    let parsed = RequestItems::parse(route, body, &offer(), &UnknownFieldLog::default());
    match parsed.map_err(|refusal| refusal.to_string())? {
        RequestItems::One(program) => Ok(vec![*program]),
        RequestItems::Batch(programs) => Ok(programs),
    }
}

type Sample = (FusionRoute, Value);

fn run() -> Sample {
    let request = json!({
        "code": "print(1)", "language": "python", "stdin": "é", "compile_timeout": 5, "run_timeout": 1.5,
        "memory_limit_MB": 64, "files": {"a/b": "YQ==", "c": null}, "fetch_files": ["a/b"],
    });
    (FusionRoute::RunCode, request)
}

fn submission(class: &str, row: &Value) -> Sample {
    let config = json!({
        "dataset_type": class, "language": "python", "run_timeout": null, "custom_extract_logic": null,
        "provided_data": row, "extra": {"append_flag": true, "repr_code": false, "run_all_cases": true},
    });
    let answer = "É:\n```python\nimport a\ndef f():\n  pass\n\u{a0}```";
    (
        FusionRoute::Submit,
        json!({"dataset": "d", "id": 1, "completion": answer, "config": config}),
    )
}

fn outputs() -> Sample {
    let test = json!({"input": {"stdin": "1"}, "output": {"stdout": "2"}});
    submission("CommonOJDataset", &json!({"test": [test, test]}))
}

fn asserts() -> Sample {
    let row =
        json!({"labels": r#"{"programming_language": "python"}"#, "test": {"code": "f()", "asset": "{}"}});
    submission("AutoEvalDataset", &row)
}

fn with((route, mut request): Sample, pointer: &str, value: Value) -> Result<SubmittedProgram, String> {
    *request.pointer_mut(pointer).unwrap() = value;
    Ok(parse(route, request.to_string().as_bytes())?.remove(0))
}

fn report(verdicts: &[Verdict]) -> EvaluationReport {
    EvaluationReport {
        cases: verdicts.iter().copied().map(result).collect(),
        missing_layers: Vec::new(),
        unsupported: Vec::new(),
        points: None,
        isolation: Isolation::Full,
        interpreter: String::new(),
        busy_ms: 0,
        audit: Audit::default(),
        reused: false,
    }
}

fn result(verdict: Verdict) -> CaseResult {
    CaseResult {
        assessment: None,
        call: None,
        uncopied: None,
        is_unofficial: false,
        verdict,
        case: 0,
        not_run: false,
        cpu_ms: 0,
        wall_ms: 0,
        memory_bytes: 0,
        exit_code: Some(0),
        signal: None,
        stdout: Clip::default(),
        stderr_tail: "why".to_owned(),
    }
}

#[test]
fn list_of_tests_implies_the_dataset_type() {
    let (_, request) = outputs();
    let encoded = json!({"test": request["config"]["provided_data"]["test"].to_string()});
    let untyped = |sample| with(sample, "/config/dataset_type", json!(null)).map(drop);
    assert_eq!(untyped(outputs()), Ok(()));
    assert_eq!(untyped(submission("", &encoded)), Ok(()));
    assert!(
        untyped(asserts())
            .unwrap_err()
            .contains("`config.dataset_type` is missing")
    );
}

#[test]
fn limits_follow_sandbox_fusion_defaults() {
    for (sample, pointer, value, expected) in [
        (run(), "/memory_limit_MB", json!(-1), (1_500, 6_500, MEMORY_BYTES)),
        (
            run(),
            "/memory_limit_MB",
            json!(1e12),
            (1_500, 6_500, MEMORY_BYTES),
        ),
        (
            run(),
            "/run_timeout",
            json!(3_600),
            (600_000, 2_400_000, 64 << 20),
        ),
        (run(), "/run_timeout", json!(null), (10_000, 40_000, 64 << 20)),
        (run(), "/run_timeout", json!("2"), (2_000, 8_000, 64 << 20)),
        (
            outputs(),
            "/config/run_timeout",
            json!(0),
            (20_000, 80_000, MEMORY_BYTES),
        ),
        (
            outputs(),
            "/config/language",
            json!("cpp"),
            (10_000, 40_000, MEMORY_BYTES),
        ),
    ] {
        let limits = with(sample, pointer, value).unwrap().limits;
        assert_eq!((limits.cpu_ms, limits.wall_ms, limits.memory_bytes), expected);
    }
}

#[test]
fn refusal_identifies_the_invalid_field() {
    let refused = |sample, pointer: &str, value, words: &str| {
        let message = with(sample, pointer, value).unwrap_err();
        let field = pointer
            .trim_start_matches('/')
            .replace("/1", "[1]")
            .replace('/', ".");
        assert!(message.contains(&field) && message.contains(words), "{message}");
    };
    refused(run(), "", json!(1), "expected an object");
    refused(run(), "", json!([run().1, {}]), "field `[1].code` is missing");
    refused(run(), "", json!(vec![0; BATCH_MAX + 1]), "at most 4096 items");
    refused(run(), "/language", json!("rust"), "`python`, `cpp`, `nodejs`");
    refused(run(), "/files", json!(["a"]), "expected an object");
    refused(run(), "/fetch_files", json!("a"), "expected a list");
    refused(run(), "/run_timeout", json!(0), "above 0");
    refused(run(), "/run_timeout", json!("NaN"), "above 0");
    refused(run(), "/memory_limit_MB", json!("much"), "a number of MiB");
    refused(
        outputs(),
        "/config/custom_extract_logic",
        json!("x"),
        "not supported",
    );
    refused(
        outputs(),
        "/config/dataset_type",
        json!("MBPPDataset"),
        "`CommonOJDataset`",
    );
    refused(
        outputs(),
        "/config/provided_data",
        json!(null),
        "holds no data sets",
    );
    refused(
        outputs(),
        "/config/provided_data/test",
        json!("[]"),
        "at least one test",
    );
    let file = json!({"stdin": "", "a.txt": ""});
    refused(
        outputs(),
        "/config/provided_data/test/1/input",
        file,
        "`stdin` alone",
    );
    refused(asserts(), "/config/extra/repr_code", json!(true), "not supported");
    refused(
        asserts(),
        "/config/provided_data/test/asset",
        json!({"a": ""}),
        "not supported",
    );
}

#[test]
fn any_infrastructure_error_prevents_a_result() {
    let program = with(outputs(), "/id", json!(2)).unwrap();
    let error =
        reply::from_report(&program, &report(&[Verdict::WrongAnswer, Verdict::InternalError])).unwrap_err();
    assert_eq!(error, NotJudged("why".to_owned()));
    let expected = json!({
        "status": "SandboxError", "message": "why", "compile_result": null, "run_result": null,
        "executor_pod_name": null, "files": {},
    });
    assert_eq!(error.reply(), expected);
}

#[test]
fn each_failure_has_the_expected_return_code() {
    for (language, verdict, codes) in [
        ("python", Verdict::MemoryLimit, json!([null, -9])),
        ("nodejs", Verdict::CompileError, json!([null, -9])),
        ("cpp", Verdict::CompileError, json!([-9, null])),
        ("cpp", Verdict::OutputLimit, json!([0, -9])),
    ] {
        let program = with(run(), "/language", json!(language)).unwrap();
        let reply = reply::from_report(&program, &report(&[verdict])).unwrap();
        assert_eq!(reply["status"], "Failed");
        assert_eq!(
            json!(["compile_result", "run_result"].map(|key| &reply[key]["return_code"])),
            codes
        );
    }
}

/// Mutates one value somewhere in the tree. The result is still valid JSON.
///
/// Each step of `path` selects a field or an item, up to the first `None`. If the selected value is a string and
/// `corruption` is given, the string is corrupted. Otherwise the value is replaced.
fn change(value: &mut Value, path: &[Option<Index>], corruption: Option<Corruption>, replacement: Index) {
    match (&mut *value, path, corruption) {
        (Value::Object(fields), [Some(step), path @ ..], corruption) if !fields.is_empty() => {
            let at = step.index(fields.len());
            change(
                fields.values_mut().nth(at).unwrap(),
                path,
                corruption,
                replacement,
            );
        }
        (Value::Array(items), [Some(_), path @ ..], corruption) if !items.is_empty() => {
            change(&mut items[0], path, corruption, replacement);
        }
        (Value::String(text), _, Some(corruption)) => {
            *text = String::from_utf8_lossy(&corruption.apply(text.as_bytes())).into_owned();
        }
        _ => {
            let odd = json!([
                null,
                true,
                0,
                -1,
                1e-300,
                1e300,
                u64::MAX,
                "",
                "inf",
                "[]",
                [],
                [[]],
                {}
            ]);
            *value = replacement.get(odd.as_array().unwrap()).clone();
        }
    }
}

#[test]
fn fuzzed_requests_never_exceed_limits() {
    let samples = [
        run(),
        outputs(),
        asserts(),
        (FusionRoute::Submit, json!([outputs().1, asserts().1])),
    ];
    let paths = uniform::<_, 8>(option::weighted(0.875, any::<Index>()));
    let of_text = option::weighted(
        0.75,
        corruptions(&[b"```", b"\n", b"\n ", b"\ndef f", b"#<INSERT>"]),
    );
    let of_body = option::weighted(
        0.33,
        corruptions(&[b"\\ud800", b"\\u0000", b"e999", &[b'['; 200]]),
    );
    let requests = (select(samples.to_vec()), paths, of_text, any::<Index>(), of_body);
    let requests = requests.prop_map(|((route, mut request), path, of_text, replacement, of_body)| {
        change(&mut request, &path, of_text, replacement);
        let body = request.to_string();
        match of_body {
            Some(corruption) => (route, corruption.apply(body.as_bytes())),
            None => (route, body.into()),
        }
    });
    let mut accepted = 0;
    let played = fuzz(3_000, &requests, |(route, body)| {
        let programs = parse(route, &body).inspect_err(|message| assert!(message.len() < 300, "{message}"));
        for program in programs.unwrap_or_default() {
            accepted += 1;
            let limits = program.evaluation(StartMode::Fast).work.limits;
            assert!(
                (1..=600_000).contains(&limits.cpu_ms) && (1..=MEMORY_BYTES).contains(&limits.memory_bytes)
            );
            reply::from_report(
                &program,
                &report(&vec![Verdict::Accepted; program.tests.cases.len()]),
            )
            .unwrap();
        }
    });
    assert!(accepted >= played / 5, "{accepted} of {played}");
}

#[test]
fn only_unknown_fields_are_logged() {
    let log = UnknownFieldLog::default();
    let send_twice = |(route, request): Sample| {
        let batch = json!([request, request]).to_string();
        RequestItems::parse(route, batch.as_bytes(), &offer(), &log).unwrap();
    };

    for usual in [run(), outputs(), asserts()] {
        send_twice(usual);
    }
    assert_eq!(log.logged(), [""; 0]);

    let mut misnamed_run = run();
    misnamed_run.1["input"] = json!("1");
    misnamed_run.1["unset"] = Value::Null;
    let mut misnamed_submission = outputs();
    misnamed_submission.1["language"] = json!("cpp");
    misnamed_submission.1["config"]["timeout"] = json!(1);
    send_twice(misnamed_run);
    send_twice(misnamed_submission);

    assert_eq!(
        log.logged(),
        ["/run_code input", "/submit config.timeout", "/submit language"]
    );
}
