//! Runs the pytest tests of earlier releases, taken from Git's history, against today's package and programs.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, entries, host, shared, workspace};

use super::{pytest_command, python_with, python_with_inspect};

const PACKAGE: &str = "deploy/python/roundhouse_bench";
/// The tests, and the files that they read.
const FILES: [&str; 4] = ["deploy/python/tests", "pyproject.toml", "docs", "tests/stored"];
/// A test with one of these texts reads its release's manual or stored runs, which may differ from today's.
const READS_FILES: [&str; 2] = ["__file__", "stored_run"];
/// What separates the top-level definitions of a Python file.
const GAP: &str = "\n\n\n";

#[test]
#[ignore = "slow tier"]
fn tests_of_165e0f1_pass() {
    assert_only_listed_tests_fail("165e0f1");
}

#[test]
#[ignore = "slow tier"]
fn tests_of_4328ba8_pass() {
    assert_only_listed_tests_fail("4328ba8");
}

#[test]
#[ignore = "slow tier"]
fn tests_of_0b6ce2e_pass() {
    assert_only_listed_tests_fail("0b6ce2e");
}

#[test]
#[ignore = "slow tier"]
fn tests_of_e11bdce_pass() {
    assert_only_listed_tests_fail("e11bdce");
}

#[test]
#[ignore = "slow tier"]
fn tests_of_be094f8_pass() {
    assert_only_listed_tests_fail("be094f8");
}

#[test]
#[ignore = "slow tier"]
fn tests_of_b162ef9_pass() {
    assert_only_listed_tests_fail("b162ef9");
}

#[test]
fn only_tests_with_the_same_text_and_context_are_disabled() {
    let old = [
        "N = 1",
        "def test_a(): N",
        "def test_b(): 2",
        "def test_c(): __file__",
    ]
    .join(GAP);
    let after = |from, to| with_unchanged_tests_disabled(&old, &old.replace(from, to));
    assert_eq!(after("2", "3"), old.replace("test_a", "unchanged_a"));
    assert_eq!(after("N = 1", "N = 2"), old);
}

fn assert_only_listed_tests_fail(release: &str) {
    let Some(python) = python_with(&["pytest", "pandas"]).filter(|_| host::has_sandbox()) else {
        return;
    };
    let place = TestDir::new();
    let [repository, dir] = [workspace(), place.path()].map(|path| path.to_str().unwrap());
    let archive = format!("{dir}/release.tar");
    let git = ["git", "-C", repository, "archive", "--output", &archive, release];
    let reason = format!("Git cannot find the commit {release}");
    if !Need::HISTORY.check(host::succeeds(git.into_iter().chain(FILES)), &reason) {
        return;
    }
    assert!(host::succeeds(["tar", "-xf", &archive, "-C", dir]));
    symlink(workspace().join(PACKAGE), place.path().join(PACKAGE)).unwrap();
    disable_unchanged_tests(place.path());

    let mut command = pytest_command(&place, &python);
    // The trainers' tests need TRL and verl, and are optional in every release.
    command.args(["-v", "--ignore-glob=*/test_trainers.py"]);
    // These need another Python, in which today's copy of them runs.
    command.arg("--ignore-glob=*/test_verifiers.py");
    match shared() {
        Some(shared) => command.env("ROUNDHOUSE_SHARED", shared),
        None => command.arg("--ignore-glob=*/test_published.py"),
    };
    if place.path().join(FILES[0]).join("test_inspect.py").exists() {
        match python_with_inspect() {
            Some(inspect) => command.env("ROUNDHOUSE_INSPECT", inspect),
            None => command.arg("--ignore-glob=*/test_inspect.py"),
        };
    }
    // A test of 165e0f1 forks without flushing its output first.
    let ran = ProcessOutput::of(command.env("PYTHONUNBUFFERED", "1").output().unwrap());
    let outcomes = ran.stdout.lines().filter(|line| line.starts_with(FILES[0]));
    let outcomes = outcomes.filter_map(|line| {
        line.strip_suffix("%]")?
            .split_once("::")?
            .1
            .rsplit_once(" [")?
            .0
            .trim_end()
            .rsplit_once(' ')
    });
    let failed = BTreeSet::from_iter(
        outcomes
            .filter(|(_, outcome)| *outcome == "FAILED")
            .map(|(test, _)| test),
    );
    let listed = include_str!("differences.txt").lines();
    let listed = BTreeSet::from_iter(listed.filter_map(|line| Some(line.strip_prefix(release)?.trim())));
    let code = Some(i32::from(!listed.is_empty()));
    let totals = ran.stdout.lines().last().unwrap_or_default();
    let have_all_run =
        ran.stdout.contains("[100%]") && !totals.contains("error") && !totals.contains("skipped");
    assert!(have_all_run, "{}{}", ran.stdout, ran.stderr);
    assert_eq!((failed, ran.code), (listed, code), "{}", ran.stdout);
}

/// Disables the tests of a release that also run as today's tests, if the fixtures and shared modules are the same too.
fn disable_unchanged_tests(release: &Path) {
    let [old, new] = &[release, workspace()].map(|root| root.join(FILES[0]));
    let read = |dir: &Path, name: &str| fs::read_to_string(dir.join(name)).unwrap_or_default();
    let (tests, others): (Vec<_>, _) = entries(old)
        .into_iter()
        .partition(|name| name.starts_with("test_"));
    if others.iter().all(|name| read(old, name) == read(new, name)) {
        for name in tests {
            let text = with_unchanged_tests_disabled(&read(old, &name), &read(new, &name));
            fs::write(old.join(name), text).unwrap();
        }
    }
}

/// Renames the tests in the file `old` that `new` has too, unless the files differ outside their tests.
fn with_unchanged_tests_disabled(old: &str, new: &str) -> String {
    let is_test = |part: &&str| part.lines().any(|line| line.starts_with("def test_"));
    let [(_, old_context), (new_tests, new_context)] =
        [old, new].map(|text| text.trim_end().split(GAP).partition::<Vec<_>, _>(is_test));
    let parts = old.trim_end().split(GAP).map(|part| {
        let reads_files = READS_FILES.iter().any(|text| part.contains(text));
        match old_context == new_context && new_tests.contains(&part) && !reads_files {
            true => part.replace("def test_", "def unchanged_"),
            false => part.to_owned(),
        }
    });
    Vec::from_iter(parts).join(GAP)
}
