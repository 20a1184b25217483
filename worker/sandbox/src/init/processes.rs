//! The processes of a program: which there are, what they have used, and ending them.
//!
//! In: the init's own `/proc`, which programs never see. Every process in it that belongs neither to the sandbox nor to
//! a fork server is the program's. Out: a [`Count`]. Without a `/proc` only the first process is measured while it
//! runs; its children count when they have ended.

use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::event::poll;
use rustix::fs::OFlags;

use super::program_init::{Left, ProgramInit};
use super::wall_clock::Activity;
use crate::channel::timespec;
use crate::files::{DIRECTORY, for_each_entry, open_at};
use crate::sys::{self, ProcessId, Reaped, Wait, Waited};

/// Clock ticks of `/proc/<pid>/stat`, in microseconds: the kernel's fixed USER_HZ of 100.
const TICK_US: u64 = 10_000;
/// Longest `/proc/<pid>/stat` or `smaps_rollup` that is read.
const STAT_BYTES_MAX: usize = 2048;
/// The state of a thread that waits for a timer or an event.
const ASLEEP: char = 'S';
/// The state of a thread that runs or waits for a processor.
const RUNNABLE: char = 'R';
/// The state of a thread that waits for a disk, or for its child after `vfork`.
const BLOCKED: char = 'D';
/// The state of a process that is not reaped yet.
const ENDED: char = 'Z';
/// Most processes counted at a time; the limit of a program is far lower.
const PROCESSES_MAX: usize = 65_536;
/// Longest wait for killed processes to be reaped.
const REAP_WITHIN: Duration = Duration::from_secs(5);
/// Between two attempts to reap them.
const REAP_EVERY: Duration = Duration::from_millis(1);

/// Which processes are the program's.
pub(super) enum Scope {
    /// All in the pid namespace of the program init. The sandbox's init sees more processes: `own` are the sandbox's.
    Namespace {
        program_init: ProgramInit,
        own: Vec<ProcessId>,
    },
    /// The descendants of this process, which is their subreaper.
    Descendants,
}

/// The processes of a program.
pub(super) struct Processes {
    pub(super) proc: Option<OwnedFd>,
    pub(super) scope: Scope,
}

/// What the running processes of a program have used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) pids: Vec<ProcessId>,
    /// Of all of them and of the children that they reaped.
    pub(super) cpu_us: u64,
    /// Resident size of the largest.
    pub(super) largest_bytes: u64,
    /// Sum of resident sizes; a page that several share counts several times.
    pub(super) sum_bytes: u64,
    /// Minor page faults of all of them and of the children that they reaped.
    pub(super) faults: u64,
}

/// The fields used of `/proc/<pid>/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stat {
    state: char,
    parent: ProcessId,
    faults: u64,
    waited_us: u64,
    threads: u64,
    resident_pages: u64,
}

impl Processes {
    /// Measures the program whose first process is `main`.
    pub(super) fn count(&self, main: ProcessId) -> Count {
        let mut count = Count::default();
        if self.proc.is_none() {
            count.pids.push(main);
            count.cpu_us = sys::cpu_of_process_us(main).unwrap_or(0);
            return count;
        }
        let page = rustix::param::page_size() as u64;
        for (pid, stat) in self.programs() {
            let resident = stat.resident_pages * page;
            count.pids.push(pid);
            count.cpu_us += sys::cpu_of_process_us(pid).unwrap_or(0) + stat.waited_us;
            count.largest_bytes = count.largest_bytes.max(resident);
            count.sum_bytes += resident;
            count.faults += stat.faults;
        }
        count
    }

    /// What the threads of `pids` do now.
    pub(super) fn activity(&self, pids: &[ProcessId]) -> Activity {
        let Some(proc) = &self.proc else {
            return Activity::Unknown;
        };
        let mut states = Vec::new();
        for pid in pids {
            // A process or thread that has ended meanwhile has no state.
            let _ = open_at(proc, format!("{pid}/task"), DIRECTORY).map(|threads| {
                for_each_entry(threads, |thread| {
                    let line = self.read(&format!("{pid}/task/{}/stat", thread.to_string_lossy()));
                    states.extend(line.and_then(|line| Some(Stat::parse(&line)?.state)));
                    Ok(())
                })
            });
        }
        states.retain(|state| *state != ENDED);
        // With a second process, a blocked thread may wait for a child that sleeps.
        if states.contains(&RUNNABLE) || (pids.len() == 1 && states.contains(&BLOCKED)) {
            Activity::Ready
        } else if !states.is_empty() && states.iter().all(|state| *state == ASLEEP) {
            Activity::Asleep
        } else {
            Activity::Halted
        }
    }

