//! Tests for loading data sets, using small files that each test writes.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod as_written;
mod directories;
mod drafts;
mod extended;
mod functions;
mod fuzz;
mod joined;
mod livecodebench;
mod parquet_file;
mod real_data;
mod separation;
mod sheet_layouts;
mod spreadsheets;
mod tables;
mod training;

use std::error::Error as _;
use std::io::Write as _;

use bytes::Bytes;
use roundhouse_proto::{Case, Language, Problem, Program, TaskType, TestSeparation, TestSet, Tier};

use super::*;

/// A file in a temporary directory. The directory is removed on drop.
struct TempDataFile {
    directory: tempfile::TempDir,
}

impl TempDataFile {
    fn new(bytes: &[u8]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("p"), bytes).unwrap();
        Self { directory }
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("p")
    }
}

/// A data set with all problems unpacked.
#[derive(Debug)]
struct UnpackedDataset {
    problems: Vec<Problem>,
    heads: Vec<ProblemHead>,
    warnings: Vec<RowWarning>,
    info: DatasetInfo,
}

impl UnpackedDataset {
    fn of(loaded: LoadedDataset) -> Result<Self, DatasetError> {
        let unpacked = loaded.unpack(&loaded.problems, &[Language::Python3]);
        let unpacked: Vec<UnpackedProblem> = unpacked.collect::<Result<_, _>>()?;
        Ok(Self {
            warnings: unpacked.iter().flat_map(UnpackedProblem::warnings).collect(),
            problems: unpacked.into_iter().map(|unpacked| unpacked.problem).collect(),
            heads: loaded.problems,
            info: loaded.info,
        })
    }
}

fn load_and_unpack(path: &Path) -> Result<UnpackedDataset, DatasetError> {
    load_and_unpack_within(path, DataSetLimits::DEFAULT)
}

fn load_and_unpack_within(path: &Path, bounds: DataSetLimits) -> Result<UnpackedDataset, DatasetError> {
    UnpackedDataset::of(listing::list_paths(
        &[path.to_owned()],
        LayoutChoice::default(),
        bounds,
    )?)
}

fn loaded(bytes: &[u8]) -> Result<UnpackedDataset, DatasetError> {
    load_and_unpack(&TempDataFile::new(bytes).path())
}

/// Formats the error together with its source.
fn described(error: &DatasetError) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

/// Returns the load error as formatted by [`described`], with the path replaced by `FILE`.
fn failure(bytes: &[u8]) -> String {
    failure_within(bytes, DataSetLimits::DEFAULT)
}

fn failure_within(bytes: &[u8], bounds: DataSetLimits) -> String {
    let file = TempDataFile::new(bytes);
    let error = load_and_unpack_within(&file.path(), bounds).unwrap_err();
    described(&error).replace(&file.path().display().to_string(), "FILE")
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    zstd::encode_all(bytes, 1).unwrap()
}

fn case(tier: Tier, input: &str, expected: &str) -> Case {
    Case {
        tier,
        input: Bytes::from(input.to_owned()),
        expected: Bytes::from(expected.to_owned()),
    }
}

fn program(index: u32, source: &str) -> Program {
    Program {
        index,
        language: Language::Python3,
        source: source.to_owned(),
    }
}

fn layout(benchmark: &str, index: usize) -> Arc<RowLayout> {
    Benchmark::named(benchmark).unwrap().layouts()[index].clone()
}

fn problem(position: u32, source_id: &str, statement: &str, cases: Vec<Case>) -> Problem {
    Problem {
        position,
        source_id: source_id.to_owned(),
        statement: statement.to_owned(),
        tests: TestSet { cases },
        time_limit_ms: None,
        memory_limit_bytes: None,
        solutions: Vec::new(),
        incorrect_solutions: Vec::new(),
        task: TaskType::Stdio,
    }
}

