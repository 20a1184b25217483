//! Starts sandboxes in this process, for the commands that judge programs without a worker.

use std::num::NonZeroUsize;

use anyhow::Context as _;
use roundhouse_judge::isolation::{IsolationDecision, IsolationFlags};
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_judge::{SandboxPool, sandboxes_for};

/// Starts enough sandboxes for `slots` slots, and decides whether they isolate programs well enough.
pub(crate) fn start(
    interpreter: &PythonInstallation,
    toolchains: Vec<Toolchain>,
    slots: NonZeroUsize,
    flags: IsolationFlags,
) -> anyhow::Result<(SandboxPool, IsolationDecision)> {
    let entry = std::env::current_exe().context("find this program's own file")?;
    let python = interpreter.examine()?.with_network(flags.network());
    let pool = SandboxPool::start(entry, python, toolchains, sandboxes_for(slots))
        .context("create the sandboxes")?;
    let admission = pool.admission(flags, &[]);
    Ok((pool, admission))
}
