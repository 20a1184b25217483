//! Checks that every start mode reproduces the published verdicts of the real programs in `ROUNDHOUSE_SHARED`.
//!
//! If `ROUNDHOUSE_THOROUGH` is set, all programs are judged, using the same limits that produced the published
//! verdicts. By default, a fixed subset is judged, with a shorter time limit for programs that never terminate.

use std::path::Path;
use std::sync::Arc;

use roundhouse_judge::SandboxPool;
use roundhouse_proto::{CaseRules, EvaluateWork, EvaluationReport, Limits, StartMode, TestSet, Verdict};
use roundhouse_tests::sweep::sample_or_whole;
use serde_json::Value;

use crate::judging::fixture::{MODES, evaluation, judge_all, pool, tests, work};

/// The number of programs judged concurrently, chosen so that the queue is never empty.
const AT_A_TIME: usize = 8;
/// By default, only one in this many programs is judged.
const SAMPLE_EVERY: usize = 8;
/// The indices of the human-written programs that are judged by default. Some of the others run for half a minute.
const SAMPLE_HUMAN: [usize; 12] = [5, 8, 12, 20, 40, 54, 64, 65, 92, 111, 128, 143];
/// The CPU time limit for programs that should be rejected, when only a subset is judged.
const REJECTED_CPU_MS: u64 = 2_000;
/// The CPU time limit for programs that should be accepted. It is generous, so that a slow host does not reject a
/// correct program.
const ACCEPTED_CPU_MS: u64 = 60_000;

fn limits(cpu_ms: u64) -> Limits {
    Limits {
        cpu_ms,
        wall_ms: Limits::wall_for_cpu_ms(cpu_ms),
        ..Limits::default()
    }
}

