//! Counts the passing programs that might fail under a benchmark's own harness. This is only done for benchmarks that
//! opt in.
//!
//! For problems that read stdin, a benchmark's own harness wraps the program in a function, calls it in the harness's
//! process, and replaces the standard streams with limited mocks. Source: LiveCodeBench/LiveCodeBench,
//! `lcb_runner/evaluation/testing_util.py` at 16de2a1. The idioms that break under this harness are detected in the
//! source text, so they count even in code that never runs.

use std::collections::BTreeSet;

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_core::views::tally::SampleTally;
use roundhouse_proto::ProblemSpec;
use roundhouse_proto::language::{Lexer, is_word, words};

use crate::files::blobs::{BlobReader, content, text, unless_lost};
use crate::files::error::ReportError;
use crate::model::scores::HarnessIdioms;
use crate::statistics::score_range::PassRate;

/// An idiom's key in summary.json, and a predicate that detects it in a program.
type CodeIdiom = (&'static str, fn(&ScannedProgram<'_>) -> bool);

const IDIOMS: [CodeIdiom; 11] = [
    // The harness collects the output as soon as the main thread returns.
    ("unjoined_thread", |program| {
        program.has(&["Thread("]) && program.has(&[".start()"]) && !program.has(&[".join()", ".join(timeout"])
    }),
    // The harness turns top-level variables into a function's locals.
    ("global", |program| program.shares_global()),
    // Under the harness, `readlines` strips the newlines and returns an extra empty line at the end.
    ("readlines", |program| {
        program.has(&["stdin.readlines", "buffer.readlines"])
    }),
    ("stdin_iteration", |program| program.iterates_stdin()),
    // Under the harness, `read` returns the entire input, including lines that were already read.
    ("read_after_line", |program| {
        let is_replaced = program.has(&["input =", "input=", "def input", "as input"]);
        let input_reads_line = !is_replaced || program.has(&["stdin.readline"]);
        let reads_line = program.has(&["stdin.readline("]) || program.calls("input") && input_reads_line;
        reads_line && program.has(&["stdin.read()"])
    }),
    // Under the harness, `buffer.readline` always returns the first line, and `stdout.buffer` does not exist.
    ("buffer", |program| {
        program.has(&["buffer.readline", "stdout.buffer"])
    }),
    // These calls access the real standard streams, which the harness neither writes to nor captures.
    ("real_stream", |program| {
        let imports_stdout =
            |line: &str| line.starts_with("from sys import") && words(line).any(|word| word == "stdout");
        program.has(&["open(0", "open(1", "os.read(", "os.write(", ".fileno("])
            || program.written.contains("/dev/stdin")
            || program.shown.lines().any(imports_stdout) && program.has(&["stdout.write"])
    }),
    // The harness strips an `if __name__` guard only if it is the last statement. A guard elsewhere evaluates to false.
    ("main_guard", |program| {
        let mut statements = program.shown.lines().filter(|line| is_top_level(line));
        statements.any(|line| line.starts_with("if __name__")) && statements.next().is_some()
    }),
    // If the program contains `class Solution`, the harness looks for a method to call.
    ("class_solution", |program| {
        program.written.contains("class Solution")
    }),
    // The harness prepends its own imports, which breaks a `__future__` import.
    ("future_import", |program| program.has(&["from __future__"])),
    // The harness disables some of these features, and the others take effect only when the harness itself exits.
    ("process_control", |program| {
        program.calls("quit")
            || program.has(&["os._exit(", "atexit.register", "import resource", "from resource"])
    }),
];

impl HarnessIdioms {
    /// Counts the idioms in a run's passing programs. Returns `None` unless the programs are in Python and the
    /// benchmark opts in. A lost program counts as having no idioms.
    ///
    /// # Errors
    /// Fails if a program cannot be read for now.
    pub fn count(run: &RunSummary, blobs: &dyn BlobReader) -> Result<Option<Self>, ReportError> {
        if !run.spec.data_set.benchmark.counts_harness_idioms || !run.spec.session.language.is_python() {
            return Ok(None);
        }

        let mut count = Self::default();
        let problems = run.spec.problems.iter().zip(&run.problems);
        let mut without = SampleTally::default();
        for (spec, problem) in problems {
            let row = run.spec.data_set.row_of(spec);
            if !problem.outcome.is_pass() {
                without.add(row, problem.score_if(false));
                continue;
            }

            let idioms = final_program_idioms(spec, problem, blobs)?;
            without.add(row, problem.score_if(idioms.is_empty()));
            if idioms.is_empty() {
                count.passed_without += 1;
            } else {
                count.programs += 1;
            }
            for idiom in idioms {
                *count.by_idiom.entry(idiom.to_owned()).or_default() += 1;
            }
        }

        count.rate_without = PassRate::from_tally(&without).rate;
        Ok(Some(count))
    }
}