const CODE_CONTESTS: &str = r#"{"name":"1_A. Añadir","description":"Add.","public_tests":{"input":["1 2\n"],"output":["3\n"]},"private_tests":{"input":[],"output":[]},"generated_tests":{"input":["5 6","\n"],"output":["11",""]},"source":2,"solutions":{"language":[2,3,4,3],"solution":["int main(){}","print(3)","class A{}","print(4)"]},"incorrect_solutions":{"language":[1,3],"solution":["print 1","print(0)"]},"cf_tags":["math"],"time_limit":{"seconds":2,"nanos":500000000},"memory_limit_bytes":256000000}"#;

fn code_contests() -> Problem {
    Problem {
        time_limit_ms: Some(2_500),
        memory_limit_bytes: Some(256_000_000),
        solutions: vec![program(1, "print(3)"), program(3, "print(4)")],
        incorrect_solutions: vec![program(1, "print(0)")],
        ..problem(
            1,
            "1_A. Añadir",
            "Add.",
            vec![
                case(Tier::Public, "1 2\n", "3\n"),
                case(Tier::Generated, "5 6", "11"),
                case(Tier::Generated, "\n", ""),
            ],
        )
    }
}

#[test]
fn code_contests_preserves_bytes_and_program_indices() {
    let bytes = format!("{CODE_CONTESTS}\n").into_bytes();
    let loaded = loaded(&bytes).unwrap();
    assert_eq!(
        (loaded.problems, loaded.warnings),
        (vec![code_contests()], vec![])
    );
    assert_eq!(loaded.heads[0].category.as_ref().unwrap().tags, ["math"]);
    assert_eq!(
        loaded.info,
        DatasetInfo {
            layout: Benchmark::named("code_contests").unwrap().layouts()[0].clone(),
            language: None,
            container: ContainerFormat::JsonLines,
            compression: Compression::None,
            sha256: Digest::compute(&bytes),
            bytes: bytes.len() as u64,
            rows: 1,
        }
    );
}

#[test]
fn compression_changes_checksum_but_not_rows() {
    let two_members = [
        gzip(&CODE_CONTESTS.as_bytes()[..90]),
        gzip(&CODE_CONTESTS.as_bytes()[90..]),
    ]
    .concat();
    for (file, compression) in [
        (gzip(CODE_CONTESTS.as_bytes()), Compression::Gzip),
        (two_members, Compression::Gzip),
        (zstd(CODE_CONTESTS.as_bytes()), Compression::Zstd),
        (gzip(format!("[{CODE_CONTESTS}]").as_bytes()), Compression::Gzip),
    ] {
        let loaded = loaded(&file).unwrap();
        assert_eq!(loaded.problems, vec![code_contests()]);
        assert_eq!(loaded.info.compression, compression);
        assert_eq!(loaded.info.sha256, Digest::compute(&file));
    }
}

#[test]
fn test_objects_and_null_limits_are_accepted() {
    let row = r#"{"name":"a","description":"d","public_tests":[{"input":"1","output":"2"}],"private_tests":null,"time_limit":null,"memory_limit_bytes":0,"solutions":[{"language":"PYTHON3","solution":"x"},{"language":"CPP","solution":"y"}]}"#;
    assert_eq!(
        loaded(row.as_bytes()).unwrap().problems,
        vec![Problem {
            solutions: vec![program(0, "x")],
            ..problem(1, "a", "d", vec![case(Tier::Public, "1", "2")])
        }]
    );
}

#[test]
fn all_test_cases_are_loaded_as_private() {
    let rows = concat!(
        "\u{feff}",
        r#"{"problem_id":"p1","description":"d","all_test_cases":{"inputs":["1"],"outputs":["2\n"]}}"#,
        "\r\n\r\n",
        r#"{"problem_id":17,"description":"e","all_test_cases":"{\"inputs\":[\"3\"],\"outputs\":[\"4\"]}"}"#,
    );
    let loaded = loaded(rows.as_bytes()).unwrap();
    assert_eq!(
        loaded.problems,
        vec![
            problem(1, "p1", "d", vec![case(Tier::Private, "1", "2\n")]),
            problem(2, "17", "e", vec![case(Tier::Private, "3", "4")]),
        ]
    );
    assert_eq!(
        (&*loaded.info.layout.format, loaded.info.rows),
        ("all_test_cases", 2)
    );
}

