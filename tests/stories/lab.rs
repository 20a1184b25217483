//! A user's fleet, which makes one call at a time. It checks the bill whenever all runs have stopped.

use std::process::Child;
use std::{fs, thread};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::{ProcessOutput, WAIT_MAX, wait_until};

use super::command::{EXPERIMENT_FILE, Experiment, HIGHER_BUDGET, Submit};
use super::model::{Model, Wording};
use crate::caveats::with_doubling_problems;

const PROBLEMS: usize = 6;
/// How often the user follows the hints of a command before giving up.
const HINT_ROUNDS_MAX: usize = 3;
/// The beginnings of the commands with which a hint continues an experiment.
const CONTINUING_COMMANDS: [&str; 3] = ["coordinator submit ", "coordinator resume ", "coordinator retry "];

pub(super) struct Lab {
    pub(super) fleet: Fleet,
    pub(super) model: Model,
    /// The commands so far, with their messages. A failing test prints it.
    transcript: String,
}

impl Lab {
    pub(super) fn start() -> Self {
        let place = with_doubling_problems(PROBLEMS);
        fs::write(place.path().join("paper.toml"), EXPERIMENT_FILE).unwrap();

        let mut lab = Self {
            fleet: Fleet::start_in(place, &[], &[]),
            model: Model::start(),
            transcript: String::new(),
        };
        lab.write_method(Wording::Original);

        let flags = format!(
            "--role gen,eval --slots 1 --method mine=mine.py:solve --endpoint lab={}",
            lab.model.url()
        );
        let flags: Vec<&str> = flags.split(' ').collect();
        let worker = lab.fleet.join(&flags, &[]);
        wait_until("the worker has joined", || {
            lab.fleet.worker_output(worker).contains("joined")
        });
        lab
    }

    pub(super) fn write_method(&mut self, wording: Wording) {
        let source = format!(
            "def solve(problem):\n    return problem.ask(problem.statement + ' {}')\n",
            wording.instruction()
        );

        fs::write(self.fleet.place.path().join("mine.py"), source).unwrap();
        self.transcript += &format!("# mine.py has the wording {wording:?}\n");
    }

    /// Runs `coordinator` with these arguments. Fails on an error, but not if a run is unfinished or there is nothing to do.
    pub(super) fn run(&mut self, line: &str) -> ProcessOutput {
        let command = format!("coordinator {line} --coordinator {}", self.fleet.url);
        self.shell(&command)
    }

    /// Starts a command that waits, and returns once it has `answers` stored answers and the model holds its next call.
    pub(super) fn start_until_held(&mut self, submit: Submit, answers: usize) -> Child {
        let line = submit.waiting_line();
        let args: Vec<&str> = line.split(' ').collect();
        self.transcript += &format!("$ coordinator {line} &\n");

        self.model.hold_after(answers);
        let client = self.fleet.spawn_client("first", &args);
        wait_until("the model holds a call", || self.model.is_holding_a_call());
        wait_until("the answers are stored", || {
            let runs = self.fleet.runs();
            let stored: u64 = runs.iter().filter_map(|run| run["generated_n"].as_u64()).sum();
            stored == answers as u64
        });

        if submit.experiment == Experiment::Comparison {
            wait_until("the coordinator has taken over the comparison", || {
                let runs = self.fleet.runs();
                runs.iter()
                    .any(|run| run["experiment"]["comparison"]["state"] == "working")
            });
        }
        client
    }

    /// Kills the coordinator, starts it again, and waits for the worker.
    pub(super) fn restart_coordinator(&mut self) {
        self.transcript += "# the coordinator is killed and restarted\n";
        self.fleet.kill_coordinator();
        self.fleet.restart_coordinator();

        wait_until("the worker is back", || {
            self.fleet.client(&["workers"]).stdout.contains(" joined ")
        });
    }

    /// Repeats the command and follows its hints until it finishes. Checks its scores.
    pub(super) fn finish(&mut self, submit: Submit) {
        let mut output = self.run(&submit.waiting_line());

        for _ in 0..HINT_ROUNDS_MAX {
            if output.code == Some(0) {
                break;
            }
            let followed = self.follow_hints(&output);
            output = followed.unwrap_or_else(|| self.run(&submit.waiting_line()));
        }

        assert_eq!(output.code, Some(0), "the hints do not finish the command");
        if let Some(expected) = submit.find_missing_score(&output) {
            panic!("a score is wrong: no `{expected}` in:\n{}", output.stdout);
        }
        self.come_to_rest();
    }

    /// Runs the commands that the hints give for going on, with a number for the placeholder `MORE`. If one of them is a
    /// `submit`, returns its output.
    pub(super) fn follow_hints(&mut self, output: &ProcessOutput) -> Option<ProcessOutput> {
        let mut submitted = None;

        for command in continuing_commands(output) {
            let filled_in = command.replace("MORE", &HIGHER_BUDGET.to_string());
            let followed = self.shell(&filled_in);
            if command.starts_with("coordinator submit ") {
                submitted = Some(followed);
            }
        }

        self.come_to_rest();
        submitted
    }

    /// Lets the fleet do all that it will, and checks that it has paid for no sample twice.
    pub(super) fn come_to_rest(&mut self) {
        self.fleet.wait_for_rest();

        let repeats = self.model.samples_paid_twice();
        assert!(
            repeats.is_empty(),
            "these samples were paid for twice: {repeats:?}"
        );
    }

    fn shell(&mut self, command: &str) -> ProcessOutput {
        let bounded = format!("timeout {} {command}", WAIT_MAX.as_secs());
        let output = self.fleet.place.shell(&bounded);

        self.transcript += &format!(
            "$ {command}\n{}# exit code {:?}, {} paid calls so far\n",
            output.stderr,
            output.code,
            self.model.bill().len()
        );
        assert!(
            matches!(output.code, Some(0 | 3 | 4)),
            "`{command}` has failed, or hangs"
        );
        output
    }
}

impl Drop for Lab {
    #[expect(clippy::print_stderr, reason = "the test runner shows it with the failure")]
    fn drop(&mut self) {
        if thread::panicking() {
            let thread = thread::current();
            let name = thread.name().unwrap_or_default();
            eprintln!("the commands of {name}:\n{}", self.transcript);
        }
    }
}

/// Ends a client with SIGKILL, unless it has exited.
pub(super) fn kill(mut client: Child) {
    client.kill().unwrap();
    client.wait().unwrap();
}

fn continuing_commands(output: &ProcessOutput) -> Vec<&str> {
    let hints = output.stderr.lines().filter(|line| line.starts_with("hint: "));
    let literals = hints.flat_map(|hint| hint.split('`').skip(1).step_by(2));

    literals
        .filter(|literal| CONTINUING_COMMANDS.iter().any(|start| literal.starts_with(start)))
        .collect()
}
