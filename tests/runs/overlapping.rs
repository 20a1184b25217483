//! Tests of a local experiment whose next run starts while an earlier one waits for its slowest call.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::processes::{interrupt, is_alive, kill_9, tree};
use roundhouse_tests::{TestDir, coordinator, entries, json, printed_command, wait_until, write_rows};
use serde_json::{Value, json};

/// Every run has this many problems. The calls for the first one can be slow.
const PROBLEMS: usize = 3;
/// How long a run that has to wait is given to start nevertheless.
const CHANCE_TO_START: Duration = Duration::from_secs(2);
const METHOD: &str = "\
def plain(problem, variant=0):
    (problem.directory / 'draft').write_text('')
    return problem.ask(problem.statement)

def writing(problem):
    open('draft.txt', 'w').close()
    return plain(problem)

def late(problem):
    if problem.model == 'a':
        return plain(problem)
    with open(problem.statement, 'w') as file:
        file.write(problem.model)
    answer = plain(problem)
    assert open(problem.statement).read() == problem.model
    return answer

def untraced(problem):
    import subprocess, sys
    subprocess.run([sys.executable, '-I', '-c', 'pass'])
    return plain(problem)
";

/// An experiment in progress. A model whose name begins with `slow` answers the first problem only after [`Self::finish`].
struct Experiment {
    place: TestDir,
    server: ModelServer,
    gate: Arc<Gate>,
    child: Child,
}

#[derive(Default)]
struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Default)]
struct GateState {
    is_open: bool,
    held_count: usize,
}

impl Gate {
    fn answer(&self, request: &Request) -> ScriptedResponse {
        let mut state = self.state.lock();
        if request.model() == "missing-at-first" && !state.is_open {
            return ScriptedResponse::refusal(404, "model_not_found", "The model does not exist");
        }
        if request.model().starts_with("slow") && request.prompt().contains("Task 0") {
            state.held_count += 1;
            self.changed.notify_all();
            self.changed.wait_while(&mut state, |state| !state.is_open);
        }

        if request.model() == "wordy" {
            return ScriptedResponse::text("So. ".repeat(6_000));
        }

        let program = if request.model().ends_with("sleeper") {
            "import time\nstart = time.time()\ntime.sleep(0.3)\nprint('span', start, time.time())"
        } else {
            "print(1)"
        };
        ScriptedResponse::text(format!("```python\n{program}  # {}\n```", request.number))
    }

    fn open(&self) {
        self.state.lock().is_open = true;
        self.changed.notify_all();
    }
}

impl Experiment {
    fn start(settings: &str) -> Self {
        Self::start_with_models(settings, &[json!({"id": "slow", "object": "model"})])
    }

    /// Starts the experiment against a server that lists these `models`.
    fn start_with_models(settings: &str, models: &[Value]) -> Self {
        let place = TestDir::new();
        let row = |number: usize| {
            json!({
                "problem_id": format!("p{number}"), "description": format!("Task {number}"),
                "all_test_cases": {"inputs": [""], "outputs": ["1"]},
            })
        };
        write_rows(&place, "p.jsonl", &Vec::from_iter((0..PROBLEMS).map(row)));
        fs::write(place.path().join("mine.py"), METHOD).unwrap();

        let gate = Arc::<Gate>::default();
        let server = ModelServer::start({
            let gate = Arc::clone(&gate);
            move |request| gate.answer(request)
        });
        // Any other model is checked with a call.
        server.set_model_entries(models);

        Self {
            child: Self::spawn(&place, &server, settings),
            place,
            server,
            gate,
        }
    }

