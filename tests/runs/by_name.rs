//! Tests benchmarks that are selected by name or directory: downloads from a mock hub, caching, exports, and runs on a
//! fleet.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::hub::{DownloadFault, LARGE_BYTES, MockHub};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json};
use serde_json::{Value, json};

const LIVE: &str = "livecodebench/code_generation_lite";

/// Runs the coordinator with space-separated arguments and the given environment variables.
fn run_coordinator(place: &TestDir, variables: &[(&str, &str)], words: &str) -> ProcessOutput {
    let mut command = place.command(&coordinator());
    command.envs(variables.iter().copied()).args(words.split(' '));
    ProcessOutput::of(command.output().unwrap())
}

fn online(place: &TestDir, hub: &MockHub, words: &str) -> ProcessOutput {
    run_coordinator(
        place,
        &[("HF_ENDPOINT", &hub.url()), ("HF_HUB_OFFLINE", "0")],
        words,
    )
}

#[track_caller]
fn assert_exit_and_stderr(ran: &ProcessOutput, code: i32, text: &str) {
    assert!(ran.code == Some(code) && ran.stderr.contains(text), "{ran:#?}");
}

/// The summary of the latest run.
fn summary(place: &TestDir) -> Value {
    json(&place.path().join("baseline_results.json"))
}

fn verdicts(summary: &Value) -> Vec<bool> {
    let results = summary["results"].as_array().unwrap();
    results.iter().map(|result| result["passed"] == true).collect()
}

