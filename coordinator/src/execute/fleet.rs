//! Carries out a request on a coordinator's workers.
//!
//! The client reads the problems, uploads the blobs and the specification, and then submits each run. A repeated
//! command finds its runs by their fingerprints, even if a response was lost. The runs of an experiment take place at
//! the same time, and the coordinator keeps them within one budget.

mod baselines;
mod continuing;
mod following;
mod method;
pub mod planning;
mod progress;
pub mod resolving;
mod stages;
pub mod submission;

use std::process::ExitCode;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::RunId;
use roundhouse_text::run_id::brief;
use uuid::Uuid;

use self::baselines::{SubmittedPlan, submit_plan};
use self::planning::FleetPlanner;
use self::resolving::{BuiltRun, ComparedRun};
use self::submission::{SubmitOutput, upload_and_submit};
use crate::client::CoordinatorConnection;
use crate::client::seen::SeenRun;
use crate::client::table::print_json_or;
use crate::console::messages::{note, printing, suggestion};
use crate::console::verbosity;
use crate::execute::equal_rules;
use crate::execute::unused::{RunFacts, UnusedFlags, Way};
use crate::plan::{Action, KnownRun, packages};
use crate::problem_cache::ProblemCache;
use crate::request::{Fleet, FleetOutput, FleetRequest, Reuse, RunPurpose, RunRequest};
use crate::spec::{earlier, presets};

/// A run that has yet to be planned.
struct ResolvedRun {
    run: RunRequest<Fleet>,
    built: BuiltRun,
    purpose: RunPurpose,
}

/// A run that the coordinator has.
#[derive(Clone)]
struct SubmittedRun {
    spec: RunSpec,
    output: SubmitOutput,
    compared: Option<ComparedRun>,
}

/// Submits the runs of `request`, or finds them again, and follows them if it asks for that.
///
/// # Errors
/// Fails if a run is invalid, or if the coordinator rejects it or cannot be reached.
pub async fn execute(client: &CoordinatorConnection, request: &FleetRequest) -> anyhow::Result<ExitCode> {
    stages::check_request(client, request).await?;

    // Plan every run first, so that a mistake in the last one shows before the first one has cost anything.
    let cache = ProblemCache::default();
    let wanted = resolve_all(client, request, &cache).await?;
    let mut planner = match request.reuse {
        Reuse::StoredRuns => {
            let specs: Vec<&RunSpec> = wanted.iter().map(|run| &run.built.spec).collect();
            FleetPlanner::fetch(client, &request.subdirectory, &specs).await?
        }
        Reuse::Nothing => FleetPlanner::for_separate_runs(),
    };
    if request.is_experiment {
        if client.resolve(RunId(Uuid::new_v4())).await?.combines_samples {
            planner.combine_samples();
        } else if !planner.stored().is_empty() {
            note!("this coordinator is of an older release, so only whole runs are reused");
        }
    }

    let planned = plan_all(&mut planner, request, wanted)?;

    let SubmittedPlan { mut runs, baselines } =
        submit_plan(client, request, planned, planner.into_baselines()).await?;
    if !request.is_experiment {
        return report_run(client, request, runs.remove(0)).await;
    }

    continuing::note_joined_budget(client, &request.subdirectory, &runs).await?;
    if request.output == FleetOutput::Follow {
        return following::follow_experiment(client, request, runs, &baselines, &cache).await;
    }
    print_experiment(request, &runs)?;
    Ok(ExitCode::SUCCESS)
}

/// Builds every run of the request, and every baseline.
async fn resolve_all(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    cache: &ProblemCache,
) -> anyhow::Result<Vec<ResolvedRun>> {
    let mut wanted = Vec::new();
    for mut run in request.runs.iter().cloned() {
        method::resolve(&mut run.options.method, client).await?;
        run.prepare_for_baseline();
        let measured = resolve(client, request, run, RunPurpose::Measured, cache).await?;

        let baseline = measured.run.baseline_run();
        wanted.push(measured);
        if let Some(run) = baseline {
            wanted.push(resolve(client, request, run, RunPurpose::Baseline, cache).await?);
        }
    }
    Ok(wanted)
}

async fn resolve(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    mut run: RunRequest<Fleet>,
    purpose: RunPurpose,
    cache: &ProblemCache,
) -> anyhow::Result<ResolvedRun> {
    let inputs = printing(|messages| resolving::inputs(&run, messages))?;
    if printing(|messages| inputs.check_before_download(&run.options, messages))? {
        // Any response proves that the coordinator is reachable and accepts the credential.
        client.run(RunId(Uuid::new_v4())).await?;
    }

    let problems = printing(|messages| inputs.load_with(&run.options, cache, messages))?;
    if request.output == FleetOutput::Follow && !request.is_experiment {
        let session = problems
            .given
            .is_none()
            .then(|| inputs.choices(&run.options, &problems));
        let lang = run.options.lang.unwrap_or_default();
        following::print_header(lang, problems.title(), session.as_ref());
    }

    let mut built = printing(|messages| BuiltRun::new(&run, &inputs, &problems, messages))?;
    if equal_rules::may_have_lower_limit(&run) {
        let mut own = built.spec.clone();
        let planner = fetch_related(client, request, &mut own).await?;
        if !equal_rules::is_stored(&own, built.earlier.as_ref(), planner.stored()) {
            run.prepare_for_baseline();
            built = verbosity::silently(|| {
                printing(|messages| BuiltRun::new(&run, &inputs, &problems, messages))
            })?;
        }
    }

    if purpose == RunPurpose::Measured
        && equal_rules::may_predate_shared_defaults(&run, &built.spec)
        && let Some(mut own) = earlier::with_own_defaults(&built.spec, &run.options, &inputs, &problems)
    {
        let planner = fetch_related(client, request, &mut own).await?;
        let earlier = built.earlier.as_ref();
        if equal_rules::keeps_own_defaults(
            &built.spec,
            Some(&own),
            earlier,
            planner.stored(),
            "add `--name NAME`",
        ) {
            run.options.baseline_temperature = None;
            built = verbosity::silently(|| {
                printing(|messages| BuiltRun::new(&run, &inputs, &problems, messages))
            })?;
        }
    }

    if run.baseline.is_some() {
        presets::check_retrying(&built.spec)?;
    }
    if request.is_experiment {
        built.spec.calls.budget_group = Some(request.subdirectory.clone());
    }
    Ok(ResolvedRun { run, built, purpose })
}

