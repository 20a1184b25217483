//! Opens the archive 52f75b0, whose programs run into timeouts. The stored verdict of every test must stay.

mod calls;
mod fleet;
mod open_runs;
mod outcomes;
mod recordings;
mod repeated_commands;
mod reports;

use std::fs;
use std::path::PathBuf;

use roundhouse_tests::host::SYSTEM_PYTHON;
use serde_json::Value;

use super::remarks::run_with;
use super::reuse::ArchivedModel;
use super::unpacked::{UnpackedArchive, runs_below};

pub(super) const ARCHIVE: &str = "52f75b0.tar.zst";
/// The directory in which the archive was made.
const STORED_DIR: &str = "/tmp/compat11";
const SERVER: &str = "bin/sums-server";
const SERVE_COMMAND: &str = "bin/sums-server {port} {model}";

const SLOW: &str = "--model slow --problems timed.jsonl --time-limit 200ms";
const CONTEST: &str = "--model mock --problems contest.jsonl --benchmark code_contests";
const ODD_PROBLEMS: &str = "--problems problems.jsonl --ids sum_0,sum_1,sum_2,sum_4,sum_5,sum_7,sum_8";

/// The ports of the archive's server. The tests run in parallel, so each port belongs to one test.
#[derive(Clone, Copy)]
enum Port {
    /// Samples and cached answers are reused only from this address, so the repeated commands need it.
    Stored = 18750,
    MovedServer = 19750,
    RunsWithTimeouts,
    KilledRuns,
    StoppedRuns,
    Fleet,
}

impl Port {
    fn url(self) -> String {
        format!("http://127.0.0.1:{}/v1", self as u16)
    }
}

/// Unpacks the archive, and points its runs at the new place of their method's files.
fn unpack() -> Option<UnpackedArchive> {
    let archive = super::unpack(ARCHIVE)?;

    for file in state_files(&archive, "method-files.json") {
        archive.move_paths(STORED_DIR, &file);
    }
    Some(archive)
}

/// Starts the archive's server, and points the local runs at it.
fn start_server(archive: &UnpackedArchive, port: Port) -> ArchivedModel {
    for file in state_files(archive, "model-servers.json") {
        let servers = fs::read_to_string(&file).unwrap();
        fs::write(file, servers.replace(&Port::Stored.url(), &port.url())).unwrap();
    }

    ArchivedModel::start(archive, &[SERVER], port as u16)
}

/// Returns the files with this name in the states of all local runs.
fn state_files(archive: &UnpackedArchive, name: &str) -> Vec<PathBuf> {
    let run_dirs = runs_below(archive.place.path());
    let files = run_dirs.iter().map(|run_dir| run_dir.join(".state").join(name));
    files.filter(|file| file.exists()).collect()
}

/// Creates the Python environment `env`, which has the package that the programs of `needy` import.
fn create_environment(archive: &UnpackedArchive) {
    let made = archive.place.shell(&format!(
        "chmod 755 . && {SYSTEM_PYTHON} -m venv --without-pip env \
         && touch env/roundhouse-environment env/lib/python3.11/site-packages/tinylib.py"
    ));
    assert_eq!(made.code, Some(0), "{}", made.stderr);
}

/// Fills the checkpoint's file of weights with other bytes.
fn overwrite_weights(archive: &UnpackedArchive) {
    let file = archive.path("checkpoint/model.safetensors");
    let size_bytes = fs::metadata(&file).unwrap().len();
    fs::write(file, vec![0xff; size_bytes as usize]).unwrap();
}

/// Runs a command that must end with `exit_code`, and returns its calls.
fn run(archive: &UnpackedArchive, command: &str, exit_code: i32) -> Vec<Value> {
    let calls_file = archive.path("calls.jsonl");
    let environment = [
        ("SUMS_CALLS", calls_file.to_str().unwrap()),
        ("PYTHONDONTWRITEBYTECODE", "1"),
        // A single sandbox grants no overtime, so an endless loop ends long before its wall-clock limit on a busy host.
        ("ROUNDHOUSE_EVAL_WORKERS", "1"),
    ];

    run_with(archive, command, &environment, exit_code)
}
