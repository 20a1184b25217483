//! Repeats and extends the commands that made the archive e11bdce. They must reuse its samples and replies.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Child;

use roundhouse_proto::Digest;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::SYSTEM_PYTHON;
use roundhouse_tests::{json, wait_until};
use serde_json::Value;

use super::unpacked::{UnpackedArchive, runs_below, scores};
use super::{assert_same_summary, finish_local_runs};

// Samples and replies are reused only from the same address.
const LOCAL_PORT: u16 = 18745;
const FLEET_PORT: u16 = 18746;
/// The id of the model server in the fleet's stored calls.
const STORED_SERVER: &str = "12459614179024654123";

const SUMS: &str = "--problems problems.jsonl --model mock --price mock=1000,2000 --lang en";
const METHOD: &str = "mine/method.py:solve";
const COMPARISON: &str = "--limit 4 --method-arg rounds=3 --against-sampling --baseline-samples auto";

/// Finishes a part of the archive, and returns the scores of its runs.
pub(super) fn finish(archive: &UnpackedArchive, part: &str) -> String {
    let port = if part == "fleet" { FLEET_PORT } else { LOCAL_PORT };
    let _model = ArchivedModel::start(archive, &["server.py", "mock"], port);
    let run = format!("run {SUMS} --base-url http://127.0.0.1:{port}/v1 --output-dir {part}");

    match part {
        "fleet" => finish_fleet(archive),
        "versions" => switch_versions(archive, &run),
        "grown" => {
            assert_calls(archive, &format!("{run} --config grown.toml --limit 5"), 2);
            assert_calls(archive, &format!("{run} --config grown.toml --limit 6"), 1);
        }
        "staged" | "halfway" => {
            assert_tie(&archive.coordinator(&format!("{run} --method {METHOD} {COMPARISON}")));
        }
        "crashed" => {
            assert_crash_is_shown(archive, part);
            return finish_local_runs(archive, part);
        }
        _ => return finish_local_runs(archive, part),
    }

    let run_dirs = runs_below(&archive.path(part));
    assert_extraction(&run_dirs, 5);
    sorted_scores(&run_dirs)
}

/// Sorts the runs' scores, since the order of their directories depends on the clock and on new fingerprints.
pub(super) fn sorted_scores(run_dirs: &[PathBuf]) -> String {
    let mut sorted: Vec<String> = run_dirs.iter().map(|run_dir| scores(run_dir)).collect();
    sorted.sort();
    sorted.join(" ")
}

/// Finishes the method's second version, returns to its first, and measures a third. All share the first one's plans.
fn switch_versions(archive: &UnpackedArchive, run: &str) {
    let command = format!("{run} --method {METHOD} --limit 4 --name paper");
    assert_calls(archive, &command, 2);

    let file = archive.path("mine/wording.py");
    let original = fs::read(&file).unwrap();
    for (wording, calls) in [("Write it.", 0), ("Write it briefly.", 4)] {
        fs::write(&file, format!("CODE = \"{wording}\"\n")).unwrap();
        assert_calls(archive, &command, calls);
    }
    fs::write(file, original).unwrap();
}

fn finish_fleet(archive: &UnpackedArchive) {
    let calls_before = archive.calls_n();
    let summaries: Vec<PathBuf> = runs_below(&archive.path("fleet/out"))
        .iter()
        .map(|run_dir| run_dir.join("summary.json"))
        .collect();

    // The coordinator must write the finished runs again from its store.
    let mut finished = Vec::new();
    for file in summaries.iter().filter(|file| is_finished(file)) {
        finished.push((json(file), file));
        fs::remove_dir_all(file.parent().unwrap()).unwrap();
    }

    move_server_to_this_host(archive);
    let fleet = start_fleet(archive);
    wait_until("the fleet's runs are finished", || {
        summaries.iter().all(|file| is_finished(file))
    });
    assert_eq!(archive.calls_n() - calls_before, 2);
    for (before, file) in finished {
        assert_same_summary(&before, &json(file));
    }
    assert_crash_is_shown(archive, "fleet/out/crashed");

    let submit = format!("submit {SUMS} --coordinator {} --wait", fleet.url);
    assert_calls(archive, &format!("{submit} --config grown.toml --limit 5"), 1);

    let saved = fs::read_to_string(archive.path("fleet/client/30634c5f.conclusion.txt")).unwrap();
    assert_tie(&saved);
    let staged = || runs_below(&archive.path("fleet/out/staged"));
    let stored_runs = staged();
    for (name, calls) in [("staged", 0), ("halfway", 6)] {
        let command = format!("{submit} --method mine {COMPARISON} --name {name}");
        assert_tie(&assert_calls(archive, &command, calls));
    }
    assert_eq!(staged(), stored_runs, "the derived stages are the stored ones");

    let usage = archive.coordinator(&format!("runs usage --json --coordinator {}", fleet.url));
    let owners: Vec<Value> = serde_json::from_str(&usage).unwrap();
    let tokens: u64 = owners.iter().map(|owner| owner["tokens"].as_u64().unwrap()).sum();
    assert_eq!(tokens, 2_460, "{usage}");

    let grown = || runs_below(&archive.path("fleet/out/grown"));
    let earlier_runs = grown();
    assert_calls(
        archive,
        &format!(
            "{} --config grown.toml --limit 1",
            submit.replace("mock", "other")
        ),
        1,
    );
    assert_extraction(&grown(), 5);
    // The caller compares the scores of the archive's own model.
    let new_run = grown().into_iter().find(|run| !earlier_runs.contains(run));
    drop(fleet);
    fs::remove_dir_all(new_run.unwrap()).unwrap();
}

