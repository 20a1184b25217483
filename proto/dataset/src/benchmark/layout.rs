//! Validates a layout's keys and compiles its templates, so that errors surface before any data is read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use roundhouse_proto::run::benchmark::{BenchmarkRules, SCORES_MAX, is_label};
use roundhouse_proto::wire::REASON_MAX_BYTES;
use roundhouse_proto::{Comparator, Digest, Language, Limits, TaskType, TestSeparation, Tier};
use roundhouse_text::limits::{MemoryLimit, TimeLimit};
use roundhouse_text::quote::quoted;
use toml::Spanned;

use super::environment::PythonEnvironment;
use super::error::{ManifestError, ensure};
use super::examples::{self, StatementExamples};
use super::files::BenchmarkFiles;
use super::manifest::{
    BaseKeys, BenchmarkManifest, FieldKeys, FormKeys, JudgingKeys, LayoutKeys, ManifestScores, NameList,
    SpannedString, TestKeys,
};
use super::template::{Template, TextSource};
use crate::RowPurpose;
use crate::base::{BaseRules, check_stop};
use crate::contest::PackageKeys;
use crate::rows::{checks_nothing, is_name, nested};
use crate::value::JsonObject;

/// The default template for a test that calls a function with an input and checks its output.
const DEFAULT_CALL: &str = "assert candidate({{ arguments }}) == {{ expected }}\n";
/// The variables available in a call template.
const CALL_VARIABLES: [&str; 4] = ["arguments", "expected", "expects_list", "is_wrapped"];

/// One row format of a benchmark, with the rules for problems in that format.
#[derive(Debug)]
pub struct RowLayout {
    /// The name of the benchmark in reports.
    pub title: String,
    /// The layout's name as written in files, such as `code_contests`.
    pub format: String,
    /// The prefix that the benchmark's own tools add to numeric ids.
    pub id_prefix: Option<String>,
    /// The subsets that `--split` can select, as ranges of problem numbers.
    pub splits: BTreeMap<String, RangeInclusive<u32>>,
    /// The default comparator.
    pub comparator: Comparator,
    /// The Python checker or interactor for all problems that read stdin, with its source code.
    pub checker: Option<(Comparator, String)>,
    /// The default limits of each test.
    pub limits: Limits,
    /// The most CPU time that a test between rounds gets.
    pub round_cpu_ms_max: Option<u64>,
    pub(super) examples: StatementExamples,
    /// Set if the problems are contest packages, and the rows only hold statements.
    pub packages: Option<PackageKeys>,
    /// Whether a problem's own time limit, and its own memory limit, apply by default.
    pub has_own_limits: [bool; 2],
    /// Code that runs before every Python program that reads standard input.
    pub preamble: String,
    /// The Python version and packages that the tests need.
    pub environment: Option<PythonEnvironment>,
    /// Whether a run checks the reference solutions and lists the problems for which they fail.
    pub checks_references: bool,
    counts_harness_idioms: bool,
    harness_revision: u32,
    scores: BTreeMap<String, Vec<Tier>>,
    usual_packages: Vec<String>,
    pub(super) recognize: Option<(Template, i32)>,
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
    /// Whether the benchmark is user-defined. If so, its tests and field names are checked for common mistakes.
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

    /// Whether all tests are input/output pairs, in which case [`Self::call`] generates every function test.
    pub(crate) fn has_only_pairs(&self) -> bool {
        self.tests
            .iter()
            .all(|test| matches!(test.form, TestForm::Pairs { .. }))
    }
}

