//! Makes the same changes to an experiment of three runs, and kills or interrupts it while all of them are open.

use std::fs::File;

use roundhouse_tests::processes::interrupt;
use roundhouse_tests::{ProcessOutput, entries};

use super::*;

const EXPERIMENT_DIR: &str = "baseline_outputs/paper";
/// There is a slot for the slow call of each run, and one for all other calls.
const WORKERS: &str = "--workers=4";
/// Only the second run may have an external method, since two of those never overlap.
const MODEL_ENTRIES: &str = "[{ name = 'm', method = 'direct' }, 'n', { name = 'o', method = 'direct' }]";

struct Lab {
    place: TestDir,
    model: Model,
}

impl Lab {
    fn new() -> Self {
        let place = TestDir::new();
        fs::create_dir_all(place.path().join(EXPERIMENT_DIR)).unwrap();
        Self {
            place,
            model: Model::start(),
        }
    }

    fn command(&self, setup: &Setup, concurrency: &str) -> std::process::Command {
        setup.write_to(&self.place);
        self.model.load(setup.weights);
        let file = self.place.path().join("paper.toml");
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace("'m'", MODEL_ENTRIES)).unwrap();

        let mut command = self.place.command(&coordinator());
        command.args(["run", "--trust-config", "--config=paper.toml", concurrency]);
        command.args(["--base-url", &self.model.server.url()]);
        command
    }

    /// Finishes the experiment. Returns the results of each run, and then those in the working directory.
    fn finish(&self, setup: &Setup, concurrency: &str) -> Vec<Value> {
        let ran = ProcessOutput::of(self.command(setup, concurrency).output().unwrap());
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);

        let headings = ran.stderr.lines().filter(|line| line.contains(" of 3: `"));
        let names = headings.map(|line| line.split('`').nth(1).unwrap());
        let mut files: Vec<String> = names
            .map(|name| format!("{EXPERIMENT_DIR}/{name}/summary.json"))
            .collect();
        assert_eq!(files.len(), MODELS.len());

        files.push("baseline_results.json".to_owned());
        files
            .iter()
            .flat_map(|file| results_in(&json(&self.place.path().join(file))))
            .collect()
    }

    /// Starts the experiment, and returns once each run waits for a call.
    fn open_all_runs(&self, setup: &Setup) -> Child {
        let books = || self.model.books.lock().unwrap();
        books().slow_models = MODELS.into();
        books().hold_at = Some(usize::MAX);

        let log = File::create(self.place.path().join("log")).unwrap();
        let child = self
            .command(setup, WORKERS)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        wait_until("all runs are open", || books().held_count == MODELS.len());
        child
    }

    /// An answer that is not stored yet may be paid for again, so this waits for those from `first_call` on.
    fn kill(&self, child: Child, first_call: usize) {
        let mut books = self.model.books.lock().unwrap();
        books.hold_at = Some(books.bill.len());
        let paid = books.bill[first_call..].to_vec();
        drop(books);

        for program in paid {
            let search = format!("grep -rqF --include=transcript.jsonl '{program}' {EXPERIMENT_DIR}");
            wait_until("an answer is stored", || {
                self.place.shell(&search).code == Some(0)
            });
        }
        kill_with_workers(child);
        self.model.release();
    }

    fn press_ctrl_c(&self, mut child: Child) {
        let log = || fs::read_to_string(self.place.path().join("log")).unwrap();
        interrupt(child.id());
        wait_until("the command is stopping", || {
            log().matches("stopping: ").count() >= MODELS.len()
        });

        self.model.release();
        assert_eq!(child.wait().unwrap().code(), Some(130), "{}", log());
    }

    fn run_names(&self) -> Vec<String> {
        entries(&self.place.path().join(EXPERIMENT_DIR))
    }

    /// Moves a run away, finishes it there, and moves it back.
    fn resume_alone(&self, name: &str) {
        let home = self.place.path().join(EXPERIMENT_DIR).join(name);
        let moved = self.place.path().join("moved");
        fs::rename(&home, &moved).unwrap();

        let ran = self
            .place
            .coordinator(&["run", "--resume=moved", "--base-url", &self.model.server.url()]);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        fs::rename(moved, home).unwrap();
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn overlapping_runs_equal_sequential_ones() {
        for seed in seeds() {
            let mut rng = SeededRng::new(seed);
            let mut setup = Setup::new(seed);
            let lab = Lab::new();

            for step in 0..sample_or_whole(3, 9) {
                setup.change(&mut rng);
                println!("seed {seed}, step {step}: {setup:?}");
                let first_call = lab.model.paid_count();

                if step % 3 != 1 {
                    // Each run needs a new sample for its slow call, and another one that can finish.
                    setup.revisions[0] = 1_000 + 2 * step;
                    setup.limit = setup.limit.max(2);

                    let earlier_runs = lab.run_names();
                    let child = lab.open_all_runs(&setup);
                    if step % 3 == 0 {
                        lab.kill(child, first_call);
                    } else {
                        lab.press_ctrl_c(child);
                    }

                    let mut new_runs = lab.run_names();
                    new_runs.retain(|name| !earlier_runs.contains(name) && !name.starts_with('.'));
                    lab.resume_alone(&rng.pick(&new_runs).unwrap());
                }

                let results = lab.finish(&setup, WORKERS);
                assert_eq!(results, Lab::new().finish(&setup, "--sequential"));
                lab.model.check_bill(first_call, &results);
            }
        }
    }
}
