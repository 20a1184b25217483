//! Tests of `--against-sampling`, and of comparing runs that have different numbers of samples.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, write_rows};
use serde_json::{Value, json};

const FLAGS: &str = "--problems p.jsonl --model m --price 1000,1000 --sequential --against-sampling";

/// The second answer fails the public test, the fourth fails only the hidden test, and the others are right.
fn answer(number: usize) -> ScriptedResponse {
    let value = match number {
        1 => "0 * int(input())",
        3 => "2 + int(input())",
        _ => "2 * int(input())",
    };
    ScriptedResponse::text(format!("```python\nprint({value})\n```"))
}

fn prepared() -> (TestDir, ModelServer) {
    let place = TestDir::new();
    let row = json!({
        "name": "double", "description": "Double the number.", "generated_tests": {"input": [], "output": []},
        "public_tests": {"input": ["2\n"], "output": ["4\n"]}, "private_tests": {"input": ["7\n"], "output": ["14\n"]},
    });
    write_rows(&place, "p.jsonl", &[row]);

    let answered = AtomicUsize::new(0);
    let server = ModelServer::start(move |request| {
        answer(answered.fetch_add(usize::from(is_sample(request)), Ordering::SeqCst))
    });
    (place, server)
}

/// Whether a call is for a sample, as opposed to a short call that checks the model.
fn is_sample(request: &Request) -> bool {
    !request.is_check()
}

fn sample_calls(server: &ModelServer) -> usize {
    server.requests().into_iter().filter(is_sample).count()
}

/// Runs a command, and checks its exit code and that it prints `part`.
fn ran(place: &TestDir, words: &str, code: i32, part: &str) -> String {
    let mut command = place.command(&coordinator());
    let ran = ProcessOutput::of(
        command
            .args(words.split(' '))
            .env("ROUNDHOUSE_LANG", "en")
            .output()
            .unwrap(),
    );
    let all = format!("{}{}", ran.stdout, ran.stderr);
    assert!(ran.code == Some(code) && all.contains(part), "{all}");
    ran.stdout
}

#[test]
fn comparison_of_two_models_leaves_retrying_to_json() {
    let (place, server) = prepared();
    for model in ["a", "b"] {
        let flags = format!("--method direct --samples 2 --model {model} --output-dir {model}");
        ran(
            &place,
            &format!("run --problems p.jsonl --base-url {} {flags}", server.url()),
            0,
            "",
        );
    }

    for format in ["text", "md"] {
        let compared = ran(&place, &format!("compare a b --format {format}"), 0, "Total time");
        assert!(!compared.to_lowercase().contains("retry"), "{compared}");
    }

    let pairs: Value = serde_json::from_str(&ran(&place, "compare a b --json", 0, "")).unwrap();
    assert_eq!(pairs[0]["against_sampling"]["outcome"], "cannot_tell");
    assert_eq!(pairs[0]["conclusion"]["outcome"], "cannot_tell");
}

/// Returns the directories of the comparison's runs.
fn runs_in(place: &TestDir) -> Vec<PathBuf> {
    let experiment = place.path().join("baseline_outputs/against-sampling_m");
    let names = entries(&experiment).into_iter();
    names.map(|name| experiment.join(name)).collect()
}

#[test]
fn results_file_has_the_run_of_the_method() {
    let (place, server) = prepared();
    let url = server.url();
    let command = format!("run {FLAGS} --method self-repair --baseline-samples 2 --base-url {url}");
    let copy = place.path().join("baseline_results.json");

    for _ in ["first", "repeated"] {
        ran(&place, &command, 0, "self-repair scores");
        let summary = &roundhouse_tests::json(&copy)["summary"];
        assert_eq!(summary["provenance"]["method"], "self-repair");
        fs::remove_file(&copy).unwrap();
    }
}

