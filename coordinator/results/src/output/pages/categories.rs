//! Plots Pass@1 for each difficulty or tag.

use super::plots::Plot;
use super::plots::bars::{PlotBar, bars};
use crate::analysis::categories::{CategoryGroup, score};

/// The maximum number of bars in a plot.
const BARS_MAX: usize = 20;

/// Plots Pass@1 for up to `BARS_MAX` groups. Returns `None` if no sample has a verdict.
pub(super) fn plot(title: &str, groups: &[CategoryGroup<'_>]) -> Option<Plot> {
    let bar = |(name, rows): &CategoryGroup<'_>| {
        let pass = score(rows)?;
        let judged = rows.iter().filter(|row| row.is_scored()).count();
        Some(PlotBar {
            name: (*name).to_owned(),
            value: pass.rate,
            text: format!("{:.0}% ({judged})", pass.rate),
            class: "passed",
            interval: Some((pass.low, pass.high)),
        })
    };

    let all: Vec<PlotBar> = groups.iter().filter_map(bar).take(BARS_MAX).collect();
    (!all.is_empty()).then(|| bars(title, &all, Some(100.0)))
}
