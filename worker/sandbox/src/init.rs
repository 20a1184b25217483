//! The processes inside a sandbox: the supervisor, the init process that it forks, and the init process's helpers.
//!
//! The sandbox process receives the worker's socket as stdin and reads one `SandboxSetup` message. It then either serves
//! requests (`serve`) or reports the setup step that the host refused.
//!
//! The supervisor creates the namespaces and performs privileged operations on behalf of the init process
//! (`supervisor_requests`). The supervisor then drops its privileges and waits for the init process or the worker to
//! exit. `setup` builds the sandbox step by step.

mod broker;
mod cgroup;
mod confinement;
mod kernel;
mod mounts;
mod oom_score;
mod own_proc;
mod privileges;
mod process_limit;
mod processes;
mod program_init;
mod rlimits;
mod scratch;
mod serve;
mod server;
mod server_pool;
mod server_spawner;
mod setup;
mod supervisor_requests;
mod tree;
mod wall_clock;
mod watch;

pub(crate) use cgroup::remove_shared;
pub use cgroup::{cpu_quotas, memory_limit_bytes};
pub(crate) use privileges::is_root;
pub use privileges::is_root_without_other_users;
pub(crate) use scratch::is_plain;
pub(crate) use server::REPLY_WITHIN as SERVER_ANSWERS_WITHIN;
pub(crate) use tree::is_reserved;

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::retry_on_intr;
use rustix::process::{chdir, umask};
use rustix::thread::CapabilitySet;

use cgroup::Cgroup;

use crate::channel::{self, MessageChannel};
use crate::files::open_at;
use crate::message::{InitReply, InitRequest, SandboxSetup, SetupStrategy};
use crate::overtime::pin_to;
use crate::process_end::ProcessEnd;
use crate::sys;

/// The value of the first command-line argument that marks a process as a sandbox.
pub(crate) const SANDBOX_ARGUMENT: &str = "__cage";

/// If this process was started by a [`crate::Sandbox`], runs it as a sandbox and never returns. Otherwise returns
/// immediately.
///
/// The sandbox forks, so this must be the first call in `main`, before any thread, async runtime or open file exists.
pub fn enter_if_sandbox() {
    if std::env::args_os()
        .nth(1)
        .is_some_and(|argument| argument == SANDBOX_ARGUMENT)
    {
        sys::exit_now(i32::from(supervise().is_err()));
    }
}

/// A setup step that the host refused, with the reason, such as `make a pid namespace: Operation not permitted (os
/// error 1)`.
type SetupRefusal = String;

/// Prefixes an error with the name of the step that failed.
trait StepContext<T> {
    fn step(self, name: &str) -> Result<T, SetupRefusal>;
}

impl<T, E: Into<io::Error>> StepContext<T> for Result<T, E> {
    fn step(self, name: &str) -> Result<T, SetupRefusal> {
        self.map_err(|error| format!("{name}: {}", error.into()))
    }
}

