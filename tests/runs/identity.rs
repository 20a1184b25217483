//! Tests of fingerprints: what a repeated command pays for, and what comparisons say about an edited benchmark.

mod copies;
mod judging_again;
mod random_changes;
mod reusing_samples;

use std::fs;
use std::path::PathBuf;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, json, write_rows};
use serde_json::{Value, json};

const MANIFEST: &str = "title = 'Doubles'\nvariants.all.files = ['rows.jsonl']\nprotocol.method = 'direct'\n\
                        fields = { id = 'id', statement = '{{ task }}' }\n[[tests]]\nfield = 'small'\ntier = 'public'\n";

/// A benchmark of two problems, and a model whose program is right only for their public tests.
struct Lab {
    place: TestDir,
    server: ModelServer,
}

impl Lab {
    fn new() -> Self {
        // The reply is too long for a record, so it becomes a blob.
        let reply = format!("{}\n```python\nprint(2)\n```", "Easy. ".repeat(2_000));
        let (place, server) = (
            TestDir::new(),
            ModelServer::start(move |_| ScriptedResponse::text(reply.clone())),
        );
        fs::create_dir(place.path().join("doubles")).unwrap();
        let cases = |n: u32| json!([{"input": n.to_string(), "output": (2 * n).to_string()}]);
        let row =
            |id| json!({"id": id, "task": format!("Double {id}."), "small": cases(1), "large": cases(9)});
        write_rows(&place, "doubles/rows.jsonl", &["a", "b"].map(row));
        fs::write(place.path().join("doubles/benchmark.toml"), MANIFEST).unwrap();
        fs::write(
            place.path().join("paper.toml"),
            "model = 'm'\nbenchmark = './doubles'\nprice = '1,2'\n",
        )
        .unwrap();
        Self { place, server }
    }

    fn edit(&self, file: &str, old: &str, new: &str) {
        let path = self.place.path().join(file);
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(old, new)).unwrap();
    }

    fn add_tests(&self) {
        self.edit(
            "doubles/benchmark.toml",
            "'public'\n",
            "'public'\n[[tests]]\nfield = 'large'\n",
        );
    }

    #[track_caller]
    fn command(&self, code: i32, words: &str) -> ProcessOutput {
        let words = words.replace("URL", &self.server.url());
        let ran = self.place.coordinator(&Vec::from_iter(words.split_whitespace()));
        assert_eq!(ran.code, Some(code), "{words}: {}", ran.stderr);
        ran
    }

    #[track_caller]
    fn experiment(&self, code: i32, flags: &str) -> ProcessOutput {
        self.command(
            code,
            &format!("run --config paper.toml --lang en --base-url URL {flags}"),
        )
    }

    /// Returns the directory and the summary of the latest run.
    fn latest(&self) -> (String, Value) {
        let summary = json(&self.place.path().join("baseline_results.json"))["summary"].take();
        (
            summary["provenance"]["output"].as_str().unwrap().to_owned(),
            summary,
        )
    }

    fn path(&self, dir: &str, file: &str) -> PathBuf {
        self.place.path().join(dir).join(file)
    }

    fn compared(&self, runs: &str) -> Value {
        serde_json::from_str(&self.command(0, &format!("compare {runs} --format json")).stdout).unwrap()
    }
}

#[track_caller]
fn assert_same_answers(copy: &Value, source: &Value) {
    for path in [
        "/model",
        "/token_usage",
        "/cost",
        "/provenance/method",
        "/provenance/fingerprints/asked",
    ] {
        assert_eq!(
            copy.pointer(path).unwrap(),
            source.pointer(path).unwrap(),
            "{path}"
        );
    }
    assert!(copy["provenance"]["source"]["name"].is_string());
}

