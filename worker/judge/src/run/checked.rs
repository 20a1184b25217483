//! Test cases that are judged by a checker, an interactor or a statement rule.

use roundhouse_proto::checker::CheckerKind;
use roundhouse_proto::evaluation::CheckerDoubt;
use roundhouse_proto::{Case, CaseResult, CheckerFeedback, Clip, Verdict};
use roundhouse_sandbox::{CrossedLimit, RunEnd};

use super::{JudgeTask, looks_uncompiled, run_limits};
use crate::output::comparator::OutputComparison;
use crate::output::package;
use crate::output::verdict::{OutputMatch, verdict_of};
use crate::plan::step::{CompletedRun, RunStep};
use crate::run::checker::{Checker, CheckerDecision};
use crate::run::interaction::InteractionParticipant;
use crate::sandboxes::gate::EntryMode;
use crate::sandboxes::runner::{ProgramText, RunError, unjudged};
use crate::sandboxes::{ThreadSandboxes, ToolchainSandboxes};

impl JudgeTask<'_> {
    /// Whether the comparator accepts an output, so that no statement rule has to be asked.
    pub(super) fn passes_comparator(&self, case: &Case, output: &[u8]) -> bool {
        OutputComparison::accepts(self.work.comparator, &case.expected, output) == Some(true)
    }

    /// Applies the checker or the statement rule to the output. Both are skipped if the run has already failed for another reason.
    pub(super) fn check(
        &self,
        sandboxes: &mut ThreadSandboxes,
        number: u32,
        case: &Case,
        end: &RunEnd,
        output: &[u8],
    ) -> Result<CheckerDecision, RunError> {
        if self.has_failed(end) {
            return Ok((OutputMatch::Differs, None));
        }

        if let Some(rule) = self.work.statement_rule_for(case.tier) {
            match OutputComparison::accepts(rule, &case.expected, output) {
                Some(true) => return Ok((OutputMatch::Agrees, None)),
                Some(false) => return Ok((OutputMatch::Differs, None)),
                None => {}
            }
        }

        if let Some(rules) = self.package
            && rules.validator.program().is_none()
        {
            let arguments = &rules.tests[number as usize].arguments;
            return match package::accepts(&rules.validator, arguments, output, &case.expected) {
                Some(true) => Ok((OutputMatch::Agrees, None)),
                Some(false) => Ok((OutputMatch::Differs, None)),
                None => Err(unjudged(
                    "the flags of the default validator are invalid".to_owned(),
                )),
            };
        }

        // A checker has generous limits, so it may overlap with other runs even if the program ran in isolation.
        let _pass = self.resources.gate.enter(EntryMode::Shared);
        let checker = Checker::prepare(self, CheckerKind::Checker, number, sandboxes)?;
        let decision = checker.check(sandboxes, case, output)?;

        // An empty output can be correct if the expected output is also empty.
        let may_be_empty = is_blank(output) && is_blank(&case.expected);
        if decision.0 != OutputMatch::Agrees || may_be_empty || !self.is_probe(number) {
            return Ok(decision);
        }

        match checker.check(sandboxes, case, b"") {
            Ok((OutputMatch::Agrees, _)) => Ok(accept_with_doubt(CheckerDoubt::EmptyAccepted)),
            // If the checker crashes on the empty output, that counts as a rejection.
            Ok(_) | Err(RunError::Unjudged(_)) => Ok(decision),
            Err(error) => Err(error),
        }
    }

    /// Whether this test case is also used to verify that the checker rejects an empty output. The first test case that
    /// expects a non-empty output is chosen for this. A package's checker may well give such an output a score of 0.
    fn is_probe(&self, number: u32) -> bool {
        let first = self.tests.cases.iter().position(|case| !is_blank(&case.expected));
        self.package.is_none() && first.unwrap_or(0) == number as usize
    }

    /// Runs the program with the interactor. Whichever process fails first determines the verdict. If neither fails, a
    /// checker may decide.
    pub(super) fn interact(
        &self,
        sandboxes: &mut ThreadSandboxes,
        tools: Option<&ToolchainSandboxes>,
        program: ProgramText<'_>,
        argv: &[String],
        step: RunStep,
    ) -> Result<CompletedRun, RunError> {
        let case = self.test(step);
        let participant = InteractionParticipant {
            argv,
            limits: run_limits(self.work),
            given: &self.data_files(),
            files: &[],
            accepting_statuses: &[],
        };

        let reservation = self.resources.pipes.reserve();
        let pass = self.resources.gate.enter(step.entry);
        let interactor = Checker::prepare(self, CheckerKind::Interactor, step.case, sandboxes)?;
        let interaction = interactor.interact(
            sandboxes,
            case,
            tools,
            program.bytes,
            participant,
            self.is_stopped,
        )?;
        let overlap = pass.overlap();
        drop(pass);
        drop(reservation);

        let end = &interaction.program;
        self.reject_starved(end)?;
        let (output, assessment) = if interaction.is_broken_off {
            let (_, feedback) = interactor.decision(&interaction.interactor, &interaction.files)?;
            (OutputMatch::StoppedAsWrong, feedback)
        } else if self.has_failed(end) || end.crossed == Some(CrossedLimit::Stopped) {
            (OutputMatch::Differs, None)
        } else {
            let written = interaction
                .files
                .first()
                .and_then(Option::as_deref)
                .unwrap_or_default();
            match interactor.decision(&interaction.interactor, &interaction.files)? {
                decision if self.package.is_some() => decision,
                (OutputMatch::Agrees, _) if self.work.comparator.is_checked_interactor() => {
                    self.check(sandboxes, step.case, case, end, written)?
                }
                (OutputMatch::Agrees, _) if !is_blank(written) => {
                    accept_with_doubt(CheckerDoubt::OutputUnchecked)
                }
                decision => decision,
            }
        };

        Ok(CompletedRun {
            crossed: end.crossed,
            output: None,
            suspect: self.suspect(end, overlap, step.entry),
            looks_uncompiled: tools.is_none() && looks_uncompiled(end),
            result: CaseResult {
                assessment,
                ..self.result(step.case, end, output, Clip::default())
            },
        })
    }

    /// Whether a run has failed regardless of its output.
    fn has_failed(&self, end: &RunEnd) -> bool {
        verdict_of(end, OutputMatch::Agrees, self.work) != Verdict::Accepted
    }
}

/// Accepts an output with a warning.
fn accept_with_doubt(doubt: CheckerDoubt) -> CheckerDecision {
    let feedback = CheckerFeedback {
        message: doubt.to_string(),
        doubt: Some(doubt),
        ..CheckerFeedback::default()
    };
    (OutputMatch::Agrees, Some(Box::new(feedback)))
}

fn is_blank(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_whitespace)
}
