//! Thin wrappers for system calls that have no safe wrapper. This is the project's only `unsafe` code.
//!
//! Only sandbox processes fork through this module. They are single-threaded for their entire life
//! ([`crate::enter_if_sandbox`] is the first call in `main`), so running Rust code after a fork is sound. The
//! multithreaded worker calls nothing here except [`landlock_version`].

mod descriptors;
mod landlock;
mod loopback;
mod notifications;

use std::ffi::{CStr, CString};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::path::Path;
use std::ptr;
use std::sync::atomic::{AtomicU64, Ordering};

use libc::{c_char, c_int};
use rustix::mount::MountFlags;
use rustix::process::{Gid, Signal, Uid, set_parent_process_death_signal};
use rustix::thread::{
    CapabilitySet, CapabilitySets, LinkNameSpaceType, move_into_link_name_space, set_thread_res_gid,
    set_thread_res_uid,
};
use serde::{Deserialize, Serialize};

pub(crate) use descriptors::{DESCRIPTORS_MAX, close_inherited, close_others};
pub(crate) use landlock::{LandlockScope, landlock_allow, landlock_ruleset, landlock_version};
pub(crate) use loopback::enable_loopback;
pub(crate) use notifications::{
    CallOutcome, access_files_as, answer_call, confirm_call, give_file, receive_call,
};

use crate::filter::SeccompFilter;

/// Stack size for a child process until it calls `exec`. This is many times more than the child needs.
const CHILD_STACK_BYTES: usize = 64 << 10;

/// Before Linux 5.16, a filter without this flag slows its process down, to protect that process from side channels.
const FULL_SPEED: libc::c_ulong = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;

/// A process id in the caller's pid namespace.
pub(crate) type ProcessId = libc::pid_t;

/// Exits this process immediately, without running destructors.
pub(crate) fn exit_now(status: c_int) -> ! {
    // SAFETY: `_exit` accepts any status and does not return.
    unsafe { libc::_exit(status) }
}

/// Runs `child` in a new process, which exits with the status that `child` returns.
pub(crate) fn fork_into(child: impl FnOnce() -> c_int) -> io::Result<ProcessId> {
    // SAFETY: the calling process has one thread, so its memory is consistent and no lock is held in the child.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            let run = std::panic::AssertUnwindSafe(child);
            exit_now(std::panic::catch_unwind(run).unwrap_or(101))
        }
        pid => Ok(pid),
    }
}

/// Runs `work` in a new process, and waits for its result. Only the number of an error is passed back.
pub(crate) fn in_child(work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let child = fork_into(|| match work() {
        Ok(()) => 0,
        Err(error) => error.raw_os_error().unwrap_or(libc::EINVAL),
    })?;

    match wait_for(child, WaitMode::UntilOneEnds)? {
        WaitOutcome::Reaped(child) if libc::WIFEXITED(child.status) => {
            match libc::WEXITSTATUS(child.status) {
                0 => Ok(()),
                errno => Err(io::Error::from_raw_os_error(errno)),
            }
        }
        other => Err(io::Error::other(format!(
            "a helper process was killed: {other:?}"
        ))),
    }
}

/// Starts a new session. gVisor returns 0 instead of its id, which the safe wrapper does not allow for.
pub(crate) fn start_session() -> io::Result<()> {
    // SAFETY: the call has no arguments.
    check(unsafe { libc::setsid() }.into())
}

/// Resets all signals to their default action and unblocks them, because an executed program inherits both settings.
pub(crate) fn reset_signals() {
    for signal in 1..=64 {
        // SAFETY: `SIG_DFL` is a valid disposition. The call fails harmlessly for signals that cannot be changed.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }

    // SAFETY: a zeroed set is a valid argument for `sigemptyset`, and the mask is only read.
    unsafe {
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, ptr::null_mut());
    }
}

/// Duplicates `fd` onto descriptor `number`, which stays open across `exec`.
pub(crate) fn put_at(fd: BorrowedFd<'_>, number: c_int) -> io::Result<()> {
    // SAFETY: the arguments are plain integers, and nothing in this process owns descriptors 0, 1 or 2.
    check(unsafe { libc::dup2(fd.as_raw_fd(), number) }.into())
}

