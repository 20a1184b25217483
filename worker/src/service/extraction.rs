//! Extracts the program from a model's answer in linear time, following the rules in SandboxFusion's
//! `sandbox/utils/extraction.py`.
//!
//! Generation sessions use more lenient extraction rules, so a session may score an answer differently from
//! SandboxFusion.

use roundhouse_proto::Language;

const FENCE: &str = "```";
/// The marker that shows where to insert the program into a test's code.
const INSERT: &str = "#<INSERT>";

/// Extracts the program. In order of preference, picks the first closed block tagged with the language, the first
/// closed block, an unclosed block, or (for Python) the first definition. Returns an empty string if the answer has
/// none of these.
pub(super) fn program(answer: &str, language: Language) -> String {
    let mut first = None;
    let mut rest = answer;
    while let Some((_, after_fence)) = rest.split_once(FENCE)
        && let Some((tag, inside)) = after_fence.split_once('\n')
    {
        let Some((code, after)) = split_at_closing_fence(inside) else {
            return first.unwrap_or(inside).to_owned();
        };
        if language.has_tag(&tag.trim().to_ascii_lowercase()) {
            return code.to_owned();
        }
        first.get_or_insert(code);
        rest = after;
    }

    match first {
        Some(code) => code.to_owned(),
        None if language == Language::Python3 => first_definition(answer),
        None => String::new(),
    }
}

/// Splits the text at the first fence that begins a line, not counting a fence on the text's first line. Drops any
/// blank lines before that fence.
fn split_at_closing_fence(inside: &str) -> Option<(&str, &str)> {
    inside.match_indices(FENCE).find_map(|(at, _)| {
        let gap = inside[..at].trim_end().len();
        let end = gap + inside[gap..at].find('\n')?;
        Some((&inside[..end], &inside[at + FENCE.len()..]))
    })
}

/// Returns the first function or class, together with the imports and comments directly above it. Blank lines are
/// removed.
fn first_definition(answer: &str) -> String {
    let lines: Vec<&str> = answer
        .split('\n')
        .filter(|line| !line.trim().is_empty())
        .collect();

    let begins =
        |line: &str, words: &[&str]| words.iter().any(|word| line.starts_with(word) && line != *word);
    let is_indented = |line: &str| line.starts_with(char::is_whitespace);
    let is_head = |pair: &[&str]| begins(pair[0], &["def ", "class "]) && is_indented(pair[1]);
    let Some(head) = lines.windows(2).position(is_head) else {
        return String::new();
    };

    let above = lines[..head]
        .iter()
        .rev()
        .take_while(|line| begins(line, &["import", "from", "#"]));
    let below = lines[head + 1..].iter().take_while(|line| is_indented(line));
    let first = head - above.count();
    let last = head + below.count();
    lines[first..=last].join("\n") + "\n"
}

/// Truncates a program at its entry point or usage example, because the test replaces that part.
pub(super) fn without_main(code: &str, language: Language) -> &str {
    let main = match language {
        Language::Python3 => Some("if __name__ == \"__main__\":"),
        Language::Cpp => Some("int main()"),
        _ => None,
    };

    let mut kept = code;
    for mark in main.into_iter().chain(["# Example usage"]) {
        if let Some((before, _)) = kept.split_once(mark) {
            kept = before.trim();
        }
    }
    kept
}

/// A program between the parts of its test's code.
#[derive(Debug)]
pub(super) struct TestScript<'a> {
    pub(super) before: &'a str,
    pub(super) program: &'a str,
    pub(super) after: String,
}

impl<'a> TestScript<'a> {
    /// Places a program as SandboxFusion's `sandbox/datasets/autoeval.py` does.
    pub(super) fn new(program: &'a str, test: &'a str) -> Self {
        let mut parts = test.split(INSERT);
        match (parts.next(), parts.next()) {
            (Some(before), Some(after)) => Self {
                before,
                program,
                after: after.to_owned(),
            },
            _ => Self {
                before: "",
                program: program.split("if __name__ ==").next().unwrap_or(program),
                after: format!("\n{test}"),
            },
        }
    }

    /// Returns the whole source file.
    pub(super) fn code(&self) -> String {
        [self.before, self.program, &self.after].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_block_with_language_tag_is_preferred() {
        for (answer, code) in [
            ("```\na\n```\n```Python \nb \n\n  ```\n```py\nc\n```", "b "),
            ("```text\na\n```\n```python\nb", "a"),
            ("so ```python\na = '```'\n", "a = '```'\n"),
            ("```python\n```", "```"),
            (
                "So:\nimport a\n\ndef f():\n\n  b\nf()",
                "import a\ndef f():\n  b\n",
            ),
            ("print(1)", ""),
        ] {
            assert_eq!(program(answer, Language::Python3), code, "{answer:?}");
        }
    }

    #[test]
    fn test_code_replaces_main_or_wraps_the_program() {
        let with_test = |program, test| TestScript::new(program, test).code();
        assert_eq!(without_main("int f();\nint main() {}", Language::Cpp), "int f();");
        assert_eq!(with_test("a\nif __name__ == '__main__': b", "c"), "a\n\nc");
        assert_eq!(with_test("b", "a\n#<INSERT>\nc"), "a\nb\nc");
    }
}
