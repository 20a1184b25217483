//! Tests of `--baseline-samples auto`, and of the rules that both sides of a comparison share.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::{
    ProcessOutput, TestDir, assert_has, coordinator, entries, json, printed_command, wait_until, write_rows,
};
use serde_json::json;

const FLAGS: &str = "--problems p.jsonl --model m --lang en --sequential";
const AUTO: &str = "--against-sampling --baseline-samples auto";
const FUNCTION: &str = "def solve(problem, calls):
    return [problem.ask(problem.statement) for _ in range(calls)][-1]
";
const EXECUTABLE: &str = r#"#!/usr/bin/env python3
import json, os, sys, urllib.request
problem = json.load(sys.stdin)
body = json.dumps({"model": "m", "messages": [{"role": "user", "content": problem["statement"]}]})
headers = {"Authorization": "Bearer " + os.environ["OPENAI_API_KEY"], "Content-Type": "application/json"}
request = urllib.request.Request(os.environ["OPENAI_BASE_URL"] + "/chat/completions", body.encode(), headers)
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
print([json.load(opener.open(request)) for _ in range(4)][-1]["choices"][0]["message"]["content"])
"#;

/// Solves only the easy problem. The replies are so long that all calls cost about the same.
fn answer(request: &Request) -> ScriptedResponse {
    let is_hard = request.body.to_string().contains("This is hard");
    let factor = if is_hard { 0 } else { 2 };
    let thoughts = "Hm. ".repeat(5_000);
    let number = request.number;

    ScriptedResponse::text(format!(
        "{thoughts}\n```python\ncall = {number}\nprint({factor} * int(input()))\n```"
    ))
}

struct Comparison {
    place: TestDir,
    server: ModelServer,
}

impl Comparison {
    /// Prepares an easy and a hard problem. The server refuses the calls with the numbers in `lost`.
    fn losing(lost: &'static [usize]) -> Self {
        let place = TestDir::new();
        let rows = ["easy", "hard"].map(|name| json!({
            "name": name, "description": format!("This is {name}."), "generated_tests": {"input": [], "output": []},
            "public_tests": {"input": ["2"], "output": ["4"]}, "private_tests": {"input": ["7"], "output": ["14"]},
        }));
        write_rows(&place, "p.jsonl", &rows);

        let executable = place.path().join("four");
        fs::write(&executable, EXECUTABLE).unwrap();
        fs::set_permissions(executable, fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(place.path().join("mine.py"), FUNCTION).unwrap();

        let server = ModelServer::start(move |request| {
            if lost.contains(&request.number) {
                ScriptedResponse::refusal(400, "odd", "something went wrong")
            } else {
                answer(request)
            }
        });
        Self { place, server }
    }

    fn run_line(&self, flags: &str) -> String {
        format!(
            "run {FLAGS} --base-url {} --output-dir out --name e {flags}",
            self.server.url()
        )
    }

    fn run(&self, flags: &str, code: i32) -> String {
        self.command(&self.run_line(flags), code)
    }

    fn command(&self, line: &str, code: i32) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        text_of(&self.place.coordinator(&words), code)
    }

    /// Returns the directories of the runs whose names contain `part`.
    fn runs(&self, part: &str) -> Vec<PathBuf> {
        let dir = self.place.path().join("out/e");
        let names = entries(&dir).into_iter().filter(|name| name.contains(part));
        names
            .map(|name| dir.join(name))
            .filter(|path| path.is_dir())
            .collect()
    }

    /// Returns the limit of tokens of each call for a sample, without the first `count` calls.
    fn limits_since(&self, count: usize) -> Vec<Option<u64>> {
        let requests = self.server.requests();
        requests
            .iter()
            .filter(|request| request.body.to_string().contains("This is"))
            .skip(count)
            .map(|request| request.body["max_tokens"].as_u64())
            .collect()
    }

