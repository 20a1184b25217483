//! `coordinator health`: a health check for service managers. Reports the result as one line and an exit code.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::CoordinatorArgs;
use roundhouse_runtime::monitoring::HealthStatus;
use tokio::time::timeout;

use crate::client::CoordinatorConnection;
use crate::console::table::{print, print_json};
use roundhouse_text::line::hinted_lines;

/// The timeout for the check. Service managers wait for five seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum length, in characters, of the error description and of each of its hints.
const TROUBLE_CHARS_MAX: usize = 1_000;

/// Arguments of `coordinator health`.
#[derive(Debug, Args)]
#[command(after_help = "Exit codes: 0 healthy · 1 unhealthy or unreachable · 2 usage")]
pub struct HealthArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Checks that the coordinator responds and can store its state.
pub async fn run(args: &HealthArgs) -> anyhow::Result<ExitCode> {
    let client = CoordinatorConnection::new(&args.at.options())?;
    let client = CoordinatorConnection::from_access(client.address().clone().for_health_check());
    let address = client.address();
    let mut control = client.control();

    let reply = client.request_once(control.health(v1::HealthRequest {}));
    let trouble = match timeout(ANSWER_TIMEOUT, reply).await {
        Ok(Ok(reply)) if reply.trouble.is_empty() => None,
        Ok(Ok(reply)) => {
            let trouble = hinted_lines(&reply.trouble, TROUBLE_CHARS_MAX);
            Some(anyhow!("the coordinator at {address} is unhealthy: {trouble}"))
        }
        Ok(Err(error)) => Some(error.into()),
        Err(_) => Some(
            Diagnostic::new(format!(
                "the coordinator at {address} did not answer in {} s",
                ANSWER_TIMEOUT.as_secs()
            ))
            .hint("it may be overloaded, or another program may be listening there")
            .into(),
        ),
    };

    match (trouble, args.json) {
        (None, false) => print(&format!("the coordinator at {address} is healthy\n"))?,
        (None, true) => print_json(&HealthStatus::WELL)?,
        (Some(trouble), false) => return Err(trouble),
        (Some(trouble), true) => {
            print_json(&HealthStatus::unwell(format!("{trouble:#}")))?;
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(ExitCode::SUCCESS)
}
