//! The `config.yaml` of LightCPVerifier, as its source reads it (`src/problem_manager.js`).
//!
//! That judge ignores the scores of subtasks, and only passes or fails a program. Frontier-CS's fork of it averages the
//! shares that a checker gives to the tests.

use std::collections::BTreeSet;

use roundhouse_proto::package::scoring::{GroupPart, PointsRule, Scoring, TestGroup};
use roundhouse_proto::package::{Validator, ValidatorConvention};
use roundhouse_proto::run::benchmark::{PackageFormat, PackagePoints};
use roundhouse_text::quote::quoted;
use serde_json::Value;

use super::Refusal;
use super::description::{
    Description, Surroundings, TestFiles, add_test, number, plain_statement, program, text, time_ms,
    unsupported,
};
use super::files::PackageFiles;

pub(super) const MANIFEST: &str = "config.yaml";
const OUTPUT_BYTES: u64 = 128 << 20;
const FULL_MARKS: f64 = 100.0;

pub(super) fn read(files: &PackageFiles, around: Surroundings<'_>) -> Result<Description, Refusal> {
    let keys = files.yaml(MANIFEST)?;
    let or = |key: &str, usual: &str| text(&keys[key]).unwrap_or_else(|| usual.to_owned());
    let (is_interactive, source) = match or("type", "default").as_str() {
        "default" => (false, or("checker", "chk.cc")),
        "interactive" => (true, or("interactor", "interactor.cc")),
        other => return Err(unsupported(&format!("the type {}", quoted(other)))),
    };
    let (mut tests, mut limits, mut numbered_n) = (Vec::new(), BTreeSet::new(), 0);
    for subtask in keys["subtasks"].as_array().ok_or("`subtasks` is not a list")? {
        let mut add = |case: &Value, input: String, answer: String| {
            let limit = |names: [&str; 2]| {
                [case, subtask, &keys]
                    .iter()
                    .find_map(|it| names.iter().find_map(|key| text(&it[key])))
            };
            limits.insert((
                time(limit(["time_limit", "time"]).as_deref().unwrap_or("1s"))?,
                memory(limit(["memory_limit", "memory"]).as_deref().unwrap_or("256m"))?,
            ));
            let preferred = answer
                .strip_suffix(".out")
                .map(|base| format!("testdata/{base}.ans"));
            let answer = preferred
                .filter(|it| files.has(it))
                .unwrap_or_else(|| format!("testdata/{answer}"));
            add_test(
                &mut tests,
                TestFiles::hidden(&input, Some(format!("testdata/{input}")), Some(answer)),
            )
        };
        if let Some(cases_n) = number(&subtask["n_cases"], "n_cases")? {
            for _ in 0..cases_n as u64 {
                numbered_n += 1;
                let input = format!(
                    "{}{numbered_n}{}",
                    or("input_prefix", ""),
                    or("input_suffix", ".in")
                );
                let answer = format!(
                    "{}{numbered_n}{}",
                    or("output_prefix", ""),
                    or("output_suffix", ".ans")
                );
                add(&Value::Null, input, answer)?;
            }
            continue;
        }
        for case in subtask["cases"]
            .as_array()
            .ok_or("a subtask has neither `n_cases` nor `cases`")?
        {
            let (input, answer) = text(&case["input"])
                .zip(text(&case["output"]))
                .ok_or("a case lacks `input` or `output`")?;
            add(case, input, answer)?;
        }
    }
    if limits.len() > 1 {
        return Err(unsupported("different limits for some tests"));
    }
    let parts = (0..tests.len()).map(|case| GroupPart::Test {
        case,
        points: FULL_MARKS,
    });
    let root = TestGroup {
        parts: parts.collect(),
        points: PointsRule::Mean,
        ..TestGroup::default()
    };
    let (time_limit_ms, memory_limit_bytes) = limits.pop_first().unzip();
    Ok(Description {
        format: PackageFormat::LightCpVerifier,
        statement: plain_statement(files)?,
        time_limit_ms,
        memory_limit_bytes,
        output_bytes: OUTPUT_BYTES,
        derivation: None,
        validator: Validator::Program(program(
            files,
            &[&source],
            (ValidatorConvention::LightCpVerifier, is_interactive),
            around,
        )?),
        tests,
        scoring: (around.points == PackagePoints::Mean).then_some(Scoring {
            max: FULL_MARKS,
            root,
        }),
    })
}

/// Reads a time such as `2s` or `500ms`.
fn time(text: &str) -> Result<u64, Refusal> {
    let text = text.to_lowercase();
    let seconds = match (text.strip_suffix("ms"), text.strip_suffix('s')) {
        (Some(ms), _) => number(&ms.into(), "time")?.map(|ms| ms / 1_000.0),
        (None, Some(seconds)) => number(&seconds.into(), "time")?,
        (None, None) => {
            return Err(format!(
                "`time` is {}; expected a time such as `2s`",
                quoted(&text)
            ));
        }
    };
    time_ms(&seconds.into(), "time")
}

/// Reads an amount such as `256m`.
fn memory(text: &str) -> Result<u64, Refusal> {
    let text = text.to_lowercase();
    let mut units = [('k', 10), ('m', 20), ('g', 30)].into_iter();
    let (amount, shift) = units
        .find_map(|(unit, shift)| Some((text.strip_suffix(unit)?, shift)))
        .unwrap_or((&text, 0));
    Ok((number(&amount.into(), "memory")?.unwrap_or(0.0) * f64::from(1 << shift)) as u64)
}
