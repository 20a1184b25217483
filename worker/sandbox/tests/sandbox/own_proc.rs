//! Tests for the programs' `/proc`. Programs can use it to reopen their own file descriptors by path, and for nothing
//! else.

use std::process::Command;

use roundhouse_sandbox::SandboxLayer;
use roundhouse_tests::host;
use roundhouse_tests::skip::Need;

use crate::fixture::{Fixture, LIMITS, NOTHING, PROGRAM, fixture, fork_fixture, has_landlock, probe_path};

/// Whether the host supports giving programs a `/proc`. If not, the test is skipped.
pub(crate) fn allows_proc() -> bool {
    let mount_proc = "unshare --user --map-root-user --pid --fork --mount-proc true";
    host::has_sandbox()
        && Need::HOST.check(
            host::succeeds(mount_proc.split(' ')),
            "the host does not allow a new `/proc`",
        )
}

/// Starts a sandbox whose programs have a `/proc`.
fn with_proc() -> Option<Fixture> {
    Some(allows_proc().then(fixture)??.expect_layer(SandboxLayer::OwnProc))
}

#[test]
fn standard_streams_can_be_opened_by_path() {
    let Some(mut fixture) = with_proc() else {
        return;
    };
    let expected = "[Ok(\"15\"), Ok(\"15\"), Ok(\"15\")] Ok(())\n";
    let (end, output) = fixture.run(&["reopen"], b"15", LIMITS);
    assert_eq!(
        (output.as_str(), end.stderr_tail.as_slice()),
        (expected, &b"written"[..])
    );
    let Some(mut sandbox) = fork_fixture() else {
        return;
    };
    sandbox.load("reopen");
    for server in [NOTHING, PROGRAM] {
        let (end, output) = sandbox.fork(server, b"15", LIMITS).unwrap();
        assert_eq!(
            (output.as_str(), end.stderr_tail.as_slice()),
            (expected, &b"written"[..])
        );
    }
}

#[test]
fn proc_files_cannot_be_opened() {
    let Some(mut fixture) = with_proc().filter(|_| has_landlock(2)) else {
        return;
    };
    let files = [
        "mountinfo",
        "mounts",
        "mountstats",
        "maps",
        "smaps",
        "mem",
        "environ",
        "cmdline",
        "status",
        "stat",
        "cgroup",
        "auxv",
        "limits",
        "io",
        "oom_score",
        "fdinfo/0",
        "net/tcp",
    ];
    let [own, thread, first] = ["self", "thread-self", "1"].map(|who| {
        let paths = files.iter().map(|file| format!("/proc/{who}/{file}"));
        let command: Vec<_> = ["open".to_owned()].into_iter().chain(paths).collect();
        let command: Vec<_> = command.iter().map(String::as_str).collect();
        fixture.output(&command)
    });
    assert_eq!([own, thread, first], ["[]", "[]", "[]"].map(str::to_owned));
    let system = [
        "/proc/cpuinfo",
        "/proc/version",
        "/proc/kcore",
        "/proc/kallsyms",
        "/proc/self/root/proc/self/maps",
    ];
    let command: Vec<_> = ["open"].into_iter().chain(system).collect();
    assert_eq!(fixture.output(&command), "[]");
    // Neither other processes nor system-wide files are visible.
    let command = [
        "see",
        "/proc/1",
        "/proc/sys",
        "/proc/sysrq-trigger",
        "/proc/meminfo",
        "/proc/self",
    ];
    assert_eq!(fixture.output(&command), r#"["/proc/self"]"#);
    let pid = fixture.output(&["list", "/proc"]);
    let numbers = pid.split('"').filter(|name| name.parse::<u32>().is_ok());
    assert_eq!(numbers.count(), 1, "{pid}");
}

#[test]
fn proc_is_read_only() {
    let Some(mut fixture) = with_proc() else {
        return;
    };
    for file in [
        "oom_score_adj",
        "mem",
        "comm",
        "clear_refs",
        "coredump_filter",
        "uid_map",
        "setgroups",
    ] {
        let output = fixture.output(&["write-over", &format!("/proc/self/{file}")]);
        assert_eq!(output.split('(').next(), Some("Err"), "{file}: {output}");
    }
    assert_eq!(
        fixture.output(&["write", "/proc", "/proc/self", "/proc/self/fd"]),
        "[]"
    );
}

#[test]
fn proc_links_reveal_no_host_paths() {
    let Some(mut fixture) = with_proc() else {
        return;
    };
    let links = ["exe", "cwd", "root", "fd/0"].map(|link| format!("/proc/self/{link}"));
    let mut command = vec!["links"];
    command.extend(links.iter().map(String::as_str));
    assert_eq!(
        fixture.output(&command),
        r#"["/w/probe", "/w", "/", "/memfd:input (deleted)"]"#
    );
}

#[test]
fn reopening_input_for_writing_cannot_change_it() {
    let Some(mut fixture) = with_proc() else {
        return;
    };
    use std::os::fd::AsFd;
    let sealed = roundhouse_sandbox::seal(b"15").unwrap();
    for (word, expected) in [("spoil-named-input", "tried\n"), ("echo", "15")] {
        let stdin = roundhouse_sandbox::reopen(sealed.as_fd()).unwrap();
        let argv = ["./probe".to_owned(), word.to_owned()];
        let run = roundhouse_sandbox::RunParameters {
            start: roundhouse_sandbox::ProcessStart::Execute(&argv),
            stdin: stdin.as_fd(),
            limits: LIMITS,
        };
        let mut output = Vec::new();
        fixture
            .sandbox
            .run(&run, &mut |piece| {
                output.extend_from_slice(piece);
                roundhouse_sandbox::RunContinuation::Continue
            })
            .unwrap();
        assert_eq!(String::from_utf8(output).unwrap(), expected);
    }
}

/// Returns the stdout of a restricted worker that runs as `user`.
fn output_under(taken: &str, user: &str, command: &[&str]) -> String {
    let mut probe = Command::new(probe_path());
    let output = probe.args(["under", taken, user]).args(command).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn proc_shows_only_the_program_in_every_sandbox_kind() {
    if !(allows_proc() && has_landlock(2) && host::is_root() && host::has_sandbox_for_ordinary_user()) {
        return;
    }
    for (taken, user) in [("nothing", "0"), ("nothing", "1234"), ("users", "0")] {
        let output = output_under(taken, user, &["see", "/proc/self", "/proc/1", "/proc/sys"]);
        assert!(
            output.contains("\n[\"/proc/self\"]\n"),
            "{taken} as {user}: {output}"
        );
        let output = output_under(
            taken,
            user,
            &["open", "/proc/self/mountinfo", "/proc/self/environ"],
        );
        assert!(output.contains("\n[]\n"), "{taken} as {user}: {output}");
        let output = output_under(taken, user, &["reopen"]);
        assert!(
            output.contains("\n[Ok(\"15\"), Ok(\"15\"), Ok(\"15\")] Ok(())\n"),
            "{output}"
        );
    }
    for user in ["0", "1234"] {
        let output = output_under("landlock", user, &["see", "/proc/1", "/proc/sys", "/dev/fd/0"]);
        assert!(output.contains("\n[\"/dev/fd/0\"]\n"), "{user}: {output}");
    }
}
