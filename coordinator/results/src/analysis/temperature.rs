//! Notices a server that accepts a temperature, but decodes greedily.

use std::collections::BTreeMap;

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::{Payload, SessionEvent};
use serde_json::Value;

/// From this temperature on, long answers differ.
const HIGH_TEMPERATURE: f64 = 0.5;
/// A model that samples may well repeat a shorter answer.
const LONG_ANSWER_BYTES: usize = 400;
/// The number of problems with identical long answers that chance does not explain.
const LONG_PROBLEMS_MIN: usize = 5;
/// The same two bounds for answers that are little more than a short program, such as a gateway's cache may repeat.
const PROGRAM_BYTES: usize = 100;
const PROGRAM_PROBLEMS_MIN: usize = 20;
/// The percentage of problems that counts as nearly all. Batching makes even greedy answers differ at times.
const NEARLY_ALL_PERCENT: usize = 80;

/// Whether nearly all problems with several samples got one and the same answer, though the temperature was high.
pub(super) fn is_ignored(run: &RunSummary) -> bool {
    let mut by_problem = BTreeMap::<u32, Vec<&Payload>>::new();
    for (spec, sample) in run.spec.problems.iter().zip(&run.problems) {
        if let Some(answer) = first_sampled_answer(sample) {
            by_problem
                .entry(run.spec.data_set.row_of(spec))
                .or_default()
                .push(answer);
        }
    }
    by_problem.retain(|_, answers| answers.len() > 1);

    let repeated: Vec<&Payload> = by_problem
        .values()
        .filter(|answers| answers.iter().all(|answer| *answer == answers[0]))
        .map(|answers| answers[0])
        .collect();
    let count = |bytes| repeated.iter().filter(|answer| has_length(answer, bytes)).count();
    let is_beyond_chance =
        count(LONG_ANSWER_BYTES) >= LONG_PROBLEMS_MIN || count(PROGRAM_BYTES) >= PROGRAM_PROBLEMS_MIN;

    is_beyond_chance && 100 * repeated.len() >= NEARLY_ALL_PERCENT * by_problem.len()
}

/// Returns a sample's first answer at a high temperature. Its reasoning stands for it, since different thoughts often
/// end in one program.
fn first_sampled_answer(sample: &ProblemSummary) -> Option<&Payload> {
    sample.events.iter().find_map(|event| {
        let SessionEvent::Said {
            reply,
            reasoning,
            parameters,
            ..
        } = event
        else {
            return None;
        };

        let sent: Value = serde_json::from_str(parameters).ok()?;
        let is_sampled = sent["temperature"].as_f64()? >= HIGH_TEMPERATURE;
        let long_reasoning = reasoning
            .as_ref()
            .filter(|text| has_length(text, LONG_ANSWER_BYTES));
        is_sampled.then_some(long_reasoning.unwrap_or(reply))
    })
}

fn has_length(answer: &Payload, bytes_min: usize) -> bool {
    match answer {
        Payload::Inline(bytes) => bytes.len() >= bytes_min,
        Payload::Blob(_) => true,
    }
}
