//! Makes random changes to an experiment, with crashes and repeats. Its result must always be that of a fresh run, and
//! no sample may be paid for twice. `ROUNDHOUSE_SEED` repeats one sequence.
#![expect(clippy::print_stdout, reason = "a failed test shows its steps")]

mod overlapping;

use std::collections::BTreeSet;
use std::fs;
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};

use roundhouse_proto::Digest;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::processes::{is_alive, kill_9, tree};
use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::sweep::{only_seed, sample_or_whole};
use roundhouse_tests::{TestDir, coordinator, json, wait_until};
use serde_json::{Value, json};

const PROBLEMS: usize = 4;
const MODELS: [&str; 3] = ["m", "n", "o"];
const METHOD: &str = "mine.py:solve";

/// What the user and the model's operator can change.
#[derive(Debug)]
struct Setup {
    limit: u32,
    samples: u32,
    seed: u32,
    time_limit: u32,
    /// The revision of each statement.
    revisions: [u32; PROBLEMS],
    /// The expected output of each problem.
    outputs: [u32; PROBLEMS],
    weights: u32,
    /// The revisions of an external method's main file and of its prompt, or `None` for a built-in method.
    method: Option<[u32; 2]>,
}

/// A model whose answer depends only on the request and on its weights.
struct Model {
    server: ModelServer,
    books: Arc<Mutex<Books>>,
}

#[derive(Default)]
struct Books {
    weights: u32,
    /// The programs that were paid for, in order.
    bill: Vec<String>,
    /// While the bill has this length, the next call is held.
    hold_at: Option<usize>,
    /// The models whose next call is held.
    slow_models: BTreeSet<&'static str>,
    held_count: usize,
}

impl Setup {
    /// Every other seed has an external method.
    fn new(seed: u64) -> Self {
        Self {
            method: seed.is_multiple_of(2).then_some([0, 0]),
            limit: 2,
            samples: 1,
            seed: 100,
            time_limit: 5,
            revisions: [0; PROBLEMS],
            outputs: [0; PROBLEMS],
            weights: 0,
        }
    }

    fn change(&mut self, rng: &mut SeededRng) {
        if let Some(revisions) = &mut self.method
            && rng.one_in(2)
        {
            revisions[rng.below(2)] ^= 1;
        }

        let problem = rng.below(self.limit as usize);
        match rng.below(11) {
            0..=2 => self.limit = rng.between(1, PROBLEMS as u32),
            3 | 4 => self.samples = rng.between(1, 3),
            5 => self.revisions[problem] ^= 1,
            6 => self.outputs[problem] ^= 1,
            7 => self.time_limit = rng.between(5, 7),
            8 => self.seed = 300 - self.seed,
            // Other weights are noticed only by a run that has to ask for something.
            9 => {
                self.weights += 1;
                self.revisions[0] = 2 * self.weights;
            }
            _ => {}
        }
    }

    fn write_to(&self, place: &TestDir) {
        let row = |index: usize| {
            json!({
                "problem_id": format!("p{index}"),
                "description": format!("Task {index}, revision {}.", self.revisions[index]),
                "all_test_cases": {"inputs": [""], "outputs": [self.outputs[index].to_string()]},
            })
        };
        let rows: Vec<Value> = (0..PROBLEMS).map(row).collect();
        super::write_rows(place, "p.jsonl", &rows);

        let method = self.write_method(place);
        let Self {
            limit,
            samples,
            seed,
            time_limit,
            ..
        } = self;
        let experiment = format!(
            "model = 'm'\nproblems = 'p.jsonl'\nmethod = '{method}'\ntemperature = 1\nlimit = {limit}\n\
             samples = {samples}\nseed = {seed}\ntime-limit = '{time_limit}s'\n"
        );
        fs::write(place.path().join("paper.toml"), experiment).unwrap();
    }

    /// Returns the method's name. An edit to its main file changes the program, but not the request.
    fn write_method(&self, place: &TestDir) -> &'static str {
        let Some([main, prompt]) = self.method else {
            return "direct";
        };

