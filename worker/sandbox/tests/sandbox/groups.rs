//! Tests for cgroups: the combined limits on a program's processes, and the removal of groups.
//!
//! These tests are skipped on hosts that do not allow cgroups.

use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use roundhouse_sandbox::{
    ContainmentLevel, CrossedLimit, ProcessTermination, RunLimits, Sandbox, SandboxConfig, SandboxLayer,
};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{host, wait_until};
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use crate::fixture::{Fixture, LIMITS, config, probe_path};
use crate::life::{below, ends_in_time};

/// The size of the scratch space. It is small so that a program reaches its cgroup's memory limit quickly.
const SCRATCH_BYTES: u64 = 64 << 20;
/// The memory that a group allows on top of the program's limit: the scratch size plus 64 MiB for fork servers.
const EXTRA_BYTES: u64 = SCRATCH_BYTES + (64 << 20);

fn small() -> SandboxConfig {
    SandboxConfig {
        scratch_bytes: SCRATCH_BYTES,
        ..config()
    }
}

fn limited(mebibytes: u64) -> RunLimits {
    RunLimits {
        cpu_ms: 60_000,
        wall_ms: 60_000,
        memory_bytes: mebibytes << 20,
        ..LIMITS
    }
}

/// Starts a sandbox with a cgroup at the isolation level `level`. The test is skipped if the host refuses namespaces or
/// cgroups.
fn grouped(level: ContainmentLevel) -> Option<Fixture> {
    // Create throwaway cgroups to check that the host allows them.
    drop(TestGroups::new()?);
    let sandbox = match level {
        ContainmentLevel::Namespaces => Sandbox::start(&small()).unwrap(),
        ContainmentLevel::Limits => Sandbox::start_without_namespaces(&small()).unwrap(),
    };
    assert_eq!(sandbox.containment().level, level);
    Some(Fixture::with(sandbox).expect_layer(SandboxLayer::ControlGroup))
}

/// Returns the directory of this process's cgroup for a controller, or `None` if its hierarchy is not mounted.
fn own_group(controller: &str) -> Option<PathBuf> {
    let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let mut lines = memberships.lines().map(|line| {
        let mut fields = line.splitn(3, ':').skip(1);
        (fields.next().unwrap(), fields.next().unwrap())
    });
    let of_one = lines
        .clone()
        .find(|(controllers, _)| controllers.split(',').any(|word| word == controller));
    let path = of_one
        .or_else(|| lines.find(|(controllers, _)| controllers.is_empty()))?
        .1;
    let mount = mounts.lines().find_map(|line| {
        let (before, after) = line.split_once(" - ").unwrap();
        let ours = match of_one {
            Some(_) => after.starts_with("cgroup ") && after.split([' ', ',']).any(|word| word == controller),
            None => after.starts_with("cgroup2 "),
        };
        ours.then(|| before.split(' ').nth(4).unwrap())
    });
    Some(PathBuf::from(mount?).join(path.trim_start_matches('/')))
}

/// Returns the directory of a sandbox's cgroup for this controller.
fn group_of_sandbox(fixture: &Fixture, controller: &str) -> PathBuf {
    let own = own_group(controller).unwrap();
    let bases = [Some(own.as_path()), own.parent()];
    let shared = bases.into_iter().flatten().flat_map(directories);
    let name = format!("sandbox-{}", fixture.sandbox.pid());
    let mut groups = shared
        .map(|shared| shared.join(&name))
        .filter(|group| group.is_dir());
    groups.next().unwrap()
}

fn directories(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect()
}

/// Reads the first of these files that exists.
fn first_of(group: &Path, names: [&str; 2]) -> String {
    let text = names
        .iter()
        .find_map(|name| fs::read_to_string(group.join(name)).ok());
    text.unwrap().trim().to_owned()
}

#[test]
fn cgroup_limits_match_the_latest_run() {
    let Some(mut fixture) = grouped(ContainmentLevel::Namespaces) else {
        return;
    };
    let [memory, processes] = ["memory", "pids"].map(|controller| group_of_sandbox(&fixture, controller));
    for mebibytes in [64, 256, 32] {
        let (end, _) = fixture.run(&["echo"], b"", limited(mebibytes));
        assert_eq!(end.crossed, None);
        let bound = first_of(&memory, ["memory.limit_in_bytes", "memory.max"]);
        assert_eq!(bound, ((mebibytes << 20) + EXTRA_BYTES).to_string());
        let bound = fs::read_to_string(processes.join("pids.max")).unwrap();
        assert_eq!(bound.trim(), (LIMITS.processes + 16).to_string());
    }
}

