//! Test helpers for running sessions with scripted answers and reports.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::collections::BTreeMap;
use std::fmt::Write as _;

use roundhouse_proto::{CaseResult, Clip, GenerationMethod, Isolation, TaskType, Tier, Usage, Verdict};

use super::*;

pub(crate) const PLAN: &str = "{\"algorithm\": \"add one\"}";
pub(crate) const WRONG: &str = "```python\ndef main():\n    print(int(input()))\nmain()\n```";
pub(crate) const RIGHT: &str = "```python\ndef main():\n    print(int(input()) + 1)\n```";
/// A second wrong program.
pub(crate) const WRONG_TOO: &str = "```python\nprint(0)\n```";
/// A second correct program.
pub(crate) const RIGHT_TOO: &str = "```python\ndef main():\n    print(1 + int(input()))\n```";
pub(crate) const TWO_CASES: &str = "### Test 1\nInput:\n```\n5\n```\nExpected Output:\n```\n6\n```\n\n\
                         ### Test 2\nInput:\n```\n0\n```\nExpected Output:\n```\n1\n```\n";
pub(crate) const NEXT_CASE: &str = "### Test 1\nInput:\n```\n-1\n```\nExpected Output:\n```\n0\n```\n";

#[derive(Clone, Debug)]
pub(crate) enum ScriptedAnswer {
    Reply(&'static str, FinishReason),
    None(GiveUpCause),
}

pub(crate) use ScriptedAnswer::Reply;

pub(crate) const STOP: FinishReason = FinishReason::Stop;
pub(crate) const LENGTH: FinishReason = FinishReason::Length;

/// A session's settings, scripted answers and per-round test reports. For each case, a report gives the program's wrong
/// output, or `None` if the case passed.
#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) max_rounds: u32,
    pub(crate) tester: TesterMode,
    pub(crate) final_choice: FinalChoice,
    pub(crate) method: GenerationMethod,
    /// The name of the requested function, and the problem statement.
    pub(crate) function: Option<(&'static str, &'static str)>,
    pub(crate) answers: Vec<ScriptedAnswer>,
    pub(crate) reports: Vec<Vec<Option<&'static str>>>,
}

