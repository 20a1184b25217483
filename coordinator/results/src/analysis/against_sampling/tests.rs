//! Checks the outcomes and the stages of runs whose results can be worked out by hand.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::sync::Arc;

use roundhouse_core::limits::pricing::ModelPrice;
use roundhouse_core::run::ReportLanguage::{En, Zh};
use serde_json::{Value, json};

use super::*;
use crate::analysis::run_pair::RunPair;
use crate::model::caveat::CaveatKind;
use crate::model::failures::Handicap;
use crate::model::stages::samples_of;
use crate::model::summary::SummaryDocument;

/// Makes a run in which each of `problems` occurs ten times, and each sample makes one call of `tokens` input tokens.
///
/// A letter is a sample. `P` passes, `h` fails only a hidden test, and `f` fails a public test. `C` crashes, `R` is
/// refused, `L` is lost and `O` is open. `u` passes without a token count, and `n` without a call. `F` is stopped by a
/// content filter, whose call has no token count.
fn run(problems: &[&str], tokens: u64) -> RunData {
    let mut results = Vec::new();
    let mut ledger = Vec::new();
    for (number, samples) in problems.repeat(10).iter().enumerate() {
        for (sample, letter) in samples.char_indices() {
            let id = format!("p{number:02}/sample_{sample}");
            results.push(result(&id, letter));

            if !"RLOn".contains(letter) {
                let cached = if sample > 0 { tokens } else { 0 };
                let usage = json!({"input": tokens, "cached_input": cached, "output": 0, "reasoning": 0});
                let usage = (!"uF".contains(letter)).then_some(usage);
                ledger.push(json!({"problem": id, "model": "m", "calls": 1, "usage": usage}).to_string());
            }
        }
    }

    let file = json!({"summary": {"passed": 0, "total": 0, "model": "m"}, "results": results});
    RunData::parse(file.to_string().as_bytes(), ledger.join("\n").as_bytes()).unwrap()
}

fn result(id: &str, letter: char) -> Value {
    let error = |class, message| json!({"outcome": "error", "error": {"class": class, "message": message}});
    let mut result = match letter {
        'C' => error("job", "the method `mine.py` ended with exit status: 1"),
        'R' => error("model", "endpoint `e`, model `m`: 400 Bad Request: no"),
        'L' => error(
            "model",
            "endpoint `e`, model `m`: 500 Internal Server Error: `a`: 400 (5 tries)",
        ),
        'F' => json!({"passed_public": false, "stop_reason": "refused"}),
        'O' => json!({"outcome": "open"}),
        _ => json!({"passed_public": letter != 'f'}),
    };
    result["instance_id"] = json!(id);
    result["passed"] = json!("Pun".contains(letter));
    result
}

fn staged(stages: &[&[&str]]) -> RunData {
    RunData {
        later_stages: stages[1..].iter().map(|stage| run(stage, 100)).collect(),
        ..run(stages[0], 100)
    }
}

fn summary_of(run: &mut RunData) -> &mut SummaryDocument {
    Arc::get_mut(run.summary.as_mut().unwrap()).unwrap()
}

fn price(model: &str, usd_per_token: u64) -> Prices {
    let input = usd_per_token * 1_000_000_000_000;
    [(
        model.to_owned(),
        ModelPrice {
            input,
            ..ModelPrice::default()
        },
    )]
    .into()
}

fn compare_at(baseline: &RunData, method: &RunData, prices: &Prices) -> SamplingComparison {
    let runs = [("a", baseline), ("b", method)];
    let pair = RunPair::on_terms(&runs, &ComparisonTerms::new(&runs, prices)).remove(0);
    let comparison = pair.against_sampling.unwrap();
    assert_eq!(comparison.test.significant, comparison.outcome.is_significant());
    assert_eq!(
        comparison.reasons.is_empty(),
        comparison.outcome != Outcome::CannotTell
    );
    comparison
}

fn compare(baseline: &[&str], method: &[&str], method_tokens: u64) -> SamplingComparison {
    compare_at(&run(baseline, 100), &run(method, method_tokens), &Prices::new())
}

fn plan(baseline: &RunData, method: &RunData) -> Option<NextStage> {
    NextStage::plan(baseline, method, &Prices::new())
}

