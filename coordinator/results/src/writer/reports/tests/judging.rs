//! Tests for how reports describe judging: limits, audits, and problems that cannot be judged.

use roundhouse_proto::{
    Audit, Comparator, Digest, Execution, LimitsRule, MemoryRule, Quarantine, QuarantineReason,
    QuarantinedProblem, StartMode, TaskType, TestSeparation, TimeRule,
};

use super::*;
use crate::analysis::figures::RunStatistics;
use crate::analysis::saved_figures::RunFigures;

/// Returns the mixed fixture, in which only problem 1 passes, with the given problems quarantined.
fn quarantined(positions: &[u32]) -> Fixture {
    let mut fixture = Fixture::mixed();
    let problems = positions.iter().map(|position| QuarantinedProblem {
        position: *position,
        reason: QuarantineReason::SeveralRightAnswers,
    });
    Arc::make_mut(&mut fixture.run.spec).quarantine = Some(Quarantine {
        sha256: Digest::compute(b"the quarantine"),
        problems: problems.collect(),
    });
    fixture
}

fn summary(fixture: &Fixture) -> Value {
    serde_json::from_slice(&summary_json(fixture)).unwrap()
}

#[test]
fn problems_with_joined_tests_are_marked_and_counted() {
    let mut fixture = Fixture::mixed();
    assert!(!readable(&summary_json(&fixture)).contains("伪造"));
    let problems = &mut Arc::make_mut(&mut fixture.run.spec).problems;
    problems[0].task = TaskType::function("f");
    problems[1].task = TaskType::function("f").with_separation(TestSeparation::Separate);
    let value = summary(&fixture);
    assert_eq!(value["summary"]["problems_joined"], 1);
    let joined = [0, 1, 2].map(|i| value["results"][i].get("joined").cloned());
    assert_eq!(joined, [Some(json!(true)), Some(json!(false)), None]);
    for (lang, line) in [
        (ReportLanguage::Zh, ": 1 (这样的程序可以伪造判定结果)\n"),
        (ReportLanguage::En, ": 1 (such a program can forge its verdict)\n"),
    ] {
        Arc::make_mut(&mut fixture.run.spec).lang = lang;
        let bytes = summary_json(&fixture);
        assert!(readable(&bytes).contains(line), "{}", readable(&bytes));
        assert_eq!(
            RunFigures::from_summary(&bytes).unwrap().figures.problems_joined,
            1
        );
    }
}

#[test]
fn samples_with_uncopied_values_are_marked_and_counted() {
    let mut fixture = Fixture::mixed();
    assert!(!summary(&fixture).to_string().contains("uncopied"));
    fixture.fail_uncopied(1, &"é".repeat(5_000));
    let value = summary(&fixture);
    assert_eq!(value["summary"]["samples_uncopied"], 1);
    assert_eq!(
        value["results"][1]["test_results"][1]["uncopied"],
        "é".repeat(100)
    );
    let findings = RunStatistics::with_reports(&fixture.run, &fixture.reader()).findings;
    assert!(
        findings[0].text.en.contains(": 1 (they count as failed"),
        "{findings:?}"
    );
    for (lang, line) in [
        (ReportLanguage::Zh, ": 1 (计为失败, 但可能是正确的"),
        (ReportLanguage::En, ": 1 (they count as failed but may be right"),
    ] {
        Arc::make_mut(&mut fixture.run.spec).lang = lang;
        let bytes = summary_json(&fixture);
        assert!(readable(&bytes).contains(line), "{}", readable(&bytes));
        assert_eq!(
            RunFigures::from_summary(&bytes).unwrap().figures.findings,
            findings
        );
    }
}