#[test]
fn apps_rows_yield_stdio_and_function_tasks() {
    let rows = [
        r#"{"problem_id":0,"question":"q","solutions":"[\"print(1)\"]","input_output":"{\"inputs\":[\"1\",[\"2\",\"3\"]],\"outputs\":[\"4\",[\"5\"]]}"}"#,
        r#"{"problem_id":1,"question":"f","input_output":"{\"fn_name\":\"f\",\"inputs\":[[1]],\"outputs\":[2]}"}"#,
        r#"{"problem_id":2,"question":" ","solutions":"","input_output":""}"#,
    ];
    let mut loaded = loaded(format!("[{}]", rows.join(",\n")).as_bytes()).unwrap();
    let function = loaded.problems.remove(1);
    assert_eq!(function.task.entry_point(), Some("Solution.f"));
    let code = std::str::from_utf8(&function.tests.cases[0].input).unwrap();
    assert!(
        code.ends_with("\n#: program\nassert candidate(*_arguments([1])) == _Expected(2)\n"),
        "{code}"
    );
    assert_eq!(
        loaded.problems,
        vec![
            Problem {
                solutions: vec![program(0, "print(1)")],
                ..problem(
                    1,
                    "0",
                    "q",
                    vec![case(Tier::Private, "1", "4"), case(Tier::Private, "2\n3", "5")]
                )
            },
            problem(3, "2", " ", vec![]),
        ]
    );
    assert_eq!(
        loaded.warnings,
        vec![
            RowWarning::NoTests {
                row: 3,
                source_id: "2".to_owned()
            },
            RowWarning::EmptyStatement {
                row: 3,
                source_id: "2".to_owned()
            },
        ]
    );
    assert_eq!(
        loaded
            .warnings
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>(),
        [
            "row 3 (`2`) has no tests: it counts as FAIL with 0 %",
            "row 3 (`2`) has an empty statement",
        ]
    );
    assert_eq!(
        (loaded.info.container, loaded.info.rows),
        (ContainerFormat::JsonArray, 3)
    );
}

#[test]
fn apps_tests_are_assigned_to_tiers() {
    let row = r#"{"problem_id":"APPS/1","description":"d","hidden_tests":[{"input":"1","output":["2\n"]}],"public_tests":[{"input":"3","output":"4"}]}"#;
    assert_eq!(
        loaded(row.as_bytes()).unwrap().problems,
        vec![problem(
            1,
            "APPS/1",
            "d",
            vec![case(Tier::Public, "3", "4"), case(Tier::Private, "1", "2\n"),]
        )]
    );
}

#[test]
fn error_for_missing_file_includes_a_hint() {
    let directory = tempfile::tempdir().unwrap();
    let missing = load_and_unpack(&directory.path().join("x")).unwrap_err();
    assert_eq!(
        missing.to_string(),
        format!("there is no file `{}/x`", directory.path().display())
    );
    assert_eq!(
        missing.hint().unwrap(),
        "check the name, or use a benchmark of `coordinator dataset list`"
    );
}

