//! The body of a request, and how it is adapted to an endpoint.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::{Map, Value};

use crate::llm::{Message, ModelCall};

/// A parameter that some endpoints do not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Parameter {
    MaxTokens,
    Temperature,
    TopP,
    StreamOptions,
    Stream,
}

impl Parameter {
    pub(super) const ALL: [Self; 5] = [
        Self::MaxTokens,
        Self::Temperature,
        Self::TopP,
        Self::StreamOptions,
        Self::Stream,
    ];

    /// Its name in a request.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::MaxTokens => "max_tokens",
            Self::Temperature => "temperature",
            Self::TopP => "top_p",
            Self::StreamOptions => "stream_options",
            Self::Stream => "stream",
        }
    }
}

/// How the requests to one model differ from the default, because of errors that its endpoint returned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Adaptation {
    without: BTreeSet<Parameter>,
    /// The highest `max_tokens` that it accepts.
    tokens_max: Option<u32>,
    /// Whether its server has truncated a prompt.
    has_cut_prompts: bool,
}

impl Adaptation {
    /// Stops sending a parameter; returns false if it was not sent before.
    pub(super) fn learn(&mut self, parameter: Parameter) -> bool {
        self.without.insert(parameter)
    }

    /// Notes that the server truncated a prompt; returns false if that was known.
    pub(super) fn note_cut_prompt(&mut self) -> bool {
        !std::mem::replace(&mut self.has_cut_prompts, true)
    }

    /// Lowers the limit of `max_tokens`; returns false if it is already as low.
    pub(super) fn lower(&mut self, tokens_max: u32) -> bool {
        let is_lower = self.tokens_max.is_none_or(|known| tokens_max < known);
        if is_lower {
            self.tokens_max = Some(tokens_max);
        }
        is_lower
    }

    /// The `max_tokens` to send instead of `wanted`.
    pub(super) fn tokens(&self, wanted: u32) -> u32 {
        self.tokens_max.map_or(wanted, |max| wanted.min(max))
    }

    fn sends(&self, parameter: Parameter) -> bool {
        !self.without.contains(&parameter)
    }

    /// The delivery to request instead of `wanted`.
    pub(super) fn delivery(&self, wanted: Delivery) -> Delivery {
        if self.sends(Parameter::Stream) {
            wanted
        } else {
            Delivery::Whole
        }
    }

    /// Remarks for the user on how a request for `wanted` tokens was changed.
    pub(super) fn remarks(&self, wanted: u32) -> Vec<String> {
        let remark = |parameter: &Parameter| match parameter {
            Parameter::MaxTokens => {
                "`max_tokens` is sent as `max_completion_tokens`: the endpoint asks for it".to_owned()
            }
            Parameter::Temperature | Parameter::TopP | Parameter::StreamOptions => {
                let name = parameter.as_str();
                format!("`{name}` is left out: the endpoint does not support it")
            }
            Parameter::Stream => "the answer came in one piece: the endpoint cannot stream it".to_owned(),
        };
        let lowered = self.tokens_max.filter(|max| *max < wanted).map(|max| {
            format!(
                "`max_tokens` is lowered from {wanted} to {max}: the endpoint takes no more for this model"
            )
        });
        self.without.iter().map(remark).chain(lowered).collect()
    }
}

/// How a server delivers an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// As a stream of pieces.
    Stream,
    /// As one response, for servers that cannot stream.
    Whole,
}

#[derive(Serialize)]
struct Request<'a> {
    model: &'a str,
    messages: Vec<WireMessage<'a>>,
    stream: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_options: Option<StreamOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    temperature: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    top_p: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_tokens: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_completion_tokens: Option<u32>,
    #[serde(flatten)]
    options: Map<String, Value>,
}

#[derive(Serialize)]
struct StreamOptions {
    include_usage: bool,
}

#[derive(Serialize)]
struct WireMessage<'a> {
    role: &'static str,
    content: &'a str,
}

impl<'a> From<&'a Message> for WireMessage<'a> {
    fn from(message: &'a Message) -> Self {
        Self {
            role: message.role.as_str(),
            content: &message.content,
        }
    }
}

