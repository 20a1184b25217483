//! Tests an external method whose files are edited while its workers run, or differ between them.

use std::fs;
use std::os::unix::fs::symlink;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::processes::terminate;
use roundhouse_tests::{assert_has, wait_until};

use super::{assert_code, write_sums};

/// A method whose first call never changes. The second has a word from the module beside it.
const METHOD: &str = "\
from wording import HOW
def solve(problem, unused=0):
    problem.ask('Plan: ' + problem.statement)
    return problem.ask(f'Work {HOW}: {problem.statement}')
";
/// A method that takes its prompt from the first of two files that exists.
const READING_METHOD: &str = "\
from pathlib import Path
def solve(problem):
    paths = [Path(__file__).parent / name for name in ('own.txt', '../prompt.txt')]
    return problem.ask(next(filter(Path.exists, paths)).read_text() + problem.statement)
";
const EXPERIMENT: &str = "--config e.toml --method mine";
const COMPARISON: &str = "--config e.toml --method mine --against-sampling --baseline-samples 2";

/// A fleet with a judge, and a model that solves a problem only if it works carefully.
pub(super) struct Lab {
    pub(super) fleet: Fleet,
    server: ModelServer,
    has_new_model: Arc<AtomicBool>,
    /// The number of requests that [`Self::take_calls`] has returned.
    counted: usize,
}

impl Lab {
    pub(super) fn start() -> Self {
        let mut fleet = Fleet::start();
        fleet.join(&["--role", "eval", "--slots", "2", "--languages", "python3"], &[]);
        write_sums(&fleet.place, 2);

        let has_new_model = Arc::<AtomicBool>::default();
        let is_new = Arc::clone(&has_new_model);
        let server = ModelServer::start(move |request| {
            let added = match request.prompt().strip_prefix("Work carefully: Problem ") {
                Some(statement) => statement[..1].to_owned(),
                None => "0".to_owned(),
            };
            let number = request.number;
            let snapshot = if is_new.load(Ordering::SeqCst) {
                "m-2026-02-02"
            } else {
                "m-2026-01-01"
            };

            ScriptedResponse::Reply(Reply {
                snapshot: Some(snapshot),
                ..Reply::text(format!(
                    "```python\ncall = {number}\nprint(int(input()) + {added})\n```"
                ))
            })
        });

        let lab = Self {
            fleet,
            server,
            has_new_model,
            counted: 0,
        };
        lab.write("e.toml", "model = 'm'\n");
        lab
    }

    /// Writes the method into `dir`, and returns the flags of a worker that offers it.
    pub(super) fn install(&self, dir: &str, how: &str) -> String {
        self.write(&format!("{dir}/mine.py"), METHOD);
        self.write(&format!("{dir}/wording.py"), &format!("HOW = '{how}'\n"));

        let path = self.fleet.place.path().join(dir);
        format!(
            "--endpoint lab={} --method mine={}/mine.py:solve --allow-method-args",
            self.server.url(),
            path.display()
        )
    }

    /// Runs `submit`, and returns all of its output.
    fn submit(&self, flags: &str, code: i32) -> String {
        self.command(
            &format!("submit --problems sums.jsonl --model m --lang en {flags}"),
            code,
        )
    }

    /// Describes the calls since the last time: `c` for a check, `p` for a plan, `w` for the work, and `b` for the baseline.
    fn take_calls(&mut self) -> String {
        let requests = self.server.requests();
        let mut letters = Vec::new();
        for request in &requests[self.counted..] {
            letters.push(match request.prompt().split([' ', ':']).next() {
                _ if request.is_check() => 'c',
                Some("Plan") => 'p',
                Some("Work") => 'w',
                _ => 'b',
            });
        }

        self.counted = requests.len();
        letters.sort_unstable();
        letters.into_iter().collect()
    }

    /// Starts a generation worker with one slot, which is named after the directory of its method.
    fn join(&mut self, name: &str, how: &str, environment: &[(&str, &str)]) -> usize {
        self.start_worker(&format!("--name {name} {}", self.install(name, how)), environment)
    }

    fn start_worker(&mut self, flags: &str, environment: &[(&str, &str)]) -> usize {
        let flags = format!("--role gen --slots 1 {flags}");
        let worker = self.fleet.join(&Vec::from_iter(flags.split(' ')), environment);

        wait_until("the worker has joined", || {
            self.fleet.worker_output(worker).contains("joined")
        });
        worker
    }