#[test]
fn judgeable_rate_leaves_pass_at_1_unchanged() {
    let mut fixture = quarantined(&[2, 3, 4]);
    let bytes = summary_json(&fixture);
    let value = summary(&fixture);
    let head = &value["summary"];
    assert_eq!((&head["passed"], &head["total"]), (&json!(1), &json!(6)));
    let rate = 100.0 / 3.0;
    let range = json!({"without_verdict": 1, "total": 3, "low": rate, "high": 2.0 * rate});
    assert_eq!(
        head["judgeable"],
        json!({"total": 3, "passed": 1, "rate": null, "range": range})
    );
    let of = Digest::compute(b"the quarantine");
    assert_eq!(
        head["provenance"]["quarantine"],
        json!({"sha256": of, "problems": 3})
    );
    let of_problems: Vec<&Value> = (0..6).map(|i| &value["results"][i]["quarantined"]).collect();
    let (none, several) = (&Value::Null, &json!("several-right-answers"));
    assert_eq!(of_problems, [none, several, several, several, none, none]);

    let report = readable(&bytes);
    let lines = "没有判定\n  - 可判题目通过率: 33.3% – 66.7% (1/3)\n  - 总耗时: ";
    assert!(report.contains(lines), "{report}");
    assert_eq!(searched(&report).len(), 2);
    Arc::make_mut(&mut fixture.run.spec).lang = ReportLanguage::En;
    let report = readable(&summary_json(&fixture));
    let lines =
        "without a verdict\n  - Pass rate of judgeable problems: 33.3% – 66.7% (1/3)\n  - Total time: ";
    assert!(report.contains(lines), "{report}");
    assert_eq!(
        RunFigures::from_summary(&bytes).unwrap().figures.judgeable,
        RunStatistics::compute(&fixture.run).judgeable
    );
}

#[test]
fn extended_data_set_also_scores_base_tests() {
    let mut fixture = Fixture::mixed();
    assert_eq!(summary(&fixture)["summary"]["suites"], Value::Null);
    let data_set = &mut Arc::make_mut(&mut fixture.run.spec).data_set;
    "mbpp_plus jsonl".clone_into(&mut data_set.format);
    data_set.benchmark = data_set.rules_of_format().unwrap();
    let suites = &summary(&fixture)["summary"]["suites"];
    let rate = 100.0 / 6.0;
    let range = json!({"without_verdict": 2, "total": 6, "low": rate, "high": 50.0});
    assert_eq!(
        suites["plus"],
        json!({"passed": 1, "total": 6, "rate": null, "range": range})
    );
    assert_eq!(suites["base"]["range"]["low"], 2.0 * rate);
    let report = readable(&summary_json(&fixture));
    let line = "  - 基础测试: 33.33% – 66.67% (2/6), 加上扩展测试: 16.67% – 50.00% (1/6)\n";
    assert!(report.contains(line), "{report}");
    assert_eq!(searched(&report).len(), 2);
}

#[test]
fn judgeable_rate_handles_empty_and_full_quarantine() {
    let plain = Fixture::mixed();
    let head = &summary(&plain)["summary"];
    assert_eq!(
        (&head["judgeable"], &head["provenance"]["quarantine"]),
        (&Value::Null, &Value::Null)
    );
    assert!(!readable(&summary_json(&plain)).contains("可判"));

    let all = quarantined(&[1, 2, 3, 4, 5, 6]);
    assert_eq!(
        summary(&all)["summary"]["judgeable"],
        json!({"total": 0, "passed": 0, "rate": 0.0})
    );
    assert!(readable(&summary_json(&all)).contains("可判题目通过率: 0.0% (0/0)\n"));
    // An empty quarantine list means that every problem can be judged.
    let none = quarantined(&[]);
    assert!(readable(&summary_json(&none)).contains("可判题目通过率: 16.7% – 50.0% (1/6)\n"));
}

#[test]
fn audits_are_written_and_read_back() {
    let mut fixture = Fixture::mixed();
    let audit = Audit {
        audited: 12,
        mismatched: 1,
        empty_accepted: 4,
        output_unchecked: 5,
    };
    fixture.run.audit = audit;
    assert_eq!(
        summary(&fixture)["summary"]["judge"],
        json!({"audited": 12, "mismatched": 1, "empty_accepted": 4, "output_unchecked": 5, "reused": 0})
    );
    assert_eq!(
        RunFigures::from_summary(&summary_json(&fixture))
            .unwrap()
            .figures
            .audit,
        audit
    );
}

