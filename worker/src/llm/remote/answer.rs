//! Assembles an answer from the response chunks that a [`WireFormat`] parses.
//!
//! Servers use different names for finish reasons, and some omit the finish reason.

use roundhouse_proto::{FinishReason, Remark, Usage};
use serde_json::Value;

use self::counts::TokenCounts;
use self::ending::AnswerEnding;
use super::fault::{RequestFailure, sanitize_reason};
use super::format::WireFormat;
use super::identity::NamedModel;
use super::refusal::{RefusalKind, ServerRefusal};
use super::request::DeliveryMode;
use super::tool_calls::ToolCallBuilder;
use crate::llm::estimate_tokens;

mod counts;
pub(super) mod ending;

/// The maximum size of an answer, including reasoning, in bytes.
pub(super) const ANSWER_BYTES_MAX: usize = 16 << 20;

/// A complete answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServerAnswer {
    /// The model that the answer names.
    pub(super) model: NamedModel,
    pub(super) text: String,
    pub(super) reasoning: Option<String>,
    pub(super) tool_calls: Vec<Value>,
    pub(super) usage: Option<Usage>,
    /// The output tokens that only the server's total has, unless they are known to be reasoning.
    excess_tokens: u64,
    pub(super) finish: FinishReason,
    /// Whether [`FinishReason::Stop`] is only an assumption that must still be confirmed by the token count.
    pub(super) may_be_cut_off: bool,
    pub(super) remarks: Vec<Remark>,
}

/// The text fields of an answer or of one chunk.
#[derive(Debug, Default)]
pub(super) struct AnswerParts {
    pub(super) text: String,
    pub(super) reasoning: String,
    /// The model's message if it declines to answer.
    pub(super) refusal: String,
}

impl AnswerParts {
    fn len(&self) -> usize {
        self.text.len() + self.reasoning.len() + self.refusal.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn append(&mut self, piece: &Self) {
        self.text.push_str(&piece.text);
        self.reasoning.push_str(&piece.reasoning);
        self.refusal.push_str(&piece.refusal);
    }

    /// Merges in an event that repeats the streamed answer. The repetition wins, because deltas can be lost, except
    /// where it has only a part of what was streamed.
    pub(super) fn reconcile(&mut self, repeated: Self) {
        // Some servers separate the reasoning from the text only when the answer is complete.
        let reasoning = repeated.reasoning.trim();
        let is_separated = self.reasoning.is_empty() && !reasoning.is_empty() && !repeated.text.is_empty();
        if is_separated && self.text.contains(reasoning) {
            self.text.clear();
        }

        for (streamed, repeated) in [
            (&mut self.text, repeated.text),
            (&mut self.reasoning, repeated.reasoning),
            (&mut self.refusal, repeated.refusal),
        ] {
            if !is_excerpt(&repeated, streamed) {
                *streamed = repeated;
            }
        }
    }
}

/// Whether `streamed` has `part` and more text. Earlier copies of `part` do not count as more, because some servers
/// send the whole text so far in a delta.
fn is_excerpt(part: &str, streamed: &str) -> bool {
    if part.is_empty() {
        return true;
    }

    let has_more = streamed.contains(part.trim()) && streamed.trim() != part.trim();
    has_more && !follows_own_copy(part, streamed)
}

/// Whether `streamed` ends with `part`, directly after a copy of at least its first half.
fn follows_own_copy(part: &str, streamed: &str) -> bool {
    /// A shorter text may recur by chance, as a code fence does.
    const COPY_BYTES_MIN: usize = 8;

    let half = &part[..part.floor_char_boundary(part.len() / 2)];
    if half.len() < COPY_BYTES_MIN {
        return false;
    }
    let Some(before) = streamed.strip_suffix(part) else {
        return false;
    };

    before
        .rfind(half)
        .is_some_and(|start| part.starts_with(&before[start..]))
}

/// The output items that a stream of the Responses API has reported as finished.
#[derive(Debug, Default)]
pub(super) struct FinishedItems {
    pub(super) items: Vec<Value>,
    /// Their total size as JSON.
    pub(super) bytes: usize,
}

/// The state of an answer, built up from the chunks received so far.
#[derive(Debug, Default)]
pub(super) struct AnswerBuilder {
    model: NamedModel,
    pub(super) parts: AnswerParts,
    pub(super) tool_calls: ToolCallBuilder,
    pub(super) finished: FinishedItems,
    counts: Option<TokenCounts>,
    finish: Option<String>,
    /// Token counts from the start of a stream. They are not final, so they do not indicate a complete answer.
    pub(super) first_counts: Value,
    /// Whether any chunk contained an answer field, even an empty one.
    pub(super) has_body: bool,
    /// Notes on anything unusual about the answer.
    remarks: Vec<Remark>,
    /// Whether any part of the answer arrived as a delta.
    pub(super) has_deltas: bool,
    /// Whether the API labels reasoning explicitly. The Chat Completions API does not, so a server-side parser guesses
    /// where the reasoning ends.
    pub(super) is_reasoning_marked: bool,
    /// Whether the server might report a normal finish for an answer that it truncated.
    pub(super) may_be_cut_off: bool,
    /// Whether the last event of the stream has arrived.
    pub(super) is_over: bool,
}

impl ServerAnswer {
    /// Whether the answer ends normally, has no content, and counts no token of the prompt. No model has seen such a
    /// request: a relay sends this when the server behind it has failed.
    pub(super) fn is_blank_without_prompt(&self) -> bool {
        let is_blank = self.text.is_empty() && self.reasoning.is_none() && self.tool_calls.is_empty();
        is_blank && self.finish == FinishReason::Stop && self.usage.is_some_and(|usage| usage.total() == 0)
    }
}

impl AnswerBuilder {
    /// The size of the answer so far.
    pub(super) fn bytes(&self) -> usize {
        self.parts.len() + self.finished.bytes + self.tool_calls.bytes
    }

