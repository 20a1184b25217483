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

/// What the ids of samples are taken for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IdReading {
    /// Whether they are the unused ids, and not row numbers.
    pub(super) are_own_ids: bool,
    /// Whether the other reading would give some sample another problem.
    is_ambiguous: bool,
}

impl IdReading {
    pub(super) fn warning(self) -> Option<&'static str> {
        let text = if self.are_own_ids {
            "the samples are matched by the data set's own ids; if they have row numbers from 0 instead, rename that \
             field to `source_id`"
        } else {
            "the samples are matched by row numbers from 0, and the data set's own ids would give them other problems; \
             to use those ids, remove the samples that have none of them"
        };
        self.is_ambiguous.then_some(text)
    }
}

impl<'p> UnusedIds<'p> {
    pub(super) fn new(loaded: &'p LoadedDataset) -> Self {
        let mut problems = HashMap::new();
        for problem in &loaded.problems {
            if let Some((field, id)) = problem.unused_id.as_deref() {
                problems
                    .entry((*field, tidied(id).to_owned()))
                    .and_modify(|only| *only = None)
                    .or_insert(Some(problem));
            }
        }
        Self { problems }
    }

    /// Chooses the unused ids, unless the row numbers explain more of the samples.
    pub(super) fn reading(&self, rows: &[SampleRow], numbers: &ProblemIds<'_>, title: &str) -> IdReading {
        // Our exports have row numbers, and name their benchmark.
        let is_exported = |row: &SampleRow| {
            let benchmark = row.fields.text("benchmark");
            benchmark.is_some_and(|name| name.starts_with(title))
        };
        if self.problems.is_empty() || rows.iter().all(is_exported) {
            return IdReading::default();
        }

        let mut named_count = 0;
        let mut numbered_count = 0;
        let mut is_ambiguous = false;
        for row in rows {
            let named = self.problem(&row.fields);
            let numbered = numbers
                .id_in(&row.fields)
                .ok()
                .and_then(|id| numbers.problem(&id));

            named_count += usize::from(named.is_some());
            numbered_count += usize::from(numbered.is_some());
            is_ambiguous |= named
                .zip(numbered)
                .is_some_and(|(one, other)| one.position != other.position);
        }

        IdReading {
            are_own_ids: named_count >= numbered_count,
            is_ambiguous,
        }
    }

    pub(super) fn problem(&self, row: &JsonObject) -> Option<&'p ProblemHead> {
        ROW_ID_FIELDS.into_iter().find_map(|field| {
            let id = row.get(field)?.as_id()?;
            *self.problems.get(&(field, tidied(&id).to_owned()))?
        })
    }
}
