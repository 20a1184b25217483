//! The kinds of hosts in the table of `docs/installation.md`, imitated by making system calls fail.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use roundhouse_tests::host::{self, AS_OTHER_USER, SYSTEM_PYTHON};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, worker};
use serde_json::Value;

/// Exits with 0 if the kernel has version 2 of Landlock or a later one.
const HAS_LANDLOCK: &str = "import ctypes; exit(ctypes.CDLL(None).syscall(444, None, 0, 1) < 2)";

#[derive(Clone, Copy, Debug)]
pub(super) enum Account {
    Root,
    Ordinary,
}

/// A kind of host.
#[derive(Clone, Copy, Debug)]
pub(super) struct HostKind {
    /// The first argument of `imitate.py`.
    lacks: &'static str,
    /// The level that the host must reach. `full` includes `full-nocg`.
    isolation: &'static str,
    consent: Option<&'static str>,
}

pub(super) const LINUX_4_18: HostKind = HostKind {
    lacks: "since-5.1,old-version",
    isolation: "full",
    consent: None,
};
pub(super) const LINUX_5_10: HostKind = HostKind {
    lacks: "mount_setattr,landlock,old-version",
    ..LINUX_4_18
};
pub(super) const ONLY_LANDLOCK: HostKind = HostKind {
    lacks: "unshare=EPERM,old-version",
    isolation: "partial",
    consent: Some("--allow-weak-isolation"),
};
pub(super) const ONLY_FILTER: HostKind = HostKind {
    lacks: "unshare=EPERM,since-5.1",
    isolation: "none",
    consent: Some("--i-know-this-is-unsafe"),
};

/// An account on an imitated host, and a directory in which it can write.
pub(super) struct ImitatedHost {
    kind: HostKind,
    account: Account,
    pub(super) place: TestDir,
}

impl ImitatedHost {
    /// Skips the test if the real host lacks something that the imitated one has.
    pub(super) fn new(kind: HostKind, account: Account) -> Option<Self> {
        let has_landlock = || {
            Need::HOST.check(
                host::succeeds([SYSTEM_PYTHON, "-c", HAS_LANDLOCK]),
                "the kernel lacks Landlock 2",
            )
        };
        let can_imitate = host::is_root()
            && host::has_program(Need::SYSTEM_TOOLS, SYSTEM_PYTHON)
            && host::is_usable_by_ordinary_user(worker().to_str().unwrap())
            && (kind.isolation != "partial" || has_landlock());
        let place = TestDir::new();
        fs::set_permissions(place.path(), fs::Permissions::from_mode(0o777)).unwrap();
        can_imitate.then_some(Self { kind, account, place })
    }

    /// Returns a command that runs `program` on this host.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = self.place.command(Path::new(SYSTEM_PYTHON));
        command.args(["-I", "-c", include_str!("../support/imitate.py"), self.kind.lacks]);
        if let Account::Ordinary = self.account {
            command.args(AS_OTHER_USER);
        }
        command
            .arg(program)
            .env("PATH", "/usr/bin:/bin")
            .env("HOME", self.place.path());
        command.env("ROUNDHOUSE_LANGUAGES", "python3,javascript");
        command
    }

    /// Runs one of our programs with the consent that this host needs, and returns its standard output.
    pub(super) fn run(&self, program: &Path, words: &str) -> String {
        let mut command = self.command(program);
        let ran = ProcessOutput::of(
            command
                .args(words.split(' '))
                .args(self.kind.consent)
                .output()
                .unwrap(),
        );
        // With code 3, some programs have no verdict, which the caller sees in the results.
        assert!(matches!(ran.code, Some(0 | 3)), "{self}: {ran:#?}");
        ran.stdout
    }

    /// Judges lines of `worker judge --cases`, and checks the isolation of each result.
    pub(super) fn judge(&self, cases: &[Value]) -> Vec<Value> {
        let file = tempfile::NamedTempFile::new_in(self.place.path()).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        fs::write(
            &file,
            String::from_iter(cases.iter().map(|case| format!("{case}\n"))),
        )
        .unwrap();
        let output = self.run(&worker(), &format!("judge --cases {}", file.path().display()));
        let results = Vec::from_iter(
            output
                .lines()
                .map(|line| serde_json::from_str::<Value>(line).unwrap()),
        );
        assert_eq!(results.len(), cases.len(), "{self}: {output}");
        for result in &results {
            assert!(
                result["isolation"]
                    .as_str()
                    .unwrap()
                    .starts_with(self.kind.isolation),
                "{self}: {result}"
            );
        }
        results
    }

    pub(super) fn assert_accepts(&self, cases: &[Value]) {
        let mut failed = self.judge(cases);
        failed.retain(|result| result["verdict"] != "AC");
        assert!(failed.is_empty(), "{self}: {failed:#?}");
    }
}

impl std::fmt::Display for ImitatedHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} without {}", self.account, self.kind.lacks)
    }
}