    fn leave(&mut self, worker: usize) {
        terminate(self.fleet.worker_pid(worker));
        self.fleet.wait_for_worker(worker);
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.fleet.place.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn command(&self, line: &str, code: i32) -> String {
        let ran = self.fleet.client(&Vec::from_iter(line.split_whitespace()));
        assert_code(&ran, code);
        ran.stderr + &ran.stdout
    }

    /// Checks a part of the output of `submit --wait`, and its calls.
    #[track_caller]
    pub(super) fn expect(&mut self, flags: &str, part: &str, calls: &str) -> String {
        let output = self.submit(&format!("{flags} --wait"), 0);
        assert_has(&output, part);
        assert_eq!(self.take_calls(), calls, "{output}");
        output
    }
}

#[test]
fn edits_are_measured_and_the_result_needs_no_worker() {
    let mut lab = Lab::start();
    let worker = lab.join("one", "quickly", &[]);
    let small = format!("{COMPARISON} --limit 1");
    lab.expect(&small, "mine scores 0.0 %", "bbccpw");

    lab.install("one", "carefully");
    lab.expect(&format!("{small} --dry-run"), "`wording.py` changed", "");
    lab.expect(&small, "mine (2) scores 100.0 %", "cw");

    lab.write("one/mine.py", &METHOD.replace("{HOW}", "carefully"));
    lab.expect(&small, "mine (3) scores 100.0 %", "c");

    lab.install("one", "carefully");
    lab.expect(COMPARISON, "reuses 1 of 2 samples", "bbcpw");

    // The version that was last submitted is now neither the newest, nor that of the newest run.
    lab.install("one", "quickly");
    lab.expect(&small, "mine scores 0.0 %", "");

    lab.leave(worker);
    let output = lab.expect(&format!("{small} --quiet"), "mine scores 0.0 %", "");
    assert_has(&output, "warning: the files of `mine` were not checked");
}

#[test]
fn new_difference_between_workers_stops_before_paying() {
    let mut lab = Lab::start();
    lab.join("one", "quickly", &[]);
    lab.join("two", "quickly", &[]);
    let small = format!("{EXPERIMENT} --limit 1");
    lab.expect(&small, "0.00%", "pw");

    let difference = "`wording.py` differs between `one` and `two`";
    lab.install("two", "carefully");
    assert_has(&lab.submit(EXPERIMENT, 2), difference);
    lab.expect(&small, difference, "");

    lab.write("two/mine.py", &format!("{METHOD}# edited\n"));
    assert_has(&lab.submit(EXPERIMENT, 2), "its main file differs between");
    assert_eq!(lab.take_calls(), "");
}

#[test]
fn another_model_gets_no_earlier_answers() {
    let mut lab = Lab::start();
    lab.join("one", "quickly", &[]);
    let comparison = format!("{COMPARISON} --limit 1");
    lab.expect(&comparison, "mine scores 0.0 %", "bbccpw");

    lab.has_new_model.store(true, Ordering::SeqCst);
    lab.install("one", "carefully");
    lab.expect(&comparison, "replies to the method are not reused", "cpw");
    lab.expect(
        &format!("{comparison} --new"),
        "also replaces the baseline",
        "bbcpw",
    );
}

#[test]
fn second_variant_gets_the_replies_of_the_first() {
    let mut lab = Lab::start();
    lab.join("one", "carefully", &[]);
    lab.write(
        "e.toml",
        "method = [{ name = 'mine' }, { name = 'mine', method-arg = { unused = 1 } }]\n",
    );

    lab.expect("--config e.toml", "gets the stored reply", "cppww");
}

#[test]
fn edit_cancels_the_earlier_version_until_it_is_undone() {
    let mut lab = Lab::start();
    lab.join("one", "carefully", &[]);
    let held = format!(
        "import os, time\nopen('started', 'w')\nwhile not os.path.exists('go'):\n    time.sleep(0.05)\n{METHOD}"
    );
    lab.write("one/mine.py", &held);
    lab.submit(EXPERIMENT, 0);
    wait_until("the method has started", || {
        lab.fleet.place.path().join("started").exists()
    });

    lab.install("one", "carefully");
    lab.expect(EXPERIMENT, "is cancelled, because its method was edited", "ppww");

    lab.write("go", "");
    lab.write("one/mine.py", &held);
    lab.expect(EXPERIMENT, "100.00%", "ppww");
}

#[test]
fn reason_of_a_users_cancellation_reopens_nothing() {
    let mut lab = Lab::start();
    lab.join("one", "carefully", &[]);
    lab.write("one/mine.py", &format!("import time\ntime.sleep(600)\n{METHOD}"));
    lab.submit(EXPERIMENT, 0);

    let cancel = ["cancel", "last", "--reason", "its method was edited"];
    assert_code(&lab.fleet.client(&cancel), 0);
    lab.submit(EXPERIMENT, 0);

    assert_has(&lab.command("status last", 0), "cancelled: its method was edited");
}

#[test]
fn first_run_names_a_file_that_only_one_host_has() {
    let mut lab = Lab::start();
    lab.write("releases/1/own.txt", "Work carefully: ");
    lab.write("prompt.txt", "Work quickly: ");
    symlink("releases/1", lab.fleet.place.path().join("linked")).unwrap();
    for name in ["linked", "plain"] {
        lab.join(name, "unused", &[]);
        lab.write(&format!("{name}/mine.py"), READING_METHOD);
    }

    let output = lab.expect(EXPERIMENT, "own.txt (linked against plain)", "ww");
    assert_has(&output, "`own.txt` differs between `linked` and `plain`");
}

#[test]
fn hidden_file_that_only_one_host_has_is_printed() {
    let mut lab = Lab::start();
    lab.write("one/.own", "Work carefully: ");
    lab.write("prompt.txt", "Work quickly: ");
    for name in ["one", "two"] {
        lab.join(name, "unused", &[]);
        lab.write(
            &format!("{name}/mine.py"),
            &READING_METHOD.replace("own.txt", ".own"),
        );
    }

    lab.expect(EXPERIMENT, "`.own` differs between `one` and `two`", "ww");
}

#[test]
fn worker_without_python_says_so_and_gets_no_samples() {
    let mut lab = Lab::start();
    let bare = lab.join("bare", "carefully", &[("PATH", "/nowhere")]);
    assert_has(
        &lab.fleet.worker_output(bare),
        "its interpreter `python3` is not installed",
    );

    lab.join("one", "carefully", &[]);
    lab.expect("--method mine", "Pass@1: 100", "ppww");
}

mod sweeps {
    use super::*;

