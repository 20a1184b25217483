//! Has the workers check which models answer, before stored answers are used beside new ones, and whether a
//! comparison's model reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use roundhouse_core::limits::pricing::RunBudget;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::runs::sources::Answerers;
use roundhouse_proto::RunId;
use roundhouse_proto::check::{CheckProgress, CheckQuestion, ModelQuestion};
use roundhouse_text::quote::quoted;

use crate::client::CoordinatorConnection;
use crate::client::checks::WorkerCheck;
use crate::console::messages::notice;
use crate::plan::token_limit::ReasoningCheck;
use crate::plan::{CurrentModels, Step};
use crate::request::FleetOutput;

/// How long a check may take before the user learns what the command is waiting for.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(5);

/// What a check does while no worker offers the model's endpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WithoutWorker {
    /// It waits, as a job would.
    Wait,
    GiveUp,
}

/// How a check waits.
#[derive(Clone, Copy)]
pub(super) struct WaitPolicy<'a> {
    pub(super) without_worker: WithoutWorker,
    /// Tells the user what the check is waiting for.
    pub(super) show: &'a dyn Fn(String),
}

impl WaitPolicy<'_> {
    pub(super) fn for_command(output: FleetOutput) -> Self {
        let without_worker = match output {
            FleetOutput::Follow => WithoutWorker::Wait,
            FleetOutput::Text | FleetOutput::Json | FleetOutput::Estimate => WithoutWorker::GiveUp,
        };
        Self {
            without_worker,
            show: &|wait| notice!("{wait}"),
        }
    }
}

/// Whether a new run has stored samples beside new ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SampleMix {
    StoredAndNew,
    OneKind,
}

impl SampleMix {
    pub(super) fn from_step(step: &Step) -> Self {
        if step.combines_samples() {
            Self::StoredAndNew
        } else {
            Self::OneKind
        }
    }

    /// Goes by the sources of a stored run, whose step is no longer known.
    pub(super) fn from_spec(spec: &RunSpec) -> Self {
        let shared: Option<usize> = spec.sources().map(|source| source.samples).sum();
        if shared.is_some_and(|count| count > 0) {
            Self::StoredAndNew
        } else {
            Self::OneKind
        }
    }
}

/// Asks each server which models would answer `spec`. Returns `None` if no connected worker can ask.
pub(super) async fn current_models(
    client: &CoordinatorConnection,
    spec: &RunSpec,
    policy: WaitPolicy<'_>,
) -> anyhow::Result<Option<CurrentModels>> {
    let mut current = CurrentModels::default();
    for model in BTreeSet::from(spec.session.models()) {
        let progress = ask(client, spec, question_about(spec, model), policy).await?;
        let answers: Vec<_> = progress
            .answers
            .into_iter()
            .filter_map(|part| part.answer)
            .collect();
        if answers.is_empty() && progress.refusal.is_none() {
            return Ok(None);
        }

        for reported in answers.iter().filter_map(|answer| answer.model.as_ref()) {
            current.answerers.add_model(model, reported);
        }
        if let Some(error) = answers
            .into_iter()
            .find_map(|answer| answer.error)
            .or(progress.refusal)
        {
            current.errors.insert(model.to_owned(), error);
        }
    }
    Ok(Some(current))
}

/// Asks each server whether one of the models of `spec` reasons.
pub(super) async fn check_reasoning(
    client: &CoordinatorConnection,
    spec: &RunSpec,
    output: FleetOutput,
) -> anyhow::Result<ReasoningCheck> {
    if output == FleetOutput::Estimate {
        return Ok(ReasoningCheck::Skipped);
    }

    let mut answers = BTreeMap::new();
    for model in BTreeSet::from(spec.session.models()) {
        let question = ModelQuestion {
            is_about_reasoning: true,
            ..question_about(spec, model)
        };
        let progress = ask(client, spec, question, WaitPolicy::for_command(output)).await?;

        let of_servers = || progress.answers.iter().filter_map(|part| part.answer.as_ref());
        let reasons = of_servers().filter_map(|answer| answer.model_reasons).max();
        let error = of_servers()
            .find_map(|answer| answer.error.clone())
            .or(progress.refusal);
        let error = error.unwrap_or_else(|| "no connected worker can check that".to_owned());
        answers.insert(model, reasons.ok_or(error));
    }

    Ok(ReasoningCheck::from_answers(&answers))
}