fn write(place: &TestDir, path: &str, text: &str) {
    let path = place.path().join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Returns LiveCodeBench rows whose programs must print 2.
fn contests(ids: std::ops::Range<u32>) -> String {
    let tests = json!([{"input": "", "output": "2\n", "testtype": "stdin"}]).to_string();
    let row = |id| {
        json!({
            "question_id": format!("q{id}"), "question_content": "Print 2.", "contest_date": "2024-01-01T00:00:00",
            "starter_code": "", "public_test_cases": tests, "private_test_cases": "[]", "metadata": "{}",
        })
    };
    ids.map(|id| format!("{}\n", row(id))).collect()
}

/// Creates a mock hub with the 511 problems of `livecodebench:v2`, and a test directory with sample programs for one
/// problem from each data file.
fn release() -> (TestDir, MockHub) {
    let (place, hub) = (TestDir::new(), MockHub::start());
    hub.put(LIVE, "test.jsonl", contests(0..400));
    hub.put(LIVE, "test2.jsonl", contests(400..511));
    // The first program passes only with the benchmark's imports and comparator.
    let samples = [("q0", "print(sqrt(4))"), ("q510", "print(3)")];
    let samples = samples.map(|(id, code)| json!({"question_id": id, "code_list": [code]}));
    write(&place, "s.json", &json!(samples).to_string());
    (place, hub)
}

fn human_eval_row() -> Value {
    json!({
        "task_id": "HumanEval/0", "prompt": "def f():\n", "entry_point": "f", "canonical_solution": "    return 1\n",
        "test": "def check(candidate):\n    assert candidate() == 1\n",
    })
}

const EVALUATE: &str = "evaluate --samples s.json --partial --lang en --benchmark";

#[test]
fn benchmark_is_downloaded_once_and_reported() {
    let (place, hub) = release();
    let evaluate = format!("{EVALUATE} livecodebench:v2");
    hub.fail([DownloadFault::Damaged]);
    assert_exit_and_stderr(
        &online(&place, &hub, &evaluate),
        1,
        "the content does not have the checksum",
    );
    assert_eq!(place.entries(), ["hf", "s.json"]);

    assert_exit_and_stderr(
        &online(&place, &hub, &evaluate),
        0,
        "KiB of `livecodebench:v2` from 127.0.0.1",
    );
    assert_eq!(verdicts(&summary(&place)), [true, false]);
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert!(report.contains("livecodebench:v2"), "{report}");
    hub.take_requests();

    let reproduce = format!("reproduce {}", place.run_dir().display());
    let command = online(&place, &hub, &reproduce).stdout;
    assert!(
        command.contains(" --benchmark livecodebench:v2 ") && !command.contains("--problems"),
        "{command}"
    );
    assert_exit_and_stderr(&online(&place, &hub, &format!("{reproduce} --run")), 0, "");
    assert_eq!(verdicts(&summary(&place)), [true, false]);

    let shown: Value =
        serde_json::from_str(&run_coordinator(&place, &[], "dataset show livecodebench:v1 --json").stdout)
            .unwrap();
    assert_eq!(shown["problems"], 400);
    let list: Value = serde_json::from_str(&online(&place, &hub, "dataset list --json").stdout).unwrap();
    let mut benchmarks = list["benchmarks"].as_array().unwrap().iter();
    let live = benchmarks
        .find(|benchmark| benchmark["name"] == "livecodebench")
        .unwrap();
    let downloaded = [0, 1, 2].map(|n| live["variants"][n]["downloaded"] == true);
    assert_eq!(downloaded, [true, true, false]);
    assert_eq!(hub.take_requests(), [""; 0]);
}

#[test]
fn cache_filled_by_hf_download_works_offline() {
    const REPOSITORY: &str = "nuprl/MultiPL-E";
    let (place, hub) = (TestDir::new(), MockHub::start());
    let python = std::env::var_os("ROUNDHOUSE_TEST_PYTHON").unwrap_or_else(|| "python3".into());
    let python = || place.command(std::path::Path::new(&python));
    let import = python().args(["-c", "import huggingface_hub"]).output();
    let has_client = import.is_ok_and(|import| import.status.success());
    if !Need::PYTHON_PACKAGES.check(has_client, "Python lacks `huggingface_hub`") {
        return;
    }
    let shards = [0, 1].map(|n| format!("humaneval-js/test-0000{n}-of-00002.parquet"));
    hub.put(REPOSITORY, &shards[0], "small");
    hub.put(REPOSITORY, &shards[1], "large".repeat(LARGE_BYTES));
    let download = |revision: &str, pattern: &str| {
        let mut command = python();
        command.args([
            "-m",
            "huggingface_hub.cli.hf",
            "download",
            REPOSITORY,
            "--repo-type=dataset",
        ]);
        command.args(["--revision", revision, "--include", pattern]);
        command.env("HF_ENDPOINT", hub.url()).env("HF_HUB_OFFLINE", "0");
        // Without these, the client would also contact other hosts.
        command
            .env("HF_HUB_DISABLE_UPDATE_CHECK", "1")
            .env("HF_HUB_DISABLE_TELEMETRY", "1");
        assert_exit_and_stderr(&ProcessOutput::of(command.output().unwrap()), 0, "");
    };
    let offline = |name: &str| run_coordinator(&place, &[], &format!("dataset fetch {name} --cache-only"));
    let name = "multipl-e:humaneval-js";
    // Older versions of the client store no file list.
    let trees = place.path().join("hf/hub/datasets--nuprl--MultiPL-E/trees");
    let forget_list = || fs::remove_dir_all(&trees).unwrap();
    let commit = "28441b6024e71d4a1c1c0f6bf171c935cd5a43f2";

    download("main", "*");
    assert_exit_and_stderr(&offline(name), 1, &format!("but not its revision `{commit}`"));
    download(commit, &shards[0]);
    assert_exit_and_stderr(&offline(name), 1, &format!("{}` is not in the cache", shards[1]));
    forget_list();
    assert_exit_and_stderr(&offline(name), 1, "only 1 of the 2 shards");

    download(commit, "*");
    let manifest = format!(
        "download = {{ repository = '{REPOSITORY}', revision = '{commit}' }}\nvariants.all.files = ['*/*']\n\
         fields = {{ id = 'id', statement = 'text', function = 'name' }}\ntests = [{{ code = 'test' }}]"
    );
    write(&place, "own/benchmark.toml", &manifest);
    let found = |name| {
        let ran = offline(name);
        assert_exit_and_stderr(&ran, 0, "");
        (ran.stdout.lines().count(), ran.stderr.contains("only a part"))
    };
    assert_eq!([found(name), found("./own")], [(2, false), (2, false)]);
    forget_list();
    assert_eq!([found(name), found("./own")], [(2, false), (2, true)]);
}

#[test]
fn unreadable_solution_costs_only_a_warning() {
    let place = TestDir::new();
    let rows = ["['print(2)']", "[\"print("].map(|solutions| {
        let tests = json!({"inputs": [""], "outputs": ["2\n"]}).to_string();
        json!({"question": "Print 2.", "solutions": solutions, "input_output": tests, "skill_types": "[]"})
    });
    write(&place, "p.jsonl", &format!("{}\n{}\n", rows[0], rows[1]));
    let samples = [0, 1].map(|id| json!({"task_id": id, "solution": "print(2)"}));
    write(&place, "s.json", &json!(samples).to_string());
    let warning = "warning: row 2 (`1`) has an unreadable field, which is ignored: field `solutions` does not hold JSON";
    for words in ["dataset verify", "evaluate --samples s.json --lang en"] {
        let ran = run_coordinator(&place, &[], &format!("{words} --problems p.jsonl"));
        assert_exit_and_stderr(&ran, 0, warning);
        assert!(!ran.stderr.contains("row 1"), "{}", ran.stderr);
    }
    assert_eq!(verdicts(&summary(&place)), [true, true]);
}

#[test]
fn fetch_reports_small_files_throttling_and_refusals() {
    let (place, hub) = release();
    hub.fail([DownloadFault::Limited, DownloadFault::Status(403)]);
    let ran = online(&place, &hub, "dataset fetch livecodebench:v1");
    assert_exit_and_stderr(&ran, 1, "tests may be missing");
    assert_exit_and_stderr(&ran, 1, "`Slow down.`; it asks for a pause of 1 s");
    assert_exit_and_stderr(&ran, 1, "hint: the host that stores the file refused it");
}

#[test]
fn benchmark_directory_errors_include_hints() {
    let (place, hub) = release();
    assert_exit_and_stderr(
        &run_coordinator(&place, &[], "dataset export humaneval mine"),
        0,
        "",
    );
    let manifest = fs::read_to_string(place.path().join("mine/benchmark.toml")).unwrap();
    write(
        &place,
        "mine/benchmark.toml",
        &format!("{manifest}\n[variants.own]\nfiles = ['p.jsonl']\n"),
    );
    write(&place, "mine/p.jsonl", &human_eval_row().to_string());
    assert_exit_and_stderr(
        &online(&place, &hub, "dataset show mine:own"),
        1,
        "remove the table `[download]`",
    );

    assert_exit_and_stderr(
        &run_coordinator(
            &place,
            &[],
            "run --model reference --benchmark mine:own --problems mine/p.jsonl",
        ),
        0,
        "",
    );
    let reproduce = format!("reproduce {}", place.run_dir().display());
    assert_exit_and_stderr(
        &run_coordinator(&TestDir::new(), &[], &reproduce),
        1,
        "where the run was started, or add `--benchmark DIR`",
    );
}

#[test]
fn export_matches_original_and_never_overwrites() {
    let (place, hub) = release();
    assert_exit_and_stderr(
        &run_coordinator(&place, &[], "dataset export livecodebench mine"),
        0,
        "",
    );
    assert_exit_and_stderr(&online(&place, &hub, &format!("{EVALUATE} mine:v2")), 0, "");
    assert_eq!(verdicts(&summary(&place)), [true, false]);
    write(&place, "mine/benchmark.toml", "edited");
    assert_exit_and_stderr(
        &run_coordinator(&place, &[], "dataset export livecodebench mine"),
        1,
        "exists already; nothing was written",
    );
    assert_eq!(
        fs::read_to_string(place.path().join("mine/benchmark.toml")).unwrap(),
        "edited"
    );
}

#[test]
fn local_files_inherit_variant_rules_but_not_name() {
    let (place, hub) = release();
    write(&place, "p.jsonl", &contests(0..1));
    let ran = online(
        &place,
        &hub,
        &format!("{EVALUATE} livecodebench:v6 --problems p.jsonl"),
    );
    assert_exit_and_stderr(
        &ran,
        0,
        "`livecodebench:v6` has 1055 problems, but these files have 1;",
    );
    assert_eq!(verdicts(&summary(&place)), [true]);
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    let command = run_coordinator(&place, &[], &format!("reproduce {}", place.run_dir().display())).stdout;
    assert!(
        command.contains(" --benchmark livecodebench:v6 --problems p.jsonl "),
        "{command}"
    );
    let name = &summary(&place)["summary"]["provenance"]["data_set"]["benchmark"]["name"];
    for text in [ran.stdout, report, name.to_string()] {
        assert!(!text.contains("v6"), "{text}");
    }
    assert_eq!(hub.take_requests(), [""; 0]);
}

#[test]
fn errors_are_reported_before_download() {
    let (place, hub) = release();
    let nobody = "--base-url http://127.0.0.1:1/v1";
    for (words, code, text) in [
        (&*format!("run --model m {nobody}"), 2, "start the server"),
        ("run --model reference --comparator checker:none.py", 1, "none.py"),
        ("evaluate --samples none.json", 1, "none.json"),
        (
            "submit --model reference --coordinator http://127.0.0.1:1",
            1,
            "127.0.0.1:1",
        ),
    ] {
        assert_exit_and_stderr(
            &online(&place, &hub, &format!("{words} --benchmark livecodebench:v2")),
            code,
            text,
        );
    }
    assert_eq!(hub.take_requests(), [""; 0]);
}

#[test]
fn hub_variant_is_chosen_for_mirror_with_warning() {
    let (place, hub) = (TestDir::new(), MockHub::start());
    hub.put(
        "evalplus/humanevalplus",
        "test.jsonl",
        human_eval_row().to_string(),
    );
    let ran = online(&place, &hub, "dataset verify --benchmark humaneval+");
    assert_exit_and_stderr(
        &ran,
        0,
        "using `humaneval+:hub`, because `HF_ENDPOINT` names a mirror",
    );
    assert_exit_and_stderr(&ran, 0, "it gives no score for the base tests");
    let ran = run_coordinator(
        &place,
        &[("ROUNDHOUSE_PROBLEMS", "other.jsonl")],
        "run --model reference --benchmark humaneval+:hub",
    );
    assert_exit_and_stderr(&ran, 0, "ignoring `ROUNDHOUSE_PROBLEMS`");
    assert_eq!(verdicts(&summary(&place)), [true]);
}

#[test]
fn report_warns_when_rows_resemble_another_benchmark() {
    let place = TestDir::new();
    write(&place, "p.jsonl", &human_eval_row().to_string());
    let ran = run_coordinator(
        &place,
        &[],
        "run --model reference --lang en --benchmark humaneval+:hub --problems p.jsonl",
    );
    let text = "the rows look like those of HumanEval, so the score may not be one of HumanEval+";
    assert_exit_and_stderr(&ran, 0, text);
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert!(
        report.contains(&format!("Benchmark: humaneval+\nWarning: {text}\n")),
        "{report}"
    );
}

/// Returns the directory of the latest run, and the benchmark and the time limit that it has recorded.
fn latest_run(place: &TestDir) -> (String, Value) {
    let provenance = summary(place)["summary"]["provenance"].take();
    let rules = &provenance["data_set"]["benchmark"];
    let recorded = json!({
        "name": rules["name"], "variant": rules["rules_of_variant"], "time_limit": provenance["time_limit"],
    });
    (provenance["output"].as_str().unwrap().to_owned(), recorded)
}

#[track_caller]
fn succeed(place: &TestDir, words: &str) -> ProcessOutput {
    let ran = run_coordinator(place, &[], words);
    assert_eq!(ran.code, Some(0), "{words}: {ran:#?}");
    ran
}

#[test]
fn run_is_judged_again_by_its_benchmark() {
    let place = TestDir::new();
    let mut row = human_eval_row();
    row["test_case_list"] = json!(["assert f() == 2"]);
    write(&place, "p.jsonl", &row.to_string());
    write(&place, "copy.jsonl", &format!("{row}\n"));
    succeed(
        &place,
        "run --model reference --benchmark humaneval-et --problems p.jsonl",
    );
    let (run, rules) = latest_run(&place);

    for file in ["p.jsonl", "copy.jsonl"] {
        let ran = succeed(&place, &format!("evaluate --samples {run} --problems {file}"));
        assert_exit_and_stderr(&ran, 0, "keeping the run's benchmark `humaneval-et`");
        assert_eq!(verdicts(&summary(&place)), [false]);
        assert_eq!(latest_run(&place).1, rules);
    }

    succeed(
        &place,
        &format!("evaluate --samples {run} --problems p.jsonl --benchmark humaneval"),
    );
    assert_eq!(verdicts(&summary(&place)), [true]);

    let unnamed = run_coordinator(&place, &[], &format!("evaluate --samples {run}"));
    assert_exit_and_stderr(&unnamed, 2, "the run read its problems from `p.jsonl`");
}

#[test]
fn run_alone_finds_its_variant_and_problems() {
    let (place, hub) = release();
    let first = online(&place, &hub, &format!("{EVALUATE} livecodebench:v2"));
    assert_exit_and_stderr(&first, 0, "");
    let (run, rules) = latest_run(&place);
    // A run that was fetched from a fleet has no state.
    fs::remove_dir_all(place.path().join(&run).join(".state")).unwrap();

    let variable = [("ROUNDHOUSE_PROBLEMS", "other.jsonl")];
    let ran = run_coordinator(&place, &variable, &format!("evaluate --samples {run} --partial"));

    assert_exit_and_stderr(&ran, 0, "ignoring `ROUNDHOUSE_PROBLEMS`");
    assert_eq!(verdicts(&summary(&place)), [true, false]);
    assert_eq!(latest_run(&place).1, rules);
}

#[test]
fn rows_of_another_benchmark_keep_their_rules() {
    let place = TestDir::new();
    let mut row = human_eval_row();
    write(&place, "p.jsonl", &row.to_string());
    write(
        &place,
        "s.json",
        r#"[{"task_id": "HumanEval/0", "solution": "def f(*x): return 1"}]"#,
    );
    succeed(
        &place,
        "evaluate --samples s.json --benchmark humaneval --problems p.jsonl",
    );
    let (run, _) = latest_run(&place);

    row["prompt"] = json!("def f(x):\n");
    row["canonical_solution"] = json!("    return x\n");
    row["base_input"] = json!([[1]]);
    row["plus_input"] = json!([[2]]);
    row["atol"] = json!(0);
    write(&place, "plus.jsonl", &row.to_string());
    let ran = succeed(&place, &format!("evaluate --samples {run} --problems plus.jsonl"));

    assert_exit_and_stderr(&ran, 0, "the problems are those of HumanEval+");
    assert_eq!(verdicts(&summary(&place)), [false]);
}

#[test]
fn fleet_judges_a_run_by_its_benchmark() {
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "eval"], &[]);
    write(&fleet.place, "p.jsonl", &human_eval_row().to_string());
    succeed(
        &fleet.place,
        "run --model reference --benchmark humaneval:test --problems p.jsonl",
    );
    let (run, rules) = latest_run(&fleet.place);

    let ran = fleet.client(&["evaluate", "--samples", &run, "--problems", "p.jsonl"]);

    assert_exit_and_stderr(&ran, 0, "keeping the run's benchmark `humaneval:test`");
    assert_eq!(rules["time_limit"], "3s");
    assert_eq!(latest_run(&fleet.place).1, rules);
}

