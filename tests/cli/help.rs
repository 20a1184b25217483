//! Tests the length and layout of the help text of `coordinator` and `worker`.

use std::path::Path;

use roundhouse_tests::{ProcessOutput, TestDir, coordinator, worker};

/// Returns a command's `-h` or `--help` output. The output is piped, so clap assumes a width of 100 columns.
fn help(program: &Path, command: &[String], flag: &str) -> String {
    let place = TestDir::new();
    let output = place
        .command(program)
        .env_remove("COLUMNS")
        .args(command)
        .arg(flag)
        .output();
    let output = ProcessOutput::of(output.unwrap());
    assert_eq!(output.code, Some(0), "{command:?}: {}", output.stderr);
    output.stdout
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
    let mut pending = vec![(coordinator(), Vec::new()), (worker(), Vec::new())];
    // Clap never wraps the usage line.
    let fits = |line: &str| line.starts_with("Usage:") || line.chars().count() <= 100;
    let mut checked = 0;
    while let Some((program, command)) = pending.pop() {
        let text = help(&program, &command, "-h");
        assert!(text.lines().count() <= 60, "{command:?} is too long:\n{text}");
        assert!(text.lines().all(fits), "{command:?} is too wide:\n{text}");
        let with_lang = [&command[..], &["--lang".to_owned(), "en".to_owned()]].concat();
        assert_eq!(
            help(&program, &with_lang, "-h"),
            text,
            "{command:?} takes `--lang`"
        );
        for line in command_lines(&text) {
            assert!(!line.starts_with("   "), "a summary takes two lines:\n{text}");
            let (name, _summary) = line.trim().split_once("  ").unwrap();
            if name != "help" {
                pending.push((program.clone(), [&command[..], &[name.to_owned()]].concat()));
            }
        }
        checked += 1;
    }
    assert!(checked > 50, "only {checked} commands were found");
}

#[test]
fn short_help_points_to_long_help() {
    for (program, command, common, rare) in [
        (coordinator(), "run", "--benchmark", "--zygote"),
        (
            coordinator(),
            "run",
            "--against-sampling",
            "--baseline-temperature",
        ),
        (coordinator(), "evaluate", "--samples", "--zygote"),
        (coordinator(), "submit", "--wait", "--zygote"),
        (coordinator(), "start", "--listen", "--grace-gen"),
        (worker(), "join", "--slots", "--spool-limit"),
    ] {
        let [short, long] = ["-h", "--help"].map(|flag| help(&program, &[command.to_owned()], flag));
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
    let text = help(&coordinator(), &["run".to_owned()], "-h");
    assert!(text.contains("\nExample: coordinator run --benchmark"), "{text}");
}

#[test]
fn everyday_commands_stay_on_a_small_terminal() {
    const COLUMNS: usize = 80;
    // The shell's prompt takes the last of 40 rows.
    const ROWS: usize = 39;

    let text = help(&coordinator(), &[], "--help");
    for name in ["run", "view", "show"] {
        let start = text.find(&format!("\n  {name} ")).unwrap() + 1;
        let rows_of = |line: &str| line.chars().count().div_ceil(COLUMNS).max(1);
        let rows: usize = text[start..].lines().map(rows_of).sum();
        assert!(rows <= ROWS, "`{name}` is {rows} rows from the end:\n{text}");
    }
}
