//! Draws scores against a number. A series is a line with a confidence band, or one point with an error bar. A line
//! without intervals is a bound, and is dotted. Series differ in their markers and dashes, so they are legible in grey.

use std::collections::BTreeSet;

use super::looks::{FigureLooks, SeriesLook};
use super::{LINE, Plot, WIDTH, width_of};
use crate::model::retry::CostUnit;
use crate::output::score_table::series::ScoreSeries;
use crate::sentences::fill;
use crate::sentences::pages::PageTexts;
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
/// The space between the data and the edges of its area.
const PADDING: f64 = 8.0;
/// Costs that differ by this factor get a logarithmic axis.
const WIDE_RANGE: f64 = 10.0;

/// The markers, in turn, as paths around the point. If there are more series, all are numbered.
const MARKERS: [&str; 7] = [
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

    fn is_cost(self) -> bool {
        matches!(self, Self::Dollars | Self::Tokens | Self::Retry(Some(_)))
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
    draw(words, axis, all, &SeriesLook::in_order(shown_of(all)))
}

/// Like [`curves`], for one panel of a figure. A series has the same marker, colour and number in all panels.
pub(crate) fn panel(
    words: &PageTexts,
    axis: CurveAxis,
    all: &[ScoreSeries],
    figure: &FigureLooks<'_>,
) -> Option<Plot> {
    let looks: Vec<SeriesLook> = shown_of(all)
        .iter()
        .filter_map(|series| figure.look_of(series))
        .collect();
    draw(words, axis, all, &looks)
}

/// Returns the series for which a plot has room.
pub(super) fn shown_of(all: &[ScoreSeries]) -> &[ScoreSeries] {
    &all[..all.len().min(SERIES_MAX)]
}

fn draw(words: &PageTexts, axis: CurveAxis, all: &[ScoreSeries], looks: &[SeriesLook]) -> Option<Plot> {
    let shown = shown_of(all);
    let points: Vec<(f64, PassAt)> = shown.iter().flat_map(|series| &series.points).copied().collect();
    if points.len() < 2 {
        return None;
    }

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
    let heading = fill(words.with_intervals, &[&axis.measure(words)]);
    plot.text((0.0, 11.0), "start", &heading);

    let horizontal = HorizontalScale::fit(axis, &points);
    let vertical = VerticalScale::fit(&points);
    horizontal.draw(&mut plot);
    vertical.draw(&mut plot);

    let axis_name = match axis {
        CurveAxis::Dollars | CurveAxis::Tokens if horizontal.is_logarithmic => {
            fill(words.log_scale, &[&axis_name])
        }
        _ => axis_name.to_owned(),
    };
    plot.text(((LEFT + RIGHT) / 2.0, BOTTOM + 34.0), "middle", &axis_name);
    plot.height = BOTTOM + 42.0;

    let mut painter = SeriesPainter {
        plot: &mut plot,
        horizontal,
        vertical,
        series_count: shown.len(),
        numbers: Vec::new(),
        legend_x: WIDTH,
    };
    for ((series, look), name) in shown.iter().zip(looks).zip(short_names(shown)) {
        painter.draw(series, SeriesStyle::new(*look, series), name);
    }

    if all.len() > shown.len() {
        let left_out = all.len() - shown.len();
        plot.paragraph(14.0, &fill(words.cut_series, &[&left_out]));
    }
    Some(plot)
}

/// The range and the ticks of the horizontal axis. All values are [scaled](Self::scaled).
struct HorizontalScale {
    is_logarithmic: bool,
    axis: CurveAxis,
    first: f64,
    last: f64,
    ticks: Vec<f64>,
}

impl HorizontalScale {
    fn fit(axis: CurveAxis, points: &[(f64, PassAt)]) -> Self {
        let (mut first, mut last) = range(points.iter().map(|(at, _)| *at));
        let is_logarithmic = match axis {
            CurveAxis::Samples | CurveAxis::Retry(_) => true,
            CurveAxis::Dollars | CurveAxis::Tokens => last >= WIDE_RANGE * first,
            CurveAxis::Step | CurveAxis::Month => false,
        };
        if is_logarithmic {
            first = logarithm(first);
            last = logarithm(last);
        } else if axis.is_cost() {
            first = 0.0;
        }

        let ticks = if is_logarithmic && axis.is_cost() {
            let amounts = cost_ticks(first, last);
            (first, last) = range(amounts.iter().copied().chain([first, last]));
            amounts
        } else {
            let has_whole_values =
                axis != CurveAxis::Dollars && points.iter().all(|(at, _)| at.fract() == 0.0);
            let step_min = if is_logarithmic || has_whole_values {
                1.0
            } else {
                1e-9
            };
            let step = round_step(last - first).max(step_min);
            ticks(first, last, step).collect()
        };

        Self {
            is_logarithmic,
            axis,
            first,
            last,
            ticks,
        }
    }

    /// Returns the value, or its binary logarithm on a logarithmic axis.
    fn scaled(&self, value: f64) -> f64 {
        if self.is_logarithmic {
            logarithm(value)
        } else {
            value
        }
    }

    fn x(&self, scaled: f64) -> f64 {
        let span = (self.last - self.first).max(f64::MIN_POSITIVE);
        LEFT + PADDING + (scaled - self.first) / span * (RIGHT - LEFT - 2.0 * PADDING)
    }

    fn draw(&self, plot: &mut Plot) {
        for &tick in &self.ticks {
            let value = if self.is_logarithmic { tick.exp2() } else { tick };
            plot.grid(&format!("M{:.1} {TOP}V{}", self.x(tick), BOTTOM + 4.0));
            plot.text((self.x(tick), BOTTOM + 17.0), "middle", &self.axis.label(value));
        }
    }
}

/// The range of the vertical axis and the distance between its ticks, in percent.
struct VerticalScale {
    low: f64,
    high: f64,
    step: f64,
}

impl VerticalScale {
    /// Covers all confidence intervals, rounded outwards to whole steps.
    fn fit(points: &[(f64, PassAt)]) -> Self {
        let (lowest, highest) = range(points.iter().flat_map(|(_, pass)| [pass.low, pass.high]));
        let step = round_step(highest - lowest).max(1.0);

        let low = (lowest.max(0.0) / step).floor() * step;
        let high = ((highest.min(100.0) / step).ceil() * step).max(low + step);
        Self { low, high, step }
    }

    fn y(&self, percent: f64) -> f64 {
        BOTTOM - PADDING - (percent - self.low) / (self.high - self.low) * (BOTTOM - TOP - 2.0 * PADDING)
    }

    fn draw(&self, plot: &mut Plot) {
        for tick in ticks(self.low, self.high, self.step) {
            plot.grid(&format!("M{LEFT} {:.1}H{RIGHT}", self.y(tick)));
            plot.text((LEFT - 4.0, self.y(tick) + 4.0), "end", &format!("{tick}%"));
        }
    }
}

/// How a series looks, in the plot and in the legend.
#[derive(Clone, Copy)]
struct SeriesStyle {
    index: usize,
    is_numbered: bool,
    colour: &'static str,
    dashes: &'static str,
    has_line: bool,
    has_markers: bool,
}

impl SeriesStyle {
    fn new(SeriesLook { index, count, colour }: SeriesLook, series: &ScoreSeries) -> Self {
        let point_count = series.points.len();
        let is_bound = series.points.iter().all(|(_, pass)| pass.low == pass.high);

        Self {
            index,
            is_numbered: count > MARKERS.len(),
            colour,
            dashes: if is_bound {
                DOTS
            } else {
                DASHES[index % DASHES.len()]
            },
            has_line: point_count > 1,
            has_markers: point_count <= MARKERS_MAX && (!is_bound || point_count == 1),
        }
    }
}

/// Draws one series after another, each with its entry in the legend.
struct SeriesPainter<'p> {
    plot: &'p mut Plot,
    horizontal: HorizontalScale,
    vertical: VerticalScale,
    series_count: usize,
    /// The positions of the series' numbers so far.
    numbers: Vec<(f64, f64)>,
    /// Where the last entry of the legend ends.
    legend_x: f64,
}

