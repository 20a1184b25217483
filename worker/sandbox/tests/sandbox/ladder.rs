//! Tests for the sandbox on restricted hosts.
//!
//! Each test starts a separate worker process that first restricts itself, either with a seccomp filter (as a container
//! engine would) or with the kernel's limit on user namespaces. These tests are skipped if the host is already
//! restricted.

use std::process::Command;

use roundhouse_tests::host;
use roundhouse_tests::skip::Need;

use crate::confinement::FILTERED;
use crate::fixture::{has_landlock, probe_path};
use crate::own_proc::allows_proc;

/// An unprivileged user that owns no files.
const USER: u32 = 1234;
const ROOT: u32 = 0;

/// Whether this host supports every feature that these tests disable.
fn host_is_unrestricted() -> bool {
    // One test signals all processes. Before version 6, only the code under test would stop it.
    let version = if host::runs_in_test_machine() { 2 } else { 6 };
    host::is_root() && host::has_sandbox_for_ordinary_user() && has_landlock(version)
}

/// Runs a worker that restricts itself. Returns the isolation grade that it prints, the rest of its stdout, and its
/// stderr.
fn worker(way: &[&str], user: u32, command: &[&str]) -> (String, String, String) {
    let user = user.to_string();
    let ended = Command::new(probe_path())
        .args(way)
        .arg(user)
        .args(command)
        .output()
        .unwrap();
    let output = String::from_utf8(ended.stdout).unwrap();
    let why = String::from_utf8(ended.stderr).unwrap();
    let (grade, output) = output.split_once('\n').unwrap_or((&output, ""));
    (grade.to_owned(), output.trim_end().to_owned(), why)
}

fn restricted_worker(taken: &str, user: u32, command: &[&str]) -> (String, String, String) {
    worker(&["under", taken], user, command)
}

/// The prefix of the printed grade for full isolation. This prefix matches whether or not the sandbox has a cgroup.
const FULL: &str = "Namespaces Full";
/// The output of the final run in each sandbox, which shows that the sandbox still works.
const STILL_WORKS: &str = "15";

#[test]
fn root_without_user_namespaces_keeps_full_isolation() {
    if !host_is_unrestricted() {
        return;
    }
    for way in [&["under", "users"][..], &["within-own-users"]] {
        let (grade, output, why) = worker(way, ROOT, &["rights"]);
        assert!(grade.starts_with(FULL), "{way:?}: {grade}: {why}");
        let (user, rest) = output.split_once(',').unwrap();
        assert!(!["user 0", "user 65533"].contains(&user), "{way:?}: {output}");
        assert_eq!(
            rest.split_once(',').unwrap().1,
            format!(" pid above 1 true, no_new_privs 1, capabilities 0, bounding 0\n{STILL_WORKS}"),
            "{way:?}"
        );
        assert!(why.contains("make a user namespace"), "{way:?}: {why}");
        let (_, output, _) = worker(way, ROOT, &["see", "/etc/passwd", "/proc/1", "/usr/lib"]);
        assert_eq!(output, format!("[\"/usr/lib\"]\n{STILL_WORKS}"), "{way:?}");
        // The init can empty and restore the scratch space even though it runs as neither root nor the program's user.
        let (_, output, _) = worker(way, ROOT, &["spoil"]);
        assert_eq!(output, format!("spoilt\n{STILL_WORKS}"), "{way:?}");
    }
}

#[test]
fn forked_programs_are_limited_in_every_sandbox_kind() {
    if !host_is_unrestricted() {
        return;
    }
    for (taken, user) in [("nothing", ROOT), ("users", ROOT), ("nothing", USER)] {
        let ended = Command::new(probe_path())
            .args(["serve-under", taken, &user.to_string()])
            .output()
            .unwrap();
        let of_a_server = ["1: false", "2: true", "stack 256 MiB, cpu 3 s, core 1"];
        let expected = [&of_a_server[..], &of_a_server, &["Namespaces"]].concat();
        let output = String::from_utf8(ended.stdout).unwrap();
        let why = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(
            output.lines().collect::<Vec<_>>(),
            expected,
            "{taken} of {user}: {why}"
        );
    }
}

#[test]
fn sandbox_does_not_change_hosts_user_namespace_limit() {
    if !host_is_unrestricted() {
        return;
    }
    let bound = || std::fs::read_to_string("/proc/sys/user/max_user_namespaces").unwrap();
    let before = bound();
    for taken in ["nothing", "users"] {
        restricted_worker(taken, ROOT, &["echo"]);
        assert_eq!(bound(), before, "{taken}");
    }
}

