//! Notices printed before a run starts: which problems it has, and how it departs from the benchmark's protocol.

use roundhouse_core::run::DataSet;
use roundhouse_results::output::sentences::EN;

use super::messages::{line, note};

/// Prints the range of the problems' contest dates, the faulty problems, the part of the problems that a small run uses,
/// and any departures from the benchmark's protocol.
pub fn announce(data_set: &DataSet) {
    let rules = data_set.rules();
    if let Some(window) = &rules.window {
        note!("{}", uncapitalised(&EN.window(window)));
    }
    for text in EN.about_problems(&rules) {
        note!("{}", uncapitalised(&text));
    }
    if let Some(departures) = &rules.departures {
        let (heading, lines) = EN.departures(departures);
        note!("{}", uncapitalised(heading));
        for text in lines {
            line(format_args!("  - {text}"));
        }
    }
}

fn uncapitalised(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().into_iter().flat_map(char::to_lowercase);
    first.chain(chars).collect()
}
