//! Reads the tests of a row.
//!
//! For a program that reads stdin, a test is an input and an expected output. For a Python function, a test is code
//! that runs after the program and calls the function by its name or as `candidate`. Such a test passes if it finishes
//! without an error. In other languages, a test is code that is placed in the same source file as the program.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::Simd;
use base64::engine::general_purpose::PAD;
use bytes::Bytes;
use roundhouse_proto::language::Lexer;
use roundhouse_proto::task::code_of;
use roundhouse_proto::{Case, Harness, Language, Problem, TaskType, TestSeparation, Tier};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::calls::{JSON_READER, ResultForm, StarterCode, call};
use super::main_guard::{DOUBT_MARK, unguarded};
use super::pytest::{PytestFile, PytestRunner};
use super::{
    InflationBudget, check_lengths, first_present, functions, inner_json, is_name, missing, mistyped, nested,
    optional, pickled, take, take_first, take_list, texts_of, unexpected, unwrap_text, within,
};
use crate::benchmark::template::{TextSource, variable};
use crate::benchmark::{RowMapping, TestForm, TestSource};
use crate::error::RowError;
use crate::packages;
use crate::parse::outline;
use crate::value::{JsonObject, RowValue};

/// The maximum size of a row's compressed tests after decompression.
const PACKED_BYTES_MAX: u64 = 512 << 20;
/// The maximum total size of the test code generated from a list. Each test can repeat other fields, so a small row
/// could otherwise expand to many times its size.
const ITEMS_BYTES_MAX: usize = 64 << 20;

/// The tests of a row.
pub(super) struct RowTests {
    /// The test cases, ordered by tier.
    pub(super) cases: Vec<Case>,
    pub(super) task: TaskType<Harness>,
    /// Whether the row names a function.
    pub(super) has_function: bool,
    pub(super) has_doubtful_guard: bool,
    /// What runs those tests that are files in pytest's form, or their parts.
    pub(super) runners: BTreeSet<PytestRunner>,
}

/// Moves the tests out of a row.
pub(super) fn read(
    mapping: &RowMapping,
    row: &mut JsonObject,
    language: Option<Language>,
    inflated: &mut InflationBudget,
) -> Result<RowTests, RowError> {
    let joined = language.filter(|language| !language.is_python() && !mapping.has_only_pairs());
    let function = match &mapping.function {
        Some(source) if joined.is_none() => function_name(source, row)?,
        _ => None,
    };
    let mut reader = TestReader {
        mapping,
        inflated,
        function,
        joined,
        cases: Vec::new(),
        packages: BTreeSet::new(),
        has_calls: false,
        has_doubtful_guard: false,
        has_standard_input: false,
        runners: BTreeSet::new(),
        without_check: Vec::new(),
        called: BTreeSet::new(),
        starter: StarterCode::classify(mapping, row),
    };

    let mut absent = Vec::new();
    let mut has_test_field = false;
    for source in mapping.scored_tests() {
        let fields = source.fields();
        has_test_field |= fields.iter().any(|field| row.has(field));
        if fields.is_empty() || has_value(row, &fields)? {
            reader.read(source, row)?;
        } else {
            absent.push(source);
        }
    }

    // A misspelt or empty field must be an error. Otherwise the problem would be scored on only its remaining tests. A
    // problem with no tests at all only causes a warning.
    let has_tests = absent.len() < mapping.scored_tests().count();
    let required = if has_tests {
        absent.iter().find(|source| !source.is_optional)
    } else if has_test_field {
        None
    } else {
        absent.first()
    };
    if let Some(source) = required {
        return Err(missing_tests(source, row));
    }

    reader.finish()
}

/// Returns the error for a row that lacks the tests of `source`.
fn missing_tests(source: &TestSource, row: &JsonObject) -> RowError {
    let field = source.fields()[0];
    let error = match row.get(field) {
        Some(value) => mistyped(field, "tests, since its entry is not `optional`", value),
        None => missing(field),
    };

    match &source.if_missing {
        Some(reason) => RowError::Refused(format!("{error}: {}", one_line(reason, MESSAGE_CHARS_MAX))),
        None => error,
    }
}