    /// Estimates the tokens of the answer so far. Some servers count them in every chunk.
    pub(super) fn estimated_tokens(&self) -> u64 {
        let counted = self.counts.map_or(0, |counts| counts.usage.output);
        estimate_tokens(self.parts.len() + self.tool_calls.bytes).max(counted)
    }

    /// Whether the server has sent a finish reason.
    pub(super) fn has_reason(&self) -> bool {
        self.finish.is_some()
    }

    /// Records the finish reason, unless it is empty.
    pub(super) fn set_finish_reason(&mut self, reason: &str) {
        if !reason.is_empty() {
            self.finish = Some(reason.to_owned());
        }
    }

    /// Records that the answer was truncated by something other than the `max_tokens` limit.
    pub(super) fn cut_off_by(&mut self, reason: &str) {
        self.set_finish_reason("length");
        self.remarks.push(cut_off_remark(reason));
    }

    /// Handles an error that the server sent in place of the answer or of its rest. An error that the model caused,
    /// such as reaching the token limit, ends the answer.
    ///
    /// # Errors
    /// Fails for every other error.
    pub(super) fn add_error(&mut self, refusal: ServerRefusal) -> Result<(), RequestFailure> {
        let RefusalKind::Ended(reason) = refusal.meaning() else {
            return Err(RequestFailure::InAnswer(refusal));
        };

        self.set_finish_reason(reason);
        self.is_over = true;
        self.remarks.push(Remark::other(format!(
            "the server reported the finish reason `{reason}` as an error"
        )));
        Ok(())
    }

    /// Records any token counts in `counts`, replacing earlier ones.
    pub(super) fn count(&mut self, counts: &Value) {
        self.counts = TokenCounts::from_json(counts).or(self.counts);
    }

    /// Parses one JSON chunk and adds it to the answer.
    ///
    /// # Errors
    /// Fails if the chunk cannot be parsed, is an error message, or makes the answer too long.
    pub(super) fn add_chunk(&mut self, format: &dyn WireFormat, json: &str) -> Result<(), RequestFailure> {
        // The first chunks are read in full, until one has named the model.
        if self.model.name.is_empty() || format.read_token(json, self).is_none() {
            self.read_chunk(format, json)?;
        }

        let bytes = self.parts.len().max(self.finished.bytes) + self.tool_calls.bytes;
        if bytes > ANSWER_BYTES_MAX {
            return Err(RequestFailure::TooLong);
        }
        Ok(())
    }

    fn read_chunk(&mut self, format: &dyn WireFormat, json: &str) -> Result<(), RequestFailure> {
        let piece = serde_json::from_str(json).map(Value::Object);
        let piece = piece.map_err(|error| RequestFailure::Unreadable {
            // Omit the parser's message, which may quote the answer.
            why: format!("no JSON of the expected kind, at byte {}", error.column()),
        })?;

        if !piece["error"].is_null() {
            let native_ending =
                ending::native_reason(&piece["choices"][0]).and_then(AnswerEnding::from_reason);
            if matches!(native_ending, None | Some(AnswerEnding::ProviderFailure)) {
                self.count(&piece["usage"]);
                return self.add_error(ServerRefusal::from_json(&piece["error"]));
            }
        }

        // Some servers send errors that have no `error` field, such as `{"detail": "…"}`.
        let has_message = piece["message"].is_string() || !piece["detail"].is_null();
        if has_message && piece["choices"].is_null() && piece["usage"].is_null() {
            return self.add_error(ServerRefusal::from_json(&piece));
        }

        self.model.read_body(&piece);
        format.read(&piece, self)
    }

