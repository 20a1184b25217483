//! Runs the pytest tests of the Python package in `deploy/python`. Those tests never skip: each group has a test here,
//! which checks its prerequisites.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::Command;

use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, host, shared, workspace};

#[test]
fn judge_and_rewards_pass_pytest() {
    if let Some(python) = python_with(&["pytest"]) {
        pytest(
            &python,
            &[
                "test_judge.py",
                "test_rewards.py",
                "test_reward_inputs.py",
                "test_batches.py",
            ],
            &[],
        );
    }
}

#[test]
fn several_hosts_pass_pytest() {
    if let Some(python) = python_with(&["pytest"]) {
        pytest(&python, &["test_hosts.py"], &[]);
    }
}

#[test]
fn processes_and_failures_pass_pytest() {
    if let Some(python) = python_with(&["pytest"]) {
        pytest(&python, &["test_processes.py", "test_failures.py"], &[]);
    }
}

#[test]
fn loaded_runs_pass_pytest() {
    if let Some(python) = python_with(&["pytest", "pandas"]) {
        pytest(
            &python,
            &["test_runs.py", "test_unjudged_runs.py", "test_contests.py"],
            &[],
        );
    }
}

#[test]
fn benchmarks_and_code_eval_pass_pytest() {
    if let Some(python) = python_with(&["pytest"]) {
        pytest(&python, &["test_benchmark.py", "test_code_eval.py"], &[]);
    }
}

#[test]
fn inspect_task_passes_pytest() {
    if let Some(inspect) = python_with_inspect()
        && let Some(python) = python_with(&["pytest"])
    {
        pytest(
            &python,
            &["test_inspect.py"],
            &[("ROUNDHOUSE_INSPECT".into(), inspect)],
        );
    }
}

#[test]
fn real_trainers_pass_pytest() {
    if let Some(python) = Need::OPT_IN.variable("ROUNDHOUSE_TRAINERS", "Python with pytest, TRL and verl") {
        // The tests download a small model, so they need the user's own settings for the hub.
        let own = std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"HF_"));
        let unset = ["HF_HOME", "HF_ENDPOINT", "HF_HUB_OFFLINE"].map(|name| (name.into(), OsString::new()));
        pytest(
            &python,
            &["test_trainers.py"],
            &Vec::from_iter(unset.into_iter().chain(own)),
        );
    }
}

/// Returns the Python of the tests, or skips the current test if it lacks one of `packages`.
pub(crate) fn python_with(packages: &[&str]) -> Option<OsString> {
    let python = std::env::var_os("ROUNDHOUSE_TEST_PYTHON").unwrap_or_else(|| "python3".into());
    let find = format!("from importlib.util import find_spec; assert all(map(find_spec, {packages:?}))");
    let has_packages = host::succeeds([&*python, "-c".as_ref(), find.as_ref()]);
    let reason = format!("Python lacks one of {packages:?}");
    Need::PYTHON_PACKAGES
        .check(has_packages, &reason)
        .then_some(python)
}

/// Returns the Python that has Inspect, or reports the current test as skipped.
fn python_with_inspect() -> Option<OsString> {
    let what = "Python with the packages of tests/requirements-exports.txt";
    Need::EXPORT_TOOLS.variable("ROUNDHOUSE_INSPECT", what)
}

/// Runs the test files with additional environment variables. An empty value removes a variable.
fn pytest(python: &OsStr, files: &[&str], variables: &[(OsString, OsString)]) {
    if !host::has_sandbox() {
        return;
    }
    let (place, tests) = (TestDir::new(), workspace().join("deploy/python/tests"));
    let mut command = pytest_command(&place, python);
    command.args(files.iter().map(|file| tests.join(file)));
    for (name, value) in variables {
        match value.is_empty() {
            true => command.env_remove(name),
            false => command.env(name, value),
        };
    }
    let ran = ProcessOutput::of(command.output().unwrap());
    let has_passed = ran.code == Some(0) && !ran.stdout.contains(" skipped");
    assert!(has_passed, "{}{}", ran.stdout, ran.stderr);
}

fn pytest_command(place: &TestDir, python: &OsStr) -> Command {
    let mut command = place.command(Path::new(python));
    command.args(["-m", "pytest", "--basetemp", "pytest"]);
    command.env("ROUNDHOUSE_PROGRAMS", coordinator().parent().unwrap());
    command
}

mod sweeps {
    use super::*;

    #[test]
    fn published_verdicts_pass_pytest() {
        if let Some(shared) = shared()
            && let Some(python) = python_with(&["pytest"])
        {
            let variables = [("ROUNDHOUSE_SHARED".into(), shared.into())];
            pytest(&python, &["test_published.py"], &variables);
        }
    }

    #[test]
    fn training_sets_pass_pytest() {
        if let Some(python) = python_with(&["pytest"]) {
            pytest(
                &python,
                &["test_strict.py", "test_pytest_form.py", "test_filter.py"],
                &[],
            );
        }
    }

    #[test]
    fn documented_verifiers_environment_passes_pytest() {
        let what = "Python with the packages of tests/requirements-verifiers.txt";
        if let Some(python) = Need::VERIFIERS.variable("ROUNDHOUSE_VERIFIERS", what) {
            pytest(&python, &["test_verifiers.py"], &[]);
        }
    }
}
