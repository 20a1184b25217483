//! The state machine for one session. It decides the next step, and updates the session with each response or test
//! report.
//!
//! [`driver`](crate::generate::driver) performs the steps. The state machine uses no I/O, clock or randomness, so the
//! same responses always produce the same events. A session can therefore resume by replaying its events.
//!
//! ```text
//!   analyst ──► coder, round 0 ──► tester, round 0 ──► tests ──► coder, round 1 ──► …
//!                                                        │
//!               (stopped in any state) ──► finished ◄────┘ passed
//! ```
//! The diagram shows `self-collaboration`. Other methods omit the analyst or end after round 0. [`TesterMode`]
//! determines what the tester does and which tests run. If the public examples are used to choose the final program,
//! they come first in every test run. After a round without tests, the examples are run separately.
//!
//! Invariants: each event is emitted before the step that depends on it. Each round with a program has exactly one
//! `RoundEnd`. Each turn gets at most two responses, apart from those that are [set aside](Remark::sets_aside).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use repeats::{CallAttempt, tokens_of_reasoning};
use roundhouse_answers::extraction::UNSEPARATED;
use roundhouse_answers::patch::PatchedProgram;
use roundhouse_proto::{
    Case, Digest, EvaluationReport, FinalChoice, FinishReason, GenerateWork, GenerationOutcome, Payload,
    ProblemParts, Remark, SessionEvent, SessionSettings, Speaker, StopReason, TaskType, TestSet, TesterMode,
    Verdict,
};
use strum::VariantArray;

use crate::generate::messages::{self, TurnHistory};
use crate::generate::prompts::PromptTemplates;
use crate::generate::report_text::{self, CaseLabels, RoundReport};
use crate::generate::{asserts, cases, method};
use crate::llm::{CallKind, ModelCall, ModelReply, options_for_sample};

mod completion;
mod context;
mod error;
mod program;
mod repeats;
mod replay;
#[cfg(test)]
mod tests;
mod turns;

pub use completion::CompletionTask;
pub use error::SessionError;
pub use replay::{ReplayFault, blobs_needed};

/// The problem and the settings of a session.
#[derive(Clone, Debug)]
pub struct SessionTask {
    /// The problem statement.
    pub statement: String,
    /// The parts of the problem, if the run has stored them.
    pub parts: Option<ProblemParts<String>>,
    /// The time limit to state in the prompt.
    pub time_limit_ms: Option<u64>,
    /// The memory limit to state in the prompt.
    pub memory_limit_bytes: Option<u64>,
    /// The problem's public examples. They are unused if the session both runs only the tester's cases and always takes
    /// the last program as the final one.
    pub public_cases: TestSet,
    /// The session's settings.
    pub settings: SessionSettings,
    /// The kind of program that the problem requires.
    pub task_type: TaskType,
    /// Whether the problem's package has the entry point, and calls the answer's functions.
    pub has_driver: bool,
    /// Whether a statement rule judges the problem's public tests.
    pub has_statement_rule: bool,
    /// Set if the model is a base model, in which case the method, the tester and the templates are unused.
    pub completion: Option<CompletionTask>,
}

impl SessionTask {
    /// Creates the task of a chat model from a work item and the contents of its blobs.
    pub fn for_work(work: &GenerateWork, statement: String, public_cases: TestSet) -> Self {
        Self {
            statement,
            parts: None,
            time_limit_ms: work.time_limit_ms,
            memory_limit_bytes: work.memory_limit_bytes,
            public_cases,
            settings: SessionSettings {
                options: options_for_sample(&work.settings.options, work.sample),
                ..work.settings.clone()
            },
            task_type: work.task.clone(),
            has_driver: work.has_driver,
            has_statement_rule: work.has_statement_rule,
            completion: None,
        }
    }
}

/// The next step of a session.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionStep {
    /// Call the model, then pass the response to [`GenerationSession::answer`].
    Call(ModelCall),
    /// Run the tests, then pass the report to [`GenerationSession::tested`].
    RunTests(RoundTests),
    /// The session has ended.
    Finished,
}

