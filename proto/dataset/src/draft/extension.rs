//! Drafts a `benchmark.toml` that extends a built-in benchmark, and adds no test that could change a verdict.

use std::path::Path;

use minijinja::context;
use roundhouse_proto::Language;

use super::{BenchmarkDraft, DraftError, DraftRules, FieldGuesses, ROWS_MAX};
use crate::benchmark::template::Template;
use crate::listing::unused_tests;
use crate::statement_fields::{StatementGuess, missing_sections};
use crate::test_fields::TestGuess;
use crate::value::JsonObject;
use crate::{Benchmark, DatasetError, LoadedDataset, RowError, RowLayout};

/// What a draft adds to the benchmark that it extends.
struct Extension<'a> {
    extended: &'a Benchmark,
    /// The path of the rows' file within the benchmark's directory.
    name: &'a str,
    /// Whether the rows lack the benchmark's own field for ids.
    needs_id: bool,
    id: Option<&'a str>,
    statement: StatementGuess,
    /// The public tests that only methods run.
    unscored: Vec<TestGuess>,
    /// The tests that are only written as comments, because they would count for the score.
    uncounted: Vec<TestGuess>,
}

/// A file whose first problems a draft can read.
struct Reading {
    loaded: LoadedDataset,
    has_solutions: bool,
}

/// Drafts an extension of `extended` for the rows in `path`.
///
/// # Errors
/// Fails if that benchmark cannot read the first rows.
pub(super) fn draft(
    extended: &Benchmark,
    path: &Path,
    name: &str,
    guesses: &FieldGuesses<'_>,
) -> Result<BenchmarkDraft, DraftError> {
    let mut extension = Extension {
        extended,
        name,
        needs_id: false,
        id: guesses.id(),
        statement: StatementGuess::without(&[]),
        unscored: Vec::new(),
        uncounted: Vec::new(),
    };
    let reading = match extension.read(path) {
        Err(DraftError::Rows(DatasetError::Row {
            why: RowError::Missing(_),
            ..
        })) => {
            extension.needs_id = true;
            extension.read(path)?
        }
        reading => reading?,
    };

    extension.statement = whole_statement(&reading.loaded.info.layout, guesses);
    for (_, guess) in unused_tests::guesses(&reading.loaded) {
        extension.add_tests(guess, path);
    }

    // The examples that a benchmark keeps out of its score can still serve a method.
    let omitted = &reading.loaded.info.layout.mapping.fields.omitted_tests;
    for guess in &guesses.tests {
        if guess.is_unscored && omitted.contains(&guess.field) {
            extension.add_tests(guess.clone(), path);
        }
    }

    let mut candidates = Vec::new();
    if !reading.has_solutions {
        let sources = guesses.solution_sources();
        candidates.extend(sources.iter().map(|source| extension.render(Some(source))));
    }
    if candidates.is_empty() {
        candidates.push(extension.render(None));
    }

    let fields = |tests: &[TestGuess]| tests.iter().map(|test| test.field.clone()).collect();
    Ok(BenchmarkDraft {
        candidates,
        rules: DraftRules::Extended(extended.full_name()),
        missing: Vec::new(),
        unscored: fields(&extension.unscored),
        uncounted: fields(&extension.uncounted),
        has_only_public_tests: !reading.loaded.info.layout.has_hidden_tests(),
    })
}

/// Adds the sections that the layout does not read. That is safe only if its statement is one field of prose, which it is
/// where all tests are inputs and outputs.
fn whole_statement(layout: &RowLayout, guesses: &FieldGuesses<'_>) -> StatementGuess {
    let statement = &layout.mapping.statement;
    let rows = guesses.rows;
    let main = statement
        .plain_names()
        .into_iter()
        .find(|name| rows.first().text(name).is_some());

    // Without such sections, the prompt stays that of the benchmark.
    let sections = missing_sections(&rows.rows, |row| statement.text(row).unwrap_or_default());
    match main {
        Some(main) if layout.mapping.has_only_pairs() && !sections.is_empty() => {
            guesses.joined_statement(main)
        }
        Some(_) | None => StatementGuess::without(&sections),
    }
}

impl Extension<'_> {
    /// Adds tests for methods alone if the problems in `path` allow that, and otherwise as a comment.
    fn add_tests(&mut self, mut guess: TestGuess, path: &Path) {
        guess.is_unscored = guess.is_public && guess.is_script;
        if guess.is_unscored {
            self.unscored.push(guess.clone());
            if self.read(path).is_ok() {
                return;
            }
            self.unscored.pop();
        }

        self.uncounted.push(TestGuess {
            is_unscored: false,
            ..guess
        });
    }

    /// Lists the problems in `path` by the draft's rules, and unpacks the first ones.
    fn read(&self, path: &Path) -> Result<Reading, DraftError> {
        let benchmark = Benchmark::from_text(self.render(None))?;
        let compiled = benchmark
            .variants
            .iter()
            .find_map(|(name, _)| benchmark.for_variant(name));
        let loaded = crate::load(&[path.to_owned()], compiled)?;

        let mut has_solutions = false;
        for unpacked in loaded.unpack(loaded.problems.iter().take(ROWS_MAX), Language::all()) {
            has_solutions |= !unpacked?.problem.solutions.is_empty();
        }
        Ok(Reading {
            loaded,
            has_solutions,
        })
    }

    fn render(&self, solution: Option<&str>) -> String {
        let entries = |tests: &[TestGuess]| tests.iter().map(TestGuess::to_toml).collect::<Vec<_>>();
        let guess = context! {
            solution,
            benchmark => self.extended.name.as_str(),
            variant => self.extended.chosen_variant(),
            name => self.name,
            needs_id => self.needs_id,
            id => self.id,
            whole => self.statement.template_variables(),
            unscored => entries(&self.unscored),
            uncounted => entries(&self.uncounted),
        };

        let template =
            Template::new(None, include_str!("extension.j2").to_owned()).expect("a test writes a draft");
        template
            .render(&JsonObject::default(), &[("guess", guess)])
            .expect("the template prints only the guesses that exist")
    }
}
