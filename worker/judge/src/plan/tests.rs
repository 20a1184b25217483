//! Tests of the test plan with scripted runs. Some tests use several sandboxes, whose runs start and end in any order.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod ahead;
mod audits;
mod points;
mod series;

use proptest::array::uniform;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use roundhouse_proto::Digest;
use roundhouse_sandbox::CrossedLimit;
use roundhouse_tests::fuzz::fuzz;
use strum::VariantArray;

use super::*;

/// The scripted outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScriptedOutcome {
    /// Accepted, with the correct output.
    Right,
    /// Accepted, but with output that differs from that of `Right`.
    RightOtherwise,
    Wrong,
    Crash,
    /// Killed, as if by the host's OOM killer.
    Killed,
    /// Killed while running in isolation.
    KilledAlone,
    /// A timeout caused by the program.
    Late,
    /// A timeout in which the program also used up the extra time allowed beyond its limit.
    FarTooLate,
    /// A timeout that host load might have caused.
    Hurried,
    /// A timeout if the program's other test cases run concurrently; otherwise the same as [`Self::Right`].
    Crowded,
    /// The program exits as if it did not compile.
    Uncompiled,
    NotServed,
    Failed,
}

impl ScriptedOutcome {
    fn outcome(self, case: u32, is_crowded: bool) -> CaseRunOutcome {
        let ran = |verdict, output: Option<&str>| CompletedRun {
            result: CaseResult {
                exit_code: Some(0),
                ..judged(case, verdict)
            },
            crossed: None,
            output: output.map(print),
            suspect: FailureCause::Program,
            looks_uncompiled: false,
        };
        let killed = |ran| of_end(ran, None, Some(9));
        let late = |suspect| CompletedRun {
            crossed: Some(CrossedLimit::Cpu),
            suspect,
            ..ran(Verdict::TimeLimit, None)
        };
        let ran = match self {
            Self::Right => ran(Verdict::Accepted, Some("right")),
            Self::RightOtherwise => ran(Verdict::Accepted, Some("right ")),
            Self::Wrong => ran(Verdict::WrongAnswer, Some("wrong")),
            Self::Crash => of_end(ran(Verdict::RuntimeError, Some("")), Some(1), None),
            Self::Killed => CompletedRun {
                suspect: FailureCause::Host,
                ..killed(ran(Verdict::RuntimeError, Some("")))
            },
            Self::KilledAlone => killed(ran(Verdict::RuntimeError, Some(""))),
            Self::Late => late(FailureCause::Program),
            Self::FarTooLate => late(FailureCause::Proven),
            Self::Hurried => late(FailureCause::Host),
            Self::Crowded if is_crowded => late(FailureCause::Host),
            Self::Crowded => ran(Verdict::Accepted, Some("right")),
            Self::Uncompiled => CompletedRun {
                looks_uncompiled: true,
                ..of_end(ran(Verdict::RuntimeError, Some("")), Some(1), None)
            },
            Self::NotServed => return CaseRunOutcome::NotServed("it says no".to_owned()),
            Self::Failed => return CaseRunOutcome::Failed(SandboxFailure("the init is gone".to_owned())),
        };
        CaseRunOutcome::Ran(Box::new(ran))
    }
}

fn judged(case: u32, verdict: Verdict) -> CaseResult {
    CaseResult {
        not_run: false,
        ..CaseResult::not_run(case, verdict)
    }
}

fn of_end(ran: CompletedRun, exit_code: Option<i32>, signal: Option<i32>) -> CompletedRun {
    CompletedRun {
        result: CaseResult {
            exit_code,
            signal,
            ..ran.result
        },
        ..ran
    }
}

fn print(output: &str) -> Digest {
    Digest::compute(output.as_bytes())
}

/// The scripted outcomes for each kind of run of one test case.
#[derive(Clone, Copy, Debug)]
struct CaseScript {
    fast: ScriptedOutcome,
    natural: ScriptedOutcome,
    fresh: ScriptedOutcome,
    /// The outcome of a repeated forked run.
    again: ScriptedOutcome,
    /// The outcome of a second run in a fresh interpreter.
    fresh_again: ScriptedOutcome,
    alone: ScriptedOutcome,
}

