//! Follows a submitted run to its end, with the same output as a run on this machine.

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use roundhouse_core::limits::pricing::Money;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_results::analysis::saved_figures::RunFigures;
use roundhouse_results::files::results_copy::ResultsCopy;
use roundhouse_results::sentences::Texts;
use roundhouse_text::run_id::brief;

use crate::client::CoordinatorConnection;
use crate::client::follow::{RunFollower, to_the_end};
use crate::client::run_status::state;
use crate::client::seen::SeenRun;
use crate::console::crashes::CrashedRun;
use crate::console::exit_code::{self, INTERRUPTED};
use crate::console::messages::{self, hint, kept, name_of_copy, note, notice};
use crate::console::run_printer::RunPrinter;
use crate::console::signals::ShutdownSignals;
use crate::console::{ProgressCounts, ProgressDisplay, RunConsole, verbosity};
use crate::execute::experiment::ending::reports_budget;
use crate::request::{FleetRequest, Reuse, RunPurpose};

/// How following a run has ended.
pub(crate) struct FollowedRun {
    pub(crate) code: ExitCode,
    /// `None` if the user has interrupted the command.
    pub(crate) end: Option<FollowedEnd>,
}

/// A run that has come to rest.
pub(crate) struct FollowedEnd {
    pub(crate) status: SeenRun,
    /// Its summary.json.
    pub(crate) summary: Bytes,
}

/// Follows the run until it ends or the user interrupts.
pub(crate) async fn follow(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    spec: &RunSpec,
    purpose: RunPurpose,
) -> anyhow::Result<FollowedRun> {
    let mut interrupts = ShutdownSignals::listen().context("listen for Ctrl-C")?;
    let id = brief(spec.run);

    let abandoned = tokio::select! {
        ended = print_until_end(client, spec.clone(), request, purpose) => match ended {
            Ok(ended) => return Ok(ended),
            Err(error) => Err(error),
        },
        () = interrupts.next() => Ok(FollowedRun { code: INTERRUPTED.into(), end: None }),
    };

    let command = |name: &str| client.command(&format!("{name} {id}"));
    let again = match request.reuse {
        Reuse::StoredRuns => "; to follow it again, repeat the same `coordinator submit … --wait`",
        Reuse::Nothing if request.is_named() => "; to follow it again, repeat the command without `--new`",
        Reuse::Nothing => "",
    };
    notice!("run {id} continues in the background");
    hint!("see its progress with `{}`{again}", command("status"));
    hint!("cancel it with `{}`", command("cancel"));
    abandoned
}

async fn print_until_end(
    client: &CoordinatorConnection,
    spec: RunSpec,
    request: &FleetRequest,
    purpose: RunPurpose,
) -> anyhow::Result<FollowedRun> {
    let id = spec.run;
    let copy = ResultsCopy::new(std::env::current_dir().context("find the working directory")?);

    let mut console = RunConsole::new(std::io::stdout(), Texts::for_language(spec.lang));
    let run = client.existing_run(id).await?;
    console.loaded(spec.problem_count(), &run.dir);

    let bars = ProgressDisplay::new(spec.problems.len(), ProgressCounts::from(&run), console.texts());
    let printer = RunPrinter::new(console, bars, Arc::new(spec), ProgressCounts::default());
    let mut follower = RunFollower::new(printer, run);
    let followed = to_the_end(client, &mut follower).await;
    follower.printer.remove_bars();
    let summary = followed?;

    let results = RunFigures::from_summary(&summary)?;
    let copy_name = if results.figures.is_later_stage || purpose == RunPurpose::Baseline {
        None
    } else {
        copy.write(&*summary);
        name_of_copy(&copy)
    };
    follower.finish(&results, copy_name);

    let run = follower.run();
    let crash = follower.printer.first_crash(&run.state);
    let fetch = client.command(&format!("fetch {}", brief(id)));
    if !verbosity::is_on_screen() && verbosity::is_new("run directory") {
        let copied = copy_name.map_or_else(String::new, |name| format!("the summary is in `{name}`, "));
        note!("{copied}the run directory is on the coordinator's host");
        if crash.is_none() {
            hint!("download it with `{fetch}`");
        }
    }

    let code = match crash {
        Some(crash) => {
            let retry = client.command(&format!("retry {}", brief(id)));
            crash.explain(&CrashedRun {
                state: &run.state,
                dir: "RUN_DIR",
                fetch: Some(&fetch),
                keeps_replies: !request.subdirectory.is_empty(),
                retry: (!request.is_experiment).then_some(&retry),
                debugger: None,
            });
            exit_code::INCOMPLETE.into()
        }
        None => explain_end(client, request, run, results.figures.pass_at_1().rate).await,
    };
    Ok(FollowedRun {
        code,
        end: Some(FollowedEnd {
            status: run.clone(),
            summary,
        }),
    })
}

/// Says why a run is unfinished, if it is, and returns the exit code.
async fn explain_end(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    run: &SeenRun,
    pass_at_1: Option<f64>,
) -> ExitCode {
    // Only an experiment's own command raises the budget of all of its runs, and the experiment's end says so.
    if let Some(unit) = run.state.needed_budget()
        && request.is_experiment
        && run.pause.is_none()
    {
        if !reports_budget(&request.runs[0].options.calls, unit) {
            let dollars = run.state.stopping_cost().map(Money::dollars);
            messages::print(kept(format!("note: the run is {}", state(run))).with_dollars(dollars));
        }
        return exit_code::INCOMPLETE.into();
    }

    let next = client.next_step(run).await;
    let unfinished = (run.state != RunState::Complete).then(|| (state(run), next));
    exit_code::for_run(unfinished, pass_at_1, request.runs[0].fail_under)
}