/// Makes a function task's tests run in a separate process, and inserts each entry of `additions` before the
/// corresponding test's code. The additions do not go into the harness, because a worker needs new sandboxes for each
/// distinct harness.
pub(super) fn separate(
    problem: &mut Problem,
    additions: &[String],
    inflated: &mut InflationBudget,
) -> Result<(), RowError> {
    let mut harness = problem.task.harness().map_or("", Harness::source).to_owned();

    for (case, addition) in problem.tests.cases.iter_mut().zip(additions) {
        if addition.is_empty() {
            continue;
        }

        inflated.spend(addition.len())?;
        let test = String::from_utf8_lossy(&case.input);
        let (setup, code) = functions::split_setup(&test);
        case.input = Bytes::from([setup, addition, code].concat());

        for line in packages::imported(addition).into_iter().map(import_line) {
            if !harness.contains(&line) {
                harness.push_str(&line);
            }
        }
    }

    let entry_point = problem.task.entry_point().map(str::to_owned);
    let harness = (!harness.is_empty()).then(|| Harness::new(&harness));
    problem.task = TaskType::from_entry_point(entry_point, harness).with_separation(TestSeparation::Separate);
    Ok(())
}

/// Replaces the harness of a function task that is not separate yet.
pub(super) fn edit_harness(problem: &mut Problem, edit: impl FnOnce(&str) -> String) {
    let harness = edit(problem.task.harness().map_or("", Harness::source));
    let entry_point = problem.task.entry_point().map(str::to_owned);
    problem.task = TaskType::from_entry_point(entry_point, Some(Harness::new(&harness)));
}

/// Whether any of `fields` is present and is neither null nor an empty string. Dataframe libraries write a missing
/// value as null or as an empty string.
fn has_value(row: &JsonObject, fields: &[&str]) -> Result<bool, RowError> {
    for field in fields {
        if optional(row, Some(field))?.is_some_and(|(_, value)| value.as_text() != Some("")) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the name of the function that a row asks for. Returns `None` if the template renders an empty name, the
/// field is null, or a dotted path does not resolve.
pub(super) fn function_name(source: &TextSource, row: &JsonObject) -> Result<Option<String>, RowError> {
    let is_stated = |names: &[String]| names.iter().any(|name| name.contains('.') || row.has(name));
    let (field, value) = match (source.value(row), source) {
        (Err(RowError::Missing(_)), TextSource::Fields(names)) if is_stated(names) => return Ok(None),
        (lookup, _) => lookup?,
    };

    match (source, value.as_text().map(str::trim)) {
        (TextSource::Template(_), Some("")) => Ok(None),
        (_, Some(name)) if is_name(name) => Ok(Some(name.to_owned())),
        _ => Err(mistyped(field, "the name of a Python function", &value)),
    }
}

/// The field that some tests come from, and the tier that they get.
#[derive(Clone, Copy)]
struct TestOrigin<'a> {
    /// Empty for the row itself.
    field: &'a str,
    tier: Tier,
    is_custom: bool,
}

/// Collects the tests of a row from all of its sources.
struct TestReader<'a> {
    mapping: &'a RowMapping,
    inflated: &'a mut InflationBudget,
    function: Option<String>,
    /// The language of the tests, if they share a source file with the program.
    joined: Option<Language>,
    cases: Vec<Case>,
    /// The packages imported by the test code.
    packages: BTreeSet<String>,
    has_calls: bool,
    has_doubtful_guard: bool,
    has_standard_input: bool,
    runners: BTreeSet<PytestRunner>,
    /// An error for each entry of a built-in benchmark that checks nothing. Such entries may prepare the others.
    without_check: Vec<RowError>,
    /// The test functions that an entry of a list calls, so that the entry that defines them needs no runner.
    called: BTreeSet<String>,
    starter: StarterCode,
}

