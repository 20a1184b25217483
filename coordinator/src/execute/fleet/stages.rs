//! Submits and follows the later stages of a baseline. The client derives them, so they need `--wait`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use roundhouse_core::limits::pricing::{PriceTable, Spending};
use roundhouse_core::run::ModelAt;
use roundhouse_proto::RunId;
use roundhouse_text::run_id::brief;
use uuid::Uuid;

use super::following::follow_into;
use super::planning::{FleetPlanner, is_in};
use super::resolving::{self, BuiltRun};
use super::{SubmittedRun, submit_all};
use crate::client::CoordinatorConnection;
use crate::client::listing::RunScope;
use crate::client::seen::SeenRun;
use crate::console::exit_code::{INCOMPLETE, INTERRUPTED, WithHint as _, usage};
use crate::console::messages::{hint, notice, printing};
use crate::console::verbosity;
use crate::execute::stages::{GrowingBaseline, may_extend};
use crate::plan::{KnownRun, Step};
use crate::problem_cache::ProblemCache;
use crate::request::{Fleet, FleetOutput, FleetRequest, RunPurpose, RunRequest};

/// A baseline whose first stage the command has followed.
pub(super) struct FleetBaseline<'a> {
    pub(super) client: &'a CoordinatorConnection,
    pub(super) request: &'a FleetRequest,
    pub(super) cache: &'a ProblemCache,
    pub(super) first: &'a SubmittedRun,
    /// Where the results of the first stage are saved. Those of the later ones go beside it.
    pub(super) dir: &'a Path,
}

impl FleetBaseline<'_> {
    /// Draws the stages that `--baseline-samples auto` needs for the methods whose results are in `method_dirs`.
    pub(super) async fn extend(
        &self,
        method_dirs: &[PathBuf],
        prices: PriceTable,
    ) -> anyhow::Result<ExitCode> {
        let mut code = ExitCode::SUCCESS;
        let SubmittedRun {
            spec,
            compared: Some(compared),
            ..
        } = self.first
        else {
            return Ok(code);
        };
        if !compared.request.has_auto_baseline() || spec.model_at == ModelAt::Offline {
            return Ok(code);
        }
        let Some(mut growing) = GrowingBaseline::read(self.dir, method_dirs, prices)? else {
            return Ok(code);
        };
        let first = KnownRun::new(&brief(spec.run), spec);

        // This loop ends because the stages have at most `TRIES_MAX` tries.
        while let Some(stage) = growing.next_stage(&compared.request) {
            let (built, step) = self.plan(&stage.request).await?;
            if stage.lacks_budget(&step) {
                let budget = stage.ask_for_budget(spent_by(&runs_of(self.client, self.request).await?));
                hint!("to continue, repeat this command with `{budget}`");
                break;
            }
            if !may_extend(&first, &step) {
                return Ok(INCOMPLETE.into());
            }

            stage.announce(&step);
            let mut submitted = submit_all(self.client, self.request, vec![built], Some(spec.run)).await?;
            let run = submitted.remove(0);

            let dir = self.dir.with_file_name(run.spec.run.to_string());
            let ended = follow_into(self.client, self.request, &run, &dir).await?;
            if ended != ExitCode::SUCCESS {
                code = ended;
            }
            if ended == INTERRUPTED.into() || !growing.add(&dir)? {
                break;
            }
        }
        Ok(code)
    }

    /// Builds and plans a stage, without repeating the messages of the first one.
    async fn plan(&self, stage: &RunRequest<Fleet>) -> anyhow::Result<(BuiltRun, Step)> {
        let subdirectory = &self.request.subdirectory;
        let mut built = verbosity::silently(|| {
            let inputs = printing(|messages| resolving::inputs(stage, messages))?;
            let problems = printing(|messages| inputs.load_with(&stage.options, self.cache, messages))?;
            printing(|messages| BuiltRun::new(stage, &inputs, &problems, messages))
        })?;
        built.spec.calls.budget_group = Some(subdirectory.clone());

        let mut planner = FleetPlanner::fetch(self.client, subdirectory, &[&built.spec]).await?;
        planner.combine_samples();
        let step = verbosity::silently(|| planner.add(&mut built, RunPurpose::Baseline, ""))?;
        Ok((built, step))
    }
}

/// Lists the caller's runs in the experiment of `request`.
pub(super) async fn runs_of(
    client: &CoordinatorConnection,
    request: &FleetRequest,
) -> anyhow::Result<Vec<SeenRun>> {
    let mut list = client.runs(RunScope::All).await?;
    let caller = list.caller.as_ref();

    list.runs.retain(|run| {
        is_in(run, &request.subdirectory) && caller.is_none_or(|caller| caller.continues(run.owner.as_ref()))
    });
    Ok(list.runs)
}

/// Adds up what counts against the budget of `runs`.
pub(super) fn spent_by(runs: &[SeenRun]) -> Spending {
    let mut total = Spending::default();
    for run in runs {
        total = total.plus(Spending {
            tokens: run.usage.total(),
            cost: run.cost_usd.unwrap_or_default(),
        });
    }
    total
}

/// Checks, before anything is paid for, that the command can draw later stages if it may need them.
pub(super) async fn check_request(
    client: &CoordinatorConnection,
    request: &FleetRequest,
) -> anyhow::Result<()> {
    if !request.runs.iter().any(RunRequest::has_auto_baseline) {
        return Ok(());
    }

    if !client.resolve(RunId(Uuid::new_v4())).await?.combines_samples {
        return Err(usage("`--baseline-samples auto` needs a newer coordinator")
            .hint("upgrade the coordinator, or give a number of samples"));
    }
    if request.output != FleetOutput::Follow {
        notice!("without `--wait`, the baseline gets only its first stage");
    }
    Ok(())
}

/// Returns the prices that the command gives for the `runs` at `indices`.
pub(super) fn given_prices<'a>(
    runs: &[SubmittedRun],
    indices: impl Iterator<Item = &'a usize>,
) -> PriceTable {
    let compared = indices.filter_map(|&index| runs[index].compared.as_ref());
    compared.flat_map(|run| run.prices.clone()).collect()
}
