//! Checks that the worker and the `proto` and `results` crates know only about task types, never about specific
//! benchmarks.
//!
//! The check scans the identifiers and strings in non-test code, as well as the scripts and templates in the same
//! directories. Comments may still cite a benchmark as a source.
//!
//! Code knows a specific benchmark only where data cannot say it: in the comparators of CodeContests and LiveCodeBench,
//! LiveCodeBench's idioms, the wrapped results of APPS and TACO, the readers of samples files, the default paths of
//! CodeContests, the columns of training sets, and the rules of older releases' runs.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use proc_macro2::{TokenStream, TokenTree};
use roundhouse_tests::workspace;

use super::layers::{is, modules, without_tests};

/// The source directories of the crates to check.
const CRATES: [&str; 7] = [
    "proto/src",
    "proto/runtime/src",
    "worker/src",
    "worker/answers/src",
    "worker/judge/src",
    "worker/sandbox/src",
    "coordinator/results/src",
];
/// The directory that holds the worker's prompts.
const PROMPTS: &str = "worker/prompts";
/// Benchmark names that match in any spelling, even inside a longer identifier.
const NAMES: &str = "bigcodebench codecontests cruxeval evalplus humaneval livecodebench mbpp multipl-e";
/// Benchmark names that match only as whole words.
const WORDS: &str = "apps lcb taco";
/// Path prefixes of the files that may mention benchmarks. In other files, a benchmark's name may appear only as a
/// `Comparator` variant.
const EXCEPTIONS: [&str; 4] = [
    // One hint gives an example of a benchmark with both public and hidden tests.
    "coordinator/results/src/sentences/retry.rs",
    // Two comparators are named after the benchmarks that define them.
    "proto/src/comparator.rs",
    "worker/judge/src/output/comparator",
    // Summaries stored by the earliest releases do not name their data set, because those releases supported only one.
    "coordinator/results/src/output/readable.rs",
];

#[test]
fn generic_crates_mention_no_benchmark() {
    let (mut texts, mut others) = (Vec::new(), Vec::new());
    for source in CRATES {
        let root = workspace().join(source);
        for path in modules(&root) {
            let code = std::fs::read_to_string(&path).unwrap().parse().unwrap();
            let distinct: HashSet<String> = rust_texts(code).into_iter().collect();
            texts.extend(distinct.into_iter().map(|text| (path.clone(), text)));
        }
        other_files(&root, &mut others);
    }
    other_files(&workspace().join(PROMPTS), &mut others);
    for path in others {
        let text = std::fs::read_to_string(&path).unwrap();
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        texts.extend(lines.map(|line| (path.clone(), line.to_owned())));
    }
    let faults = texts.iter().filter_map(|(path, text)| {
        let path = path.strip_prefix(workspace()).unwrap().to_str().unwrap();
        let is_fault = mentions_benchmark(text) && !EXCEPTIONS.iter().any(|start| path.starts_with(start));
        is_fault.then(|| format!("{path}: {text}"))
    });
    let faults: Vec<String> = faults.collect();
    assert!(
        faults.is_empty(),
        "this belongs in `proto/dataset/benchmarks`:\n{}",
        faults.join("\n")
    );
}

#[test]
fn benchmark_name_check_ignores_comments_and_tests() {
    for (code, expected) in [
        ("fn f() { let is_human_eval = 1; }", true),
        ("const A: &str = \"MBPP+\";", true),
        ("const APPS_NAMES: u8 = 0;", true),
        ("enum A { LiveCodeBench }", true),
        ("const A: &str = \"MultiPL-E\";", true),
        ("const A: &str = \"multiple snapps\";", false),
        ("//! EvalPlus\n/// APPS\nfn f() {} // MBPP", false),
        ("#[cfg(test)] mod tests { fn mbpp() {} }", false),
        ("const A: Comparator = Comparator::CodeContests;", false),
    ] {
        let texts = rust_texts(code.parse().unwrap());
        assert_eq!(
            texts.iter().any(|text| mentions_benchmark(text)),
            expected,
            "{code}"
        );
    }
}

fn mentions_benchmark(text: &str) -> bool {
    let text = text.to_lowercase();
    let joined = text.replace(['_', '-'], "");
    let mut words = text.split(|c: char| !c.is_alphanumeric());
    NAMES
        .split(' ')
        .any(|name| text.contains(name) || joined.contains(name))
        || words.any(|word| WORDS.split(' ').any(|name| name == word))
}

/// Returns the identifiers and literals in `code`, excluding tests, doc comments and `Comparator` variants.
fn rust_texts(code: TokenStream) -> Vec<String> {
    let tokens = without_tests(code);
    if tokens.first().is_some_and(|first| is(first, "doc")) {
        return Vec::new();
    }
    let texts = tokens
        .iter()
        .enumerate()
        .flat_map(|(at, token)| match (token, &tokens[..at]) {
            (TokenTree::Group(group), _) => rust_texts(group.stream()),
            (_, [.., name, colon, _]) if is(name, "Comparator") && is(colon, ":") => Vec::new(),
            _ => vec![token.to_string()],
        });
    texts.collect()
}

/// Collects the files that are neither Rust sources nor golden test outputs.
fn other_files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            if !path.ends_with("golden") && !path.ends_with("__pycache__") {
                other_files(&path, found);
            }
        } else if path.extension().is_some_and(|extension| extension != "rs") {
            found.push(path);
        }
    }
}

#[test]
fn edits_to_harnesses_are_declared() {
    // A checker is no harness: its own digest is part of a run's fingerprints.
    let mut listing = std::process::Command::new("sh");
    listing
        .args(["-c", "sha256sum */*.py | grep -v checker_prelude"])
        .env("LC_ALL", "C");
    let found = listing
        .current_dir(workspace().join("proto/dataset/benchmarks"))
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8_lossy(&found.stdout),
        include_str!("harnesses.sha256"),
        "if the edit can change a verdict, raise `harness_revision` in each benchmark that uses the file; otherwise add it \
         to `EDITED_HARNESSES`. Then update tests/tidy/harnesses.sha256"
    );
}