#[test]
fn one_uncached_price_applies_to_both_sides() {
    let mut baseline = run(&["Pfff"], 100);
    let mut method = run(&["P"], 100);
    for (run, started, usd) in [(&mut baseline, "2026-02", 2), (&mut method, "2026-01", 7)] {
        started.clone_into(&mut summary_of(run).started);
        summary_of(run).cost.get_or_insert_default().prices = price("m", usd);
    }

    let pair = RunPair::compare(("a", &baseline), ("b", &method)).unwrap();
    assert!(pair.text(En).contains("different prices for the same model"));

    for (given, cost) in [(Prices::new(), Some(200.0)), (price("m", 3), Some(300.0))] {
        let test = compare_at(&baseline, &method, &given).test;
        assert_eq!((test.k, test.method_cost, test.retry_cost), (1.0, cost, cost));
    }
}

#[test]
fn different_models_need_prices() {
    let baseline = run(&["Pf"], 100);
    let mut method = run(&["P"], 100);
    for row in &mut method.rows {
        row.calls[0].model = "large".to_owned();
    }

    let mut prices = price("m", 1);
    let models = vec!["large".to_owned()];
    assert_eq!(
        compare_at(&baseline, &method, &prices).reasons,
        [Reason::MissingPrices { models }]
    );

    prices.extend(price("large", 5));
    assert_eq!(
        compare_at(&baseline, &method, &prices).test.method_cost,
        Some(500.0)
    );
}

#[test]
fn lead_over_a_baseline_with_less_room_is_no_win() {
    let sent_with = |samples, limit: u32| {
        let mut run = run(&[samples], 100);
        let summary = summary_of(&mut run);
        summary.answers_cut_off = 1;
        let provenance = summary.provenance.get_or_insert_default();
        provenance.sampling.max_tokens = 131_072;
        provenance.requests =
            serde_json::from_value(json!([{"parameters": {"max_tokens": limit}, "calls": 1}])).unwrap();
        run
    };
    let against = |limit| compare_at(&sent_with("ff", limit), &sent_with("P", 131_072), &Prices::new());

    assert_eq!(against(130_000).outcome, Outcome::Better);
    assert_eq!(against(100_000).reasons, [Reason::LowerTokenLimit]);
    assert_eq!(against(32_768).reasons, [Reason::LowerTokenLimit]);
}

#[test]
fn only_small_gaps_are_estimated() {
    let few = compare(&["uPPPPPPPPPPPPPPPPPPP"], &["P"], 100);
    assert_eq!(
        (few.baseline.estimated_calls, few.test.retry_cost),
        (10, Some(100.0))
    );

    let many = compare(&["uPPPPPPPPPPPPPPPPPP"], &["f"], 100);
    assert_eq!(many.reasons, [Reason::MissingTokenCounts]);
    assert_eq!(
        compare(&["Pf"], &["nnP"], 100).reasons,
        [Reason::UncountedAnswers]
    );
}

#[test]
fn crashes_and_refusals_are_failures() {
    let crashing = compare(&["Pf", "Pf"], &["P", "C"], 100);
    assert_eq!(
        (crashing.outcome, crashing.problems, crashing.method.crashed),
        (Outcome::NoDifferenceFound, 20, 10)
    );
    assert_eq!(
        (crashing.test.method_rate, crashing.test.method_cost),
        (50.0, Some(100.0))
    );

    let refused = compare(&["RRR", "PPR"], &["R", "P"], 100);
    assert_eq!(
        (
            refused.problems,
            refused.baseline.refused,
            refused.baseline.missing
        ),
        (20, 30, 10)
    );
}

#[test]
fn refusals_that_last_until_the_end_are_an_outage() {
    let baseline = ["Pf", "Pf", "Pf"];

    let recovered = compare(&baseline, &["R", "R", "P"], 100);
    assert_eq!((recovered.method.refused, recovered.method.missing), (20, 0));

    let broken = compare(&baseline, &["P", "R", "R"], 100);
    assert_eq!((broken.method.refused, broken.method.missing), (0, 20));
}

#[test]
fn refusals_of_a_stopped_run_are_not_failures() {
    let stopped = compare(&["Pf", "Pf", "Pf"], &["R", "O", "P"], 100);

    assert_eq!((stopped.method.refused, stopped.method.missing), (0, 20));
}

#[test]
fn refusal_in_a_later_stage_is_free() {
    let baseline = staged(&[&["ff"], &["FFP"]]);

    let comparison = compare_at(&baseline, &run(&["P"], 200), &Prices::new());

    assert_eq!(
        comparison.unit,
        Some(CostUnit::Tokens),
        "{:?}",
        comparison.reasons
    );
    assert_eq!(
        (comparison.baseline.calls, comparison.baseline.without_call),
        (30, 0)
    );
}

