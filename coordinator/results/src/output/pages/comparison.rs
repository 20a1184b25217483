//! The page that compares two runs side by side.

use std::collections::{HashMap, HashSet};

use minijinja::context;
use minijinja::value::Value;

use super::problem::{self, ProblemFiles};
use super::problem_rows::{ProblemSamples, sample};
use super::{PageContext, PageError, address, conclusion, render, to_value};
use crate::analysis::run_pair::RunPair;
use crate::analysis::score_table::ScoreTable;
use crate::model::run_data::KeyedRun;
use crate::model::summary::SampleOutcome;
use crate::sentences::Texts;

/// The maximum number of problems in each list.
const IDS_MAX: usize = 500;

/// Renders the page that compares two runs.
///
/// The page shows the two programs for the problem in the parameter `problem`, or else for the first one in its lists.
/// `scores` has the labels of the runs. `files` reads a sample's directory in the run with the given index.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(
    frame: &PageContext,
    runs: [KeyedRun<'_>; 2],
    pair: &RunPair,
    scores: &ScoreTable,
    files: &dyn Fn(usize, &str) -> Option<ProblemFiles>,
) -> Result<String, PageError> {
    let texts = Texts::for_language(frame.lang);
    let problems = runs.map(|(_, run)| ProblemSamples::group(run));
    let by_id = problems.each_ref().map(|all| by_id(all));
    let lists = ProblemLists::new(pair, &problems[0], &by_id[1]);
    let chosen = frame.param("problem").or(lists.first());

    let side = |index: usize| {
        let (key, _) = runs[index];
        let problem = by_id[index].get(chosen?)?;
        let passing = problem.all.iter().find(|row| row.result == SampleOutcome::Passed);
        let row = passing.unwrap_or(&problem.all[0]);
        let files = files(index, &row.id).unwrap_or_default();
        let url = address("/problem", &[("run", key), ("name", &row.id)]);

        Some(context! {
            sample => sample(frame.lang, row, Some(url)),
            passed => problem.passed(),
            total => problem.all.len(),
            program => problem::program(frame.lang, &files, &format!("{index}-L")),
            statement => problem::statement(frame.lang, &files),
        })
    };
    let sides = side(0).zip(side(1)).map(|(a, b)| Value::from(vec![a, b]));

    let links = [&lists.only_a, &lists.only_b, &lists.others].map(|ids| problem_links(runs, ids, chosen));

    // Between two runs of plain samples, the difference in Pass@1 is the result. Otherwise it is the conclusion, which has
    // the caveats.
    let is_worth_concluding = pair.is_worth_concluding();
    let is_of_method = is_worth_concluding && pair.has_outcome() && !runs[1].1.is_plain_baseline();

    let values = context! {
        conclusion => if is_worth_concluding { conclusion::html(frame, pair)? } else { None },
        is_of_method,
        any_sample => pair.has_samples.contains(&true).then_some(texts.retry.any_sample),
        detectable => pair.detectable.map(|detectable| detectable.text(&texts.pair)),
        points => pair.points.as_ref().map(|points| points.text(frame.lang)),
        shared => texts.copies.pair_line(pair.shared_samples),
        caveats => if is_of_method { Vec::new() } else { pair.caveat_lines(frame.lang) },
        pair => to_value(pair),
        words => context! {
            differing => texts.pair.differing,
            unknown => texts.pair.unrecorded,
            nothing_in_common => texts.pair.nothing_in_common,
            left_out => texts.pair.left_out,
        },
        runs => runs.map(|run| run_overview(run, scores.method_of(run.0, frame.lang))),
        existing_programs => texts.existing_programs,
        lists => links,
        chosen,
        sides,
    };
    let body = render("comparison.html", frame.lang, values)?;

    frame.page(texts.pages.compare, &frame.trail(), body)
}

/// Renders the page for a request that selects nothing, or something that does not exist.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn without_runs(frame: &PageContext) -> Result<String, PageError> {
    super::message(frame, Texts::for_language(frame.lang).pages.select_runs, "")
}

/// Renders the page for a run that has no results yet.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn without_results(frame: &PageContext, key: &str) -> Result<String, PageError> {
    let text = crate::sentences::fill(Texts::for_language(frame.lang).pages.without_results, &[&key]);
    super::message(frame, &text, "")
}

/// The ids of the problems that both runs have, split into those that only one run solved and the others.
#[derive(Default)]
struct ProblemLists<'a> {
    only_a: Vec<&'a str>,
    only_b: Vec<&'a str>,
    others: Vec<&'a str>,
}

impl<'a> ProblemLists<'a> {
    fn new(
        pair: &'a RunPair,
        problems_a: &[ProblemSamples<'a>],
        problems_b: &HashMap<&str, &ProblemSamples<'_>>,
    ) -> Self {
        let mut lists = Self::default();
        if let Some(paired) = &pair.paired {
            lists.only_a = paired.only_a.iter().map(String::as_str).collect();
            lists.only_b = paired.only_b.iter().map(String::as_str).collect();
        }

        let listed: HashSet<&str> = lists.only_a.iter().chain(&lists.only_b).copied().collect();
        lists.others = problems_a
            .iter()
            .map(|problem| problem.all[0].problem_id())
            .filter(|id| !listed.contains(id) && problems_b.contains_key(id))
            .collect();
        lists
    }

    fn first(&self) -> Option<&'a str> {
        self.only_a
            .first()
            .or(self.only_b.first())
            .or(self.others.first())
            .copied()
    }
}

/// Returns the links that choose one of the problems `ids`.
fn problem_links(runs: [KeyedRun<'_>; 2], ids: &[&str], chosen: Option<&str>) -> Value {
    let [(key_a, _), (key_b, _)] = runs;

    let mut shown = Vec::new();
    for &id in ids.iter().take(IDS_MAX) {
        let url = address("/compare", &[("run", key_a), ("run", key_b), ("problem", id)]);
        shown.push(context! { id, url => url + "#programs", is_chosen => Some(id) == chosen });
    }

    context! { shown, total => ids.len() }
}

fn run_overview((key, run): KeyedRun<'_>, label: Option<String>) -> Value {
    let range = run.summary.as_ref().and_then(|summary| summary.score_range());
    context! {
        key,
        label,
        has_score => !run.has_finished_nothing(),
        s => to_value(&run.summary),
        subject => to_value(&run.subject()),
        range => to_value(&range),
    }
}

/// Indexes problems by every name that a comparison may use for them. The ids of the data set take precedence.
fn by_id<'p, 'r>(problems: &'p [ProblemSamples<'r>]) -> HashMap<&'r str, &'p ProblemSamples<'r>> {
    let names = problems.iter().map(|problem| (problem.all[0].problem(), problem));
    let ids = problems
        .iter()
        .map(|problem| (problem.all[0].problem_id(), problem));
    names.chain(ids).collect()
}