impl Script {
    pub(crate) fn new(
        max_rounds: u32,
        answers: &[ScriptedAnswer],
        reports: &[&[Option<&'static str>]],
    ) -> Self {
        Self {
            max_rounds,
            tester: TesterMode::Cases,
            final_choice: FinalChoice::Last,
            method: GenerationMethod::SelfCollaboration,
            function: None,
            answers: answers.to_vec(),
            reports: reports.iter().map(|report| report.to_vec()).collect(),
        }
    }

    pub(crate) fn with_tester(self, tester: TesterMode) -> Self {
        Self { tester, ..self }
    }

    pub(crate) fn with_final(self, final_choice: FinalChoice) -> Self {
        Self { final_choice, ..self }
    }

    pub(crate) fn with_method(self, method: GenerationMethod) -> Self {
        Self { method, ..self }
    }

    pub(crate) fn with_function(self, name: &'static str, statement: &'static str) -> Self {
        let function = Some((name, statement));
        Self { function, ..self }
    }

    pub(crate) fn statement(&self) -> &'static str {
        self.function
            .map_or("Read n and print n + 1.\n", |(_, statement)| statement)
    }

    pub(crate) fn task(&self) -> SessionTask {
        SessionTask {
            statement: self.statement().to_owned(),
            time_limit_ms: Some(2_500),
            memory_limit_bytes: Some(256 << 20),
            public_cases: match self.function {
                Some(_) => TestSet::default(),
                None => TestSet {
                    cases: vec![case("1\n", "2\n")],
                },
            },
            settings: SessionSettings {
                final_choice: self.final_choice,
                method: self.method,
                ..settings(self.max_rounds, self.tester)
            },
            has_driver: false,
            has_statement_rule: false,
            parts: None,
            task_type: TaskType::from_entry_point(self.function.map(|(name, _)| name.to_owned()), None),
            completion: None,
        }
    }

    pub(crate) fn report(&self, tests: &RoundTests) -> EvaluationReport {
        let wrong = &self.reports[tests.round as usize];
        assert_eq!(
            wrong.len(),
            tests.cases.cases.len(),
            "cases of round {}",
            tests.round
        );
        report(wrong)
    }
}

pub(crate) fn settings(max_rounds: u32, tester: TesterMode) -> SessionSettings {
    SessionSettings {
        max_rounds,
        tester,
        ..SessionSettings::for_model("scripted")
    }
}

pub(crate) fn prompts() -> Arc<PromptTemplates> {
    Arc::new(PromptTemplates::new(&BTreeMap::new()).unwrap())
}

pub(crate) fn case(input: &str, expected: &str) -> Case {
    Case {
        tier: Tier::Public,
        input: Bytes::copy_from_slice(input.as_bytes()),
        expected: Bytes::copy_from_slice(expected.as_bytes()),
    }
}

pub(crate) fn report(wrong: &[Option<&str>]) -> EvaluationReport {
    let result = |(case, wrong): (u32, &Option<&str>)| CaseResult {
        case,
        verdict: if wrong.is_some() {
            Verdict::WrongAnswer
        } else {
            Verdict::Accepted
        },
        not_run: false,
        cpu_ms: 1,
        wall_ms: 1,
        memory_bytes: 1,
        exit_code: Some(0),
        signal: None,
        stdout: Clip {
            head: wrong.unwrap_or("").to_owned(),
            left_out: 0,
            tail: String::new(),
        },
        stderr_tail: String::new(),
        assessment: None,
        call: None,
        uncopied: None,
        is_unofficial: false,
    };
    EvaluationReport {
        reused: false,
        audit: roundhouse_proto::Audit::default(),
        cases: (0..).zip(wrong).map(result).collect(),
        missing_layers: Vec::new(),
        unsupported: Vec::new(),
        points: None,
        isolation: Isolation::Full,
        interpreter: "CPython 3.11.7".to_owned(),
        busy_ms: 1,
    }
}

/// The calls, events and test requests that a session produced.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct SessionRecord {
    pub(crate) calls: Vec<ModelCall>,
    pub(crate) events: Vec<SessionEvent>,
    pub(crate) tests: Vec<RoundTests>,
}

impl SessionRecord {
    pub(crate) fn outcome(&self) -> &GenerationOutcome {
        match self.events.last() {
            Some(SessionEvent::Finished(outcome)) => outcome,
            other => panic!("the session ended with {other:?}"),
        }
    }

    pub(crate) fn program(&self) -> Option<String> {
        self.outcome().program.as_ref().map(text)
    }

    /// Returns the round number, report and tester's reply for every finished round.
    pub(crate) fn rounds(&self) -> Vec<(u32, String, String)> {
        let round = |event: &SessionEvent| match event {
            SessionEvent::RoundEnd {
                round,
                report,
                tests_raw,
                ..
            } => Some((*round, text(report), text(tests_raw))),
            _ => None,
        };
        self.events.iter().filter_map(round).collect()
    }

    /// Returns the patched program of every finished round, and whether it passed.
    pub(crate) fn ends(&self) -> Vec<(String, Option<bool>)> {
        let end = |event: &SessionEvent| match event {
            SessionEvent::RoundEnd {
                code,
                program,
                passed,
                ..
            } => Some((text(program.as_ref().unwrap_or(code)), *passed)),
            _ => None,
        };
        self.events.iter().filter_map(end).collect()
    }
}