#[test]
fn fetch_writes_files_without_overwriting() {
    let (place, hub) = (TestDir::new(), MockHub::start());
    let test = "test-00000-of-00001-9c49eeff30aacaa8";
    for name in [test, "train-0", "train-1"] {
        hub.put("deepmind/code_contests", &format!("data/{name}.parquet"), name);
    }
    let fetched = online(&place, &hub, "dataset fetch code_contests --split test");
    assert_eq!(
        fetched.stdout, "./Datasets/code_contests-test.parquet\n",
        "{}",
        fetched.stderr
    );
    assert_eq!(
        fs::read(place.path().join(fetched.stdout.trim())).unwrap(),
        test.as_bytes()
    );
    // An existing copy of the file, such as one left by an older release, is not downloaded again. This holds even if
    // the cache is not writable.
    let again = format!("dataset fetch code_contests --endpoint {}", hub.url());
    let variables = [("HF_HUB_OFFLINE", "0"), ("HF_HOME", "/dev/null/hf")];
    assert_eq!(run_coordinator(&place, &variables, &again).stdout, fetched.stdout);
    assert_eq!(hub.take_downloads(), [format!("data/{test}.parquet")]);

    let train = "dataset fetch code_contests:train --output out";
    let paths = "out/code_contests-train/train-0.parquet\nout/code_contests-train/train-1.parquet\n";
    assert_eq!(online(&place, &hub, train).stdout, paths);
    write(&place, "out/code_contests-train/train-1.parquet", "mine");
    assert_exit_and_stderr(
        &online(&place, &hub, train),
        1,
        "exists, but is not the file `data/train-1.parquet`",
    );
}

