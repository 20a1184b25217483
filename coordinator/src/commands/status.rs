//! `coordinator status`: shows the runs of a coordinator in a table, or one run in detail.

mod experiments;
mod waits;

use std::io::IsTerminal;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::Role;
use roundhouse_proto::amounts::{counted, usd};
use roundhouse_results::sentences::EN;
use roundhouse_results::statistics::score_range::PassRate;
use roundhouse_runtime::CoordinatorAccess;
use roundhouse_runtime::access::CoordinatorArgs;
use roundhouse_runtime::rpc::RUNS_MAX;
use roundhouse_text::run_id::short;
use serde::Serialize;

use crate::client::experiments::SeenComparison;
use crate::client::find::{LastRun, find, pick, short_chars};
use crate::client::follow::unwritten_text;
use crate::client::listing::RunScope;
use crate::client::run_status::{damaged_lines, pass_at_1, runs_table, state};
use crate::client::seen::{RunList, SeenDamaged, SeenRun, SeenWorker, SeenWorkerState};
use crate::client::snapshot::CoordinatorSnapshot;
use crate::client::{AccessOptions, CoordinatorConnection, local_runs};
use crate::console::calls_in_progress;
use crate::console::messages::{hint, note, suggestion};
use crate::console::table::{print, print_json, print_json_or};
use crate::execute::fleet::plan::overtaken::OvertakenRuns;
use roundhouse_text::number::thousands;

/// How long to wait for a response from each `coordinator run` process on this host. If any of them responds, the same
/// timeout also applies to the default coordinator.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(1);
/// How many of the newest runs a terminal shows even if they have ended.
const RECENT_RUNS: usize = 20;
/// The width of the field labels in a run's details.
const NAME_WIDTH: usize = "directory".len();

/// Arguments of `coordinator status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// The run (an id, an id prefix, a run directory, or `last`), or the name of an experiment [default: a list, newest first]
    #[arg(value_name = "RUN")]
    pub run: Option<String>,
    /// List only your own runs
    #[arg(long, conflicts_with = "run")]
    pub mine: bool,
    /// List all runs on a terminal too, not only open and recent ones
    #[arg(long, conflicts_with = "run")]
    pub all: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// The output of `--json` when no run is given.
#[derive(Serialize)]
struct StatusOverview<'a> {
    #[serde(flatten)]
    runs: &'a RunList,
    workers: &'a [SeenWorker],
}

/// Prints the state of the runs.
pub async fn run(args: &StatusArgs) -> anyhow::Result<()> {
    let mut seen = if args.mine {
        // A `coordinator run` records no owner, so there is no need to look for one.
        let mut seen = fetch_status(CoordinatorConnection::new(&args.at.options())?).await?;
        seen.list.keep_mine()?;
        vec![seen]
    } else {
        fetch_statuses(&args.at.options()).await?
    };

    let Some(asked) = &args.run else {
        return print_list(args, seen);
    };

    let (CoordinatorSnapshot { client, list, .. }, run) = match find_newest(&seen, asked).await {
        Ok(found) => found,
        Err(error) => {
            seen[0].list.runs = seen[0].list.named(asked);
            if seen[0].list.runs.is_empty() {
                return Err(error);
            }
            return print_named(args, asked, seen.remove(0)).await;
        }
    };
    let experiment = client.with_own_flags(&experiments::grouped(std::slice::from_ref(&run), &list.runs));
    print_json_or(args.json, &run, &(details(&run) + &experiment))?;
    if !args.json {
        client.hint_next_step(&run).await;
    }
    Ok(())
}

/// Prints the runs that share a name, and says which of the caller's runs are overtaken.
async fn print_named(args: &StatusArgs, name: &str, snapshot: CoordinatorSnapshot) -> anyhow::Result<()> {
    let client = Arc::clone(&snapshot.client);
    let own_runs = snapshot.list.own_named(name);
    print_list(args, vec![snapshot])?;

    let is_paused = |run: &SeenRun| matches!(run.state, RunState::Paused { .. });
    if args.json || !own_runs.iter().any(is_paused) {
        return Ok(());
    }

    match OvertakenRuns::find(&client, &own_runs).await {
        Ok(overtaken) => overtaken.explain_pauses(&own_runs),
        Err(error) => note!("cannot tell whether a later command has overtaken a paused run: {error:#}"),
    }
    Ok(())
}

