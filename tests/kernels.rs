//! Judges programs on hosts with older kernels, or without namespaces. `deploy/kernels.sh` repeats this on real kernels.

mod imitation;

use std::fs;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use roundhouse_tests::host::{OTHER_USER, SYSTEM_PYTHON, has_program, runs_in_test_machine, slowdown};
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{coordinator, shared};
use serde_json::{Value, json};

use imitation::{Account, HostKind, ImitatedHost, LINUX_4_18, LINUX_5_10, ONLY_FILTER, ONLY_LANDLOCK};

/// Returns each kind of host with each account.
fn hosts(kinds: &[HostKind]) -> impl Iterator<Item = ImitatedHost> {
    let accounts =
        |kind: &HostKind| [Account::Root, Account::Ordinary].map(|account| ImitatedHost::new(*kind, account));
    kinds.iter().flat_map(accounts).flatten()
}

fn case(language: &str, name: &str, source: &str) -> Value {
    json!({"id": name, "language": language, "source": source, "input": "7 8", "expected": "15", "limits": {"cpu_ms": 30_000}})
}

fn right_programs() -> impl Iterator<Item = Value> {
    include_str!("kernels/right.txt")
        .split("\n#### ")
        .skip(1)
        .map(|entry| {
            let (title, source) = entry.split_once('\n').unwrap();
            let (language, name) = title.split_once(' ').unwrap();
            case(language, name, source)
        })
}

/// Starts another process of the host's user, in a group of its own. It ends when its standard input is closed.
fn bystander(host: &ImitatedHost, threads: u32) -> Child {
    let program = format!(
        "import _thread, sys, time\nfor _ in range({threads}): _thread.start_new_thread(time.sleep, (3600,))\n\
         print(flush=True)\nsys.stdin.read()"
    );
    let mut command = host.command(Path::new(SYSTEM_PYTHON));
    command.args(["-c", &program]).process_group(0);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    child
}

#[test]
fn right_programs_pass_on_every_host() {
    let has_node = has_program(Need::COMPILERS, "/usr/bin/node");
    let programs = Vec::from_iter(right_programs().filter(|case| has_node || case["language"] == "python3"));
    for host in hosts(&[LINUX_4_18, LINUX_5_10, ONLY_LANDLOCK, ONLY_FILTER]) {
        host.assert_accepts(&programs);
    }
}

#[test]
fn programs_cannot_affect_their_users_files_or_processes() {
    for host in hosts(&[LINUX_4_18, ONLY_LANDLOCK]) {
        let file = host.place.path().join("private");
        fs::write(&file, "secret").unwrap();
        std::os::unix::fs::chown(&file, OTHER_USER.parse().ok(), None).unwrap();
        let changed_at = || {
            fs::metadata(&file)
                .map(|file| (file.ctime(), file.ctime_nsec()))
                .unwrap()
        };
        let (before, mut process) = (changed_at(), bystander(&host, 0));
        let mut meddler = case("python3", "meddler", include_str!("kernels/meddle.py"));
        meddler["input"] = format!("{}\n{}\n", file.display(), process.id()).into();
        meddler["expected"] = "nothing else".into();
        host.assert_accepts(&[meddler]);
        assert_eq!(changed_at(), before, "{host}");
        assert!(process.wait().unwrap().success(), "{host}");
    }
}

#[test]
fn process_limit_counts_only_the_programs_own_threads() {
    let too_many = "import _thread, time\nfor _ in range(12): _thread.start_new_thread(time.sleep, (60,))\ntime.sleep(60)";
    let mut too_many = case(
        "python3",
        "too many",
        &format!("import _thread; _thread.stack_size(1 << 16)\n{too_many}"),
    );
    too_many["limits"]["processes"] = 8.into();
    let cases = [
        right_programs().find(|case| case["id"] == "threads").unwrap(),
        too_many,
    ];
    for host in hosts(&[LINUX_5_10, ONLY_LANDLOCK]) {
        let mut process = bystander(&host, 500);
        let results = host.judge(&cases);
        assert_eq!(
            [&results[0]["verdict"], &results[1]["verdict"]],
            ["AC", "RE"],
            "{host}: {results:?}"
        );
        process.wait().unwrap();
    }
}

