//! Follows the manual's tutorial as a reader would.

use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::{TestDir, workspace};

/// Runs each `sh` block, and checks that the lines of a `text` block begin lines of the preceding output, in order.
/// Three dots stand for output that the page leaves out.
#[test]
fn tutorial_commands_print_documented_output() {
    if !has_sandbox() {
        return;
    }
    let page = std::fs::read_to_string(workspace().join("docs/tutorial.md")).unwrap();
    let place = TestDir::new();
    let (mut exports, mut output, mut checked_n) = (String::new(), String::new(), 0);
    for block in page.split("```").skip(1).step_by(2) {
        match block.split_once('\n').unwrap() {
            // Each block has a shell of its own, which must inherit the reader's variables.
            ("sh", code) if code.starts_with("export ") => exports.push_str(code),
            ("sh", code) => {
                let ran = place.shell(&format!("set -e\n{exports}{code}"));
                assert_eq!(ran.code, Some(0), "{code}{ran:#?}");
                output = ran.stdout;
            }
            ("text", shown) => {
                let mut printed = output.lines();
                for line in shown.lines().filter(|line| *line != "...") {
                    let start = line.trim_end_matches("...");
                    assert!(
                        printed.any(|line| line.starts_with(start)),
                        "`{start}` is not in:\n{output}"
                    );
                }
                checked_n += 1;
            }
            // The last command needs a key.
            _ => {}
        }
    }
    assert!(checked_n >= 5, "only {checked_n} outputs were checked");
}
