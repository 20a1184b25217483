//! Renders plots as SVG, once for a page and once as a file to save.
//!
//! Every shape has its colour as an attribute, so the file needs no style sheet. On a page, the style sheet overrides
//! some colours for dark mode. A plot is 360 units wide, roughly a phone's width in pixels, so its text stays readable
//! on a phone. A file is as wide as a column of a paper, where that text has about 8 points.

pub(super) mod bars;
pub(super) mod curves;
pub(super) mod looks;
pub(super) mod rankings;
pub(super) mod retry;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use minijinja::value::Value;
use minijinja::{HtmlEscape, context};
use roundhouse_core::run::ReportLanguage;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::prose::punctuated;
use crate::sentences::Texts;

/// Width of a plot.
const WIDTH: f64 = 360.0;
/// The height of a line of text.
const LINE: f64 = 15.0;
/// The space around the plot in a file.
const MARGIN: f64 = 2.0;
/// The width of a file, in points. This is 3.25 inches, the column of most two-column papers.
const COLUMN_PT: f64 = 234.0;
/// The colour of text and error bars.
const INK: &str = "#1b1f24";
/// The maximum length of a saved file's name, without its extension.
const FILE_NAME_CHARS_MAX: usize = 80;

/// A plot that is being drawn, from top to bottom.
pub(super) struct Plot {
    title: String,
    /// The values, which screen readers announce instead of the graphic.
    description: String,
    /// Whether the axes say what the plot shows, so that its file needs no heading.
    has_axes: bool,
    shapes: String,
    height: f64,
}

/// A figure as an SVG file.
#[derive(Debug)]
pub struct FigureFile {
    /// A file name without its extension. It has only letters, digits and hyphens.
    pub name: String,
    /// The content.
    pub svg: String,
}

impl Plot {
    fn new(title: &str, values: impl Iterator<Item = String>) -> Self {
        let values: Vec<String> = values.map(|value| escaped(&value)).collect();
        Self {
            title: title.to_owned(),
            description: values.join("; "),
            has_axes: false,
            shapes: String::new(),
            height: 0.0,
        }
    }

    /// Draws one line of text. `anchor` is `start`, `middle` or `end`, and `y` is the baseline.
    fn text(&mut self, (x, y): (f64, f64), anchor: &str, text: &str) {
        let text = escaped(&punctuated(text));
        self.shapes +=
            &format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\" fill=\"{INK}\">{text}</text>");
    }

    /// Adds text below everything else, in as many lines as it needs.
    fn paragraph(&mut self, left: f64, text: &str) {
        let text = punctuated(&one_line(text, MESSAGE_CHARS_MAX));
        let mut rest = text.as_str();
        while !rest.is_empty() {
            let (line, remainder) = rest.split_at(line_end(left, rest));
            self.height += LINE;
            self.text((left, self.height - 3.0), "start", line);
            rest = remainder;
        }
    }

    /// Returns the plot as a file. A paper's caption says what was measured, so `subject` is only in the file's name and
    /// in its invisible title.
    pub(super) fn file(&self, subject: &str) -> FigureFile {
        let Self {
            title,
            description,
            has_axes,
            shapes,
            height,
        } = self;

        let mut heading = Self::new("", std::iter::empty());
        if !has_axes {
            heading.paragraph(0.0, title);
        }

        let top = heading.height;
        let width = WIDTH + 2.0 * MARGIN;
        let height = top + height + 2.0 * MARGIN;
        let svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{COLUMN_PT}pt\" height=\"{:.1}pt\" viewBox=\"0 0 {width} {height}\" \
             font-family=\"Helvetica, Arial, sans-serif\" font-size=\"12\"><title>{}</title><desc>{description}</desc>\
             <rect width=\"{width}\" height=\"{height}\" fill=\"#fff\"/><g transform=\"translate({MARGIN} {MARGIN})\">{}\
             <g transform=\"translate(0 {top})\">{shapes}</g></g></svg>\n",
            height * COLUMN_PT / width,
            escaped(&format!("{title}: {subject}")),
            heading.shapes
        );

        FigureFile {
            name: file_name(title, subject),
            svg,
        }
    }

    /// Returns the values for `plot.html`.
    pub(super) fn shown(&self, lang: ReportLanguage, subject: &str) -> Value {
        let Self {
            title,
            description,
            shapes,
            height,
            ..
        } = self;
        let label = escaped(title);
        let svg = format!(
            "<svg class=\"plot\" viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"{label}\">\
             <desc>{description}</desc>{shapes}</svg>"
        );

        let file = self.file(subject);
        context! {
            title => title.as_str(),
            svg => Value::from_safe_string(svg),
            save => Texts::for_language(lang).pages.save_plot,
            name => file.name,
            base64 => Value::from_safe_string(STANDARD_NO_PAD.encode(file.svg)),
        }
    }
}

/// Returns how many bytes of `text` go into a line that begins at `left`. The line ends after a separator if it can.
fn line_end(left: f64, text: &str) -> usize {
    let mut right = left;
    for (offset, c) in text.char_indices() {
        right += width_of(c);
        if right > WIDTH {
            let separator = text[..offset].rfind([' ', '/', '-', '_']);
            return separator.map_or(offset, |at| at + 1);
        }
    }
    text.len()
}

/// Joins as many words of the title and the subject as fit into a file name.
fn file_name(title: &str, subject: &str) -> String {
    let text = format!("{title} {subject}").to_lowercase().replace('+', " plus ");
    let words = text
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty());

    let mut kept = Vec::new();
    let mut length = 0;
    for word in words {
        length += word.chars().count() + 1;
        if length > FILE_NAME_CHARS_MAX {
            break;
        }
        kept.push(word);
    }

    kept.join("-")
}

/// Returns an upper estimate of a character's width, since the reader's font is unknown.
fn width_of(c: char) -> f64 {
    match c {
        ' ' | '.' | ',' | ':' | '/' | '-' | '(' | ')' | 'f' | 'i' | 'j' | 'l' | 'r' | 't' => 5.0,
        'm' | 'w' | 'M' | 'W' | '@' | '%' => 12.0,
        'a'..='z' | '0'..='9' | '_' => 7.7,
        ' '..='~' => 10.0,
        _ => 12.5,
    }
}

/// Escapes a text, and replaces the characters that XML does not allow.
fn escaped(text: &str) -> String {
    let text = one_line(text, 2 * MESSAGE_CHARS_MAX).replace(['\u{fffe}', '\u{ffff}'], " ");
    HtmlEscape(&text).to_string()
}
