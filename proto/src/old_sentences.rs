//! Recovers the facts that releases up to 0.9 stored only as English sentences.
//!
//! The store, outboxes, cached answers, earlier replies, transcripts and summaries pass their old sentences through here
//! when they are read. No other code may search our own words. The texts below are what those releases wrote, so they
//! never change, and today's messages must not be built from them.

#[cfg(test)]
mod tests;

use crate::{
    CancelCause, CrashKind, Digest, ErrorCause, Failure, FailureClass, Payload, Remark, StopReason,
    TokenBound,
};

/// How a worker's message went on after the name of a method that failed by itself.
const CRASHES: [&str; 5] = [
    "ended with ",
    "did not end within ",
    "printed more than ",
    "returned more than ",
    "exited before ",
];
/// The HTTP statuses with which a server rejects a request for its content.
const REFUSALS: [&str; 4] = ["400 ", "413 ", "422 ", "451 "];

/// Reads a remark on a call, or a note on a session.
pub fn remark(sentence: &str) -> Remark {
    remark_without_values(sentence)
        .or_else(|| remark_with_names(sentence))
        .or_else(|| remark_with_tokens(sentence))
        .unwrap_or_else(|| Remark::other(sentence))
}

fn remark_without_values(sentence: &str) -> Option<Remark> {
    let lowered = |bound| Remark::LoweredToFit { bound };

    Some(match sentence {
        "`max_tokens` is lowered to what the context has room for" => lowered(TokenBound::Context),
        "`max_tokens` is lowered to what the account may use in a minute" => lowered(TokenBound::RateLimit),
        "`max_tokens` is lowered to what the account's quota or credit allows" => lowered(TokenBound::Quota),
        "`max_tokens` is lowered to what the server accepts" => lowered(TokenBound::Unknown),
        "an answer has more tokens than its limit allows; the server may leave reasoning out of `max_tokens`" => {
            Remark::ExceededLimit
        }
        "calls now have `max_completion_tokens` too, so their token limit may cut the reasoning off" => {
            Remark::SecondLimit
        }
        "an answer broke off, and was drawn again" => Remark::Redrawn,
        "the method's standard output holds several programs, so a draft may be judged; print only the answer there, or \
         make the method a function" => Remark::SeveralPrograms,
        "the worker is of an older release, and has extracted the program by its own rules" => {
            Remark::OlderExtraction
        }
        _ => return None,
    })
}

fn remark_with_names(sentence: &str) -> Option<Remark> {
    let name_between = |before, after| between(sentence, before, after).map(str::to_owned);

    if let Some(reason) = name_between("the answer ended with `", "`, taken as `stop`") {
        return Some(Remark::UnknownFinish { reason });
    }
    if let Some(name) = name_between("`", "` has no effect: the vendor ignores it for this model") {
        return Some(Remark::IgnoredParameter { name });
    }
    if let Some(name) = name_between("`", "` is left out: the endpoint does not support it") {
        return Some(Remark::UnsupportedParameter { name });
    }

    let (asked, reported) = between(sentence, "the server answers `", "`")?.split_once("` with `")?;
    Some(Remark::AnsweringModel {
        asked: asked.to_owned(),
        reported: reported.to_owned(),
    })
}

