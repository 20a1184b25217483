//! A fleet with problems, an experiment file, an external method and a mock model, and the ways to read its results.

use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::fleet::{Fleet, FleetPrograms};
use roundhouse_tests::{ProcessOutput, json, wait_until};
use serde_json::Value;

use super::model::{ADVICE, Model, PROBLEMS};
use crate::cluster::write_sums;

/// The time after which a client counts as hung.
const CLIENT_SECONDS_MAX: &str = "600";
const EXPERIMENT_FILE: &str = "method = 'direct'\nmodel = ['strong', 'weak']\n";

pub(super) struct Lab {
    pub(super) fleet: Fleet,
    pub(super) model: Model,
}

impl Lab {
    /// Starts a fleet that makes one call at a time, and waits for its workers.
    pub(super) fn start(programs: FleetPrograms) -> Self {
        let mut fleet = Fleet::start_with_programs(programs);
        let problems = write_sums(&fleet.place, PROBLEMS.count());
        let model = Model::start(&problems);

        let method = format!(
            "def solve(problem):\n    return [problem.ask({ADVICE:?} + problem.statement) for _ in range(4)][-1]\n"
        );
        fs::write(fleet.place.path().join("mine.py"), method).unwrap();
        fs::write(fleet.place.path().join("paper.toml"), EXPERIMENT_FILE).unwrap();

        let endpoint = format!("--endpoint=lab={}", model.url());
        fleet.join(
            &["--role=gen", "--slots=1", "--method=mine.py:solve", &endpoint],
            &[],
        );
        fleet.join(&["--role=eval", "--slots=1"], &[]);

        let lab = Self { fleet, model };
        wait_until("both workers have joined", || {
            lab.client("workers").stdout.matches(" joined ").count() == 2
        });
        lab
    }

    /// Runs a client's command, which must succeed.
    #[track_caller]
    pub(super) fn client(&self, line: &str) -> ProcessOutput {
        self.client_with_code(line, 0)
    }

    /// Runs a client's command, which must end with this exit code.
    #[track_caller]
    pub(super) fn client_with_code(&self, line: &str, code: i32) -> ProcessOutput {
        let mut command = self.fleet.place.command(Path::new("timeout"));
        command.arg(CLIENT_SECONDS_MAX).arg(&self.fleet.programs.client);
        command.args(line.split_whitespace());
        command.args(["--coordinator", &self.fleet.url]);

        let output = ProcessOutput::of(command.output().unwrap());
        assert_eq!(
            output.code,
            Some(code),
            "`{line}`:\n{}{}",
            output.stdout,
            output.stderr
        );
        output
    }

    /// Waits until the fleet starts no further job, and all its jobs have ended.
    pub(super) fn wait_for_rest(&self) {
        self.fleet.wait_for_rest();
        wait_until("no job is in progress", || {
            self.fleet.runs().iter().all(|run| run["jobs_leased_n"] == 0)
        });
    }

    /// Returns the state of each run in `status --json`, the oldest first.
    pub(super) fn states(&self) -> Vec<String> {
        let runs = self.fleet.runs();
        let states = runs.iter().map(|run| run["state"].as_str().unwrap());
        states.map(str::to_owned).collect()
    }

    /// Returns the entry in `status --json` of the only complete run of `model` that has all problems.
    #[track_caller]
    pub(super) fn complete_run(&self, model: &str) -> Value {
        let runs = self.fleet.runs();
        let is_wanted = |run: &&Value| {
            run["model"] == model && run["state"] == "complete" && run["problems_n"] == PROBLEMS.count()
        };
        let wanted: Vec<&Value> = runs.iter().filter(is_wanted).collect();
        assert_eq!(wanted.len(), 1, "{runs:#?}");
        wanted[0].clone()
    }

    /// Fetches the runs with this name, and returns the local directory of `run`, which is one of them.
    #[track_caller]
    pub(super) fn fetch(&self, name: &str, run: &Value) -> PathBuf {
        // Each call gets a new directory, so that it cannot find what an earlier call has fetched.
        let output_dir = tempfile::tempdir_in(self.fleet.place.path()).unwrap().keep();
        let relative_dir = output_dir.file_name().unwrap().display();
        self.client(&format!("fetch {name} --output-dir {relative_dir}"));

        let remote_dir = Path::new(run["dir"].as_str().unwrap());
        output_dir.join(name).join(remote_dir.file_name().unwrap())
    }

    /// Asserts that `status --json` and the fetched summary show that `model` has solved exactly these problems.
    #[track_caller]
    pub(super) fn assert_solved(&self, name: &str, model: &str, solved: &[usize]) {
        let run = self.complete_run(model);
        let counts = ["passed_n", "failed_n", "errors_n"].map(|key| run[key].clone());
        assert_eq!(
            counts,
            [solved.len(), PROBLEMS.count() - solved.len(), 0],
            "{run:#}"
        );

        let summary = json(&self.fetch(name, &run).join("summary.json"));
        let results = summary["results"].as_array().unwrap();
        let outcomes: Vec<&Value> = results.iter().map(|result| &result["outcome"]).collect();
        let outcome_of = |problem| {
            if solved.contains(&problem) {
                "passed"
            } else {
                "failed"
            }
        };
        let expected: Vec<&str> = PROBLEMS.map(outcome_of).collect();
        assert_eq!(outcomes, expected, "{model}");
    }

    /// Repeats a command that has finished, and asserts that it makes no call and adds no run.
    #[track_caller]
    pub(super) fn repeat_for_free(&self, line: &str) -> ProcessOutput {
        let calls = self.model.all_calls();
        let states = self.states();

        let output = self.client(line);
        self.wait_for_rest();

        assert_eq!(
            (self.model.all_calls(), self.states()),
            (calls, states),
            "{}",
            output.stderr
        );
        output
    }
}