    /// Starts a fleet whose worker has the server and the executable method.
    fn fleet(&self) -> Fleet {
        let executable = self.place.path().join("four");
        self.fleet_offering(&format!("four={}", executable.display()))
    }

    /// Starts a fleet whose worker has the server and the method in `mine.py`.
    fn fleet_with_function(&self) -> Fleet {
        let file = self.place.path().join("mine.py");
        self.fleet_offering(&format!("{}:solve", file.display()))
    }

    fn fleet_offering(&self, method: &str) -> Fleet {
        let endpoint = format!("lab={}", self.server.url());
        let mut fleet = Fleet::start();
        fleet.join(
            &[
                "--role",
                "gen,eval",
                "--slots",
                "2",
                "--endpoint",
                &endpoint,
                "--method",
                method,
            ],
            &[],
        );
        fleet
    }

    fn submit(&self, fleet: &Fleet, flags: &str, code: i32) -> String {
        let line = format!("submit --wait {FLAGS} {flags}");
        let words: Vec<&str> = line.split_whitespace().collect();
        text_of(&fleet.client_in(self.place.path(), &words), code)
    }

    /// Counts the calls for samples, as opposed to those that only identify the model.
    fn calls(&self) -> usize {
        let requests = self.server.requests();
        requests
            .iter()
            .filter(|request| request.body.to_string().contains("This is"))
            .count()
    }
}

fn text_of(ran: &ProcessOutput, code: i32) -> String {
    let text = format!("{}{}", ran.stdout, ran.stderr);
    assert_eq!(ran.code, Some(code), "{text}");
    text
}

#[test]
fn later_stages_extend_only_the_curve() {
    let comparison = Comparison::losing(&[]);
    let flags = format!("{AUTO} --method mine.py:solve --method-arg calls=4");
    assert_has(
        &comparison.run(&format!("{flags} --dry-run"), 0),
        "plus three samples.\nIts last stage is drawn whole, which can add about half",
    );

    // The method's 8 calls buy one try on the easy problem and 7 on the hard one, which the third stage reaches.
    assert_has(&comparison.run(&flags, 0), "at that cost");
    assert_eq!(comparison.calls(), 8 + 6 + 2 + 3);

    let (later, first): (Vec<_>, Vec<_>) = comparison
        .runs("_direct_")
        .into_iter()
        .partition(|dir| dir.join("stage.json").exists());
    let score = |file: PathBuf| json(&file)["summary"]["pass_at_1"].as_f64();
    assert_eq!((first.len(), later.len()), (1, 2));
    assert_eq!(score(first[0].join("summary.json")), Some(50.0));
    assert_eq!(score(later[0].join("summary.json")), None);

    let method = comparison.runs("mine").remove(0);
    assert_eq!(
        json(&comparison.place.path().join("baseline_results.json")),
        json(&method.join("summary.json"))
    );

    let [first, stage, method] = [&first[0], &later[0], &method].map(|dir| dir.display());
    assert_has(
        &comparison.command(&format!("compare --lang en {first} {method}"), 0),
        "at that cost",
    );
    assert_has(
        &comparison.command(&format!("export {stage} --to csv"), 0),
        ",stage",
    );
    assert_has(&comparison.command(&format!("report {stage}"), 0), "No score");
    for line in [
        format!("compare {stage} {method}"),
        format!("export {stage} --to samples"),
        format!("evaluate --samples {stage} --problems p.jsonl"),
        format!("reproduce {stage}"),
    ] {
        assert_has(&comparison.command(&line, 1), "later stage of a baseline");
    }
}