#[test]
fn custom_benchmark_runs_on_fleet() {
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "gen"], &[]);
    fleet.join(&["--role", "eval"], &[]);
    let user = TestDir::new();
    let manifest = "title = 'Mine'\n\
        [fields]\nid = 'key'\nstatement = 'task'\nfunction = 'name'\nsolution = 'answer'\n\
        [[tests]]\ncode = 'check'\n\
        [judging]\nharness = 'harness.py'\n\
        [variants.all]\nfiles = ['data/*.jsonl']\nproblems = 2\n";
    write(&user, "mine/benchmark.toml", manifest);
    write(
        &user,
        "mine/harness.py",
        "def near(a, b):\n    assert abs(a - b) < 2\n",
    );
    for (key, answer) in [("a", 6), ("b", 9)] {
        let answer = format!("def f():\n    return {answer}\n");
        let row = json!({"key": key, "task": "Return about 5.", "name": "f", "answer": answer, "check": "near(f(), 5)"});
        write(&user, &format!("mine/data/{key}.jsonl"), &row.to_string());
    }
    let submit = ["submit", "--benchmark", "mine", "--model", "reference", "--wait"];
    assert_exit_and_stderr(&fleet.client_in(user.path(), &submit), 0, "");
    let summary = summary(&user);
    assert_eq!(verdicts(&summary), [true, false]);
    assert_eq!(
        summary["summary"]["provenance"]["data_set"]["benchmark"]["name"],
        "mine:all"
    );
}

