//! Tests of judging with a fake sandbox.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod checkers;

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use roundhouse_proto::{Audit, CaseRules, Comparator, Digest, Execution, Verdict};

use super::*;
use crate::plan::audit::AuditSample;
use crate::plan::{PlanRules, ProgramVerdicts, ReportStability, TestPlan};
use crate::tests::fake::{
    FakeRunResult, FakeSandboxes, TestInput, broken, echo_cases, ended, failed, killed, not_served, work,
    wrote,
};

const PROGRAM: &[u8] = b"p";

fn resources() -> SandboxResources {
    SandboxResources::new(Arc::new(Interpreter::fake()), |_, asked| asked)
}

fn text(bytes: &[u8]) -> ProgramText<'_> {
    ProgramText {
        digest: Digest::compute(bytes),
        bytes,
    }
}

fn test_plan(judge: &JudgeTask<'_>) -> TestPlan {
    let work = judge.work;
    let rules = PlanRules {
        timeouts_max: work.case_rules.timeouts_max,
        stop_on_first_failure: work.case_rules.stop_on_first_failure,
        output_bytes_max: None,
        sample: AuditSample {
            program: judge.program.digest,
            tests: work.tests,
            per_mille: work.execution.audit_per_mille,
        },
    };
    let cases = u32::try_from(judge.tests.cases.len()).unwrap();
    TestPlan::new(
        rules,
        cases,
        judge.resources.start_mode(work, judge.program.bytes),
    )
}

/// Executes all runs in one sandbox, and calls `between` before every run except the first.
fn follow(
    judge: &JudgeTask<'_>,
    slot: &mut ThreadSandboxes,
    between: &mut dyn FnMut(&mut ThreadSandboxes),
) -> Result<ProgramVerdicts, StepInterruption> {
    let mut test_plan = test_plan(judge);
    let mut is_first = true;
    while let Some(step) = test_plan.peek() {
        if !std::mem::replace(&mut is_first, false) {
            between(slot);
        }
        test_plan.begin(step);
        test_plan.end(step, judge.run(slot, step)?);
    }
    assert!(test_plan.is_over());
    Ok(test_plan.into_verdicts())
}

