//! Simulates a worker on a restricted host: drops privileges, then creates a sandbox and runs a command in it.
//!
//! The arguments name the privileges to drop, the user to run as, and the command. The sandbox's isolation grade and
//! the command's output are printed to stdout, and diagnostics to stderr.

use std::fs;
use std::io::{self, Write};
use std::os::fd::AsFd;

use roundhouse_sandbox::{ProcessStart, RunContinuation, RunLimits, RunParameters, Sandbox, seal};

use crate::worker::{LIMITS, config, limits_of_forks};
use crate::{fork, print};

/// Switches to `user`, drops privileges, and runs a command in a sandbox.
pub(crate) fn run_restricted(taken: &str, user: u32, command: &[&str]) {
    become_user(user);
    restrict_system_calls(taken);
    worker(command);
}

/// Switches to `user`, drops privileges, and prints the limits of processes forked by the fork servers.
pub(crate) fn serve_restricted(taken: &str, user: u32) {
    become_user(user);
    restrict_system_calls(taken);
    limits_of_forks();
}

/// Creates a sandbox and runs a command in it. Prints the sandbox's isolation grade and the command's output.
fn worker(command: &[&str]) {
    let started = Sandbox::start(&config());
    let mut sandbox = match started {
        Ok(sandbox) => sandbox,
        Err(error) => return print(&format!("{error}")),
    };
    let containment = sandbox.containment();
    print(&format!("{:?} {:?}", containment.level, containment.grade()));
    eprintln!("{containment:?}");
    sandbox
        .load("probe", &fs::read("/proc/self/exe").unwrap())
        .unwrap();
    let stdin = seal(b"15").unwrap();
    let command: Vec<String> = ["./probe"]
        .iter()
        .chain(command)
        .map(|word| (*word).to_owned())
        .collect();
    let echo = ["./probe".to_owned(), "echo".to_owned()];
    for argv in [command.as_slice(), &echo] {
        let stdin = roundhouse_sandbox::reopen(stdin.as_fd()).unwrap();
        let run = RunParameters {
            start: ProcessStart::Execute(argv),
            stdin: stdin.as_fd(),
            limits: RunLimits {
                cpu_ms: 2_000,
                wall_ms: 10_000,
                ..LIMITS
            },
        };
        let end = sandbox.run(&run, &mut |piece| {
            io::stdout().write_all(piece).unwrap();
            RunContinuation::Continue
        });
        let end = end.unwrap();
        eprintln!("{end:?}\n{}", String::from_utf8_lossy(&end.stderr_tail));
    }
    print("");
}

fn become_user(user: u32) {
    if user == 0 {
        return;
    }
    // SAFETY: these calls take only integers and an empty group list. Without `PR_SET_DUMPABLE`, root would own
    // `/proc/self`.
    unsafe {
        assert_eq!(libc::setgroups(0, std::ptr::null()), 0);
        assert_eq!(libc::setresgid(user, user, user), 0);
        assert_eq!(libc::setresuid(user, user, user), 0);
        assert_eq!(libc::prctl(libc::PR_SET_DUMPABLE, 1, 0, 0, 0), 0);
    }
}

