//! Tests of built-in and user-defined benchmark directories, including invalid ones.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::error::Error as _;
use std::fs;

use roundhouse_proto::{Comparator, Problem, Tier};
use serde_json::json;
use strum::VariantArray;
use tempfile::TempDir;

use super::*;
use crate::RowPurpose;
use crate::UnpackedProblem;
use crate::error::RowError;
use crate::parse::parse;
use crate::rows::InflationBudget;
use crate::value::RowValue;

const FIELDS: &str = "[fields]\nid = 'id'\nstatement = 'text'\n";
const PAIRS: &str = "[[tests]]\nfield = 'tests'\n";

fn directory(files: &[(&str, &[u8])]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    directory
}

/// Returns the error message for an invalid benchmark directory, with the directory's path removed.
fn error_of(directory: &TempDir) -> String {
    let error = Benchmark::read(directory.path()).unwrap_err();
    let source = error.source().map(|source| format!(": {source}"));
    let text = format!("{error}{}", source.unwrap_or_default());
    text.replace(&format!("{}/", directory.path().display()), "")
}

/// Reads a row with the id `a` and the given extra fields, using a benchmark with this manifest.
fn row(manifest: &str, fields: &str) -> Result<Problem, RowError> {
    Ok(unpacked(manifest, fields)?.problem)
}

