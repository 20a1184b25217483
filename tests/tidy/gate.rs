//! Tests the script through which the gate starts test programs.

use roundhouse_tests::{ProcessOutput, TestDir, workspace};

fn run(script: &str, silence_seconds: &str) -> ProcessOutput {
    let place = TestDir::new();
    let mut command = place.command(&workspace().join(".ci/test-runner"));
    command.env("ROUNDHOUSE_SILENCE_SECONDS", silence_seconds);
    ProcessOutput::of(command.args(["sh", "-c", script]).output().unwrap())
}

#[test]
fn runner_passes_on_output_and_failure() {
    let ran = run("printf ' a\\nb'; exit 101", "120");
    assert_eq!((ran.code, ran.stdout.as_str()), (Some(101), " a\nb"));
}

#[test]
fn runner_ends_a_silent_program() {
    let ran = run("exec sleep 120", "1");
    assert_eq!(ran.code, Some(143));
    assert!(ran.stderr.contains("no test of `sh` has finished"), "{ran:#?}");
}
