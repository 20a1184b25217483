//! Sets up a sandbox, step by step, in the process that becomes its init.
//!
//! Takes the worker's [`SandboxSetup`] and the handles that the supervisor provides. Produces an [`InitState`] that
//! serves the worker, along with the list of isolation layers that took effect. If the host refuses a step, the refused
//! step is reported instead. The order of the steps matters, because each step needs privileges that a later step
//! drops.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, Gid, Mode, OFlags, Uid, fchmod, fchown};
use rustix::process::{DumpableBehavior, Pid, set_dumpable_behavior};
use rustix::thread::sched_getaffinity;

use super::broker::CallBroker;
use super::cgroup::{CgroupControls, CgroupHandle, GroupLimits, WorkerMemory};
use super::confinement::{AccessPolicy, OwnedConfinement};
use super::oom_score::OomScore;
use super::process_limit::ProcessCount;
use super::processes::{ProcessScope, ProgramProcesses};
use super::program_init::ProgramInit;
use super::scratch::ScratchSpace;
use super::serve::InitState;
use super::server_pool::ServerPool;
use super::server_spawner::{ServerConfinement, ServerSpawner};
use super::supervisor_requests::SupervisorHandle;
use super::tree::{self, EnteredTree, ScratchDirectories};
use super::{SetupRefusal, StepContext, kernel, privileges, rlimits};
use crate::channel::MessageChannel;
use crate::containment::SandboxLayer;
use crate::files::{DIRECTORY, open_at, write_at};
use crate::memfd;
use crate::message::{InitReply, SandboxSetup, SetupStrategy};
use crate::sandbox::NetworkAccess;
use crate::sys::{self, StartReport, StringList, UnixIdentity};

/// The isolation layers that the host has granted or refused so far.
#[derive(Debug, Default)]
pub(super) struct GrantedLayers {
    pub(super) layers: BTreeSet<SandboxLayer>,
    pub(super) refusals: Vec<SetupRefusal>,
}

impl GrantedLayers {
    fn has_filter(&self) -> bool {
        self.layers.contains(&SandboxLayer::SystemCallFilter)
    }

    /// Records that an isolation layer took effect, or the reason why it did not.
    pub(super) fn record<T>(&mut self, layer: SandboxLayer, result: io::Result<T>) -> Option<T> {
        self.record_step(layer, result.step(layer.into()))
    }

    /// Like [`Self::record`], for a result whose error already names the step.
    fn record_step<T>(&mut self, layer: SandboxLayer, result: Result<T, SetupRefusal>) -> Option<T> {
        match result {
            Ok(value) => {
                self.layers.insert(layer);
                Some(value)
            }
            Err(refusal) => {
                self.refusals.push(refusal);
                None
            }
        }
    }
}

