//! Checks the table of the settings that affect a score against real runs: their paths in summary.json, `compare`,
//! `reproduce` and `--resume`.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json, printed_command, workspace, write_rows};
use serde_json::{Value, json};

/// Between them, these runs change every setting that a flag can change without further files.
const CHANGED_RUNS: [&str; 3] = [
    "--model-for tester=m2 --reasoning-effort low --seed 3 --model-option top_k=5 --max-rounds 3 --temperature 0.4 \
     --top-p 0.5 --max-tokens 99 --samples 2 --tester review --final public --extraction last-block --tests public \
     --no-patch --comparator exact --time-limit 3s --memory-limit 200MiB --ignore-exit-status --mixed-versions \
     --stop-on-first-failure --timeouts-max 1 --allow-loopback --limit 2",
    "--api completions --stop END --trim-prompt",
    "--method ./mine.sh --method-arg rounds=3 --method-calls 7 --method-timeout 77",
];
/// The paths that those runs leave as they are. Other tests cover them.
const UNCHANGED_PATHS: [&str; 17] = [
    "/checkers",
    "/completion/infill",
    "/data_set/benchmark/environment/id",
    "/data_set/benchmark/window",
    "/data_set/benchmark/wording",
    "/data_set/sha256",
    "/endpoint",
    "/external_method/id/function",
    "/extraction_version",
    "/interpreters",
    "/language",
    "/method_files",
    "/model",
    "/neutral_sampling",
    "/prefill/text",
    "/quarantine/sha256",
    "/statement_rules",
];

struct Bench {
    place: TestDir,
    server: ModelServer,
}

