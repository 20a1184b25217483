//! Finds the sockets that the processes of a model server have open.

use std::collections::BTreeSet;
use std::path::Path;

use procfs::ProcError;
use procfs::process::{FDTarget, Process, all_processes};

/// The programs that have a service start the server. Its listener then belongs to a process of that service.
const SERVICE_CLIENTS: [&str; 9] = [
    "docker",
    "docker-compose",
    "podman",
    "podman-remote",
    "nerdctl",
    "ctr",
    "systemd-run",
    "ssh",
    "sudo",
];

/// The sockets of a server.
pub(super) enum HeldSockets {
    /// It has exactly those with these inodes.
    Known(BTreeSet<u64>),
    /// A service or another user runs it, so any socket may be its own.
    Hidden,
}

/// How the processes of one start of a server are recognised.
pub(super) struct ServerProcesses<'a> {
    /// The process of the command itself.
    pub(super) first: i32,
    pub(super) group: i32,
    /// The name and the value of a variable that they inherit.
    pub(super) mark: (&'a str, &'a str),
}

impl HeldSockets {
    pub(super) fn may_include(&self, inode: u64) -> bool {
        match self {
            Self::Known(inodes) => inodes.contains(&inode),
            Self::Hidden => true,
        }
    }
}

impl ServerProcesses<'_> {
    pub(super) fn sockets(&self) -> HeldSockets {
        // With `hidepid`, /proc lacks a process that has changed its user.
        let Ok(all) = Process::new(self.first).and_then(|_| all_processes()) else {
            return HeldSockets::Hidden;
        };

        let mut inodes = BTreeSet::new();
        let members = self.members(all.flatten()).into_iter();
        for process in members.flat_map(Process::new) {
            // A process that is exiting has no command line, and only root may see its files.
            let words = process.cmdline().unwrap_or_default();
            if words.is_empty() {
                continue;
            }
            if is_service_client(&words) {
                return HeldSockets::Hidden;
            }

            match process.fd() {
                Ok(files) => inodes.extend(files.flatten().filter_map(|file| socket_inode(&file.target))),
                Err(ProcError::PermissionDenied(_)) => return HeldSockets::Hidden,
                Err(_) => {}
            }
        }
        HeldSockets::Known(inodes)
    }

    /// Returns the ids of those of `all` processes that are in the group, have the mark, or descend from such a one.
    fn members(&self, all: impl Iterator<Item = Process>) -> BTreeSet<i32> {
        let mut members = BTreeSet::from([self.first]);
        let mut others = Vec::new();
        for process in all {
            let Ok(stat) = process.stat() else { continue };
            if stat.pgrp == self.group || self.has_mark(&process) {
                members.insert(stat.pid);
            } else {
                others.push(stat);
            }
        }

        while let Some(index) = others.iter().position(|other| members.contains(&other.ppid)) {
            members.insert(others.swap_remove(index).pid);
        }
        members
    }

    fn has_mark(&self, process: &Process) -> bool {
        let (name, value) = self.mark;
        let variables = process.environ().unwrap_or_default();
        variables.iter().any(|(key, text)| key == name && text == value)
    }
}

/// The name of a script is the second word, after its interpreter.
fn is_service_client(words: &[String]) -> bool {
    let mut names = words
        .iter()
        .take(2)
        .filter_map(|word| Path::new(word).file_name());
    names.any(|name| SERVICE_CLIENTS.iter().any(|client| name == *client))
}

fn socket_inode(target: &FDTarget) -> Option<u64> {
    match target {
        FDTarget::Socket(inode) => Some(*inode),
        _ => None,
    }
}