/// Sets up a sandbox in namespaces and serves requests until the worker exits. If there is no user namespace, programs
/// run as the user `program`.
///
/// # Errors
/// If the host refuses a step, returns that step. No reply has been sent to the worker at that point.
pub(super) fn within_namespaces(
    channel: &mut MessageChannel,
    setup: &SandboxSetup,
    server_files: Option<OwnedFd>,
    program: UnixIdentity,
    supervisor: OwnedFd,
    mut cgroup: CgroupHandle,
) -> Result<(), SetupRefusal> {
    let mut granted = GrantedLayers::default();

    // Open this process's namespace directory while the host's `/proc` is still accessible.
    let own_namespaces =
        open_at(CWD, "/proc/self/ns", OFlags::PATH | OFlags::DIRECTORY).step("open `/proc/self/ns`")?;
    let empty = memfd::seal(b"")
        .and_then(|empty| memfd::reopen(empty.as_fd()))
        .step("make an empty input")?;

    enter_namespaces(&mut granted)?;
    // Set the limits after entering the cgroup namespace, because a write that the kernel allows outside the namespace
    // might be refused inside it.
    let worker_memory = std::mem::take(&mut cgroup.worker_memory);
    let controls = limit_group(setup, cgroup, &mut granted);
    rustix::system::sethostname(b"sandbox").step("name the host")?;

    let EnteredTree {
        scratch: directories,
        proc,
    } = tree::enter(setup, server_files)?;
    granted.layers.insert(SandboxLayer::ReadOnlyRoot);
    let proc = granted.record_step(
        SandboxLayer::AllProcessesWatched,
        proc.step("watch all processes"),
    );

    // Open the OOM score file before switching user. Afterwards, this process cannot write to its own files in `/proc`.
    let oom_score = OomScore::open(proc.as_ref());
    let no_ipc = forbid_system_v_ipc(proc.as_ref());
    if setup.network == NetworkAccess::OwnLoopback {
        prepare_loopback(proc.as_ref()).step("switch on the loopback device")?;
    }

    if setup.attempt != SetupStrategy::Unprivileged {
        give_to_init(&directories).step("give the scratch to the init")?;
        rustix::thread::set_thread_groups(&[]).step("leave the groups")?;
        granted.layers.insert(SandboxLayer::InitOutOfReach);
    }

    let mut supervisor = SupervisorHandle::new(supervisor);
    let no_nesting = if setup.attempt == SetupStrategy::WithoutUsers {
        privileges::become_init_of_host().step("change the user")?;
        // The sysctl that forbids nested namespaces would apply to the entire host here, so only the seccomp filter can
        // forbid them.
        Err(io::ErrorKind::Unsupported.into())
    } else {
        sys::unshare(libc::CLONE_NEWUSER).step("make the programs' user namespace")?;
        supervisor.write_id_maps().step("write the id maps")?;
        granted.layers.insert(SandboxLayer::UserNamespace);
        privileges::become_init(setup.attempt).step("change the user")?;
        forbid_nested_namespaces(proc.as_ref())
    };
    privileges::seal_init().step("give up privileges")?;
    granted
        .layers
        .extend([SandboxLayer::NoCapabilities, SandboxLayer::NoNewPrivileges]);

    let controls = controls.filter(|controls| can_join(controls, &mut granted));
    let policy = AccessPolicy::for_tree(setup).step("list the tree")?;
    let confinement = OwnedConfinement::new(&policy, &mut granted);
    if setup.network == NetworkAccess::OwnLoopback && !granted.has_filter() {
        return Err("allow sockets: there is no system-call filter".to_owned());
    }
    for (layer, forbidden) in [
        (SandboxLayer::NoSystemVIpc, no_ipc),
        (SandboxLayer::NoNestedNamespaces, no_nesting),
    ] {
        // The seccomp filter already blocks the relevant system calls.
        let result = if granted.has_filter() { Ok(()) } else { forbidden };
        granted.record(layer, result);
    }

    let scratch = ScratchSpace::new(directories, None).step("open the scratch")?;
    enter_work_directory(&scratch).step("set its own limits")?;

    let identity = match setup.attempt {
        SetupStrategy::Privileged => Some(privileges::PROGRAM),
        SetupStrategy::WithoutUsers => Some(program),
        SetupStrategy::Unprivileged | SetupStrategy::Limits => None,
    };
    let spawner = if setup.servers.is_empty() {
        None
    } else {
        let confinement = ServerConfinement {
            identity,
            confinement: confinement.as_sys(),
            groups: controls.as_ref().map_or(&[], CgroupControls::process_lists),
        };
        let spawner = oom_score.raised(|| ServerSpawner::fork(setup, &empty, confinement));
        Some(spawner.step("fork the server spawner")?)
    };
    drop(empty);

    sys::unshare(libc::CLONE_NEWPID).step("make the programs' pid namespace")?;
    // Without the seccomp filter, a program can create processes that are not its descendants. The program init's list
    // of children would miss those processes.
    let listing = if granted.has_filter() { proc.as_ref() } else { None };
    let program_init = ProgramInit::fork(listing).step("fork the programs' init")?;

    let namespace = |name: &str| open_at(&own_namespaces, name, OFlags::RDONLY);
    let programs = namespace("pid_for_children").step("open the programs' pid namespace")?;
    let tree = namespace("mnt").step("open the mount namespace")?;
    let mounted = supervisor.mount_proc(programs.as_fd(), tree.as_fd());
    granted.record(SandboxLayer::OwnProc, mounted);

    // Closing the connection makes the supervisor drop its privileges too.
    drop((supervisor, own_namespaces));
    let server_pool = spawner.map(|spawner| ServerPool::new(spawner, programs, setup));

    let process_count = prepare_process_count(setup, identity, server_pool.as_ref())?;
    let init = InitState {
        processes: ProgramProcesses {
            proc,
            scope: ProcessScope::Namespace {
                program_init,
                own: Vec::new(),
            },
        },
        scratch,
        server_pool,
        broker: None,
        environment: StringList::from_variables(setup.environment.iter()).step("read the environment")?,
        scratch_bytes: setup.scratch_bytes,
        identity,
        process_count,
        confinement,
        report: StartReport::new().step("map a page")?,
        processors: processors(),
        best_pace: setup.pace.into(),
        controls,
        worker_memory,
        oom_score,
    };
    init.serve(channel, granted);
    Ok(())
}

