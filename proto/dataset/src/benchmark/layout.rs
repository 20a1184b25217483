//! The row formats of a benchmark, each with the rules for its problems. `build` makes them from `benchmark.toml`.

mod build;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use roundhouse_proto::run::benchmark::BenchmarkRules;
use roundhouse_proto::run::judging::TimeLimitScope;
use roundhouse_proto::{Comparator, Digest, Language, Limits, TaskType, TestSeparation, Tier};

pub(super) use self::build::{build_all, comparator, recognition, tests, time_limit_ms};
use super::checkers::PythonCheckers;
use super::environment::PythonEnvironment;
use super::examples::StatementExamples;
use super::manifest::{FieldKeys, NameList};
use super::recognition::{Recognition, is_reward};
use super::template::{Template, TextSource};
use crate::RowPurpose;
use crate::base::BaseRules;
use crate::contest::PackageKeys;
use crate::value::JsonObject;

/// One row format of a benchmark, with the rules for problems in that format.
#[derive(Debug)]
pub struct RowLayout {
    /// A hash of all that the layout is built from.
    pub digest: Digest,
    /// The name of the benchmark in reports.
    pub title: String,
    /// The layout's name as written in files, such as `code_contests`.
    pub format: String,
    /// The prefix that the benchmark's own tools add to numeric ids.
    pub id_prefix: Option<String>,
    /// The subsets that `--split` can select, as ranges of problem numbers.
    pub splits: BTreeMap<String, RangeInclusive<u32>>,
    /// Whether the statements differ from those of the published scores.
    pub has_altered_statements: bool,
    /// The default comparator.
    pub comparator: Comparator,
    /// Replaces it for rows that were only recognised, unless the benchmark lists one of them as faulty.
    pub(crate) own_rows_comparator: Option<Comparator>,
    /// The Python checker or interactor for all problems that read stdin, with its source code.
    pub checker: Option<(Comparator, String)>,
    /// The checkers that the variant has for single problems.
    pub(crate) variant_checkers: PythonCheckers,
    /// The default limits of each test.
    pub limits: Limits,
    /// The most CPU time that a test between rounds gets.
    pub round_cpu_ms_max: Option<u64>,
    /// What `--time-limit` applies to.
    pub time_limit_flag: TimeLimitScope,
    pub(super) examples: StatementExamples,
    /// Set if the problems are contest packages, and the rows only hold statements.
    pub packages: Option<PackageKeys>,
    /// Whether a problem's own time limit applies by default.
    pub has_own_time_limit: bool,
    /// Whether a problem's own memory limit applies by default.
    pub has_own_memory_limit: bool,
    /// Code that runs before every Python program that reads standard input.
    pub preamble: String,
    /// The Python version and packages that the tests need.
    pub environment: Option<PythonEnvironment>,
    /// Whether a run checks the reference solutions and lists the problems for which they fail.
    pub checks_references: bool,
    is_custom: bool,
    counts_harness_idioms: bool,
    harness_revision: u32,
    scores: BTreeMap<String, Vec<Tier>>,
    usual_packages: Vec<String>,
    pub(crate) recognize: Option<Recognition>,
    pub(crate) mapping: RowMapping,
    /// The mappings that replace the usual one for the rows for which their conditions hold.
    pub(crate) forms: Vec<(Template, RowMapping)>,
}

/// Maps the fields of a row to the parts of a problem.
#[derive(Debug)]
pub(crate) struct RowMapping {
    /// None if all rows are numbered.
    pub(crate) id: Option<TextSource>,
    pub(crate) statement: TextSource,
    /// The code after the answer. If there is any, the statement is the code before it.
    pub(crate) suffix: Option<TextSource>,
    /// The only language in which a problem can be solved, if there is such a restriction.
    pub(crate) language: Option<TextSource>,
    pub(crate) function: Option<TextSource>,
    pub(crate) class: Option<String>,
    pub(crate) solution: Option<TextSource>,
    pub(crate) incorrect_solution: Option<TextSource>,
    pub(crate) difficulty: TextSource,
    /// The parts of a problem that are read directly from fields, without a template.
    pub(crate) fields: FieldKeys,
    pub(crate) tests: Vec<TestSource>,
    /// The fields in which the tests may be nested, in order of preference.
    pub(crate) nested: Vec<NameList>,
    /// Whether an answer can forge its result, even if the tests are separate.
    pub(crate) is_forgeable: bool,
    /// Python code that runs before the program when the task is to write a function.
    pub(crate) harness: String,
    /// The template that builds a function test from an input and an output.
    pub(crate) call: Template,
    /// Whether function tests run in the program's process or in a separate one. If None, this is decided per problem.
    pub(crate) separation: Option<TestSeparation>,
    /// How a base model is prompted. If None, the default prompt is used.
    pub(crate) base: Option<BaseRules>,
    /// Whether the benchmark is user-defined, and extends no built-in one. If so, its tests and field names are checked
    /// for common mistakes.
    pub(crate) is_custom: bool,
    /// The paths of the data files of each row, and of all rows, within `directory`.
    pub(crate) files: Option<TextSource>,
    pub(crate) common_files: Vec<String>,
    pub(crate) directory: std::path::PathBuf,
}