    fn spawn(place: &TestDir, server: &ModelServer, settings: &str) -> Child {
        fs::write(place.path().join("paper.toml"), settings.replace("; ", "\n")).unwrap();

        let log = File::create(place.path().join("log")).unwrap();
        let mut command = place.command(&coordinator());
        command.args([
            "run",
            "--trust-config",
            "--config=paper.toml",
            "--problems=p.jsonl",
            "--lang=en",
        ]);
        command.args(["--base-url", &server.url()]);
        command
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.place.path().join("log")).unwrap()
    }

    fn run_dirs(&self) -> Vec<PathBuf> {
        let dir = self.place.path().join("baseline_outputs/paper");
        entries(&dir)
            .iter()
            .filter(|name| !name.starts_with('.'))
            .map(|name| dir.join(name))
            .collect()
    }

    fn wait_for_slow_calls(&self, count: usize) {
        wait_until("the slow calls have arrived", || {
            assert!(is_alive(self.child.id()), "{}", self.log());
            self.gate.state.lock().held_count >= count
        });
    }

    fn wait_for_reports(&self, count: usize) {
        let has_report = |dir: &PathBuf| dir.join("summary.json").exists();
        wait_until("the runs have ended", || {
            self.run_dirs().into_iter().filter(has_report).count() == count
        });
    }

    /// Returns how many runs have started, some time after `expected` have made their slow calls.
    fn started_count(&self, expected: usize) -> usize {
        self.wait_for_slow_calls(expected);
        let is_as_expected = |state: &mut GateState| state.held_count == expected;
        self.gate
            .changed
            .wait_while_for(&mut self.gate.state.lock(), is_as_expected, CHANCE_TO_START);
        self.run_dirs().len()
    }

    fn paid_count(&self) -> usize {
        self.server
            .requests()
            .iter()
            .filter(|request| request.prompt().contains("Task"))
            .count()
    }

    fn finish(&mut self, code: i32) {
        self.gate.open();
        assert_eq!(self.child.wait().unwrap().code(), Some(code), "{}", self.log());
    }
}

impl Drop for Experiment {
    fn drop(&mut self) {
        self.gate.open();
        let _ = self.child.kill();
    }
}

#[test]
fn later_runs_finish_first_but_print_in_turn() {
    let mut experiment =
        Experiment::start("method = 'direct'; model = ['slow', 'b', 'c', 'd', 'e']; workers = 2");
    experiment.wait_for_slow_calls(1);
    experiment.wait_for_reports(4);
    assert!(!experiment.log().contains("run 2 of 5"));
    experiment.finish(0);

    let log = experiment.log();
    let sections: Vec<&str> = log.split("note: run ").skip(1).collect();
    assert_eq!(sections.len(), 5);
    for section in sections {
        let name = section.split('`').nth(1).unwrap();
        let own_log = experiment
            .place
            .path()
            .join("baseline_outputs/paper")
            .join(name)
            .join("console.log");

        let mut printed = section.lines();
        for line in fs::read_to_string(own_log).unwrap().lines() {
            assert!(printed.any(|other| other == line), "no `{line}` in {section}");
        }
    }

    let copy = json(&experiment.place.path().join("baseline_results.json"));
    assert_eq!(copy["summary"]["model"], "e");
    assert_eq!(experiment.paid_count(), 5 * PROBLEMS);

    let compared = experiment
        .place
        .shell("coordinator compare baseline_outputs/paper/*");
    assert!(
        compared.stderr.contains("their times depend on each other"),
        "{}",
        compared.stderr
    );
}

#[test]
fn slots_and_open_runs_are_limited() {
    for (workers, open) in [(2, 2), (50, 4)] {
        let models = "model = ['slow-a', 'slow-b', 'slow-c', 'slow-d', 'slow-e']";
        let mut experiment = Experiment::start(&format!("method = 'direct'; {models}; workers = {workers}"));
        assert_eq!(experiment.started_count(open), open);

        // With two slots, the slow calls leave none for the second run's other problems.
        if workers == 2 {
            assert_eq!(experiment.paid_count(), PROBLEMS + 1);
        }
        experiment.finish(0);
    }
}