/// Prints the runs and workers of one or more coordinators as one list.
fn print_list(args: &StatusArgs, snapshots: Vec<CoordinatorSnapshot>) -> anyhow::Result<()> {
    let client = Arc::clone(&snapshots[0].client);
    let submit = client.command("submit --problems FILE --model MODEL");

    let mut list = RunList::default();
    let mut workers = Vec::new();
    for snapshot in snapshots {
        list.runs.extend(snapshot.list.runs);
        list.more |= snapshot.list.more;
        list.damaged.extend(snapshot.list.damaged);
        workers.extend(snapshot.workers);
    }
    list.runs.sort_by_key(|run| std::cmp::Reverse(run.started_unix_s));

    if args.json {
        return print_json(&StatusOverview {
            runs: &list,
            workers: &workers,
        });
    }

    let total = list.runs.len();
    if !args.all && args.run.is_none() && std::io::stdout().is_terminal() {
        keep_open_and_recent(&mut list.runs);
    }
    print(&overview(&list.runs, &list.damaged, &workers))?;
    print(&client.with_own_flags(&experiments::grouped(&list.runs, &list.runs)))?;

    if list
        .runs
        .iter()
        .filter_map(SeenRun::comparison)
        .any(|comparison| comparison.sentence.is_some())
    {
        suggestion!(
            "`{}` prints the whole conclusion of an experiment",
            client.command("fetch NAME")
        );
    }

    let omitted = total - list.runs.len();
    if omitted > 0 {
        note!(
            "the list omits {}; add `--all` to see every run",
            counted(omitted, "older finished run")
        );
    }
    if list.runs.is_empty() {
        if args.mine {
            note!("you have no runs yet");
        } else {
            note!("no runs yet");
        }
        hint!("submit one with `{submit}`");
    }
    if list.more {
        note!("only the newest {RUNS_MAX} runs are listed");
    }
    Ok(())
}

/// Drops the old runs that have ended from a list that is sorted newest first.
fn keep_open_and_recent(runs: &mut Vec<SeenRun>) {
    let older = runs.split_off(runs.len().min(RECENT_RUNS));
    runs.extend(
        older
            .into_iter()
            .filter(|run| !run.state.is_over() || run.comparison().is_some_and(SeenComparison::is_working)),
    );
}

async fn fetch_status(client: CoordinatorConnection) -> anyhow::Result<CoordinatorSnapshot> {
    Ok(CoordinatorSnapshot {
        list: client.runs(RunScope::WithCaveats).await?,
        workers: client.workers().await?,
        client: client.into(),
    })
}

/// Fetches the status of the coordinator configured by flags or the environment. If none is configured, queries the
/// default coordinator and every `coordinator run` on this host. Returns at least one status.
async fn fetch_statuses(at: &AccessOptions) -> anyhow::Result<Vec<CoordinatorSnapshot>> {
    let default = fetch_status(CoordinatorConnection::new(at)?);
    if *at != AccessOptions::default() {
        return Ok(vec![default.await?]);
    }

    let mut seen = Vec::new();
    for address in local_runs::addresses() {
        let local = fetch_status(CoordinatorConnection::from_access(CoordinatorAccess::to(address)));
        // Ignore errors: other users' coordinators refuse the request, and a run may have just ended.
        if let Ok(Ok(local)) = tokio::time::timeout(LOCAL_TIMEOUT, local).await {
            seen.push(local);
        }
    }

    if seen.is_empty() {
        return Ok(vec![default.await?]);
    }
    if let Ok(Ok(default)) = tokio::time::timeout(LOCAL_TIMEOUT, default).await {
        seen.insert(0, default);
    }
    Ok(seen)
}

/// Finds a run. If several coordinators have a match, returns the newest, and prefers one of the caller.
async fn find_newest<'c>(
    seen: &'c [CoordinatorSnapshot],
    asked: &str,
) -> anyhow::Result<(&'c CoordinatorSnapshot, SeenRun)> {
    // A snapshot lacks the oldest finished runs.
    if let [only] = seen
        && only.list.more
    {
        return Ok((only, find(&only.client, asked, LastRun::OwnOrAnyones).await?));
    }

    let mut matches = Vec::new();
    let mut error = None;
    for snapshot in seen {
        match pick(asked, &snapshot.list, LastRun::OwnOrAnyones) {
            Ok(run) => matches.push((snapshot, run.clone())),
            Err(why) => error = Some(why),
        }
    }

    let best = matches
        .into_iter()
        .max_by_key(|(snapshot, run)| (snapshot.list.is_own_or_unowned(run), run.started_unix_s));
    match best {
        Some(newest) => Ok(newest),
        None => Err(error.context("no coordinator")?.into()),
    }
}

