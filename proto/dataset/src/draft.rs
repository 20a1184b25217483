//! Drafts a `benchmark.toml` from the first rows of a file. The names and the values of their fields only suggest what
//! they mean, so there are several candidates, and each marks its guesses. Rows that a built-in benchmark recognises get an
//! extension of that benchmark instead.

mod extension;

use std::collections::BTreeSet;
use std::path::Path;

use minijinja::context;
use roundhouse_proto::Language;
use roundhouse_text::line::one_line;

use crate::benchmark::LayoutChoice;
use crate::benchmark::template::Template;
use crate::container::{CellKind, DataFile, SheetColumns, folded};
use crate::rows::{is_name, texts_of};
use crate::statement_fields::{
    STATEMENTS, StatementGuess, StatementSection, describes_formats, missing_sections, section_names,
};
use crate::test_fields::{TESTS, TestGuess, has_content, has_hidden_test, is_copy};
use crate::value::{FieldProjection, JsonObject, RowValue};
use crate::{Benchmark, BenchmarkError, ContainerFormat, DataSetLimits, DatasetError, wrapped_rows};

/// The number of rows that are examined.
const ROWS_MAX: usize = 50;
/// The maximum length of a field's name and example, in characters.
const EXAMPLE_CHARS_MAX: usize = 110;

// The usual names of each part of a problem, most likely first.
const IDS: &str = "task_id id question_id problem_id instance_id src_uid name slug title";
const SOLUTIONS: &str = "canonical_solution solution reference_solution solution_code reference_code reference \
    ground_truth correct_program correct_code fixed_code code answer completion middle";
const WRONG_SOLUTIONS: &str = "buggy_solution buggy_program buggy_code incorrect_solution";
const WRONG_SOLUTION_LISTS: &str = "incorrect_solutions wrong_solutions";
const STARTERS: &str = "starter_code starter";
const EXAMPLE_PAIRS: &str =
    "sample_input sample_output sample_inputs sample_outputs example_input example_output";
const FUNCTIONS: &str = "entry_point function function_name func_name fn_name class_name";
/// The keys for a problem's own limits, each with the usual names of its field. A number needs a name that has its unit.
const NUMERIC_LIMITS: [(&str, &str); 3] = [
    ("time_limit_ms", "time_limit_ms"),
    ("memory_limit_bytes", "memory_limit_bytes"),
    ("memory_limit_mib", "memory_limit_mib memory_limit_mb"),
];
const WORDED_LIMITS: [(&str, &str); 2] = [
    ("time_limit_words", "time_limit"),
    ("memory_limit_words", "memory_limit space_limit"),
];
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

/// The text of a new `benchmark.toml`.
#[derive(Debug)]
pub struct BenchmarkDraft {
    /// The contents that the file might have, the most likely first. They differ in how a row gives its solution.
    pub candidates: Vec<String>,
    /// Where its rules come from.
    pub rules: DraftRules,
    /// The required parts of a problem for which no field was found.
    pub missing: Vec<&'static str>,
    /// The fields whose public tests count for no score.
    pub unscored: Vec<String>,
    /// The fields whose tests are only in comments, because they could change verdicts.
    pub uncounted: Vec<String>,
    /// Whether tests were found, and all of them are public.
    pub has_only_public_tests: bool,
}

/// Where the rules of a draft come from.
#[derive(Debug)]
pub enum DraftRules {
    /// They are guessed from the rows.
    Guessed,
    /// They are guessed, because the built-in benchmark of this name recognises the rows but cannot read them.
    GuessedDespite(String),
    /// They are those of the built-in benchmark of this name.
    Extended(String),
}

