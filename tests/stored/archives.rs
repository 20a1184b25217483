//! Opens everything in the archives that releases have left in `compat/` of the test data, and finishes their open runs.
//!
//! The parts of an archive are found by their files, so a new archive only needs an entry below. Its figures come from
//! the README beside the archives. The archive 52f75b0 has its own tests in [`verdicts`], which run in parallel.

mod comparisons;
mod experiments;
mod fleets;
mod remarks;
mod reuse;
mod stopped_runs;
mod stored_summary;
mod unpacked;
mod verdicts;

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use roundhouse_proto::Digest;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::skip::Need;
use roundhouse_tests::{entries, host, json, shared};
use serde_json::{Value, json};

use self::unpacked::{UnpackedArchive, WEIGHTS, answer, runs_below, scores};
use super::under_keys_of;

/// Defines a test for each archive. An outcome is `PART PASSED/TOTAL… +CALLS`, with the scores of the part's runs and
/// the model calls that were still needed. A score such as `3/5=70%` also has the share of the points. The flags are
/// those that the archive does not record.
macro_rules! archives {
    ($($test:ident: $outcomes:literal, $flags:expr;)*) => {
        const TESTS: &[&str] = &[$(stringify!($test)),*];
        $(#[test]
        fn $test() {
            check(&file_of(stringify!($test)), $outcomes, &$flags);
        })*
    };
}

archives! {
    opens_f2336dd: "finished 13/14 +0, fleet 13/14 13/14 +0, interrupted 13/14 +0, recording.jsonl 13/14 +0", [];
    opens_fb2ca40: "answers 3/4 +0, backup.tar.zst 3/4 7/8 +0, cpp 1/2 +0, evaluated 6/12 +0, finished 5/6 +0, \
        fleet 3/4 7/8 +0, interrupted 7/8 +0, recording.jsonl 3/4 +0",
        [("answers", "--limit 4 --base-url http://127.0.0.1:18743/v1")];
    opens_165e0f1: "answers 3/4 +0, base 5/6 +3, benchmark 2/4 +0, evaluated 10/16 +0, experiments 4/4 3/4 4/4 3/4 +10, \
        finished 5/6 +0, fleet 2/4 7/8 +8, interrupted 7/8 +4, method 3/4 +3, postgres 2/4 7/8 +8, recording.jsonl 3/4 +0",
        [("answers", "--limit 4 --answers-id checkpoint-1")];
    opens_4328ba8: "answers 4/5 +0, backup.tar.zst 3/4 4/5 7/8 +7, check.json 2/5 +0, experiments 2/4 2/4 2/4 +6, \
        finished 4/5 +0, fleet 3/4 4/5 7/8 +6, infill 4/5 +3, infill-recording.jsonl 4/5 +0, interrupted 6/8 +4, \
        postgres 3/4 4/5 7/8 +6, prefill 4/5 +3, recording.jsonl 4/5 +0",
        [("answers", "--subset 5 --subset-seed 7 --answers-id checkpoint-1"), ("postgres", "--fleet lab")];
    opens_0b6ce2e: "against 6/8 3/4 +3, answers 3/4 +0, backup.tar.zst 3/4 3/5=70% 3/5=70% +4, contest 3/5=70% +3, \
        experiments 3/4 3/4 +0, files 4/5 +3, finished 6/10=70% +0, fleet 3/4 3/5=70% 3/5=70% +3, generated 3/5=70% +0, \
        postgres 3/4 3/5=70% 3/5=70% +3, recording.jsonl 3/4 +0, rejudged 3/4 +0",
        [("answers", "--limit 4 --base-url http://127.0.0.1:18744/v1"), ("experiments", "--time-limit 5s")];
    opens_e11bdce: "crashed 1/3 incomplete (1 error) +0, \
        fleet 0/4 0/4 0/6 0/6 1/2 1/3 incomplete (1 error) 2/4 2/4 2/4 3/5 6/12 6/12 +10, \
        grown 1/2 1/2 3/5 4/6 +3, halfway 0/4 0/6 2/4 6/12 +8, included 2/3 +2, large 25/50 +0, \
        staged 0/4 0/6 2/4 6/12 +0, versions 2/4 2/4 2/4 +6", [];
    opens_be094f8: "cached 1/2 1/2 1/2 +2, caveats 1/2 +0, \
        fleet 0/2 0/2 0/2 0/2 0/2 0/3 0/3 0/3 0/3 0/3 1/2 1/2 1/2 1/2 1/2 1/2 1/2 1/2 1/2 1/2 \
        2/3 2/4 3/6 3/6 3/6 3/6 3/6 +35, large 25/50 +0, paper 1/2 1/2 1/2 2/4 +2, recording.jsonl 1/2 +0", [];
    opens_b162ef9: "answers 2/2 2/2 2/2 2/2 +2, broken 3/4 +2, \
        fleet 0/3 cancelled (its method was edited) 2/3 2/3 2/3 3/4 4/5 +11, large 25/50 +0, long 3/4 +3, \
        paper 0/16 7/8 +0, recording.jsonl 3/4 +0, worded 2/3 +2, worded-recording.jsonl 2/3 +0", [];
    opens_cec10de: "answers 2/2 2/2 10/14 incomplete (1 error) 2/2 3/3 +4, \
        contests 1/4 1/4 1/4 1/4 3/4 3/4 3/4 3/4 +4, expired 3/4 +2, \
        faults 0/8 incomplete (2 errors) 1/4 incomplete (2 errors) +0, \
        finished 3/4 10/14 incomplete (1 error) 2/2 3/4 +0, \
        fleet 0/1 0/1 1/1 1/2 1/2 1/2 1/2 cancelled (on request) 1/2 cancelled (replaced by --new) 1/4 1/4 \
        10/14 incomplete (1 error) 2/2 2/2 2/2 2/2 2/3 cancelled (on request) 3/4 3/4 3/4 +27, \
        gateway 3/4 +2, large 25/50 +0, odd-recording.jsonl 10/14 incomplete (1 error) +0, \
        opened 2/2 10/14 incomplete (1 error) 2/2 3/3 3/4 +27, overlong-recording.jsonl 2/2 +0, \
        own 2/4 +4, thinker-recording.jsonl 3/4 +0, variant 2/4 +2", [];
}