/// Makes the kernel reject certain system calls, as a container engine or a hardened host does.
fn restrict_system_calls(taken: &str) {
    use libc::*;
    let namespaces = [SYS_unshare, SYS_setns];
    let mounts = [
        SYS_mount,
        SYS_umount2,
        SYS_fsopen,
        SYS_fsmount,
        SYS_open_tree,
        SYS_move_mount,
        SYS_mount_setattr,
        SYS_pivot_root,
    ];
    let landlock = [
        SYS_landlock_create_ruleset,
        SYS_landlock_add_rule,
        SYS_landlock_restrict_self,
    ];
    let refused = |calls: &[c_long]| calls.iter().map(|call| (*call, EPERM)).collect::<Vec<_>>();
    let absent = |calls: &[c_long]| calls.iter().map(|call| (*call, ENOSYS)).collect::<Vec<_>>();
    // The blocked calls with their error codes, and the namespace flags that `clone` and `unshare` reject.
    let (calls, flags) = match taken {
        "nothing" => (Vec::new(), 0),
        "users" => (absent(&[SYS_clone3]), CLONE_NEWUSER),
        "mounts" => (refused(&mounts), 0),
        // Docker's default seccomp profile for a container without CAP_SYS_ADMIN.
        "docker" => (
            [refused(&namespaces), refused(&mounts), absent(&[SYS_clone3])].concat(),
            0x7e02_0000,
        ),
        "landlock" => (absent(&landlock), 0),
        "newer-calls" => ([absent(&landlock), absent(&[SYS_mount_setattr])].concat(), 0),
        "seccomp" => (refused(&[SYS_seccomp]), 0),
        "docker-and-landlock" => (
            [refused(&namespaces), refused(&mounts), absent(&landlock)].concat(),
            0,
        ),
        "docker-and-seccomp" => (
            [refused(&namespaces), refused(&mounts), refused(&[SYS_seccomp])].concat(),
            0,
        ),
        other => panic!("unknown privileges: {other}"),
    };
    let step = |code: u32, k: u32, jt, jf| sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |at| step(BPF_LD | BPF_W | BPF_ABS, at, 0, 0);
    let error = |errno: i32| step(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | errno as u32, 0, 0);
    let mut program = vec![load(0)];
    for (call, errno) in calls {
        program.extend([step(BPF_JMP | BPF_JEQ | BPF_K, call as u32, 0, 1), error(errno)]);
    }
    program.extend([
        step(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone as u32, 1, 0),
        step(BPF_JMP | BPF_JEQ | BPF_K, SYS_unshare as u32, 0, 3),
        load(16),
        step(BPF_JMP | BPF_JSET | BPF_K, flags as u32, 0, 1),
        error(EPERM),
        step(BPF_RET | BPF_K, SECCOMP_RET_ALLOW, 0, 0),
    ]);
    let program = sock_fprog {
        len: program.len() as u16,
        filter: program.as_mut_ptr(),
    };
    // SAFETY: `program` is valid during the call, and the kernel copies the instructions.
    unsafe {
        assert_eq!(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
        assert_eq!(
            syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &raw const program),
            0
        );
    }
}

/// Runs a command in a sandbox, inside a user namespace that forbids nested user namespaces. If `user` is 0, the
/// namespace maps all users. Otherwise it maps only `user`, who becomes root in the namespace.
pub(crate) fn run_in_user_namespace(user: u32, command: &[&str]) {
    become_user(user);
    let map = match user {
        0 => "0 0 4294967295".to_owned(),
        user => format!("0 {user} 1"),
    };
    let (ready, made) = rustix::pipe::pipe().unwrap();
    let (mapped, done) = rustix::pipe::pipe().unwrap();
    let child = fork();
    if child == 0 {
        // SAFETY: `unshare` takes no pointers.
        assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWUSER) }, 0);
        rustix::io::write(&made, b"x").unwrap();
        rustix::io::read(&mapped, &mut [0]).unwrap();
        fs::write("/proc/sys/user/max_user_namespaces", "0").unwrap();
        return worker(command);
    }
    rustix::io::read(&ready, &mut [0]).unwrap();
    for (file, text) in [("setgroups", "deny"), ("uid_map", &map), ("gid_map", &map)] {
        // When all users are mapped, leave `setgroups` enabled.
        if file != "setgroups" || user != 0 {
            fs::write(format!("/proc/{child}/{file}"), text).unwrap();
        }
    }
    rustix::io::write(&done, b"x").unwrap();
    // SAFETY: `wait` accepts a null status pointer.
    unsafe { libc::wait(std::ptr::null_mut()) };
}
