//! Reads the token counts of an answer, and what they show about its reasoning and its limit.

use roundhouse_proto::{Usage, token_limit};
use serde_json::Value;

use super::ServerAnswer;

/// The maximum token count for one call. A higher count is a server bug, and would exhaust any budget.
const TOKENS_MAX: u64 = 1 << 32;
/// A smaller excess of the total proves nothing, since a server may add special tokens.
const EXCESS_MIN: u64 = 32;

/// The token counts that a server has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TokenCounts {
    /// All tokens outside the prompt count as output.
    pub(super) usage: Usage,
    /// The tokens of that output which only the total has, and which no count of reasoning explains.
    pub(super) excess: u64,
}

impl TokenCounts {
    /// Parses token counts, accepting the field names of all known servers. Returns `None` if neither the prompt nor the
    /// answer has a count.
    ///
    /// `prompt_tokens` includes tokens read from or written to a cache, but Anthropic's `input_tokens` does not.
    pub(super) fn from_json(value: &Value) -> Option<Self> {
        if !value.is_object() {
            return None;
        }

        // Some servers count in every chunk, and `Value::pointer` would allocate for each step.
        let at = |path: &str| path[1..].split('/').try_fold(value, |value, key| value.get(key));
        let count = |path: &str| at(path)?.as_u64().filter(|tokens| *tokens <= TOKENS_MAX);
        let first = |paths: &[&str]| paths.iter().find_map(|path| count(path));

        let cache_write = first(&[
            "/prompt_tokens_details/cache_write_tokens",
            "/prompt_tokens_details/cache_creation_tokens",
            "/input_tokens_details/cache_write_tokens",
            "/cache_creation_input_tokens",
        ]);
        let beside_input = ["/cache_read_input_tokens", "/cache_creation_input_tokens"]
            .into_iter()
            .filter_map(count)
            .sum::<u64>();
        let input = count("/prompt_tokens").or_else(|| Some(count("/input_tokens")? + beside_input));
        let completion = first(&["/completion_tokens", "/output_tokens"]);
        if input.is_none() && completion.is_none() {
            return None;
        }

        let cached = first(&[
            "/prompt_tokens_details/cached_tokens",
            "/input_tokens_details/cached_tokens",
            "/prompt_cache_hit_tokens",
            "/cached_tokens",
            "/cache_read_input_tokens",
        ]);
        let reasoning = first(&[
            "/completion_tokens_details/reasoning_tokens",
            "/output_tokens_details/reasoning_tokens",
            "/output_tokens_details/thinking_tokens",
            "/reasoning_tokens",
        ]);

        let mut input = input.unwrap_or(0);
        let total = count("/total_tokens").unwrap_or(0);
        let beyond_parts = total.saturating_sub(input + completion.unwrap_or(0));

        // Some gateways leave the cache's tokens out of `prompt_tokens`, but not out of the total.
        let in_cache = cached.unwrap_or(0) + cache_write.unwrap_or(0);
        if beyond_parts == in_cache || (input < in_cache && in_cache < beyond_parts) {
            input += in_cache;
        }

        let output = completion.unwrap_or(0).max(total.saturating_sub(input));
        let cached_input = cached.unwrap_or(0).min(input);

        let usage = Usage {
            input,
            cached_input,
            cache_write: cache_write.unwrap_or(0).min(input - cached_input),
            output,
            reasoning: reasoning.unwrap_or(0).min(output),
        };
        let excess = match completion {
            Some(completion) if usage.reasoning == 0 => output - completion,
            Some(_) | None => 0,
        };
        Some(Self { usage, excess })
    }
}

impl ServerAnswer {
    /// Counts the excess of the total as reasoning, if it is large. Gemini reports its thinking only in that way.
    ///
    /// A gateway may put cached input there instead, without naming it. So whatever the count of the prompt may lack proves nothing.
    /// `prompt_estimate` is the worker's own count, which is too low for code and numbers.
    pub(in crate::llm::remote) fn find_reasoning_in_total(&mut self, prompt_estimate: u64) {
        let Some(usage) = &mut self.usage else {
            return;
        };

        let uncounted_prompt = (prompt_estimate * 3 / 2).saturating_sub(usage.input);
        let unexplained = self.excess_tokens.saturating_sub(uncounted_prompt);
        let shown = usage.output - self.excess_tokens;

        if unexplained >= EXCESS_MIN.max(shown / 4) {
            usage.reasoning = std::mem::take(&mut self.excess_tokens);
        }
    }

    /// Whether the server's own count clearly exceeds `limit`.
    pub(in crate::llm::remote) fn exceeds(&self, limit: u64) -> bool {
        let counted = self.usage.map_or(0, |usage| usage.output - self.excess_tokens);
        token_limit::exceeds(counted, limit)
    }
}