#[test]
fn experiment_pays_only_for_new_questions() {
    let lab = Lab::new();
    lab.experiment(0, "");
    let (first, paid) = lab.latest();
    lab.edit("doubles/benchmark.toml", "Doubles", "Twice");
    assert_has(
        &lab.experiment(0, "--attempts-max 5").stderr,
        "`--attempts-max` changed from 3 to 5, and the benchmark's title changed from Doubles to Twice",
    );
    assert_eq!(lab.latest().0, first);

    lab.add_tests();
    assert_has(&lab.experiment(0, "--dry-run").stdout, "which costs nothing");
    assert_has(
        &lab.experiment(0, "--budget-tokens 1").stderr,
        "only the judging has changed",
    );
    let (second, judged) = lab.latest();
    assert_same_answers(&judged, &paid);
    assert_eq!(
        (&paid["passed"], &judged["passed"], lab.server.calls_n()),
        (&json!(2), &json!(0), 2)
    );
    assert_has(
        &fs::read_to_string(lab.path(&second, "REPORT.txt")).unwrap(),
        first.rsplit('/').next().unwrap(),
    );

    // The copy's tokens would exhaust this budget if they counted too.
    let budget = 2 * paid["token_usage"]["total"].as_u64().unwrap();
    let asked = lab.experiment(0, &format!("--temperature 0.5 --budget-tokens {budget}"));
    assert_has(
        asked.stderr.split("run 1 of 1").next().unwrap(),
        "`--temperature` changed from 0 to 0.5",
    );
    assert_eq!(lab.server.calls_n(), 4);
    fs::remove_dir_all(lab.path(&first, "")).unwrap();
    lab.command(0, &format!("report {second}"));
}

#[test]
fn unfinished_runs_pay_for_no_sample_twice() {
    let lab = Lab::new();
    lab.experiment(3, "--sequential --budget-tokens 1");
    lab.experiment(3, "--no-cache --budget-tokens 1");
    assert_eq!((&lab.latest().1["passed"], lab.server.calls_n()), (&json!(1), 1));

    lab.experiment(0, "--no-cache --budget-tokens 99999");
    let (_, finished) = lab.latest();
    lab.experiment(0, "");
    assert_same_answers(&lab.latest().1, &finished);
    assert_eq!((&lab.latest().1["passed"], lab.server.calls_n()), (&json!(2), 2));
}

#[test]
fn evaluate_keeps_rounds_and_cost() {
    let lab = Lab::new();
    lab.command(
        0,
        "run --model m --benchmark ./doubles --base-url URL --method self-repair --price 1,2",
    );
    let (dir, paid) = lab.latest();
    let evaluate = format!("evaluate --benchmark ./doubles --samples {dir}");
    lab.add_tests();
    lab.command(0, &format!("{evaluate} --evaluate-rounds --time-limit 3s"));
    let (copy, judged) = lab.latest();
    assert_same_answers(&judged, &paid);
    assert_eq!(
        (&judged["passed"], &judged["provenance"]["evaluate_rounds"]),
        (&json!(0), &json!(true))
    );
    let departures = judged["departures"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["setting"]);
    assert_eq!(Vec::from_iter(departures), ["time-limit", "method", "patch"]);
    assert!(lab.path(&copy, "problem_001/round_0").is_dir());

    // With another comparator, the rounds might have gone differently.
    assert_has(
        &lab.command(2, &format!("{evaluate} --comparator exact --evaluate-rounds"))
            .stderr,
        "`--comparator` changed",
    );
    lab.edit(
        &format!("{dir}/summary.json"),
        "print(2)",
        "print(2 * int(input()))",
    );
    assert_has(
        &lab.command(0, &evaluate).stderr,
        "is not the one that the run generated",
    );
    assert_eq!((&lab.latest().1["passed"], lab.server.calls_n()), (&json!(2), 2));
}

#[test]
fn evaluate_follows_no_link_in_a_state() {
    let lab = Lab::new();
    lab.experiment(0, "--generate-only");
    let (dir, _) = lab.latest();
    lab.experiment(0, "--generate-only --time-limit 3s");
    let leftovers = lab.path(&dir, ".state/blobs/tmp");
    fs::remove_dir(&leftovers).unwrap();
    std::os::unix::fs::symlink(lab.path("doubles", ""), leftovers).unwrap();
    assert_has(
        &lab.command(0, &format!("evaluate --benchmark ./doubles --samples {dir}"))
            .stderr,
        "symbolic link",
    );
    assert_eq!(
        (lab.path("doubles", "rows.jsonl").exists(), lab.server.calls_n()),
        (true, 2)
    );
}

#[test]
fn loopback_flag_never_pays_again() {
    let lab = Lab::new();
    lab.experiment(0, "--method self-repair");
    assert_has(
        &lab.experiment(2, "--method self-repair --allow-loopback").stderr,
        "started without `--allow-loopback`",
    );
}

