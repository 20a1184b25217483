//! The helper program for `tests/sandbox`. It can act as a sandbox's entry point, a sandboxed program, a fork server,
//! or a worker that owns a sandbox.
//!
//! The first argument selects a command. The result is printed to stdout, where the test checks it. The real worker
//! does not use this program.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod poorer_host;
mod server;
mod worker;

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use poorer_host::{run_in_user_namespace, run_restricted, serve_restricted};
use roundhouse_sandbox::enter_if_sandbox;

/// Timeout for a connection attempt that is expected to fail.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

fn main() {
    enter_if_sandbox();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let command: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match command.as_slice() {
        ["serve", holds] => server::serve(holds),
        ["hold"] => worker::hold(),
        ["hold-without-namespaces"] => worker::hold_without_namespaces(),
        ["in-sandbox", command @ ..] => worker::in_sandbox(command),
        ["many", count] => worker::many(count.parse().unwrap()),
        ["many-forks", count] => worker::many_forks(count.parse().unwrap()),
        ["serve-as-any-user"] => worker::serve_as_any_user(),
        command => perform(command),
    }
}

/// Runs a command, acting as a sandboxed program.
fn perform(command: &[&str]) {
    match command {
        ["nothing"] => {}
        ["echo"] => {
            io::copy(&mut io::stdin(), &mut io::stdout()).unwrap();
        }
        ["exit", status] => {
            print("left");
            // SAFETY: `_exit` accepts any status.
            unsafe { libc::_exit(status.parse().unwrap()) }
        }
        ["abort"] => std::process::abort(),
        ["spin"] => loop {
            std::hint::spin_loop();
        },
        ["sleep"] => wait_for_ever(),
        ["deadlock"] => drop(std::thread::spawn(wait_for_ever).join()),
        ["stop"] => signal(0, libc::SIGSTOP),
        ["flood"] => flood(io::stdout()),
        ["flood-errors"] => flood(io::stderr()),
        ["write-much", mebibytes] => {
            for _ in 0..mebibytes.parse::<u32>().unwrap() {
                io::stdout().write_all(&vec![b'x'; 1 << 20]).unwrap();
            }
        }
        ["bomb"] => loop {
            fork();
        },
        ["daemon"] => {
            if fork() == 0 {
                wait_for_ever();
            }
            print("done");
        }
        ["sibling"] => {
            let flags = (libc::CLONE_PARENT | libc::SIGCHLD) as libc::c_ulong;
            // SAFETY: with no new stack and no pointer arguments, this is a plain fork, and the process is
            // single-threaded.
            if unsafe { libc::syscall(libc::SYS_clone, flags, 0, 0, 0, 0) } == 0 {
                wait_for_ever();
            }
            print("done");
        }
        ["fork-once"] => {
            let child = fork();
            if child != 0 {
                print(&(child > 0).to_string());
            }
        }
        ["daemon-and-wait"] => {
            fork();
            wait_for_ever();
        }
        ["children-spin", count] => {
            for _ in 0..count.parse::<u32>().unwrap() {
                if fork() == 0 {
                    loop {
                        std::hint::spin_loop();
                    }
                }
            }
            wait_for_ever();
        }
        ["children-fill", count, mebibytes] => {
            for _ in 0..count.parse::<u32>().unwrap() {
                if fork() == 0 {
                    fill(mebibytes.parse().unwrap());
                    wait_for_ever();
                }
            }
            wait_for_ever();
        }
        ["fill-scratch"] => {
            let mut file = fs::File::create("filling").unwrap();
            let piece = [1; 1 << 20];
            let error = (0..1 << 20).find_map(|_| file.write_all(&piece).err());
            print(&format!("{:?}", error.map(|error| error.kind())));
        }
        ["rename"] => {
            fs::write("old", "text").unwrap();
            fs::rename("old", "new").unwrap();
            print(&fs::read_to_string("new").unwrap());
        }
        ["fill", mebibytes] => {
            fill(mebibytes.parse().unwrap());
            print("filled");
        }
        ["fill-and-sleep", mebibytes] => {
            fill(mebibytes.parse().unwrap());
            wait_for_ever();
        }
        ["connect", address] => {
            let address: SocketAddr = address.parse().unwrap();
            print(match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
                Ok(_) => "connected",
                Err(_) => "unreachable",
            });
        }
        ["see", paths @ ..] => {
            let seen: Vec<_> = paths
                .iter()
                .filter(|path| fs::symlink_metadata(path).is_ok())
                .collect();
            print(&format!("{seen:?}"));
        }
        ["write", paths @ ..] => {
            let written: Vec<_> = paths
                .iter()
                .filter(|path| fs::write(PathBuf::from(path).join("written"), "x").is_ok())
                .collect();
            print(&format!("{written:?}"));
        }
        ["write-over", path] => {
            let kind = fs::OpenOptions::new()
                .write(true)
                .open(path)
                .map_err(|error| error.kind());
            print(&format!("{kind:?}"));
        }
        ["spoil"] => {
            // These operations are ordered to do the most damage if the program owns the directory.
            let _ = fs::remove_file("probe");
            let _ = fs::rename("probe", "/tmp/probe");
            let _ = fs::create_dir_all("a/b/c");
            let _ = fs::write("a/b/c/file", "x");
            let _ = fs::write("/tmp/file", "x");
            let _ = fs::set_permissions("a", std::os::unix::fs::PermissionsExt::from_mode(0o000));
            let _ = fs::set_permissions("/tmp", std::os::unix::fs::PermissionsExt::from_mode(0o000));
            let _ = fs::set_permissions(".", std::os::unix::fs::PermissionsExt::from_mode(0o000));
            print("spoilt");
        }
        ["spoil-input"] => {
            // SAFETY: these calls take only integers, apart from a static C string that is only read.
            unsafe {
                libc::ftruncate(0, 0);
                libc::pwrite(0, c"9".as_ptr().cast(), 1, 0);
                libc::lseek(0, 3, libc::SEEK_SET);
            }
            print("tried");
        }
        ["rights"] => print_privileges(),
        ["unshare"] => {
            for (name, flags) in [
                ("user", libc::CLONE_NEWUSER),
                ("mount", libc::CLONE_NEWNS),
                ("net", libc::CLONE_NEWNET),
            ] {
                // SAFETY: `unshare` takes no pointers.
                if unsafe { libc::unshare(flags) } == 0 {
                    print(name);
                }
            }
            print("end");
        }
        ["shared-memory"] => {
            // SAFETY: `shmget` takes no pointers.
            let id = unsafe { libc::shmget(libc::IPC_PRIVATE, 4096, libc::IPC_CREAT | 0o600) };
            print(if id == -1 { "refused" } else { "made" });
        }
        ["kill-all"] => {
            for pid in [-1].into_iter().chain(1..50) {
                // SAFETY: `getpid` has no preconditions.
                if pid != unsafe { libc::getpid() } {
                    signal(pid, libc::SIGKILL);
                }
            }
            print("alive");
        }
        ["squeeze-init"] => {
            let one = libc::rlimit {
                rlim_cur: 1,
                rlim_max: 1,
            };
            // SAFETY: the new limit is only read, and the old limit pointer is null.
            let done = unsafe { libc::prlimit(1, libc::RLIMIT_NOFILE, &raw const one, std::ptr::null_mut()) };
            print(if done == 0 { "squeezed" } else { "refused" });
        }
        ["open-files"] => {
            // SAFETY: `fcntl` with `F_GETFD` takes no pointers.
            let open: Vec<_> = (0..256)
                .filter(|fd| unsafe { libc::fcntl(*fd, libc::F_GETFD) } != -1)
                .collect();
            print(&format!("{open:?}"));
        }
        ["where"] => print(&format!(
            "{:?}",
            std::env::current_dir().map_err(|error| error.kind())
        )),
        ["environment"] => {
            let names: Vec<_> = std::env::vars_os().map(|(name, _)| name).collect();
            print(&format!("{names:?}"));
        }
        ["signals"] => {
            // SAFETY: all-zero bytes are a valid `sigaction` and `sigset_t`, and both are valid for writes.
            let (pipe, blocked) = unsafe {
                let mut action: libc::sigaction = std::mem::zeroed();
                let mut mask: libc::sigset_t = std::mem::zeroed();
                libc::sigaction(libc::SIGINT, std::ptr::null(), &raw mut action);
                libc::sigprocmask(libc::SIG_BLOCK, std::ptr::null(), &raw mut mask);
                let blocked = (1..64)
                    .filter(|signal| libc::sigismember(&raw const mask, *signal) == 1)
                    .count();
                (action.sa_sigaction == libc::SIG_DFL, blocked)
            };
            print(&format!("default {pipe}, blocked {blocked}"));
        }
        ["count"] => {
            static RUNS: AtomicU32 = AtomicU32::new(0);
            print(&(RUNS.fetch_add(1, Ordering::SeqCst) + 1).to_string());
        }
        ["self"] => {
            // SAFETY: these calls take no pointers.
            let (pid, session, parent) = unsafe { (libc::getpid(), libc::getsid(0), libc::getppid()) };
            let leads = session == pid;
            print(&format!(
                "pid above 1 {}, leads its session {leads}, parent {parent}",
                pid > 1
            ));
        }
        ["limits"] => {
            let soft = |resource| {
                let mut limit = libc::rlimit {
                    rlim_cur: 0,
                    rlim_max: 0,
                };
                // SAFETY: `limit` is valid for writes.
                assert_eq!(unsafe { libc::getrlimit(resource, &raw mut limit) }, 0);
                limit.rlim_cur
            };
            // The init process sets the CPU limit shortly after the fork, so wait until the limit is set.
            while soft(libc::RLIMIT_CPU) == libc::RLIM_INFINITY {
                std::thread::yield_now();
            }
            print(&format!(
                "stack {} MiB, cpu {} s, core {}",
                soft(libc::RLIMIT_STACK) >> 20,
                soft(libc::RLIMIT_CPU),
                soft(libc::RLIMIT_CORE),
            ));
        }
        ["pid"] => print(&std::process::id().to_string()),
        ["trace-all"] => {
            let traced: Vec<i32> = (1..50)
                .filter(|pid| {
                    let none = std::ptr::null_mut::<libc::c_void>();
                    // SAFETY: this only attaches to another process, and both pointer arguments are null.
                    unsafe { libc::ptrace(libc::PTRACE_SEIZE, *pid, none, none) == 0 }
                })
                .collect();
            print(&format!("{traced:?}"));
        }
        ["reopen"] => reopen(),
        ["spoil-named-input"] => {
            for truncated in [false, true] {
                let mut options = fs::OpenOptions::new();
                if let Ok(mut input) = options.write(true).truncate(truncated).open("/dev/stdin") {
                    let _ = (input.write(b"9"), input.set_len(0), input.set_len(9));
                }
            }
            print("tried");
        }
        ["links", paths @ ..] => {
            let ends: Vec<_> = paths.iter().map(|path| fs::read_link(path).unwrap()).collect();
            print(&format!("{ends:?}"));
        }
        ["list", path] => {
            let mut names: Vec<_> = fs::read_dir(path)
                .unwrap()
                .map(|entry| entry.unwrap().file_name())
                .collect();
            names.sort();
            print(&format!("{names:?}"));
        }
        ["read", path] => print(&fs::read_to_string(path).unwrap()),
        ["orphans-spin", milliseconds] => {
            // Each orphan exits before the next one starts, so only the process that reaps them can account for their
            // CPU time.
            loop {
                orphan(|| spin_for(Duration::from_millis(milliseconds.parse().unwrap())));
            }
        }
        ["calls"] => calls(),
        ["open", paths @ ..] => {
            let opened: Vec<_> = paths.iter().filter(|path| fs::File::open(path).is_ok()).collect();
            print(&format!("{opened:?}"));
        }
        ["talk"] => pass_file_to_child(),
        ["devices"] => devices(),
        ["under", taken, user, command @ ..] => run_restricted(taken, user.parse().unwrap(), command),
        ["serve-under", taken, user] => serve_restricted(taken, user.parse().unwrap()),
        ["within-own-users", user, command @ ..] => run_in_user_namespace(user.parse().unwrap(), command),
        other => panic!("unknown command: {other:?}"),
    }
}

