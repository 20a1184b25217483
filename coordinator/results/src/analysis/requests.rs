//! Summarises the request parameters of a run's calls for summary.json.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::{ApiFormat, RemarkForm, SessionEvent};
use serde_json::{Map, Value};

use crate::model::provenance::RequestGroup;

/// The maximum number of distinct requests listed. A limit is needed because every problem can have its own stop
/// sequences or token limit.
const REQUESTS_MAX: usize = 32;
/// The maximum number of distinct subjects that are counted for one form of remark.
const SUBJECTS_MAX: usize = 16;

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
    /// Whether the parameters of some call are unknown, as those of an older worker's calls are.
    pub(super) has_unknown: bool,
}

impl RequestSummary {
    pub(super) fn of(run: &RunSummary) -> Self {
        let mut counts = BTreeMap::<&str, u64>::new();
        for event in run.problems.iter().flat_map(|problem| &problem.events) {
            if let SessionEvent::Said { parameters, .. } = event {
                *counts.entry(parameters).or_default() += 1;
            }
        }
        let mut apis = BTreeSet::new();
        apis.extend(
            run.spec
                .session
                .completion
                .as_ref()
                .map(|_| <&str>::from(ApiFormat::Completions)),
        );
        let mut kinds = BTreeMap::<String, (RequestGroup, BTreeSet<u64>)>::new();
        let (sampling, mut changed, mut has_unknown) = (run.spec.session.sampling, BTreeSet::new(), false);
        for (text, calls) in counts {
            let Ok(mut parameters) = serde_json::from_str::<Map<String, Value>>(text) else {
                has_unknown = true;
                continue;
            };
            // The token limit has another name in some APIs, and may be higher in a repeated call.
            let limit = ["max_tokens", "max_completion_tokens", "max_output_tokens"]
                .map(|key| parameters.get(key)?.as_u64());
            let changes = [
                (
                    "temperature",
                    sampling.temperature.is_some() && !parameters.contains_key("temperature"),
                ),
                (
                    "top_p",
                    sampling.top_p.is_some() && !parameters.contains_key("top_p"),
                ),
                (
                    "max_tokens",
                    limit
                        .iter()
                        .all(|limit| *limit < Some(sampling.max_tokens.into())),
                ),
            ];
            changed.extend(
                changes
                    .iter()
                    .filter(|change| change.1)
                    .map(|change| change.0.to_owned()),
            );
            let api = parameters
                .get("api")
                .and_then(|api| api.as_str()?.parse::<ApiFormat>().ok());
            apis.extend(api.map(<&str>::from));
            let seed = parameters.get("seed").and_then(Value::as_u64);
            if seed.is_some() {
                parameters.insert("seed".to_owned(), 0.into());
            }
            let key = Value::Object(parameters.clone()).to_string();
            let first = RequestGroup {
                parameters,
                last_seed: None,
                calls: 0,
            };
            let (request, seeds) = kinds.entry(key).or_insert((first, BTreeSet::new()));
            request.calls += calls;
            seeds.extend(seed);
        }
        changed.extend(count_remarks(run, RemarkForm::IGNORED_PARAMETER).into_keys());
        let with_seeds = |(mut request, mut seeds): (RequestGroup, BTreeSet<u64>)| {
            if let Some(first) = seeds.pop_first() {
                request.parameters.insert("seed".to_owned(), first.into());
            }
            request.last_seed = seeds.pop_last();
            request
        };
        let mut listed: Vec<RequestGroup> = kinds.into_values().map(with_seeds).collect();
        listed.sort_by_key(|request| Reverse(request.calls));
        let left_out = listed.split_off(listed.len().min(REQUESTS_MAX));
        Self {
            api: Vec::from_iter(apis).join(","),
            listed,
            calls_left_out: left_out.iter().map(|request| request.calls).sum(),
            changed,
            has_unknown,
        }
    }
}

/// Counts the calls that have a remark of this form, by its subject.
pub(super) fn count_remarks(run: &RunSummary, form: RemarkForm) -> BTreeMap<String, u64> {
    let events = run.problems.iter().flat_map(|problem| &problem.events);
    let remarks = events.flat_map(|event| run.spec.session.remarks_of(event));
    let mut counts = BTreeMap::new();
    for subject in remarks.filter_map(|remark| form.subject_of(remark)) {
        let has_room = counts.len() < SUBJECTS_MAX || counts.contains_key(subject);
        let subject = if has_room { subject } else { "…" };
        *counts.entry(subject.to_owned()).or_default() += 1;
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
        let requests = RequestSummary::of(&run);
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
        assert!(RequestSummary::of(&Fixture::sample().run).has_unknown);
    }
}
