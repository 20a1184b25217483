//! Long and slow reasoning before a reply, and the token limit that cuts it off.

use std::time::Duration;

use super::{Reply, Request};

/// The text of one token, as [`super::Tokens::of`] counts them.
pub(super) const TOKEN: &str = "Hm. ";
const TOKENS_PER_EVENT: usize = 1_000;

impl Reply {
    /// Adds this many tokens of reasoning, which are streamed 1,000 at a time. The reply then obeys the request's
    /// token limit.
    pub fn with_reasoning_tokens(self, tokens: usize) -> Self {
        Self {
            obeys_limit: true,
            piece_chars: TOKENS_PER_EVENT * TOKEN.len(),
            ..self.with_reasoning(TOKEN.repeat(tokens))
        }
    }

    /// Makes the server pause before each event of the reasoning and the text. A response without a stream takes as
    /// long, in silence.
    pub fn with_pause(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    /// Drops whatever exceeds the request's token limit.
    pub(super) fn cut_off(&mut self, request: &Request) {
        let Some(limit) = request.token_limit() else {
            return;
        };

        // Every answer also has an end token.
        let mut bytes_left = (limit.saturating_sub(1) as usize).saturating_mul(TOKEN.len());
        for part in self.reasoning.iter_mut().chain([&mut self.text]) {
            if part.len() > bytes_left {
                part.truncate(part.floor_char_boundary(bytes_left));
                self.finish = Some("length".to_owned());
            }
            bytes_left -= part.len();
        }
    }
}
