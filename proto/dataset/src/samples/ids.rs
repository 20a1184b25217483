//! Matches samples to their problems.

use std::collections::HashMap;

use crate::container::{CellKind, SheetColumns};
use crate::value::JsonObject;
use crate::{LoadedDataset, ProblemHead};

/// The fields that may hold the problem's id, in order of preference.
const ID_FIELDS: [&str; 4] = ["task_id", "question_id", "source_id", "problem_id"];
/// The field that holds a problem's name within a run. Files from the earliest releases have no other id.
const NAME_FIELD: &str = "instance_id";
/// The prefix of position-based problem names.
const POSITION_PREFIX: &str = "problem_";

/// An index of a data set's problems by the ids that samples use for them.
pub(super) struct ProblemIds<'p> {
    fields: Vec<&'p str>,
    /// The fields in which the data set's own rows store their ids.
    own_fields: Vec<&'p str>,
    prefix: Option<&'p str>,
    by_id: HashMap<&'p str, &'p ProblemHead>,
    /// The problem for each [`tidied`] id, or `None` if several have it.
    by_tidied_id: HashMap<&'p str, Option<&'p ProblemHead>>,
    by_number: HashMap<(String, u32), &'p ProblemHead>,
    by_position: HashMap<u32, &'p ProblemHead>,
}

impl<'p> ProblemIds<'p> {
    pub(super) fn new(loaded: &'p LoadedDataset) -> Self {
        // Prefer the data set's own id field, since a script might use `task_id` to number its rows.
        let mut fields = ID_FIELDS.to_vec();
        fields.sort_by_key(|name| !loaded.fields.has_name(name));
        fields.push(NAME_FIELD);

        let mapping = &loaded.info.layout.mapping;
        let own_fields = mapping.id.as_ref().map(|id| id.plain_names()).unwrap_or_default();
        if mapping.is_custom {
            fields = [own_fields.clone(), fields].concat();
        } else {
            fields.extend(&own_fields);
        }

        // If the data set's own ids look like position-based names, an unknown id must not be interpreted as a
        // position.
        let has_position_like_ids = loaded
            .problems
            .iter()
            .any(|problem| position(&problem.source_id).is_some());
        let prefix = loaded.info.layout.id_prefix.as_deref();

        let mut by_id = HashMap::new();
        let mut by_tidied_id = HashMap::new();
        let mut by_number = HashMap::new();
        let mut by_position = HashMap::new();
        for problem in &loaded.problems {
            by_id.insert(problem.source_id.as_str(), problem);
            by_tidied_id
                .entry(tidied(&problem.source_id))
                .and_modify(|only| *only = None)
                .or_insert(Some(problem));
            if let Some(number) = number(&problem.source_id, prefix) {
                by_number.insert(number, problem);
            }
            if !has_position_like_ids {
                by_position.insert(problem.position, problem);
            }
        }

        Self {
            fields,
            own_fields,
            prefix,
            by_id,
            by_tidied_id,
            by_number,
            by_position,
        }
    }

    /// Reads the problem id from a row.
    pub(super) fn id_in(&self, row: &JsonObject) -> Result<String, String> {
        // Prefer a known non-numeric id, because a number might just be a script's row counter.
        let mut names = self.own_fields.iter().filter_map(|name| row.text(name));
        if let Some(name) = names.find(|id| id.parse::<u64>().is_err() && self.by_id.contains_key(id)) {
            return Ok(name.to_owned());
        }

        let id = self.fields.iter().find_map(|name| row.get(name)?.as_id());
        id.ok_or_else(|| "expected the id of a problem in `task_id` or `question_id`".to_owned())
    }

    /// Looks up a problem by id. Also accepts EvalPlus directory names, such as `HumanEval_0` for `HumanEval/0`.
    pub(super) fn problem(&self, id: &str) -> Option<&'p ProblemHead> {
        let find = |id: &str| {
            let numbered = || self.by_number.get(&number(id, self.prefix)?);
            self.by_id.get(id).or_else(numbered).copied()
        };
        find(id)
            .or_else(|| find(&id.replace('_', "/")))
            .or_else(|| self.by_position.get(&position(id)?).copied())
            .or_else(|| match self.by_tidied_id.get(tidied(id)) {
                Some(only) => *only,
                None => find(tidied(id)),
            })
    }
}

/// Adds the columns in which a sheet of samples has its ids.
pub(super) fn add_columns(columns: &mut SheetColumns, loaded: &LoadedDataset) {
    let mut names = ID_FIELDS.to_vec();
    names.push(NAME_FIELD);
    if let Some(own_id) = &loaded.info.layout.mapping.id {
        names.extend(own_id.plain_names());
    }

    columns.add_alternatives(&names);
    columns.add(CellKind::OptionalText, names);
}

/// Removes what a spreadsheet or a data frame adds to an id: blanks around it, and the `.0` of a whole number.
pub(super) fn tidied(id: &str) -> &str {
    let id = id.trim();
    match id.split_once('.') {
        Some((whole, fraction)) if whole.parse::<u64>().is_ok() && fraction.parse() == Ok(0_u8) => whole,
        Some(_) | None => id,
    }
}

/// Splits an id such as `Mbpp/2` into its lowercased prefix and its number. A bare number gets the benchmark's
/// `prefix`, if there is one.
fn number(id: &str, prefix: Option<&str>) -> Option<(String, u32)> {
    let stem = id.trim_end_matches(|last: char| last.is_ascii_digit());
    let number = id[stem.len()..].parse().ok()?;

    let id_prefix = if stem.is_empty() {
        prefix?
    } else if stem.ends_with('/') || Some(stem) == prefix {
        stem
    } else {
        return None;
    };
    Some((id_prefix.to_lowercase(), number))
}

fn position(name: &str) -> Option<u32> {
    name.strip_prefix(POSITION_PREFIX)?.parse().ok()
}
