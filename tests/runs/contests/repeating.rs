//! Tests that a repeated experiment pays only for those changes to a package that its method can see.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use roundhouse_tests::contest::write_files;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{TestDir, entries, workspace};

use super::ran;

const PACKAGE: &str = "--- contest/sum/problem.yaml = name: Sum
--- contest/sum/problem_statement/problem.en.md = Print the sum of two numbers.
--- contest/sum/data/sample/1.in = 1 2
--- contest/sum/data/sample/1.ans = 3
--- contest/sum/data/secret/1.in = 5 7
--- contest/sum/data/secret/1.ans = 12
--- paper.toml = problems = 'contest'";
const FAILING_TEST: &str = "--- contest/sum/data/secret/2.in = 2 2\n--- contest/sum/data/secret/2.ans = 5";
const OTHER_LIMIT: &str = "--- contest/time-limits.toml = sum = 4";

/// An external method that sends its time limit to the model.
const METHOD: &str = concat!(
    "#!/usr/bin/env python3\n",
    include_str!("../methods/prelude.py"),
    r#"print(ask(f"sum of two within {problem['time_limit_ms']}"))"#
);

struct Experiment {
    place: TestDir,
    server: ModelServer,
}

impl Experiment {
    fn new() -> Self {
        let place = TestDir::new();
        write_files(place.path(), PACKAGE);

        let answer = ScriptedResponse::text("```python\nprint(sum(map(int, input().split())))\n```");
        let server = ModelServer::in_sequence([answer]);
        server.set_models(&["m"]);
        Self { place, server }
    }

    /// Writes the files of `edit`, and repeats the command.
    #[track_caller]
    fn repeat(&self, edit: &str, flags: &str, code: i32, parts: &[&str]) -> String {
        write_files(self.place.path(), edit);

        let url = self.server.url();
        let line = format!("run --config paper.toml --output-dir out --model m --base-url {url} {flags}");
        ran(&self.place, &line, code, parts)
    }

    fn prompts(&self) -> Vec<String> {
        let requests = self.server.requests();
        let prompts = requests.iter().map(|request| request.prompt().to_owned());
        prompts.filter(|prompt| prompt.contains("sum of two")).collect()
    }
}

#[test]
fn hidden_test_and_derived_limit_repeat_no_call() {
    let experiment = Experiment::new();
    let flags = "--method self-repair";
    experiment.repeat("", flags, 0, &["Pass@1: 100"]);

    let printed = experiment.repeat(FAILING_TEST, flags, 0, &["Pass@1: 0", "the hidden tests changed"]);
    assert!(
        !printed.contains("checkers") && !printed.contains("--new"),
        "{printed}"
    );

    let parts = [
        "time limits changed",
        "ran under the earlier time limits",
        "`--new`",
    ];
    experiment.repeat(OTHER_LIMIT, flags, 0, &parts);
    assert_eq!(experiment.prompts().len(), 1);

    // The validator also judges the samples. The new prompt does not show the derived limit.
    let other_validator = "--- contest/sum/problem.yaml = {name: Sum, validator_flags: case_sensitive}";
    experiment.repeat(other_validator, flags, 0, &["the model is asked again"]);
    let prompts = experiment.prompts();
    assert_eq!(prompts[0], prompts[1]);
    assert!(prompts[0].contains("<problem>\n# Sum\n"));

    experiment.repeat("--- contest/sum/.timelimit = 4", flags, 0, &[]);
    assert!(experiment.prompts()[2].contains("Time per test: 4"));
}

#[test]
fn checker_without_samples_repeats_no_call() {
    let experiment = Experiment::new();
    fs::remove_dir_all(experiment.place.path().join("contest/sum/data/sample")).unwrap();
    experiment.repeat(FAILING_TEST, "--method self-repair", 0, &["Pass@1: 0"]);

    let flags = "--method self-repair --checkers checkers";
    experiment.repeat("--- checkers/sum.py = print(1)", flags, 0, &["Pass@1: 100"]);
    assert_eq!(experiment.prompts().len(), 1);
}

#[test]
fn external_method_is_not_told_a_derived_limit() {
    let experiment = Experiment::new();
    let method = experiment.place.path().join("method.py");
    fs::write(&method, METHOD).unwrap();
    fs::set_permissions(&method, fs::Permissions::from_mode(0o755)).unwrap();

    let flags = "--method ./method.py";
    experiment.repeat(
        "--- contest/time-limits.toml = sum = 3",
        flags,
        0,
        &["Pass@1: 100"],
    );
    experiment.repeat(
        &format!("{FAILING_TEST}\n{OTHER_LIMIT}"),
        flags,
        0,
        &["Pass@1: 0", "limits changed", "tests changed", "`--new`"],
    );
    assert_eq!(experiment.prompts(), ["sum of two within None"]);
}

mod sweeps {
    use super::*;

    #[test]
    fn experiment_of_an_older_release_keeps_its_answers() {
        let experiment = Experiment::new();
        let place = &experiment.place;
        // This has the finished run of `self-repair` as release 0b6ce2e stored it, and its `time-limits.toml`.
        let archive = workspace().join("tests/stored/contest-experiment.tar.gz");
        let unpacked = Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .current_dir(place.path())
            .status();
        assert!(unpacked.unwrap().success());
        let old_run = entries(&place.path().join("out/paper")).remove(0);

        let flags = "--method self-repair";
        let printed = experiment.repeat("", flags, 0, &["nothing to do", "keeps those of its stored runs"]);
        assert!(
            !printed.contains("protocol") && !printed.contains("limits"),
            "{printed}"
        );

        experiment.repeat(
            &format!("{FAILING_TEST}\n{OTHER_LIMIT}"),
            flags,
            0,
            &["Pass@1: 0", "limits changed", "tests changed", "`--new`"],
        );
        let printed = ran(
            place,
            &format!("evaluate --problems contest --samples out/paper/{old_run}"),
            0,
            &[],
        );
        assert!(!printed.contains("only the final programs"), "{printed}");

        fs::remove_dir_all(place.path().join("out/paper").join(old_run)).unwrap();
        experiment.repeat("", flags, 0, &["nothing to do"]);
        let contest_limit = "--- contest/problems.yaml = [{id: sum, time_limit: 7}]";
        experiment.repeat(contest_limit, flags, 0, &["limits changed"]);
        assert_eq!(experiment.prompts().len(), 0);

        experiment.repeat("", &format!("{flags} --new"), 0, &[]);
        assert!(!experiment.prompts()[0].contains("Time per test"));
        assert!(experiment.prompts()[0].contains("<problem>\nPrint the sum"));
    }
}
