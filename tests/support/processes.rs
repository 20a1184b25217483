//! Process control for tests: sending signals, listing children, and finding leftover processes.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Child;

use rustix::process::{Pid, Signal, kill_process};

/// Child processes that are killed on drop.
pub struct KillOnDrop(pub Vec<Child>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        for child in &mut self.0 {
            kill_9(child.id());
            let _ = child.wait();
        }
    }
}

/// Kills a process with SIGKILL. Does nothing if the process has already exited.
pub fn kill_9(pid: u32) {
    send(pid, Signal::KILL);
}

/// Sends SIGTERM to a process.
pub fn terminate(pid: u32) {
    send(pid, Signal::TERM);
}

/// Sends SIGINT to a process, as Ctrl-C does.
pub fn interrupt(pid: u32) {
    send(pid, Signal::INT);
}

/// Suspends a process with SIGSTOP.
pub fn freeze(pid: u32) {
    send(pid, Signal::STOP);
}

/// Resumes a suspended process.
pub fn thaw(pid: u32) {
    send(pid, Signal::CONT);
}

fn send(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, signal);
    }
}

/// Suspends a process to simulate a hang.
pub fn pause(pid: u32) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, Signal::STOP);
    }
}

/// Maps every process to its parent.
fn parents() -> BTreeMap<u32, u32> {
    let entries = std::fs::read_dir("/proc").expect("/proc exists");
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    pids.filter_map(|pid| Some((pid, parent_of(pid)?))).collect()
}

fn parent_of(pid: u32) -> Option<u32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The process name, which is in parentheses, may contain any character.
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace();
    let state = fields.next()?;
    if state == "Z" {
        return None;
    }
    fields.next()?.parse().ok()
}

/// The children of a process.
pub fn children(pid: u32) -> Vec<u32> {
    parents()
        .into_iter()
        .filter(|(_, parent)| *parent == pid)
        .map(|(child, _)| child)
        .collect()
}

/// Returns `pid`, followed by all of its descendants.
pub fn tree(pid: u32) -> Vec<u32> {
    let parents = parents();
    let mut tree = vec![pid];
    let mut at = 0;
    while at < tree.len() {
        let of = tree[at];
        tree.extend(
            parents
                .iter()
                .filter(|(_, parent)| **parent == of)
                .map(|(child, _)| *child),
        );
        at += 1;
    }
    tree
}

/// Whether a process exists and is not a zombie.
pub fn is_alive(pid: u32) -> bool {
    parent_of(pid).is_some()
}

/// Returns a process's command-line arguments.
pub fn command_line(pid: u32) -> Vec<String> {
    let text = std::fs::read(Path::new("/proc").join(pid.to_string()).join("cmdline")).unwrap_or_default();
    text.split(|byte| *byte == 0)
        .map(|word| String::from_utf8_lossy(word).into_owned())
        .collect()
}