#[test]
fn dear_method_needs_a_budget_and_survives_a_kill() {
    let comparison = Comparison::losing(&[]);
    let flags = format!("{AUTO} --ids hard --method mine.py:solve --method-arg calls=16");

    let mut command = comparison.place.command(&coordinator());
    command.args(comparison.run_line(&flags).split(' '));
    let mut child = command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_until("the second stage has an answer", || comparison.calls() >= 16 + 5);
    child.kill().unwrap();
    child.wait().unwrap();

    let stopped = comparison.run(&flags, 0);
    assert_has(&stopped, "needs a budget");
    let calls = comparison.calls();
    assert!((16 + 8..=16 + 8 + 2).contains(&calls), "{calls}");

    let hint = stopped
        .lines()
        .find(|line| line.contains("continue with"))
        .unwrap();
    let continued = comparison.place.shell(printed_command(hint, "coordinator run"));
    assert_has(&text_of(&continued, 0), "at that cost");
    assert_eq!(comparison.calls(), calls + 10);
}

#[test]
fn fleet_draws_stages_within_its_budget_and_repeats_losses() {
    // The second stage loses its first call, which follows the check of the model.
    let comparison = Comparison::losing(&[17]);
    let fleet = comparison.fleet();
    let submit =
        |flags: &str, code| comparison.submit(&fleet, &format!("{AUTO} --method ./four {flags}"), code);

    // A call has a little over 5,000 tokens, so this budget ends in the third stage.
    assert_has(&submit("--budget-tokens 85000", 3), "repeating the samples");
    for flags in ["--budget-tokens 999999", "--price 1,1"] {
        assert_has(&submit(flags, 0), "at that cost");
        assert_eq!(comparison.calls(), 8 + 6 + 2 + 3 + 1);
    }
}

#[test]
fn losses_are_repeated_three_times_on_both_sides() {
    let comparison = Comparison::losing(&[2, 5, 6, 7, 8, 9]);
    let flags = "--against-sampling --baseline-samples 2 --ids easy --method chain-of-thought";

    comparison.run(flags, 3);
    assert_eq!(comparison.calls(), (1 + 1) + (2 + 3));
}

/// Crashes on the hard problem, and notes each crash in the file `LOG`.
const CRASHING: &str = "def solve(problem):
    if 'hard' in problem.statement:
        open('LOG', 'a').write('crashed\\n')
        raise ValueError('too hard')
    return problem.ask(problem.statement)
";

/// Has `compare` run a method that crashes on one sample, while the server loses the other sample once.
fn assert_crash_is_not_repeated(compare: impl FnOnce(&Comparison, &str) -> String) {
    let is_lost = AtomicBool::new(false);
    let server = ModelServer::start(move |request| {
        let is_from_method = request
            .messages()
            .last()
            .is_some_and(|(_, text)| text.starts_with("This is"));
        if is_from_method && !is_lost.swap(true, Ordering::Relaxed) {
            ScriptedResponse::refusal(400, "odd", "something went wrong")
        } else {
            answer(request)
        }
    });
    let comparison = Comparison {
        server,
        ..Comparison::losing(&[])
    };

    let elsewhere = TestDir::new();
    let log = elsewhere.path().join("crashes");
    let method = CRASHING.replace("LOG", log.to_str().unwrap());
    fs::write(comparison.place.path().join("mine.py"), method).unwrap();

    let output = compare(
        &comparison,
        "--against-sampling --baseline-samples 2 --method mine.py:solve",
    );
    assert_has(&output, "(1 of at most 3 times)");
    assert!(!output.contains("(2 of at most 3 times)"), "{output}");
    assert_eq!(fs::read_to_string(log).unwrap(), "crashed\n");
}

#[test]
fn local_repeat_of_losses_keeps_crashes() {
    assert_crash_is_not_repeated(|comparison, flags| comparison.run(flags, 3));
}