#[test]
fn memory_limit_applies_to_all_children_combined() {
    let Some(mut fixture) = grouped(ContainmentLevel::Namespaces) else {
        return;
    };
    let group = group_of_sandbox(&fixture, "memory");
    let (end, _) = fixture.run(&["children-fill", "8", "100"], b"", limited(128));
    assert_eq!(end.crossed, Some(CrossedLimit::Memory));
    assert!(end.memory_bytes > 128 << 20, "{}", end.memory_bytes);
    assert!(fixture.still_works());
    let names = ["memory.max_usage_in_bytes", "memory.peak"];
    if !Need::HOST.check(
        names.iter().any(|name| group.join(name).exists()),
        "the kernel records no peak of memory",
    ) {
        return;
    }
    let greatest = first_of(&group, names);
    let greatest: u64 = greatest.parse().unwrap();
    // The last run used the default limits, which are the highest in this test.
    assert!(greatest <= LIMITS.memory_bytes + EXTRA_BYTES, "{greatest}");
}

#[test]
fn group_limits_can_be_raised_and_lowered() {
    let Some(mut fixture) = grouped(ContainmentLevel::Namespaces) else {
        return;
    };
    for (limit, crossed) in [
        (32, Some(CrossedLimit::Memory)),
        (512, None),
        (32, Some(CrossedLimit::Memory)),
        (512, None),
    ] {
        let (end, _) = fixture.run(&["fill", "300"], b"", limited(limit));
        assert_eq!(end.crossed, crossed, "{limit} MiB");
    }
}

#[test]
fn full_scratch_space_does_not_reduce_available_memory() {
    let Some(mut fixture) = grouped(ContainmentLevel::Namespaces) else {
        return;
    };
    for _ in 0..3 {
        let (end, output) = fixture.run(&["fill-scratch"], b"", limited(32));
        assert_eq!(
            (end.ended, end.crossed, output.as_str()),
            (ProcessTermination::Exit(0), None, "Some(StorageFull)\n")
        );
        let (end, output) = fixture.run(&["fill", "100"], b"", limited(128));
        assert_eq!((end.crossed, output.as_str()), (None, "filled\n"));
    }
}

#[test]
fn dropping_the_sandbox_removes_its_cgroups() {
    for level in [ContainmentLevel::Namespaces, ContainmentLevel::Limits] {
        let Some(mut fixture) = grouped(level) else {
            continue;
        };
        assert!(fixture.still_works());
        let groups = ["memory", "pids"].map(|controller| group_of_sandbox(&fixture, controller));
        drop(fixture);
        assert_eq!(groups.map(|group| group.exists()), [false, false], "{level:?}");
    }
}

/// Dedicated cgroups for the workers of one test, so that anything they leave behind can be detected.
struct TestGroups {
    groups: Vec<PathBuf>,
    /// The cgroups that worker processes join. In cgroup v1, these are the same as `groups`. In v2, each one is a child
    /// of a group in `groups`.
    worker_groups: Vec<PathBuf>,
}

impl TestGroups {
    /// Creates the groups. The test is skipped if the host refuses namespaces or cgroups.
    fn new() -> Option<Self> {
        if !host::has_sandbox() {
            return None;
        }
        let report = |error: &io::Error| Need::HOST.skip(&format!("no control group can be made: {error}"));
        Self::make().inspect_err(report).ok()
    }

