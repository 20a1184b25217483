//! Tests of where packages are found, of their ids, and of the limits beside them.

use roundhouse_tests::contest::write_files;

use super::damage::messages;
use super::{ONE_TEST, load, refusal, unpacked, write_zip, written};

fn packages(paths: &[&str]) -> String {
    let package = format!("--- p/problem.yaml\n{ONE_TEST}");
    paths
        .iter()
        .map(|path| package.replace("p/", &format!("{path}/")))
        .collect()
}

#[test]
fn only_namesakes_get_their_directories() {
    let directory = written(&packages(&["day1/A", "day1/B", "day2/A"]));
    let root = directory.path();
    write_files(root, "--- day2/time-limits.toml = A = 3");
    write_zip(&root.join("slides.zip"), &[("slides.pdf", "")]);

    let loaded = load(root, "");
    let problems = unpacked(&loaded);
    let found: Vec<_> = problems
        .iter()
        .map(|unpacked| {
            (
                unpacked.problem.source_id.as_str(),
                unpacked.problem.time_limit_ms,
            )
        })
        .collect();
    assert_eq!(found, [("B", None), ("day1/A", None), ("day2/A", Some(3_000))]);

    let by_days = crate::load(&[root.join("day2"), root.join("day1")], None).unwrap();
    assert_eq!(by_days.info.sha256, loaded.info.sha256);
    let twice = crate::load(&[root.join("day1"), root.join("day2/../day1")], None);
    assert!(twice.unwrap_err().to_string().contains("the same id"));
}

#[test]
fn directory_with_packages_is_not_searched_further() {
    let loaded = load(written(&packages(&["A", "drafts/B"])).path(), "");
    assert_eq!(loaded.problems.len(), 1);
    assert!(loaded.doubts[0].to_string().contains("drafts` is left out"));
}

#[test]
fn contest_gives_limits_to_packages_without_one() {
    let directory = written(&packages(&["B", "listed", "own"]));
    let root = directory.path();
    write_files(root, "--- own/.timelimit = 1");
    let before = load(root, "").info.sha256;

    write_files(
        root,
        "--- time-limits.toml = B = 9
--- problems.yaml = [{id: own, time_limit: 7}, {id: listed, time_limit: 1.5}, {id: b, label: B, time_limit: 2}]",
    );
    let loaded = load(root, "");
    let limits: Vec<_> = unpacked(&loaded)
        .iter()
        .map(|unpacked| unpacked.problem.time_limit_ms)
        .collect();
    assert_eq!(limits, [Some(2_000), Some(1_500), Some(1_000)]);
    assert_eq!(loaded.info.sha256, before);
    assert!(messages(root).contains("`time-limits.toml` has another"));

    write_files(root, "--- problems.yaml = [");
    assert!(messages(root).contains("`problems.yaml` cannot be read"));
}

#[test]
fn foreign_formats_are_named() {
    for (listing, expected) in [
        ("--- day1/p/task.yaml", "CMS"),
        ("--- problems/p/problem.xml", "Polygon"),
        ("--- p/1.in\n--- p/1.out", "a plain folder"),
        (ONE_TEST, "no `problem.yaml`"),
    ] {
        let directory = written(listing);
        let error = crate::load(&[directory.path().to_owned()], None).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
        assert!(error.hint().unwrap().contains("to convert"));
    }

    let hydro = written("--- p/problem.yaml = title: A\n--- p/testdata/config.yaml");
    assert!(refusal(hydro.path()).contains("Hydro"));

    let zip = hydro.path().join("q.zip");
    write_zip(&zip, &[("problem.xml", "")]);
    assert!(
        crate::load(&[zip], None)
            .unwrap_err()
            .to_string()
            .contains("Polygon")
    );
}

#[test]
fn examples_of_a_tool_are_not_in_the_contest() {
    let directory = written(&packages(&["day1/A", "testdata_tools/examples/B"]));
    assert_eq!(load(directory.path(), "").problems.len(), 1);
}

#[test]
fn contests_limit_is_found_however_the_path_is_typed() {
    let directory = written(&packages(&["problems/A"]));
    write_files(directory.path(), "--- problems.yaml = [{id: A, time_limit: 2}]");

    let loaded = load(&directory.path().join("problems/A/../A"), "");
    assert_eq!(unpacked(&loaded)[0].problem.time_limit_ms, Some(2_000));
}

#[test]
fn statement_for_namesakes_is_told_their_ids() {
    let directory = written(&packages(&["day1/A", "day2/A"]));
    write_files(
        directory.path(),
        r#"--- day2/statements.jsonl = {"id": "A", "statement": "Add."}"#,
    );
    assert!(messages(directory.path()).contains("such as `day2/A`"));
}

#[test]
fn untidy_archive_gives_each_package_once() {
    let directory = written(&packages(&["day1/A", "old/2019/final/day2/problems/B"]));
    let root = directory.path();
    write_files(root, "--- t.in\n--- t.out\n--- best/notes.txt");
    for (target, link) in [("day1", "current"), ("..", "old/up"), ("../day1/A", "best/first")] {
        std::os::unix::fs::symlink(target, root.join(link)).unwrap();
    }

    let loaded = load(root, "");
    let ids: Vec<&str> = loaded
        .problems
        .iter()
        .map(|head| head.source_id.as_str())
        .collect();
    assert_eq!(ids, ["A", "B"]);
}
