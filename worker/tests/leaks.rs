//! Checks that a long-running worker leaks no resources. The worker runs in a dedicated process, so that all open files
//! and child processes can be attributed to the worker.

use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

use roundhouse_proto::StartMode;
use roundhouse_tests::processes::{is_alive, terminate, tree};
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::wait_until;
use rustix::process::geteuid;

use crate::judging::fixture::{PLAIN, SUM, evaluation, judge_all, pool, tests, verdicts, work};
use crate::serving::{python, service, submission};

/// The environment variable that marks the dedicated child process.
const ALONE: &str = "ROUNDHOUSE_TEST_ALONE";

/// The number of tests to run by default. `TESTS_THOROUGH` is used instead if `ROUNDHOUSE_THOROUGH` is set.
const TESTS: usize = 2_000;
const TESTS_THOROUGH: usize = 100_000;
/// The number of programs that the service judges by default. `PROGRAMS_THOROUGH` is used instead if
/// `ROUNDHOUSE_THOROUGH` is set.
const PROGRAMS: usize = 100;
const PROGRAMS_THOROUGH: usize = 100_000;
/// The maximum memory growth of each service process, in KiB. With `ROUNDHOUSE_THOROUGH` set, the limit works out to
/// less than 100 bytes per program.
const SERVICE_GROWTH_KIB_MAX: u64 = 8 << 10;
/// The number of tests per program.
const CASES: usize = 200;
/// The maximum memory growth of the worker, in KiB.
const GROWTH_KIB_MAX: u64 = 32 << 10;

/// Resident memory of a process, in KiB.
fn resident_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .unwrap();
    line.split_ascii_whitespace().next().unwrap().parse().unwrap()
}

/// Counts a process's open files. Only root may list those of a sandbox, so for other users that count is always 0.
fn open_files(pid: u32) -> usize {
    match std::fs::read_dir(format!("/proc/{pid}/fd")) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied && !geteuid().is_root() => 0,
        files => files.unwrap().count(),
    }
}

fn report_uncounted_files() {
    if !geteuid().is_root() {
        Need::ROOT.skip("only root can count the open files of a sandbox");
    }
}

/// This process's descendants.
fn descendants() -> Vec<u32> {
    let mut all = Vec::new();
    let mut from = vec![std::process::id()];
    while let Some(parent) = from.pop() {
        let Ok(tasks) = std::fs::read_dir(format!("/proc/{parent}/task")) else {
            continue;
        };
        for task in tasks.filter_map(Result::ok) {
            let children = std::fs::read_to_string(task.path().join("children")).unwrap_or_default();
            let children: Vec<u32> = children
                .split_ascii_whitespace()
                .map(|pid| pid.parse().unwrap())
                .collect();
            all.extend(&children);
            from.extend(children);
        }
    }
    all
}

/// Counts the cgroups that belong to the sandboxes of these processes. Searches the whole hierarchy up to a fixed
/// depth.
fn groups(pids: &[u32]) -> usize {
    fn below(path: &Path, names: &[String], depth: u32) -> usize {
        let Ok(entries) = std::fs::read_dir(path) else {
            return 0;
        };
        let directories = entries.filter_map(Result::ok).filter(|entry| {
            entry
                .file_type()
                .is_ok_and(|kind| kind.is_dir() && !kind.is_symlink())
        });
        directories
            .map(|entry| {
                let is_theirs = names.iter().any(|name| entry.file_name() == name.as_str());
                let inside = if depth > 0 {
                    below(&entry.path(), names, depth - 1)
                } else {
                    0
                };
                usize::from(is_theirs) + inside
            })
            .sum()
    }
    let names: Vec<String> = pids.iter().map(|pid| format!("sandbox-{pid}")).collect();
    below(Path::new("/sys/fs/cgroup"), &names, 4)
}

