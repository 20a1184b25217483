//! Decides which of an experiment's messages a terminal shows: the first of each kind. It counts the repeats of warnings.

use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::log::{Level, Message, MessageKind};
use roundhouse_text::number::without_amounts;

/// Beyond this many kinds, every message is shown.
const KINDS_MAX: usize = 1_000;
/// A count recalls its warning with at most this many words from each end.
const RECALLED_WORDS: usize = 8;
/// A repeat is shown if it names at least this many dollars, and twice as many as before. So a cheap run's estimate does
/// not hide that of an expensive one.
const NOTABLE_DOLLARS: f64 = 1.0;

/// The kinds that have been shown, in order.
#[derive(Default)]
pub(super) struct Repeats(Vec<ShownKind>);

struct ShownKind {
    /// Its topic, without the amounts.
    topic: String,
    first: Message,
    /// The largest sum that a shown message has named.
    dollars: f64,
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
        let topic = without_amounts(topic);
        let dollars = message.dollars.unwrap_or(0.0);

        if let Some(known) = self.0.iter_mut().find(|known| known.topic == topic) {
            if dollars >= NOTABLE_DOLLARS.max(2.0 * known.dollars) {
                known.dollars = dollars;
                return true;
            }
            known.repeats += 1;
            return false;
        }
        if self.0.len() < KINDS_MAX {
            self.0.push(ShownKind {
                topic,
                first: message.clone(),
                dollars,
                repeats: 0,
            });
        }
        true
    }

    /// Returns the message that counts the repeats of each warning, if there were any.
    pub(super) fn into_counts(self) -> Option<Message> {
        let mut lines = String::new();
        for kind in self.0.iter().filter(|kind| kind.repeats > 0) {
            if let Some(warning) = kind.first.warning_text() {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn much_higher_cost_is_shown_again() {
        let mut repeats = Repeats::default();
        let mut admit = |dollars: f64| {
            let cost = roundhouse_proto::amounts::usd(dollars);
            let note = Message::from(format!("note: the run takes about {cost}, and 3 more minutes"));
            repeats.admit(&note.with_dollars(Some(dollars)))
        };

        assert!(admit(0.05));
        assert!(!admit(0.5));
        assert!(admit(40.0));
        assert!(!admit(60.0));
        assert!(admit(1_500.0));
    }

    #[test]
    fn names_make_a_new_kind_but_amounts_do_not() {
        let mut repeats = Repeats::default();
        let mut admit = |text: &str| repeats.admit(&Message::warning(text));

        assert!(admit("3 samples ($0.25) read `prompt1.txt` for 5s"));
        assert!(!admit("1,200 samples ($0.90) read `prompt1.txt` for 20s"));
        assert!(admit("3 samples ($0.25) read `prompt2.txt` for 5s"));
    }
}