#[test]
fn outcome_must_hold_however_missing_samples_end() {
    let missing = [Reason::MissingSamples { samples: 10 }];
    assert_eq!(compare(&["Ph", "Ph"], &["P", "L"], 100).reasons, missing);
    assert_eq!(compare(&["Ph", "Ph"], &["f", "L"], 100).reasons, missing);
    assert_eq!(compare(&["ffL"], &["P"], 300).reasons[..1], missing);

    assert_eq!(compare(&["hh", "hh"], &["P", "L"], 100).outcome, Outcome::Better);
    assert_eq!(compare(&["PPL"], &["f"], 100).outcome, Outcome::Worse);
}

#[test]
fn conclusion_names_files_that_changed_meanwhile() {
    let mut method = run(&["P"], 100);
    summary_of(&mut method).method_faults.changed_files = ["hint.txt".to_owned()].into();

    let pair = RunPair::compare(("a", &run(&["hh"], 100)), ("b", &method)).unwrap();
    for lang in [En, Zh] {
        assert!(pair.conclusion(lang, &[])[1].contains("hint.txt"));
    }
}

#[test]
fn differing_copies_and_modules_only_warn() {
    let mut method = run(&["P"], 100);
    let groups = ["one", "two"].map(|worker| [worker.to_owned()].into());
    summary_of(&mut method).unequal_workers.differing_files = [(".env".to_owned(), groups.into())].into();

    let mut baseline = run(&["hh"], 100);
    let judges = [("bare".to_owned(), 1)];
    summary_of(&mut baseline).unequal_workers.missing_modules = [("numpy".to_owned(), judges.into())].into();

    let pair = RunPair::compare(("a", &baseline), ("b", &method)).unwrap();
    for lang in [En, Zh] {
        let text = pair.conclusion(lang, &[]).concat();
        assert!(text.contains(".env (one") && text.contains("bare (1"), "{text}");
    }
    assert_eq!(pair.against_sampling.unwrap().outcome, Outcome::Better);
}

#[test]
fn only_the_crashing_worker_is_left_to_the_outcome() {
    let mut method = run(&["P"], 100);
    let workers = &mut summary_of(&mut method).unequal_workers;
    let groups = ["one", "two"].map(|worker| [worker.to_owned()].into());
    workers.crashing = [("one".to_owned(), 3)].into();
    workers.differing_files = [("coordinator drain one.txt".to_owned(), groups.into())].into();

    let caveats = compare_at(&run(&["hh"], 100), &method, &Prices::new()).caveats;
    let about_workers: Vec<&str> = caveats
        .iter()
        .filter(|caveat| caveat.kind == CaveatKind::UnequalWorkers)
        .map(|caveat| caveat.text.en.as_str())
        .collect();
    assert!(
        matches!(about_workers[..], [only] if only.contains("one.txt")),
        "{about_workers:?}"
    );
}

#[test]
fn unfinished_run_tells_only_what_holds_either_way() {
    let unfinished = [Reason::Unfinished { samples: 10 }];
    assert_eq!(compare(&["Ph", "Ph"], &["f", "O"], 100).reasons, unfinished);
    assert_eq!(compare(&["hh", "hh"], &["P", "O"], 100).outcome, Outcome::Better);
    assert_eq!(compare(&["PPO"], &["f"], 100).outcome, Outcome::Worse);

    let even = |samples| compare(&[samples, "hh"], &["h", "P"], 100);
    assert_eq!(even("PPPPPO").reasons, unfinished);
    assert_eq!(even("PPPPPL").outcome, Outcome::NoDifferenceFound);

    let baseline = staged(&[&["fff"], &["fO"]]);
    let costing = |tokens| compare_at(&baseline, &run(&["f"], tokens), &Prices::new());
    assert_eq!(costing(900).reasons, unfinished);
    assert_eq!(costing(200).outcome, Outcome::NoDifferenceFound);
}

#[test]
fn costlier_method_must_beat_all_further_tries() {
    assert_eq!(compare(&["ff"], &["P"], 900).reasons, [Reason::TooFewTries]);
    assert_eq!(compare(&["ff"], &["P"], 210).outcome, Outcome::Better);
    assert_eq!(compare(&["ff", "hh"], &["P", "P"], 900).outcome, Outcome::Better);
    assert_eq!(compare(&["Pf"], &["f"], 900).outcome, Outcome::Worse);
}

#[test]
fn cheaper_method_must_lose_to_its_share_of_a_try() {
    assert_eq!(
        compare(&["PP", "PP"], &["P", "f"], 50).outcome,
        Outcome::NoDifferenceFound
    );
    assert_eq!(compare(&["PP", "PP"], &["f", "f"], 50).outcome, Outcome::Worse);
    assert_eq!(compare(&["Pf"], &["P"], 50).outcome, Outcome::Better);
}

