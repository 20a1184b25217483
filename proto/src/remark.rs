//! The remarks on a call that workers write and reports evaluate. Stored runs contain them, so their wording is fixed.

/// The text before and after the subject of a remark.
#[derive(Clone, Copy, Debug)]
pub struct RemarkForm(&'static str, &'static str);

impl RemarkForm {
    /// The subject is a finish reason that the worker does not know.
    pub const UNKNOWN_FINISH: Self = Self("the answer ended with `", "`, taken as `stop`");
    /// The subject is a parameter that was sent, but had no effect.
    pub const IGNORED_PARAMETER: Self = Self("`", "` has no effect: the vendor ignores it for this model");
    /// The subject says what has no room for the call's own token limit beside this prompt.
    pub const LOWERED_TO_FIT: Self = Self("`max_tokens` is lowered to what the ", "");
    /// The subject is the new limit. The answer with this remark is set aside, and its call is made again.
    pub const RAISED_LIMIT: Self = Self(
        "the model's reasoning was cut off, so that call is repeated, and its calls now get up to ",
        " tokens; to choose the limit yourself, use `--max-tokens`",
    );
    /// The subject is empty.
    pub const EXCEEDED_LIMIT: Self = Self(
        "an answer has more tokens than its limit allows; the server may leave reasoning out of `max_tokens`",
        "",
    );
    /// The subject is empty.
    pub const SECOND_LIMIT: Self = Self(
        "calls now have `max_completion_tokens` too, so their token limit may cut the reasoning off",
        "",
    );
    /// The subject is the size of Ollama's context, which the call's prompt and answer have exceeded.
    pub const OUTGROWN_CONTEXT: Self = Self("an answer has outgrown Ollama's context of ", " tokens");
    /// The subject is a raised limit that Ollama's context is not known to have room for.
    pub const SMALL_CONTEXT: Self = Self(
        "Ollama's context may be too small for answers of ",
        " tokens, and the model loses its prompt once the context is full; raise `OLLAMA_CONTEXT_LENGTH`, or set a \
         `--max-tokens` that fits",
    );

    /// The subject is the requested model, then `` ` with ` ``, and then the model that the server has reported.
    pub const ANSWERING_MODEL: Self = Self("the server answers `", "`");
    /// The subject is empty. As a remark, this fact stays with copies of the answer.
    pub const REDRAWN: Self = Self("an answer broke off, and was drawn again", "");

    /// Writes the remark about `subject`.
    pub fn about(self, subject: &str) -> String {
        [self.0, subject, self.1].concat()
    }

    /// Whether one of `remarks` has this form.
    pub fn is_among(self, remarks: &[String]) -> bool {
        remarks.iter().any(|remark| self.subject_of(remark).is_some())
    }

    /// Returns the subject of a remark that has this form.
    pub fn subject_of(self, remark: &str) -> Option<&str> {
        remark.strip_prefix(self.0)?.strip_suffix(self.1)
    }
}