impl TestReader<'_> {
    /// Reads the tests that `source` describes.
    fn read(&mut self, source: &TestSource, row: &mut JsonObject) -> Result<(), RowError> {
        let field = source.field.as_deref().unwrap_or_default();
        let origin = TestOrigin {
            field,
            tier: source.tier,
            is_custom: source.is_custom,
        };

        match &source.form {
            TestForm::Pairs {
                inputs,
                outputs,
                is_packed,
            } => {
                let tests = match &source.field {
                    None => {
                        if self.mapping.is_nested() && self.function.is_none() {
                            nested::decode_pairs(row, &inputs[0], &outputs[0]);
                        }
                        Some(own_pairs(row, inputs, outputs)?)
                    }
                    Some(field) => match take(row, field)? {
                        None => None,
                        Some(RowValue::Text(text)) if *is_packed && is_base64(&text) => {
                            Some(unpack(text, field, self.inflated)?)
                        }
                        Some(tests) => unwrap_text(tests, field)?,
                    },
                };
                if let Some(tests) = tests {
                    self.add_pairs(tests, origin, inputs, outputs)?;
                }
            }
            TestForm::Code(code) if source.field.is_none() => {
                self.add_code(code, row, origin, &RowValue::Null)?;
            }
            TestForm::Code(code) | TestForm::CodeForEach(code) => {
                let Some((_, value)) = optional(row, Some(field))? else {
                    return Ok(());
                };
                match (&source.form, &*value) {
                    (_, RowValue::List(items)) if items.is_empty() => {}
                    (_, RowValue::Object(JsonObject(fields))) if fields.is_empty() => {}
                    (TestForm::Code(_), value) => self.add_code(code, row, origin, value)?,
                    (_, value) => self.add_code_for_each(code, row, origin, value)?,
                }
            }
        }
        Ok(())
    }

    /// Adds a test for each item of `list`.
    fn add_code_for_each(
        &mut self,
        code: &TextSource,
        row: &JsonObject,
        origin: TestOrigin<'_>,
        list: &RowValue,
    ) -> Result<(), RowError> {
        let items = match texts_of(list) {
            Some(texts) => Some(RowValue::List(texts.into_iter().map(RowValue::Text).collect())),
            None => unwrap_text(list.clone(), origin.field).ok().flatten(),
        };
        let Some(RowValue::List(items)) = items else {
            return Err(mistyped(origin.field, "a list", list));
        };

        let called = items
            .iter()
            .filter_map(|item| item.as_text()?.trim().strip_suffix("()"))
            .filter(|name| is_name(name));
        self.called.extend(called.map(str::to_owned));

        let mut total_bytes = 0;
        for item in &items {
            let first_new = self.cases.len();
            self.add_code(code, row, origin, item)?;

            let new_cases = &self.cases[first_new..];
            total_bytes += new_cases.iter().map(|case| case.input.len()).sum::<usize>();
            if total_bytes > ITEMS_BYTES_MAX {
                let expected = "tests of at most 64 MiB together, each with the code before it";
                return Err(unexpected(origin.field, expected, "more"));
            }
        }
        Ok(())
    }

    /// Adds a test whose code is generated from `source` for `item`.
    fn add_code(
        &mut self,
        source: &TextSource,
        row: &JsonObject,
        origin: TestOrigin<'_>,
        item: &RowValue,
    ) -> Result<(), RowError> {
        let function = match (&self.function, self.joined) {
            (Some(function), _) => function,
            (None, Some(_)) => "",
            (None, None) => return Err(self.missing_function()),
        };
        let variables = test_variables(item, origin.field, function);
        let mut test = source.render(row, &variables)?;
        let (setup, code) = functions::split_setup(&test);

        let is_python = self.joined.is_none();
        // A built-in benchmark with a harness gives its tests to that, and writes all other code itself.
        let is_built_in = !origin.is_custom && !self.mapping.is_nested();
        let is_checked = is_python && (!is_built_in || self.mapping.harness.is_empty());
        let is_called = is_built_in && self.defines_called_function(code);
        let needs_own_check = is_checked && !is_called;

        if needs_own_check && let Some(file) = PytestFile::detect(code, function, self.mapping)? {
            self.runners.insert(file.runner());
            for part in file.tests() {
                self.push_python(origin.tier, format!("{setup}{part}"))?;
            }
            return Ok(());
        }

        if is_checked {
            test = unguarded(&test, function);
        }
        let is_blank = code_of(&test).trim().is_empty();
        if is_blank || (needs_own_check && functions::checks_nothing(&test, function)) {
            let error = passes_every_program(source, origin);
            if is_blank || !is_built_in {
                return Err(error);
            }
            self.without_check.push(error);
        }

        if is_python {
            self.push_python(origin.tier, test)
        } else {
            self.push_code(origin.tier, test)
        }
    }

    /// Whether the code begins by defining a function that an entry of a list calls.
    fn defines_called_function(&self, code: &str) -> bool {
        code.strip_prefix("def ")
            .and_then(|signature| signature.split('(').next())
            .is_some_and(|name| self.called.contains(name))
    }

    fn push_python(&mut self, tier: Tier, code: String) -> Result<(), RowError> {
        self.has_doubtful_guard |= code.contains(DOUBT_MARK);
        self.packages
            .extend(packages::imported(&code).into_iter().map(str::to_owned));
        self.push_code(tier, code)
    }

    fn push_code(&mut self, tier: Tier, code: String) -> Result<(), RowError> {
        self.inflated.spend(code.len())?;
        self.cases.push(Case {
            tier,
            input: Bytes::from(code),
            expected: Bytes::new(),
        });
        Ok(())
    }

    fn missing_function(&self) -> RowError {
        match &self.mapping.function {
            Some(source) => missing(source.main_field()),
            None => missing("fn_name"),
        }
    }

    /// Adds tests from either an object with two lists or a list of objects.
    fn add_pairs(
        &mut self,
        tests: RowValue,
        origin: TestOrigin<'_>,
        input_names: &[String],
        output_names: &[String],
    ) -> Result<(), RowError> {
        match tests {
            RowValue::Object(lists) => self.add_parallel_lists(lists, origin, input_names, output_names),
            RowValue::List(items) => self.add_objects(items, origin, input_names, output_names),
            other => {
                let expected = "an object with lists of inputs and outputs, or a list of objects with `input` and `output`";
                Err(mistyped(origin.field, expected, &other))
            }
        }
    }

    /// Adds the tests of an object that has a list of inputs and a list of outputs.
    fn add_parallel_lists(
        &mut self,
        mut lists: JsonObject,
        origin: TestOrigin<'_>,
        input_names: &[String],
        output_names: &[String],
    ) -> Result<(), RowError> {
        let TestOrigin { field, tier, .. } = origin;
        self.take_function(&mut lists, field)?;

        let (input_name, inputs) = take_list(&mut lists, field, input_names)?;
        let (output_name, outputs) = take_list(&mut lists, field, output_names)?;
        let reported_field = if field.is_empty() { output_name } else { field };
        check_lengths(reported_field, [(&inputs, "input"), (&outputs, "output")])?;

        let pairs = inputs.iter().map(Some).zip(outputs.iter().map(Some));
        let results = ResultForm::detect(self.starter, pairs);

        self.cases.reserve(inputs.len());
        for (index, (input, output)) in inputs.into_iter().zip(outputs).enumerate() {
            let input_path = || format!("{}[{index}]", within(field, input_name));
            let output_path = || format!("{}[{index}]", within(field, output_name));
            self.add_pair(tier, results, input, output, input_path, output_path)?;
        }
        Ok(())
    }

    /// Adds the tests of a list in which each object has an input and an output.
    fn add_objects(
        &mut self,
        items: Vec<RowValue>,
        origin: TestOrigin<'_>,
        input_names: &[String],
        output_names: &[String],
    ) -> Result<(), RowError> {
        let pairs = items
            .iter()
            .map(|item| (first_of(item, input_names), first_of(item, output_names)));
        let results = ResultForm::detect(self.starter, pairs);

        self.cases.reserve(items.len());
        for (index, item) in items.into_iter().enumerate() {
            let field = format!("{}[{index}]", origin.field);
            let RowValue::Object(mut test) = item else {
                return Err(mistyped(&field, "an object with `input` and `output`", &item));
            };

            self.take_function(&mut test, &field)?;
            let (input_name, input) = take_first(&mut test, &field, input_names)?;
            let (output_name, output) = take_first(&mut test, &field, output_names)?;
            let input_path = || within(&field, input_name);
            let output_path = || within(&field, output_name);

            if test.text("testtype") == Some("functional") {
                if self.function.is_none() {
                    return Err(self.missing_function());
                }
                if output.as_text().is_some_and(|text| outline(text).is_err()) {
                    return Err(mistyped(&output_path(), "a JSON value", &output));
                }
            }

            self.add_pair(origin.tier, results, input, output, input_path, output_path)?;
        }
        Ok(())
    }

    /// Reads the function name from the tests' own `fn_name` field, if present.
    fn take_function(&mut self, tests: &mut JsonObject, field: &str) -> Result<(), RowError> {
        match tests.take("fn_name") {
            None | Some(RowValue::Null) => {}
            Some(RowValue::Text(name)) if name.is_empty() => {}
            Some(RowValue::Text(name)) if is_name(&name) => self.function = Some(name),
            Some(other) => {
                return Err(mistyped(
                    &within(field, "fn_name"),
                    "the name of a function",
                    &other,
                ));
            }
        }
        Ok(())
    }

    /// Adds one test. The paths of its two fields are only built for an error.
    fn add_pair(
        &mut self,
        tier: Tier,
        results: ResultForm,
        input: RowValue,
        output: RowValue,
        input_path: impl Fn() -> String,
        output_path: impl Fn() -> String,
    ) -> Result<(), RowError> {
        if self.function.is_some() {
            self.has_calls = true;
            let code = call(&self.mapping.call, tier, results, input, output, input_path)?;
            return self.push_code(tier, code);
        }

        self.has_standard_input = true;
        self.cases.push(Case {
            tier,
            input: case_text(input, input_path)?,
            expected: case_text(output, output_path)?,
        });
        Ok(())
    }

    fn finish(mut self) -> Result<RowTests, RowError> {
        if self.without_check.len() == self.cases.len()
            && let Some(error) = self.without_check.pop()
        {
            return Err(error);
        }
        if self.joined.is_some() && (self.has_standard_input || self.has_calls) {
            let reason = "its tests are code that is joined with the program, so it cannot have inputs and outputs too";
            return Err(RowError::Refused(reason.to_owned()));
        }
        if self.function.is_some() && self.has_standard_input {
            let reason = "some of its tests have `fn_name`, and those before them do not";
            return Err(RowError::Refused(reason.to_owned()));
        }

        self.cases.sort_by_key(|case| case.tier);
        Ok(RowTests {
            task: self.task(),
            cases: self.cases,
            has_function: self.function.is_some(),
            has_doubtful_guard: self.has_doubtful_guard,
            runners: self.runners,
        })
    }

    fn task(&self) -> TaskType<Harness> {
        if let Some(language) = self.joined {
            let open_braces = self
                .cases
                .first()
                .map_or(0, |case| closed_braces(&case.input, language));
            return TaskType::Joined { open_braces };
        }
        let Some(function) = &self.function else {
            return TaskType::Stdio;
        };

        let entry_point = match &self.mapping.class {
            Some(class) => format!("{class}.{function}"),
            None => function.clone(),
        };
        TaskType::from_entry_point(Some(entry_point), self.harness())
    }

    /// Returns the harness of a function task, if its tests need one.
    fn harness(&self) -> Option<Harness> {
        let mut harness = self.mapping.harness.clone();
        if self.has_calls {
            harness.push_str(JSON_READER);
        }

        // Import the packages before the program runs, so that a missing package is blamed on the tests rather than
        // the program.
        harness.extend(self.packages.iter().map(|name| import_line(name)));
        harness.extend(self.runners.iter().map(|runner| runner.harness()));

        (!harness.is_empty()).then(|| Harness::new(&harness))
    }
}