    /// Builds the answer after the stream or body has ended normally.
    ///
    /// # Errors
    /// Fails if the answer may be incomplete, or if it was cut short by a server failure.
    pub(super) fn end(self, delivery: DeliveryMode) -> Result<ServerAnswer, RequestFailure> {
        let mut remarks = self.remarks;
        let tool_calls = self.tool_calls.finish();
        let may_be_cut_off = self.may_be_cut_off || self.finish.is_none();

        // Some servers omit the finish reason when the model stops by itself. A stream that ends with `[DONE]` and
        // reports token usage is complete. A stream without usage may have been truncated, and a partial program must
        // never be judged as complete. A non-streamed answer is complete if its body is complete.
        let reason = match self.finish {
            Some(reason) => reason,
            // Without this check, any JSON from a wrong URL would count as an empty answer from the model.
            None if delivery == DeliveryMode::Whole && !self.has_body => {
                return Err(RequestFailure::OtherForm);
            }
            None if self.counts.is_some() || delivery == DeliveryMode::Whole => {
                remarks.push(Remark::other("the server gave no `finish_reason`"));
                "stop".to_owned()
            }
            None => return Err(RequestFailure::NoReason),
        };

        let ending = AnswerEnding::from_reason(&reason).map(|ending| match ending {
            AnswerEnding::ToolCall if tool_calls.is_empty() => AnswerEnding::Malformed,
            ending => ending,
        });
        let mut finish = interpret_ending(ending, &reason, &mut remarks)?;

        let AnswerParts {
            mut text,
            reasoning,
            refusal,
        } = self.parts;
        if !refusal.is_empty() {
            finish = FinishReason::ContentFilter;
            if text.is_empty() {
                text = refusal;
            }
        }

        let mut reasoning = (!reasoning.is_empty()).then_some(reasoning);
        if text.trim().is_empty() && reasoning.is_some() && tool_calls.is_empty() {
            // If a model skips reasoning, a server-side parser that waits for the closing reasoning tag misclassifies
            // the entire answer as reasoning.
            let is_normal = finish == FinishReason::Stop && ending != Some(AnswerEnding::Malformed);
            let is_misread = !self.is_reasoning_marked && is_normal;
            if is_misread && reasoning.as_deref().is_some_and(has_code_block) {
                text = reasoning.take().unwrap_or_default();
                remarks.push(Remark::other(
                    "the answer came as reasoning, and is taken from there",
                ));
            } else if finish != FinishReason::Length {
                remarks.push(Remark::other("all of the answer came as reasoning"));
            }
        }

        Ok(ServerAnswer {
            model: self.model,
            text,
            reasoning,
            tool_calls,
            usage: self.counts.map(|counts| counts.usage),
            excess_tokens: self.counts.map_or(0, |counts| counts.excess),
            finish,
            may_be_cut_off: may_be_cut_off && finish == FinishReason::Stop,
            remarks,
        })
    }
}

/// Converts the ending that the server's `reason` stands for into a finish reason, and adds a remark if it is unusual.
///
/// # Errors
/// Fails if the server broke the answer off.
fn interpret_ending(
    ending: Option<AnswerEnding>,
    reason: &str,
    remarks: &mut Vec<Remark>,
) -> Result<FinishReason, RequestFailure> {
    let reason = sanitize_reason(reason);
    match ending {
        Some(AnswerEnding::Complete | AnswerEnding::ToolCall) => Ok(FinishReason::Stop),
        Some(AnswerEnding::Malformed) => {
            remarks.push(Remark::other(format!(
                "the server could not use the model's output (`{reason}`)"
            )));
            Ok(FinishReason::Stop)
        }
        Some(AnswerEnding::TokenLimit) => Ok(FinishReason::Length),
        Some(AnswerEnding::CutOff) => {
            remarks.push(cut_off_remark(&reason));
            Ok(FinishReason::Length)
        }
        Some(AnswerEnding::Filtered) => Ok(FinishReason::ContentFilter),
        Some(AnswerEnding::ProviderFailure) => Err(RequestFailure::broken_off(&reason)),
        None => {
            remarks.push(Remark::UnknownFinish { reason });
            Ok(FinishReason::Stop)
        }
    }
}

fn cut_off_remark(reason: &str) -> Remark {
    let reason = sanitize_reason(reason);
    Remark::other(format!(
        "the server cut the answer off with `{reason}`; a higher `--max-tokens` does not help"
    ))
}

/// Whether the text contains a closed fenced code block.
fn has_code_block(text: &str) -> bool {
    let fences = text.lines().filter(|line| line.trim_start().starts_with("```"));
    fences.count() >= 2
}

#[cfg(test)]
mod tests;