/// Tells the coordinator in `spec` which models answer now, if its new run needs that.
///
/// A run that takes stored samples usually learns it for free, from its own first sample. But that sample may get earlier
/// replies instead, and a budget may stop it.
///
/// # Errors
/// Fails if a server does not identify the model of the earlier replies.
pub(super) async fn confirm(
    client: &CoordinatorConnection,
    spec: &mut RunSpec,
    samples: SampleMix,
    policy: WaitPolicy<'_>,
) -> anyhow::Result<()> {
    let mut reply_sources = Vec::new();
    if let Some(version) = &mut spec.method_version {
        reply_sources = answered_runs(client, std::mem::take(&mut version.reply_sources)).await?;
    }
    let may_be_stopped = samples == SampleMix::StoredAndNew && spec.calls.budget != RunBudget::default();
    if reply_sources.is_empty() && !may_be_stopped {
        return Ok(());
    }

    let mut models = Vec::new();
    let sample_sources = answered_runs(client, spec.sources().map(|source| source.run).collect()).await?;
    for &run in reply_sources.iter().chain(&sample_sources) {
        models.extend(client.inspect(run).await?.answerers.models());
    }
    let earlier = Answerers::from_models(&models);

    if reply_sources.is_empty() {
        let policy = WaitPolicy {
            without_worker: WithoutWorker::GiveUp,
            ..policy
        };
        if !models.is_empty()
            && let Some(current) = current_models(client, spec, policy).await?
            && current.errors.is_empty()
        {
            spec.checked_models = Some(current.answerers.models());
        }
        return Ok(());
    }

    let Some(current) = current_models(client, spec, policy).await? else {
        notice!(
            "the method's earlier replies are not reused, because no connected worker can check the model"
        );
        return Ok(());
    };
    current.check_comparable(&earlier, &spec.session)?;

    spec.checked_models = Some(current.answerers.models());
    spec.method_version.get_or_insert_default().reply_sources = reply_sources;
    Ok(())
}

/// Returns the coordinator's ids for those of the `planned` runs that have any answer.
async fn answered_runs(client: &CoordinatorConnection, planned: Vec<RunId>) -> anyhow::Result<Vec<RunId>> {
    let mut runs = Vec::new();
    for run in planned {
        if let Some(known) = client.resolve(run).await?.known
            && (known.calls_n > 0 || known.generated_n > known.errors_n)
        {
            runs.push(known.run);
        }
    }
    Ok(runs)
}

/// Returns the question which model answers to the name `model`.
fn question_about(spec: &RunSpec, model: &str) -> ModelQuestion {
    let endpoint = match &spec.model_at {
        ModelAt::Endpoint { name: Some(name) } => name.clone(),
        ModelAt::Endpoint { name: None } | ModelAt::Offline => String::new(),
    };
    ModelQuestion {
        endpoint,
        model: model.to_owned(),
        options: spec.session.options.clone(),
        max_tokens: spec.session.sampling.max_tokens,
        is_completion: spec.session.completion.is_some(),
        is_about_reasoning: false,
    }
}

/// Polls the check of one model to its end. The workers bound its time.
async fn ask(
    client: &CoordinatorConnection,
    spec: &RunSpec,
    question: ModelQuestion,
    policy: WaitPolicy<'_>,
) -> anyhow::Result<CheckProgress> {
    if spec.model_at == ModelAt::Offline {
        return Ok(CheckProgress::default());
    }

    let model = quoted(&question.model);
    let mut check = WorkerCheck::new(client, CheckQuestion::Model(question), spec.calls.limits);
    let mut notice_at = Some(Instant::now() + SILENT_WAIT_MAX);
    loop {
        let progress = check.poll().await?;
        let awaits_worker = progress.lacks_worker() && policy.without_worker == WithoutWorker::Wait;
        if !progress.is_pending && !awaits_worker {
            return Ok(progress);
        }

        if notice_at
            .take_if(|due| awaits_worker || *due < Instant::now())
            .is_some()
        {
            let awaited = if awaits_worker {
                "a generation worker with its endpoint"
            } else {
                "the server or a rate limit"
            };
            let wait = format!("the check of the model {model} waits for {awaited}");
            (policy.show)(wait);
        }
    }
}

#[cfg(test)]
mod tests {
    use roundhouse_tests::run_fixture::Fixture;
    use tokio::sync::mpsc;

    use super::*;
    use crate::client::fake::Fake;

    #[tokio::test]
    async fn wait_for_a_worker_reaches_the_caller() {
        let fake = Fake::start().await;
        let client = fake.client();
        let mut spec = RunSpec::clone(&Fixture::sample().run.spec);
        spec.model_at = ModelAt::Endpoint { name: None };

        let (sender, mut waits) = mpsc::channel(1);
        let policy = WaitPolicy {
            without_worker: WithoutWorker::Wait,
            show: &|wait| sender.try_send(wait).expect("a check shows one wait"),
        };
        let shown = tokio::select! {
            _ = ask(&client, &spec, question_about(&spec, "m"), policy) => None,
            () = tokio::time::sleep(roundhouse_tests::WAIT_MAX) => None,
            wait = waits.recv() => wait,
        };

        let expected = "the check of the model `m` waits for a generation worker with its endpoint";
        assert_eq!(shown.as_deref(), Some(expected));
    }
}
