//! Parses and validates the specification of a submitted run.
//!
//! A valid specification has safe names, and all of its numbers and lengths are within bounds. It can therefore be
//! stored, sent to workers and written to files. Blob contents are not checked: a worker that cannot read a blob
//! reports an infrastructure error.
//!
//! This module finds unknown fields itself instead of using `serde_ignored`. That crate cannot look inside an untagged
//! enum such as the task type.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;

use roundhouse_core::run::{ModelAt, PRIORITY_MAX, RunSpec, SOURCES_MAX, SUPERSEDED_MAX};
use roundhouse_proto::check::{AnsweringModel, CHECKED_MODELS_MAX};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::run::benchmark::{
    BenchmarkRules, DEPARTURES_MAX, SCORES_MAX, USUAL_PACKAGES_MAX, UnusedTests,
};
use roundhouse_proto::run::category::TAGS_MAX;
use roundhouse_proto::wire::{
    CASES_MAX, FieldReader, NAME_MAX_BYTES, REASON_MAX_BYTES, TEMPLATES_MAX, WireError, v1,
};
use roundhouse_proto::{
    Comparator, CompletionPrompt, Digest, EvaluationSettings, ExternalMethod, Limits, MemoryRule,
    ProblemSpec, Quarantine, RunId, SessionSettings, Tier, TimeRule,
};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use tonic::Status;

use roundhouse_results::files::run_dir::name;
use roundhouse_text::line::one_line;

/// The maximum number of problems in a data set. Only memory and the size of a specification limit their samples.
const PROBLEMS_MAX: usize = 2_000_000;
/// The maximum number of rounds in a session (`--max-rounds`).
const ROUNDS_MAX: u32 = 64;
/// The maximum number of slots for a run (`--workers`).
const SLOTS_MAX: u32 = 4_096;
/// The maximum number of attempts per job (`--attempts-max`).
const ATTEMPTS_MAX: u32 = 100;
/// The maximum time limit for a test, in milliseconds.
const TEST_TIME_MAX_MS: u64 = 24 * 60 * 60 * 1_000;
/// The maximum memory or output limit for a test, in bytes.
const TEST_BYTES_MAX: u64 = 1 << 40;
/// The maximum process limit for a test.
const TEST_PROCESSES_MAX: u32 = 65_536;
/// The maximum multiplier for a problem's time limit, in thousandths.
const FACTOR_MAX: u32 = 1_000_000;
/// How many characters of the surrounding text an error message quotes.
const NEAR_CHARS: usize = 40;
/// Supplies the field names for errors about a specification.
const SPEC: FieldReader = FieldReader::new("RunSpec");

/// Parses a specification.
///
/// # Errors
/// Fails if the specification is invalid or has a field that this version does not know. The returned status identifies
/// the field.
pub(super) fn read(text: &[u8]) -> Result<RunSpec, Status> {
    let mut spec: RunSpec = serde_json::from_slice(text)
        .map_err(|error| cannot_read(&format!("{error}{}", near(text, error.column()))))?;

    let problems = std::mem::take(&mut spec.problems);
    let raw: RawSpec = serde_json::from_slice(text).map_err(|error| cannot_read(&error.to_string()))?;
    let known = serde_json::to_value(&spec).map_err(|error| cannot_read(&error.to_string()))?;
    refuse_unknown("", &Value::Object(raw.settings), &known).map_err(|why| cannot_read(&why))?;

    spec.problems = problems;
    Ok(spec)
}

/// The raw specification, as sent by the client.
#[derive(Deserialize)]
struct RawSpec {
    /// Problems are checked one at a time, because a run may have very many.
    #[serde(rename = "problems")]
    _problems: Vec<RawProblem>,
    #[serde(flatten)]
    settings: Map<String, Value>,
}

struct RawProblem;

impl<'de> Deserialize<'de> for RawProblem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Value::deserialize(deserializer)?;
        let problem = ProblemSpec::deserialize(&raw).map_err(D::Error::custom)?;
        let known = serde_json::to_value(&problem).map_err(D::Error::custom)?;
        refuse_unknown("problems[]", &raw, &known).map_err(D::Error::custom)?;
        Ok(Self)
    }
}