/// Where a row stores the tests of one tier.
#[derive(Debug)]
pub(crate) struct TestSource {
    pub(crate) tier: Tier,
    /// The field that holds the tests, or None if they are built from the row itself.
    pub(crate) field: Option<String>,
    pub(crate) form: TestForm,
    /// Whether a row may omit this field, as long as the row has the field of another test source.
    pub(crate) is_optional: bool,
    /// False for public tests that only methods run.
    pub(crate) is_scored: bool,
    /// Whether a user wrote this entry.
    pub(crate) is_custom: bool,
    /// The hint to show the user if a row lacks the field.
    pub(crate) if_missing: Option<String>,
}

/// The format of the data in a [`TestSource`] field.
#[derive(Debug)]
pub(crate) enum TestForm {
    /// Inputs and expected outputs. Each is read from the first of the listed fields that exists.
    Pairs {
        inputs: Vec<String>,
        outputs: Vec<String>,
        is_packed: bool,
    },
    /// The data for a single test. The `TextSource` generates the code of the test.
    Code(TextSource),
    /// A list of items. The `TextSource` generates the code of one test from each item.
    CodeForEach(TextSource),
}

impl RowMapping {
    pub(crate) fn is_nested(&self) -> bool {
        !self.nested.is_empty()
    }

    /// Returns the sources of the tests that count for a score.
    pub(crate) fn scored_tests(&self) -> impl Iterator<Item = &TestSource> {
        self.tests.iter().filter(|test| test.is_scored)
    }

    /// Whether all tests are input/output pairs, in which case [`Self::call`] generates every function test.
    pub(crate) fn has_only_pairs(&self) -> bool {
        self.scored_tests()
            .all(|test| matches!(test.form, TestForm::Pairs { .. }))
    }
}

impl TestSource {
    /// Returns the names of all fields that these tests might read.
    pub(crate) fn names(&self) -> Vec<&str> {
        let mut names = self.fields();
        if let TestForm::Code(code) | TestForm::CodeForEach(code) = &self.form {
            names.extend(code.names());
        }
        names
    }

    /// Returns the fields that can supply these tests. A row needs at least one of them. Empty if a template generates
    /// the tests from the entire row.
    pub(crate) fn fields(&self) -> Vec<&str> {
        match (&self.field, &self.form) {
            (Some(field), _) => vec![field],
            (None, TestForm::Pairs { inputs, outputs, .. }) => {
                outputs.iter().chain(inputs).map(String::as_str).collect()
            }
            (None, TestForm::Code(code) | TestForm::CodeForEach(code)) => code.plain_names(),
        }
    }
}

impl PartialEq for RowLayout {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for RowLayout {}

impl RowLayout {
    /// Returns the packages that the benchmark's official harness always provides to programs in this language.
    pub fn usual_packages(&self, language: Language) -> &[String] {
        match language {
            Language::Python3 => &self.usual_packages,
            _ => &[],
        }
    }

    /// Whether the benchmark is a user's or a training set, whose tests nobody may have checked.
    pub fn is_unchecked(&self) -> bool {
        (self.is_custom || self.mapping.is_nested()) && self.packages.is_none()
    }

    /// Whether the benchmark is a user's, and not built in.
    pub fn is_custom(&self) -> bool {
        self.is_custom
    }

    /// Whether its problems are meant to have tests that are not public.
    pub fn has_hidden_tests(&self) -> bool {
        self.packages.is_some() || self.mapping.tests.iter().any(|test| test.tier != Tier::Public)
    }

    /// Whether this layout has only public tests in a field that holds hidden tests of `other`.
    pub fn shows_hidden_tests_of(&self, other: &Self) -> bool {
        self.shows_hidden(&other.mapping.tests)
    }

    /// Whether this layout has only public tests in a field that holds the hidden ones among `tests`.
    pub(crate) fn shows_hidden(&self, tests: &[TestSource]) -> bool {
        let mut hidden_tests = tests.iter().filter(|test| test.tier != Tier::Public);

        hidden_tests.any(|hidden| {
            let same_field = self
                .mapping
                .tests
                .iter()
                .filter(|test| test.fields() == hidden.fields());
            let tiers: Vec<Tier> = same_field.map(|test| test.tier).collect();
            !tiers.is_empty() && tiers.iter().all(|tier| *tier == Tier::Public)
        })
    }

    /// Whether the statements have a [`roundhouse_proto::CodeGap`].
    pub fn has_gaps(&self) -> bool {
        self.mapping.suffix.is_some()
    }

