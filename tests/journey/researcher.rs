//! The researcher's project and shell.

use std::fs;
use std::path::Path;
use std::process::{Child, Output, Stdio};

use roundhouse_tests::processes::kill_9;
use roundhouse_tests::terminal::on_terminal;
use roundhouse_tests::{ProcessOutput, TestDir, wait_until};
use serde_json::json;

use super::bill::Bill;
use super::console::Console;
use super::step::Change;

/// The README's comparison. With one call at a time, a budget or a kill always ends it at the same call.
const COMPARISON: &str =
    "--problems p.jsonl --against-sampling --baseline-samples auto --lang en --sequential";
const PROBLEMS: usize = 8;
const METHOD: &str = "\
from prompts import DRAFT, PLAN

def solve(problem, drafts):
    plan = problem.ask(PLAN.format(problem.statement))
    answers = [problem.ask(DRAFT.format(problem.statement, plan[:200])) for _ in range(drafts)]
    return max(answers, key=answers.count)
";
const PROMPTS: &str = "\
PLAN = 'Please say in one sentence how to solve this task: {}'
DRAFT = 'Please work quickly, and write a short Python program for this task: {} Your plan: {}'
";
/// The templates for the built-in method. The second is so long that a repair costs almost three plain samples.
const FIRST_TEMPLATE: &str = "Please write a short Python program.";
const REPAIR_TEMPLATE: &str =
    "Please work quickly, and repair your program: {{ report }} {{ 'Go. ' * 3000 }}";

pub(super) struct Researcher {
    place: TestDir,
    key: String,
    /// The latest command line.
    line: String,
    console: Console,
    pub(super) has_terminal: bool,
}

impl Researcher {
    /// Writes the project. `command` is a subcommand, with the flags that choose the server and the model.
    pub(super) fn new(command: &str, key: &str) -> Self {
        let place = TestDir::new();
        let problems: String = (0..PROBLEMS).map(problem_line).collect();
        fs::create_dir(place.path().join("templates")).unwrap();
        for (name, text) in [
            ("p.jsonl", problems.as_str()),
            ("mine.py", METHOD),
            ("prompts.py", PROMPTS),
            ("templates/coder.j2", FIRST_TEMPLATE),
            ("templates/coder_repair.j2", REPAIR_TEMPLATE),
        ] {
            fs::write(place.path().join(name), text).unwrap();
        }

        Self {
            place,
            key: key.to_owned(),
            line: format!("coordinator {command} {COMPARISON}"),
            console: Console::default(),
            has_terminal: false,
        }
    }

    pub(super) fn project(&self) -> &Path {
        self.place.path()
    }

    /// Makes the method crash unless another process has imported its prompts.
    pub(super) fn preload_prompts(&self) {
        let check = "import os, prompts\nassert prompts.LOADER != os.getpid()";
        let method = format!("# preload: prompts\n{check}\n{METHOD}");
        let prompts = format!("import os\nLOADER = os.getpid()\n{PROMPTS}");

        fs::write(self.project().join("mine.py"), method).unwrap();
        fs::write(self.project().join("prompts.py"), prompts).unwrap();
    }