/// Moves the init into its own mount, network, ipc and uts namespaces, and into a cgroup namespace if the host allows it.
fn enter_namespaces(granted: &mut GrantedLayers) -> Result<(), SetupRefusal> {
    let flags = libc::CLONE_NEWNS | libc::CLONE_NEWNET | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS;
    sys::unshare(flags).step("make mount, network, ipc and uts namespaces")?;
    granted.layers.extend([
        SandboxLayer::MountNamespace,
        SandboxLayer::PidNamespace,
        SandboxLayer::NetworkNamespace,
        SandboxLayer::IpcNamespace,
        SandboxLayer::UtsNamespace,
        SandboxLayer::RestrictedSignals,
        SandboxLayer::OwnSharedMemory,
    ]);

    granted.record(SandboxLayer::CgroupNamespace, sys::unshare(libc::CLONE_NEWCGROUP));
    Ok(())
}

/// Returns which other processes count against a program's process limit. The init becomes one of them if it needs the
/// programs' real user to set the limits of fork servers.
fn prepare_process_count(
    setup: &SandboxSetup,
    identity: Option<UnixIdentity>,
    server_pool: Option<&ServerPool>,
) -> Result<ProcessCount, SetupRefusal> {
    let helpers = match identity {
        Some(program) if setup.attempt == SetupStrategy::WithoutUsers && server_pool.is_some() => {
            privileges::share_real_identity(program).step("change the real user")?;
            1
        }
        Some(_) => 0,
        // The sandbox's init, the program init and the server spawner all run under the programs' UID.
        None if server_pool.is_some() => 3,
        None => 2,
    };

    if identity.is_some() || kernel::counts_processes_per_namespace() {
        Ok(ProcessCount::Own { helpers })
    } else {
        Ok(ProcessCount::SHARED)
    }
}

/// Sets up a sandbox without namespaces in the supervisor's own process, and serves requests until the worker exits.
pub(super) fn without_namespaces(
    mut channel: MessageChannel,
    setup: &SandboxSetup,
    server_files: Option<OwnedFd>,
    mut cgroup: CgroupHandle,
) {
    let mut granted = GrantedLayers::default();
    granted.layers.extend([
        SandboxLayer::NoCapabilities,
        SandboxLayer::NoNewPrivileges,
        SandboxLayer::AllProcessesWatched,
    ]);

    let worker_memory = std::mem::take(&mut cgroup.worker_memory);
    let controls = limit_group(setup, cgroup, &mut granted);

    match init_on_host(setup, server_files, controls, worker_memory, &mut granted) {
        Ok(init) => init.serve(&mut channel, granted),
        Err(reason) => {
            // The worker may already have exited.
            let _ = channel.send(&InitReply::Refused { reason }, &[]);
        }
    }
}

