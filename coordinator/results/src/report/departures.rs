//! Lists the ways in which a run deviates from its benchmark's official protocol. Some follow from the run's settings,
//! and others can only be seen in its calls.

use std::collections::BTreeSet;

use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::{FinishReason, SessionEvent};
use roundhouse_text::or_none::OrNone;
use serde_json::{Map, Value};

/// Returns all deviations from the protocol, or `None` if the run has no protocol.
pub(super) fn of(run: &RunSummary) -> Option<Vec<ProtocolDeparture>> {
    let mut all = run.spec.data_set.benchmark.as_ref()?.departures.clone()?;
    let session = &run.spec.session;
    let mut requests = BTreeSet::new();
    let mut cut_off = 0;
    for problem in &run.problems {
        let mut last = None;
        for event in &problem.events {
            if let SessionEvent::Said {
                finish, parameters, ..
            } = event
            {
                requests.insert(parameters.as_str());
                last = Some(*finish);
            }
        }
        cut_off += usize::from(last == Some(FinishReason::Length));
    }
    // Check the requests that were actually sent, because a worker omits any parameter that the endpoint rejects.
    let requests = requests
        .into_iter()
        .filter_map(|text| serde_json::from_str(text).ok());
    let requests: Vec<Map<String, Value>> = requests.collect();
    let lacks = |key| requests.iter().any(|request| !request.contains_key(key));
    let is_greedy = session.sampling.temperature == Some(0.0) && !lacks("temperature");
    for (setting, is_left_out, wanted) in [
        ("temperature", lacks("temperature"), session.sampling.temperature),
        ("top-p", lacks("top_p") && !is_greedy, session.sampling.top_p),
    ] {
        match all.iter_mut().find(|departure| departure.setting == setting) {
            _ if !is_left_out || wanted.is_none() => {}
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