/// Judges the program `p` with test cases whose expected output equals their input.
fn judge(
    work: &EvaluateWork,
    inputs: &[&str],
    script: impl Fn(&TestInput<'_>) -> FakeRunResult + Send + Sync + 'static,
) -> (ProgramVerdicts, Vec<String>) {
    let sandboxes = FakeSandboxes::new(script);
    let mut slot = ThreadSandboxes::start(Arc::new(sandboxes.clone()), None).unwrap();
    let judge = JudgeTask {
        work,
        run_variables: &[],
        package: None,
        linked: None,
        linked_validator: None,
        files: None,
        core: None,
        program: text(PROGRAM),
        tests: &echo_cases(inputs),
        checker: None,
        harness: None,
        resources: &resources(),
        is_stopped: &|| false,
    };
    let verdicts = follow(&judge, &mut slot, &mut |_| {}).unwrap();
    (verdicts, sandboxes.log())
}

/// Formats the verdicts in test case order, with brackets around test cases that were not run.
fn verdicts(report: &ProgramVerdicts) -> String {
    let word = |case: &CaseResult| match case.not_run {
        true => format!("[{}]", case.verdict),
        false => case.verdict.to_string(),
    };
    report.cases.iter().map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_case_runs_once_with_its_input() {
    let (report, log) = judge(&work(), &["1", "2"], |asked| {
        wrote(if asked.input == "1" { "1" } else { "x" })
    });
    let case = |case, verdict, stdout: &str| CaseResult {
        verdict,
        not_run: false,
        cpu_ms: 1,
        wall_ms: 2,
        memory_bytes: 3,
        exit_code: Some(0),
        stdout: Clip {
            head: stdout.to_owned(),
            ..Clip::default()
        },
        ..CaseResult::not_run(case, verdict)
    };
    let expected = ProgramVerdicts {
        audit: Audit::default(),
        stability: ReportStability::Stable,
        cases: vec![
            case(0, Verdict::Accepted, "1"),
            case(1, Verdict::WrongAnswer, "x"),
        ],
    };
    assert_eq!(report, expected);
    assert_eq!(log, ["start", "load p", "run 1", "run 2"]);
}

#[test]
fn empty_test_set_gives_empty_report() {
    let (report, log) = judge(&work(), &[], |_| wrote(""));
    assert_eq!((verdicts(&report).as_str(), log), ("", vec!["start".to_owned()]));
}

#[test]
fn compile_error_skips_remaining_cases() {
    let message = "  File \"/w/main.py\", line 1\n    (\n    ^\nSyntaxError: '(' was never closed\n";
    let (report, log) = judge(&work(), &["1", "2", "3"], move |_| failed(message));
    assert_eq!(verdicts(&report), "CE [CE] [CE]");
    assert_eq!(report.cases[0].stderr_tail, message);
    assert_eq!(log, ["start", "load p", "run 1", "compile"]);
}

#[test]
fn syntax_error_raised_by_program_is_runtime_error() {
    let message =
        "Traceback (most recent call last):\n  File \"<string>\", line 1\nSyntaxError: invalid syntax\n";
    let (report, log) = judge(&work(), &["1"], move |_| failed(message));
    assert_eq!(verdicts(&report), "RE");
    assert_eq!(log, ["start", "load p", "run 1"]);
}

#[test]
fn error_without_traceback_triggers_one_compile_check() {
    let (report, log) = judge(&work(), &["1", "2"], |asked| match asked.compile {
        true => wrote(""),
        false => failed("cannot do that\n"),
    });
    assert_eq!(verdicts(&report), "RE RE");
    assert_eq!(log, ["start", "load p", "run 1", "compile", "run 2"]);
}

#[test]
fn remaining_cases_are_skipped_after_enough_timeouts() {
    let late = |asked: &TestInput<'_>| match asked.input {
        "ok" => wrote("ok"),
        _ => killed(CrossedLimit::Cpu, 1001, 1100),
    };
    let inputs = ["a", "ok", "b", "c", "ok", "d"];
    assert_eq!(
        verdicts(&judge(&work(), &inputs, late).0),
        "TLE AC TLE TLE [TLE] [TLE]"
    );
    let all = EvaluateWork {
        case_rules: CaseRules {
            timeouts_max: 0,
            ..work().case_rules
        },
        ..work()
    };
    assert_eq!(verdicts(&judge(&all, &inputs, late).0), "TLE AC TLE TLE AC TLE");
}

#[test]
fn skipped_cases_get_verdict_of_first_failure() {
    let stopping = EvaluateWork {
        case_rules: CaseRules {
            stop_on_first_failure: true,
            ..work().case_rules
        },
        ..work()
    };
    let (report, _) = judge(&stopping, &["a", "b", "c"], |asked| match asked.input {
        "a" => wrote("a"),
        _ => failed("Traceback (most recent call last):\nZeroDivisionError\n"),
    });
    assert_eq!(verdicts(&report), "AC RE [RE]");
}

#[test]
fn judging_stops_early_only_if_requested() {
    let script = |_: &TestInput<'_>| wrote("x 1 2 3 4 5 6");
    let stopping = EvaluateWork {
        case_rules: CaseRules {
            stop_on_first_failure: true,
            ..work().case_rules
        },
        ..work()
    };
    let (report, _) = judge(&stopping, &["a"], script);
    assert_eq!(
        (verdicts(&report).as_str(), report.cases[0].stdout.head.as_str()),
        ("WA", "x 1")
    );
    let (report, _) = judge(&work(), &["a"], script);
    assert_eq!(
        (verdicts(&report).as_str(), report.cases[0].stdout.head.as_str()),
        ("WA", "x 1 2 3 4 5 6")
    );
}

#[test]
fn case_is_rerun_once_after_wall_clock_timeout() {
    // The program used little CPU time, as it would on an overloaded host.
    for cpu_ms in [900, 20, 0] {
        let runs = AtomicU32::new(0);
        let (report, log) = judge(&work(), &["a", "b"], move |asked| match asked.input {
            "a" if runs.fetch_add(1, Ordering::Relaxed) > 0 => wrote("a"),
            _ => killed(CrossedLimit::Wall, cpu_ms, 6000),
        });
        assert_eq!(verdicts(&report), "AC TLE");
        assert_eq!(log, ["start", "load p", "run a", "run a", "run b", "run b"]);
    }
}

#[test]
fn program_starved_of_cpu_gets_no_verdict() {
    let (report, _) = judge(&work(), &["a"], |_| killed(CrossedLimit::Starved, 285, 24_000));
    assert_eq!(verdicts(&report), "IE");
}

#[test]
fn case_is_rerun_after_unexplained_kill() {
    let runs = AtomicU32::new(0);
    let (report, log) = judge(&work(), &["a", "b"], move |asked| match asked.input {
        "a" if runs.fetch_add(1, Ordering::Relaxed) > 0 => wrote("a"),
        _ => Ok((String::new(), ended(ProcessTermination::Signal(9)))),
    });
    assert_eq!(verdicts(&report), "AC RE");
    assert_eq!(log, ["start", "load p", "run a", "run a", "run b", "run b"]);
}

#[test]
fn timeout_caused_by_program_is_not_rerun() {
    for (crossed, cpu_ms, wall_ms) in [(CrossedLimit::Cpu, 1001, 1001), (CrossedLimit::Wall, 1000, 6000)] {
        let (report, log) = judge(&work(), &["a"], move |_| killed(crossed, cpu_ms, wall_ms));
        assert_eq!(verdicts(&report), "TLE");
        assert_eq!(log, ["start", "load p", "run a"]);
    }
}

#[test]
fn timeout_while_sleeping_is_not_rerun() {
    let mut work = work();
    work.execution.start = StartMode::Fast;
    let (report, log) = judge(&work, &["a"], |_| {
        let (output, mut end) = killed(CrossedLimit::Wall, 1, 6000)?;
        end.has_slept = true;
        Ok((output, end))
    });
    assert_eq!(verdicts(&report), "TLE");
    assert_eq!(log, ["start", "load p", "fast a"]);
}

#[test]
fn timeout_during_overlap_is_rerun_in_isolation() {
    let resources = Arc::new(resources());
    let runs = AtomicU32::new(0);
    let company = Arc::clone(&resources);
    let sandboxes = FakeSandboxes::new(move |_| {
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            // Simulate an overlapping run in another sandbox.
            drop(company.gate.enter(EntryMode::Shared));
            return killed(CrossedLimit::Cpu, 1001, 1500);
        }
        wrote("a")
    });
    let mut slot = ThreadSandboxes::start(Arc::new(sandboxes), None).unwrap();
    let judge = JudgeTask {
        work: &work(),
        run_variables: &[],
        package: None,
        linked: None,
        linked_validator: None,
        files: None,
        core: None,
        program: text(PROGRAM),
        tests: &echo_cases(&["a"]),
        checker: None,
        harness: None,
        resources: &resources,
        is_stopped: &|| false,
    };
    assert_eq!(verdicts(&follow(&judge, &mut slot, &mut |_| {}).unwrap()), "AC");
}