#[test]
fn overlapping_runs_take_turns_on_a_file_that_the_first_never_wrote() {
    let mut experiment =
        Experiment::start("model = ['a', 'slow-b', 'slow-c']; method = 'mine.py:late'; workers = 9");
    wait_until("all calls but one have arrived", || {
        experiment.paid_count() >= 3 * PROBLEMS - 1
    });

    assert_eq!(experiment.started_count(1), 3);
    assert_eq!(experiment.paid_count(), 3 * PROBLEMS - 1);
    experiment.finish(0);
}

#[test]
fn run_of_an_earlier_command_lets_a_method_overlap() {
    let mut experiment = Experiment::start("model = 'a'; method = 'mine.py:plain'; workers = 9");
    assert!(experiment.child.wait().unwrap().success());

    let settings = "model = ['slow-b', 'slow-c']; method = 'mine.py:plain'; workers = 9";
    experiment.child = Experiment::spawn(&experiment.place, &experiment.server, settings);
    experiment.wait_for_slow_calls(2);
    experiment.finish(0);
    assert!(!experiment.log().contains("overlap"), "{}", experiment.log());
}

#[test]
fn ctrl_c_keeps_the_answers_of_all_open_runs() {
    let mut experiment =
        Experiment::start("method = 'direct'; model = ['slow-a', 'slow-b', 'c']; workers = 2");
    experiment.wait_for_slow_calls(2);
    interrupt(experiment.child.id());
    wait_until("the command is stopping", || {
        let log = experiment.log();
        log.contains("stopping: waiting for") && log.contains("stopping: [2/3] waiting for")
    });
    experiment.finish(130);
    assert_eq!(experiment.run_dirs().len(), 2);

    let repeated = experiment
        .place
        .shell(printed_command(&experiment.log(), "coordinator run"));
    assert_eq!(repeated.code, Some(0), "{}", repeated.stderr);
    assert_eq!(experiment.paid_count(), 3 * PROBLEMS);
}

#[test]
fn killed_run_knows_what_later_runs_have_spent() {
    // Only with a small context do several first calls fit into this budget.
    let listed = |id| json!({"id": id, "root": id, "owned_by": "vllm", "max_model_len": 1_000});
    let experiment = Experiment::start_with_models(
        "method = 'direct'; model = ['slow', 'wordy']; workers = 2; max-tokens = 100; budget-tokens = 5000",
        &["slow", "wordy"].map(listed),
    );
    experiment.wait_for_slow_calls(1);
    experiment.wait_for_reports(1);
    assert_eq!(experiment.started_count(1), 2);

    let processes = tree(experiment.child.id());
    processes.iter().copied().for_each(kill_9);
    wait_until("the processes have ended", || {
        !processes.iter().copied().any(is_alive)
    });

    experiment.gate.open();
    let paid_count = experiment.paid_count();
    fs::rename(&experiment.run_dirs()[0], experiment.place.path().join("moved")).unwrap();

    let resumed =
        experiment
            .place
            .coordinator(&["run", "--resume=moved", "--base-url", &experiment.server.url()]);
    assert!(resumed.stderr.contains("of 0 tokens used"), "{}", resumed.stderr);
    assert_eq!((resumed.code, experiment.paid_count()), (Some(3), paid_count));
}

#[test]
fn run_that_fails_beside_another_starts_again_in_its_turn() {
    let mut experiment =
        Experiment::start("method = 'direct'; model = ['slow', 'missing-at-first']; workers = 2");
    let is_check = |request: &Request| request.model() == "missing-at-first";
    wait_until("the second model is checked", || {
        experiment.server.requests().iter().any(is_check)
    });
    assert_eq!(experiment.started_count(1), 1);

    experiment.finish(0);
    assert_eq!(experiment.paid_count(), 2 * PROBLEMS);
}

