//! Validates names in a run directory, and converts data set ids to directory names.

use std::collections::{BTreeMap, BTreeSet};

use super::error::RunDirError;
use crate::model::run_data::SAMPLE_PREFIX;

/// The maximum length, in characters, of a directory name derived from an id. File systems allow 255 bytes.
const CHARS_MAX: usize = 80;
/// The file name of the archive.
pub const ARCHIVE_FILE: &str = "problem_files.tar.zst";
/// The file name of the HTML report.
pub const HTML_REPORT_FILE: &str = "REPORT.html";
/// The directory with the copy of an external method's source.
pub const SOURCE_DIR: &str = "method_source";
/// The list of the files that this copy lacks.
pub const OMITTED_SOURCE_FILE: &str = "method_source_omitted.txt";

/// The maximum name length that file systems allow, in bytes.
const BYTES_MAX: usize = 255;

/// Validates a sample's directory name. Additional samples are stored inside the first sample's directory.
pub fn check_sample(name: &str, sample: u32) -> Result<(), RunDirError> {
    if sample == 0 {
        return check(name);
    }

    let suffix = format!("/{SAMPLE_PREFIX}{sample}");
    let problem = name.strip_suffix(&suffix).unwrap_or("");
    check(problem)
}

/// Rejects a name that is empty, contains `/` or a control character, or starts with a dot. Such a name could be hidden
/// or point to another directory.
pub fn check(name: &str) -> Result<(), RunDirError> {
    let refused = name.is_empty()
        || name.len() > BYTES_MAX
        || name.starts_with('.')
        || name.contains(|c: char| c == '/' || c == '\\' || c.is_control());
    if refused {
        return Err(RunDirError::Name {
            name: name.escape_debug().to_string(),
        });
    }
    Ok(())
}

/// Converts an id to a directory name. ASCII letters, digits, `-` and `.` are kept, and each sequence of other
/// characters becomes one `_`.
pub fn safe_name(source_id: &str) -> String {
    let mut name = String::new();
    for c in source_id.chars() {
        if name.len() >= CHARS_MAX {
            break;
        }
        if c.is_ascii_alphanumeric() || c == '-' || c == '.' {
            name.push(c);
        } else if !name.ends_with('_') {
            name.push('_');
        }
    }

    let name = name.trim_matches(['_', '.']);
    if name.is_empty() {
        "problem".to_owned()
    } else {
        name.to_owned()
    }
}

/// Returns directory names for a data set's problems. Each entry of `problems` is a 1-based position and an id. The
/// position is appended if a name collides with another problem's name or with one of the run's files. Pass all rows,
/// not only the selected ones, so that a problem has the same name in every run.
pub fn safe_names(problems: &[(u32, &str)]) -> Vec<String> {
    // Compare in lower case, because some file systems are case-insensitive.
    let plain: Vec<String> = problems.iter().map(|(_, id)| safe_name(id)).collect();
    let mut uses: BTreeMap<String, u32> = BTreeMap::new();
    for name in &plain {
        *uses.entry(name.to_ascii_lowercase()).or_default() += 1;
    }

    let mut taken: BTreeSet<String> = RESERVED_NAMES.map(str::to_owned).into();
    let unique = uses.iter().filter(|(_, count)| **count == 1);
    taken.extend(unique.map(|(name, _)| name.clone()));

    let mut names = Vec::with_capacity(problems.len());
    for (name, (position, _)) in plain.into_iter().zip(problems) {
        let lower = name.to_ascii_lowercase();
        if uses.get(&lower) == Some(&1) && !RESERVED_NAMES.contains(&lower.as_str()) {
            names.push(name);
            continue;
        }

        let mut numbered = format!("{name}_{position:03}");
        // This terminates because the name keeps growing and only finitely many names are taken.
        while !taken.insert(numbered.to_ascii_lowercase()) {
            numbered.push_str(&format!("_{position:03}"));
        }
        names.push(numbered);
    }
    names
}

/// The names of the run's own files, in lower case.
pub const RESERVED_NAMES: [&str; 10] = [
    SOURCE_DIR,
    OMITTED_SOURCE_FILE,
    "summary.json",
    "report.txt",
    "report.html",
    "eval_checkpoint.json",
    "ledger.jsonl",
    "overview.jsonl",
    "console.log",
    ARCHIVE_FILE,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn safe_name_strips_paths_and_special_characters() {
        for (id, name) in [
            (
                "1575_A. Another Sorting Problem",
                "1575_A._Another_Sorting_Problem",
            ),
            ("1552_B. Running for Gold?", "1552_B._Running_for_Gold"),
            ("p00001 Alice's", "p00001_Alice_s"),
            ("HumanEval/0", "HumanEval_0"),
            ("../../etc/passwd", "etc_passwd"),
            (".hidden", "hidden"),
            ("a\0b\n/c", "a_b_c"),
            ("Pass@1 总耗时", "Pass_1"),
            ("题目", "problem"),
            ("", "problem"),
            ("..", "problem"),
        ] {
            assert_eq!(safe_name(id), name, "{id:?}");
            assert!(check(name).is_ok());
        }
        assert_eq!(safe_name(&"x".repeat(500)).len(), CHARS_MAX);
    }

    #[test]
    fn safe_names_are_unique_ignoring_case() {
        let ids = [
            (1, "a/b"),
            (2, "a b"),
            (3, "c"),
            (4, "A?B"),
            (5, "a_b_001"),
            (6, "summary.json"),
            (7, "REPORT.txt"),
        ];
        assert_eq!(
            safe_names(&ids),
            [
                "a_b_001_001",
                "a_b_002",
                "c",
                "A_B_004",
                "a_b_001",
                "summary.json_006",
                "REPORT.txt_007"
            ]
        );
    }

    #[test]
    fn paths_and_hidden_names_are_rejected() {
        for name in [
            "",
            ".",
            "..",
            "a/b",
            "/etc",
            ".state",
            "a\nb",
            "a\\b",
            &"x".repeat(256),
        ] {
            assert!(matches!(check(name), Err(RunDirError::Name { .. })), "{name:?}");
        }
    }
}
