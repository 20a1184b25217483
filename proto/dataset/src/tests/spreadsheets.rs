//! Tests of CSV and TSV files, as spreadsheets save them.

use proptest::collection::vec;
use proptest::sample::select;
use roundhouse_tests::fuzz::fuzz;

use super::*;

const CLEAN: &str =
    "task_id,text,test_list\n007,\"Say \"\"é\"\",\nplease.\",['assert f() == 1']\n8,b,['assert f() == 2']\n";

fn problems_in(bytes: &[u8]) -> Vec<Problem> {
    loaded(bytes).unwrap().problems
}

#[test]
fn saved_variants_equal_the_clean_file() {
    let clean = problems_in(CLEAN.as_bytes());
    assert_eq!(clean[0].source_id, "007");
    assert!(clean[0].statement.starts_with("Say \"é\",\nplease."));
    let with = |delimiter: &str| {
        CLEAN
            .replace(',', delimiter)
            .replace(&format!("\"{delimiter}\n"), "\",\n")
    };
    let wide = |text: String| {
        Vec::from_iter(
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        )
    };
    for variant in [
        format!("\u{feff}{}", CLEAN.replace('\n', "\r\n")).into_bytes(),
        with(";").into_bytes(),
        wide(with("\t")),
        format!("{CLEAN},,\n\n,,").into_bytes(),
        CLEAN.trim_end().into(),
        gzip(CLEAN.as_bytes()),
    ] {
        assert_eq!(
            problems_in(&variant),
            clean,
            "{}",
            String::from_utf8_lossy(&variant)
        );
    }
}

#[test]
fn damage_is_named() {
    for (bytes, expected) in [
        (
            &b"task_id,text,test_list\n1,a,\"['assert"[..],
            "a quoted cell has no end",
        ),
        (
            b"task_id,text,test_list\n1,a\n",
            "expected 3 cells, as in the headings, found 2",
        ),
        (
            b"task_id,text,text\n1,a,b\n",
            "two columns have the heading `text`",
        ),
        (b"task_id,text,test_list\n1,caf\xe9,[]\n", "CSV UTF-8"),
        (b"PK\x03\x04\x14\x00[Content_Types].xml", "a workbook"),
    ] {
        assert!(failure(bytes).contains(expected), "{}", failure(bytes));
    }
}

#[test]
fn directory_takes_spreadsheets_only_without_other_data() {
    let directory = tempfile::tempdir().unwrap();
    let ids = || {
        Vec::from_iter(
            load_and_unpack(directory.path())
                .unwrap()
                .problems
                .into_iter()
                .map(|it| it.source_id),
        )
    };
    std::fs::write(directory.path().join("p.csv"), format!("sep=,\n{CLEAN}")).unwrap();
    assert_eq!(ids(), ["007", "8"]);
    let row = r#"{"task_id": 1, "text": "a", "test_list": ["assert f()"]}"#;
    std::fs::write(directory.path().join("q.jsonl"), row).unwrap();
    assert_eq!(ids(), ["1"]);
}

#[test]
fn no_text_causes_a_panic() {
    let pieces = select(&[
        "\"",
        ",",
        "\n",
        "\r",
        "\0end\0",
        "a",
        "\u{feff}",
        "['assert f()']",
    ]);
    fuzz(300, &vec(pieces, 0..20), |pieces| {
        let found = loaded(format!("task_id,text,test_list\n{}", pieces.concat()).as_bytes());
        assert!(found.map_or(0, |it| it.problems.len()) <= pieces.len());
    });
}
