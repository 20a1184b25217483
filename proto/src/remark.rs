//! The remarks on a call that workers write and reports evaluate. Stored runs contain them, so their wording is fixed.

/// The text before and after the subject of a remark.
#[derive(Clone, Copy, Debug)]
pub struct RemarkForm(&'static str, &'static str);

impl RemarkForm {
    /// The subject is a finish reason that the worker does not know.
    pub const UNKNOWN_FINISH: Self = Self("the answer ended with `", "`, taken as `stop`");
    /// The subject is a parameter that was sent, but had no effect.
    pub const IGNORED_PARAMETER: Self = Self("`", "` has no effect: the vendor ignores it for this model");

    /// Writes the remark about `subject`.
    pub fn about(self, subject: &str) -> String {
        [self.0, subject, self.1].concat()
    }

    /// Returns the subject of a remark that has this form.
    pub fn subject_of(self, remark: &str) -> Option<&str> {
        remark.strip_prefix(self.0)?.strip_suffix(self.1)
    }
}
