//! Spot-checks the table in `docs/reference/evidence.md`.

use std::path::Path;

use roundhouse_tests::host::{has_program, has_sandbox};
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, shared};

/// Checks that the table rows for the benchmark `name` reproduce their published verdicts, and returns the number of
/// rows.
fn rows_with_published_verdicts(shared: &Path, name: &str, problems_n: u64) -> usize {
    let place = TestDir::new();
    let mut command = place.command(Path::new("python3"));
    command
        .arg("-B")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("published/table.py"));
    command
        .arg("--coordinator")
        .arg(coordinator())
        .arg("--shared")
        .arg(shared);
    command.args([
        "--only",
        name,
        "--problems",
        &sample_or_whole(problems_n, 1_000).to_string(),
    ]);
    let ran = ProcessOutput::of(command.output().unwrap());
    assert_eq!(ran.code, Some(0), "{ran:#?}");
    ran.stdout
        .lines()
        .filter(|line| line.starts_with(&format!("| {name}")))
        .count()
}

#[test]
fn python_answers_match_published_verdicts() {
    if let Some(shared) = shared().filter(|_| has_sandbox()) {
        assert_eq!(rows_with_published_verdicts(&shared, "cruxeval", 2), 2);
        // Some of the published answers import numpy, but none of those selected here do.
        assert_eq!(rows_with_published_verdicts(&shared, "livecodebench", 6), 2);
    }
}

#[test]
fn repaired_python_programs_pass() {
    let Some(shared) = shared().filter(|_| has_sandbox()) else {
        return;
    };
    let problems = shared.join("data/humanevalpack/python.jsonl.gz");
    let words =
        "run --benchmark humanevalpack:python-repair --model reference --ids Python/0,Python/32 --problems";
    let ran = TestDir::new().coordinator(&Vec::from_iter(words.split(' ').chain(problems.to_str())));
    assert!(ran.stdout.contains("Pass@1: 100.00% (2/2)"), "{ran:#?}");
}

mod sweeps {
    use super::*;

    #[test]
    fn humanevalpack_verdicts_match_in_six_languages() {
        let has_compilers = || {
            ["g++", "go", "javac", "node"]
                .iter()
                .all(|name| has_program(Need::COMPILERS, name))
        };
        if let Some(shared) = shared().filter(|_| has_sandbox() && has_compilers()) {
            assert_eq!(rows_with_published_verdicts(&shared, "humanevalpack", 2), 6);
        }
    }
}