fn print(text: &str) {
    let mut out = io::stdout();
    writeln!(out, "{text}").unwrap();
    out.flush().unwrap();
}

/// Opens the standard streams by path, and prints the input read from stdin.
fn reopen() {
    let named = |name: &str| fs::read_to_string(name).map_err(|error| error.kind());
    let inputs = ["/dev/stdin", "/proc/self/fd/0", "/dev/fd/0"].map(named);
    let write = |name: &str, text: String| fs::write(name, text).map_err(|error| error.kind());
    let errors = write("/dev/stderr", "written".to_owned());
    let output = write("/dev/stdout", format!("{inputs:?} {errors:?}\n"));
    if output.is_err() {
        print(&format!("{output:?}"));
    }
}

fn fork() -> i32 {
    // SAFETY: this program is single-threaded.
    unsafe { libc::fork() }
}

/// Runs `work` in an orphaned process and waits for that process to exit.
fn orphan(work: impl FnOnce()) {
    let (mut end, held) = io::pipe().unwrap();
    let child = fork();
    if child == 0 {
        if fork() == 0 {
            work();
        }
        // SAFETY: `_exit` accepts any status.
        unsafe { libc::_exit(0) }
    }
    drop(held);
    // SAFETY: `waitpid` accepts a null status pointer.
    unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) };
    // The orphan holds the last write end of the pipe, so EOF means that the orphan has exited.
    end.read_to_end(&mut Vec::new()).unwrap();
}