/// Formats the table of runs, a one-line worker summary, and the reasons why runs are blocked.
fn overview(runs: &[SeenRun], damaged: &[SeenDamaged], workers: &[SeenWorker]) -> String {
    let chars = short_chars(runs);
    let mut text = runs_table(runs);
    if !runs.is_empty() {
        text.push('\n');
    }
    text.push_str(&fleet(workers));
    text.push_str(&waits::by_reason(runs, chars));

    for run in runs {
        let name = short(run.run, chars);
        if let Some(time_left) = run.time_left {
            text += &format!("run {name}: {}\n", EN.progress.time_left(time_left));
        }
        if let Some(calls) = calls_in_progress(run.in_progress(), &EN.progress) {
            text += &format!("run {name} has {calls}\n");
        }
        for warning in &run.warnings {
            text += &format!("warning: run {name} is blocked: {warning}\n");
        }
        for warning in run.cautions() {
            text += &format!("warning: run {name}: {warning}\n");
        }
        if !run.caveats.is_empty() {
            let mut kinds: Vec<&str> = run.caveats.iter().map(|caveat| caveat.kind.as_str()).collect();
            kinds.dedup();
            let kinds = kinds.join(", ").replace('_', " ");
            text += &format!("warning: run {name} has caveats, which `status {name}` explains: {kinds}\n");
        }
        if !run.unwritten.is_empty() {
            text += &format!("warning: run {name}: {}\n", unwritten_text(&run.unwritten));
        }
    }
    text + &damaged_lines(damaged)
}

/// Summarizes the workers in one line.
fn fleet(workers: &[SeenWorker]) -> String {
    let count = |state| workers.iter().filter(|worker| worker.state == state).count();
    let joined = count(SeenWorkerState::Joined);
    let lost = match count(SeenWorkerState::Lost) {
        0 => String::new(),
        lost => format!(", {lost} lost"),
    };

    let generation = busy_slots(workers, Role::Gen);
    let evaluation = busy_slots(workers, Role::Eval);
    format!("workers: {joined} joined{lost}; generation {generation}, evaluation {evaluation}\n")
}

/// Says how many of the joined workers' slots for `role` are busy.
fn busy_slots(workers: &[SeenWorker], role: Role) -> String {
    let loads = workers
        .iter()
        .filter(|worker| worker.state == SeenWorkerState::Joined)
        .flat_map(|worker| &worker.roles)
        .filter(|load| load.role == role);

    let mut busy = 0;
    let mut slots = 0;
    for load in loads {
        busy += u64::from(load.busy);
        slots += u64::from(load.slots);
    }
    format!("{busy}/{slots} slots busy")
}

/// Formats the details of one run.
fn details(run: &SeenRun) -> String {
    let mut text = String::new();
    let mut row = |name: &str, value: String| text += &format!("{name:NAME_WIDTH$}  {value}\n");

    row("run", run.run.to_string());
    row("state", state(run));
    if let Some(owner) = &run.owner {
        row("owner", owner.to_string());
    }
    row("priority", run.priority.to_string());
    row("directory", run.dir.clone());
    row("data set", run.data_set.clone());
    match run.endpoint.as_str() {
        "" => row("model", run.model.clone()),
        endpoint => row("model", format!("{} at {endpoint}", run.model)),
    }
    if !run.method.is_empty() {
        row("method", run.method.clone());
    }

    row("started", run.started.clone());
    row("active", format!("{:.2} s", run.active_ms as f64 / 1_000.0));
    if let Some(time_left) = run.time_left {
        row("estimate", EN.progress.time_left(time_left));
    }
    row("problems", problem_counts(run));
    if run.later_stage().is_none() {
        row("Pass@1", score(run));
    }
    row(
        "generated",
        format!("{} of {} samples", run.generated_n, run.problems_n),
    );
    row(
        "jobs",
        format!("{} waiting, {} running", run.jobs_ready_n, run.jobs_leased_n),
    );
    if let Some(calls) = calls_in_progress(run.in_progress(), &EN.progress) {
        row("calls", calls);
    }
    for wait in &run.waits {
        row("waiting", wait.clone());
    }

    row("tokens", tokens(run));
    if run.broken_tokens > 0 {
        let tokens = thousands(run.broken_tokens);
        row(
            "broken",
            format!("about {tokens} more tokens in calls whose answers broke off"),
        );
    }
    if let Some(cost) = run.cost_usd {
        row("cost", format!("{} so far", usd(cost.dollars())));
    }
    row("capacity", capacity(run));

    if run.cost_may_be_incomplete {
        text +=
            "warning: the cost may be incomplete, because a backup was restored or a failover lost commits\n";
    }
    for warning in &run.warnings {
        text += &format!("warning: the run is blocked: {warning}\n");
    }
    for warning in run.cautions() {
        text += &format!("warning: {warning}\n");
    }
    for caveat in &run.caveats {
        text += &format!("warning: {}\n", caveat.text);
    }
    if !run.unwritten.is_empty() {
        text += &format!("warning: {}\n", unwritten_text(&run.unwritten));
    }
    text
}