#[test]
fn edits_to_a_benchmark_are_named() {
    let lab = Lab::new();
    let run = |flags: &str| {
        lab.command(
            0,
            &format!("run --model m --benchmark ./doubles --base-url URL {flags}"),
        );
        lab.latest().0
    };
    let (first, sampled) = (run(""), run("--samples 2"));
    assert!(
        !lab.command(0, &format!("reproduce {first}"))
            .stderr
            .contains("changed")
    );
    lab.add_tests();
    lab.edit("doubles/benchmark.toml", "{{ task }}", "{{ task }} Be quick.");
    let edited = run("");
    assert_has(
        &lab.command(0, &format!("reproduce {first}")).stderr,
        "because the statements changed, and the hidden tests changed\n",
    );
    assert_eq!(
        lab.compared(&format!("{first} {sampled}"))[0]["differing"],
        json!(["sampling", "--samples"])
    );
    assert_eq!(
        lab.compared(&format!("{first} {edited}"))[0]["differing"],
        json!(["statements", "test cases"])
    );
    let columns = |runs: String| {
        lab.compared(&format!("--table {runs}"))["columns"]
            .as_array()
            .unwrap()
            .clone()
    };
    assert_eq!(columns(format!("{first} {sampled} {edited}")).len(), 2);

    // `--json` is short for `--format json`.
    for runs in [format!("{first} {sampled}"), format!("--table {first}")] {
        let printed = lab.command(0, &format!("compare {runs} --json")).stdout;
        let comparison: Value = serde_json::from_str(&printed).unwrap();
        assert_eq!(comparison, lab.compared(&runs));
        lab.command(2, &format!("compare {runs} --json --format csv"));
    }

    // An older release recorded no fingerprints.
    lab.edit(
        &format!("{sampled}/summary.json"),
        "\"fingerprints\"",
        "\"unused\"",
    );
    assert_eq!(
        lab.compared(&format!("{sampled} {edited}"))[0]["unknown"],
        json!(["statements", "test cases", "harness"])
    );
    assert_eq!(
        columns(format!("{sampled} {edited}"))[0]["unknown"],
        json!(["statements", "test-cases", "harness"])
    );
    assert_eq!(
        columns(format!("{first} {sampled} {edited}"))[2]["settings"],
        json!(["statements=unknown"])
    );
}

#[test]
fn fleet_pays_once_across_a_crash() {
    let (lab, mut fleet) = (Lab::new(), Fleet::start());
    let client = |fleet: &Fleet, words: &str| {
        let ran = fleet.client_in(lab.place.path(), &Vec::from_iter(words.split(' ')));
        assert_eq!(ran.code, Some(0), "{words}: {}", ran.stderr);
        ran.stdout
    };
    let submit = "submit --model m --benchmark ./doubles --lang en";
    let first = client(&fleet, submit);
    assert_eq!(client(&fleet, &format!("{submit} --staged")), first);
    assert_ne!(client(&fleet, &format!("{submit} --zygote fresh")), first);
    fleet.kill_coordinator();
    fleet.restart_coordinator();
    fleet.join(
        &[
            "--role",
            "gen,eval",
            "--slots",
            "1",
            "--endpoint",
            &format!("lab={}", lab.server.url()),
        ],
        &[],
    );
    client(&fleet, &format!("{submit} --zygote fresh --wait"));
    let (_, judged) = lab.latest();
    client(&fleet, &format!("{submit} --wait"));
    assert_same_answers(&judged, &lab.latest().1);
    assert_eq!(lab.server.calls_n(), 2);
    assert_has(
        &client(&fleet, "runs usage --json").replace(' ', ""),
        "\"calls_n\":2,",
    );

    // The experiment's name separates it from those runs, and its own two runs share their answers.
    lab.edit("paper.toml", "'m'", "['m', { name = 'm', time-limit = '3s' }]");
    client(&fleet, "submit --config paper.toml --wait");
    assert_eq!(lab.server.calls_n(), 4);
    client(&fleet, &format!("{submit} --new --wait --temperature 1"));
    client(&fleet, &format!("{submit} --wait --temperature 1"));
    assert_eq!(lab.server.calls_n(), 8);
}