/// Adds the restrictions in `flags` to a mount and to all mounts below it. This needs Linux 5.12.
pub(crate) fn restrict_mount_tree(place: &Path, flags: MountFlags) -> io::Result<()> {
    let place = CString::new(place.as_os_str().as_encoded_bytes())?;
    let wanted = libc::mount_attr {
        attr_set: flags.bits().into(),
        attr_clr: 0,
        propagation: 0,
        userns_fd: 0,
    };

    // SAFETY: the path is a C string, and the struct is passed with its size.
    check(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            libc::AT_FDCWD,
            place.as_ptr(),
            libc::AT_RECURSIVE,
            &raw const wanted,
            size_of_val(&wanted),
        )
    })
}

/// Moves this process into new namespaces of the kinds in `flags` (`CLONE_NEW*`).
pub(crate) fn unshare(flags: c_int) -> io::Result<()> {
    // SAFETY: the argument is a plain integer with namespace flags only, never `CLONE_FILES` or `CLONE_VM`.
    check(unsafe { libc::unshare(flags) }.into())
}

/// Sets this process's effective and permitted capabilities to `kept`, and clears its inheritable capabilities.
pub(crate) fn set_capabilities(kept: CapabilitySet) -> io::Result<()> {
    let sets = CapabilitySets {
        effective: kept,
        permitted: kept,
        inheritable: CapabilitySet::empty(),
    };
    Ok(rustix::thread::set_capabilities(None, sets)?)
}

/// The restrictions that apply to a program in addition to namespaces and resource limits. Each restriction is present
/// only if the host supports it.
#[derive(Clone, Copy, Default)]
pub(crate) struct BorrowedConfinement<'a> {
    /// The Landlock ruleset.
    pub(crate) ruleset: Option<BorrowedFd<'a>>,
    pub(crate) filter: Option<&'a SeccompFilter>,
    /// The socket through which the init receives the filter's listener, if the init decides some calls.
    pub(crate) broker: Option<BorrowedFd<'a>>,
}

/// Confines this process irrevocably. The process must already have `no_new_privs` set.
pub(crate) fn confine(confinement: BorrowedConfinement<'_>) -> Result<(), (StartStep, c_int)> {
    if let Some(ruleset) = confinement.ruleset {
        // SAFETY: the arguments are plain integers.
        let done = unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), 0u32) };
        if done != 0 {
            return Err((StartStep::Landlock, errno()));
        }
    }

    let installed = match (confinement.filter, confinement.broker) {
        (None, _) => Ok(()),
        // gVisor refuses the flag.
        (Some(filter), None) => install_filter(filter, FULL_SPEED)
            .or_else(|_| install_filter(filter, 0))
            .map(drop),
        (Some(filter), Some(broker)) => install_brokered_filter(filter, broker),
    };
    installed.map_err(failed_at(StartStep::Filter))
}

fn install_brokered_filter(filter: &SeccompFilter, broker: BorrowedFd<'_>) -> io::Result<()> {
    let flags = FULL_SPEED | libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
    // From Linux 5.19 on, a signal need not interrupt a call that the init is already performing.
    let listener = install_filter(filter, flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV)
        .or_else(|_| install_filter(filter, flags))?;
    // SAFETY: the descriptor is new and has no other owner.
    let listener = unsafe { OwnedFd::from_raw_fd(listener) };
    crate::channel::send(broker, b"null", &[listener.as_fd()])
}

fn install_filter(filter: &SeccompFilter, flags: libc::c_ulong) -> io::Result<c_int> {
    let program = filter.program();
    let program = libc::sock_fprog {
        len: program.len() as libc::c_ushort,
        filter: program.as_ptr().cast_mut(),
    };

    // SAFETY: the kernel copies the instructions and writes nothing.
    let result = unsafe {
        libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            flags,
            &raw const program,
        )
    };
    check(result).map(|()| result as c_int)
}