pub(super) fn assert_extraction(run_dirs: &[PathBuf], version: u32) {
    for run_dir in run_dirs {
        let summary = json(&run_dir.join("summary.json"));
        assert_eq!(
            summary["summary"]["provenance"]["extraction_version"],
            version,
            "{}",
            run_dir.display()
        );
    }
}

/// Gives the stored calls the server id that the release would have computed here.
///
/// A fleet takes a loopback address on another host, or after a reboot, for another server, and would copy no samples.
fn move_server_to_this_host(archive: &UnpackedArchive) {
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let network = fs::read_link("/proc/self/ns/net").unwrap();
    let address = format!(
        "http://127.0.0.1:{FLEET_PORT}/v1 {} {}",
        boot_id.trim(),
        network.display()
    );

    replace_server(archive, STORED_SERVER, &address);
}

/// Replaces a server id in the fleet's store with the id that a worker derives from `address`.
pub(super) fn replace_server(archive: &UnpackedArchive, stored_server: &str, address: &str) {
    let server = Digest::compute(address.as_bytes()).truncated().to_string();

    let store = sled::open(archive.path("fleet/data/db")).unwrap();
    for entry in store.iter() {
        let (key, value) = entry.unwrap();
        if let Ok(record) = str::from_utf8(&value)
            && record.contains(stored_server)
        {
            store
                .insert(key, record.replace(stored_server, &server).as_bytes())
                .unwrap();
        }
    }
    store.flush().unwrap();
}

fn start_fleet(archive: &UnpackedArchive) -> Fleet {
    let dir = archive.path("fleet").display().to_string();
    let mut fleet = Fleet::start_with(&[
        "--data-dir",
        &format!("{dir}/data"),
        "--output-dir",
        &format!("{dir}/out"),
    ]);

    let generation = format!(
        "--endpoint lab=http://127.0.0.1:{FLEET_PORT}/v1 --method mine={} --allow-method-args",
        archive.path(METHOD).display()
    );
    let url = fleet.url.clone();
    for (role, own) in [("gen", generation), ("eval", format!("--python {SYSTEM_PYTHON}"))] {
        let flags = format!("--role {role} --slots 4 --data-dir {dir}/w{role} {own}");
        let flags: Vec<&str> = flags.split(' ').collect();
        fleet.join_at(&url, &flags, &[]);
    }

    fleet
}

pub(super) fn is_finished(summary: &Path) -> bool {
    summary.exists()
        && matches!(
            json(summary)["summary"]["status"].as_str(),
            Some("complete" | "incomplete (1 error)")
        )
}

/// Returns the output of a command that must make this many model calls.
pub(super) fn assert_calls(archive: &UnpackedArchive, command: &str, calls: usize) -> String {
    let calls_before = archive.calls_n();
    let output = archive.coordinator(command);

    assert_eq!(archive.calls_n() - calls_before, calls, "{command}");
    output
}

/// Asserts the figures that the release has saved in its conclusions.
pub(super) fn assert_tie(conclusion: &str) {
    for figure in [
        "scores 50.0 % with $0.175",
        "Retrying scores 50.0 % at that cost (k = 6.0)",
    ] {
        assert!(conclusion.contains(figure), "{conclusion}");
    }
}

fn assert_crash_is_shown(archive: &UnpackedArchive, dir: &str) {
    let run_dir = runs_below(&archive.path(dir)).remove(0);
    let shown = archive.coordinator(&format!("show {} 3", run_dir.display()));

    assert!(shown.contains("an odd plan"), "{shown}");
}

/// The archive's own model server, whose token counts decide the stages of a comparison. Dropping it kills it.
pub(super) struct ArchivedModel(Child);

impl ArchivedModel {
    /// `command` is the server's script, with the arguments that come before the port.
    pub(super) fn start(archive: &UnpackedArchive, command: &[&str], port: u16) -> Self {
        Self::start_with(archive, command, port, &[])
    }

    /// Like [`Self::start`], but with additional environment variables.
    pub(super) fn start_with(
        archive: &UnpackedArchive,
        command: &[&str],
        port: u16,
        environment: &[(&str, &str)],
    ) -> Self {
        let address = (Ipv4Addr::LOCALHOST, port);
        wait_until(&format!("port {port} is free"), || {
            TcpListener::bind(address).is_ok()
        });

        let mut python = archive.place.command(SYSTEM_PYTHON.as_ref());
        python.args(command).arg(port.to_string());
        python.env("SUMS_CALLS", archive.path("calls.jsonl"));
        python.envs(environment.iter().copied());
        let model = Self(python.spawn().unwrap());

        wait_until("the archive's model server listens", || {
            TcpStream::connect(address).is_ok()
        });
        model
    }
}

impl Drop for ArchivedModel {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
