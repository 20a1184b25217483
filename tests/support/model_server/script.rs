//! The requests and answers of a script. They are the same in every API.

use std::collections::BTreeMap;
use std::time::Duration;

use roundhouse_proto::endpoint::Api;
use serde_json::{Value, json};

/// A received request.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// Number of earlier requests.
    pub number: usize,
    /// Its path.
    pub path: String,
    /// Its headers, names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Its body.
    pub body: Value,
}

impl Request {
    /// The API that its path selects.
    pub fn api(&self) -> Api {
        let path = self.path.split('?').next().unwrap_or_default();
        match path.rsplit('/').next() {
            Some("responses") => Api::Responses,
            Some("messages") => Api::Messages,
            Some("completions") if !path.ends_with("/chat/completions") => Api::Completions,
            _ => Api::Chat,
        }
    }

    /// The key in its `Authorization` header. Anthropic also takes it from `x-api-key`.
    pub fn key(&self) -> Option<&str> {
        match self.headers.get("x-api-key") {
            Some(key) if self.api() == Api::Messages => Some(key),
            _ => self.headers.get("authorization")?.strip_prefix("Bearer "),
        }
    }

    /// The requested model.
    pub fn model(&self) -> &str {
        self.body["model"].as_str().unwrap_or_default()
    }

    /// Whether the client requests a stream.
    pub fn is_stream(&self) -> bool {
        self.body["stream"] == true
    }

    /// Its messages: role and text. A system prompt comes first, and a plain prompt counts as a message of the user.
    pub fn messages(&self) -> Vec<(&str, &str)> {
        fn text(content: &Value) -> Option<&str> {
            content.as_str().or_else(|| content[0]["text"].as_str())
        }
        let (system, turns) = match self.api() {
            Api::Chat => (None, &self.body["messages"]),
            Api::Completions => (None, &self.body["prompt"]),
            Api::Responses => (text(&self.body["instructions"]), &self.body["input"]),
            Api::Messages => (text(&self.body["system"]), &self.body["messages"]),
        };
        let mut messages = Vec::from_iter(system.map(|text| ("system", text)));
        messages.extend(turns.as_str().map(|text| ("user", text)));
        for turn in turns.as_array().into_iter().flatten() {
            let role = turn["role"].as_str().unwrap_or_default();
            messages.push((role, text(&turn["content"]).unwrap_or_default()));
        }
        messages
    }

    /// Its stop sequences, in the field of OpenAI's completions.
    pub fn stop(&self) -> Vec<&str> {
        let stop = &self.body["stop"];
        let list = stop.as_array().into_iter().flatten();
        list.chain([stop]).filter_map(Value::as_str).collect()
    }

    /// The text of its last message.
    pub fn prompt(&self) -> &str {
        self.messages().last().map_or("", |(_, content)| content)
    }
}

/// Tokens, summed over calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// Number of answers.
    pub answers: u64,
    /// Prompt tokens, cached ones included.
    pub input: u64,
    /// Part of `input` that counts as cached.
    pub cached: u64,
    /// Part of `input` that was written into the cache.
    pub cache_write: u64,
    /// Answer tokens, reasoning included.
    pub output: u64,
    /// Part of `output` that is reasoning.
    pub reasoning: u64,
}

impl Tokens {
    /// Tokens of one answer. A prompt has 3 tokens plus one for every 4 bytes of its messages; half of them, rounded
    /// down to a multiple of 16, count as cached, and a quarter as written into the cache if the reply says so. An answer
    /// has 1 token plus one for every 4 bytes of text and of reasoning.
    pub fn of(request: &Request, reply: &Reply) -> Self {
        let quarter = |bytes: usize| bytes as u64 / 4;
        let reply = reply.generated_for(request);
        let prompt = request.messages().iter().map(|(_, content)| content.len()).sum();
        let input = 3 + quarter(prompt);
        let reasoning = quarter(reply.reasoning.as_ref().map_or(0, String::len));
        Self {
            answers: 1,
            input,
            cached: input / 2 / 16 * 16,
            cache_write: if reply.writes_cache { input / 4 } else { 0 },
            output: 1 + quarter(reply.text.len()) + reasoning,
            reasoning,
        }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.answers += other.answers;
        self.input += other.input;
        self.cached += other.cached;
        self.cache_write += other.cache_write;
        self.output += other.output;
        self.reasoning += other.reasoning;
    }

    pub(super) fn take_away(&mut self, other: Self) {
        self.answers -= other.answers;
        self.input -= other.input;
        self.cached -= other.cached;
        self.cache_write -= other.cache_write;
        self.output -= other.output;
        self.reasoning -= other.reasoning;
    }
}

/// How the server reports tokens in chat and text completions. The other APIs have one way only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// In a last event without choices, if the client requests it.
    #[default]
    OpenAi,
    /// With DeepSeek's field names.
    DeepSeek,
    /// With the last choice, whether requested or not.
    OnChoice,
    /// Never.
    Silent,
}

/// How much of the reasoning the server shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shown {
    /// The text itself, as servers of open models do.
    Raw,
    /// A summary, and only if the request asks for one, as OpenAI and Anthropic do. Chat completions cannot ask.
    Summary,
}

