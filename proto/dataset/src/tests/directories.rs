//! Tests for multi-file data sets: which files are included, in what order, and which combinations are rejected.

use std::fs;
use std::os::unix::fs::symlink;

use super::*;

/// Creates a directory with the given files. If a file's content is not JSON, the file gets a single row with that
/// content as its id.
fn directory(files: &[(&str, &str)]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let row = CODE_CONTESTS.replace("1_A. Añadir", content);
        fs::write(
            path,
            if content.starts_with(['{', '[']) {
                *content
            } else {
                &row
            },
        )
        .unwrap();
    }
    directory
}

/// Loads `names` from `directory`, and returns the ids and warnings, or the error.
fn outcome(directory: &Path, names: &[&str]) -> String {
    let paths = Vec::from_iter(names.iter().map(|name| directory.join(name)));
    let text = match load(&paths, None) {
        Ok(loaded) => {
            let ids = loaded.problems.iter().map(|problem| problem.source_id.clone());
            Vec::from_iter(ids.chain(loaded.doubts.iter().map(ToString::to_string))).join("; ")
        }
        Err(error) => described(&error),
    };
    text.replace(&format!("{}/", directory.display()), "")
}

fn of_directory(files: &[(&str, &str)]) -> String {
    outcome(directory(files).path(), &[""])
}

#[test]
fn file_list_and_directory_load_identically() {
    let names = ["test10.jsonl", "test.jsonl", "test9.jsonl"];
    let directory = directory(&names.map(|name| (name, name)));
    let of_all = load(&[directory.path().to_owned()], None).unwrap();
    let of_each = load(&names.map(|name| directory.path().join(name)), None).unwrap();
    let ids = of_all
        .problems
        .iter()
        .map(|problem| (problem.position, &*problem.source_id));
    assert_eq!(
        Vec::from_iter(ids),
        [(1, "test.jsonl"), (2, "test9.jsonl"), (3, "test10.jsonl")]
    );
    assert_eq!(
        (&of_each.problems, &of_each.info),
        (&of_all.problems, &of_all.info)
    );
    let digests = of_all
        .files()
        .map(|file| format!("{}\n", Digest::compute(&fs::read(file).unwrap())));
    assert_eq!(
        of_all.info.sha256,
        Digest::compute(String::from_iter(digests).as_bytes())
    );
    let last = of_all
        .unpack(&of_all.problems[2..], &[])
        .next()
        .unwrap()
        .unwrap()
        .problem;
    assert_eq!((last.position, &*last.source_id), (3, "test10.jsonl"));
}

#[test]
fn hub_snapshot_is_read_through_symlinks() {
    let directory = directory(&[
        ("blobs/1f", "b"),
        ("blobs/2e", "a"),
        ("blobs/3d.incomplete", "x"),
        ("snapshots/r/README.md", "x"),
        ("snapshots/r/.gitattributes", "x"),
        ("snapshots/r/dataset_infos.json", "{}"),
        ("snapshots/r/data/._test-00000-of-00002-ab12.jsonl", "x"),
        ("baseline_outputs/run_1/REPORT.txt", "x"),
        ("baseline_outputs/run_1/summary.json", "{}"),
    ]);
    let data = directory.path().join("snapshots/r/data");
    symlink("../../../blobs/2e", data.join("test-00000-of-00002-ab12.jsonl")).unwrap();
    symlink("../../../blobs/1f", data.join("test-00001-of-00002-cd34.jsonl")).unwrap();
    symlink("..", data.join("up")).unwrap();
    assert_eq!(outcome(directory.path(), &[""]), "a; b");
    fs::remove_file(directory.path().join("blobs/1f")).unwrap();
    assert_eq!(
        outcome(directory.path(), &["snapshots"]),
        "there is no file `snapshots/r/data/test-00001-of-00002-cd34.jsonl`"
    );
}