/// Downloads the experiment's runs that may be related to `spec`, and prepares it for being compared with them.
async fn fetch_related(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    spec: &mut RunSpec,
) -> anyhow::Result<FleetPlanner> {
    spec.calls.budget_group = Some(request.subdirectory.clone());
    let planner = FleetPlanner::fetch(client, &request.subdirectory, &[&*spec]).await?;
    packages::keep_earlier_wording(spec, planner.stored(), packages::WordingScope::Experiment);
    packages::keep_earlier_questions(spec, planner.stored(), |_, _| None);
    Ok(planner)
}

/// Returns the distinct runs with their ids, and warns of the flags that none of them uses.
fn plan_all(
    planner: &mut FleetPlanner,
    request: &FleetRequest,
    wanted: Vec<ResolvedRun>,
) -> anyhow::Result<Vec<BuiltRun>> {
    let again = if request.is_experiment {
        "add `--name NAME`"
    } else {
        "add `--new`"
    };
    let way = match request.output {
        FleetOutput::Follow => Way::Followed,
        FleetOutput::Text | FleetOutput::Json => Way::Submitted,
    };

    let mut planned = Vec::new();
    let mut previous: Option<KnownRun> = None;
    let mut unused = UnusedFlags::default();
    for ResolvedRun {
        run,
        mut built,
        purpose,
    } in wanted
    {
        let step = planner.add(&mut built, purpose, again)?;
        if let Some(method) = previous.replace(step.run.clone())
            && purpose == RunPurpose::Baseline
        {
            equal_rules::name_differences(&method, &step.run);
        }

        let mut facts = RunFacts::new(&run, &built.spec, way).with_step(&step, planner.stored());
        facts.is_experiment = request.is_experiment;
        unused.add(&facts);

        if !matches!(step.action, Action::Shared) {
            planned.push(built);
        }
    }

    unused.warn();
    Ok(planned)
}

async fn submit_all(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    planned: Vec<BuiltRun>,
    budget_owner: Option<RunId>,
) -> anyhow::Result<Vec<SubmittedRun>> {
    let mut runs = Vec::new();
    for BuiltRun {
        mut spec,
        parts,
        compared,
        ..
    } in planned
    {
        spec.continues = budget_owner;
        continuing::continue_source(client, &mut spec).await?;

        let output = upload_and_submit(client, &mut spec, &request.subdirectory, parts).await?;
        if output.repeated && request.is_experiment {
            continuing::continue_run(client, spec.run, spec.calls.budget).await?;
        }
        runs.push(SubmittedRun {
            spec,
            output,
            compared,
        });
    }
    Ok(runs)
}

/// Follows a run that is not part of an experiment, or says where to find it.
async fn report_run(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    run: SubmittedRun,
) -> anyhow::Result<ExitCode> {
    let known: Option<SeenRun> = if run.output.repeated {
        client.run(run.spec.run).await?
    } else {
        None
    };
    if let Some(known) = &known {
        submission::explain_repeated(client, &request.runs[0], known);
    }
    if request.output == FleetOutput::Follow {
        return Ok(following::follow(client, request, run).await?.code);
    }

    let text = format!("{}\n{}\n", run.output.run, run.output.dir);
    print_json_or(request.output == FleetOutput::Json, &run.output, &text)?;

    let id = brief(run.spec.run);
    let fetch = client.command(&format!("fetch {id}"));
    if known.is_some_and(|known| known.state.is_at_rest()) {
        suggestion!("download its files with `{fetch}`");
    } else {
        suggestion!(
            "see its progress with `{}`, or follow it by repeating this command with `--wait`; download its \
             files with `{fetch}`",
            client.command(&format!("status {id}"))
        );
    }
    Ok(ExitCode::SUCCESS)
}

fn print_experiment(request: &FleetRequest, runs: &[SubmittedRun]) -> anyhow::Result<()> {
    let outputs: Vec<&SubmitOutput> = runs.iter().map(|run| &run.output).collect();
    let text: String = outputs
        .iter()
        .map(|output| format!("{} {}\n", output.run, output.dir))
        .collect();

    print_json_or(request.output == FleetOutput::Json, &outputs, &text)?;
    suggestion!("repeat this command with `--wait` to follow the runs and print their table");
    Ok(())
}
