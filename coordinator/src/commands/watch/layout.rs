//! Formats the dashboard as lines of text. Headings are bold, and nothing depends on colour. In English, the layout
//! adds only ASCII characters.

use ratatui::layout::Size;
use ratatui::style::Stylize;
use ratatui::text::{Line, Span};
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use roundhouse_results::output::pages::table::ColumnType::{Number, Text};
use roundhouse_results::output::pages::table::DisplayTable;
use roundhouse_results::sentences::pages::PageTexts;
use roundhouse_results::sentences::{Texts, fill};
use roundhouse_results::statistics::pass_at::ScoreSoFar;
use roundhouse_text::number::thousands;
use roundhouse_text::run_id::short;

use super::board::DashboardData;
use crate::client::find::short_chars;
use crate::client::follow::unwritten_text;
use crate::client::live_tables::{self, time};
use crate::client::seen::SeenRun;

/// Width of the progress bar.
const BAR: u64 = 24;
/// The indentation below a heading, also used as the gap between columns.
const GAP: &str = "  ";

/// A heading and the rows below it.
#[derive(Default)]
struct ScreenSection {
    title: String,
    /// The column headings, if the section is a table.
    columns: Option<String>,
    rows: Vec<String>,
    /// The index of the selected row, which always stays visible.
    selected: Option<usize>,
}

/// Formats the whole dashboard without truncation, for output to a file or a pipe.
pub(super) fn plain(board: &DashboardData, lang: ReportLanguage) -> String {
    let sections = sections(board, Texts::for_language(lang), usize::MAX);
    let text = |section: &ScreenSection| {
        let lines = section.lines(usize::MAX);
        lines.iter().map(|line| format!("{line}\n")).collect()
    };
    sections.iter().map(text).collect::<Vec<String>>().join("\n")
}

/// Formats the dashboard to fit the screen, with the key bindings on the last line. The longest sections are truncated
/// first.
pub(super) fn fitted(board: &DashboardData, lang: ReportLanguage, size: Size) -> Vec<Line<'static>> {
    let texts = Texts::for_language(lang);
    let sections = sections(board, texts, usize::from(size.width).saturating_sub(GAP.len()));

    let max_height = usize::from(size.height).saturating_sub(1);
    let height = |rows_max| -> usize { sections.iter().map(|section| section.height(rows_max)).sum() };
    let rows_max = (1..=max_height)
        .rev()
        .find(|rows| height(*rows) <= max_height)
        .unwrap_or(1);
    let is_spaced = height(rows_max) + sections.len() <= max_height;

    let mut lines = Vec::new();
    for section in &sections {
        lines.extend(section.lines(rows_max));
        if is_spaced {
            lines.push(Line::default());
        }
    }

    lines.resize(max_height, Line::default());
    lines.push(Line::from(texts.pages.keys).reversed());
    lines
}

fn sections(board: &DashboardData, texts: &Texts, width: usize) -> Vec<ScreenSection> {
    let words = &texts.pages;
    let mut sections = Vec::new();
    if let Some(trouble) = &board.trouble {
        let title = fill(words.no_answer, &[&""]);
        sections.push(ScreenSection::from_texts(
            title.trim_end(),
            &[trouble.first_line()],
            width,
        ));
    }

    match board.runs.get(board.selected()) {
        Some(run) => sections.extend(run_sections(board, run, texts, width)),
        None => sections.push(ScreenSection::from_texts(
            words.runs,
            &[words.no_runs.to_owned()],
            width,
        )),
    }

    let workers = if board.workers.is_empty() {
        ScreenSection::from_texts(words.workers, &[words.no_workers.to_owned()], width)
    } else {
        ScreenSection::from_table(&live_tables::workers(words, &board.workers), width)
    };
    sections.push(workers);
    sections
}

/// Formats the list of runs, and the details of the selected `run`.
fn run_sections(board: &DashboardData, run: &SeenRun, texts: &Texts, width: usize) -> Vec<ScreenSection> {
    let words = &texts.pages;
    let list = ScreenSection {
        selected: Some(board.selected()),
        ..ScreenSection::from_table(&runs(words, &board.runs), width)
    };
    let title = format!("{} {}", words.run, run.dir_name());
    let figures = ScreenSection::from_texts(&title, &figures(texts, run), width);
    let mut sections = vec![list, figures];

    let mut waits = match &board.details {
        None => Vec::new(),
        Some(Ok(details)) => live_tables::waits(words, details),
        Some(Err(error)) => vec![live_tables::without_details(words, error)],
    };
    let warnings = run.warnings.iter().chain(run.cautions());
    for line in warnings.flat_map(|warning| warning.lines()) {
        if !waits.iter().any(|wait| wait.contains(line)) {
            waits.push(line.to_owned());
        }
    }
    if !waits.is_empty() {
        sections.push(ScreenSection::from_texts(words.why_waiting, &waits, width));
    }

    if let Some(Ok(details)) = &board.details {
        for table in live_tables::for_run(words, details) {
            sections.push(ScreenSection::from_table(&table, width));
        }
    }
    sections
}

