//! Tests that the faults of a method are visible, and cost little.

use super::*;

/// The calls with which a new comparison finds out whether its model reasons.
const REASONING_CHECK: usize = 2;

#[test]
fn draft_in_the_output_gets_a_warning() {
    let place = place_with(
        "draft, final = ask('draft'), ask('final')\n\
         bare = lambda reply: reply.split('\\n')[1]\n\
         outputs = [[draft, bare(final)], [bare(draft), bare(final)], ['Here it is:', final], [bare(final)]]\n\
         print(*outputs[problem['sample']], sep='\\n')",
    );
    let server = ModelServer::start(|request| match request.prompt() {
        "draft" => ScriptedResponse::text(WRONG),
        _ => ScriptedResponse::text(RIGHT),
    });

    let ran = run(&place, &server, &["--samples", "4"], 0);

    let warning = "In 2 samples, the method's standard output held several programs";
    assert!(ran.stdout.contains(warning), "{}", ran.stdout);
}

#[test]
fn crash_keeps_its_log_calls_and_tests() {
    let source = "import os\n\
                  def solve(problem):\n    \
                      print('early <note>', *range(20000), sep='\\n')\n    \
                      problem.run_tests(problem.ask('my prompt', role='planner'))\n    \
                      if not os.path.exists('mended'): os.environ['MAX_TOKEN']";
    let place = place_with_function(1, source);
    let server = answering(WRONG);
    let show = || {
        place
            .coordinator(&["show", place.run_dir().to_str().unwrap(), "1"])
            .stdout
    };

    run_function(&place, &server, "", 3);

    let shown = show();
    for part in [
        "(planner): prompt\nmy prompt",
        "WA: 0 of 1 tests passed",
        "early <note>",
        "did not get `MAX_TOKEN`",
    ] {
        assert!(shown.contains(part), "{part}");
    }

    fs::write(place.path().join("mended"), "").unwrap();
    resume(&place, &[], 0);
    assert!(!show().contains("MAX_TOKEN"));
    assert_eq!(server.calls_n(), 1);
}

#[test]
fn run_with_only_refusals_is_no_success() {
    let place = place_with("chat('a', model='paper-model')\nchat('b', model='paper-model')\nprint('error')");

    let ran = run(&place, &answering(RIGHT), &[], 3);

    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    for part in [
        "refused 2 requests of the method, in 1 sample.",
        "`paper-model`",
        "1 sample made no call",
    ] {
        assert!(ran.stdout.contains(part) && report.contains(part), "{report}");
    }
}

#[test]
fn repeat_takes_untried_problems_first() {
    let source = "def solve(problem):\n    \
                      print(problem.statement, file=open('observed.jsonl', 'a'), flush=True)\n    \
                      assert problem.statement > '5'";
    let place = place_with_function(7, source);
    let server = answering(RIGHT);

    let ran = run_function(&place, &server, "--sequential", 3);
    assert!(ran.stderr.contains("crashed on 5 samples"), "{}", ran.stderr);
    assert_eq!(summary(&place)["summary"]["open"], 2);

    resume(&place, &[], 3);
    assert_eq!(observed(&place), [1, 2, 3, 4, 5, 6, 7, 1, 2, 3, 4, 5]);
}

#[test]
fn baseline_waits_for_a_method_that_works() {
    let place = place_with_function(
        6,
        "def solve(problem): import missing\ndef good(problem): return problem.ask('good')",
    );
    let server = answering(RIGHT);
    let flags = "--against-sampling --baseline-samples 2 --sequential";

    let ran = run_function(&place, &server, flags, 3);
    assert_ends_with_exception(&ran.stderr, "No module named 'missing'");
    assert_eq!(server.calls_n(), REASONING_CHECK);

    fs::write(
        place.path().join("both.toml"),
        "method = ['mine.py:solve', 'mine.py:good']",
    )
    .unwrap();
    let ran = run_words(
        &place,
        &server,
        &format!("{flags} --limit 1 --config both.toml --trust-config"),
        3,
    );
    assert_eq!(server.calls_n(), 2 * REASONING_CHECK + 3);
    assert!(!ran.stdout.contains("the baseline needs"), "{}", ran.stdout);
}

mod sweeps {
    use super::*;

    #[test]
    fn fleet_draws_no_baseline_for_a_broken_method() {
        let place = place_with_function(6, "def solve(problem, text): return problem.ask(text)");
        let server = answering(RIGHT);
        let method = format!("mine={}/mine.py:solve", place.path().display());
        let endpoint = format!("m={}", server.url());
        let mut fleet = Fleet::start();
        fleet.join(
            &[
                "--role=gen,eval",
                "--slots=1",
                "--method",
                &method,
                "--allow-method-args",
                "--endpoint",
                &endpoint,
            ],
            &[],
        );
        let submit = |flags: &str| {
            let words = format!(
                "submit --problems problems.jsonl --model m --method mine.py:solve --against-sampling \
                 --baseline-samples 2 --wait --lang en {flags}"
            );
            let words: Vec<&str> = words.split_whitespace().collect();
            fleet.client_in(place.path(), &words)
        };

        let broken = submit("");
        assert_eq!(
            (broken.code, server.calls_n()),
            (Some(3), REASONING_CHECK),
            "{}",
            broken.stderr
        );
        assert!(
            broken.stderr.contains("crashed on 5 samples"),
            "{}",
            broken.stderr
        );

        assert_ends_with_exception(&broken.stderr, "'text'");

        let mended = submit("--method-arg text=code --limit 2");
        assert_eq!(
            (mended.code, server.calls_n()),
            (Some(0), REASONING_CHECK + 6),
            "{}",
            mended.stderr
        );
        assert!(
            mended.stdout.contains("against plain sampling"),
            "{}",
            mended.stdout
        );
    }
}
