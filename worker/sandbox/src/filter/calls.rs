//! The system calls that a program may make. They are arranged in groups, each with a rule and a rationale.
//!
//! These tables are the input of [`super::SeccompFilter::new`]. An unlisted system call fails with `ENOSYS`, as if the kernel
//! did not implement it, so that a newer C library falls back to an older call.
//!
//! Blocked calls that every kernel implements use `Refuse` (`EPERM`), because `ENOSYS` would suggest a broken system.
//! `Refuse` is also used for calls that must stay blocked regardless of any future changes.

use std::ffi::c_long;

use libc::*;

/// The action taken when a program makes a system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyscallAction {
    /// The call is allowed.
    Allow,
    /// The call fails with `EPERM`.
    Refuse,
    /// The call fails with `ENOSYS`.
    Unknown,
    /// The call is allowed if every check passes. Otherwise it fails with the given errno.
    When(&'static [ArgumentCheck], i32),
    /// The call fails with this errno.
    Fail(i32),
    /// The first action applies if the check passes, and the second if it does not.
    If(ArgumentCheck, &'static Self, &'static Self),
    /// The init decides the call (`init::broker`). Where it cannot, the given action applies.
    Ask(&'static Self),
    /// The process is killed with SIGSYS.
    Kill,
}

/// A condition on one system call argument. Use it only if the kernel reads just the low 32 bits of that argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ArgumentCheck {
    /// The zero-based index of the argument.
    pub(super) argument: u32,
    /// The bits that are compared.
    pub(super) mask: u32,
    /// The allowed values of the masked bits.
    pub(super) wanted: &'static [u32],
}

/// System calls that share a rule and a rationale.
pub(super) struct SyscallGroup {
    pub(super) rule: SyscallAction,
    pub(super) calls: &'static [c_long],
}

/// A mask that selects all bits of an argument.
pub(super) const ALL_BITS: u32 = u32::MAX;

pub(super) const fn check(argument: u32, mask: u32, wanted: &'static [u32]) -> ArgumentCheck {
    ArgumentCheck {
        argument,
        mask,
        wanted,
    }
}

/// The `clone` flags that create namespaces. `CLONE_NEWTIME` is omitted because `clone` has no dedicated bit for it.
const NEW_NAMESPACES: u32 = (CLONE_NEWNS
    | CLONE_NEWCGROUP
    | CLONE_NEWUTS
    | CLONE_NEWIPC
    | CLONE_NEWUSER
    | CLONE_NEWPID
    | CLONE_NEWNET) as u32;

/// The forbidden `clone` flags. `CLONE_PARENT` would create a child of the init process or of a fork server, and that
/// child would not be killed along with the program.
const FORBIDDEN_CLONE_FLAGS: u32 = NEW_NAMESPACES | CLONE_PARENT as u32;

/// The `mknod` file types that are not devices.
const NON_DEVICE_TYPES: &[u32] = &[0, S_IFREG, S_IFIFO, S_IFSOCK, S_IFDIR, S_IFLNK];

// System call numbers that the `libc` crate lacks on some architectures. Numbers from 424 upwards are the same on all
// architectures.
pub(super) const FCHMODAT2: c_long = 452;
const FUTEX_WAKE: c_long = 454;
const FUTEX_WAIT: c_long = 455;
const FUTEX_REQUEUE: c_long = 456;
const OPEN_TREE_ATTR: c_long = 467;

// `prctl` operations that the `libc` crate lacks on some architectures.
const SVE_GET_VL: u32 = 51;
const GET_SPECULATION_CTRL: u32 = 52;
const PAC_RESET_KEYS: u32 = 54;
const GET_TAGGED_ADDR_CTRL: u32 = 56;

