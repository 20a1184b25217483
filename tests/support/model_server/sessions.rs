//! A mock server script that answers the built-in prompts as the analyst, coder and tester, so that tests can run
//! complete sessions.
//!
//! Each response depends only on the request, so a repeated request gets the same response.

use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};

use super::{Reply, Request, ScriptedResponse};
use crate::workspace;

/// The language id for Python 3 in CodeContests files.
const PYTHON3: u64 = 3;
/// Number of test cases in each tester reply.
const CASES_PER_TURN: usize = 3;
/// Maximum size of a test case that the tester writes, in bytes.
const CASE_BYTES_MAX: usize = 2_000;
/// The program returned for an unknown problem.
const ECHO: &str = "import sys\nprint(sys.stdin.read(), end='')\n";

/// The canned replies for one problem.
#[derive(Clone, Debug)]
struct KnownProblem {
    statement: String,
    /// The coder's first program. It is an incorrect solution if the data set has one.
    first: String,
    /// The coder's program in later rounds. It is a correct solution if the data set has one.
    later: String,
    /// The tester's cases: input and expected output.
    cases: Vec<(String, String)>,
}

/// Provides scripted sessions for known problems. The coder's first program is an incorrect solution, if the data set
/// has one. The coder's second program is correct.
#[derive(Clone, Debug)]
pub struct Sessions {
    known: Arc<Vec<KnownProblem>>,
}

impl Sessions {
    /// Loads the bundled problems.
    pub fn bundled() -> Self {
        Self::of_jsonl(&workspace().join("proto/dataset/bundled/problems.jsonl"))
    }

    /// Loads the problems from a JSON Lines file of CodeContests rows.
    ///
    /// # Panics
    /// Panics if the file cannot be read.
    pub fn of_jsonl(path: &Path) -> Self {
        let text =
            std::fs::read_to_string(path).unwrap_or_else(|error| panic!("read {}: {error}", path.display()));
        let rows = text.lines().map(|line| {
            let row: Value = serde_json::from_str(line)
                .unwrap_or_else(|error| panic!("parse a line of {}: {error}", path.display()));
            known(&row)
        });
        Self {
            known: Arc::new(rows.collect()),
        }
    }

    /// Responds in the role (analyst, coder or tester) that the request's prompt asks for.
    pub fn answer(&self, request: &Request) -> ScriptedResponse {
        let messages = request.messages();
        let first = messages.iter().find(|(role, _)| *role == "user");
        let first = first.map_or("", |(_, content)| content);
        let turn = messages.iter().filter(|(role, _)| *role == "assistant").count();
        let known = self.known.iter().find(|known| first.contains(&known.statement));
        let reply = if first.contains("Your part: you are the analyst.") {
            Reply::text(json!({"algorithm": "as the statement says"}).to_string())
                .with_reasoning("What is asked for, and within which limits?")
        } else if first.contains("Your part: you are the coder.") {
            let program = match (known, turn) {
                (None, _) => ECHO,
                (Some(known), 0) => &known.first,
                (Some(known), _) => &known.later,
            };
            Reply::text(format!("```python\n{}\n```\n", program.trim_end()))
        } else if first.contains("`VERDICT: PASS`") {
            let is_right = known.is_none_or(|known| request.prompt().contains(known.later.trim()));
            let verdict = if is_right { "PASS" } else { "FAIL" };
            Reply::text(format!("I followed the smallest input.\n\nVERDICT: {verdict}\n"))
        } else {
            let echo = [("a\n".to_owned(), "a\n".to_owned())];
            let cases = known.map_or(&echo[..], |known| &known.cases);
            Reply::text(format_cases(cases, turn))
        };
        ScriptedResponse::Reply(reply)
    }
}

/// Returns a script for [`super::ModelServer::start`] that handles sessions for the bundled problems.
pub fn answering_sessions() -> impl Fn(&Request) -> ScriptedResponse + Send + Sync + 'static {
    let sessions = Sessions::bundled();
    move |request| sessions.answer(request)
}

fn known(row: &Value) -> KnownProblem {
    let statement = row["description"].as_str().unwrap_or_default().trim().to_owned();
    let python = |key: &str| {
        let languages = row[key]["language"].as_array()?;
        let at = languages
            .iter()
            .position(|language| language.as_u64() == Some(PYTHON3))?;
        Some(row[key]["solution"][at].as_str()?.to_owned())
    };
    let right = python("solutions");
    let wrong = python("incorrect_solutions");
    let either = right.clone().or_else(|| wrong.clone());
    let later = either.unwrap_or_else(|| ECHO.to_owned());
    let mut cases = Vec::new();
    for tests in ["public_tests", "private_tests", "generated_tests"] {
        let texts = |side: &str| row[tests][side].as_array().cloned().unwrap_or_default();
        for (input, output) in texts("input").into_iter().zip(texts("output")) {
            let text = |value: Value| value.as_str().unwrap_or_default().to_owned();
            let (input, output) = (text(input), text(output));
            let is_plain = !input.trim().is_empty() && !output.trim().is_empty();
            if is_plain && input.len() + output.len() <= CASE_BYTES_MAX {
                cases.push((input, output));
            }
        }
    }
    KnownProblem {
        statement,
        first: wrong.unwrap_or_else(|| later.clone()),
        later,
        cases,
    }
}

/// Formats the test cases for the tester's 0-based `turn`, in the layout that the prompt requires.
fn format_cases(cases: &[(String, String)], turn: usize) -> String {
    let begin = turn * CASES_PER_TURN;
    let cases = cases.iter().skip(begin).take(CASES_PER_TURN);
    (begin + 1..)
        .zip(cases)
        .map(|(number, (input, output))| {
            let (input, output) = (input.trim_end_matches('\n'), output.trim_end_matches('\n'));
            format!("### Test {number}\nInput:\n```\n{input}\n```\nExpected Output:\n```\n{output}\n```\n\n")
        })
        .collect()
}