#[test]
fn auxiliary_files_of_datasets_library_are_ignored() {
    let state = (
        "test/state.json",
        "{\n\"_data_files\": [{\"filename\": \"data-00000-of-00001.arrow\"}]\n}",
    );
    let saved = [
        ("dataset_dict.json", r#"{"splits": ["test"]}"#),
        state,
        ("test/data-00000-of-00001.arrow", "a"),
        ("test/data-00001-of-00002.arrow", "left from an earlier save"),
    ];
    assert_eq!(of_directory(&saved), "a");
    assert_eq!(
        of_directory(&[state]),
        "there is no file `test/data-00000-of-00001.arrow`"
    );
    let mut cache = vec![
        ("default/0.0.0/9c_builder.lock", "x"),
        ("default/0.0.0/9c/dataset_info.json", "{}"),
        ("default/0.0.0/9c/cache-5b1e.arrow", "mapped"),
        ("default/0.0.0/9c/set-easy.arrow", "a"),
    ];
    assert_eq!(of_directory(&cache), "a");
    cache.push(("default/0.0.0/9c/set-hard.arrow", "b"));
    assert!(of_directory(&cache).ends_with("several splits: `set-easy`, `set-hard`"));
}

#[test]
fn explicitly_listed_inconsistent_files_only_cause_a_warning() {
    for (names, doubt) in [
        (
            ["test.jsonl", "train.jsonl"],
            "the files belong to several splits: `test`, `train`",
        ),
        (
            ["a-00000-of-00001.jsonl", "b-00000-of-00001.jsonl"],
            "the files belong to several splits: `a`, `b`",
        ),
        (
            ["test-00000-of-00003.jsonl", "test-00002-of-00003.jsonl"],
            "only 2 of the 3 shards of `test` are there; number 1 is missing",
        ),
        (
            ["test-00000-of-00002.jsonl", "test-00001-of-00003.jsonl"],
            "the shards of `test` are of different versions, with different numbers of files",
        ),
    ] {
        let directory = directory(&[(names[0], "a"), (names[1], "b")]);
        let refusal = format!("the directory `` is not one whole data set: {doubt}");
        assert_eq!(outcome(directory.path(), &[""]), refusal);
        let warned = outcome(directory.path(), &names);
        assert!(warned.starts_with(&format!("a; b; {doubt}")), "{warned}");
    }
}

#[test]
fn mixed_files_are_never_merged_silently() {
    let samples = r#"{"task_id": "a", "completion": "print(1)"}"#;
    for (other, expected) in [
        (
            ("test3.jsonl", "b"),
            "a; b; the numbers of the files skip from `test.jsonl` to `test3.jsonl`",
        ),
        (
            ("samples.jsonl", samples),
            "a; `samples.jsonl` is left out: it has no rows of a known benchmark",
        ),
        (("config.json", "{\n\"a\": 1\n}"), "a; `config.json` is left out"),
        (
            ("test2.jsonl", samples),
            "`test2.jsonl` has rows of an unknown schema",
        ),
        (
            ("test2.jsonl", "{\"name\""),
            "read problems from `test2.jsonl`, row 1 (line 1): the row breaks off",
        ),
        (
            ("test2.jsonl.part", "b"),
            "`test2.jsonl.part` is an unfinished download",
        ),
        (
            ("old/test.jsonl", "b"),
            "there are data files in several directories",
        ),
        (
            ("test2.jsonl", "a"),
            "its id `a` is that of row 1 of `test.jsonl` too",
        ),
        (
            ("test2.jsonl", functions::HUMAN_EVAL),
            "`test.jsonl` has rows of CodeContests, but `test2.jsonl` has rows of HumanEval",
        ),
    ] {
        let found = of_directory(&[("test.jsonl", "a"), other]);
        assert!(found.contains(expected), "{found}");
    }
    let directory = directory(&[("a.jsonl", "a"), ("samples.jsonl", samples)]);
    let named = |names| outcome(directory.path(), names);
    assert!(
        named(&["a.jsonl", "samples.jsonl"]).starts_with("`samples.jsonl` has rows of an unknown schema")
    );
    assert_eq!(
        named(&["a.jsonl", "./a.jsonl"]),
        "`a.jsonl` and `./a.jsonl` are the same file"
    );
    assert_eq!(
        of_directory(&[("notes.txt", "a")]),
        "the directory `` has no JSON Lines, JSON, CSV, parquet or Arrow files, and no contest packages"
    );
}

#[test]
fn splits_in_separate_directories_cause_a_warning() {
    let directory = directory(&[("test/0000.jsonl", "a"), ("train/0000.jsonl", "b")]);
    assert_eq!(
        outcome(directory.path(), &["test", "train"]),
        "a; b; the files belong to several splits: `test`, `train`"
    );
}

#[test]
fn sample_files_are_skipped_when_benchmark_is_specified() {
    let directory = directory(&[
        ("p.jsonl", "a"),
        ("samples.jsonl", r#"{"name": "b", "solution": "x"}"#),
    ]);
    let loaded = load(&[directory.path().to_owned()], Benchmark::named("code_contests")).unwrap();
    let left_out = FileSetIssue::LeftOut(directory.path().join("samples.jsonl"));
    assert_eq!((loaded.info.rows, loaded.doubts), (1, vec![left_out]));
}

#[test]
fn shards_can_be_one_based_or_empty() {
    let shards = [
        ("part-1-of-3.json", "a"),
        ("part-2-of-3.json", "[]"),
        ("part-3-of-3.json", "b"),
    ];
    assert_eq!(of_directory(&shards), "a; b");
}

#[test]
fn file_that_changes_between_passes_is_rejected() {
    let file = TempDataFile::new(CODE_CONTESTS.as_bytes());
    let loaded = load(&[file.path()], None).unwrap();
    fs::write(file.path(), CODE_CONTESTS.replace("11", "121")).unwrap();
    let read = loaded.unpack(&loaded.problems, &[]).next().unwrap();
    assert!(matches!(read, Err(DatasetError::Changed { .. })), "{read:?}");
}

#[test]
fn only_selected_problems_are_unpacked() {
    let damaged = r#"{"name": "b", "description": "d", "public_tests": 7}"#;
    let loaded = load_bytes(
        "FILE",
        std::io::Cursor::new(format!("{damaged}\n{CODE_CONTESTS}")),
    )
    .unwrap();
    let read = Vec::from_iter(loaded.unpack(&loaded.problems, &[]).map(|read| read.is_ok()));
    assert_eq!(read, [false, true]);
}

#[test]
fn results_with_tests_are_not_taken_for_a_training_set() {
    let directory = directory(&[
        ("problems.jsonl", "a"),
        ("results.jsonl", r#"{"prompt": "?", "tests": [true]}"#),
    ]);
    let found = outcome(directory.path(), &[""]);
    assert!(
        found.starts_with("a; ") && found.contains("results.jsonl"),
        "{found}"
    );
}

#[test]
fn directories_of_apps_lead_to_its_rows() {
    let directory = directory(&[
        ("test/0000/question.txt", "[Add.]"),
        (
            "test/0000/input_output.json",
            r#"{"inputs": ["1"], "outputs": ["2"]}"#,
        ),
        ("test/0000/solutions.json", r#"["print(2)"]"#),
    ]);

    for name in ["", "test", "test/0000", "test/0000/input_output.json"] {
        for benchmark in [None, crate::Benchmark::named("apps")] {
            let error = load(&[directory.path().join(name)], benchmark).unwrap_err();
            assert!(
                error.hint().unwrap().starts_with("`--benchmark apps`"),
                "{name}: {error}"
            );
        }
    }
    assert!(crate::refuse_problem_directories(directory.path()).is_err());
}