#[test]
fn wrong_file_type_is_identified() {
    let cases: &[(&[u8], &str)] = &[
        (b"", "`FILE` is empty"),
        (b" \n\n", "`FILE` is empty"),
        (b"[]", "`FILE` has no rows"),
        (
            b"\n<!DOCTYPE html><p>404",
            "`FILE` is not a data set: it is an HTML or XML page, perhaps the error page of a failed download",
        ),
        (
            b"\x89PNG\r\n\x1a\n",
            "`FILE` is not a data set: it is a PNG image",
        ),
        (
            b"PK\x03\x04zzzz",
            "`FILE` is not a data set: it is a zip archive: unpack it first",
        ),
        (
            b"version https://git-lfs.github.com/spec/v1\n",
            "`FILE` is not a data set: it is a git-lfs pointer: the data itself was not downloaded",
        ),
        (
            b"name,tests\x1b[2J\n",
            "`FILE` is not a data set: it is text that starts with `name,tests\\u{1b}[2J\\n`",
        ),
        (
            b"\x00\x01\xff",
            "`FILE` is not a data set: it is binary data that starts with [00, 01, ff]",
        ),
        (
            br#"{"b":1,"a\u001b":2}"#,
            "`FILE` has rows of an unknown schema, with the fields `b`, `a\\u{1b}`; known are the rows of APPS, BigCodeBench, \
             CodeContests, CodeContests+, CRUXEval, HumanEval, HumanEval+, HumanEval-Infilling, HumanEvalPack, LeetCodeDataset, LiveCodeBench, \
             MBPP, MBPP+, MBPP-ET, MultiPL-E, TACO, Training set",
        ),
    ];
    for (bytes, expected) in cases {
        assert_eq!(&failure(bytes), expected);
    }
}

