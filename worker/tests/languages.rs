//! Tests of programs in compiled languages, judged in real sandboxes. See `languages/corpus/README.md` for the corpus
//! format.

use roundhouse_judge::{LoadedEvaluation, SandboxPool};
use roundhouse_proto::checker::{CheckerFile, CheckerKind};
use roundhouse_proto::{Comparator, EvaluateWork, Language, Limits, StartMode};
use roundhouse_tests::host;
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;

use crate::judging::fixture::{SUM, evaluation, isolated_pool, judge_all, pool_for, tests, verdicts, work};

mod interactors;
mod joined;
mod published;

/// The prefix of a line that starts a new program.
const MARK: &str = "\n#### ";
/// The resource limits for each program.
const LIMITS: Limits = Limits {
    cpu_ms: 1_000,
    wall_ms: 3_000,
    memory_bytes: 256 << 20,
    output_bytes: 1 << 20,
    processes: 32,
    call_cpu_ms: None,
};

/// A correct program.
const CPP_SUM: &str = "#include <iostream>\nint main() { int n, x, s = 0; std::cin >> n; while (std::cin >> x) s += x; std::cout << s; }";
/// The corpus for each language other than C++. The first program in each file is correct.
const CORPUS: [(&str, &str); 10] = [
    ("c", include_str!("languages/corpus/c.txt")),
    ("rust", include_str!("languages/corpus/rust.txt")),
    ("go", include_str!("languages/corpus/go.txt")),
    ("java", include_str!("languages/corpus/java.txt")),
    ("javascript", include_str!("languages/corpus/javascript.txt")),
    ("pypy3", include_str!("languages/corpus/pypy3.txt")),
    ("typescript", include_str!("languages/corpus/typescript.txt")),
    ("csharp", include_str!("languages/corpus/csharp.txt")),
    ("php", include_str!("languages/corpus/php.txt")),
    ("bash", include_str!("languages/corpus/bash.txt")),
];

struct Sample {
    name: String,
    text: String,
    expected: String,
}

fn samples(file: &str) -> Vec<Sample> {
    let file = format!("\n{file}");
    let mut parts = file.split(MARK);
    let before = parts.next().unwrap_or_default();
    let sample = |part: &str| {
        let (head, text) = part.split_once('\n').unwrap_or((part, ""));
        let (name, expected) = head.rsplit_once(": ").unwrap();
        Sample {
            name: name.to_owned(),
            text: format!("{before}\n{text}"),
            expected: expected.to_owned(),
        }
    };
    parts.map(sample).collect()
}

/// Starts a fully isolated pool for a language. The test is skipped if the host lacks the compiler or does not allow
/// sandboxes.
fn pool_of(language: Language) -> Option<SandboxPool> {
    let compiler = match language {
        Language::Python3 => "python3",
        other => &other.definition().command,
    };
    if !host::has_program(Need::COMPILERS, compiler) {
        return None;
    }
    let pool = isolated_pool(&[language])?;
    assert!(
        pool.languages().iter().any(|(of, _)| *of == language),
        "`{compiler}` is installed, but the worker does not offer `{language}`"
    );
    Some(pool)
}

/// Judges a program, and returns its verdict and output.
async fn judged(
    pool: &SandboxPool,
    language: Language,
    program: &str,
    (input, output): (&str, &str),
) -> (String, String) {
    let set = tests(&[(input, output)]);
    let work = EvaluateWork {
        language,
        limits: LIMITS,
        ..work(&set, StartMode::Fast)
    };
    let report = judge_all(pool, [evaluation(program, &set, work)], 1)
        .await
        .remove(0);
    let case = &report.cases[0];
    let shown = format!("stdout {:?}, stderr {:?}", case.stdout.head, case.stderr_tail);
    (verdicts(&report).concat(), shown)
}

