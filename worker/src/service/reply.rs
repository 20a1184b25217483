//! Formats a program's results as SandboxFusion replies.

use roundhouse_proto::{Case, CaseResult, Clip, EvaluationReport, Verdict};
use serde_json::{Value, json};

use super::request::{ProgramKind, SubmittedProgram};
use crate::generate::report_text::with_ellipsis;

/// Languages whose build step only checks syntax. For these, a syntax error is reported as a failed run, as in
/// SandboxFusion.
const ONLY_CHECKED: [&str; 4] = ["pypy3", "javascript", "php", "bash"];
/// The `return_code` of a program that was killed.
const KILLED: i32 = -9;
/// The `message` for a script that has exited with 0, and fails nevertheless.
const EXITED_EARLY: &str = "the program exited before the test's first line";
/// The longest input or expected output of a passed test that a reply echoes in full, in characters. For a longer text,
/// only `ECHO_END_CHARS` characters from each end are kept.
const ECHO_CHARS_MAX: usize = 1000;
const ECHO_END_CHARS: usize = 498;

/// An infrastructure error.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NotJudged(pub(super) String);

impl NotJudged {
    /// Fails if any test has no verdict.
    pub(super) fn check(report: &EvaluationReport) -> Result<(), Self> {
        match report.unjudged() {
            Some(case) => Err(Self(case.stderr_tail.clone())),
            None => Ok(()),
        }
    }

    /// Formats the error as a `/run_code` reply, or as a batch item for any of the SandboxFusion routes.
    pub(super) fn reply(&self) -> Value {
        run_reply("SandboxError", &self.0, None, None)
    }
}

/// Builds the reply for a program, given its report.
pub(super) fn from_report(program: &SubmittedProgram, report: &EvaluationReport) -> Result<Value, NotJudged> {
    NotJudged::check(report)?;
    let results = &report.cases;
    let first = results.first().expect("a program has at least one test");

    Ok(match &program.kind {
        ProgramKind::Run(files) => {
            let mut reply = run(program, first);
            if let Some(files) = files {
                files.add_to(&mut reply, program.limits.output_bytes);
            }
            reply
        }
        ProgramKind::Outputs {
            id,
            run_all_cases,
            return_full_case,
        } => {
            let mut tests = Vec::new();
            for (result, case) in results.iter().zip(&program.tests.cases) {
                if result.not_run && !run_all_cases {
                    continue;
                }

                let passed = result.verdict == Verdict::Accepted;
                let chars_max = if passed && !return_full_case {
                    ECHO_CHARS_MAX
                } else {
                    usize::MAX
                };
                // If the program did not compile, only the first test's result has the error message.
                let shown = if result.not_run { first } else { result };
                tests.push(test_reply(program, shown, passed, &echo(case, chars_max)));
            }
            submit_reply(id, &program.code, None, tests)
        }
        ProgramKind::Asserts {
            id,
            extracted,
            full_code,
            start_marker,
            end_marker,
        } => {
            let is_printed = |marker: &String| first.stdout.head.contains(marker);
            let has_started = start_marker.as_ref().is_none_or(is_printed);
            let has_ended = end_marker.as_ref().is_none_or(is_printed);
            let has_succeeded = first.verdict == Verdict::Accepted;

            let mut shown = first.clone();
            if let Some(marker) = start_marker {
                shown.stdout.head = shown.stdout.head.replace(marker, "");
                shown.stdout.tail = shown.stdout.tail.replace(marker, "");
            }

            let passed = has_succeeded && has_started && has_ended;
            let mut test = test_reply(program, &shown, passed, &Value::Null);
            if has_succeeded && !has_started {
                test["exec_info"]["message"] = EXITED_EARLY.into();
            }
            submit_reply(id, extracted, Some(full_code), vec![test])
        }
    })
}

fn test_reply(program: &SubmittedProgram, result: &CaseResult, passed: bool, info: &Value) -> Value {
    json!({"passed": passed, "exec_info": run(program, result), "test_info": info})
}

fn submit_reply(id: &Value, extracted: &str, full: Option<&str>, tests: Vec<Value>) -> Value {
    let mut reply = json!({
        "id": id,
        "accepted": tests.iter().all(|test| test["passed"] == true),
        "extracted_code": extracted,
        "full_code": full,
        "test_code": null,
        "extracted_type": null,
        "extra": null,
    });
    reply["tests"] = tests.into();
    reply
}

fn run(program: &SubmittedProgram, result: &CaseResult) -> Value {
    let exceeded = |what, bytes: u64| format!("the program exceeded its {what} limit of {} MiB", bytes >> 20);
    let (status, message) = match result.verdict {
        Verdict::Accepted | Verdict::WrongAnswer => ("Success", String::new()),
        Verdict::MemoryLimit => ("Failed", exceeded("memory", program.limits.memory_bytes)),
        Verdict::OutputLimit => ("Failed", exceeded("output", program.limits.output_bytes)),
        Verdict::TimeLimit | Verdict::RuntimeError | Verdict::CompileError => ("Failed", String::new()),
        Verdict::InternalError => return NotJudged(result.stderr_tail.clone()).reply(),
    };

    let language = program.language;
    let has_build = language.definition().compile.is_some() && !ONLY_CHECKED.contains(&language.as_str());
    let (compiled, run_result) = if !has_build {
        (None, Some(command(result)))
    } else if result.verdict == Verdict::CompileError {
        (Some(command(result)), None)
    } else {
        // Report a build time of zero, because builds are shared between requests and build times are not recorded.
        let built = json!({
            "status": "Finished",
            "execution_time": 0.0,
            "return_code": 0,
            "stdout": "",
            "stderr": "",
        });
        (Some(built), Some(command(result)))
    };

    run_reply(status, &message, compiled, run_result)
}

fn run_reply(status: &str, message: &str, compiled: Option<Value>, run_result: Option<Value>) -> Value {
    let mut reply = json!({"status": status, "message": message, "executor_pod_name": null, "files": {}});
    reply["compile_result"] = compiled.into();
    reply["run_result"] = run_result.into();
    reply
}

fn command(result: &CaseResult) -> Value {
    let code = result.exit_code.or(result.signal.map(|signal| -signal));
    let (status, code) = match result.verdict {
        Verdict::TimeLimit => ("TimeLimitExceeded", None),
        Verdict::Accepted | Verdict::WrongAnswer => ("Finished", code),
        // A program that exceeds a limit may exit with status 0 before it is killed. Never report that 0, because
        // clients would treat it as success.
        _ => ("Finished", code.filter(|code| *code != 0).or(Some(KILLED))),
    };

    json!({
        "status": status,
        "execution_time": result.wall_ms as f64 / 1000.0,
        "cpu_time": result.cpu_ms as f64 / 1000.0,
        "return_code": code,
        "stdout": with_ellipsis(&result.stdout),
        "stderr": result.stderr_tail,
    })
}

/// Echoes a test in the form in which the request supplied it.
fn echo(case: &Case, chars_max: usize) -> Value {
    let input = echo_text(&case.input, chars_max);
    let expected = echo_text(&case.expected, chars_max);
    json!({"input": {"stdin": input}, "output": {"stdout": expected}})
}

/// Decodes a text, and leaves out its middle if it has more than `chars_max` characters.
fn echo_text(bytes: &[u8], chars_max: usize) -> String {
    let text = String::from_utf8_lossy(bytes).into_owned();
    if text.chars().count() <= chars_max {
        return text;
    }

    let whole = Clip {
        head: text,
        ..Clip::default()
    };
    with_ellipsis(&whole.within(2 * ECHO_END_CHARS))
}