#[test]
fn row_error_identifies_the_line_and_field() {
    let good = r#"{"problem_id":"a","description":"d","all_test_cases":{"inputs":[],"outputs":[]}}"#;
    let row = |tests: &str| format!(r#"{{"problem_id":"b","description":"d","all_test_cases":{tests}}}"#);
    for (second, expected) in [
        (good.to_owned(), "its id `a` is that of row 1 too"),
        (
            "[1]".to_owned(),
            "expected an object with named fields, found a list",
        ),
        (
            "{\"problem_id\": nope}".to_owned(),
            "not JSON at column 16: expected a value",
        ),
        (
            "{\"problem_id\": \"b\"".to_owned(),
            "the row breaks off at column 18",
        ),
        (
            r#"{"problem_id":"b"}"#.to_owned(),
            "field `description` is missing",
        ),
        (
            r#"{"problem_id":" ","description":"d"}"#.to_owned(),
            "field `problem_id`: expected a text that is not empty, or a whole number, found an empty text",
        ),
        (
            r#"{"problem_id":"b","description":["d"]}"#.to_owned(),
            "field `description`: expected a text, found a list",
        ),
        (
            r#"{"problem_id":"b","description":"d"}"#.to_owned(),
            "field `all_test_cases` is missing",
        ),
        (
            row("7"),
            "field `all_test_cases`: expected an object with lists of inputs and outputs, or a list of objects with `input` and `output`, found a number",
        ),
        (
            row(r#"{"inputs":["1"]}"#),
            "field `all_test_cases.output` is missing",
        ),
        (
            row(r#"{"inputs":["1"],"outputs":"1"}"#),
            "field `all_test_cases.outputs`: expected a list, found a text",
        ),
        (
            row(r#"{"inputs":["1","2"],"outputs":["1"]}"#),
            "field `all_test_cases`: 2 inputs but 1 output",
        ),
        (
            row(r#"{"inputs":["1",null],"outputs":["1","2"]}"#),
            "field `all_test_cases.inputs[1]`: expected a text, a number, or a list of lines, found null",
        ),
        (
            row(r#"[{"input":"1"}]"#),
            "field `all_test_cases[0].output` is missing",
        ),
        (
            row(r#"[["1","2"]]"#),
            "field `all_test_cases[0]`: expected an object with `input` and `output`, found a list",
        ),
        (
            row(r#""{\n\"inputs\": oops""#),
            "field `all_test_cases` does not hold JSON, at line 2, column 11 of its text: expected a value",
        ),
    ] {
        let file = format!("{good}\n\n{second}\n");
        assert_eq!(
            failure(file.as_bytes()),
            format!("read problems from `FILE`, row 2 (line 3): {expected}")
        );
    }
}

#[test]
fn unneeded_fields_never_refuse_a_row() {
    let contest = r#""name":"a","description":"d","all_test_cases":{"inputs":["1"],"outputs":["1"]}"#;
    let function = r#""task_id":1,"text":"t","test_list":["assert f() == 1"]"#;
    let prompt =
        r#""task_id":1,"prompt":"def f():","entry_point":"f","test":"def check(candidate): candidate()""#;
    for (row, field, expected) in [
        (
            contest,
            r#""time_limit":{"seconds":-1}"#,
            "field `time_limit`: expected an object",
        ),
        (
            contest,
            r#""memory_limit_bytes":0.5"#,
            "field `memory_limit_bytes`: expected a whole number",
        ),
        (
            contest,
            r#""solutions":{"language":[3],"solution":[]}"#,
            "field `solutions`: 1 language but 0 solutions",
        ),
        (
            contest,
            r#""solutions":{"language":[2,3],"solution":["x",3]}"#,
            "field `solutions.solution[1]`: expected a program",
        ),
        (
            contest,
            r#""incorrect_solutions":"[\"x""#,
            "field `incorrect_solutions` does not hold JSON",
        ),
        (function, r#""code":[1]"#, "field `code`: expected a text"),
        (
            prompt,
            r#""canonical_solution":["x"]"#,
            "a list or an object cannot be printed",
        ),
    ] {
        let read = loaded(format!("{{{row},{field}}}").as_bytes()).unwrap();
        let warnings = Vec::from_iter(read.warnings.iter().map(ToString::to_string));
        assert!(
            matches!(&warnings[..], [only] if only.contains(expected)),
            "{warnings:?}"
        );
        assert_eq!(read.problems[0].tests.cases.len(), 1);
    }
}

#[test]
fn unreadable_date_refuses_only_a_date_range() {
    let row = r#"{"question_id":"q","question_content":"c","contest_date":"soon","starter_code":"","metadata":"{}",
        "public_test_cases":[{"input":"","output":"2","testtype":"stdin"}],"private_test_cases":"[]"}"#;
    let file = TempDataFile::new(format!("[{row}]").as_bytes());
    let listed = load(&[file.path()], None).unwrap();
    let mut selection = ProblemSelection::default();
    assert_eq!(select(&listed, &selection).unwrap().len(), 1);
    selection.since = Some(jiff::civil::date(2024, 1, 1));
    let refused = select(&listed, &selection);
    assert!(
        matches!(refused, Err(SelectionError::UnreadableDate { .. })),
        "{refused:?}"
    );
    assert_eq!(UnpackedDataset::of(listed).unwrap().warnings.len(), 1);
}

#[test]
fn all_rows_must_have_the_same_format() {
    let rows = r#"{"name":"a","description":"d","public_tests":[]}
{"name":"b","description":"d","tests":[]}"#;
    assert_eq!(
        failure(rows.as_bytes()),
        "read problems from `FILE`, row 2 (line 2): field `public_tests` is missing"
    );
}

#[test]
fn error_for_invalid_utf8_gives_field_and_offset() {
    let mut line = br#"{"problem_id":"a","description":"#.to_vec();
    line.extend(b"\"x\xffy\",\"all_test_cases\":[]}");
    assert_eq!(
        failure(&line),
        "read problems from `FILE`, row 1 (line 1): field `description`: byte 34 of the line is not UTF-8"
    );
    let array = [b"[".as_slice(), &line, b"]"].concat();
    assert_eq!(
        failure(&array),
        "read problems from `FILE`, row 1: byte 35 of the file is not UTF-8"
    );
}

#[test]
fn truncated_and_multiline_rows_fail_differently() {
    let cut = &CODE_CONTESTS.as_bytes()[..100];
    let file = TempDataFile::new(cut);
    let error = load_and_unpack(&file.path()).unwrap_err();
    assert_eq!(
        error.source().unwrap().to_string(),
        "the row breaks off at column 100"
    );
    assert!(
        error
            .hint()
            .unwrap()
            .starts_with("the end of the file is missing")
    );
    let file = TempDataFile::new(b"{\n  \"name\": \"a\"\n}\n{}\n");
    assert!(
        load_and_unpack(&file.path())
            .unwrap_err()
            .hint()
            .unwrap()
            .contains("one whole row in each line")
    );
    assert_eq!(
        failure(format!("[{CODE_CONTESTS},\n{{\"name\":").as_bytes()),
        "read problems from `FILE`, row 2: the row breaks off at line 2, column 8"
    );
    assert_eq!(
        failure(format!("[{CODE_CONTESTS}] x").as_bytes()),
        format!(
            "read problems from `FILE`, row 2: not JSON at line 1, column {}: expected nothing after the value",
            CODE_CONTESTS.chars().count() + 5
        )
    );
}

#[test]
fn truncated_and_corrupt_streams_fail_differently() {
    let long: String = (0..2_000)
        .map(|i| format!("{}\n", CODE_CONTESTS.replace("1_A", &format!("{i}_A"))))
        .collect();
    for (name, packed) in [("gzip", gzip(long.as_bytes())), ("zstd", zstd(long.as_bytes()))] {
        for length in [packed.len() - 1, packed.len() / 2] {
            assert_eq!(
                failure(&packed[..length]),
                format!("`FILE` is truncated: its {name} stream has no end"),
                "{length} of {} bytes",
                packed.len()
            );
        }
        let mut damaged = packed.clone();
        damaged[1_000..1_100].fill(0xa5);
        let text = failure(&damaged);
        assert!(
            text.starts_with(&format!("`FILE` is damaged: its {name} stream cannot be decoded")),
            "{text}"
        );
    }
    assert_eq!(
        failure(&[0x1f, 0x8b]),
        "`FILE` is truncated: its gzip stream has no end"
    );
}

#[test]
fn error_says_which_limit_was_exceeded() {
    let bounds = DataSetLimits {
        bytes_max: 4_000,
        rows_max: 2,
        expansion_max: 2,
        decoded_bytes_min: 3_000,
        row_bytes_max: 2_000,
        ..DataSetLimits::DEFAULT
    };
    assert_eq!(
        failure_within(&[b' '; 4_001], bounds),
        "with `FILE`, the data set is larger than 4000 bytes"
    );
    let spaces = vec![b' '; 100_000];
    for packed in [gzip(&spaces), zstd(&spaces)] {
        assert_eq!(
            failure_within(&packed, bounds),
            "`FILE` unpacks to more than 3000 bytes: it is damaged, or made to exhaust memory"
        );
    }
    let long = [b"{".as_slice(), &[b' '; 2_500]].concat();
    assert_eq!(
        failure_within(&long, bounds),
        "read problems from `FILE`, row 1 (line 1): the row is longer than 2000 bytes"
    );
    let rows: String = (0..3)
        .map(|i| format!("{{\"name\":\"{i}\",\"description\":\"d\",\"public_tests\":[]}}\n"))
        .collect();
    assert_eq!(
        failure_within(rows.as_bytes(), bounds),
        "with `FILE`, there are more than 2 rows"
    );
}

#[test]
fn endless_whitespace_is_rejected() {
    let bounds = DataSetLimits {
        space_bytes_max: 1_000,
        ..DataSetLimits::DEFAULT
    };
    for start in [
        String::new(),
        CODE_CONTESTS.to_owned(),
        format!("[{CODE_CONTESTS},"),
        "[{".to_owned(),
    ] {
        let pipe = std::io::Cursor::new(start.clone()).chain(std::io::repeat(b'\n'));
        let file = DataFile::from_stream(Path::new("FILE"), pipe, bounds).unwrap();
        assert_eq!(
            listing::list_file(file).unwrap_err().to_string(),
            "`FILE` has more than 1000 bytes of empty lines and white space between its values",
            "{start}"
        );
    }
}

#[test]
fn deep_nesting_fails_without_crashing() {
    let deep = format!("{{\"name\":{}", "[".repeat(100_000));
    assert_eq!(
        failure(deep.as_bytes()),
        "read problems from `FILE`, row 1 (line 1): not JSON at column 264: lists and objects lie too deep in each \
         other"
    );
}
