//! Overrides for the rules in `calls`, used where Landlock stands in for namespaces.
//!
//! A program then sees the host's files and processes, often as their owner. These rules cover what it could do to them
//! in spite of Landlock.

use libc::*;

use super::calls::SyscallAction::{self, Allow, Ask, Fail, If, Refuse, Unknown, When};
use super::calls::{ALL_BITS, ArgumentCheck, FCHMODAT2, SyscallGroup, check};

const fn opens_for_both(argument: u32) -> ArgumentCheck {
    check(argument, O_ACCMODE as u32, &[O_RDWR as u32])
}

/// Before version 3, Landlock lets `O_TRUNC` empty a file that is opened for reading. The access mode 3, which is neither
/// reading nor writing, needs no right at all.
const fn truncates_only_to_write(argument: u32) -> ArgumentCheck {
    let wanted = &[O_RDONLY as u32, O_WRONLY as u32, (O_WRONLY | O_TRUNC) as u32];
    check(argument, (O_ACCMODE | O_TRUNC) as u32, wanted)
}

/// For calls that are safe without the broker.
const ASK_OR_ALLOW: SyscallAction = Ask(&Allow);
const ASK_OR_REFUSE: SyscallAction = Ask(&Refuse);

/// Further overrides for Landlock before version 6, which cannot restrict signals.
#[rustfmt::skip]
pub(super) const SIGNALS: &[SyscallGroup] = &[
    SyscallGroup {
        rule: ASK_OR_REFUSE,
        calls: &[SYS_kill, SYS_tkill, SYS_tgkill, SYS_rt_sigqueueinfo, SYS_rt_tgsigqueueinfo],
    },
    // Another thread could replace the descriptor after the init has checked it.
    SyscallGroup {
        rule: Unknown,
        calls: &[SYS_pidfd_send_signal],
    },
];

#[rustfmt::skip]
pub(super) const ON_HOST: &[SyscallGroup] = &[
    // The init kills a program group by group. It gives no answers meanwhile, so no process escapes into a new group.
    SyscallGroup {
        rule: ASK_OR_ALLOW,
        calls: &[SYS_setsid, SYS_setpgid],
    },
    // No version of Landlock restricts a file's mode, owner or times, and only version 3 and later restrict its length.
    SyscallGroup {
        rule: ASK_OR_REFUSE,
        calls: &[SYS_fchmod, SYS_fchmodat, SYS_fchown, SYS_fchownat, SYS_utimensat, SYS_truncate],
    },
    // The calls with which C libraries manage the files in `/dev/shm`.
    SyscallGroup {
        rule: If(opens_for_both(2), &ASK_OR_ALLOW, &When(&[truncates_only_to_write(2)], EACCES)),
        calls: &[SYS_openat],
    },
    SyscallGroup {
        rule: ASK_OR_ALLOW,
        calls: &[SYS_linkat, SYS_unlinkat],
    },
    // Newer forms of the calls above, from which libraries fall back.
    SyscallGroup {
        rule: Unknown,
        calls: &[SYS_openat2, FCHMODAT2],
    },
    // Extended attributes can hold data, and Landlock lets a program read those of any file.
    SyscallGroup {
        rule: Fail(EOPNOTSUPP),
        calls: &[SYS_getxattr, SYS_lgetxattr, SYS_listxattr, SYS_llistxattr],
    },
    // `F_SETOWN` makes the kernel signal any process, and a lease blocks other processes that open a file.
    SyscallGroup {
        rule: When(
            &[check(
                1,
                ALL_BITS,
                &[
                    F_DUPFD as u32, F_DUPFD_CLOEXEC as u32, F_GETFD as u32, F_SETFD as u32, F_GETFL as u32,
                    F_SETFL as u32, F_GETLK as u32, F_SETLK as u32, F_SETLKW as u32, F_OFD_GETLK as u32,
                    F_OFD_SETLK as u32, F_OFD_SETLKW as u32, F_GETPIPE_SZ as u32, F_SETPIPE_SZ as u32,
                    F_GET_SEALS as u32,
                ],
            )],
            EINVAL,
        ),
        calls: &[SYS_fcntl],
    },
    // The legacy variants of all these calls.
    #[cfg(target_arch = "x86_64")]
    SyscallGroup {
        rule: ASK_OR_REFUSE,
        calls: &[SYS_chmod, SYS_chown, SYS_lchown, SYS_utime, SYS_utimes, SYS_futimesat],
    },
    #[cfg(target_arch = "x86_64")]
    SyscallGroup {
        rule: If(opens_for_both(1), &ASK_OR_ALLOW, &When(&[truncates_only_to_write(1)], EACCES)),
        calls: &[SYS_open],
    },
    #[cfg(target_arch = "x86_64")]
    SyscallGroup {
        rule: ASK_OR_ALLOW,
        calls: &[SYS_link, SYS_unlink],
    },
];