    pub(super) fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            match *change {
                Change::Set(flag) => self.set(flag),
                Change::Remove(flag) => self.line = self.line.replace(flag, ""),
                Change::EditPrompt(old, new) => self.edit_prompt(old, new),
                Change::Follow(words) => self.follow(words),
            }
        }
    }

    /// Runs the command to its end.
    pub(super) fn run(&mut self) -> Console {
        let output = self.start(&self.line).wait_with_output().unwrap();
        self.read(output)
    }

    /// Runs the command, and kills it once `is_due` holds.
    pub(super) fn run_and_kill(&mut self, is_due: impl Fn(&Self) -> bool) -> Console {
        let child = self.start(&self.line);
        let pid = child.id();
        let reading = std::thread::spawn(|| child.wait_with_output().unwrap());

        wait_until("the kill is due", || is_due(self) || reading.is_finished());
        if !reading.is_finished() {
            kill_9(pid);
        }

        self.read(reading.join().unwrap())
    }

    /// Runs the command without `--wait`, and also returns the name of its experiment.
    pub(super) fn submit(&mut self) -> (Console, String) {
        let console = self.succeed(&self.line.replace(" --wait", ""));
        let experiment = console.text.rsplit('/').nth(1).unwrap().to_owned();
        (console, experiment)
    }

    /// Follows what the command has submitted.
    pub(super) fn watch(&mut self) -> Console {
        self.line = self.line.replace(" --new", "");
        self.run()
    }

    /// Runs `fetch` with these arguments.
    pub(super) fn fetch(&mut self, arguments: &str) -> Console {
        self.succeed(&format!("coordinator fetch {arguments}"))
    }

    /// Runs `status` with these arguments, and returns its paragraph about the experiment.
    pub(super) fn status(&mut self, arguments: &str) -> String {
        let text = self.succeed(&format!("coordinator status {arguments}")).text;
        text.rsplit("\n\n").next().unwrap().to_owned()
    }

    /// Notes that the coordinator was killed, and that the researcher has then seen `text`.
    pub(super) fn note_kill(&mut self, text: String) -> Console {
        self.console = Console { code: None, text };
        self.console.clone()
    }

    /// Whether the latest command was killed.
    pub(super) fn was_killed(&self) -> bool {
        self.console.code.is_none() && !self.console.text.is_empty()
    }

    /// Returns what all runs so far have paid for, according to their ledgers.
    pub(super) fn recorded_bill(&self) -> Bill {
        Bill::from_ledgers(&self.place)
    }

    pub(super) fn succeed(&mut self, line: &str) -> Console {
        let console = self.read(self.start(line).wait_with_output().unwrap());
        assert_eq!(console.code, Some(0), "{}", console.text);
        console
    }

    fn set(&mut self, flag: &str) {
        let name = flag.split_inclusive('=').next().unwrap();
        let others: Vec<&str> = self
            .line
            .split(' ')
            .filter(|word| !word.starts_with(name))
            .collect();
        self.line = format!("{} {flag}", others.join(" "));
    }

    fn edit_prompt(&self, old: &str, new: &str) {
        for name in ["prompts.py", "templates/coder_repair.j2"] {
            let path = self.place.path().join(name);
            let text = fs::read_to_string(&path).unwrap();
            fs::write(path, text.replace(old, new)).unwrap();
        }
    }

    fn follow(&mut self, words: &str) {
        let Some(hint) = self.console.hint(words) else {
            panic!("no hint has `{words}` in:\n{}", self.console.text);
        };

        self.line = if hint.starts_with("--") {
            format!("{} {hint}", self.line)
        } else {
            hint.to_owned()
        };
    }

    fn start(&self, line: &str) -> Child {
        let line = if self.has_terminal {
            on_terminal(line)
        } else {
            line.to_owned()
        };
        let mut shell = self.place.shell_command(&format!("exec {line}"));
        shell.env("OPENAI_API_KEY", &self.key);
        shell.stdout(Stdio::piped()).stderr(Stdio::piped());
        shell.spawn().unwrap()
    }

    fn read(&mut self, output: Output) -> Console {
        let ProcessOutput { code, stdout, stderr } = ProcessOutput::of(output);
        self.console = Console {
            code,
            text: stderr + &stdout,
        };
        self.console.clone()
    }
}

fn problem_line(number: usize) -> String {
    let row = json!({
        "name": format!("p{number}"),
        "description": format!("Read an integer below {}, and print twice its value.", 10 + number),
        "public_tests": {"input": ["2"], "output": ["4"]},
        "private_tests": {"input": ["7"], "output": ["14"]},
        "generated_tests": {"input": [], "output": []},
    });
    format!("{row}\n")
}