/// Returns the variables that a test's template has besides the fields of the row.
pub(super) fn test_variables(
    item: &RowValue,
    field: &str,
    function: &str,
) -> [(&'static str, minijinja::Value); 3] {
    [
        ("item", variable(item)),
        ("field", field.into()),
        ("function", function.into()),
    ]
}

/// Returns the error for a test that checks nothing.
fn passes_every_program(source: &TextSource, origin: TestOrigin<'_>) -> RowError {
    let field = if origin.field.is_empty() {
        source.main_field()
    } else {
        origin.field
    };
    let expected = "a test that asserts something, or calls a check, outside its definitions";
    unexpected(field, expected, "code that every program would pass")
}

/// Returns the first field in `names` that a test has.
fn first_of<'t>(test: &'t RowValue, names: &[String]) -> Option<&'t RowValue> {
    let RowValue::Object(fields) = test else {
        return None;
    };
    names.iter().find_map(|name| fields.get(name))
}

/// Counts the unmatched closing braces in a test that is appended to the program's source.
fn closed_braces(test: &[u8], language: Language) -> u8 {
    let test = String::from_utf8_lossy(test);
    let mut lexer = Lexer::new(language.definition());
    let code: String = code_of(&test).lines().map(|line| lexer.read(line)).collect();

    let mut depth = 0_usize;
    let mut unmatched = 0_u8;
    for letter in code.chars() {
        match letter {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            '}' => unmatched = unmatched.saturating_add(1),
            _ => {}
        }
    }
    unmatched
}