#[test]
fn report_words_audits_and_unknown_warnings() {
    let mut file = summary(&Fixture::mixed());
    assert_eq!(file["summary"].get("warnings"), None);
    file["summary"]["judge"]["empty_accepted"] = json!(4);
    file["summary"]["warnings"] = json!([
        {"kind": "Pass@1", "samples": "many"},
        {"kind": "refused", "samples": 2, "new": true},
    ]);

    let report = readable(&serde_json::to_vec(&file).unwrap());
    for part in [
        "让 4 个程序通过了测试",
        "较新的版本",
        "2 个样本 (共 6 个) 没有程序",
        "Pass@1",
    ] {
        assert_eq!(report.matches(part).count(), 1, "{part}: {report}");
    }
}

#[test]
fn summary_records_judging_flags_and_problem_limits() {
    let mut fixture = Fixture::mixed();
    let spec = Arc::make_mut(&mut fixture.run.spec);
    let program = Digest::compute(b"a checker");
    spec.evaluation.comparator = Comparator::Checker { program };
    spec.evaluation.execution = Execution {
        start: StartMode::Fresh,
        audit_per_mille: 5,
        reuse: false,
    };
    spec.evaluation.limits_rule = LimitsRule {
        time: TimeRule::Problem {
            factor_per_mille: 2_500,
        },
        memory: MemoryRule::Problem { floor_bytes: 1 << 28 },
    };
    spec.problems[0].time_limit_ms = Some(2_000);
    spec.problems[0].memory_limit_bytes = Some(1);
    let value = summary(&fixture);
    let provenance = &value["summary"]["provenance"];
    assert_eq!(provenance["comparator"], format!("checker:{program}"));
    assert_eq!(
        ["time_limit", "memory_limit", "zygote", "audit_rate", "cache"].map(|key| &provenance[key]),
        [
            &json!("problem*2.5"),
            &json!("problem"),
            &json!("fresh"),
            &json!(0.5),
            &json!(false)
        ]
    );
    assert_eq!(
        value["results"][0]["limits"],
        json!({
            "cpu_ms": 5_000, "wall_ms": 20_000, "memory_bytes": 1 << 28, "time_from": "problem",
            "memory_from": "floor",
        })
    );
    assert_eq!(
        value["results"][1]["limits"],
        json!({
            "cpu_ms": 10_000, "wall_ms": 40_000, "memory_bytes": 1 << 30, "time_from": "run", "memory_from": "run",
        })
    );
}

#[test]
fn time_after_first_failures_counts_in_long_runs() {
    use roundhouse_proto::Verdict::{Accepted, TimeLimit};
    let mut fixture = Fixture::mixed();
    let found = crate::files::judged::report_of(
        &fixture.run.spec.problems[1],
        &fixture.run.problems[1],
        &fixture.reader(),
    );
    let mut slow = found.unwrap().unwrap();
    let case = |(case, verdict)| roundhouse_proto::CaseResult {
        case,
        verdict,
        wall_ms: 25_000,
        ..slow.cases[0].clone()
    };
    slow.cases = (0..)
        .zip([Accepted, TimeLimit, Accepted, TimeLimit])
        .map(case)
        .collect();
    if let ProblemOutcome::Judged { report, passed, .. } = &mut fixture.run.problems[1].outcome {
        (*report, *passed) = (Some(Payload::Inline(slow.to_bytes())), 0);
    }
    let shares = [100_000, 125_000, 250_000].map(|busy_ms| {
        fixture.run.times.evaluation_busy_ms = busy_ms;
        let share = RunStatistics::with_reports(&fixture.run, &fixture.reader()).percent_after_failures;
        // A client of a cluster knows only summary.json.
        let saved = RunFigures::from_summary(&summary_json(&fixture)).unwrap();
        assert_eq!(saved.figures.percent_after_failures, share);
        share
    });
    assert_eq!(shares, [None, Some(40.0), None]);
}
