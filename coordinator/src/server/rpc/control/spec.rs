//! Parses and validates the specification of a submitted run.
//!
//! A valid specification has safe names, and all of its numbers and lengths are within bounds. It can therefore be
//! stored, sent to workers and written to files. Blob contents are not checked: a worker that cannot read a blob
//! reports an infrastructure error.
//!
//! This module finds unknown fields itself instead of using `serde_ignored`. That crate cannot look inside an untagged
//! enum such as the task type. The crate also reports unknown fields whose value is null, and a newer client may send
//! such fields.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;

use roundhouse_core::run::{ModelAt, PRIORITY_MAX, RunSpec};
use roundhouse_proto::run::benchmark::{DEPARTURES_MAX, SCORES_MAX};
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
const SPEC: FieldReader = FieldReader::of("RunSpec");

/// Parses a specification.
///
/// # Errors
/// Fails if the specification is invalid or has a field that this version does not know. The returned status identifies
/// the field.
pub(super) fn read(text: &[u8]) -> Result<RunSpec, Status> {
    let mut spec: RunSpec = serde_json::from_slice(text)
        .map_err(|error| cannot_read(&format!("{error}{}", near(text, error.column()))))?;
    let problems = std::mem::take(&mut spec.problems);
    let given: RawSpec = serde_json::from_slice(text).map_err(|error| cannot_read(&error.to_string()))?;
    let known = serde_json::to_value(&spec).map_err(|error| cannot_read(&error.to_string()))?;
    refuse_unknown("", &Value::Object(given.settings), &known).map_err(|why| cannot_read(&why))?;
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
        let given = Value::deserialize(deserializer)?;
        let problem = ProblemSpec::deserialize(&given).map_err(D::Error::custom)?;
        let known = serde_json::to_value(&problem).map_err(D::Error::custom)?;
        refuse_unknown("problems[]", &given, &known).map_err(D::Error::custom)?;
        Ok(Self)
    }
}

/// Compares the raw value at `path` with the value that this version parsed from it. Returns an error for the first
/// field that parsing ignored. Unknown fields are allowed if they are null.
fn refuse_unknown(path: &str, given: &Value, known: &Value) -> Result<(), String> {
    fn find(given: &Value, known: Option<&Value>) -> Option<String> {
        match given {
            Value::Null => None,
            Value::Object(fields) => fields.iter().find_map(|(name, value)| {
                let inner = find(value, known.and_then(|known| known.get(name)))?;
                Some(format!(".{name}{inner}"))
            }),
            Value::Array(values) => values.iter().enumerate().find_map(|(i, value)| {
                let inner = find(value, known.and_then(|known| known.get(i)))?;
                Some(format!("[]{inner}"))
            }),
            Value::Bool(_) | Value::Number(_) | Value::String(_) => known.is_none().then(String::new),
        }
    }
    match find(given, Some(known)) {
        None => Ok(()),
        Some(field) => {
            let field = format!("{path}{field}");
            let field = one_line(field.trim_start_matches('.'), NAME_MAX_BYTES);
            Err(format!("unknown field `{field}`"))
        }
    }
}

