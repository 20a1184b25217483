//! Finds the model's answer in a row, without mistaking the data set's reference solution for it.
//!
//! A row may be a copy of the problem's row with the answer added, in which case a field such as `code` holds the
//! reference solution. A single row cannot reveal this, because a model's answer might equal the reference solution.
//! All rows of a file are therefore compared with the data set.

use std::collections::{BTreeMap, HashSet};

use roundhouse_proto::{CodeGap, Language, Problem};
use roundhouse_text::csv::without_formula_guard;

use super::run_dir::is_failure_note;
use super::source::{RowOrigin, SampleRow};
use super::{ProgramSample, SampleOptions};
use crate::container::{CellKind, SheetColumns};
use crate::error::joined;
use crate::fields::PROGRAM_FIELDS;
use crate::value::{JsonObject, RowValue};
use crate::{DatasetError, LoadedDataset, ProblemHead, RowFields};

/// The field in which LiveCodeBench stores a problem's programs. No data set uses this name.
pub(super) const LIST_FIELD: &str = "code_list";
/// The field that holds several completions. They continue the row's prompt, if the row has one.
pub(super) const COMPLETIONS_FIELD: &str = "completions";
/// The field that holds the prompt given to the model.
const PROMPT_FIELD: &str = "prompt";
/// A field whose list items are treated as programs, provided that the row has a prompt and no other answer.
const OUTPUT_FIELD: &str = "output";
/// The field that holds the generated program in summary.json, but holds the reference solution in MBPP.
const CODE_FIELD: &str = "code";
/// The human-eval field whose text continues the problem's prompt.
const COMPLETION_FIELD: &str = "completion";
/// The fields that hold a chat model's whole reply. They count only in a row without a program.
const REPLY_FIELDS: [&str; 4] = ["response", "reply", "responses", "replies"];
/// The field that lists the lines added to the program, in a run's files and in its exports.
const ADDED_FIELD: &str = "patched";
/// The fields in which an export describes a sample. They may contain brackets, but never the answer.
const EXPORT_FIELDS: [&str; 3] = [ADDED_FIELD, "model", "benchmark"];
/// The field that identifies a row of an exported table.
const TABLE_FIELD: &str = "run_finished";
/// The field that identifies a row as coming from MBPP.
const MBPP_FIELD: &str = "test_list";

/// Classifies the fields of a file's rows, to distinguish answers from reference solutions.
pub(super) struct AnswerFields<'a> {
    data_set: &'a RowFields,
    /// The fields that hold one of the data set's own programs in most rows, each with the number of those rows.
    copied: BTreeMap<&'static str, usize>,
    /// The fields that definitely hold the reference solution rather than the answer.
    references: Vec<&'static str>,
    /// Whether the problems have code after the answer, which the prompt in a row lacks.
    has_gaps: bool,
    are_replies: bool,
}

/// A row whose problem is in the data set.
pub(super) struct MatchedRow<'a> {
    pub(super) row: &'a SampleRow,
    pub(super) problem: &'a ProblemHead,
    /// The row's fields whose value is one of the data set's own programs.
    pub(super) copies: Vec<&'static str>,
}

/// A program in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RowAnswer {
    pub(super) sample: ProgramSample,
    form: AnswerForm,
}

/// How much of the program an answer contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AnswerForm {
    /// Code written by a model, possibly with parts missing.
    Solution,
    /// A completion, which might contain only the text that follows the problem's prompt.
    Completion,
    /// A chat model's whole reply.
    Reply,
    /// A complete program: either a prompt plus its completion, or a program from a run.
    Whole,
}

impl MatchedRow<'_> {
    /// Records the fields whose text satisfies `is_copy`.
    fn note_copies(&mut self, is_copy: impl Fn(&str) -> bool) {
        for name in PROGRAM_FIELDS {
            if let Some(text) = self.row.fields.text(name)
                && is_copy(text.trim())
            {
                self.copies.push(name);
            }
        }
    }
}

