//! Builds the messages for a call. Each role has its own conversation of alternating user and assistant messages.
//!
//! Every role's first message starts with the same bytes, so that a server can cache the prefix. The messages are
//! rebuilt from the session's history for each call, so that a resumed session sends identical bytes.

use roundhouse_answers::fence;
use roundhouse_proto::{Speaker, TesterMode};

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
pub(crate) fn for_turn(
    session: &GenerationSession,
    speaker: Speaker,
) -> Result<Vec<ConversationMessage>, PromptError> {
    let values = values_of(session);
    let team = team_prefix(session, &values)?;

    match speaker {
        Speaker::Analyst => {
            let request = session.prompts.fill(Prompt::Analyst, &values, None)?;
            Ok(vec![ConversationMessage::user(team + &request)])
        }
        Speaker::Coder => coder_messages(session, &values, team),
        Speaker::Tester => tester_messages(session, &values, &team),
    }
}

/// Returns the text with which every role's first message begins.
fn team_prefix(session: &GenerationSession, values: &PromptValues<'_>) -> Result<String, PromptError> {
    let team = session.prompts.fill(Prompt::Team, values, None)?;
    if team.trim().is_empty() {
        return Ok(String::new());
    }
    Ok(team + "\n\n")
}

/// Builds the coder's conversation: the problem, then each of its programs with the report on it.
fn coder_messages(
    session: &GenerationSession,
    values: &PromptValues<'_>,
    team: String,
) -> Result<Vec<ConversationMessage>, PromptError> {
    let GenerationSession { prompts, history, .. } = session;
    let repair_prompt = if values.tester == TesterMode::Review {
        Prompt::CoderReview
    } else {
        Prompt::CoderRepair
    };

    let request = prompts.fill(Prompt::Coder, values, None)?;
    let mut messages = vec![ConversationMessage::user(team + &request)];

    let rounds = history.programs.iter().zip(&history.reports);
    for (program, report) in rounds.skip(session.left_out as usize) {
        let feedback = prompts.fill(repair_prompt, values, Some(report))?;
        messages.push(ConversationMessage::assistant(fence::block(values.tag, program)));
        messages.push(ConversationMessage::user(feedback));
    }
    Ok(messages)
}

/// Builds the tester's conversation: each of the coder's programs with the tester's reply to it.
fn tester_messages(
    session: &GenerationSession,
    values: &PromptValues<'_>,
    team: &str,
) -> Result<Vec<ConversationMessage>, PromptError> {
    let GenerationSession { prompts, history, .. } = session;
    let first_round = session.left_out as usize;
    let (first_prompt, next_prompt) = if values.tester == TesterMode::Review {
        (Prompt::Review, Prompt::ReviewNext)
    } else {
        (Prompt::Tester, Prompt::TesterNext)
    };

    let mut messages = Vec::new();
    for (round, program) in history.programs.iter().enumerate().skip(first_round) {
        let program = fence::block(values.tag, program);
        let request = if round == first_round {
            team.to_owned() + &prompts.fill(first_prompt, values, Some(&program))?
        } else {
            prompts.fill(next_prompt, values, Some(&program))?
        };
        messages.push(ConversationMessage::user(request));

        if let Some(reply) = history.tester_replies.get(round) {
            messages.push(ConversationMessage::assistant(reply.clone()));
        }
    }
    Ok(messages)
}

/// Builds the messages for a retry after the unusable `reply`. Messages must not be empty, so if `reply` is empty, the
/// retry prompt is appended to the previous message instead.
pub(crate) fn for_retry(
    session: &GenerationSession,
    speaker: Speaker,
    reply: &str,
) -> Result<Vec<ConversationMessage>, PromptError> {
    let mut messages = for_turn(session, speaker)?;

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

    let is_joined =
        task.task_type.is_joined() && settings.extraction_version.names_language_of_joined_tests();
    let language = if is_joined
        && let Ok(rules) = settings.language.joined()
        && let Some(title) = &rules.title
    {
        title
    } else {
        &settings.language.definition().title
    };
    let entry_point = task
        .task_type
        .entry_point()
        .or_else(|| task.assembly().joined?.function());

    PromptValues {
        language,
        tag: settings.language.definition().tag(),
        method: settings.method,
        tester: settings.tester,
        statement: &task.statement,
        entry_point,
        time_limit: task.time_limit_ms.map(seconds),
        memory_limit: task.memory_limit_bytes.map(memory),
        plan: session.history.plan.as_deref(),
        parts: task
            .parts
            .as_ref()
            .map(|parts| (&*parts.question, &*parts.starter_code)),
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

    if bytes == 0 {
        "0 bytes".to_owned()
    } else if bytes.is_multiple_of(MIB) {
        format!("{} MiB", bytes / MIB)
    } else if bytes.is_multiple_of(MB) {
        format!("{} MB", bytes / MB)
    } else {
        format!("{bytes} bytes")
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
