//! Renders the pages of `coordinator view` and REPORT.html. These are pure functions from a run directory's files to
//! HTML and SVG.
//!
//! Programs, problem statements and model responses are untrusted. Every value passed to a template is escaped, and
//! only HTML generated here is marked as safe. This module never reads a file or a clock.

mod categories;
pub mod comparison;
mod conclusion;
mod conversation;
mod diagnosis;
mod diff;
pub mod figure_files;
mod figures;
pub mod index;
mod plots;
pub mod problem;
pub mod problem_rows;
pub mod problems;
pub mod progress;
mod prose;
pub mod report;
pub mod run;
pub mod runs;
mod syntax;
pub mod table;
pub mod workers;

#[cfg(test)]
mod tests;

pub use self::plots::FigureFile;
pub use self::plots::retry::sampling_figure;

use std::ffi::OsStr;
use std::path::Path;
use std::sync::LazyLock;

use minijinja::value::{Kwargs, Serde, Value};
use minijinja::{AutoEscape, Environment, HtmlEscape, UndefinedBehavior, context, escape_formatter};
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use roundhouse_text::number;
use serde::Serialize;
use url::form_urlencoded::Serializer;

use crate::output::retry::small_usd;
use crate::sentences::template::fill_unchecked;
use crate::sentences::{LANGUAGES, Texts};

/// The style sheet.
pub const STYLE: &str = include_str!("pages/templates/style.css");
/// The script that fetches updated statistics for a run in progress. The pages also work without it.
pub const SCRIPT: &str = include_str!("pages/templates/page.js");
/// The pages' Content-Security-Policy, which forbids inline styles, inline scripts and external resources.
pub const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; \
                          base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// The placeholder for an unknown number.
const NOTHING: &str = "–";
/// A name with at most this many characters stays on one line of a table.
const WHOLE_NAME_CHARS_MAX: usize = 32;

/// Declares the templates.
macro_rules! templates {
    ($($name:literal)*) => {
        const TEMPLATES: &[(&str, &str)] = &[$(($name, include_str!(concat!("pages/templates/", $name)))),*];
    };
}

templates! {
    "layout.html" "index.html" "runs.html" "run.html" "figures.html" "problems.html" "problem.html" "failure.html" "comparison.html" "message.html"
    "report.html" "plots.html" "plot.html" "table.html" "workers.html" "problem_rows.html" "samples.html" "program.html"
    "message_text.html" "conclusion.html" "comparisons.html" "groups.html" "count_line.html" "rounds.html"
}

static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(environment);

/// An error while rendering a page.
#[derive(Debug, thiserror::Error)]
#[error("make the page")]
pub struct PageError(#[from] minijinja::Error);

/// The per-request context that every page needs.
#[derive(Clone, Debug)]
pub struct PageContext {
    /// The language in which the user views the page.
    pub lang: ReportLanguage,
    /// The path of the page.
    pub path: String,
    /// The page's query parameters, excluding the language.
    pub params: Vec<(String, String)>,
    /// Why the coordinator is not responding. The page shows this message and keeps polling.
    pub trouble: Option<String>,
    /// Set if the page is about a run of an experiment.
    pub place: Option<RunPlace>,
}

/// Where a run stands in its experiment.
#[derive(Clone, Debug)]
pub struct RunPlace {
    /// Identifies the experiment in URLs.
    pub experiment: String,
    /// The label of the run's method in the experiment's table.
    pub method: Option<String>,
}

impl PageContext {
    /// Returns the first value of a query parameter.
    pub fn param(&self, name: &str) -> Option<&str> {
        let (_, value) = self.params.iter().find(|(key, _)| key == name)?;
        Some(value)
    }

    /// Returns all values of a query parameter.
    pub fn values_of(&self, name: &str) -> Vec<&str> {
        let named = self.params.iter().filter(|(key, _)| key == name);
        named.map(|(_, value)| value.as_str()).collect()
    }

    /// Returns the breadcrumbs of the first page and of the run's experiment.
    fn trail(&self) -> Vec<(String, String)> {
        let first_page = Texts::for_language(self.lang).pages.runs;
        let mut trail = vec![(first_page.to_owned(), "/".to_owned())];

        if let Some(RunPlace { experiment, .. }) = &self.place {
            trail.push((last_part(experiment).to_owned(), runs::address_of(experiment)));
        }
        trail
    }

    /// Renders a complete page. `trail` holds the name and URL of each breadcrumb.
    fn page(&self, title: &str, trail: &[(String, String)], body: String) -> Result<String, PageError> {
        self.titled_page(title, title, trail, body)
    }

    /// Like [`Self::page`], for a page whose last breadcrumb is `place` instead of its title.
    fn titled_page(
        &self,
        title: &str,
        place: &str,
        trail: &[(String, String)],
        body: String,
    ) -> Result<String, PageError> {
        let languages = LANGUAGES.map(|(lang, name)| {
            let mut params = self.params.clone();
            params.push(("lang".to_owned(), lang.to_string()));
            let url = address(&self.path, &params);
            context! { name, code => code(lang), is_current => lang == self.lang, url }
        });

        let page = context! {
            title, place, languages,
            trouble => self.trouble.as_deref(),
            trail => to_value(&trail),
            lang => code(self.lang),
            body => Value::from_safe_string(body),
        };
        render("layout.html", self.lang, page)
    }
}

/// Renders a page that shows a message, such as an error.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn message(frame: &PageContext, text: &str, detail: &str) -> Result<String, PageError> {
    let body = render("message.html", frame.lang, context! { text, detail })?;
    frame.page(text, &[], body)
}

