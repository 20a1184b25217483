//! The `init.yml` of DMOJ's judge, as its source reads it (`dmoj/problem.py`, `dmoj/judge.py`).
//!
//! A test inherits every key from its batch, and a batch from the file. The format has no limits for time or memory,
//! because DMOJ keeps them in its site's database.

use std::collections::BTreeSet;

use roundhouse_proto::package::scoring::{AcceptanceRule, GroupPart, PointsRule, Scoring, TestGroup};
use roundhouse_proto::package::{OUTPUT_BYTES_MAX, Tolerance, Validator, ValidatorConvention};
use roundhouse_proto::run::benchmark::PackageFormat;
use roundhouse_text::quote::quoted;
use serde_json::Value;

use super::Refusal;
use super::description::{
    Description, Surroundings, TESTS_MAX, TestFiles, add_test, number, plain_statement, program, text,
    too_many_tests, unsupported, words,
};
use super::files::PackageFiles;

pub(super) const MANIFEST: &str = "init.yml";
const OUTPUT_BYTES: f64 = 25_165_824.0;
/// The keys that change how a program is built, run or judged in a way that is not supported.
const UNSUPPORTED: [&str; 6] = [
    "custom_judge",
    "signature_grader",
    "generator",
    "symlinks",
    "file_io",
    "output_only",
];
/// DMOJ runs an interactor without an output buffer, so it need not flush.
const UNBUFFERED: &str =
    "\n#include <cstdio>\nstatic const int roundhouse_unbuffered = setvbuf(stdout, nullptr, _IONBF, 0);\n";

pub(super) fn read(files: &mut PackageFiles, around: Surroundings<'_>) -> Result<Description, Refusal> {
    let keys = files.yaml(MANIFEST)?;
    let cases = keys["test_cases"].as_array();
    let pretests = keys["pretest_test_cases"]
        .as_array()
        .map_or(&[][..], Vec::as_slice);
    let (mut tests, mut root, mut checker) = (Vec::new(), TestGroup::default(), None);
    // For each batch, the tests on which its verdict depends.
    let mut batches: Vec<BTreeSet<usize>> = Vec::new();
    // After a failed test without points, DMOJ judges no further.
    let (mut gates, mut required_n) = (BTreeSet::new(), 0);
    for (index, case) in pretests.iter().chain(cases.into_iter().flatten()).enumerate() {
        let batch = case["batched"].as_array();
        let mut requires = gates.clone();
        for dependency in words(&case["dependencies"]).iter().filter(|_| batch.is_some()) {
            let earlier = dependency
                .parse::<usize>()
                .ok()
                .and_then(|n| batches.get(n.checked_sub(1)?));
            requires.extend(earlier.ok_or("`dependencies` names no earlier batch")?);
        }
        let mut group = TestGroup {
            points: PointsRule::Min,
            accepts: AcceptanceRule::All,
            stops_at_rejection: true,
            requires: requires.iter().copied().collect(),
            ..TestGroup::default()
        };
        required_n += requires.len();
        if required_n > 10 * TESTS_MAX {
            return Err(too_many_tests());
        }
        for test in batch.map_or(std::slice::from_ref(case), Vec::as_slice) {
            let get = |key: &str| {
                [test, case, &keys]
                    .into_iter()
                    .find_map(|it| it.get(key))
                    .unwrap_or(&Value::Null)
            };
            let is_set = |key: &&&str| !matches!(get(key), Value::Null | Value::Bool(false));
            if let Some(key) = UNSUPPORTED.iter().find(is_set) {
                return Err(unsupported(&format!("`{key}`")));
            }
            if *checker.get_or_insert_with(|| get("checker").clone()) != *get("checker") {
                return Err(unsupported("a different `checker` for some tests"));
            }
            let (input, answer) = (text(get("in")), text(get("out")));
            let name = input.clone().ok_or("a test has no `in`")?;
            let files = TestFiles {
                mends_lines: get("binary_data") != true,
                ..TestFiles::hidden(&name, input, answer)
            };
            let case = add_test(&mut tests, files)?;
            let points = number(get("points"), "points")?.unwrap_or(1.0) * f64::from(index >= pretests.len());
            gates.extend((points == 0.0).then_some(case));
            requires.insert(case);
            group.parts.push(GroupPart::Test { case, points });
        }
        batches.extend(batch.map(|_| requires));
        root.parts.push(GroupPart::Group(group));
    }
    if cases.is_none() {
        return Err(unsupported("a pattern instead of a list in `test_cases`"));
    }
    if let Some(archive) = text(&keys["archive"]) {
        files.add_archive(&archive)?;
    }
    let validator = match &keys["interactive"] {
        Value::Null => validator(files, &checker.unwrap_or_default(), around)?,
        _ if keys["unbuffered"] == true => {
            return Err(unsupported("`unbuffered`, so that programs need not flush"));
        }
        interactor => bridged(files, interactor, true, around)?,
    };
    let output_bytes = number(&keys["output_limit_length"], "output_limit_length")?.unwrap_or(OUTPUT_BYTES);
    Ok(Description {
        format: PackageFormat::Dmoj,
        statement: plain_statement(files)?,
        time_limit_ms: None,
        memory_limit_bytes: None,
        output_bytes: OUTPUT_BYTES_MAX.min(output_bytes as u64),
        derivation: None,
        validator,
        tests,
        scoring: Some(Scoring {
            max: root.best_points(),
            root,
        }),
    })
}

