//! Finds the model's answer in a row, without mistaking the data set's reference solution for it.
//!
//! A row may be a copy of the problem's row with the answer added, in which case a field such as `code` holds the
//! reference solution. A single row cannot reveal this, because a model's answer might equal the reference solution.
//! All rows of a file are therefore compared with the data set.

use std::collections::{BTreeMap, HashSet};

use roundhouse_proto::{CodeGap, Language, Problem};

use super::source::{RowOrigin, SampleRow};
use super::{ProgramSample, SampleOptions};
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
    sample: ProgramSample,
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
        let has_copy = |name: &&str| {
            self.row
                .fields
                .text(name)
                .is_some_and(|text| is_copy(text.trim()))
        };
        self.copies.extend(PROGRAM_FIELDS.into_iter().filter(has_copy));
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
        let is_joined = problem.task.is_joined();
        sample.is_final |= is_joined && self.form != AnswerForm::Solution;
        match self.form {
            AnswerForm::Completion if let Some(gap) = CodeGap::of(&problem.statement) => {
                (sample.text, sample.is_final) = (gap.filled(&sample.text), true);
            }
            AnswerForm::Completion if is_joined => sample.text.insert_str(0, &prefix()?),
            AnswerForm::Completion if has_signature(&problem.statement, problem) => {
                sample.text.insert_str(0, &problem.statement);
            }
            // The problem statement is prose. If the completion is only a function body, prepend the code that a base
            // model would have been asked to continue.
            AnswerForm::Completion if problem.task.is_function() && !has_signature(&sample.text, problem) => {
                let prefix = prefix().ok().filter(|prefix| has_signature(prefix, problem));
                sample.text.insert_str(0, &prefix.unwrap_or_default());
            }
            AnswerForm::Completion | AnswerForm::Solution | AnswerForm::Reply | AnswerForm::Whole => {}
        }
        Ok(sample)
    }
}

/// Returns the name and value of the row's field that holds several answers, if any.
fn list_in(row: &JsonObject) -> Option<(&'static str, &RowValue)> {
    let field = |name| Some((name, row.get(name).filter(|list| !list.is_null())?));
    let has_program = PROGRAM_FIELDS.iter().any(|name| row.has(name));
    let is_output = |(_, list): &(&str, &RowValue)| {
        matches!(list, RowValue::List(_)) && row.has(PROMPT_FIELD) && !has_program
    };
    field(LIST_FIELD)
        .or_else(|| field(COMPLETIONS_FIELD).filter(|_| !row.has("solution") && !row.has(COMPLETION_FIELD)))
        .or_else(|| field(OUTPUT_FIELD).filter(is_output))
}

