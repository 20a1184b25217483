//! The problem package format of ICPC and Kattis, in its legacy version and in that of 2025-09.
//!
//! The specification is at <https://www.kattis.com/problem-package-format>. Where the legacy one is vague, this follows
//! `problemtools`.

mod groups;

use roundhouse_proto::package::{KattisFlags, OUTPUT_BYTES_MAX, Validator, ValidatorConvention};
use roundhouse_proto::run::benchmark::PackageFormat;
use roundhouse_text::quote::quoted;
use serde_json::Value;

use self::groups::TestReader;
use super::Refusal;
use super::description::{Description, Surroundings, number, program, text, time_ms, unsupported, words};
use super::files::PackageFiles;
use super::submissions::LimitDerivation;

pub(super) const MANIFEST: &str = "problem.yaml";
/// The limits that the specification calls typical, in MiB.
const MEMORY_MIB: f64 = 2_048.0;
const OUTPUT_MIB: f64 = 8.0;
const MIB: f64 = 1_048_576.0;
/// The maximum number of constants, with their variants.
const CONSTANTS_MAX: usize = 1_000;
/// The maximum size of a statement with its samples, in bytes.
const STATEMENT_BYTES_MAX: usize = 4 << 20;

pub(super) fn read(files: &mut PackageFiles, around: Surroundings<'_>) -> Result<Description, Refusal> {
    let keys = files.yaml(MANIFEST)?;
    let is_legacy = match text(&keys["problem_format_version"]).as_deref() {
        None | Some("legacy" | "legacy-icpc") => true,
        Some("2025-09" | "2025-09-draft" | "2023-07" | "2023-07-draft") => false,
        Some(other) => return Err(unsupported(&format!("the format version {}", quoted(other)))),
    };
    let kinds = [words(&keys["type"]), words(&keys["validation"])].concat();
    let known = [
        "pass-fail",
        "scoring",
        "interactive",
        "default",
        "custom",
        "score",
    ];
    if let Some(other) = kinds.iter().find(|kind| !known.contains(&kind.as_str())) {
        return Err(unsupported(&format!("the type {}", quoted(other))));
    }
    let is = |kind: &str| kinds.iter().any(|it| it == kind);
    for (directory, feature) in [
        ("include", "code that is added to submissions (`include/`)"),
        ("static_validator", "a static validator"),
    ] {
        if files.below(directory).next().is_some() {
            return Err(unsupported(feature));
        }
    }
    if ["grading", "scoring"]
        .iter()
        .any(|key| keys[key]["objective"] == "min")
    {
        return Err("its score is minimised".to_owned());
    }
    files.constants = constants(&keys["constants"])?;
    let files = &*files;

    let own = Vec::from_iter(
        files
            .below("output_validator")
            .chain(files.below("output_validators")),
    );
    let validator = if is("custom") || is("interactive") || !is_legacy && !own.is_empty() {
        if own
            .iter()
            .any(|path| path.ends_with("/build") || path.ends_with("/run"))
        {
            return Err(unsupported("a validator with a `build` or `run` script"));
        }
        let convention = if is("score") {
            ValidatorConvention::KattisWithScore
        } else {
            ValidatorConvention::Kattis
        };
        Validator::Program(program(files, &own, (convention, is("interactive")), around)?)
    } else {
        Validator::Kattis
    };
    let reader = TestReader {
        files,
        is_scoring: is("scoring"),
        has_own_scores: is("score"),
        // The files of an interactive sample must not be shown to a contestant.
        has_public_samples: !is("interactive"),
        common_arguments: words(&keys["validator_flags"]),
        tests: Vec::new(),
    };
    let (tests, scoring) = if is_legacy {
        reader.legacy()?
    } else {
        reader.current()?
    };
    for test in tests.iter().filter(|_| validator == Validator::Kattis) {
        let flags = KattisFlags::parse(&test.test.arguments);
        flags.map_err(|flag| {
            format!(
                "the default validator's flag {} is unknown or lacks its number",
                quoted(flag)
            )
        })?;
    }

    let limits = &keys["limits"];
    let mib = |key, usual| Ok::<_, Refusal>((number(&limits[key], key)?.unwrap_or(usual) * MIB) as u64);
    let output_bytes = mib("output", OUTPUT_MIB)?;
    if output_bytes > OUTPUT_BYTES_MAX {
        return Err(format!("its output limit exceeds {} MiB", OUTPUT_BYTES_MAX >> 20));
    }
    Ok(Description {
        format: PackageFormat::Kattis,
        statement: statement(files, is("interactive"))?,
        time_limit_ms: stated_time_ms(files, &limits["time_limit"])?,
        memory_limit_bytes: Some(mib("memory", MEMORY_MIB)?),
        output_bytes,
        derivation: Some(LimitDerivation {
            multiplier: match is_legacy {
                true => number(&limits["time_multiplier"], "time_multiplier")?.unwrap_or(5.0),
                false => number(
                    &limits["time_multipliers"]["ac_to_time_limit"],
                    "ac_to_time_limit",
                )?
                .unwrap_or(2.0),
            },
            step_ms: match &limits["time_resolution"] {
                Value::Null => 1_000,
                seconds => time_ms(seconds, "time_resolution")?,
            },
            counts_wrong_programs: !is_legacy,
        }),
        validator,
        tests,
        scoring,
    })
}