/// A complete answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// Its text.
    pub text: String,
    /// Its reasoning, sent separately.
    pub reasoning: Option<String>,
    /// How the reasoning is sent.
    pub shown: Shown,
    /// Whether the text is the model's refusal.
    pub is_refusal: bool,
    /// Whether a part of the prompt is written into the cache.
    pub writes_cache: bool,
    /// The finish reason in the words of chat completions; None if the server never sends one.
    pub finish: Option<String>,
    /// How tokens are reported.
    pub dialect: Dialect,
    /// Characters in each event of a stream.
    pub piece_chars: usize,
}

impl Reply {
    /// An answer with the finish reason `stop`.
    pub fn text(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            reasoning: None,
            shown: Shown::Raw,
            is_refusal: false,
            writes_cache: false,
            finish: Some("stop".to_owned()),
            dialect: Dialect::OpenAi,
            piece_chars: 16,
        }
    }

    /// The model refuses with this text.
    pub fn refused(text: impl Into<String>) -> Self {
        Self {
            is_refusal: true,
            ..Self::text(text)
        }
    }

    /// The same with reasoning of which the server shows [a summary](Shown::Summary).
    pub fn with_summary(self, summary: impl Into<String>) -> Self {
        Self {
            shown: Shown::Summary,
            ..self.with_reasoning(summary)
        }
    }

    /// The same with a part of the prompt written into the cache.
    pub fn with_cache_write(self) -> Self {
        Self {
            writes_cache: true,
            ..self
        }
    }

    /// The same with reasoning.
    pub fn with_reasoning(self, reasoning: impl Into<String>) -> Self {
        let reasoning = Some(reasoning.into());
        Self { reasoning, ..self }
    }

    /// The same with another finish reason.
    pub fn with_finish(self, finish: impl Into<String>) -> Self {
        let finish = Some(finish.into());
        Self { finish, ..self }
    }

    /// The same with another way to report tokens.
    pub fn with_dialect(self, dialect: Dialect) -> Self {
        Self { dialect, ..self }
    }

    /// What the model generates for this request. A base model does not reason, and ends at the first stop sequence.
    pub(super) fn generated_for(&self, request: &Request) -> Self {
        let mut reply = self.clone();
        if request.api() == Api::Completions {
            reply.reasoning = None;
            if let Some(end) = request
                .stop()
                .iter()
                .filter_map(|stop| self.text.find(stop))
                .min()
            {
                reply.text.truncate(end);
                reply.finish = Some("stop".to_owned());
            }
        }
        reply
    }

    /// Splits a text into the pieces of a stream.
    pub(super) fn pieces(&self, text: &str) -> Vec<String> {
        let chars: Vec<char> = text.chars().collect();
        chars
            .chunks(self.piece_chars.max(1))
            .map(String::from_iter)
            .collect()
    }
}

/// A temporary failure, which each API reports in its own way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The account has sent too many requests.
    RateLimit,
    /// The server is overloaded.
    Overload,
    /// An internal error.
    Internal,
}

/// The reaction of the server to a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// A complete answer.
    Reply(Reply),
    /// An error response.
    Status {
        /// The status code.
        code: u16,
        /// Additional headers.
        headers: Vec<(String, String)>,
        /// The body.
        body: String,
    },
    /// An error response in the format of the request's API. It asks for a wait of a few milliseconds.
    Fault(Fault),
    /// The stream ends with an error in the format of the request's API: in Responses, with `response.failed`.
    FaultInStream {
        /// The answer before the error.
        reply: Reply,
        /// The error.
        fault: Fault,
    },
    /// The connection is cut after this many bytes of the body.
    BreakAfter {
        /// The answer that is cut off.
        reply: Reply,
        /// Bytes that are still sent.
        bytes: usize,
    },
    /// The stream ends in good order, but before the finish reason.
    NoDone(Reply),
    /// The stream ends with this error instead of a finish reason: in Responses, with the event `error`.
    ErrorInStream {
        /// The answer before the error.
        reply: Reply,
        /// The error.
        error: Value,
    },
    /// No response until the client disconnects.
    Hang,
    /// Keep-alives first (an event without text, and comments), then the answer.
    Slow {
        /// The answer.
        reply: Reply,
        /// Number of keep-alives.
        comments: usize,
        /// Pause before each keep-alive.
        pause: Duration,
    },
    /// This body, unmodified.
    Raw {
        /// Its content type.
        content_type: String,
        /// The body.
        body: Vec<u8>,
    },
}

impl Answer {
    /// An answer with this text.
    pub fn text(text: impl Into<String>) -> Self {
        Self::Reply(Reply::text(text))
    }

    /// An error response in OpenAI's format.
    pub fn refusal(code: u16, error_code: &str, message: &str) -> Self {
        let error = json!({"message": message, "type": "error", "param": null, "code": error_code});
        Self::Status {
            code,
            headers: Vec::new(),
            body: json!({"error": error}).to_string(),
        }
    }

    /// The same with an additional header.
    ///
    /// # Panics
    /// It is not an error response.
    pub fn with_header(self, name: &str, value: &str) -> Self {
        let Self::Status {
            code,
            mut headers,
            body,
        } = self
        else {
            panic!("only a refusal has headers of its own");
        };
        headers.push((name.to_owned(), value.to_owned()));
        Self::Status { code, headers, body }
    }
}
