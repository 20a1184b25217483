//! Tests disks that are full, too small or read-only. An active run must wait and then produce the same result, and a
//! failed startup must report the cause.
//!
//! The disk is a small tmpfs that is mounted in the coordinator's own mount namespace. If mounting is not permitted,
//! the tests are skipped with a clear message.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use roundhouse_tests::cluster::write_sums;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::processes::{children, terminate};
use roundhouse_tests::run_outcome::{assert_calls_are_unique, rounds, run_outcome, undisturbed};
use roundhouse_tests::skip::Need;
use roundhouse_tests::small_disk::SmallDisk;
use roundhouse_tests::{TestDir, coordinator, runs, wait_until};

/// A script that mounts a disk at `$1` with the options `$2`. If `$4` is set, the disk is remounted with those options.
/// The script then runs the remaining arguments as a command. If `$3` is set, the disk's contents are finally copied
/// there.
const ON_A_DISK: &str = r#"
disk=$1 options=$2 copy=$3 again=$4; shift 4
mount -t tmpfs -o "$options" tmpfs "$disk" || exit 99
# Without a source, `mount` would repeat the current options, whose `uid` is not valid in a user namespace.
if [ -n "$again" ]; then mount -o "remount,$again" tmpfs "$disk" || exit 99; fi
"$@"; code=$?
if [ -n "$copy" ]; then cp -r "$disk/." "$copy" || exit 98; fi
exit $code
"#;

/// Returns a command that runs in a new mount namespace. If namespaces are not permitted, reports the test as skipped
/// and returns `None`.
fn namespace() -> Option<Command> {
    for flags in [&["--mount"][..], &["--user", "--map-root-user", "--mount"]] {
        let mut command = Command::new("unshare");
        command
            .args(flags)
            .args(["sh", "-c", "mount -t tmpfs tmpfs /tmp"]);
        let tried = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
        if tried.is_ok_and(|status| status.success()) {
            let mut command = Command::new("unshare");
            command.args(flags);
            return Some(command);
        }
    }
    Need::SANDBOX.skip("no file system can be mounted here (`unshare --mount`)");
    None
}

struct Disk<'a> {
    place: &'a TestDir,
    dir: PathBuf,
    copy: Option<PathBuf>,
    options: &'a str,
    remount_options: &'a str,
}

impl<'a> Disk<'a> {
    /// Creates a mount point in the test directory. The disk is not mounted yet.
    fn new(place: &'a TestDir, options: &'a str) -> Self {
        let dir = place.path().join("disk");
        fs::create_dir(&dir).unwrap();
        Self {
            place,
            dir,
            copy: None,
            options,
            remount_options: "",
        }
    }

    /// Builds a command that mounts the disk and runs the coordinator with `args`.
    fn command(&self, mut command: Command, args: &[&str]) -> Command {
        // Isolate the command from the developer's environment, like every other test command.
        let clean = self.place.command(&coordinator());
        command.current_dir(self.place.path()).stdin(Stdio::null());
        for (name, value) in clean.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let copy = self.copy.as_deref().unwrap_or(Path::new(""));
        command
            .args(["sh", "-c", ON_A_DISK, "sh"])
            .args([
                self.dir.as_path(),
                Path::new(self.options),
                copy,
                Path::new(self.remount_options),
            ])
            .arg(coordinator())
            .args(args);
        command
    }

    /// Returns a path through which the test can reach the disk inside the child's namespace.
    fn seen_by(&self, child: &Child) -> PathBuf {
        let below = self.dir.strip_prefix("/").unwrap();
        Path::new("/proc")
            .join(child.id().to_string())
            .join("root")
            .join(below)
    }
}

/// Fills the disk completely, and returns the path of the filler file.
fn fill(disk: &Path) -> PathBuf {
    let path = disk.join("filler");
    let mut file = fs::File::create(&path).unwrap();
    for bytes in [64 * 1024, 1] {
        while file.write_all(&vec![1; bytes]).is_ok() {}
    }
    path
}

