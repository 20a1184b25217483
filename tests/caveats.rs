//! Follows caveats and labels from real runs into the outputs.

mod examples;
mod outputs;

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, coordinator, workspace};
use serde_json::json;

const COMPARISON: &str =
    "--problems p.jsonl --model m --against-sampling --baseline-samples 6 --name paper --lang en";
const RIGHT: &str = "print(2 * int(input()))";

#[test]
fn empty_or_refused_answers_give_no_plain_win() {
    if !has_sandbox() {
        return;
    }

    let empty = || ScriptedResponse::text("");
    let filtered = || ScriptedResponse::Reply(Reply::text("").with_finish("content_filter"));
    for baseline in [empty, filtered] {
        let conclusion = compare_placebo(&with_problems(), || program(RIGHT), baseline);
        assert_has(
            &conclusion,
            "is exploratory, because answers without a program could explain",
        );
    }
}

#[test]
fn redrawn_answers_are_a_caveat() {
    if !has_sandbox() {
        return;
    }
    let draws = AtomicUsize::new(0);
    let server = ModelServer::start(move |request| {
        if request.body.to_string().contains("Double")
            && draws.fetch_add(1, Ordering::SeqCst).is_multiple_of(2)
        {
            let error =
                json!({"code": 500, "message": "Context size has been exceeded.", "type": "server_error"});
            return ScriptedResponse::ErrorInStream {
                reply: Reply::text("Let me see. ".repeat(50)),
                error,
            };
        }
        program(RIGHT)
    });

    // The second run takes the samples of the first, and judges them again.
    let place = with_problems();
    for time_limit in ["5s", "6s"] {
        let ran = run(
            &place,
            &server,
            &format!(
                "--problems p.jsonl --model m --method direct --limit 2 --sequential --lang en --name e --time-limit {time_limit}"
            ),
        );
        assert_has(
            &ran.stdout,
            "up to 100.0 points too high: 2 of 2 samples passed after an answer broke off",
        );
    }

    let plain_run = "--problems p.jsonl --model m --method direct --limit 2 --sequential --lang en";
    let ran = run(&place, &server, plain_run);
    assert_has(&ran.stderr, "up to 100.0 points too high");
    assert_has(&ran.stderr, "`-np 1`");
}

/// A model whose first answer to each problem breaks off after `broken_text`.
fn breaking_once(broken_text: String) -> ModelServer {
    let draws = AtomicUsize::new(0);
    ModelServer::start(move |request| {
        if !request.is_check() && draws.fetch_add(1, Ordering::SeqCst).is_multiple_of(2) {
            let error = json!({"code": 500, "message": "Try again.", "type": "server_error"});
            let reply = Reply::text(broken_text.clone());
            return ScriptedResponse::ErrorInStream { reply, error };
        }
        program(RIGHT)
    })
}

#[test]
fn break_before_any_answer_would_end_is_no_caveat() {
    if !has_sandbox() {
        return;
    }
    let server = breaking_once("Let me".to_owned());

    // The second run takes the samples of the first.
    let place = with_problems();
    for time_limit in ["5s", "6s"] {
        let flags = "--problems p.jsonl --model m --method direct --limit 2 --sequential --lang en --name e";
        let ran = run(&place, &server, &format!("{flags} --time-limit {time_limit}"));
        assert_has(&ran.stdout, "(2/2)");
        assert!(!ran.stdout.contains("points too high"), "{}", ran.stdout);
    }
}

#[test]
fn comparison_warns_of_redrawn_answers_once() {
    if !has_sandbox() {
        return;
    }
    let server = breaking_once("Let me see. ".repeat(50));

    let flags = "--method chain-of-thought --limit 2 --sequential";
    let comparison = COMPARISON.replace("--baseline-samples 6", "--baseline-samples 2");
    let ran = run(&with_problems(), &server, &format!("{comparison} {flags}"));

    let output = ran.stdout + &ran.stderr;
    assert_eq!(output.matches("points too high").count(), 1, "{output}");
}

fn with_problems() -> TestDir {
    with_doubling_problems(8)
}

pub(crate) fn with_doubling_problems(count: usize) -> TestDir {
    let row = |number| {
        let row = json!({
            "name": format!("p{number}"),
            "description": format!("Double the number. This is task {number}."),
            "public_tests": {"input": ["2"], "output": ["4"]},
            "private_tests": {"input": ["7"], "output": ["14"]},
        });
        format!("{row}\n")
    };
    let rows: String = (0..count).map(row).collect();

    let place = TestDir::new();
    fs::write(place.path().join("p.jsonl"), rows).unwrap();
    place
}

fn serial() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(1_000);
    NEXT.fetch_add(1, Ordering::SeqCst)
}

/// Answers with a program that differs from all earlier ones.
fn program(code: &str) -> ScriptedResponse {
    ScriptedResponse::text(format!("```python\n{code}\n# {}\n```", serial()))
}

/// Starts a model that writes `first`, and the right program when it is shown that one.
fn repairing(first: &'static str) -> ModelServer {
    ModelServer::start(move |request| {
        program(if request.body.to_string().contains(first) {
            RIGHT
        } else {
            first
        })
    })
}

/// Compares a method that only rewords the prompt, on a model that gives each side these answers. Returns standard output.
fn compare_placebo(
    place: &TestDir,
    method: fn() -> ScriptedResponse,
    baseline: fn() -> ScriptedResponse,
) -> String {
    // The prompt costs about as much as that of the baseline.
    let source = "def solve(problem):\n    return problem.ask('In parts: ' + problem.statement * 25)\n";
    fs::write(place.path().join("mine.py"), source).unwrap();
    let server = ModelServer::start(move |request| {
        if request.body.to_string().contains("In parts") {
            method()
        } else {
            baseline()
        }
    });

    run(
        place,
        &server,
        &format!("{COMPARISON} --method mine.py:solve --max-tokens 100"),
    )
    .stdout
}

