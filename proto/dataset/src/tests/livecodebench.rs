//! Tests for LiveCodeBench rows.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;

pub(super) const PROGRAM: &str = r#"{"question_title":"Sum","question_content":"Add.","platform":"atcoder","question_id":"abc1_a","contest_date":"2023-05-13T00:00:00","starter_code":"","public_test_cases":"[{\"input\":\"1\\n\",\"output\":\"2\\n\",\"testtype\":\"stdin\"}]","private_test_cases":"[]","metadata":"{}"}"#;
pub(super) const METHOD: &str = r#"{"question_content":"Add one.","question_id":"77","contest_date":"2024-01-01","starter_code":"class Solution:\n    def f(self, x: int) -> int:\n        ","public_test_cases":"[{\"input\":\"[1]\\n2\",\"output\":\"2\",\"testtype\":\"functional\"}]","private_test_cases":"","metadata":"{\"func_name\":\"f\"}"}"#;

/// Compresses and base64-encodes a pickle, as in the published data set.
fn packed(pickle: &[u8]) -> String {
    let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(pickle).unwrap();
    STANDARD.encode(encoder.finish().unwrap())
}

fn pickled(text: &str) -> Vec<u8> {
    let length = u32::try_from(text.len()).unwrap().to_le_bytes();
    [b"\x80\x04X", &length[..], text.as_bytes(), b"\x94."].concat()
}

