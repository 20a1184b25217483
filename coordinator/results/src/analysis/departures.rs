//! Lists the ways in which a run deviates from its benchmark's official protocol. Some follow from the run's settings,
//! and others can only be seen in its calls.

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::{FinishReason, SessionEvent};
use roundhouse_text::or_none::OrNone;

use super::requests::RequestSummary;

/// Returns all deviations from the protocol, or `None` if the run has no protocol.
pub(super) fn of(run: &RunSummary, requests: &RequestSummary) -> Option<Vec<ProtocolDeparture>> {
    let mut all = run.spec.data_set.benchmark.as_ref()?.departures.clone()?;
    let session = &run.spec.session;
    let last_finish = |problem: &ProblemSummary| {
        problem.events.iter().rev().find_map(|event| match event {
            SessionEvent::Said { finish, .. } => Some(*finish),
            _ => None,
        })
    };
    let finishes = run.problems.iter().filter_map(last_finish);
    let cut_off = finishes.filter(|finish| *finish == FinishReason::Length).count();
    let lacks = |key| requests.changed.contains(key);
    let is_greedy = session.sampling.temperature == Some(0.0) && !lacks("temperature");
    for (setting, is_left_out, wanted) in [
        ("temperature", lacks("temperature"), session.sampling.temperature),
        ("top-p", lacks("top_p") && !is_greedy, session.sampling.top_p),
    ] {
        match all.iter_mut().find(|departure| departure.setting == setting) {
            _ if !is_left_out => {}
            Some(departure) => departure.run = OrNone(None).to_string(),
            None => all.push(ProtocolDeparture::new(setting, &OrNone(None), &OrNone(wanted))),
        }
    }
    // For a base model, the token limit is part of the protocol, so responses truncated at that limit do not deviate
    // from it.
    if cut_off > 0 && session.completion.is_none() {
        all.push(ProtocolDeparture::new(ProtocolDeparture::CUT_OFF, &cut_off, &0));
    }
    Some(all)
}