/// Compares the raw value at `path` with the value that this version parsed from it. Returns an error for the first
/// field that parsing ignored. Unknown fields are allowed if they are null.
fn refuse_unknown(path: &str, raw: &Value, known: &Value) -> Result<(), String> {
    let Some(field) = find_unknown(raw, Some(known)) else {
        return Ok(());
    };

    let field = format!("{path}{field}");
    let field = one_line(field.trim_start_matches('.'), NAME_MAX_BYTES);
    Err(format!("unknown field `{field}`"))
}

/// Returns the path of the first value in `raw` that is not null and is missing from `known`.
fn find_unknown(raw: &Value, known: Option<&Value>) -> Option<String> {
    match raw {
        Value::Null => None,
        Value::Object(fields) => fields.iter().find_map(|(name, value)| {
            let inner = find_unknown(value, known.and_then(|known| known.get(name)))?;
            Some(format!(".{name}{inner}"))
        }),
        Value::Array(values) => values.iter().enumerate().find_map(|(i, value)| {
            let inner = find_unknown(value, known.and_then(|known| known.get(i)))?;
            Some(format!("[]{inner}"))
        }),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => known.is_none().then(String::new),
    }
}

fn cannot_read(why: &str) -> Status {
    Status::failed_precondition(
        Diagnostic::new(format!(
            "this coordinator ({}) cannot read the settings of the run: {why}",
            roundhouse_proto::release::name()
        ))
        .hint("use the same release for client and coordinator"),
    )
}

/// Quotes the text just before an error's position, because the error itself does not identify the field.
fn near(text: &[u8], column: usize) -> String {
    let read = text.get(..column).unwrap_or(text);
    let start = read.len().saturating_sub(NEAR_CHARS);
    let near = String::from_utf8_lossy(&read[start..]);
    format!(", after `{}`", one_line(&near, NEAR_CHARS))
}

/// Validates a specification.
///
/// # Errors
/// Returns an error that identifies the first invalid field.
pub(super) fn check(spec: &RunSpec, run: RunId) -> Result<(), WireError> {
    if spec.run != run {
        return Err(SPEC.refuse("run", run, spec.run));
    }
    plain_text("version", &spec.version, NAME_MAX_BYTES)?;

    check_session(&spec.session)?;
    if let ModelAt::Endpoint { name: Some(name) } = &spec.model_at {
        plain_name("model_at.endpoint.name", name)?;
    }
    entries("prompts", spec.prompts.len(), TEMPLATES_MAX)?;
    for name in spec.prompts.keys() {
        plain_name("prompts", name)?;
    }
    check_evaluation(&spec.evaluation)?;

    // A value of 0 means that the run may use all slots.
    for (field, slots) in [("workers", spec.workers), ("eval_workers", spec.eval_workers)] {
        if slots > SLOTS_MAX {
            return Err(SPEC.refuse(field, format!("at most {SLOTS_MAX}"), slots));
        }
    }
    in_range(SPEC, "attempts_max", spec.attempts_max, 1..=ATTEMPTS_MAX)?;
    in_range(SPEC, "priority", spec.priority, -PRIORITY_MAX..=PRIORITY_MAX)?;

    if let Some(group) = &spec.calls.budget_group {
        plain_text("calls.budget_group", group, NAME_MAX_BYTES)?;
    }
    if let Some(version) = &spec.method_version {
        entries(
            "method_version.reply_sources",
            version.reply_sources.len(),
            SOURCES_MAX,
        )?;
    }
    if let Some(models) = &spec.checked_models {
        let on_wire = models.iter().cloned().map(v1::AnsweringModel::from).collect();
        SPEC.each::<_, AnsweringModel>("checked_models", on_wire, CHECKED_MODELS_MAX)?;
    }
    entries("superseded", spec.superseded.len(), SUPERSEDED_MAX)?;
    entries("further_sources", spec.further_sources.len(), SOURCES_MAX - 1)?;
    for source in spec.sources() {
        plain_name("source.name", &source.name)?;
    }
    let prices = &spec.calls.prices;
    entries("calls.prices", prices.len(), TEMPLATES_MAX)?;
    for model in prices.keys() {
        plain_name("calls.prices", model)?;
    }

    plain_text("data_set.name", &spec.data_set.name, NAME_MAX_BYTES)?;
    plain_text("data_set.path", &spec.data_set.path, REASON_MAX_BYTES)?;
    for path in &spec.data_set.paths {
        plain_text("data_set.paths", path, REASON_MAX_BYTES)?;
    }
    plain_text("data_set.format", &spec.data_set.format, NAME_MAX_BYTES)?;
    check_benchmark(&spec.data_set.benchmark)?;

    let positions = check_problems(&spec.problems)?;
    check_categories(spec)?;
    if let Some(name) = &spec.given_method {
        plain_name("given_method", name)?;
    }
    if let Some(quarantine) = &spec.quarantine {
        check_quarantine(quarantine, positions)?;
    }
    Ok(())
}

