//! Chooses the next `max_tokens` value of a call from a server's error message.
//!
//! - If the message names the model's highest limit in a known wording, the call gets that limit.
//! - If it says how far the request exceeds the context or the account's tokens per minute, the call gets what is left
//!   beside the prompt. If it has only the size of the context, the prompt's size is estimated.
//! - If it is about one of those two bounds, but its numbers cannot be read, the call gets the next lower power of two.
//! - If it is unknown, but mentions tokens or the request's size, the call gets the next lower power of two too, but never
//!   less than the limit of a plain run.
//! - If it gives no clue, only a limit that the run itself has raised is lowered, in the same steps.

use roundhouse_proto::{KeyRefusalCause, Remark, Sampling, TokenBound};

use super::{RefusalKind, ServerRefusal};
use crate::llm::ModelCall;

/// The maximum number of times that `max_tokens` is lowered during one call in order to fit the model's context.
/// That is enough to get from the 131,072 tokens of a model that reasons to the lowest useful limit.
const LOWERED_MAX: u32 = 12;
/// After this many lower limits have been refused too, the server's numbers may have been misread, and the steps grow.
const SMALL_STEPS_MAX: u32 = 2;
/// The lowest `max_tokens` that is worth requesting.
const TOKENS_MIN: u32 = 256;
/// The words with which OpenAI, Anthropic and llama.cpp say that the prompt alone exceeds the context.
const PROMPT_ALONE: [&str; 3] = [
    "your messages resulted in",
    "prompt is too long",
    "exceeds the available context size",
];
/// An unknown refusal with one of these words may be about the token limit.
const SIZE_WORDS: [&str; 5] = ["token", "context", "length", "too large", "too long"];
/// The words with which OpenRouter and new-api say that the credit does not cover a request's highest cost.
const CREDIT_FOR_LIMIT: [&str; 4] = ["max_tokens", "can only afford", "need quota", "预扣费"];
/// The percentages of a prompt's estimated size that are reserved for it, in turn. Code and numbers have short tokens.
const PROMPT_PERCENTS: [u64; 2] = [150, 400];
/// The tokens that are reserved for the chat template.
const TEMPLATE_TOKENS: u64 = 100;

/// The `max_tokens` value that keeps one call within the model's context or the account's per-minute token limit.
pub(in crate::llm::remote) struct TokenRoom {
    tokens: u32,
    times_lowered: u32,
    lowered_by: Option<RoomBound>,
    was_rejected: bool,
}

/// What has lowered the `max_tokens` of one call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::llm::remote) enum RoomBound {
    Context,
    /// The account's limit of tokens per minute.
    Account,
    /// A refusal that is not understood.
    Unknown,
}

impl TokenRoom {
    pub(in crate::llm::remote) fn new(tokens: u32) -> Self {
        Self {
            tokens,
            times_lowered: 0,
            lowered_by: None,
            was_rejected: false,
        }
    }

    pub(in crate::llm::remote) fn tokens(&self) -> u32 {
        self.tokens
    }

    /// Chooses a lower limit after a request for `sent` tokens was refused. Returns false if there is no useful one, or
    /// the limit has been lowered too often.
    pub(in crate::llm::remote) fn lower(
        &mut self,
        refusal: &ServerRefusal,
        sent: u32,
        call: &ModelCall,
    ) -> bool {
        let bound = refusal.room_bound(sent);
        let proposed = match bound {
            Some(RoomBound::Context | RoomBound::Account) => refusal.tokens_below(sent, call.prompt_tokens()),
            Some(RoomBound::Unknown) => refusal.guess_tokens_below(sent),
            None => None,
        };
        let Some(mut tokens) = proposed else {
            return false;
        };
        if self.times_lowered >= SMALL_STEPS_MAX {
            tokens = tokens.min(power_of_two_below(sent));
        }

        let needs_shorter_prompt = call.shorten_below.is_some_and(|needed| tokens < needed);
        if needs_shorter_prompt || self.times_lowered >= LOWERED_MAX {
            return false;
        }

        self.tokens = tokens;
        self.times_lowered += 1;
        self.lowered_by = bound;
        true
    }

    /// Takes the next lower power of two, but at least `floor`, after a request for `sent` tokens was rejected without a
    /// reason. The first time, the limit stays, because a relay may reject a request once by chance.
    pub(in crate::llm::remote) fn step_down(&mut self, sent: u32, floor: u32) {
        if std::mem::replace(&mut self.was_rejected, true) {
            self.tokens = power_of_two_below(sent).max(floor);
            self.lowered_by = Some(RoomBound::Unknown);
        }
    }