/// Formats a run's Pass@1 so far, or its range if the run has stopped without one.
fn score(run: &SeenRun) -> String {
    let without_verdict = run.problems_n.saturating_sub(run.scored_count()) as usize;
    if !run.has_stopped_without_score() {
        return format!("{} of {} finished", pass_at_1(run), run.scored_count());
    }

    let score = PassRate::new(run.passed_n as usize, without_verdict, run.problems_n as usize);
    let score = score.with_mean(run.uneven_mean);
    format!("{}, {without_verdict} without a verdict", score.text(2))
}

fn problem_counts(run: &SeenRun) -> String {
    format!(
        "{}: {} passed, {} failed, {}, {} unfinished",
        run.problems_n,
        run.passed_n,
        run.failed_n,
        counted(run.errors_n, "error"),
        run.problems_n.saturating_sub(run.settled_count())
    )
}

fn capacity(run: &SeenRun) -> String {
    format!(
        "at most {} and {}, on hosts with {}",
        counted(run.generation_slots, "generation slot"),
        counted(run.evaluation_slots, "evaluation slot"),
        counted(run.cores, "core")
    )
}

fn tokens(run: &SeenRun) -> String {
    let unaccounted = match run.calls_unaccounted_n {
        0 => String::new(),
        calls => format!(", and {} without a token count", counted(calls, "call")),
    };
    format!(
        "{} in {} ({} input, {} of them cached; {} output, {} of them reasoning){unaccounted}",
        thousands(run.usage.total()),
        counted(run.calls_n, "call"),
        thousands(run.usage.input),
        thousands(run.usage.cached_input),
        thousands(run.usage.output),
        thousands(run.usage.reasoning),
    )
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::wire::v1;

    use super::*;
    use crate::client::fake::{fleet_of_three, status};
    use crate::client::run_status::next_step;

    #[test]
    fn overview_shows_runs_workers_and_warnings() {
        let mut stuck = status(0x1b4e_28ba << 96);
        stuck.warnings =
            vec!["no evaluation worker has joined\x1b[2J\nhint: `worker join --role eval`".to_owned()];
        stuck.owner = Some(v1::Owner {
            name: "an\x1b[2Ja".to_owned(),
            kind: v1::OwnerKind::Unverified.into(),
        });
        let mut done = status(0xabcd_ef01 << 96);
        done.state = roundhouse_proto::wire::v1::RunState::Incomplete.into();
        (done.passed_n, done.failed_n, done.errors_n) = (2, 1, 1);
        done.model = "reference".to_owned();
        done.dir = "baseline_outputs/a/run_20260208_000000".to_owned();
        let mut new = status(1);
        (new.passed_n, new.failed_n, new.priority) = (0, 0, -7);
        new.pause = Some(pause());
        let runs: Vec<SeenRun> = [stuck, done, new]
            .into_iter()
            .map(|status| status.try_into().unwrap())
            .collect();
        let wanted = "\
RUN       STATE       PRIORITY  DONE  PASS@1  ERRORS  MODEL          METHOD  DATA SET      OWNER    DIRECTORY
1b4e28ba  active      0         2/4   50.00%  0       deepseek-chat  -       CodeContests  an [2Ja  baseline_outputs/run_20260209_153045
abcdef01  incomplete  0         4/4   -       1       reference      -       CodeContests  -        baseline_outputs/a/run_20260208_000000
00000000  pausing     -7        0/4   -       0       deepseek-chat  -       CodeContests  -        baseline_outputs/run_20260209_153045

workers: 2 joined, 1 lost; generation 5/8 slots busy, evaluation 1/2 slots busy
warning: run 1b4e28ba is blocked: no evaluation worker has joined [2J
hint: `worker join --role eval`
";
        assert_eq!(overview(&runs, &[], &fleet_of_three()), wanted);
        assert_eq!(
            overview(&[], &[], &[]),
            "workers: 0 joined; generation 0/0 slots busy, evaluation 0/0 slots busy\n"
        );
    }

    #[test]
    fn terminal_keeps_open_and_recent_runs() {
        let run = |n| {
            let mut run = status(n);
            if n != 25 {
                run.state = v1::RunState::Complete.into();
            }
            SeenRun::try_from(run).unwrap()
        };
        let mut runs = Vec::from_iter((1..=30).map(run));
        keep_open_and_recent(&mut runs);
        assert_eq!(runs, Vec::from_iter((1..=20).chain([25]).map(run)));
    }

    fn pause() -> v1::Pause {
        v1::Pause {
            by: "anna".to_owned(),
            reason: "too\x1b[2J dear".to_owned(),
        }
    }

    #[tokio::test]
    async fn paused_run_shows_who_paused_it_and_why() {
        let mut asked = status(0x1b4e_28ba << 96);
        asked.pause = Some(pause());
        let seen: SeenRun = asked.clone().try_into().unwrap();
        assert_eq!(state(&seen), "pausing (by anna: too [2J dear)");
        asked.state = v1::RunState::Paused.into();
        asked.reason = "by anna: too dear".to_owned();
        let seen: SeenRun = asked.clone().try_into().unwrap();
        assert_eq!(state(&seen), "paused (by anna: too [2J dear)");
        let client = CoordinatorConnection::from_access(roundhouse_runtime::CoordinatorAccess::to(
            "http://127.0.0.1:7717".parse().unwrap(),
        ));
        let hint = "resume the run with `coordinator resume 1b4e28ba`";
        assert_eq!(next_step(&client, &seen).as_deref(), Some(hint));
        asked.pause.as_mut().unwrap().reason.clear();
        let seen: SeenRun = asked.try_into().unwrap();
        assert_eq!(state(&seen), "paused (by anna)");
    }

    #[tokio::test]
    async fn budget_hint_names_the_matching_flag() {
        let fake = crate::client::fake::Fake::start().await;
        for (cause, reason, flag) in [
            (
                v1::PauseCause::BudgetDollars,
                "budget: $5.0000 of $5.00 used",
                " --budget ",
            ),
            (
                v1::PauseCause::BudgetTokens,
                "budget: 149 of 100 tokens used",
                " --budget-tokens ",
            ),
        ] {
            let mut paused = status(1);
            (paused.state, paused.reason) = (v1::RunState::Paused.into(), reason.to_owned());
            paused.set_pause_cause(cause);
            let paused = SeenRun::try_from(paused).unwrap();
            assert!(next_step(&fake.client(), &paused).unwrap().contains(flag));
            let json = serde_json::to_value(&paused).unwrap();
            assert_eq!(
                (&json["state"], &json["reason"]),
                (&"paused".into(), &reason.into())
            );
        }
    }

    #[test]
    fn detail_view_shows_every_field_of_a_run() {
        let mut asked = status(0x1b4e_28ba << 96);
        asked.state = roundhouse_proto::wire::v1::RunState::Paused.into();
        asked.reason = "no key works for `deepseek`".to_owned();
        asked.calls_unaccounted_n = 2;
        asked.calls_in_progress_n = 2;
        asked.tokens_in_progress = 81_000;
        asked.broken_tokens = 40_000;
        asked.warnings = vec!["no worker has a key that works\nhint: `worker join`".to_owned()];
        let wanted = "\
run        1b4e28ba-0000-0000-0000-000000000000
state      paused: no key works for `deepseek`
priority   0
directory  baseline_outputs/run_20260209_153045
data set   CodeContests
model      deepseek-chat at deepseek
started    2026-02-09 15:30:45
active     61.50 s
problems   4: 1 passed, 1 failed, 0 errors, 2 unfinished
Pass@1     25.00% – 75.00% (1/4), 2 without a verdict
generated  3 of 4 samples
jobs       1 waiting, 2 running
calls      2 calls in progress with about 81,000 tokens so far
tokens     1,234,567 in 12 calls (1,000,000 input, 0 of them cached; 234,567 output, 0 of them reasoning), and 2 \
calls without a token count
broken     about 40,000 more tokens in calls whose answers broke off
capacity   at most 8 generation slots and 4 evaluation slots, on hosts with 16 cores
warning: the run is blocked: no worker has a key that works
hint: `worker join`
";
        assert_eq!(details(&asked.try_into().unwrap()), wanted);
    }
}
