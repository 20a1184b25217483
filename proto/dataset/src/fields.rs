//! Records which fields a data set's rows have.
//!
//! Many scripts save a model's answer by adding it to a copy of the problem's row. When a file of such answers is read,
//! the recorded field names distinguish the original fields from the added ones.

use std::collections::BTreeSet;

use roundhouse_proto::Digest;

use super::value::JsonObject;

/// The fields that can hold the program in a file of model answers, in order of preference. Data sets use the same
/// names for reference solutions.
pub(super) const PROGRAM_FIELDS: [&str; 3] = ["solution", "code", "completion"];

/// The fields in which rows commonly have their id, in order of preference.
pub(super) const ROW_ID_FIELDS: [&str; 3] = ["task_id", "question_id", "problem_id"];

/// The maximum number of field names to record.
const NAMES_MAX: usize = 10_000;

/// The field names of a data set, and the digests of the programs found in its rows' `PROGRAM_FIELDS`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowFields {
    names: BTreeSet<String>,
    programs: BTreeSet<Digest>,
}

impl RowFields {
    pub(super) fn add(&mut self, row: &JsonObject) {
        for name in row.names() {
            if self.names.len() < NAMES_MAX && !self.names.contains(name) {
                self.names.insert(name.to_owned());
            }
        }
        let programs = PROGRAM_FIELDS.iter().filter_map(|name| row.text(name));
        self.programs.extend(programs.map(digest));
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    pub(super) fn has_program(&self, program: &str) -> bool {
        self.programs.contains(&digest(program))
    }
}

fn digest(program: &str) -> Digest {
    Digest::compute(program.trim().as_bytes())
}
