//! Derives from a layout which columns a sheet of its problems has, and how their cells are decoded.

use std::collections::BTreeSet;

use super::with_roots;
use crate::base::BaseRules;
use crate::benchmark::template::TextSource;
use crate::benchmark::{RowLayout, RowMapping, TestForm, TestSource};
use crate::container::{CellKind, SheetColumns};
use crate::fields::PROGRAM_FIELDS;

impl RowLayout {
    pub(crate) fn sheet_columns(&self) -> SheetColumns {
        let mut columns = SheetColumns::default();
        columns.add(CellKind::Text, self.column_names());
        columns.add(CellKind::Text, PROGRAM_FIELDS);

        for mapping in self.mappings() {
            mapping.add_part_columns(&mut columns);
            mapping.add_test_columns(&mut columns);
        }
        for (name, kind) in &self.mapping.fields.cells {
            columns.set(name, *kind);
        }
        columns
    }

    /// Returns the fields that headings may name. Unlike [`Self::fields`], it has no words from the prose of templates.
    pub(crate) fn column_names(&self) -> BTreeSet<&str> {
        let mut names = Vec::new();
        for mapping in self.mappings() {
            names.extend(mapping.sources().flat_map(TextSource::variables));
            names.extend(mapping.tests.iter().flat_map(|test| test.fields()));
            names.extend(mapping.optional_texts());
            names.extend(mapping.optional_values());
        }
        names.extend(self.forms.iter().flat_map(|(when, _)| when.variables()));

        // A condition also names fields in strings, as in `"test" in fields`.
        let condition_words = self.recognize.iter().flat_map(|rule| rule.when.names());
        names.extend(condition_words.filter(|word| !word.contains(char::is_uppercase)));

        with_roots(names.into_iter())
    }

    /// Returns the fields that a problem is built from, and those whose tests the layout omits on purpose.
    pub(crate) fn known_fields(&self) -> BTreeSet<&str> {
        let mut names = Vec::new();
        for mapping in self.mappings() {
            names.extend(mapping.text_sources().flat_map(TextSource::variables));
            names.extend(mapping.optional_texts());
            names.extend(mapping.optional_values());
            names.extend(mapping.fields.omitted_tests.iter().map(String::as_str));
            names.extend(mapping.tests.iter().flat_map(TestSource::names));
        }
        with_roots(names.into_iter())
    }

    pub(crate) fn mappings(&self) -> impl Iterator<Item = &RowMapping> {
        self.forms.iter().map(|(_, form)| form).chain([&self.mapping])
    }
}

impl RowMapping {
    fn add_part_columns(&self, columns: &mut SheetColumns) {
        for source in self.sources() {
            columns.add_alternatives(&source.plain_names());
            columns.add(CellKind::Collection, source.collections());
        }

        self.add_unless_printed(columns, CellKind::OptionalText, self.optional_texts());
        self.add_unless_printed(columns, CellKind::Value, self.optional_values());

        let parents = self
            .names()
            .into_iter()
            .filter_map(|path| Some(path.split_once('.')?.0));
        let files = self.files.iter().flat_map(TextSource::plain_names);
        self.add_unless_printed(columns, CellKind::Collection, parents.chain(files));
    }

    fn add_test_columns(&self, columns: &mut SheetColumns) {
        for test in &self.tests {
            match (&test.form, &test.field) {
                (TestForm::Pairs { inputs, outputs, .. }, None) => {
                    let is_open = |name: &&String| !self.fields.cells.contains_key(*name);
                    for input in inputs.iter().filter(is_open) {
                        for output in outputs.iter().filter(is_open) {
                            columns.add_pair(input, output);
                        }
                    }
                }
                (TestForm::Code(code), _) => {
                    if code.collections().contains(&"item") {
                        columns.add(CellKind::Collection, test.fields());
                    }
                }
                (TestForm::Pairs { .. } | TestForm::CodeForEach(_), _) => {
                    self.add_unless_printed(columns, CellKind::Collection, test.fields());
                }
            }
        }
    }

    /// Adds the fields that none of a user's templates may print. Those need a cell's text, even if it is empty.
    fn add_unless_printed<'n>(
        &self,
        columns: &mut SheetColumns,
        kind: CellKind,
        names: impl IntoIterator<Item = &'n str>,
    ) {
        let mut printed = BTreeSet::new();
        if self.is_custom && !self.is_nested() {
            let templates = self
                .text_sources()
                .filter(|source| matches!(source, TextSource::Template(_)));
            printed.extend(templates.chain([&self.statement]).flat_map(TextSource::variables));
        }

        columns.add(kind, names.into_iter().filter(|name| !printed.contains(name)));
    }

    /// Returns the fields with a text that a row may leave out.
    fn optional_texts(&self) -> Vec<&str> {
        let mut sources = vec![&self.function];
        if self.fields.numbered {
            sources.push(&self.id);
        }
        // The code that fills a gap may be blank.
        if self.suffix.is_none() {
            sources.extend([&self.solution, &self.incorrect_solution]);
        }

        let mut names: Vec<&str> = sources
            .into_iter()
            .flatten()
            .flat_map(TextSource::plain_names)
            .collect();
        names.extend(self.fields.plain());
        names.extend(self.fields.date.as_deref());

        // The rows of a training set differ in which columns they use.
        if self.is_nested() {
            names.extend(self.statement.variables());
        }
        names
    }

    /// Returns the fields with a list, an object or a number that a row may leave out.
    fn optional_values(&self) -> impl Iterator<Item = &str> {
        let fields = &self.fields;
        let single = [
            &fields.solutions,
            &fields.incorrect_solutions,
            &fields.time_limit,
            &fields.time_limit_ms,
            &fields.memory_limit_bytes,
            &fields.memory_limit_mib,
        ];

        let listed = self
            .nested
            .iter()
            .chain([&fields.tags])
            .flat_map(|names| &names.0);
        single.into_iter().flatten().chain(listed).map(String::as_str)
    }

    fn sources(&self) -> impl Iterator<Item = &TextSource> {
        self.text_sources().chain(&self.function)
    }

    /// Returns all sources but that of the function's name, whose template only inspects the tests and the solution.
    fn text_sources(&self) -> impl Iterator<Item = &TextSource> {
        let optional = [
            &self.id,
            &self.suffix,
            &self.language,
            &self.solution,
            &self.incorrect_solution,
            &self.files,
        ];
        let test_code = self.tests.iter().filter_map(|test| match &test.form {
            TestForm::Code(code) | TestForm::CodeForEach(code) => Some(code),
            TestForm::Pairs { .. } => None,
        });

        [&self.statement, &self.difficulty]
            .into_iter()
            .chain(optional.into_iter().flatten())
            .chain(test_code)
            .chain(self.base.iter().flat_map(BaseRules::sources))
    }
}