/// Returns the total CPU time of a process's threads in microseconds, or `None` if the process does not exist.
pub(crate) fn cpu_of_process_us(pid: ProcessId) -> Option<u64> {
    // Compute the process's CPU clock id as clock_getcpuclockid(3) does, but without its extra system call.
    let clock: libc::clockid_t = (!pid << 3) | 2;
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid for writes, and the call fails if the clock does not exist.
    let result = unsafe { libc::clock_gettime(clock, &raw mut time) };
    (result == 0).then(|| time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1_000)
}

/// A child that has exited and been reaped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReapedChild {
    pub(crate) pid: ProcessId,
    pub(crate) status: c_int,
    /// CPU time of the child and all children that it waited for, in microseconds.
    pub(crate) cpu_us: u64,
    /// Peak resident size of the child or of any child that it waited for, in bytes.
    pub(crate) memory_bytes: u64,
}

/// The result of waiting for a child.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WaitOutcome {
    Reaped(ReapedChild),
    /// There are children, but none has exited.
    NoneEnded,
    NoChildren,
}

/// Reaps any child. `wait` controls whether the call blocks.
pub(crate) fn wait_any(wait: WaitMode) -> io::Result<WaitOutcome> {
    wait_for(-1, wait)
}

/// Reaps the child `pid`, or any child if `pid` is -1. `wait` controls whether the call blocks.
pub(crate) fn wait_for(pid: ProcessId, wait: WaitMode) -> io::Result<WaitOutcome> {
    let options = match wait {
        WaitMode::UntilOneEnds => libc::__WALL,
        WaitMode::NotAtAll => libc::__WALL | libc::WNOHANG,
    };

    loop {
        let mut status = 0;
        // SAFETY: all-zero is a valid `rusage`.
        let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
        // SAFETY: both pointers are valid for writes.
        let pid = unsafe { libc::wait4(pid, &raw mut status, options, &raw mut usage) };

        if pid > 0 {
            let microseconds = |time: libc::timeval| time.tv_sec as u64 * 1_000_000 + time.tv_usec as u64;
            return Ok(WaitOutcome::Reaped(ReapedChild {
                pid,
                status,
                cpu_us: microseconds(usage.ru_utime) + microseconds(usage.ru_stime),
                memory_bytes: (usage.ru_maxrss as u64) << 10,
            }));
        }
        if pid == 0 {
            return Ok(WaitOutcome::NoneEnded);
        }

        let error = io::Error::last_os_error();
        match error.raw_os_error() {
            Some(libc::ECHILD) => return Ok(WaitOutcome::NoChildren),
            Some(libc::EINTR) => {}
            _ => return Err(error),
        }
    }
}

/// Whether to block until a child exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitMode {
    UntilOneEnds,
    NotAtAll,
}

/// Sends a signal to the process `pid`, or to a process group if `pid` is negative.
pub(crate) fn signal(pid: ProcessId, signal: Signal) {
    // SAFETY: the arguments are plain integers. It is fine if the process no longer exists.
    unsafe { libc::kill(pid, signal.as_raw()) };
}

/// Atomically sends a signal to every process in this pid namespace except pid 1 and the caller, so that no process can
/// escape by forking. Returns whether there were any such processes, including unreaped ones.
pub(crate) fn signal_all_others(signal: Signal) -> bool {
    // SAFETY: the arguments are plain integers.
    unsafe { libc::kill(-1, signal.as_raw()) == 0 }
}

/// Blocks SIGCHLD and returns a signalfd that becomes readable when a child of this process exits.
pub(crate) fn child_exit_signalfd() -> io::Result<OwnedFd> {
    // SAFETY: a zeroed set is valid for writes, and `signalfd` returns a new descriptor that has no other owner.
    unsafe {
        let mut ends: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut ends);
        libc::sigaddset(&raw mut ends, libc::SIGCHLD);
        check(libc::sigprocmask(libc::SIG_BLOCK, &raw const ends, ptr::null_mut()).into())?;
        let file = libc::signalfd(-1, &raw const ends, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK);
        check(file.into())?;
        Ok(OwnedFd::from_raw_fd(file))
    }
}

