//! Builds the request for one try of a call. This module handles the parts common to all APIs, and a `format` module writes
//! the remaining fields.

use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Client, RequestBuilder};
use roundhouse_proto::token_limit::limit_in;
use roundhouse_proto::wire::PARAMETERS_MAX_BYTES;
use roundhouse_proto::{ApiFormat, Remark};
use serde_json::Value;

use super::adaptation::{FEW_STOPS, OptionalParameter, RequestAdaptation};
use super::format::{self, JsonFields, WireFormat};
use super::identity::ExpectedModel;
use crate::llm::endpoint::{Endpoint, RequestSecrets};
use crate::llm::protocol::PREFILL_OPTION;
use crate::llm::relayed::{RawFields, raw};
use crate::llm::{CallKind, ModelCall};

/// The option that `--reasoning-effort` sets. Each format encodes it differently.
pub(super) const EFFORT: &str = "reasoning_effort";
/// The option that `--seed` sets. Not every format supports it.
const SEED: &str = "seed";

/// How a server delivers an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryMode {
    /// As a stream of chunks.
    Stream,
    /// As one response, for servers that cannot stream.
    Whole,
}

impl DeliveryMode {
    /// Returns the mode that the flag `--no-stream` chooses.
    pub fn from_flag(no_stream: bool) -> Self {
        if no_stream { Self::Whole } else { Self::Stream }
    }
}

/// A request to a model server. Equal requests serialize to identical bytes.
#[derive(Clone, Debug)]
pub(super) struct ModelRequest<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) call: &'a ModelCall,
    /// The output token limit. It may be lower than the limit that the call asked for.
    pub(super) max_tokens: u32,
    /// The limit for the reasoning and the text together, if `max_tokens` has failed to bound the reasoning. It may
    /// be higher, because a model's highest `max_tokens` is then meant for the text alone.
    pub(super) second_limit: Option<u32>,
    pub(super) adaptation: RequestAdaptation,
    pub(super) expected: ExpectedModel,
    /// The delivery mode that the user requested.
    delivery: DeliveryMode,
    /// Extra request fields supplied by the user.
    options: JsonFields,
}

impl<'a> ModelRequest<'a> {
    /// Creates the request for a call, without any of the adjustments learned from earlier errors.
    pub(super) fn new(endpoint: &'a Endpoint, call: &'a ModelCall, delivery: DeliveryMode) -> Self {
        Self {
            endpoint,
            call,
            max_tokens: call.sampling.max_tokens,
            second_limit: None,
            adaptation: RequestAdaptation::default(),
            expected: ExpectedModel::default(),
            delivery,
            // The command-line parser has already checked that the options are a JSON object.
            options: serde_json::from_str(&call.options).unwrap_or_default(),
        }
    }

    fn model(&self) -> &str {
        self.expected.adapter.as_ref().unwrap_or(&self.call.model)
    }

    pub(super) fn api(&self) -> ApiFormat {
        let has_tools = || matches!(&self.call.kind, CallKind::Relayed(chat) if chat.has_tools());
        match self.endpoint.api_of(&self.call.kind) {
            ApiFormat::Chat if !self.sends(OptionalParameter::ChatTools) && has_tools() => {
                ApiFormat::Responses
            }
            api => api,
        }
    }