/// A benchmark cannot be drafted.
#[derive(Debug, thiserror::Error)]
pub enum DraftError {
    /// The rows cannot be read.
    #[error(transparent)]
    Rows(#[from] DatasetError),
    /// The draft is not a valid `benchmark.toml`.
    #[error(transparent)]
    Manifest(#[from] BenchmarkError),
}

/// The first rows of a file, of which there is at least one.
struct FirstRows {
    rows: Vec<JsonObject>,
    container: ContainerFormat,
    /// The fields that hold the outputs of another field's inputs.
    outputs: Vec<String>,
}

/// The fields that seem to hold the main parts of a problem.
struct FieldGuesses<'r> {
    rows: &'r FirstRows,
    statement: Option<&'r str>,
    suffix: Option<&'r str>,
    /// The candidates for the solution, the most likely first.
    solutions: Vec<&'r str>,
    /// A field or a tag. `None` is Python.
    language: Option<&'r str>,
    tests: Vec<TestGuess>,
    /// The pairs of fields that stand beside tests with code. They may be in a form that only that code understands.
    uncounted: Vec<TestGuess>,
    /// The fields of the input and the output, if a row has no other tests than a pair of examples.
    pair: Option<(&'r str, &'r str)>,
}

impl BenchmarkDraft {
    /// Drafts a benchmark for the rows in `path`. `name` is the path of that file within the benchmark's directory.
    /// `named` is the built-in benchmark that the user wants to extend.
    ///
    /// # Errors
    /// Fails if the file is unreadable or has no rows, or if `named` cannot read them.
    pub fn from_file(path: &Path, name: &str, named: Option<&Benchmark>) -> Result<Self, DraftError> {
        let rows = FirstRows::read(path)?;
        let guesses = FieldGuesses::new(&rows);
        if let Some(benchmark) = named {
            return extension::draft(benchmark, path, name, &guesses);
        }

        let mut rules = DraftRules::Guessed;
        if let Some(benchmark) = rows.recognised_by() {
            if let Ok(draft) = extension::draft(benchmark, path, name, &guesses) {
                return Ok(draft);
            }
            rules = DraftRules::GuessedDespite(benchmark.name.clone());
        }

        let mut missing = Vec::new();
        if guesses.statement.is_none() {
            missing.push("the statement");
        }
        if guesses.tests.is_empty() && guesses.pair.is_none() {
            missing.push("the tests");
        }
        if !missing.is_empty()
            && let Some(refusal) = wrapped_rows::for_problems(&DataFile::open(path, DataSetLimits::DEFAULT)?)
        {
            return Err(refusal.into());
        }

        Ok(Self {
            candidates: guesses.candidates(name),
            rules,
            missing,
            uncounted: guesses.uncounted.iter().map(|test| test.field.clone()).collect(),
            unscored: guesses.unscored(),
            has_only_public_tests: !guesses.tests.is_empty()
                && guesses.pair.is_none()
                && guesses.tests.iter().all(|test| test.is_public),
        })
    }
}

impl<'r> FieldGuesses<'r> {
    fn new(rows: &'r FirstRows) -> Self {
        let statement = rows.text_field(STATEMENTS, |text| !text.trim().is_empty());
        let suffix = rows.text_field(crate::listing::SUFFIX_FIELD, |_| true);
        // Some rows may have no solution.
        let solutions: Vec<&str> = rows.in_any_row(SOLUTIONS).take(SOLUTIONS_MAX).collect();

        let is_other_language =
            |tag: &str| Language::from_tag(tag).is_some_and(|language| !language.is_python());
        let language = rows
            .text_field("language lang programming_language", is_other_language)
            .or_else(|| rows.language_of_code(statement, solutions.first().copied()));

        let mut tests = rows.distinct_tests(language.is_some());
        let has_code = tests.iter().any(TestGuess::is_code);
        let uncounted = tests
            .extract_if(.., |test| has_code && test.output.is_some())
            .collect();

        let is_example_pair = |test: &TestGuess| test.is_public && test.output.is_some();
        let pair = if tests.iter().all(is_example_pair) && !describes_formats(&rows.rows) {
            let input = rows.named("inputs input").next();
            let output = rows.named("outputs output expected_output expected").next();
            input.zip(output)
        } else {
            None
        };

        Self {
            rows,
            statement,
            suffix,
            solutions,
            language,
            tests,
            uncounted,
            pair,
        }
    }

    /// Returns the public fields if all of them have examples, and other tests can decide the score.
    fn unscored(&self) -> Vec<String> {
        let (public, hidden): (Vec<_>, Vec<_>) = self.tests.iter().partition(|test| test.is_public);
        if hidden.is_empty() || public.iter().any(|test| !test.is_unscored) {
            return Vec::new();
        }
        public.iter().map(|test| test.field.clone()).collect()
    }