/// Renders a [`message`] page for an unknown URL.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn not_found(frame: &PageContext) -> Result<String, PageError> {
    message(frame, Texts::for_language(frame.lang).pages.not_found, "")
}

/// Renders a [`message`] page in place of a page that failed to render.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn failed(frame: &PageContext, error: &str) -> Result<String, PageError> {
    message(frame, Texts::for_language(frame.lang).pages.cannot_show, error)
}

/// Builds a page's URL from its path and query parameters.
pub fn address<K: AsRef<str>, V: AsRef<str>>(path: &str, params: &[(K, V)]) -> String {
    if params.is_empty() {
        return path.to_owned();
    }
    let query = Serializer::new(String::new()).extend_pairs(params).finish();
    format!("{path}?{query}")
}

/// Returns the name of the directory that `key` identifies.
fn last_part(key: &str) -> &str {
    let name = Path::new(key).file_name().and_then(OsStr::to_str);
    name.unwrap_or(key)
}

/// Returns the HTML language tag for `lang`.
fn code(lang: ReportLanguage) -> &'static str {
    match lang {
        ReportLanguage::Zh => "zh-Hans",
        ReportLanguage::En => "en",
    }
}

/// Converts `value` to a template value.
fn to_value(value: &impl Serialize) -> Value {
    Value::from(Serde(value))
}

/// Renders a template. The localised strings are available to it as `t`.
fn render(name: &str, lang: ReportLanguage, values: Value) -> Result<String, PageError> {
    let texts = &Texts::for_language(lang).pages;
    let state = Value::from_function(move |state: Value| {
        texts.state_name(state.as_str().unwrap_or_default()).to_owned()
    });

    let words = context! { t => to_value(texts), state, ..values };
    Ok(ENVIRONMENT.get_template(name)?.render(words)?)
}

fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_auto_escape_callback(|_| AutoEscape::Html);
    // Files from older releases may lack some keys.
    environment.set_undefined_behavior(UndefinedBehavior::Chainable);
    environment.set_formatter(|out, state, value| {
        if value.is_none() {
            Ok(())
        } else {
            escape_formatter(out, state, value)
        }
    });

    add_filters(&mut environment);
    environment.add_function("link", link);

    for (name, source) in TEMPLATES {
        environment
            .add_template(name, source)
            .expect("the tests render every template");
    }
    environment
}

fn add_filters(environment: &mut Environment<'static>) {
    // Show unknown numbers as a dash.
    environment.add_filter("thousands", |number: Value| {
        u64::try_from(number).map_or_else(|_| NOTHING.to_owned(), number::thousands)
    });
    environment.add_filter("fixed", |number: Value, digits: usize| {
        shown(number, |number| format!("{number:.digits$}"))
    });
    environment.add_filter("usd", |dollars: Value| shown(dollars, usd));
    environment.add_filter("small_usd", |dollars: Value| shown(dollars, small_usd));
    environment.add_filter("duration", |seconds: Value| shown(seconds, duration));

    environment.add_filter("minute", |time: Value| {
        let up_to_minute: String = time.to_string().chars().take(16).collect();
        up_to_minute.replace('T', " ")
    });
    environment.add_filter("fill", |template: &str, a: Value, b: Option<Value>| {
        fill_unchecked(template, &[&a, &b.unwrap_or_default()])
    });

    environment.add_filter("name", name);
    environment.add_filter("prose", |text: Value| {
        Value::from_safe_string(prose::html(text.as_str().unwrap_or_default()))
    });

    // Renders a value with another template. The engine is built without `include`.
    environment.add_filter("part", |value: Value, name: &str| {
        let html = ENVIRONMENT.get_template(name)?.render(context! { value })?;
        Ok::<_, minijinja::Error>(Value::from_safe_string(html))
    });
}

/// The template filter that keeps the names in a table's cell from breaking. Only a long name may break, and only after
/// a separator.
#[expect(clippy::needless_pass_by_value, reason = "the template engine passes values")]
fn name(text: Value) -> Value {
    let text = prose::punctuated(text.as_str().unwrap_or_default());

    let mut words = Vec::new();
    for word in text.split(' ') {
        let escaped = |part| HtmlEscape(part).to_string();
        words.push(if word.chars().count() > WHOLE_NAME_CHARS_MAX {
            let parts: Vec<String> = word.split_inclusive(['_', '/', ',', '=']).map(escaped).collect();
            parts.join("<wbr>")
        } else if word.contains('-') {
            format!("<span class=\"whole\">{}</span>", escaped(word))
        } else {
            escaped(word)
        });
    }
    Value::from_safe_string(words.join(" "))
}

/// The template function `link("/run", run=key)`. Parameters without a value are omitted.
#[expect(clippy::needless_pass_by_value, reason = "the template engine passes values")]
fn link(path: &str, params: Kwargs) -> Result<String, minijinja::Error> {
    let mut pairs = Vec::new();
    for name in params.args() {
        let value: Value = params.get(name)?;
        let text = value.to_string();
        if !value.is_undefined() && !value.is_none() && !text.is_empty() {
            pairs.push((name, text));
        }
    }
    Ok(address(path, &pairs))
}

fn shown(number: Value, text: impl Fn(f64) -> String) -> String {
    f64::try_from(number).map_or_else(|_| NOTHING.to_owned(), text)
}

/// Formats a duration in a unit that suits its magnitude.
pub fn duration(seconds: f64) -> String {
    match seconds {
        ..1.0 => format!("{:.0} ms", seconds * 1_000.0),
        ..10.0 => format!("{seconds:.1} s"),
        ..120.0 => format!("{seconds:.0} s"),
        ..7_200.0 => format!("{:.0} min", seconds / 60.0),
        _ => format!("{:.1} h", seconds / 3_600.0),
    }
}
