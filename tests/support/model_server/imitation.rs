//! Applies a vendor's rules to a request and to its reply. The rules themselves are data, in [`super::vendors`].

use std::time::Duration;

use serde_json::Value;

use super::format::unknown_field;
use super::reasoning::TOKEN;
use super::{ReasoningVisibility, Reply, Request, ScriptedResponse, Tokens, UsageDialect};

/// The tokens that a reasoning model spends before any answer, even to a greeting.
pub(super) const REASONING_TOKENS: u64 = 100;

/// One model at one vendor. Its rules apply after those of the API, which the server always checks.
pub struct Imitation {
    /// The name that clients request.
    pub model: &'static str,
    /// The name in the answers, if it is another one.
    pub(super) snapshot: Option<&'static str>,
    /// The entries of `/v1/models`, as a JSON array.
    pub(super) list: &'static str,
    /// `None` if the model does not reason.
    pub(super) reasoning: Option<ReasoningVisibility>,
    /// The values of `system_fingerprint`, which the answers have in turn.
    pub(super) fingerprints: &'static [&'static str],
    pub(super) dialect: UsageDialect,
    /// Whether a stream has a comment before its text.
    pub(super) sends_comments: bool,
    /// A request is refused by the first rule whose condition it meets.
    pub(super) rules: &'static [Rule],
}

/// A condition, and the status and the body of its refusal.
///
/// The body may contain `$model`, the unknown `$field`, the `$temperature`, and the tokens `$prompt`, `$limit` and
/// `$total`.
pub(super) type Rule = (Condition, u16, &'static str);

/// What is wrong with a request.
#[derive(Clone, Copy)]
pub(super) enum Condition {
    UnlistedModel,
    /// It has a field that is not in this space-separated list.
    FieldNotIn(&'static str),
    Has(&'static str),
    /// It has this field, with a value other than 1.
    NotOne(&'static str),
    OptionsWithoutStream,
    LimitAtMost(u64),
    LimitAbove(u64),
    PromptAbove(u64),
    /// The prompt and the limit together exceed this many tokens.
    TotalAbove(u64),
}

impl Imitation {
    /// Returns the entries for [`super::ModelServer::set_model_entries`].
    pub fn model_entries(&self) -> Vec<Value> {
        serde_json::from_str(self.list).expect("the list is a JSON array")
    }

    /// Returns the vendor's error, if the request breaks a rule.
    pub fn refusal(&self, request: &Request) -> Option<ScriptedResponse> {
        let prompt = Tokens::of(request, &Reply::text("")).input;
        let limit = request.token_limit().unwrap_or(0);

        let is_met = |condition| match condition {
            Condition::UnlistedModel => !self.lists(request.model()),
            Condition::FieldNotIn(known) => unknown_field(&request.body, known).is_some(),
            Condition::Has(field) => !request.body[field].is_null(),
            Condition::NotOne(field) => request.body[field].as_f64().is_some_and(|value| value != 1.0),
            Condition::OptionsWithoutStream => {
                request.body["stream_options"].is_object() && !request.is_stream()
            }
            Condition::LimitAtMost(tokens) => request.token_limit().is_some() && limit <= tokens,
            Condition::LimitAbove(tokens) => limit > tokens,
            Condition::PromptAbove(tokens) => prompt > tokens,
            Condition::TotalAbove(tokens) => prompt + limit > tokens,
        };
        let &(condition, code, template) = self.rules.iter().find(|(condition, ..)| is_met(*condition))?;

        let field = match condition {
            Condition::FieldNotIn(known) => unknown_field(&request.body, known),
            _ => None,
        };
        let body = template
            .replace("$model", request.model())
            .replace("$field", field.unwrap_or_default())
            .replace("$temperature", &request.body["temperature"].to_string())
            .replace("$prompt", &prompt.to_string())
            .replace("$limit", &limit.to_string())
            .replace("$total", &(prompt + limit).to_string());

        Some(ScriptedResponse::Status {
            code,
            headers: Vec::new(),
            body,
        })
    }

    /// Sends `reply` as the vendor would: after the reasoning, and cut off at the request's limit.
    pub fn answer(&self, request: &Request, mut reply: Reply) -> ScriptedResponse {
        reply.snapshot = self.snapshot;
        reply.fingerprint = self.fingerprints.iter().copied().cycle().nth(request.number);
        reply.dialect = self.dialect;

        if let Some(shown) = self.reasoning {
            let brief = || TOKEN.repeat(REASONING_TOKENS as usize);
            reply.reasoning.get_or_insert_with(brief);
            reply.shown = shown;
        }
        reply.cut_off(request);

        if self.sends_comments && request.is_stream() {
            ScriptedResponse::Slow {
                reply,
                comments: 2,
                pause: Duration::ZERO,
            }
        } else {
            ScriptedResponse::Reply(reply)
        }
    }

    fn lists(&self, model: &str) -> bool {
        self.model_entries().iter().any(|entry| entry["id"] == model)
    }
}
