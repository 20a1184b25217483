//! Finds the problems of a [`RunDraft`] that its benchmark lists as faulty.

use std::collections::BTreeMap;

use roundhouse_proto::KnownFault;

use super::RunDraft;

/// The listed problems of a run, by id. A problem with a checker of the user or of its variant is in neither map.
#[derive(Default)]
pub(super) struct ListedProblems {
    /// Those that can fail a right program.
    pub(super) faulty: BTreeMap<String, KnownFault>,
    /// Those that a statement rule judges.
    pub(super) mended: BTreeMap<String, KnownFault>,
}

impl RunDraft<'_> {
    pub(super) fn listed_problems(&self) -> ListedProblems {
        let mut listed = ListedProblems::default();
        for (problem, _) in &self.stored {
            let Some(fault) = self.rules.fault_of(&problem.source_id) else {
                continue;
            };

            let id = problem.source_id.clone();
            if problem.statement_rule.is_some() {
                listed.mended.insert(id, fault.clone());
            } else if problem.comparator.is_none() && self.source.named.is_some() {
                listed.faulty.insert(id, fault.clone());
            }
        }
        listed
    }
}
