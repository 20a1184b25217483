//! Tests where programs run and write on a host without namespaces.

use std::os::unix::fs::PermissionsExt;

use roundhouse_tests::json;

use super::*;

const CONSENT: &str = "--i-know-this-is-unsafe";
/// Mounts `/tmp` with `noexec` for one command. The programs under test stay executable, even if they are in `/tmp`.
const MOUNT_SCRIPT: &str = r#"
programs=$(dirname "$(command -v coordinator)")
mount --rbind /tmp /tmp
mount --bind "$programs" "$programs"
mount -t tmpfs none "$PWD/my job"
mount -o remount,bind,noexec /tmp
cd "$PWD"
exec "$@"
"#;

/// Returns a directory with problems, and with the directory `my job` for `TMPDIR`.
fn open_place() -> Option<TestDir> {
    let place = place()?;
    fs::set_permissions(place.path(), fs::Permissions::from_mode(0o755)).unwrap();
    expect(0, &place, "", "mkdir -m 1777 'my job'");
    Some(place)
}

/// Stores an answer to the first problem, and returns the command that judges it.
fn evaluate_command(place: &TestDir, language: &str, program: &str) -> String {
    let sample = json!({"task_id": "p1", "solution": program});
    fs::write(place.path().join("samples.jsonl"), sample.to_string()).unwrap();

    format!(
        "env ROUNDHOUSE_LANGUAGES={language} coordinator evaluate --problems problems.jsonl --ids p1 \
         --samples samples.jsonl --language {language} {CONSENT}"
    )
}

#[track_caller]
fn assert_passed(place: &TestDir) {
    let summary = json(&place.run_dir().join("summary.json"));
    assert_eq!(summary["summary"]["passed"], 1, "{:#}", summary["results"]);
}

#[test]
fn noexec_is_named_and_tmpdir_avoids_it() {
    let Some(place) = open_place() else { return };
    if !host::is_root() || !host::has_program(Need::COMPILERS, "gcc") {
        return;
    }
    fs::write(place.path().join("mount.sh"), MOUNT_SCRIPT).unwrap();
    let host = |tmpdir| {
        format!(
            "TMPDIR='{tmpdir}' unshare --mount sh -e mount.sh {}",
            without("unshare")
        )
    };
    let evaluate = evaluate_command(&place, "c", "#include <stdio.h>\nint main() { puts(\"1\"); }");

    let doctor = expect(0, &place, &host("/tmp"), &format!("coordinator doctor {CONSENT}"));
    assert_has(
        &doctor.stdout,
        "warning: programs run in `/tmp`, which is mounted with `noexec`",
    );

    let refused = expect(78, &place, &host("/tmp"), &evaluate);
    assert_has(&refused.stderr, "hint: set `TMPDIR`");

    expect(0, &place, &host("my job"), &evaluate);
    assert_passed(&place);
}

/// Judges a right program whose `TMPDIR` is in a project of Node.js.
fn assert_passes_in_tmpdir(language: &str, calls: &str, program: &str) {
    let Some(place) = open_place() else { return };
    fs::write(place.path().join("package.json"), r#"{"type": "module"}"#).unwrap();
    let host = format!("TMPDIR='my job' {}", without(calls));

    expect(0, &place, &host, &evaluate_command(&place, language, program));

    assert_passed(&place);
}

#[test]
fn home_is_the_work_directory() {
    let program =
        "import pathlib\n(pathlib.Path.home() / 'answer').write_text('1')\nprint(open('answer').read())";
    assert_passes_in_tmpdir("python3", "unshare", program);
}

#[test]
fn project_around_tmpdir_does_not_affect_node() {
    if host::has_program(Need::COMPILERS, "/usr/bin/node") {
        let program = "require('fs').writeSync(1, '1');";
        assert_passes_in_tmpdir("javascript", "unshare,landlock", program);
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn java_can_create_temporary_files() {
        let program = r#"class Main { public static void main(String[] a) throws Exception {
        System.out.println(java.io.File.createTempFile("own", null).exists() ? 1 : 0);
    } }"#;

        if host::has_program(Need::COMPILERS, "/usr/bin/javac") {
            assert_passes_in_tmpdir("java", "unshare", program);
            assert_passes_in_tmpdir("java", "''", program);
        }
    }
}