#[test]
fn run_is_retried_in_a_replacement_sandbox() {
    let runs = AtomicU32::new(0);
    let (report, log) = judge(&work(), &["a"], move |_| {
        match runs.fetch_add(1, Ordering::Relaxed) {
            0 => broken(),
            _ => wrote("a"),
        }
    });
    assert_eq!(verdicts(&report), "AC");
    assert_eq!(log, ["start", "load p", "run a", "start", "load p", "run a"]);
}

#[test]
fn persistent_sandbox_failure_is_an_infrastructure_error() {
    let stopping = EvaluateWork {
        case_rules: CaseRules {
            stop_on_first_failure: true,
            ..work().case_rules
        },
        ..work()
    };
    let (report, _) = judge(&stopping, &["a", "bad", "c"], |asked| match asked.input {
        "bad" => broken(),
        input => wrote(input),
    });
    assert_eq!(verdicts(&report), "AC IE AC");
    assert_eq!(report.cases[1].stderr_tail, "not judged: the init is gone");
}

#[test]
fn judging_stops_after_three_consecutive_infrastructure_errors() {
    let (report, log) = judge(&work(), &["a", "b", "c", "d"], |_| broken());
    assert_eq!(verdicts(&report), "IE IE IE [IE]");
    assert_eq!(log.iter().filter(|line| line.starts_with("run")).count(), 6);
}

