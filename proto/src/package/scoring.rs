//! How a package's tests earn points, and which tests can still change them.
//!
//! Groups form a tree whose leaves name tests. Several leaves may name one test, which then runs once. A failed test
//! earns nothing, so no result can be better than a pass. That makes the best case an upper bound, from which it
//! follows which tests may be skipped.

mod groups;

use serde::{Deserialize, Serialize};

pub use self::groups::GroupPoints;
use super::grading::GroupGrading;
use crate::{CaseResult, Verdict};

/// The highest maximum that a problem may have.
pub const POINTS_MAX: f64 = 1e12;
const MICROS: f64 = 1e6;

/// The points of one problem.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scoring {
    /// The points for full marks.
    pub max: f64,
    /// All tests that count. A program that this group rejects gets no points.
    pub root: TestGroup,
}

/// Tests and further groups, with the rules that combine their results.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TestGroup {
    /// The parts, in the order in which they count.
    pub parts: Vec<GroupPart>,
    /// How their points are combined.
    pub points: PointsRule,
    /// Which of them have to be accepted.
    pub accepts: AcceptanceRule,
    /// Whether the parts after the first rejected one are left out.
    pub stops_at_rejection: bool,
    /// The tests that have to pass for this group to count.
    pub requires: Vec<usize>,
    /// Set in every group of a package with a grader, where it decides the result. Such a group counts as always
    /// accepted, so a test is skipped only after a rejected test of the same group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grading: Option<GroupGrading>,
}

/// A part of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupPart {
    /// A test.
    Test {
        /// Its index in the test set.
        case: usize,
        /// What it earns if it passes without a score, and the most that a score can earn.
        points: f64,
    },
    /// A further group.
    Group(TestGroup),
}

/// How a group combines the points of its parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the names are those of the functions")]
pub enum PointsRule {
    #[default]
    Sum,
    Mean,
    Min,
    Max,
}

impl PointsRule {
    /// Returns a group's points, which are 0 if it has no parts.
    pub(super) fn combine(self, parts: impl ExactSizeIterator<Item = f64>) -> f64 {
        let count = parts.len().max(1);
        match self {
            Self::Sum => parts.sum(),
            Self::Mean => parts.sum::<f64>() / count as f64,
            Self::Min => parts.reduce(f64::min).unwrap_or(0.0),
            Self::Max => parts.reduce(f64::max).unwrap_or(0.0),
        }
    }
}

/// When a group is accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AcceptanceRule {
    /// If all of its parts are.
    All,
    /// If any of its parts is.
    Any,
    /// Whatever the results of its parts.
    #[default]
    Always,
}

/// The points of one program, in millionths, so that a rounding error cannot cost it full marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Points {
    /// What the program earned.
    pub earned_micros: u64,
    /// The points for full marks.
    pub max_micros: u64,
}

/// The result of a part.
#[derive(Clone, Copy, PartialEq)]
struct Grade {
    is_accepted: bool,
    points: f64,
}

impl Grade {
    const FAILED: Self = Self {
        is_accepted: false,
        points: 0.0,
    };
}

impl Points {
    /// Converts points, of which no fewer than 0 and no more than `max` count.
    pub(super) fn new(earned: f64, max: f64) -> Self {
        Self {
            earned_micros: to_micros(earned.min(max)),
            max_micros: to_micros(max),
        }
    }

    /// Whether these are full marks.
    pub fn are_full(self) -> bool {
        self.earned_micros >= self.max_micros
    }

    /// Returns the points that were earned.
    pub fn earned(self) -> f64 {
        self.earned_micros as f64 / MICROS
    }

    /// Returns the points for full marks.
    pub fn max(self) -> f64 {
        self.max_micros as f64 / MICROS
    }
}

impl Scoring {
    /// Returns the points for the results of all tests. Without full marks, a test whose score is less than it could be
    /// becomes a wrong answer, and keeps its score.
    pub fn award(&self, results: &mut [CaseResult]) -> Points {
        let grade = self.root.grade(results);
        let earned = if grade.is_accepted { grade.points } else { 0.0 };
        let points = Points::new(earned, self.max);

        if !points.are_full() {
            self.reject_partial_scores(results);
        }
        points
    }