/// The main function of the supervisor.
fn supervise() -> io::Result<()> {
    // Cache the page size early. Before Linux 6.4 it is read from `/proc`, which the sandbox does not have.
    let _ = rustix::param::page_size();

    // Stdin is the socket to the worker. All other file descriptors inherited from the worker must be closed.
    sys::close_inherited()?;
    let mut channel = MessageChannel::new(io::stdin().as_fd().try_clone_to_owned()?);
    let null = open_at(CWD, "/dev/null", OFlags::RDWR)?;
    for number in 0..3 {
        sys::put_at(null.as_fd(), number)?;
    }
    drop(null);

    // `PR_SET_PDEATHSIG` is unsuitable: it fires when the spawning thread exits, and a sandbox can outlive that thread.
    let worker_end = ProcessEnd::for_parent()?;
    sys::reset_signals();
    // Start a new session, so that Ctrl-C in the worker's terminal does not reach the sandbox.
    sys::start_session()?;
    chdir("/")?;
    // Programs must be able to read the files that the init process creates for them, regardless of the worker's umask.
    umask(Mode::from_raw_mode(0o022));

    let (setup, server_files) = match channel.receive()? {
        Some((InitRequest::Setup(setup), mut files)) => (setup, files.pop()),
        Some(_) => return Err(io::ErrorKind::InvalidData.into()),
        None => return Ok(()),
    };
    if let Some(cpu) = setup.cpu {
        // If this CPU is unavailable, programs run on any other CPU.
        let _ = pin_to(cpu);
    }

    // Every program starts with this call, so a host that blocks it is refused here, and not for each program.
    let dropped = sys::in_child(|| sys::set_capabilities(CapabilitySet::empty()));
    if let Err(reason) = dropped.step("drop capabilities with `capset`") {
        return channel.send(&InitReply::NoCapset { reason }, &[]);
    }

    let mut cgroup = Cgroup::make(privileges::supervisor_identity(setup.attempt));
    let end = match setup.attempt {
        SetupStrategy::Limits => {
            setup::without_namespaces(channel, &setup, server_files, cgroup.handle());
            Ok(())
        }
        SetupStrategy::Privileged | SetupStrategy::Unprivileged | SetupStrategy::WithoutUsers => {
            supervise_namespaces(channel, &setup, server_files, &worker_end, &mut cgroup)
        }
    };

    cgroup.remove();
    end
}

/// Forks the init process as pid 1 of a new namespace. Waits until that process or the worker exits, then kills the
/// init process.
fn supervise_namespaces(
    channel: MessageChannel,
    setup: &SandboxSetup,
    server_files: Option<OwnedFd>,
    worker_end: &ProcessEnd,
    cgroup: &mut Cgroup,
) -> io::Result<()> {
    let prepared = privileges::prepare(setup.attempt)
        .and_then(|()| open_at(CWD, "/proc", OFlags::PATH | OFlags::DIRECTORY).step("open `/proc`"));
    let proc = match prepared {
        Ok(proc) => proc,
        Err(reason) => return channel.send(&InitReply::Refused { reason }, &[]),
    };

    let program = privileges::program_identity(setup.attempt);
    let (requests, init_requests) = channel::pair()?;
    let mut requests = Some(requests);

    // Each process keeps only its own end of the socket pair, so that it reads EOF when the other process exits. The
    // socket to the worker is moved into the init process, so that socket closes when the init process exits.
    let supervisor_socket = &mut requests;
    let init = sys::fork_into(move || {
        drop(supervisor_socket.take());
        let mut channel = channel;
        let handle = cgroup.handle();
        cgroup.close();

        match setup::within_namespaces(&mut channel, setup, server_files, program, init_requests, handle) {
            Ok(()) => 0,
            Err(reason) => match channel.send(&InitReply::Refused { reason }, &[]) {
                Ok(()) => 1,
                Err(_) => 2,
            },
        }
    })?;
    let Some(requests) = requests else { return Ok(()) };
    let init_end = ProcessEnd::for_child(init)?;

    supervisor_requests::serve(requests, &proc, init, setup.attempt)?;
    drop(proc);
    privileges::seal_supervisor(setup.attempt)?;

    wait_for_either([worker_end, &init_end])?;

    // The kernel kills every process in the namespace before the init process can be reaped.
    sys::signal(init, rustix::process::Signal::KILL);
    sys::wait_any(sys::WaitMode::UntilOneEnds)?;
    Ok(())
}

/// Waits until at least one of two processes has ended.
fn wait_for_either(ends: [&ProcessEnd; 2]) -> io::Result<()> {
    let mut has_ended = false;
    while !has_ended {
        let mut events = ends.map(|end| PollFd::new(end, PollFlags::IN));
        retry_on_intr(|| poll(&mut events, None))?;
        for (end, event) in ends.iter().zip(&events) {
            has_ended |= !event.revents().is_empty() && end.confirm()?;
        }
    }
    Ok(())
}
