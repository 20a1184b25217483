//! Tests that an experiment does what was submitted while people edit, correct and tidy up, and that it pays only once.

mod edits;
mod overtaking;
mod paying;
mod stopping;

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, wait_until};

use crate::caveats::with_doubling_problems;

const METHOD: &str = "\
from wording import HOW

def solve(problem):
    return problem.ask(f'{problem.statement} Work {HOW}.')
";

/// A fleet with one generation slot, whose directory has a method and four problems.
struct Lab {
    fleet: Fleet,
    model: GatedModel,
}

/// A model whose answers to problems can be held back. Its programs are wrong if it is to work `carelessly`.
struct GatedModel {
    server: ModelServer,
    is_open: Arc<AtomicBool>,
    /// Whether it answers problems with an error.
    refuses: Arc<AtomicBool>,
}

impl GatedModel {
    fn start() -> Self {
        let is_open = Arc::new(AtomicBool::new(true));
        let gate = Arc::clone(&is_open);
        let refuses = Arc::new(AtomicBool::new(false));
        let refusing = Arc::clone(&refuses);
        let serial = AtomicUsize::new(0);

        let server = ModelServer::start(move |request| {
            if request.model() == "down" {
                return ScriptedResponse::Status {
                    code: 503,
                    headers: Vec::new(),
                    body: "unavailable".to_owned(),
                };
            }
            if has(request, "Double") && refusing.load(Ordering::SeqCst) {
                return ScriptedResponse::Status {
                    code: 400,
                    headers: Vec::new(),
                    body: "invalid request".to_owned(),
                };
            }
            if has(request, "Double") {
                wait_until("the model may answer", || gate.load(Ordering::SeqCst));
            }

            let code = if request.model() == "importer" {
                "import absent_library"
            } else if has(request, "carelessly") {
                "print(0)"
            } else {
                "print(2 * int(input()))"
            };
            ScriptedResponse::text(format!(
                "```python\n{code}\n# {}\n```",
                serial.fetch_add(1, Ordering::SeqCst)
            ))
        });
        Self {
            server,
            is_open,
            refuses,
        }
    }

    fn hold(&self) {
        self.is_open.store(false, Ordering::SeqCst);
    }

    fn release(&self) {
        self.is_open.store(true, Ordering::SeqCst);
    }

    /// Counts the requests that have these words.
    fn calls(&self, words: &str) -> usize {
        self.server
            .requests()
            .iter()
            .filter(|request| has(request, words))
            .count()
    }

    fn await_first_call(&self) {
        wait_until("a call is in progress", || self.calls("Double") > 0);
    }

    /// Runs `coordinator run` in `place`.
    fn run(&self, place: &TestDir, flags: &str) -> ProcessOutput {
        let url = self.server.url();
        place.shell(&format!(
            "timeout 200 coordinator run --base-url {url} --problems p.jsonl --lang en --sequential {flags}"
        ))
    }
}

impl Lab {
    fn start() -> Self {
        let model = GatedModel::start();
        let mut fleet = Fleet::start_in(project(), &[], &[]);
        let endpoint = format!("lab={}", model.server.url());
        fleet.join(
            &[
                "--role",
                "gen",
                "--slots",
                "1",
                "--endpoint",
                &endpoint,
                "--method",
                "mine=mine.py:solve",
            ],
            &[],
        );
        fleet.join(&["--role", "eval"], &[]);

        let lab = Self { fleet, model };
        wait_until("both workers have joined", || {
            lab.client("workers").stdout.matches(" joined ").count() == 2
        });
        lab
    }

    fn client_of(&self, user: &str, command: &str) -> ProcessOutput {
        self.fleet.place.shell(&format!(
            "USER={user} timeout 200 coordinator {command} --coordinator {}",
            self.fleet.url
        ))
    }

    /// Runs a command of anna's, which must succeed.
    fn client(&self, command: &str) -> ProcessOutput {
        let output = self.client_of("anna", command);
        assert_eq!(output.code, Some(0), "{output:#?}");
        output
    }

    fn submit(&self, flags: &str) -> ProcessOutput {
        self.client(&format!("submit --problems p.jsonl --lang en --model m {flags}"))
    }

    fn await_status(&self, name: &str, words: &str) {
        wait_until(&format!("`status` says `{words}`"), || {
            self.client(&format!("status {name}")).stdout.contains(words)
        });
    }

    /// Runs the command in the hint that has these words.
    fn follow(&self, output: &ProcessOutput, words: &str) -> ProcessOutput {
        let hint = output
            .stderr
            .lines()
            .find(|line| line.contains(words))
            .expect(&output.stderr);
        let command = hint.split('`').nth(1).unwrap();
        let followed = self.fleet.place.shell(&format!("export USER=anna; {command}"));
        assert_eq!(followed.code, Some(0), "{command}: {followed:#?}");
        followed
    }
}

fn project() -> TestDir {
    let place = with_doubling_problems(4);
    write(&place, "mine.py", METHOD);
    set_wording(&place, "carelessly");
    place
}

fn set_wording(place: &TestDir, how: &str) {
    write(place, "wording.py", &format!("HOW = '{how}'\n"));
}

fn write(place: &TestDir, name: &str, text: &str) {
    fs::write(place.path().join(name), text).unwrap();
}

fn has(request: &Request, words: &str) -> bool {
    request.body.to_string().contains(words)
}
