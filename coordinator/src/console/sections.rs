//! Formats untrusted programs and their failed tests as titled sections of text.

use roundhouse_proto::amounts::counted;
use roundhouse_results::files::evaluation::TestOutcome;
use roundhouse_text::line::one_line;

/// The maximum length of a printed line, in characters.
pub const LINE_CHARS_MAX: usize = 400;

/// Formats untrusted lines under a title.
pub fn section(title: &str, lines: &[String]) -> String {
    let lines: String = lines.iter().map(|line| sanitize_indented(line) + "\n").collect();
    format!("── {title}\n{lines}\n")
}

/// Returns the lines of `code`, each with its number.
pub fn numbered(code: &str) -> Vec<String> {
    code.lines()
        .zip(1_usize..)
        .map(|(line, number)| format!("{number:4}  {line}"))
        .collect()
}

/// Describes a failed test, which had `input` as its standard input. Each text is cut after `lines_max` lines.
pub fn failure(test: &TestOutcome, input: Option<&str>, lines_max: usize) -> Vec<String> {
    let ending = match (test.own_signal(), test.exit_code) {
        (Some(signal), _) => format!(", ended by signal {signal}"),
        (None, Some(code)) => format!(", exit code {code}"),
        (None, None) => String::new(),
    };
    let memory_mib = test.memory_bytes >> 20;
    let mut lines = vec![format!(
        "time {:.3} s, memory {memory_mib} MiB{ending}",
        test.cpu_s
    )];

    if let Some(difference) = &test.difference {
        let number = difference.line;
        let expected = line_or_nothing(difference.expected.as_deref());
        let got = line_or_nothing(difference.output.as_deref());
        lines.push(format!("line {number}: expected {expected}"));
        lines.push(format!("line {number}:      got {got}"));
    }

    for (name, value) in [
        ("arguments", &test.arguments),
        ("expected", &test.expected),
        ("returned", &test.returned),
    ] {
        if let Some(value) = value
            && !value.is_empty()
        {
            lines.push(format!("{name} {value}"));
        }
    }

    for (title, text) in [
        ("input", input),
        ("checker", Some(test.checker_message.as_str())),
        ("standard error", Some(test.stderr.as_str())),
    ] {
        if let Some(text) = text.filter(|text| !text.trim().is_empty()) {
            lines.push(format!("{title}:"));
            for line in first_lines(text, lines_max) {
                lines.push(format!("  {line}"));
            }
        }
    }
    lines
}

/// Quotes an expected or actual line of output. Returns `nothing` if the output ended before that line.
pub fn line_or_nothing(line: Option<&str>) -> String {
    match line {
        Some(line) => format!("`{line}`"),
        None => "nothing".to_owned(),
    }
}

/// Returns the first lines of `text`, followed by a count of the omitted lines.
pub fn first_lines(text: &str, lines_max: usize) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().take(lines_max).map(str::to_owned).collect();
    let more = text.lines().count() - lines.len();
    if more > 0 {
        lines.push(format!("… {}", counted(more, "more line")));
    }
    lines
}

/// Removes control characters from a line, but preserves its indentation.
fn sanitize_indented(line: &str) -> String {
    let indent = line.len() - line.trim_start_matches([' ', '\t']).len();
    format!("{}{}", &line[..indent], one_line(line, LINE_CHARS_MAX))
}