#[test]
fn unrecorded_public_scores_allow_no_win() {
    let mut baseline = run(&["hh"], 100);
    for row in &mut baseline.rows {
        row.share = Some(0.2);
    }
    let comparison = compare_at(&baseline, &run(&["P"], 200), &Prices::new());
    assert_eq!(comparison.reasons, [Reason::UnrecordedPublicScores]);
}

#[test]
fn model_that_changes_between_stages_ends_the_comparison() {
    let mut baseline = staged(&[&["fff"], &["ff"]]);
    let mut method = run(&["f"], 900);
    let answer_as = |run: &mut RunData, name| {
        summary_of(run).answered_by = serde_json::from_value(json!([{"asked": "m", "model": name}])).unwrap();
    };
    answer_as(&mut method, "m-1");
    answer_as(&mut baseline, "m-1");
    assert!(plan(&baseline, &method).is_some());

    answer_as(&mut baseline.later_stages[0], "m-2");
    let reason = Reason::DifferentModels {
        method: "m-1".to_owned(),
        baseline: "m-1, m-2".to_owned(),
    };
    assert_eq!(compare_at(&baseline, &method, &Prices::new()).reasons, [reason]);
    assert_eq!(plan(&baseline, &method), None);
}

#[test]
fn stages_follow_costs_and_public_tests_only() {
    let expected = NextStage {
        number: 1,
        samples: 3..5,
        problems: (0..10).map(|half| format!("p{:02}", 2 * half)).collect(),
        needs_budget: false,
        method_samples: 4.0,
        remaining_tokens: Some(4_000.0),
        remaining_usd: None,
    };

    for (accepted, method) in [("PPP", "f"), ("hhh", "P")] {
        let baseline = staged(&[&["fff", accepted]]);
        assert_eq!(plan(&baseline, &run(&[method; 2], 400)).as_ref(), Some(&expected));
        assert_eq!(plan(&baseline, &run(&[method; 2], 200)), None);
    }
}

#[test]
fn stages_are_derived_from_todays_verdicts() {
    // The first problem once failed its first stage, and the second once passed it.
    let baseline = staged(&[&["hhh", "fff"], &["PP", ""], &["PPP", ""]]);
    let method = run(&["P", "P"], 900);

    let next = plan(&baseline, &method).unwrap();
    assert_eq!(
        (next.number, next.problems.len(), &*next.problems[0]),
        (1, 10, "p01")
    );
    let comparison = compare_at(&baseline, &method, &Prices::new());
    assert_eq!((comparison.curve.len(), comparison.test.retry_rate), (3, 0.0));
}

#[test]
fn stages_end_without_answers() {
    let method = run(&["P", "P"], 900);
    let refused = staged(&[&["RRR", "PPP"], &["RR", ""], &["RRR", ""]]);
    assert_eq!(plan(&refused, &method), None);
    assert_eq!(plan(&staged(&[&["fff"], &["LL"]]), &method), None);
}

#[test]
fn stages_end_after_a_thousand_tries() {
    let mut baseline = staged(&[&["fff"]]);
    let method = run(&["P"], 250_000);
    while let Some(next) = plan(&baseline, &method) {
        assert_eq!(next.samples, samples_of(baseline.later_stages.len() + 1));
        assert_eq!(next.needs_budget, next.samples.end > 10);
        baseline
            .later_stages
            .push(run(&[&"f".repeat(next.samples.len())], 100));
    }

    let reason = Reason::TriesExhausted {
        tries: 1_000,
        cost_percent: 40.0,
    };
    assert_eq!(compare_at(&baseline, &method, &Prices::new()).reasons, [reason]);
}

const PASSES: &str = "P";
const FAILS: &str = "f";
const ALWAYS_PASSES: &str = "PPP";
const ALWAYS_FAILS: &str = "fff";

/// Returns the kind of the reservation after the failures of some problems, on both sides, have been blamed on a handicap.
fn reservation(
    baseline: &[&str],
    method: &[&str],
    handicap_of: fn(usize) -> Option<Handicap>,
) -> Option<CaveatKind> {
    let mut runs = [run(baseline, 100), run(method, 100)];
    for row in runs
        .iter_mut()
        .flat_map(|run| &mut run.rows)
        .filter(|row| row.score() == 0.0)
    {
        row.handicap = handicap_of(row.problem()[1..].parse().unwrap());
    }

    reservation_of(&runs[0], &runs[1])
}

fn reservation_of(baseline: &RunData, method: &RunData) -> Option<CaveatKind> {
    let comparison = compare_at(baseline, method, &Prices::new());
    assert!(comparison.outcome.is_significant());
    comparison.main_reservation().map(|caveat| caveat.kind)
}