/// Returns the harness line that imports `package`.
fn import_line(package: &str) -> String {
    format!("__import__(\"{package}\")\n")
}

/// Reads tests that are stored directly in the row. The row holds either lists of inputs and outputs, or a single input
/// and output.
fn own_pairs(row: &JsonObject, inputs: &[String], outputs: &[String]) -> Result<RowValue, RowError> {
    let read_list = |names: &[String]| {
        let (name, value) = first_present(row, names)?;
        let list = match value.into_owned() {
            list @ RowValue::List(_) => list,
            single => RowValue::List(vec![single]),
        };
        Ok::<_, RowError>((name.to_owned(), list))
    };

    let lists = vec![read_list(inputs)?, read_list(outputs)?];
    Ok(RowValue::Object(JsonObject(lists)))
}

/// Converts an input or output to bytes. The value may be a string, a number (kept as written), or a list of lines. No
/// trailing newline is added.
fn case_text(value: RowValue, field: impl Fn() -> String) -> Result<Bytes, RowError> {
    match value {
        RowValue::Text(text) => Ok(Bytes::from(text)),
        RowValue::Binary(bytes) => Ok(Bytes::from(bytes)),
        RowValue::Number(number) => Ok(Bytes::from(String::from(number))),
        RowValue::List(items) => {
            let mut lines: Vec<&str> = Vec::new();
            for (index, item) in items.iter().enumerate() {
                match item {
                    RowValue::Text(text) => lines.push(text),
                    RowValue::Number(number) => lines.push(number),
                    other => {
                        let path = format!("{}[{index}]", field());
                        return Err(mistyped(&path, "a text or a number", other));
                    }
                }
            }
            Ok(Bytes::from(lines.join("\n")))
        }
        other => Err(mistyped(&field(), "a text, a number, or a list of lines", &other)),
    }
}

fn is_base64(text: &str) -> bool {
    !text.trim_start().starts_with(['[', '{', '"']) && !text.trim().is_empty()
}

/// Parses JSON text that was pickled, zlib-compressed and base64-encoded.
fn unpack(text: String, field: &str, inflated: &mut InflationBudget) -> Result<RowValue, RowError> {
    let expected = "JSON, or a pickled text of at most 512 MiB of JSON in zlib and base64";
    let foreign = |found: String| unexpected(field, expected, &found);

    let packed = Simd::standard(PAD)
        .decode(text.trim())
        .map_err(|error| foreign(format!("a text that is neither ({error})")))?;
    drop(text);

    let json = pickled::text(&packed, PACKED_BYTES_MAX, |bytes| inflated.wait_for_memory(bytes))
        .map_err(|error| foreign(error.to_string()))?;
    inflated.charge(json.len() as u64)?;
    drop(packed);

    inflated.wait_for_values(&json);
    inner_json(&json, field)
}