fn init_on_host(
    setup: &SandboxSetup,
    server_files: Option<OwnedFd>,
    controls: Option<CgroupControls>,
    worker_memory: WorkerMemory,
    granted: &mut GrantedLayers,
) -> Result<InitState, SetupRefusal> {
    if setup.network == NetworkAccess::OwnLoopback {
        return Err("allow sockets: there is no network namespace".to_owned());
    }

    let proc = open_at(CWD, "/proc", DIRECTORY).step("open `/proc`")?;
    let home = tree::home_on_host(&setup.host_scratch).step(&format!(
        "make a directory in `{}` (`TMPDIR` can name another)",
        setup.host_scratch.display()
    ))?;
    let directories =
        tree::make_scratch_directories(CWD, &home).step(&format!("make `{}`", home.display()))?;
    let scratch = ScratchSpace::new(directories, Some(home.clone())).step("open the scratch")?;
    tree::hide_enclosing_project(scratch.directories()).step("write to the scratch")?;
    enter_work_directory(&scratch).step("set its own limits")?;

    let program = privileges::program_identity(setup.attempt);
    let identity = privileges::is_root().then_some(program);
    if identity.is_some() {
        give_to_init(scratch.directories()).step("give the scratch to the init")?;
        open_to_group(&scratch.directories().root, program).step("give the scratch to the programs")?;
        privileges::become_init_of_host().step("change the user")?;
        granted.layers.insert(SandboxLayer::InitOutOfReach);
    }

    // The init must own these files, so that it can remove them. No fork server runs here, so only a variable can lead to
    // the servers' files.
    let is_named = setup.environment.iter().any(|(_, value)| value == tree::SERVERS);
    if is_named && let Some(texts) = server_files {
        tree::write_server_files(&scratch.directories().root, setup, texts).step("write to the scratch")?;
    }
    let mut environment = environment_on_host(setup, &home);
    if tree::link_modules(scratch.directories(), setup).step("write to the scratch")? {
        extend_python_path(&mut environment, &home.join(tree::MODULES_NAME));
    }

    privileges::empty_bounding_set();
    rustix::process::set_child_subreaper(Pid::from_raw(1)).step("adopt lost processes")?;
    let oom_score = OomScore::open(Some(&proc));
    rustix::thread::set_no_new_privs(true).step("give up privileges")?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable).step("give up privileges")?;

    let controls = controls.filter(|controls| can_join(controls, granted));
    let writable = vec![home.join(tree::WORK_NAME), home.join(tree::TEMPORARY_NAME)];
    let mut readable = setup.runtime.clone();
    readable.extend([tree::PROJECT_FILE, tree::SERVERS_NAME, tree::MODULES_NAME].map(|name| home.join(name)));
    let policy = AccessPolicy::for_host(readable, writable);
    let confinement = OwnedConfinement::new(&policy, granted);
    if granted.has_filter() {
        granted
            .layers
            .extend([SandboxLayer::NoSystemVIpc, SandboxLayer::NoNestedNamespaces]);
    }
    if identity.is_some() || confinement.restricts_signals() {
        granted.layers.insert(SandboxLayer::RestrictedSignals);
    }

    let broker = if confinement.is_brokered() {
        let broker = CallBroker::new(scratch.directories(), setup.scratch_bytes, identity);
        Some(broker.step("find the scratch")?)
    } else {
        None
    };
    if broker.is_some() && CallBroker::can_read_paths() {
        granted.layers.insert(SandboxLayer::OwnSharedMemory);
    }

    let process_count = match identity {
        None => ProcessCount::SHARED,
        Some(_) => ProcessCount::Own { helpers: 0 },
    };

    Ok(InitState {
        processes: ProgramProcesses {
            proc: Some(proc),
            scope: ProcessScope::Descendants,
        },
        scratch,
        server_pool: None,
        broker,
        environment: StringList::from_variables(environment.iter()).step("read the environment")?,
        scratch_bytes: setup.scratch_bytes,
        identity,
        process_count,
        confinement,
        report: StartReport::new().step("map a page")?,
        processors: processors(),
        best_pace: setup.pace.into(),
        controls,
        worker_memory,
        oom_score,
    })
}

/// Returns the programs' environment, with the defaults that they need in the host's file tree. A variable that names
/// the work directory, as `HOME` does, or the directory of the servers' files gets that directory's path on the host.
fn environment_on_host(setup: &SandboxSetup, home: &Path) -> Vec<(String, String)> {
    let defaults = [
        ("TMPDIR", home.join(tree::TEMPORARY_NAME)),
        // Node.js does not start if OpenSSL's settings exist but cannot be read.
        ("OPENSSL_CONF", "/dev/null".into()),
    ];

    let mut environment = setup.environment.clone();
    for (_, value) in &mut environment {
        let name = match value.as_str() {
            tree::WORK => tree::WORK_NAME,
            tree::SERVERS => tree::SERVERS_NAME,
            _ => continue,
        };
        *value = home.join(name).display().to_string();
    }

    for (name, path) in defaults {
        if environment.iter().all(|(known, _)| known != name) {
            environment.push((name.to_owned(), path.display().to_string()));
        }
    }
    environment
}