    #[test]
    fn difference_that_samples_have_read_only_warns() {
        let mut lab = Lab::start();
        lab.join("one", "carefully", &[]);
        let two = lab.join("two", "quickly", &[]);

        let output = lab.expect(EXPERIMENT, "50.00%", "ppww");
        let names_all = |line: &str| {
            ["wording.py", "one", "two"]
                .iter()
                .all(|name| line.contains(name))
        };
        assert!(output.lines().any(names_all), "{output}");

        for dir in ["one", "two"] {
            lab.write(
                &format!("{dir}/mine.py"),
                &METHOD.replace("statement}", "statement}!"),
            );
        }
        lab.expect(EXPERIMENT, "`wording.py` differs between `one` and `two`", "cww");

        // One of the two samples has the right reply already.
        lab.leave(two);
        lab.expect(EXPERIMENT, "100.00%", "cw");
    }

    #[test]
    fn another_model_gets_no_later_stage() {
        let mut lab = Lab::start();
        lab.join("one", "quickly", &[]);
        lab.write("one/mine.py", &METHOD.replace("'Plan: '", "'Plan: ' * 800"));
        let comparison =
            format!("{EXPERIMENT} --limit 1 --against-sampling --budget-tokens 99999 --baseline-samples");
        lab.expect(
            &format!("{comparison} 3"),
            "Retrying costs less even at k = 3",
            "bbbccpw",
        );

        lab.has_new_model.store(true, Ordering::SeqCst);
        let output = lab.submit(&format!("{comparison} auto --wait"), 3);
        assert_has(
            &output,
            "gets no more samples, because the answering model changed",
        );
        assert_eq!(lab.take_calls(), "c");
    }

    #[test]
    fn variants_of_a_comparison_share_replies_without_a_client() {
        let mut lab = Lab::start();
        lab.join("one", "carefully", &[]);
        lab.write(
            "e.toml",
            "method = [{ name = 'mine' }, { name = 'mine', method-arg = { unused = 1 } }]\n",
        );

        lab.submit(
            "--config e.toml --against-sampling --baseline-samples 2 --limit 1",
            0,
        );
        lab.fleet.wait_for_rest();
        assert_eq!(lab.take_calls(), "bbcccpw");
        assert_eq!(lab.command("fetch e", 0).matches("scores 100.0 %").count(), 2);

        // The comparison was stored with the first run.
        lab.command(
            &format!("runs delete {}", lab.fleet.runs()[0]["run"].as_str().unwrap()),
            0,
        );
        lab.fleet.kill_coordinator();
        lab.fleet.restart_coordinator();
        assert_has(
            &lab.command("status e", 0),
            "concluded: No significant difference",
        );
    }