    /// Whether the rows bring their own checkers, which are written in C++.
    pub fn has_row_checkers(&self) -> bool {
        self.mapping.fields.checker.is_some()
    }

    /// Whether the variant has checkers for single problems.
    pub fn has_variant_checkers(&self) -> bool {
        !self.variant_checkers.is_empty()
    }

    /// Returns the reporting rules for a run that judges these tiers. Scores that need other tiers are omitted.
    pub fn rules(&self, judged: &[Tier]) -> BenchmarkRules {
        let mut scores = self.scores.clone();
        scores.retain(|_, tiers| tiers.iter().all(|tier| judged.contains(tier)));
        BenchmarkRules {
            scores,
            id_prefix: self.id_prefix.clone(),
            has_checkers: self.checker.is_some() || self.has_row_checkers() || self.has_variant_checkers(),
            counts_harness_idioms: self.counts_harness_idioms,
            expects_loopback: self
                .environment
                .as_ref()
                .is_some_and(|needed| needed.expects_loopback),
            harness_revision: self.harness_revision,
            time_limit_flag: self.time_limit_flag,
            ..BenchmarkRules::default()
        }
    }

    /// Returns the named scores that include one tier but exclude an earlier one. Such a score is only correct if a
    /// failure in the excluded tier does not stop the evaluation.
    pub fn scores_that_need_all_tests(&self) -> Vec<&str> {
        let skips = |tiers: &[Tier]| {
            let mut present = self.mapping.scored_tests().map(|test| &test.tier);
            present.any(|tier| !tiers.contains(tier) && Some(tier) < tiers.iter().max())
        };
        let scores = self.scores.iter().filter(|(_, tiers)| skips(tiers));
        scores.map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the fields that a user-defined benchmark declares for optional parts of a problem. Each entry lists the
    /// fields that can supply one part.
    pub(crate) fn optional_fields(&self) -> Vec<Vec<&str>> {
        let mapping = &self.mapping;
        if mapping.is_nested() {
            return Vec::new();
        }

        let tests = mapping
            .tests
            .iter()
            .filter(|test| test.is_custom)
            .map(TestSource::fields);
        if !mapping.is_custom {
            return tests.filter(|names| !names.is_empty()).collect();
        }

        let solutions = mapping.solution.iter().chain(&mapping.incorrect_solution);
        let single_fields = mapping.fields.plain().chain(mapping.fields.date.as_deref());

        tests
            .chain(solutions.map(TextSource::plain_names))
            .chain(single_fields.map(|name| vec![name]))
            .filter(|names| !names.is_empty())
            .collect()
    }

    /// Returns the keys of a user-defined benchmark that are set but have no effect on this task type.
    pub fn keys_unused_by(&self, task: &TaskType) -> Vec<&'static str> {
        if !self.mapping.is_custom {
            return Vec::new();
        }

        let keys = match task {
            TaskType::Stdio => vec![
                ("harness", !self.mapping.harness.is_empty()),
                ("separate", self.mapping.separation.is_some()),
                ("function", self.mapping.function.is_some()),
            ],
            TaskType::Function { .. } | TaskType::Joined { .. } => vec![
                ("comparator", self.comparator != Comparator::CodeContests),
                ("checker", self.checker.is_some()),
                ("checkers", self.has_variant_checkers()),
                ("preamble", !self.preamble.is_empty()),
            ],
        };

        keys.into_iter()
            .filter(|(_, is_set)| *is_set)
            .map(|(key, _)| key)
            .collect()
    }

    /// Whether the rows that it recognises only get a warning that names its benchmark.
    pub(crate) fn is_only_suggested(&self) -> bool {
        self.recognize.as_ref().is_some_and(|rule| rule.is_only_suggested)
    }

    /// Returns the mapping of the first form whose condition holds for the row, or else the usual one.
    pub(crate) fn mapping_for(&self, row: &JsonObject, purpose: RowPurpose) -> &RowMapping {
        self.mapping_among(self.forms.len(), row, purpose)
    }

    /// Returns the `nested` of [`Self::mapping_for`], without evaluating the conditions that cannot change it.
    pub(crate) fn nested_for(&self, row: &JsonObject, purpose: RowPurpose) -> &[NameList] {
        let differs = |(_, form): &(_, RowMapping)| form.nested != self.mapping.nested;
        let form_count = self.forms.iter().rposition(differs).map_or(0, |last| last + 1);
        &self.mapping_among(form_count, row, purpose).nested
    }

    fn mapping_among(&self, form_count: usize, row: &JsonObject, purpose: RowPurpose) -> &RowMapping {
        let mut forms = self.forms[..form_count].iter();
        let form = forms.find(|(when, _)| when.holds_for(row, &[is_reward(purpose)]));
        form.map_or(&self.mapping, |(_, mapping)| mapping)
    }
}
