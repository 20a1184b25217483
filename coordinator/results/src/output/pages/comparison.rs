//! The page that compares two runs side by side.

use std::collections::{HashMap, HashSet};

use minijinja::context;
use minijinja::value::Value;

use super::plots::retry::of_pairs;
use super::problem::{self, ProblemFiles};
use super::problem_rows::{ProblemSamples, sample};
use super::{PageContext, PageError, address, of, render};
use crate::analysis::run_pair::RunPair;
use crate::model::run_data::KeyedRun;
use crate::model::summary::SampleOutcome;
use crate::output::sentences::Texts;

/// The maximum number of problems in each list.
const IDS_MAX: usize = 500;

/// Renders the page that compares two runs.
///
/// The page shows the two programs for the problem in the parameter `problem`, or else for the first one in its lists.
/// `files` reads a sample's directory in the run with the given index.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(
    frame: &PageContext,
    runs: [KeyedRun<'_>; 2],
    pair: &RunPair,
    files: &dyn Fn(usize, &str) -> Option<ProblemFiles>,
) -> Result<String, PageError> {
    let texts = Texts::of(frame.lang);
    let problems = runs.map(|(_, run)| ProblemSamples::of(run));
    let by_id = problems.each_ref().map(|all| by_id(all));
    let only = pair
        .paired
        .as_ref()
        .map(|paired| [&paired.only_a[..], &paired.only_b[..]]);
    let [only_a, only_b] = only
        .unwrap_or_default()
        .map(|ids| Vec::from_iter(ids.iter().map(String::as_str)));
    let listed: HashSet<&str> = only_a.iter().chain(&only_b).copied().collect();
    let others = problems[0].iter().map(|problem| problem.all[0].problem_id());
    let others = Vec::from_iter(others.filter(|id| !listed.contains(id) && by_id[1].contains_key(id)));
    let first = only_a.iter().chain(&only_b).chain(&others).next().copied();
    let chosen = frame.param("problem").or(first);
    let side = |n: usize| {
        let problem = by_id[n].get(chosen?)?;
        let passing = problem.all.iter().find(|row| row.result == SampleOutcome::Passed);
        let row = passing.unwrap_or(&problem.all[0]);
        let files = files(n, &row.id).unwrap_or_default();
        let url = address("/problem", &[("run", runs[n].0), ("name", &row.id)]);
        Some(context! {
            sample => sample(frame.lang, row, Some(url)),
            passed => problem.passed(),
            total => problem.all.len(),
            program => problem::program(frame.lang, &files, &format!("{n}-L")),
            statement => problem::statement(frame.lang, &files),
        })
    };
    let links = |ids: &[&str]| {
        let link = |id: &&str| {
            let url = address(
                "/compare",
                &[("run", runs[0].0), ("run", runs[1].0), ("problem", id)],
            );
            context! { id => *id, url => url + "#programs", is_chosen => Some(*id) == chosen }
        };
        context! { shown => Vec::from_iter(ids.iter().take(IDS_MAX).map(link)), total => ids.len() }
    };
    let subject = pair.measured[0].heading().unwrap_or_default();
    let values = context! {
        conclusion => pair.conclusion(frame.lang, &[]),
        plot => of_pairs(texts, std::slice::from_ref(pair)).map(|plot| plot.shown(frame.lang, &subject)),
        any_sample => pair.has_samples.contains(&true).then_some(texts.retry.any_sample),
        detectable => pair.detectable.map(|detectable| detectable.text(&texts.pair)),
        points => pair.points.as_ref().map(|points| points.text(frame.lang)),
        pair => of(pair),
        words => context! {
            differing => texts.pair.differing,
            unknown => texts.pair.unrecorded,
            nothing_in_common => texts.pair.nothing_in_common,
            left_out => texts.pair.left_out,
        },
        runs => runs.map(|(key, run)| context! { key, s => of(&run.summary), subject => of(&run.subject()),
            range => of(&run.summary.as_ref().and_then(|summary| summary.score_range())) }),
        existing_programs => texts.existing_programs,
        lists => [links(&only_a), links(&only_b), links(&others)],
        chosen,
        sides => side(0).zip(side(1)).map(|(a, b)| Value::from(vec![a, b])),
    };
    let trail = [(texts.pages.runs.to_owned(), "/".to_owned())];
    frame.page(
        texts.pages.compare,
        &trail,
        render("comparison.html", frame.lang, values)?,
    )
}

/// Renders the page for a request that does not specify two runs.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn without_runs(frame: &PageContext) -> Result<String, PageError> {
    super::message(frame, Texts::of(frame.lang).pages.select_two, "")
}

/// Renders the page for a run that has no results yet.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn without_results(frame: &PageContext, key: &str) -> Result<String, PageError> {
    let text = crate::output::sentences::fill(Texts::of(frame.lang).pages.without_results, &[&key]);
    super::message(frame, &text, "")
}

/// Indexes problems by every name that a comparison may use for them. The ids of the data set take precedence.
fn by_id<'p, 'r>(problems: &'p [ProblemSamples<'r>]) -> HashMap<&'r str, &'p ProblemSamples<'r>> {
    let names = problems.iter().map(|problem| (problem.all[0].problem(), problem));
    let ids = problems
        .iter()
        .map(|problem| (problem.all[0].problem_id(), problem));
    names.chain(ids).collect()
}
