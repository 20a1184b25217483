//! Finds the reasons to doubt a score in how a run's sessions ended.

use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary};
use roundhouse_proto::{FinishReason, Remark, RepeatRules, Sampling, SessionEvent, StopReason, TesterMode};

use super::failures::last_answer_of_coder;
use crate::model::failures::{FailureRemedy, FailureSummary};
use crate::model::warnings::SessionWarning;

/// Returns a run's warnings, except for one that the warning in `failures` covers.
pub(super) fn for_run(run: &RunSummary, failures: &FailureSummary) -> Vec<SessionWarning> {
    let found = [
        without_program(run, failures, StopReason::Truncated),
        without_program(run, failures, StopReason::ContextLimit),
        without_program(run, failures, StopReason::Refused),
        without_program(run, failures, StopReason::NoCode),
        with_cut_off_reasoning(run),
        from_unmarked_reasoning(run),
        without_tests(run),
        from_older_extraction(run),
        beyond_token_limit(run),
        beyond_context(run),
    ];
    found.into_iter().flatten().collect()
}

/// Counts the samples that have no program for `reason`, if the run's settings or the model server may be the cause.
fn without_program(
    run: &RunSummary,
    failures: &FailureSummary,
    reason: StopReason,
) -> Option<SessionWarning> {
    let remedy = FailureRemedy::for_missing_program(&run.spec, reason)?;

    let samples = run
        .problems
        .iter()
        .filter(|problem| problem.outcome == ProblemOutcome::NoProgram(reason))
        .count();
    if samples == 0 || failures.advises(remedy) {
        return None;
    }

    let is_base_model = run.spec.session.completion.is_some();
    match reason {
        StopReason::Truncated => Some(SessionWarning::CutOff { samples }),
        StopReason::ContextLimit => Some(SessionWarning::ContextLimit { samples }),
        StopReason::Refused => Some(SessionWarning::Refused { samples }),
        StopReason::NoCode if is_base_model => Some(SessionWarning::EmptyAnswer { samples, remedy }),
        _ => None,
    }
}

/// Counts the answers whose reasoning has used up a low limit. A session continues without its plan or its tests, so the
/// sample need not fail. If one has, [`without_program`] warns.
fn with_cut_off_reasoning(run: &RunSummary) -> Option<SessionWarning> {
    let session = &run.spec.session;
    let max_tokens = session.sampling.max_tokens;
    let is_low =
        session.repeat_rules == RepeatRules::FixedLimit && max_tokens < Sampling::default().max_tokens;
    let truncated = ProblemOutcome::NoProgram(StopReason::Truncated);
    if !is_low || run.problems.iter().any(|problem| problem.outcome == truncated) {
        return None;
    }

    let is_cut_off = |event: &&SessionEvent| {
        let SessionEvent::Said {
            finish,
            reasoning,
            usage,
            ..
        } = event
        else {
            return false;
        };
        let has_reasoned = reasoning.is_some() || usage.is_some_and(|usage| usage.reasoning > 0);
        *finish == FinishReason::Length && has_reasoned
    };
    let events = run.problems.iter().flat_map(|problem| &problem.events);
    let answers = events.filter(is_cut_off).count();

    (answers > 0).then_some(SessionWarning::CutOffReasoning { answers, max_tokens })
}

/// Counts the programs that may come from unfinished reasoning. If a chat template opens the reasoning, an answer that is
/// cut off has no mark at all, and only the run's other answers show that the model reasons.
fn from_unmarked_reasoning(run: &RunSummary) -> Option<SessionWarning> {
    let (cut_off, finished): (Vec<_>, Vec<_>) = run
        .problems
        .iter()
        .filter(|problem| matches!(problem.outcome, ProblemOutcome::Judged { .. }))
        .filter_map(last_answer_of_coder)
        .partition(|(finish, _)| *finish == FinishReason::Length);
    let reasoned = finished
        .iter()
        .filter(|(_, reasoning)| reasoning.is_some())
        .count();
    let unmarked = cut_off
        .iter()
        .filter(|(_, reasoning)| reasoning.is_none())
        .count();

    let is_reasoning_model = reasoned * 2 > finished.len();
    (unmarked > 0 && is_reasoning_model).then_some(SessionWarning::UnmarkedReasoning { samples: unmarked })
}

/// Counts the stored samples with the note that their worker lacked the run's version of the extraction.
fn from_older_extraction(run: &RunSummary) -> Option<SessionWarning> {
    let samples = run
        .problems
        .iter()
        .filter_map(|problem| problem.generation.as_ref())
        .filter(|outcome| outcome.notes.contains(&Remark::OlderExtraction))
        .count();
    (samples > 0).then_some(SessionWarning::OlderExtraction { samples })
}

/// Counts the samples with an answer that has exceeded its token limit.
fn beyond_token_limit(run: &RunSummary) -> Option<SessionWarning> {
    let mut longest_answers = Vec::new();
    for problem in &run.problems {
        let lengths = problem
            .events
            .iter()
            .filter_map(SessionEvent::overlong_answer_tokens);
        longest_answers.extend(lengths.max());
    }

    Some(SessionWarning::ExceededLimit {
        samples: longest_answers.len(),
        longest_tokens: longest_answers.into_iter().max()?,
    })
}

/// Counts the samples that may have failed because the model lost its prompt. Only releases up to 0.9 judged those.
fn beyond_context(run: &RunSummary) -> Option<SessionWarning> {
    let samples = run
        .problems
        .iter()
        .filter(|problem| has_lost_prompt(problem))
        .count();
    (samples > 0).then_some(SessionWarning::OutgrownContext { samples })
}

/// Whether a sample has not passed, and its method has received an answer that outgrew the server's context.
pub(super) fn has_lost_prompt(sample: &ProblemSummary) -> bool {
    let is_about_context = |remark: &Remark| matches!(remark, Remark::OutgrownContext { .. });
    let has_outgrown = |event: &SessionEvent| matches!(event, SessionEvent::Said { remarks, .. } if remarks.iter().any(is_about_context));
    let mut received = sample.events.iter().filter(|event| !event.is_set_aside());
    !sample.outcome.is_pass() && received.any(has_outgrown)
}

/// Counts the sessions that ended after their first program because they had no tests to run.
fn without_tests(run: &RunSummary) -> Option<SessionWarning> {
    let samples = run
        .problems
        .iter()
        .filter_map(|problem| problem.generation.as_ref())
        .filter(|generation| generation.stop_reason == StopReason::NoCases)
        .count();

    if samples == 0 {
        None
    } else if run.spec.session.tester == TesterMode::Public {
        Some(SessionWarning::NoPublicTests { samples })
    } else {
        Some(SessionWarning::NoUsableTests { samples })
    }
}
