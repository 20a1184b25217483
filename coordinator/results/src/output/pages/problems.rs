//! Renders a run's problems as a filtered, sorted and paginated table.

use std::cmp::Reverse;

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;

use super::diagnosis::{GROUP_PARAM, group_options, is_in_group};
use super::figures::{counts, verdict};
use super::problem_rows::{self, ProblemSamples, StatementReader};
use super::progress::LiveProgress;
use super::{PageContext, PageError, address, render, to_value};
use crate::analysis::categories::{CategoryGroup, difficulties, tags};
use crate::model::run_data::{ProgramChange, RunData, SampleTableRow};
use crate::sentences::Texts;

/// The number of problems per page.
const PER_PAGE: usize = 100;
/// The maximum number of verdicts in a problem's row. The problem's page has all of them.
const SAMPLES_MAX: usize = 20;
/// The maximum number of options in a filter.
const OPTIONS_MAX: usize = 200;

/// The filters, sort order and page that the user requested.
struct TableQuery<'f> {
    /// The verdict to filter by. An empty string matches all verdicts.
    verdict: &'f str,
    difficulty: &'f str,
    tag: &'f str,
    change: Option<ProgramChange>,
    group: &'f str,
    search: String,
    sort: &'f str,
    page: usize,
}

impl<'f> TableQuery<'f> {
    fn parse(frame: &'f PageContext) -> Self {
        let param = |name: &str| frame.param(name).unwrap_or_default();
        Self {
            verdict: param("verdict"),
            difficulty: param("difficulty"),
            tag: param("tag"),
            change: serde_json::from_value(param("change").into()).ok(),
            group: param(GROUP_PARAM),
            search: param("search").trim().to_lowercase(),
            sort: param("sort"),
            page: param("page").parse().unwrap_or(1).max(1),
        }
    }

    fn fits(&self, lang: ReportLanguage, row: &SampleTableRow) -> bool {
        let is_found = |text: &str| text.to_lowercase().contains(&self.search);
        (self.verdict.is_empty() || verdict(lang, row).0 == self.verdict)
            && (self.difficulty.is_empty() || row.difficulty == self.difficulty)
            && (self.tag.is_empty() || row.tags.iter().any(|tag| tag == self.tag))
            && self.change.is_none_or(|change| row.changes.contains(&change))
            && (self.group.is_empty() || is_in_group(row, self.group))
            && (self.search.is_empty() || is_found(&row.id) || is_found(&row.source_id))
    }

    /// Returns the problems that have matching samples, in the requested order.
    fn problems<'r>(&self, lang: ReportLanguage, run: &'r RunData) -> Vec<ProblemSamples<'r>> {
        let mut chosen = ProblemSamples::group(run);
        chosen.retain_mut(|problem| {
            problem.shown.retain(|row| self.fits(lang, row));
            !problem.shown.is_empty()
        });

        let descending = |key: fn(&SampleTableRow) -> f64| {
            move |a: &ProblemSamples<'_>, b: &ProblemSamples<'_>| b.sum(key).total_cmp(&a.sum(key))
        };
        match self.sort {
            "verdict" => chosen.sort_by_cached_key(|problem| {
                let first = problem.shown[0];
                (Reverse(problem.passed()), first.result, verdict(lang, first).0)
            }),
            "time" => chosen.sort_by(descending(|row| row.seconds)),
            "tokens" => chosen.sort_by(descending(|row| row.tokens as f64)),
            "cost" => chosen.sort_by(descending(|row| row.usd.unwrap_or(0.0))),
            _ => {}
        }
        chosen
    }
}

/// Renders the section that contains the table.
pub(super) fn section(
    frame: &PageContext,
    key: &str,
    run: &RunData,
    progress: Option<&LiveProgress>,
    statement: StatementReader<'_>,
) -> Result<String, PageError> {
    let query = TableQuery::parse(frame);
    let chosen = query.problems(frame.lang, run);
    let pages = chosen.len().div_ceil(PER_PAGE).max(1);
    let page = query.page.min(pages);

    let shown = chosen.chunks(PER_PAGE).nth(page - 1).unwrap_or_default();
    let link = |row: &SampleTableRow| {
        (!run.lacks_files).then(|| address("/problem", &[("run", key), ("name", &row.id)]))
    };
    let table = problem_rows::table(frame.lang, run, shown, SAMPLES_MAX, statement, &link)?;

    let values = context! {
        key, page, pages, table,
        found => chosen.len(),
        filters => filters(frame, run),
        search => query.search,
        sort => query.sort,
        before => (page > 1).then(|| page_address(frame, page - 1)),
        after => (page < pages).then(|| page_address(frame, page + 1)),
        has_results => run.has_results(),
        is_live => progress.is_some_and(|progress| !progress.is_over),
    };
    render("problems.html", frame.lang, values)
}

/// Returns the URL of another page of the table, with the same filters and order.
fn page_address(frame: &PageContext, page: usize) -> String {
    let mut params = frame.params.clone();
    params.retain(|(key, _)| key != "page");
    params.push(("page".to_owned(), page.to_string()));

    address(&frame.path, &params) + "#problems"
}

/// Returns the filters that have at least one option for this run, with each option's number of samples.
fn filters(frame: &PageContext, run: &RunData) -> Vec<Value> {
    let texts = Texts::for_language(frame.lang);
    let words = &texts.pages;
    let rows = &run.rows;
    let option = |name: &str, count: usize| context! { value => name, name, n => count };
    let category_options = |groups: Vec<CategoryGroup<'_>>| -> Vec<Value> {
        let groups = groups.iter().take(OPTIONS_MAX);
        groups.map(|(name, rows)| option(name, rows.len())).collect()
    };

    let verdicts = counts(frame.lang, rows)
        .into_iter()
        .map(|verdict| option(&verdict.name, verdict.count));

    let changes = [
        (ProgramChange::Changed, words.program_changed),
        (ProgramChange::Unchanged, words.program_kept),
        (ProgramChange::Fixed, words.fixed),
        (ProgramChange::Broken, words.broken),
    ];
    let changes = changes.into_iter().filter_map(|(change, name)| {
        let count = rows.iter().filter(|row| row.changes.contains(&change)).count();
        (count > 0).then(|| context! { value => to_value(&change), name, n => count })
    });

    let filters = [
        ("verdict", words.verdict, verdicts.collect()),
        (
            "difficulty",
            words.difficulty,
            category_options(difficulties(rows)),
        ),
        ("tag", words.tag, category_options(tags(rows))),
        ("change", words.between_rounds, changes.collect()),
        (GROUP_PARAM, words.own_check, group_options(texts, run)),
    ];
    filters
        .into_iter()
        .filter(|(_, _, options)| !options.is_empty())
        .map(|(param, label, options)| context! { param, label, options, chosen => frame.param(param) })
        .collect()
}
