//! Reads the steps that an external method completed in earlier attempts.

use std::collections::BTreeMap;

use roundhouse_proto::{Digest, EvaluationReport, Failure, FailureClass, Payload, SessionEvent};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::call_table::{CallId, StepClaim};
use super::rounds::MethodRounds;
use super::testing::TestRunKey;
use crate::link::blob_client::BlobClient;
use crate::llm::ModelReply;

/// The stored calls, test runs and rounds of one sample.
#[derive(Debug, Default)]
pub(crate) struct StoredSteps {
    pub(super) calls: Vec<(CallId, ModelReply)>,
    pub(super) test_runs: BTreeMap<TestRunKey, StoredTestRun>,
    /// How many test requests repeat an earlier one.
    pub(super) repeated_test_count: usize,
    pub(super) rounds: MethodRounds,
    /// Whether an earlier attempt has stored an ending, which this one must replace.
    pub(super) has_ending: bool,
}

/// The parts of an external method's call that [`SessionEvent::Said`] has no fields for. Stored as a JSON blob.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct MethodExchange {
    /// The method's request in the format of the Chat Completions API, without the fields that only affect how the
    /// reply is delivered.
    pub(super) request: Box<RawValue>,
    /// How many identical calls the method had made before this one.
    pub(super) occurrence: u32,
    /// The tool calls in the reply, in the format of the Chat Completions API.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) tool_calls: Vec<Value>,
}

/// A test run that the method has requested.
#[derive(Debug)]
pub(super) struct StoredTestRun {
    /// The number by which the coordinator refers to it.
    pub(super) round: u32,
    /// The number of the method's rounds that had ended before its latest stored request.
    pub(super) requested_in: usize,
    /// `None` until the tests have run.
    pub(super) report: Option<EvaluationReport>,
    pub(super) claim: StepClaim,
}

impl StoredSteps {
    /// Loads the steps from a session's events and from its test reports, each with its round and program.
    ///
    /// # Errors
    /// Fails if a blob cannot be fetched or decoded.
    pub(crate) async fn load(
        events: &[SessionEvent],
        reports: &[(u32, Digest, EvaluationReport)],
        blobs: &BlobClient,
    ) -> Result<Self, Failure> {
        let mut steps = Self::default();
        for event in events.iter().filter(|event| !event.is_set_aside()) {
            match event {
                SessionEvent::Said {
                    reply,
                    reasoning,
                    finish,
                    usage,
                    exchange: Some(exchange),
                    ..
                } => {
                    let exchange = decode(&blobs.fetch_uncached(*exchange).await?)?;
                    let reasoning = match reasoning {
                        Some(reasoning) => Some(load_text(reasoning, blobs).await?),
                        None => None,
                    };
                    let text = load_text(reply, blobs).await?;

                    let answer = ModelReply {
                        reasoning,
                        usage: *usage,
                        finish: *finish,
                        tool_calls: exchange.tool_calls,
                        ..ModelReply::from_text(text)
                    };
                    let key = Digest::compute(exchange.request.get().as_bytes());
                    steps.calls.push(((key, exchange.occurrence), answer));
                }
                SessionEvent::TestRequest {
                    round,
                    program,
                    cases,
                    full_output,
                    ..
                } => {
                    let key = TestRunKey {
                        program: program.digest(),
                        cases: *cases,
                        full_output: *full_output,
                    };
                    let report = reports.iter().find(|(tested_round, ..)| tested_round == round);
                    let run = StoredTestRun {
                        round: *round,
                        requested_in: steps.rounds.stored.len(),
                        report: report.map(|(.., report)| report.clone()),
                        claim: StepClaim::Stored,
                    };
                    if steps.test_runs.insert(key, run).is_some() {
                        steps.repeated_test_count += 1;
                    }
                }
                SessionEvent::RoundEnd { code, .. } => steps.rounds.stored.push(code.digest()),
                SessionEvent::MethodEnded(_) => steps.has_ending = true,
                SessionEvent::Said { exchange: None, .. }
                | SessionEvent::CallsInFlight { .. }
                | SessionEvent::FilesRead { .. }
                | SessionEvent::Finished(_) => {}
            }
        }

        Ok(steps)
    }
}

fn decode(bytes: &[u8]) -> Result<MethodExchange, Failure> {
    let failed = |error| Failure::new(FailureClass::Job, format!("decode a stored call: {error}"));
    serde_json::from_slice(bytes).map_err(failed)
}

async fn load_text(payload: &Payload, blobs: &BlobClient) -> Result<String, Failure> {
    let bytes = blobs.load(payload).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