/// Submits a comparison without waiting, and returns once the fleet has concluded it.
fn concluded(server: &ModelServer) -> Fleet {
    let mut fleet = Fleet::start_in(with_problems(), &[], &[]);
    fleet.join(
        &[
            "--role",
            "gen,eval",
            "--endpoint",
            &format!("lab={}", server.url()),
        ],
        &[],
    );

    let command = format!("submit --endpoint lab --method self-repair {COMPARISON}");
    let words: Vec<&str> = command.split(' ').collect();
    let submitted = fleet.client(&words);
    assert_eq!(submitted.code, Some(0), "{submitted:#?}");
    fleet.wait_for_rest();
    fleet
}

fn run(place: &TestDir, server: &ModelServer, flags: &str) -> ProcessOutput {
    let ran = place.shell(&format!("coordinator run --base-url {} {flags}", server.url()));
    assert_eq!(ran.code, Some(0), "{ran:#?}");
    ran
}

fn python(place: &TestDir, script: &str) -> ProcessOutput {
    let mut command = place.shell_command("python3 -B -c \"$SCRIPT\"");
    command
        .env("SCRIPT", script)
        .env("PYTHONPATH", workspace().join("deploy/python"));
    command.env("ROUNDHOUSE_PROGRAMS", coordinator().parent().unwrap());
    ProcessOutput::of(command.output().unwrap())
}

mod sweeps {
    use super::*;

    #[test]
    fn overnight_win_names_the_missing_library() {
        if !has_sandbox() {
            return;
        }
        let server = repairing("import absent_library");
        let fleet = concluded(&server);

        for command in ["status", "fetch"] {
            let shown = fleet.client(&[command, "paper"]).stdout;
            assert_has(
                &shown,
                "is exploratory, because missing libraries could explain the difference.",
            );
            assert_has(&shown, "No module named 'absent_library'");
        }

        let row_without_baseline =
            format!("coordinator compare --table {}", outputs::run_dirs(&fleet).method);
        let table = fleet.place.shell(&row_without_baseline).stdout;
        assert_has(&table, "The baseline: 48 of 48 samples failed before");
        assert!(!table.contains("confirmed with fresh samples"), "{table}");
    }

    #[test]
    fn split_thinking_is_no_plain_win() {
        if !has_sandbox() {
            return;
        }

        let cut_off =
            || ScriptedResponse::Reply(Reply::text(format!("Hm {}", serial())).with_finish("length"));
        let conclusion = compare_placebo(&with_problems(), || program(RIGHT), cut_off);

        assert_has(
            &conclusion,
            "is exploratory, because cut-off answers could explain the difference.",
        );
        assert_has(&conclusion, "To settle this, give both sides more room");
    }

    #[test]
    fn import_in_a_thread_puts_a_loss_in_doubt() {
        if !has_sandbox() {
            return;
        }

        let place = with_problems();
        let threaded = || {
            program(
                "import threading\ndef main():\n    import absent_library\nthreading.Thread(target=main).start()",
            )
        };
        let conclusion = compare_placebo(&place, threaded, || program(RIGHT));
        assert_has(
            &conclusion,
            "is in doubt, because missing libraries could explain",
        );
        assert_has(&conclusion, "8 of 8 samples failed to import a library");

        let table = |format: &str| {
            place
                .shell(&format!(
                    "coordinator compare --table baseline_outputs --format {format}"
                ))
                .stdout
        };
        assert_has(&table("text"), "worse, in doubt");
        assert_has(&table("csv").replace('\r', ""), ",missing_libraries\n");
    }

    #[test]
    fn ablations_and_replaced_runs_stay_apart() {
        if !has_sandbox() {
            return;
        }
        let place = with_problems();
        fs::write(
            place.path().join("mine.py"),
            "def solve(problem, style):\n    return problem.ask(style)\n",
        )
        .unwrap();
        let server = ModelServer::start(|_| program(RIGHT));
        for flags in ["style=terse", "style=terse --new", "style=wordy"] {
            run(
                &place,
                &server,
                &format!(
                    "--problems p.jsonl --model m --limit 1 --name e --method mine.py:solve --method-arg {flags}"
                ),
            );
        }

        let loaded = python(&place, "
import roundhouse_bench
roundhouse_bench._runs._frame_of = list
print(sorted((row['method_label'], row['replaced']) for row in roundhouse_bench.load_runs('baseline_outputs')))");
        assert_eq!(
            loaded.stdout.trim(),
            "[('mine.py:solve, style=terse', False), ('mine.py:solve, style=terse', True), ('mine.py:solve, style=wordy', False)]",
            "{loaded:#?}"
        );
        assert_has(&loaded.stderr, "new runs have replaced");

        let exports =
            place.shell("for run in baseline_outputs/e/*/; do coordinator export $run --to csv; done");
        assert_eq!(
            exports.stdout.matches("\"mine.py:solve, style=wordy\"").count(),
            1
        );

        let table = place
            .shell("coordinator compare --table baseline_outputs --label 'mine.py:solve, style=terse=Ours'");
        assert_has(&table.stdout, " Ours ");
        assert_has(&table.stdout, " mine.py:solve, style=wordy ");
    }
}