impl CaseScript {
    /// Uses the same outcome for every run.
    fn always(comes: ScriptedOutcome) -> Self {
        Self {
            fast: comes,
            natural: comes,
            fresh: comes,
            again: comes,
            fresh_again: comes,
            alone: comes,
        }
    }

    /// Uses one outcome for forked processes and another for fresh interpreters.
    fn split(forked: ScriptedOutcome, fresh: ScriptedOutcome) -> Self {
        Self {
            fresh,
            fresh_again: fresh,
            ..Self::always(forked)
        }
    }

    fn comes(&self, step: RunStep) -> ScriptedOutcome {
        match (step.purpose, step.start) {
            (RunPurpose::Judge, StartMode::Fast) => self.fast,
            (RunPurpose::Judge, StartMode::Natural) => self.natural,
            (RunPurpose::Judge, StartMode::Fresh) | (RunPurpose::Compare, _) => self.fresh,
            (RunPurpose::Compile, _) => match self.alone {
                ScriptedOutcome::Right => ScriptedOutcome::Right,
                _ => ScriptedOutcome::Uncompiled,
            },
            (RunPurpose::AskAgain, _) => self.again,
            (RunPurpose::CompareAgain, _) => self.fresh_again,
            (RunPurpose::Repeat, _) => self.alone,
        }
    }
}

fn rules() -> PlanRules {
    PlanRules {
        timeouts_max: 3,
        output_bytes_max: None,
        stop_on_first_failure: false,
        sample: AuditSample {
            program: Digest::compute(b"p"),
            tests: Digest::compute(b"t"),
            per_mille: 0,
        },
    }
}

fn auditing() -> PlanRules {
    let sample = AuditSample {
        per_mille: 1000,
        ..rules().sample
    };
    PlanRules { sample, ..rules() }
}

/// Runs a plan with one sandbox. Returns the verdicts, and the runs in the order in which they executed.
fn follow(rules: PlanRules, start: StartMode, scripts: &[CaseScript]) -> (ProgramVerdicts, Vec<RunStep>) {
    finish(
        TestPlan::new(rules, u32::try_from(scripts.len()).unwrap(), start),
        scripts,
    )
}

/// Like [`follow`], but for a plan that may already have started.
fn finish(mut test_plan: TestPlan, scripts: &[CaseScript]) -> (ProgramVerdicts, Vec<RunStep>) {
    let mut steps = Vec::new();
    while let Some(step) = test_plan.peek() {
        assert!(steps.len() < 10 * scripts.len(), "no end: {steps:?}");
        steps.push(step);
        test_plan.begin(step);
        test_plan.end(
            step,
            scripts[step.case as usize].comes(step).outcome(step.case, false),
        );
    }
    assert!(test_plan.is_over());
    (test_plan.into_verdicts(), steps)
}