#[test]
fn cancellation_prevents_further_cases() {
    let stop = Cell::new(false);
    let sandboxes = FakeSandboxes::new(|asked| wrote(asked.input));
    let mut slot = ThreadSandboxes::start(Arc::new(sandboxes.clone()), None).unwrap();
    let judge = JudgeTask {
        work: &work(),
        run_variables: &[],
        package: None,
        linked: None,
        linked_validator: None,
        files: None,
        core: None,
        program: text(PROGRAM),
        tests: &echo_cases(&["a", "b"]),
        checker: None,
        harness: None,
        resources: &resources(),
        is_stopped: &|| stop.get(),
    };
    assert_eq!(
        follow(&judge, &mut slot, &mut |_| stop.set(true)),
        Err(StepInterruption::Cancelled)
    );
    assert_eq!(sandboxes.log(), ["start", "load p", "run a"]);
}

#[test]
fn program_is_reloaded_after_another_program_ran() {
    let sandboxes = FakeSandboxes::new(|asked| wrote(asked.input));
    let mut slot = ThreadSandboxes::start(Arc::new(sandboxes.clone()), None).unwrap();
    let (resources, work) = (resources(), work());
    let other_work = EvaluateWork {
        tests: Digest::compute(b"others"),
        ..work.clone()
    };
    let (tests, other_tests) = (echo_cases(&["a", "b"]), echo_cases(&["x"]));
    let first = JudgeTask {
        work: &work,
        run_variables: &[],
        package: None,
        linked: None,
        linked_validator: None,
        files: None,
        core: None,
        program: text(PROGRAM),
        tests: &tests,
        checker: None,
        harness: None,
        resources: &resources,
        is_stopped: &|| false,
    };
    let other = JudgeTask {
        work: &other_work,
        program: text(b"q"),
        tests: &other_tests,
        ..first
    };
    let report = follow(&first, &mut slot, &mut |slot| {
        assert_eq!(verdicts(&follow(&other, slot, &mut |_| {}).unwrap()), "AC");
    });
    assert_eq!(verdicts(&report.unwrap()), "AC AC");
    assert_eq!(
        sandboxes.log(),
        ["start", "load p", "run a", "load q", "run x", "load p", "run b"]
    );
}

/// Returns settings that use the fast start mode and no audit.
fn fast() -> EvaluateWork {
    EvaluateWork {
        execution: Execution {
            start: StartMode::Fast,
            ..work().execution
        },
        ..work()
    }
}

#[test]
fn unsupported_start_mode_falls_back_to_next_mode() {
    let (report, log) = judge(&fast(), &["1", "2"], |asked| wrote(asked.input));
    assert_eq!(verdicts(&report), "AC AC");
    assert_eq!(log, ["start", "load p", "fast 1", "fast 2"]);
    let (report, log) = judge(&fast(), &["1", "2"], |asked| match asked.start {
        StartMode::Fast | StartMode::Natural => not_served(),
        StartMode::Fresh => wrote(asked.input),
    });
    assert_eq!(verdicts(&report), "AC AC");
    assert_eq!(log, ["start", "load p", "fast 1", "natural 1", "run 1", "run 2"]);
}

#[test]
fn start_mode_depends_on_source_and_task() {
    let resources = SandboxResources {
        start_mode: |program, asked| match program {
            b"p" => asked.max(StartMode::Natural),
            _ => asked,
        },
        ..resources()
    };
    let function = EvaluateWork {
        task: roundhouse_proto::TaskType::function("f"),
        ..fast()
    };
    assert_eq!(resources.start_mode(&fast(), b"p"), StartMode::Natural);
    assert_eq!(resources.start_mode(&fast(), b"q"), StartMode::Fast);
    assert_eq!(resources.start_mode(&work(), b"p"), StartMode::Fresh);
    assert_eq!(resources.start_mode(&function, b"q"), StartMode::Natural);
}