    /// Joins the field `main` with the sections that its text lacks, and with the examples.
    fn joined_statement(&self, main: &str) -> StatementGuess {
        let examples = self
            .tests
            .iter()
            .find_map(|test| test.examples_template(&self.rows.rows, main));
        StatementGuess::joining(main, &self.rows.sections_beside(main), examples.as_deref())
    }

    /// Guesses the whole statement. If a solution is joined with it, it is code, to which no prose can be added.
    fn whole_statement(&self, form: &str) -> StatementGuess {
        match self.statement {
            Some(main) if form != "continued" && self.suffix.is_none() => self.joined_statement(main),
            main => StatementGuess::without(&self.rows.sections_beside(main.unwrap_or_default())),
        }
    }

    /// Writes a `benchmark.toml` for each form of each possible solution. `name` is the path of the rows' file.
    fn candidates(&self, name: &str) -> Vec<String> {
        let common = self.template_variables(name);
        let template =
            Template::new(None, include_str!("draft.j2").to_owned()).expect("a test writes a draft");
        let render = |solution: Option<&str>, form: &str| {
            let is_continued = form == "continued";
            let known_code = self.known_code(solution, form);
            let whole = self.whole_statement(form).template_variables();
            let guess = context! { solution, known_code, whole, form, is_continued, ..common.clone() };
            template
                .render(&JsonObject::default(), &[("guess", guess)])
                .expect("the template prints only the guesses that exist")
        };

        let mut candidates = Vec::new();
        for solution in &self.solutions {
            for form in self.solution_forms(solution) {
                candidates.push(render(Some(solution), form));
            }
        }
        if candidates.is_empty() {
            candidates.push(render(None, "whole"));
        }
        candidates
    }

    /// Returns a template's expression for the code that defines the tested function. Unless a solution is a whole
    /// program, the definition begins in the statement.
    fn known_code(&self, solution: Option<&str>, form: &str) -> String {
        let statement = self.statement.filter(|name| is_name(name));
        match (statement, solution.filter(|name| is_name(name))) {
            (Some(statement), Some(solution)) if form == "continued" => {
                format!("{statement} ~ {solution} | default('', true)")
            }
            (_, Some(field)) | (Some(field), None) => field.to_owned(),
            (None, None) => "''".to_owned(),
        }
    }

    fn id(&self) -> Option<&'r str> {
        self.rows.named(IDS).find(|name| self.rows.is_id(name))
    }

    /// Returns a value of the key `solution` for each form of each possible solution, the most likely first.
    fn solution_sources(&self) -> Vec<String> {
        let mut sources = Vec::new();
        for solution in &self.solutions {
            for form in self.solution_forms(solution) {
                sources.push(match (*form, self.statement) {
                    ("continued", Some(statement)) => format!("{{{{ {statement} }}}}{{{{ {solution} }}}}"),
                    ("fenced", _) => format!("{{{{ {solution} | code }}}}"),
                    _ => (*solution).to_owned(),
                });
            }
        }
        sources
    }

    /// Returns the ways in which a field might give the solution, the most likely first.
    fn solution_forms(&self, solution: &str) -> &'static [&'static str] {
        let text = self.rows.first_text(solution);
        if is_name(solution) && text.contains("```") {
            return &["fenced", "whole"];
        }

        let may_continue = self.statement.is_some_and(is_name) && is_name(solution) && self.suffix.is_none();
        if !may_continue {
            return &["whole"];
        }

        // A solution that begins within a function continues the statement.
        if text.trim_start_matches('\n').starts_with([' ', '\t', '{']) {
            &["continued", "whole"]
        } else {
            &["whole", "continued"]
        }
    }

    /// Returns the variables of `draft.j2` that all candidates share.
    fn template_variables(&self, name: &str) -> minijinja::Value {
        let rows = self.rows;
        let first = rows.first();
        let is_list = |name: &str| first.get(name).is_some_and(|value| texts_of(value).is_some());

        let function = match self.language {
            None => rows.text_field(FUNCTIONS, is_name),
            Some(_) => None,
        };
        let solutions = rows.named("solutions").next().or_else(|| {
            rows.named(SOLUTIONS)
                .find(|name| is_list(name) && self.solutions.is_empty())
        });

        let identifiers = || first.names().filter(|name| is_name(name));
        let code_field =
            identifiers().find(|name| rows.tests_in(name, false).is_some_and(|test| test.is_code()));
        let check_start = identifiers().find(|name| {
            rows.first_text(name)
                .trim_end()
                .ends_with("def check(candidate):")
        });

        let tests: Vec<minijinja::Value> = self.tests.iter().map(TestGuess::template_variables).collect();
        let uncounted: Vec<minijinja::Value> =
            self.uncounted.iter().map(TestGuess::template_variables).collect();
        let fields: Vec<String> = first
            .0
            .iter()
            .map(|(name, value)| one_line(&format!("{name} = {}", value.to_json()), EXAMPLE_CHARS_MAX))
            .collect();

        context! {
            name, function, solutions, code_field, check_start, tests, uncounted, fields,
            statement => self.statement,
            suffix => self.suffix,
            language => self.language,
            pair => self.pair,
            unscored => self.unscored(),
            wrong => rows.in_any_row(WRONG_SOLUTIONS).next(),
            wrong_list => rows.named(WRONG_SOLUTION_LISTS).next(),
            limits => rows.limits(),
            starter => rows.in_any_row(STARTERS).next(),
            id => self.id(),
            has_list => code_field.is_some_and(is_list),
        }
    }
}