fn cannot_read(why: &str) -> Status {
    Status::failed_precondition(format!(
        "this coordinator ({}) cannot read the settings of the run: {why}\n\
         hint: use the same release for client and coordinator",
        roundhouse_proto::release::name()
    ))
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
    if let Some(source) = &spec.source {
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
    let rules = spec.data_set.rules();
    let departures = rules.departures.as_deref().unwrap_or_default();
    entries("data_set.benchmark.departures", departures.len(), DEPARTURES_MAX)?;
    let departures = departures
        .iter()
        .flat_map(|one| [&one.setting, &one.run, &one.protocol]);
    let days = rules
        .window
        .iter()
        .flat_map(|window| [&window.since, &window.until]);
    let names = [&rules.name, &rules.rules_of_variant, &rules.warning];
    entries("data_set.benchmark.faulty", rules.faulty.len(), PROBLEMS_MAX)?;
    let faults = rules
        .faulty
        .iter()
        .flat_map(|(id, fault)| [id, &fault.reason, &fault.source]);
    for text in names
        .into_iter()
        .flatten()
        .chain(days)
        .chain(departures)
        .chain(faults)
    {
        plain_text("data_set.benchmark", text, REASON_MAX_BYTES)?;
    }
    entries("data_set.benchmark.scores", rules.scores.len(), SCORES_MAX)?;
    for label in rules.scores.keys().chain(&rules.id_prefix) {
        plain_text("data_set.benchmark", label, NAME_MAX_BYTES)?;
    }
    if spec.problems.is_empty() {
        return Err(SPEC.refuse("problems", "at least one entry", 0));
    }
    let mut positions = BTreeSet::new();
    let mut names: BTreeSet<String> = name::RESERVED_NAMES.map(str::to_owned).into();
    for (i, problem) in spec.problems.iter().enumerate() {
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
    entries("categories", spec.categories.len(), PROBLEMS_MAX)?;
    for category in spec.categories.values() {
        entries("categories.tags", category.tags.len(), TAGS_MAX)?;
        for label in category.tags.iter().chain([&category.difficulty, &category.date]) {
            plain_text("categories", label, NAME_MAX_BYTES)?;
        }
    }
    if let Some(quarantine) = &spec.quarantine {
        check_quarantine(quarantine, positions)?;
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
    let each_once: BTreeSet<&Tier> = tiers.iter().collect();
    if tiers.is_empty() || each_once.len() < tiers.len() {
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
    check("wall_ms", limits.wall_ms, TEST_TIME_MAX_MS)?;
    check("memory_bytes", limits.memory_bytes, TEST_BYTES_MAX)?;
    check("output_bytes", limits.output_bytes, TEST_BYTES_MAX)?;
    check("processes", limits.processes.into(), TEST_PROCESSES_MAX.into())
}

fn check_problem(problem: &ProblemSpec) -> Result<(), WireError> {
    let fields = FieldReader::of("ProblemSpec");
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
    let each_once: BTreeSet<Tier> = problem.tiers.iter().map(|(tier, _)| *tier).collect();
    if each_once.len() < problem.tiers.len() {
        let got = format!("{:?}", problem.tiers);
        return Err(fields.refuse("tiers", "each tier once", got));
    }
    let cases: u64 = problem.tiers.iter().map(|(_, n)| u64::from(*n)).sum();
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
    match range.contains(&value) {
        true => Ok(()),
        false => Err(fields.refuse(field, format!("{} to {}", range.start(), range.end()), value)),
    }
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
pub(crate) fn blobs_of(spec: &RunSpec) -> BTreeSet<Digest> {
    let of_problem = |problem: &ProblemSpec| {
        [
            Some(problem.statement),
            problem.tests,
            problem.public_cases,
            problem.reference,
            problem.recording,
            problem.task.harness().copied(),
            problem.given.as_ref().map(|given| given.program),
        ]
    };
    let of_problems = spec.problems.iter().flat_map(of_problem).flatten();
    let checkers = spec.comparators().filter_map(Comparator::checker);
    let prompts = spec.problems.iter().flat_map(|problem| &problem.completion);
    of_problems
        .chain(prompts.flat_map(CompletionPrompt::blobs))
        .chain(spec.prompt_set)
        .chain(checkers)
        .collect()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::sync::Arc;

    use tonic::Code;

    use super::*;
    use roundhouse_proto::{LimitsRule, QuarantineReason, QuarantinedProblem};
    use roundhouse_tests::run_fixture::Fixture;

    fn good() -> RunSpec {
        Arc::unwrap_or_clone(Fixture::sample().run.spec)
    }

    fn text(spec: &RunSpec) -> String {
        serde_json::to_string(spec).unwrap()
    }

    fn quarantine(positions: &[u32]) -> Quarantine {
        let problem = |position: &u32| QuarantinedProblem {
            position: *position,
            reason: QuarantineReason::Unknown,
        };
        Quarantine {
            sha256: Digest::of(b"q"),
            problems: positions.iter().map(problem).collect(),
        }
    }

    /// Applies `change` to a valid specification and returns the resulting error.
    fn refusal(change: impl FnOnce(&mut RunSpec)) -> String {
        let mut spec = good();
        let run = spec.run;
        change(&mut spec);
        let Err(error) = check(&spec, run) else {
            panic!("the specification is valid");
        };
        error.to_string()
    }

    #[test]
    fn valid_specification_is_accepted() {
        let spec = good();
        let read = read(text(&spec).as_bytes()).unwrap();
        assert_eq!(read, spec);
        check(&read, spec.run).unwrap();
        let statements: BTreeSet<Digest> = spec.problems.iter().map(|problem| problem.statement).collect();
        assert!(blobs_of(&spec).is_superset(&statements));
    }

    #[test]
    fn all_evaluation_settings_are_accepted() {
        let mut spec = good();
        let program = Digest::of(b"a checker");
        spec.evaluation.comparator = Comparator::Checker { program };
        let time = TimeRule::Problem {
            factor_per_mille: FACTOR_MAX,
        };
        let memory = MemoryRule::Problem { floor_bytes: 1 };
        spec.evaluation.limits_rule = LimitsRule { time, memory };
        spec.quarantine = Some(quarantine(&[2, 1]));
        let read = read(text(&spec).as_bytes()).unwrap();
        assert_eq!(read, spec);
        check(&read, spec.run).unwrap();
        assert!(blobs_of(&spec).contains(&program) && !blobs_of(&good()).contains(&program));
    }

    #[test]
    fn older_release_rejects_newer_settings() {
        /// The parts of a specification, as older releases parse them.
        #[derive(Deserialize)]
        #[expect(dead_code, reason = "only whether they can be read matters")]
        struct Older {
            session: SessionSettings,
            prompts: std::collections::BTreeMap<String, Digest>,
        }
        let is_read_by_older = |spec: &RunSpec| serde_json::from_str::<Older>(&text(spec)).is_ok();
        assert!(is_read_by_older(&good()));
        let (mut base, mut system) = (good(), good());
        let (prompt, prefix) = (Digest::of(b"to continue"), Digest::of(b"prefix"));
        base.session.completion = Some(roundhouse_proto::Completion::default());
        base.problems[0].completion = Some(CompletionPrompt {
            prompt,
            prefix: Some(prefix),
            stop: Vec::new(),
        });
        system.prompts.insert("system".to_owned(), prompt);
        for spec in [&base, &system] {
            assert!(!is_read_by_older(spec));
            assert_eq!(read(text(spec).as_bytes()).unwrap(), *spec);
            check(spec, spec.run).unwrap();
        }
        assert!(blobs_of(&base).is_superset(&[prompt, prefix].into()));
        let newer = text(&base).replace("[\"completion\",", "[\"infill\",");
        assert!(
            read(newer.as_bytes())
                .unwrap_err()
                .message()
                .contains("unknown tag `infill`")
        );
        base.problems[0]
            .completion
            .as_mut()
            .unwrap()
            .stop
            .push(String::new());
        assert!(
            check(&base, base.run)
                .unwrap_err()
                .to_string()
                .contains("completion.stop[0]")
        );
    }

    #[test]
    fn specification_from_older_client_is_accepted() {
        let mut text = text(&good());
        for newer in [
            "\"lang\":\"zh\",",
            ",\"execution\":{\"start\":\"fast\",\"audit_per_mille\":10,\"reuse\":true}",
            ",\"limits_rule\":{\"time\":\"run\",\"memory\":\"run\"}",
            ",\"quarantine\":null",
        ] {
            assert!(text.contains(newer), "{newer} {text}");
            text = text.replacen(newer, "", 1);
        }
        assert_eq!(read(text.as_bytes()).unwrap(), good());
    }

    #[test]
    fn error_identifies_unparsable_field() {
        let good = text(&good());
        for (from, to, named) in [
            ("\"workers\":4", "\"workers\":\"four\"", "`workers\":\"four\"`"),
            ("\"workers\":4,", "", "missing field `workers`"),
            (
                "\"workers\":4",
                "\"workers\":4,\"budget\":{\"tokens\":1}",
                "`budget.tokens`",
            ),
            (
                "\"position\":1,",
                "\"position\":1,\"images\":[1],",
                "`problems[].images[]`",
            ),
            (
                "\"tester\":\"cases\"",
                "\"tester\":\"oracle\"",
                "unknown variant `oracle`",
            ),
        ] {
            assert!(good.contains(from), "{from}");
            let status = read(good.replacen(from, to, 1).as_bytes()).unwrap_err();
            assert_eq!(status.code(), Code::FailedPrecondition);
            let named = named.trim_matches('`');
            assert!(status.message().contains(named), "{to}: {}", status.message());
            assert!(status.message().contains("\nhint: "));
        }
        // An unknown field is ignored if it is null.
        let unset = good.replacen("\"workers\":4", "\"workers\":4,\"budget\":null", 1);
        assert!(read(unset.as_bytes()).is_ok());
        assert!(read(b"").is_err() && read(b"[]").is_err() && read(&[0xff]).is_err());
    }

    #[test]
    fn error_truncates_long_field_name() {
        let name = "x".repeat(1 << 20);
        let hostile = text(&good()).replacen(
            "\"workers\":4",
            &format!("\"workers\":4,\"{name}\":{{\"a\":1}}"),
            1,
        );
        let status = read(hostile.as_bytes()).unwrap_err();
        assert!(status.message().contains("`xxx") && status.message().len() < 1_000);
    }

    #[test]
    fn run_may_have_many_samples() {
        let mut spec = good();
        let sample = |position| ProblemSpec {
            position,
            name: format!("p{position}"),
            ..spec.problems[0].clone()
        };
        spec.problems = (1..=100_001).map(sample).collect();
        check(&spec, spec.run).unwrap();
    }

    #[test]
    fn error_identifies_invalid_field() {
        type Change = fn(&mut RunSpec);
        let changes: [(&str, Change); 30] = [
            ("`run`", |spec| spec.run = RunId(uuid::Uuid::from_u128(1))),
            ("`problems`", |spec| spec.problems.clear()),
            ("`problems[1].position`", |spec| spec.problems[1].position = 1),
            ("`problems[1].position`", |spec| spec.problems[1].position = 0),
            ("`problems[0].name`", |spec| {
                spec.problems[0].name = "../x".to_owned();
            }),
            ("`problems[0].name`", |spec| {
                spec.problems[0].name = ".state".to_owned();
            }),
            ("`problems[0].name`", |spec| {
                spec.problems[0].name = "a/b".to_owned();
            }),
            ("`problems[0].name`", |spec| {
                spec.problems[0].name = "Summary.JSON".to_owned();
            }),
            ("`problems[1].name`", |spec| {
                spec.problems[1].name = spec.problems[0].name.to_uppercase();
            }),
            ("`problems[0].source_id`", |spec| {
                spec.problems[0].source_id = "x".repeat(5_000);
            }),
            ("`problems[0].tiers`", |spec| {
                spec.problems[0].tiers = vec![(Tier::Public, u32::MAX), (Tier::Private, u32::MAX)];
            }),
            ("`problems[0].tiers`", |spec| {
                spec.problems[0].tiers = vec![(Tier::Public, 1), (Tier::Public, 1)];
            }),
            ("`problems[0].tests`", |spec| spec.problems[0].tiers.clear()),
            ("`problems[0].entry_point`", |spec| {
                spec.problems[0].task = roundhouse_proto::TaskType::function("f()\nimport os");
            }),
            ("`attempts_max`", |spec| spec.attempts_max = 0),
            ("`priority`", |spec| spec.priority = 101),
            ("`priority`", |spec| spec.priority = i8::MIN),
            ("`workers`", |spec| spec.workers = u32::MAX),
            ("`eval_workers`", |spec| spec.eval_workers = 1_000_000),
            ("`session.max_rounds`", |spec| spec.session.max_rounds = 0),
            ("`session.max_rounds`", |spec| spec.session.max_rounds = 65),
            ("`session.sampling.top_p`", |spec| {
                spec.session.sampling.top_p = Some(2.0);
            }),
            ("`session.model`", |spec| {
                spec.session.model = "a\u{1b}[2J".to_owned();
            }),
            ("`evaluation.tiers`", |spec| spec.evaluation.tiers.clear()),
            ("`evaluation.limits.cpu_ms`", |spec| {
                spec.evaluation.limits.cpu_ms = 0;
            }),
            ("`evaluation.execution.audit_per_mille`", |spec| {
                spec.evaluation.execution.audit_per_mille = 1_001;
            }),
            ("`evaluation.limits_rule.time.factor_per_mille`", |spec| {
                spec.evaluation.limits_rule.time = TimeRule::Problem { factor_per_mille: 0 };
            }),
            ("`evaluation.limits_rule.memory.floor_bytes`", |spec| {
                spec.evaluation.limits_rule.memory = MemoryRule::Problem { floor_bytes: 0 };
            }),
            ("`quarantine.problems[0].position`", |spec| {
                spec.quarantine = Some(quarantine(&[u32::MAX]));
            }),
            ("`quarantine.problems[1].position`", |spec| {
                spec.quarantine = Some(quarantine(&[1, 1]));
            }),
        ];
        for (field, change) in changes {
            let message = refusal(change);
            assert!(
                message.starts_with(&format!("field {field} of RunSpec: expected ")),
                "{message}"
            );
        }
    }
}
