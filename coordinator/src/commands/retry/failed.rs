//! `coordinator retry RUN --failed`: retries the failed problems in a new run.
//!
//! The new run has the same settings and refers to the original run, whose results do not change. Repeating
//! the command yields the same run.

use std::collections::BTreeSet;
use std::process::ExitCode;

use roundhouse_core::WallTimestamp;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::RunId;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_server::driver::stamp;
use roundhouse_text::run_id::brief;
use serde::Serialize;

use super::RetryArgs;
use crate::client::run_status::hint_status;
use crate::client::seen::SeenRun;
use crate::client::stored_runs::SubmitOutput;
use crate::client::{ControlPlaneClient, CoordinatorConnection};
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{note, printing};
use crate::console::table::print_json_or;
use crate::execute::fleet::plan::built_run::BuiltRun;
use crate::execute::fleet::plan::planner::FleetPlanner;
use crate::execute::fleet::submit::upload::upload_and_submit;
use crate::request::RunPurpose;

/// The label for a retry in a report's list of departures from the benchmark's protocol.
const RETRY: &str = "retry";

/// The output of `--json`.
#[derive(Debug, Serialize)]
struct RetryOutput<'a> {
    #[serde(flatten)]
    submitted: &'a SubmitOutput,
    parent: RunId,
    problems_n: usize,
}

/// The failed problems of a run, and the number of problems that have not finished yet.
#[derive(Debug, Default, PartialEq, Eq)]
struct FailedProblems {
    positions: BTreeSet<u32>,
    open_count: usize,
}

/// Submits the failed problems as a new run.
pub(super) async fn retry(
    client: &CoordinatorConnection,
    args: &RetryArgs,
    run: &SeenRun,
) -> anyhow::Result<ExitCode> {
    let old = brief(run.run);
    let failed = failed(client, run).await?;
    if failed.positions.is_empty() {
        return Ok(nothing_to_do(format!("run {old} has no failed problems")));
    }

    let spec = retry_spec(client.spec_of(run).await?, &failed.positions, stamp());
    if spec.problems.is_empty() {
        let reason = format!("the problems that run {old} has not passed are not judgeable");
        return Ok(nothing_to_do(reason));
    }

    let mut planner = FleetPlanner::new("", Vec::new());
    planner.fetch(client, &spec, &[]).await?;
    let mut built = BuiltRun::derived(spec);
    printing(|messages| planner.add(&mut built, RunPurpose::Measured, "", messages))?;
    let BuiltRun { mut spec, parts, .. } = built;
    let submitted = upload_and_submit(client, &mut spec, "", parts, None).await?;

    let retried = RetryOutput {
        submitted: &submitted,
        parent: run.run,
        problems_n: spec.problems.len(),
    };
    let text = format!("{}\n{}\n", submitted.run, submitted.dir);
    print_json_or(args.of.json, &retried, &text)?;

    let new = brief(submitted.run);
    let problems = counted(spec.problems.len(), "failed problem");
    if submitted.repeated {
        note!("run {new} already retries the {problems} of run {old}");
    } else {
        note!("run {new} retries the {problems} of run {old}; the results of run {old} do not change");
    }
    if failed.open_count > 0 {
        note!(
            "run {old} still has {}; those that fail will not be part of run {new}",
            counted(failed.open_count, "unfinished problem")
        );
    }
    hint_status(client, submitted.run);
    Ok(ExitCode::SUCCESS)
}

async fn failed(client: &CoordinatorConnection, run: &SeenRun) -> anyhow::Result<FailedProblems> {
    let request = v1::ListProblemsRequest { run: run.run.into() };
    let reply = client.call(ControlPlaneClient::list_problems, request).await?;

    let fields = FieldReader::new("ProblemStatus");
    let mut failed = FailedProblems::default();
    for problem in reply.problems {
        match problem.state() {
            v1::ProblemState::Failed => {
                let position = fields.number_from_1("position", problem.position)?;
                failed.positions.insert(position);
            }
            v1::ProblemState::Open => failed.open_count += 1,
            v1::ProblemState::Unspecified | v1::ProblemState::Passed | v1::ProblemState::Error => {}
        }
    }
    Ok(failed)
}

