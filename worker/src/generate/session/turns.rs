//! Processes the responses of the three roles, with one function for each kind of response.
//!
//! Each function decides the next call or test. The event for the response has already been recorded.

use roundhouse_proto::{FinishReason, Speaker, StopReason, TesterMode};

use super::{AfterRound, CallAttempt, GenerationSession, RoundCheck};
use crate::generate::asserts;
use crate::generate::cases::{self, GatheredCases};
use crate::generate::method;
use crate::generate::report_text;
use crate::generate::review::{self, ReviewVerdict};

impl GenerationSession {
    pub(super) fn take_plan(&mut self, text: &str, finish: FinishReason, attempt: &CallAttempt) {
        let is_empty = text.trim().is_empty();
        let refused = finish == FinishReason::ContentFilter;

        // Retrying a truncated plan is only worthwhile if the retry has a higher token limit.
        let second = self.second_attempt(attempt, text, finish);
        let is_useful = is_empty || matches!(second, Some(CallAttempt::Longer { .. }));
        if !refused
            && is_useful
            && let Some(second) = second
        {
            self.repeat_call(Speaker::Analyst, 0, second, "empty plan");
            return;
        }

        if refused {
            self.note(Speaker::Analyst, 0, "refused or filtered, went on without a plan");
        } else if is_empty {
            self.note(Speaker::Analyst, 0, "empty plan, went on without");
        } else {
            if finish == FinishReason::Length {
                self.note(Speaker::Analyst, 0, "plan was cut off, taken as it is");
            }
            self.history.plan = Some(text.to_owned());
        }
        self.turn(Speaker::Coder, 0);
    }

    pub(super) fn take_program(
        &mut self,
        round: u32,
        text: &str,
        finish: FinishReason,
        attempt: &CallAttempt,
    ) {
        let Some(program) = self.program_in(text, finish) else {
            self.retry_or_finish(round, text, finish, attempt);
            return;
        };

        let is_unchanged = self.history.programs.last() == Some(&program);
        self.history.programs.push(program);

        if is_unchanged {
            if let Some(previous) = round.checked_sub(1)
                && let Some(passed) = self.public_passed.get(&previous)
            {
                self.public_passed.insert(round, *passed);
            }
            self.stop(Speaker::Tester, round, StopReason::Unchanged, "");
        } else if !method::has_rounds(self.task.settings.method) {
            let method = self.task.settings.method;
            let report = format!("No test ran: the method `{method}` has no tester.");
            self.end_round(round, &report, "", None, RoundCheck::Skipped);
            self.after_round(round, AfterRound::Stop(StopReason::RoundLimit));
        } else if round + 1 >= self.task.settings.max_rounds {
            self.stop(Speaker::Tester, round, StopReason::RoundLimit, "");
        } else {
            self.test(round);
        }
    }

    /// Handles a coder's reply without a program: asks again if the rules allow it, and otherwise ends the session.
    fn retry_or_finish(&mut self, round: u32, text: &str, finish: FinishReason, attempt: &CallAttempt) {
        if let Some(second) = self.second_attempt(attempt, text, finish) {
            self.repeat_call(Speaker::Coder, round, second, "no program");
            return;
        }

        let (fault, reason) = match finish {
            FinishReason::Length => ("cut off", StopReason::Truncated),
            FinishReason::Stop | FinishReason::ContentFilter => ("no program", StopReason::NoCode),
        };
        let again = match attempt {
            CallAttempt::First => "",
            CallAttempt::Longer { .. } | CallAttempt::Again { .. } => " again",
        };
        self.note(Speaker::Coder, round, &format!("{fault}{again}"));
        self.finish(reason);
    }

    /// Begins the tests or the review of a round.
    fn test(&mut self, round: u32) {
        match self.task.settings.tester {
            TesterMode::PublicAndCases if self.tester_is_done => self.run_tests(round, ""),
            TesterMode::Cases | TesterMode::PublicAndCases | TesterMode::Review => {
                self.turn(Speaker::Tester, round);
            }
            TesterMode::Public if self.cases.is_empty() => {
                self.note(Speaker::Tester, round, "the problem has no public examples");
                self.stop(Speaker::Tester, round, StopReason::NoCases, "");
            }
            TesterMode::Public => self.run_tests(round, ""),
        }
    }

    pub(super) fn take_cases(&mut self, round: u32, text: &str, finish: FinishReason, attempt: &CallAttempt) {
        let gathered = match self.task.assembly().function() {
            Some(function) => asserts::gather(text, finish, &self.cases, function),
            None => cases::gather(text, finish, &self.cases),
        };
        if !gathered.is_usable() {
            if let Some(second) = self.second_attempt(attempt, text, finish) {
                self.repeat_call(Speaker::Tester, round, second, "no usable case");
            } else {
                self.note(Speaker::Tester, round, "no usable case again");
                self.continue_without_cases(round, text);
            }
            return;
        }

        let GatheredCases { new, dropped } = gathered;
        let total = dropped.total();
        if total > 0 {
            let note = format!("cases dropped: {total} ({dropped})");
            self.note(Speaker::Tester, round, &note);
        }

        self.cases.extend(new);
        self.history.tester_replies.push(text.to_owned());
        self.run_tests(round, text);
    }

    /// Continues without cases from the tester. Runs the public examples if the tester mode includes them.
    fn continue_without_cases(&mut self, round: u32, tests_raw: &str) {
        match self.task.settings.tester {
            TesterMode::PublicAndCases if !self.cases.is_empty() => {
                self.tester_is_done = true;
                self.run_tests(round, tests_raw);
            }
            TesterMode::PublicAndCases | TesterMode::Cases | TesterMode::Public | TesterMode::Review => {
                self.stop(Speaker::Tester, round, StopReason::NoCases, tests_raw);
            }
        }
    }

    pub(super) fn take_review(
        &mut self,
        round: u32,
        text: &str,
        finish: FinishReason,
        attempt: &CallAttempt,
    ) {
        let review = review::read(text);
        if review.opinion.is_none() {
            if let Some(second) = self.second_attempt(attempt, text, finish) {
                self.repeat_call(Speaker::Tester, round, second, "neither PASS nor FAIL");
                return;
            }
            self.note(
                Speaker::Tester,
                round,
                "neither PASS nor FAIL again, taken as FAIL",
            );
        }

        // Messages must not be empty, so replace an empty reply with a verdict.
        let tester_reply = if text.trim().is_empty() {
            "VERDICT: FAIL"
        } else {
            text
        };
        self.history.tester_replies.push(tester_reply.to_owned());

        let report = report_text::on_review(&review);
        let passed = review.opinion == Some(ReviewVerdict::Pass);
        self.end_round(round, &report, text, None, RoundCheck::Done { passed });

        let next = if passed {
            AfterRound::Stop(StopReason::Passed)
        } else {
            self.history.reports.push(report);
            AfterRound::Coder(round + 1)
        };
        self.after_round(round, next);
    }
}
