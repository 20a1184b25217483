//! Logs the fields that SandboxFusion's routes ignore, because a misnamed field, such as `input` for `stdin`, changes a
//! result without any error.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use roundhouse_text::quote::{QUOTED_CHARS_MAX, plain};
use serde_json::Value;

/// The maximum number of fields that are logged. Clients choose the names, so they could otherwise fill the log.
const FIELDS_MAX: usize = 32;

/// The fields that have been logged, each with its route.
#[derive(Debug, Default)]
pub(super) struct UnknownFieldLog(Mutex<BTreeSet<(&'static str, String)>>);

impl UnknownFieldLog {
    /// Logs each field of `rest` that is not null, unless it has been logged before. `rest` is what the parser has left
    /// of an object, and `prefix` leads to that object within a request to `path`.
    pub(super) fn record(&self, path: &'static str, prefix: &str, rest: &Value) {
        let fields = rest.as_object().into_iter().flatten();
        for (name, _) in fields.filter(|(_, value)| !value.is_null()) {
            let field = format!("{prefix}{}", plain(name, QUOTED_CHARS_MAX));

            let mut logged = self.0.lock();
            if logged.len() == FIELDS_MAX {
                return;
            }
            if !logged.insert((path, field.clone())) {
                continue;
            }
            let is_last = logged.len() == FIELDS_MAX;
            drop(logged);

            tracing::warn!(path, field, "a request has an unknown field, which is ignored");
            if is_last {
                tracing::warn!("further unknown fields are not logged");
            }
        }
    }

    #[cfg(test)]
    pub(super) fn logged(&self) -> Vec<String> {
        let logged = self.0.lock();
        logged
            .iter()
            .map(|(path, field)| format!("{path} {field}"))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_are_escaped_and_bounded() {
        let log = UnknownFieldLog::default();
        let long_name = format!("\n{}", "a".repeat(1_000));
        let flood: Value = (0..1_000).map(|number| (number.to_string(), 1)).collect();

        log.record("/a", "", &json!({long_name: 1}));
        log.record("/b", "", &flood);

        let logged = log.logged();
        assert_eq!(logged[0], format!("/a \\n{}…", "a".repeat(QUOTED_CHARS_MAX - 1)));
        assert_eq!(logged.len(), FIELDS_MAX);
    }
}
