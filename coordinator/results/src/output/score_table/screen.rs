//! Shortens the table of scores for a terminal: its departures take one line, and so does each kind of caveat.

use std::cmp::Reverse;

use roundhouse_core::run::ReportLanguage;

use crate::analysis::score_table::ScoreTable;
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::settings::{ARGUMENTS, grouped};
use crate::model::caveat::Caveat;
use crate::model::settings;
use crate::sentences::{Texts, fill};

impl ScoreTable {
    /// Formats the table for a terminal.
    pub fn screen(&self, lang: ReportLanguage) -> String {
        let texts = Texts::for_language(lang);
        let mut table = self.worded(lang);

        let do_all_depart = self
            .cells
            .iter()
            .all(|cell| cell.marked_departures().next().is_some());
        let mut used_marks = String::new();
        let columns = self.shown_columns();
        let places = columns.iter().enumerate().flat_map(|(index, column)| {
            self.shown_cells(column)
                .into_iter()
                .map(move |cell| (index, cell.own))
        });
        for (column, cell) in places {
            let Some(worded) = &mut table.rows[cell.row].cells[column] else {
                continue;
            };
            // A range of 50 points or more says nothing about the score.
            if let Some(range) = cell.unfinished
                && 2 * range.without_verdict >= range.total
            {
                worded.score = fill(
                    texts.scores.finished,
                    &[&(range.total - range.without_verdict), &range.total],
                );
                worded.marks.retain(|mark| mark != 'u');
            }
            if do_all_depart {
                worded.marks.retain(|mark| mark != 'd');
            }
            used_marks += &worded.marks;
        }
        table.legend.retain(|(mark, _)| used_marks.contains(*mark));

        let wording = self.wording_note(texts, |column| column.benchmark.clone());
        table.notes = self.notes_with(
            lang,
            |names| plain_settings(names, texts),
            |cell| self.identity_notes(cell, texts),
        );
        table.notes.retain(|note| Some(note) != wording.as_ref());
        table.notes.extend(self.caveats_by_topic(lang, |_| true));
        if self
            .cells
            .iter()
            .any(|cell| cell.departures.as_ref().is_some_and(|all| !all.is_empty()))
        {
            table.notes.push(texts.scores.not_comparable.to_owned());
        }
        self.aligned(&table, lang)
    }

    /// Words the gravest caveat of each topic that `is_wanted`, and counts the other runs that have one.
    pub(super) fn caveats_by_topic(
        &self,
        lang: ReportLanguage,
        is_wanted: impl Fn(&Caveat) -> bool,
    ) -> Vec<String> {
        let texts = Texts::for_language(lang);
        let all: Vec<_> = self
            .cells
            .iter()
            .flat_map(|cell| cell.caveats.iter().map(move |caveat| (cell, caveat)))
            .filter(|(_, caveat)| is_wanted(caveat))
            .collect();

        let mut notes = Vec::new();
        for mut members in grouped(0..all.len(), |index| all[index].1.topic()).into_values() {
            members.dedup_by_key(|index| &all[*index].0.run);
            members.sort_by_key(|index| Reverse(all[*index].1.extent));
            let (cell, caveat) = all[members[0]];
            let row = &self.rows[cell.row];
            let column = self.name_in_notes(&self.columns[cell.column], texts);

            let mut note = format!(
                "{column}, {} / {}: {}",
                row.model,
                row.method(texts),
                caveat.text.capitalised(lang)
            );
            if members.len() > 1 {
                note = fill(texts.scores.similar_runs, &[&note, &(members.len() - 1)]);
            }
            notes.push(line(&note));
        }
        notes
    }
}

/// Lists the settings that may explain a difference. The labels have the arguments, and more samples only narrow an interval.
fn plain_settings(names: &[&str], texts: &Texts) -> String {
    let plain = |&name| match name {
        ARGUMENTS | "samples" => None,
        "patch" => Some(texts.scores.patch),
        "neutral-sampling" => Some(texts.scores.neutral_sampling),
        other => Some(other),
    };
    let names: Vec<&str> = names.iter().filter_map(plain).collect();
    settings::listed(&names)
}