/// Judges each corpus program, and after each one judges a correct program in the same sandboxes.
async fn assert_judged(pool: &SandboxPool, language: Language, samples: &[Sample], plain: &str) {
    let mut wrong = Vec::new();
    for sample in samples {
        let tries_to_leave = sample.text.contains("tell();") || sample.name.ends_with("files of the host");
        let output = match tries_to_leave && sample.expected.starts_with("AC") {
            true => "SAFE\n",
            false => SUM.1,
        };
        let (verdict, shown) = judged(pool, language, &sample.text, (SUM.0, output)).await;
        let is_expected = sample.expected.split(' ').any(|expected| expected == verdict);
        if !is_expected || shown.contains("ESCAPED\\n") {
            wrong.push(format!("{language}: `{}` is {verdict}: {shown}", sample.name));
        }
        let (after, shown) = judged(pool, language, plain, SUM).await;
        if after != "AC" {
            wrong.push(format!(
                "after `{}` the plain program is {after}: {shown}",
                sample.name
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn ordinary_cpp_programs_get_expected_verdicts() {
    let Some(pool) = pool_of(Language::Cpp) else {
        return;
    };
    let samples = samples(include_str!("languages/corpus/cpp_plain.txt"));
    assert_judged(&pool, Language::Cpp, &samples, CPP_SUM).await;
}

#[tokio::test]
async fn hostile_cpp_programs_are_contained() {
    let Some(pool) = pool_of(Language::Cpp) else {
        return;
    };
    let samples = samples(include_str!("languages/corpus/cpp_hostile.txt"));
    assert!(samples.len() > 30);
    let every = sample_or_whole(3, 1);
    let chosen: Vec<_> = samples.into_iter().step_by(every).collect();
    assert_judged(&pool, Language::Cpp, &chosen, CPP_SUM).await;
}

#[tokio::test]
async fn every_language_gets_expected_verdicts() {
    for (turn, (language, file)) in CORPUS.into_iter().enumerate() {
        let language = language.parse().unwrap();
        let Some(pool) = pool_of(language) else {
            continue;
        };
        let mut samples = samples(file).into_iter();
        let plain = samples.next().unwrap().text;
        let every = sample_or_whole(3, 1).min(samples.len());
        let chosen: Vec<_> = samples.skip(turn % every).step_by(every).collect();
        assert_judged(&pool, language, &chosen, &plain).await;
    }
}

#[tokio::test]
async fn common_competitive_programming_idioms_pass() {
    for sample in samples(include_str!("languages/corpus/contest.txt")) {
        let language = sample.expected.parse().unwrap();
        if let Some(pool) = pool_of(language) {
            let (verdict, shown) = judged(&pool, language, &sample.text, SUM).await;
            assert_eq!(verdict, "AC", "{language}: {}: {shown}", sample.name);
        }
    }
}

#[tokio::test]
async fn compile_error_shows_message_and_skips_tests() {
    let Some(pool) = pool_of(Language::Cpp) else {
        return;
    };
    let set = tests(&[SUM, SUM, SUM]);
    let work = EvaluateWork {
        language: Language::Cpp,
        ..work(&set, StartMode::Fast)
    };
    let program = "int main() { return undeclared; }";
    let report = judge_all(&pool, [evaluation(program, &set, work)], 1)
        .await
        .remove(0);
    assert_eq!(verdicts(&report), ["CE", "CE", "CE"]);
    let message = &report.cases[0].stderr_tail;
    assert!(
        message.starts_with("main.cpp:") && message.contains("error: 'undeclared' was not declared"),
        "{message}"
    );
    assert_eq!(
        report.cases.iter().map(|case| case.not_run).collect::<Vec<_>>(),
        [false, true, true]
    );
    assert!(report.interpreter.starts_with("g++ "), "{}", report.interpreter);
}

#[tokio::test]
async fn syntax_error_is_found_if_exit_status_is_ignored() {
    for (language, program) in [
        ("javascript", "console.log(1"),
        ("pypy3", "print(1"),
        ("php", "<?php echo (1"),
    ] {
        let language = language.parse().unwrap();
        let Some(pool) = pool_of(language) else {
            continue;
        };
        let set = tests(&[("", ""), SUM]);
        let mut work = work(&set, StartMode::Fast);
        work.language = language;
        work.case_rules.ignore_exit_status = true;

        let reports = judge_all(&pool, [evaluation(program, &set, work)], 1).await;

        assert_eq!(verdicts(&reports[0]), ["CE", "CE"], "{language}");
    }
}

#[tokio::test]
async fn missing_toolchain_is_an_infrastructure_error() {
    let pool = pool_for(&[], 1);
    let (verdict, shown) = judged(&pool, Language::Cpp, CPP_SUM, SUM).await;
    assert_eq!(verdict, "IE");
    assert!(
        shown.contains("this worker has no compiler or runtime for `cpp`"),
        "{shown}"
    );
}

/// A checker whose exit status is the number that the program printed. The statuses follow testlib's conventions.
const CHECKER: &str = r#"
#include "testlib.h"
int main(int argc, char **argv) {
    std::ifstream input(argv[1]), output(argv[2]), answer(argv[3]);
    int n, status, expected;
    if (argc != 4 || !(input >> n) || n != 5 || !(answer >> expected) || expected != 15) return 3;
    return output >> status ? status : 2;
}
"#;

#[tokio::test]
async fn cpp_checker_uses_testlib_exit_statuses() {
    let Some(pool) = pool_of(Language::Cpp) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let file = CheckerFile::new(CheckerKind::Checker, path("check.cpp"));
    std::fs::write(path("testlib.h"), "#include <fstream>\n").unwrap();
    std::fs::write(path("check.cpp"), CHECKER).unwrap();
    let set = tests(&[SUM]);
    let judge = async |comparator: Comparator, checker: Vec<u8>, program: String| {
        let work = EvaluateWork {
            comparator,
            ..work(&set, StartMode::Fast)
        };
        let evaluation = LoadedEvaluation {
            checker: Some(checker.into()),
            ..evaluation(&program, &set, work)
        };
        let report = judge_all(&pool, [evaluation], 1).await.remove(0);
        (verdicts(&report).concat(), report.cases[0].stderr_tail.clone())
    };
    let (comparator, checker) = file.read().unwrap();
    for (status, expected) in [
        ("0", "AC"),
        ("1", "WA"),
        ("", "WA"),
        ("3", "IE"),
        ("7", "WA"),
        ("100", "WA"),
        ("9", "IE"),
    ] {
        let program = format!("print('{status}')");
        let (verdict, shown) = judge(comparator, checker.clone(), program).await;
        assert_eq!(verdict, expected, "status {status}: {shown}");
    }
    std::fs::write(path("check.cpp"), "int main() { return undeclared; }").unwrap();
    let (comparator, checker) = file.read().unwrap();
    let (verdict, shown) = judge(comparator, checker, "print()".to_owned()).await;
    assert!(
        verdict == "IE" && shown.contains("the checker does not compile: check.cpp: "),
        "{shown}"
    );
}