/// Builds the specification of a run that retries the problems of `parent` at `positions`. Problems that cannot be
/// judged are skipped.
fn retry_spec(parent: RunSpec, positions: &BTreeSet<u32>, started: WallTimestamp) -> RunSpec {
    let mut spec = RunSpec {
        started,
        version: roundhouse_proto::release::name().to_owned(),
        parent: Some(parent.run),
        stage: None,
        is_held: false,
        continues: None,
        superseded: BTreeSet::new(),
        source: None,
        further_sources: Vec::new(),
        checked_models: None,
        ..parent
    };
    if let Some(version) = &mut spec.method_version {
        version.reply_sources.clear();
        version.earlier_replies.clear();
        version.earlier_breaks.clear();
    }

    spec.problems
        .retain(|problem| positions.contains(&problem.position) && !problem.lacks_interactor);
    let positions: BTreeSet<u32> = spec.problems.iter().map(|problem| problem.position).collect();
    if let Some(quarantine) = &mut spec.quarantine {
        quarantine
            .problems
            .retain(|problem| positions.contains(&problem.position));
    }

    let benchmark = &mut spec.data_set.benchmark;
    let ids: BTreeSet<&String> = spec.problems.iter().map(|problem| &problem.source_id).collect();
    benchmark.retain_listed(|id| ids.contains(id));
    benchmark.part = None;

    if let Some(departures) = &mut benchmark.departures {
        let retry = ProtocolDeparture::new(RETRY, &"only failed samples", &"all samples");
        departures.retain(|departure| departure.setting != RETRY);
        departures.insert(0, retry);
    }

    spec
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::sync::Arc;

    use clap::Parser;
    use roundhouse_proto::{Digest, Quarantine, QuarantineReason, QuarantinedProblem};

    use super::*;
    use crate::client::fake::{Fake, status};
    use crate::client::find::{LastRun, find};
    use roundhouse_tests::run_fixture::{FINISHED, Fixture};

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        retry: RetryArgs,
    }

    fn sample() -> RunSpec {
        let mut spec = Arc::unwrap_or_clone(Fixture::sample().run.spec);
        let quarantined = |position| QuarantinedProblem {
            position,
            reason: QuarantineReason::Unknown,
        };
        spec.quarantine = Some(Quarantine {
            sha256: Digest::compute(b"q"),
            problems: vec![quarantined(1), quarantined(2)],
        });
        spec
    }

    #[test]
    fn retry_inherits_settings_and_references_parent() {
        let parent = sample();
        let of = |positions: &[u32], started| {
            let positions = positions.iter().copied().collect();
            retry_spec(parent.clone(), &positions, started)
        };
        let spec = of(&[2, 4], FINISHED);
        let positions: Vec<u32> = spec.problems.iter().map(|problem| problem.position).collect();
        assert_eq!(positions, [2, 4]);
        assert_eq!(spec.quarantine.as_ref().unwrap().problems.len(), 1);
        assert_eq!((spec.parent, spec.started), (Some(parent.run), FINISHED));
        let as_before = RunSpec {
            run: parent.run,
            started: parent.started,
            version: parent.version.clone(),
            parent: None,
            quarantine: parent.quarantine.clone(),
            problems: parent.problems.clone(),
            ..spec.clone()
        };
        assert_eq!(as_before, parent);
        let id =
            |spec: &RunSpec| roundhouse_core::run::fingerprint::RunFingerprints::compute(spec).run_id("");
        assert_eq!(
            id(&of(&[2, 4], parent.started)),
            id(&spec),
            "the same retry gives the same run"
        );
        assert!(![id(&of(&[2], FINISHED)), id(&parent)].contains(&id(&spec)));
    }

    #[test]
    fn problem_without_interactor_is_skipped() {
        let mut parent = sample();
        parent.problems[1].lacks_interactor = true;
        let spec = retry_spec(parent, &[2, 4].into(), FINISHED);
        let positions: Vec<u32> = spec.problems.iter().map(|problem| problem.position).collect();
        assert_eq!((positions, spec.quarantine.unwrap().problems), (vec![4], vec![]));
    }

    #[tokio::test]
    async fn retry_submits_once_and_reuses_blobs() {
        let fake = Fake::start().await;
        let client = fake.client();
        let parent = sample();
        let text = serde_json::to_vec(&parent).unwrap();
        fake.put(&text);
        let mut old = status(5);
        old.run = parent.run.into();
        old.spec = bytes::Bytes::copy_from_slice(&Digest::compute(&text).0);
        fake.known().runs.push(old);
        let states = [
            v1::ProblemState::Passed,
            v1::ProblemState::Failed,
            v1::ProblemState::Error,
            v1::ProblemState::Failed,
            v1::ProblemState::Open,
        ];
        fake.known().problems = (1..).zip(states).collect();
        let args = TestCli::try_parse_from(["retry", "last", "--failed"])
            .unwrap()
            .retry;
        let run = find(&client, "last", LastRun::OwnOrAnyones).await.unwrap();
        let expected = FailedProblems {
            positions: [2, 4].into(),
            open_count: 1,
        };
        assert_eq!(failed(&client, &run).await.unwrap(), expected);
        for _ in 0..2 {
            assert_eq!(retry(&client, &args, &run).await.unwrap(), ExitCode::SUCCESS);
        }
        let submitted = fake.known().submitted.clone();
        let [submitted] = &submitted[..] else {
            panic!("expected one submission: {submitted:?}");
        };
        let digest = Digest(submitted.spec[..].try_into().unwrap());
        let spec: RunSpec = serde_json::from_slice(&fake.blob(digest)).unwrap();
        assert_eq!((spec.parent, spec.problems.len()), (Some(parent.run), 2));
        assert_eq!(fake.written(), [digest], "everything else is already uploaded");

        fake.known().problems.clear();
        let code = retry(&client, &args, &run).await.unwrap();
        assert_eq!(code, ExitCode::from(crate::console::exit_code::NOTHING_TO_DO));
    }
}