impl FirstRows {
    fn read(path: &Path) -> Result<Self, DatasetError> {
        let usual_names = [IDS, STATEMENTS, SOLUTIONS, FUNCTIONS, TESTS, EXAMPLE_PAIRS];
        let mut columns = SheetColumns::default();
        columns.add(
            CellKind::Text,
            usual_names.into_iter().flat_map(str::split_whitespace),
        );
        columns.add(CellKind::Text, section_names());

        let mut file = DataFile::open(path, DataSetLimits::DEFAULT)?.with_columns(columns);
        match Self::from_file(&file) {
            Err(error) if error.is_row_on_several_lines() && file.allow_indented_rows(|_| true) => {
                Self::from_file(&file)
            }
            rows => rows,
        }
    }

    fn from_file(file: &DataFile) -> Result<Self, DatasetError> {
        let mut reader = file.rows(&FieldProjection::All)?;

        let mut rows = Vec::new();
        while rows.len() < ROWS_MAX
            && let Some(row) = reader.next()?
        {
            rows.push(row);
        }

        if rows.is_empty() {
            return Err(DatasetError::NoRows {
                path: file.path.clone(),
            });
        }

        let mut first = Self {
            rows,
            container: reader.container,
            outputs: Vec::new(),
        };
        let pairs = first.names().into_iter().filter_map(|name| first.pair_in(name));
        first.outputs = pairs.filter_map(|pair| pair.output).collect();
        Ok(first)
    }

    fn first(&self) -> &JsonObject {
        &self.rows[0]
    }

