//! Guesses from their names which fields hold a problem's statement, which contest sites often split into sections.

use crate::container::folded;
use crate::rows::is_name;
use crate::value::{JsonObject, RowValue};

/// The usual names of the field with the statement or its main part, most likely first.
pub(crate) const STATEMENTS: &str = "prompt statement question problem description instruction text task \
    question_content problem_statement problem_description skeleton stub prefix intent";

const INPUT: &str = "Input";
const OUTPUT: &str = "Output";
const NOTES: &str = "Notes";
/// The heading of each section, with the usual names of its fields, in the order of a statement. Fields of hints and
/// editorials are missing on purpose, since they may give the solution away.
const SECTIONS: [(&str, &str); 7] = [
    ("Background", "background"),
    (
        INPUT,
        "input_format input_spec input_specification input_description input_section",
    ),
    (
        OUTPUT,
        "output_format output_spec output_specification output_description output_section",
    ),
    (
        "Interaction",
        "interaction interaction_format interaction_protocol",
    ),
    ("Constraints", "constraints constraint input_constraints"),
    ("Scoring", "scoring"),
    (NOTES, "note notes"),
];

/// A field with a section of the statement.
#[derive(Clone, Copy)]
pub(crate) struct StatementSection<'r> {
    heading: &'static str,
    pub(crate) field: &'r str,
    /// Whether the field has a list of lines.
    is_list: bool,
}

/// The usual names of the fields of all sections.
pub(crate) fn section_names() -> impl Iterator<Item = &'static str> {
    SECTIONS.iter().flat_map(|(_, names)| names.split(' '))
}

/// Whether a field of this name may hold a section.
pub(crate) fn sounds_like_section(name: &str) -> bool {
    let name = folded(name);
    section_names().any(|usual| folded(usual) == name)
}

/// Whether a row has a text under one of the names of [`STATEMENTS`].
pub(crate) fn has_statement(row: &JsonObject) -> bool {
    let is_usual = |name: &str| STATEMENTS.split(' ').any(|usual| folded(usual) == folded(name));
    row.0
        .iter()
        .any(|(name, value)| value.as_text().is_some() && is_usual(name))
}

/// Whether the fields `input` and `output` describe the formats, as on contest sites, instead of being a test. They then have
/// sentences in most rows.
pub(crate) fn describes_formats(rows: &[JsonObject]) -> bool {
    let has_sentence = |row: &JsonObject, heading: &str| {
        let field = row.0.iter().find(|(field, _)| folded(field) == folded(heading));
        let text = field.and_then(|(_, value)| value.as_text()).unwrap_or_default();
        text.ends_with('。') || text.trim_end().ends_with('.') && text.contains(char::is_alphabetic)
    };
    let described = rows
        .iter()
        .filter(|row| has_sentence(row, INPUT) && has_sentence(row, OUTPUT));
    2 * described.count() > rows.len()
}

/// Returns the sections that one of the `rows` has, and that the text which `statement` gives for that row lacks.
pub(crate) fn missing_sections(
    rows: &[JsonObject],
    statement: impl Fn(&JsonObject) -> String,
) -> Vec<StatementSection<'_>> {
    let mut sections: Vec<StatementSection<'_>> = Vec::new();
    let describes_formats = describes_formats(rows);
    for (heading, names) in SECTIONS {
        let bare_name = (describes_formats && [INPUT, OUTPUT].contains(&heading)).then_some(heading);
        for name in names.split(' ').chain(bare_name).map(folded) {
            let found = rows.iter().find_map(|row| {
                let (field, value) = row.0.iter().find(|(field, _)| folded(field) == name)?;
                let lines = value
                    .texts()
                    .or_else(|| Some(vec![value.as_text()?.to_owned()]))?;

                let statement = statement(row);
                let is_missing = lines.iter().any(|line| !statement.contains(line.trim()));
                is_missing.then_some(StatementSection {
                    heading,
                    field,
                    is_list: matches!(value, RowValue::List(_)),
                })
            });
            sections.extend(found);
        }
    }
    sections
}

/// Whether any section is more than a note. Notes alone are as likely to be the author's own.
pub(crate) fn is_split(sections: &[StatementSection<'_>]) -> bool {
    sections.iter().any(|section| section.heading != NOTES)
}

/// The statement of a draft.
pub(crate) struct StatementGuess {
    /// The template that joins the main field and the sections. `None` if there is nothing to join.
    template: Option<String>,
    /// The fields of the sections that the template lacks.
    left_out: Vec<String>,
}

impl StatementGuess {
    /// Joins the field `main` and the `sections`. `examples` is the part of a template that shows the public tests, if
    /// the main field lacks them.
    pub(crate) fn joining(main: &str, sections: &[StatementSection<'_>], examples: Option<&str>) -> Self {
        // A template can only read a field whose name is an identifier.
        let (readable, unreadable): (Vec<_>, Vec<_>) = sections
            .iter()
            .copied()
            .partition(|section| is_name(section.field));
        let has_additions = !readable.is_empty() || examples.is_some();
        if !is_name(main) || !has_additions {
            return Self::without(sections);
        }

        let (notes, others): (Vec<_>, Vec<_>) =
            readable.into_iter().partition(|section| section.heading == NOTES);
        let mut template = format!("{{{{ {main} | trim_end }}}}\n");
        template.extend(others.iter().map(StatementSection::template));
        // Notes explain the examples.
        template.extend(examples);
        template.extend(notes.iter().map(StatementSection::template));

        Self {
            template: Some(template),
            ..Self::without(&unreadable)
        }
    }

    /// Leaves out all `sections`.
    pub(crate) fn without(sections: &[StatementSection<'_>]) -> Self {
        Self {
            template: None,
            left_out: sections.iter().map(|section| section.field.to_owned()).collect(),
        }
    }

    /// Returns the guess as a variable of a draft's template.
    pub(crate) fn template_variables(&self) -> minijinja::Value {
        let left_out = crate::error::joined(&self.left_out, ", ");
        minijinja::context! { template => self.template.as_deref(), left_out }
    }
}

impl StatementSection<'_> {
    fn template(&self) -> String {
        let Self {
            heading,
            field,
            is_list,
        } = self;
        let filter = if *is_list { r#"join("\n")"# } else { "trim" };
        format!("{{% if {field} %}}\n\n{heading}:\n{{{{ {field} | {filter} }}}}\n{{% endif %}}\n")
    }
}