fn file_of(test: &str) -> String {
    format!("{}.tar.zst", test.trim_start_matches("opens_"))
}

#[test]
fn every_archive_has_a_test() {
    let Some(shared) = shared() else { return };
    let mut files = entries(&shared.join("compat"));
    files.retain(|file| file != "README.md" && file != verdicts::ARCHIVE);
    files.retain(|file| !TESTS.iter().any(|test| file_of(test) == *file));
    assert!(files.is_empty(), "add {files:?} to `archives!` in {}", file!());
}

/// Returns `None`, and reports the test as skipped, if this host cannot continue the archive's runs.
fn unpack(file: &str) -> Option<UnpackedArchive> {
    let shared = shared()?;
    // A run is pinned to the version of Python that judged its first program.
    let has_python = host::succeeds([
        host::SYSTEM_PYTHON,
        "-c",
        "import sys; assert sys.version_info[:2] == (3, 11)",
    ]);
    if !Need::SHARED_DATA.check(has_python, "the archives need Python 3.11 as the system's Python")
        || !host::has_program(Need::SYSTEM_TOOLS, "zstd")
    {
        return None;
    }

    Some(UnpackedArchive::of(&shared.join("compat").join(file)))
}

fn check(file: &str, outcomes: &str, flags: &[(&str, &str)]) {
    let Some(archive) = unpack(file) else { return };
    let (mut found, mut expected) = (Vec::new(), Vec::from_iter(outcomes.split(", ")));
    for part in &archive.place.entries() {
        let (path, calls_before) = (archive.path(part), archive.calls_n());
        let flags = flags
            .iter()
            .find(|(own, _)| own == part)
            .map_or("", |(_, flags)| flags);
        let scores = match part.as_str() {
            _ if archive.path(stopped_runs::BENCHMARK).exists() => {
                let Some(scores) = stopped_runs::finish(&archive, part) else {
                    continue;
                };
                scores
            }
            _ if archive.path(remarks::CONTEST_PROBLEMS).exists() => {
                let Some(scores) = remarks::finish(&archive, part) else {
                    continue;
                };
                scores
            }
            "answers" => use_answer_cache(&archive, flags),
            "method" => finish_method_run(&archive),
            "against" => finish_comparison_with_sampling(&archive),
            "experiments" => finish_experiment(&archive, flags),
            "generated" => judge_generated_runs(&archive),
            "check.json" => filter_training_set(&archive),
            "backup.tar.zst" => fleets::finish_backup(&archive),
            _ if archive.path(comparisons::SERVER).exists() && !runs_below(&path).is_empty() => {
                comparisons::finish(&archive, part)
            }
            _ if archive.path("mine").exists() && !runs_below(&path).is_empty() => {
                reuse::finish(&archive, part)
            }
            _ if part.ends_with("recording.jsonl") => replay(&archive, part),
            _ if path.join("store.sql").exists() => {
                let Some(scores) = fleets::finish_in_postgres(&archive, part, flags) else {
                    expected.retain(|outcome| !outcome.starts_with(part));
                    continue;
                };
                scores
            }
            _ if path.join("data/security").exists() => fleets::finish(&archive, part, flags),
            _ if !runs_below(&path).is_empty() => finish_local_runs(&archive, part),
            // These are the inputs of the other parts.
            _ => continue,
        };
        found.push(format!("{part} {scores} +{}", archive.calls_n() - calls_before));
    }
    assert_eq!(found, expected);
}