/// The tests of a round.
#[derive(Clone, Debug, PartialEq)]
pub struct RoundTests {
    /// The zero-based round number.
    pub round: u32,
    /// The patched program.
    pub program: String,
    /// All cases so far. The public examples come first, followed by the cases from earlier rounds.
    pub cases: TestSet,
}

/// The reason that a session ends without a response to its current call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum GiveUpCause {
    /// The prompt exceeds the model's context.
    ContextLimit,
    /// The budget is spent.
    Budget,
}

#[derive(Clone, Debug)]
enum SessionPhase {
    /// The session is waiting for the analyst, coder or tester to answer in the given round.
    Calling(Speaker, u32, CallAttempt),
    Testing {
        tests: RoundTests,
        purpose: TestPurpose,
    },
    Finished,
}

/// The reason for running tests.
#[derive(Clone, Debug)]
enum TestPurpose {
    /// The tests conclude the round, and their results are reported to the coder. The first `hidden` cases are only
    /// used to choose the final program, and are left out of the report.
    Round { hidden: usize, tests_raw: String },
    /// The tests are only used to choose the final program. The round has already ended.
    Choice(AfterRound),
}

/// How a round's program was checked.
#[derive(Clone, Copy)]
enum RoundCheck {
    /// Tests or a review have said whether it is right.
    Done { passed: bool },
    /// The budget or the context has kept the tester from answering.
    GaveUp(StopReason),
    /// It was not checked for another reason.
    Skipped,
}

/// The action to take after a round ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AfterRound {
    /// Call the coder for this round.
    Coder(u32),
    /// End the session.
    Stop(StopReason),
}

/// The state of one generation session.
#[derive(Clone, Debug)]
pub struct GenerationSession {
    pub(super) task: Arc<SessionTask>,
    pub(super) prompts: Arc<PromptTemplates>,
    pub(super) history: TurnHistory,

    /// All cases so far, ordered by case number.
    cases: Vec<Case>,
    /// Whether the tester gets no more turns, either because it has run out of cases or because its own cases have
    /// already triggered a repair.
    tester_is_done: bool,
    /// Whether a repair has been triggered solely by failures of the tester's own cases. This is allowed only once.
    opinion_caused_repair: bool,
    /// The number of public examples that each round's program passed. Empty if the last program is always taken as the
    /// final one.
    public_passed: BTreeMap<u32, usize>,
    notes: Vec<Remark>,
    /// The number of reasoning tokens in the last response.
    reasoning_tokens: u64,
    /// Whether the last response has raised the limit for reasoning, so that the current call repeats it.
    repeats_reasoning: bool,
    /// How many of the oldest rounds the current call omits in order to fit the model's context. The count resets to 0
    /// for each call, so that a resumed session makes the same calls.
    pub(super) left_out: u32,
    /// The number of unanswered requests that may have been billed and are not yet recorded in an event.
    unaccounted: u32,
    state: SessionPhase,
    unstored: VecDeque<SessionEvent>,
}

impl GenerationSession {
    /// Begins a session.
    ///
    /// # Errors
    /// Fails if the settings allow zero rounds.
    pub fn begin(task: SessionTask, prompts: Arc<PromptTemplates>) -> Result<Self, SessionError> {
        if task.settings.max_rounds == 0 {
            return Err(SessionError::NoRounds);
        }

        let first = match task.completion {
            Some(_) => Speaker::Coder,
            None => method::first_speaker(task.settings.method),
        };
        let cases = match task.settings.tester {
            TesterMode::Public | TesterMode::PublicAndCases => task.public_cases.cases.clone(),
            TesterMode::Cases | TesterMode::Review => Vec::new(),
        };

        Ok(Self {
            task: Arc::new(task),
            prompts,
            history: TurnHistory::default(),
            cases,
            tester_is_done: false,
            opinion_caused_repair: false,
            public_passed: BTreeMap::new(),
            notes: Vec::new(),
            reasoning_tokens: 0,
            repeats_reasoning: false,
            left_out: 0,
            unaccounted: 0,
            state: SessionPhase::Calling(first, 0, CallAttempt::First),
            unstored: VecDeque::new(),
        })
    }