impl RowAnswer {
    /// Builds the complete program. For tests that share a source file with the program, `prefix` returns the code that
    /// precedes a completion.
    pub(super) fn sample<E>(
        &self,
        problem: &Problem,
        prefix: impl FnOnce() -> Result<String, E>,
    ) -> Result<ProgramSample, E> {
        let mut sample = self.sample.clone();
        if sample.is_reply {
            return Ok(sample);
        }

        // The right answer for a gap can be empty.
        if sample.text.trim().is_empty() && CodeGap::find(&problem.statement).is_some() {
            sample.lacks_program = false;
        }

        let is_joined = problem.task.is_joined();
        sample.is_final |= is_joined && self.form != AnswerForm::Solution;
        if self.form != AnswerForm::Completion {
            return Ok(sample);
        }

        if let Some(gap) = CodeGap::find(&problem.statement) {
            sample.text = gap.filled(&sample.text);
            sample.is_final = true;
        } else if is_joined {
            sample.text.insert_str(0, &prefix()?);
        } else if has_signature(&problem.statement, problem) {
            sample.text.insert_str(0, &problem.statement);
        } else if problem.task.is_function() && !has_signature(&sample.text, problem) {
            // The problem statement is prose. If the completion is only a function body, prepend the code that a base
            // model would have been asked to continue.
            if let Ok(prefix) = prefix()
                && has_signature(&prefix, problem)
            {
                sample.text.insert_str(0, &prefix);
            }
        }
        Ok(sample)
    }
}

/// Adds the columns in which a sheet has its answers. An empty answer is not missing: it is a sample that fails.
pub(super) fn add_columns(columns: &mut SheetColumns) {
    let [response, reply, responses, replies] = REPLY_FIELDS;
    let lists = [LIST_FIELD, COMPLETIONS_FIELD, responses, replies];

    columns.add(CellKind::Answer, PROGRAM_FIELDS);
    columns.add(CellKind::Answer, [response, reply, OUTPUT_FIELD]);
    columns.add(CellKind::Collection, lists);
    columns.add_alternatives(&[&PROGRAM_FIELDS[..], &lists, &[response, reply]].concat());

    columns.add(CellKind::Text, [PROMPT_FIELD, MBPP_FIELD]);
    columns.add(CellKind::Value, [ADDED_FIELD]);
}

/// Returns the name and value of the row's field that holds several answers, if any.
fn list_in(row: &JsonObject) -> Option<(&'static str, &RowValue)> {
    let non_null = |name| row.get(name).filter(|value| !value.is_null());
    if let Some(list) = non_null(LIST_FIELD) {
        return Some((LIST_FIELD, list));
    }

    let has_single_answer = row.has("solution") || row.has(COMPLETION_FIELD);
    if !has_single_answer && let Some(list) = non_null(COMPLETIONS_FIELD) {
        return Some((COMPLETIONS_FIELD, list));
    }

    let has_program = PROGRAM_FIELDS.iter().any(|name| row.has(name));
    match row.get(OUTPUT_FIELD) {
        Some(list @ RowValue::List(_)) if row.has(PROMPT_FIELD) && !has_program => Some((OUTPUT_FIELD, list)),
        _ => None,
    }
}