#[test]
fn worker_leaks_no_memory_or_files() {
    let name = "leaks::worker_leaks_no_memory_or_files";
    if std::env::var_os(ALONE).is_some() {
        return judge_for_long();
    }
    report_uncounted_files();
    let mut alone = Command::new(std::env::current_exe().unwrap());
    alone.args([name, "--exact", "--nocapture"]).env(ALONE, "1");
    let output = alone.output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.contains("1 passed"),
        "{stdout}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[tokio::main(flavor = "current_thread")]
async fn judge_for_long() {
    let total = sample_or_whole(TESTS, TESTS_THOROUGH);
    let set = tests(&[SUM; CASES]);
    let children_before = descendants().len();
    let pool = pool(2);
    let round = |programs: usize| {
        let evaluations = (0..programs).map(|_| evaluation(PLAIN, &set, work(&set, StartMode::Fast)));
        judge_all(&pool, evaluations, 4)
    };
    // Warm up first, so that long-lived resources are part of the baseline.
    round(4).await;
    let (files, kib, processes) = (
        open_files(std::process::id()),
        resident_kib(std::process::id()),
        descendants(),
    );
    let inside: Vec<usize> = processes.iter().map(|pid| open_files(*pid)).collect();
    for report in round(total / CASES).await {
        assert_eq!(verdicts(&report), ["AC"; CASES]);
    }
    assert!(
        resident_kib(std::process::id()) < kib + GROWTH_KIB_MAX,
        "{kib} KiB became {}",
        resident_kib(std::process::id())
    );
    assert_eq!(open_files(std::process::id()), files);
    let after = descendants();
    // A spare fork server may be starting during either measurement.
    assert!(
        after.len() <= processes.len() + 2,
        "{processes:?} became {after:?}"
    );
    let kept = processes
        .iter()
        .zip(&inside)
        .filter(|(pid, _)| after.contains(pid));
    for (pid, before) in kept {
        assert!(
            open_files(*pid) <= before + 4,
            "process {pid} leaks file descriptors"
        );
    }
    drop(pool);
    wait_until("every sandbox has exited", || {
        descendants().len() == children_before
    });
    wait_until("every cgroup is removed", || groups(&after) == 0);
}

#[test]
fn service_leaks_no_resources() {
    report_uncounted_files();
    let mut service = service(&["--slots", "2"]);
    let (pid, client) = (service.process.id(), &service.client);
    // By default there are too few programs to fill the input cache, which holds one open file per input. The default
    // test therefore uses a single input.
    let (first, inputs) = sample_or_whole((40, 1), (1_000, usize::MAX));
    let judge = |n: usize| {
        let (more, status) = match n % 40 {
            0 => {
                let request = submission(&format!("{PLAIN}# {n}"), &[SUM; 4]);
                return assert_eq!(client.post("/submit", &request).result()["accepted"], true);
            }
            1 => ("1 / 0", "Failed"),
            2 | 3 => ("open('left', 'x').write('x' * 9999)", "Success"),
            4 | 5 => ("import os, time\nif not os.fork(): time.sleep(1000)", "Success"),
            _ => ("", "Success"),
        };
        let mut request = python(&format!("print({n}, input(), flush=True)\n{more}"));
        request["stdin"] = (n % inputs).to_string().into();
        let reply = client.post("/run_code", &request).result();
        assert_eq!(reply["status"], status, "{reply}");
        assert_eq!(reply["run_result"]["stdout"], format!("{n} {}\n", n % inputs));
    };
    let round = |from: usize, to: usize| {
        std::thread::scope(|scope| {
            for client in 0..4 {
                scope.spawn(move || (from + client..to).step_by(4).for_each(judge));
            }
        });
    };
    round(0, first);
    // Measure only the processes that are still alive after another round, because per-program fork servers come and
    // go.
    let early = tree(pid);
    round(first, 2 * first);
    let processes = tree(pid);
    let lasting = processes
        .iter()
        .filter(|pid| early.contains(pid) && is_alive(**pid));
    let before = Vec::from_iter(lasting.map(|pid| (*pid, open_files(*pid), resident_kib(*pid))));
    round(
        2 * first,
        2 * first + sample_or_whole(PROGRAMS, PROGRAMS_THOROUGH),
    );
    let after = tree(pid);
    // Each sandbox may have one per-program fork server and one spare.
    assert!(
        after.len() <= processes.len() + 4,
        "{processes:?} became {after:?}"
    );
    for (pid, files, kib) in before.into_iter().filter(|(pid, ..)| is_alive(*pid)) {
        let now = (open_files(pid), resident_kib(pid));
        assert!(
            now.0 <= files + 8 && now.1 <= kib + SERVICE_GROWTH_KIB_MAX,
            "process {pid}: {files} files and {kib} KiB became {now:?}"
        );
    }
    terminate(pid);
    assert_eq!(service.wait_for_exit(), Some(0));
    wait_until("every sandbox has exited", || {
        !after.iter().copied().any(is_alive)
    });
    wait_until("every cgroup is removed", || groups(&after) == 0);
    assert_eq!(service.place.entries(), ["stderr.log"]);
}