fn unpacked(manifest: &str, fields: &str) -> Result<UnpackedProblem, RowError> {
    let benchmark = Benchmark::read(directory(&[(MANIFEST, manifest.as_bytes())]).path()).unwrap();
    let Ok(RowValue::Object(row)) = parse(&format!(r#"{{"id": "a", "text": "t", {fields}}}"#)) else {
        panic!("{fields}")
    };
    let layout = LayoutChoice {
        benchmark: Some(&benchmark),
        ..LayoutChoice::default()
    }
    .layout_of(&row)
    .unwrap();
    layout.read(row, 1, RowPurpose::Score, &mut InflationBudget::new(u64::MAX))
}

fn cases(row: &Problem) -> serde_json::Value {
    let text = |bytes| std::str::from_utf8(bytes).unwrap();
    let cases = row.tests.cases.iter();
    cases
        .map(|case| json!([case.tier, text(&case.input), text(&case.expected)]))
        .collect()
}

#[test]
fn built_in_benchmarks_load_from_directories() {
    assert!(Benchmark::built_in().count() >= 8);
    for built_in in Benchmark::built_in() {
        let files = built_in.files().iter();
        let files = Vec::from_iter(files.map(|(name, text)| (name.as_str(), text.as_bytes())));
        let copy = Benchmark::read(directory(&files).path()).unwrap();
        assert_eq!((&copy.title, copy.files()), (&built_in.title, built_in.files()));
    }
}

#[test]
fn outlines_agree_with_their_benchmarks() {
    let outlines = BenchmarkOutline::all();
    assert_eq!(outlines.len(), Benchmark::built_in().count());

    for outline in outlines {
        let benchmark = outline.benchmark();
        let layouts = benchmark.layouts();
        let outlined_rules = outline.rules.iter().map(Option::as_ref);
        let built_rules = layouts.iter().map(|layout| layout.recognize.as_ref());
        let describe = |rule: Option<&recognition::Recognition>| {
            rule.map(|rule| (rule.priority, rule.when.names().collect::<Vec<_>>().join(" ")))
        };

        assert!(
            outlined_rules.map(describe).eq(built_rules.map(describe)),
            "{}",
            benchmark.name
        );
        assert_eq!(outline.tests.len(), layouts[0].mapping.tests.len());
        assert_eq!(Benchmark::titled(&benchmark.title).unwrap().name, benchmark.name);
    }
}

#[test]
fn faults_are_found_by_id_within_their_variant() {
    let is_faulty = |name, variant, id| Benchmark::named(name).unwrap().fault_of(variant, id).is_some();
    assert!(is_faulty("livecodebench", None, "abc311_c") && !is_faulty("livecodebench", None, "abc311_a"));
    assert!(is_faulty("mbpp+", Some("v0.2.0"), "Mbpp/16") && is_faulty("mbpp+", Some("hub"), "16"));
    assert_eq!(
        [Some("test"), Some("train"), None].map(|variant| is_faulty("taco", variant, "5")),
        [true, false, false]
    );
}

#[test]
fn built_in_layouts_have_unique_priorities() {
    let layouts = Benchmark::built_in().flat_map(Benchmark::layouts);
    let layouts = layouts.filter(|layout| !layout.is_only_suggested());
    let mut priorities =
        Vec::from_iter(layouts.filter_map(|layout| Some(layout.recognize.as_ref()?.priority)));
    priorities.sort_unstable();
    assert!(
        priorities.windows(2).all(|pair| pair[0] < pair[1]),
        "{priorities:?}"
    );
}

#[test]
fn manifest_error_reports_line_and_key() {
    let valid = format!("{FIELDS}{PAIRS}");
    let judging = |line: &str| format!("{valid}[judging]\n{line}\n");
    for (manifest, expected) in [
        (
            format!("titel = 'a'\n{valid}"),
            "line 1, key `titel`: unknown key `titel`, expected one of `title`,",
        ),
        (
            format!("title = 1\n{valid}"),
            "line 1, key `title`: invalid type: integer `1`, expected a string",
        ),
        (
            format!("title = \"a\\nb\"\n{valid}"),
            "line 1, key `title`: expected a name of 1 to 100 bytes on one line",
        ),
        (format!("title = 'a\n{valid}"), "line 1, key `title`: "),
        (FIELDS.to_owned(), "line 1: missing key `tests`"),
        (
            format!("protocol = {{ temperature = 3 }}\n{valid}"),
            "line 1, key `protocol.temperature`: expected a number from 0 to 2",
        ),
        (
            format!("variants.a = {{ files = ['a'], protocol = {{ extraction = 'first' }} }}\n{valid}"),
            "line 1, key `variants.a.protocol.extraction`: expected `usual`, `last-block`",
        ),
        (
            format!("protocol = {{ method = 'self-repair', prompt = 'a' }}\n{valid}"),
            "line 1, key `protocol.prompt`: expected a method with one call",
        ),
        (
            format!("{PAIRS}[fields]\nid = 'id'\n"),
            "line 3, key `fields`: missing key `statement`",
        ),
        (
            format!("tests = []\n{FIELDS}"),
            "line 1, key `tests`: expected at least one entry",
        ),
        (
            format!("{valid}tier = 'hidden'\n"),
            "line 6, key `tests[0].tier`: unknown value `hidden`, expected one of",
        ),
        (
            format!("{valid}{PAIRS}"),
            "line 6, key `tests[1]`: another entry has the field `tests` too",
        ),
        (
            format!("{valid}each = 'a'\n"),
            "line 4, key `tests[0]`: expected `field` or `each`, not both",
        ),
        (
            format!("{FIELDS}[[tests]]\ncode = 'a'\n"),
            "line 1, key `fields`: missing key `function` or `language`, which",
        ),
        (
            format!("{FIELDS}solution = []\n{PAIRS}"),
            "line 4, key `fields.solution`: invalid length 0, expected a string",
        ),
        (
            format!("{FIELDS}solution = '{{{{ a'\n{PAIRS}"),
            "line 4, key `fields.solution`: unexpected end of input",
        ),
        (
            format!("{FIELDS}solution = 'a.j2'\n{PAIRS}"),
            "line 4, key `fields.solution`: read `a.j2`: No such file",
        ),
        (
            format!("{FIELDS}class = 'a.b'\n{PAIRS}"),
            "line 4, key `fields.class`: expected a Python identifier",
        ),
        (
            format!("{valid}[scores]\na = ['public']\n"),
            "line 7, key `scores.a`: no entry of `tests` has the tier `public`",
        ),
        (
            format!("{valid}[layouts.b]\n"),
            "line 6, key `layouts.b`: missing key `fields`",
        ),
        (
            judging("time_limit = '2h'"),
            "line 7, key `judging.time_limit`: expected a time of at most an hour",
        ),
        (
            judging("memory_limit = '2048GiB'"),
            "line 7, key `judging.memory_limit`: expected an amount from",
        ),
        (
            judging("comparator = 'checker:/a.py'"),
            "line 7, key `judging.comparator`: expected `code-contests`,",
        ),
        (
            judging("call = '{{ args }}'"),
            "line 7, key `judging.call`: unknown variable `args`; expected `arguments`",
        ),
        (
            judging("usual_packages = ['a; b']"),
            "line 7, key `judging.usual_packages[0]`: expected a Python identifier",
        ),
        (
            judging("call = 'candidate({{ arguments }}) == {{ expected }}'"),
            "line 7, key `judging.call`: expected a test that",
        ),
        (
            judging("network = true"),
            "line 7, key `judging.network`: unknown key `network`",
        ),
    ] {
        let error = error_of(&directory(&[(MANIFEST, manifest.as_bytes())]));
        assert!(
            error.starts_with(&format!("`benchmark.toml`, {expected}")),
            "{manifest}\n{error}"
        );
    }
    assert!(error_of(&directory(&[])).starts_with("read `benchmark.toml`: No such file"));
}

#[test]
fn template_error_reports_file_and_line() {
    let manifest = format!("{}{PAIRS}", FIELDS.replace("'text'", "'p.j2'"));
    let error = error_of(&directory(&[
        (MANIFEST, manifest.as_bytes()),
        ("p.j2", b"a\n{% iff b %}"),
    ]));
    let expected = "`benchmark.toml`, line 3, key `fields.statement`: unknown statement iff (`p.j2`, line 2)";
    assert_eq!(error, expected);
}

#[test]
fn files_outside_directory_are_rejected() {
    let other = directory(&[("secret.py", b"KEY = 1")]);
    let secret = other.path().join("secret.py");
    let relative = format!("../{}/secret.py", other.path().file_name().unwrap().display());
    for name in [secret.to_str().unwrap(), &relative, "link.py"] {
        let manifest = format!("{FIELDS}{PAIRS}[judging]\nharness = '{name}'\n");
        let own = directory(&[(MANIFEST, manifest.as_bytes())]);
        std::os::unix::fs::symlink(&secret, own.path().join("link.py")).unwrap();
        assert!(
            error_of(&own).ends_with(": it is outside the benchmark's directory"),
            "{name}"
        );
    }
}

#[test]
fn bom_crlf_and_utf16_are_accepted() {
    let manifest = format!("{FIELDS}{PAIRS}[judging]\nchecker = 'c.py'\n");
    let marked = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = Vec::from_iter(marked(&manifest).encode_utf16().flat_map(u16::to_le_bytes));
    let own = directory(&[(MANIFEST, &utf16), ("c.py", marked("a\nb\n").as_bytes())]);
    let benchmark = Benchmark::read(own.path()).unwrap();
    let program = roundhouse_proto::Digest::compute(b"a\nb\n");
    let expected = (Comparator::Checker { program }, "a\nb\n".to_owned());
    assert_eq!(benchmark.layouts()[0].checker, Some(expected));
}

#[test]
fn input_and_output_fields_are_configurable() {
    let expected = json!([["private", "1", "1.10"]]);
    for (entry, fields) in [
        (
            "field = 'a'\ninput = 'i'\noutput = 'o'",
            r#""a": [{"i": "1", "o": 1.10}]"#,
        ),
        (
            "field = 'a.b'",
            r#""a": "{\"b\": {\"inputs\": [1], \"outputs\": [\"1.10\"]}}""#,
        ),
        ("input = 'i'\noutput = 'o'", r#""i": ["1"], "o": ["1.10"]"#),
        ("input = 'a.i'\noutput = 'a.o'", r#""a": {"i": "1", "o": "1.10"}"#),
        (
            "input = 'i'\noutput = 'o'\n[[tests]]\ninput = 'x'\noutput = 'y'\noptional = true",
            r#""i": "1", "o": "1.10""#,
        ),
    ] {
        let row = row(&format!("{FIELDS}[[tests]]\n{entry}\n"), fields).unwrap();
        assert_eq!(cases(&row), expected, "{entry}");
    }
}

#[test]
fn code_tests_are_ordered_by_tier() {
    let manifest = format!(
        "{FIELDS}function = 'name'\n\
         [[tests]]\neach = 'pairs'\ncode = 'assert {{{{ function }}}}({{{{ item.x | python }}}}) == {{{{ item.y }}}}'\n\
         [[tests]]\neach = 'shown'\ntier = 'public'\n"
    );
    let fields = r#""name": "f", "shown": ["assert f(0)"], "pairs": [{"x": [1.10, null, "é"], "y": 99999999999999999999}]"#;
    let expected = json!([
        ["public", "assert f(0)", ""],
        [
            "private",
            r#"assert f([1.10, None, "\U000000e9"]) == 99999999999999999999"#,
            ""
        ]
    ]);
    assert_eq!(cases(&row(&manifest, fields).unwrap()), expected);
}

#[test]
fn templates_can_slice_fields() {
    let manifest = format!("{}{PAIRS}", FIELDS.replace("'text'", "'{{ long[:2] }}'"));
    assert_eq!(
        row(&manifest, r#""long": "abc", "tests": []"#).unwrap().statement,
        "ab"
    );
}

#[test]
fn rows_are_rejected_if_they_would_skew_scores() {
    let statement = |template: &str| format!("{}{PAIRS}", FIELDS.replace("text", template));
    let endless = "{% for a in range(99999) %}{% for b in range(99999) %}{% endfor %}{% endfor %}";
    for (manifest, expected) in [
        (statement("{{ txet }}"), "field `txet` is missing"),
        (statement("{{ nothing }}"), "field `nothing` is missing"),
        (
            statement("{{ tests }}"),
            "field `tests`: a list or an object cannot be printed as it is",
        ),
        (statement("{{ tests[0] }}"), "field `tests`: undefined value"),
        (
            format!("{FIELDS}{PAIRS}[[tests]]\nfield = 'nothing'\n"),
            "field `nothing`: expected tests, since its entry is not `optional`, found null",
        ),
        (
            statement(endless),
            "the template takes too many steps, or builds too much text",
        ),
        (
            format!("{FIELDS}{PAIRS}[[tests]]\nfield = 'hiden'\n"),
            "field `hiden` is missing",
        ),
        (
            format!("{FIELDS}function = 'nmae'\n{PAIRS}"),
            "field `nmae` is missing",
        ),
        (
            format!("{FIELDS}function = 'text'\n[[tests]]\ncode = 'check'\n"),
            "field `check`: expected a test that asserts something",
        ),
    ] {
        let fields = r#""tests": [], "nothing": null, "check": "def check(f):\n    assert f()\n""#;
        let error = row(&manifest, fields).err().unwrap().to_string();
        assert!(error.starts_with(expected), "{manifest}\n{error}");
    }
}

#[test]
fn score_requires_all_its_tiers() {
    let layout = &Benchmark::named("mbpp+").unwrap().layouts()[0];
    let names = |tiers: &[Tier]| Vec::from_iter(layout.rules(tiers).scores.into_keys());
    assert_eq!(names(Tier::VARIANTS), ["base", "plus"]);
    assert_eq!(names(&[Tier::Public]), ["base"]);
}

#[test]
fn malformed_examples_are_refused() {
    let manifest = format!("variants.a = {{ files = ['a'], examples = 'e.toml' }}\n{FIELDS}{PAIRS}");
    for (text, expected) in [
        ("\na = 'f(1)'", "read `e.toml`, line 2: "),
        ("a = ['assert f(1)']", "expected only expressions"),
    ] {
        let error = error_of(&directory(&[
            (MANIFEST, manifest.as_bytes()),
            ("e.toml", text.as_bytes()),
        ]));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn templates_of_unscored_tests_have_all_variables() {
    let manifest = format!(
        "{FIELDS}function = 'text'\n[[tests]]\neach = 'hidden'\n\
         [[tests]]\neach = 'shown'\ntier = 'public'\nscored = false\n"
    ) + "code = 'assert {{ function }}({{ item }})  # {{ field }}'\n";

    let read = unpacked(&manifest, r#""hidden": ["assert t(1)"], "shown": ["2"]"#).unwrap();

    assert_eq!(read.unscored_tests, ["assert t(2)  # shown"]);
}