    /// Removes and returns the next event to store. The caller must store all events before starting the next step.
    pub fn take_unstored(&mut self) -> Option<SessionEvent> {
        self.unstored.pop_front()
    }

    /// Returns the next step, which must not start until all events are stored. The same step is returned until its
    /// result is passed in.
    ///
    /// # Errors
    /// Fails if a message cannot be rendered.
    pub fn step(&self) -> Result<SessionStep, SessionError> {
        match &self.state {
            SessionPhase::Calling(speaker, round, attempt) => {
                self.call(*speaker, *round, attempt).map(SessionStep::Call)
            }
            SessionPhase::Testing { tests, purpose: _ } => Ok(SessionStep::RunTests(tests.clone())),
            SessionPhase::Finished => Ok(SessionStep::Finished),
        }
    }

    fn call(&self, speaker: Speaker, round: u32, attempt: &CallAttempt) -> Result<ModelCall, SessionError> {
        if let Some(completion) = &self.task.completion {
            return Ok(self.completion_call(completion));
        }

        let messages = match attempt {
            CallAttempt::First | CallAttempt::Longer { .. } => messages::for_turn(self, speaker)?,
            CallAttempt::Again { reply } => messages::for_retry(self, speaker, reply)?,
        };
        let mut sampling = self.task.settings.sampling;
        if let CallAttempt::Longer { max_tokens } = attempt {
            sampling.max_tokens = *max_tokens;
        }
        let system = self.prompts.system(&messages::values_of(self), speaker)?;
        let ask = match attempt {
            CallAttempt::First => 0,
            CallAttempt::Longer { .. } | CallAttempt::Again { .. } => 1,
        };

        let limit_range = self.limit_range(sampling.max_tokens);
        let highest_limit = limit_range.map_or(sampling.max_tokens, |range| range.high);

        Ok(ModelCall {
            model: self.task.settings.model_of(speaker).to_owned(),
            speaker,
            round,
            ask,
            messages,
            kind: CallKind::Conversation { system },
            sampling,
            limit_range,
            options: self.task.settings.options.clone(),
            shorten_below: self.can_shorten(round).then(|| self.tokens_needed(highest_limit)),
        })
    }

    /// Processes the model's response to the current call. `duration_ms` is how long the call took.
    ///
    /// # Errors
    /// Fails if the current step is not a call.
    pub fn answer(&mut self, mut reply: ModelReply, duration_ms: u64) -> Result<(), SessionError> {
        let SessionStep::Call(call) = self.step()? else {
            return Err(self.out_of_turn("an answer"));
        };

        if let Some(completion) = &self.task.completion {
            (_, reply.finish) = completion.cut(&reply.text, reply.finish);
        }
        let is_set_aside = reply.is_set_aside();
        self.repeats_reasoning = reply.has_raised_limit_for_reasoning();
        let estimated_tokens = reply.estimated_tokens();
        let answer = self.without_thinking(&reply.text);
        let reasoning = reply.reasoning.or(answer.reasoning);

        let mut remarks = reply.remarks;
        if answer.is_unseparated {
            remarks.push(Remark::other(UNSEPARATED));
        }
        let left_out = std::mem::take(&mut self.left_out);
        if left_out > 0 {
            remarks.push(Remark::other(left_out_remark(left_out)));
        }

        let unaccounted = reply.unaccounted + std::mem::take(&mut self.unaccounted);
        self.unstored.push_back(SessionEvent::Said {
            speaker: call.speaker,
            round: call.round,
            ask: call.ask,
            prompt: Payload::text(call.prompt()),
            reply: Payload::text(&answer.text),
            reasoning: reasoning.as_deref().map(Payload::text),
            finish: reply.finish,
            usage: reply.usage,
            duration_ms,
            remarks,
            unaccounted,
            reused: reply.reused,
            parameters: reply.parameters,
            system: call.system().map(Payload::text),
            exchange: None,
            role: None,
            paid_by: None,
            answered_by: reply.answered_by,
            estimated_tokens,
        });

        if is_set_aside {
            return Ok(());
        }

        let reasoning_tokens = tokens_of_reasoning(reply.usage, reasoning.as_deref());
        self.take_reply(&answer.text, reply.finish, reasoning_tokens)
    }

