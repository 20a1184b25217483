//! Validates a layout's keys and compiles its templates, so that errors surface before any data is read.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::run::benchmark::{SCORES_MAX, is_label};
use roundhouse_proto::wire::REASON_MAX_BYTES;
use roundhouse_proto::{Comparator, Digest, Limits, TestSeparation, Tier};
use roundhouse_text::limits::{MemoryLimit, TimeLimit};
use roundhouse_text::quote::quoted;
use toml::Spanned;

use super::{RowLayout, RowMapping, TestForm, TestSource};
use crate::base::{BaseRules, check_stop};
use crate::benchmark::checkers::PythonCheckers;
use crate::benchmark::environment::PythonEnvironment;
use crate::benchmark::error::{ManifestError, ensure};
use crate::benchmark::examples;
use crate::benchmark::files::BenchmarkFiles;
use crate::benchmark::manifest::{
    BaseKeys, BenchmarkManifest, JudgingKeys, LayoutKeys, ManifestScores, NameList, SpannedString, TestKeys,
};
use crate::benchmark::recognition::Recognition;
use crate::benchmark::template::{Template, TextSource};
use crate::rows::{checks_nothing, is_name};
use crate::value::JsonObject;

/// The default template for a test that calls a function with an input and checks its output.
const DEFAULT_CALL: &str = "assert candidate({{ arguments }}) == {{ expected }}\n";
/// The variables available in a call template.
const CALL_VARIABLES: [&str; 4] = ["arguments", "expected", "expects_list", "is_wrapped"];

/// Builds all layouts of the benchmark called `name`, with the main layout first.
pub(in crate::benchmark) fn build_all(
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

    let mut layouts = vec![layout(name, 0, manifest, &manifest.main_layout(), files)?];
    for (key, keys) in &manifest.layouts {
        ensure(keys.recognize.is_some(), key, "missing key `recognize`")?;
        layouts.push(layout(name, layouts.len(), manifest, keys, files)?);
    }
    Ok(layouts)
}

fn layout(
    name: &str,
    index: usize,
    manifest: &BenchmarkManifest,
    keys: &LayoutKeys,
    files: &mut BenchmarkFiles,
) -> Result<RowLayout, ManifestError> {
    let base = keys.base.as_ref().or(manifest.base.as_ref());
    let mut forms = Vec::new();
    for form in &keys.forms {
        let when = condition(&form.when, files)?;
        let form_mapping = mapping(&form.applied_to(keys), base, files)?;
        forms.push((when, form_mapping));
    }
    let mut mapping = mapping(keys, base, files)?;

    let has_packages = manifest.packages.is_some();
    let has_tests = !mapping.tests.is_empty() && forms.iter().all(|(_, form)| !form.tests.is_empty());
    ensure(
        has_packages || has_tests,
        &keys.tests,
        "expected at least one entry",
    )?;

    let environment = manifest
        .environment
        .as_ref()
        .map(|keys| PythonEnvironment::from_keys(keys, files))
        .transpose()?;
    if let Some(environment) = &environment {
        for mapping in forms.iter_mut().map(|(_, form)| form).chain([&mut mapping]) {
            if mapping.function.is_some() {
                mapping.harness.insert_str(0, &environment.check());
            }
        }
    }

    let name = Spanned::new(0..0, name.to_owned());
    let title = label(manifest.title.as_ref().unwrap_or(&name))?;
    let format = label(keys.format.as_ref().or(manifest.format.as_ref()).unwrap_or(&name))?;
    let id_prefix = manifest.id_prefix.as_ref().map(label).transpose()?;
    let splits = manifest
        .splits
        .iter()
        .map(|(name, [first, last])| (name.clone(), *first..=*last))
        .collect();

    let judging = &keys.judging;
    let recognised_name = keys.recognize.as_ref().and_then(|rule| rule.comparator.as_ref());
    let own_rows_comparator = recognised_name.map(comparator).transpose()?;
    let comparator = match &judging.comparator {
        Some(text) => comparator(text)?,
        None => Comparator::CodeContests,
    };
    let has_own_time_limit = has_packages && judging.time_limit.is_none();
    let has_own_memory_limit = has_packages && judging.memory_limit.is_none();

    let fields = keys.fields.get_ref();
    let replaces_statement = files.extended.is_some() && files.origin_of(&fields.statement).is_none();

    Ok(RowLayout {
        has_altered_statements: fields.altered || replaces_statement,
        title,
        format,
        id_prefix,
        splits,
        comparator,
        own_rows_comparator,
        checker: checker(judging, files)?,
        variant_checkers: PythonCheckers::for_variant(&manifest.variants, files)?,
        limits: limits(judging)?,
        round_cpu_ms_max: judging.round_time_limit.as_ref().map(time_limit_ms).transpose()?,
        time_limit_flag: judging.time_limit_flag,
        examples: examples::read(&manifest.variants, files)?,
        packages: manifest.packages.clone(),
        is_custom: files.directory().is_some(),
        has_own_time_limit,
        has_own_memory_limit,
        preamble: preamble(judging, files)?,
        environment,
        checks_references: judging.check_references,
        counts_harness_idioms: judging.count_harness_idioms,
        harness_revision: judging.harness_revision,
        scores: scores(&keys.scores, &mapping.tests)?,
        usual_packages: identifiers(&judging.usual_packages)?,
        recognize: recognition(keys, files)?,
        mapping,
        forms,
        // This comes last, since the fields above read files.
        digest: files.digest_for_layout(index),
    })
}