fn spin_for(time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        std::hint::spin_loop();
    }
}

/// Returns the commands whose output is the same in every sandbox.
fn portable_commands() -> [&'static str; 5] {
    ["self", "count", "open-files", "kill-all", "daemon"]
}

fn signal(pid: i32, signal: i32) {
    // SAFETY: `kill` takes no pointers.
    unsafe { libc::kill(pid, signal) };
}

fn wait_for_ever() -> ! {
    loop {
        // SAFETY: `pause` has no preconditions.
        unsafe { libc::pause() };
    }
}

fn flood(mut to: impl Write) {
    let piece = [b'x'; 65_536];
    while to.write_all(&piece).is_ok() {}
}

fn fill(mebibytes: usize) {
    let mut block = vec![0u8; mebibytes << 20];
    for at in (0..block.len()).step_by(4096) {
        block[at] = 1;
    }
    std::hint::black_box(&block);
    std::mem::forget(block);
}

/// Prints this process's user, group and capabilities. Uses only system calls, because files in `/proc` cannot be
/// opened.
fn print_privileges() {
    // SAFETY: these calls take no pointers.
    let (user, group, pid, no_new_privileges) = unsafe {
        (
            libc::getuid(),
            libc::getgid(),
            libc::getpid(),
            libc::prctl(libc::PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0),
        )
    };
    let header: [u32; 2] = [0x2008_0522, 0];
    let mut sets = [[u32::MAX; 3]; 2];
    // SAFETY: version 3 of `capget` writes two structs of three integers each, which fit in `sets`.
    unsafe { libc::syscall(libc::SYS_capget, header.as_ptr(), sets.as_mut_ptr()) };
    // SAFETY: this `prctl` operation takes no pointers.
    let bounding = (0..64).filter(|bit| unsafe { libc::prctl(libc::PR_CAPBSET_READ, *bit, 0, 0, 0) } == 1);
    print(&format!(
        "user {user}, group {group}, pid above 1 {}, no_new_privs {no_new_privileges}, capabilities {}, bounding {}",
        pid > 1,
        sets.iter().flatten().map(|set| u64::from(*set)).sum::<u64>(),
        bounding.count()
    ));
}

