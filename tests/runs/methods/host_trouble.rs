//! Tests that only a method's own code and time count against it.

use super::*;

/// Creates a function that runs `trouble` after its call, in its first attempt only.
fn place_with_trouble(trouble: &str) -> TestDir {
    let source = format!(
        "import os, signal, time\n\
         def solve(problem):\n    \
             answer = problem.ask('code')\n    \
             if not os.path.exists('happened'):\n        \
                 os.mkdir('happened')\n        \
                 {trouble}\n    \
             return answer"
    );
    place_with_function(1, &source)
}

#[track_caller]
fn assert_passes_with_one_call(place: &TestDir, flags: &str) {
    let server = answering(RIGHT);

    run_function(place, &server, &format!("--fail-under 100 {flags}"), 0);

    assert_eq!(server.calls_n(), 1);
}

fn cause_of_error(place: &TestDir) -> Value {
    summary(place)["results"][0]["error"]["cause"].clone()
}

#[test]
fn method_starts_again_if_its_answer_cannot_be_written() {
    let place = place_with_trouble("os.mkdir(problem.directory.parent / 'answer')");

    assert_passes_with_one_call(&place, "");
}

#[test]
fn method_starts_again_after_a_full_disk() {
    let place = place_with_trouble("open('/dev/full', 'wb', 0).write(b'notes')");

    assert_passes_with_one_call(&place, "");
}

#[test]
fn own_mistake_with_a_file_is_a_crash() {
    let place = place_with_trouble("open('no such file')");

    run_function(&place, &answering(RIGHT), "", 3);

    assert_eq!(cause_of_error(&place), "crash");
}

#[test]
fn method_that_is_always_killed_is_lost() {
    let place = place_with_function(7, "import os\ndef solve(problem): os.kill(os.getpid(), 9)");

    let ran = run_function(&place, &answering(RIGHT), "--sequential --attempts-max 1", 3);

    assert_eq!(cause_of_error(&place), "loss");
    assert!(
        ran.stderr.contains("several problems in a row failed"),
        "{}",
        ran.stderr
    );
    assert!(!ran.stderr.contains("crashed"), "{}", ran.stderr);
}

#[test]
fn suspended_worker_costs_no_time() {
    let place = place_with_trouble(
        "os.kill(os.getppid(), signal.SIGSTOP); time.sleep(4); os.kill(os.getppid(), signal.SIGCONT); time.sleep(0.5)",
    );

    assert_passes_with_one_call(&place, "--method-timeout 3");
}