fn runs(words: &PageTexts, runs: &[SeenRun]) -> DisplayTable {
    let columns = [
        (words.run, Text),
        (words.state, Text),
        (words.finished, Number),
        ("Pass@1", Number),
        (words.model, Text),
        (words.method, Text),
        (words.time, Number),
        (words.cost, Number),
        (words.data_set, Text),
    ];
    let chars = short_chars(runs);
    let row = |run: &SeenRun| {
        [
            short(run.run, chars),
            words.state_name(run.as_str()).to_owned(),
            format!("{}/{}", run.settled_count(), run.problems_n),
            shown_score(run).map_or("-".to_owned(), |score| format!("{:.1}%", score.rate)),
            run.model.clone(),
            run.method.clone(),
            time(run.active_ms),
            run.cost_usd.map(|cost| usd(cost.dollars())).unwrap_or_default(),
            run.data_set.clone(),
        ]
    };
    DisplayTable::new(words.runs, columns, runs.iter().map(row))
}

fn shown_score(run: &SeenRun) -> Option<ScoreSoFar> {
    if run.later_stage().is_some() || run.has_stopped_without_score() {
        return None;
    }
    ScoreSoFar::new(run.passed_n, run.scored_count(), run.uneven_score())
}

fn figures(texts: &Texts, run: &SeenRun) -> Vec<String> {
    let words = &texts.pages;
    let filled = run.settled_count().saturating_mul(BAR) / run.problems_n.max(1);
    let bar: String = (0..BAR)
        .map(|cell| if cell < filled { '#' } else { '.' })
        .collect();
    let done = fill(words.done, &[&run.settled_count(), &run.problems_n]);
    let mut progress = format!("[{bar}] {done}");
    if let Some(ScoreSoFar { rate, interval }) = shown_score(run) {
        progress += &format!("{GAP}Pass@1: {rate:.1}%");
        if let Some((low, high)) = interval {
            progress += &format!(" ({low:.1}-{high:.1})");
        }
    }

    let counts = [
        (words.passed, run.passed_n),
        (words.failed, run.failed_n),
        (words.errors, run.errors_n),
        (words.tokens, run.usage.total()),
    ];
    let counts = counts.map(|(name, count)| format!("{name}: {}", thousands(count)));

    let mut lines = vec![progress];
    lines.extend(run.time_left.map(|time| texts.progress.time_left(time)));
    lines.push(counts.join(GAP));
    if run.calls_in_progress_n > 0 {
        let tokens = thousands(run.tokens_in_progress);
        lines.push(fill(
            words.calls_in_progress,
            &[&run.calls_in_progress_n, &tokens],
        ));
    }
    if !run.state.reason().is_empty() {
        lines.push(format!(
            "{}: {}",
            words.state_name(run.as_str()),
            run.state.reason()
        ));
    }
    if !run.unwritten.is_empty() {
        lines.push(unwritten_text(&run.unwritten));
    }
    lines
}

impl ScreenSection {
    /// Wraps the lines of `texts` to `width` columns.
    fn from_texts(title: &str, texts: &[String], width: usize) -> Self {
        let rows = texts
            .iter()
            .flat_map(|text| text.lines())
            .flat_map(|line| wrapped(line, width))
            .collect();
        Self {
            title: title.to_owned(),
            rows,
            ..Self::default()
        }
    }

    /// Formats a table with aligned columns, omitting any column that does not fit.
    fn from_table(table: &DisplayTable, mut remaining_width: usize) -> Self {
        let mut lines = vec![String::new(); table.rows.len() + 1];
        for (column, (heading, content)) in table.columns.iter().enumerate() {
            let cells = std::iter::once(*heading).chain(table.rows.iter().map(|row| &*row[column]));
            let widest = cells.clone().map(width).max().unwrap_or(0);
            if column > 0 && widest > remaining_width {
                continue;
            }

            remaining_width = remaining_width.saturating_sub(widest + GAP.len());
            for (line, cell) in lines.iter_mut().zip(cells) {
                let padding = " ".repeat(widest - width(cell));
                line.extend(match content {
                    Text => [cell, &padding, GAP],
                    Number => [&padding, cell, GAP],
                });
            }
        }

        Self {
            title: table.title.to_owned(),
            columns: Some(lines.remove(0)),
            rows: lines,
            selected: None,
        }
    }

    /// Returns the number of lines that [`Self::lines`] returns.
    fn height(&self, rows_max: usize) -> usize {
        let headings = if self.columns.is_some() { 2 } else { 1 };
        headings + self.rows.len().min(rows_max)
    }

    /// Returns the section's lines. If some rows are omitted, the heading says how many are shown.
    fn lines(&self, rows_max: usize) -> Vec<Line<'static>> {
        let total = self.rows.len();
        let title = if total > rows_max {
            format!("{} ({rows_max}/{total})", self.title)
        } else {
            self.title.clone()
        };

        let line = |start: &str, text: &str| Line::from(format!("{start}{}", text.trim_end()));
        let mut lines = vec![Line::from(title).bold()];
        if let Some(columns) = &self.columns {
            lines.push(line(GAP, columns));
        }

        let first = self.selected.map_or(0, |row| (row + 1).saturating_sub(rows_max));
        for (index, row) in self.rows.iter().enumerate().skip(first).take(rows_max) {
            let marker = if self.selected == Some(index) { "> " } else { GAP };
            lines.push(line(marker, row));
        }
        lines
    }
}

/// Wraps text into lines of at most `max_width` columns, breaking at spaces where possible.
fn wrapped(text: &str, max_width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for c in text.chars() {
        line.push(c);
        if line.len() > max_width && width(&line) > max_width {
            let end = line
                .rfind(' ')
                .map_or(line.len() - c.len_utf8(), |space| space + 1);
            lines.push(line.drain(..end).collect());
        }
    }

    lines.push(line);
    lines
}

/// Returns the display width of `text` in terminal columns.
fn width(text: &str) -> usize {
    Span::raw(text).width()
}
