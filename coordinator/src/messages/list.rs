//! Messages for the user as data. The layers that never print collect them here, and their caller prints or drops them.

use std::fmt::Display;

use roundhouse_runtime::log::{Level, Message, MessageKind};

/// Messages and their hints, in order.
#[derive(Clone, Debug, Default)]
pub struct MessageList {
    entries: Vec<Entry>,
    receiver: Option<MessageReceiver>,
}

/// Takes the messages out of a list before the work that collects them has returned.
pub type MessageReceiver = fn(&mut MessageList);

/// One item of a [`MessageList`].
#[derive(Clone, Debug, PartialEq)]
pub enum Entry {
    /// A message with its label.
    Message(Message),
    /// What the user can do about the message before it.
    Hint(String),
    /// A note about a run's departures from its benchmark's protocol.
    Departures(DepartureNote),
}

/// Lists a run's departures from its benchmark's protocol. They stay separate, because an experiment shows each only once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DepartureNote {
    /// The text before the list, without a label.
    pub heading: String,
    /// One line for each departure.
    pub lines: Vec<String>,
    /// When the user sees the note.
    pub visibility: DepartureVisibility,
}

/// When the user sees a [`DepartureNote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DepartureVisibility {
    /// Only if runs print their whole output. Otherwise the experiment's table lists the departures.
    WithWholeRuns,
    /// Also if each run prints only one line.
    Always,
}

impl MessageList {
    /// Creates a list that [`Self::flush`] hands to `receiver`.
    pub fn with_receiver(receiver: MessageReceiver) -> Self {
        Self {
            entries: Vec::new(),
            receiver: Some(receiver),
        }
    }

    /// Hands over the messages so far, before a step that may take long or show its progress. A list without a receiver
    /// keeps them.
    pub fn flush(&mut self) {
        if let Some(receiver) = self.receiver {
            receiver(self);
        }
    }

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

    /// Sets the kind of the latest message.
    pub fn set_kind(&mut self, kind: MessageKind) {
        if let Some(Entry::Message(message)) = self.entries.last_mut() {
            message.kind = kind;
        }
    }

    /// Adds a hint about the latest message.
    pub fn hint(&mut self, text: impl Display) {
        self.entries.push(Entry::Hint(text.to_string()));
    }

    /// Adds a note about departures from a protocol.
    pub fn departures(&mut self, note: DepartureNote) {
        self.entries.push(Entry::Departures(note));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::messages::{captured, note, printing};

    fn download(messages: &mut MessageList) {
        messages.warning("before");
        messages.flush();
        note!("progress");
        messages.warning("after");
    }

    #[test]
    fn flushed_messages_precede_progress() {
        let printed = captured(|| printing(download));

        assert_eq!(printed, "warning: before\nnote: progress\nwarning: after\n");
    }

    #[test]
    fn list_without_receiver_keeps_messages() {
        let mut messages = MessageList::default();
        download(&mut messages);

        let expected = ["before", "after"].map(|text| Entry::Message(Message::warning(text)));
        assert_eq!(messages.take(), expected);
    }
}