/// Returns the time limit in `problem.yaml`, or else the one that DOMjudge adds to its exports.
fn stated_time_ms(files: &PackageFiles, seconds: &Value) -> Result<Option<u64>, Refusal> {
    const DOMJUDGE: &str = "domjudge-problem.ini";
    if !seconds.is_null() {
        return time_ms(seconds, "time_limit").map(Some);
    }
    let settings = files
        .has(DOMJUDGE)
        .then(|| files.text(DOMJUDGE))
        .transpose()?
        .unwrap_or_default();
    let mut pairs = settings.lines().filter_map(|line| line.split_once('='));
    let seconds = pairs.find(|(key, _)| key.trim() == "timelimit");
    let seconds = seconds.map(|(_, value)| Value::from(value.trim().trim_matches(['\'', '"'])));
    seconds.map(|seconds| time_ms(&seconds, "timelimit")).transpose()
}

/// Returns each way to write a constant, with its value.
fn constants(keys: &Value) -> Result<Vec<(String, String)>, Refusal> {
    let mut all = Vec::new();
    for (name, value) in keys.as_object().into_iter().flatten() {
        let usual = value.get("value").unwrap_or(value);
        let variants = value
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| (format!("{name}.{key}"), value));
        for (name, value) in variants.chain([(name.clone(), usual), (format!("{name}.value"), usual)]) {
            let value = text(value).unwrap_or_default();
            all.extend(
                [format!("{{{{{name}}}}}"), format!("\\constant{{{name}}}")]
                    .map(|form| (form, value.clone())),
            );
        }
    }
    match all.len() <= 4 * CONSTANTS_MAX {
        true => Ok(all),
        false => Err(format!("it has more than {CONSTANTS_MAX} constants")),
    }
}

/// Returns the statement, in English if there is a choice, followed by the samples as a judge would show them.
fn statement(files: &PackageFiles, is_interactive: bool) -> Result<Option<String>, Refusal> {
    let rank = |path: &&str| match Vec::from_iter(path.split(['/', '.']))[1..] {
        ["problem", "md" | "tex"] | ["problem", "en", "md" | "tex"] => Some(0),
        ["problem", language, "md" | "tex"] => Some(2 - u8::from(language.starts_with("en-"))),
        _ => None,
    };
    let all = files.below("statement").chain(files.below("problem_statement"));
    let Some(path) = all.filter(|path| rank(path).is_some()).min_by_key(rank) else {
        return Ok(None);
    };
    let mut statement = files.text(path)?.trim().to_owned();
    let ending = if is_interactive { ".interaction" } else { ".in" };
    for (number, base) in (1..).zip(
        files
            .below("data/sample")
            .filter_map(|path| path.strip_suffix(ending)),
    ) {
        let parts: &[(_, &[_])] = match is_interactive {
            true => &[(
                "interaction (`<` is what the program reads, `>` what it writes)",
                &["interaction"],
            )],
            false => &[
                ("input", &["in.statement", "in"]),
                ("output", &["ans.statement", "out", "ans"]),
            ],
        };
        for (heading, endings) in parts {
            let mut paths = endings.iter().map(|ending| format!("{base}.{ending}"));
            let shown = paths
                .find(|path| files.has(path))
                .map(|path| files.text(&path))
                .transpose()?;
            let shown = shown.unwrap_or_default();
            statement += &format!("\n\nSample {number}, {heading}:\n```\n{}\n```", shown.trim_end());
        }
        if statement.len() > STATEMENT_BYTES_MAX {
            return Err("its samples are too long for a statement".to_owned());
        }
    }
    Ok(Some(statement + "\n"))
}
