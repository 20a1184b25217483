//! Tests how much the commands print, what `show` and `view` see of a run in progress, and `figures`.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::monitoring::page;
use roundhouse_tests::processes::terminate;
use roundhouse_tests::terminal::{on_terminal, steady_lines};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, coordinator, entries, wait_until, write_rows};
use serde_json::json;

/// `step-1` writes no program, `step-2` a wrong one, and any other model a right one.
fn answer(request: &Request) -> ScriptedResponse {
    ScriptedResponse::text(match request.model() {
        "step-1" => "I cannot.",
        "step-2" => "```python\nprint(0)\n```",
        _ => "```python\nprint(2 * int(input()))\n```",
    })
}

/// Returns a directory with two problems, and an experiment of `models`.
fn prepared(models: &str) -> TestDir {
    let place = TestDir::new();
    let tests = json!({"inputs": ["7\n"], "outputs": ["14\n"]});
    let row = |id| json!({"problem_id": id, "description": format!("Double the {id} number."), "all_test_cases": tests});
    write_rows(&place, "p.jsonl", &["first", "second"].map(row));
    fs::write(place.path().join("e.toml"), format!("model = {models}")).unwrap();
    place
}

/// Adds the arguments of `coordinator run` to `command`.
fn with_run(mut command: Command, server: &ModelServer, flags: &str) -> Command {
    let line = format!(
        "run --problems p.jsonl --method direct --lang en --base-url {} {flags}",
        server.url()
    );
    command.args(line.split(' '));
    command
}

fn run(place: &TestDir, server: &ModelServer, flags: &str) -> ProcessOutput {
    ProcessOutput::of(
        with_run(place.command(&coordinator()), server, flags)
            .output()
            .unwrap(),
    )
}

fn screen_of(place: &TestDir, server: &ModelServer, flags: &str) -> String {
    let command = format!(
        "coordinator run --problems p.jsonl --lang en --base-url {} {flags}",
        server.url()
    );
    place.shell(&on_terminal(&command)).stdout
}

#[test]
fn quiet_run_prints_only_results() {
    if !has_sandbox() {
        return;
    }
    let (place, server) = (prepared("[]"), ModelServer::start(answer));
    let ran = run(&place, &server, "--model good --quiet");
    let mut stderr = ran
        .stderr
        .lines()
        .filter(|line| !line.contains("isolation") && !line.starts_with("hint"));
    assert_eq!((ran.code, stderr.next()), (Some(0), None), "{ran:#?}");
    assert!(
        ran.stdout.starts_with("✅ Pass@1: 100.00% (2/2)\n") && !ran.stdout.contains("===="),
        "{ran:#?}"
    );
    assert!(
        ran.stdout
            .lines()
            .last()
            .unwrap()
            .starts_with("✅ Detailed results saved to: ")
    );
    let read = |name| fs::read_to_string(place.run_dir().join(name)).unwrap();
    assert!(read("console.log").contains("[Step 2/5]"));
    assert!(read("REPORT.txt").contains("\n  - Method: direct\n"));

    let stopped = run(
        &place,
        &server,
        "--model good --quiet --sequential --budget-tokens 1",
    );
    let says_why =
        stopped.stderr.contains("the run has stopped") && stopped.stderr.contains("raise the budget");
    assert!(stopped.code == Some(3) && says_why, "{stopped:#?}");
}

#[test]
fn piped_experiment_says_each_note_once() {
    if !has_sandbox() {
        return;
    }
    let ran = run(
        &prepared("['a', 'b']"),
        &ModelServer::start(answer),
        "--config e.toml --subset 1",
    );
    assert_eq!(
        ran.stdout.matches("✅ Pass@1: 100.00% (1/1)\n").count(),
        2,
        "{ran:#?}"
    );
    for note in [
        "random subset",
        "the run makes 1 call",
        "counts from the end",
        "`--workers N`",
    ] {
        assert!(ran.stderr.matches(note).count() <= 1, "{note}: {}", ran.stderr);
    }
    assert!(ran.stderr.contains("note: random subset"), "{}", ran.stderr);
}