        let code = format!(
            "from wording import START\ndef solve(problem):\n    \
             return problem.ask(START + problem.statement).replace('print', 'edit = {main}\\nprint')\n"
        );
        fs::write(place.path().join("mine.py"), code).unwrap();
        fs::write(
            place.path().join("wording.py"),
            format!("START = 'Wording {prompt}. '"),
        )
        .unwrap();
        METHOD
    }

    /// Returns the results of a run that has nothing to reuse.
    fn fresh_results(&self) -> Vec<Value> {
        let place = TestDir::new();
        let model = Model::start();
        self.write_to(&place);
        model.load(self.weights);

        let ran = place.coordinator(&[
            "run",
            "--trust-config",
            "--config",
            "paper.toml",
            "--base-url",
            &model.server.url(),
        ]);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        results_in(&json(&place.path().join("baseline_results.json")))
    }
}

impl Model {
    fn start() -> Self {
        let books = Arc::<Mutex<Books>>::default();
        let shared = Arc::clone(&books);
        let server = ModelServer::start(move |request| answer(request, &shared));
        Self { server, books }
    }

    fn load(&self, weights: u32) {
        self.books.lock().unwrap().weights = weights;
        self.server
            .set_model_entries(&MODELS.map(|id| json!({"id": id, "root": format!("/weights-{weights}")})));
    }

    /// Starts a command, and holds one of its first calls. Returns `None` if the command has ended before that.
    fn interrupt(&self, rng: &mut SeededRng, start: impl FnOnce() -> Child) -> Option<Child> {
        let paid = self.books.lock().unwrap().bill.len();
        self.books.lock().unwrap().hold_at = Some(paid + rng.below(3));

        let mut child = start();
        let is_holding = || self.books.lock().unwrap().held_count > 0;
        wait_until("a call is held, or the command ends", || {
            is_holding() || child.try_wait().unwrap().is_some()
        });
        is_holding().then_some(child)
    }

    /// Lets a held call fail, without a charge.
    fn release(&self) {
        self.books.lock().unwrap().hold_at = None;
        wait_until("no call is held", || self.books.lock().unwrap().held_count == 0);
    }

    fn paid_count(&self) -> usize {
        self.books.lock().unwrap().bill.len()
    }

    /// Checks that nothing was ever paid for twice, and that the calls from `first` on were all needed for `results`.
    fn check_bill(&self, first: usize, results: &[Value]) {
        let bill = self.books.lock().unwrap().bill.clone();
        let distinct: BTreeSet<&String> = bill.iter().collect();
        assert_eq!(distinct.len(), bill.len(), "a sample was paid for twice");

        let results = json!(results).to_string();
        for program in &bill[first..] {
            assert!(
                results.contains(program),
                "`{program}` was not needed for {results}"
            );
        }
    }
}

fn answer(request: &Request, books: &Mutex<Books>) -> ScriptedResponse {
    if !request.prompt().contains("Task") {
        return ScriptedResponse::text("Hello");
    }

    let mut open = books.lock().unwrap();
    if open.hold_at == Some(open.bill.len()) || open.slow_models.remove(request.model()) {
        open.held_count += 1;
        drop(open);
        wait_until("the call is released", || books.lock().unwrap().hold_at.is_none());
        books.lock().unwrap().held_count -= 1;
        return ScriptedResponse::refusal(500, "server_error", "try again");
    }

    let question = format!(
        "{} {} {} {}",
        request.model(),
        request.prompt(),
        request.body["seed"],
        open.weights
    );
    let digest = Digest::compute(question.as_bytes());
    let program = format!("print({})  # {digest}", digest.0[0] % 2);
    open.bill.push(program.clone());
    ScriptedResponse::text(format!("```python\n{program}\n```"))
}

