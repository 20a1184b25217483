//! Tests for when the warning about early failures is due. `tests/runs/failures.rs` checks the causes with real programs.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::sync::Arc;

use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_proto::{Language, Payload, StopReason, Verdict};
use roundhouse_tests::run_fixture::Fixture;

use super::*;
use crate::analysis::figures::RunStatistics;
use crate::model::failures::FailureRemedy;

/// A sample's verdict and standard error. An accepted sample with a message stands for one without a program.
type Ending = (Verdict, &'static str);

const PASSED: Ending = (Verdict::Accepted, "");
const NO_PROGRAM: Ending = (Verdict::Accepted, "no program");
const WRONG: Ending = (Verdict::WrongAnswer, "");
const NOT_COMPILED: Ending = (Verdict::CompileError, "SyntaxError: invalid syntax");

/// Builds a run with one problem for each sample.
fn run_of(language: Language, samples: &[(usize, Ending)]) -> Fixture {
    let mixed = Fixture::mixed();
    let model = report_of(
        &mixed.run.spec.problems[1],
        &mixed.run.problems[1],
        &mixed.reader(),
    );
    let mut report = model.unwrap().unwrap();
    report.cases.truncate(1);
    let mut fixture = Fixture::empty();
    Arc::make_mut(&mut fixture.run.spec).session.language = language;
    let endings = samples
        .iter()
        .flat_map(|(n, ending)| std::iter::repeat_n(*ending, *n));
    for (position, ending) in (1..).zip(endings) {
        (report.cases[0].verdict, report.cases[0].stderr_tail) = (ending.0, ending.1.to_owned());
        let outcome = match ending {
            NO_PROGRAM => ProblemOutcome::NoProgram(StopReason::NoCode),
            _ => ProblemOutcome::Judged {
                passed: report.passed(),
                total: 1,
                report: Some(Payload::Inline(report.to_bytes())),
            },
        };
        fixture.add(position, outcome, Vec::new(), None);
    }
    fixture
}

fn warns(language: Language, samples: &[(usize, Ending)]) -> bool {
    let fixture = run_of(language, samples);
    RunStatistics::with_reports(&fixture.run, &fixture.reader())
        .failures
        .warning
        .is_some()
}

fn warns_so_far(samples: &[(usize, Ending)], generated: usize) -> bool {
    let Fixture { run, .. } = &run_of(Language::Python3, samples);
    let mut tally = FailureTally::default();
    for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
        tally.read(&run.spec, spec, problem, &Fixture::empty().reader());
    }
    tally.warning_so_far(&run.spec, generated).is_some()
}

#[test]
fn third_of_early_failures_causes_the_warning() {
    let python = Language::Python3;
    assert!(!warns(python, &[(100, WRONG)]));
    assert!(!warns(
        python,
        &[(70, WRONG), (20, NOT_COMPILED), (10, NO_PROGRAM)]
    ));
    assert!(warns(
        python,
        &[(60, PASSED), (20, NOT_COMPILED), (20, NO_PROGRAM)]
    ));
    assert!(!warns(python, &[(6, WRONG), (4, NOT_COMPILED)]));
    assert!(warns(python, &[(3, NOT_COMPILED)]));
    assert!(!warns(python, &[(2, NOT_COMPILED)]));
}

#[test]
fn compile_errors_are_ordinary_with_static_types() {
    assert!(!warns(Language::Rust, &[(40, WRONG), (60, NOT_COMPILED)]));
    assert!(warns(Language::Rust, &[(20, WRONG), (80, NOT_COMPILED)]));
    assert!(warns(Language::Rust, &[(60, WRONG), (40, NO_PROGRAM)]));
    assert!(warns(Language::JavaScript, &[(60, WRONG), (40, NOT_COMPILED)]));
}

#[test]
fn ordinary_exceptions_count_only_with_one_message() {
    let crash = |message| (20, (Verdict::RuntimeError, message));
    let varied = [
        crash("IndexError: a"),
        crash("KeyError: 1"),
        crash("TypeError: b"),
        (10, WRONG),
    ];
    assert!(!warns(Language::Python3, &varied));
    let alike = [
        crash("TypeError: f() lacks 'x'"),
        crash("TypeError: g() lacks 'y'"),
        (30, WRONG),
    ];
    let fixture = run_of(Language::Python3, &alike);
    let expected = FailureWarning {
        cause: Some(FailureCause::Crash),
        early: 40,
        total: 70,
        message: "TypeError: f() lacks 'x'".to_owned(),
        with_message: 40,
        example: "problem_001".to_owned(),
        remedy: FailureRemedy::CompareWithAnswer,
    };
    assert_eq!(
        RunStatistics::with_reports(&fixture.run, &fixture.reader())
            .failures
            .warning,
        Some(expected)
    );
}

#[test]
fn warning_during_a_run_waits_for_confidence() {
    assert!(warns_so_far(&[(5, NOT_COMPILED)], 5));
    assert!(!warns_so_far(&[(6, NOT_COMPILED), (6, WRONG)], 12));
    assert!(warns_so_far(&[(30, NOT_COMPILED), (30, WRONG)], 500));
    // With `--staged`, only the samples without a program have ended.
    assert!(!warns_so_far(&[(10, NO_PROGRAM)], 100));
    assert!(warns_so_far(&[(10, NO_PROGRAM)], 12));
}
