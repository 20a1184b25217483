//! Sets up logging for a process, as text or JSON.
//!
//! `ROUNDHOUSE_LOG` sets the level, such as `info` or `roundhouse_worker=debug`, and `ROUNDHOUSE_LOG_FORMAT` sets the
//! format. A log event has separate fields for its run, job, lease, worker and link. User-facing messages are
//! interleaved with the log events and use the same format.

use std::fmt::Display;
use std::sync::LazyLock;

use roundhouse_proto::diagnostic::Diagnostic;
use serde::Serialize;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// The environment variable that sets the format.
const FORMAT: &str = "ROUNDHOUSE_LOG_FORMAT";
const WARNING_LABEL: &str = "warning: ";

/// The format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogFormat {
    /// One line of text for each event.
    Text,
    /// One JSON object for each event, with the event's context in `spans`.
    Json,
}

/// The error for an unknown log format in the environment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{FORMAT}` is `{0}`: expected `text` or `json`")]
pub struct FormatError(pub String);

fn format(named: Option<&str>) -> Result<LogFormat, FormatError> {
    match named {
        None | Some("" | "text") => Ok(LogFormat::Text),
        Some("json") => Ok(LogFormat::Json),
        Some(other) => Err(FormatError(other.to_owned())),
    }
}

/// A user-facing message. Plain text converts to a message with the level `Info`.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    /// The level that the message has in a JSON log.
    pub level: Level,
    /// The whole text, including a label such as `warning: `.
    pub text: String,
    /// What a terminal takes for a repeat of it.
    pub kind: MessageKind,
    /// The cost that it announces, in dollars. A repeat with a much higher cost is shown too.
    pub dollars: Option<f64>,
}

/// Decides whether a terminal shows a message about a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// It is shown unless a message with the same words has been.
    Ordinary,
    /// It is shown unless a message with this topic has been.
    Topic(String),
    /// It is always shown, because it says what the command is waiting for.
    State,
    /// It repeats the user's flags, or says that all is normal, so only logs and previews have it.
    Routine,
}

/// The severity of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
#[expect(missing_docs, reason = "these are the usual levels of a log")]
pub enum Level {
    Info,
    Warn,
    Error,
}

impl Message {
    /// Creates a message from a text that has its label already, or needs none.
    pub fn new(level: Level, text: String) -> Self {
        Self {
            level,
            text,
            kind: MessageKind::Ordinary,
            dollars: None,
        }
    }

    /// Sets the kind.
    #[must_use]
    pub fn with_kind(self, kind: MessageKind) -> Self {
        Self { kind, ..self }
    }

    /// Sets the cost that the message announces.
    #[must_use]
    pub fn with_dollars(self, dollars: Option<f64>) -> Self {
        Self { dollars, ..self }
    }

    /// Returns the text after the label, if this is a warning.
    pub fn warning_text(&self) -> Option<&str> {
        self.text.strip_prefix(WARNING_LABEL)
    }

    /// Creates a warning, and adds the label `warning: ` to its text.
    pub fn warning(text: impl Display) -> Self {
        Self::new(Level::Warn, format!("{WARNING_LABEL}{text}"))
    }

    /// Creates an error message, and adds the label `error: ` to its text.
    pub fn error(text: impl Display) -> Self {
        Self::new(Level::Error, format!("error: {text}"))
    }

    /// Adds a hint on a line of its own. In a JSON log, it is part of the same event.
    #[must_use]
    pub fn hint(self, hint: impl Display) -> Self {
        let text = Diagnostic::new(self.text).hint(hint).to_string();
        Self { text, ..self }
    }
}

impl<T: Into<String>> From<T> for Message {
    fn from(text: T) -> Self {
        Self::new(Level::Info, text.into())
    }
}

/// Formats a user-facing message. Returns a JSON object if the log format is JSON, and the unchanged text otherwise.
pub fn message(message: impl Into<Message>) -> String {
    static IS_JSON: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(FORMAT).is_some_and(|named| named == "json"));

    let message = message.into();
    if *IS_JSON { json_of(&message) } else { message.text }
}

/// Prints a line for a unit test, whose runner shows it only if the test fails.
///
/// # Panics
/// Panics if stderr is closed, which is why the programs do not print in this way.
#[expect(clippy::print_stderr, reason = "a test runner captures only this macro")]
pub fn print_captured(line: &str) {
    eprintln!("{line}");
}

/// Formats a message as a JSON object with the same fields as a log event.
fn json_of(Message { level, text, .. }: &Message) -> String {
    let mut timestamp = String::new();
    // Writing to a String cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    let event = serde_json::json!({
        "timestamp": timestamp, "level": level, "message": text, "target": "console",
    });
    event.to_string()
}

/// Initializes logging to `out`. `default_level` is the default level, used if the environment does not set one.
///
/// # Errors
/// Fails if the environment specifies an unknown format.
pub fn start(
    default_level: &str,
    out: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) -> Result<(), FormatError> {
    let named = std::env::var_os(FORMAT).map(|named| named.to_string_lossy().into_owned());
    let format = format(named.as_deref())?;

    let filter = EnvFilter::try_from_env("ROUNDHOUSE_LOG").unwrap_or_else(|_| EnvFilter::new(default_level));
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(out)
        .with_ansi(false);

    // Initializing twice in one process, as tests do, has no effect.
    let _ = match format {
        LogFormat::Text => log.try_init(),
        LogFormat::Json => log.json().flatten_event(true).with_current_span(false).try_init(),
    };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_becomes_single_line_json_event() {
        let event: serde_json::Value =
            serde_json::from_str(&json_of(&Message::warning("a \"b\"").hint("c"))).expect("an object");
        assert_eq!(
            (&event["level"], &event["message"]),
            (&"WARN".into(), &"warning: a \"b\"\nhint: c".into())
        );
        assert!(
            event["timestamp"].as_str().is_some_and(|at| at.ends_with('Z')),
            "{event}"
        );
        assert!(!json_of(&"a\nb".into()).contains('\n'));
    }

    #[test]
    fn level_does_not_depend_on_wording() {
        let banner = Message::new(Level::Warn, "==== take care".to_owned());
        for (message, level) in [
            (banner, "WARN"),
            (Message::error("it failed"), "ERROR"),
            ("error: quoted from elsewhere".into(), "INFO"),
        ] {
            let event: serde_json::Value = serde_json::from_str(&json_of(&message)).expect("an object");
            assert_eq!(event["level"], level);
        }
    }

    #[test]
    fn format_defaults_to_text_and_is_validated() {
        for text in [None, Some(""), Some("text")] {
            assert_eq!(format(text), Ok(LogFormat::Text));
        }
        assert_eq!(format(Some("json")), Ok(LogFormat::Json));
        let error = format(Some("xml")).map_err(|error| error.to_string());
        let expected = "`ROUNDHOUSE_LOG_FORMAT` is `xml`: expected `text` or `json`".to_owned();
        assert_eq!(error, Err(expected));
    }
}
