//! Runs the binaries built by `deploy/dist.sh` in a chroot that has no usable system libraries.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use roundhouse_tests::processes::kill_9;
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, host, wait_until, workspace};

/// A host name that resolves only inside the chroot.
const HOST: &str = "coordinator.example";

/// The source of an NSS module that crashes any process that loads it. It simulates a module built against a different
/// C library.
const MODULE: &str = "__attribute__((constructor)) static void loaded(void) { __builtin_trap(); }\n";

/// A chroot that contains the binaries, three devices, an empty `/tmp`, and an `/etc` that configures the NSS module.
struct ChrootEnv {
    place: TestDir,
    started: Vec<Child>,
}

impl Drop for ChrootEnv {
    fn drop(&mut self) {
        for child in &mut self.started {
            kill_9(child.id());
            let _ = child.wait();
        }
    }
}

impl ChrootEnv {
    fn new(dist: &Path) -> Self {
        let place = TestDir::new();
        let root = place.path().join("root");
        for dir in ["tmp", "etc", "lib", "dev", "proc"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        // Create the standard kernel devices that every system has.
        for (name, minor) in [("null", "3"), ("random", "8"), ("urandom", "9")] {
            let mut made = Command::new("mknod");
            made.arg(root.join("dev").join(name)).args(["c", "1", minor]);
            assert!(made.status().unwrap().success());
        }
        for name in ["coordinator", "worker"] {
            fs::copy(program(dist, name), root.join(name)).unwrap();
        }
        fs::write(root.join("etc/hosts"), format!("127.0.0.1 {HOST}\n")).unwrap();
        fs::write(root.join("etc/nsswitch.conf"), "hosts: foreign files dns\n").unwrap();
        fs::write(place.path().join("module.c"), MODULE).unwrap();
        let made = Command::new("cc")
            .args([
                "-shared",
                "-nostdlib",
                "-fPIC",
                "-o",
                "root/lib/libnss_foreign.so.2",
                "module.c",
            ])
            .current_dir(place.path())
            .status();
        assert!(made.unwrap().success());
        Self {
            place,
            started: Vec::new(),
        }
    }

    /// Builds a command that runs inside the chroot. Like any container, it gets `/proc`, which names the user at the other
    /// end of a connection.
    fn command(&self, program: &str, args: &[&str]) -> Command {
        let mut command = self.place.command(Path::new("unshare"));
        command.args(["--mount-proc=root/proc", "chroot", "root"]);
        command.arg(program).args(args).env("TMPDIR", "/tmp");
        command
    }

    /// Starts a long-running command, redirecting its stderr to the file `name`.
    fn start(&mut self, mut command: Command, name: &str) {
        let log = File::create(self.place.path().join(name)).unwrap();
        let child = command.stdout(Stdio::null()).stderr(log).spawn();
        self.started.push(child.unwrap());
    }

    fn read_log(&self, name: &str) -> String {
        fs::read_to_string(self.place.path().join(name)).unwrap()
    }
}

/// Finds a binary in `dist`, regardless of its version.
fn program(dist: &Path, name: &str) -> PathBuf {
    let suffix = format!("-{}-linux", std::env::consts::ARCH);
    let mut found = fs::read_dir(dist).unwrap().map(|entry| entry.unwrap().path());
    let is_it = |path: &PathBuf| {
        let file = path.file_name().unwrap().to_str().unwrap();
        file.starts_with(name) && file.ends_with(&suffix)
    };
    found
        .find(is_it)
        .unwrap_or_else(|| panic!("no {name}-…{suffix} in {}", dist.display()))
}

#[test]
fn portable_binaries_need_no_system_files() {
    let Some(dist) = Need::OPT_IN.variable("ROUNDHOUSE_DIST", "directory that `deploy/dist.sh` filled")
    else {
        return;
    };
    if !host::is_root() {
        return;
    }
    let dist = fs::canonicalize(workspace().join(dist)).unwrap();
    let mut root = ChrootEnv::new(&dist);
    fs::set_permissions(root.place.path().join("root/tmp"), Permissions::from_mode(0o1777)).unwrap();
    for name in ["/coordinator", "/worker"] {
        let ran = ProcessOutput::of(root.command(name, &["--help"]).output().unwrap());
        assert_eq!(ran.code, Some(0), "{name}: {}", ran.stderr);
    }

    let dirs = ["--data-dir", "/tmp/data", "--output-dir", "/tmp/outputs"];
    let listening = [&["start", "--listen", "127.0.0.1:0"], &dirs[..]].concat();
    root.start(root.command("/coordinator", &listening), "coordinator");
    let listens = "listens on http://127.0.0.1:";
    wait_until("the coordinator is listening", || {
        root.read_log("coordinator").contains(listens)
    });
    let log = root.read_log("coordinator");
    let (_, port) = log.split_once(listens).unwrap();
    let port = port.lines().next().unwrap();
    let at = format!("http://{HOST}:{port}");
    let joining = ["join", "--role", "gen", "--slots", "2", "--coordinator", &at];
    root.start(root.command("/worker", &joining), "gen");
    // The evaluation worker runs outside the chroot, because judged programs need an interpreter.
    let mut judging = root.place.command(&program(&dist, "worker"));
    let here = format!("http://127.0.0.1:{port}");
    judging.args(["join", "--role", "eval", "--slots", "2", "--coordinator", &here]);
    root.start(judging, "eval");

    let submitting = ["submit", "--model", "reference", "--wait", "--coordinator", &at];
    let mut submitting = root.command("/coordinator", &submitting);
    let ran = ProcessOutput::of(submitting.output().unwrap());
    assert_eq!(
        ran.code,
        Some(0),
        "{}\n{}\n{}\n{}",
        ran.stderr,
        root.read_log("coordinator"),
        root.read_log("gen"),
        root.read_log("eval")
    );
}