#[test]
fn both_sides_share_their_settings_and_the_latest_price() {
    let comparison = Comparison::losing(&[]);
    let flags =
        "--against-sampling --baseline-samples 2 --ids hard --method mine.py:solve --method-arg calls=2";

    comparison.run(&format!("{flags} --price 1,2"), 0);
    // The first two calls check whether the model reasons.
    for Request { body, .. } in &comparison.server.requests()[2..] {
        assert_eq!(
            json!([body["temperature"], body["max_tokens"]]),
            json!([0.8, 32_768])
        );
    }

    let repriced = comparison.run(&format!("{flags} --price 0,1000"), 0);
    assert_has(&repriced, "with $10.0");
    assert!(!repriced.contains("no effect"), "{repriced}");

    let colder = comparison.run(&format!("{flags} --temperature 0 --dry-run"), 0);
    assert_has(
        &colder,
        "`temperature` is 0 for the method and 0.8 for its baseline",
    );
    assert_eq!(comparison.calls(), 4);
}

#[test]
fn no_stage_is_bought_from_another_model() {
    let comparison = Comparison::losing(&[]);
    let load = |root| {
        comparison
            .server
            .set_model_entries(&[json!({"id": "m", "root": root})]);
    };
    let method = "--ids hard --method mine.py:solve --method-arg calls=4";
    load("/old");
    comparison.run(&format!("--against-sampling --baseline-samples 3 {method}"), 0);

    load("/new");
    let flags = format!("{AUTO} {method}");
    assert_has(
        &comparison.run(&flags, 3),
        "no more samples, because the answering model changed from `m (/old)` to `m (/new)`",
    );
    assert_eq!((comparison.calls(), comparison.runs("_stage-").len()), (4 + 3, 0));

    load("/old");
    assert_has(&comparison.run(&flags, 0), "at that cost");
    assert_eq!(comparison.calls(), 4 + 5);
}

#[test]
fn evaluating_an_experiment_with_errors_again_keeps_its_exit_code() {
    let comparison = Comparison::losing(&[1, 2, 3, 4]);
    comparison.run("--method direct --generate-only", 3);

    comparison.command("evaluate --run out/e", 3);
    assert_has(&comparison.command("evaluate --run out/e", 3), "nothing to do");
}

mod sweeps {
    use super::*;

    #[test]
    fn stages_are_derived_again_without_a_call() {
        let comparison = Comparison::losing(&[]);
        let flags = format!("{AUTO} --method self-repair --max-rounds 3");
        comparison.run(&flags, 0);
        let calls = comparison.calls();
        let runs = comparison.runs("_direct_").len();
        assert!(runs > 1);

        comparison.run(&flags, 0);
        assert_eq!(comparison.runs("_direct_").len(), runs);

        assert_has(
            &comparison.run(&format!("{flags} --tests public"), 0),
            "at that cost",
        );
        assert_eq!(
            (comparison.calls(), comparison.runs("_direct_").len()),
            (calls, 2 * runs)
        );
    }

    #[test]
    fn comparisons_that_plan_a_stage_at_once_share_its_samples() {
        let are_submitted = Arc::new(AtomicBool::new(false));
        let gate = Arc::clone(&are_submitted);
        let stage_checks = AtomicUsize::new(0);
        let server = ModelServer::start(move |request| {
            if request.body.to_string().contains("This is") {
                wait_until("both are submitted", || gate.load(Ordering::SeqCst));
            } else if gate.load(Ordering::SeqCst) {
                stage_checks.fetch_add(1, Ordering::SeqCst);
                wait_until("both have planned a stage", || {
                    stage_checks.load(Ordering::SeqCst) >= 2
                });
            }
            answer(request)
        });
        let comparison = Comparison {
            server,
            ..Comparison::losing(&[])
        };
        let fleet = comparison.fleet();

        for ids in ["hard", "easy,hard"] {
            let url = &fleet.url;
            let line = format!("submit {FLAGS} {AUTO} --method ./four --ids {ids} --coordinator {url}");
            comparison.command(&line, 0);
        }
        are_submitted.store(true, Ordering::SeqCst);
        fleet.wait_for_rest();

        // The larger comparison alone makes as many calls.
        assert_eq!(comparison.calls(), 8 + 6 + 2 + 3);
    }

