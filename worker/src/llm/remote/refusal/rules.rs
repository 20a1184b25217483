//! The table that [`super::ServerRefusal::meaning`] uses to classify servers' error codes and messages.
//!
//! For each row of the table, `tests::documented` has at least one example from a vendor's documentation.
//!
//! A known code or wording counts before the HTTP status, because vendors and proxies use different statuses for the same
//! failure.

use roundhouse_proto::ApiFormat;

use super::{OptionalParameter, RefusalKind};

/// A row in the table. A rule matches an error that satisfies all of its conditions.
#[derive(Debug)]
pub(super) struct RefusalRule {
    /// The HTTP status must be one of these. An empty list matches any status, including a missing one.
    pub(super) statuses: &'static [u16],
    /// The error must have one of these codes or types, or match one of `texts`. If both lists are empty, any error
    /// matches.
    pub(super) codes: &'static [&'static str],
    /// Lowercase fragments to search for in the message.
    pub(super) texts: &'static [&'static str],
    /// The message must also contain one of these fragments, unless the list is empty.
    pub(super) about: &'static [&'static str],
    /// The meaning of a matching error.
    pub(super) meaning: RefusalKind,
}

impl RefusalRule {
    /// Whether the rule matches an error with this status, these codes and this lowercase message.
    pub(super) fn matches(&self, status: Option<u16>, codes: &[String], message: &str) -> bool {
        let status_matches =
            self.statuses.is_empty() || status.is_some_and(|status| self.statuses.contains(&status));
        if !status_matches {
            return false;
        }

        let contains_any = |texts: &[&str]| texts.iter().any(|text| message.contains(text));
        let has_code = codes.iter().any(|code| self.codes.contains(&code.as_str()));
        let takes_any_error = self.codes.is_empty() && self.texts.is_empty();
        let error_matches = takes_any_error || has_code || contains_any(self.texts);

        error_matches && (self.about.is_empty() || contains_any(self.about))
    }
}

/// The synthetic error code that is assigned when the server responds with a web page.
pub(super) const WEB_PAGE: &str = "(a web page)";

/// Groq's `failed_generation` for a structured answer that reached the token limit.
pub(super) const GROQ_CUT_OFF: &str = "max completion tokens reached before generating a valid document";

/// OpenAI's error code for a flex tier without capacity. It may also arrive in a stream, without a status.
pub(super) const FLEX_UNAVAILABLE: &str = "flex_unavailable";

/// DeepSeek's words for a request that never left its queue. They arrive after the status 200, without a code.
pub(super) const QUEUE_TIMEOUT: &str = "unable to start processing your request";

/// Message fragments that refer to output tokens.
const ANSWER_TOKENS: &[&str] = &[
    "completion",
    "max_tokens",
    "max_new_tokens",
    "max_output_tokens",
    "maximum tokens",
    "output tokens",
];

/// A rule with no conditions.
const ANY: RefusalRule = RefusalRule {
    statuses: &[],
    codes: &[],
    texts: &[],
    about: &[],
    meaning: RefusalKind::Lasting,
};

