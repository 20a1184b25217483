//! Lists the ways in which a run deviates from its benchmark's official protocol. Some follow from the run's settings,
//! and others can only be seen in its calls.

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::token_limit::limit_in;
use roundhouse_proto::{FinishReason, SessionEvent};
use roundhouse_text::or_none::OrNone;

use super::requests::RequestSummary;

/// Returns all deviations from the protocol, or `None` if the run has no protocol.
pub(super) fn list(run: &RunSummary, requests: &RequestSummary) -> Option<Vec<ProtocolDeparture>> {
    let mut departures = run.spec.data_set.benchmark.departures.clone()?;
    let session = &run.spec.session;

    let lacks_temperature = requests.changed.contains("temperature");
    if lacks_temperature {
        record_left_out(&mut departures, "temperature", session.sampling.temperature);
    }

    let is_greedy = session.sampling.temperature == Some(0.0) && !lacks_temperature;
    if requests.changed.contains("top_p") && !is_greedy {
        record_left_out(&mut departures, "top-p", session.sampling.top_p);
    }

    if session.raised_limit().is_some() || session.long_answer_limit().is_some() {
        record_raised_limit(&mut departures, requests, session.sampling.max_tokens);
    }

    // For a base model, the token limit is part of the protocol, so responses truncated at that limit do not deviate
    // from it.
    let cut_off = run
        .problems
        .iter()
        .filter(|problem| last_finish(problem) == Some(FinishReason::Length))
        .count();
    if cut_off > 0 && session.completion.is_none() {
        departures.push(ProtocolDeparture::new(ProtocolDeparture::CUT_OFF, &cut_off, &0));
    }

    Some(departures)
}

/// Records that a sampling setting did not reach the model.
fn record_left_out(departures: &mut Vec<ProtocolDeparture>, setting: &str, wanted: Option<f64>) {
    match departures
        .iter_mut()
        .find(|departure| departure.setting == setting)
    {
        Some(departure) => departure.run = OrNone(None).to_string(),
        None => departures.push(ProtocolDeparture::new(setting, &OrNone(None), &OrNone(wanted))),
    }
}

/// Replaces the limit with which the run began by the highest one that it sent. Answers that were cut off at the first limit
/// were drawn again, so that limit has no bearing on the score.
fn record_raised_limit(departures: &mut [ProtocolDeparture], requests: &RequestSummary, first_limit: u32) {
    let sent = requests
        .listed
        .iter()
        .filter_map(|group| limit_in(&group.parameters));
    let departure = departures
        .iter_mut()
        .find(|departure| departure.setting == "max-tokens");

    if let Some((departure, highest)) = departure.zip(sent.max())
        && highest > first_limit.into()
    {
        departure.run = highest.to_string();
    }
}

/// Returns how the last answer of a session ended.
fn last_finish(problem: &ProblemSummary) -> Option<FinishReason> {
    problem.events.iter().rev().find_map(|event| match event {
        SessionEvent::Said { finish, .. } => Some(*finish),
        _ => None,
    })
}