/// Atomic integers in memory that a process shares with its forked children.
#[derive(Clone, Copy)]
pub(crate) struct SharedNumbers<const N: usize>(&'static [AtomicU64; N]);

impl<const N: usize> SharedNumbers<N> {
    /// Allocates the integers, initialized to zero.
    pub(crate) fn new() -> io::Result<Self> {
        // SAFETY: this creates a new anonymous mapping. It is page-aligned, zeroed and never unmapped, so it is valid
        // for `'static`.
        let page = unsafe {
            libc::mmap(
                ptr::null_mut(),
                size_of::<[AtomicU64; N]>(),
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_SHARED | libc::MAP_ANONYMOUS,
                -1,
                0,
            )
        };
        if page == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }

        // SAFETY: the mapping is valid as described above, and all access is atomic.
        Ok(Self(unsafe { &*page.cast::<[AtomicU64; N]>() }))
    }
}

impl<const N: usize> std::ops::Deref for SharedNumbers<N> {
    type Target = [AtomicU64; N];

    fn deref(&self) -> &Self::Target {
        self.0
    }
}

/// Shared memory in which a forked child reports why it could not execute its program.
#[derive(Clone, Copy)]
pub(crate) struct StartReport {
    shared: SharedNumbers<1>,
}

/// A setup step between `fork` and `exec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum StartStep {
    Session = 1,
    Files = 2,
    Limits = 3,
    Identity = 4,
    Capabilities = 5,
    Execute = 6,
    Namespace = 7,
    Landlock = 8,
    Filter = 9,
    Group = 10,
}

impl StartStep {
    /// A description of each step, indexed by its number.
    const NAMES: [&str; 11] = [
        "start it",
        "start a session",
        "put its files in place",
        "set its limits",
        "change the user",
        "drop capabilities",
        "execute it",
        "enter the programs' namespace",
        "confine it with Landlock",
        "filter its system calls",
        "put it into its control group",
    ];
}

impl StartReport {
    pub(crate) fn new() -> io::Result<Self> {
        let shared = SharedNumbers::new()?;
        Ok(Self { shared })
    }

    /// Returns and clears a child's report, which consists of a description of the failed step and the error.
    pub(crate) fn take(&self) -> Option<(&'static str, io::Error)> {
        let report = self.shared[0].swap(0, Ordering::SeqCst);
        if report == 0 {
            return None;
        }

        let step = (report >> 32) as usize;
        let errno = report as u32 as i32;
        let description = StartStep::NAMES.get(step).unwrap_or(&StartStep::NAMES[0]);
        Some((description, io::Error::from_raw_os_error(errno)))
    }

    fn put(&self, step: StartStep, errno: c_int) {
        let report = u64::from(step as u8) << 32 | u64::from(errno as u32);
        self.shared[0].store(report, Ordering::SeqCst);
    }
}

/// A null-terminated array of string pointers, as `execve` expects.
pub(crate) struct StringList {
    _strings: Vec<CString>,
    pointers: Vec<*const c_char>,
}

impl StringList {
    /// Builds a list of environment variables, each in the form `name=value`.
    pub(crate) fn from_variables<'a>(
        variables: impl Iterator<Item = &'a (String, String)>,
    ) -> io::Result<Self> {
        let strings = variables.map(|(name, value)| CString::new(format!("{name}={value}")));
        Ok(Self::new(strings.collect::<Result<_, _>>()?))
    }

    pub(crate) fn new(strings: Vec<CString>) -> Self {
        let mut pointers: Vec<_> = strings.iter().map(|string| string.as_ptr()).collect();
        pointers.push(ptr::null());
        Self {
            _strings: strings,
            pointers,
        }
    }
}

/// A user and group to switch to, as seen in the caller's user namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnixIdentity {
    pub(crate) user: libc::uid_t,
    pub(crate) group: libc::gid_t,
}

impl UnixIdentity {
    /// Sets the real, effective and saved ids of this process to this identity. The process must be single-threaded.
    pub(crate) fn assume(self) -> io::Result<()> {
        let user = Uid::from_raw(self.user);
        let group = Gid::from_raw(self.group);

        set_thread_res_gid(group, group, group)?;
        Ok(set_thread_res_uid(user, user, user)?)
    }
}

