//! Tests of `--time-limit` on benchmarks whose tests make many calls.

use std::path::{Path, PathBuf};

use roundhouse_proto::Digest;

use super::*;

const EVALUATE: &str = "evaluate --benchmark mbpp+ --problems p.jsonl --lang en";
const SPIN: &str = "import time\ndef spin(seconds):\n    end = time.process_time() + seconds\n    \
                    while time.process_time() < end: pass\n";

/// Creates a problem whose base test takes 0.5 s in five calls, and whose added test takes `seconds` in one.
fn place_with_call_of(seconds: f64) -> TestDir {
    let place = TestDir::new();
    let row = json!({
        "task_id": "Mbpp/1", "prompt": "\"\"\"Spin.\"\"\"\n", "entry_point": "spin",
        "canonical_solution": "def spin(seconds): pass",
        "base_input": [[0.1], [0.1], [0.1], [0.1], [0.1]], "plus_input": [[seconds]],
    });
    write(&place, "p.jsonl", &row.to_string());

    let sample = json!({"task_id": "Mbpp/1", "solution": SPIN});
    write(&place, "s.jsonl", &sample.to_string());
    place
}

/// Returns the verdicts of the only sample in a run's directory.
fn verdicts_in(run_dir: &Path) -> Vec<Value> {
    let evaluation = json(&run_dir.join("problem_001/evaluation.json"));
    let tests = evaluation["tests"].as_array().unwrap();
    tests.iter().map(|test| test["verdict"].clone()).collect()
}

fn only_run_in(place: &TestDir, output_dir: &str) -> PathBuf {
    let dir = place.path().join(output_dir);
    let names = roundhouse_tests::entries(&dir);
    dir.join(names.iter().find(|name| name.starts_with("run_")).unwrap())
}

#[test]
fn flag_limits_each_call_and_not_the_test() {
    let place = place_with_call_of(1.0);
    run_coordinator(
        &place,
        0,
        &format!("{EVALUATE} --samples s.jsonl --time-limit 300ms --output-dir first"),
    );
    let first = only_run_in(&place, "first");
    assert_eq!(verdicts_in(&first), ["AC", "TLE"]);

    let repeated = run_coordinator(&place, 0, &format!("reproduce {}", first.display()));
    assert_eq!(repeated.stdout.matches("--time-limit").count(), 1);
    assert_contains(&repeated.stdout, "--time-limit 300ms");
    assert!(!repeated.stderr.contains("warning"), "{repeated:#?}");

    let again = format!("{EVALUATE} --samples {}", first.display());
    let kept = run_coordinator(&place, 0, &format!("{again} --output-dir kept"));
    assert_contains(&kept.stderr, "judging flags: `--time-limit 300ms`");
    assert_eq!(verdicts_in(&only_run_in(&place, "kept")), ["AC", "TLE"]);

    run_coordinator(&place, 0, &format!("{again} --time-limit 3s --output-dir higher"));
    assert_eq!(verdicts_in(&only_run_in(&place, "higher")), ["AC", "AC"]);
}

#[test]
fn run_without_the_flag_is_reproduced_without_it() {
    let place = place_with_call_of(0.0);
    run_coordinator(&place, 0, &format!("{EVALUATE} --samples s.jsonl"));

    let repeated = run_coordinator(&place, 0, &format!("reproduce {}", place.run_dir().display()));
    assert!(!repeated.stdout.contains("--time-limit"), "{repeated:#?}");
    assert!(!repeated.stderr.contains("warning"), "{repeated:#?}");
}

#[test]
fn unjudged_run_takes_the_limit_for_its_calls() {
    let place = place_with_call_of(1.0);
    let server = ModelServer::start(|_| ScriptedResponse::text(format!("```python\n{SPIN}```")));
    run(
        &place,
        &server,
        "--benchmark mbpp+ --problems p.jsonl --generate-only",
    );

    let run_dir = place.run_dir();
    run_coordinator(
        &place,
        0,
        &format!("evaluate --run {} --time-limit 300ms", run_dir.display()),
    );
    assert_eq!(verdicts_in(&run_dir), ["AC", "TLE"]);
    assert!(departures(&place).contains(&"time-limit 300ms per call 180s".to_owned()));
}

#[test]
fn unjudged_run_of_an_earlier_release_refuses_the_limit() {
    let place = place_with_call_of(0.0);
    let flags = "--model reference --benchmark mbpp+ --problems p.jsonl --generate-only";
    run_coordinator(&place, 0, &format!("run {flags}"));

    let run_dir = place.run_dir();
    let state = run_dir.join(".state");
    let path_of = |digest: Digest| digest.path_in(&state.join("blobs"));
    let submitted = fs::read_to_string(state.join("submitted")).unwrap();
    let spec = fs::read_to_string(path_of(submitted.trim().parse().unwrap())).unwrap();
    let earlier_spec = spec.replace(r#","time_limit_flag":"call""#, "");
    let digest = Digest::compute(earlier_spec.as_bytes());
    fs::write(path_of(digest), earlier_spec).unwrap();
    fs::write(state.join("submitted"), digest.to_string()).unwrap();

    let command = format!("evaluate --run {} --time-limit 30s", run_dir.display());
    let refused = run_coordinator(&place, 2, &command);
    assert_contains(&refused.stderr, "did not apply to each call");
}

#[test]
fn protocol_still_sets_the_limit_of_a_test() {
    let place = place_with_call_of(0.0);
    let manifest = "extends = 'mbpp+'\nprotocol.time_limit = '200ms'\n";
    write(&place, "mine/benchmark.toml", manifest);

    run_coordinator(
        &place,
        0,
        "evaluate --benchmark ./mine --problems p.jsonl --samples s.jsonl",
    );
    assert_eq!(verdicts_in(&place.run_dir()), ["TLE", "AC"]);
}

mod sweeps {
    use super::*;

    #[test]
    fn flag_lets_a_call_exceed_four_seconds() {
        let place = place_with_call_of(5.0);
        let evaluate = format!("{EVALUATE} --samples s.jsonl");

        run_coordinator(&place, 0, &format!("{evaluate} --output-dir usual"));
        assert_eq!(verdicts_in(&only_run_in(&place, "usual")), ["AC", "TLE"]);

        run_coordinator(
            &place,
            0,
            &format!("{evaluate} --time-limit 30s --output-dir higher"),
        );
        assert_eq!(verdicts_in(&only_run_in(&place, "higher")), ["AC", "AC"]);
    }
}