/// Prints the results of the system calls that the seccomp filter blocks or modifies.
fn calls() {
    let report = |name: &str, result: libc::c_long| {
        let error = match result {
            -1 => match io::Error::last_os_error().raw_os_error() {
                Some(libc::EPERM) => "EPERM".to_owned(),
                Some(libc::ENOSYS) => "ENOSYS".to_owned(),
                Some(libc::EINVAL) => "EINVAL".to_owned(),
                other => format!("{other:?}"),
            },
            _ => "done".to_owned(),
        };
        print(&format!("{name} {error}"));
    };
    let mut pair = [0; 2];
    let mut room = [0u8; 256];
    let at = room.as_mut_ptr();
    // SAFETY: all arguments are integers, C strings, or buffers that are large enough for what the kernel writes.
    unsafe {
        for (name, family) in [
            ("unix", libc::AF_UNIX),
            ("inet", libc::AF_INET),
            ("netlink", libc::AF_NETLINK),
            ("vsock", libc::AF_VSOCK),
            ("alg", libc::AF_ALG),
        ] {
            report(name, libc::socket(family, libc::SOCK_DGRAM, 0).into());
        }
        let datagrams = libc::socketpair(libc::AF_UNIX, libc::SOCK_DGRAM, 0, pair.as_mut_ptr());
        report("datagram pair", datagrams.into());
        report("memfd", libc::syscall(libc::SYS_memfd_create, c"x".as_ptr(), 0));
        report("clone3", libc::syscall(libc::SYS_clone3, at, 0));
        report("personality", libc::personality(0x0040_0000).into());
        report("keyring", libc::syscall(libc::SYS_keyctl, 0, -3, 0));
        report("userfaultfd", libc::syscall(libc::SYS_userfaultfd, 1));
        report("io_uring", libc::syscall(libc::SYS_io_uring_setup, 1, at));
        report("ptrace", libc::ptrace(libc::PTRACE_TRACEME, 0, 0, 0));
        let pid = libc::getpid();
        report("kcmp", libc::syscall(libc::SYS_kcmp, pid, pid, 0, 0, 1));
        report("affinity", libc::sched_setaffinity(0, 128, at.cast()).into());
        report(
            "subreaper",
            libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0).into(),
        );
        report("sync", libc::syscall(libc::SYS_sync));
        report("unshare", libc::unshare(libc::CLONE_NEWUSER).into());
        report("pipe", libc::mkfifo(c"pipe".as_ptr(), 0o600).into());
        let threads = std::thread::spawn(|| 1).join().unwrap();
        report("thread", threads);
    }
}

