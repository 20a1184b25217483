//! Finds, submits and awaits the experiments of an archive's fleet.

use std::path::{Path, PathBuf};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::wait_until;
use serde_json::Value;

use super::reuse::{is_finished, replace_server};
use super::stopped_runs::{first_run, wait_for_rest};
use super::unpacked::{UnpackedArchive, runs_below};

/// Gives the fleet's stored calls the id of the server at `url` on this host.
///
/// A fleet takes a loopback address on a host with another name for another server, and would copy no samples.
pub(super) fn move_server(archive: &UnpackedArchive, stored_server: &str, url: &str) {
    let host = rustix::system::uname();
    let address = format!("{url} {}", host.nodename().to_string_lossy());
    replace_server(archive, stored_server, &address);
}

/// Submits an experiment, and returns the calls that are made until none of its runs is active.
pub(super) fn submit(archive: &UnpackedArchive, fleet: &Fleet, flags: &str, name: &str) -> Vec<Value> {
    archive.calls_during(|| {
        archive.coordinator(&format!(
            "submit {flags} --name {name} --coordinator {}",
            fleet.url
        ));
        wait_for_rest(fleet, name);
    })
}

pub(super) fn wait_for_reports(run_dir: &Path) {
    let file = run_dir.join("summary.json");
    wait_until(&format!("{} has its reports", run_dir.display()), || {
        is_finished(&file)
    });
}

pub(super) fn first_run_of(archive: &UnpackedArchive, experiment: &str) -> PathBuf {
    first_run(archive, &format!("fleet/out/{experiment}"))
}

pub(super) fn runs_of(archive: &UnpackedArchive, experiment: &str) -> Vec<PathBuf> {
    runs_below(&archive.path("fleet/out").join(experiment))
}
