//! Chooses which limit to leave out, if a server refuses a request that has a second one.
//!
//! A request has `max_completion_tokens` beside `max_tokens` only because `max_tokens` has failed to bound the reasoning.
//! So the second limit stays for as long as the server may take it.

use super::{OptionalParameter, RefusalKind, ServerRefusal, find_word};
use crate::llm::remote::request::ModelRequest;

const FIRST_FIELD: &str = "max_tokens";
const SECOND_FIELD: &str = "max_completion_tokens";

impl ServerRefusal {
    /// Returns the limit that may have caused this refusal of `request`.
    pub(in crate::llm::remote) fn refused_limit(
        &self,
        request: &ModelRequest<'_>,
    ) -> Option<OptionalParameter> {
        let names_second = self.names(SECOND_FIELD);
        let has_both = request.sends(OptionalParameter::FirstLimit);

        let may_concern_second = match self.meaning() {
            RefusalKind::Unsupported(other)
                if other != OptionalParameter::MaxTokens && request.can_omit(other) =>
            {
                false
            }
            // Servers have many wordings for "only one of the two", but each of them names both fields.
            RefusalKind::Lasting | RefusalKind::Unsupported(_)
                if has_both && names_second && self.names(FIRST_FIELD) =>
            {
                return Some(OptionalParameter::FirstLimit);
            }
            // A gateway may not say what it refuses.
            RefusalKind::Lasting => names_second || !self.names_other_field(request),
            RefusalKind::TooManyTokens => names_second || !has_both,
            RefusalKind::Unsupported(_) | RefusalKind::ContextLimit => names_second,
            _ => false,
        };
        may_concern_second.then_some(OptionalParameter::SecondLimit)
    }

    fn names(&self, field: &str) -> bool {
        self.parameter.as_deref() == Some(field) || find_word(&self.message, field).is_some()
    }

    /// Whether the error names a field that is no token limit.
    fn names_other_field(&self, request: &ModelRequest<'_>) -> bool {
        let sent = request.parameters();
        let named_in_message = sent.keys().filter(|field| self.names(field));

        let mut named = self
            .parameter
            .iter()
            .chain(&self.not_permitted)
            .chain(named_in_message);
        named.any(|field| !["", FIRST_FIELD, SECOND_FIELD].contains(&field.as_str()))
    }
}