fn extend_python_path(environment: &mut Vec<(String, String)>, directory: &Path) {
    const NAME: &str = "PYTHONPATH";

    match environment.iter_mut().find(|(name, _)| name == NAME) {
        Some((_, value)) => *value = format!("{value}:{}", directory.display()),
        None => environment.push((NAME.to_owned(), directory.display().to_string())),
    }
}

/// Sets the cgroup's initial limits. If that fails, the cgroup is not used, because every run would hit the same
/// failure.
fn limit_group(
    setup: &SandboxSetup,
    cgroup: CgroupHandle,
    granted: &mut GrantedLayers,
) -> Option<CgroupControls> {
    granted.refusals.extend(cgroup.refusals);

    let mut controls = cgroup.controls?;
    if let Err(error) = controls.set(GroupLimits::without_program(setup.scratch_bytes)) {
        granted.record::<()>(SandboxLayer::ControlGroup, Err(error));
        return None;
    }

    if controls.are_complete() {
        granted.layers.insert(SandboxLayer::ControlGroup);
    }
    Some(controls)
}

/// Whether a program can still join its cgroups, now that the init has dropped its privileges.
fn can_join(controls: &CgroupControls, granted: &mut GrantedLayers) -> bool {
    if kernel::checks_cgroup_rights_at_open() {
        return true;
    }

    let joined = sys::in_child(|| sys::join_groups(controls.process_lists()));
    let Err(refusal) = joined.step("join the control group") else {
        return true;
    };

    granted.layers.remove(&SandboxLayer::ControlGroup);
    granted.refusals.push(refusal);
    false
}

/// Sets the working directory and the resource limits that programs inherit.
fn enter_work_directory(scratch: &ScratchSpace) -> io::Result<()> {
    rustix::process::fchdir(scratch.work())?;

    for limit in rlimits::for_init() {
        match limit.set() {
            // gVisor lacks this limit. The filter blocks message queues too.
            Err(_) if limit.resource == libc::RLIMIT_MSGQUEUE => {}
            result => result?,
        }
    }
    Ok(())
}

/// Makes the init the owner of the scratch directories, so that a program can only remove files that it created.
fn give_to_init(directories: &ScratchDirectories) -> io::Result<()> {
    let UnixIdentity { user, group } = privileges::HOST_INIT;
    for directory in [
        &directories.root,
        &directories.work,
        &directories.temporary,
        &directories.kept,
    ] {
        fchown(directory, Some(Uid::from_raw(user)), Some(Gid::from_raw(group)))?;
    }
    Ok(())
}

/// Lets `program`, but no other user of the host, pass through a directory.
fn open_to_group(directory: &OwnedFd, program: UnixIdentity) -> io::Result<()> {
    fchown(directory, None, Some(Gid::from_raw(program.group)))?;
    Ok(fchmod(directory, Mode::RWXU | Mode::XGRP)?)
}

/// Enables and configures the loopback device. The settings apply only to the new network namespace.
fn prepare_loopback(proc: Option<&OwnedFd>) -> io::Result<()> {
    sys::enable_loopback()?;
    if let Some(proc) = proc {
        // Neither setting affects security, so failures are ignored. The first keeps a closed connection from tying up
        // a port that the next program needs. The second lets programs use any port, as in Docker.
        let _ = write_at(proc, "sys/net/ipv4/tcp_max_tw_buckets", "0");
        let _ = write_at(proc, "sys/net/ipv4/ip_unprivileged_port_start", "0");
    }
    Ok(())
}

/// Disables System V IPC, because shared memory segments outlive their processes and do not count towards any
/// per-process limit.
fn forbid_system_v_ipc(proc: Option<&OwnedFd>) -> io::Result<()> {
    let proc = proc.ok_or(io::ErrorKind::NotFound)?;
    write_at(proc, "sys/kernel/shmmni", "0")?;
    write_at(proc, "sys/kernel/msgmni", "0")?;
    write_at(proc, "sys/kernel/sem", "0 0 0 0")
}

/// Disables nested user namespaces, in which a program would have the capabilities to create further namespaces.
fn forbid_nested_namespaces(proc: Option<&OwnedFd>) -> io::Result<()> {
    let proc = proc.ok_or(io::ErrorKind::NotFound)?;
    write_at(proc, "sys/user/max_user_namespaces", "0")
}

fn processors() -> u32 {
    sched_getaffinity(None).map_or(1, |set| set.count())
}
