//! Tests that an author finds a method's bug from the screen, its log and a debugger.

use roundhouse_tests::assert_has;

use super::*;
use crate::runs::token_limits::write_livecodebench_problem;

const WITH_BREAKPOINT: &str = "\
def solve(problem):
    print('asking \\x1b[2J题')
    answer = problem.ask(problem.statement)
    try:
        breakpoint()
        pass
    except BaseException:
        pass
    return answer
";

const HANGING: &str = "\
import time
def solve(problem):
    problem.ask('my prompt')
    print('reached step', 40 + 2)
    open('hanging', 'w').close()
    time.sleep(600)
";

/// Returns the shell command that runs the function `solve`.
fn run_command(server: &ModelServer, flags: &str) -> String {
    let program = coordinator();
    format!(
        "{} run --problems problems.jsonl --model m --base-url {} --lang en --method mine.py:solve {flags}",
        program.display(),
        server.url()
    )
}

/// Runs a shell command on a terminal. Each pair has a text to wait for, and the keys to type then.
fn at_terminal(place: &TestDir, command: &str, dialogue: &[[&str; 2]]) -> ProcessOutput {
    let mut python = place.command("python3".as_ref());
    python
        .args(["-c", include_str!("at_terminal.py"), command])
        .args(dialogue.as_flattened())
        .env("TERM", "xterm")
        .env_remove("PYTHONBREAKPOINT");
    ProcessOutput::of(python.output().unwrap())
}

/// Returns the last command in backticks in the line that has `words`.
fn hinted<'a>(screen: &'a str, words: &str) -> &'a str {
    let line = screen.lines().find(|line| line.contains(words)).expect(screen);
    line.rsplit('`').nth(1).unwrap()
}

fn errors(place: &TestDir) -> Vec<String> {
    let summary = summary(place);
    let results = summary["results"].as_array().unwrap();
    let messages = results
        .iter()
        .map(|result| result["error"]["message"].as_str().unwrap());
    messages.map(str::to_owned).collect()
}

#[test]
fn each_crash_names_its_exception_and_line() {
    let source = "import ctypes, steps\n\
                  def solve(problem):\n    \
                      if problem.sample == 0: steps.parse('no JSON')\n    \
                      if problem.sample == 1: import broken\n    \
                      if problem.sample == 2: assert False, 'a reply\\n' * 100\n    \
                      import resource; resource.setrlimit(resource.RLIMIT_CORE, (0, 0)); ctypes.string_at(0)";
    let place = place_with_function(1, source);
    let steps = "import json\ndef parse(reply):\n    return json.loads(reply)";
    fs::write(place.path().join("steps.py"), steps).unwrap();
    fs::write(place.path().join("broken.py"), "\nx = = 1").unwrap();

    let ran = run_function(&place, &answering(""), "--samples 4", 3);

    for cause in [
        "ended with an exception at steps.py:3: json.decoder.JSONDecodeError: Expecting value",
        "ended with an exception at broken.py:2: SyntaxError: invalid syntax",
        "ended with an exception at mine.py:5: AssertionError: a reply\n",
        "; it was at mine.py:6",
    ] {
        assert_has(&ran.stdout, cause);
    }
}

