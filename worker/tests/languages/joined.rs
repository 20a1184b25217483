//! Tests of programs that have a joined test, which is a test that shares one source file with the program.

use std::path::Path;

use roundhouse_judge::SandboxPool;
use roundhouse_proto::{EvaluateWork, Language, StartMode, TaskType};
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;

use super::{pool_of, samples};
use crate::judging::fixture::{evaluation, judge_all, tests, verdicts, work};

/// The system libraries that the corpus uses: the text that mentions each one, and the path at which Debian installs it.
const LIBRARIES: [(&str, &str); 3] = [
    ("<openssl/", "/usr/include/openssl/md5.h"),
    ("org.javatuples", "/usr/share/java/javatuples.jar"),
    ("/testify/", "/usr/share/gocode/src/github.com/stretchr/testify"),
];

/// Whether the host has the libraries that `code` mentions. Reports a skip if it does not.
fn has_libraries(code: &str) -> bool {
    let mut needed = LIBRARIES.iter().filter(|(mention, _)| code.contains(mention));
    needed.all(|(_, path)| Need::COMPILERS.check(Path::new(path).exists(), &format!("`{path}` is missing")))
}

/// Judges a program, and returns its verdict and output.
async fn judged(pool: &SandboxPool, language: Language, program: &str, test: &str) -> (String, String) {
    let set = tests(&[(test, "")]);
    let work = EvaluateWork {
        language,
        task: TaskType::Joined { open_braces: 0 },
        ..work(&set, StartMode::Fast)
    };
    let reports = judge_all(pool, [evaluation(program, &set, work)], 1).await;
    let case = &reports[0].cases[0];
    let shown = format!("stdout {:?}, stderr {:?}", case.stdout.head, case.stderr_tail);
    (verdicts(&reports[0]).concat(), shown)
}

/// Judges the corpus programs for the language `name`.
async fn assert_corpus(name: &str) {
    let language = name.parse().unwrap();
    let Some(pool) = pool_of(language) else {
        return;
    };
    let (mut test, mut found_n, mut wrong) = (None, 0, Vec::new());
    for sample in samples(include_str!("corpus/joined.txt")) {
        let text = sample.text.trim_start_matches('\n');
        if sample.name == "test" {
            test = (sample.expected == name).then(|| text.to_owned());
        } else if let Some(test) = &test
            && (!sample.name.starts_with("slow") || sample_or_whole(false, true))
        {
            found_n += 1;
            if !has_libraries(&format!("{text}{test}")) {
                continue;
            }
            let (verdict, shown) = judged(&pool, language, text, test).await;
            if verdict != sample.expected {
                wrong.push(format!("`{}` is {verdict}: {shown}", sample.name));
            }
        }
    }
    assert!(found_n >= 3 && wrong.is_empty(), "{}", wrong.join("\n"));
}

macro_rules! corpus_tests {
    ($($test:ident: $language:literal,)*) => {$(
        #[tokio::test]
        async fn $test() {
            assert_corpus($language).await;
        }
    )*};
}

corpus_tests! {
    only_finished_cpp_tests_pass: "cpp",
    only_finished_rust_tests_pass: "rust",
    only_finished_go_tests_pass: "go",
    only_finished_java_tests_pass: "java",
    only_finished_javascript_tests_pass: "javascript",
    only_finished_typescript_tests_pass: "typescript",
    only_finished_csharp_tests_pass: "csharp",
    only_finished_php_tests_pass: "php",
    only_finished_bash_tests_pass: "bash",
}

#[tokio::test]
async fn joined_tests_require_language_support() {
    let Some(pool) = pool_of(Language::C) else {
        return;
    };
    for language in [Language::C, Language::Python3] {
        let (verdict, shown) = judged(&pool, language, "", "").await;
        assert!(
            verdict == "IE" && shown.contains("has no table `joined`"),
            "{shown}"
        );
    }
}