fn check_benchmark(rules: &BenchmarkRules) -> Result<(), WireError> {
    let departures = rules.departures.as_deref().unwrap_or_default();
    entries("data_set.benchmark.departures", departures.len(), DEPARTURES_MAX)?;
    entries("data_set.benchmark.faulty", rules.faulty.len(), PROBLEMS_MAX)?;
    entries("data_set.benchmark.mended", rules.mended.len(), PROBLEMS_MAX)?;
    entries(
        "data_set.benchmark.unused_tests",
        rules.unused_tests.len(),
        UnusedTests::FIELDS_MAX,
    )?;

    let check_text = |text: &str| plain_text("data_set.benchmark", text, REASON_MAX_BYTES);
    let optional_texts = [
        &rules.name,
        &rules.rules_of_variant,
        &rules.wording,
        &rules.warning,
    ];
    for text in optional_texts.into_iter().flatten() {
        check_text(text)?;
    }
    if let Some(window) = &rules.window {
        check_text(&window.since)?;
        check_text(&window.until)?;
    }
    for departure in departures {
        check_text(&departure.setting)?;
        check_text(&departure.run)?;
        check_text(&departure.protocol)?;
        check_text(departure.flag.as_deref().unwrap_or_default())?;
    }
    for (id, fault) in rules.faulty.iter().chain(&rules.mended) {
        check_text(id)?;
        check_text(&fault.reason)?;
        check_text(&fault.source)?;
    }

    entries("data_set.benchmark.scores", rules.scores.len(), SCORES_MAX)?;
    entries(
        "data_set.benchmark.usual_packages",
        rules.usual_packages.len(),
        USUAL_PACKAGES_MAX,
    )?;
    for label in rules
        .scores
        .keys()
        .chain(&rules.id_prefix)
        .chain(&rules.usual_packages)
    {
        plain_text("data_set.benchmark", label, NAME_MAX_BYTES)?;
    }
    Ok(())
}

/// Checks each problem, and that no two share a position or a name. Returns their positions.
fn check_problems(problems: &[ProblemSpec]) -> Result<BTreeSet<u32>, WireError> {
    if problems.is_empty() {
        return Err(SPEC.refuse("problems", "at least one entry", 0));
    }

    let mut positions = BTreeSet::new();
    let mut names: BTreeSet<String> = name::RESERVED_NAMES.map(str::to_owned).into();
    for (i, problem) in problems.iter().enumerate() {
        check_problem(problem).map_err(|error| error.inside("RunSpec", &format!("problems[{i}]")))?;
        if !positions.insert(problem.position) {
            let field = format!("problems[{i}].position");
            return Err(SPEC.refuse(&field, "each position once", problem.position));
        }
        // Compare names in lower case, because some file systems are case-insensitive.
        if !names.insert(problem.name.to_lowercase()) {
            let field = format!("problems[{i}].name");
            let got = format!("`{}`", problem.name);
            return Err(SPEC.refuse(&field, "a name that no other problem and no file has", got));
        }
    }

    Ok(positions)
}

fn check_categories(spec: &RunSpec) -> Result<(), WireError> {
    entries("categories", spec.categories.len(), PROBLEMS_MAX)?;
    for category in spec.categories.values() {
        entries("categories.tags", category.tags.len(), TAGS_MAX)?;
        entries("categories.splits", category.splits.len(), TAGS_MAX)?;

        let names = category.tags.iter().chain(&category.splits);
        for label in names.chain([&category.difficulty, &category.date]) {
            plain_text("categories", label, NAME_MAX_BYTES)?;
        }
    }
    Ok(())
}

