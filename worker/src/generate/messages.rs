//! Builds the messages for a call. Each role has its own conversation of alternating user and assistant messages.
//!
//! Every role's first message starts with the same bytes, so that a server can cache the prefix. The messages are
//! rebuilt from the session's history for each call, so that a resumed session sends identical bytes.

use roundhouse_answers::fence;
use roundhouse_proto::{ExtractionVersion, Speaker, TesterMode};

use crate::generate::prompts::{Prompt, PromptError, PromptValues};
use crate::generate::session::GenerationSession;
use crate::llm::ConversationMessage;

/// The results of a session's earlier turns, which are included in later messages.
#[derive(Clone, Debug, Default)]
pub(crate) struct TurnHistory {
    /// The analyst's plan, verbatim.
    pub(crate) plan: Option<String>,
    /// The program of every round, as the coder wrote it.
    pub(crate) programs: Vec<String>,
    /// The test report of every round except the last.
    pub(crate) reports: Vec<String>,
    /// The tester's reply in every round except the last.
    pub(crate) tester_replies: Vec<String>,
}

/// Builds the messages for a role's next turn, without any rounds that were dropped to fit the model's context.
pub(crate) fn of_turn(
    session: &GenerationSession,
    speaker: Speaker,
) -> Result<Vec<ConversationMessage>, PromptError> {
    let (task, prompts, history) = (&session.task, &session.prompts, &session.history);
    let left_out = session.left_out as usize;
    let tag = task.settings.language.definition().tag();
    let values = values_of(session);
    let mut first = prompts.fill(Prompt::Team, &values, None)?;
    if first.trim().is_empty() {
        first.clear();
    } else {
        first.push_str("\n\n");
    }
    let is_review = task.settings.tester == TesterMode::Review;
    let mut messages = Vec::new();
    match speaker {
        Speaker::Analyst => {
            first.push_str(&prompts.fill(Prompt::Analyst, &values, None)?);
            messages.push(ConversationMessage::user(first));
        }
        Speaker::Coder => {
            first.push_str(&prompts.fill(Prompt::Coder, &values, None)?);
            messages.push(ConversationMessage::user(first));
            let repair = match is_review {
                false => Prompt::CoderRepair,
                true => Prompt::CoderReview,
            };
            for (program, report) in history.programs.iter().zip(&history.reports).skip(left_out) {
                messages.push(ConversationMessage::assistant(fence::block(tag, program)));
                messages.push(ConversationMessage::user(prompts.fill(
                    repair,
                    &values,
                    Some(report),
                )?));
            }
        }
        Speaker::Tester => {
            let (begin, next) = match is_review {
                false => (Prompt::Tester, Prompt::TesterNext),
                true => (Prompt::Review, Prompt::ReviewNext),
            };
            for (round, program) in history.programs.iter().enumerate().skip(left_out) {
                let program = fence::block(tag, program);
                if round == left_out {
                    first.push_str(&prompts.fill(begin, &values, Some(&program))?);
                    messages.push(ConversationMessage::user(std::mem::take(&mut first)));
                } else {
                    messages.push(ConversationMessage::user(prompts.fill(
                        next,
                        &values,
                        Some(&program),
                    )?));
                }
                if let Some(reply) = history.tester_replies.get(round) {
                    messages.push(ConversationMessage::assistant(reply.clone()));
                }
            }
        }
    }
    Ok(messages)
}

/// Builds the messages for a retry after the unusable `reply`. Messages must not be empty, so if `reply` is empty, the
/// retry prompt is appended to the previous message instead.
pub(crate) fn of_repeated_call(
    session: &GenerationSession,
    speaker: Speaker,
    reply: &str,
) -> Result<Vec<ConversationMessage>, PromptError> {
    let mut messages = of_turn(session, speaker)?;
    let prompt = match speaker {
        Speaker::Analyst => Prompt::AnalystAgain,
        Speaker::Coder => Prompt::CoderAgain,
        Speaker::Tester if session.task.settings.tester == TesterMode::Review => Prompt::ReviewAgain,
        Speaker::Tester => Prompt::TesterAgain,
    };
    let again = session.prompts.fill(prompt, &values_of(session), None)?;
    if !reply.trim().is_empty() {
        messages.push(ConversationMessage::assistant(reply.to_owned()));
        messages.push(ConversationMessage::user(again));
    } else if let Some(last) = messages.last_mut() {
        last.content.push_str("\n\n");
        last.content.push_str(&again);
    }
    Ok(messages)
}

/// Returns the values of the template variables for a session.
pub(crate) fn values_of(session: &GenerationSession) -> PromptValues<'_> {
    let task = &session.task;
    let settings = &task.settings;
    // An older run keeps its messages.
    let is_joined = task.task_type.is_joined() && settings.extraction_version > ExtractionVersion::FOURTH;
    let joined_title = settings
        .language
        .joined()
        .ok()
        .filter(|_| is_joined)
        .and_then(|rules| rules.title.as_ref());
    PromptValues {
        language: joined_title.unwrap_or(&settings.language.definition().title),
        tag: settings.language.definition().tag(),
        method: settings.method,
        tester: settings.tester,
        statement: &task.statement,
        entry_point: task
            .task_type
            .entry_point()
            .or_else(|| task.assembly().joined?.function()),
        time_limit: task.time_limit_ms.map(seconds),
        memory_limit: task.memory_limit_bytes.map(memory),
        plan: session.history.plan.as_deref(),
    }
}

fn seconds(ms: u64) -> String {
    let fraction = format!("{:03}", ms % 1_000);
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{}{point}{fraction} s", ms / 1_000)
}

fn memory(bytes: u64) -> String {
    const MIB: u64 = 1 << 20;
    const MB: u64 = 1_000_000;
    match bytes {
        0 => "0 bytes".to_owned(),
        _ if bytes.is_multiple_of(MIB) => format!("{} MiB", bytes / MIB),
        _ if bytes.is_multiple_of(MB) => format!("{} MB", bytes / MB),
        _ => format!("{bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_human_readable() {
        assert_eq!(
            [seconds(2_000), seconds(1_500), seconds(7)],
            ["2 s", "1.5 s", "0.007 s"]
        );
        assert_eq!(
            [memory(256 << 20), memory(256_000_000), memory(1_001)],
            ["256 MiB", "256 MB", "1001 bytes"]
        );
    }
}
