//! Lists the problems of a run, and explains the state of their jobs.

use roundhouse_core::views::explanation::JobDiagnosis;
use roundhouse_core::views::status::{ProblemState, ProblemView};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, NAME_MAX_BYTES, v1};
use roundhouse_proto::{JobKind, ProblemSpec};
use roundhouse_runtime::rpc::invalid;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use tonic::Status;

use super::status::cut;
use super::{ControlService, parse_run_id, query, unknown};

pub(super) fn state_to_wire(state: ProblemState) -> v1::ProblemState {
    match state {
        ProblemState::Open => v1::ProblemState::Open,
        ProblemState::Passed => v1::ProblemState::Passed,
        ProblemState::Failed => v1::ProblemState::Failed,
        ProblemState::Error => v1::ProblemState::Error,
    }
}

pub(super) fn problem_to_wire(view: &ProblemView) -> v1::ProblemStatus {
    v1::ProblemStatus {
        position: view.position.into(),
        state: state_to_wire(view.state).into(),
    }
}

/// Explains the state of a problem's jobs.
pub(super) async fn explain(
    control: &ControlService,
    request: v1::ExplainRequest,
) -> Result<v1::ExplainReply, Status> {
    let fields = FieldReader::new("ExplainRequest");
    let run = parse_run_id(fields, &request.run)?;
    fields
        .bounded("problem", request.problem.len(), NAME_MAX_BYTES, "bytes")
        .map_err(invalid)?;

    let _samples = control.events.load(run).await?;

    let asked = request.problem.clone();
    // The outer `None` means an unknown run, and the inner one an unknown problem.
    let lookup = query(&control.events, move |core, now| {
        let spec = core.run_view(now, run)?.spec;
        let explained = find(&spec.problems, &asked).and_then(|problem| {
            let diagnoses = core.explain(now, run, problem.position)?;
            Some((problem.name.clone(), diagnoses))
        });
        Some(explained)
    });
    let explained = lookup.await?.ok_or_else(|| unknown(run))?;
    let (problem, diagnoses) = explained.ok_or_else(|| {
        let asked = one_line(&request.problem, NAME_CHARS_MAX);
        Status::not_found(Diagnostic::new(format!("the run has no problem `{asked}`")).hint(
            "give the name of its directory, such as `problem_003`, or its number in the data set, such \
             as `3`",
        ))
    })?;

    let jobs: Vec<v1::JobExplanation> = diagnoses
        .iter()
        .filter(|diagnosis| is_requested(&diagnosis.job.kind, &request))
        .map(job_to_wire)
        .collect();
    if jobs.is_empty() {
        return Err(Status::not_found(
            Diagnostic::new(format!("{problem} has no such job yet"))
                .hint("leave out the kind of job to see all jobs of the problem"),
        ));
    }
    Ok(v1::ExplainReply { problem, jobs })
}

/// Whether a job has the kind and the round that the request names, if it names any.
fn is_requested(job: &JobKind, request: &v1::ExplainRequest) -> bool {
    let (kind, round) = kind_and_round(job);
    let kind_matches = request.kind.is_empty() || request.kind == kind;
    let round_matches = request.round.is_none() || request.round == round.map(u64::from);
    kind_matches && round_matches
}

/// Finds a problem by name or, failing that, by position.
fn find<'a>(problems: &'a [ProblemSpec], asked: &str) -> Option<&'a ProblemSpec> {
    let named = problems.iter().find(|problem| problem.name == asked);
    let position: Option<u32> = asked.parse().ok();
    named.or_else(|| problems.iter().find(|problem| Some(problem.position) == position))
}

/// Returns the name of a job kind, and its round if it has one.
fn kind_and_round(kind: &JobKind) -> (&'static str, Option<u32>) {
    match kind {
        JobKind::Generate => ("generate", None),
        JobKind::RoundTests { round, .. } => ("tests", Some(*round)),
        JobKind::Evaluate => ("evaluate", None),
        JobKind::EvaluateRound { .. } if kind.is_examples() => ("examples", None),
        JobKind::EvaluateRound { round, .. } => ("evaluate", Some(*round)),
    }
}

pub(super) fn job_to_wire(explained: &JobDiagnosis) -> v1::JobExplanation {
    let holder = explained.status.holder();
    v1::JobExplanation {
        job: explained.job.to_string(),
        state: explained.status.as_str().to_owned(),
        text: cut(explained.to_string()),
        details: cut(explained.details()),
        attempts: explained.attempts.into(),
        failed_attempts: explained.failed_attempts.into(),
        worker: holder.map(|holder| holder.worker.into()).unwrap_or_default(),
        worker_name: holder.map(|holder| holder.name.clone()).unwrap_or_default(),
        held_ms: holder.map_or(0, |holder| holder.held_ms),
        before_n: explained.status.jobs_ahead() as u64,
    }
}
