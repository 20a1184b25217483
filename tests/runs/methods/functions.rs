//! Tests of methods that are Python functions, and of their arguments.

use roundhouse_tests::host;
use roundhouse_tests::skip::Need;

use super::*;

#[test]
fn untidy_function_gives_only_its_answer() {
    let source = include_str!("untidy.py").replace('\n', "\r\n");
    let place = place_with_function(1, &format!("\u{feff}#!/usr/bin/env python3\r\n{source}"));
    fs::write(place.path().join("email.py"), "PROMPT = 'from a neighbour'").unwrap();
    let server = answering(RIGHT);

    run_function(
        &place,
        &server,
        "--method-arg rounds=3 --method-arg style=brief",
        0,
    );

    let seen = &observed(&place)[0];
    assert_eq!(
        seen["values"],
        json!([3, "brief", "WA", "3\n", "model_not_found"])
    );
    assert!(!fs::exists(seen["directory"].as_str().unwrap()).unwrap());
    assert_eq!(server.requests()[0].prompt(), "from a neighbour");

    let summary = &summary(&place)["summary"];
    assert_eq!(summary["passed"], 1);
    assert_eq!(summary["token_usage"]["by_speaker"]["planner"]["calls"], 1);
    assert_eq!(summary["method_faults"]["requests_refused"], 1);
    let log = fs::read_to_string(place.run_dir().join("problem_001/round_1/report_iteration.txt")).unwrap();
    assert!(log.contains("print('draft')\n```\nfrom a child\n"), "{log}");

    let dir = place.run_dir().display().to_string();
    let repeated = place
        .coordinator(&["reproduce", &dir, "--method", "mine.py"])
        .stdout;
    assert!(
        repeated.contains("/mine.py:solve") && repeated.contains("rounds=3"),
        "{repeated}"
    );
}

#[test]
fn only_a_text_or_none_gets_a_verdict() {
    let source = "import os, sys\n\
                  def solve(problem): return [print, lambda: ['a'], sys.exit, lambda: os._exit(0)][problem.sample]()";
    let place = place_with_function(1, source);

    run_function(&place, &answering(""), "--samples 4", 3);

    let results = &summary(&place)["results"];
    assert_eq!(results[0]["stop_reason"], "no_code");
    for (sample, cause) in (1_usize..).zip([
        "a str or None, not list",
        "SystemExit",
        "before its function returned",
    ]) {
        let message = results[sample]["error"]["message"].as_str().unwrap();
        assert!(message.ends_with(cause), "{message}");
    }
}

#[test]
fn broken_checker_uses_up_the_attempts() {
    let source = "def solve(problem):\n    open('starts', 'a').write('x')\n    problem.run_tests('print(1)')";
    let place = place_with_function(1, source);
    fs::write(place.path().join("check.py"), "raise ValueError").unwrap();

    run_function(&place, &answering(""), "--comparator checker:check.py", 3);

    assert_eq!(summary(&place)["summary"]["errors"], 1);
    // The run repeats its lost sample three times, each with three attempts.
    let starts = fs::read_to_string(place.path().join("starts")).unwrap();
    assert_eq!(starts, "xxx".repeat(4));
}

#[test]
fn experiment_varies_functions_and_arguments() {
    let source = "def solve(problem, n): problem.ask(f'solve {n!r}')\ndef other(problem, n): problem.ask(f'other {n!r}')";
    let place = place_with_function(1, source);
    let file = "method-arg = { n = 1 }\n\
                method = ['mine.py:solve', 'mine.py:other', { name = 'mine.py:solve', method-arg = { n = '1' } }]";
    fs::write(place.path().join("all.toml"), file).unwrap();
    let server = answering(RIGHT);

    run_words(&place, &server, "--config all.toml", 2);
    run_words(&place, &server, "--config all.toml --trust-config", 0);

    // The greeting asks which model answers, before a run may get the replies of another.
    assert_eq!(prompts(&server), ["solve 1", "other 1", "Hi", "solve '1'"]);
}

#[test]
fn executable_reads_its_arguments_from_its_input() {
    let place = place_with("observe([problem['arguments'], sys.argv[1:]])");
    run(
        &place,
        &answering(""),
        &["--method-arg", "a=[1, null]", "--method-arg", "b=x=y"],
        0,
    );
    assert_eq!(observed(&place), [json!([{"a": [1, null], "b": "x=y"}, []])]);
}

#[test]
fn bad_arguments_are_usage_errors() {
    let place = place_with_function(1, "");
    let server = answering("");
    for (flags, cause) in [
        ("--method mine.py:solve --method-arg a", "NAME=VALUE"),
        (
            "--method mine.py:solve --method-arg a=1 --method-arg a=2",
            "`a` twice",
        ),
        ("--method direct --method-arg a=1", "a method of your own"),
        ("--method gone.py:solve", "`gone.py` does not exist"),
    ] {
        let ran = run_words(&place, &server, flags, 2);
        assert!(ran.stderr.contains(cause), "{}", ran.stderr);
    }
}

#[test]
fn worker_must_allow_arguments() {
    let place = place_with_function(1, "def solve(problem, text): return problem.ask(text)");
    let method = format!("{}/mine.py:solve", place.path().display());
    let submit = [
        "submit",
        "--model=reference",
        "--limit=1",
        "--method",
        &method,
        "--method-arg=text=code",
    ];
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "gen,eval", "--method", &method], &[]);

    assert_eq!(fleet.client(&submit).code, Some(0));
    wait_until("the run waits for a worker that allows arguments", || {
        let status = fleet.client(&["status", "last"]);
        (status.stdout + &status.stderr).contains("`--allow-method-args`")
    });

    fleet.join(
        &["--role", "gen", "--method", &method, "--allow-method-args"],
        &[],
    );
    let ran = fleet.client(&[&submit[..], &["--wait", "--fail-under=100"]].concat());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
}

#[test]
fn test_result_has_the_score_of_its_checker() {
    if !host::has_program(Need::COMPILERS, "g++") {
        return;
    }

    let source = "def solve(problem): problem.ask(str(problem.run_tests('print(3)').tests[0].score))";
    let place = place_with_function(1, source);
    let checker = "#include <cstdio>\nint main() { fputs(\"points 0.25\", stderr); return 7; }";
    fs::write(place.path().join("check.cpp"), checker).unwrap();
    let server = answering("");

    run_function(&place, &server, "--comparator checker:check.cpp", 0);

    assert_eq!(prompts(&server), ["0.25"]);
}

#[test]
fn link_or_pipe_is_no_answer() {
    let source = "import os\n\
                  def solve(problem):\n \
                  answer = problem.directory.parent / 'answer'\n \
                  os.mkfifo(answer) if problem.sample else os.symlink(os.path.abspath(__file__), answer)\n \
                  os._exit(0)";
    let place = place_with_function(1, source);

    run_function(&place, &answering(""), "--samples 2", 3);

    let results = &summary(&place)["results"];
    for result in [&results[0], &results[1]] {
        assert!(
            result.to_string().contains("before its function returned"),
            "{result}"
        );
    }
}
