//! Shows whether a script that combines a program and its test has reached the test.
//!
//! A statement before the test's first one prints a random marker. A marker at the end would not do, because a test may
//! itself exit with 0. The program shares its process with the test, so it can still forge its result on purpose.

use roundhouse_answers::python::is_listed;
use roundhouse_proto::Language;
use roundhouse_proto::language::{Lexer, words};

use super::extraction::TestScript;

/// For each language whose programs run from top to bottom, the statement that prints `LEFT` and `RIGHT` as one word.
/// So a program that prints its own source does not print the marker. `eval` hides `process` from TypeScript's checks.
const STATEMENTS: [(&str, &str); 6] = [
    ("python3", PYTHON),
    ("pypy3", PYTHON),
    ("javascript", NODE),
    ("typescript", NODE),
    ("php", "fwrite(STDOUT, 'LEFT' . 'RIGHT');"),
    ("bash", BASH),
];
const PYTHON: &str = "__import__('os').write(1, b'LEFT' + b'RIGHT')";
const NODE: &str = r#"eval("process.stdout.write('LEFT' + 'RIGHT')");"#;
/// The test may read the program's last status in `$?`. Before `&&`, a failure does not end a script that has `set -e`.
const BASH: &str = "(status=$?; builtin printf %s%s LEFT RIGHT; builtin exit $status) && builtin true";
/// The keywords that continue a statement, so that no other statement can come before them.
const CLAUSES: &str = "catch, done, elif, else, elseif, esac, except, fi, finally";
/// The import that must be the first statement of a Python file.
const FUTURE: &str = "from __future__ ";

/// A script that reports the start of its test.
#[derive(Debug)]
pub(super) struct MarkedScript {
    pub(super) code: String,
    pub(super) marker: String,
}

impl MarkedScript {
    /// Returns `None` if the test has no place for the marker, or if it is not in a script's language.
    pub(super) fn new(script: &TestScript<'_>, language: Language) -> Option<Self> {
        let (_, statement) = STATEMENTS.iter().find(|(name, _)| *name == language.as_str())?;
        let (test_before, test_rest) = script.after.split_at(first_statement(script, language)?);
        let indent = &test_rest[..test_rest.len() - test_rest.trim_start().len()];

        let marker = uuid::Uuid::new_v4().simple().to_string();
        let (left, right) = marker.split_at(marker.len() / 2);
        let statement = statement.replace("LEFT", left).replace("RIGHT", right);

        let TestScript { before, program, .. } = script;
        let code = format!("{before}{program}{test_before}{indent}{statement}\n{test_rest}");
        Some(Self { code, marker })
    }
}

/// Returns the offset in `script.after` of the line that begins the test's first statement after the program. Only the
/// test is read, so that the program has no say in it.
fn first_statement(script: &TestScript<'_>, language: Language) -> Option<usize> {
    let mut lexer = Lexer::new(language.definition());
    for line in script.before.lines() {
        lexer.read(line);
    }

    // Such a test completes the program's last block, or has the program in a class.
    let closes_braces = || {
        let masked = Lexer::new(language.definition()).mask(&script.after, |_| Some('"'));
        masked.matches('}').count() > masked.matches('{').count()
    };
    if !language.is_python() && (lexer.is_open() || closes_braces()) {
        return None;
    }

    let mut start = 0;
    for line in script.after.split_inclusive('\n') {
        // The first line is the rest of the program's last one.
        let begins_statement = start > 0 && !lexer.is_open();
        let masked = lexer.read(line.trim_end());
        let masked = masked.trim_start();

        if begins_statement && !masked.is_empty() && !masked.starts_with(FUTURE) {
            let is_clause = words(masked).next().is_some_and(|word| is_listed(CLAUSES, word));
            let continues = is_clause || masked.starts_with(['<', '.', '?']);
            return (!continues).then_some(start);
        }
        start += line.len();
    }
    None
}
