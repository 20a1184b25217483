//! Groups a run's samples by the models that answered their calls.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::{ReportedModel, SessionEvent};

use crate::model::answered_by::AnsweringModel;

/// The maximum number of models in a list, and of the replicas and fingerprints of each. A server can send a new name
/// with every answer.
const LISTED_MAX: usize = 32;

/// Returns the models that answered, those with the most samples first.
pub(super) fn for_run(run: &RunSummary) -> Vec<AnsweringModel> {
    // A call has no path if its server was too busy to send it. That alone is no sign of another model.
    let complete = complete_reports(run);

    let mut models = BTreeMap::new();
    for problem in &run.problems {
        let mut counted = BTreeSet::new();
        for (asked, call) in answers(run, problem) {
            let reported = match complete.get(&(asked, call.model.as_str())) {
                Some(Some(report)) if !report.contradicts(call) => *report,
                Some(_) | None => call,
            };
            let key = (asked, reported.identity());
            let model = models.entry(key).or_insert_with(|| AnsweringModel {
                asked: asked.to_owned(),
                reported: ReportedModel {
                    replica: String::new(),
                    system_fingerprint: String::new(),
                    ..reported.clone()
                },
                passed: (!run.is_unjudged).then_some(0),
                ..AnsweringModel::default()
            });

            if model.replicas.len() < LISTED_MAX {
                model.replicas.insert(call.replica.clone());
            }
            count_fingerprint(&mut model.system_fingerprints, &call.system_fingerprint);
            if counted.insert(key) {
                model.samples += 1;
                if let Some(passed) = &mut model.passed
                    && problem.outcome.is_pass()
                {
                    *passed += 1;
                }
            }
        }
    }

    let mut models: Vec<AnsweringModel> = models.into_values().collect();
    models.sort_by_key(|model| Reverse(model.samples));
    models.truncate(LISTED_MAX);
    models
}

/// Keeps the fingerprints that sort first, so that two runs on one large pool of servers list the same ones.
fn count_fingerprint(counts: &mut BTreeMap<String, u64>, fingerprint: &str) {
    if !fingerprint.is_empty() {
        *counts.entry(fingerprint.to_owned()).or_default() += 1;
    }
    if counts.len() > LISTED_MAX {
        counts.pop_last();
    }
}

/// Maps each pair of a requested and a reported name to its fullest report of the weights. The value is `None` if
/// another report contradicts that one.
fn complete_reports(run: &RunSummary) -> BTreeMap<(&str, &str), Option<&ReportedModel>> {
    let mut reports = BTreeMap::new();
    for (asked, reported) in run.problems.iter().flat_map(|problem| answers(run, problem)) {
        if reported.root.is_empty() && reported.weight_version.is_empty() {
            continue;
        }

        let names = (asked, reported.model.as_str());
        let fullest = reports.entry(names).or_insert(Some(reported));
        match fullest {
            Some(known) if known.contradicts(reported) => *fullest = None,
            Some(known) if reported.says_more_than(known) => *known = reported,
            Some(_) | None => {}
        }
    }
    reports
}

/// Names the models that answered one sample, where the server reports more than the name that was asked for.
pub(super) fn for_sample(run: &RunSummary, problem: &ProblemSummary) -> String {
    let names: BTreeSet<String> = answers(run, problem)
        .filter(|(asked, reported)| reported.adds_to(asked))
        .map(|(_, reported)| reported.to_string())
        .collect();

    let listed: Vec<String> = names.into_iter().take(LISTED_MAX).collect();
    listed.join(";")
}

/// Returns the requested and the reported model of each answer whose server named one.
fn answers<'r>(
    run: &'r RunSummary,
    problem: &'r ProblemSummary,
) -> impl Iterator<Item = (&'r str, &'r ReportedModel)> {
    problem.events.iter().filter_map(|event| {
        let SessionEvent::Said {
            speaker, answered_by, ..
        } = event
        else {
            return None;
        };

        let reported = answered_by
            .as_deref()
            .filter(|reported| !reported.model.is_empty())?;
        Some((run.spec.session.model_of(*speaker), reported))
    })
}
