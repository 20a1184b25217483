//! Drafts a `benchmark.toml` from the first rows of a file. The names and the values of their fields only suggest what
//! they mean, so there are several candidates, and each marks its guesses.

use std::collections::BTreeSet;
use std::path::Path;

use minijinja::context;
use roundhouse_proto::Language;
use roundhouse_text::line::one_line;

use crate::benchmark::template::Template;
use crate::container::DataFile;
use crate::rows::{checks_nothing, is_name, nested, texts_of};
use crate::value::{FieldProjection, JsonObject, RowValue};
use crate::{DataSetLimits, DatasetError};

/// The number of rows that are examined.
const ROWS_MAX: usize = 50;
/// The maximum length of a field's name and example, in characters.
const EXAMPLE_CHARS_MAX: usize = 110;

// The usual names of each part of a problem, most likely first.
const IDS: &str = "task_id id question_id problem_id instance_id name slug title";
const STATEMENTS: &str = "prompt statement question problem description instruction text task question_content \
    skeleton stub prefix intent";
const SOLUTIONS: &str = "canonical_solution solution reference_solution solution_code reference_code reference \
    ground_truth correct_program correct_code fixed_code code answer completion middle";
const WRONG_SOLUTIONS: &str = "buggy_solution buggy_program buggy_code incorrect_solution";
const FUNCTIONS: &str = "entry_point function function_name func_name fn_name class_name";
/// Texts that only programs in one language have, in the order in which they decide. `None` is Python.
const LANGUAGE_MARKS: [(&str, Option<&str>); 15] = [
    ("#include", Some("cpp")),
    ("using System", Some("csharp")),
    ("<?php", Some("php")),
    ("#!/bin/bash", Some("bash")),
    ("func Test", Some("go")),
    ("package main", Some("go")),
    ("assert_eq!", Some("rust")),
    ("fn main(", Some("rust")),
    ("static void main", Some("java")),
    ("import java.", Some("java")),
    ("def ", None),
    ("declare var ", Some("typescript")),
    ("console.", Some("javascript")),
    ("require(", Some("javascript")),
    ("function ", Some("javascript")),
];
/// The maximum number of fields that are tried as the solution.
const SOLUTIONS_MAX: usize = 3;
// Parts of the names of fields with tests, of those whose tests a model may see, and of those that only sound like tests.
const TESTS: &str = "test assert check example sample case input_output";
const PUBLIC: &str = "public example sample visible";
const NO_TESTS: &str = "setup import start name";

/// The text of a new `benchmark.toml`.
#[derive(Debug)]
pub struct BenchmarkDraft {
    /// The contents that the file might have, the most likely first. They differ in how a row gives its solution.
    pub candidates: Vec<String>,
    /// The required parts of a problem for which no field was found.
    pub missing: Vec<&'static str>,
}

/// A guess at one entry of `tests`.
struct TestGuess {
    key: &'static str,
    value: String,
    is_public: bool,
    is_optional: bool,
}

struct FirstRows(Vec<JsonObject>);