#[test]
fn landlock_and_filter_confine_programs_without_namespaces() {
    if !host_is_unrestricted() {
        return;
    }
    let ways = [
        (&["under", "docker"][..], ROOT),
        (&["under", "docker"], USER),
        (&["under", "mounts"], ROOT),
        (&["under", "mounts"], USER),
        (&["under", "users"], USER),
        (&["within-own-users"], USER),
    ];
    for (way, user) in ways {
        let case = format!("{way:?} of {user}");
        let output = |command: &[&str]| {
            let (grade, output, why) = worker(way, user, command);
            assert_eq!(grade, "Limits Partial", "{case}: {why}");
            let output = output.strip_suffix(STILL_WORKS);
            output
                .unwrap_or_else(|| panic!("{case}: the sandbox does not work: {why}"))
                .trim_end()
                .to_owned()
        };
        assert_eq!(output(&["calls"]), FILTERED, "{case}");
        assert_eq!(
            output(&["open", "/etc/passwd", "/proc/self/status", "/", "/usr/lib"]),
            r#"["/usr/lib"]"#,
            "{case}"
        );
        assert_eq!(
            output(&["write", "/", "/tmp", "/var/tmp", "/dev/shm", "/usr/lib", "."]),
            r#"["."]"#,
            "{case}"
        );
        assert_eq!(output(&["devices"]), "fifo\nzero 0", "{case}");
        // The program cannot signal the init or the worker, even if it runs as the same user as they do.
        assert_eq!(output(&["kill-all"]), "alive", "{case}");
        assert_eq!(output(&["spoil"]), "spoilt", "{case}");
        let rights = output(&["rights"]);
        assert!(
            rights.ends_with("no_new_privs 1, capabilities 0, bounding 0") || user == USER,
            "{case}: {rights}"
        );
        if user == ROOT {
            assert!(!rights.starts_with("user 0,"), "{case}: {rights}");
        }
    }
}

#[test]
fn sandboxes_without_namespaces_use_distinct_users() {
    if !host_is_unrestricted() {
        return;
    }
    let user = || {
        let (_, output, _) = restricted_worker("docker", ROOT, &["rights"]);
        output.split_once(',').unwrap().0.to_owned()
    };
    assert_ne!(user(), user());
}

#[test]
fn missing_layer_lowers_the_isolation_grade() {
    if !host_is_unrestricted() {
        return;
    }
    for (taken, user, grade, why) in [
        ("seccomp", ROOT, "Namespaces Partial", "system-call filter: "),
        ("seccomp", USER, "Namespaces Partial", "system-call filter: "),
        // On a kernel without Landlock, namespaces provide the same protection.
        ("landlock", ROOT, FULL, ""),
        ("landlock", USER, FULL, ""),
        ("docker-and-seccomp", USER, "Limits None", "system-call filter: "),
        (
            "docker-and-landlock",
            ROOT,
            "Limits None",
            "make a pid namespace: ",
        ),
        (
            "docker-and-landlock",
            USER,
            "Limits None",
            "make a user namespace: ",
        ),
    ] {
        let (found, output, reason) = restricted_worker(taken, user, &["echo"]);
        assert!(found.starts_with(grade), "{taken} as {user}: {found}: {reason}");
        assert_eq!(output, format!("{STILL_WORKS}{STILL_WORKS}"), "{taken} as {user}");
        assert!(reason.contains(why), "{taken} as {user}: {reason}");
        let (_, output, reason) = restricted_worker(taken, user, &["sibling"]);
        assert_eq!(
            output,
            format!("done\n{STILL_WORKS}"),
            "{taken} as {user}: {reason}"
        );
    }
}

#[test]
fn older_kernel_gets_read_only_submounts_and_no_system_files_in_proc() {
    if !(host::is_root() && host::has_sandbox_for_ordinary_user() && allows_proc()) {
        return;
    }
    // A user namespace may not lift the host's `noexec`, and the table of mounts escapes the space.
    let (outer, inner) = ("/usr/lib/locale", "/usr/lib/locale/a b");
    if !Need::HOST.check(
        std::path::Path::new(outer).is_dir(),
        &format!("`{outer}` is missing"),
    ) {
        return;
    }
    let script = format!(
        "mount -t tmpfs none {outer} && mkdir '{inner}' && mount -t tmpfs -o noexec,noatime none '{inner}' && \
         exec setarch --uname-2.6 \"$0\" under newer-calls \"$@\""
    );
    for user in [ROOT, USER] {
        for (command, expected) in [
            (&["write", outer, inner, "/", "."][..], r#"["."]"#),
            (
                &["see", inner, "/proc/1", "/proc/sys/kernel", "/dev/fd/0"],
                r#"["/usr/lib/locale/a b", "/dev/fd/0"]"#,
            ),
            (&["read", "/proc/version"], ""),
        ] {
            let mut worker = Command::new("unshare");
            worker.args(["--mount", "sh", "-c", &script, probe_path(), &user.to_string()]);
            let ended = worker.args(command).output().unwrap();
            let output = String::from_utf8_lossy(&ended.stdout);
            assert!(output.starts_with(FULL), "{user}: {ended:?}");
            assert_eq!(
                Vec::from_iter(output.lines().skip(1)),
                [expected, STILL_WORKS],
                "{user}: {ended:?}"
            );
        }
    }
}

/// The control experiment for the seccomp filter test. It shows that the filter is what causes the expected results.
#[test]
fn same_syscalls_are_not_blocked_without_filter() {
    if !host_is_unrestricted() {
        return;
    }
    let (_, output, _) = restricted_worker("seccomp", USER, &["calls"]);
    let as_filtered: Vec<_> = output
        .lines()
        .filter(|line| FILTERED.lines().any(|other| other == *line))
        .collect();
    assert_eq!(as_filtered, ["pipe done", "thread done"]);
}

#[test]
fn sandbox_without_namespaces_survives_fork_bomb() {
    if !host_is_unrestricted() {
        return;
    }
    for user in [ROOT, USER] {
        let (grade, output, why) = restricted_worker("docker", user, &["bomb"]);
        assert_eq!(
            (grade.as_str(), output.as_str()),
            ("Limits Partial", STILL_WORKS),
            "{why}"
        );
        assert!(why.contains("crossed: Some("), "{why}");
    }
}
