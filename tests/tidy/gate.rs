//! Tests how the gate builds and starts test programs.

use std::collections::BTreeSet;
use std::process::Command;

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

/// Otherwise the tests would compile the programs a second time.
#[test]
fn dev_dependencies_add_no_features_to_the_programs() {
    let [programs, tests] = ["no-dev", "normal,build,dev"].map(|edges| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args([
            "tree",
            "--workspace",
            "--offline",
            "--prefix=none",
            "--format={p} {f}",
        ]);
        let ran = ProcessOutput::of(
            cargo
                .args(["--edges", edges])
                .current_dir(workspace())
                .output()
                .unwrap(),
        );
        assert_eq!(ran.code, Some(0), "{ran:#?}");

        let crates = ran.stdout.lines().map(|line| line.replace(" (*)", ""));
        crates.collect::<BTreeSet<String>>()
    });

    let different: Vec<&String> = programs.difference(&tests).collect();
    assert!(different.is_empty(), "{different:#?}");
}