#[test]
fn judges_of_all_runs_stay_within_their_limit() {
    let models = "model = ['slow-sleeper', 'slower-sleeper']";
    let mut experiment = Experiment::start(&format!(
        "method = 'direct'; {models}; workers = 9; eval-workers = 1"
    ));
    experiment.wait_for_slow_calls(2);
    experiment.finish(0);

    let spans = experiment
        .place
        .shell("grep -rhoIE 'span [0-9.]+ [0-9.]+' baseline_outputs/paper/*/*/ | sort -u")
        .stdout;
    let times: Vec<f64> = spans
        .split_whitespace()
        .filter_map(|word| word.parse().ok())
        .collect();
    assert!(times.len() == 2 * 2 * PROBLEMS && times.is_sorted(), "{spans}");
}

mod sweeps {
    use super::*;

    #[test]
    fn run_waits_only_for_those_that_could_affect_it() {
        let two_methods = "model = 'slow'; method = ['direct', 'chain-of-thought']; workers = 9";
        let two_models = "model = ['slow-a', 'slow-b']; workers = 9";
        let one_model = "model = 'slow'; workers = 9";
        let with_budget = "model = 'slow'; max-tokens = 1000; workers = 9; budget-tokens = 30000";
        let variants = "method = ['mine.py:plain', { name = 'mine.py:plain', method-arg = ['variant=1'] }]";

        // Each row has the settings, the runs that start before the first one ends, and the runs that pay.
        for (base, settings, started, paying) in [
            (two_methods, "budget-tokens = 10000000", 2, 2),
            (two_methods, "budget-tokens = 2500", 1, 2),
            (two_methods, "staged = true", 1, 2),
            (two_methods, "max-connections = 9", 1, 2),
            (two_methods, "answers = 'cache'", 1, 2),
            (
                two_models,
                "method = 'direct'; max-connections = 9; answers = 'cache'",
                2,
                2,
            ),
            (two_models, "method = 'mine.py:plain'", 1, 2),
            (
                with_budget,
                "method = [{ name = 'mine.py:plain', method-calls = 1 }, 'direct']",
                2,
                2,
            ),
            (with_budget, "method = ['mine.py:plain', 'direct']", 1, 2),
            (
                two_models,
                "method = ['direct', { name = 'chain-of-thought', sequential = true }]",
                1,
                4,
            ),
            (one_model, variants, 1, 1),
            (
                one_model,
                "method = ['direct', { name = 'direct', time-limit = '3s' }]",
                1,
                1,
            ),
        ] {
            // Only with a small context do several first calls fit into that budget.
            let small = json!({"id": "slow", "root": "slow", "owned_by": "vllm", "max_model_len": 2_000});
            let all_settings = format!("{base}; {settings}");
            let mut experiment = if base == with_budget {
                Experiment::start_with_models(&all_settings, &[small])
            } else {
                Experiment::start(&all_settings)
            };
            assert_eq!(experiment.started_count(started), started, "{settings}");
            experiment.finish(0);
            assert_eq!(experiment.paid_count(), paying * PROBLEMS, "{settings}");
        }
    }

    #[test]
    fn external_methods_overlap_once_a_run_has_written_nothing() {
        let models = "model = ['a', 'slow-b', 'slow-c']; workers = 9";
        let with_arguments =
            |model: &str, variant: u32| format!("{{ name = '{model}', method-arg = ['variant={variant}'] }}");
        let new_arguments = format!(
            "model = ['a', {}, {}]; workers = 9",
            with_arguments("slow-b", 1),
            with_arguments("slow-c", 2)
        );

        for (base, function, slow_runs, reason) in [
            (
                models,
                "plain",
                2,
                "only after one of them has finished without writing files",
            ),
            (models, "writing", 1, "`mine.py:writing` writes `draft.txt`"),
            (models, "untraced", 1, "it is unknown which files"),
            (&new_arguments, "plain", 1, "both have new arguments"),
        ] {
            let mut experiment = Experiment::start(&format!("{base}; method = 'mine.py:{function}'"));
            assert_eq!(experiment.started_count(slow_runs), 1 + slow_runs, "{reason}");
            experiment.finish(0);

            let log = experiment.log();
            assert_eq!(log.matches(reason).count(), 1, "{log}");
            assert_eq!(experiment.paid_count(), 3 * PROBLEMS);
        }
    }
}