    /// Ends the session with the results it has so far, because the current call got no response. `unaccounted` is the
    /// number of requests that were sent for this call and may have been billed.
    ///
    /// # Errors
    /// Fails if the current step is not a call.
    pub fn give_up(&mut self, cause: GiveUpCause, unaccounted: u32) -> Result<(), SessionError> {
        let SessionPhase::Calling(speaker, round, _) = self.state else {
            return Err(self.out_of_turn("no answer"));
        };
        self.unaccounted += unaccounted;

        let (note, reason) = match cause {
            GiveUpCause::ContextLimit => ("the prompt did not fit the context", StopReason::ContextLimit),
            GiveUpCause::Budget => ("not asked, the budget was reached", StopReason::Budget),
        };
        self.note(speaker, round, note);
        self.stop(speaker, round, reason, "");
        Ok(())
    }

    /// Processes the report on the current tests.
    ///
    /// # Errors
    /// Fails if the current step is not a test, the report has the wrong number of cases, or every case had an
    /// infrastructure error.
    pub fn tested(&mut self, report: &EvaluationReport) -> Result<(), SessionError> {
        let SessionPhase::Testing { tests, purpose } = self.state.clone() else {
            return Err(self.out_of_turn("a report"));
        };
        let round = tests.round;
        let cases = &tests.cases.cases;
        if cases.len() != report.cases.len() {
            return Err(SessionError::ReportSize {
                round,
                expected: cases.len(),
                found: report.cases.len(),
            });
        }

        let shown_from = match &purpose {
            TestPurpose::Round { hidden, .. } => *hidden,
            TestPurpose::Choice(_) => 0,
        };
        let cases = &cases[shown_from..];
        let results = &report.cases[shown_from..];
        let labels = match self.task.settings.tester {
            TesterMode::PublicAndCases => CaseLabels::Opinions,
            TesterMode::Cases | TesterMode::Public | TesterMode::Review => CaseLabels::None,
        };
        let outcome = report_text::on_tests(cases, results, labels, &self.task.task_type)
            .ok_or(SessionError::NothingJudged { round })?;

        self.note_unjudged(round, report);
        if self.final_is_chosen() {
            self.public_passed.insert(round, self.public_passed_in(report));
        }

        match purpose {
            TestPurpose::Round { tests_raw, .. } => {
                let tests_used = Some(Payload::text(&self.render_cases(cases)));
                self.end_round(
                    round,
                    &outcome.text,
                    &tests_raw,
                    tests_used,
                    RoundCheck::Done {
                        passed: outcome.passed,
                    },
                );
                self.finish_or_repair(round, outcome, labels);
            }
            TestPurpose::Choice(next) => self.proceed(next),
        }
        Ok(())
    }

    /// Notes how many cases had an infrastructure error, if any did.
    fn note_unjudged(&mut self, round: u32, report: &EvaluationReport) {
        let lost = report
            .cases
            .iter()
            .filter(|case| case.verdict == Verdict::InternalError)
            .count();
        if lost > 0 {
            let note = format!("tests, round {round}: cases that could not be judged: {lost}");
            self.notes.push(Remark::other(note));
        }
    }

    fn render_cases(&self, cases: &[Case]) -> String {
        if self.task.task_type.is_stdio() {
            cases::render(cases, 1)
        } else {
            asserts::listed(cases)
        }
    }

    /// Ends the session after a round's tests, or passes their report to the coder.
    fn finish_or_repair(&mut self, round: u32, outcome: RoundReport, labels: CaseLabels) {
        let is_opinion = labels == CaseLabels::Opinions && outcome.is_disputable;

        if outcome.passed {
            self.finish(StopReason::Passed);
        } else if is_opinion && self.opinion_caused_repair {
            self.finish(StopReason::Disputed);
        } else {
            if is_opinion {
                self.opinion_caused_repair = true;
                self.tester_is_done = true;
            }
            self.history.reports.push(outcome.text);
            self.turn(Speaker::Coder, round + 1);
        }
    }

