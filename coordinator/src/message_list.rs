//! Messages for the user as data. The layers that never print collect them here, and their caller prints or drops them.

use std::fmt::Display;

use roundhouse_runtime::log::{Level, Message};

/// Messages and their hints, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageList {
    entries: Vec<Entry>,
}

/// One line of a [`MessageList`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// A message with its label.
    Message(Message),
    /// What the user can do about the message before it.
    Hint(String),
}

impl MessageList {
    /// Adds a note, which `--quiet` drops.
    pub fn note(&mut self, text: impl Display) {
        self.push(format!("note: {text}").into());
    }

    /// Adds a note that `--quiet` keeps, because it qualifies a score or says why work is unfinished.
    pub fn notice(&mut self, text: impl Display) {
        self.push(Message::new(Level::Warn, format!("note: {text}")));
    }

    /// Adds a warning.
    pub fn warning(&mut self, text: impl Display) {
        self.push(Message::warning(text));
    }

    /// Adds a hint about the latest message.
    pub fn hint(&mut self, text: impl Display) {
        self.entries.push(Entry::Hint(text.to_string()));
    }

    /// Adds a message that has its label.
    pub fn push(&mut self, message: Message) {
        self.entries.push(Entry::Message(message));
    }

    /// Removes all entries, and returns them.
    pub fn take(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.entries)
    }
}
