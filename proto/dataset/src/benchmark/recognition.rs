//! Chooses the layout of a row, by the rules that the benchmarks have under the key `recognize`.

use std::sync::{Arc, LazyLock};

use super::manifest::NameList;
use super::template::Template;
use super::{Benchmark, BenchmarkOutline, RowLayout};
use crate::RowPurpose;
use crate::container::{CellKind, SheetColumns};
use crate::rows::nested;
use crate::value::JsonObject;

/// The rule by which a layout recognises its rows.
#[derive(Debug)]
pub(crate) struct Recognition {
    pub(crate) when: Template,
    pub(super) priority: i32,
    /// Whether the rows that match only get a warning that names this benchmark.
    pub(crate) is_only_suggested: bool,
    /// The fields in which the layout's tests may be nested.
    pub(super) nested: Vec<NameList>,
}

impl Recognition {
    pub(crate) fn matches(&self, row: &JsonObject) -> bool {
        self.when.holds_for(row, &[])
    }

    /// Returns the rule's priority, or None if it does not recognise the row. `is_complete` tells whether the row fits a
    /// layout without nested tests.
    fn priority_for(&self, row: &JsonObject, purpose: RowPurpose, is_complete: bool) -> Option<i32> {
        let facts = [
            is_reward(purpose),
            ("has_nested", nested::has_any(&self.nested, row)),
            ("is_complete", is_complete),
        ];
        let recognises = !self.is_only_suggested && self.when.holds_for(row, &facts);
        recognises.then_some(self.priority)
    }
}

/// Chooses the layout of a row.
#[derive(Clone, Copy, Default)]
pub(crate) struct LayoutChoice<'b> {
    /// The benchmark whose layouts are considered; by default all built-in ones.
    pub(crate) benchmark: Option<&'b Benchmark>,
    pub(crate) purpose: RowPurpose,
}

impl<'b> LayoutChoice<'b> {
    /// Returns the layout of the highest priority that recognises the row, or else the benchmark's main layout.
    pub(crate) fn layout_of(self, row: &JsonObject) -> Option<Arc<RowLayout>> {
        let flat = self.best_flat(row).or_else(|| self.benchmark?.layouts.first());
        self.best_nested(row, flat).or(flat).cloned()
    }

    /// Returns the columns of all layouts, without decoding any cell, so that a sheet's layout can be chosen.
    pub(crate) fn sheet_columns(self) -> Arc<SheetColumns> {
        static BUILT_IN: LazyLock<Arc<SheetColumns>> = LazyLock::new(|| text_columns(Benchmark::built_in()));

        match self.benchmark {
            Some(benchmark) => text_columns([benchmark]),
            None => Arc::clone(&BUILT_IN),
        }
    }

    /// Like [`Self::layout_of`], but a built-in layout with nested tests also competes with the benchmark's layouts.
    pub(crate) fn layout_of_sent(self, row: &JsonObject) -> Option<Arc<RowLayout>> {
        let layout = self.layout_of(row);
        let among_built_in = Self {
            benchmark: None,
            ..self
        };
        if self.benchmark.is_some()
            && let Some(nested) = among_built_in.best_nested(row, layout.as_ref())
        {
            return Some(Arc::clone(nested));
        }
        layout
    }

    /// Chooses among the layouts without nested tests.
    fn best_flat(self, row: &JsonObject) -> Option<&'b Arc<RowLayout>> {
        self.best(|rule| {
            if !rule.nested.is_empty() {
                return None;
            }
            rule.priority_for(row, self.purpose, false)
        })
    }

    /// Chooses among the layouts with nested tests. `fallback` is the layout that the row would have otherwise.
    fn best_nested(self, row: &JsonObject, fallback: Option<&Arc<RowLayout>>) -> Option<&'b Arc<RowLayout>> {
        self.best(|rule| {
            if rule.nested.is_empty() {
                return None;
            }
            let is_complete = fallback.is_some_and(|layout| layout.fits(row));
            rule.priority_for(row, self.purpose, is_complete)
        })
    }

    /// Returns the layout whose rule gets the highest priority. Of the built-in benchmarks, only that layout's is built.
    fn best(self, priority_of: impl Fn(&Recognition) -> Option<i32>) -> Option<&'b Arc<RowLayout>> {
        if let Some(benchmark) = self.benchmark {
            let recognised = benchmark.layouts.iter().filter_map(|layout| {
                let priority = priority_of(layout.recognize.as_ref()?)?;
                Some((priority, layout))
            });
            let (_, layout) = recognised.max_by_key(|(priority, _)| *priority)?;
            return Some(layout);
        }

        let mut recognised = Vec::new();
        for outline in BenchmarkOutline::all() {
            for (index, rule) in outline.rules.iter().enumerate() {
                if let Some(priority) = rule.as_ref().and_then(&priority_of) {
                    recognised.push((priority, outline, index));
                }
            }
        }
        let (_, outline, index) = recognised.into_iter().max_by_key(|(priority, ..)| *priority)?;
        Some(&outline.benchmark().layouts[index])
    }
}

/// Returns the variable `is_reward` of a condition.
pub(super) fn is_reward(purpose: RowPurpose) -> (&'static str, bool) {
    ("is_reward", purpose == RowPurpose::Reward)
}

fn text_columns<'b>(benchmarks: impl IntoIterator<Item = &'b Benchmark>) -> Arc<SheetColumns> {
    let mut columns = SheetColumns::default();
    for layout in benchmarks.into_iter().flat_map(Benchmark::layouts) {
        columns.add(CellKind::Text, layout.column_names());
    }
    Arc::new(columns)
}