    fn make() -> io::Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("test-{}-{count}", std::process::id());
        let mut test_groups = Self {
            groups: Vec::new(),
            worker_groups: Vec::new(),
        };
        for controller in ["memory", "pids"] {
            let own = own_group(controller).ok_or(io::ErrorKind::NotFound)?;
            let two = own.join("cgroup.controllers").exists();
            // In cgroup v2, only the root group can have both processes and child groups.
            let base = match two && own.join("cgroup.type").exists() {
                true => own.parent().unwrap().to_owned(),
                false => own,
            };
            let group = base.join(&name);
            if test_groups.groups.contains(&group) {
                continue;
            }
            fs::create_dir(&group)?;
            test_groups.groups.push(group.clone());
            let mut worker_group = group.clone();
            if two {
                fs::write(group.join("cgroup.subtree_control"), "+memory +pids")?;
                worker_group = group.join("worker");
                fs::create_dir(&worker_group)?;
            }
            test_groups.worker_groups.push(worker_group);
        }
        Ok(test_groups)
    }

    /// Limits the combined memory of the workers and their sandboxes.
    fn limit_memory(&self, mebibytes: u64) {
        let files = ["memory.limit_in_bytes", "memory.max"].map(|name| self.groups[0].join(name));
        let file = files.iter().find(|file| file.exists()).unwrap();
        fs::write(file, (mebibytes << 20).to_string()).unwrap();
    }

    /// Returns how many processes in these groups the kernel has killed for lack of memory.
    fn oom_kills(&self) -> u64 {
        let files = ["memory.oom_control", "memory.events"].map(|name| self.groups[0].join(name));
        let text = files
            .iter()
            .find_map(|file| fs::read_to_string(file).ok())
            .unwrap();
        let count = text.lines().find_map(|line| line.strip_prefix("oom_kill "));
        count.unwrap().parse().unwrap()
    }

    /// Starts the probe as a worker in these groups.
    fn worker(&self, command: &[&str]) -> Worker {
        self.worker_as(&[], command)
    }

    /// Like [`Self::worker`], with a command prefix that switches to another user.
    fn worker_as(&self, user: &[&str], command: &[&str]) -> Worker {
        let enter: String = self
            .worker_groups
            .iter()
            .map(|worker_group| format!("echo 0 > '{}/cgroup.procs' && ", worker_group.display()))
            .collect();
        let child = Command::new("/bin/sh")
            .args(["-c", &format!("{enter} exec \"$@\""), "sh"])
            .args(user)
            .arg(probe_path())
            .args(command)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn();
        Worker(child.unwrap())
    }

    /// Returns the shared directories and cgroups that sandboxes have created inside the test's cgroups.
    fn made(&self) -> Vec<PathBuf> {
        let mut made = Vec::new();
        for shared in self.groups.iter().flat_map(|group| directories(group)) {
            if !self.worker_groups.contains(&shared) {
                made.extend(directories(&shared));
                made.push(shared);
            }
        }
        made
    }

    /// Returns the number of processes in each sandbox's group.
    fn sandboxes(&self) -> Vec<usize> {
        let is_sandbox = |path: &&PathBuf| {
            let name = path.file_name().unwrap().to_str().unwrap();
            name.starts_with("sandbox-")
        };
        let processes = |path: &PathBuf| {
            let list = fs::read_to_string(path.join("cgroup.procs")).unwrap();
            list.lines().count()
        };
        self.made().iter().filter(is_sandbox).map(processes).collect()
    }
}

impl Drop for TestGroups {
    fn drop(&mut self) {
        for path in self.made().iter().chain(&self.worker_groups).chain(&self.groups) {
            let _ = fs::remove_dir(path);
        }
    }
}

/// A worker process that is killed on drop.
struct Worker(Child);

impl Worker {
    /// Reads the pid of the sandbox's supervisor from the first line of the worker's output.
    fn supervisor(&mut self) -> u32 {
        let mut line = String::new();
        BufReader::new(self.0.stdout.as_mut().unwrap())
            .read_line(&mut line)
            .unwrap();
        line.trim().parse().unwrap()
    }

    /// Reads the worker's stdout until EOF.
    fn into_output(mut self) -> String {
        let mut output = String::new();
        let stdout = self.0.stdout.as_mut().unwrap();
        stdout.read_to_string(&mut output).unwrap();
        output
    }

