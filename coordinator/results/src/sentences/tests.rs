//! Checks that the message tables are consistent with each other, and that no Chinese text appears outside them.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::path::{Path, PathBuf};

use roundhouse_proto::{Notice, Remark};

use super::notes::notice_text;
use super::*;

/// The files that may contain Chinese text.
const TABLES: [&str; 15] = [
    "results/src/sentences/notes.rs",
    "results/src/sentences/diagnosis.rs",
    "results/src/sentences/test_caveats.rs",
    "results/src/sentences/warnings.rs",
    "results/src/sentences/workers.rs",
    "results/src/sentences/packages.rs",
    "results/src/sentences/rounds.rs",
    "results/src/sentences/retry.rs",
    "results/src/sentences/answered_by.rs",
    "results/src/sentences/comparisons.rs",
    "results/src/sentences/copies.rs",
    "results/src/sentences.rs",
    "results/src/sentences/failures.rs",
    "results/src/sentences/scores.rs",
    "results/src/sentences/pages.rs",
];

/// Whether `c` is a Chinese character or punctuation mark.
fn is_chinese(c: char) -> bool {
    matches!(c, '\u{2e80}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{fe30}'..='\u{fe4f}' | '\u{ff00}'..='\u{ffef}' | '\u{20000}'..='\u{3ffff}')
}

/// Returns every field of a table as `(name, sentence)`. Newly added fields are included automatically.
fn fields(texts: &Texts) -> Vec<(String, String)> {
    let shown = format!("{texts:#?}");
    let mut fields = Vec::new();
    for line in shown.lines().map(str::trim) {
        if let Some((name, value)) = line.split_once(": \"") {
            let value = value
                .strip_suffix("\",")
                .unwrap()
                .replace("\\u{fe0f}", "\u{fe0f}");
            fields.push((name.to_owned(), value));
        }
    }
    fields
}

/// Returns the part of a message before its first word: indentation, symbols and placeholders.
fn beginning(sentence: &str) -> &str {
    let end = sentence.find(|c: char| is_chinese(c) || c.is_ascii_alphabetic());
    &sentence[..end.unwrap_or(sentence.len())]
}

#[test]
fn fill_ignores_braces_in_values() {
    assert_eq!(
        fill(Template::new("[{}/{}] {}"), &[&1, &2, &"{}{x}"]),
        "[1/2] {}{x}"
    );
}

#[test]
#[should_panic(expected = "the same number of placeholders")]
fn other_number_of_placeholders_is_refused() {
    Template::<1>::new("{} of {}");
}