    /// Advances the session after a response whose event has already been recorded.
    fn take_reply(
        &mut self,
        text: &str,
        finish: FinishReason,
        reasoning_tokens: u64,
    ) -> Result<(), SessionError> {
        let SessionPhase::Calling(speaker, round, attempt) = self.state.clone() else {
            return Err(self.out_of_turn("an answer"));
        };
        if let Some(completion) = &Arc::clone(&self.task).completion {
            self.take_completion(completion, text, finish);
            return Ok(());
        }

        self.reasoning_tokens = reasoning_tokens;
        match speaker {
            Speaker::Analyst => self.take_plan(text, finish, &attempt),
            Speaker::Coder | Speaker::Tester if finish == FinishReason::ContentFilter => {
                self.note(speaker, round, "refused or filtered");
                self.stop(speaker, round, StopReason::Refused, text);
            }
            Speaker::Coder => self.take_program(round, text, finish, &attempt),
            Speaker::Tester if self.task.settings.tester == TesterMode::Review => {
                self.take_review(round, text, finish, &attempt);
            }
            Speaker::Tester => self.take_cases(round, text, finish, &attempt),
        }
        Ok(())
    }

    fn turn(&mut self, speaker: Speaker, round: u32) {
        self.state = SessionPhase::Calling(speaker, round, CallAttempt::First);
    }

    /// Requests a test run of the round's program. The results are reported to the coder.
    fn run_tests(&mut self, round: u32, tests_raw: &str) {
        let hides_examples = self.final_is_chosen() && self.task.settings.tester == TesterMode::Cases;
        let hidden: &[Case] = if hides_examples {
            &self.task.public_cases.cases
        } else {
            &[]
        };

        let cases = [hidden, &self.cases].concat();
        let purpose = TestPurpose::Round {
            hidden: hidden.len(),
            tests_raw: tests_raw.to_owned(),
        };
        self.request_tests(round, TestSet { cases }, purpose);
    }

    fn request_tests(&mut self, round: u32, cases: TestSet, purpose: TestPurpose) {
        let program = match self.history.programs.last() {
            Some(program) => self.patched(program).program,
            None => String::new(),
        };

        self.unstored.push_back(SessionEvent::TestRequest {
            round,
            program: Payload::text(&program),
            cases: Digest::compute(&cases.to_bytes()),
            cases_n: u32::try_from(cases.cases.len()).unwrap_or(u32::MAX),
            full_output: false,
        });

        self.state = SessionPhase::Testing {
            tests: RoundTests {
                round,
                program,
                cases,
            },
            purpose,
        };
    }

    /// Ends the session in `round` before `speaker` (the analyst, coder or tester) has finished its turn. Also ends the
    /// round if it has a program.
    fn stop(&mut self, speaker: Speaker, round: u32, reason: StopReason, tests_raw: &str) {
        if speaker == Speaker::Tester {
            let check = match reason {
                StopReason::Budget | StopReason::ContextLimit => RoundCheck::GaveUp(reason),
                _ => RoundCheck::Skipped,
            };
            self.end_round(round, untested(reason), tests_raw, None, check);
            self.after_round(round, AfterRound::Stop(reason));
        } else {
            self.finish(reason);
        }
    }

    /// Continues after a round in which the public examples did not run. Runs the examples first if their results are
    /// needed to choose the final program.
    fn after_round(&mut self, round: u32, next: AfterRound) {
        let is_known = self.public_passed.contains_key(&round);
        let has_rival = self.history.programs.len() > 1 || matches!(next, AfterRound::Coder(_));
        if self.final_is_chosen() && !is_known && has_rival {
            self.request_tests(round, self.task.public_cases.clone(), TestPurpose::Choice(next));
        } else {
            self.proceed(next);
        }
    }

