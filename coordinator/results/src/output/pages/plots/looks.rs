//! Chooses how each series looks. Its colour depends on the name of its method, so that figures which are saved at
//! different times agree. Its marker depends on its place among the series of all panels of its figure.

use super::curves::shown_of;
use crate::analysis::tried_methods::is_direct;
use crate::output::score_table::series::ScoreSeries;

/// The colours of methods. They are visible on white and on black. The first one is that of plain samples.
const COLOURS: [&str; 10] = [
    "#2f7ed8", "#d55e00", "#009e73", "#c2569b", "#b58900", "#8268d4", "#17a2b8", "#e0314b", "#6f9a1c",
    "#a06b4f",
];
/// The colour of a ceiling.
const GREY: &str = "#7a838c";

/// What tells a series from the others of its figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SeriesLook {
    /// Decides the marker, the dashes and the number.
    pub(super) index: usize,
    /// The number of series in the figure.
    pub(super) count: usize,
    pub(super) colour: &'static str,
}

impl SeriesLook {
    /// Returns a different look for each series.
    pub(super) fn in_order<'s>(all: impl IntoIterator<Item = &'s ScoreSeries>) -> Vec<Self> {
        let all: Vec<&ScoreSeries> = all.into_iter().collect();
        let count = all.len();

        let colours = colours(&all).into_iter().enumerate();
        colours
            .map(|(index, colour)| Self { index, count, colour })
            .collect()
    }
}

/// The looks of the series in a figure with several panels.
pub(crate) struct FigureLooks<'s> {
    distinct: Vec<&'s ScoreSeries>,
    looks: Vec<SeriesLook>,
}

impl<'s> FigureLooks<'s> {
    /// Gives the series their looks in the order of their first appearance.
    pub(crate) fn new(panels: impl Iterator<Item = &'s [ScoreSeries]>) -> Self {
        let mut distinct: Vec<&ScoreSeries> = Vec::new();
        for series in panels.flat_map(shown_of) {
            if !distinct.iter().any(|known| have_same_subject(known, series)) {
                distinct.push(series);
            }
        }

        let looks = SeriesLook::in_order(distinct.iter().copied());
        Self { distinct, looks }
    }

    /// Returns `None` if no panel shows the series.
    pub(super) fn look_of(&self, series: &ScoreSeries) -> Option<SeriesLook> {
        let mut distinct = self.distinct.iter();
        let index = distinct.position(|known| have_same_subject(known, series))?;
        Some(self.looks[index])
    }
}

/// A run's name may have a remark in only some panels, so its row identifies it.
fn have_same_subject(a: &ScoreSeries, b: &ScoreSeries) -> bool {
    a.row == b.row && (a.row.is_some() || a.name == b.name)
}

/// Returns the colour of each series. Further series of one method, such as other models, get unused colours.
fn colours(all: &[&ScoreSeries]) -> Vec<&'static str> {
    let mut colours: Vec<&str> = all
        .iter()
        .map(|series| series.method.as_deref().map_or(GREY, colour_of))
        .collect();

    for (index, series) in all.iter().enumerate() {
        if all[..index].iter().any(|earlier| earlier.method == series.method) {
            let unused = COLOURS.into_iter().find(|colour| !colours.contains(colour));
            colours[index] = unused.unwrap_or(COLOURS[index % COLOURS.len()]);
        }
    }
    colours
}

/// A plain sum gives consecutive versions different colours. Methods that share a colour still differ in their markers.
pub(super) fn colour_of(method: &str) -> &'static str {
    if method.is_empty() || is_direct(method) {
        return COLOURS[0];
    }

    let sum: usize = method.bytes().map(usize::from).sum();
    COLOURS[1 + sum % (COLOURS.len() - 1)]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn series(row: usize, method: &str) -> ScoreSeries {
        ScoreSeries {
            name: String::new(),
            row: Some(row),
            method: Some(method.to_owned()),
            points: Vec::new(),
        }
    }

    #[test]
    fn method_keeps_its_colour_among_others() {
        let colours_of = |methods: &[&str]| {
            let all: Vec<ScoreSeries> = methods.iter().map(|method| series(0, method)).collect();
            let looks = SeriesLook::in_order(&all);
            looks.iter().map(|look| look.colour).collect::<Vec<_>>()
        };
        let few = colours_of(&["mine.py", "direct"]);
        let many = colours_of(&["direct", "direct", "mine.py (2)", "mine.py"]);

        assert_eq!(few, [many[3], many[0]]);
        assert_eq!(many.iter().collect::<BTreeSet<_>>().len(), 4);
    }

    #[test]
    fn run_looks_the_same_in_every_panel() {
        let first = [series(0, "direct"), series(1, "direct"), series(2, "mine.py")];
        let second = [series(3, "other.py"), series(1, "direct"), series(0, "direct")];
        let figure = FigureLooks::new([&first[..], &second[..]].into_iter());

        let indices = second
            .each_ref()
            .map(|series| Some(figure.look_of(series)?.index));
        assert_eq!(indices, [Some(3), Some(1), Some(0)]);
        assert_eq!(figure.look_of(&first[1]), figure.look_of(&second[1]));
    }
}
