//! The requests that a mock server's script receives, and the responses that it returns. Both are independent of the
//! API.

use std::collections::BTreeMap;
use std::time::Duration;

use roundhouse_proto::ApiFormat;
use serde_json::{Value, json};

/// A received request.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// The number of requests that the server received before this one.
    pub number: usize,
    /// The request path.
    pub path: String,
    /// The request headers, with lowercase names.
    pub headers: BTreeMap<String, String>,
    /// The JSON body.
    pub body: Value,
}

impl Request {
    /// Returns the API that the request path selects.
    pub fn api(&self) -> ApiFormat {
        let path = self.path.split('?').next().unwrap_or_default();
        match path.rsplit('/').next() {
            Some("responses") => ApiFormat::Responses,
            Some("messages") => ApiFormat::Messages,
            Some("completions") if !path.ends_with("/chat/completions") => ApiFormat::Completions,
            _ => ApiFormat::Chat,
        }
    }

    /// Returns the API key from the `Authorization` header. The Anthropic API also accepts `x-api-key`.
    pub fn key(&self) -> Option<&str> {
        match self.headers.get("x-api-key") {
            Some(key) if self.api() == ApiFormat::Messages => Some(key),
            _ => self.headers.get("authorization")?.strip_prefix("Bearer "),
        }
    }

    /// The requested model.
    pub fn model(&self) -> &str {
        self.body["model"].as_str().unwrap_or_default()
    }

    /// Whether the client asks for a streaming response.
    pub fn is_stream(&self) -> bool {
        self.body["stream"] == true
    }

    /// Returns the limit on the output tokens, under any API's name for it.
    pub fn token_limit(&self) -> Option<u64> {
        ["max_completion_tokens", "max_output_tokens", "max_tokens"]
            .into_iter()
            .find_map(|field| self.body[field].as_u64())
    }

    /// Returns the role and text of each message. A system prompt comes first, and a plain prompt counts as a user
    /// message.
    pub fn messages(&self) -> Vec<(&str, &str)> {
        fn text(content: &Value) -> Option<&str> {
            // A tool call stands for its name, and a tool result for its content.
            let of_block = |field| content[0][field].as_str();
            content.as_str().or_else(|| {
                ["text", "thinking", "name", "content"]
                    .into_iter()
                    .find_map(of_block)
            })
        }
        let (system, turns) = match self.api() {
            ApiFormat::Chat => (None, &self.body["messages"]),
            ApiFormat::Completions => (None, &self.body["prompt"]),
            ApiFormat::Responses => (text(&self.body["instructions"]), &self.body["input"]),
            ApiFormat::Messages => (text(&self.body["system"]), &self.body["messages"]),
        };
        let mut messages = Vec::from_iter(system.map(|text| ("system", text)));
        messages.extend(turns.as_str().map(|text| ("user", text)));
        for turn in turns.as_array().into_iter().flatten() {
            let role = turn["role"].as_str().unwrap_or_default();
            messages.push((role, text(&turn["content"]).unwrap_or_default()));
        }
        messages
    }

    /// Returns the stop sequences from the `stop` field that OpenAI's completion APIs use.
    pub fn stop(&self) -> Vec<&str> {
        let stop = &self.body["stop"];
        let list = stop.as_array().into_iter().flatten();
        list.chain([stop]).filter_map(Value::as_str).collect()
    }

    /// Whether this call checks a model with a greeting or a puzzle, and so belongs to no sample.
    pub fn is_check(&self) -> bool {
        self.prompt() == "Hi" || self.is_puzzle()
    }

    /// Whether this call is the puzzle of the check for reasoning.
    pub fn is_puzzle(&self) -> bool {
        self.prompt().starts_with("How many integers from 1 to 500")
    }

    /// Returns the text of the last message.
    pub fn prompt(&self) -> &str {
        self.messages().last().map_or("", |(_, content)| content)
    }
}