fn remark_with_tokens(sentence: &str) -> Option<Remark> {
    let tokens_between = |before, after| number(between(sentence, before, after)?);

    if let Some(tokens) = tokens_between(
        "the model's reasoning was cut off, so that call is repeated, and its calls now get up to ",
        " tokens; to choose the limit yourself, use `--max-tokens`",
    ) {
        return Some(Remark::RaisedLimit { tokens });
    }
    if let Some(tokens) = tokens_between("an answer has outgrown Ollama's context of ", " tokens") {
        return Some(Remark::OutgrownContext { tokens });
    }
    if let Some(tokens) = tokens_between(
        "Ollama's context may be too small for answers of ",
        " tokens, and the model loses its prompt once the context is full; raise `OLLAMA_CONTEXT_LENGTH`, or set a \
         `--max-tokens` that fits",
    ) {
        return Some(Remark::SmallContext { tokens });
    }
    if let Some(tokens) = tokens_between(
        "the server read only ",
        " tokens of the prompt: its context is too small (for Ollama, set `OLLAMA_CONTEXT_LENGTH`, or `num_ctx` in a \
         Modelfile)",
    ) {
        return Some(Remark::CutPrompt { tokens });
    }
    if let Some(tokens) = tokens_between(
        "the method asks for more than ",
        " tokens; to allow that, raise `--max-tokens`",
    ) {
        return Some(Remark::LoweredForMethod { tokens });
    }

    let limits = between(
        sentence,
        "`max_tokens` is lowered from ",
        ": the endpoint takes no more for this model",
    )?;
    let (wanted, allowed) = limits.split_once(" to ")?;
    Some(Remark::LoweredForModel {
        wanted: number(wanted)?,
        allowed: number(allowed)?,
    })
}

/// Reads the cause of a failure from the start of its message. What a method or a server wrote comes later in it.
pub fn failure(class: FailureClass, message: String) -> Failure {
    let last_attempt = match message.split_once(": ") {
        Some((attempts, last)) if attempts.starts_with("given up after ") => last,
        _ => &message,
    };
    let has_form = |subject: &str, name_end: &str, faults: &[&str]| {
        let parts = last_attempt
            .strip_prefix(subject)
            .and_then(|rest| rest.split_once(name_end));
        parts.is_some_and(|(_, rest)| faults.iter().any(|fault| rest.starts_with(fault)))
    };

    if has_form("the method `", "` ", &CRASHES) {
        let kind = CrashKind::from_exception(&message);
        Failure::new(class, message).into_crash(kind)
    } else if class == FailureClass::Model && has_form("endpoint `", "`: ", &REFUSALS) {
        Failure::new(class, message).with_cause(ErrorCause::Refusal)
    } else {
        Failure::new(class, message)
    }
}

/// Reads the cause of a cancellation for which release 0.7 or an earlier one stored only the reason.
pub fn cancel_cause(reason: &str) -> CancelCause {
    if reason == "its method was edited" {
        CancelCause::Edit
    } else {
        cancel_cause_without_edit(reason)
    }
}

/// Like [`cancel_cause`], for releases 0.8 and 0.9, if they have stored that no edit was the cause.
pub fn cancel_cause_without_edit(reason: &str) -> CancelCause {
    if reason.contains("replaced by --new") {
        CancelCause::Replaced
    } else {
        CancelCause::Other
    }
}

/// Reads from the report on a round whether the budget or the context has kept the tester from answering.
pub fn gave_up(report: &Payload) -> Option<StopReason> {
    let digest = report.digest();
    let says = |sentence: &str| digest == Digest::compute(sentence.as_bytes());

    if says("No test ran: the budget was reached.") {
        Some(StopReason::Budget)
    } else if says("No test ran: the tester's prompt did not fit the model's context.") {
        Some(StopReason::ContextLimit)
    } else {
        None
    }
}

/// Reads the name of a run's state from the `status` of its summary.
pub fn state_name(status: &str) -> &str {
    status.split(' ').next().unwrap_or_default()
}

/// Whether the `status` of a summary says that the budget is used up.
pub fn is_budget_used_up(status: &str) -> bool {
    status.starts_with("incomplete (budget: ")
}

/// Whether the commonest message among a summary's early failures is that of a sample without a program.
pub fn is_missing_program(message: &str) -> bool {
    message.starts_with("no program")
}

fn between<'s>(sentence: &'s str, before: &str, after: &str) -> Option<&'s str> {
    sentence.strip_prefix(before)?.strip_suffix(after)
}

fn number(digits: &str) -> Option<u64> {
    digits.replace(',', "").parse().ok()
}