impl SeriesPainter<'_> {
    fn draw(&mut self, series: &ScoreSeries, style: SeriesStyle, mut name: String) {
        let line = self.positions(series, |pass| pass.rate);
        self.plot.line(&line, style.colour, style.dashes);
        self.draw_intervals(series, style.colour);
        if style.has_markers {
            for &point in &line {
                self.plot.marker(point, style);
            }
        }

        if style.is_numbered
            && let Some(&(x, y)) = line.last()
        {
            let number = style.index + 1;
            self.draw_number(x, y, number);
            name = format!("{number}. {name}");
        }

        if !name.is_empty() {
            self.add_to_legend(&name, style);
        }
    }

    fn positions(&self, series: &ScoreSeries, percent: fn(&PassAt) -> f64) -> Vec<(f64, f64)> {
        series
            .points
            .iter()
            .map(|(at, pass)| {
                let x = self.horizontal.x(self.horizontal.scaled(*at));
                let y = self.vertical.y(percent(pass));
                (x, y)
            })
            .collect()
    }

    /// Draws the confidence band, or the error bar of a single point.
    fn draw_intervals(&mut self, series: &ScoreSeries, colour: &str) {
        let mut outline = self.positions(series, |pass| pass.high);
        let lower_edge = self.positions(series, |pass| pass.low);
        outline.extend(lower_edge.into_iter().rev());

        if series.points.len() == 1 {
            self.plot.line(&outline, colour, "none");
        } else {
            // Many bands overlap, so each gets paler.
            let opacity = 0.2 / (self.series_count as f64).sqrt();
            self.plot.band(&outline, colour, opacity);
        }
    }

    /// Writes a number beside a point. It moves up or down until it covers no other.
    fn draw_number(&mut self, x: f64, y: f64, number: usize) {
        let is_free = |y: &f64| {
            self.numbers
                .iter()
                .all(|(other_x, other_y)| (other_x - x).abs() >= LINE || (other_y - y).abs() >= 10.0)
        };
        let y = [0.0, 11.0, -11.0, 22.0, -22.0, 33.0, -33.0]
            .into_iter()
            .map(|shift| y + shift)
            .filter(|y| (TOP - 4.0..=BOTTOM).contains(y))
            .find(is_free)
            .unwrap_or(y);

        self.numbers.push((x, y));
        self.plot.text((x + 6.0, y + 4.0), "start", &number.to_string());
    }

    fn add_to_legend(&mut self, name: &str, style: SeriesStyle) {
        // Entries share a line of the legend if they fit.
        let width = KEY + 12.0 + name.chars().map(width_of).sum::<f64>();
        if self.legend_x + width > WIDTH {
            self.legend_x = 0.0;
        } else {
            self.plot.height -= LINE;
        }

        let x = self.legend_x;
        let y = self.plot.height + LINE / 2.0;
        if style.has_line {
            self.plot
                .line(&[(x, y), (x + KEY, y)], style.colour, style.dashes);
        }
        if style.has_markers {
            self.plot.marker((x + KEY / 2.0, y), style);
        }

        self.plot.paragraph(x + KEY + 4.0, name);
        self.legend_x += width;
    }
}