/// Token counts, summed over calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// Number of responses.
    pub answers: u64,
    /// Prompt tokens, including cached tokens.
    pub input: u64,
    /// The number of `input` tokens that count as cached.
    pub cached: u64,
    /// The number of `input` tokens that were written to the cache.
    pub cache_write: u64,
    /// Output tokens, including reasoning tokens.
    pub output: u64,
    /// The number of `output` tokens that were spent on reasoning.
    pub reasoning: u64,
}

impl Tokens {
    /// Computes the token counts for one response.
    ///
    /// A prompt has 3 tokens, plus one for every 4 bytes in its messages. Half of the prompt tokens, rounded down to a
    /// multiple of 16, count as cached. If `writes_cache` is set, a quarter of the prompt tokens count as cache writes.
    /// The output has 1 token, plus one for every 4 bytes of text and one for every 4 bytes of reasoning.
    /// A suffix has one token for every 2 bytes, except for the model `ignores-suffix`.
    pub fn of(request: &Request, reply: &Reply) -> Self {
        let quarter = |bytes: usize| bytes as u64 / 4;
        let reply = reply.generated_for(request);
        let prompt = request.messages().iter().map(|(_, content)| content.len()).sum();
        let suffix = request.body["suffix"]
            .as_str()
            .filter(|_| request.model() != "ignores-suffix");
        let input = 3 + quarter(prompt) + suffix.map_or(0, |text| text.len() as u64 / 2);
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

    pub(super) fn subtract(&mut self, other: Self) {
        self.answers -= other.answers;
        self.input -= other.input;
        self.cached -= other.cached;
        self.cache_write -= other.cache_write;
        self.output -= other.output;
        self.reasoning -= other.reasoning;
    }
}

/// How the server reports token usage in the Chat Completions and Completions APIs. The other APIs each have only one
/// format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UsageDialect {
    /// Usage is sent in a final event with an empty `choices` list, if the client requests it.
    #[default]
    OpenAi,
    /// Usage is sent with DeepSeek's field names.
    DeepSeek,
    /// Usage is attached to the last choice, whether requested or not.
    OnChoice,
    /// Only the total counts the reasoning, as at Gemini.
    ReasoningInTotal,
    /// Usage is never sent.
    Silent,
}

/// How much of the reasoning the server shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReasoningVisibility {
    /// The full reasoning text, as sent by servers for open-weight models.
    Raw,
    /// Only a summary is shown, and only on request, as with OpenAI and Anthropic. The Chat Completions API has no way
    /// to request a summary.
    Summary,
}

/// A complete model reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The reply's text.
    pub text: String,
    /// The model's reasoning, which is sent separately from the text.
    pub reasoning: Option<String>,
    /// How the reasoning is sent.
    pub shown: ReasoningVisibility,
    /// Whether the text is the model's refusal.
    pub is_refusal: bool,
    /// Whether part of the prompt is written to the cache.
    pub writes_cache: bool,
    /// The finish reason as the Chat Completions API names it, or `None` if the server sends no finish reason.
    pub finish: Option<String>,
    /// How usage is reported.
    pub dialect: UsageDialect,
    /// Number of characters per streamed event.
    pub piece_chars: usize,
    /// The pause before each event of the reasoning and the text.
    pub pause: Duration,
    /// Whether the reply is cut off at the request's token limit.
    pub obeys_limit: bool,
    /// The model that the response names, if it does not repeat the requested name.
    pub snapshot: Option<&'static str>,
    /// The value of `system_fingerprint` in the Chat Completions and Completions APIs.
    pub fingerprint: Option<&'static str>,
}