    #[test]
    fn each_variant_keeps_its_version_without_a_worker() {
        let mut lab = Lab::start();
        let worker = lab.join("one", "unused", &[]);
        let method = "def solve(problem, file):\n    return problem.ask(open('one/' + file).read() + problem.statement)\n";
        let variants = "method = [{ name = 'mine', method-arg = { file = 'b' } }, { name = 'mine', method-arg = { file = 'a' } }]";
        lab.write("one/mine.py", method);
        lab.write("e.toml", variants);
        lab.write("one/a", "Work slowly: ");
        lab.write("one/b", "Work quickly: ");
        lab.expect("--config e.toml --limit 1", "file=b", "cww");

        lab.write("one/b", "Work carefully: ");
        lab.expect("--config e.toml --limit 1", "100.0 [", "cw");
        lab.leave(worker);
        lab.expect("--config e.toml --limit 1", "100.0 [", "");
    }

    #[test]
    fn plain_submission_follows_the_workers_copy() {
        let mut lab = Lab::start();
        lab.join("one", "quickly", &[]);
        lab.install("own", "carefully");
        let own = "--method own/mine.py:solve --limit 1";
        lab.expect(
            own,
            "not that of your copy of the method, which differs in `wording.py`",
            "pw",
        );

        lab.install("one", "carefully");
        let output = lab.expect(own, "Pass@1: 100", "pw");
        assert!(!output.contains("warning"), "{output}");

        lab.write("own/mine.py", &format!("{METHOD}# edited\n"));
        assert_has(&lab.submit(own, 0), "no worker has your copy");
    }

    #[test]
    fn restarted_worker_still_checks_a_file_above_the_method() {
        let mut lab = Lab::start();
        let worker = lab.join("one", "unused", &[]);
        lab.write("one/mine.py", READING_METHOD);
        lab.write("prompt.txt", "Work carefully: ");
        lab.expect("--method mine --name e", "Pass@1: 100", "ww");

        lab.leave(worker);
        lab.join("one", "unused", &[]);
        lab.write("one/mine.py", READING_METHOD);
        lab.write("prompt.txt", "Work quickly: ");
        lab.expect("--method mine --name e", "`../prompt.txt` changed", "cww");
    }

    #[test]
    fn differing_copies_reach_the_conclusion_without_a_client() {
        let mut lab = Lab::start();
        lab.write("one/own.txt", "Work carefully: ");
        lab.write("prompt.txt", "Work quickly: ");
        // Each sample waits for the other, so that both workers draw one.
        let method = format!(
            "import glob, os, time\nopen(f'began-{{os.getpid()}}', 'w')\n\
             while len(glob.glob('began-*')) < 2:\n    time.sleep(0.05)\n{READING_METHOD}"
        );
        for name in ["one", "two"] {
            lab.join(name, "unused", &[]);
            lab.write(&format!("{name}/mine.py"), &method);
        }

        lab.submit(COMPARISON, 0);
        lab.fleet.wait_for_rest();
        lab.fleet.kill_coordinator();
        lab.fleet.restart_coordinator();

        let caveat = "may mix several versions: own.txt (one against two)";
        assert_has(&lab.command("status e", 0), caveat);
        assert_has(&lab.command("fetch e", 0), caveat);
        for (file, words) in [
            ("REPORT.txt", caveat),
            ("summary.json", "own.txt (one 不同于 two)"),
            ("conclusion.json", "own.txt (one 不同于 two)"),
        ] {
            let search = format!("grep -rF --include={file} '{words}' .");
            assert_code(&lab.fleet.place.shell(&search), 0);
        }
        assert_has(&lab.submit(&format!("{COMPARISON} --wait"), 0), caveat);
    }

    #[test]
    fn name_excludes_another_method_with_the_same_main_file() {
        let mut lab = Lab::start();
        let theirs = lab.install("other", "quickly").replace("mine=", "theirs=");
        lab.start_worker(&theirs, &[]);
        lab.join("one", "carefully", &[]);

        lab.expect(&format!("{EXPERIMENT} --samples 2"), "Pass@1: 100", "ppppwwww");
        lab.expect(&format!("{EXPERIMENT} --samples 3"), "Pass@1: 100", "ppww");
    }
}
