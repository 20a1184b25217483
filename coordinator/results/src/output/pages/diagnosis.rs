//! The parts of a run's page that say why its method fails, and where its tokens went.

use std::collections::BTreeMap;

use minijinja::context;
use minijinja::value::Value;

use super::{address, to_value};
use crate::model::diagnosis::SampleGroup;
use crate::model::run_data::{RunData, SampleTableRow, SpeakerSpending};
use crate::model::summary::SummaryDocument;
use crate::sentences::Texts;
use crate::sentences::diagnosis::CountLine;

/// The query parameter that selects a [`SampleGroup`] in the table of problems.
pub(super) const GROUP_PARAM: &str = "group";

/// Converts the block to template values. With the `key` of a run in the viewer, each count links to its samples.
pub(super) fn sections(texts: &Texts, summary: &SummaryDocument, key: Option<&str>) -> Vec<Value> {
    let link = |group: SampleGroup| {
        let params = [("run", key?), (GROUP_PARAM, &group.to_string())];
        Some(address("/run", &params) + "#problems")
    };
    let pieces = |line: &CountLine| -> Value {
        let pieces = line.pieces.iter();
        pieces
            .map(|(text, group)| context! { text, link => group.and_then(link) })
            .collect()
    };

    let mut sections = Vec::new();
    for section in texts.diagnosis.sections(summary, &texts.failures) {
        let lines: Vec<Value> = section.lines.iter().map(pieces).collect();
        sections.push(context! { heading => pieces(&section.heading), lines });
    }
    sections
}

/// Whether a sample is in the group that has this name in an address.
pub(super) fn is_in_group(row: &SampleTableRow, name: &str) -> bool {
    let groups = row.diagnosis.groups(row.result);
    groups.iter().any(|group| group.to_string() == name)
}

/// Returns the options of the filter by group, if the page has the counts of those groups.
pub(super) fn group_options(texts: &Texts, run: &RunData) -> Vec<Value> {
    let summary = run.summary.as_deref().filter(|summary| summary.has_diagnosis());
    let Some(diagnosis) = summary.map(|summary| &summary.diagnosis) else {
        return Vec::new();
    };
    if diagnosis.final_programs.is_none() {
        return Vec::new();
    }

    let mut sizes = BTreeMap::<SampleGroup, usize>::new();
    for group in run.rows.iter().flat_map(|row| row.diagnosis.groups(row.result)) {
        *sizes.entry(group).or_default() += 1;
    }

    let option = |(group, size): (SampleGroup, usize)| {
        let name = texts.diagnosis.group_name(group, &texts.failures);
        context! { value => group.to_string(), name, n => size }
    };
    sizes.into_iter().map(option).collect()
}

/// Returns the rows of the table of use. If there are several rounds, each role's total comes first.
pub(super) fn spending(rows: &[SpeakerSpending]) -> Value {
    let has_several_rounds = rows.iter().any(|row| row.round > Some(0));
    if !has_several_rounds {
        return to_value(&rows);
    }

    let mut totals = BTreeMap::<&String, SpeakerSpending>::new();
    for row in rows {
        if let Some(role) = &row.speaker {
            let total = totals.entry(role).or_default();
            total.speaker = Some(role.clone());
            total.add(row);
        }
    }

    let table: Vec<&SpeakerSpending> = totals.values().chain(rows).collect();
    to_value(&table)
}
