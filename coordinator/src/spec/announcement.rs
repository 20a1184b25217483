//! Notes for the user before a run starts: which problems it has, and how it departs from the benchmark's protocol.

use roundhouse_core::run::DataSet;
use roundhouse_runtime::log::MessageKind;

use crate::messages::list::{DepartureNote, DepartureVisibility, MessageList};
use crate::messages::note_language;

/// Notes the range of the problems' contest dates, the faulty problems, the part of the problems that a small run uses,
/// and any departures from the benchmark's protocol.
pub fn announce(data_set: &DataSet, messages: &mut MessageList) {
    let texts = note_language::texts();
    let rules = &data_set.benchmark;
    if let Some(window) = &rules.window {
        messages.note(uncapitalised(&texts.window(window)));
        messages.set_kind(MessageKind::Routine);
    }

    let random_subset = rules
        .part
        .as_ref()
        .filter(|part| part.seed.is_some())
        .map(|part| texts.part(part));
    for text in texts.about_problems(rules) {
        messages.note(uncapitalised(&text));
        if random_subset.as_ref() == Some(&text) {
            messages.set_kind(MessageKind::Routine);
        }
    }

    add_departures(data_set, DepartureVisibility::WithWholeRuns, messages);
}

/// Notes the departures from the benchmark's protocol, even if each run prints only one line.
pub fn announce_departures(data_set: &DataSet, messages: &mut MessageList) {
    add_departures(data_set, DepartureVisibility::Always, messages);
}

fn add_departures(data_set: &DataSet, visibility: DepartureVisibility, messages: &mut MessageList) {
    if let Some(departures) = &data_set.benchmark.departures {
        let (heading, lines) = note_language::texts().departures(departures);
        messages.departures(DepartureNote {
            heading: uncapitalised(heading),
            lines,
            visibility,
        });
    }
}

/// Makes a report's sentence fit after a message's label.
pub(super) fn uncapitalised(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().into_iter().flat_map(char::to_lowercase);
    first.chain(chars).collect()
}
