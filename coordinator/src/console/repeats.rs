//! Decides which of an experiment's messages a terminal shows: the first of each kind. It counts the repeats of warnings.

use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::log::{Level, Message, MessageKind};

/// Beyond this many kinds, every message is shown.
const KINDS_MAX: usize = 1_000;
/// A count recalls its warning with at most this many words from each end.
const RECALLED_WORDS: usize = 8;

/// The kinds that have been shown, in order.
#[derive(Default)]
pub(super) struct Repeats(Vec<ShownKind>);

struct ShownKind {
    /// The letters of its topic, since counts and amounts vary.
    letters: String,
    first_text: String,
    repeats: usize,
}

impl Repeats {
    /// Whether to show the message.
    pub(super) fn admit(&mut self, message: &Message) -> bool {
        let topic = match &message.kind {
            _ if message.level == Level::Error => return true,
            MessageKind::State => return true,
            MessageKind::Routine => return false,
            MessageKind::Ordinary => &message.text,
            MessageKind::Topic(topic) => topic,
        };
        let letters = topic.replace(|sign: char| !sign.is_alphabetic(), "");

        if let Some(known) = self.0.iter_mut().find(|known| known.letters == letters) {
            known.repeats += 1;
            return false;
        }
        if self.0.len() < KINDS_MAX {
            self.0.push(ShownKind {
                letters,
                first_text: message.text.clone(),
                repeats: 0,
            });
        }
        true
    }

    /// Returns the message that counts the repeats of each warning, if there were any.
    pub(super) fn into_counts(self) -> Option<Message> {
        let mut lines = String::new();
        for kind in self.0.iter().filter(|kind| kind.repeats > 0) {
            if let Some(warning) = kind.first_text.strip_prefix("warning: ") {
                lines += &format!(
                    "\n  - {}: {}",
                    counted(kind.repeats, "more time"),
                    recalled(warning)
                );
            }
        }
        (!lines.is_empty()).then(|| {
            Message::warning(format!(
                "warnings like these occurred again, perhaps with other numbers:{lines}"
            ))
        })
    }
}

/// Keeps both ends of a warning, since an exception comes last.
fn recalled(warning: &str) -> String {
    let (text, _) = Diagnostic::from_peer(warning).into_parts();
    let mut words: Vec<&str> = text.split_whitespace().collect();
    if words.len() > 2 * RECALLED_WORDS {
        words.splice(RECALLED_WORDS..words.len() - RECALLED_WORDS, ["…"]);
    }
    words.join(" ")
}
