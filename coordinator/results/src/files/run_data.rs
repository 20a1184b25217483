//! Reads a [`RunData`] from summary.json and ledger.jsonl.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use roundhouse_proto::{Digest, Usage};
use serde::Deserialize;
use serde_json::json;

use super::summary::{SummaryError, SummaryFile};
use crate::model::retry::ModelCalls;
use crate::model::run_data::{RunData, SampleTableRow, SpeakerSpending};
use crate::model::summary::{ProblemResult, SummaryDocument};

impl RunData {
    /// Parses a run from the contents of summary.json and ledger.jsonl.
    ///
    /// # Errors
    /// Fails if `summary` is not a valid summary.json or was written by a newer release.
    pub fn parse(summary: &[u8], ledger: &[u8]) -> Result<Self, SummaryError> {
        /// Converts each result as it is parsed, so that the programs never are in memory together.
        #[derive(Deserialize)]
        #[serde(from = "ProblemResult")]
        struct BriefResult(SampleTableRow);

        impl From<ProblemResult> for BriefResult {
            fn from(mut result: ProblemResult) -> Self {
                result.upgrade();
                Self(result.into())
            }
        }

        let SummaryFile { summary, results } = SummaryFile::parse_as_stored(summary)?;
        let mut builder = RunDataBuilder::new(Arc::new(summary), ledger);
        for BriefResult(row) in results {
            builder.add(row);
        }

        let mut data = builder.finish();
        data.upgrade();
        Ok(data)
    }
}

/// Builds [`RunData`] from the parts of summary.json.
pub(crate) struct RunDataBuilder {
    data: RunData,
    calls: CallSpending,
}

impl RunDataBuilder {
    /// Begins with the statistics and the contents of ledger.jsonl.
    pub(crate) fn new(summary: Arc<SummaryDocument>, ledger: &[u8]) -> Self {
        let provenance = summary.provenance.as_ref();
        let is_external = provenance.is_some_and(|run| run.external_method.is_some());

        let mut calls = CallSpending::default();
        for line in ledger.split(|byte| *byte == b'\n') {
            // A crash can leave a partial line.
            if let Ok(mut line) = serde_json::from_slice::<LedgerLine>(line) {
                if is_external {
                    line.round = line.method_round;
                }
                calls.add(&line);
            }
        }

        let data = RunData {
            summary: Some(summary),
            spending: calls.spending(),
            ..RunData::default()
        };
        Self { data, calls }
    }

    /// Adds a sample, with the cost and the time of its calls.
    pub(crate) fn add(&mut self, mut row: SampleTableRow) {
        row.calls = self.calls.by_model.remove(&row.id).unwrap_or_default();
        if let Some(calls) = self.calls.by_problem.get(&row.id) {
            row.usd = calls.usd;
            row.seconds += calls.seconds;
        }
        row.first_call = self.calls.first_calls.get(&row.id).copied().flatten();
        self.data.rows.push(row);
    }

    pub(crate) fn finish(self) -> RunData {
        self.data
    }
}

#[derive(Deserialize)]
struct LedgerLine {
    problem: String,
    #[serde(default)]
    model: String,
    speaker: Option<String>,
    round: Option<u32>,
    /// Releases up to 0.8 did not write this.
    method_round: Option<u32>,
    #[serde(default)]
    calls: u64,
    #[serde(default)]
    lost: bool,
    #[serde(default)]
    spoiled: bool,
    usage: Option<Usage>,
    usd: Option<f64>,
    duration_ms: Option<u64>,
    worker: Option<String>,
    answered_unix_s: Option<i64>,
}

impl LedgerLine {
    fn spending(&self) -> SpeakerSpending {
        SpeakerSpending {
            calls: self.calls,
            tokens: self.usage.map_or(0, Usage::total),
            usd: self.usd,
            seconds: self.duration_ms.unwrap_or(0) as f64 / 1_000.0,
            ..SpeakerSpending::default()
        }
    }

    /// Hashes what tells this call from the others for the same sample.
    fn call_hash(&self) -> Option<u64> {
        let tokens = self.usage.map(Usage::total);
        let call = json!([
            self.worker.as_ref()?,
            self.answered_unix_s?,
            self.duration_ms,
            tokens
        ]);
        let digest = Digest::compute(call.to_string().as_bytes());
        Some(digest.truncated())
    }
}

#[derive(Default)]
struct CallSpending {
    /// The answers that each sample used.
    by_model: HashMap<String, Vec<ModelCalls>>,
    by_problem: HashMap<String, SpeakerSpending>,
    first_calls: HashMap<String, Option<u64>>,
    by_speaker: BTreeMap<(Option<u32>, Option<String>), SpeakerSpending>,
}

impl CallSpending {
    fn add(&mut self, line: &LedgerLine) {
        if !line.lost && !line.spoiled {
            self.add_answer(line);
        }

        let round_and_speaker = if line.lost {
            (None, None)
        } else {
            (line.round, line.speaker.clone())
        };

        let spending = line.spending();
        self.by_speaker
            .entry(round_and_speaker)
            .or_default()
            .add(&spending);
        self.first_calls
            .entry(line.problem.clone())
            .or_insert_with(|| line.call_hash());
        self.by_problem
            .entry(line.problem.clone())
            .or_default()
            .add(&spending);
    }

    fn add_answer(&mut self, line: &LedgerLine) {
        let models = self.by_model.entry(line.problem.clone()).or_default();
        let known = models.iter().position(|calls| calls.model == line.model);
        let index = known.unwrap_or(models.len());
        if known.is_none() {
            // Nearly every sample has one model, and a run may have millions of samples.
            models.reserve_exact(1);
            models.push(ModelCalls {
                model: line.model.clone(),
                ..ModelCalls::default()
            });
        }

        let calls = &mut models[index];
        match line.usage {
            Some(usage) if usage.total() > 0 => {
                calls.counted += 1;
                calls.input = calls.input.saturating_add(usage.input);
                calls.output = calls.output.saturating_add(usage.output);
            }
            Some(_) | None => calls.uncounted += 1,
        }
    }

    /// Returns the totals ordered by round, with late responses last.
    fn spending(&self) -> Vec<SpeakerSpending> {
        let mut rows: Vec<SpeakerSpending> = self
            .by_speaker
            .iter()
            .map(|((round, speaker), sum)| SpeakerSpending {
                speaker: speaker.clone(),
                round: *round,
                ..*sum
            })
            .collect();

        let late = rows.iter().take_while(|row| row.speaker.is_none()).count();
        rows.rotate_left(late);
        rows
    }
}