impl TestSource {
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
        (self.mapping.is_custom || self.mapping.is_nested()) && self.packages.is_none()
    }

    /// Whether the benchmark is a user's, and not built in.
    pub fn is_custom(&self) -> bool {
        self.mapping.is_custom
    }

    /// Whether the statements have a [`roundhouse_proto::CodeGap`].
    pub fn has_gaps(&self) -> bool {
        self.mapping.suffix.is_some()
    }

    /// Returns the reporting rules for a run that judges these tiers. Scores that need other tiers are omitted.
    pub fn rules(&self, judged: &[Tier]) -> BenchmarkRules {
        let mut scores = self.scores.clone();
        scores.retain(|_, tiers| tiers.iter().all(|tier| judged.contains(tier)));
        BenchmarkRules {
            scores,
            id_prefix: self.id_prefix.clone(),
            has_checkers: self.checker.is_some() || self.mapping.fields.checker.is_some(),
            counts_harness_idioms: self.counts_harness_idioms,
            harness_revision: self.harness_revision,
            ..BenchmarkRules::default()
        }
    }

    /// Returns the named scores that include one tier but exclude an earlier one. Such a score is only correct if a
    /// failure in the excluded tier does not stop the evaluation.
    pub fn scores_that_need_all_tests(&self) -> Vec<&str> {
        let skips = |tiers: &[Tier]| {
            let mut present = self.mapping.tests.iter().map(|test| &test.tier);
            present.any(|tier| !tiers.contains(tier) && Some(tier) < tiers.iter().max())
        };
        let scores = self.scores.iter().filter(|(_, tiers)| skips(tiers));
        scores.map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the fields that a user-defined benchmark declares for optional parts of a problem. Each entry lists the
    /// fields that can supply one part.
    pub(crate) fn optional_fields(&self) -> Vec<Vec<&str>> {
        let (mapping, fields) = (&self.mapping, &self.mapping.fields);
        let solutions = mapping.solution.iter().chain(&mapping.incorrect_solution);
        let mut all = Vec::from_iter(mapping.tests.iter().map(TestSource::fields));
        all.extend(solutions.map(TextSource::plain_names));
        all.extend(
            fields
                .plain()
                .chain(fields.date.as_deref())
                .map(|name| vec![name]),
        );
        all.retain(|names| mapping.is_custom && !mapping.is_nested() && !names.is_empty());
        all
    }

    /// Returns the keys of a user-defined benchmark that are set but have no effect on this task type.
    pub fn keys_unused_by(&self, task: &TaskType) -> Vec<&'static str> {
        let keys = match task {
            TaskType::Stdio => vec![
                ("harness", !self.mapping.harness.is_empty()),
                ("separate", self.mapping.separation.is_some()),
                ("function", self.mapping.function.is_some()),
            ],
            TaskType::Function { .. } | TaskType::Joined { .. } => vec![
                ("comparator", self.comparator != Comparator::CodeContests),
                ("checker", self.checker.is_some()),
                ("preamble", !self.preamble.is_empty()),
            ],
        };
        let set = keys
            .into_iter()
            .filter(|(_, is_set)| *is_set && self.mapping.is_custom);
        set.map(|(key, _)| key).collect()
    }

    /// Returns this layout's detection priority, or None if the layout does not recognise the row. `is_complete` tells
    /// whether the row fits a layout without nested tests.
    pub(super) fn priority_for(
        &self,
        row: &JsonObject,
        purpose: RowPurpose,
        is_complete: impl Fn() -> bool,
    ) -> Option<i32> {
        let (when, priority) = self.recognize.as_ref()?;
        let has_nested = nested::has_any(&self.mapping.nested, row);
        let facts = [
            is_reward(purpose),
            ("has_nested", has_nested),
            ("is_complete", is_complete()),
        ];
        when.holds_for(row, &facts).then_some(*priority)
    }

    /// Returns the mapping of the first form whose condition holds for the row, or else the usual one.
    pub(crate) fn mapping_for(&self, row: &JsonObject, purpose: RowPurpose) -> &RowMapping {
        self.mapping_among(self.forms.len(), row, purpose)
    }

    /// Returns the `nested` of [`Self::mapping_for`], without evaluating the conditions that cannot change it.
    pub(crate) fn nested_for(&self, row: &JsonObject, purpose: RowPurpose) -> &[NameList] {
        let differs = |(_, form): &(_, RowMapping)| form.nested != self.mapping.nested;
        let forms_n = self.forms.iter().rposition(differs).map_or(0, |last| last + 1);
        &self.mapping_among(forms_n, row, purpose).nested
    }

    fn mapping_among(&self, forms_n: usize, row: &JsonObject, purpose: RowPurpose) -> &RowMapping {
        let mut forms = self.forms[..forms_n].iter();
        let form = forms.find(|(when, _)| when.holds_for(row, &[is_reward(purpose)]));
        form.map_or(&self.mapping, |(_, mapping)| mapping)
    }
}

fn is_reward(purpose: RowPurpose) -> (&'static str, bool) {
    ("is_reward", purpose == RowPurpose::Reward)
}

