//! Tests of how programs are judged: their limits, and audit results.

use roundhouse_core::Effects;
use roundhouse_core::record::{PendingFile, StoreWrite};
use roundhouse_proto::link::JobResult;
use roundhouse_proto::{
    Audit, Digest, GivenProgram, Limits, LimitsRule, MemoryRule, Payload, StopReason, TimeRule, Work,
};

use crate::expected::*;
use crate::spec::*;

/// Returns the limits of the first evaluation that `effects` assigns.
fn limits_sent(effects: &Effects) -> Limits {
    match &grants(effects)[0].1.work {
        Work::Evaluate(work) => work.limits,
        Work::Generate(_) => panic!("not an evaluation: {effects:?}"),
    }
}

#[test]
fn round_tests_follow_their_limits_rule() {
    let spec = spec(1, |spec| {
        spec.round_limits_rule.time = TimeRule::Problem {
            factor_per_mille: 3_000,
        }
    });
    let mut bench = TestBench::serving(&spec, 1, 1);
    let effects = bench.on(session(1, generate(1), lease(1), 1, test_request(1, 0)));
    assert_eq!(limits_sent(&effects).cpu_ms, 6_000);
}

#[test]
fn older_run_keeps_its_round_limits() {
    let spec = spec(1, |spec| {
        spec.evaluation.limits_rule = LimitsRule {
            time: TimeRule::Problem {
                factor_per_mille: 3_000,
            },
            memory: MemoryRule::Problem { floor_bytes: 1 << 28 },
        };
        spec.problems[0].memory_limit_bytes = Some(1 << 29);
    });
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    let effects = bench.on(session(1, generate(1), lease(1), 2, test_request(1, 0)));
    assert_eq!(limits_sent(&effects), spec.session.limits);
    bench.on(result(1, tests(1, 0), lease(2), evaluated(round_report(1, 0), 2)));
    bench.finish(1, lease(1), 3);
    let effects = bench.on(credit(1, roundhouse_proto::Role::Eval, 1));
    let limits = Limits {
        cpu_ms: 6_000,
        wall_ms: 24_000,
        memory_bytes: 1 << 29,
        ..Limits::default()
    };
    assert_eq!(limits_sent(&effects), limits);
}

#[test]
fn audit_covers_final_evaluation_and_round_tests() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 2);
    assert_eq!(bench.summary().audit, Audit::default());
    let audited = |result, audited, mismatched| match result {
        JobResult::Evaluated {
            report,
            passed,
            total,
            busy_ms,
            internal_error,
            ..
        } => JobResult::Evaluated {
            audit: Audit {
                audited,
                mismatched,
                ..Audit::default()
            },
            report,
            passed,
            total,
            busy_ms,
            internal_error,
        },
        other => other,
    };
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    let of_round = audited(evaluated(round_report(1, 0), 2), 3, 1);
    bench.on(result(1, tests(1, 0), lease(2), of_round));
    // Audits of round tests are only counted once the session has ended.
    assert_eq!(bench.summary().audit, Audit::default());
    bench.finish(1, lease(1), 2);
    let of_final = audited(evaluated(final_report(1), CASES), 4, 0);
    bench.on(result(1, evaluate(1), lease(3), of_final));
    let sum = Audit {
        audited: 7,
        mismatched: 1,
        ..Audit::default()
    };
    assert_eq!(bench.summary().audit, sum);
}

#[test]
fn supplied_program_is_judged_without_a_session() {
    let program = Digest::compute(b"print(1)");
    let spec = spec(2, |spec| {
        for problem in &mut spec.problems {
            problem.given = Some(GivenProgram {
                program: Some(program),
                patched: vec!["import sys".to_owned()],
            });
        }
    });
    let mut bench = TestBench::serving(&spec, 1, 2);
    bench.on(result(
        1,
        evaluate(1),
        lease(1),
        evaluated(final_report(1), CASES),
    ));
    // After a coordinator crash, the second supplied program is reassigned, and no session is started.
    let mut bench = bench.restart(&spec, 1_000);
    bench.join(2, 2, 1, 2);
    bench.pass(600_000);
    let view = bench.view();
    assert_eq!((view.generated_count, view.passed_count), (2, 1));
    let summary = bench.summary();
    let generation = summary.problems[1].generation.as_ref().expect("it has a program");
    assert_eq!(generation.program, Some(Payload::Blob(program)));
    assert_eq!(generation.stop_reason, StopReason::Given);
    assert_eq!(summary.problems[1].attempts, 0);
}

#[test]
fn submission_of_supplied_programs_stores_no_jobs() {
    let spec = spec(500, |spec| {
        for problem in &mut spec.problems {
            problem.given = Some(GivenProgram {
                program: Some(Digest::compute(&problem.position.to_le_bytes())),
                patched: Vec::new(),
            });
        }
    });
    let effects = TestBench::new().on(submitted(&spec));
    assert!(
        matches!(
            effects.writes[..],
            [
                StoreWrite::Run(_),
                StoreWrite::Pending(PendingFile::Statements { .. })
            ]
        ),
        "{:?}",
        effects.writes
    );
}