/// Returns the problem, the program and the verdict of each sample.
fn results_in(summary: &Value) -> Vec<Value> {
    let samples = summary["results"].as_array().unwrap();
    let essentials =
        |sample: &Value| json!(["instance_id", "code", "accuracy"].map(|key| sample.get(key).unwrap()));
    samples.iter().map(essentials).collect()
}

fn kill_with_workers(mut child: Child) {
    let processes = tree(child.id());
    processes.iter().copied().for_each(kill_9);
    child.wait().unwrap();
    wait_until("the processes have ended", || {
        !processes.iter().copied().any(is_alive)
    });
}

fn seeds() -> Vec<u64> {
    only_seed().map_or_else(|| sample_or_whole(1..3, 1..25).collect(), |seed| vec![seed])
}

fn step_count() -> usize {
    sample_or_whole(8, 16)
}

mod sweeps {
    use super::*;

    #[test]
    fn local_experiment_equals_a_fresh_run() {
        for seed in seeds() {
            let mut rng = SeededRng::new(seed);
            let mut setup = Setup::new(seed);
            let place = TestDir::new();
            let model = Model::start();
            let url = model.server.url();
            let words = [
                "run",
                "--trust-config",
                "--config",
                "paper.toml",
                "--workers",
                "1",
                "--base-url",
                &url,
            ];

            for _ in 0..step_count() {
                setup.change(&mut rng);
                println!("seed {seed}: {setup:?}");
                setup.write_to(&place);
                model.load(setup.weights);

                if rng.one_in(3) {
                    let mut command = place.command(&coordinator());
                    command.args(words).stdout(Stdio::null()).stderr(Stdio::null());
                    if let Some(child) = model.interrupt(&mut rng, || command.spawn().unwrap()) {
                        println!("killed");
                        kill_with_workers(child);
                    }
                    model.release();
                    continue;
                }

                let first_call = model.paid_count();
                let ran = place.coordinator(&words);
                assert_eq!(ran.code, Some(0), "{}", ran.stderr);

                let results = results_in(&json(&place.path().join("baseline_results.json")));
                assert_eq!(results, setup.fresh_results(), "{}", ran.stderr);
                model.check_bill(first_call, &results);
            }
        }
    }

    #[test]
    fn submitted_experiment_equals_a_fresh_run() {
        for seed in seeds() {
            let mut rng = SeededRng::new(seed);
            let mut setup = Setup::new(seed);
            let mut fleet = Fleet::start();
            let model = Model::start();
            let endpoint = format!("lab={}", model.server.url());
            let mut flags = vec!["--role", "gen,eval", "--slots", "1", "--endpoint", &endpoint];
            if setup.write_method(&fleet.place) == METHOD {
                flags.extend(["--method", METHOD]);
            }
            let worker = fleet.join(&flags, &[]);
            let words = ["submit", "--trust-config", "--config", "paper.toml", "--wait"];

            for _ in 0..step_count() {
                let weights = setup.weights;
                setup.change(&mut rng);
                println!("seed {seed}: {setup:?}");
                setup.write_to(&fleet.place);
                model.load(setup.weights);
                if setup.weights != weights {
                    // A worker remembers the server's list for a moment.
                    fleet.kill_worker(worker);
                    fleet.restart_worker(worker);
                }
                wait_until("the worker has joined", || {
                    fleet.worker_output(worker).contains("joined")
                });

                let first_call = model.paid_count();
                if rng.one_in(3) {
                    if let Some(client) = model.interrupt(&mut rng, || fleet.spawn_client("submit", &words)) {
                        kill_with_workers(client);
                    }
                    println!("killed");
                    fleet.kill_coordinator();
                    fleet.restart_coordinator();
                    model.release();
                }

                let ran = fleet.client(&words);
                assert_eq!(ran.code, Some(0), "{}", ran.stderr);

                let results = results_in(&json(&fleet.place.path().join("baseline_results.json")));
                assert_eq!(results, setup.fresh_results(), "{}", ran.stderr);
                model.check_bill(first_call, &results);
            }
        }
    }
}