    fn kill(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits until `root` has at least `count` descendants, and returns their pidfds.
fn processes_below(root: u32, count: usize) -> Vec<std::os::fd::OwnedFd> {
    let mut processes = Vec::new();
    wait_until(&format!("there are {count} processes below {root}"), || {
        processes = below(root);
        processes.len() >= count
    });
    processes
}

#[test]
fn exiting_worker_removes_its_cgroups_and_directories() {
    let Some(test_groups) = TestGroups::new() else {
        return;
    };
    assert_eq!(
        test_groups.worker(&["many", "3"]).into_output(),
        "files 0, inits 1, helpers 1, programs 0\n"
    );
    assert_eq!(test_groups.made(), Vec::<PathBuf>::new());
}

#[test]
fn killed_worker_leaves_no_groups() {
    // The count includes the supervisor, the program and its child. With namespaces, it also includes the sandbox's
    // init and the program init.
    for (word, count) in [("hold", 5), ("hold-without-namespaces", 3)] {
        let Some(test_groups) = TestGroups::new() else {
            return;
        };
        let mut worker = test_groups.worker(&[word]);
        worker.supervisor();
        let processes = processes_below(worker.0.id(), count);
        // Only the program and its child are in the groups.
        assert_eq!(
            test_groups.sandboxes(),
            vec![2; test_groups.groups.len()],
            "{word}"
        );
        worker.kill();
        processes
            .iter()
            .for_each(|process| assert!(ends_in_time(process)));
        assert_eq!(test_groups.sandboxes(), [0; 0], "{word}");
    }
}

#[test]
fn next_sandbox_removes_abandoned_cgroups() {
    for (word, count) in [("hold", 5), ("hold-without-namespaces", 3)] {
        let Some(test_groups) = TestGroups::new() else {
            return;
        };
        let mut worker = test_groups.worker(&[word]);
        let supervisor = Pid::from_raw(worker.supervisor().try_into().unwrap()).unwrap();
        let processes = processes_below(worker.0.id(), count);
        let supervisor = pidfd_open(supervisor, PidfdFlags::empty()).unwrap();
        rustix::process::pidfd_send_signal(&supervisor, rustix::process::Signal::KILL).unwrap();
        worker.0.wait().unwrap();
        assert_eq!(test_groups.sandboxes().len(), test_groups.groups.len());
        // Start the same kind of sandbox again, so that cleanup runs as the same user.
        let mut next = test_groups.worker(&[word]);
        next.supervisor();
        assert_eq!(test_groups.sandboxes().len(), test_groups.groups.len());
        // Without namespaces, a child of the program outlives its sandbox. That child must have been killed by now.
        processes
            .iter()
            .for_each(|process| assert!(ends_in_time(process)));
        let processes = processes_below(next.0.id(), count);
        next.kill();
        processes
            .iter()
            .for_each(|process| assert!(ends_in_time(process)));
        assert_eq!(test_groups.sandboxes(), [0; 0], "{word}");
    }
}

#[test]
fn program_is_stopped_before_worker_runs_out_of_memory() {
    let Some(test_groups) = TestGroups::new() else {
        return;
    };
    test_groups.limit_memory(420);
    // The worker's group has room for 370 MiB, but not with its reserve. So the kernel kills nothing.
    let end = |command, mebibytes| {
        test_groups
            .worker(&["in-sandbox", command, mebibytes])
            .into_output()
    };
    assert_eq!(end("fill", "300"), "Exit(0), None\n");
    assert_eq!(end("fill-and-sleep", "370"), "Signal(9), Some(HostMemory)\n");
}

#[test]
fn oom_kill_within_limit_is_attributed_to_host() {
    const TRIES_MAX: usize = 10;

    // A worker that is not root cannot create groups inside the test's, as in a container.
    for user in [&[][..], &host::AS_OTHER_USER] {
        let is_usable =
            user.is_empty() || (host::is_root() && host::is_usable_by_ordinary_user(probe_path()));
        if !is_usable {
            continue;
        }

        let mut output = String::new();
        for _ in 0..TRIES_MAX {
            let Some(test_groups) = TestGroups::new() else {
                return;
            };

            // The program is still so small that the sandbox lets it continue, and the kernel has to kill it.
            test_groups.limit_memory(48);
            output = test_groups
                .worker_as(user, &["in-sandbox", "fill", "400"])
                .into_output();

            // Linux 6.1 may also kill the sandbox before it has freed the program's memory. The run then has no result.
            let has_lost_sandbox = output.is_empty() && test_groups.oom_kills() > 1;
            if !has_lost_sandbox {
                break;
            }
        }
        assert_eq!(output, "Signal(9), Some(HostMemory)\n", "{user:?}");
    }
}