/// Builds all layouts of the benchmark called `name`, with the main layout first.
pub(super) fn all_of(
    name: &str,
    manifest: &BenchmarkManifest,
    files: &mut BenchmarkFiles,
) -> Result<Vec<RowLayout>, ManifestError> {
    let whole = Spanned::new(0..0, ());
    match (&manifest.tests, &manifest.packages) {
        (None, None) => return Err(ManifestError::at(&whole, "missing key `tests`")),
        (Some(tests), Some(_)) => {
            return Err(ManifestError::at(
                tests,
                "expected `tests` or `packages`, not both",
            ));
        }
        (Some(_), None) | (None, Some(_)) => {}
    }
    let mut layouts = vec![layout(name, manifest, &manifest.main_layout(), files)?];
    for (key, keys) in &manifest.layouts {
        ensure(keys.recognize.is_some(), key, "missing key `recognize`")?;
        layouts.push(layout(name, manifest, keys, files)?);
    }
    Ok(layouts)
}

fn layout(
    name: &str,
    manifest: &BenchmarkManifest,
    keys: &LayoutKeys,
    files: &mut BenchmarkFiles,
) -> Result<RowLayout, ManifestError> {
    let name = Spanned::new(0..0, name.to_owned());
    let judging = &keys.judging;
    let variant = files.variant.clone();
    let condition = |key: &SpannedString| {
        let when = Template::condition(key.get_ref()).map_err(|reason| ManifestError::at(key, reason))?;
        Ok::<_, ManifestError>(when.with_variant(variant.as_deref()))
    };
    let recognize = keys
        .recognize
        .as_ref()
        .map(|it| Ok::<_, ManifestError>((condition(&it.when)?, it.priority)));
    let splits = manifest.splits.iter();
    let base = keys.base.as_ref().or(manifest.base.as_ref());
    let form = |form: &FormKeys| {
        Ok((
            condition(&form.when)?,
            mapping(&form.applied_to(keys), base, files)?,
        ))
    };
    let mut forms: Vec<_> = keys
        .forms
        .iter()
        .map(form)
        .collect::<Result<_, ManifestError>>()?;
    let mut mapping = mapping(keys, base, files)?;
    let has_tests = manifest.packages.is_some()
        || !mapping.tests.is_empty() && forms.iter().all(|(_, it)| !it.tests.is_empty());
    ensure(has_tests, &keys.tests, "expected at least one entry")?;
    let environment = manifest
        .environment
        .as_ref()
        .map(|keys| PythonEnvironment::of(keys, files));
    let environment = environment.transpose()?;
    for mapping in forms.iter_mut().map(|(_, mapping)| mapping).chain([&mut mapping]) {
        if let Some(environment) = environment.as_ref().filter(|_| mapping.function.is_some()) {
            mapping.harness.insert_str(0, &environment.check());
        }
    }
    Ok(RowLayout {
        title: label(manifest.title.as_ref().unwrap_or(&name))?,
        format: label(keys.format.as_ref().or(manifest.format.as_ref()).unwrap_or(&name))?,
        id_prefix: manifest.id_prefix.as_ref().map(label).transpose()?,
        splits: splits
            .map(|(name, [first, last])| (name.clone(), *first..=*last))
            .collect(),
        comparator: judging
            .comparator
            .as_ref()
            .map_or(Ok(Comparator::CodeContests), comparator)?,
        checker: checker(judging, files)?,
        limits: limits(judging)?,
        round_cpu_ms_max: judging.round_time_limit.as_ref().map(time_limit_ms).transpose()?,
        examples: examples::read(&manifest.variants, files)?,
        packages: manifest.packages.clone(),
        has_own_limits: [&judging.time_limit, &judging.memory_limit]
            .map(|it| manifest.packages.is_some() && it.is_none()),
        preamble: preamble(judging, files)?,
        environment,
        checks_references: judging.check_references,
        counts_harness_idioms: judging.count_harness_idioms,
        harness_revision: judging.harness_revision,
        scores: scores(&keys.scores, &mapping.tests)?,
        usual_packages: judging
            .usual_packages
            .iter()
            .map(identifier)
            .collect::<Result<_, _>>()?,
        recognize: recognize.transpose()?,
        mapping,
        forms,
    })
}