    /// Turns each accepted test that earned less than it could into a wrong answer.
    fn reject_partial_scores(&self, results: &mut [CaseResult]) {
        let mut partial = Vec::new();
        self.root.for_each_test(&mut |case, points_max| {
            let grade = grade_of_test(results.get(case), points_max);
            if grade.is_accepted && grade.points < points_max {
                partial.push(case);
            }
        });

        for case in partial {
            results[case].verdict = Verdict::WrongAnswer;
        }
    }

    /// Returns which of `test_count` tests can still change the points, given the results of the first ones.
    pub fn needed(&self, results: &[CaseResult], test_count: usize) -> Vec<bool> {
        let mut needed = vec![false; test_count];
        if self.root.grade(results).is_accepted {
            self.root.mark_needed(results, &mut |case| {
                if let Some(is_needed) = needed.get_mut(case) {
                    *is_needed = true;
                }
            });
        }
        needed
    }
}

impl TestGroup {
    /// Returns the points of a program that does as well as possible on every test.
    pub fn best_points(&self) -> f64 {
        match &self.grading {
            Some(grading) => grading.best_score(&self.parts),
            None => self.grade(&[]).points,
        }
    }

    /// Calls `visit` with the index and the points of every test in this group and below it.
    pub fn for_each_test(&self, visit: &mut dyn FnMut(usize, f64)) {
        for part in &self.parts {
            match part {
                GroupPart::Test { case, points } => visit(*case, *points),
                GroupPart::Group(group) => group.for_each_test(visit),
            }
        }
    }

    /// Returns the group's result. A test without a result counts as perfect.
    fn grade(&self, results: &[CaseResult]) -> Grade {
        let passes = |case: &usize| grade_of_test(results.get(*case), 0.0).is_accepted;
        if !self.requires.iter().all(passes) {
            return Grade::FAILED;
        }

        let grades: Vec<Grade> = self.counted(results).map(|(_, grade)| grade).collect();
        let is_accepted = match self.accepts {
            AcceptanceRule::All => grades.iter().all(|grade| grade.is_accepted),
            AcceptanceRule::Any => grades.iter().any(|grade| grade.is_accepted),
            AcceptanceRule::Always => true,
        };

        let points = self.points.combine(grades.iter().map(|grade| grade.points));
        Grade { is_accepted, points }
    }

    /// Returns the parts that count, with their results.
    fn counted(&self, results: &[CaseResult]) -> impl Iterator<Item = (&GroupPart, Grade)> {
        let mut has_stopped = false;
        self.parts.iter().map_while(move |part| {
            if has_stopped {
                return None;
            }

            let grade = match part {
                GroupPart::Test { case, points } => grade_of_test(results.get(*case), *points),
                GroupPart::Group(group) => group.grade(results),
            };
            has_stopped = self.stops_at_rejection && !grade.is_accepted;
            Some((part, grade))
        })
    }

    fn mark_needed(&self, results: &[CaseResult], mark: &mut dyn FnMut(usize)) {
        if self.grade(results) == Grade::FAILED {
            return;
        }

        for &case in &self.requires {
            mark(case);
        }
        for (part, _) in self.counted(results) {
            match part {
                GroupPart::Test { case, .. } => mark(*case),
                GroupPart::Group(group) => group.mark_needed(results, mark),
            }
        }
    }
}

/// Returns the result of a test that is worth `points_max` points.
fn grade_of_test(result: Option<&CaseResult>, points_max: f64) -> Grade {
    if result.is_some_and(|result| result.verdict != Verdict::Accepted) {
        return Grade::FAILED;
    }

    let feedback = result.and_then(|result| result.assessment.as_deref());
    let points = if let Some(feedback) = feedback
        && let Some(score) = feedback.points()
    {
        let earned = if feedback.is_share {
            score * points_max
        } else {
            score
        };
        earned.min(points_max).max(0.0)
    } else {
        points_max
    };

    Grade {
        is_accepted: true,
        points,
    }
}

fn to_micros(points: f64) -> u64 {
    (points * MICROS).round() as u64
}

#[cfg(test)]
mod tests;