/// The groups that apply on every architecture.
#[rustfmt::skip] // One call a line would be too long to read.
pub(super) const GROUPS: &[SyscallGroup] = &[
    // Operations on open files. Access was checked when the files were opened.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_read, SYS_write, SYS_readv, SYS_writev, SYS_pread64, SYS_pwrite64, SYS_preadv, SYS_pwritev,
            SYS_preadv2, SYS_pwritev2, SYS_lseek, SYS_close, SYS_close_range, SYS_dup, SYS_dup3, SYS_pipe2,
            SYS_fcntl, SYS_flock, SYS_fstat, SYS_fstatfs, SYS_getdents64, SYS_ftruncate, SYS_fallocate,
            SYS_fadvise64, SYS_readahead, SYS_fsync, SYS_fdatasync, SYS_sendfile, SYS_splice, SYS_tee,
            SYS_copy_file_range,
        ],
    },
    // Access to files by path, which is restricted by the file tree, its mounts, Landlock and file permissions.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_openat, SYS_openat2, SYS_newfstatat, SYS_statx, SYS_statfs, SYS_faccessat, SYS_faccessat2,
            SYS_readlinkat, SYS_getcwd, SYS_chdir, SYS_fchdir, SYS_mkdirat, SYS_unlinkat, SYS_renameat2,
            SYS_linkat, SYS_symlinkat, SYS_fchmod, SYS_fchmodat, FCHMODAT2, SYS_fchown, SYS_fchownat,
            SYS_truncate, SYS_utimensat, SYS_umask, SYS_getxattr, SYS_lgetxattr, SYS_fgetxattr, SYS_listxattr,
            SYS_llistxattr, SYS_flistxattr,
        ],
    },
    // Programs can create pipes and regular files, but not devices.
    SyscallGroup {
        rule: SyscallAction::When(&[check(2, S_IFMT, NON_DEVICE_TYPES)], EPERM),
        calls: &[SYS_mknodat],
    },
    // Memory management. Mapped memory counts towards the memory limit.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_brk, SYS_mmap, SYS_munmap, SYS_mremap, SYS_mprotect, SYS_madvise, SYS_msync, SYS_mincore,
            SYS_mlock, SYS_mlock2, SYS_mlockall, SYS_munlock, SYS_munlockall, SYS_pkey_alloc, SYS_pkey_free,
            SYS_pkey_mprotect, SYS_membarrier, SYS_mseal, SYS_get_mempolicy,
        ],
    },
    // Anonymous files can hold memory that is not mapped, which only a cgroup can account for. Verdicts must not depend
    // on whether a cgroup is available, so these calls are always blocked. Programs fall back to files in `/tmp` or
    // `/dev/shm`, which count towards the scratch size limit.
    SyscallGroup {
        rule: SyscallAction::Unknown,
        calls: &[SYS_memfd_create, SYS_memfd_secret],
    },
    // The program's own processes and threads, which are subject to the process limit.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_execve, SYS_execveat, SYS_exit, SYS_exit_group, SYS_wait4, SYS_waitid, SYS_getpid,
            SYS_gettid, SYS_getppid, SYS_getpgid, SYS_setpgid, SYS_getsid, SYS_setsid, SYS_set_tid_address,
            SYS_set_robust_list, SYS_get_robust_list, SYS_rseq, SYS_futex, SYS_futex_waitv, FUTEX_WAKE,
            FUTEX_WAIT, FUTEX_REQUEUE, SYS_restart_syscall, SYS_sched_yield, SYS_pidfd_open,
        ],
    },
    // `clone` may create only children of the caller. It may not create them in new namespaces, where they would have
    // every capability. `clone3` passes its flags in memory, which a filter cannot read. Every C library falls back to
    // `clone` if `clone3` is unavailable.
    SyscallGroup {
        rule: SyscallAction::When(&[check(0, FORBIDDEN_CLONE_FLAGS, &[0])], EPERM),
        calls: &[SYS_clone],
    },
    SyscallGroup {
        rule: SyscallAction::Unknown,
        calls: &[SYS_clone3],
    },
    // Signals. The pid namespace restricts which processes can be signalled. Without one, see `on_host`.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_kill, SYS_tkill, SYS_tgkill, SYS_pidfd_send_signal, SYS_rt_sigaction, SYS_rt_sigprocmask,
            SYS_rt_sigreturn, SYS_rt_sigpending, SYS_rt_sigtimedwait, SYS_rt_sigsuspend, SYS_rt_sigqueueinfo,
            SYS_rt_tgsigqueueinfo, SYS_sigaltstack, SYS_signalfd4,
        ],
    },
    // Clocks (read-only) and timers.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_clock_gettime, SYS_clock_getres, SYS_clock_nanosleep, SYS_nanosleep, SYS_gettimeofday,
            SYS_times, SYS_getitimer, SYS_setitimer, SYS_timer_create, SYS_timer_settime, SYS_timer_gettime,
            SYS_timer_getoverrun, SYS_timer_delete, SYS_timerfd_create, SYS_timerfd_settime,
            SYS_timerfd_gettime,
        ],
    },
    // Polling multiple file descriptors.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_ppoll, SYS_pselect6, SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_pwait, SYS_epoll_pwait2,
            SYS_eventfd2,
        ],
    },
    // Credentials and system information. Calls that change the user are allowed, but have no effect without
    // capabilities.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_getuid, SYS_geteuid, SYS_getgid, SYS_getegid, SYS_getresuid, SYS_getresgid, SYS_getgroups,
            SYS_setuid, SYS_setgid, SYS_setreuid, SYS_setregid, SYS_setresuid, SYS_setresgid, SYS_setfsuid,
            SYS_setfsgid, SYS_setgroups, SYS_capget, SYS_capset, SYS_uname, SYS_sysinfo, SYS_getcpu,
            SYS_getrandom, SYS_getrusage,
        ],
    },
    // Scheduling settings may be read but not changed, because the other CPUs belong to other sandboxes.
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_sched_getaffinity, SYS_sched_getattr, SYS_sched_getparam, SYS_sched_getscheduler,
            SYS_sched_get_priority_max, SYS_sched_get_priority_min, SYS_sched_rr_get_interval,
            SYS_getpriority, SYS_ioprio_get,
        ],
    },
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_sched_setaffinity, SYS_sched_setattr, SYS_sched_setparam, SYS_sched_setscheduler,
            SYS_ioprio_set,
        ],
    },
    // A program may lower its own priority and limits, but not those of other processes that belong to the same user.
    SyscallGroup {
        rule: SyscallAction::When(&[check(0, ALL_BITS, &[PRIO_PROCESS]), check(1, ALL_BITS, &[0])], EPERM),
        calls: &[SYS_setpriority],
    },
    SyscallGroup {
        rule: SyscallAction::When(&[check(0, ALL_BITS, &[0])], EPERM),
        calls: &[SYS_prlimit64],
    },
    // Connected socket pairs, as used by event loops and process pools. Datagram sockets are blocked because they can
    // send to any address, including addresses on the host if there is no network namespace.
    SyscallGroup {
        rule: SyscallAction::When(
            &[
                check(0, ALL_BITS, &[AF_UNIX as u32]),
                check(1, 0xf, &[SOCK_STREAM as u32, SOCK_SEQPACKET as u32]),
            ],
            EPERM,
        ),
        calls: &[SYS_socketpair],
    },
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_sendto, SYS_sendmsg, SYS_sendmmsg, SYS_recvfrom, SYS_recvmsg, SYS_recvmmsg, SYS_shutdown,
            SYS_getsockname, SYS_getpeername, SYS_getsockopt,
        ],
    },
    // All other sockets are blocked. Network namespaces do not cover vsock or the kernel's crypto API, and Landlock
    // covers only two address families. `setsockopt` could load filters into the kernel. Named Unix sockets are blocked
    // too: the language runtime's directories belong to the host, and a program could connect to a server's socket
    // there even though the directories are read-only.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_socket, SYS_connect, SYS_bind, SYS_listen, SYS_accept, SYS_accept4, SYS_setsockopt,
        ],
    },
    // Common ioctls that programs use on any file. Driver-specific ones are blocked.
    SyscallGroup {
        rule: SyscallAction::When(
            &[check(
                1,
                ALL_BITS,
                &[
                    TCGETS as u32, TCGETS2 as u32, TIOCGWINSZ as u32, TIOCGPGRP as u32, FIONREAD as u32,
                    FIONBIO as u32, FIOASYNC as u32, FIOCLEX as u32, FIONCLEX as u32, FICLONE as u32,
                    FICLONERANGE as u32,
                ],
            )],
            ENOTTY,
        ),
        calls: &[SYS_ioctl],
    },
    // Programs can name their threads and query their own process. Other `prctl` operations fail as they would on an
    // older kernel. Programs therefore cannot adopt orphans, raise ambient capabilities, permit tracing, change the
    // memory layout or install another filter.
    SyscallGroup {
        rule: SyscallAction::When(
            &[check(
                0,
                ALL_BITS,
                &[
                    PR_SET_NAME as u32, PR_GET_NAME as u32, PR_SET_PDEATHSIG as u32, PR_GET_PDEATHSIG as u32,
                    PR_GET_DUMPABLE as u32, PR_SET_DUMPABLE as u32, PR_SET_NO_NEW_PRIVS as u32,
                    PR_GET_NO_NEW_PRIVS as u32, PR_GET_SECCOMP as u32, PR_CAPBSET_READ as u32,
                    PR_GET_KEEPCAPS as u32, PR_GET_SECUREBITS as u32, PR_GET_TIMERSLACK as u32,
                    PR_SET_TIMERSLACK as u32, PR_GET_THP_DISABLE as u32, PR_SET_THP_DISABLE as u32,
                    PR_SET_VMA as u32, GET_SPECULATION_CTRL, GET_TAGGED_ADDR_CTRL, PAC_RESET_KEYS, SVE_GET_VL,
                ],
            )],
            EINVAL,
        ),
        calls: &[SYS_prctl],
    },
    // Programs can set the default personality or query the current one. Other personalities disable address
    // randomization or map the zero page.
    SyscallGroup {
        rule: SyscallAction::When(&[check(0, ALL_BITS, &[0, u32::MAX])], EPERM),
        calls: &[SYS_personality],
    },
    // Mounts and namespaces, through both the old and the new API.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_mount, SYS_umount2, SYS_mount_setattr, SYS_move_mount, SYS_open_tree, OPEN_TREE_ATTR,
            SYS_fsopen, SYS_fsconfig, SYS_fsmount, SYS_fspick, SYS_pivot_root, SYS_chroot, SYS_unshare,
            SYS_setns, SYS_quotactl, SYS_quotactl_fd, SYS_swapon, SYS_swapoff,
        ],
    },
    // Opening files by handle (which bypasses the file tree), watching other files, changing extended attributes (which
    // no limit covers), and flushing the host's disks.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_name_to_handle_at, SYS_open_by_handle_at, SYS_fanotify_init, SYS_fanotify_mark, SYS_setxattr,
            SYS_lsetxattr, SYS_fsetxattr, SYS_removexattr, SYS_lremovexattr, SYS_fremovexattr, SYS_sync,
            SYS_syncfs,
        ],
    },
    // Access to the memory, files and registers of other processes.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_ptrace, SYS_process_vm_readv, SYS_process_vm_writev, SYS_process_madvise,
            SYS_process_mrelease, SYS_pidfd_getfd, SYS_kcmp, SYS_migrate_pages, SYS_move_pages,
        ],
    },
    // BPF, performance counters, keyrings, user-space page faults and asynchronous I/O. These have a history of kernel
    // vulnerabilities, and programs that only read input and print output do not need them.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_bpf, SYS_perf_event_open, SYS_userfaultfd, SYS_io_uring_setup, SYS_io_uring_enter,
            SYS_io_uring_register, SYS_io_setup, SYS_io_submit, SYS_add_key, SYS_request_key, SYS_keyctl,
            SYS_lookup_dcookie, SYS_vmsplice, SYS_mbind, SYS_set_mempolicy, SYS_seccomp,
        ],
    },
    // System V and POSIX IPC objects, which outlive their process and are not covered by any limit.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_shmget, SYS_shmat, SYS_shmdt, SYS_shmctl, SYS_semget, SYS_semop, SYS_semctl, SYS_semtimedop,
            SYS_msgget, SYS_msgsnd, SYS_msgrcv, SYS_msgctl, SYS_mq_open, SYS_mq_unlink, SYS_mq_timedsend,
            SYS_mq_timedreceive, SYS_mq_notify, SYS_mq_getsetattr,
        ],
    },
    // Administration of the host.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[
            SYS_init_module, SYS_finit_module, SYS_delete_module, SYS_kexec_load, SYS_kexec_file_load,
            SYS_reboot, SYS_acct, SYS_syslog, SYS_settimeofday, SYS_clock_settime, SYS_clock_adjtime,
            SYS_adjtimex, SYS_sethostname, SYS_setdomainname, SYS_vhangup,
        ],
    },
];

