//! Checks that chat answers to MultiPL-E and HumanEvalPack pass, however a model arranges a right file.
//! `fitting/check.py` does the work.

use std::path::Path;

use roundhouse_tests::host::{has_program, has_sandbox};
use roundhouse_tests::judge_service::JudgeService;
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::{only_seed, sample_or_whole};
use roundhouse_tests::{ProcessOutput, TestDir, shared, worker};

/// Requires `count` changed programs to pass in each language. `languages` are pairs of a tag and a compiler.
fn assert_changed_programs_pass(languages: &[(&str, &str)], count: usize, data: Option<&Path>) {
    let usable = languages
        .iter()
        .filter(|(_, command)| has_sandbox() && has_program(Need::COMPILERS, command));
    let tags = Vec::from_iter(usable.map(|(tag, _)| *tag));
    if tags.is_empty() {
        return;
    }
    let (service, place) = (JudgeService::start(worker(), &[]), TestDir::new());
    let mut command = place.command(Path::new("python3"));
    command
        .arg("-B")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("fitting/check.py"));
    command.arg(format!("http://{}", service.client.0));
    command.args([
        "--count",
        &count.to_string(),
        "--seed",
        &only_seed().unwrap_or(1).to_string(),
    ]);
    command.args(data.into_iter().flat_map(|data| [Path::new("--shared"), data]));
    let ran = ProcessOutput::of(command.arg("--languages").args(&tags).output().unwrap());
    assert_eq!(ran.code, Some(0), "{}{}", ran.stdout, ran.stderr);
    assert_eq!(
        ran.stdout.matches("'passed'").count(),
        tags.len(),
        "{}",
        ran.stdout
    );
}

#[test]
fn right_scripts_pass_multipl_e() {
    let scripts = [("js", "node"), ("php", "php"), ("sh", "bash")];
    assert_changed_programs_pass(&scripts, sample_or_whole(12, 200), None);
}

mod sweeps {
    use super::*;

    #[test]
    fn right_compiled_files_pass_multipl_e() {
        let compiled = [
            ("cpp", "g++"),
            ("cs", "mcs"),
            ("go", "go"),
            ("java", "javac"),
            ("rs", "rustc"),
            ("ts", "tsc"),
        ];
        assert_changed_programs_pass(&compiled, sample_or_whole(3, 50), None);
    }

    #[test]
    fn right_files_pass_humanevalpack() {
        if let Some(shared) = shared() {
            // Rust's programs need crates, which the first use downloads.
            let languages = [
                ("cpp", "g++"),
                ("go", "go"),
                ("java", "javac"),
                ("js", "node"),
                ("rs", "cargo"),
            ];
            let languages = &languages[..sample_or_whole(4, 5)];
            assert_changed_programs_pass(languages, sample_or_whole(3, 164), Some(&shared));
        }
    }
}
