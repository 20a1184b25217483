//! Runs the pytest tests of earlier releases, taken from Git's history, against today's package and programs.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;

use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, host, shared, workspace};

use super::{pytest_command, python_with};

const PACKAGE: &str = "deploy/python/roundhouse_bench";
/// The tests, and the files that they read.
const FILES: [&str; 4] = ["deploy/python/tests", "pyproject.toml", "docs", "tests/stored"];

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

    let mut command = pytest_command(&place, &python);
    // The trainers' tests need TRL and verl, and are optional in every release.
    command.args(["-v", "--ignore-glob=*/test_trainers.py"]);
    match shared() {
        Some(shared) => command.env("ROUNDHOUSE_SHARED", shared),
        None => command.arg("--ignore-glob=*/test_published.py"),
    };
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