/// Returns the incompatible idioms of a sample's final program. Only a program that reads stdin can have any.
fn final_program_idioms(
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<Vec<&'static str>, ReportError> {
    if spec.task.is_stdio()
        && let Some(generation) = &problem.generation
        && let Some(program) = &generation.program
        && let Some(code) = unless_lost(content(program, &spec.name, "final program", blobs))?
    {
        Ok(idioms_of(&text(&code)))
    } else {
        Ok(Vec::new())
    }
}

/// Returns the keys of the incompatible idioms that a Python program uses.
fn idioms_of(written: &str) -> Vec<&'static str> {
    let mut lexer = Lexer::python();
    let mut shown = String::with_capacity(written.len());
    for line in written.lines() {
        if !shown.is_empty() {
            shown.push(if lexer.is_open() { ' ' } else { '\n' });
        }
        shown.push_str(&lexer.read(line));
    }

    let program = ScannedProgram { written, shown };
    let used = IDIOMS.iter().filter(|(_, is_used)| is_used(&program));
    used.map(|(key, _)| *key).collect()
}

struct ScannedProgram<'a> {
    written: &'a str,
    /// The source with comments and string contents removed, and each statement on one line.
    shown: String,
}

impl ScannedProgram<'_> {
    fn has(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.shown.contains(text))
    }

    /// Whether the program calls the built-in function `name`.
    fn calls(&self, name: &str) -> bool {
        let call = format!("{name}(");
        let mut places = self.shown.match_indices(&call);
        places.any(|(at, _)| !self.shown[..at].ends_with(|before| is_word(before) || before == '.'))
    }

    /// Whether the program uses `sys.stdin` as an iterator, either in a loop or as an argument.
    fn iterates_stdin(&self) -> bool {
        self.shown.match_indices("stdin").any(|(at, name)| {
            let before = &self.shown[..at];
            let before = before.trim_suffix("sys.").trim_end();
            let after = self.shown[at + name.len()..].trim_start_matches(' ');
            let line = before.rsplit('\n').next().unwrap_or("").trim_start();

            let is_loop_or_argument = before.ends_with(" in") || before.ends_with(['(', ',', '*']);
            let is_import = line.starts_with("from ");
            is_loop_or_argument && !after.starts_with(['.', '_']) && !is_import
        })
    }

    /// Whether a function has a `global` declaration for a name that top-level code also assigns.
    fn shares_global(&self) -> bool {
        let mut declared = BTreeSet::new();
        let mut assigned = BTreeSet::new();
        let mut function_indent = None;

        for line in self.shown.lines().filter(|line| !line.trim().is_empty()) {
            let text = line.trim_start();
            let indent = line.len() - text.len();
            function_indent = function_indent.filter(|function| indent > *function);
            if text.starts_with("def ") || text.starts_with("class ") {
                function_indent.get_or_insert(indent);
            }

            for statement in text.split(';').map(str::trim) {
                match (statement.strip_prefix("global "), function_indent) {
                    (Some(names), Some(_)) => declared.extend(words(names)),
                    (None, None) => {
                        assigned.extend(targets(statement).flat_map(|target| words(target).take(1)));
                    }
                    (Some(_), None) | (None, Some(_)) => {}
                }
            }
        }

        !declared.is_disjoint(&assigned)
    }
}

/// Returns the variables that a statement assigns, including any type annotations.
fn targets(statement: &str) -> impl Iterator<Item = &str> {
    let targets = match statement.strip_prefix("for ") {
        Some(rest) => rest.split(" in ").next(),
        None => statement
            .split('(')
            .next()
            .and_then(|start| Some(start.rsplit_once('=')?.0)),
    };
    let targets = targets.unwrap_or("").split([',', '=']);
    targets.filter(|target| !target.split(':').next().unwrap_or("").contains(['[', '.']))
}