/// Passes a file descriptor to a child over a socket, as process pools do.
fn pass_file_to_child() {
    use rustix::net::{
        AddressFamily, RecvAncillaryBuffer, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
        SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
    };
    let (ours, theirs) = socketpair(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )
    .unwrap();
    if fork() == 0 {
        let mut space = [std::mem::MaybeUninit::uninit(); 256];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut bytes = [0; 8];
        let mut pieces = [io::IoSliceMut::new(&mut bytes)];
        recvmsg(&theirs, &mut pieces, &mut control, RecvFlags::empty()).unwrap();
        for message in control.drain() {
            if let rustix::net::RecvAncillaryMessage::ScmRights(files) = message {
                files.for_each(|file| {
                    rustix::io::write(file, b"passed\n").unwrap();
                });
            }
        }
        return;
    }
    let mut space = [std::mem::MaybeUninit::uninit(); 256];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let output = io::stdout();
    let files = [output.as_fd()];
    assert!(control.push(SendAncillaryMessage::ScmRights(&files)));
    sendmsg(&ours, &[io::IoSlice::new(b"x")], &mut control, SendFlags::empty()).unwrap();
    // SAFETY: `wait` accepts a null status pointer.
    unsafe { libc::wait(std::ptr::null_mut()) };
}

/// Prints which kinds of special files can be created, then tries to use the existing devices.
fn devices() {
    for (name, kind) in [
        ("block", libc::S_IFBLK),
        ("character", libc::S_IFCHR),
        ("fifo", libc::S_IFIFO),
    ] {
        let path = std::ffi::CString::new(name).unwrap();
        // SAFETY: the path is a valid C string. Device 1:3 is `/dev/null`.
        if unsafe { libc::mknod(path.as_ptr(), kind | 0o600, libc::makedev(1, 3)) } == 0 {
            print(name);
        }
    }
    fs::write("/dev/null", "x").unwrap();
    let mut byte = [1];
    fs::File::open("/dev/zero")
        .unwrap()
        .read_exact(&mut byte)
        .unwrap();
    print(&format!("zero {}", byte[0]));
}