fn start(mut command: Command, stderr_path: &Path) -> Child {
    let out = fs::File::create(stderr_path).unwrap();
    command.stdout(Stdio::null()).stderr(out).spawn().unwrap()
}

#[test]
fn run_waits_while_state_disk_is_full() {
    let Some(namespace) = namespace() else {
        return;
    };
    let expected = undisturbed();
    let place = TestDir::new();
    let disk = Disk::new(&place, "size=24m");
    let args = [
        "run",
        "--model",
        "reference",
        "--workers=2",
        "--data-dir",
        "disk/state",
    ];
    let stderr_path = place.path().join("stderr.log");
    let mut run = start(disk.command(namespace, &args), &stderr_path);
    let stderr_contains = |words: &str| fs::read_to_string(&stderr_path).unwrap().contains(words);
    let outputs = place.path().join("baseline_outputs");
    wait_until("a round has ended", || {
        runs(&outputs)
            .first()
            .is_some_and(|run| !rounds(&outputs.join(run)).is_empty())
    });
    let filler = fill(&disk.seen_by(&run));
    wait_until("the console reports that nothing can be stored", || {
        stderr_contains("warning: cannot save the state") && stderr_contains("No space left on device")
    });
    let socket = disk.seen_by(&run).join("state/coordinator.sock");
    let status = place.coordinator(&["status", "--coordinator", &format!("unix:{}", socket.display())]);
    assert_eq!(status.code, Some(0), "{}", status.stderr);
    assert!(status.stdout.contains("active"), "{}", status.stdout);
    assert!(status.stdout.contains("is full"), "{}", status.stdout);
    fs::remove_file(filler).unwrap();
    let status = run.wait().unwrap();
    assert_eq!(
        status.code(),
        Some(0),
        "{}",
        fs::read_to_string(&stderr_path).unwrap()
    );
    assert!(stderr_contains("note: the state can be saved again"));
    assert_eq!(run_outcome(&place.run_dir()), expected);
    assert_calls_are_unique(&place.run_dir());
}

#[test]
fn fleet_names_its_full_disk_once() {
    let place = TestDir::new();
    let data_dir = place.path().join("data");
    let output_dir = place.path().join("results");
    fs::create_dir(&data_dir).unwrap();
    let Some(disk) = SmallDisk::at(&data_dir, 24) else {
        return;
    };
    let flags = [
        "--data-dir",
        data_dir.to_str().unwrap(),
        "--output-dir",
        output_dir.to_str().unwrap(),
    ];
    let mut fleet = Fleet::start_in(place, &disk.prefix(), &flags);
    write_sums(&fleet.place, 4);
    let submitted = fleet.client(&["submit", "--model=m", "--method=direct", "--problems=sums.jsonl"]);
    assert_eq!(submitted.code, Some(0), "{}", submitted.stderr);

    // Such an answer becomes a blob, and has nothing to judge.
    let server = ModelServer::in_sequence([ScriptedResponse::text("I do not know. ".repeat(500))]);
    disk.fill();
    fleet.join(
        &[
            "--role",
            "gen",
            "--slots",
            "4",
            "--endpoint",
            &format!("lab={}", server.url()),
        ],
        &[],
    );
    fleet.wait_for_output("is full", 1);

    let status = fleet.client(&["status"]).stdout;
    assert!(
        status.contains("is blocked: the coordinator cannot save its state: the disk with"),
        "{status}"
    );
    assert!(!status.contains("waits:"), "{status}");

    disk.empty();
    fleet.wait_for_output("the state can be saved again", 1);
    let console = fleet.coordinator_output();
    assert_eq!(console.matches("No space left").count(), 1, "{console}");
    let status = fleet.client(&["status"]).stdout;
    assert!(!status.contains("is full"), "{status}");
}