/// The body of a request. It is deterministic: equal arguments give equal bytes.
pub(super) fn body(
    call: &ModelCall,
    max_tokens: u32,
    delivery: Delivery,
    adaptation: &Adaptation,
) -> Vec<u8> {
    let sends = |parameter| adaptation.sends(parameter);
    let is_stream = adaptation.delivery(delivery) == Delivery::Stream;
    let request = Request {
        model: &call.model,
        messages: call.messages.iter().map(WireMessage::from).collect(),
        stream: is_stream,
        stream_options: (is_stream && sends(Parameter::StreamOptions))
            .then_some(StreamOptions { include_usage: true }),
        temperature: call
            .sampling
            .temperature
            .filter(|_| sends(Parameter::Temperature)),
        top_p: call.sampling.top_p.filter(|_| sends(Parameter::TopP)),
        max_tokens: sends(Parameter::MaxTokens).then_some(max_tokens),
        max_completion_tokens: (!sends(Parameter::MaxTokens)).then_some(max_tokens),
        // The command line has checked that it is a JSON object.
        options: serde_json::from_str(&call.options).unwrap_or_default(),
    };
    serde_json::to_vec(&request).expect("text and numbers are JSON")
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::json;

    use super::*;

    fn sent(delivery: Delivery, without: &[Parameter]) -> Value {
        let call = ModelCall::of(vec![
            Message::user("a".to_owned()),
            Message::assistant("b".to_owned()),
            Message::user("c".to_owned()),
        ]);
        let mut adaptation = Adaptation::default();
        for parameter in without {
            assert!(adaptation.learn(*parameter));
            assert!(!adaptation.learn(*parameter));
        }
        serde_json::from_slice(&body(&call, 4096, delivery, &adaptation)).unwrap()
    }

    fn messages() -> Value {
        json!([
            {"role": "user", "content": "a"},
            {"role": "assistant", "content": "b"},
            {"role": "user", "content": "c"},
        ])
    }

    #[test]
    fn request_has_the_messages_the_sampling_and_asks_for_usage() {
        assert_eq!(
            sent(Delivery::Stream, &[]),
            json!({
                "model": "m", "messages": messages(), "stream": true, "stream_options": {"include_usage": true},
                "temperature": 0.0, "top_p": 0.95, "max_tokens": 4096,
            })
        );
        assert_eq!(
            sent(Delivery::Whole, &[]),
            json!({
                "model": "m", "messages": messages(), "stream": false,
                "temperature": 0.0, "top_p": 0.95, "max_tokens": 4096,
            })
        );
    }

    #[test]
    fn request_has_the_fields_that_the_user_adds() {
        let call = ModelCall {
            options: r#"{"reasoning_effort":"low","provider":{"order":["a"]}}"#.to_owned(),
            ..ModelCall::of(Vec::new())
        };
        let sent = body(&call, 1, Delivery::Whole, &Adaptation::default());
        let sent: Value = serde_json::from_slice(&sent).unwrap();
        assert_eq!(
            (&sent["reasoning_effort"], &sent["provider"]["order"][0]),
            (&json!("low"), &json!("a"))
        );
    }

    #[test]
    fn adapted_request_lacks_what_the_endpoint_does_not_take() {
        assert_eq!(
            sent(Delivery::Stream, &Parameter::ALL),
            json!({"model": "m", "messages": messages(), "stream": false, "max_completion_tokens": 4096})
        );
        let mut adaptation = Adaptation::default();
        adaptation.learn(Parameter::Temperature);
        adaptation.learn(Parameter::MaxTokens);
        assert_eq!(
            adaptation.remarks(4096),
            [
                "`max_tokens` is sent as `max_completion_tokens`: the endpoint asks for it",
                "`temperature` is left out: the endpoint does not support it",
            ]
        );
    }

    #[test]
    fn endpoint_that_takes_fewer_tokens_is_asked_for_no_more() {
        let mut adaptation = Adaptation::default();
        assert_eq!(adaptation.tokens(8192), 8192);
        assert!(adaptation.lower(4096));
        assert!(!adaptation.lower(4096));
        assert_eq!([adaptation.tokens(8192), adaptation.tokens(1400)], [4096, 1400]);
        assert_eq!(adaptation.remarks(4096), Vec::<String>::new());
        assert_eq!(
            adaptation.remarks(8192),
            ["`max_tokens` is lowered from 8192 to 4096: the endpoint takes no more for this model"]
        );
    }
}