#[test]
fn documented_example_benchmark_reports_two_scores() {
    let block = |tag| roundhouse_tests::documented_code_block("guides/own-benchmark.md", tag);
    let place = TestDir::new();
    write(&place, "strings/benchmark.toml", &block("toml"));
    write(&place, "strings/problems.jsonl", &block("json"));
    let ran = run_coordinator(&place, &[], "run --benchmark strings --model reference --lang en");
    let lines = "  - Score easy: 100.00% (1/1)\n  - Score strict: 0.00% (0/1)\n";
    assert!(ran.code == Some(0) && ran.stdout.contains(lines), "{ran:#?}");
    let read = |name| fs::read_to_string(place.run_dir().join(name)).unwrap();
    assert!(read("REPORT.txt").contains(lines));
    assert!(read("problem_001/transcript.jsonl").contains("Write the Python function `first`. It returns"));
    let score = |passed: u32| json!({"passed": passed, "total": 1, "rate": f64::from(100 * passed)});
    assert_eq!(
        summary(&place)["summary"]["suites"],
        json!({"easy": score(1), "strict": score(0)})
    );
}

#[test]
fn comparator_flag_overrides_benchmark_checker() {
    let place = TestDir::new();
    let manifest = "[variants.all]\nfiles = ['p.jsonl']\n[fields]\nid = 'id'\nstatement = 'text'\nsolution = 'code'\n\
                    [[tests]]\ninput = 'in'\noutput = 'out'\n[judging]\nchecker = 'even.py'\n";
    write(&place, "even/benchmark.toml", manifest);
    let checker = "import sys\nsys.exit(open(sys.argv[2]).read().strip() not in ('2', '4'))\n";
    write(&place, "even/even.py", checker);
    let row = |n| json!({"id": n, "text": "Print an even number.", "code": format!("print({n})"), "in": "", "out": "2"});
    write(&place, "even/p.jsonl", &format!("{}\n{}\n", row(3), row(4)));
    for (flags, expected) in [("", [false, true]), (" --comparator exact", [false, false])] {
        let ran = run_coordinator(
            &place,
            &[],
            &format!("run --benchmark even --model reference{flags}"),
        );
        assert_eq!(ran.code, Some(0), "{ran:#?}");
        assert_eq!(verdicts(&summary(&place)), expected, "{flags}");
    }
}