/// Overrides for the rules above, used in a sandbox that has its own loopback device.
#[rustfmt::skip]
pub(super) const LOOPBACK: &[SyscallGroup] = &[
    // TCP and UDP are confined by the network namespace. Unix sockets stay blocked, because the namespace does not
    // confine sockets bound to a path. A socket from a connected pair cannot be connected to another address.
    SyscallGroup {
        rule: SyscallAction::When(
            &[
                check(0, ALL_BITS, &[AF_INET as u32, AF_INET6 as u32]),
                check(1, 0xf, &[SOCK_STREAM as u32, SOCK_DGRAM as u32]),
                check(2, ALL_BITS, &[0, IPPROTO_TCP as u32, IPPROTO_UDP as u32]),
            ],
            EPERM,
        ),
        calls: &[SYS_socket],
    },
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[SYS_connect, SYS_bind, SYS_listen, SYS_accept, SYS_accept4],
    },
    // Socket options that simple servers and clients need. None of these option numbers causes a filter or a kernel
    // module to be loaded, at either the socket level or the TCP level.
    SyscallGroup {
        rule: SyscallAction::When(
            &[
                check(1, ALL_BITS, &[SOL_SOCKET as u32, IPPROTO_TCP as u32]),
                check(
                    2,
                    ALL_BITS,
                    &[
                        TCP_NODELAY as u32, SO_REUSEADDR as u32, SO_REUSEPORT as u32, SO_KEEPALIVE as u32,
                        SO_BROADCAST as u32, SO_SNDBUF as u32, SO_RCVBUF as u32,
                    ],
                ),
            ],
            EPERM,
        ),
        calls: &[SYS_setsockopt],
    },
];

