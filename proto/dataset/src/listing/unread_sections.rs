//! Finds the sections of a statement that a built-in layout does not read, and that a model would therefore not get.

use super::LoadedDataset;
use crate::error::draft_command;
use crate::files::FileSetIssue;
use crate::rows::with_roots;
use crate::statement_fields::{is_split, missing_sections, sounds_like_section};
use crate::value::{FieldProjection, JsonObject};

/// The number of rows that are examined.
const ROWS_MAX: usize = 8;

/// Returns the warning about such sections. A user's own benchmark gets none, since its statement is the user's choice.
pub(super) fn find(loaded: &LoadedDataset) -> Option<FileSetIssue> {
    let layout = &loaded.info.layout;
    let mut names: Vec<&str> = loaded
        .fields
        .names()
        .filter(|name| sounds_like_section(name))
        .collect();
    if names.is_empty() || layout.is_custom() {
        return None;
    }

    let statement = &layout.mapping.statement;
    names.extend(with_roots(statement.names().into_iter()));
    let projection = FieldProjection::from_names(names);
    let file = loaded.files.first()?;
    let mut reader = file.rows(&projection).ok()?;
    let rows: Vec<JsonObject> = std::iter::from_fn(|| reader.next().ok()?)
        .take(ROWS_MAX)
        .collect();

    let sections = missing_sections(&rows, |row| statement.text(row).unwrap_or_default());
    is_split(&sections).then(|| FileSetIssue::UnreadSections {
        fields: sections.iter().map(|section| section.field.to_owned()).collect(),
        draft_command: draft_command(&file.path),
    })
}
