//! Tests the length and layout of the help text of `coordinator` and `worker`.

use super::{COLUMNS, parse};

/// Returns the output of a command line that asks for help.
fn help(command_line: &str) -> String {
    let words: Vec<&str> = command_line.split(' ').collect();
    let output = parse(&words);

    assert_eq!(output.exit_code(), 0, "{command_line}: {output}");
    output.to_string()
}

/// The lines of a help text that list subcommands.
fn command_lines(help: &str) -> Vec<&str> {
    let headings = ["Commands:", "Run:", "Results:", "Cluster:", "Maintenance:"];
    let sections = help
        .split("\n\n")
        .filter(|section| headings.iter().any(|heading| section.starts_with(heading)));
    sections.flat_map(|section| section.lines().skip(1)).collect()
}

#[test]
fn every_command_takes_lang_and_has_short_help() {
    let mut pending = vec!["coordinator".to_owned(), "worker".to_owned()];
    // Clap never wraps the usage line.
    let fits = |line: &str| line.starts_with("Usage:") || line.chars().count() <= COLUMNS;
    let mut checked = 0;
    while let Some(command) = pending.pop() {
        let text = help(&format!("{command} -h"));
        assert!(text.lines().count() <= 60, "{command:?} is too long:\n{text}");
        assert!(text.lines().all(fits), "{command:?} is too wide:\n{text}");
        assert_eq!(
            help(&format!("{command} --lang en -h")),
            text,
            "{command:?} takes `--lang`"
        );
        for line in command_lines(&text) {
            assert!(!line.starts_with("   "), "a summary takes two lines:\n{text}");
            let (name, _summary) = line.trim().split_once("  ").unwrap();
            if name != "help" {
                pending.push(format!("{command} {name}"));
            }
        }
        checked += 1;
    }
    assert!(checked > 50, "only {checked} commands were found");
}

#[test]
fn short_help_points_to_long_help() {
    for (command, common, rare) in [
        ("coordinator run", "--benchmark", "--zygote"),
        ("coordinator run", "--against-sampling", "--baseline-temperature"),
        ("coordinator evaluate", "--samples", "--zygote"),
        ("coordinator submit", "--wait", "--zygote"),
        ("coordinator start", "--listen", "--grace-gen"),
        ("worker join", "--slots", "--spool-limit"),
    ] {
        let [short, long] = ["-h", "--help"].map(|flag| help(&format!("{command} {flag}")));
        let pointer = "Use `--help` to see all of them.";
        assert!(short.contains(common) && !short.contains(rare), "{short}");
        assert!(short.trim_end().ends_with(pointer), "{short}");
        assert!(
            long.contains(common) && long.contains(rare) && !long.contains(pointer),
            "{long}"
        );
    }
}

#[test]
fn short_help_of_run_has_an_example() {
    let text = help("coordinator run -h");
    assert!(text.contains("\nExample: coordinator run --benchmark"), "{text}");
}

#[test]
fn everyday_commands_stay_on_a_small_terminal() {
    const SMALL_COLUMNS: usize = 80;
    // The shell's prompt takes the last of 40 rows.
    const ROWS: usize = 39;

    let text = help("coordinator --help");
    for name in ["run", "view", "show"] {
        let start = text.find(&format!("\n  {name} ")).unwrap() + 1;
        let rows_of = |line: &str| line.chars().count().div_ceil(SMALL_COLUMNS).max(1);
        let rows: usize = text[start..].lines().map(rows_of).sum();
        assert!(rows <= ROWS, "`{name}` is {rows} rows from the end:\n{text}");
    }
}

#[test]
fn help_for_run_lists_flags_and_defaults() {
    // Collapse whitespace, because the lines are wrapped.
    let help = help("coordinator run --help")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    for words in [
        "--workers <N>",
        "half the cores",
        "--eval-workers <N>",
        "4 × workers, at most 60",
        "--parallel",
        "--sequential",
        "--staged",
        "--output-dir <DIR>",
        "[default: baseline_outputs]",
        "--limit <N>",
        "--ids <A,B>",
        "--filter <TEXT>",
        "--max-rounds <N>",
        "[default: 2]",
        "--temperature <T|none>",
        "[default: the benchmark's, or 0]",
        "--top-p <P|none>",
        "[default: the benchmark's, or 0.95]",
        "--max-tokens <N>",
        "[default: 4096]",
        "--tester <cases|public|public+cases|review>",
        "[default: cases]",
        "--preset <paper|seed>",
        "--final <last|public>",
        "[default: last]",
        "--problem-names <position|source>",
        "[default: position]",
        "--tests <TIERS>",
        "[default: all]",
        "--comparator <RULE>",
        "[default: the benchmark's, or strict for your own rows]",
        "unordered-lines",
        "checker:FILE",
        "--zygote <fast|natural|fresh>",
        "[default: fast]",
        "--audit-rate <PERCENT>",
        "[default: 1]",
        "--no-cache",
        "--time-limit <LIMIT>",
        "[default: the benchmark's, or 10s]",
        "--memory-limit <LIMIT>",
        "[default: the benchmark's, or 1GiB]",
        "--quarantine <FILE>",
        "--resume <RUN_DIR>",
        "--problems <PATH>...",
        "--model <MODEL>",
        "--model-for <SPEAKER=MODEL>",
        "--method <METHOD>",
        "[default: direct for most benchmarks, otherwise self-collaboration]",
        "--lang <zh|en>",
        "[default: zh]",
        "--base-url <URL>",
        "--endpoint <NAME[=URL]>",
        "--api-key-file <[NAME=]FILE>",
        "--no-stream",
        "--record <FILE>",
    ] {
        assert!(
            help.contains(words),
            "`coordinator run --help` does not mention `{words}`:\n{help}"
        );
    }
}