    /// Tells the user why the limit was lowered, if it was.
    pub(in crate::llm::remote) fn remark(&self) -> Option<Remark> {
        let bound = match self.lowered_by? {
            RoomBound::Context => TokenBound::Context,
            RoomBound::Account => TokenBound::RateLimit,
            RoomBound::Unknown => TokenBound::Unknown,
        };
        Some(Remark::LoweredToFit { bound })
    }
}

impl ServerRefusal {
    /// Returns the highest limit that the account's credit covers, if OpenRouter has named it.
    pub(in crate::llm::remote) fn affordable_tokens(&self) -> Option<u32> {
        number_after(&self.message, "can only afford")?.try_into().ok()
    }

    /// Whether the account lacks credit, which may suffice for a request with a lower limit.
    pub(in crate::llm::remote) fn is_lack_of_credit(&self) -> bool {
        // The gateways one-api and new-api send the status 403, with a code such as `insufficient_user_quota`.
        let names_quota = self.status == Some(403) && self.codes.iter().any(|code| code.contains("quota"));
        (self.status == Some(402) || names_quota) && self.meaning() == RefusalKind::KeyRefused
    }

    /// Whether the server says that the request's limit is too dear for the account's credit.
    pub(in crate::llm::remote) fn blames_limit_for_credit(&self) -> bool {
        let has_code = self.codes.iter().any(|code| code == "weight_exceeds_budget");
        let names_limit = CREDIT_FOR_LIMIT.iter().any(|words| self.message.contains(words));
        self.is_lack_of_credit() && (has_code || names_limit)
    }

    /// Says what is wrong with the key, if the server has refused that.
    pub(in crate::llm::remote) fn key_cause(&self) -> KeyRefusalCause {
        if self.blames_limit_for_credit() {
            KeyRefusalCause::LimitBeyondCredit
        } else if self.status == Some(402) {
            KeyRefusalCause::Credit
        } else {
            KeyRefusalCause::Key
        }
    }

    /// Whether this is a rate limit, as opposed to an overload.
    pub(in crate::llm::remote) fn is_rate_limit(&self) -> bool {
        self.status == Some(429) && self.meaning() == RefusalKind::Throttled
    }

    /// Whether Azure's quota of tokens is the cause. Azure does not say if the request could ever fit.
    pub(in crate::llm::remote) fn is_token_quota(&self) -> bool {
        self.message.contains("token rate limit")
    }

    /// Returns the bound that a request for `sent` tokens may have exceeded, if any.
    pub(in crate::llm::remote) fn room_bound(&self, sent: u32) -> Option<RoomBound> {
        match self.meaning() {
            RefusalKind::ContextLimit => Some(RoomBound::Context),
            RefusalKind::BeyondRateLimit => Some(RoomBound::Account),
            _ => self.guess_tokens_below(sent).map(|_| RoomBound::Unknown),
        }
    }

    /// Returns the `max_tokens` to try after a request for `sent` tokens was refused, or `None` if a lower value would
    /// not help. `prompt_tokens` is our own estimate.
    pub(in crate::llm::remote) fn tokens_below(&self, sent: u32, prompt_tokens: u64) -> Option<u32> {
        let message = self.message.to_ascii_lowercase();
        let useful = |tokens: u64| {
            let tokens = u32::try_from(tokens).ok()?;
            (TOKENS_MIN..sent).contains(&tokens).then_some(tokens)
        };

        match self.meaning() {
            RefusalKind::TooManyTokens => {
                let stated = numbers(&message).into_iter();
                stated.filter_map(|(_, number)| useful(number)).max()
            }
            RefusalKind::ContextLimit | RefusalKind::BeyondRateLimit => {
                // Some servers write `32,768`.
                let ungrouped = message.replace(',', "");
                let room = stated_room(&ungrouped, sent)
                    .or_else(|| estimated_room(&ungrouped, sent, prompt_tokens))
                    .unwrap_or(power_of_two_below(sent).into());
                // The message may have been misread, so no call gives up above the limit of a plain run.
                useful(room).or(useful(Sampling::default().max_tokens.into()))
            }
            _ => None,
        }
    }

    /// Returns the `max_tokens` to try after a refusal that is not understood, but may be about that limit. The result
    /// is never below the limit of a plain run.
    fn guess_tokens_below(&self, sent: u32) -> Option<u32> {
        let is_about_request = matches!(
            self.meaning(),
            RefusalKind::Lasting | RefusalKind::Unsupported(_) | RefusalKind::TooManyTokens
        );
        let parameter = self.parameter.as_deref().unwrap_or_default();
        let text = format!("{parameter} {}", self.message).to_ascii_lowercase();
        let is_about_size = SIZE_WORDS.iter().any(|word| text.contains(word));

        let next = power_of_two_below(sent);
        (is_about_request && is_about_size && next >= Sampling::default().max_tokens).then_some(next)
    }
}

