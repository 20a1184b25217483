//! Checks the conclusions about runs whose results can be worked out by hand.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use serde_json::{Value, json};

use super::*;
use crate::analysis::against_sampling::{Outcome, Reason};
use crate::model::run_data::RunData;
use crate::output::pages::sampling_figure;

/// Makes a run in which each of `problems` occurs ten times. A letter is a sample: `P` passes, `h` fails only a hidden
/// test, `f` fails a public test, and `E` is an infrastructure error. `Y` and `n` pass and fail without public tests.
fn run(method: &str, problems: &[&str], cost: &Value, tier: &str) -> RunData {
    let mut results = Vec::new();
    for (n, samples) in problems.repeat(10).iter().enumerate() {
        for (sample, letter) in samples.char_indices() {
            results.push(json!({
                "instance_id": format!("p{n}/sample_{sample}"), "passed": "PY".contains(letter), "code": letter,
                "outcome": (letter == 'E').then_some("error"), "test_results": [{"status": "WA"}],
                "passed_public": "Phf".contains(letter).then_some(letter != 'f'), "sample_cost": cost,
            }));
        }
    }
    let sent = json!({"temperature": if method == "direct" { 0.8 } else { 0.0 }});
    let provenance = json!({"method": method, "requests": [{"parameters": sent, "calls": 1}]});
    // Stored dollars are compared only between different models.
    let is_priced = method != "direct" && cost["cost_usd"].as_f64() > Some(0.0);
    let model = if is_priced { "other" } else { "m" };
    let summary =
        json!({"passed": 0, "total": 0, "model": model, "provenance": provenance, "tiers": {tier: {}}});
    RunData::parse(
        json!({"summary": summary, "results": results})
            .to_string()
            .as_bytes(),
        b"",
    )
    .unwrap()
}

fn pairs(baseline: &[&str], method: &[&str], cost: &Value, tier: &str, methods: usize) -> Vec<RunPair> {
    let plain = run("direct", baseline, &json!({"tokens": 1000, "cost_usd": 1}), tier);
    let own = run("mine.py", method, cost, tier);
    RunPair::with_first(&[vec![("a", &plain)], vec![("b", &own); methods]].concat())
}