fn rows(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// A published program: its source code, its problem's tests, whether it was accepted, and its first failing test.
struct PublishedProgram {
    tests: Arc<TestSet>,
    code: String,
    accepted: bool,
    first_failure: Option<u64>,
}

/// Loads every recorded program in the test split, together with its hidden tests.
fn code_contests(shared: &Path) -> Vec<PublishedProgram> {
    let data = shared.join("data/code_contests");
    let problems: Vec<(String, Arc<TestSet>)> = rows(&data.join("test.jsonl"))
        .iter()
        .map(|row| {
            let hidden = &row["generated_tests"];
            let list = |field: &str| hidden[field].as_array().unwrap().iter().map(text);
            let cases: Vec<(&str, &str)> = list("input").zip(list("output")).collect();
            (text(&row["name"]).to_owned(), tests(&cases))
        })
        .collect();
    published(&problems, &rows(&data.join("test_verdicts.jsonl")))
}

fn apps(shared: &Path) -> Vec<PublishedProgram> {
    let data = shared.join("data/apps");
    let problems: Vec<(String, Arc<TestSet>)> = rows(&data.join("problems.jsonl"))
        .iter()
        .map(|row| {
            let cases: Vec<(&str, &str)> = row["hidden_tests"]
                .as_array()
                .unwrap()
                .iter()
                .map(|case| (text(&case["input"]), text(&case["output"][0])))
                .collect();
            (text(&row["problem_id"]).to_owned(), tests(&cases))
        })
        .collect();
    published(&problems, &rows(&data.join("verdicts.jsonl")))
}

fn published(problems: &[(String, Arc<TestSet>)], verdicts: &[Value]) -> Vec<PublishedProgram> {
    let of = |row: &Value| {
        let id = text(&row["problem_id"]);
        let (_, tests) = problems.iter().find(|(name, _)| name == id).unwrap();
        PublishedProgram {
            tests: Arc::clone(tests),
            code: text(&row["code"]).to_owned(),
            accepted: row["accepted"].as_bool().unwrap(),
            first_failure: row["first_failing_hidden_test"].as_u64(),
        }
    };
    verdicts.iter().map(of).collect()
}

/// Judges the default subset (or all programs) in every start mode, and reports each verdict that differs from the
/// published one.
async fn assert_reproduced_in_every_mode(programs: &[PublishedProgram]) {
    let pool = pool(2);
    let chosen: Vec<&PublishedProgram> = programs
        .iter()
        .step_by(sample_or_whole(SAMPLE_EVERY, 1))
        .collect();
    for start in MODES {
        // Judge fewer programs in this mode, because starting a fresh interpreter for each test is ten times slower.
        let every = if start == StartMode::Fresh {
            sample_or_whole(3, 1)
        } else {
            1
        };
        let chosen: Vec<_> = chosen.iter().copied().step_by(every).collect();
        assert_reproduced(&pool, &chosen, start).await;
    }
}

async fn assert_reproduced(pool: &SandboxPool, programs: &[&PublishedProgram], start: StartMode) {
    let rejected = sample_or_whole(limits(REJECTED_CPU_MS), Limits::default());
    let evaluations = programs.iter().map(|program| {
        let work = EvaluateWork {
            case_rules: CaseRules {
                stop_on_first_failure: true,
                ..work(&program.tests, start).case_rules
            },
            limits: if program.accepted {
                limits(ACCEPTED_CPU_MS)
            } else {
                rejected
            },
            ..work(&program.tests, start)
        };
        evaluation(&program.code, &program.tests, work)
    });
    let reports = judge_all(pool, evaluations, AT_A_TIME).await;
    let mut wrong = Vec::new();
    for (place, (program, report)) in programs.iter().zip(&reports).enumerate() {
        // An empty program always fails, regardless of the expected output.
        let failure = first_failure(report);
        let accepted = failure.is_none() && !program.code.trim().is_empty();
        let at = failure.map(|(case, _)| case as u64);
        let is_given_up_sooner = rejected != Limits::default()
            && failure.is_some_and(|(_, verdict)| verdict == Verdict::TimeLimit);
        let same_place = program.code.trim().is_empty()
            || is_given_up_sooner
            || program.accepted
            || program.first_failure.is_none()
            || program.first_failure == at;
        if accepted != program.accepted || !same_place {
            wrong.push(format!(
                "program {place} is {failure:?}, published: accepted {}, first failure {:?}",
                program.accepted, program.first_failure
            ));
        }
    }
    assert!(wrong.is_empty(), "`{start}`: {}", wrong.join("\n"));
}

#[tokio::test]
async fn published_code_contests_verdicts_are_reproduced() {
    let Some(shared) = roundhouse_tests::shared() else {
        return;
    };
    let programs = code_contests(&shared);
    assert_eq!(programs.len(), 121);
    assert_reproduced_in_every_mode(&programs).await;
}

#[tokio::test]
async fn published_apps_verdicts_are_reproduced() {
    let Some(shared) = roundhouse_tests::shared() else {
        return;
    };
    let programs = apps(&shared);
    assert_eq!(programs.len(), 269);
    assert_reproduced_in_every_mode(&programs).await;
}

#[tokio::test]
async fn accepted_human_written_programs_pass() {
    let Some(shared) = roundhouse_tests::shared() else {
        return;
    };
    let data = shared.join("data/code_contests");
    let verdicts = rows(&data.join("train_human_verdicts.jsonl"));
    let is_accepted = |name: &str| {
        let row = verdicts
            .iter()
            .find(|row| text(&row["problem_id"]) == name)
            .unwrap();
        row["reference_verdicts"]["deepmind"] == true
    };
    let programs: Vec<(String, String, Arc<TestSet>)> = rows(&data.join("train_human.jsonl"))
        .iter()
        .enumerate()
        .filter(|(place, row)| {
            is_accepted(text(&row["name"])) && sample_or_whole(SAMPLE_HUMAN.contains(place), true)
        })
        .map(|(_, row)| {
            let list = |field: &str| row["private_tests"][field].as_array().unwrap().iter().map(text);
            let cases: Vec<(&str, &str)> = list("input").zip(list("output")).collect();
            let program = text(&row["solutions"]["solution"][0]).to_owned();
            (text(&row["name"]).to_owned(), program, tests(&cases))
        })
        .collect();
    assert_eq!(programs.len(), sample_or_whole(SAMPLE_HUMAN.len(), 127));
    let pool = pool(2);
    for start in MODES {
        let evaluations = programs.iter().map(|(_, program, tests)| {
            let work = EvaluateWork {
                limits: limits(ACCEPTED_CPU_MS),
                ..work(tests, start)
            };
            evaluation(program, tests, work)
        });
        let reports = judge_all(&pool, evaluations, AT_A_TIME).await;
        let rejected: Vec<_> = programs
            .iter()
            .zip(&reports)
            .filter_map(|((name, ..), report)| Some((name, first_failure(report)?)))
            .collect();
        assert!(rejected.is_empty(), "`{start}`: {rejected:?}");
    }
}

/// Returns the index and verdict of the first case that did not pass.
pub(crate) fn first_failure(report: &EvaluationReport) -> Option<(usize, Verdict)> {
    let failed = |(_, verdict): &(usize, Verdict)| *verdict != Verdict::Accepted;
    report
        .cases
        .iter()
        .map(|case| case.verdict)
        .enumerate()
        .find(failed)
}