fn mapping(
    keys: &LayoutKeys,
    base: Option<&BaseKeys>,
    files: &mut BenchmarkFiles,
) -> Result<RowMapping, ManifestError> {
    let fields = keys.fields.get_ref();
    ensure(
        fields.id.is_some() || fields.numbered,
        &keys.fields,
        "missing key `id`",
    )?;
    let tests = tests(keys, files)?;
    let usual_difficulty = || TextSource::Fields(vec!["difficulty".to_owned()]);
    Ok(RowMapping {
        function: optional(fields.function.as_ref(), files)?,
        language: optional(fields.language.as_ref(), files)?,
        solution: optional(fields.solution.as_ref(), files)?,
        incorrect_solution: optional(fields.incorrect_solution.as_ref(), files)?,
        difficulty: optional(fields.difficulty.as_ref(), files)?.unwrap_or_else(usual_difficulty),
        id: optional(fields.id.as_ref(), files)?,
        statement: source(&fields.statement, files)?,
        suffix: optional(fields.suffix.as_ref(), files)?,
        class: fields.class.as_ref().map(identifier).transpose()?,
        fields: fields.clone(),
        tests,
        nested: keys.nested.clone(),
        is_forgeable: keys.judging.forgeable,
        harness: harness(&keys.judging, files)?,
        call: call(&keys.judging, files)?,
        separation: keys.judging.separate.map(TestSeparation::from),
        base: base.map(|keys| base_rules(keys, files)).transpose()?,
        is_custom: files.directory().is_some(),
        files: optional(fields.files.as_ref(), files)?,
        common_files: keys.judging.files.clone().map(|it| it.0).unwrap_or_default(),
        directory: files.directory().map(Into::into).unwrap_or_default(),
    })
}

fn base_rules(keys: &BaseKeys, files: &mut BenchmarkFiles) -> Result<BaseRules, ManifestError> {
    if let Some(stop) = &keys.stop {
        check_stop(stop.get_ref()).map_err(|reason| ManifestError::at(stop, reason))?;
    }
    Ok(BaseRules {
        language: keys.language.as_ref().map(label).transpose()?,
        prefix: optional(keys.prefix.as_ref(), files)?,
        row_stop: optional(keys.row_stop.as_ref(), files)?,
        prompt: source(&keys.prompt, files)?,
        stop: keys.stop.clone().map(Spanned::into_inner).unwrap_or_default(),
    })
}

fn tests(keys: &LayoutKeys, files: &mut BenchmarkFiles) -> Result<Vec<TestSource>, ManifestError> {
    let mut tests = Vec::new();
    let mut taken = BTreeSet::new();
    let fields = keys.fields.get_ref();
    for entry in keys.tests.get_ref() {
        let test = test(entry, files)?;
        match (&test.form, &test.field) {
            (TestForm::Pairs { .. }, None) => {}
            (TestForm::Pairs { .. }, Some(field)) => {
                let reason = format!("another entry has the field {} too", quoted(field));
                ensure(taken.insert(field.clone()), entry, reason)?;
            }
            (TestForm::Code(_) | TestForm::CodeForEach(_), _) => {
                let reason = "missing key `function` or `language`, which tests with code need";
                ensure(
                    fields.function.is_some() || fields.language.is_some(),
                    &keys.fields,
                    reason,
                )?;
            }
        }
        tests.push(test);
    }
    Ok(tests)
}

