//! Tests for the quirks of files written by Python, dataframe libraries and Windows.

use super::*;

const ROW: &str = r#"{"problem_id":"a","description":"d","all_test_cases":{"inputs":["1"],"outputs":["2"]}"#;

#[test]
fn oddities_in_unused_fields_are_ignored() {
    let long = "7".repeat(9_131);
    for odd in [
        "NaN",
        "[Infinity,-Infinity]",
        r#""\ud83d""#,
        &long,
        "1e999",
        r#"{"deep":[[[[[[[[[[]]]]]]]]]]}"#,
    ] {
        let row = format!("{ROW},\"rating\":{odd}}}");
        for file in [row.clone(), format!("[{row}]")] {
            let loaded = loaded(file.as_bytes()).unwrap();
            assert_eq!(
                loaded.problems,
                [problem(1, "a", "d", vec![case(Tier::Private, "1", "2")])]
            );
            assert_eq!(loaded.warnings, []);
        }
    }
}

#[test]
fn numeric_inputs_and_outputs_stay_verbatim() {
    let long = format!("-{}", "8".repeat(9_131));
    let row = format!(
        r#"{{"problem_id":0,"question":"q","input_output":"{{\"inputs\":[1,[2.50,\"x\"]],\"outputs\":[{long},[1e5]]}}"}}"#
    );
    assert_eq!(
        loaded(row.as_bytes()).unwrap().problems[0].tests.cases,
        [
            case(Tier::Private, "1", &long),
            case(Tier::Private, "2.50\nx", "1e5")
        ]
    );
}

#[test]
fn integral_floats_are_read_as_integers() {
    let row = r#"{"name":7.0,"description":"d","public_tests":[],"time_limit":{"seconds":2.0,"nanos":0.0},"memory_limit_bytes":256000000.0,"solutions":{"language":[3.0],"solution":["x"]}}"#;
    let loaded = loaded(row.as_bytes()).unwrap();
    let problem = &loaded.problems[0];
    assert_eq!(
        (
            &*problem.source_id,
            problem.time_limit_ms,
            problem.memory_limit_bytes
        ),
        ("7", Some(2_000), Some(256_000_000))
    );
    assert_eq!(problem.solutions, [program(0, "x")]);
}

#[test]
fn windows_encodings_and_line_endings_are_accepted() {
    let rows = [
        ROW.replace("\"d\"", "\"é \u{1f600}\"") + "}",
        ROW.replace("\"a\"", "\"b\"") + "}",
    ];
    let plain = loaded(rows.join("\n").as_bytes()).unwrap();
    assert_eq!(plain.problems.len(), 2);
    let utf16 = |text: &str, to_bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
        marked.encode_utf16().flat_map(to_bytes).collect()
    };
    for text in [
        rows.join("\r\n"),
        format!("\u{feff}{}\r\n\r\n \r\n", rows.join("\r\n\r\n")),
        format!("\u{feff}{}\n\u{feff}{}\n", rows[0], rows[1]),
        format!("\u{feff}[\r\n{}\r\n]\r\n", rows.join(",\r\n")),
    ] {
        for file in [
            text.clone().into_bytes(),
            utf16(&text, u16::to_le_bytes),
            utf16(&text, u16::to_be_bytes),
            gzip(&utf16(&text, u16::to_le_bytes)),
        ] {
            assert_eq!(loaded(&file).unwrap().problems, plain.problems, "{text:?}");
        }
    }
}

#[test]
fn damaged_or_unmarked_utf16_is_refused() {
    let rows = format!("{ROW}}}\n");
    let sheet = "task_id,text,test_list\n8,b,['assert f() == 2']\n";
    for text in [&rows, sheet] {
        let unmarked = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(
            failure(&unmarked),
            "read `FILE`: the text has zero bytes, like UTF-16 without a byte order mark: save the file as UTF-8"
        );

        let marked = [b"\xff\xfe", &unmarked[..]].concat();
        let cut = marked[..marked.len() - 1].to_vec();
        // The expected output `2` becomes half a pair of surrogates.
        let mut unpaired = marked.clone();
        let expected_at = marked.iter().position(|byte| *byte == b'2').unwrap();
        unpaired[expected_at + 1] = 0xd8;
        for damaged in [cut, gzip(&unpaired), unpaired] {
            assert_eq!(
                failure(&damaged),
                "read `FILE`: the UTF-16 text has a cut or damaged character, or U+FFFD: check the file, and save it \
                 as UTF-8"
            );
        }
    }
}

#[test]
fn function_arguments_can_be_json_lines() {
    let row = r#"{"problem_id":1,"question":"f","input_output":{"fn_name":"f","inputs":["[1]\n2"],"outputs":["[3]"]}}"#;
    let loaded = loaded(row.as_bytes()).unwrap();
    let code = std::str::from_utf8(&loaded.problems[0].tests.cases[0].input).unwrap();
    assert!(
        code.ends_with("\nassert candidate(*_arguments([[1], 2])) == _Expected([3])\n"),
        "{code}"
    );
    assert_eq!(
        failure(row.replace("[1]", "x").as_bytes()),
        "read problems from `FILE`, row 1 (line 1): field `input_output.inputs[0]`: expected a list of arguments, or one \
         JSON value in each line, found a text"
    );
}