/// The soft and hard limits for one resource.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ResourceLimit {
    pub(crate) resource: libc::__rlimit_resource_t,
    pub(crate) soft: u64,
    pub(crate) hard: u64,
}

impl ResourceLimit {
    /// Applies the limit to another process. Only root on the host can raise a hard limit.
    pub(crate) fn set_for(self, pid: ProcessId) -> io::Result<()> {
        set_limit(pid, self.resource, |_| (self.soft, self.hard))
    }

    /// Applies the limit to this process. The values are capped at the current hard limit.
    pub(crate) fn set(self) -> io::Result<()> {
        set_limit(0, self.resource, |hard| {
            (self.soft.min(hard), self.hard.min(hard))
        })
    }
}

/// Sets the soft limit of another process, capped at its hard limit.
pub(crate) fn set_soft_limit(
    pid: ProcessId,
    resource: libc::__rlimit_resource_t,
    soft: u64,
) -> io::Result<()> {
    set_limit(pid, resource, |hard| (soft.min(hard), hard))
}

/// Sets a limit for process `pid` (0 means the caller). `wanted` receives the current hard limit and returns the new
/// soft and hard limits.
fn set_limit(
    pid: ProcessId,
    resource: libc::__rlimit_resource_t,
    wanted: impl Fn(u64) -> (u64, u64),
) -> io::Result<()> {
    let mut now = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `now` is valid for writes.
    check(unsafe { libc::prlimit(pid, resource, ptr::null(), &raw mut now) }.into())?;

    let (rlim_cur, rlim_max) = wanted(now.rlim_max);
    let wanted = libc::rlimit { rlim_cur, rlim_max };
    // SAFETY: `wanted` is only read.
    check(unsafe { libc::prlimit(pid, resource, &raw const wanted, ptr::null_mut()) }.into())
}

/// Everything needed to start a program. All of this is prepared before the fork, so that the child only has to make
/// system calls.
pub(crate) struct ExecParameters<'a> {
    pub(crate) program: &'a CStr,
    pub(crate) arguments: &'a StringList,
    pub(crate) environment: &'a StringList,
    /// Stdin, stdout and stderr. Their descriptors must be greater than 2.
    pub(crate) files: [BorrowedFd<'a>; 3],
    /// The extra file descriptors for a fork server, or `None` for an ordinary program.
    pub(crate) service: Option<ForkServerFds<'a>>,
    pub(crate) limits: &'a [ResourceLimit],
    /// The process list files of the cgroups to join.
    pub(crate) groups: &'a [OwnedFd],
    pub(crate) identity: Option<UnixIdentity>,
    pub(crate) confinement: BorrowedConfinement<'a>,
    pub(crate) report: &'a StartReport,
}

/// The extra file descriptors that a fork server is started with.
pub(crate) struct ForkServerFds<'a> {
    /// The socket, which becomes the server's descriptor 3.
    pub(crate) socket: BorrowedFd<'a>,
    /// The pid namespace for the server's children.
    pub(crate) children: BorrowedFd<'a>,
}

/// The parent of a new process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessParent {
    Caller,
    /// The caller's own parent becomes the parent of the new process, and can therefore wait for it.
    OfCaller,
}

/// Starts a program in a new process and session. The program has no privileges and inherits only the files that it is
/// given.
///
/// If the program cannot be executed, the process exits and [`StartReport::take`] returns the reason.
pub(crate) fn execute(execution: &ExecParameters<'_>, parent: ProcessParent) -> io::Result<ProcessId> {
    execution.report.take();

    // As in `posix_spawn`, the child shares this address space until it calls `exec`. Copying the address space would
    // take as long as running a small program.
    let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
    let flags = match parent {
        ProcessParent::Caller => flags,
        ProcessParent::OfCaller => flags | libc::CLONE_PARENT,
    };

    let mut stack = [const { MaybeUninit::<u128>::uninit() }; CHILD_STACK_BYTES / size_of::<u128>()];
    let stack_top = stack.as_mut_ptr_range().end;
    let argument = ptr::from_ref(execution).cast_mut();
    // SAFETY: the calling process has one thread and no signal handlers, and is suspended until the child calls `exec`
    // or exits. The child has its own aligned stack, and only makes system calls on memory that was prepared in
    // advance.
    let pid = unsafe { libc::clone(child, stack_top.cast(), flags, argument.cast()) };
    check(pid.into())?;

    // If the child switched user, the kernel reset the shared address space's dumpable flag to the host's default, so
    // clear the flag again.
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    Ok(pid)
}