    /// Memory of `pids` in bytes, with shared pages counted once. Slow: the kernel walks their page tables.
    pub(super) fn proportional_bytes(&self, pids: &[ProcessId]) -> u64 {
        pids.iter()
            .filter_map(|pid| proportional_kib(&self.read(&format!("{pid}/smaps_rollup"))?))
            .map(|kib| kib << 10)
            .sum()
    }

    /// CPU time of all processors of the host since its start, in microseconds.
    pub(super) fn cpu_of_host_us(&self) -> Option<u64> {
        busy_ticks(&self.read("stat")?).map(|ticks| ticks * TICK_US)
    }

    /// Threads of all processes on this system with the user id `user`. Without a user namespace they all count against
    /// the user's process limit.
    pub(super) fn threads_of_user(&self, user: u32) -> u64 {
        let owned = |pid: ProcessId| {
            let proc = self.proc.as_ref()?;
            rustix::fs::statat(proc, pid.to_string(), rustix::fs::AtFlags::empty())
                .ok()
                .filter(|stat| stat.st_uid == user)
        };
        self.all(&[])
            .into_iter()
            .filter(|(pid, _)| owned(*pid).is_some())
            .map(|(_, stat)| stat.threads)
            .sum()
    }

    /// Updates which processes are the sandbox's own, besides both inits.
    pub(super) fn set_own(&mut self, processes: impl Iterator<Item = ProcessId>) {
        if let Scope::Namespace { program_init, own } = &mut self.scope {
            own.clear();
            own.extend([std::process::id() as ProcessId, program_init.pid]);
            own.extend(processes);
        }
    }

    /// # Errors
    /// When no program can be started any more.
    pub(super) fn check(&self) -> io::Result<()> {
        match &self.scope {
            Scope::Namespace { program_init, .. } => program_init.check(),
            Scope::Descendants => Ok(()),
        }
    }

    /// Resets the usage of orphans at the start of a run.
    pub(super) fn reset_usage(&self) {
        if let Scope::Namespace { program_init, .. } = &self.scope {
            program_init.reset_usage();
        }
    }

    /// CPU time in microseconds and the largest memory in bytes of orphans that this process did not reap.
    pub(super) fn usage_of_orphans(&self) -> (u64, u64) {
        match &self.scope {
            Scope::Namespace { program_init, .. } => program_init.usage(),
            Scope::Descendants => (0, 0),
        }
    }

    /// Ends every process of the program, even if it forks meanwhile. Its first process has been reaped, or is a child
    /// of this process. `reaped` is called with every process reaped here.
    pub(super) fn end_all(&self, mut reaped: impl FnMut(Reaped)) -> io::Result<()> {
        match &self.scope {
            Scope::Namespace { program_init, own } => {
                let until = Instant::now() + REAP_WITHIN;
                while program_init.end_all()? == Left::Others {
                    // The child of a fork server that has ended is now a child of this process.
                    while let Waited::Reaped(child) = sys::wait_any(Wait::NotAtAll)? {
                        if !own.contains(&child.pid) {
                            reaped(child);
                        }
                    }
                    if Instant::now() > until {
                        return Err(io::Error::other("a killed program does not end"));
                    }
                    // The process id is not known, so there is no event to wait for.
                    poll(&mut [], Some(&timespec(REAP_EVERY)))?;
                }
                Ok(())
            }
            Scope::Descendants => loop {
                self.kill_all()?;
                match sys::wait_any(Wait::UntilOneEnds)? {
                    Waited::Reaped(child) => reaped(child),
                    Waited::NoneEnded => {}
                    Waited::NoChildren => return Ok(()),
                }
            },
        }
    }

    /// Kills every process of the program that exists now.
    pub(super) fn kill_all(&self) -> io::Result<()> {
        match &self.scope {
            Scope::Namespace { program_init, .. } => program_init.kill_all(),
            Scope::Descendants => {
                self.programs().into_iter().for_each(|(pid, _)| sys::kill(pid));
                Ok(())
            }
        }
    }

    fn programs(&self) -> Vec<(ProcessId, Stat)> {
        match &self.scope {
            Scope::Namespace { own, .. } => self.all(own),
            Scope::Descendants => descendants(&self.all(&[]), std::process::id() as ProcessId),
        }
    }

