//! Decides whether this host isolates programs well enough to run them, and builds the related messages.
//!
//! This check is used by `worker join`, `worker judge` and `coordinator dataset verify`, and therefore also by the
//! workers that `coordinator run` starts.

use std::path::Path;

use clap::Args;
use roundhouse_proto::Isolation;
use roundhouse_sandbox::{Containment, ContainmentGrade, ContainmentLevel, NetworkAccess, SandboxLayer};

/// The exit code of a command that is not allowed to run programs on this host. A service manager should not restart
/// the command.
pub const EXIT_REFUSED: u8 = 78;

/// The command-line flags that let the user accept a weaker sandbox.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct IsolationFlags {
    /// Run programs even if this host supports only a weaker sandbox (isolation `partial`)
    #[arg(long, help_heading = "Sandbox")]
    pub allow_weak_isolation: bool,
    /// Run programs with resource limits but no sandbox (isolation `none`) if this host supports nothing better; not
    /// allowed as root
    #[arg(long, help_heading = "Sandbox")]
    pub i_know_this_is_unsafe: bool,
    /// Give Python programs and their tests a private loopback device
    ///
    /// They can then open sockets, but cannot reach this host or any network.
    #[arg(long, help_heading = "Sandbox")]
    pub allow_loopback: bool,
    /// Only programs that are part of this project will be run
    #[arg(long, hide = true)]
    pub programs_are_ours: bool,
}

/// The weakest isolation that the user accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcceptedIsolation {
    /// A complete sandbox, with or without a control group.
    Full,
    /// An incomplete sandbox.
    Partial,
    /// Resource limits only.
    Nothing,
    /// Any isolation level is acceptable, because only this project's own programs will run.
    OursOnly,
}

impl IsolationFlags {
    /// Returns the network access that Python programs get.
    pub fn network(self) -> NetworkAccess {
        match self.allow_loopback {
            true => NetworkAccess::OwnLoopback,
            false => NetworkAccess::None,
        }
    }

    /// Returns the weakest isolation that any of the flags accepts.
    pub(crate) fn agreed(self) -> AcceptedIsolation {
        if self.programs_are_ours {
            AcceptedIsolation::OursOnly
        } else if self.i_know_this_is_unsafe {
            AcceptedIsolation::Nothing
        } else if self.allow_weak_isolation {
            AcceptedIsolation::Partial
        } else {
            AcceptedIsolation::Full
        }
    }
}

/// Returns the isolation level that a sandbox's layers provide.
pub(crate) fn isolation_of(containment: &Containment) -> Isolation {
    match containment.grade() {
        ContainmentGrade::Full => Isolation::Full,
        ContainmentGrade::FullWithoutControlGroup => Isolation::FullNocg,
        ContainmentGrade::Partial => Isolation::Partial,
        ContainmentGrade::None => Isolation::None,
    }
}

/// The host settings that explain why a sandbox is weak and indicate how to strengthen it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostSettings {
    /// Whether programs would run as root.
    pub(crate) is_root: bool,
    /// Whether the worker runs in a container.
    pub(crate) is_container: bool,
    /// Whether programs may create user namespaces.
    pub(crate) user_namespaces: UserNamespaces,
}

/// Whether programs may create user namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserNamespaces {
    /// User namespaces are not restricted.
    Allowed,
    /// `user.max_user_namespaces` is 0.
    None,
    /// `kernel.unprivileged_userns_clone` is 0.
    ForRootOnly,
    /// AppArmor restricts user namespaces to programs that have a profile.
    ForProfilesOnly,
}

impl HostSettings {
    /// Reads the settings of this host.
    pub(crate) fn detect() -> Self {
        let setting = |path: &str| {
            let text = std::fs::read_to_string(path).ok()?;
            text.trim().parse::<u64>().ok()
        };
        let is_root = rustix::process::geteuid().is_root();
        let user_namespaces = if setting("/proc/sys/user/max_user_namespaces") == Some(0) {
            UserNamespaces::None
        } else if !is_root && setting("/proc/sys/kernel/unprivileged_userns_clone") == Some(0) {
            UserNamespaces::ForRootOnly
        } else if !is_root && setting("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") == Some(1) {
            UserNamespaces::ForProfilesOnly
        } else {
            UserNamespaces::Allowed
        };
        let marks = ["/.dockerenv", "/run/.containerenv"];
        Self {
            is_root,
            is_container: marks.iter().any(|mark| Path::new(mark).exists()),
            user_namespaces,
        }
    }