pub(crate) fn text(payload: &Payload) -> String {
    match payload {
        Payload::Inline(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
        Payload::Blob(digest) => panic!("{digest} is not inline"),
    }
}

/// Runs a session to completion. Skips the first `answers_given` scripted answers, which the session has already
/// received.
pub(crate) fn proceed(
    mut session: GenerationSession,
    script: &Script,
    answers_given: usize,
) -> SessionRecord {
    let mut held = SessionRecord::default();
    let mut answers = script.answers[answers_given..].iter();
    loop {
        while let Some(event) = session.take_unstored() {
            held.events.push(event);
        }
        match session.step().unwrap() {
            SessionStep::Call(call) => {
                match answers.next().expect("an answer for every call") {
                    Reply(text, finish) => {
                        let reply = ModelReply {
                            parameters: String::new(),
                            reused: false,
                            earlier: None,
                            answered_by: None,
                            text: (*text).to_owned(),
                            reasoning: None,
                            usage: Some(Usage::default()),
                            finish: *finish,
                            remarks: Vec::new(),
                            unaccounted: 0,
                            tool_calls: Vec::new(),
                        };
                        session.answer(reply, 7).unwrap();
                    }
                    ScriptedAnswer::None(cause) => session.give_up(*cause, 0).unwrap(),
                }
                held.calls.push(call);
            }
            SessionStep::RunTests(tests) => {
                session.tested(&script.report(&tests)).unwrap();
                held.tests.push(tests);
            }
            SessionStep::Finished => {
                assert_eq!(answers.count(), 0, "every answer was used");
                return held;
            }
        }
    }
}

pub(crate) fn held(script: &Script) -> SessionRecord {
    proceed(
        GenerationSession::begin(script.task(), prompts()).unwrap(),
        script,
        0,
    )
}

pub(crate) fn scripts() -> Vec<(&'static str, Script)> {
    [self_collaboration(), methods::scripts(), functions::scripts()].concat()
}

fn self_collaboration() -> Vec<(&'static str, Script)> {
    let wrong = Some("5\n");
    vec![
        (
            "pass_at_once",
            Script::new(
                2,
                &[Reply(PLAN, STOP), Reply(RIGHT, STOP), Reply(TWO_CASES, STOP)],
                &[&[None, None]],
            ),
        ),
        (
            "repair",
            Script::new(
                3,
                &[
                    Reply(PLAN, STOP),
                    Reply(WRONG, STOP),
                    Reply(TWO_CASES, STOP),
                    Reply(RIGHT, STOP),
                    Reply(NEXT_CASE, STOP),
                ],
                &[&[wrong, Some("0\n")], &[None, None, None]],
            ),
        ),
        (
            "tester_wrong_then_unchanged",
            Script::new(
                4,
                &[
                    Reply(PLAN, STOP),
                    Reply(RIGHT, STOP),
                    Reply(TWO_CASES, STOP),
                    Reply(RIGHT, STOP),
                ],
                &[&[None, wrong]],
            ),
        ),
        (
            "no_code_then_asked_again",
            Script::new(
                2,
                &[
                    Reply(" \n", STOP),
                    Reply(PLAN, STOP),
                    Reply("I would read n first.", STOP),
                    Reply(WRONG, STOP),
                    Reply(TWO_CASES, STOP),
                    Reply("", STOP),
                    Reply(RIGHT, STOP),
                ],
                &[&[wrong, wrong]],
            ),
        ),
        (
            "no_cases",
            Script::new(
                2,
                &[
                    Reply(PLAN, STOP),
                    Reply(RIGHT, STOP),
                    Reply("It looks right.", STOP),
                    Reply("Input: 1 2 ... 9\nOutput: 3", STOP),
                ],
                &[],
            ),
        ),
        (
            "truncated",
            Script::new(
                2,
                &[
                    Reply(PLAN, STOP),
                    Reply("```python\ndef main():\n    pri", LENGTH),
                    Reply(RIGHT, STOP),
                    Reply("Let me think", LENGTH),
                    Reply(TWO_CASES, STOP),
                    Reply("```python\n", LENGTH),
                    Reply("```python\nn = ", LENGTH),
                ],
                &[&[wrong, wrong]],
            ),
        ),
        (
            "context_limit",
            Script::new(
                3,
                &[
                    Reply(PLAN, STOP),
                    Reply(WRONG, STOP),
                    Reply(TWO_CASES, STOP),
                    Reply(RIGHT, STOP),
                    ScriptedAnswer::None(GiveUpCause::ContextLimit),
                ],
                &[&[wrong, wrong]],
            ),
        ),
        (
            "public_and_cases",
            Script::new(
                4,
                &[
                    Reply(PLAN, STOP),
                    Reply(WRONG, STOP),
                    Reply(TWO_CASES, STOP),
                    Reply(RIGHT, STOP),
                    Reply(NEXT_CASE, STOP),
                    Reply(RIGHT_TOO, STOP),
                ],
                &[
                    &[Some("1\n"), wrong, None],
                    &[None, None, Some("1\n"), None],
                    &[None, None, Some("1\n"), None],
                ],
            )
            .with_tester(TesterMode::PublicAndCases),
        ),
        (
            "public_without_cases",
            Script::new(
                3,
                &[
                    Reply(PLAN, STOP),
                    Reply(WRONG, STOP),
                    Reply("It looks right.", STOP),
                    Reply("", STOP),
                    Reply(RIGHT, STOP),
                ],
                &[&[Some("1\n")], &[None]],
            )
            .with_tester(TesterMode::PublicAndCases),
        ),
        (
            "review",
            Script::new(
                3,
                &[
                    Reply(PLAN, STOP),
                    Reply(WRONG, STOP),
                    Reply("On 0 it prints 0, and 1 is right.", STOP),
                    Reply("On 0 it prints 0, and 1 is right.\n\nVERDICT: FAIL", STOP),
                    Reply(RIGHT, STOP),
                    Reply("No mistake.\n\n**VERDICT: PASS**\n", STOP),
                ],
                &[],
            )
            .with_tester(TesterMode::Review),
        ),
        (
            "review_without_verdict",
            Script::new(
                3,
                &[
                    Reply(PLAN, STOP),
                    Reply(WRONG, STOP),
                    Reply("", STOP),
                    Reply("", STOP),
                    Reply(RIGHT, STOP),
                    Reply("Let me follow 0 through", LENGTH),
                    Reply("Let me follow 0 through", LENGTH),
                    Reply(RIGHT_TOO, STOP),
                ],
                &[],
            )
            .with_tester(TesterMode::Review),
        ),
        (
            "final_public",
            Script::new(
                3,
                &[
                    Reply(PLAN, STOP),
                    Reply(RIGHT, STOP),
                    Reply(TWO_CASES, STOP),
                    Reply(WRONG, STOP),
                    Reply(NEXT_CASE, STOP),
                    Reply(WRONG_TOO, STOP),
                ],
                &[
                    &[None, None, wrong],
                    &[Some("1\n"), None, wrong, None],
                    &[Some("0\n")],
                ],
            )
            .with_final(FinalChoice::Public),
        ),
        (
            "final_public_of_a_review",
            Script::new(
                3,
                &[
                    Reply(PLAN, STOP),
                    Reply(RIGHT, STOP),
                    Reply("VERDICT: FAIL", STOP),
                    Reply(WRONG, STOP),
                    ScriptedAnswer::None(GiveUpCause::Budget),
                ],
                &[&[None], &[Some("1\n")]],
            )
            .with_tester(TesterMode::Review)
            .with_final(FinalChoice::Public),
        ),
    ]
}

pub(crate) fn script(name: &str) -> Script {
    scripts().into_iter().find(|(found, _)| *found == name).unwrap().1
}

pub(crate) fn written(held: &SessionRecord) -> String {
    let mut text = String::new();
    for call in &held.calls {
        let ModelCall {
            limit_range: _,
            model: _,
            speaker,
            round,
            ask: asking,
            messages,
            sampling,
            options: _,
            kind: _,
            shorten_below: _,
        } = call;
        let tokens = sampling.max_tokens;
        writeln!(
            text,
            "==== {speaker}, round {round}, asking {asking}, max_tokens {tokens}"
        )
        .unwrap();
        for message in messages {
            writeln!(text, "---- {}\n{}", message.role, message.content).unwrap();
        }
    }
    text
}