/// Unlike halving, this leads from any limit to the same lower ones, which include the limit of a plain run.
pub(in crate::llm::remote) fn power_of_two_below(sent: u32) -> u32 {
    sent.div_ceil(2).next_power_of_two()
}

/// Returns how many tokens the message leaves for the answer, if it can be read and explains the refusal.
fn stated_room(message: &str, sent: u32) -> Option<u64> {
    if PROMPT_ALONE.iter().any(|text| message.contains(text)) {
        return Some(0);
    }

    // Older versions of SGLang also refuse a request that fills the context exactly.
    let total = number_after(message, "requested a total of");
    if total.is_some() && total == number_after(message, "maximum context length") {
        return Some(u64::from(sent).saturating_sub(1));
    }

    let readings = [remaining_context(message), without_excess(message, sent)];
    readings
        .into_iter()
        .flatten()
        .find(|room| *room < u64::from(sent))
}

/// Estimates the room if the message has only the size of the context, as those of vLLM do. Halving the limit would
/// cut off answers that fit, and perhaps only on the side of a comparison that has the longer prompts.
fn estimated_room(message: &str, sent: u32, prompt_tokens: u64) -> Option<u64> {
    let context = number_after(message, "maximum context length")?;
    let refused = sent.min(u32::try_from(context).ok()?);
    let lowest = power_of_two_below(refused).max(TOKENS_MIN);

    PROMPT_PERCENTS
        .into_iter()
        .map(|percent| context.saturating_sub((prompt_tokens + TEMPLATE_TOKENS) * percent / 100))
        .find(|room| (u64::from(lowest)..u64::from(refused)).contains(room))
}

/// Returns the context size minus the prompt size, if the message contains both numbers.
fn remaining_context(message: &str) -> Option<u64> {
    // vLLM stops counting once it reaches the limit, so its number is only a lower bound: "at least 1 input tokens".
    if message.contains("at least") {
        return None;
    }

    // Anthropic: "exceed context limit: PROMPT + ANSWER > CONTEXT".
    if let Some(at) = message.find("exceed context limit")
        && let [(_, prompt), _, (_, context), ..] = numbers(&message[at..])[..]
    {
        return Some(context.saturating_sub(prompt));
    }

    let context =
        number_after(message, "maximum context length").or_else(|| number_after(message, "must be <="))?;
    let (_, prompt) = numbers(message)
        .into_iter()
        .find(|(end, _)| is_prompt_count(&message[*end..]))?;
    Some(context.saturating_sub(prompt))
}

/// Whether a number is the prompt's token count, judging by the text that follows it. Recognizes the wording used by
/// OpenAI, DeepSeek, vLLM, SGLang and TGI.
fn is_prompt_count(after: &str) -> bool {
    let kinds = [
        " in the messages",
        " tokens in the messages",
        " in your prompt",
        " input tokens",
        " tokens from the input messages",
        " `inputs` tokens",
    ];
    kinds.iter().any(|kind| after.starts_with(kind))
}

/// Returns `sent` minus the amount by which the request exceeds the limit. The message must contain both the limit and
/// the requested total, as the messages from OpenAI, OpenRouter, Groq and Kimi do.
fn without_excess(message: &str, sent: u32) -> Option<u64> {
    let context = number_after(message, "maximum context length");
    let limit = context.or_else(|| number_after(message, "limit"))?;
    let requested = number_after(message, "requested")?;
    // In a message about the context, vLLM names the token limit here, and not the total.
    if context.is_some() && requested == u64::from(sent) {
        return None;
    }

    let excess = requested.checked_sub(limit)?;
    Some(u64::from(sent).saturating_sub(excess))
}

/// Returns the first number that follows the first occurrence of `phrase`.
fn number_after(message: &str, phrase: &str) -> Option<u64> {
    let (_, rest) = message.split_once(phrase)?;
    numbers(rest).first().map(|(_, number)| *number)
}

/// Returns each number in a text, with its end offset.
fn numbers(text: &str) -> Vec<(usize, u64)> {
    let mut numbers = Vec::new();
    let mut begin = None;
    for (at, c) in text.char_indices().chain([(text.len(), ' ')]) {
        match begin {
            None if c.is_ascii_digit() => begin = Some(at),
            Some(from) if !c.is_ascii_digit() => {
                begin = None;
                if let Ok(number) = text[from..at].parse() {
                    numbers.push((at, number));
                }
            }
            None | Some(_) => {}
        }
    }
    numbers
}
