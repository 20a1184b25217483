//! The route `/v1/run_tests`, and the JSON form of tests.

use bytes::Bytes;
use roundhouse_proto::task::OUTPUT_LINE;
use roundhouse_proto::wire::CASES_MAX;
use roundhouse_proto::{
    Case, CaseResult, Digest, EvaluationReport, ExtractionRule, FinishReason, TestSet, Tier, Verdict,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::server::RequestRefusal;
use crate::generate::SessionTask;
use crate::generate::report_text::with_ellipsis;

/// The maximum number of tests that a method may supply in one request.
const OWN_TESTS_MAX: usize = 1_000;
const _: () = assert!(OWN_TESTS_MAX <= CASES_MAX);

/// Identifies a request by its program, its tests and the outputs that it wants. An identical request gets the same report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TestRunKey {
    pub(super) program: Digest,
    pub(super) cases: Digest,
    pub(super) full_output: bool,
}

/// A test as a method reads and writes it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub(super) enum MethodTest {
    Function {
        code: String,
    },
    Stdio {
        input: String,
        #[serde(default)]
        output: String,
    },
}

impl MethodTest {
    pub(super) fn from_case(case: &Case, task: &SessionTask) -> Self {
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        if task.task_type.is_stdio() {
            Self::Stdio {
                input: text(&case.input),
                output: text(&case.expected),
            }
        } else {
            Self::Function {
                code: text(&case.input).trim_end_matches(OUTPUT_LINE).to_owned(),
            }
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestBody {
    answer: String,
    tests: Option<Vec<Value>>,
    full_output: Option<bool>,
}

/// A valid request to run tests.
#[derive(Debug)]
pub(super) struct TestRun {
    /// The program as it is run, or `None` if the answer has none.
    pub(super) program: Option<String>,
    pub(super) cases: TestSet,
    /// Set if there are no `cases`.
    pub(super) missing_tests: Option<MissingTests>,
    pub(super) key: TestRunKey,
}

/// Why a request has no tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MissingTests {
    /// The method has asked for the public tests.
    NoPublicTests,
    /// The method has sent its own list.
    EmptyList,
}

impl MissingTests {
    /// Returns the note on the sample.
    pub(super) fn note(self) -> &'static str {
        match self {
            Self::NoPublicTests => {
                "the method asked to test a program, but the problem has no public tests and the method supplied none"
            }
            Self::EmptyList => {
                "the method asked to test a program with an empty list of tests, which every program passes"
            }
        }
    }
}

impl TestRun {
    pub(super) fn parse(body: &[u8], task: &SessionTask) -> Result<Self, RequestRefusal> {
        if task.task_type.is_joined() || task.settings.extraction == ExtractionRule::Tagged {
            let message = "an answer to this problem can only be judged with the benchmark's hidden tests";
            return Err(RequestRefusal::invalid(message));
        }

        let RequestBody {
            answer,
            tests,
            full_output,
        } = serde_json::from_slice(body).map_err(|error| RequestRefusal::invalid(error.to_string()))?;
        let (cases, cause_if_empty) = match tests {
            Some(tests) => (own_cases(tests, &answer, task)?, MissingTests::EmptyList),
            None => (task.public_cases.clone(), MissingTests::NoPublicTests),
        };
        let missing_tests = cases.cases.is_empty().then_some(cause_if_empty);
        let program = code_of(&answer, task).map(|code| task.assembly().assemble(&code).program);

        let source = program.as_deref().unwrap_or_default();
        let key = TestRunKey {
            program: Digest::compute(source.as_bytes()),
            cases: Digest::compute(&cases.to_bytes()),
            full_output: full_output.unwrap_or(false),
        };
        Ok(Self {
            program,
            cases,
            missing_tests,
            key,
        })
    }