impl Reply {
    /// Creates a reply with the finish reason `stop`.
    pub fn text(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            reasoning: None,
            shown: ReasoningVisibility::Raw,
            is_refusal: false,
            writes_cache: false,
            finish: Some("stop".to_owned()),
            dialect: UsageDialect::OpenAi,
            piece_chars: 16,
            pause: Duration::ZERO,
            obeys_limit: false,
            snapshot: None,
            fingerprint: None,
        }
    }

    /// Creates a refusal with the given text.
    pub fn refused(text: impl Into<String>) -> Self {
        Self {
            is_refusal: true,
            ..Self::text(text)
        }
    }

    /// Adds reasoning that the server exposes only as [a summary](ReasoningVisibility::Summary).
    pub fn with_summary(self, summary: impl Into<String>) -> Self {
        Self {
            shown: ReasoningVisibility::Summary,
            ..self.with_reasoning(summary)
        }
    }

    /// Marks part of the prompt as written to the cache.
    pub fn with_cache_write(self) -> Self {
        Self {
            writes_cache: true,
            ..self
        }
    }

    /// Adds reasoning to the reply.
    pub fn with_reasoning(self, reasoning: impl Into<String>) -> Self {
        let reasoning = Some(reasoning.into());
        Self { reasoning, ..self }
    }

    /// Sets the finish reason.
    pub fn with_finish(self, finish: impl Into<String>) -> Self {
        let finish = Some(finish.into());
        Self { finish, ..self }
    }

    /// Sets how usage is reported.
    pub fn with_dialect(self, dialect: UsageDialect) -> Self {
        Self { dialect, ..self }
    }

    /// Returns the reply that the model generates for `request`. A base model does not reason, and stops at the first
    /// stop sequence.
    pub(super) fn generated_for(&self, request: &Request) -> Self {
        let mut reply = self.clone();
        if request.api() == ApiFormat::Completions {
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
        if self.obeys_limit {
            reply.cut_off(request);
        }
        reply
    }

    /// Returns the model that the response to `request` names.
    pub(super) fn model<'a>(&self, request: &'a Request) -> &'a str {
        self.snapshot.unwrap_or(request.model())
    }

    /// Splits `text` into one piece per streamed event.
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
pub enum ServerFault {
    /// The account has sent too many requests.
    RateLimit,
    /// The server is overloaded.
    Overload,
    /// An internal error.
    Internal,
}

/// How the server responds to a request.
#[derive(Clone, Debug, PartialEq)]
pub enum ScriptedResponse {
    /// A complete reply.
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
    /// An error response in the format of the requested API. Its headers ask the client to retry after a few
    /// milliseconds.
    Fault(ServerFault),
    /// The stream ends with an error in the format of the requested API. The Responses API uses the event
    /// `response.failed`.
    FaultInStream {
        /// The reply that is streamed before the error.
        reply: Reply,
        /// The error.
        fault: ServerFault,
    },
    /// The connection is cut after this many bytes of the body.
    BreakAfter {
        /// The reply to truncate.
        reply: Reply,
        /// Number of bytes to send before the connection is cut.
        bytes: usize,
    },
    /// The stream ends cleanly, but without a finish reason.
    NoDone(Reply),
    /// The stream ends with this error instead of a finish reason. The Responses API uses the event `error`.
    ErrorInStream {
        /// The reply that is streamed before the error.
        reply: Reply,
        /// The error.
        error: Value,
    },
    /// The server sends nothing, and waits until the client disconnects.
    Hang,
    /// The server sends keep-alives before the reply: first an event without text, then SSE comment lines.
    Slow {
        /// The reply that follows the keep-alives.
        reply: Reply,
        /// Number of keep-alives.
        comments: usize,
        /// Pause before each keep-alive.
        pause: Duration,
    },
    /// The server sends this body unmodified.
    Raw {
        /// The body's content type.
        content_type: String,
        /// The body.
        body: Vec<u8>,
    },
}

impl ScriptedResponse {
    /// Creates a successful response with the given text.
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

    /// Adds a header to an error response.
    ///
    /// # Panics
    /// Panics if `self` is not an error response.
    pub fn with_header(self, name: &str, value: &str) -> Self {
        let Self::Status {
            code,
            mut headers,
            body,
        } = self
        else {
            panic!("only an error response has custom headers");
        };
        headers.push((name.to_owned(), value.to_owned()));
        Self::Status { code, headers, body }
    }
}