/// Returns the rule by which a layout recognises its rows.
pub(in crate::benchmark) fn recognition(
    keys: &LayoutKeys,
    files: &BenchmarkFiles,
) -> Result<Option<Recognition>, ManifestError> {
    let Some(rule) = &keys.recognize else {
        return Ok(None);
    };
    Ok(Some(Recognition {
        when: condition(&rule.when, files)?,
        priority: rule.priority,
        is_only_suggested: rule.suggest_only,
        nested: keys.nested.clone(),
    }))
}

fn condition(key: &SpannedString, files: &BenchmarkFiles) -> Result<Template, ManifestError> {
    let when = Template::condition(key.get_ref()).map_err(|reason| ManifestError::at(key, reason))?;
    Ok(when.with_variant(files.template_variant()))
}

fn mapping(
    keys: &LayoutKeys,
    base: Option<&BaseKeys>,
    files: &mut BenchmarkFiles,
) -> Result<RowMapping, ManifestError> {
    let fields = keys.fields.get_ref();
    let has_id = fields.id.is_some() || fields.numbered;
    ensure(has_id, &keys.fields, "missing key `id`")?;

    let tests = tests(keys, files)?;
    let usual_difficulty = || TextSource::Fields(vec!["difficulty".to_owned()]);
    let common_files = match &keys.judging.files {
        Some(NameList(paths)) => paths.clone(),
        None => Vec::new(),
    };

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
        is_custom: files.directory().is_some() && files.extended.is_none(),
        files: optional(fields.files.as_ref(), files)?,
        common_files,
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

pub(in crate::benchmark) fn tests(
    keys: &LayoutKeys,
    files: &mut BenchmarkFiles,
) -> Result<Vec<TestSource>, ManifestError> {
    let fields = keys.fields.get_ref();
    let allows_code = fields.function.is_some() || fields.language.is_some();

    let mut tests = Vec::new();
    let mut used_fields = BTreeSet::new();
    for entry in keys.tests.get_ref() {
        let test = test(entry, files)?;
        match (&test.form, &test.field) {
            (TestForm::Pairs { .. }, None) => {}
            (TestForm::Pairs { .. }, Some(field)) => {
                let reason = format!("another entry has the field {} too", quoted(field));
                let is_new = used_fields.insert(field.clone());
                ensure(is_new, entry, reason)?;
            }
            (TestForm::Code(_) | TestForm::CodeForEach(_), _) => {
                let reason = "missing key `function` or `language`, which tests with code need";
                ensure(allows_code, &keys.fields, reason)?;
            }
        }
        tests.push(test);
    }

    // An extended benchmark brings tests that count, and its public ones must go on counting.
    if files.extended.is_none() && tests.iter().any(|test| !test.is_scored) {
        let lowest_scored = tests
            .iter()
            .filter(|test| test.is_scored)
            .map(|test| test.tier)
            .min();
        let reason =
            "`scored = false` needs a hidden entry beside it, and must be set for all public entries";
        ensure(lowest_scored > Some(Tier::Public), &keys.tests, reason)?;
    }
    Ok(tests)
}

fn test(entry: &Spanned<TestKeys>, files: &mut BenchmarkFiles) -> Result<TestSource, ManifestError> {
    let keys = entry.get_ref();
    let code = optional(keys.code.as_ref(), files)?;
    let form = test_form(keys, code).map_err(|reason| ManifestError::at(entry, reason))?;

    let is_scored = keys.scored.unwrap_or(true);
    let is_public_code =
        keys.tier == Some(Tier::Public) && keys.field.is_none() && !matches!(form, TestForm::Pairs { .. });
    ensure(
        is_scored || is_public_code,
        entry,
        "`scored = false` needs `tier = \"public\"`, and `each` or `code` without `field`",
    )?;

    Ok(TestSource {
        is_scored,
        is_custom: files.directory().is_some() && files.origin_of(entry).is_none(),
        tier: keys.tier.unwrap_or(Tier::Private),
        field: keys.field.clone().or_else(|| keys.each.clone()),
        form,
        is_optional: keys.optional,
        if_missing: keys.if_missing.clone(),
    })
}

/// Decides the form of an entry of `tests` from the keys that it has.
fn test_form(keys: &TestKeys, code: Option<TextSource>) -> Result<TestForm, &'static str> {
    let has_field = keys.field.is_some();
    let has_each = keys.each.is_some();
    let has_pairs = keys.input.is_some() || keys.output.is_some() || keys.packed;

    if has_field && has_each {
        return Err("expected `field` or `each`, not both");
    }
    if has_pairs && (code.is_some() || has_each) {
        return Err("`input`, `output` and `packed` do not go with `code` or `each`");
    }
    if (has_field || has_each) && matches!(code, Some(TextSource::Fields(_))) {
        return Err("with `field` or `each`, `code` must be a template, such as `{{ item }}`");
    }

    if has_each {
        return Ok(TestForm::CodeForEach(code.unwrap_or_else(TextSource::item)));
    }
    if let Some(code) = code {
        return Ok(TestForm::Code(code));
    }

    if !has_field && (keys.input.is_none() || keys.output.is_none()) {
        return Err("expected `field`, `each`, `code`, or both `input` and `output`");
    }
    let names_or = |names: &Option<NameList>, default: [&str; 2]| match names {
        Some(NameList(names)) => names.clone(),
        None => default.map(str::to_owned).to_vec(),
    };
    Ok(TestForm::Pairs {
        inputs: names_or(&keys.input, ["input", "inputs"]),
        outputs: names_or(&keys.output, ["output", "outputs"]),
        is_packed: keys.packed,
    })
}