#[test]
fn crashed_comparison_ends_with_its_exception() {
    let source = "def solve(problem):\n    \
                      answer = problem.ask(problem.statement)\n    \
                      assert problem.statement != '1', 'awkward'\n    \
                      return answer";
    let place = place_with_function(2, source);
    let server = answering(RIGHT);
    let flags = "--against-sampling --baseline-samples 2";

    let partly = run_function(&place, &server, flags, 3);
    assert_has(&partly.stdout, "crashed or timed out in 1 of 2 samples");

    // The baseline has its results now, so there would be something to compare with.
    fs::write(place.path().join("mine.py"), source.replace("!= '1'", "== ''")).unwrap();
    let always = at_terminal(&place, &run_command(&server, flags), &[]);
    assert_eq!(always.code, Some(3), "{always:#?}");
    assert_ends_with_exception(&always.stdout, "AssertionError: awkward");

    let compare =
        "coordinator compare baseline_outputs/*/*direct*/ $(ls -dt baseline_outputs/*/*mine*/ | head -1)";
    let compared = place.shell(compare).stdout;
    assert_has(&compared, "There is no comparison with retrying, because");
    assert!(!compared.contains("No significant difference"), "{compared}");
    let as_json = place.shell(&format!("{compare} --format json")).stdout;
    assert_has(&as_json, r#""outcome": "cannot_tell""#);
}

#[test]
fn forgotten_return_is_not_blamed_on_the_model() {
    let place = place_with_function(3, "def solve(problem): problem.ask('my prompt')");

    let ran = run_function(&place, &answering(RIGHT), "", 0);

    assert_eq!(summary(&place)["summary"]["failures"]["causes"]["no_program"], 3);
    assert_has(&ran.stderr, "did you forget a `return`?");
    let shown = place.coordinator(&["show", place.run_dir().to_str().unwrap(), "1"]);
    assert_has(&shown.stdout, "prompt\nmy prompt");

    let screen = [ran.stdout, ran.stderr, shown.stdout].concat();
    for blame in [
        "from the model",
        "the model gave",
        "chat template",
        "--api completions",
    ] {
        assert!(!screen.contains(blame), "{screen}");
    }
}

#[test]
fn timeout_says_where_the_method_was() {
    let source = "\
import asyncio, signal, threading, time
def sleep(): time.sleep(600)
async def wait(): await asyncio.Event().wait()
def native(): signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGURG]); time.sleep(600)
def join(): thread = threading.Thread(target=sleep); thread.start(); thread.join()
def solve(problem): return [sleep, wait, native, join][problem.sample]()
";
    let place = place_with_function(1, source);

    run_function(
        &place,
        &answering(""),
        "--samples 4 --workers 4 --method-timeout 10",
        3,
    );

    for (message, line) in errors(&place).iter().zip([2, 3, 4, 2]) {
        assert_has(
            message,
            &format!("(`--method-timeout`); it was at mine.py:{line}"),
        );
    }
}

#[test]
fn interrupted_method_keeps_its_log() {
    let place = place_with_function(1, HANGING);
    let server = answering(RIGHT);
    let command = format!(
        "set -m; {} & until test -e hanging; do kill -0 $! || exit; sleep 0.1; done; kill -INT $!; wait $!",
        run_command(&server, "")
    );

    // A job in the background has to leave the terminal alone.
    let ran = at_terminal(&place, &command, &[]);

    assert_eq!(ran.code, Some(130), "{ran:#?}");
    assert!(!ran.stdout.contains("reached step"), "{}", ran.stdout);
    let shown = place.shell(hinted(&ran.stdout, "prints the method's log"));
    for part in [
        "my prompt",
        "reached step 42",
        "line 6, in solve",
        "was interrupted",
    ] {
        assert_has(&shown.stdout, part);
    }

    place.shell("coordinator report baseline_outputs/run_*");
    assert_eq!(summary(&place)["summary"]["status"], "incomplete (interrupted)");
}

#[test]
fn stopped_worker_keeps_its_methods_log() {
    let place = place_with_function(1, &HANGING.replace("problem.ask('my prompt')", "pass"));
    let mut fleet = Fleet::start_in(place, &[], &[]);
    let flags = ["--role=gen", "--method=mine.py:solve", "--stop-timeout=1s"];
    let worker = fleet.join(&flags, &[]);
    fleet.client(&[
        "submit",
        "--model=reference",
        "--limit=1",
        "--method=./mine.py:solve",
    ]);
    wait_until("the method hangs", || fleet.place.path().join("hanging").exists());

    fleet.place.shell(&format!("kill {}", fleet.worker_pid(worker)));

    wait_until("the coordinator has written the log", || {
        let log = fleet
            .place
            .shell("cat $(find . -name crash_log.txt) /dev/null")
            .stdout;
        log.contains("reached step 42") && log.contains("line 6, in solve")
    });
}

