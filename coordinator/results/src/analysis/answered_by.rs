//! Groups a run's samples by the models that answered their calls.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::{ReportedModel, SessionEvent};

use crate::model::answered_by::AnsweringModel;

/// The maximum number of models in a list, and of the replicas of each. A server can send a new name with every answer.
const LISTED_MAX: usize = 32;

/// Returns the models that answered, those with the most samples first.
pub(super) fn of_run(run: &RunSummary) -> Vec<AnsweringModel> {
    // A call has no path if its server was too busy to send it. That alone is no sign of another model.
    let mut complete = BTreeMap::new();
    for (asked, reported) in run.problems.iter().flat_map(|problem| answers(run, problem)) {
        if !reported.root.is_empty() {
            let only = complete.entry((asked, &reported.model)).or_insert(Some(reported));
            only.take_if(|only| only.contradicts(reported));
        }
    }
    let mut models = BTreeMap::new();
    for problem in &run.problems {
        let mut counted = BTreeSet::new();
        for (asked, call) in answers(run, problem) {
            let reported = complete
                .get(&(asked, &call.model))
                .copied()
                .flatten()
                .unwrap_or(call);
            let key = (asked, reported.identity());
            let model = models.entry(key).or_insert_with(|| AnsweringModel {
                asked: asked.to_owned(),
                reported: ReportedModel {
                    replica: String::new(),
                    ..reported.clone()
                },
                passed: (!run.is_unjudged).then_some(0),
                ..AnsweringModel::default()
            });
            if model.replicas.len() < LISTED_MAX {
                model.replicas.insert(call.replica.clone());
            }
            if counted.insert(key) {
                model.samples += 1;
                model.passed = model.passed.map(|n| n + usize::from(problem.outcome.is_pass()));
            }
        }
    }
    let mut models = Vec::from_iter(models.into_values());
    models.sort_by_key(|model| Reverse(model.samples));
    models.truncate(LISTED_MAX);
    models
}

/// Names the models that answered one sample, where the server reports more than the name that was asked for.
pub(super) fn of_sample(run: &RunSummary, problem: &ProblemSummary) -> String {
    let notable = answers(run, problem).filter(|(asked, reported)| reported.adds_to(asked));
    let names = BTreeSet::from_iter(notable.map(|(_, reported)| reported.to_string()));
    Vec::from_iter(names.into_iter().take(LISTED_MAX)).join(";")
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