fn scores(keys: &ManifestScores, tests: &[TestSource]) -> Result<BTreeMap<String, Vec<Tier>>, ManifestError> {
    let is_unused = |tier: &&Tier| tests.iter().all(|test| test.tier != **tier || !test.is_scored);

    let mut scores = BTreeMap::new();
    for (index, (name, tiers)) in keys.iter().enumerate() {
        if let Some(tier) = tiers.get_ref().iter().find(is_unused) {
            let reason = format!("no entry of `tests` has the tier `{tier}`");
            return Err(ManifestError::at(tiers, reason));
        }
        ensure(!tiers.get_ref().is_empty(), tiers, "expected at least one tier")?;
        ensure(
            index < SCORES_MAX,
            tiers,
            format!("expected at most {SCORES_MAX} scores"),
        )?;

        scores.insert(label(name)?, tiers.get_ref().clone());
    }
    Ok(scores)
}

pub(in crate::benchmark) fn comparator(text: &SpannedString) -> Result<Comparator, ManifestError> {
    if let Ok(comparator) = text.get_ref().parse::<Comparator>()
        && comparator.checker().is_none()
    {
        return Ok(comparator);
    }

    let known = "`code-contests`, `strict`, `tokens`, `lines`, `exact`, `float`, `float:abs=1e-6,rel=1e-6`, \
                 `unordered-lines` or `livecodebench`";
    Err(ManifestError::at(text, format!("expected {known}")))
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

    let program = Digest::compute(code.as_bytes());
    let comparator = match keys.checker {
        Some(_) => Comparator::Checker { program },
        None => Comparator::Interactor { program },
    };
    Ok(Some((comparator, code)))
}

pub(in crate::benchmark) fn time_limit_ms(text: &SpannedString) -> Result<u64, ManifestError> {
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
        limits.set_cpu_ms(time_limit_ms(text)?);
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
    let Some(key) = &keys.harness else {
        return Ok(String::new());
    };

    let NameList(names) = key.get_ref();
    names.iter().map(|name| python_file(key, name, files)).collect()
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
    Ok(Some(template.with_variant(files.template_variant())))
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

fn identifiers(texts: &[SpannedString]) -> Result<Vec<String>, ManifestError> {
    texts.iter().map(identifier).collect()
}
