//! Draws scores against a number. A series is a line with a confidence band, or one point with an error bar. A line
//! without intervals is a bound, and is dotted. Series differ in their markers and dashes, so they are legible in grey.

use std::collections::BTreeSet;

use super::{LINE, Plot, WIDTH, width_of};
use crate::analysis::retry::CostUnit;
use crate::output::score_table::series::ScoreSeries;
use crate::output::sentences::fill;
use crate::output::sentences::pages::PageTexts;
use crate::statistics::pass_at::PassAt;

/// The edges of the area in which the data is drawn.
const LEFT: f64 = 40.0;
const RIGHT: f64 = WIDTH - 24.0;
const TOP: f64 = 26.0;
const BOTTOM: f64 = 204.0;
/// The maximum number of series in a plot. The legend counts the others.
const SERIES_MAX: usize = 20;
/// A series with more points has no markers.
const MARKERS_MAX: usize = 40;
/// The maximum number of intervals between the ticks of an axis.
const INTERVALS_MAX: u32 = 5;
/// The colours of the series. They are visible on white and on black. If there are more series, all are numbered.
const COLOURS: [&str; 7] = [
    "#2f7ed8", "#d55e00", "#009e73", "#c2569b", "#b58900", "#8268d4", "#7a838c",
];

/// The marker of each colour, as a path around the point.
const MARKERS: [&str; COLOURS.len()] = [
    "m-3.5 0a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0-7 0",
    "m-3.2-3.2h6.4v6.4h-6.4z",
    "m0-4.8 4.4 8h-8.8z",
    "m0-4.8 4.8 4.8-4.8 4.8-4.8-4.8z",
    "m0 4.8 4.4-8h-8.8z",
    "m-1.3-4.5h2.6v3.2h3.2v2.6h-3.2v3.2h-2.6v-3.2h-3.2v-2.6h3.2z",
    "m4.8 0-8 4.4v-8.8z",
];
/// The dashes of the lines, in turn.
const DASHES: [&str; 3] = ["none", "7 2.5", "7 2 2 2"];
/// The dashes of a bound.
const DOTS: &str = "2 2";
/// The width of the sample line in the legend.
const KEY: f64 = 26.0;

/// What the horizontal axis shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CurveAxis {
    /// The number in the models' names.
    Step,
    /// The k of pass@k, on a logarithmic scale.
    Samples,
    /// Months, counted from the year 0.
    Month,
    Dollars,
    Tokens,
    /// What retrying spends on a problem, or else its limit on tries. The scale is logarithmic.
    Retry(Option<CostUnit>),
}

impl CurveAxis {
    /// Returns the title of the plot, and the name of the axis.
    fn words(self, words: &PageTexts) -> (&'static str, &'static str) {
        match self {
            Self::Step => (words.by_step, words.step),
            Self::Samples => (words.by_k, "k"),
            Self::Month => (words.by_month, words.month),
            Self::Dollars => (words.cost_against_pass, words.sample_cost),
            Self::Tokens => (words.tokens_against_pass, words.sample_tokens),
            Self::Retry(Some(CostUnit::Usd)) => (words.score_against_cost, words.problem_cost),
            Self::Retry(Some(CostUnit::Tokens)) => (words.score_against_cost, words.problem_tokens),
            Self::Retry(None) => (words.by_tries, "k"),
        }
    }

    /// Returns the name of the vertical axis.
    fn measure(self, words: &PageTexts) -> &'static str {
        match self {
            Self::Step | Self::Month | Self::Dollars | Self::Tokens => "Pass@1",
            Self::Samples => "pass@k",
            Self::Retry(_) => words.score,
        }
    }

    fn label(self, value: f64) -> String {
        // A tick is a multiple of a step such as 0.1, which is not exact.
        let value = (value * 1e9).round() / 1e9;
        match self {
            Self::Month => format!("{}-{:02}", (value / 12.0).floor(), value % 12.0 + 1.0),
            Self::Dollars | Self::Retry(Some(CostUnit::Usd)) => format!("${value}"),
            _ if value >= 1e6 && value % 1e4 == 0.0 => format!("{}M", value / 1e6),
            _ if value >= 1e3 && value % 1e2 == 0.0 => format!("{}k", value / 1e3),
            _ => value.to_string(),
        }
    }
}