fn says(baseline: &[&str], method: &[&str], cost: &Value, parts: &[&str]) {
    let text = pairs(baseline, method, cost, "private", 1)[0]
        .conclusion(ReportLanguage::En, &[])
        .join(" ");
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn conclusion_names_both_snapshots() {
    let answered = |method, samples, model: &str| {
        let mut run = run(method, &[samples; 2], &json!({"tokens": 9}), "private");
        let summary = std::sync::Arc::get_mut(run.summary.as_mut().unwrap()).unwrap();
        summary.answered_by = serde_json::from_value(json!([{"asked": "m", "model": model}])).unwrap();
        run
    };
    let baseline = answered("direct", "Pf", "m-01");
    let method = answered("mine.py", "P", "m-09");

    let pair = RunPair::compare(("a", &baseline), ("b", &method)).unwrap();
    let text = pair.text(ReportLanguage::En) + &pair.conclusion(ReportLanguage::En, &[]).join(" ");
    assert!(
        text.contains("(m-09 for the method, m-01 for the baseline)"),
        "{text}"
    );
    assert!(text.contains("answering model: A m-01; B m-09"), "{text}");
    assert!(text.contains("answered-by (m-09 against m-01)"), "{text}");
    assert!(!text.contains("prompts ("), "{text}");
}

#[test]
fn two_models_get_only_a_decided_conclusion() {
    let is_worth_concluding = |method: &str, samples: &str| {
        let cost = json!({"tokens": 1000, "cost_usd": 1});
        let baseline = run("direct", &["ff"; 2], &cost, "private");
        let mut other = run(method, &[samples; 2], &cost, "private");
        std::sync::Arc::get_mut(other.summary.as_mut().unwrap())
            .unwrap()
            .model = "other".into();

        let pair = RunPair::compare(("a", &baseline), ("b", &other)).unwrap();
        pair.is_worth_concluding()
    };

    assert!(is_worth_concluding("direct", "PP"));
    assert!(!is_worth_concluding("direct", "ff"));
    assert!(is_worth_concluding("mine.py", "ff"));
}

#[test]
fn conclusion_depends_on_the_cost() {
    let says = |method, cost, parts: &[&str]| says(&["Pf", "ff"], &[method; 2], &cost, parts);
    says(
        "P",
        json!({"tokens": 1375}),
        &[
            "mine.py scores 100.0 % with 1,375 tokens for each problem. Retrying scores 37.5 % at that cost (k = 1.5).",
            "The difference, +62.5 points [",
            "], is significant.",
            "mine.py is better than retrying at the same cost. The temperature differs: 0 for the method, 0.8 for",
        ],
    );
    says(
        "P",
        json!({"tokens": 1375, "cost_usd": 0.000_339}),
        &[
            "$0.000339",
            "one sample of the baseline, which scores 25.0 % with $1.00",
        ],
    );
    says(
        "f",
        json!({"tokens": 94_500}),
        &["k = 2", "50.0 points behind and costs 54 times as much. The diff"],
    );
    says(
        "P",
        json!({"tokens": 3500, "cost_usd": 0}),
        &["ahead and costs 2.00 times", "On 50.0 % of the problems"],
    );
    says(
        "P",
        json!({}),
        &["Retrying scores 50.0 % at k = 2. Their costs cannot be compared"],
    );
}

#[test]
fn heading_names_a_baseline_that_is_a_method() {
    let cost = json!({"tokens": 1000});
    let own = run("mine.py", &["P"], &cost, "private");
    let heading = |method| {
        let baseline = run(method, &["Pf"], &cost, "private");
        let pairs = RunPair::with_first(&[("a", &baseline), ("b", &own)]);
        let mut lines = pairs[0].conclusion(ReportLanguage::En, &[]).into_iter();
        lines.find(|line| line.ends_with(':')).unwrap()
    };
    assert_eq!(
        ["direct", "self-repair"].map(heading),
        [
            "mine.py against plain sampling, on 10 problems:",
            "mine.py against retrying self-repair, on 10 problems:"
        ]
    );
}

#[test]
fn only_public_failures_cause_retries() {
    for (samples, found) in [
        ("Ph", "50.0 % with 1,000"),
        ("Yn", "50.0 % with 1,000"),
        ("PEP", "75.0 % with 1,000"),
    ] {
        says(&[samples, "hP"], &["P", "P"], &json!({"tokens": 9000}), &[found]);
    }
}

#[test]
fn weak_baselines_are_named() {
    let cost = json!({"tokens": 1000});
    says(
        &["PPP", "ffP"],
        &["P", "E"],
        &cost,
        &["on 10 problems", "leave out 10 samples", "mostly identical (75 %"],
    );
    says(&["Yn"], &["Y"], &cost, &["the baseline needs public tests"]);
    let public = pairs(&["Pf"], &["P"], &cost, "public", 1);
    let text = public[0].conclusion(ReportLanguage::En, &[]).join(" ");
    assert!(
        text.contains("pass@k scores 50.0 %") && text.contains("MBPP+"),
        "{text}"
    );
    assert!(
        !sampling_figure(ReportLanguage::En, &public)
            .unwrap()
            .svg
            .contains("ceiling")
    );
}

#[test]
fn retrying_is_pass_at_k_if_all_hidden_tests_are_repeats() {
    let cost = json!({"tokens": 1000});
    let method = run("mine.py", &["P"], &cost, "private");

    for (samples, is_pass_at_k) in [(20, true), (18, false)] {
        let mut baseline = run("direct", &["Pf"], &cost, "private");
        let summary = std::sync::Arc::get_mut(baseline.summary.as_mut().unwrap()).unwrap();
        let caveat = json!({"samples": samples, "of": 20, "lacks_hidden": true, "method_ran": "nothing"});
        summary.test_caveats.only_public = serde_json::from_value(caveat).unwrap();

        let pair = RunPair::compare(("a", &baseline), ("b", &method)).unwrap();
        let text = pair.conclusion(ReportLanguage::En, &[]).join(" ");
        assert_eq!(text.contains("retrying is pass@k"), is_pass_at_k, "{text}");
    }
}

#[test]
fn several_methods_widen_the_interval() {
    let [one, five] = [1, 5].map(|methods| {
        let mut all = pairs(
            &["Pf", "Ph"],
            &["P", "f"],
            &json!({"tokens": 1100}),
            "private",
            methods,
        );
        all.remove(0).against_sampling.unwrap().test
    });
    assert!(five.low < one.low && five.high > one.high && five.detectable > one.detectable);
}

/// Returns the conclusion of a clear win, after `change` has altered its facts.
fn changed(change: impl FnOnce(&mut SamplingComparison)) -> Vec<String> {
    let mut pair = pairs(&["Pf", "ff"], &["P"; 2], &json!({"tokens": 1375}), "private", 1).remove(0);
    change(pair.against_sampling.as_mut().unwrap());
    pair.conclusion(ReportLanguage::En, &[])
}

#[test]
fn each_reason_comes_first_and_its_remedy_last() {
    let unpriced = Reason::MissingPrices {
        models: vec!["a b".to_owned()],
    };
    let exhausted = Reason::TriesExhausted {
        tries: 1000,
        cost_percent: 40.2,
    };

    for (reason, first, last) in [
        (
            Reason::CrashingWorkers {
                workers: vec!["a".to_owned(), "b c".to_owned()],
            },
            "always crashes on a, b c",
            "`coordinator drain a; coordinator drain 'b c'`, and then repeat",
        ),
        (
            Reason::TemperatureIgnored,
            "ignore the temperature",
            "--name fresh",
        ),
        (
            Reason::UncountedAnswers,
            "without a counted call",
            "OPENAI_BASE_URL",
        ),
        (Reason::MissingTokenCounts, "no token count", "--name fresh"),
        (Reason::UnrecordedPublicScores, "older release", "--name fresh"),
        (Reason::MissingSamples { samples: 2 }, "on 2 samples", "command."),
        (Reason::TooFewTries, "further tries", "auto --budget-tokens N"),
        (unpriced, "no price for a b", "--price 'a b=IN,OUT'"),
        (
            exhausted,
            "better than 1,000 tries, which cost 40 % as much; equal cost was not reached.",
            "cheaper",
        ),
    ] {
        let lines = changed(|comparison| {
            comparison.outcome = Outcome::CannotTell;
            comparison.reasons = vec![reason];
        });
        assert!(
            lines[0].contains(first) && lines.last().unwrap().contains(last),
            "{lines:#?}"
        );
    }
}

#[test]
fn facts_follow_the_outcome_in_order() {
    let lines = changed(|comparison| {
        comparison.outcome = Outcome::NoDifferenceFound;
        comparison.test.too_few_problems = true;
        comparison.method.crashed = 2;
        comparison.method.calls_per_sample = Some(2.5);
        comparison.method.billed_usd = Some(0.5);
        comparison.baseline.calls_per_sample = Some(1.0);
        comparison.baseline.estimated_calls = 1;
        comparison.caveats = comparison.own_caveats();
    });

    let parts = [
        "too few problems",
        "timed out in 2 of 20",
        "is estimated",
        "temperature differs",
        "2.5 for the method",
        "against plain sampling",
        "scores 100.0 %",
        "at that cost",
        "billed at $0.500",
    ];
    for (index, part) in parts.iter().enumerate() {
        assert!(lines[index].contains(part), "{part}: {lines:#?}");
    }
}

/// Returns the conclusion about a method that always wins. `method` and `baseline` have keys of their summaries.
fn win_with(method: &Value, baseline: &Value) -> String {
    let side = |name, samples, keys: &Value| {
        let mut run = run(name, &[samples; 2], &json!({"tokens": 9}), "private");
        let given: SummaryDocument = serde_json::from_value(keys.clone()).unwrap();

        let summary = std::sync::Arc::get_mut(run.summary.as_mut().unwrap()).unwrap();
        summary.answered_by = given.answered_by;
        summary.answer_days = given.answer_days;
        summary.answers_cut_off = given.answers_cut_off;
        summary.timestamp = given.timestamp;
        summary.upgrade();
        run
    };

    let pairs = RunPair::with_first(&[
        ("a", &side("direct", "ff", baseline)),
        ("b", &side("mine.py", "P", method)),
    ]);
    pairs[0].conclusion(ReportLanguage::En, &[]).join(" ")
}

#[test]
fn win_is_exploratory_without_a_shared_fingerprint() {
    let answered =
        |counts| json!({"answered_by": [{"asked": "m", "model": "m", "system_fingerprints": counts}]});
    for (method, baseline, is_named, is_exploratory) in [
        (json!({"new": 20}), json!({"old": 40}), true, true),
        (json!({"new": 20, "old": 20}), json!({"old": 40}), true, false),
        (json!({"new": 20}), json!({"new": 4, "old": 36}), true, false),
        (
            json!({"a": 12, "b": 8}),
            json!({"a": 15, "b": 22, "c": 3}),
            false,
            false,
        ),
        (json!({"new": 20}), json!({}), false, false),
    ] {
        let text = win_with(&answered(method), &answered(baseline));

        assert!(text.starts_with("mine.py is better"), "{text}");
        assert_eq!(text.contains("system fingerprint"), is_named, "{text}");
        assert_eq!(text.contains("exploratory"), is_exploratory, "{text}");
        assert_eq!(text.contains("To confirm it"), is_exploratory, "{text}");
    }
}

#[test]
fn conclusion_gives_different_days() {
    let days = |first, last| json!({"answer_days": {"first": first, "last": last}});
    let method = days("2026-12-15", "2026-12-15");
    assert!(!win_with(&method, &method).contains("drawn"));

    let older_release = json!({"timestamp": "2026-10-01T23:10:00.5"});
    for (baseline, expected) in [
        (days("2026-12-01", "2026-12-15"), "from 2026-12-01 to 2026-12-15"),
        (older_release, "on 2026-10-01"),
    ] {
        let text = win_with(&method, &baseline);
        let sentence =
            format!("The method's samples were drawn on 2026-12-15, and the baseline's {expected}.");
        assert!(
            text.contains(&sentence) && !text.contains("exploratory"),
            "{text}"
        );
    }
}

#[test]
fn conclusion_counts_cut_off_answers() {
    let text = win_with(&json!({}), &json!({"answers_cut_off": 24}));
    assert!(text.contains("The baseline had 24 answers cut off"), "{text}");
    assert!(!text.contains("The method had"), "{text}");
}