fn check_session(session: &SessionSettings) -> Result<(), WireError> {
    // Validate the settings the same way that workers do.
    SessionSettings::try_from(v1::SessionSettings::from(session.clone()))
        .map_err(|error| error.inside("RunSpec", "session"))?;

    plain_name("session.model", &session.model)?;
    for model in session.model_for.values() {
        plain_name("session.model_for", model)?;
    }
    if let Some(method) = &session.external {
        plain_name("session.external.id.name", &method.id.name)?;
        if let Some(function) = &method.id.function {
            plain_name("session.external.id.function", function)?;
        }
        SPEC.bounded(
            "session.external.arguments",
            method.arguments_json().len(),
            ExternalMethod::ARGUMENTS_BYTES_MAX,
            "bytes",
        )?;
        in_range(
            SPEC,
            "session.external.calls_max",
            method.calls_max,
            1..=ExternalMethod::STEPS_MAX,
        )?;
    }

    let options = &session.options;
    if !options.is_empty() && serde_json::from_str::<serde_json::Map<_, serde_json::Value>>(options).is_err()
    {
        return Err(SPEC.refuse("session.options", "a JSON object", format!("`{options}`")));
    }

    in_range(SPEC, "session.max_rounds", session.max_rounds, 1..=ROUNDS_MAX)?;
    let max_tokens = session.sampling.max_tokens;
    in_range(SPEC, "session.sampling.max_tokens", max_tokens, 1..=u32::MAX)?;
    check_limits("session.limits", &session.limits)
}

fn check_evaluation(evaluation: &EvaluationSettings) -> Result<(), WireError> {
    let tiers = &evaluation.tiers;
    let distinct_tiers: BTreeSet<&Tier> = tiers.iter().collect();
    if tiers.is_empty() || distinct_tiers.len() < tiers.len() {
        let expected = "at least one tier, each once";
        return Err(SPEC.refuse("evaluation.tiers", expected, format!("{tiers:?}")));
    }

    check_limits("evaluation.limits", &evaluation.limits)?;
    let audited = evaluation.execution.audit_per_mille;
    if audited > 1_000 {
        let field = "evaluation.execution.audit_per_mille";
        return Err(SPEC.refuse(field, "at most 1000", audited));
    }

    if let TimeRule::Problem { factor_per_mille } = evaluation.limits_rule.time {
        let field = "evaluation.limits_rule.time.factor_per_mille";
        in_range(SPEC, field, factor_per_mille, 1..=FACTOR_MAX)?;
    }
    if let MemoryRule::Problem { floor_bytes } = evaluation.limits_rule.memory {
        let field = "evaluation.limits_rule.memory.floor_bytes";
        in_range(SPEC, field, floor_bytes, 1..=TEST_BYTES_MAX)?;
    }
    Ok(())
}

/// Checks that a quarantine list contains only the run's own problems, without duplicates.
fn check_quarantine(quarantine: &Quarantine, mut positions: BTreeSet<u32>) -> Result<(), WireError> {
    for (i, problem) in quarantine.problems.iter().enumerate() {
        if !positions.remove(&problem.position) {
            let field = format!("quarantine.problems[{i}].position");
            return Err(SPEC.refuse(&field, "the position of a problem, each once", problem.position));
        }
    }
    Ok(())
}

fn check_limits(field: &str, limits: &Limits) -> Result<(), WireError> {
    let check = |part: &str, value: u64, most| in_range(SPEC, &format!("{field}.{part}"), value, 1..=most);
    check("cpu_ms", limits.cpu_ms, TEST_TIME_MAX_MS)?;
    if let Some(call_cpu_ms) = limits.call_cpu_ms {
        check("call_cpu_ms", call_cpu_ms, TEST_TIME_MAX_MS)?;
    }
    check("wall_ms", limits.wall_ms, TEST_TIME_MAX_MS)?;
    check("memory_bytes", limits.memory_bytes, TEST_BYTES_MAX)?;
    check("output_bytes", limits.output_bytes, TEST_BYTES_MAX)?;
    check("processes", limits.processes.into(), TEST_PROCESSES_MAX.into())
}