/// Draws the series, with a legend if they have names. Returns `None` unless there are two points.
pub(crate) fn curves(words: &PageTexts, axis: CurveAxis, all: &[ScoreSeries]) -> Option<Plot> {
    let shown = &all[..all.len().min(SERIES_MAX)];
    let points = || shown.iter().flat_map(|series| &series.points);
    points().nth(1)?;
    let (title, axis_name) = axis.words(words);
    let values = shown.iter().flat_map(|series| {
        series.points.iter().map(|(at, PassAt { rate, low, high, .. })| {
            format!(
                "{} {}: {rate:.1}%, {low:.0}–{high:.0}%",
                series.name,
                axis.label(*at)
            )
        })
    });
    let mut plot = Plot::new(title, values);
    plot.has_axes = true;
    plot.text(
        (0.0, 11.0),
        "start",
        &fill(words.with_intervals, &[&axis.measure(words)]),
    );

    let is_logarithmic = matches!(axis, CurveAxis::Samples | CurveAxis::Retry(_));
    let scaled = |at: f64| if is_logarithmic { at.max(1e-12).log2() } else { at };
    let (mut first, mut last) = range(points().map(|(at, _)| scaled(*at)));
    let costs = matches!(axis, CurveAxis::Retry(Some(_))).then(|| cost_ticks(first, last));
    (first, last) = range(costs.iter().flatten().copied().chain([first, last]));
    if matches!(axis, CurveAxis::Dollars | CurveAxis::Tokens) {
        first = 0.0;
    }
    let x =
        |at: f64| LEFT + 8.0 + (at - first) / (last - first).max(f64::MIN_POSITIVE) * (RIGHT - LEFT - 8.0);
    let is_whole = is_logarithmic || axis != CurveAxis::Dollars && points().all(|(at, _)| at.fract() == 0.0);
    let step = round_step(last - first).max(if is_whole { 1.0 } else { 1e-9 });
    for tick in costs.unwrap_or_else(|| ticks(first, last, step).collect()) {
        let label = axis.label(if is_logarithmic { tick.exp2() } else { tick });
        plot.grid(&format!("M{:.1} {TOP}V{}", x(tick), BOTTOM + 4.0));
        plot.text((x(tick), BOTTOM + 17.0), "middle", &label);
    }
    let (low, high) = range(points().flat_map(|(_, pass)| [pass.low, pass.high]));
    let step = round_step(high - low).max(1.0);
    let low = (low.max(0.0) / step).floor() * step;
    let high = ((high.min(100.0) / step).ceil() * step).max(low + step);
    let y = |percent: f64| BOTTOM - (percent - low) / (high - low) * (BOTTOM - TOP);
    for tick in ticks(low, high, step) {
        plot.grid(&format!("M{LEFT} {:.1}H{RIGHT}", y(tick)));
        plot.text((LEFT - 4.0, y(tick) + 4.0), "end", &format!("{tick}%"));
    }
    plot.text(((LEFT + RIGHT) / 2.0, BOTTOM + 34.0), "middle", axis_name);
    plot.height = BOTTOM + 42.0;

    let (mut numbers, mut legend_x): (Vec<(f64, f64)>, f64) = (Vec::new(), WIDTH);
    for (n, (series, mut name)) in shown.iter().zip(short_names(shown)).enumerate() {
        let colour = COLOURS[n % COLOURS.len()];
        let edge = |of: fn(&PassAt) -> f64| {
            Vec::from_iter(
                series
                    .points
                    .iter()
                    .map(|(at, pass)| (x(scaled(*at)), y(of(pass)))),
            )
        };
        let (line, mut band) = (edge(|pass| pass.rate), edge(|pass| pass.high));
        band.extend(edge(|pass| pass.low).into_iter().rev());
        let is_bound = series.points.iter().all(|(_, pass)| pass.low == pass.high);
        let dashes = if is_bound { DOTS } else { DASHES[n % DASHES.len()] };
        let has_markers = line.len() <= MARKERS_MAX && (!is_bound || line.len() == 1);
        plot.line(&line, colour, dashes);
        match line.len() {
            1 => plot.line(&band, colour, "none"),
            // Many bands overlap, so each gets paler.
            _ => plot.band(&band, colour, 0.2 / (shown.len() as f64).sqrt()),
        }
        for point in line.iter().filter(|_| has_markers) {
            plot.marker(*point, n);
        }
        if let Some((x, y)) = line.last().filter(|_| shown.len() > COLOURS.len()) {
            // A number moves up or down until it covers no other.
            let is_free = |y: &f64| {
                numbers
                    .iter()
                    .all(|at| (at.0 - x).abs() >= LINE || (at.1 - y).abs() >= 10.0)
            };
            let places = [0.0, 11.0, -11.0, 22.0, -22.0, 33.0, -33.0].map(|shift| y + shift);
            let mut inside = places.into_iter().filter(|y| (TOP - 4.0..=BOTTOM).contains(y));
            let y = inside.find(is_free).unwrap_or(*y);
            numbers.push((*x, y));
            plot.text((x + 6.0, y + 4.0), "start", &(n + 1).to_string());
            name = format!("{}. {name}", n + 1);
        }
        if !name.is_empty() {
            // Entries share a line of the legend if they fit.
            let width = KEY + 12.0 + name.chars().map(width_of).sum::<f64>();
            match legend_x + width > WIDTH {
                true => legend_x = 0.0,
                false => plot.height -= LINE,
            }
            let y = plot.height + LINE / 2.0;
            if line.len() > 1 {
                plot.line(&[(legend_x, y), (legend_x + KEY, y)], colour, dashes);
            }
            if has_markers {
                plot.marker((legend_x + KEY / 2.0, y), n);
            }
            plot.paragraph(legend_x + KEY + 4.0, &name);
            legend_x += width;
        }
    }
    if all.len() > shown.len() {
        plot.paragraph(14.0, &fill(words.cut_series, &[&(all.len() - shown.len())]));
    }
    Some(plot)
}

