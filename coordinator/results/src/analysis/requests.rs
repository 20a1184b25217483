//! Summarises the request parameters of a run's calls for summary.json.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::token_limit::limit_in;
use roundhouse_proto::{ApiFormat, Remark, Sampling, SessionEvent};
use serde_json::{Map, Value};

use crate::model::provenance::RequestGroup;

/// The maximum number of distinct requests listed. A limit is needed because every problem can have its own stop
/// sequences or token limit.
const REQUESTS_MAX: usize = 32;
/// The maximum number of distinct unknown finish reasons that are counted.
const FINISH_REASONS_MAX: usize = 16;

/// The request parameters of a run's calls, as reported by the workers.
pub(super) struct RequestSummary {
    /// The sorted, comma-separated API names. Empty if none is known.
    pub(super) api: String,
    /// The request groups, most frequent first.
    pub(super) listed: Vec<RequestGroup>,
    /// The number of calls in groups that are not listed.
    pub(super) calls_left_out: u64,
    /// The run's sampling parameters that some call left out or lowered, or that the vendor ignored.
    pub(super) changed: BTreeSet<String>,
    /// Whether the parameters of some call are unknown. The earliest stored calls have none.
    pub(super) has_unknown: bool,
}

impl RequestSummary {
    pub(super) fn from_run(run: &RunSummary) -> Self {
        let session = &run.spec.session;
        let mut apis = BTreeSet::new();
        if session.completion.is_some() {
            apis.insert(<&str>::from(ApiFormat::Completions));
        }

        let mut groups = RequestTally::default();
        let mut changed = BTreeSet::new();
        let mut has_unknown = false;
        for (text, calls) in calls_by_parameters(run) {
            let Ok(parameters) = serde_json::from_str::<Map<String, Value>>(text) else {
                has_unknown = true;
                continue;
            };

            if let Some(name) = parameters.get("api").and_then(Value::as_str)
                && let Ok(api) = name.parse::<ApiFormat>()
            {
                apis.insert(<&str>::from(api));
            }
            changed.extend(changed_parameters(&session.sampling, &parameters));
            groups.add(parameters, calls);
        }
        for remark in all_remarks(run) {
            match remark {
                Remark::IgnoredParameter { name } => _ = changed.insert(name.clone()),
                Remark::ExceededLimit => _ = changed.insert("max_tokens".to_owned()),
                _ => {}
            }
        }

        let mut listed = groups.finish();
        let left_out = listed.split_off(listed.len().min(REQUESTS_MAX));
        let apis: Vec<&str> = apis.into_iter().collect();

        Self {
            api: apis.join(","),
            listed,
            calls_left_out: left_out.iter().map(|request| request.calls).sum(),
            changed,
            has_unknown,
        }
    }
}

/// Groups the requests that differ only in their seeds.
#[derive(Default)]
struct RequestTally {
    /// Each group and its seeds, keyed by the JSON text of its parameters with the seed set to 0.
    groups: BTreeMap<String, (RequestGroup, BTreeSet<u64>)>,
}

impl RequestTally {
    fn add(&mut self, mut parameters: Map<String, Value>, calls: EqualCalls) {
        let seed = parameters.get("seed").and_then(Value::as_u64);
        if seed.is_some() {
            parameters.insert("seed".to_owned(), 0.into());
        }

        let key = Value::Object(parameters.clone()).to_string();
        let empty_group = RequestGroup {
            parameters,
            last_seed: None,
            lowered_to_fit: None,
            calls: 0,
        };
        let (group, seeds) = self.groups.entry(key).or_insert((empty_group, BTreeSet::new()));
        group.calls += calls.count;
        seeds.extend(seed);

        if let Some(prompt_tokens) = calls.lowered_beside
            && let Some(limit) = limit_in(&group.parameters)
        {
            group.lowered_to_fit = group
                .lowered_to_fit
                .max(Some(limit.saturating_add(prompt_tokens)));
        }
    }

    /// Returns the groups with their lowest and highest seeds, most frequent first.
    fn finish(self) -> Vec<RequestGroup> {
        let mut groups = Vec::new();
        for (mut group, mut seeds) in self.groups.into_values() {
            if let Some(lowest) = seeds.pop_first() {
                group.parameters.insert("seed".to_owned(), lowest.into());
            }
            group.last_seed = seeds.pop_last();
            groups.push(group);
        }

        groups.sort_by_key(|group| Reverse(group.calls));
        groups
    }
}

