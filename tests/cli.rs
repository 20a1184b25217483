//! Snapshot tests for commands that fail or have nothing to do. Each transcript records the output, the exit code and
//! any files left behind.
//!
//! Each case is a file in `cases` that holds the command line followed by the expected result. `UPDATE_GOLDEN=1`
//! overwrites the files with the actual results. Review the diff before you commit it.

mod completions;
mod fixtures;
mod version;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use roundhouse_tests::TestDir;

fn cases() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("cli/cases");
    let mut cases: Vec<PathBuf> = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    cases.sort();
    cases
}

/// Creates a test directory that contains the fixtures.
fn prepared() -> TestDir {
    let place = TestDir::new();
    fixtures::make(place.path());
    place
}

/// Runs a command line in a prepared test directory and returns its transcript.
fn transcript(place: &TestDir, command_line: &str) -> String {
    let before = place.entries();
    let mut words = command_line.split_whitespace();
    let program = words.next().unwrap();
    let args: Vec<&str> = words.collect();
    let result = match program {
        "coordinator" => place.coordinator(&args),
        "worker" => place.worker(&args),
        other => panic!("a case runs `coordinator` or `worker`, not `{other}`"),
    };
    let mut text = format!("$ {command_line}\nexit {}\n", result.code.unwrap());
    for (name, output) in [("stdout", result.stdout), ("stderr", result.stderr)] {
        if !output.is_empty() {
            // Trim trailing whitespace to keep the case files readable.
            let output: String = output
                .lines()
                .map(|line| line.trim_end().to_owned() + "\n")
                .collect();
            write!(text, "--- {name}\n{output}").unwrap();
        }
    }
    let left: Vec<String> = place
        .entries()
        .into_iter()
        .filter(|entry| !before.contains(entry))
        .collect();
    if !left.is_empty() {
        writeln!(text, "--- left behind\n{}", left.join("\n")).unwrap();
    }
    text
}

#[test]
fn commands_match_their_transcripts() {
    let mut wrong = Vec::new();
    let cases = cases();
    assert!(cases.len() >= 25, "test cases are missing");
    let mut place = prepared();
    let before = place.entries();
    for case in cases {
        let expected = std::fs::read_to_string(&case).unwrap();
        let command_line = expected
            .lines()
            .next()
            .unwrap()
            .strip_prefix("$ ")
            .unwrap()
            .to_owned();
        let found = transcript(&place, &command_line);
        if place.entries() != before {
            place = prepared();
        }
        if found != expected {
            if std::env::var_os("UPDATE_GOLDEN").is_some() {
                std::fs::write(&case, &found).unwrap();
            }
            wrong.push(format!(
                "{}\n=== expected\n{expected}=== found\n{found}",
                case.display()
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_command_panics_or_leaves_files_behind() {
    for case in cases() {
        let text = std::fs::read_to_string(&case).unwrap();
        assert!(
            !text.contains("--- left behind"),
            "{} leaves files behind",
            case.display()
        );
        assert!(!text.contains("panicked"), "{} panics", case.display());
    }
}
