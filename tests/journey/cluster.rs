//! The journey's fleet: a secure one, whose two generation workers each have a copy of the method.

use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::wait_until;

use super::bill::Bill;

/// The directories of the generation workers' copies.
const HOSTS: [&str; 2] = ["first", "second/deeper"];

pub(super) struct Cluster {
    fleet: Fleet,
}

impl Cluster {
    /// Starts the coordinator, and gives the researcher a personal credential.
    pub(super) fn start() -> Self {
        let fleet = Fleet::start_with(&["--secure"]);
        let issued = fleet
            .place
            .shell("coordinator credential new --role client --personal --name anna");
        assert_eq!(issued.code, Some(0), "{}", issued.stderr);

        let cluster = Self { fleet };
        let status = format!("coordinator status {}", cluster.access_flag());
        wait_until("the credential is valid", || {
            cluster.fleet.place.shell(&status).code == Some(0)
        });
        cluster
    }

    pub(super) fn access_flag(&self) -> String {
        format!("--access {}", self.fleet.access_file("anna").display())
    }

    pub(super) fn start_workers(&mut self, project: &Path, url: &str, api: &str) {
        self.copy_method(project);

        for host in HOSTS {
            let flags = format!(
                "--role gen --slots 1 --data-dir data/{host} --endpoint lab={url} --api {api} --method {host}/mine.py:solve \
                 --allow-method-args"
            );
            self.fleet.join(&Vec::from_iter(flags.split(' ')), &[]);
        }
        self.fleet.join(&["--role", "eval", "--slots", "2"], &[]);
        self.wait_for_workers();
    }

    /// Copies the researcher's files to both hosts, whose workers keep running.
    pub(super) fn copy_method(&self, project: &Path) {
        for dir in self.method_dirs() {
            fs::create_dir_all(&dir).unwrap();
            for name in ["mine.py", "prompts.py"] {
                fs::copy(project.join(name), dir.join(name)).unwrap();
            }
        }
    }

    pub(super) fn method_dirs(&self) -> [PathBuf; 2] {
        HOSTS.map(|host| self.fleet.place.path().join(host))
    }

    /// Kills the generation workers, since one of them still waits for a call that the server has held.
    pub(super) fn restart_generators(&mut self) {
        for worker in 0..HOSTS.len() {
            self.fleet.kill_worker(worker);
        }
        for worker in 0..HOSTS.len() {
            self.fleet.restart_worker(worker);
        }
        self.wait_for_workers();
    }

    pub(super) fn restart_coordinator(&mut self) {
        self.fleet.kill_coordinator();
        self.fleet.restart_coordinator();
    }

    pub(super) fn wait_for_rest(&self) {
        self.fleet.wait_for_rest();
    }

    pub(super) fn recorded_bill(&self) -> Bill {
        Bill::from_ledgers(&self.fleet.place)
    }

    fn wait_for_workers(&self) {
        wait_until("all workers have joined", || {
            (0..=HOSTS.len()).all(|worker| self.fleet.worker_output(worker).contains("joined"))
        });
    }
}
