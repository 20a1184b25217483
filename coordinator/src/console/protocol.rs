//! Prints how a run departs from its benchmark's protocol.

use super::messages::{note, routine};
use super::verbosity;
use crate::messages::list::{DepartureNote, DepartureVisibility};

/// Prints the departures that have not been printed yet.
pub(super) fn print_departures(departures: &DepartureNote) {
    if departures.visibility == DepartureVisibility::WithWholeRuns && !verbosity::prints_whole_runs() {
        return;
    }

    let new: String = departures
        .lines
        .iter()
        .filter(|text| verbosity::is_new(text))
        .map(|text| format!("\n  - {text}"))
        .collect();
    if departures.lines.is_empty() {
        routine(&departures.heading);
    } else if !new.is_empty() {
        note!("{}{new}", departures.heading);
    }
}
