//! Runs Slurm's commands: `sbatch`, `squeue` and `scancel`.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::plan::{AllocationId, AllocationState, BatchAllocation};

/// The timeout for a Slurm command. The commands block while the controller is busy.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

/// One of Slurm's commands ran and reported an error.
#[derive(Debug, thiserror::Error)]
#[error("`{program}` failed: {message}")]
pub(super) struct CommandFailed {
    program: &'static str,
    message: String,
}

/// Manages the allocations of one `coordinator alloc` invocation. They all share one Slurm job name.
#[derive(Debug)]
pub(super) struct SlurmClient {
    pub(super) job_name: String,
    pub(super) script: String,
    /// The user's flags for `sbatch`.
    pub(super) flags: Vec<String>,
}

impl SlurmClient {
    /// Returns the flags for `sbatch`. The job name comes last, so that it overrides the user's flags.
    pub(super) fn submission(&self) -> Vec<String> {
        let mut flags = self.flags.clone();
        flags.push(format!("--job-name={}", self.job_name));
        flags
    }

    /// Submits an allocation.
    pub(super) async fn submit(&self) -> anyhow::Result<AllocationId> {
        let mut flags = self.submission();
        flags.push("--parsable".to_owned());
        let out = run("sbatch", &flags, &self.script).await?;

        // The output is `ID` or `ID;CLUSTER`. Site plugins may print other lines before it.
        let last = out.lines().last().unwrap_or_default();
        let id = last.split(';').next().unwrap_or_default().trim().parse();
        id.map(AllocationId)
            .map_err(|_| unexpected_output("sbatch", last))
    }

    /// Checks whether Slurm would currently accept an allocation.
    pub(super) async fn test(&self) -> anyhow::Result<()> {
        let mut flags = self.submission();
        flags.push("--test-only".to_owned());
        run("sbatch", &flags, &self.script).await.map(|_| ())
    }

    /// Lists the allocations, including recently ended ones.
    pub(super) async fn list(&self) -> anyhow::Result<Vec<BatchAllocation>> {
        let name = format!("--name={}", self.job_name);
        let flags = ["--me", "--noheader", "--states=all", "--format=%A|%T|%r", &name];
        let out = run("squeue", &flags.map(str::to_owned), "").await?;

        out.lines()
            .filter(|line| !line.trim().is_empty())
            .map(|line| allocation(line).ok_or_else(|| unexpected_output("squeue", line)))
            .collect()
    }

    /// Cancels an allocation if it is still queued.
    pub(super) async fn cancel_queued(&self, id: AllocationId) -> anyhow::Result<()> {
        let flags = ["--state=PENDING".to_owned(), id.to_string()];
        run("scancel", &flags, "").await.map(|_| ())
    }
}

/// Parses a line of `squeue` output, which holds the id, state and reason.
fn allocation(line: &str) -> Option<BatchAllocation> {
    let mut fields = line.trim().splitn(3, '|');
    let id = AllocationId(fields.next()?.parse().ok()?);
    let state = match fields.next()? {
        "PENDING" | "REQUEUED" | "REQUEUE_FED" | "REQUEUE_HOLD" | "SPECIAL_EXIT" => {
            let reason = one_line(fields.next()?, MESSAGE_CHARS_MAX);
            AllocationState::Queued { reason }
        }
        "COMPLETING" | "STAGE_OUT" => AllocationState::Ending,
        how @ ("BOOT_FAIL" | "CANCELLED" | "COMPLETED" | "DEADLINE" | "FAILED" | "NODE_FAIL"
        | "OUT_OF_MEMORY" | "PREEMPTED" | "REVOKED" | "TIMEOUT") => {
            AllocationState::Ended { how: how.to_owned() }
        }
        // Allocations that are configuring, resizing or suspended count as running, since they all hold a node.
        _ => AllocationState::Running,
    };
    Some(BatchAllocation { id, state })
}

fn unexpected_output(program: &str, line: &str) -> anyhow::Error {
    let line = one_line(line, MESSAGE_CHARS_MAX);
    anyhow!("`{program}` printed `{line}`, which is not understood")
}

/// Runs a command with `input` as its stdin, and returns its stdout.
async fn run(program: &'static str, flags: &[String], input: &str) -> anyhow::Result<String> {
    let cannot_run = || {
        Diagnostic::new(format!("cannot run `{program}`"))
            .hint("run this command on a host where Slurm's commands are installed")
    };
    let mut child = Command::new(program)
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        // Use a separate process group, so that Ctrl-C does not kill the Slurm commands needed for cleanup.
        .process_group(0)
        .spawn()
        .with_context(cannot_run)?;

    let stdin = child.stdin.take();
    let talk = async {
        if let Some(mut stdin) = stdin {
            // Ignore write errors. A command that fails early does not read its stdin, and its stderr explains why.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        child.wait_with_output().await
    };
    let Ok(output) = tokio::time::timeout(COMMAND_TIMEOUT, talk).await else {
        bail!(
            "`{program}` did not finish within {} s",
            COMMAND_TIMEOUT.as_secs()
        );
    };
    let output = output.with_context(cannot_run)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy_owned(output.stdout));
    }

    let mut message = error_summary(program, &String::from_utf8_lossy(&output.stderr));
    if message.is_empty() {
        message = output.status.to_string();
    }
    Err(CommandFailed { program, message }.into())
}

/// Joins a command's error messages into one line, stripping the command's name.
fn error_summary(program: &str, stderr: &str) -> String {
    let lines = stderr.lines().map(|line| {
        let line = line.trim_prefix(&format!("{program}: "));
        line.trim_prefix("error: ").trim()
    });
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
    one_line(&lines.join("; "), MESSAGE_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn squeue_lines_are_parsed_into_allocations() {
        let found = |line| allocation(line).map(|found| (found.id.0, found.state));
        let queued = |reason: &str| AllocationState::Queued {
            reason: reason.to_owned(),
        };
        let ended = |how: &str| AllocationState::Ended { how: how.to_owned() };
        assert_eq!(found("12|PENDING|Priority"), Some((12, queued("Priority"))));
        assert_eq!(found("13|RUNNING|None"), Some((13, AllocationState::Running)));
        assert_eq!(found("14|CONFIGURING|None"), Some((14, AllocationState::Running)));
        assert_eq!(found("15|COMPLETING|None"), Some((15, AllocationState::Ending)));
        assert_eq!(found("16|TIMEOUT|TimeLimit"), Some((16, ended("TIMEOUT"))));
        assert_eq!(found("slurm_load_jobs error"), None);
    }

    #[test]
    fn error_messages_are_joined_without_prefixes() {
        let stderr = "sbatch: error: invalid partition specified: nope\n\
                      sbatch: error: Batch job submission failed: Invalid partition name specified\n";
        let message = "invalid partition specified: nope; Batch job submission failed: Invalid partition name specified";
        assert_eq!(error_summary("sbatch", stderr), message);
        assert_eq!(
            error_summary("sbatch", "allocation failure: x\n"),
            "allocation failure: x"
        );
    }
}