/// Legacy variants of the calls in [`GROUPS`], with the same rules.
#[cfg(target_arch = "x86_64")]
#[rustfmt::skip]
pub(super) const OLDER: &[SyscallGroup] = &[
    SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[
            SYS_open, SYS_creat, SYS_stat, SYS_lstat, SYS_access, SYS_readlink, SYS_mkdir, SYS_rmdir,
            SYS_unlink, SYS_rename, SYS_renameat, SYS_link, SYS_symlink, SYS_chmod, SYS_chown, SYS_lchown,
            SYS_utime, SYS_utimes, SYS_futimesat, SYS_getdents, SYS_dup2, SYS_pipe, SYS_sync_file_range,
            SYS_fork, SYS_vfork, SYS_getpgrp, SYS_pause, SYS_alarm, SYS_time, SYS_signalfd, SYS_select,
            SYS_poll, SYS_epoll_create, SYS_epoll_wait, SYS_eventfd, SYS_getrlimit, SYS_setrlimit,
            SYS_arch_prctl,
        ],
    },
    SyscallGroup {
        rule: SyscallAction::When(&[check(1, S_IFMT, NON_DEVICE_TYPES)], EPERM),
        calls: &[SYS_mknod],
    },
    // I/O ports, and custom memory segments.
    SyscallGroup {
        rule: SyscallAction::Refuse,
        calls: &[SYS_iopl, SYS_ioperm, SYS_modify_ldt],
    },
];

/// The legacy calls that arm64 still has. Its C library renames files with `renameat`, and has no fallback.
#[cfg(not(target_arch = "x86_64"))]
pub(super) const OLDER: &[SyscallGroup] = {
    // The `libc` crate lacks these numbers.
    const RENAMEAT: c_long = 38;
    const SYNC_FILE_RANGE: c_long = 84;
    const GETRLIMIT: c_long = 163;
    const SETRLIMIT: c_long = 164;
    &[SyscallGroup {
        rule: SyscallAction::Allow,
        calls: &[RENAMEAT, SYNC_FILE_RANGE, GETRLIMIT, SETRLIMIT],
    }]
};