#[test]
fn debugger_works_and_stops_the_clock() {
    let place = place_with_function(1, WITH_BREAKPOINT);
    let server = answering(RIGHT);
    let command = run_command(&server, "--method-timeout 6 --fail-under 100");

    // The last two commands arrive at once, as if they were pasted.
    let dialogue = [
        ["(Pdb) ", "pausep len(answer) * 1000\n"],
        ["(Pdb) ", "p 6 * 7\nc\n"],
    ];
    let ran = at_terminal(&place, &command, &dialogue);

    assert_eq!(ran.code, Some(0), "{ran:#?}");
    for part in ["asking  [2J题\n", &format!("\n{}000\n", RIGHT.len()), "\n42\n"] {
        assert_has(&ran.stdout, part);
    }
}

#[test]
fn ctrl_c_leaves_the_debugger() {
    let place = place_with_function(1, WITH_BREAKPOINT);
    let server = answering(RIGHT);
    let command = format!("exec {}", run_command(&server, "--name mine"));

    let ran = at_terminal(&place, &command, &[["(Pdb) ", "\x03"]]);

    assert_eq!(ran.code, Some(130), "{ran:#?}");
    assert!(!ran.stdout.contains("restarting"), "{}", ran.stdout);
}

#[test]
fn quitting_the_debugger_gives_no_score() {
    let place = place_with_function(1, WITH_BREAKPOINT);
    let server = answering(RIGHT);

    let ran = at_terminal(&place, &run_command(&server, ""), &[["(Pdb) ", "q\n"]]);

    assert_eq!(ran.code, Some(3), "{ran:#?}");
    assert_has(&errors(&place)[0], "you have left the debugger");
}

#[test]
fn quitting_the_debugger_prints_few_messages() {
    let place = place_with_function(1, WITH_BREAKPOINT);
    let server = answering(RIGHT);

    for flags in ["", "--name mine"] {
        let ran = at_terminal(&place, &run_command(&server, flags), &[["(Pdb) ", "q\n"]]);

        assert_eq!(ran.code, Some(3), "{ran:#?}");
        let (_, after) = ran.stdout.split_once("(Pdb) ").unwrap();
        let is_message = |line: &&str| {
            ["note:", "hint:", "warning:"]
                .iter()
                .any(|label| line.contains(label))
        };
        assert!(after.lines().filter(is_message).count() <= 3, "{after}");
        assert_has(after, "you have left the debugger, so problem_001 has no score");
        assert!(
            after
                .lines()
                .all(|line| !line.contains("0.00%") || line.contains("100.00%")),
            "{after}"
        );
    }
}

#[test]
fn resumed_run_copies_the_source_that_has_its_score() {
    let source = "import steps\ndef solve(problem): return steps.solve(problem)";
    let place = place_with_function(1, source);
    fs::write(place.path().join("steps.py"), HANGING).unwrap();
    let server = answering(RIGHT);
    let command = format!(
        "set -m; {} & until test -e hanging; do kill -0 $! || exit; sleep 0.1; done; kill -INT $!; wait $!",
        run_command(&server, "")
    );
    let interrupted = at_terminal(&place, &command, &[]);

    let mended = "def solve(problem): return problem.ask('my prompt')";
    fs::write(place.path().join("steps.py"), mended).unwrap();
    let resumed = place.shell(hinted(&interrupted.stdout, "resume the run with"));

    assert_eq!(resumed.code, Some(0), "{resumed:#?}");
    let copy = fs::read_to_string(place.run_dir().join("method_source/steps.py")).unwrap();
    assert_eq!(copy, mended);
}