/// Finds the fields whose value is one of the data set's own programs, with or without the problem's statement as a
/// prefix. This requires unpacking the problems, so it is skipped if no row is ambiguous.
fn find_copies(rows: &mut [MatchedRow<'_>], loaded: &LoadedDataset) -> Result<(), DatasetError> {
    let has_ambiguous_row = rows
        .iter()
        .any(|matched| is_ambiguous(matched.row, &loaded.fields));
    if !has_ambiguous_row {
        return Ok(());
    }

    let mut by_position: BTreeMap<u32, Vec<&mut MatchedRow<'_>>> = BTreeMap::new();
    for matched in rows {
        matched.note_copies(|text| loaded.fields.has_program(text));
        by_position
            .entry(matched.problem.position)
            .or_default()
            .push(matched);
    }

    let mapping = &loaded.info.layout.mapping;
    if mapping.solution.is_none() && mapping.fields.solutions.is_none() {
        return Ok(());
    }

    let heads: Vec<&ProblemHead> = by_position.values().map(|rows| rows[0].problem).collect();
    let problems = loaded.unpack(heads, &[Language::Python3]);
    for (unpacked, rows) in problems.zip(by_position.into_values()) {
        let problem = unpacked?.problem;
        let programs = reference_texts(&problem);
        for matched in rows {
            matched.note_copies(|text| programs.contains(text));
        }
    }
    Ok(())
}

/// Whether a row has a field that could be mistaken for its answer.
fn is_ambiguous(row: &SampleRow, data_set: &RowFields) -> bool {
    if row.origin != RowOrigin::Samples || list_in(&row.fields).is_some() {
        return false;
    }

    let JsonObject(fields) = &row.fields;
    let answers = fields
        .iter()
        .filter(|(name, value)| may_be_answer(name, value, data_set));
    row.fields.has(MBPP_FIELD) || answers.count() > 1
}

/// Returns the trimmed solutions of a problem, with and without the statement that they may begin with.
fn reference_texts(problem: &Problem) -> HashSet<&str> {
    let mut texts = HashSet::new();
    for solution in &problem.solutions {
        texts.insert(solution.source.trim());
        if let Some(body) = solution.source.strip_prefix(&problem.statement) {
            texts.insert(body.trim());
        }
    }
    texts
}

fn may_be_answer(name: &str, value: &RowValue, data_set: &RowFields) -> bool {
    PROGRAM_FIELDS.contains(&name)
        || (!EXPORT_FIELDS.contains(&name) && !data_set.has_name(name) && looks_like_code(value))
}

impl<'a> AnswerFields<'a> {
    /// Classifies the fields by comparing a file's rows with their problems.
    pub(super) fn classify(
        rows: &mut [MatchedRow<'_>],
        loaded: &'a LoadedDataset,
        options: SampleOptions,
    ) -> Result<Self, DatasetError> {
        find_copies(rows, loaded)?;
        let rows: Vec<&MatchedRow<'_>> = rows
            .iter()
            .filter(|matched| matched.row.origin == RowOrigin::Samples)
            .collect();

        let mut copied = BTreeMap::new();
        for name in PROGRAM_FIELDS {
            let text_count = with_text(&rows, name).count();
            let copy_count = rows.iter().filter(|row| row.copies.contains(&name)).count();
            if copy_count * 2 > text_count {
                copied.insert(name, copy_count);
            }
        }

        let mut fields = Self {
            data_set: &loaded.fields,
            copied,
            references: Vec::new(),
            has_gaps: loaded.info.layout.has_gaps(),
            are_replies: options.are_replies,
        };
        for name in PROGRAM_FIELDS {
            if fields.is_reference(name, &rows) {
                fields.references.push(name);
            }
        }
        Ok(fields)
    }

    /// Whether a field always holds one of the data set's programs, while some row suggests that the answer is elsewhere.
    fn is_reference(&self, name: &str, rows: &[&MatchedRow<'_>]) -> bool {
        let is_code = name == CODE_FIELD;
        if !is_code && !self.data_set.has_name(name) {
            return false;
        }

        let is_always_copied = self.copied.get(name) == Some(&with_text(rows, name).count());
        is_always_copied
            && with_text(rows, name)
                .any(|row| (is_code && row.has(MBPP_FIELD)) || !self.rivals(row, name).is_empty())
    }

    /// The samples in a row.
    ///
    /// # Errors
    /// Fails if the row has no answer, or if it is unclear which field holds the answer.
    pub(super) fn samples(&self, matched: &MatchedRow<'_>) -> Result<Vec<RowAnswer>, String> {
        let row = matched.row;
        if let Some((name, list)) = list_in(&row.fields) {
            return self.listed_answers(row, name, list);
        }

        let Some((name, text)) = self.program_in(&row.fields) else {
            return self.replies(row);
        };
        if row.origin == RowOrigin::Samples {
            self.check(matched, name)?;
        }

        let form = if name == COMPLETION_FIELD {
            AnswerForm::Completion
        } else if row.origin == RowOrigin::Samples {
            AnswerForm::Solution
        } else {
            AnswerForm::Whole
        };
        let text = if row.fields.has(TABLE_FIELD) {
            without_formula_guard(text)
        } else {
            text
        };
        Ok(vec![self.answer(row, text.to_owned(), form)])
    }

    /// Counts the samples in a row whose answer is null. A null beside an answer is only an unused column.
    pub(super) fn null_count(&self, row: &SampleRow) -> usize {
        let fields = &row.fields;
        if let Some((_, list)) = list_in(fields) {
            return null_items(list);
        }
        if is_not_generated(row) || self.program_in(fields).is_some() || self.replies_in(fields).is_some() {
            return 0;
        }

        let in_lists: usize = self
            .reply_values(fields)
            .map(|(_, value)| null_items(value))
            .sum();
        if in_lists > 0 {
            return in_lists;
        }

        // A null may come from the data set's row, if the answer is in a field of an unknown name.
        let is_answer = |name: &str| !self.data_set.has_name(name) || self.rivals(fields, name).is_empty();
        let mut names = PROGRAM_FIELDS
            .into_iter()
            .chain(REPLY_FIELDS)
            .chain([LIST_FIELD, COMPLETIONS_FIELD]);
        usize::from(names.any(|name| fields.get(name).is_some_and(RowValue::is_null) && is_answer(name)))
    }

    /// Returns the name and the text of the field that has the row's single program.
    fn program_in<'r>(&self, row: &'r JsonObject) -> Option<(&'static str, &'r str)> {
        PROGRAM_FIELDS
            .into_iter()
            .filter(|name| !self.references.contains(name))
            .find_map(|name| Some((name, row.text(name)?)))
    }

    fn replies_in(&self, row: &JsonObject) -> Option<Vec<String>> {
        self.reply_values(row).find_map(|(_, value)| match value {
            RowValue::Text(reply) => Some(vec![reply.clone()]),
            list => list.texts(),
        })
    }

    /// Returns the row's fields for replies. A data set's own `response` is its reference solution.
    fn reply_values<'r>(&self, row: &'r JsonObject) -> impl Iterator<Item = (&'static str, &'r RowValue)> {
        REPLY_FIELDS
            .into_iter()
            .filter(|name| !self.data_set.has_name(name))
            .filter_map(|name| Some((name, row.get(name)?)))
    }

    /// Reads the answers in `list`, which is the row's field `name`.
    fn listed_answers(&self, row: &SampleRow, name: &str, list: &RowValue) -> Result<Vec<RowAnswer>, String> {
        let Some(programs) = list.texts() else {
            return Err(format!("expected a list of programs in `{name}`"));
        };

        let (prompt, form) = if self.are_replies || name != COMPLETIONS_FIELD {
            ("", AnswerForm::Solution)
        } else if self.has_gaps {
            ("", AnswerForm::Completion)
        } else {
            match row.fields.text(PROMPT_FIELD) {
                None => ("", AnswerForm::Completion),
                Some("") => ("", AnswerForm::Solution),
                Some(prompt) => (prompt, AnswerForm::Whole),
            }
        };

        let answers = programs.into_iter().map(|text| {
            let mut answer = self.answer(row, text, form);
            answer.sample.text.insert_str(0, prompt);
            answer
        });
        Ok(answers.collect())
    }

    /// Reads the whole replies in a row that has no program.
    fn replies(&self, row: &SampleRow) -> Result<Vec<RowAnswer>, String> {
        let Some(replies) = self.replies_in(&row.fields) else {
            return Err(self.without_answer(&row.fields));
        };

        let answers = replies
            .into_iter()
            .map(|reply| self.answer(row, reply, AnswerForm::Reply));
        Ok(answers.collect())
    }

    fn answer(&self, row: &SampleRow, text: String, form: AnswerForm) -> RowAnswer {
        let added = row.fields.get(ADDED_FIELD).and_then(RowValue::texts);
        let name_in_run = match row.origin {
            RowOrigin::Samples => None,
            RowOrigin::Summary | RowOrigin::ProblemDir => row.fields.text("instance_id").map(str::to_owned),
        };

        let sample = ProgramSample {
            lacks_program: text.trim().is_empty() || is_failure_note(&text),
            text,
            name_in_run,
            added: added.unwrap_or_default(),
            is_final: row.origin == RowOrigin::ProblemDir,
            is_reply: form == AnswerForm::Reply || (self.are_replies && row.origin == RowOrigin::Samples),
        };
        RowAnswer { sample, form }
    }

    /// Rejects a row if its field `name` might be the reference solution while another field might be the answer.
    fn check(&self, matched: &MatchedRow<'_>, name: &str) -> Result<(), String> {
        let row = &matched.row.fields;
        let is_code = name == CODE_FIELD;
        let is_copy = matched.copies.contains(&name);
        let is_doubtful = (self.copied.contains_key(name) && is_copy) || (is_code && row.has(MBPP_FIELD));
        if !is_doubtful && !is_code {
            return Ok(());
        }

        let mut rivals = self.rivals(row, name);
        rivals.retain(|rival| is_doubtful || *rival == COMPLETION_FIELD);
        if rivals.is_empty() {
            return Ok(());
        }

        Err(format!(
            "`{name}` may be the data set's reference solution, and {} may have the answer; keep only the field with the \
             answer, and name it `solution` or `completion`",
            joined(&rivals, " or ")
        ))
    }

    fn without_answer(&self, row: &JsonObject) -> String {
        if let Some((name, _)) = self.reply_values(row).next() {
            return format!("expected a text or a list of texts in `{name}`");
        }

        let mut why =
            "expected a program in `completion` or `solution`, or several in `code_list`".to_owned();
        let reference = self.references.iter().find(|name| row.has(name));
        if let Some(name) = reference {
            why = format!("{why}; `{name}` is the data set's reference solution");
        }

        match self.rivals(row, reference.unwrap_or(&CODE_FIELD)).as_slice() {
            [] => why,
            rivals => format!(
                "{why}; if the answer is in {}, rename that field, to `response` if it has a whole reply",
                joined(rivals, " or ")
            ),
        }
    }

    /// Returns the row's other fields that might hold an answer that conflicts with the field `name`.
    fn rivals<'r>(&self, row: &'r JsonObject, name: &str) -> Vec<&'r str> {
        let text = row.text(name).map(str::trim);
        let copy_count = self.copied.get(name).copied().unwrap_or(0);
        let is_copied = copy_count > 0;

        let mut rivals = Vec::new();
        for (other, value) in &row.0 {
            let is_as_often_copied = self
                .copied
                .get(other.as_str())
                .is_some_and(|count| *count >= copy_count);
            if other == name || is_as_often_copied || !may_be_answer(other, value, self.data_set) {
                continue;
            }

            let conflicts = match (text, value.as_text().map(str::trim)) {
                // An empty field alongside the reference solution may be the model's answer. An empty answer counts as
                // a failure.
                (_, Some("")) => is_copied && text != Some(""),
                (_, None) if value.is_null() => is_copied,
                // A reply contains its program, and a program contains its completion, so two values do not conflict if
                // one contains the other.
                (Some(text), Some(other_text)) => !other_text.contains(text) && !text.contains(other_text),
                _ => true,
            };
            if conflicts {
                rivals.push(other.as_str());
            }
        }
        rivals
    }
}