    #[test]
    fn submitted_repeat_of_losses_keeps_crashes() {
        assert_crash_is_not_repeated(|comparison, flags| {
            let fleet = comparison.fleet_with_function();
            comparison.submit(&fleet, flags, 3)
        });
    }

    #[test]
    fn stored_comparison_keeps_its_settings() {
        let comparison = Comparison::losing(&[]);
        fs::write(comparison.place.path().join("e.toml"), "limit = 1").unwrap();

        // These are the two runs that an earlier release made for the comparison.
        comparison.run("--config e.toml --method self-repair", 0);
        comparison.run("--config e.toml --method direct --samples 2", 0);

        let flags = "--config e.toml --method self-repair --against-sampling --baseline-samples 2";
        assert_has(&comparison.run(flags, 0), "keeps the settings of its stored run");
        assert_eq!(comparison.calls(), 3);

        comparison.run(&format!("{flags} --new"), 0);
        assert!(!comparison.run(flags, 0).contains("keeps the settings"));
        assert_eq!(comparison.calls(), 6);
    }

    #[test]
    fn only_repeated_runs_keep_their_lower_limit() {
        let (four, function) = ("./four", "mine.py:solve --method-arg calls=1");
        let cases: [(&[&str], &str, usize); 4] = [
            (&["./four --limit 1"], four, 8 + 4),
            (&[function], function, 2 + 4),
            // An earlier release has stopped before the baseline, or has made both runs.
            (&[four], four, 4),
            (&[four, "direct --samples 2"], four, 0),
        ];

        for (earlier_runs, method, new_calls) in cases {
            let comparison = Comparison::losing(&[]);
            fs::write(comparison.place.path().join("e.toml"), "limit = 2").unwrap();
            for earlier in earlier_runs {
                comparison.run(&format!("--config e.toml --method {earlier}"), 0);
            }
            let calls_before = comparison.calls();

            let flags = format!("--config e.toml --method {method} --against-sampling --baseline-samples 2");
            comparison.run(&flags, 0);
            comparison.run(&flags, 0);

            let limits = comparison.limits_since(calls_before);
            assert_eq!(limits, vec![Some(32_768); new_calls], "{earlier_runs:?}");
        }
    }

    #[test]
    fn stored_comparison_pays_only_for_further_baseline_samples() {
        for is_on_fleet in [false, true] {
            let comparison = Comparison::losing(&[]);
            fs::write(comparison.place.path().join("e.toml"), "ids = 'hard'").unwrap();
            let fleet = is_on_fleet.then(|| comparison.fleet());
            let measure = |method: &str| {
                let flags = format!("--config e.toml --method {method}");
                match &fleet {
                    Some(fleet) => comparison.submit(fleet, &flags, 0),
                    None => comparison.run(&flags, 0),
                }
            };

            // These are the two runs that an earlier release made for the comparison.
            measure("./four");
            measure("direct --samples 2");

            for (samples, new_calls) in [("3", 1), ("auto", 2)] {
                let calls_before = comparison.calls();
                measure(&format!("./four --against-sampling --baseline-samples {samples}"));
                assert_eq!(
                    comparison.limits_since(calls_before),
                    vec![Some(4_096); new_calls],
                    "{samples}"
                );
            }
        }
    }

    #[test]
    fn quiet_command_says_why_it_asks_again_and_names_no_later_stage() {
        let comparison = Comparison::losing(&[]);
        let flags = format!("{AUTO} --ids hard --method mine.py:solve --method-arg calls=4");
        comparison.run(&flags, 0);
        assert_eq!(comparison.runs("_stage-").len(), 1);

        let printed = comparison.run(&format!("{flags} --max-tokens 9000 -q --dry-run"), 0);
        assert_has(&printed, "the model is asked again, because since `m_p_direct_");
        assert!(!printed.contains("_stage-"), "{printed}");
    }
}