fn check_problem(problem: &ProblemSpec) -> Result<(), WireError> {
    let fields = FieldReader::new("ProblemSpec");
    in_range(fields, "position", problem.position, 1..=u32::MAX)?;
    if name::check_sample(&problem.name, problem.sample).is_err() {
        let got = format!("`{}`", problem.name.escape_debug());
        return Err(fields.refuse(
            "name",
            "one part of a path that does not begin with `.`, and `/sample_N` for a further sample",
            got,
        ));
    }
    // Any text is allowed, because the id is sanitised when printed.
    fields.bounded("source_id", problem.source_id.len(), REASON_MAX_BYTES, "bytes")?;

    let distinct_tiers: BTreeSet<Tier> = problem.tiers.iter().map(|(tier, _)| *tier).collect();
    if distinct_tiers.len() < problem.tiers.len() {
        let got = format!("{:?}", problem.tiers);
        return Err(fields.refuse("tiers", "each tier once", got));
    }

    let cases: u64 = problem.tiers.iter().map(|(_, count)| u64::from(*count)).sum();
    if cases > CASES_MAX as u64 {
        return Err(fields.refuse("tiers", format!("at most {CASES_MAX} cases"), cases));
    }
    if problem.tests.is_some() != (cases > 0) {
        let expected = "a digest exactly if `tiers` counts cases";
        let got = problem
            .tests
            .map_or_else(|| "none".to_owned(), |digest| digest.to_string());
        return Err(fields.refuse("tests", expected, got));
    }

    // Validate the prompt the same way that workers do.
    let prompt = problem.completion.clone().map(v1::CompletionPrompt::from);
    fields.optional::<_, CompletionPrompt>("completion", prompt)?;

    if let Some(entry_point) = problem.task.entry_point() {
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
        if entry_point.is_empty() || entry_point.len() > NAME_MAX_BYTES || !entry_point.chars().all(is_part) {
            let got = format!("`{}`", entry_point.escape_debug());
            return Err(fields.refuse("entry_point", "the name of a function", got));
        }
    }
    Ok(())
}

/// Checks that a number is in a range.
pub(super) fn in_range<T: PartialOrd + Display>(
    fields: FieldReader,
    field: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<(), WireError> {
    if range.contains(&value) {
        return Ok(());
    }

    let expected = format!("{} to {}", range.start(), range.end());
    Err(fields.refuse(field, expected, value))
}

fn entries(field: &str, count: usize, most: usize) -> Result<(), WireError> {
    SPEC.bounded(field, count, most, "entries")
}

/// Checks that a name is non-empty and has no control characters.
fn plain_name(field: &str, text: &str) -> Result<(), WireError> {
    if text.is_empty() {
        return Err(SPEC.refuse(field, "a name", "none"));
    }
    plain_text(field, text, NAME_MAX_BYTES)
}

fn plain_text(field: &str, text: &str, bytes_max: usize) -> Result<(), WireError> {
    SPEC.bounded(field, text.len(), bytes_max, "bytes")?;
    if text.chars().any(char::is_control) {
        let got = format!("`{}`", text.escape_debug());
        return Err(SPEC.refuse(field, "a text without control characters", got));
    }
    Ok(())
}

/// Returns the set of blobs that a run needs.
pub fn blobs_of(spec: &RunSpec) -> BTreeSet<Digest> {
    let mut blobs = BTreeSet::new();
    for problem in &spec.problems {
        let digests = [
            Some(problem.statement),
            problem.session_changes().prompts,
            problem.tests,
            problem.public_cases,
            problem.reference,
            problem.recording,
            problem.task.harness().copied(),
            problem.given.as_ref().and_then(|given| given.program),
        ];
        blobs.extend(digests.into_iter().flatten());
        if let Some(prompt) = &problem.completion {
            blobs.extend(prompt.blobs());
        }
        if let Some(parts) = &problem.parts {
            blobs.extend([parts.question, parts.starter_code]);
        }
    }

    blobs.extend(spec.prompt_set);
    if let Some(version) = &spec.method_version {
        blobs.extend(version.earlier_replies.values());
    }
    blobs.extend(spec.comparators().filter_map(Comparator::checker));
    blobs
}

#[cfg(test)]
mod tests;
