//! Follows the tutorial, the guides and the concept pages as a reader would. CONTRIBUTING.md describes the tags of
//! their code blocks.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use roundhouse_tests::TestDir;
use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::pages::text_files;

/// Runs the examples of a page in an empty directory, and returns how many outputs it has checked.
fn follow(name: &str, page: &str) -> usize {
    let place = TestDir::new();
    let (mut exports, mut output, mut checked_n) = (String::new(), String::new(), 0);
    for block in page.split("```").skip(1).step_by(2) {
        let (tag, code) = block.split_once('\n').unwrap();
        if let Some((_, title)) = tag.split_once("title=") {
            let path = place.path().join(title.trim_matches('"'));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, code).unwrap();
            if code.starts_with("#!") {
                fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
            }
        } else if tag == "sh" && code.starts_with("export ") {
            // Each block has a shell of its own, which must inherit the reader's variables.
            exports.push_str(code);
        } else if tag.split(' ').next() == Some("sh") {
            let expected = tag
                .split_once("exit=")
                .map_or(0, |(_, code)| code.parse().unwrap());
            let ran = place.shell(&format!(
                "exec 2>&1; set -e; export ROUNDHOUSE_LANG=en\n{exports}{code}"
            ));
            assert_eq!(ran.code, Some(expected), "{name}: {code}{}", ran.stdout);
            output = ran.stdout;
            assert!(!output.contains("no effect, because"), "{name}: {code}{output}");
        } else if tag == "text" {
            let mut printed = output.lines();
            for line in code.lines().filter(|line| *line != "...") {
                let start = line.trim_end_matches("...");
                assert!(
                    printed.any(|line| line.starts_with(start)),
                    "{name}: `{start}` is not in:\n{output}"
                );
            }
            checked_n += 1;
        }
    }
    checked_n
}

/// Follows the pages whose paths begin with `prefix`.
fn assert_examples_work(prefix: &str, outputs_min: usize) {
    if !has_sandbox() {
        return;
    }
    let pages = text_files("docs")
        .into_iter()
        .filter(|(name, _)| name.starts_with(prefix));
    let checked_n: usize = pages.map(|(name, page)| follow(&name, &page)).sum();
    assert!(checked_n >= outputs_min, "only {checked_n} outputs were checked");
}

#[test]
fn tutorial_commands_print_documented_output() {
    assert_examples_work("docs/tutorial.md", 5);
}

#[test]
fn concept_examples_print_documented_output() {
    assert_examples_work("docs/concepts/", 10);
}

#[test]
fn guide_examples_print_documented_output() {
    assert_examples_work("docs/guides/", 20);
}