extern "C" fn child(execution: *mut libc::c_void) -> c_int {
    // SAFETY: `execute` passes a valid reference, and is suspended while the child uses that reference.
    let execution = unsafe { &*execution.cast::<ExecParameters<'_>>() };
    let Err((step, errno)) = become_program(execution);
    execution.report.put(step, errno);
    exit_now(127)
}

/// Sets up this process and executes the program. Returns only if a step fails.
fn become_program(execution: &ExecParameters<'_>) -> Result<!, (StartStep, c_int)> {
    join_groups(execution.groups).map_err(failed_at(StartStep::Group))?;
    start_session().map_err(failed_at(StartStep::Session))?;
    if let Some(service) = &execution.service {
        // Join the pid namespace while the process still has the necessary privileges.
        move_into_link_name_space(service.children, Some(LinkNameSpaceType::ProcessID))
            .map_err(failed_at(StartStep::Namespace))?;
    }

    for (number, file) in (0..).zip(execution.files) {
        put_at(file, number).map_err(failed_at(StartStep::Files))?;
    }

    if let Some(identity) = execution.identity {
        identity.assume().map_err(failed_at(StartStep::Identity))?;
    }
    set_capabilities(CapabilitySet::empty()).map_err(failed_at(StartStep::Capabilities))?;
    // Without a pid namespace, the parent-death signal is the only thing that kills the program when the init exits.
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(failed_at(StartStep::Capabilities))?;

    // Confine the process after the steps that confinement would block, but before the ruleset's descriptor is closed.
    confine(execution.confinement)?;

    // The limit on open files also bounds the descriptors that all of the user's processes have sent. If it were set
    // earlier, another program could keep this one from sending its listener.
    for limit in execution.limits {
        limit.set().map_err(failed_at(StartStep::Limits))?;
    }

    let first_unused = match &execution.service {
        None => 3,
        Some(service) => {
            let socket = service.socket.as_raw_fd();
            // It is safe to overwrite descriptor 3. If the socket already is descriptor 3, just clear its close-on-exec
            // flag.
            let placed = match socket {
                // SAFETY: the arguments are plain integers.
                3 => unsafe { libc::fcntl(3, libc::F_SETFD, 0) },
                // SAFETY: the arguments are plain integers.
                _ => unsafe { libc::dup2(socket, 3) },
            };
            check(placed.into()).map_err(failed_at(StartStep::Files))?;
            4
        }
    };
    descriptors::close_from(first_unused);

    // SAFETY: the path is a C string, both lists are null-terminated, and all three outlive the call.
    unsafe {
        libc::execve(
            execution.program.as_ptr(),
            execution.arguments.pointers.as_ptr(),
            execution.environment.pointers.as_ptr(),
        )
    };
    Err((StartStep::Execute, errno()))
}

/// Moves this process into the cgroups with these process lists.
pub(crate) fn join_groups(lists: &[OwnedFd]) -> io::Result<()> {
    for list in lists {
        rustix::io::write(list, b"0")?;
    }
    Ok(())
}

/// Pairs a step with its errno. This does not allocate, so it is safe in a child that shares its parent's memory.
fn failed_at<E: Into<io::Error>>(step: StartStep) -> impl Fn(E) -> (StartStep, c_int) {
    move |error| (step, error.into().raw_os_error().unwrap_or(0))
}

fn errno() -> c_int {
    io::Error::last_os_error().raw_os_error().unwrap_or(0)
}

fn check(result: libc::c_long) -> io::Result<()> {
    match result {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