/// Resumes an open run. A finished one must give its results again from its store.
fn finish_local_runs(archive: &UnpackedArchive, part: &str) -> String {
    for run_dir in runs_below(&archive.path(part)) {
        let summary = run_dir.join("summary.json");
        if summary.exists() {
            let mut before = json(&summary);
            // Older releases took the intervals for k > 1 from a bootstrap. The rates must stay.
            let passes = before["summary"]
                .get_mut("pass_at_k")
                .and_then(Value::as_array_mut);
            for pass in passes.into_iter().flatten().skip(1) {
                pass.as_object_mut()
                    .unwrap()
                    .retain(|key, _| key != "low" && key != "high");
            }
            fs::remove_file(&summary).unwrap();
            let in_archive = run_dir.strip_prefix(archive.place.path()).unwrap();
            archive.coordinator(&format!("report {}", in_archive.display()));
            assert_same_summary(&before, &json(&summary));
        } else {
            archive.coordinator(&format!("run --resume {}", run_dir.display()));
        }
    }
    scores(&archive.path(part))
}

/// Resumes the run of an external method. `report` must then add the beliefs and the test results of its old samples.
fn finish_method_run(archive: &UnpackedArchive) -> String {
    let scores = finish_local_runs(archive, "method");
    let run_dir = &runs_below(&archive.path("method"))[0];
    archive.coordinator(&format!("report {}", run_dir.display()));

    let summary = &json(&run_dir.join("summary.json"))["summary"];
    assert_eq!(summary["final_programs"]["untested_right"], 3);
    assert_eq!(summary["untested_reasons"]["own_tests"], 1);
    let report = fs::read_to_string(run_dir.join("problem_001/round_0/report_iteration.txt")).unwrap();
    assert!(
        report.contains("Test run 1: another program passed 1 of 1 test"),
        "{report}"
    );

    scores
}

/// Asserts that a summary has kept all its values, apart from the paths, which have moved.
fn assert_same_summary(before: &Value, now: &Value) {
    let mut before = without_retired_keys(before.clone());
    let has_any = |key: &str| before["summary"][key].as_u64() > Some(0);
    let is_unfinished = has_any("errors") || has_any("open");
    let has_old_scores = before["summary"]["pass_at_1"].is_number() && !has_any("errors_counted_as_failed");
    if is_unfinished && has_old_scores {
        take_unfinished_scores(&mut before["summary"], &now["summary"]);
    }

    let before = &before;
    let [before, now] = [before, &under_keys_of(before, now)].map(|it| format!("{it:#}"));
    let pairs = before.lines().zip(now.lines());
    let changed = Vec::from_iter(
        pairs
            .filter(|(before, now)| before != now && !now.contains("/run_2"))
            .take(10),
    );
    assert_eq!(changed, []);
}

/// Removes the scores of a run with errors or open samples. Releases up to 0.9 counted those as failed in Pass@1, which must
/// now be the score or the lower end of its range. Their pass@k and their curve of retrying left them out.
fn take_unfinished_scores(before: &mut Value, now: &Value) {
    let fields = before.as_object_mut().unwrap();
    let lowest_score = match now.get("pass_at_1_range") {
        Some(range) => &range["low"],
        None => &now["pass_at_1"],
    };
    assert_eq!(fields.remove("pass_at_1").as_ref(), Some(lowest_score));

    fields.remove("pass_at_k");
    fields.remove("retry");
}

