//! Finds problems that cannot be judged, based on the verdicts of the data set's correct solutions.

use std::collections::BTreeMap;

use roundhouse_proto::{Language, Problem, Verdict};

use super::{JudgedProgram, SolutionKind};
use roundhouse_dataset::quarantine::reason::{FailingProgram, FailureReason, reason_of};
use roundhouse_dataset::quarantine::{EVIDENCE_MAX, QuarantineEntry, QuarantineEvidence};
use roundhouse_dataset::{DatasetError, LoadedDataset, ProblemHead};

/// Builds an entry for each of the [`suspects`], in the order of `problems`.
pub(super) fn entries(
    programs: &[JudgedProgram],
    loaded: &LoadedDataset,
    problems: &[&ProblemHead],
    languages: &[Language],
) -> Result<Vec<QuarantineEntry>, DatasetError> {
    let suspects = suspects(programs);
    let heads = problems
        .iter()
        .copied()
        .filter(|head| suspects.contains_key(&*head.source_id));

    let mut entries = Vec::new();
    for unpacked in loaded.unpack(heads, languages) {
        let problem = unpacked?.problem;
        entries.push(entry(&problem, &suspects[&*problem.source_id]));
    }
    Ok(entries)
}

/// Returns the correct solutions, grouped by problem, for problems where at least half of those solutions fail. For
/// such a problem, a verdict on a new program means little. If fewer than half fail, the failing ones may just be slow
/// or may have been labelled correct by mistake. Programs that could not be judged are ignored.
pub(super) fn suspects(programs: &[JudgedProgram]) -> BTreeMap<&str, Vec<&JudgedProgram>> {
    let mut by_problem: BTreeMap<&str, Vec<&JudgedProgram>> = BTreeMap::new();
    for judged in programs {
        if judged.kind == SolutionKind::Correct && judged.verdict != Verdict::InternalError {
            by_problem.entry(&judged.problem).or_default().push(judged);
        }
    }

    by_problem.retain(|_, programs| {
        let failing = programs.iter().filter(|judged| judged.failing.is_some());
        failing.count() * 2 >= programs.len()
    });
    by_problem
}

/// Builds the quarantine entry for a problem on which too many correct solutions fail.
pub(super) fn entry(problem: &Problem, programs: &[&JudgedProgram]) -> QuarantineEntry {
    let mut evidence = Vec::new();
    let mut failing = Vec::new();
    for judged in programs {
        let Some(case) = &judged.failing else { continue };
        evidence.push(QuarantineEvidence {
            program: judged.index,
            verdict: judged.verdict,
            case: case.case,
        });

        let source = problem
            .solutions
            .iter()
            .find(|program| program.index == judged.index);
        let expected = problem.tests.cases.get(case.case as usize);
        failing.push(FailingProgram {
            source: source.map_or("", |program| &program.source),
            case,
            expected: expected.map_or(b"", |case| &case.expected),
        });
    }

    let FailureReason { kind, text } = reason_of(&problem.statement, &problem.tests, &failing);
    evidence.truncate(EVIDENCE_MAX);
    QuarantineEntry {
        position: problem.position,
        source_id: problem.source_id.clone(),
        kind,
        reason: text,
        programs: programs.len(),
        failing: failing.len(),
        evidence,
    }
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::{Case, CaseResult, Clip, Language, Program, QuarantineReason, TestSet, Tier};

    use super::*;

    fn problem(position: u32, source_id: &str) -> Problem {
        let program = |index| Program {
            index,
            language: Language::Python3,
            source: "print(1)".to_owned(),
        };
        Problem {
            position,
            source_id: source_id.to_owned(),
            statement: "Print any.".to_owned(),
            tests: TestSet {
                cases: vec![Case {
                    tier: Tier::Public,
                    input: "1".into(),
                    expected: "2".into(),
                }],
            },
            time_limit_ms: None,
            memory_limit_bytes: None,
            solutions: (0..20).map(program).collect(),
            incorrect_solutions: Vec::new(),
            task: roundhouse_proto::TaskType::Stdio,
        }
    }

    fn judged(source_id: &str, kind: SolutionKind, index: u32, verdict: Verdict) -> JudgedProgram {
        let case = (verdict != Verdict::Accepted).then(|| CaseResult {
            case: 0,
            verdict,
            not_run: false,
            cpu_ms: 1,
            wall_ms: 1,
            memory_bytes: 1,
            exit_code: Some(0),
            signal: None,
            stdout: Clip {
                head: "1".to_owned(),
                ..Clip::default()
            },
            stderr_tail: String::new(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        });
        JudgedProgram {
            problem: source_id.to_owned(),
            kind,
            index,
            language: "python3".to_owned(),
            verdict,
            cpu_ms: 0,
            first_failing_case: case.as_ref().map(|case| case.case),
            failing: case,
            cause: String::new(),
            submission: None,
            position: 1,
            details: String::new(),
        }
    }

    fn of(verdicts: &[(SolutionKind, Verdict)]) -> Vec<QuarantineEntry> {
        let programs: Vec<JudgedProgram> = (0..)
            .zip(verdicts)
            .map(|(index, (kind, verdict))| judged("b", *kind, index, *verdict))
            .collect();
        let entry = |(id, programs): (&str, Vec<&JudgedProgram>)| entry(&problem(2, id), &programs);
        suspects(&programs).into_iter().map(entry).collect()
    }

    #[test]
    fn problem_is_quarantined_if_half_its_solutions_fail() {
        let (right, wrong) = (SolutionKind::Correct, SolutionKind::Incorrect);
        assert_eq!(of(&[]), []);
        assert_eq!(
            of(&[(right, Verdict::Accepted), (wrong, Verdict::WrongAnswer)]),
            []
        );
        let one_of_three = [
            (right, Verdict::Accepted),
            (right, Verdict::WrongAnswer),
            (right, Verdict::Accepted),
        ];
        assert_eq!(of(&one_of_three), []);
        let half = of(&[
            (right, Verdict::Accepted),
            (right, Verdict::WrongAnswer),
            (wrong, Verdict::Accepted),
        ]);
        let evidence = QuarantineEvidence {
            program: 1,
            verdict: Verdict::WrongAnswer,
            case: 0,
        };
        let [entry] = &half[..] else {
            panic!("expected one problem: {half:?}")
        };
        assert_eq!((entry.position, entry.source_id.as_str()), (2, "b"));
        assert_eq!((entry.programs, entry.failing), (2, 1));
        assert_eq!(entry.kind, QuarantineReason::SeveralRightAnswers);
        assert_eq!(entry.evidence, [evidence]);
    }

    #[test]
    fn unjudged_program_is_ignored() {
        assert_eq!(of(&[(SolutionKind::Correct, Verdict::InternalError)]), []);
    }

    #[test]
    fn evidence_is_truncated_but_all_failures_are_counted() {
        let entries = of(&[(SolutionKind::Correct, Verdict::TimeLimit); 15]);
        let counts: Vec<(usize, usize)> = entries
            .iter()
            .map(|entry| (entry.failing, entry.evidence.len()))
            .collect();
        assert_eq!(counts, [(15, EVIDENCE_MAX)]);
    }
}