#[test]
fn run_on_a_full_disk_answers_a_signal() {
    let Some(namespace) = namespace() else {
        return;
    };
    let place = TestDir::new();
    let disk = Disk::new(&place, "size=24m");
    let args = [
        "run",
        "--model",
        "reference",
        "--workers=2",
        "--data-dir",
        "disk/state",
    ];
    let stderr_path = place.path().join("stderr.log");
    let mut run = start(disk.command(namespace, &args), &stderr_path);
    let stderr_contains = |words: &str| fs::read_to_string(&stderr_path).unwrap().contains(words);

    let outputs = place.path().join("baseline_outputs");
    wait_until("a round has ended", || {
        runs(&outputs)
            .first()
            .is_some_and(|run| !rounds(&outputs.join(run)).is_empty())
    });
    fill(&disk.seen_by(&run));
    wait_until("the console names the full disk", || {
        stderr_contains("warning: cannot save the state")
    });

    let coordinator_pid = children(run.id())[0];
    terminate(coordinator_pid);
    wait_until("the signal is answered", || stderr_contains("press Ctrl-C again"));
    terminate(coordinator_pid);
    assert_eq!(run.wait().unwrap().code(), Some(130));
    assert!(!stderr_contains(" ERROR "));
}

#[test]
fn run_waits_while_output_disk_is_full() {
    let Some(namespace) = namespace() else {
        return;
    };
    let expected = undisturbed();
    let place = TestDir::new();
    let copy = place.path().join("baseline_outputs");
    fs::create_dir(&copy).unwrap();
    let disk = Disk {
        copy: Some(copy.clone()),
        ..Disk::new(&place, "size=8m")
    };
    let args = [
        "run",
        "--model",
        "reference",
        "--workers=2",
        "--output-dir",
        "disk",
        "--data-dir",
        "state",
    ];
    let stderr_path = place.path().join("stderr.log");
    let mut run = start(disk.command(namespace, &args), &stderr_path);
    let stderr_contains = |words: &str| fs::read_to_string(&stderr_path).unwrap().contains(words);
    let outputs = disk.seen_by(&run);
    wait_until("a round has ended", || {
        runs(&outputs)
            .first()
            .is_some_and(|run| !rounds(&outputs.join(run)).is_empty())
    });
    let filler = fill(&outputs);
    wait_until("the console reports that files cannot be written", || {
        stderr_contains("warning: the run: cannot write to its directory")
            && stderr_contains("No space left on device")
    });
    fs::remove_file(filler).unwrap();
    let status = run.wait().unwrap();
    assert_eq!(
        status.code(),
        Some(0),
        "{}",
        fs::read_to_string(&stderr_path).unwrap()
    );
    assert!(stderr_contains("note: the run: its directory is writable again"));
    assert_eq!(run_outcome(&place.run_dir()), expected);
    assert_calls_are_unique(&place.run_dir());
}

#[test]
fn startup_fails_cleanly_on_unwritable_disk() {
    for (options, remount_options, reason, hint) in [
        (
            "size=1m",
            "",
            "No space left on device",
            "hint: free some space on that disk",
        ),
        (
            "size=8m",
            "ro",
            "Read-only file system",
            "hint: that file system is mounted read-only",
        ),
    ] {
        let Some(namespace) = namespace() else {
            return;
        };
        let place = TestDir::new();
        let copy = place.path().join("copy");
        fs::create_dir(&copy).unwrap();
        let disk = Disk {
            copy: Some(copy.clone()),
            remount_options,
            ..Disk::new(&place, options)
        };
        let args = ["start", "--listen", "127.0.0.1:0", "--data-dir", "disk"];
        let output = disk.command(namespace, &args).output().unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{stderr}");
        assert!(stderr.contains(reason) && stderr.contains(hint), "{stderr}");
        let left = roundhouse_tests::entries(&copy);
        assert!(left.iter().all(|name| name == "lock"), "{left:?}");
        assert!(!place.path().join("baseline_outputs").exists());
    }
}