#[test]
fn clock_runs_outside_the_debugger() {
    let source = "import time\ndef solve(problem):\n    try: input()\n    except EOFError: breakpoint()\n    time.sleep(600)";
    let place = place_with_function(1, source);
    let server = answering(RIGHT);

    let ran = at_terminal(
        &place,
        &run_command(&server, "--method-timeout 10"),
        &[["(Pdb) ", "c\n"]],
    );

    assert_eq!(ran.code, Some(3), "{ran:#?}");
    assert_has(&ran.stdout, "(`--method-timeout`); it was at mine.py:5");
}

#[test]
fn breakpoint_among_samples_gives_a_command() {
    let place = place_with_function(2, WITH_BREAKPOINT);
    let server = answering(RIGHT);

    let several = at_terminal(&place, &run_command(&server, "--subset 2 --samples 2"), &[]);
    assert_eq!(several.code, Some(3), "{several:#?}");
    assert_has(&several.stdout, "a breakpoint works only in a terminal");

    let hint = hinted(&several.stdout, "to use the debugger");
    let command = hint.replacen("coordinator", coordinator().to_str().unwrap(), 1);
    let alone = at_terminal(&place, &command, &[["(Pdb) ", "c\n"]]);
    assert_eq!(alone.code, Some(0), "{alone:#?}");
    assert_has(&alone.stdout, "(1/1)");
}

#[test]
fn debugger_gets_the_replies_of_a_comparison() {
    let place = place_with_function(0, WITH_BREAKPOINT);
    write_livecodebench_problem(&place, "problems.jsonl");
    let server = answering(RIGHT);
    let solving_calls = || {
        server
            .requests()
            .iter()
            .filter(|request| !request.is_check())
            .count()
    };

    let flags = "--benchmark livecodebench:v6_only --against-sampling --baseline-samples 2 --baseline-temperature 0.7";
    let compared = at_terminal(
        &place,
        &format!("{} </dev/null", run_command(&server, flags)),
        &[],
    );
    assert_eq!((compared.code, solving_calls()), (Some(3), 1), "{compared:#?}");

    let hint = hinted(&compared.stdout, "to use the debugger");
    let command = hint.replacen("coordinator", coordinator().to_str().unwrap(), 1);
    let alone = at_terminal(&place, &command, &[["(Pdb) ", "c\n"]]);
    assert_eq!((alone.code, solving_calls()), (Some(0), 1), "{alone:#?}");
}

mod sweeps {
    use super::*;

    #[test]
    fn hints_after_a_crash_lead_to_the_mended_run() {
        let source =
            "def solve(problem):\n    answer = problem.ask(problem.statement)\n    return [answer][1]";
        let place = place_with_function(2, source);
        let server = answering(RIGHT);
        let solving_calls = || {
            server
                .requests()
                .iter()
                .filter(|request| !request.is_check())
                .count()
        };

        let plain = run_function(&place, &server, "", 3);
        assert_has(
            &plain.stderr,
            "hint: mend the method and repeat your command; add `--name NAME`",
        );
        let shown = place.shell(hinted(&plain.stderr, "the log of the first crash"));
        assert_has(&shown.stdout, "return [answer][1]");

        let named = run_function(&place, &server, "--name mine", 3);
        assert_has(&named.stderr, "the replies that you have paid for are reused");
        assert_eq!(solving_calls(), 4);

        fs::write(place.path().join("mine.py"), source.replace("[1]", "[0]")).unwrap();
        run_function(&place, &server, "--name mine", 0);
        assert_eq!(solving_calls(), 4);
    }

    #[test]
    fn killed_method_is_told_about_memory() {
        let place = place_with_function(1, "import os\ndef solve(problem): os.kill(os.getpid(), 9)");

        run_function(&place, &answering(""), "", 3);

        assert_has(&errors(&place)[0], "memory; with a lower `--workers`");
    }
}
