//! Builds the programs of the previous release from Git's history, and keeps them for later test runs.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, host, workspace};

/// The commit of the previous release. docs/reference/compatibility.md lists the releases.
const COMMIT: &str = "b162ef9";

/// Returns the directory that has the release's `coordinator` and `worker`, and builds them if they are missing. Skips
/// the current test if the clone lacks the commit.
pub(super) fn programs() -> Option<PathBuf> {
    let release_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("release-{COMMIT}"));
    fs::create_dir_all(&release_dir).unwrap();

    // Only one test builds. A file lock also works if each test has a process of its own, as with nextest.
    let lock = File::open(&release_dir).unwrap();
    lock.lock().unwrap();

    let programs_dir = release_dir.join("programs");
    if programs_dir.exists() {
        return Some(programs_dir);
    }

    let archive = release_dir.join("source.tar");
    let reason = format!("Git cannot find the commit {COMMIT}");
    if !Need::HISTORY.check(write_archive(&archive), &reason) {
        return None;
    }

    let source_dir = release_dir.join("source");
    fs::create_dir_all(&source_dir).unwrap();
    run(Command::new("tar")
        .arg("-xf")
        .arg(&archive)
        .current_dir(&source_dir));
    build(&source_dir);

    // The directory gets its name last, so that an interrupted build is never taken for a finished one.
    let staging_dir = release_dir.join("staging");
    fs::create_dir_all(&staging_dir).unwrap();
    for name in ["coordinator", "worker"] {
        let built = source_dir.join("target/debug").join(name);
        fs::rename(built, staging_dir.join(name)).unwrap();
    }
    fs::rename(staging_dir, &programs_dir).unwrap();

    fs::remove_dir_all(source_dir).unwrap();
    fs::remove_file(archive).unwrap();
    Some(programs_dir)
}

/// Writes the release's source to `archive`, and returns whether Git has succeeded.
fn write_archive(archive: &Path) -> bool {
    let repository = workspace().to_str().unwrap();
    let archive = archive.to_str().unwrap();
    host::succeeds(["git", "-C", repository, "archive", "--output", archive, COMMIT])
}

fn build(source_dir: &Path) {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(source_dir);
    cargo.args(["build", "--locked", "--workspace", "--bins"]);
    cargo.args(["--target-dir", "target"]);

    // An archive has no repository from which `--version` could get the commit.
    cargo.env("ROUNDHOUSE_COMMIT", COMMIT);
    cargo.env("CARGO_INCREMENTAL", "0");
    // The gate compiles with clippy, whose warnings must not stop the build of released code.
    cargo.env_remove("RUSTC_WORKSPACE_WRAPPER");

    run(&mut cargo);
}

fn run(command: &mut Command) {
    let output = ProcessOutput::of(command.stdin(Stdio::null()).output().unwrap());
    assert_eq!(output.code, Some(0), "{command:?}:\n{}", output.stderr);
}