/// The first matching rule wins. Rules that check the message come before rules that check only the status, and
/// specific wordings come before vague ones.
pub(super) static RULES: &[RefusalRule] = &[
    // Proxies pass these messages on with statuses and codes of their own.
    RefusalRule {
        texts: &[
            "model output limit was reached",
            "max_tokens was reached",
            GROQ_CUT_OFF,
        ],
        meaning: RefusalKind::Ended("length"),
        ..ANY
    },
    RefusalRule {
        texts: &["token repeat limit reached"],
        meaning: RefusalKind::Ended("repetition"),
        ..ANY
    },
    RefusalRule {
        codes: &["tool_use_failed"],
        texts: &["finished with malformed_", "error parsing tool call: raw="],
        meaning: RefusalKind::Ended("malformed_function_call"),
        ..ANY
    },
    // These rules must precede the unknown-model rules, which match the same statuses and codes.
    RefusalRule {
        texts: &["function tools"],
        about: &["use /v1/responses"],
        meaning: RefusalKind::Unsupported(OptionalParameter::ChatTools),
        ..ANY
    },
    RefusalRule {
        texts: &["v1/responses", "responses api", "responses endpoint"],
        about: &[
            "only supported in",
            "only available",
            "only supports",
            "instead",
            "requires the",
        ],
        meaning: RefusalKind::OtherApi(ApiFormat::Responses),
        ..ANY
    },
    RefusalRule {
        texts: &["this is a chat model", "not supported with the responses api"],
        meaning: RefusalKind::OtherApi(ApiFormat::Chat),
        ..ANY
    },
    RefusalRule {
        texts: &[
            "this is not a chat model",
            "must provide a chat template",
            "chat_template is not set",
            "template error: template not found",
        ],
        meaning: RefusalKind::OtherApi(ApiFormat::Completions),
        ..ANY
    },
    // When the tokens-per-minute limit is exceeded, Alibaba sends the error code that normally means "no credit".
    RefusalRule {
        statuses: &[429],
        texts: &[
            "allocated quota exceeded, please",
            "help.aliyun.com",
            "alibabacloud.com/help",
        ],
        about: &["quota"],
        meaning: RefusalKind::Throttled,
        ..ANY
    },
    // A single request exceeds the account's tokens-per-minute limit.
    RefusalRule {
        statuses: &[413, 429],
        codes: &["tokens_limit_reached"],
        texts: &["request too large for"],
        meaning: RefusalKind::BeyondRateLimit,
        ..ANY
    },
    RefusalRule {
        codes: &[
            "model_not_found",
            "model_not_available",
            "model_decommissioned",
            "dedicated_endpoint_not_running",
            "deploymentnotfound",
            "invalid_model",
            "key_model_access_denied",
            "team_model_access_denied",
            "unknown_model",
            // An error code of the GLM API.
            "1211",
        ],
        texts: &[
            "model not exist",
            "supported api model names",
            "does not have access to model",
            "is not a valid model id",
            "invalid model name",
            "invalid model identifier",
            "no endpoints found",
            "no models loaded",
            "no such model",
        ],
        meaning: RefusalKind::UnknownModel,
        ..ANY
    },
    // The account has no credit or is closed. This rule applies regardless of the HTTP status.
    RefusalRule {
        codes: &[
            "insufficient_quota",
            "insufficient_balance",
            "credit_balance_exhausted",
            "exceeded_current_quota_error",
            "billing_hard_limit_reached",
            "billing_not_active",
            "billing_error",
            "budget_exceeded",
            "arrearage",
            // An error code of the GLM API.
            "1113",
        ],
        texts: &[
            "credit balance is too low",
            "insufficient balance",
            "budget has been exceeded",
            "free allocated quota exceeded",
            "is suspended",
            "reached your specified api usage limits",
        ],
        meaning: RefusalKind::KeyRefused,
        ..ANY
    },
    RefusalRule {
        codes: &["invalid_api_key", "authentication_error", "permission_error"],
        texts: &["api key not valid"],
        meaning: RefusalKind::KeyRefused,
        ..ANY
    },
    RefusalRule {
        codes: &[
            "context_length_exceeded",
            "context_window_exceeded",
            "exceed_context_size_error",
            // An error code of the GLM API.
            "1261",
        ],
        texts: &[
            "maximum context length",
            "maximum model length",
            "maximum prompt length",
            "context length exceeded",
            "context window",
            "exceed context limit",
            "exceeds the available context size",
            "exceeds the context length",
            "exceeds the maximum number of tokens allowed",
            "exceeded max context length",
            "exceeded model token limit",
            "greater than the context length",
            "less than the context length",
            "longer than the context length",
            "longer than the model's context length",
            "context the overflows",
            "truncate prompt with n_keep",
            "input is too long",
            "prompt is too long",
            "range of input length should be",
            "reduce the length of the messages",
            "max_new_tokens` must be <=",
            "`inputs` must have less than",
        ],
        meaning: RefusalKind::ContextLimit,
        ..ANY
    },
    RefusalRule {
        codes: &[
            "content_filter",
            "content_policy_violation",
            "data_inspection_failed",
            "bio_policy",
            "misalignment_policy_violation",
            // An error code of the GLM API.
            "1301",
        ],
        texts: &[
            "content exists risk",
            "content management policy",
            "blocked by content filtering policy",
            "violating our usage policy",
            "your input was flagged",
            "gemini blocked the",
            "prohibited_content",
            "litellm.contentpolicyviolationerror",
        ],
        meaning: RefusalKind::Filtered,
        ..ANY
    },
    RefusalRule {
        codes: &[
            "rate_limit_exceeded",
            "rate_limit_error",
            "too_many_requests",
            "slow_down",
            "capacity_exceeded",
            FLEX_UNAVAILABLE,
            "resource_unavailable",
            "server_is_overloaded",
            "overloaded_error",
            "overloaded",
        ],
        texts: &[QUEUE_TIMEOUT],
        meaning: RefusalKind::Throttled,
        ..ANY
    },
    // An overloaded server throttles all callers, just as a rate limit does. The same statuses also come from a proxy
    // with no backend or a server that is loading its model, so only the message identifies an overload.
    RefusalRule {
        statuses: &[500, 502, 503],
        texts: &[
            "overload",
            "too busy",
            "server busy",
            "server is busy",
            "high demand",
            "at capacity",
            "over capacity",
            "queue is full",
        ],
        meaning: RefusalKind::Throttled,
        ..ANY
    },
    RefusalRule {
        statuses: &[400, 422],
        texts: &[
            "is too large",
            "valid range of",
            "must be less than or equal to",
            "range of max_tokens",
            "maximum allowed number of output tokens",
            "cannot be greater than",
            "exceeds the model limit of",
        ],
        about: ANSWER_TOKENS,
        meaning: RefusalKind::TooManyTokens,
        ..ANY
    },
    RefusalRule {
        statuses: &[404, 405],
        codes: &[WEB_PAGE],
        texts: &["invalid url"],
        meaning: RefusalKind::WrongAddress,
        ..ANY
    },
    RefusalRule {
        statuses: &[403, 404],
        texts: &["model", "deployment", "no allowed providers", "no endpoints"],
        meaning: RefusalKind::UnknownModel,
        ..ANY
    },
    RefusalRule {
        statuses: &[401, 402, 403],
        meaning: RefusalKind::KeyRefused,
        ..ANY
    },
    RefusalRule {
        statuses: &[404, 405],
        meaning: RefusalKind::WrongAddress,
        ..ANY
    },
    RefusalRule {
        statuses: &[429, 498, 529],
        meaning: RefusalKind::Throttled,
        ..ANY
    },
    RefusalRule {
        statuses: &[408, 425, 499, 500, 502, 503, 504, 520, 521, 522, 523, 524],
        meaning: RefusalKind::Passing,
        ..ANY
    },
];