fn is_top_level(line: &str) -> bool {
    line.starts_with(|first: char| !first.is_whitespace()) && !line.starts_with("else")
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::sync::Arc;

    use roundhouse_core::run::ReportLanguage;
    use roundhouse_proto::Payload;
    use roundhouse_tests::run_fixture::Fixture;
    use serde_json::{Value, json};

    use super::*;
    use crate::analysis::saved_figures::RunFigures;
    use crate::output::readable::report_of_bytes;
    use crate::writer::report_builder::collect;

    const THREAD: &str = "import threading\nthreading.Thread(target=main).start()\n";

    #[test]
    fn each_idiom_is_detected() {
        for (idiom, program) in [
            ("unjoined_thread", THREAD),
            (
                "unjoined_thread",
                "t = Thread(target=main)\nt.start()\nprint(' '.join(a))",
            ),
            (
                "global",
                "n, best = map(int, input().split())\ndef f():\n    global best\n",
            ),
            (
                "global",
                "def f():\n    global a, b\nif __name__ == '__main__':\n    b: int = 0\n",
            ),
            ("readlines", "lines = sys.stdin.readlines()"),
            ("stdin_iteration", "for line in sys.stdin:\n    pass"),
            ("stdin_iteration", "a = list(map(int, sys.stdin))"),
            ("read_after_line", "n = input()\nrest = sys.stdin.read()"),
            ("buffer", "input = sys.stdin.buffer.readline"),
            ("buffer", "sys.stdout.buffer.write(b'1')"),
            ("real_stream", "a = open(0).read()"),
            ("real_stream", "from sys import stdin, stdout\nstdout.write('1')"),
            ("main_guard", "if __name__ == '__main__':\n    main()\npass\n"),
            ("class_solution", "class Solution:\n    pass\n"),
            ("future_import", "from __future__ import annotations\n"),
            ("process_control", "print(1)\nquit()"),
        ] {
            assert_eq!(idioms_of(program), [idiom], "{program}");
        }
    }

    #[test]
    fn no_idiom_is_found_in_harmless_programs() {
        for program in [
            "import sys\nsys.setrecursionlimit(50000)\n",
            "t = threading.Thread(target=main)\nt.start()\nt.join()\n",
            "import threading\n# threading.Thread(target=main).start()\nprint('sys.stdin.readlines()')\n",
            "def f():\n    global a\n    a = 1\ndef g():\n    print(a)\nf()\ng()\n",
            "input = sys.stdin.read\ndata = input().split()\n",
            "from sys import exit, stdin\ndata = list(map(int, stdin.read().split()))\nexit()\n",
            "input = sys.stdin.readline\ndata = sys.stdin.read()\n",
            "data = sys.stdin.buffer.read()\n",
            "if __name__ == '__main__':\n    main(\n1)\n# The end.\n",
        ] {
            assert_eq!(idioms_of(program), Vec::<&str>::new(), "{program}");
        }
    }

    /// Returns the idiom counts and the report for `Fixture::mixed`, with its one passing program changed to start a
    /// thread.
    fn files(data_set: &str, entry_point: Option<&str>, lang: ReportLanguage) -> (Value, String) {
        let mut fixture = Fixture::mixed();
        let spec = Arc::make_mut(&mut fixture.run.spec);
        (spec.data_set.format, spec.lang) = (data_set.to_owned(), lang);
        spec.data_set.benchmark = spec.data_set.rules_of_format().unwrap_or_default();
        spec.problems[0].task =
            roundhouse_proto::TaskType::from_entry_point(entry_point.map(str::to_owned), None);
        for generation in fixture
            .run
            .problems
            .iter_mut()
            .flat_map(|problem| &mut problem.generation)
        {
            generation.program = Some(Payload::text(THREAD));
        }
        let bytes = collect(&fixture.run, "d", &fixture.reader()).unwrap().summary;
        let read = RunFigures::from_summary(&bytes).unwrap().figures.harness_idioms;
        assert_eq!(
            read,
            HarnessIdioms::count(&fixture.run, &fixture.reader()).unwrap()
        );
        let summary: Value = serde_json::from_slice(&bytes).unwrap();
        (
            summary["summary"]["harness_idioms"].clone(),
            report_of_bytes(&bytes, None).unwrap(),
        )
    }

    #[test]
    fn report_counts_passing_programs_with_incompatible_idioms() {
        for (lang, total_time) in [(ReportLanguage::Zh, "总耗时"), (ReportLanguage::En, "Total time")] {
            let (key, report) = files("livecodebench jsonl", None, lang);
            let expected = json!({"programs": 1, "by_idiom": {"unjoined_thread": 1}, "passed_without": 0, "rate_without": null});
            assert_eq!(key, expected);
            let line = report
                .lines()
                .find(|line| line.contains(": 1 (unjoined_thread: 1)"));
            assert!(
                line.is_some_and(|line| line.ends_with("0.00% – 33.33% (0/6)")),
                "{report}"
            );
            assert_eq!(
                ["Pass@1", total_time].map(|text| report.matches(text).count()),
                [1, 1]
            );
        }
    }

    #[test]
    fn program_that_cannot_be_read_for_now_is_an_error() {
        let mut run = Fixture::mixed().run;
        let spec = Arc::make_mut(&mut run.spec);
        spec.data_set.benchmark.counts_harness_idioms = true;
        spec.problems[0].task = roundhouse_proto::TaskType::from_entry_point(None, None);
        for generation in run
            .problems
            .iter_mut()
            .flat_map(|problem| &mut problem.generation)
        {
            generation.program = Some(Payload::Blob(roundhouse_proto::Digest::compute(b"")));
        }
        let unreachable = |_: &roundhouse_proto::Digest| Err(std::io::Error::other("no answer"));
        assert!(HarnessIdioms::count(&run, &unreachable).is_err());
    }

    #[test]
    fn method_tasks_and_other_benchmarks_are_not_counted() {
        let (key, report) = files("livecodebench jsonl", Some("Solution.f"), ReportLanguage::En);
        assert_eq!((&key["programs"], &key["passed_without"]), (&json!(0), &json!(1)));
        assert!(!report.contains("harness"), "{report}");
        assert_eq!(files("apps jsonl", None, ReportLanguage::En).0, Value::Null);
    }
}