#[test]
fn audit_distinguishes_lost_output_from_random_output() {
    let audited = EvaluateWork {
        execution: Execution {
            audit_per_mille: 1000,
            ..fast().execution
        },
        ..fast()
    };
    let (report, log) = judge(&audited, &["1", "2"], |asked| match asked.start {
        // This output is still accepted, because whitespace is ignored.
        StartMode::Fast => wrote(asked.input),
        StartMode::Natural | StartMode::Fresh => wrote(&format!("{}\n", asked.input)),
    });
    assert_eq!(verdicts(&report), "AC AC");
    let found = Audit {
        audited: 1,
        mismatched: 1,
        ..Audit::default()
    };
    assert_eq!(
        (report.audit, report.stability),
        (found, ReportStability::Unstable)
    );
    assert_eq!(
        log,
        ["start", "load p", "fast 1", "run 1", "fast 1", "run 1", "run 2"]
    );
    let runs = AtomicU32::new(0);
    let (report, log) = judge(&audited, &["1"], move |asked| {
        let times = usize::try_from(runs.fetch_add(1, Ordering::Relaxed)).unwrap();
        wrote(&format!("{}{}", asked.input, " ".repeat(times)))
    });
    let found = Audit {
        audited: 1,
        mismatched: 0,
        ..Audit::default()
    };
    assert_eq!((verdicts(&report).as_str(), report.audit), ("AC", found));
    assert_eq!(log, ["start", "load p", "fast 1", "run 1", "fast 1"]);
}

#[test]
fn truncated_output_is_not_compared() {
    let runs = AtomicU32::new(0);
    let (report, log) = judge(&fast(), &["1"], move |_| {
        let length = usize::try_from(runs.fetch_add(3, Ordering::Relaxed)).unwrap();
        let (_, end) = killed(CrossedLimit::Output, 10, 10)?;
        Ok(("x".repeat(length), end))
    });
    let found = Audit {
        audited: 1,
        mismatched: 0,
        ..Audit::default()
    };
    assert_eq!((verdicts(&report).as_str(), report.audit), ("OLE", found));
    assert_eq!(log, ["start", "load p", "fast 1", "run 1"]);
}

#[test]
fn identical_program_is_loaded_once() {
    let sandboxes = FakeSandboxes::new(|asked| wrote(asked.input));
    let mut slot = ThreadSandboxes::start(Arc::new(sandboxes.clone()), None).unwrap();
    for _ in 0..2 {
        let judge = JudgeTask {
            work: &work(),
            run_variables: &[],
            package: None,
            linked: None,
            linked_validator: None,
            files: None,
            core: None,
            program: text(PROGRAM),
            tests: &echo_cases(&["1"]),
            checker: None,
            harness: None,
            resources: &resources(),
            is_stopped: &|| false,
        };
        assert_eq!(verdicts(&follow(&judge, &mut slot, &mut |_| {}).unwrap()), "AC");
    }
    assert_eq!(sandboxes.log(), ["start", "load p", "run 1", "run 1"]);
}

/// Builds the driver's report for `outcome`.
fn driver_report(case: &str, outcome: &str) -> FakeRunResult {
    let word = function::token(b"p", case.as_bytes());
    wrote(&format!("{word} {outcome}"))
}

#[test]
fn function_passes_only_if_driver_reports_success() {
    let function = EvaluateWork {
        task: roundhouse_proto::TaskType::function("f"),
        ..work()
    };
    let inputs = ["passes", "fails", "exits", "prints", "raises", "dies"];
    let (report, _) = judge(&function, &inputs, |asked| {
        // The first line holds the token, and the test case follows it.
        let case = asked.input.split_once('\n').map_or("", |(_, case)| case);
        match case {
            "passes" => driver_report("passes", "passed\n"),
            "fails" => driver_report("fails", "wrong\n[1, 2]"),
            "prints" => wrote("passed\n"),
            "raises" => failed("Traceback (most recent call last):\nValueError\n"),
            "dies" => killed(CrossedLimit::Cpu, 1001, 1001),
            _ => wrote(""),
        }
    });
    assert_eq!(verdicts(&report), "AC WA RE RE RE TLE");
    let shown: Vec<&str> = report
        .cases
        .iter()
        .map(|case| case.stdout.head.as_str())
        .collect();
    assert_eq!(shown, ["", "[1, 2]", "", "", "", ""]);
}

#[test]
fn last_complete_lines_of_stderr_are_kept() {
    assert_eq!(last_lines(b"a\nb\n"), "a\nb\n");
    let line = "x".repeat(STDERR_CHARS_MAX - 1) + "\n";
    assert_eq!(last_lines(format!("first\n{line}").as_bytes()), line);
    assert_eq!(last_lines(format!("first line is cut\nx{line}").as_bytes()), line);
    let long = "ä".repeat(STDERR_CHARS_MAX + 5);
    assert_eq!(last_lines(long.as_bytes()), "ä".repeat(STDERR_CHARS_MAX));
}