#[test]
fn experiment_on_terminal_has_one_line_per_run() {
    if !has_sandbox() {
        return;
    }
    let place = prepared("['step-1', 'step-2', 'step-3']");
    let screen = screen_of(
        &place,
        &ModelServer::start(answer),
        "--config e.toml --method direct",
    );
    let lines = screen.lines().filter(|line| line.starts_with('['));
    let lines = Vec::from_iter(lines.filter_map(|line| line.split(", ").next()));
    let expected = [(1, "0.00% (0/2)"), (2, "0.00% (0/2)"), (3, "100.00% (2/2)")]
        .map(|(n, score)| format!("[{n}/3] step-{n} · CodeContests (p.jsonl) · direct: Pass@1 {score}"));
    assert_eq!(lines, expected, "{screen}");
    assert!(
        screen.contains("\nstep-3  direct ") && !screen.contains("[Step 2/5]"),
        "{screen}"
    );

    // The first checkpoint never started an interpreter, which does not set it apart.
    let written = place.coordinator(&["figures"]);
    let by_step = written
        .stdout
        .lines()
        .find(|path| path.contains("against-step"))
        .unwrap();
    let svg = fs::read_to_string(place.path().join(by_step)).unwrap();
    assert_eq!(svg.matches("<polygon").count(), 1, "{svg}");
    assert!(
        svg.contains(">step-{n}, direct</text>") && svg.contains("width=\"234pt\""),
        "{svg}"
    );
}

#[test]
fn run_in_progress_is_seen_only_from_its_directory() {
    if !has_sandbox() {
        return;
    }
    let may_answer = Arc::new(AtomicBool::new(false));
    let released = Arc::clone(&may_answer);
    let server = ModelServer::start(move |request| {
        if request.body.to_string().contains("second number") {
            wait_until("the second answer is released", || {
                released.load(Ordering::SeqCst)
            });
        }
        answer(request)
    });
    // With such a path, the run's socket is in a temporary directory.
    let (place, long) = (prepared("[]"), "d".repeat(110));
    let file = |name| fs::File::create(place.path().join(name)).unwrap();
    let text = |name| fs::read_to_string(place.path().join(name)).unwrap();
    let flags = format!("--model step-2 --sequential --output-dir {long}/mine");
    let mut running = with_run(place.command(&coordinator()), &server, &flags);
    let mut running = running
        .stdout(Stdio::null())
        .stderr(file("run.err"))
        .spawn()
        .unwrap();
    wait_until("the setup is printed", || {
        text("run.err").contains("note: judging with CPython")
    });
    let name = entries(&place.path().join(&long).join("mine")).remove(0);
    let show = |problem| {
        place
            .coordinator(&["show", &format!("{long}/mine/{name}"), problem])
            .stdout
    };
    wait_until("the verdict is shown", || {
        show("first").contains("── WA in test 1")
    });

    fs::create_dir_all(place.path().join(&long).join("other/run_1/.state")).unwrap();
    let listed = ["mine", "other"].map(|dir| {
        let mut view = place.command(&coordinator());
        let view = view.args(["view", "--quiet", &format!("{long}/{dir}")]);
        let mut view = view.stdout(file("view.out")).spawn().unwrap();
        wait_until("the address is printed", || text("view.out").ends_with('\n'));
        let (_, runs) = page(text("view.out").split('/').nth(2).unwrap(), "/");
        terminate(view.id());
        view.wait().unwrap();
        runs.contains("step-2")
    });
    may_answer.store(true, Ordering::SeqCst);
    assert!(running.wait().unwrap().success());
    assert_eq!(listed, [true, false]);
}

const STYLED_METHOD: &str =
    "def solve(problem, style='plain'):\n    return problem.ask(problem.statement + style)\n";

fn with_ablation() -> TestDir {
    let place = prepared(
        "['step-1', 'step-2', 'small', 'large']
            method = ['direct', 'mine.py:solve', { name = 'mine.py:solve', method-arg = { style = 'terse' } },
                      { name = 'mine.py:solve', method-arg = { style = 'wordy' } }]",
    );
    fs::write(place.path().join("mine.py"), STYLED_METHOD).unwrap();
    place
}

/// Lets the ablation run out of budget, finishes it, and repeats it.
fn assert_quiet_ablation(screen_with: impl Fn(&str) -> String) {
    for (budget, expected) in [
        (1, "0 of 2 finished"),
        (
            100_000_000,
            "[16/16] large · CodeContests (p.jsonl) · mine.py:solve, style=wordy: Pass@1 100.00%",
        ),
        (100_000_000, "has 16 runs, and nothing left to do"),
    ] {
        let screen = screen_with(&format!(
            "--config e.toml --trust-config --subset 2 --budget-tokens {budget}"
        ));

        let is_message = |line: &&str| {
            ["note: ", "warning: ", "hint: "]
                .iter()
                .any(|label| line.starts_with(label))
        };
        assert!(
            steady_lines(&screen).into_iter().filter(is_message).count() <= 10,
            "{screen}"
        );
        assert_has(&screen, expected);
        assert_has(&screen, "this command has spent");
    }
}