#[test]
fn threaded_programs_pass_beside_one_that_forks_without_end() {
    if !Need::OPT_IN.check(
        runs_in_test_machine(),
        "this could harm the host, so only `just kernels` runs it",
    ) {
        return;
    }
    let threaded = vec![right_programs().find(|case| case["id"] == "threads").unwrap(); 5];
    let endless = ["os.fork()", "os.fork() or os.setsid()"].map(|fork| {
        let source = format!("import os\nwhile True:\n    try: {fork}\n    except OSError: pass");
        let mut endless = case("python3", fork, &source);
        endless["limits"]["cpu_ms"] = 5_000.into();
        endless
    });
    for host in hosts(&[LINUX_5_10, ONLY_LANDLOCK]) {
        std::thread::scope(|scope| {
            let neighbour = scope.spawn(|| host.judge(&[&endless[..]; 2].concat()));
            while !neighbour.is_finished() {
                // The neighbour is another worker, so repeating a test alone does not always escape it.
                let is_crowded_out =
                    |it: &Value| it["verdict"] == "IE" && it.to_string().contains("too few threads");
                let mut results = host.judge(&threaded);
                results.retain(|result| !is_crowded_out(result));
                let are_accepted = results.iter().all(|result| result["verdict"] == "AC");
                assert!(are_accepted && !results.is_empty(), "{host}: {results:#?}");
            }
            for result in neighbour.join().unwrap() {
                assert!(
                    ["RE", "TLE"].contains(&result["verdict"].as_str().unwrap()),
                    "{host}: {result}"
                );
            }
        });
    }
}

mod sweeps {
    use super::*;

    /// HumanEvalPack publishes a right and a wrong program for each problem.
    #[test]
    fn published_programs_get_their_verdicts_on_every_host() {
        let Some(shared) = shared().filter(|_| has_program(Need::COMPILERS, "/usr/bin/node")) else {
            return;
        };
        for language in ["python", "js"] {
            let file = shared.join(format!("data/humanevalpack/{language}.jsonl.gz"));
            let rows = String::from_utf8(Command::new("zcat").arg(file).output().unwrap().stdout).unwrap();
            let count = sample_or_whole(1, 20);
            for (index, host) in hosts(&[LINUX_4_18, ONLY_LANDLOCK, ONLY_FILTER]).enumerate() {
                let rows = Vec::from_iter(rows.lines().skip(index * count).take(count));
                let samples = rows.iter().flat_map(|row| {
                    let row: Value = serde_json::from_str(row).unwrap();
                    let sample = |key| json!({"task_id": row["task_id"], "completion": row[key]});
                    ["canonical_solution", "buggy_solution"].map(|key| format!("{}\n", sample(key)))
                });
                fs::write(
                    host.place.path().join("samples.jsonl"),
                    String::from_iter(samples),
                )
                .unwrap();
                fs::write(host.place.path().join("problems.jsonl"), rows.join("\n")).unwrap();
                let words = format!(
                    "evaluate --benchmark humanevalpack:{language} --problems problems.jsonl --samples samples.jsonl \
                     --time-limit {}s",
                    10 * slowdown()
                );
                host.run(&coordinator(), &words);
                let summary = roundhouse_tests::json(&host.place.run_dir().join("summary.json"));
                assert_eq!(summary["summary"]["errors"], 0, "{host}: {summary:#}");
                let results = summary["results"].as_array().unwrap().iter();
                assert_eq!(results.len(), 2 * count);
                for (result, is_right) in results.zip([true, false].repeat(count)) {
                    assert_eq!(result["passed"], is_right, "{host}: {result:#}");
                }
            }
        }
    }
}