    /// Returns the built-in benchmark that recognises the rows. The layout of training sets fits too many to count.
    fn recognised_by(&self) -> Option<&'static Benchmark> {
        let layout = LayoutChoice::default().layout_of(self.first())?;
        Benchmark::with_layout(&layout).filter(|_| !layout.mapping.is_nested())
    }

    /// Returns the fields of all rows, in the order in which they first appear.
    fn names(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        self.rows
            .iter()
            .flat_map(JsonObject::names)
            .filter(|name| seen.insert(*name))
            .collect()
    }

    /// Returns the `key` and the `field` of each of a problem's own limits, for `draft.j2`.
    fn limits(&self) -> Vec<minijinja::Value> {
        let has_unit = |name: &&str| self.first_text(name).contains(char::is_alphabetic);
        let numeric = NUMERIC_LIMITS
            .into_iter()
            .filter_map(|(key, names)| Some((key, self.named(names).next()?)));
        let worded = WORDED_LIMITS
            .into_iter()
            .filter_map(|(key, names)| Some((key, self.named(names).find(has_unit)?)));
        numeric
            .chain(worded)
            .map(|(key, field)| context! { key, field })
            .collect()
    }

    /// Returns the sections of the statement that the field `main` lacks.
    fn sections_beside(&self, main: &str) -> Vec<StatementSection<'_>> {
        missing_sections(&self.rows, |row| row.text(main).unwrap_or_default().to_owned())
    }

    /// Returns the first non-empty text that any row has in a field, or an empty string if there is none.
    fn first_text(&self, name: &str) -> &str {
        self.rows
            .iter()
            .filter_map(|row| row.text(name))
            .find(|text| !text.is_empty())
            .unwrap_or_default()
    }

    /// Returns the fields with one of `names` that have a text in at least one row.
    fn in_any_row(&self, names: &'static str) -> impl Iterator<Item = &str> {
        self.named(names).filter(|name| !self.first_text(name).is_empty())
    }

    /// Guesses the language from the [`LANGUAGE_MARKS`] in the tests and the solution. `None` is Python.
    fn language_of_code(&self, statement: Option<&str>, solution: Option<&str>) -> Option<&'static str> {
        let test_fields = self
            .first()
            .names()
            .filter(|name| self.tests_in(name, true).is_some_and(|test| test.key == "code"));
        let code: String = test_fields
            .chain(solution)
            .map(|name| self.first_text(name))
            .collect();

        // Tests in Python decide, even beside a solution in another language.
        if code.contains("def check(") {
            return None;
        }

        // A statement may be prose, unless a solution continues it.
        let statement = statement.map_or("", |name| self.first_text(name));
        if statement.contains("#include") && !code.contains("assert ") {
            return Some("cpp");
        }

        let (_, language) = LANGUAGE_MARKS.iter().find(|(mark, _)| code.contains(mark))?;
        *language
    }

    /// Returns the fields that have one of `names`, in any letter case and with any spaces or underscores.
    fn named(&self, names: &'static str) -> impl Iterator<Item = &str> {
        let fields = || self.rows.iter().flat_map(JsonObject::names);
        names
            .split(' ')
            .filter_map(move |name| fields().find(|field| folded(field) == folded(name)))
    }

    /// Returns the first of `names` whose value is a text that `fits`, in all rows.
    fn text_field(&self, names: &'static str, fits: impl Fn(&str) -> bool) -> Option<&str> {
        self.named(names)
            .find(|name| self.rows.iter().all(|row| row.text(name).is_some_and(&fits)))
    }

    fn is_id(&self, name: &str) -> bool {
        let ids: BTreeSet<String> = self
            .rows
            .iter()
            .filter_map(|row| row.get(name)?.as_id())
            .collect();
        ids.len() == self.rows.len()
    }

    /// Guesses the tests in all fields, apart from the copies of an earlier field in the same tier.
    fn distinct_tests(&self, is_joined: bool) -> Vec<TestGuess> {
        let guesses = self
            .names()
            .into_iter()
            .filter_map(|name| self.tests_in(name, is_joined));

        let mut tests: Vec<TestGuess> = Vec::new();
        for guess in guesses {
            let is_original = |earlier: &TestGuess| {
                earlier.is_public == guess.is_public
                    && self
                        .rows
                        .iter()
                        .all(|row| is_copy(row, &guess.field, &earlier.field))
            };
            if !tests.iter().any(is_original) {
                tests.push(guess);
            }
        }
        tests
    }

    /// Guesses the form of the tests in a field, from its first value that is not empty.
    fn tests_in(&self, name: &str, is_joined: bool) -> Option<TestGuess> {
        if self.outputs.iter().any(|output| output == name) {
            return None;
        }

        let values: Vec<&RowValue> = self
            .rows
            .iter()
            .filter_map(|row| row.get(name))
            .filter(|value| !value.is_null() && value.as_text() != Some(""))
            .collect();
        let example = values.iter().find(|value| has_content(value))?;

        let mut guess = self
            .pair_in(name)
            .or_else(|| TestGuess::new(name, example, is_joined))?;
        guess.is_optional = values.len() < self.rows.len();
        // A field has one tier, so a single hidden test makes all of its tests private.
        guess.is_public = guess.is_public && !values.iter().any(|value| has_hidden_test(name, value));
        Some(guess)
    }

    /// Guesses that a field has the inputs of a pair of fields, from the first row in which it is not empty.
    fn pair_in(&self, name: &str) -> Option<TestGuess> {
        let row = self
            .rows
            .iter()
            .find(|row| row.get(name).is_some_and(has_content))?;
        TestGuess::from_pair(name, row, self.container)
    }
}