fn validator(files: &PackageFiles, checker: &Value, around: Surroundings<'_>) -> Result<Validator, Refusal> {
    let (name, arguments) = (text(checker.get("name").unwrap_or(checker)), &checker["args"]);
    let floats = |mode: &str| {
        let bound = Some(
            10_f64.powf(
                -number(&arguments["precision"], "precision")?
                    .unwrap_or(6.0)
                    .trunc(),
            ),
        );
        let [absolute, relative] = match mode {
            "default" => [bound, bound],
            "absolute" => [bound, None],
            "relative" => [None, bound],
            other => return Err(unsupported(&format!("the `error_mode` {}", quoted(other)))),
        };
        Ok(Validator::DmojFloats(Tolerance { absolute, relative }))
    };
    match name.as_deref().unwrap_or("standard") {
        "standard" => Ok(Validator::DmojStandard),
        "identical" => Ok(Validator::Identical),
        "floats" => floats(arguments["error_mode"].as_str().unwrap_or("default")),
        "floatsabs" => floats("absolute"),
        "floatsrel" => floats("relative"),
        "bridged" => bridged(files, arguments, false, around),
        other => Err(unsupported(&format!("the checker {}", quoted(other)))),
    }
}

/// Reads a checker or an interactor that is a program of its own.
fn bridged(
    files: &PackageFiles,
    keys: &Value,
    is_interactive: bool,
    around: Surroundings<'_>,
) -> Result<Validator, Refusal> {
    let convention = match text(&keys["type"]).as_deref() {
        None | Some("default") => ValidatorConvention::Dmoj,
        Some("testlib") => ValidatorConvention::DmojTestlib,
        Some(other) => return Err(unsupported(&format!("a checker of the type {}", quoted(other)))),
    };
    let is_harmless = |flag: &String| flag.starts_with("-O") || flag.starts_with("-std=");
    if !keys["args_format_string"].is_null() || !words(&keys["flags"]).iter().all(is_harmless) {
        return Err(unsupported("`args_format_string` or `flags` for its checker"));
    }
    let paths = words(&keys["files"]);
    let paths = Vec::from_iter(paths.iter().map(String::as_str));
    let mut program = program(files, &paths, (convention, is_interactive), around)?;
    match (is_interactive, program.is_cpp) {
        (true, true) => program.source += UNBUFFERED,
        (true, false) => return Err(unsupported("an interactor in Python")),
        (false, _) => {}
    }
    Ok(Validator::Program(program))
}