    /// Returns one hint for each way to get a stronger sandbox.
    fn hints(&self, containment: &Containment) -> Vec<&'static str> {
        let mut hints = Vec::new();
        if containment.level == ContainmentLevel::Limits {
            match self.user_namespaces {
                UserNamespaces::None => {
                    hints.push("allow user namespaces: `sudo sysctl user.max_user_namespaces=10000`");
                }
                UserNamespaces::ForRootOnly => {
                    hints.push("allow user namespaces: `sudo sysctl kernel.unprivileged_userns_clone=1`");
                }
                UserNamespaces::ForProfilesOnly if self.is_container => hints.push(
                    "AppArmor restricts user namespaces; to allow them, run this on the host: `sudo sysctl \
                     kernel.apparmor_restrict_unprivileged_userns=0`",
                ),
                UserNamespaces::ForProfilesOnly => hints.push(
                    "AppArmor restricts user namespaces for programs without a profile; install one for the \
                     worker: `sudo cp deploy/apparmor/roundhouse-worker /etc/apparmor.d/ && sudo \
                     apparmor_parser -r /etc/apparmor.d/roundhouse-worker`",
                ),
                UserNamespaces::Allowed if self.is_container => {}
                UserNamespaces::Allowed => {
                    hints.push(
                        "allow the worker to call `clone`, `unshare` and `mount`; something on this host \
                         blocks them",
                    );
                }
            }
        }
        let lacks_proc = !containment.layers.contains(&SandboxLayer::AllProcessesWatched);
        if self.is_container && (containment.level == ContainmentLevel::Limits || lacks_proc) {
            hints.push(
                "in Docker, start the container with `--security-opt seccomp=deploy/seccomp-worker.json \
                 --security-opt apparmor=unconfined --security-opt systempaths=unconfined`; without a \
                 checkout, `docker run --rm roundhouse seccomp-profile` prints that file",
            );
        }
        hints
    }
}

/// The decision on whether programs may run on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsolationDecision {
    /// Programs may run. Contains an optional warning.
    Granted(Option<String>),
    /// Programs must not run. Contains the reason and hints.
    Refused(String),
}

/// Decides whether programs may run in a sandbox with the given isolation.
pub(crate) fn admit(
    containment: &Containment,
    agreed: AcceptedIsolation,
    host: &HostSettings,
) -> IsolationDecision {
    let (isolation, lack) = (isolation_of(containment), lack(containment));
    let with_hints = |first: String, last: Option<&str>| {
        let hints = host.hints(containment).into_iter().chain(last);
        hints.fold(first, |text, hint| format!("{text}\nhint: {hint}"))
    };
    let refuse = |hint| {
        let first = format!("error: isolation is `{isolation}` on this host: {lack}");
        IsolationDecision::Refused(with_hints(first, Some(hint)))
    };
    let warn = |meaning: &str| {
        let text = format!("warning: ISOLATION IS `{isolation}`: {lack}\nwarning: {meaning}");
        IsolationDecision::Granted(Some(banner(&text)))
    };
    match (isolation, agreed) {
        (Isolation::Full, _) => IsolationDecision::Granted(None),
        (Isolation::FullNocg, _) => {
            IsolationDecision::Granted(Some(with_hints(no_control_group_warning(containment), None)))
        }
        (_, AcceptedIsolation::OursOnly) => IsolationDecision::Granted(Some(format!(
            "warning: isolation is `{isolation}`; running only programs that are part of this project"
        ))),
        (Isolation::Partial, AcceptedIsolation::Full) => {
            refuse("to run programs anyway, in a weaker sandbox, use `--allow-weak-isolation`")
        }
        (Isolation::Partial, _) => warn(match containment.level {
            ContainmentLevel::Limits => {
                "only Landlock and a system-call filter keep programs away from this host's files, network \
                 and processes; there is no common limit for what they write to `/tmp`"
            }
            ContainmentLevel::Namespaces => {
                "programs have their own namespaces, but can reach more of this host's kernel than they \
                 should"
            }
        }),
        (Isolation::None, AcceptedIsolation::Nothing) if !host.is_root => {
            warn("programs can read and change everything that this user can")
        }
        (Isolation::None, AcceptedIsolation::Nothing) => {
            refuse("`--i-know-this-is-unsafe` is not available to root; start this as an ordinary user")
        }
        (Isolation::None, _) => {
            refuse("to run programs anyway, use `--i-know-this-is-unsafe`, but only if you trust them")
        }
    }
}

/// Lists the layers that a sandbox lacks, and explains why they are missing.
fn lack(containment: &Containment) -> String {
    let missing = containment.missing().into_iter();
    let missing = missing.filter(|layer| *layer != SandboxLayer::ControlGroup);
    let words: Vec<_> = missing.map(<&str>::from).collect();
    let mut text = format!("there is no {}", words.join(", no "));
    if let Some(reason) = &containment.reason {
        text.extend(["; refused: ", reason]);
    }
    if containment.level == ContainmentLevel::Limits && containment.landlock_version == 0 {
        text.push_str("; this kernel has no Landlock");
    }
    text
}

/// The warning for a complete sandbox without a control group.
fn no_control_group_warning(containment: &Containment) -> String {
    let mut text = format!(
        "warning: isolation is `{}`; the kernel does not limit the total memory of a program with several \
         processes",
        isolation_of(containment)
    );
    if !containment.layers.contains(&SandboxLayer::AllProcessesWatched) {
        text.push_str(", and the resources of its child processes are only counted after they end");
    }
    text
}

fn banner(text: &str) -> String {
    let line = "=".repeat(72);
    format!("{line}\n{text}\n{line}")
}

#[cfg(test)]
mod tests;