impl BenchmarkDraft {
    /// Drafts a benchmark for the rows in `path`. `name` is the path of that file within the benchmark's directory.
    ///
    /// # Errors
    /// Fails if the file is unreadable or has no rows.
    pub fn of(path: &Path, name: &str) -> Result<Self, DatasetError> {
        let file = DataFile::open(path, DataSetLimits::DEFAULT)?;
        let mut reader = file.rows(&FieldProjection::All)?;
        let rows = std::iter::from_fn(|| reader.next().transpose()).take(ROWS_MAX);
        let rows = FirstRows(rows.collect::<Result<_, _>>()?);
        let first = rows.0.first().ok_or_else(|| DatasetError::NoRows {
            path: path.to_owned(),
        })?;
        let text_of = |name: &str| {
            let mut texts = rows.0.iter().filter_map(|row| row.text(name));
            texts.find(|text| !text.is_empty()).unwrap_or_default()
        };
        // Some rows may have no solution.
        let in_any_row = |names| rows.named(names).filter(|name| !text_of(name).is_empty());
        let statement = rows.text_field(STATEMENTS, |text| !text.trim().is_empty());
        let solutions = Vec::from_iter(in_any_row(SOLUTIONS).take(SOLUTIONS_MAX));
        let suffix = rows.text_field(crate::listing::SUFFIX_FIELD, |_| true);
        let is_other = |tag: &str| Language::of_tag(tag).is_some_and(|language| !language.is_python());
        let language = rows
            .text_field("language lang programming_language", is_other)
            .or_else(|| {
                let tests = first
                    .names()
                    .filter(|name| rows.tests_in(name, true).is_some_and(|it| it.key == "code"));
                // A statement may be prose, unless a solution continues it.
                let code = String::from_iter(tests.chain(solutions.first().copied()).map(text_of));
                let beginning = statement
                    .map(text_of)
                    .filter(|it| it.contains("#include"))
                    .unwrap_or_default();
                LANGUAGE_MARKS
                    .iter()
                    .find(|(mark, _)| {
                        code.contains(mark)
                            || *mark == "#include" && !code.contains("assert ") && beginning.contains(mark)
                    })?
                    .1
            });
        let function = rows.text_field(FUNCTIONS, is_name).filter(|_| language.is_none());
        let tests = Vec::from_iter(
            first
                .names()
                .filter_map(|name| rows.tests_in(name, language.is_some())),
        );
        let code_field = first.names().find(|name| {
            rows.tests_in(name, false)
                .is_some_and(|test| test.key != "field" && is_name(name))
        });
        let fields = first
            .0
            .iter()
            .map(|(name, value)| one_line(&format!("{name} = {}", value.to_json()), EXAMPLE_CHARS_MAX));
        let is_list = |name: &&str| first.get(name).is_some_and(|value| texts_of(value).is_some());
        let pair = rows
            .named("inputs input")
            .next()
            .zip(rows.named("outputs output expected_output expected").next());
        let pair = pair.filter(|_| tests.is_empty());
        let missing = [
            ("the statement", statement.is_none()),
            ("the tests", tests.is_empty() && pair.is_none()),
        ];
        let guesses = context! {
            name, statement, suffix, language, function, pair, code_field,
            tests => Vec::from_iter(tests.into_iter().map(|TestGuess { key, value, is_public, is_optional }| context! { key, value, is_public, is_optional })),
            fields => Vec::from_iter(fields),
            wrong => in_any_row(WRONG_SOLUTIONS).next(),
            id => rows.named(IDS).find(|name| rows.is_id(name)),
            solutions => rows.named("solutions").chain(rows.named(SOLUTIONS).filter(is_list)).next(),
            check_start => first.names().find(|name| is_name(name) && text_of(name).trim_end().ends_with("def check(candidate):")),
            has_list => code_field.filter(is_list).is_some(),
        };
        let template =
            Template::new(None, include_str!("draft.j2").to_owned()).expect("a test writes a draft");
        let forms = |solution: &str| {
            let text = text_of(solution);
            let may_continue = statement.is_some_and(is_name) && is_name(solution) && suffix.is_none();
            // A solution that begins within a function continues the statement.
            let is_continued = text.trim_start_matches('\n').starts_with([' ', '\t', '{']);
            match (
                is_name(solution) && text.contains("```"),
                may_continue,
                is_continued,
            ) {
                (true, ..) => &["fenced", "whole"][..],
                (false, true, true) => &["continued", "whole"],
                (false, true, false) => &["whole", "continued"],
                (false, false, _) => &["whole"],
            }
        };
        let mut choices = Vec::from_iter(
            solutions
                .iter()
                .flat_map(|&name| forms(name).iter().map(move |&form| (Some(name), form))),
        );
        choices.extend(choices.is_empty().then_some((None, "whole")));
        let candidate = |(solution, form): (Option<&str>, &str)| {
            let variable = solution.filter(|name| is_name(name));
            let guess =
                context! { solution, variable, form, is_continued => form == "continued", ..guesses.clone() };
            let text = template.render(&JsonObject::default(), &[("guess", guess)]);
            text.expect("the template prints only the guesses that exist")
        };
        Ok(Self {
            candidates: choices.into_iter().map(candidate).collect(),
            missing: missing.iter().filter(|part| part.1).map(|part| part.0).collect(),
        })
    }
}

impl FirstRows {
    /// Returns the fields that have one of `names`, in any letter case and with any spaces or underscores.
    fn named(&self, names: &'static str) -> impl Iterator<Item = &str> {
        let letters = |name: &str| name.replace([' ', '_', '-'], "").to_ascii_lowercase();
        let all = || self.0.iter().flat_map(JsonObject::names);
        names
            .split(' ')
            .filter_map(move |name| all().find(|own| letters(own) == letters(name)))
    }

    /// Returns the first of `names` whose value is a text that `fits`, in all rows.
    fn text_field(&self, names: &'static str, fits: impl Fn(&str) -> bool) -> Option<&str> {
        self.named(names)
            .find(|name| self.0.iter().all(|row| row.text(name).is_some_and(&fits)))
    }

    fn is_id(&self, name: &str) -> bool {
        let ids = BTreeSet::from_iter(self.0.iter().filter_map(|row| row.get(name)?.as_id()));
        ids.len() == self.0.len()
    }

    /// Guesses the form of the tests in a field, from its first value that is not empty.
    fn tests_in(&self, name: &str, is_joined: bool) -> Option<TestGuess> {
        let has_part = |parts: &str| parts.split(' ').any(|part| name.to_lowercase().contains(part));
        if !has_part(TESTS) || has_part(NO_TESTS) {
            return None;
        }
        let is_given = |value: &&RowValue| !value.is_null() && value.as_text() != Some("");
        let values = Vec::from_iter(self.0.iter().filter_map(|row| row.get(name).filter(is_given)));
        let value = *values
            .iter()
            .find(|value| **value != &RowValue::List(Vec::new()))?;
        let is_code = |code: &str| match is_joined {
            true => code.contains(['\n', ';']),
            false => !checks_nothing(code, "") && code.contains(['(', '=']) || code.contains("def "),
        };
        let has_pair = |value: &RowValue| matches!(value, RowValue::Object(test) if test.has("input") || test.has("inputs"));
        let (key, value) = match (nested::decoded(value.clone(), name).ok(), texts_of(value)) {
            (Some(tests), _) if has_pair(&tests) => ("field", name.to_owned()),
            (Some(RowValue::List(tests)), _) if tests.first().is_some_and(has_pair) => {
                ("field", name.to_owned())
            }
            (_, Some(tests)) if tests.first().is_some_and(|code| is_code(code)) => ("each", name.to_owned()),
            _ => match value.as_text().filter(|code| is_code(code))? {
                code if !is_joined
                    && code.contains("def check(")
                    && checks_nothing(code, "")
                    && is_name(name) =>
                {
                    ("code", format!("{{{{ {name} }}}}\ncheck(candidate)\n"))
                }
                _ => ("code", name.to_owned()),
            },
        };
        Some(TestGuess {
            key,
            value,
            is_public: has_part(PUBLIC),
            is_optional: values.len() < self.0.len(),
        })
    }
}