#[test]
fn manifest_mistakes_and_score_conflicts_are_reported() {
    let place = TestDir::new();
    let manifest = "[variants.all]\nfiles = ['p.jsonl']\n[fields]\nid = 'key'\nstatement = 'text'\nfunction = 'name'\n\
                    starter_code = 'stater'\n[[tests]]\neach = 'shown'\ntier = 'public'\n[[tests]]\neach = 'hidden'\n\
                    [scores]\nhidden = ['private']\n[judging]\ncomparator = 'float'\n";
    write(&place, "own/benchmark.toml", manifest);
    let row =
        json!({"key": "a", "text": "t", "name": "f", "shown": ["assert f(0)"], "hidden": ["assert f(1)"]});
    write(&place, "own/p.jsonl", &row.to_string());
    let sample = json!({"key": "a", "solution": "def f(x):\n    return x\n"});
    write(&place, "samples.jsonl", &sample.to_string());
    let evaluate = "evaluate --benchmark own --samples samples.jsonl";
    let ran = run_coordinator(&place, &[], evaluate);
    assert_exit_and_stderr(&ran, 0, "names fields that no row has: `stater`");
    assert_exit_and_stderr(&ran, 0, "key `comparator` has no effect");
    let summary = &summary(&place)["summary"];
    assert_eq!(
        [
            &summary["passed"],
            &summary["suites"]["hidden"]["passed"],
            &summary["provenance"]["timeouts_max"]
        ],
        [0, 1, 0]
    );
    let stopped = run_coordinator(&place, &[], &format!("{evaluate} --stop-on-first-failure"));
    assert_exit_and_stderr(&stopped, 2, "the score `hidden` leaves out earlier tests");
}