fn test(entry: &Spanned<TestKeys>, files: &mut BenchmarkFiles) -> Result<TestSource, ManifestError> {
    let keys = entry.get_ref();
    let code = optional(keys.code.as_ref(), files)?;
    let has_pairs = keys.input.is_some() || keys.output.is_some() || keys.packed;
    let names = |names: &Option<NameList>, usual: [&str; 2]| match names {
        Some(NameList(names)) => names.clone(),
        None => usual.map(str::to_owned).to_vec(),
    };
    let form = match (code, &keys.each) {
        (_, Some(_)) if keys.field.is_some() => Err("expected `field` or `each`, not both"),
        (Some(_), _) | (_, Some(_)) if has_pairs => {
            Err("`input`, `output` and `packed` do not go with `code` or `each`")
        }
        (Some(TextSource::Fields(_)), _) if keys.field.is_some() || keys.each.is_some() => {
            Err("with `field` or `each`, `code` must be a template, such as `{{ item }}`")
        }
        (Some(code), None) => Ok(TestForm::Code(code)),
        (code, Some(_)) => Ok(TestForm::CodeForEach(code.unwrap_or_else(TextSource::item))),
        (None, None) if keys.field.is_none() && (keys.input.is_none() || keys.output.is_none()) => {
            Err("expected `field`, `each`, `code`, or both `input` and `output`")
        }
        (None, None) => Ok(TestForm::Pairs {
            inputs: names(&keys.input, ["input", "inputs"]),
            outputs: names(&keys.output, ["output", "outputs"]),
            is_packed: keys.packed,
        }),
    };
    Ok(TestSource {
        tier: keys.tier.unwrap_or(Tier::Private),
        field: keys.field.clone().or_else(|| keys.each.clone()),
        form: form.map_err(|reason| ManifestError::at(entry, reason))?,
        is_optional: keys.optional,
        if_missing: keys.if_missing.clone(),
    })
}

fn scores(keys: &ManifestScores, tests: &[TestSource]) -> Result<BTreeMap<String, Vec<Tier>>, ManifestError> {
    let score = |(index, (name, tiers)): (usize, (&SpannedString, &Spanned<Vec<Tier>>))| {
        let is_unused = |tier: &&Tier| tests.iter().all(|test| test.tier != **tier);
        let reason = match tiers.get_ref().iter().find(is_unused) {
            Some(tier) => format!("no entry of `tests` has the tier `{tier}`"),
            None if tiers.get_ref().is_empty() => "expected at least one tier".to_owned(),
            None if index == SCORES_MAX => format!("expected at most {SCORES_MAX} scores"),
            None => return Ok((label(name)?, tiers.get_ref().clone())),
        };
        Err(ManifestError::at(tiers, reason))
    };
    keys.iter().enumerate().map(score).collect()
}

pub(super) fn comparator(text: &SpannedString) -> Result<Comparator, ManifestError> {
    let comparator = text.get_ref().parse::<Comparator>().ok();
    comparator.filter(|comparator| comparator.checker().is_none()).ok_or_else(|| {
        let known = "`code-contests`, `tokens`, `lines`, `exact`, `float`, `float:abs=1e-6,rel=1e-6`, `unordered-lines` or \
                     `livecodebench`";
        ManifestError::at(text, format!("expected {known}"))
    })
}

fn checker(
    keys: &JudgingKeys,
    files: &mut BenchmarkFiles,
) -> Result<Option<(Comparator, String)>, ManifestError> {
    let name = match (&keys.checker, &keys.interactor) {
        (None, None) => return Ok(None),
        (Some(_), Some(name)) => {
            return Err(ManifestError::at(
                name,
                "expected `checker` or `interactor`, not both",
            ));
        }
        (Some(name), None) | (None, Some(name)) => name,
    };
    let code = files.named_by(name, name.get_ref())?;
    let is_python = name.get_ref().ends_with(".py") && !code.trim().is_empty();
    ensure(is_python, name, "expected a Python file that is not empty")?;
    let program = Digest::of(code.as_bytes());
    let comparator = match keys.checker {
        Some(_) => Comparator::Checker { program },
        None => Comparator::Interactor { program },
    };
    Ok(Some((comparator, code)))
}

pub(super) fn time_limit_ms(text: &SpannedString) -> Result<u64, ManifestError> {
    let Ok(TimeLimit::Fixed { cpu_ms }) = text.get_ref().parse() else {
        return Err(ManifestError::at(
            text,
            "expected a time of at most an hour, such as `10s` or `500ms`",
        ));
    };
    Ok(cpu_ms)
}

/// Parses the limits. They have the same bounds as the command-line flags, so a benchmark cannot request more than a
/// user could.
fn limits(keys: &JudgingKeys) -> Result<Limits, ManifestError> {
    let mut limits = Limits::default();
    if let Some(text) = &keys.time_limit {
        let cpu_ms = time_limit_ms(text)?;
        (limits.cpu_ms, limits.wall_ms) = (cpu_ms, Limits::wall_for_cpu_ms(cpu_ms));
    }
    if let Some(text) = &keys.memory_limit {
        let Ok(MemoryLimit::Fixed { bytes }) = text.get_ref().parse() else {
            return Err(ManifestError::at(
                text,
                "expected an amount from 16MiB to 1024GiB, such as `1GiB`",
            ));
        };
        limits.memory_bytes = bytes;
    }
    Ok(limits)
}