#[test]
fn larger_baseline_pays_only_for_new_samples() {
    let (place, server) = prepared();
    let url = server.url();
    let run = |flags, code, part| {
        ran(
            &place,
            &format!("run {FLAGS} --method self-repair --base-url {url} {flags}"),
            code,
            part,
        );
        sample_calls(&server)
    };
    assert_eq!(run("--tests private", 2, "add `public` to `--tests`"), 0);
    assert_eq!(
        run("--dry-run", 0, "all of these runs: rough estimate for 11 samples"),
        0
    );
    assert_eq!(
        run(
            "--baseline-samples 2 --budget-tokens 1",
            3,
            "`coordinator run --against-sampling "
        ),
        1
    );
    assert_eq!(
        run(
            "--baseline-samples 2 --budget-tokens 9999",
            0,
            "self-repair scores"
        ),
        3
    );
    assert_eq!(
        run(
            "--baseline-samples 3 --dry-run",
            0,
            "all of these runs: rough estimate for 1 sample"
        ),
        3
    );
    assert_eq!(
        run("--baseline-samples 3", 0, "self-repair scores 100.0 % with $"),
        4
    );

    let baseline = runs_in(&place)
        .into_iter()
        .find(|dir| dir.join("problem_001/sample_2").exists());
    let file = fs::read(baseline.unwrap().join("summary.json")).unwrap();
    fs::write(place.path().join("copy.json"), &file).unwrap();
    let mut file: Value = serde_json::from_slice(&file).unwrap();
    let figures =
        |key: &str| [0, 1, 2].map(|n| format!("{:.2}", file["summary"]["retry"][n][key].as_f64().unwrap()));
    assert_eq!(
        ["rate", "samples"].map(figures),
        [["33.33", "50.00", "50.00"], ["1.00", "1.33", "1.33"]]
    );
    let dir = file["summary"]["provenance"]["output"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(
        fs::read_to_string(place.path().join(format!("{dir}.svg")))
            .unwrap()
            .contains("pass@k (ceiling)")
    );
    ran(
        &place,
        &format!("report {dir}"),
        0,
        "Retry with up to 3 tries: 50.0%",
    );

    // An older release recorded none of these keys.
    let compare = format!("compare {dir} copy.json");
    let recorded = ran(&place, &compare, 0, "Retrying scores 33.3 % at that cost");
    file["summary"].as_object_mut().unwrap().remove("retry");
    for result in file["results"].as_array_mut().unwrap() {
        result
            .as_object_mut()
            .unwrap()
            .retain(|key, _| key != "passed_public" && key != "sample_cost");
    }
    fs::write(place.path().join(&dir).join("summary.json"), file.to_string()).unwrap();
    ran(&place, &compare, 0, &recorded);
    fs::remove_file(place.path().join(&dir).join("problem_001/evaluation.json")).unwrap();
    ran(
        &place,
        &compare,
        0,
        "an older release did not record the public verdicts",
    );
}

#[test]
fn one_sample_costs_the_same_in_any_run() {
    let (place, server) = prepared();
    let flags = "--method direct --temperature 0.8 --baseline-samples 4 --answers cache --output-dir out";
    ran(
        &place,
        &format!("run {FLAGS} --base-url {} {flags}", server.url()),
        0,
        "at that cost (k = 1.0)",
    );
    assert_eq!(
        sample_calls(&server),
        4,
        "the baseline reuses the method's answer"
    );
    let runs = entries(&place.path().join("out/against-sampling_m"));
    let runs = runs.iter().filter(|name| !name.ends_with(".svg"));
    let runs = String::from_iter(runs.map(|name| format!(" out/against-sampling_m/{name}")));
    let text = ran(
        &place,
        &format!("compare{runs}"),
        0,
        "if any of its samples passed",
    );
    let are_equal = |start: &str| {
        let costs = text
            .lines()
            .find_map(|line| line.strip_prefix(start)?.split_once(", B "));
        costs.map(|(a, b)| a == b)
    };
    assert_eq!(
        ["Cost: A ", "Cost of one sample: A "].map(are_equal),
        [Some(false), Some(true)],
        "{text}"
    );
}

#[test]
fn methods_share_a_baseline_on_a_fleet() {
    let ((place, server), mut fleet) = (prepared(), Fleet::start());
    fs::write(
        place.path().join("two.toml"),
        "method = ['direct', 'chain-of-thought']",
    )
    .unwrap();
    fleet.join(
        &[
            "--role",
            "gen,eval",
            "--slots",
            "2",
            "--endpoint",
            &format!("lab={}", server.url()),
        ],
        &[],
    );
    // The sample of `direct` is also the first one of the baseline.
    for (samples, calls_n) in [(2, 3), (4, 5), (3, 5)] {
        let words = format!("submit --config two.toml --wait --lang en {FLAGS} --baseline-samples {samples}");
        let ran = fleet.client_in(place.path(), &Vec::from_iter(words.split(' ')));
        let conclusions = ran.stdout.matches("corrected for 2 methods").count();
        assert_eq!(
            (ran.code, sample_calls(&server), conclusions),
            (Some(0), calls_n, 2),
            "{}",
            ran.stderr
        );
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn smaller_baseline_takes_the_samples_that_exist() {
        let (place, server) = prepared();
        let command = format!("run {FLAGS} --method self-repair --base-url {}", server.url());
        let run = |flags: &str, code, part| {
            ran(&place, &format!("{command} {flags}"), code, part);
            sample_calls(&server)
        };
        let plain_n = run("--budget-tokens 700", 3, "did not finish") - 1;
        assert!(
            (3..8).contains(&plain_n),
            "the budget allowed {plain_n} plain samples"
        );
        assert_eq!(run("--baseline-samples 2", 0, "at that cost"), 1 + plain_n);
        assert_eq!(run("--baseline-samples 9", 0, "at that cost"), 10);
        assert_eq!(
            run("--baseline-samples 8 --dry-run", 0, "which costs nothing"),
            10
        );
    }
}
