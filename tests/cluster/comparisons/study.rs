//! A fleet with one comparison, whose model answers only as many calls as the test allows.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse};
use roundhouse_tests::wait_until;

use crate::cluster::{assert_code, text_of, write_sums};

/// The calls of the method and of the first stage.
pub(super) const BEFORE_STAGES: usize = 7 + 3;
/// The model never solves the problem, so the baseline needs two further stages.
pub(super) const ALL_CALLS: usize = BEFORE_STAGES + 2 + 3;

const FLAGS: &str = "--problems sums.jsonl --model m --method mine.py:solve --method-arg calls=7 --against-sampling \
    --baseline-samples auto --lang en --name paper";
const METHOD: &str = "\
from wording import HOW
def solve(problem, calls):
    return [problem.ask(HOW + problem.statement) for _ in range(calls)][-1]
";

pub(super) struct Study {
    pub(super) fleet: Fleet,
    server: ModelServer,
    model: Arc<Model>,
}

#[derive(Default)]
struct Model {
    /// The calls for samples that have arrived.
    calls: AtomicUsize,
    allowed: AtomicUsize,
    /// Whether it fails every call of the baseline.
    is_failing: AtomicBool,
    fails_checks: AtomicBool,
}

impl Study {
    /// Gives `fleet` the files, and workers that make one call at a time.
    pub(super) fn on(mut fleet: Fleet) -> Self {
        let model = Arc::<Model>::default();
        let server = ModelServer::start({
            let model = Arc::clone(&model);
            move |request| model.answer(request)
        });

        write_sums(&fleet.place, 1);
        fs::write(fleet.place.path().join("mine.py"), METHOD).unwrap();
        fs::write(fleet.place.path().join("wording.py"), "HOW = 'Mine: '").unwrap();
        let flags = format!(
            "--role gen,eval --slots 1 --languages python3 --method mine.py:solve --allow-method-args --endpoint lab={}",
            server.url()
        );
        fleet.join(&Vec::from_iter(flags.split(' ')), &[]);
        wait_until("the worker has joined", || {
            fleet.worker_output(0).contains("joined")
        });

        let study = Self { fleet, server, model };
        study.allow(usize::MAX);
        study
    }

    pub(super) fn submit_line(flags: &str) -> String {
        format!("submit {FLAGS} {flags}")
    }

    pub(super) fn submit(&self, flags: &str, code: i32) -> String {
        self.command(&Self::submit_line(flags), code)
    }

    /// Submits the comparison, and waits until the call after the `answered` ones is in flight.
    pub(super) fn submit_until(&self, answered: usize) {
        self.allow(answered);
        self.submit("", 0);
        self.wait_for_call(answered + 1);
    }

    pub(super) fn command(&self, line: &str, code: i32) -> String {
        let ran = self.fleet.client(&Vec::from_iter(line.split_whitespace()));
        assert_code(&ran, code);
        ran.stderr + &ran.stdout
    }

    pub(super) fn allow(&self, calls: usize) {
        self.model.allowed.store(calls, Ordering::SeqCst);
    }

    pub(super) fn fail_the_baseline(&self) {
        self.model.is_failing.store(true, Ordering::SeqCst);
    }

    pub(super) fn set_checks_fail(&self, fail: bool) {
        self.model.fails_checks.store(fail, Ordering::SeqCst);
    }

    pub(super) fn wait_for_call(&self, number: usize) {
        wait_until("the call has arrived", || self.calls() >= number);
    }

    /// Lets the fleet do all that it will, and returns the number of calls so far.
    pub(super) fn finish(&self) -> usize {
        self.allow(usize::MAX);
        self.fleet.wait_for_rest();
        self.calls()
    }

    pub(super) fn calls(&self) -> usize {
        self.model.calls.load(Ordering::SeqCst)
    }

    pub(super) fn checks(&self) -> usize {
        self.server.calls_n() - self.calls()
    }

    /// Returns the id of a run. The method has the index 0, and is followed by the stages.
    pub(super) fn id(&self, index: usize) -> String {
        self.fleet.runs()[index]["run"].as_str().unwrap().to_owned()
    }

    /// Fetches the experiment, and returns the conclusion that this saves and prints.
    pub(super) fn fetch(&self) -> String {
        let output = self.command("fetch paper --output-dir fetched", 0);
        let conclusion = text_of(&self.fleet, &format!("{}/conclusion.txt", self.fetched(0)));
        assert!(output.ends_with(&format!("\n\n{conclusion}")), "{output}");
        conclusion
    }

    /// Returns the directory into which [`Self::fetch`] puts a run.
    pub(super) fn fetched(&self, index: usize) -> String {
        let run = &self.fleet.runs()[index];
        format!(
            "fetched/paper/{}",
            run["dir"].as_str().unwrap().rsplit('/').next().unwrap()
        )
    }

    /// Returns the conclusion that `run` saves for the same flags.
    pub(super) fn local_conclusion(&self) -> String {
        let place = &self.fleet.place;
        assert_code(
            &place.shell(&format!(
                "coordinator run {FLAGS} --output-dir local --base-url {}",
                self.server.url()
            )),
            0,
        );
        place.shell("cat local/paper/*/conclusion.txt").stdout
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.fleet.place.path().join(name)
    }
}

impl Model {
    /// The replies are so long that all calls cost about the same.
    fn answer(&self, request: &Request) -> ScriptedResponse {
        if request.is_check() && self.fails_checks.load(Ordering::SeqCst) {
            return ScriptedResponse::refusal(400, "odd", "something went wrong");
        }
        if request.is_check() {
            return ScriptedResponse::text("Hello!");
        }

        let prompt = request.prompt();
        let number = self.calls.fetch_add(1, Ordering::SeqCst);
        wait_until("the call is allowed", || {
            number < self.allowed.load(Ordering::SeqCst)
        });
        if self.is_failing.load(Ordering::SeqCst) && !prompt.starts_with("Mine") {
            return ScriptedResponse::refusal(400, "odd", "something went wrong");
        }

        let text = format!("{}\n```python\nprint('{number:04}')\n```", "Hm. ".repeat(5_000));
        ScriptedResponse::Reply(Reply {
            piece_chars: 5_000,
            ..Reply::text(text)
        })
    }
}
