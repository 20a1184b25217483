//! Tests `coordinator alloc slurm` against fake Slurm commands, which run allocations as local processes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::processes::{kill_9, terminate, tree};
use roundhouse_tests::run_outcome::{run_outcome, undisturbed};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, wait_until};

use super::methods::Lab;
use super::{assert_code, run_dir, text_of};

/// A fake `sbatch` that accepts an allocation, and starts it unless a file named `full` exists. The script writes the
/// allocation's state to `ID.state` and its process id to `ID.pid`.
const SBATCH: &str = r#"#!/bin/sh
cd "$(dirname "$0")" || exit 1
for flag; do
  case $flag in
    --partition=nope) echo "sbatch: error: invalid partition specified: nope" >&2; exit 1 ;;
    --test-only) exit 0 ;;
    --job-name=*) name=${flag#*=} ;;
  esac
done
id=1
until mkdir "$id.job" 2>/dev/null; do id=$((id + 1)); done
cat > "$id.script"
echo "$name" > "$id.name"
echo PENDING > "$id.state"
if [ ! -e full ]; then
  echo RUNNING > "$id.state"
  (
    export SLURM_JOB_ID=$id SLURM_CPUS_ON_NODE=2 SLURM_JOB_END_TIME=$(($(date +%s) + 600))
    sh "$id.script" &
    echo $! > "$id.pid"
    if wait $!; then echo COMPLETED > "$id.state"; else echo FAILED > "$id.state"; fi
  ) < /dev/null > "$id.out" 2>&1 &
fi
echo "$id"
"#;

/// A fake `squeue` that lists the allocations with the requested name.
const SQUEUE: &str = r#"#!/bin/sh
cd "$(dirname "$0")" || exit 1
for flag; do
  case $flag in --name=*) name=${flag#*=} ;; esac
done
for file in *.name; do
  [ -e "$file" ] || continue
  id=${file%.name}
  if [ "$(cat "$file")" = "$name" ]; then echo "$id|$(cat "$id.state")|None"; fi
done
"#;

/// A fake `scancel` that cancels a pending allocation.
const SCANCEL: &str = r#"#!/bin/sh
cd "$(dirname "$0")" || exit 1
[ "$1" = --state=PENDING ] || exit 1
if [ "$(cat "$2.state")" = PENDING ]; then echo CANCELLED > "$2.state"; fi
"#;

/// A directory of fake Slurm commands to add to `PATH`. Kills all allocations on drop.
struct FakeSlurm {
    dir: PathBuf,
}

impl FakeSlurm {
    fn new(place: &TestDir) -> Self {
        let dir = place.path().join("slurm");
        fs::create_dir(&dir).unwrap();
        for (name, script) in [("sbatch", SBATCH), ("squeue", SQUEUE), ("scancel", SCANCEL)] {
            let path = dir.join(name);
            fs::write(&path, script).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        Self { dir }
    }

    /// Builds a `coordinator alloc slurm` command for the fleet's coordinator.
    fn command(&self, fleet: &Fleet, flags: &[&str]) -> Command {
        let path = std::env::var("PATH").unwrap();
        let mut command = fleet.place.command(&coordinator());
        command
            .env("PATH", format!("{}:{path}", self.dir.display()))
            .args(["alloc", "slurm", "--coordinator", &fleet.url])
            .args(["--time-limit", "10m", "--interval", "1s"])
            .args(flags);
        command
    }

    /// Starts the command, redirecting its stderr to `NAME.err` in the test directory.
    fn start(&self, fleet: &Fleet, name: &str, flags: &[&str]) -> Allocator {
        let messages = fs::File::create(fleet.place.path().join(format!("{name}.err"))).unwrap();
        let mut command = self.command(fleet, flags);
        Allocator(command.stdout(Stdio::null()).stderr(messages).spawn().unwrap())
    }

    fn state(&self, id: &str) -> String {
        let text = fs::read_to_string(self.dir.join(format!("{id}.state")));
        text.unwrap_or_default().trim().to_owned()
    }

    /// The states of all allocations.
    fn states(&self) -> Vec<String> {
        let names = entries(&self.dir).into_iter();
        let ids = names.filter_map(|name| Some(name.strip_suffix(".state")?.to_owned()));
        ids.map(|id| self.state(&id)).collect()
    }

    fn pid(&self, id: &str) -> Option<u32> {
        let text = fs::read_to_string(self.dir.join(format!("{id}.pid"))).ok()?;
        text.trim().parse().ok()
    }
}

impl Drop for FakeSlurm {
    fn drop(&mut self) {
        let names = entries(&self.dir).into_iter();
        let ids = names.filter_map(|name| Some(name.strip_suffix(".state")?.to_owned()));
        for pid in ids
            .filter(|id| self.state(id) == "RUNNING")
            .filter_map(|id| self.pid(&id))
        {
            tree(pid).into_iter().for_each(kill_9);
        }
    }
}

/// A running `coordinator alloc` process, which is killed on drop.
struct Allocator(Child);

impl Allocator {
    /// Stops the process gracefully, as a service manager would.
    fn stop(mut self) {
        terminate(self.0.id());
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Allocator {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            kill_9(self.0.id());
            let _ = self.0.wait();
        }
    }
}

/// Extracts the allocation ids from the lines that start with `begin`.
fn ids(output: &str, begin: &str) -> Vec<String> {
    let lines = output.lines().filter_map(|line| line.strip_prefix(begin));
    lines
        .map(|rest| rest.chars().take_while(char::is_ascii_digit).collect())
        .collect()
}

#[test]
fn run_survives_killed_allocation() {
    let expected = undisturbed();
    let fleet = Fleet::start_with(&["--grace-eval", "1"]);
    let slurm = FakeSlurm::new(&fleet.place);
    let limits = ["--slots", "2", "--max-workers", "1", "--idle-timeout", "2s"];
    let start = |role| slurm.start(&fleet, role, &[&["--role", role], &limits[..]].concat());
    let (generation, evaluation) = (start("gen"), start("eval"));
    let mut submit = fleet.spawn_client("submit", &["submit", "--model", "reference", "--wait"]);

    wait_until("an evaluation worker has joined", || {
        fleet.client(&["workers"]).stdout.contains("eval ")
    });
    let submitted = || ids(&text_of(&fleet, "eval.err"), "submitted allocation ");
    let first = &submitted()[0];
    kill_9(slurm.pid(first).unwrap());
    assert!(
        submit.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    assert_eq!(run_outcome(&run_dir(&fleet)), expected);
    assert_eq!(slurm.state(first), "FAILED");
    assert!(submitted().len() > 1, "{}", text_of(&fleet, "eval.err"));

    wait_until("idle workers have released their allocations", || {
        slurm.states().iter().all(|state| state != "RUNNING")
    });
    generation.stop();
    evaluation.stop();
}

#[test]
fn restarted_allocator_adopts_and_cancels_pending_allocation() {
    let fleet = Fleet::start();
    let slurm = FakeSlurm::new(&fleet.place);
    fs::write(slurm.dir.join("full"), "").unwrap();
    assert_code(
        &fleet.client(&["submit", "--model", "reference", "--limit", "3"]),
        0,
    );

    let flags = ["--role", "gen"];
    let first = slurm.start(&fleet, "first", &flags);
    wait_until("an allocation is submitted", || {
        text_of(&fleet, "first.err").contains("submitted allocation 1: 3 jobs are waiting")
    });
    drop(first);
    assert_eq!(slurm.states(), ["PENDING"]);

    let second = slurm.start(&fleet, "second", &flags);
    wait_until("the allocation is found", || {
        text_of(&fleet, "second.err").contains("found allocation 1 of an earlier start")
    });
    second.stop();
    assert!(text_of(&fleet, "second.err").contains("cancelled allocation 1\n"));
    assert_eq!(slurm.states(), ["CANCELLED"]);
}

#[test]
fn rejected_submission_reports_sbatch_error() {
    let fleet = Fleet::start();
    let slurm = FakeSlurm::new(&fleet.place);
    assert_code(
        &fleet.client(&["submit", "--model", "reference", "--limit", "1"]),
        0,
    );
    let flags = ["--role", "gen", "--", "--partition=nope"];
    let ran = ProcessOutput::of(slurm.command(&fleet, &flags).output().unwrap());
    assert_code(&ran, 1);
    let expected = "error: `sbatch` failed: invalid partition specified: nope\nhint: ";
    assert!(ran.stderr.contains(expected), "{}", ran.stderr);
}

mod sweeps {
    use super::*;

    #[test]
    fn check_of_the_model_starts_a_worker() {
        let mut lab = Lab::start();
        let slurm = FakeSlurm::new(&lab.fleet.place);
        let worker_flags = lab.install("shared", "quickly");
        let flags = [
            "--role",
            "gen",
            "--max-workers",
            "1",
            "--idle-timeout",
            "2s",
            "--worker-flags",
            &worker_flags,
        ];
        let _allocator = slurm.start(&lab.fleet, "gen", &flags);

        let comparison = "--method shared/mine.py:solve --limit 1 --against-sampling --baseline-samples 2";
        lab.expect(comparison, "scores 0.0 %", "bbccpw");
        wait_until("the idle worker has left", || {
            slurm.states().iter().all(|state| state != "RUNNING")
        });

        lab.install("shared", "carefully");
        lab.expect(comparison, "the score is not that of your copy", "");
        lab.expect(&format!("{comparison} --new"), "scores 100.0 %", "cpw");
    }
}
