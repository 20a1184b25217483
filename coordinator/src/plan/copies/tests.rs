//! Tests the rules for a method with one file, whose contents are written as letters.

use roundhouse_proto::Digest;
use roundhouse_proto::check::CheckAnswer;
use uuid::Uuid;

use super::*;

const FILE: &str = "wording.py";

/// `workers` has a letter for each worker, or `?` if it has not checked. `versions` has what one run of each has read.
fn copies(workers: &str, versions: &[&str]) -> MethodCopies {
    let content = |letter: u8| FileContent::Sha256(Digest::compute(&[letter]));

    let mut copies = MethodCopies::default();
    for (number, letter) in workers.bytes().enumerate() {
        let mut answer = CheckAnswer::default();
        if letter != b'?' {
            answer.files.insert(FILE.to_owned(), content(letter));
        }
        copies.workers.push(WorkerAnswer {
            worker: format!("w{number}"),
            answer: Some(answer),
        });
    }
    for (version, read) in (1_u32..).zip(versions) {
        let inspection = RunInspection {
            files: [(FILE.to_owned(), read.bytes().map(content).collect())].into(),
            ..RunInspection::default()
        };
        copies.runs.insert(
            RunId(Uuid::from_u128(version.into())),
            RecordedRun {
                version,
                has_main_file: true,
                settings: RunId(Uuid::nil()),
                inspection,
            },
        );
    }
    copies
}

#[test]
fn version_is_current_if_workers_have_all_it_read() {
    for (workers, versions, expected) in [
        ("aa", ["a", "b"], ["unchanged", "edited"]),
        ("bb", ["a", "ab"], ["edited", "edited"]),
        ("ab", ["ab", "ac"], ["unchanged", "edited"]),
        ("ab", ["abc", "c"], ["unchanged", "edited"]),
        ("a?", ["a", "b"], ["unknown", "edited"]),
        ("??", ["a", "b"], ["edited", "unknown"]),
        ("", ["a", "b"], ["edited", "unknown"]),
        ("", ["ab", "b"], ["edited", "unknown"]),
        ("", ["a", "a"], ["unknown", "unknown"]),
    ] {
        let copies = copies(workers, &versions);
        let witnesses = copies.witnesses();

        let state_of = |run: &RunId| match copies.state_of(*run, &witnesses) {
            FileState::Unchanged => "unchanged",
            FileState::Unknown => "unknown",
            FileState::Edited(_) => "edited",
        };
        let states: Vec<&str> = copies.runs.keys().map(state_of).collect();
        assert_eq!(states, expected, "{workers} {versions:?}");
    }
}

#[test]
fn difference_is_established_within_one_version() {
    for (versions, is_established) in [(["ab", "a"], true), (["a", "b"], false), (["ac", "a"], false)] {
        let expected = DifferingFile {
            name: FILE,
            workers: vec![vec!["w0", "w2"], vec!["w1"]],
            is_established,
        };
        assert_eq!(
            copies("aba?", &versions).differing_files(),
            [expected],
            "{versions:?}"
        );
    }
}