pub(super) fn with_private(tests: &str) -> String {
    PROGRAM.replace(
        r#""private_test_cases":"[]""#,
        &format!(r#""private_test_cases":"{}""#, packed(&pickled(tests))),
    )
}

#[test]
fn stdio_row_includes_packed_private_tests() {
    let row = with_private(r#"[{"input": "3\n", "output": "4\n", "testtype": "stdin"}]"#);
    let loaded = loaded(row.as_bytes()).unwrap();
    assert_eq!(
        loaded.problems,
        [problem(
            1,
            "abc1_a",
            "Add.",
            vec![
                case(Tier::Public, "1\n", "2\n"),
                case(Tier::Private, "3\n", "4\n")
            ]
        )]
    );
    assert_eq!(loaded.info.layout.title, "LiveCodeBench");
    assert_eq!(loaded.heads[0].date, "2023-05-13".parse().ok());
}

#[test]
fn method_arguments_are_read_one_per_line() {
    let loaded = loaded(METHOD.as_bytes()).unwrap();
    let problem = &loaded.problems[0];
    assert_eq!(problem.task.entry_point(), Some("Solution.f"));
    assert!(
        problem
            .statement
            .contains("\n\n```python\nclass Solution:\n    def f(self, x: int) -> int:\n```\n")
    );
    let code = std::str::from_utf8(&problem.tests.cases[0].input).unwrap();
    assert_eq!(code, "#: program\nassert candidate([1], 2) == 2\n");
    // Models see the test's line number in tracebacks, so recordings and cached answers depend on the harness's line
    // count.
    assert_eq!(problem.task.harness().unwrap().source().lines().count(), 8);
    assert!(packages::imported_by_tests(&loaded.problems).is_empty());
}

#[test]
fn method_tests_use_json_and_normalise_tuples() {
    let with = |input: &str, output: &str| {
        let row = METHOD
            .replace("[1]\\\\n2", input)
            .replace("\\\"2\\\"", &format!("\\\"{output}\\\""));
        let loaded = loaded(row.as_bytes()).unwrap();
        let code = String::from_utf8(loaded.problems[0].tests.cases[0].input.to_vec()).unwrap();
        roundhouse_proto::task::code_of(&code).to_owned()
    };
    assert_eq!(
        with("true", "[1, 2]"),
        "assert _result(candidate(True)) == [1, 2]\n"
    );
    let long = format!("[{}1]", "1, ".repeat(1_000));
    assert_eq!(
        with(&long, "1"),
        format!("assert candidate(*_value(\"[{long}]\")) == 1\n")
    );
    assert_eq!(
        with(&format!("{long}\\\\n2"), &long),
        format!("assert _result(candidate(*_value(\"[{long},2]\"))) == _value(\"{long}\")\n")
    );
}

#[test]
fn pickle_without_a_string_is_rejected() {
    let with = |private: &str| {
        let private = format!(r#""private_test_cases":"{private}""#);
        failure(
            PROGRAM
                .replace(r#""private_test_cases":"[]""#, &private)
                .as_bytes(),
        )
    };
    let start = "read problems from `FILE`, row 1 (line 1): field `private_test_cases`: expected JSON, or a pickled text of \
                 at most 512 MiB of JSON in zlib and base64, found ";
    for (private, found) in [
        (
            packed(b"cos\nsystem\n(S'true'\ntR."),
            "a pickle of something else than a text, which is never loaded (instruction 0x63 at byte 0)",
        ),
        (packed(b"\x80\x04X"), "a damaged pickle ("),
        (
            packed(b"\x80\x04X\xff\xff\xff\xff"),
            "a pickled text of 4294967295 bytes",
        ),
        (
            STANDARD.encode("plain"),
            "a damaged pickle (corrupt deflate stream)",
        ),
        ("####".to_owned(), "a text that is neither ("),
    ] {
        let text = with(&private);
        assert!(text.starts_with(&format!("{start}{found}")), "{text}");
    }
    assert_eq!(
        with(&packed(&pickled("[{]"))),
        "read problems from `FILE`, row 1 (line 1): field `private_test_cases` does not hold JSON, at line 1, column 3 of \
         its text: expected the name of a field in double quotes"
    );
}

#[test]
fn packed_tests_count_towards_size_limit() {
    let bounds = DataSetLimits {
        decoded_bytes_min: 100_000,
        expansion_max: 0,
        ..DataSetLimits::DEFAULT
    };
    let row = with_private(&" ".repeat(200_000));
    assert!(row.len() < 10_000);
    assert_eq!(
        failure_within(row.as_bytes(), bounds),
        "read problems from `FILE`, row 1 (line 1): its tests, with those of the rows before it, come to more bytes than a \
         data set may have"
    );
}

/// Returns a row whose only private test has `input`. It is large enough to be unpacked by another thread.
fn large_row(id: usize, input: &str) -> String {
    with_private(&format!(r#"[{{"input": "{input}", "output": ""}}]"#))
        .replace("abc1_a", &id.to_string())
        .replace("Add.", &"a".repeat(ahead::THREAD_BYTES_MIN))
}

/// An error with its row and line.
type PlacedError = (u32, Option<u64>, RowError);

/// Returns the size of each row's last input, or the row's error.
fn sizes_or_errors(bytes: &[u8], bounds: DataSetLimits) -> Vec<Result<usize, PlacedError>> {
    let file = TempDataFile::new(bytes);
    let loaded = listing::list_paths(&[file.path()], LayoutChoice::default(), bounds).unwrap();
    let outcome = |unpacked: Result<UnpackedProblem, _>| match unpacked {
        Ok(unpacked) => Ok(unpacked.problem.tests.cases.last().unwrap().input.len()),
        Err(DatasetError::Row { row, line, why, .. }) => Err((row, line, why)),
        Err(other) => panic!("{other}"),
    };
    loaded.unpack(&loaded.problems, &[]).map(outcome).collect()
}

#[test]
fn large_rows_and_their_errors_keep_row_order() {
    let (mut rows, mut expected) = (Vec::new(), Vec::new());
    for number in 1..=30_u32 {
        // The rows get faster to unpack, so later ones tend to finish first.
        let bytes = (31 - number as usize) * 10_000;
        let row = large_row(number as usize, &"1".repeat(bytes));
        let missing = RowError::Missing("public_test_cases[0].input".to_owned());
        let (row, outcome) = match number % 7 {
            3 | 4 => (
                row.replace("input", "other"),
                Err((number, Some(u64::from(number) * 2 - 1), missing)),
            ),
            5 => (PROGRAM.replace("abc1_a", &number.to_string()), Ok(2)),
            _ => (row, Ok(bytes)),
        };
        rows.push(row);
        expected.push(outcome);
    }
    let text = rows.join("\n\n").into_bytes();
    for file in [gzip(&text), text] {
        assert_eq!(sizes_or_errors(&file, DataSetLimits::DEFAULT), expected);
    }
}

#[test]
fn size_limit_counts_rows_in_order() {
    let bounds = DataSetLimits {
        decoded_bytes_min: 100_000,
        expansion_max: 0,
        ..DataSetLimits::DEFAULT
    };
    // The third row fits the limit alone. It reaches the limit before its JSON turns out to be broken.
    let inputs = [
        "1".repeat(60_000),
        "1".repeat(30_000),
        "\"".repeat(20_000),
        "1".to_owned(),
    ];
    let rows = Vec::from_iter(inputs.iter().enumerate().map(|(id, input)| large_row(id, input)));
    assert_eq!(
        sizes_or_errors(rows.join("\n").as_bytes(), bounds),
        [
            Ok(60_000),
            Ok(30_000),
            Err((3, Some(3), RowError::Inflated)),
            Ok(1)
        ]
    );
}
