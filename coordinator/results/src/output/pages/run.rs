//! The page for one run. It shows the run's statistics or progress, and its problems.

use minijinja::context;
use minijinja::value::Value;

use super::problem_rows::StatementReader;
use super::progress::LiveProgress;
use super::{PageContext, PageError, address, figures, problems, render, to_value};
use crate::model::run_data::RunData;
use crate::sentences::Texts;

/// Renders a run's page. `key` identifies the run in URLs.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(
    frame: &PageContext,
    key: &str,
    owner: Option<&str>,
    run: &RunData,
    progress: Option<&LiveProgress>,
    error: Option<&str>,
    statement: StatementReader<'_>,
) -> Result<String, PageError> {
    let method = frame.place.as_ref().and_then(|place| place.method.as_deref());
    let sections = figures::sections(frame.lang, run, Some(key), method)?;
    let is_live = progress.is_some_and(|progress| !progress.is_over);
    let problems = problems::section(frame, key, run, progress, statement)?;

    let mut tables = Vec::new();
    for table in progress.iter().flat_map(|progress| &progress.tables) {
        let html = table.html(frame.lang)?;
        tables.push(context! { title => table.title, html });
    }

    let subject = progress.map_or_else(|| run.subject(), LiveProgress::subject);
    let heading = subject.heading_with(method.or(subject.shown_method()).unwrap_or_default());
    let time_left = progress.and_then(|progress| progress.time_left);

    let values = context! {
        key, owner, error, is_live,
        heading => heading.as_deref(),
        time_left => time_left.map(|time| Texts::for_language(frame.lang).progress.time_left(time)),
        tables,
        progress => progress.map(to_value),
        pass_at => progress.and_then(LiveProgress::score).map(|estimate| to_value(&estimate)),
        done => progress.map(LiveProgress::done),
        has_results => run.has_results(),
        figures => Value::from_safe_string(sections.scores),
        plots => Value::from_safe_string(sections.plots),
        problems => Value::from_safe_string(problems),
    };

    let body = render("run.html", frame.lang, values)?;
    frame.titled_page(heading.as_deref().unwrap_or(key), key, &frame.trail(), body)
}

/// Returns the URL of a run's page.
pub(super) fn address_of(key: &str) -> String {
    address("/run", &[("run", key)])
}