/// The calls that had exactly the same parameters.
#[derive(Clone, Copy, Default)]
struct EqualCalls {
    count: u64,
    /// The tokens of the longest prompt beside which the token limit had to be lowered.
    lowered_beside: Option<u64>,
}

/// Groups a run's calls by the JSON text of their parameters.
fn calls_by_parameters(run: &RunSummary) -> BTreeMap<&str, EqualCalls> {
    let mut groups = BTreeMap::<&str, EqualCalls>::new();
    for event in run.problems.iter().flat_map(|problem| &problem.events) {
        let SessionEvent::Said {
            parameters,
            remarks,
            usage,
            ..
        } = event
        else {
            continue;
        };

        let calls = groups.entry(parameters).or_default();
        calls.count += 1;
        if remarks.iter().any(Remark::is_lowered_to_fit) {
            let prompt_tokens = usage.map_or(0, |usage| usage.input);
            calls.lowered_beside = calls.lowered_beside.max(Some(prompt_tokens));
        }
    }
    groups
}

/// Names the sampling parameters that a request left out or lowered.
fn changed_parameters(sampling: &Sampling, sent: &Map<String, Value>) -> Vec<String> {
    let mut changed = Vec::new();
    if sampling.temperature.is_some() && !sent.contains_key("temperature") {
        changed.push("temperature".to_owned());
    }
    if sampling.top_p.is_some() && !sent.contains_key("top_p") {
        changed.push("top_p".to_owned());
    }

    // The token limit may be higher in a repeated call.
    if limit_in(sent).is_none_or(|limit| limit < u64::from(sampling.max_tokens)) {
        changed.push("max_tokens".to_owned());
    }

    changed
}

/// Returns the remarks on all of a run's calls, in the order of its samples.
pub(super) fn all_remarks(run: &RunSummary) -> impl Iterator<Item = &Remark> {
    run.problems.iter().flat_map(|problem| remarks_of(run, problem))
}

/// Returns the remarks on the calls of one sample.
pub(super) fn remarks_of<'p>(
    run: &RunSummary,
    problem: &'p ProblemSummary,
) -> impl Iterator<Item = &'p Remark> {
    let session = &run.spec.session;
    problem.events.iter().flat_map(|event| session.remarks_of(event))
}

/// Counts the answers that have ended with an unknown reason, by that reason.
pub(super) fn count_unknown_finishes(run: &RunSummary) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for remark in all_remarks(run) {
        if let Remark::UnknownFinish { reason } = remark {
            let has_room = counts.len() < FINISH_REASONS_MAX || counts.contains_key(reason);
            let reason = if has_room { reason } else { "…" };
            *counts.entry(reason.to_owned()).or_default() += 1;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use roundhouse_tests::run_fixture::Fixture;
    use serde_json::json;

    use super::*;

    /// Returns the changed parameters of a run whose first call was sent with `first`, and the others unchanged.
    fn changed(first: &Value) -> Vec<String> {
        let mut run = Fixture::sample().run;
        let usual = json!({"temperature": 0.0, "top_p": 0.95, "max_tokens": 4096});
        for (n, event) in run
            .problems
            .iter_mut()
            .flat_map(|problem| &mut problem.events)
            .enumerate()
        {
            if let SessionEvent::Said { parameters, .. } = event {
                *parameters = if n == 0 { first } else { &usual }.to_string();
            }
        }
        let requests = RequestSummary::from_run(&run);
        assert!(!requests.has_unknown);
        Vec::from_iter(requests.changed)
    }

    #[test]
    fn one_adapted_call_marks_a_parameter_as_changed() {
        assert_eq!(
            changed(&json!({"top_p": 0.95, "max_tokens": 2048})),
            ["max_tokens", "temperature"]
        );
        for key in ["max_tokens", "max_completion_tokens", "max_output_tokens"] {
            assert_eq!(
                changed(&json!({"temperature": 0.0, "top_p": 0.95, key: 8192})),
                [""; 0]
            );
        }
        assert!(RequestSummary::from_run(&Fixture::sample().run).has_unknown);
    }
}