#[test]
fn handicap_that_explains_an_outcome_is_a_reservation() {
    let always = |_| Some(Handicap::CutOff);
    assert_eq!(
        reservation(&[ALWAYS_FAILS], &[PASSES], always),
        Some(CaveatKind::CutOff)
    );
    assert_eq!(
        reservation(&[ALWAYS_PASSES], &[FAILS], always),
        Some(CaveatKind::CutOff)
    );

    let half_each = |problem| {
        Some(if problem % 2 == 0 {
            Handicap::CutOff
        } else {
            Handicap::MissingLibrary
        })
    };
    assert_eq!(
        reservation(&[ALWAYS_FAILS; 2], &[PASSES; 2], half_each),
        Some(CaveatKind::CutOff)
    );
}

#[test]
fn cost_of_endless_answers_is_a_reservation() {
    let mut baseline = run(&["fffP"; 4], 100);
    for row in baseline.rows.iter_mut().step_by(16) {
        row.handicap = Some(Handicap::CutOff);
        row.calls[0].output = 30_000;
    }
    let placebo = run(&[PASSES; 4], 250);

    assert_eq!(reservation_of(&baseline, &placebo), Some(CaveatKind::CutOff));
}

#[test]
fn redrawn_answers_of_the_winner_are_a_reservation() {
    let with_redrawn = |count| {
        let mut method = run(&[PASSES], 100);
        for row in &mut method.rows[..count] {
            row.handicap = Some(Handicap::Redrawn);
        }
        reservation_of(&run(&[ALWAYS_FAILS], 100), &method)
    };

    assert_eq!(with_redrawn(1), None);
    assert_eq!(with_redrawn(8), Some(CaveatKind::RedrawnAnswers));
}

#[test]
fn unknown_finish_counts_unless_both_sides_have_it() {
    let mut baseline = run(&[ALWAYS_FAILS], 100);
    let mut method = run(&[PASSES], 100);
    for row in &mut baseline.rows {
        row.handicap = Some(Handicap::UnknownFinish);
    }

    summary_of(&mut baseline).unknown_finish_reasons = [("overload".to_owned(), 30)].into();
    assert_eq!(
        reservation_of(&baseline, &method),
        Some(CaveatKind::UnknownFinish)
    );

    summary_of(&mut method).unknown_finish_reasons = [("overload".to_owned(), 10)].into();
    assert_eq!(reservation_of(&baseline, &method), None);
}

#[test]
fn unknown_finish_hides_no_timeout() {
    let results = ["TLE", "WA"].map(|status| {
        json!({"instance_id": status, "passed": false, "had_unknown_finish": true, "test_results": [{"status": status}]})
    });
    let file = json!({"summary": {"passed": 0, "total": 2}, "results": results});

    let run = RunData::parse(file.to_string().as_bytes(), b"").unwrap();

    let handicaps: Vec<_> = run.rows.iter().map(|row| row.handicap).collect();
    assert_eq!(
        handicaps,
        [Some(Handicap::Timeout), Some(Handicap::UnknownFinish)]
    );
}

#[test]
fn slow_judge_of_a_small_stage_is_a_reservation() {
    let mut baseline = staged(&[&["ffff"], &["f"]]);
    let mut method = run(&[PASSES], 500);
    for row in baseline.rows.iter_mut().chain(&mut method.rows) {
        row.workers.evaluation = Some("fast".to_owned());
    }
    for row in &mut baseline.later_stages[0].rows {
        row.workers.evaluation = Some("slow".to_owned());
        row.handicap = Some(Handicap::Timeout);
    }
    let stage = baseline.later_stages.iter_mut().flat_map(|stage| &mut stage.rows);
    for row in baseline.rows.iter_mut().chain(&mut method.rows).chain(stage) {
        row.verdict = "judged".into();
    }

    assert_eq!(
        reservation_of(&baseline, &method),
        Some(CaveatKind::DifferentJudges)
    );
}

#[test]
fn other_handicaps_leave_a_win_alone() {
    let on_one_problem = |problem| (problem == 0).then_some(Handicap::CutOff);
    assert_eq!(reservation(&[ALWAYS_FAILS], &[PASSES], on_one_problem), None);

    let where_both_fail = |problem| (problem % 2 == 1).then_some(Handicap::CutOff);
    assert_eq!(
        reservation(&[ALWAYS_FAILS; 2], &[PASSES, FAILS], where_both_fail),
        None
    );

    let timeouts_on_one_judge = |_| Some(Handicap::Timeout);
    assert_eq!(
        reservation(&[ALWAYS_FAILS], &[PASSES], timeouts_on_one_judge),
        None
    );
}
