//! `coordinator workers`: shows the workers in a table. `workers remove` declares a worker dead.

use clap::{Args, Subcommand};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::CoordinatorArgs;

use crate::client::find::pick_worker;
use crate::client::seen::{SeenEndpoint, SeenWorker};
use crate::client::{ControlPlaneClient, CoordinatorConnection};
use crate::console::messages::{hint, note};
use crate::console::table::{print, print_json, table};

/// Arguments of `coordinator workers`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct WorkersArgs {
    #[command(subcommand)]
    command: Option<WorkersCommand>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Subcommands of `coordinator workers`.
#[derive(Debug, Subcommand)]
enum WorkersCommand {
    /// Remove a worker that will not come back, and reassign its jobs immediately
    Remove(RemoveArgs),
}

/// Arguments of `coordinator workers remove`.
#[derive(Debug, Args)]
struct RemoveArgs {
    /// The worker: a name, an id, or a prefix of either
    #[arg(value_name = "WORKER")]
    worker: String,
    #[command(flatten)]
    at: CoordinatorArgs,
}

async fn remove(args: &RemoveArgs) -> anyhow::Result<()> {
    let client = CoordinatorConnection::new(&args.at.options())?;
    let workers = client.workers().await?;
    let worker = pick_worker(&args.worker, &workers)?;

    let request = v1::RemoveWorkerRequest {
        worker: worker.worker.into(),
    };
    let reply = client.call(ControlPlaneClient::remove_worker, request).await?;

    let jobs = counted(reply.jobs_n, "job");
    print(&format!(
        "removed {}; other workers continue {jobs}\n",
        worker.name
    ))
}

/// Prints the state of the workers, or removes one.
pub async fn run(args: &WorkersArgs) -> anyhow::Result<()> {
    if let Some(WorkersCommand::Remove(args)) = &args.command {
        return remove(args).await;
    }

    let client = CoordinatorConnection::new(&args.at.options())?;
    let workers = client.workers().await?;
    if args.json {
        return print_json(&workers);
    }

    if workers.is_empty() {
        note!("no workers have joined");
        // A client's access file does not admit a worker.
        let flags = match args.at.access {
            Some(_) => "--access WORKER_ACCESS_FILE".to_owned(),
            None => format!("--coordinator {}", client.address()),
        };
        hint!(
            "start one of each role with `worker join --role gen {flags}` and `worker join --role eval {flags}`"
        );
    } else {
        print(&rows(&workers))?;
    }
    Ok(())
}

fn rows(workers: &[SeenWorker]) -> String {
    let headings = [
        "NAME",
        "STATE",
        "BUSY",
        "LANGUAGES",
        "ISOLATION",
        "HEARD",
        "ENDPOINTS",
        "LABELS",
        "VERSION",
    ];
    let row = |worker: &SeenWorker| {
        let loads = worker
            .roles
            .iter()
            .map(|load| format!("{} {}/{}", load.role, load.busy, load.slots));
        let languages = worker
            .languages
            .iter()
            .map(|installed| match installed.version.as_str() {
                "" => installed.language.as_str().to_owned(),
                version => version.to_owned(),
            });
        [
            worker.name.clone(),
            worker.states().join(", "),
            listed(loads),
            listed(languages),
            worker.isolation.map_or("-", Into::into).to_owned(),
            ago(worker.silent_ms),
            listed(worker.endpoints.iter().map(SeenEndpoint::label)),
            listed(worker.labels.iter().map(|(key, value)| format!("{key}={value}"))),
            worker.build.clone(),
        ]
    };

    let rows: Vec<_> = workers.iter().map(row).collect();
    table(headings, &rows)
}

fn listed(words: impl Iterator<Item = String>) -> String {
    let words: Vec<String> = words.collect();
    if words.is_empty() {
        "-".to_owned()
    } else {
        words.join(", ")
    }
}

/// Formats an elapsed time such as `90 s ago`, rounded down.
fn ago(ms: u64) -> String {
    match ms / 1_000 {
        0 => "now".to_owned(),
        seconds if seconds < 120 => format!("{seconds} s ago"),
        seconds if seconds < 7_200 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3_600),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::client::fake::fleet_of_three;

    #[test]
    fn table_explains_disabled_endpoint() {
        let wanted = "\
NAME    STATE     BUSY               LANGUAGES       ISOLATION  HEARD      ENDPOINTS                                     LABELS             VERSION
gen-1   draining  gen 5/8            -               -          now        deepseek (disabled: 401 Unauthorized), local  -                  0.1.0
eval-1  joined    eval 1/2           CPython 3.13.5  full-nocg  90 s ago   -                                             gpu=none, rack=b3  0.1.0
both    lost      gen 0/2, eval 1/4  -               -          5 min ago  -                                             -                  0.1.0
";
        assert_eq!(rows(&fleet_of_three()), wanted);
    }

    #[test]
    fn worker_json_uses_the_documented_keys() {
        let json = serde_json::to_value(&fleet_of_three()[1]).unwrap();
        let wanted = serde_json::json!({
            "worker": "07070707-0707-0707-0707-070707070707",
            "name": "eval-1",
            "state": "joined",
            "build": "0.1.0",
            "roles": [{"role": "eval", "slots": 2, "busy": 1}],
            "languages": [{"language": "python3", "version": "CPython 3.13.5"}],
            "isolation": "full-nocg",
            "cores": 4,
            "endpoints": [],
            "silent_ms": 90_000,
            "joined_ms": 60_000,
            "draining": false,
            "labels": {"gpu": "none", "rack": "b3"},
            "methods": [],
        });
        assert_eq!(json, wanted);
    }
}