#[test]
fn terminal_shows_each_exception_once() {
    if !has_sandbox() {
        return;
    }
    let server = ModelServer::start(|request| {
        let program = if request.model() == "c" {
            "undefined"
        } else {
            "import absent_library"
        };
        ScriptedResponse::text(format!("```python\n{program}\n```"))
    });

    let screen = screen_of(
        &prepared("['a', 'b', 'c']"),
        &server,
        "--config e.toml --method direct --samples 2",
    );
    for exception in ["ModuleNotFoundError", "NameError"] {
        let warnings = screen
            .lines()
            .filter(|line| line.starts_with("warning: ") && line.contains(exception));
        assert_eq!(warnings.count(), 1, "{screen}");
    }
    assert_has(
        &screen,
        "occurred again, perhaps with other numbers:\n  - 1 more time: ",
    );
}

#[test]
fn runs_without_budget_print_no_score() {
    if !has_sandbox() {
        return;
    }

    let ran = run(
        &prepared("['a', 'b', 'c']"),
        &ModelServer::start(answer),
        "--config e.toml --limit 1 --budget-tokens 1",
    );
    assert_eq!(ran.stdout.matches("Pass@1: ").count(), 1, "{ran:#?}");
    assert_eq!(ran.stdout.matches("No score: no sample has finished").count(), 2);

    let hints = ran
        .stderr
        .lines()
        .filter(|line| line.starts_with("hint") && line.contains("budget"));
    assert_eq!((ran.code, hints.count()), (Some(3), 1), "{ran:#?}");
}

#[test]
fn question_about_trust_names_its_flag() {
    const ANSWER_NO: &str = r#"
import os, sys
keyboard, terminal = os.openpty()
os.set_inheritable(keyboard, True)
os.write(keyboard, b"n\n")
os.dup2(terminal, 0)
os.execvp(sys.argv[1], sys.argv[1:])
"#;
    let place = prepared("'m'\npython = 'python3'");
    let ran = place.shell(&format!(
        "python3 -c '{ANSWER_NO}' coordinator run --config e.toml"
    ));

    assert_has(
        &ran.stderr,
        "allow this? (`--trust-config` skips this question) [y/N]",
    );
    assert_eq!(ran.code, Some(2));
}

#[test]
fn budget_among_method_arguments_is_named_once() {
    let place = prepared("['a', 'b']\n[method-arg]\nbudget = 1");
    let ran = run(&place, &ModelServer::start(answer), "--config e.toml --dry-run");

    let warning = "warning: `e.toml`: `budget` is in `method-arg`";
    assert_eq!(ran.stderr.matches(warning).count(), 1, "{}", ran.stderr);
}

mod sweeps {
    use super::*;

    #[test]
    fn ablation_prints_at_most_ten_messages() {
        if !has_sandbox() {
            return;
        }

        let place = with_ablation();
        let server = ModelServer::start(answer);
        assert_quiet_ablation(|flags| screen_of(&place, &server, flags));
    }

    #[test]
    fn submitted_ablation_prints_at_most_ten_messages() {
        if !has_sandbox() {
            return;
        }

        let server = ModelServer::start(answer);
        let mut fleet = Fleet::start_in(with_ablation(), &[], &[]);
        let endpoint = format!("lab={}", server.url());
        fleet.join(
            &[
                "--role",
                "gen,eval",
                "--endpoint",
                &endpoint,
                "--method",
                "mine.py:solve",
                "--allow-method-args",
            ],
            &[],
        );

        let submit = format!(
            "timeout 300 coordinator submit --coordinator {} --wait --problems p.jsonl --endpoint lab --lang en",
            fleet.url
        );
        assert_quiet_ablation(|flags| {
            fleet
                .place
                .shell(&on_terminal(&format!("{submit} {flags}")))
                .stdout
        });
    }

    #[test]
    fn terminal_names_an_earlier_commands_budget() {
        if !has_sandbox() {
            return;
        }

        let place = prepared("['a', 'b']");
        let server = ModelServer::start(answer);
        screen_of(
            &place,
            &server,
            "--config e.toml --method direct --price 1,1 --budget-tokens 1",
        );

        let screen = screen_of(
            &place,
            &server,
            "--config e.toml --method direct --price 1,1 --budget 5",
        );
        assert_has(&screen, "in an earlier command, and it stays in force");
    }
}
