//! Renders REPORT.html, a self-contained file with a run's statistics, plots and problems. It has no external links or
//! scripts.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::Digest;

use super::problem_rows::{self, ProblemSamples, StatementReader};
use super::{PageError, STYLE, code, figures, problem, render, to_value};
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::summary::SampleOutcome;

/// The maximum number of failed problems shown with their program and failure reason. The rest appear only in the
/// table.
pub const DETAILS_MAX: usize = 200;

/// Renders the report. `details` holds the files of the failed problems, in display order.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn html(
    lang: ReportLanguage,
    run: &RunData,
    details: &[(String, problem::ProblemFiles)],
    statement: StatementReader<'_>,
) -> Result<String, PageError> {
    let sections = figures::sections(lang, run, None, None)?;

    let explained: HashSet<&str> = details.iter().map(|(id, _)| id.as_str()).collect();
    let link = |row: &SampleTableRow| explained.contains(&*row.id).then(|| format!("#{}", row.id));
    let problems = ProblemSamples::group(run);
    let table = problem_rows::table(lang, run, &problems, usize::MAX, statement, &link)?;

    let mut failures = Vec::new();
    for (id, files) in details {
        let why = problem::failure(lang, files, &format!("{id}-L"))?;
        let row = run.rows.iter().find(|row| row.id == *id);
        let source_id = row.map(|row| row.source_id.as_str());
        failures.push(context! { id, source_id, why => Value::from_safe_string(why) });
    }

    let subject = run.subject();
    let style = STANDARD.encode(Digest::compute(STYLE.as_bytes()).0);
    let values = context! {
        lang => code(lang),
        policy => format!("default-src 'none'; style-src 'sha256-{style}'"),
        style => Value::from_safe_string(STYLE.to_owned()),
        s => to_value(&run.summary),
        figures => Value::from_safe_string(sections.scores),
        plots => Value::from_safe_string(sections.plots),
        heading => subject.heading_with(subject.shown_method().unwrap_or_default()),
        table,
        failures,
    };
    render("report.html", lang, values)
}

/// Returns the ids of the problems whose files [`html`] needs.
pub fn wanted(run: &RunData) -> impl Iterator<Item = &str> {
    let failed = run.rows.iter().filter(|row| row.result == SampleOutcome::Failed);
    failed.take(DETAILS_MAX).map(|row| row.id.as_str())
}