    /// Formats the reply. `report` is `None` if there was no program or no test. The reply has no timings, so that a
    /// prompt that quotes it is the same in every run.
    pub(super) fn reply(&self, report: Option<&EvaluationReport>, task: &SessionTask) -> Value {
        let results = report.map_or(&[][..], |report| &report.cases);
        let mut tests = Vec::new();
        for (case, result) in self.cases.cases.iter().zip(results) {
            let mut test = json!(MethodTest::from_case(case, task));
            test["verdict"] = json!(result.verdict);
            if self.key.full_output {
                test["stdout"] = result.stdout.head.as_str().into();
                test["truncated"] = is_truncated(result).into();
            } else {
                test["stdout"] = with_ellipsis(&result.stdout).into();
            }
            test["stderr"] = result.stderr_tail.as_str().into();
            if let Some(score) = result.score() {
                test["score"] = score.into();
            }
            tests.push(test);
        }

        let failure = report.and_then(EvaluationReport::deciding_failure);
        let verdict = if self.program.is_none() {
            "NO_CODE"
        } else if self.cases.cases.is_empty() {
            "NO_TESTS"
        } else {
            failure.map_or(Verdict::Accepted, |case| case.verdict).into()
        };

        let mut reply = json!({
            "passed": self.program.is_some() && failure.is_none(),
            "verdict": verdict,
            "passed_tests": report.map_or(0, EvaluationReport::passed),
            "total": self.cases.cases.len(),
            "tests": tests,
        });
        if self.key.full_output {
            reply["truncated"] = results.iter().any(is_truncated).into();
        }
        reply
    }

    /// Describes this run for a reader: its verdict, its program and its first failed test. `reply` is its reply.
    pub(super) fn describe(&self, reply: &Value) -> String {
        let verdict = reply["verdict"].as_str().unwrap_or_default();
        let mut text = format!(
            "{verdict}: {} of {} tests passed\n",
            reply["passed_tests"], reply["total"]
        );
        for line in self.program.as_deref().unwrap_or_default().lines() {
            text += &format!("  | {line}\n");
        }

        let mut tests = reply["tests"].as_array().into_iter().flatten();
        if let Some(failed) = tests.find(|test| test["verdict"] != json!(Verdict::Accepted)) {
            text += &format!("  first failed test: {failed}\n");
        }
        text
    }
}

/// Whether a part of the output is missing, for whichever reason.
fn is_truncated(result: &CaseResult) -> bool {
    result.stdout.left_out > 0 || result.verdict == Verdict::OutputLimit
}

/// Finds the code in a method's answer, as in a model's reply. Unlike a model, a method may print a bare program even
/// if the benchmark reads only fenced blocks.
pub(super) fn code_of(answer: &str, task: &SessionTask) -> Option<String> {
    let has_fence = answer.lines().any(|line| line.trim_start().starts_with("```"));
    let extraction = match task.settings.extraction {
        ExtractionRule::LastBlock if !has_fence => ExtractionRule::Usual,
        extraction => extraction,
    };
    task.assembly_with(extraction).extract(answer, FinishReason::Stop)
}

/// Converts the tests that a method has supplied into cases.
fn own_cases(tests: Vec<Value>, answer: &str, task: &SessionTask) -> Result<TestSet, RequestRefusal> {
    if tests.len() > OWN_TESTS_MAX {
        return Err(RequestRefusal::invalid(format!(
            "expected at most {OWN_TESTS_MAX} tests"
        )));
    }

    let is_stdio = task.task_type.is_stdio();
    // Other tests stay as they are, so that a run of an older release finds their stored reports.
    let prints = |code: &str| code.contains("print") || code.contains("stdout");

    let mut cases = Vec::new();
    for (index, test) in tests.into_iter().enumerate() {
        let (input, expected) = match (serde_json::from_value(test), is_stdio) {
            (Ok(MethodTest::Stdio { input, output }), true) => (input, output),
            (Ok(MethodTest::Function { code }), false) if prints(&code) || prints(answer) => {
                (code + OUTPUT_LINE, String::new())
            }
            (Ok(MethodTest::Function { code }), false) => (code, String::new()),
            (_, true) => return Err(invalid_test(index, "the strings `input` and `output`")),
            (_, false) => return Err(invalid_test(index, "the string `code`")),
        };

        // A method may pass public tests among its own. Only a statement rule needs to know them.
        let is_public = task.has_statement_rule && is_public_test(&input, &expected, task);
        cases.push(Case {
            tier: if is_public { Tier::Public } else { Tier::Generated },
            input: input.into(),
            expected: expected.into(),
        });
    }

    Ok(TestSet { cases })
}

fn is_public_test(input: &str, expected: &str, task: &SessionTask) -> bool {
    let is_same = |public: &Bytes, text: &str| public.trim_ascii_end() == text.trim_ascii_end().as_bytes();
    let mut public_cases = task.public_cases.cases.iter();
    public_cases.any(|case| is_same(&case.input, input) && is_same(&case.expected, expected))
}

fn invalid_test(index: usize, fields: &str) -> RequestRefusal {
    RequestRefusal::invalid(format!(
        "invalid `tests[{index}]`: expected an object with only {fields}"
    ))
}