/// Returns the rows that have a text in the field `name`.
fn with_text<'r>(rows: &[&MatchedRow<'r>], name: &str) -> impl Iterator<Item = &'r JsonObject> {
    rows.iter()
        .map(|matched| &matched.row.fields)
        .filter(move |row| row.text(name).is_some())
}

/// The number of samples in a row.
pub(super) fn count(row: &SampleRow) -> usize {
    match list_in(&row.fields) {
        Some((_, RowValue::List(programs))) => programs.len(),
        _ => 1,
    }
}

fn null_items(value: &RowValue) -> usize {
    match value {
        RowValue::List(items) => items.iter().filter(|item| item.is_null()).count(),
        _ => 0,
    }
}

/// Whether a row is a placeholder for a sample that a run has not generated.
pub(super) fn is_not_generated(row: &SampleRow) -> bool {
    let fields = &row.fields;
    let has_program =
        list_in(fields).is_some() || PROGRAM_FIELDS.iter().any(|name| fields.text(name).is_some());
    !has_program && matches!(fields.text("outcome"), Some("open" | "error"))
}

/// Whether a value contains text that could be a program, as opposed to a name, a date or a score.
fn looks_like_code(value: &RowValue) -> bool {
    value.has_any(&['\n', '('])
}

/// Whether `text` is code that contains the signature of the problem's function, as HumanEval statements do.
fn has_signature(text: &str, problem: &Problem) -> bool {
    let Some(name) = problem.task.entry_point() else {
        return false;
    };
    let signature_start = format!("def {name}(");

    // Stop at the first code fence, because a prose statement may show the function in a code block.
    text.lines()
        .take_while(|line| !line.starts_with("```"))
        .any(|line| line.starts_with(&signature_start))
}