    fn proceed(&mut self, next: AfterRound) {
        match next {
            AfterRound::Coder(round) => self.turn(Speaker::Coder, round),
            AfterRound::Stop(reason) => self.finish(reason),
        }
    }

    /// Whether the final program is chosen by its results on the public examples.
    fn final_is_chosen(&self) -> bool {
        self.task.settings.final_choice == FinalChoice::Public && !self.task.public_cases.cases.is_empty()
    }

    /// Counts the public examples that passed. They are the first cases in the report.
    fn public_passed_in(&self, report: &EvaluationReport) -> usize {
        let public = report.cases.iter().take(self.task.public_cases.cases.len());
        public.filter(|case| case.verdict == Verdict::Accepted).count()
    }

    /// The final program, as the coder wrote it.
    fn final_program(&self) -> Option<&String> {
        let best = self
            .public_passed
            .iter()
            .max_by_key(|(round, passed)| (**passed, **round));
        match best {
            Some((round, _)) => self.history.programs.get(*round as usize),
            None => self.history.programs.last(),
        }
    }

    /// Records the end of a round.
    fn end_round(
        &mut self,
        round: u32,
        report: &str,
        tests_raw: &str,
        tests_used: Option<Payload>,
        check: RoundCheck,
    ) {
        let (passed, gave_up) = match check {
            RoundCheck::Done { passed } => (Some(passed), None),
            RoundCheck::GaveUp(reason) => (None, Some(reason)),
            RoundCheck::Skipped => (None, None),
        };
        let code = self.history.programs.last().map_or("", String::as_str);
        let patched = self.patched(code).program;
        let program = (patched != code).then(|| Payload::text(&patched));

        self.unstored.push_back(SessionEvent::RoundEnd {
            round,
            code: Payload::text(code),
            report: Payload::text(report),
            tests_raw: Payload::text(tests_raw),
            tests_used,
            program,
            passed,
            gave_up,
        });
    }

    fn finish(&mut self, stop_reason: StopReason) {
        let patched = self.final_program().map(|program| self.patched(program));
        let (program, patched) = match patched {
            Some(PatchedProgram { program, added }) => (Some(Payload::text(&program)), added),
            None => (None, Vec::new()),
        };

        let notes = std::mem::take(&mut self.notes);
        self.unstored.push_back(SessionEvent::Finished(GenerationOutcome {
            program,
            stop_reason,
            patched,
            notes,
            unaccounted: self.unaccounted,
        }));
        self.state = SessionPhase::Finished;
    }

    fn note(&mut self, speaker: Speaker, round: u32, what: &str) {
        self.notes
            .push(Remark::other(format!("{speaker}, round {round}: {what}")));
    }

    fn out_of_turn(&self, given: &'static str) -> SessionError {
        let awaited = match self.state {
            SessionPhase::Calling(..) => "an answer",
            SessionPhase::Testing { .. } => "a report",
            SessionPhase::Finished => "nothing",
        };
        SessionError::OutOfTurn { given, awaited }
    }
}

/// Returns the remark on a call whose prompt omits the oldest rounds.
fn left_out_remark(rounds: u32) -> String {
    if rounds == 1 {
        "the first round is left out of prompts: the context has no room for it".to_owned()
    } else {
        format!("the first {rounds} rounds are left out of prompts: the context has no room for them")
    }
}

/// Returns the report text for a round in which no test ran.
fn untested(reason: StopReason) -> &'static str {
    match reason {
        StopReason::RoundLimit => "No test ran: the round limit was reached.",
        StopReason::Unchanged => "No test ran: the program is the one of the round before.",
        StopReason::NoCases => "No test ran: there was no usable case.",
        StopReason::Refused => "No test ran: the tester refused, or its answer was filtered.",
        StopReason::Budget => "No test ran: the budget was reached.",
        StopReason::ContextLimit => "No test ran: the tester's prompt did not fit the model's context.",
        StopReason::Passed
        | StopReason::NoCode
        | StopReason::Truncated
        | StopReason::Disputed
        | StopReason::Given
        | StopReason::Answered => "No test ran.",
    }
}