    /// Every process in `proc` except those in `except`.
    fn all(&self, except: &[ProcessId]) -> Vec<(ProcessId, Stat)> {
        let mut all = Vec::new();
        let Some(proc) = &self.proc else { return all };
        // An error only shortens the list.
        let _ = for_each_entry(proc, |name| {
            let pid = name.to_str().ok().and_then(|name| name.parse().ok());
            if let Some(pid) = pid.filter(|pid| !except.contains(pid) && all.len() < PROCESSES_MAX) {
                let line = self.read(&format!("{pid}/stat"));
                all.extend(line.and_then(|line| Some((pid, Stat::parse(&line)?))));
            }
            Ok(())
        });
        all
    }

    fn read(&self, path: &str) -> Option<Vec<u8>> {
        let file = open_at(self.proc.as_ref()?, path, OFlags::RDONLY).ok()?;
        let mut text = vec![0; STAT_BYTES_MAX];
        let length = rustix::io::read(&file, &mut text[..]).ok()?;
        text.truncate(length);
        Some(text)
    }
}

impl Stat {
    /// Parses the line described in proc(5). The command in brackets can contain anything, so it is skipped from the right.
    fn parse(line: &[u8]) -> Option<Self> {
        let line = std::str::from_utf8(&line[line.iter().rposition(|byte| *byte == b')')? + 1..]).ok()?;
        // The first field here is number 3 of the manual page.
        let fields: Vec<_> = line.split_ascii_whitespace().collect();
        let number = |at: usize| fields.get(at - 3)?.parse::<u64>().ok();
        Some(Self {
            state: fields.first()?.chars().next()?,
            parent: number(4)?.try_into().ok()?,
            faults: number(10)? + number(11)?,
            waited_us: (number(16)? + number(17)?) * TICK_US,
            threads: number(20)?,
            resident_pages: number(24)?,
        })
    }
}

/// The sum of `user`, `nice`, `system`, `irq` and `softirq` in the first line of `/proc/stat`.
fn busy_ticks(text: &[u8]) -> Option<u64> {
    let line = std::str::from_utf8(text).ok()?.lines().next()?;
    let fields = Vec::from_iter(line.strip_prefix("cpu ")?.split_ascii_whitespace());
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    [0, 1, 2, 5, 6].into_iter().map(ticks).sum()
}

/// The value of the `Pss:` line.
fn proportional_kib(text: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(text).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("Pss:"))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

/// All descendants of `root`.
fn descendants(all: &[(ProcessId, Stat)], root: ProcessId) -> Vec<(ProcessId, Stat)> {
    let mut found: Vec<(ProcessId, Stat)> = Vec::new();
    let mut from = vec![root];
    while let Some(parent) = from.pop() {
        for (pid, stat) in all.iter().filter(|(_, stat)| stat.parent == parent) {
            found.push((*pid, *stat));
            from.push(*pid);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(parent: ProcessId) -> Stat {
        Stat {
            state: 'R',
            parent,
            faults: 0,
            waited_us: 0,
            threads: 1,
            resident_pages: 1,
        }
    }

    #[test]
    fn a_command_with_brackets_and_spaces_does_not_shift_the_fields() {
        let line =
            b"7 (a) R 9 (b) S 3 7 7 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 2 0 100 4096 55 18446744073709551615";
        assert_eq!(
            Stat::parse(line),
            Some(Stat {
                state: ASLEEP,
                parent: 3,
                faults: 3,
                waited_us: 150_000,
                threads: 2,
                resident_pages: 55,
            })
        );
        assert_eq!(Stat::parse(b"7 (a) R 9"), None);
        assert_eq!(Stat::parse(b""), None);
    }

    #[test]
    fn descendants_are_found_at_any_depth_and_strangers_are_not() {
        let all = [(2, stat(1)), (3, stat(2)), (4, stat(3)), (5, stat(1))];
        let mut pids: Vec<_> = descendants(&all, 2).into_iter().map(|(pid, _)| pid).collect();
        pids.sort_unstable();
        assert_eq!(pids, vec![3, 4]);
    }

    #[test]
    fn a_host_is_not_busy_while_it_idles_or_waits_for_a_disk() {
        let text = b"cpu  1 2 4 1000 2000 8 16 4000 0 0\ncpu0 1 2 4 1000 2000 8 16 4000 0 0\n";
        assert_eq!(busy_ticks(text), Some(31));
        assert_eq!(busy_ticks(b"cpu  1 2 4 1000\n"), None);
    }

    #[test]
    fn the_proportional_size_is_the_pss_line() {
        let text = b"55d0-7ffe ---p 0 00:00 0 [rollup]\nRss: 900 kB\nPss:      345 kB\nPss_Dirty: 1 kB\n";
        assert_eq!(proportional_kib(text), Some(345));
    }
}