/// Finds the fields whose value is one of the data set's own programs, with or without the problem's statement as a
/// prefix. This requires unpacking the problems, so it is skipped if no row is ambiguous.
fn find_copies(rows: &mut [MatchedRow<'_>], loaded: &LoadedDataset) -> Result<(), DatasetError> {
    let has_choice = |row: &SampleRow| {
        let fields = &row.fields;
        let mut answers = fields
            .0
            .iter()
            .filter(|(name, value)| may_be_answer(name, value, &loaded.fields));
        row.origin == RowOrigin::Samples
            && list_in(fields).is_none()
            && (fields.has(MBPP_FIELD) || answers.nth(1).is_some())
    };
    if !rows.iter().any(|matched| has_choice(matched.row)) {
        return Ok(());
    }
    let mut of_problems: BTreeMap<u32, Vec<&mut MatchedRow<'_>>> = BTreeMap::new();
    for matched in rows {
        matched.note_copies(|text| loaded.fields.has_program(text));
        of_problems
            .entry(matched.problem.position)
            .or_default()
            .push(matched);
    }
    let mapping = &loaded.info.layout.mapping;
    if mapping.solution.is_none() && mapping.fields.solutions.is_none() {
        return Ok(());
    }
    let heads: Vec<&ProblemHead> = of_problems.values().map(|rows| rows[0].problem).collect();
    for (unpacked, rows) in loaded
        .unpack(heads, &[Language::Python3])
        .zip(of_problems.into_values())
    {
        let problem = unpacked?.problem;
        let sources = problem
            .solutions
            .iter()
            .map(|reference| reference.source.as_str());
        let bodies = sources
            .clone()
            .filter_map(|source| source.strip_prefix(&problem.statement));
        let programs: HashSet<&str> = sources.chain(bodies).map(str::trim).collect();
        for matched in rows {
            matched.note_copies(|text| programs.contains(text));
        }
    }
    Ok(())
}

fn may_be_answer(name: &str, value: &RowValue, data_set: &RowFields) -> bool {
    PROGRAM_FIELDS.contains(&name)
        || !EXPORT_FIELDS.contains(&name) && !data_set.has_name(name) && looks_like_code(value)
}

impl<'a> AnswerFields<'a> {
    /// Classifies the fields by comparing a file's rows with their problems.
    pub(super) fn of(
        rows: &mut [MatchedRow<'_>],
        loaded: &'a LoadedDataset,
        options: SampleOptions,
    ) -> Result<Self, DatasetError> {
        find_copies(rows, loaded)?;
        let data_set = &loaded.fields;
        let mut fields = Self {
            data_set,
            copied: BTreeMap::new(),
            references: Vec::new(),
            has_gaps: loaded.info.layout.has_gaps(),
            are_replies: options.are_replies,
        };
        let rows = rows
            .iter()
            .filter(|matched| matched.row.origin == RowOrigin::Samples);
        for name in PROGRAM_FIELDS {
            let with_text = rows
                .clone()
                .filter(|matched| matched.row.fields.text(name).is_some());
            let copies_n = rows
                .clone()
                .filter(|matched| matched.copies.contains(&name))
                .count();
            if copies_n * 2 > with_text.count() {
                fields.copied.insert(name, copies_n);
            }
        }
        for name in PROGRAM_FIELDS {
            let mut rows = rows
                .clone()
                .map(|matched| &matched.row.fields)
                .filter(|row| row.text(name).is_some());
            let is_code = name == CODE_FIELD;
            if (is_code || data_set.has_name(name))
                && fields.copied.get(name) == Some(&rows.clone().count())
                && rows.any(|row| is_code && row.has(MBPP_FIELD) || !fields.rivals(row, name).is_empty())
            {
                fields.references.push(name);
            }
        }
        Ok(fields)
    }

    /// The samples in a row.
    ///
    /// # Errors
    /// Fails if the row has no answer, or if it is unclear which field holds the answer.
    pub(super) fn samples(&self, matched: &MatchedRow<'_>) -> Result<Vec<RowAnswer>, String> {
        let fields = &matched.row.fields;
        let answer = |text: String, form| RowAnswer {
            sample: ProgramSample {
                text,
                added: fields
                    .get(ADDED_FIELD)
                    .and_then(RowValue::texts)
                    .unwrap_or_default(),
                is_final: matched.row.origin == RowOrigin::ProblemDir,
                is_reply: form == AnswerForm::Reply
                    || self.are_replies && matched.row.origin == RowOrigin::Samples,
            },
            form,
        };
        if let Some((name, list)) = list_in(fields) {
            let programs = list
                .texts()
                .ok_or(format!("expected a list of programs in `{name}`"))?;
            let (prompt, form) = match (name, fields.text(PROMPT_FIELD)) {
                _ if self.are_replies => ("", AnswerForm::Solution),
                (COMPLETIONS_FIELD, prompt) if prompt.is_none() || self.has_gaps => {
                    ("", AnswerForm::Completion)
                }
                (COMPLETIONS_FIELD, Some(prompt)) if !prompt.is_empty() => (prompt, AnswerForm::Whole),
                _ => ("", AnswerForm::Solution),
            };
            let whole = |text| answer(format!("{prompt}{text}"), form);
            return Ok(programs.into_iter().map(whole).collect());
        }
        let names = PROGRAM_FIELDS.into_iter();
        let mut names = names.filter(|name| !self.references.contains(name));
        let Some((name, text)) = names.find_map(|name| Some((name, fields.text(name)?))) else {
            // A data set's own `response` is its reference solution.
            let mut names = REPLY_FIELDS.iter().filter(|name| !self.data_set.has_name(name));
            let replies = names.find_map(|name| match fields.get(name)? {
                RowValue::Text(reply) => Some(vec![reply.clone()]),
                list => list.texts(),
            });
            let replies = replies.ok_or_else(|| self.without_answer(fields))?.into_iter();
            return Ok(replies.map(|reply| answer(reply, AnswerForm::Reply)).collect());
        };
        if matched.row.origin == RowOrigin::Samples {
            self.check(matched, name)?;
        }
        let form = match name {
            COMPLETION_FIELD => AnswerForm::Completion,
            _ if matched.row.origin != RowOrigin::Samples => AnswerForm::Whole,
            _ => AnswerForm::Solution,
        };
        Ok(vec![answer(text.to_owned(), form)])
    }

    /// Rejects a row if its field `name` might be the reference solution while another field might be the answer.
    fn check(&self, matched: &MatchedRow<'_>, name: &str) -> Result<(), String> {
        let row = &matched.row.fields;
        let is_code = name == CODE_FIELD;
        let is_copy = matched.copies.contains(&name);
        let is_doubtful = self.copied.contains_key(name) && is_copy || is_code && row.has(MBPP_FIELD);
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
        let own = row.text(name).map(str::trim);
        let copies_n = self.copied.get(name);
        let is_rival = |(other, value): &&(String, RowValue)| {
            let is_as_often_copied = self
                .copied
                .get(other.as_str())
                .is_some_and(|n| Some(n) >= copies_n);
            if other == name || is_as_often_copied || !may_be_answer(other, value, self.data_set) {
                return false;
            }
            match (own, value.as_text().map(str::trim)) {
                // An empty field alongside the reference solution may be the model's answer. An empty answer counts as
                // a failure.
                (_, Some("")) => copies_n.is_some() && own != Some(""),
                (_, None) if value.is_null() => copies_n.is_some(),
                // A reply contains its program, and a program contains its completion, so two values do not conflict if
                // one contains the other.
                (Some(own), Some(other)) => !other.contains(own) && !own.contains(other),
                _ => true,
            }
        };
        row.0
            .iter()
            .filter(is_rival)
            .map(|(other, _)| other.as_str())
            .collect()
    }
}

/// The number of samples in a row.
pub(super) fn count(row: &SampleRow) -> usize {
    match list_in(&row.fields) {
        Some((_, RowValue::List(programs))) => programs.len(),
        _ => 1,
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
    let head = problem.task.entry_point().map(|name| format!("def {name}("));
    // Stop at the first code fence, because a prose statement may show the function in a code block.
    let mut lines = text.lines().take_while(|line| !line.starts_with("```"));
    head.is_some_and(|head| lines.any(|line| line.starts_with(&head)))
}