/// Returns the names of the series without the parts and the directory that all of them have. Names that would then be
/// equal or empty stay whole.
fn short_names(all: &[ScoreSeries]) -> Vec<String> {
    let directory = common_directory(all);
    let is_common = |part: &str| {
        all.iter()
            .all(|series| series.name.split(", ").any(|other| other == part))
    };

    let mut names = Vec::new();
    for series in all {
        let parts: Vec<&str> = series
            .name
            .split(", ")
            .filter(|part| all.len() == 1 || !is_common(part))
            .map(|part| part.trim_prefix(directory))
            .collect();
        names.push(parts.join(", "));
    }

    let distinct: BTreeSet<&String> = names.iter().filter(|name| !name.is_empty()).collect();
    if distinct.len() == all.len() {
        names
    } else {
        all.iter().map(|series| series.name.clone()).collect()
    }
}

/// Returns the longest directory with which all names begin, including its slash.
fn common_directory(all: &[ScoreSeries]) -> &str {
    let model = all[0].name.split(", ").next().unwrap_or_default();
    model
        .rmatch_indices('/')
        .map(|(slash, _)| &model[..=slash])
        .find(|directory| all.iter().all(|series| series.name.starts_with(directory)))
        .unwrap_or_default()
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

    fn marker(&mut self, (x, y): (f64, f64), style: SeriesStyle) {
        let colour = style.colour;
        let shape = MARKERS[style.index % MARKERS.len()];
        self.shapes += &format!("<path class=\"marker\" fill=\"{colour}\" d=\"M{x:.1} {y:.1}{shape}\"/>");
    }
}

fn listed(points: &[(f64, f64)]) -> String {
    let pairs: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
    pairs.join(" ")
}

fn logarithm(value: f64) -> f64 {
    value.max(1e-12).log2()
}

/// Returns the smallest and the largest value.
fn range(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let mut low = f64::MAX;
    let mut high = f64::MIN;
    for value in values {
        low = low.min(value);
        high = high.max(value);
    }
    (low, high)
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
    let amounts: Vec<f64> = (-12..12)
        .flat_map(|power| [1.0, 2.0, 5.0].map(|factor: f64| (factor * 10_f64.powi(power)).log2()))
        .collect();

    let start = amounts.partition_point(|tick| *tick <= first).saturating_sub(1);
    let end = amounts.partition_point(|tick| *tick <= last) + 1;
    let covering = &amounts[start..end.min(amounts.len())];

    let stride = covering.len().div_ceil(INTERVALS_MAX as usize);
    covering.iter().copied().step_by(stride).collect()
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
    fn costs_stay_inside_the_frame_on_either_scale() {
        let score = |rate| PassAt {
            k: 1,
            rate,
            low: rate,
            high: rate,
        };

        for (cost, is_logarithmic) in [(300.0, false), (100_000.0, true)] {
            let points = [(100.0, score(0.0)), (cost, score(100.0))];
            let horizontal = HorizontalScale::fit(CurveAxis::Tokens, &points);
            let vertical = VerticalScale::fit(&points);

            assert_eq!(horizontal.is_logarithmic, is_logarithmic);
            for (at, pass) in points {
                assert!((LEFT + 5.0..RIGHT - 5.0).contains(&horizontal.x(horizontal.scaled(at))));
                assert!((TOP + 5.0..BOTTOM - 5.0).contains(&vertical.y(pass.rate)));
            }
        }
    }

    #[test]
    fn legend_leaves_out_only_what_all_series_share() {
        let short = |names: [&str; 2]| {
            short_names(&names.map(|name| ScoreSeries {
                name: name.to_owned(),
                row: None,
                method: None,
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