/// Removes the two keys that served only the hint of release 0.9 about `code_contests:checked`.
fn without_retired_keys(mut summary: Value) -> Value {
    for (path, key) in [
        ("/summary/failures", "several_answers"),
        ("/summary/provenance/data_set/benchmark", "variant_with_checkers"),
    ] {
        if let Some(Value::Object(fields)) = summary.pointer_mut(path) {
            fields.retain(|name, _| name != key);
        }
    }
    summary
}

/// Judges the runs that were made with `--generate-only`. They must keep their cost.
fn judge_generated_runs(archive: &UnpackedArchive) -> String {
    for run_dir in runs_below(&archive.path("generated")) {
        let cost_usd = || json(&run_dir.join("summary.json"))["summary"]["cost"]["exact_usd"].as_f64();
        let cost_before = cost_usd().unwrap();

        archive.coordinator(&format!("evaluate --run {}", run_dir.display()));
        assert_eq!(cost_usd(), Some(cost_before));
    }

    scores(&archive.path("generated"))
}

fn finish_comparison_with_sampling(archive: &UnpackedArchive) -> String {
    archive.coordinator(&format!(
        "run --problems problems.jsonl --limit 4 --model mock --base-url {} --price mock=1000,2000 \
         --method ./method.py --evaluate-rounds --against-sampling --baseline-samples 2 --output-dir against",
        archive.model.url()
    ));

    scores(&archive.path("against"))
}

/// Repeats the experiment's command, and once more with `judging_flags` if its answers were judged again with those.
fn finish_experiment(archive: &UnpackedArchive, judging_flags: &str) -> String {
    let server = match fs::read_to_string(archive.path("experiment.toml"))
        .unwrap()
        .contains("\nserve")
    {
        true => "--trust-config".to_owned(),
        false => format!("--base-url {}", archive.model.url()),
    };
    let command = format!("run --config experiment.toml --output-dir experiments {server}");

    archive.coordinator(&command);
    if !judging_flags.is_empty() {
        archive.coordinator(&format!("{command} {judging_flags}"));
    }

    scores(&archive.path("experiments"))
}

/// Replays a recording on the file that has its checksum, or else on the bundled problems.
fn replay(archive: &UnpackedArchive, part: &str) -> String {
    let text = fs::read_to_string(archive.path(part)).unwrap();
    let lines = Vec::from_iter(text.lines().map(|line| line.parse::<Value>().unwrap()));
    let limit = BTreeSet::from_iter(lines[1..].iter().map(|call| call["position"].as_u64())).len();
    let is_recorded = |name: &String| {
        fs::read(archive.path(name))
            .is_ok_and(|bytes| lines[0]["data_set"]["sha256"] == Digest::compute(&bytes).to_string())
    };
    let problems = archive.place.entries().into_iter().find(is_recorded);
    let problems = problems.map_or(String::new(), |name| format!("--problems {name}"));
    archive.coordinator(&format!(
        "run --model recorded:{part} {problems} --limit {limit} --output-dir new/{part}"
    ));
    scores(&archive.path("new").join(part))
}

fn use_answer_cache(archive: &UnpackedArchive, flags: &str) -> String {
    // Without `--answers-id`, the server's address is a part of each key.
    let port = flags
        .strip_suffix("/v1")
        .and_then(|it| it.rsplit(':').next()?.parse().ok());
    let model = ModelServer::start_at((Ipv4Addr::LOCALHOST, port.unwrap_or(0)).into(), answer);
    model.set_model_entries(&[json!({"id": "mock", "root": WEIGHTS})]);
    let server = port.map_or(format!("--base-url {}", model.url()), |_| String::new());
    archive.coordinator(&format!(
        "run --problems problems.jsonl --method direct --model mock --answers answers --output-dir new/answers {flags} {server}"
    ));
    assert_eq!(model.requests(), []);
    scores(&archive.path("new/answers"))
}

/// Returns the share of the rows that are kept.
fn filter_training_set(archive: &UnpackedArchive) -> String {
    let script = "import json, roundhouse_bench\n\
        rows = list(map(json.loads, open('train.jsonl')))\n\
        print(len(roundhouse_bench.filter_rows(rows, 'check.json')), len(rows), sep='/', end='')";
    let mut python = archive.place.command("python3".as_ref());
    python.env("PYTHONPATH", roundhouse_tests::workspace().join("deploy/python"));
    let ran = roundhouse_tests::ProcessOutput::of(python.args(["-Bc", script]).output().unwrap());
    ran.stdout + &ran.stderr
}
