//! Matches samples to problems by ids that the problems' layout ignores.
//!
//! A training set's problems are named by their row numbers, from 0. If its rows and the samples have a `task_id` that
//! counts from 1, each sample would otherwise be judged on the next problem.

use std::collections::HashMap;

use super::ids::{ProblemIds, tidied};
use super::source::SampleRow;
use crate::fields::ROW_ID_FIELDS;
use crate::value::JsonObject;
use crate::{LoadedDataset, ProblemHead};

/// An index of problems by the field and the value of their unused ids.
pub(super) struct UnusedIds<'p> {
    /// `None` if several problems have the id.
    problems: HashMap<(&'static str, String), Option<&'p ProblemHead>>,
}

impl<'p> UnusedIds<'p> {
    /// Returns the index, unless the row numbers explain more of the samples.
    pub(super) fn for_samples(
        rows: &[SampleRow],
        loaded: &'p LoadedDataset,
        numbers: &ProblemIds<'_>,
    ) -> Option<Self> {
        let mut problems = HashMap::new();
        for problem in &loaded.problems {
            if let Some((field, id)) = problem.unused_id.as_deref() {
                problems
                    .entry((*field, tidied(id).to_owned()))
                    .and_modify(|only| *only = None)
                    .or_insert(Some(problem));
            }
        }
        if problems.is_empty() {
            return None;
        }

        let index = Self { problems };
        let has_number = |row: &JsonObject| numbers.id_in(row).is_ok_and(|id| numbers.problem(&id).is_some());
        let numbered_count = rows.iter().filter(|row| has_number(&row.fields)).count();
        let named_count = rows.iter().filter_map(|row| index.problem(&row.fields)).count();

        // An export has row numbers.
        let is_export = rows
            .iter()
            .all(|row| row.fields.has("model") && row.fields.has("benchmark"));
        let is_better = named_count > numbered_count || (named_count == numbered_count && !is_export);
        is_better.then_some(index)
    }

    pub(super) fn problem(&self, row: &JsonObject) -> Option<&'p ProblemHead> {
        ROW_ID_FIELDS.into_iter().find_map(|field| {
            let id = row.get(field)?.as_id()?;
            *self.problems.get(&(field, tidied(&id).to_owned()))?
        })
    }
}