impl Bench {
    fn new() -> Self {
        let place = TestDir::new();
        let tests = json!({"input": [""], "output": ["2\n"]});
        let row = |name| json!({"name": name, "description": "Print 2.", "public_tests": tests, "private_tests": tests});
        write_rows(&place, "rows.jsonl", &["a", "b", "c"].map(row));
        let method = place.path().join("mine.sh");
        fs::write(&method, "#!/bin/sh\necho 'print(2)'\n").unwrap();
        fs::set_permissions(method, Permissions::from_mode(0o755)).unwrap();
        let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(2)\n```"));
        server.set_models(&["m", "m2"]);
        Self { place, server }
    }

    #[track_caller]
    fn command(&self, code: i32, words: &str) -> ProcessOutput {
        let ran = self.place.coordinator(&Vec::from_iter(words.split_whitespace()));
        assert_eq!(ran.code, Some(code), "{words}: {ran:#?}");
        ran
    }

    #[track_caller]
    fn run(&self, code: i32, flags: &str) -> ProcessOutput {
        let url = self.server.url();
        self.command(
            code,
            &format!("run --model m --base-url {url} --problems rows.jsonl --sequential {flags}"),
        )
    }

    /// Returns the directory and the provenance of the latest run.
    fn latest(&self) -> (String, Value) {
        let provenance =
            json(&self.place.path().join("baseline_results.json"))["summary"]["provenance"].take();
        (provenance["output"].as_str().unwrap().to_owned(), provenance)
    }

    fn differing(&self, a: &str, b: &str) -> Value {
        let compared = self.command(0, &format!("compare {a} {b} --format json"));
        serde_json::from_str::<Value>(&compared.stdout).unwrap()[0]["differing"].take()
    }
}

/// Returns the paths of the table at which two runs differ, or all of its paths.
fn paths_that_differ(runs: Option<(&Value, &Value)>) -> BTreeSet<String> {
    let table = fs::read_to_string(workspace().join("coordinator/results/src/model/settings.toml")).unwrap();
    let paths = table
        .split(" path = \"")
        .skip(1)
        .map(|rest| rest.split('"').next().unwrap());
    let differing = paths.filter(|path| runs.is_none_or(|(a, b)| a.pointer(path) != b.pointer(path)));
    differing.map(str::to_owned).collect()
}

/// Returns the arguments of the command that resumes a run, as its output prints them.
fn resume_command(stderr: &str) -> &str {
    &printed_command(stderr, "coordinator run --resume")["coordinator ".len()..]
}

#[test]
fn settings_are_recorded_kept_and_reproduced() {
    let bench = Bench::new();
    bench.run(0, "");
    let (usual_dir, usual) = bench.latest();
    let mut unchanged = paths_that_differ(None);
    let mut headings = Vec::new();
    for flags in CHANGED_RUNS {
        bench.run(0, flags);
        let (dir, undisturbed) = bench.latest();
        unchanged = &unchanged - &paths_that_differ(Some((&usual, &undisturbed)));
        headings.push(bench.differing(&usual_dir, &dir));
        let assert_same = |what: &str| {
            let (other_dir, other) = bench.latest();
            assert_ne!(other_dir, dir);
            assert_eq!(
                paths_that_differ(Some((&undisturbed, &other))),
                BTreeSet::new(),
                "{what}: {flags}"
            );
            assert_eq!(bench.differing(&dir, &other_dir), json!([]), "{what}: {flags}");
        };

        let method = if flags.contains("mine.sh") {
            "--method ./mine.sh"
        } else {
            ""
        };
        let reproduced = bench.command(
            0,
            &format!("reproduce {dir} --run --base-url {} {method}", bench.server.url()),
        );
        assert!(
            !reproduced.stderr.contains("warning: the command"),
            "{reproduced:?}"
        );
        assert_same("reproduced");

        let stopped = bench.run(3, &format!("{flags} --budget-tokens 0"));
        bench.command(0, &resume_command(&stopped.stderr).replace("MORE", "1000000"));
        assert_same("resumed");
    }
    unchanged.retain(|path| !UNCHANGED_PATHS.contains(&path.as_str()) && !path.starts_with("/results/"));
    unchanged.retain(|path| !path.starts_with("/observed/"));
    assert_eq!(unchanged, BTreeSet::new(), "no run changes these paths");
    assert_eq!(
        headings,
        [
            json!([
                "--model-for",
                "--reasoning-effort, --seed or --model-option",
                "--max-rounds",
                "sampling",
                "--max-tokens",
                "--samples",
                "--tester",
                "--final",
                "--extraction",
                "--tests",
                "--no-patch",
                "--comparator",
                "limits",
                "--ignore-exit-status",
                "problems",
                "--allow-loopback",
            ]),
            json!(["method", "--api"]),
            json!(["method"]),
        ]
    );
}

#[test]
fn resumed_run_needs_its_interpreter() {
    let bench = Bench::new();
    let environment = |name: &str| {
        let path = bench.place.path().canonicalize().unwrap().join(name);
        let made = Command::new("python3")
            .args(["-m", "venv", "--without-pip"])
            .arg(&path)
            .status();
        assert!(made.unwrap().success());
        path.display().to_string()
    };
    let (own, other) = (environment("own"), environment("other"));
    let stop = || {
        let stopped = bench.run(
            3,
            &format!("--method direct --budget-tokens 0 --python {own}/bin/python"),
        );
        assert!(
            resume_command(&stopped.stderr).contains(&format!(" --python {own}/bin/python ")),
            "{stopped:?}"
        );
        format!("run --resume {} --budget-tokens 1000000", bench.latest().0)
    };

    let resume = stop();
    for flag in [String::new(), format!("--python {other}/bin/python")] {
        let refused = bench.command(2, &format!("{resume} {flag}"));
        assert!(
            resume_command(&refused.stderr).ends_with(&format!(" --python {own}/bin/python")),
            "{refused:?}"
        );
    }
    assert_eq!(bench.server.calls_n(), 0);
    let resumed = bench.command(0, &format!("{resume} --python {own}/bin/python3 --lang en"));
    assert!(
        resumed.stdout.contains("Pass@1: 100.00% (3/3)") && resumed.stdout.contains("Step"),
        "{resumed:?}"
    );

    // The stored path is never started, even if nothing else is at hand.
    let resume = stop();
    fs::remove_file(format!("{own}/bin/python")).unwrap();
    fs::write(format!("{own}/bin/python"), "#!/bin/sh\ntouch started\n").unwrap();
    fs::set_permissions(format!("{own}/bin/python"), Permissions::from_mode(0o755)).unwrap();
    bench.command(2, &resume);
    assert!(!bench.place.path().join("started").exists());

    fs::remove_dir_all(&own).unwrap();
    assert!(bench.command(2, &resume).stderr.contains("that file is gone"));
    let resumed = bench.command(0, &format!("{resume} --python {other}/bin/python"));
    assert!(
        resumed
            .stderr
            .contains("warning: the run began with the interpreter"),
        "{resumed:?}"
    );
}

#[test]
fn resumed_run_records_its_interpreter_and_names_changed_libraries() {
    let bench = Bench::new();
    let own = bench.place.path().canonicalize().unwrap().join("own");
    let made = Command::new("python3")
        .args(["-m", "venv", "--without-pip"])
        .arg(&own)
        .status();
    assert!(made.unwrap().success());
    fs::write(own.join("roundhouse-environment"), "").unwrap();

    bench.run(
        3,
        "--method self-repair --budget-tokens 0 --python own/bin/python",
    );
    let library = fs::read_dir(own.join("lib")).unwrap().next().unwrap().unwrap();
    fs::write(library.path().join("site-packages/adding.py"), "total = sum").unwrap();
    let resume = format!("run --resume {} --budget-tokens 1000000", bench.latest().0);
    let resumed = bench.command(0, &format!("{resume} --python own/bin/python3"));
    assert!(
        resumed
            .stderr
            .contains("libraries have changed since the run began: adding\n"),
        "{resumed:?}"
    );

    bench.run(0, "--method direct --generate-only");
    let dir = bench.latest().0;
    bench.command(0, &format!("evaluate --run {dir} --python own/bin/python3"));
    let state = bench.place.path().join(dir).join(".state");
    let submitted = fs::read_to_string(state.join("submitted")).unwrap();
    let digest: roundhouse_proto::Digest = submitted.trim().parse().unwrap();
    let text = fs::read(digest.path_in(&state.join("blobs"))).unwrap();
    let spec: roundhouse_core::run::RunSpec = serde_json::from_slice(&text).unwrap();
    assert_eq!(spec.observed.python.as_deref(), own.join("bin/python").to_str());
    assert!(spec.observed.server.is_some() && !state.join("amended").exists());
}

#[test]
fn report_is_printed_in_the_chosen_language() {
    let bench = Bench::new();
    bench.run(0, "--method direct");
    let dir = bench.latest().0;
    assert!(
        bench
            .command(0, &format!("report {dir} --lang en"))
            .stdout
            .contains("Total time")
    );
    let stored = fs::read_to_string(bench.place.path().join(&dir).join("REPORT.txt")).unwrap();
    assert!(stored.contains("总耗时"), "{stored}");
    let mut before_the_command = bench.place.command(&coordinator());
    before_the_command.args(["--lang", "en", "compare", &dir, &dir]);
    assert!(
        ProcessOutput::of(before_the_command.output().unwrap())
            .stdout
            .contains("Total time")
    );
}