/// Counts the arguments at the start of `text`, which follows an opening parenthesis.
fn argument_count(text: &str) -> usize {
    let mut depth = 0;
    let mut count = 1;
    for sign in text.chars() {
        match sign {
            ')' if depth == 0 => break,
            ',' if depth == 0 => count += 1,
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
    }
    count
}

#[test]
fn pages_give_each_sentence_its_values() {
    let sentences = serde_json::json!(EN.pages);
    let templates = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/output/pages/templates");

    let mut filled_count = 0;
    for entry in std::fs::read_dir(templates).unwrap() {
        let page = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        for reference in page.split(" t.").skip(1) {
            let rest = reference.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
            let name = reference.trim_suffix(rest);
            let values = rest.strip_prefix("|fill(").map_or(0, argument_count);

            let sentence = sentences[name].as_str().expect(name);
            assert_eq!(values, template::placeholder_count(sentence), "{name}");
            filled_count += values.min(1);
        }
    }
    assert!(filled_count > 30, "too few calls found: {filled_count}");
}

#[test]
fn plural_ending_depends_on_preceding_count() {
    assert_eq!(
        fill(Template::new("{} slot{s}, {} core{s}"), &[&1, &8]),
        "1 slot, 8 cores"
    );
}

#[test]
fn english_table_mirrors_chinese_table() {
    let (chinese, english) = (fields(&ZH), fields(&EN));
    assert_eq!(chinese.len(), english.len());
    assert!(chinese.len() > 60, "too few fields found: {}", chinese.len());
    for ((name, zh), (same, en)) in chinese.iter().zip(&english) {
        assert_eq!(name, same);
        assert!(!en.is_empty() && !en.contains(is_chinese), "{name}: {en}");
        // A message that contains no Chinese needs no translation.
        assert_eq!(zh != en, zh.contains(is_chinese), "{name}: {en}");
        // A full-width mark counts as Chinese, and may stand for a narrow one with its space.
        let marks = beginning(en).strip_prefix(beginning(zh)).expect(name);
        let has_wide_mark = zh[beginning(zh).len()..].starts_with(['，', '；', '：', '（']);
        assert!(marks.is_empty() || has_wide_mark, "{name}");
    }
    for (texts, name) in [(&ZH, "评估耗时"), (&EN, "Evaluation time")] {
        for sentence in [
            fill(texts.evaluation_time, &[&1]),
            fill(texts.compare_evaluation, &[&1, &2]),
            fill(texts.notes.evaluation_time, &[&1]),
        ] {
            assert!(sentence.contains(name), "{sentence}");
        }
    }
}

#[test]
fn common_notices_are_translated() {
    let common = [
        Notice::BudgetHoldsCalls,
        Notice::LossesRepeated { count: 1 },
        Notice::Remark(Remark::RaisedLimit { tokens: 131_072 }),
        Notice::Remark(Remark::RaisedForLongAnswer { tokens: 32_768 }),
        Notice::Remark(Remark::AnsweringModel {
            asked: "a".to_owned(),
            reported: "b".to_owned(),
        }),
    ];
    for notice in common {
        assert!(
            !notice_text(&notice, ReportLanguage::En).contains(is_chinese),
            "{notice}"
        );
        assert!(
            notice_text(&notice, ReportLanguage::Zh).contains(is_chinese),
            "{notice}"
        );
    }

    let same_words = Notice::BudgetHoldsCalls.to_string();
    assert_eq!(
        notice_text(&same_words.as_str().into(), ReportLanguage::Zh),
        same_words
    );
}

#[test]
fn each_language_has_its_own_table() {
    assert_eq!(
        Texts::for_language(ReportLanguage::Zh).report.total_time,
        Template::new("  - 总耗时: {} 秒")
    );
    assert_eq!(
        Texts::for_language(ReportLanguage::En).report.total_time,
        Template::new("  - Total time: {} s")
    );
    assert_eq!(
        fields(Texts::for_language(ReportLanguage::default())),
        fields(&ZH)
    );
}

#[test]
fn each_search_string_occurs_once_in_report() {
    for (texts, searched) in [(&ZH, ["Pass@1", "总耗时"]), (&EN, ["Pass@1", "Total time"])] {
        let of_report = format!("{:#?}", texts.report);
        for string in searched {
            assert_eq!(of_report.matches(string).count(), 1, "{string}");
            assert!(SEARCHED.iter().any(|(known, _)| *known == string));
        }
    }
    for (string, harmless) in SEARCHED {
        assert!(
            !SEARCHED.iter().any(|(searched, _)| harmless.contains(searched)),
            "{string}"
        );
    }
}

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

#[test]
fn chinese_text_appears_only_in_tables() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut found = Vec::new();
    sources(root, &mut found);
    let is_of_tests = |path: &Path| {
        let in_tests = path.components().any(|part| part.as_os_str() == "tests");
        in_tests || path.ends_with("tests.rs")
    };
    let mut looked_at = 0;
    for path in &found {
        let path = path.strip_prefix(root).unwrap();
        if is_of_tests(path) || TABLES.contains(&path.to_str().unwrap()) {
            continue;
        }
        looked_at += 1;
        let text = std::fs::read_to_string(root.join(path)).unwrap();
        // Skip the test module at the end of the file.
        let program = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap();
        for (n, line) in program.lines().enumerate() {
            let is_comment = line.trim_start().starts_with("//");
            assert!(
                is_comment || !line.contains(is_chinese),
                "{}:{}: user-facing text belongs in `results/src/sentences.rs`: {line}",
                path.display(),
                n + 1
            );
        }
    }
    assert!(looked_at > 50, "too few source files found: {looked_at}");
}

#[test]
fn report_line_replaces_search_strings() {
    assert_eq!(
        report_line("got Pass@1 and Pass@10 in 总耗时 or Total time", 100),
        "got Pass @1 and Pass @10 in 总 耗时 or Total  time"
    );
}