    pub(super) fn format(&self) -> &'static dyn WireFormat {
        format::for_api(self.api())
    }

    /// Whether `parameter` is sent. It is sent unless the server is known to reject it.
    pub(super) fn sends(&self, parameter: OptionalParameter) -> bool {
        !self.adaptation.without.contains(&parameter)
    }

    pub(super) fn is_stream(&self) -> bool {
        self.delivery == DeliveryMode::Stream && self.sends(OptionalParameter::Stream)
    }

    pub(super) fn effort(&self) -> Option<&Value> {
        self.options.get(EFFORT)
    }

    pub(super) fn seed(&self) -> Option<&Value> {
        self.options.get(SEED)
    }

    /// Returns the most output tokens that the request allows, for all the answers that its option `n` asks for.
    pub(super) fn output_tokens_max(&self) -> u64 {
        let parameters = self.parameters();
        let limit = limit_in(&parameters).unwrap_or(self.max_tokens.into());
        let answer_count = parameters.get("n").and_then(Value::as_u64);
        limit.saturating_mul(answer_count.unwrap_or(1))
    }

    /// Builds the HTTP request.
    pub(super) fn to_http(&self, http: &Client, secrets: RequestSecrets<'_>) -> RequestBuilder {
        let accepted = if self.is_stream() {
            "text/event-stream"
        } else {
            "application/json"
        };

        let request = http
            .post(self.endpoint.url.join(self.format().path()))
            .header(CONTENT_TYPE, "application/json")
            .header(ACCEPT, accepted)
            .body(self.body_text());
        self.format().headers(request, secrets)
    }

    /// Serializes the body. The fields of an external method override those of the run.
    pub(super) fn body_text(&self) -> String {
        let CallKind::Relayed(chat) = &self.call.kind else {
            return Value::from(self.body()).to_string();
        };

        let parameters = self.parameters().into_iter();
        let mut fields: RawFields = parameters.map(|(name, value)| (name, raw(&value))).collect();
        fields.append(&mut serde_json::from_str(&chat.fields).unwrap_or_default());
        fields.insert("model".to_owned(), raw(&self.model()));
        self.format().relay(&chat.messages, &mut fields);
        raw(&fields).to_string()
    }

    pub(super) fn body(&self) -> JsonFields {
        let mut fields = self.parameters();
        fields.insert("model".to_owned(), self.model().into());
        self.format().write_prompt(self, &mut fields);
        fields
    }

    /// Returns all fields except the model and the prompt.
    pub(super) fn parameters(&self) -> JsonFields {
        let mut fields = JsonFields::new();
        fields.insert("stream".to_owned(), self.is_stream().into());

        let sampling = &self.call.sampling;
        if self.sends(OptionalParameter::Temperature)
            && let Some(temperature) = sampling.temperature
        {
            fields.insert("temperature".to_owned(), temperature.into());
        }
        if self.sends(OptionalParameter::TopP)
            && let Some(top_p) = sampling.top_p
        {
            fields.insert("top_p".to_owned(), top_p.into());
        }

        self.format().write_parameters(self, &mut fields);
        self.write_options(&mut fields);
        if self.options.contains_key(PREFILL_OPTION) {
            self.limit_stops(&mut fields);
        }
        fields
    }

    /// Adds the user's extra fields, except for those that the format has encoded in its own way.
    fn write_options(&self, fields: &mut JsonFields) {
        for (name, value) in &self.options {
            if name == EFFORT || name == SEED {
                continue;
            }

            // An option is merged into an existing object such as `reasoning`, unless the option sets its own `type`.
            if let Some(Value::Object(existing)) = fields.get_mut(name)
                && let Value::Object(added) = value
                && !added.contains_key("type")
            {
                existing.extend(added.clone());
            } else {
                fields.insert(name.clone(), value.clone());
            }
        }
    }

    /// Removes the stop sequences that the server rejects. This is only for calls whose reply the worker cuts itself.
    pub(super) fn limit_stops(&self, fields: &mut JsonFields) {
        if !self.sends(OptionalParameter::Stop) {
            fields.remove("stop");
        } else if !self.sends(OptionalParameter::ManyStops)
            && let Some(Value::Array(stop)) = fields.get_mut("stop")
        {
            stop.truncate(FEW_STOPS);
        }
    }

    /// Serializes the API and the parameters as a JSON object for the transcript. If the result is too long, the
    /// longest fields are dropped.
    pub(super) fn record(&self) -> String {
        let mut fields = self.parameters();

        // An option is not sent if it has the same name as a prompt field.
        let mut prompt = JsonFields::new();
        self.format().write_prompt(self, &mut prompt);
        fields.retain(|name, _| !prompt.contains_key(name));
        fields.insert("api".to_owned(), self.api().as_ref().into());

        loop {
            let record = serde_json::to_string(&fields).expect("its keys are texts");
            if record.len() <= PARAMETERS_MAX_BYTES {
                return record;
            }

            let longest = fields
                .iter()
                .max_by_key(|(name, value)| name.len() + value.to_string().len());
            let name = longest.expect("an empty object fits").0.clone();
            fields.remove(&name);
        }
    }

    /// Stops sending a parameter that the server rejected, and returns the parameter that was dropped. Returns `None`
    /// if the request would not change, in which case a retry is pointless.
    pub(super) fn leave_out(&mut self, refused: OptionalParameter) -> Option<OptionalParameter> {
        // Fewer stop sequences are better than none.
        let parameter = if refused == OptionalParameter::Stop && self.can_omit(OptionalParameter::ManyStops) {
            OptionalParameter::ManyStops
        } else if self.can_omit(refused) {
            refused
        } else {
            return None;
        };

        self.adaptation.without.insert(parameter);
        Some(parameter)
    }

    /// Whether the request has a parameter that it can do without.
    pub(super) fn can_omit(&self, parameter: OptionalParameter) -> bool {
        self.sends(parameter) && self.depends_on(parameter)
    }

    /// Whether omitting a parameter changes the request.
    fn depends_on(&self, parameter: OptionalParameter) -> bool {
        let mut other = self.clone();
        if !other.adaptation.without.remove(&parameter) {
            other.adaptation.without.insert(parameter);
        }
        other.parameters() != self.parameters()
    }

    /// Returns notes that tell the user how this request differs from what the call asked for.
    pub(super) fn remarks(&self) -> Vec<Remark> {
        let left_out = self.adaptation.without.iter().copied();
        let left_out = left_out.filter(|parameter| self.depends_on(*parameter));
        let mut remarks: Vec<Remark> = left_out.map(OptionalParameter::remark).collect();

        if self.seed().is_some()
            && self.sends(OptionalParameter::Seed)
            && !self.depends_on(OptionalParameter::Seed)
        {
            remarks.push(Remark::other(format!(
                "`seed` is left out: the API `{}` has none",
                self.api()
            )));
        }

        if self.second_limit.is_some()
            && self.sends(OptionalParameter::SecondLimit)
            && self.depends_on(OptionalParameter::SecondLimit)
        {
            remarks.push(Remark::SecondLimit);
        }

        let wanted = self.call.sampling.max_tokens;
        let allowed = self.adaptation.tokens(wanted);
        if allowed < wanted {
            remarks.push(Remark::LoweredForModel {
                wanted: wanted.into(),
                allowed: allowed.into(),
            });
        }
        remarks
    }
}