/// Formats the verdicts in test case order, with brackets around test cases that were not run.
fn words(verdicts: &ProgramVerdicts) -> String {
    let word = |case: &CaseResult| match case.not_run {
        true => format!("[{}]", case.verdict),
        false => case.verdict.to_string(),
    };
    verdicts.cases.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// Formats each run as its test case and start mode, followed by its purpose unless the purpose is `Judge`.
fn run_words(steps: &[RunStep]) -> String {
    let word = |step: &RunStep| match (step.purpose, step.entry) {
        (RunPurpose::Judge, EntryMode::Shared) => format!("{} {}", step.case, step.start),
        (purpose, EntryMode::Shared) => format!("{} {} {purpose:?}", step.case, step.start),
        (purpose, EntryMode::Alone) => format!("{} {} {purpose:?} alone", step.case, step.start),
    };
    steps.iter().map(word).collect::<Vec<_>>().join(", ")
}

fn audit(audited: u32, mismatched: u32) -> Audit {
    Audit {
        audited,
        mismatched,
        ..Audit::default()
    }
}

use ScriptedOutcome::{
    Crash, Crowded, Failed, Hurried, Killed, KilledAlone, Late, NotServed, Right, RightOtherwise, Uncompiled,
    Wrong,
};

/// Runs a plan with one sandbox, beginning in the fast start mode. Asserts that the verdicts, audit counts, stability
/// and runs are as expected.
#[track_caller]
fn check(rules: PlanRules, scripts: &[CaseScript], expected: (&str, Audit, ReportStability, &str)) {
    let (verdicts, steps) = follow(rules, StartMode::Fast, scripts);
    let found = (words(&verdicts), run_words(&steps));
    assert_eq!((found.0.as_str(), found.1.as_str()), (expected.0, expected.3));
    assert_eq!((verdicts.audit, verdicts.stability), (expected.1, expected.2));
}

#[test]
fn unsupported_start_mode_falls_back_to_next_mode() {
    let unserved = CaseScript {
        fast: NotServed,
        ..CaseScript::always(Right)
    };
    check(
        rules(),
        &[unserved; 2],
        (
            "AC AC",
            audit(0, 0),
            ReportStability::Stable,
            "0 fast, 0 natural, 1 natural",
        ),
    );
    let late_no = CaseScript {
        fast: NotServed,
        natural: NotServed,
        ..CaseScript::always(Right)
    };
    check(
        rules(),
        &[CaseScript::always(Right), late_no, CaseScript::always(Right)],
        (
            "AC AC AC",
            audit(0, 0),
            ReportStability::Stable,
            "0 fast, 1 fast, 1 natural, 1 fresh, 2 fresh",
        ),
    );
}

#[test]
fn unsupported_fresh_start_is_an_infrastructure_error() {
    let (verdicts, steps) = follow(rules(), StartMode::Fresh, &[CaseScript::always(NotServed)]);
    assert_eq!((words(&verdicts).as_str(), steps.len()), ("IE", 1));
}

#[test]
fn fresh_run_confirms_compile_error() {
    let script = CaseScript {
        fast: NotServed,
        natural: NotServed,
        ..CaseScript::always(Uncompiled)
    };
    check(
        rules(),
        &[script; 2],
        (
            "CE [CE]",
            audit(0, 0),
            ReportStability::Stable,
            "0 fast, 0 natural, 0 fresh, 0 fresh Compile",
        ),
    );
}

#[test]
fn killed_cases_are_rerun_until_a_kill_recurs() {
    let by_host = CaseScript {
        alone: Right,
        ..CaseScript::always(Killed)
    };
    let by_itself = CaseScript {
        alone: KilledAlone,
        ..CaseScript::always(Killed)
    };
    let (verdicts, steps) = follow(
        rules(),
        StartMode::Fresh,
        &[by_host, by_host, by_itself, by_itself],
    );
    assert_eq!(
        (words(&verdicts).as_str(), verdicts.stability),
        ("AC AC RE RE", ReportStability::Unstable)
    );
    let repeats = "0 fresh, 0 fresh Repeat alone, 1 fresh, 1 fresh Repeat alone, 2 fresh, 2 fresh Repeat alone, 3 fresh";
    assert_eq!(run_words(&steps), repeats);
}

#[test]
fn rerun_after_kill_does_not_consume_timeout_rerun() {
    let by_host = CaseScript {
        alone: Right,
        ..CaseScript::always(Killed)
    };
    let hurried = CaseScript {
        alone: Right,
        ..CaseScript::always(Hurried)
    };
    let (verdicts, _) = follow(rules(), StartMode::Fresh, &[by_host, hurried, by_host]);
    assert_eq!(
        (words(&verdicts).as_str(), verdicts.stability),
        ("AC AC AC", ReportStability::Stable)
    );
}

#[test]
fn process_killed_by_host_is_not_a_mismatch() {
    let script = CaseScript {
        again: Right,
        ..CaseScript::split(Killed, Right)
    };
    let runs = "0 fast, 0 fresh Compare alone, 1 fresh";
    check(
        rules(),
        &[script; 2],
        ("AC AC", audit(1, 0), ReportStability::Unstable, runs),
    );
}

#[test]
fn unsupported_start_mode_falls_back_during_rerun() {
    let failing = CaseScript::always(Wrong);
    let hurried = CaseScript {
        alone: NotServed,
        ..CaseScript::always(Hurried)
    };
    let (verdicts, steps) = follow(rules(), StartMode::Fast, &[failing, hurried]);
    assert_eq!(words(&verdicts), "WA IE");
    let runs =
        "0 fast, 0 fresh Compare, 1 fast, 1 fast Repeat alone, 1 natural Repeat alone, 1 fresh Repeat alone";
    assert_eq!(run_words(&steps), runs);
}

/// Runs a plan with several sandboxes. At each step, `choices` either starts a new run or picks a current run to end.
fn follow_in_parallel(
    mut test_plan: TestPlan,
    scripts: &[CaseScript],
    sandboxes: usize,
    choices: &[usize],
) -> ProgramVerdicts {
    let mut running: Vec<(RunStep, bool)> = Vec::new();
    let mut choices = choices.iter().copied().cycle();
    // Each test case runs at most once in each of the three start modes, once more after a timeout, and five times for
    // other purposes. Each run takes two iterations of this loop, and some iterations do nothing.
    for _ in 0..100 * (scripts.len() + 1) {
        if test_plan.is_over() {
            return test_plan.into_verdicts();
        }
        let choice = choices.next().unwrap();
        let next = test_plan.peek().filter(|_| running.len() < sandboxes);
        assert!(
            next.is_some() || !running.is_empty(),
            "the plan is stuck: {test_plan:?}"
        );
        match next {
            Some(step) if running.is_empty() || choice % 2 == 0 => {
                test_plan.begin(step);
                running.iter_mut().for_each(|(_, has_met)| *has_met = true);
                let has_met = !running.is_empty();
                running.push((step, has_met));
            }
            _ => {
                let (step, has_met) = running.swap_remove(choice / 2 % running.len());
                // A cancelled run may still end with a result.
                if step.case >= test_plan.cases_needed() && choice % 3 != 0 {
                    test_plan.withdraw(step);
                    continue;
                }
                test_plan.end(
                    step,
                    scripts[step.case as usize]
                        .comes(step)
                        .outcome(step.case, has_met),
                );
            }
        }
        let judged = running
            .iter()
            .filter(|(step, _)| step.purpose == RunPurpose::Judge);
        assert!(
            judged.count() == running.len() || running.len() == 1,
            "{running:?}"
        );
    }
    panic!("the plan never finishes: {test_plan:?}");
}

/// Returns a random outcome, weighted towards the common ones.
fn random_outcome() -> impl Strategy<Value = ScriptedOutcome> {
    let weighted = [
        (8, Right),
        (1, RightOtherwise),
        (2, Wrong),
        (2, Crash),
        (1, Killed),
        (1, KilledAlone),
        (2, Late),
        (1, ScriptedOutcome::FarTooLate),
        (2, Hurried),
        (3, Crowded),
        (1, Uncompiled),
        (1, NotServed),
        (1, Failed),
    ];
    let all: Vec<ScriptedOutcome> = weighted
        .into_iter()
        .flat_map(|(weight, comes)| vec![comes; weight])
        .collect();
    select(all)
}

fn any_script() -> impl Strategy<Value = CaseScript> {
    prop_oneof![
        6 => random_outcome().prop_map(CaseScript::always),
        2 => (random_outcome(), random_outcome()).prop_map(|(one, other)| CaseScript::split(one, other)),
        2 => uniform(random_outcome()).prop_map(|[fast, natural, fresh, again, fresh_again, alone]| {
            CaseScript { fast, natural, fresh, again, fresh_again, alone }
        }),
    ]
}

#[test]
fn report_is_independent_of_scheduling() {
    let settings = (
        0..=3_u32,
        any::<bool>(),
        select(&[0, 300, 1000]),
        select(StartMode::VARIANTS),
    );
    let inputs = (
        vec(any_script(), 0..14),
        settings,
        2..9_usize,
        vec(0..256_usize, 1..60),
    );
    fuzz(1_000, &inputs, |(scripts, settings, sandboxes, choices)| {
        let (timeouts_max, stop_on_first_failure, per_mille, start) = settings;
        let mut rules = rules();
        rules.timeouts_max = timeouts_max;
        rules.stop_on_first_failure = stop_on_first_failure;
        rules.sample.per_mille = per_mille;
        let (expected, _) = follow(rules, start, &scripts);
        let test_plan = TestPlan::new(rules, u32::try_from(scripts.len()).unwrap(), start);
        let found = follow_in_parallel(test_plan, &scripts, sandboxes, &choices);
        assert_eq!(found.cases.len(), scripts.len());
        assert_eq!(found, expected, "{scripts:?}");
    });
}
