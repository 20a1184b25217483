//! What a run has recorded of one setting, and when two such records contradict each other.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{Digest, ReportedModel};

use super::Aspect;
use super::token_limits::TokenLimits;
use crate::model::provenance::{ProgramOrigin, Provenance};
use crate::model::settings::Setting;
use crate::model::summary::SummaryDocument;

/// One run's value of one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fact {
    /// `None` if it is unknown or does not apply.
    pub(super) value: Option<String>,
    calls: Option<CallEvidence>,
}

/// What a run's calls show of a setting. If both runs have this, it decides whether they differ.
#[derive(Clone, Debug, PartialEq, Eq)]
enum CallEvidence {
    /// The values in the requests. An external method chooses its own, and a server may refuse one.
    Sent(String),
    /// The same for the token limit, which a context can lower.
    Limits(TokenLimits),
    /// Each requested name, with a model that answered to it.
    Answered(Vec<(String, ReportedModel)>),
    /// The hashes of the files that the method has read. Other problems or arguments may lead it to other files.
    Read(BTreeMap<String, Digest>),
}

impl Fact {
    pub(super) fn new(value: Option<String>) -> Self {
        Self { value, calls: None }
    }

    /// Adds what the run's calls show of `setting`.
    pub(super) fn add_calls(&mut self, setting: &Setting, summary: &SummaryDocument) {
        if setting.aspect == Some(Aspect::AnsweringModel) {
            let models = summary.answered_by.iter();
            let answers = models.map(|model| (model.asked.clone(), model.reported.clone()));
            self.calls = Some(CallEvidence::Answered(answers.collect()));
        } else if let Some(run) = &summary.provenance {
            self.calls = match setting.aspect {
                Some(Aspect::MethodFiles) => Some(CallEvidence::Read(run.method_files.clone())),
                _ => sent_values(run, setting),
            };
        }
    }

    /// Returns this value and the other one, if both are known and they differ.
    pub(super) fn differing_values<'f>(&'f self, other: &'f Self) -> Option<[&'f str; 2]> {
        let values = [self.value.as_deref()?, other.value.as_deref()?];

        match (&self.calls, &other.calls) {
            (Some(CallEvidence::Sent(ours)), Some(CallEvidence::Sent(theirs))) => {
                (ours != theirs).then_some([ours.as_str(), theirs.as_str()])
            }
            (Some(CallEvidence::Limits(ours)), Some(CallEvidence::Limits(theirs))) => ours
                .differs_from(theirs)
                .then_some([ours.text.as_str(), theirs.text.as_str()]),
            (Some(CallEvidence::Answered(ours)), Some(CallEvidence::Answered(theirs))) => {
                (has_other_model(ours, theirs) || has_other_model(theirs, ours)).then_some(values)
            }
            (Some(CallEvidence::Read(ours)), Some(CallEvidence::Read(theirs))) => {
                (!edited_files(ours, theirs).is_empty()).then_some(values)
            }
            _ => (values[0] != values[1]).then_some(values),
        }
    }
}

/// Names the files that two runs have both read, with different contents.
pub(super) fn edited_files(
    ours: &BTreeMap<String, Digest>,
    theirs: &BTreeMap<String, Digest>,
) -> BTreeSet<String> {
    ours.iter()
        .filter(|(name, hash)| theirs.get(*name).is_some_and(|other| other != *hash))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Whether one of `ours` contradicts each of `theirs` that answered to the same name.
fn has_other_model(ours: &[(String, ReportedModel)], theirs: &[(String, ReportedModel)]) -> bool {
    ours.iter().any(|(asked, model)| {
        let mut namesakes = theirs.iter().filter(|(name, _)| name == asked).peekable();
        namesakes.peek().is_some() && namesakes.all(|(_, other)| model.contradicts(other))
    })
}

/// Lists the values that a run's requests had for a setting, if they are known.
fn sent_values(run: &Provenance, setting: &Setting) -> Option<CallEvidence> {
    if setting.sent.is_empty() || run.origin() != ProgramOrigin::Model || run.requests.is_empty() {
        return None;
    }
    if setting.name == "max-tokens" {
        return Some(CallEvidence::Limits(TokenLimits::from_run(run)));
    }

    let mut values = BTreeSet::new();
    for group in &run.requests {
        let sent = setting
            .sent
            .iter()
            .find_map(|key| group.parameters.get(key)?.as_f64());
        values.insert(match sent {
            Some(number) => number.to_string(),
            None => "none".to_owned(),
        });
    }

    let values: Vec<String> = values.into_iter().collect();
    Some(CallEvidence::Sent(values.join("/")))
}
