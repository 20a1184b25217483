//! `coordinator runs list|usage|delete`: lists, adds up or deletes runs. It works through a running coordinator, or
//! directly on a data directory that is not in use (see `offline`).

mod choice;
mod offline;
mod usage;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use jiff::Timestamp;
use roundhouse_proto::RunId;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::CoordinatorArgs;
use roundhouse_runtime::rpc::RUNS_MAX;
use roundhouse_text::run_id::brief;

use self::choice::{ListedRunState, RunAge};
use self::offline::OfflineRuns;
use crate::client::listing::RunScope;
use crate::client::run_status::{damaged_lines, runs_table};
use crate::client::seen::RunList;
use crate::client::{ControlPlaneClient, CoordinatorConnection};
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{self, note};
use crate::console::table::{print, print_json, print_json_or};

/// Subcommands of `coordinator runs`.
#[derive(Debug, Subcommand)]
pub enum RunsCommand {
    /// List all runs, newest first
    List(ListArgs),
    /// Add up the tokens and the cost of the runs by owner, including deleted runs
    Usage(ListArgs),
    /// Delete finished runs; their directories are kept unless `--with-results` is given
    Delete(DeleteArgs),
}

/// Arguments of `coordinator runs list` and `coordinator runs usage`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Include only your own runs
    #[arg(long, conflicts_with = "data_dir")]
    pub mine: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Read this data directory directly; it must not be in use by a coordinator
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Arguments of `coordinator runs delete`.
#[derive(Debug, Default, Args)]
#[command(after_help = "\
Only runs that match all given conditions are deleted. Exit codes: 0 deleted · 1 error, or a run was not \
deleted · 2 usage · 4 no run matches")]
pub struct DeleteArgs {
    /// The runs to delete: ids, id prefixes, run directories, or `last`
    #[arg(value_name = "RUN")]
    pub runs: Vec<String>,
    /// Delete runs older than this, counted from submission, such as `12h`, `30d` or `2w`
    #[arg(long, value_name = "AGE")]
    pub older_than: Option<RunAge>,
    /// Keep the newest N runs
    #[arg(long, value_name = "N")]
    pub keep: Option<usize>,
    /// Delete runs in this state; repeatable
    #[arg(long, value_name = "STATE")]
    pub state: Vec<ListedRunState>,
    /// Delete only your own runs
    #[arg(long, conflicts_with = "data_dir")]
    pub mine: bool,
    /// Cancel and delete the named runs even if they are unfinished
    #[arg(long)]
    pub force: bool,
    /// Also delete the run directories, including all results
    #[arg(long)]
    pub with_results: bool,
    /// Show which runs would be deleted, without deleting them
    #[arg(long)]
    pub dry_run: bool,
    /// Delete directly from this data directory; it must not be in use by a coordinator
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Runs a subcommand.
pub async fn run(command: &RunsCommand) -> anyhow::Result<ExitCode> {
    match command {
        RunsCommand::List(args) => list(args).await.map(|()| ExitCode::SUCCESS),
        RunsCommand::Usage(args) => add_up(args).await.map(|()| ExitCode::SUCCESS),
        RunsCommand::Delete(args) => delete_chosen(args).await,
    }
}

async fn delete_chosen(args: &DeleteArgs) -> anyhow::Result<ExitCode> {
    args.check()?;
    if let Some(data_dir) = &args.data_dir {
        let mut offline = OfflineRuns::open(data_dir)?;
        let listed = offline.listed(RunScope::All)?;
        return delete_each(args, &listed, async |run| offline.delete(run, args)).await;
    }

    let client = CoordinatorConnection::new(&args.at.options())?;
    let listed = client.runs(RunScope::All).await?;
    delete_each(args, &listed, async |run| delete(&client, run, args).await).await
}

async fn listed(args: &ListArgs, scope: RunScope) -> anyhow::Result<RunList> {
    let mut listed = match &args.data_dir {
        Some(data_dir) => OfflineRuns::open(data_dir)?.listed(scope)?,
        None => {
            CoordinatorConnection::new(&args.at.options())?
                .runs(scope)
                .await?
        }
    };
    if args.mine {
        listed.keep_mine()?;
    }
    Ok(listed)
}

async fn add_up(args: &ListArgs) -> anyhow::Result<()> {
    let listed = listed(args, RunScope::WithDeleted).await?;
    let owners = usage::by_owner(&listed);
    print_json_or(args.json, &owners, &usage::usage_table(&owners))?;

    if listed.more {
        note!("only the newest {RUNS_MAX} runs are counted");
    }
    if !listed.deleted.is_empty() {
        note!(
            "the sums include {}",
            counted(listed.deleted.len(), "deleted run")
        );
    }
    if !listed.damaged.is_empty() {
        note!("the sums omit {}", counted(listed.damaged.len(), "damaged run"));
    }
    Ok(())
}

async fn list(args: &ListArgs) -> anyhow::Result<()> {
    let listed = listed(args, RunScope::All).await?;
    if args.json {
        return print_json(&listed);
    }

    let RunList {
        runs, more, damaged, ..
    } = listed;
    print(&(runs_table(&runs) + &damaged_lines(&damaged)))?;

    if runs.is_empty() && damaged.is_empty() {
        note!("no runs");
    }
    if more {
        note!("only the newest {RUNS_MAX} runs are listed");
    }
    Ok(())
}

/// Asks the coordinator to delete a run. Returns a message suffix that describes what happened to the run directory.
async fn delete(client: &CoordinatorConnection, run: RunId, args: &DeleteArgs) -> anyhow::Result<String> {
    let request = v1::DeleteRunRequest {
        run: run.into(),
        force: args.force,
        with_results: args.with_results,
    };
    let reply = client.call(ControlPlaneClient::delete_run, request).await?;
    Ok(directory_suffix(&reply.dir, reply.results_removed))
}

fn directory_suffix(dir: &str, results_removed: bool) -> String {
    let dir = roundhouse_text::line::one_line(dir, roundhouse_text::line::NAME_CHARS_MAX);
    if dir.is_empty() {
        String::new()
    } else if results_removed {
        format!(" and its results in `{dir}`")
    } else {
        format!("; its results are kept in `{dir}`")
    }
}

/// Deletes the runs in `listed` that `args` selects, then prints the result for each.
async fn delete_each(
    args: &DeleteArgs,
    listed: &RunList,
    mut delete: impl AsyncFnMut(RunId) -> anyhow::Result<String>,
) -> anyhow::Result<ExitCode> {
    if listed.more {
        note!("only the newest {RUNS_MAX} runs are considered");
    }

    let mut deleted = Vec::new();
    for chosen in args.choose(listed, Timestamp::now().as_second())? {
        let outcome = if args.dry_run {
            Ok(String::new())
        } else {
            delete(chosen.run).await
        };
        deleted.push((chosen, outcome));
    }
    if deleted.is_empty() {
        return Ok(nothing_to_do("no run matches"));
    }

    let mut code = ExitCode::SUCCESS;
    for (chosen, outcome) in deleted {
        let run = brief(chosen.run);
        match outcome {
            Ok(_) if args.dry_run => {
                let state = format!("{:?}", chosen.state).to_lowercase();
                print(&format!("would delete run {run}: {state}, in `{}`\n", chosen.dir))?;
            }
            Ok(dir) => print(&format!("deleted run {run}{dir}\n"))?,
            Err(error) => {
                code = ExitCode::FAILURE;
                messages::error(&error.context(format!("run {run} was not deleted")));
            }
        }
    }
    Ok(code)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use clap::Parser;

    use super::*;
    use crate::client::fake::{Fake, id, status};

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        delete: DeleteArgs,
    }

    fn args(words: &str) -> DeleteArgs {
        TestCli::try_parse_from(["delete"].into_iter().chain(words.split_whitespace()))
            .unwrap()
            .delete
    }

    #[tokio::test]
    async fn only_selected_runs_are_deleted() {
        let fake = Fake::start().await;
        let mut over = status(2 << 96);
        over.state = v1::RunState::Complete.into();
        fake.known().runs = vec![status(3 << 96), over];
        let args = args("--state complete --with-results");
        let client = fake.client();
        let chosen = args
            .choose(&client.runs(RunScope::All).await.unwrap(), 0)
            .unwrap();
        let chosen: Vec<RunId> = chosen.into_iter().map(|chosen| chosen.run).collect();
        assert_eq!(chosen, [id(2 << 96)]);
        let suffix = delete(&client, chosen[0], &args).await.unwrap();
        assert_eq!(
            suffix,
            " and its results in `baseline_outputs/run_20260209_153045`"
        );
        let expected_request = v1::DeleteRunRequest {
            run: chosen[0].into(),
            force: false,
            with_results: true,
        };
        assert_eq!(fake.known().deleted, [expected_request]);
        assert_eq!(client.runs(RunScope::All).await.unwrap().runs.len(), 1);
    }
}