/// Returns the names of the series without the parts and the directory that all of them have. Names that would then be
/// equal or empty stay whole.
fn short_names(all: &[ScoreSeries]) -> Vec<String> {
    let is_common = |part: &str| {
        all.iter()
            .all(|series| series.name.split(", ").any(|own| own == part))
    };
    let model = all[0].name.split(", ").next().unwrap_or_default();
    let directories = model.rmatch_indices('/').map(|(at, _)| &model[..=at]);
    let mut shared =
        directories.filter(|directory| all.iter().all(|series| series.name.starts_with(directory)));
    let directory = shared.next().unwrap_or_default();
    let short = |series: &ScoreSeries| {
        let parts = series
            .name
            .split(", ")
            .filter(|part| all.len() == 1 || !is_common(part));
        Vec::from_iter(parts.map(|part| part.strip_prefix(directory).unwrap_or(part))).join(", ")
    };
    let names = Vec::from_iter(all.iter().map(short));
    match names
        .iter()
        .filter(|name| !name.is_empty())
        .collect::<BTreeSet<_>>()
        .len()
        == all.len()
    {
        true => names,
        false => all.iter().map(|series| series.name.clone()).collect(),
    }
}

impl Plot {
    fn grid(&mut self, path: &str) {
        self.shapes += &format!("<path class=\"grid\" stroke=\"#d5dae0\" d=\"{path}\"/>");
    }

    fn line(&mut self, points: &[(f64, f64)], colour: &str, dashes: &str) {
        let points = listed(points);
        self.shapes += &format!(
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\" stroke-dasharray=\"{dashes}\" points=\"{points}\"/>"
        );
    }

    fn band(&mut self, points: &[(f64, f64)], colour: &str, opacity: f64) {
        let points = listed(points);
        self.shapes +=
            &format!("<polygon fill=\"{colour}\" fill-opacity=\"{opacity:.2}\" points=\"{points}\"/>");
    }

    fn marker(&mut self, (x, y): (f64, f64), series: usize) {
        let (colour, shape) = (COLOURS[series % COLOURS.len()], MARKERS[series % MARKERS.len()]);
        self.shapes += &format!("<path class=\"marker\" fill=\"{colour}\" d=\"M{x:.1} {y:.1}{shape}\"/>");
    }
}

fn listed(points: &[(f64, f64)]) -> String {
    Vec::from_iter(points.iter().map(|(x, y)| format!("{x:.1},{y:.1}"))).join(" ")
}

/// Returns the smallest and the largest value.
fn range(values: impl Iterator<Item = f64>) -> (f64, f64) {
    values.fold((f64::MAX, f64::MIN), |(low, high), value| {
        (low.min(value), high.max(value))
    })
}

/// Returns the smallest of 1, 2 and 5 times a power of ten that divides `span` into few enough intervals.
fn round_step(span: f64) -> f64 {
    let least = span / f64::from(INTERVALS_MAX);
    let power = 10_f64.powf(least.log10().floor());
    let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
    steps.find(|step| *step >= least).unwrap_or(10.0 * power)
}

/// Returns round amounts, from the last one below a range onwards. All values are binary logarithms.
fn cost_ticks(first: f64, last: f64) -> Vec<f64> {
    let amounts =
        (-12..12).flat_map(|power| [1.0, 2.0, 5.0].map(|factor: f64| (factor * 10_f64.powi(power)).log2()));
    let all = Vec::from_iter(amounts);
    let from = all.partition_point(|tick| *tick <= first).saturating_sub(1);
    let around = &all[from..all.len().min(all.partition_point(|tick| *tick <= last) + 1)];
    around
        .iter()
        .copied()
        .step_by(around.len().div_ceil(INTERVALS_MAX as usize))
        .collect()
}

/// Returns the multiples of `step` from `first` to `last`.
fn ticks(first: f64, last: f64, step: f64) -> impl Iterator<Item = f64> {
    // A range that was rounded outwards has up to two more intervals.
    let all = (0..=INTERVALS_MAX + 2).map(move |n| ((first / step).ceil() + f64::from(n)) * step);
    all.take_while(move |tick| *tick <= last + step * 1e-9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn legend_leaves_out_only_what_all_series_share() {
        let short = |names: [&str; 2]| {
            short_names(&names.map(|name| ScoreSeries {
                name: name.to_owned(),
                points: Vec::new(),
            }))
        };
        assert_eq!(short(["out/a, direct", "out/b, direct"]), ["a", "b"]);
        assert_eq!(
            short(["out/sft/final, direct", "out/rl/final, repair"]),
            ["sft/final, direct", "rl/final, repair"]
        );
        assert_eq!(
            short(["a, direct", "a, direct, seed=1"]),
            ["a, direct", "a, direct, seed=1"]
        );
    }
}