fn preamble(keys: &JudgingKeys, files: &mut BenchmarkFiles) -> Result<String, ManifestError> {
    let Some(name) = &keys.preamble else {
        return Ok(String::new());
    };
    let code = python_file(name, name.get_ref(), files)?;
    let reason = format!("expected a file of at most {REASON_MAX_BYTES} bytes");
    ensure(code.len() <= REASON_MAX_BYTES, name, reason)?;
    Ok(code)
}

fn harness(keys: &JudgingKeys, files: &mut BenchmarkFiles) -> Result<String, ManifestError> {
    let Some(names) = &keys.harness else {
        return Ok(String::new());
    };
    names
        .get_ref()
        .0
        .iter()
        .map(|name| python_file(names, name, files))
        .collect()
}

fn call(keys: &JudgingKeys, files: &mut BenchmarkFiles) -> Result<Template, ManifestError> {
    let usual = Spanned::new(0..0, DEFAULT_CALL.to_owned());
    let key = keys.call.as_ref().unwrap_or(&usual);
    let expected = "expected a template, or the name of a file that ends with `.j2`";
    let call = template(key, key.get_ref(), files)?.ok_or_else(|| ManifestError::at(key, expected))?;
    if let Some(unknown) = call.variables().find(|name| !CALL_VARIABLES.contains(name)) {
        let known = CALL_VARIABLES.join("`, `");
        return Err(ManifestError::at(
            key,
            format!("unknown variable {}; expected `{known}`", quoted(unknown)),
        ));
    }
    let example = CALL_VARIABLES.map(|name| (name, "1".into()));
    let code = call.render(&JsonObject::default(), &example);
    let is_idle = code.is_ok_and(|code| checks_nothing(&code, ""));
    ensure(
        !is_idle,
        key,
        "expected a test that asserts something, or calls a check",
    )?;
    Ok(call)
}

fn optional(
    key: Option<&Spanned<NameList>>,
    files: &mut BenchmarkFiles,
) -> Result<Option<TextSource>, ManifestError> {
    key.map(|key| source(key, files)).transpose()
}

/// Parses a key that holds either a template or a list of field names.
fn source(key: &Spanned<NameList>, files: &mut BenchmarkFiles) -> Result<TextSource, ManifestError> {
    let NameList(names) = key.get_ref();
    for name in names {
        match template(key, name, files)? {
            Some(template) if names.len() == 1 => return Ok(TextSource::Template(template)),
            Some(_) => return Err(ManifestError::at(key, "an array can only have names of fields")),
            None => {}
        }
    }
    Ok(TextSource::Fields(names.clone()))
}

/// Compiles `text`, which is an inline template or the name of a template file. Returns None if it is a field name.
fn template<T>(
    key: &Spanned<T>,
    text: &str,
    files: &mut BenchmarkFiles,
) -> Result<Option<Template>, ManifestError> {
    let compiled = if text.contains("{{") || text.contains("{%") {
        Template::new(None, text.to_owned())
    } else if text.ends_with(".j2") {
        Template::new(Some(text), files.named_by(key, text)?)
    } else {
        return Ok(None);
    };
    let template = compiled.map_err(|reason| ManifestError::at(key, reason))?;
    Ok(Some(template.with_variant(files.variant.as_deref())))
}

/// Reads a Python file and ensures that it ends with a newline, so that more code can be appended.
fn python_file<T>(key: &Spanned<T>, name: &str, files: &mut BenchmarkFiles) -> Result<String, ManifestError> {
    Ok(format!("{}\n", files.named_by(key, name)?.trim_end()))
}

fn label(text: &SpannedString) -> Result<String, ManifestError> {
    let name = text.get_ref();
    let reason = format!(
        "expected a name of 1 to 100 bytes on one line, found {}",
        quoted(name)
    );
    ensure(is_label(name), text, reason)?;
    Ok(name.clone())
}

fn identifier(text: &SpannedString) -> Result<String, ManifestError> {
    ensure(is_name(text.get_ref()), text, "expected a Python identifier")?;
    Ok(text.get_ref().clone())
}
