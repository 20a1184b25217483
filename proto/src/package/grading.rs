//! The points of a problem whose package has its own grader: a program that turns the results of a group's parts into
//! the group's result.
//!
//! A grader may do anything with a score, such as reward a low one. So no score is capped on its way, and the other
//! groups pass on exactly the verdicts of Kattis's default grader. This module runs nothing: it names the next call.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strum::{Display, EnumString};

use super::scoring::{GroupPart, POINTS_MAX, Points, PointsRule, Scoring, TestGroup};
use crate::{CaseResult, Verdict};

/// The share of the maximum that full marks may lack, because graders print rounded numbers.
const ROUNDING: f64 = 1e-6;

/// How a group is graded, in a package that has a grader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupGrading {
    /// Whether the package's grader decides. Otherwise the default grader does.
    pub is_custom: bool,
    /// That grader's arguments.
    pub flags: Vec<String>,
    /// The score of a failed test.
    pub reject_score: f64,
    /// The highest score that the group may get, if it states one.
    pub score_max: Option<f64>,
}

/// One run of a package's grader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GraderCall {
    /// Its arguments.
    pub arguments: Vec<String>,
    /// Its standard input, with a line for each part of a group.
    pub input: String,
}

/// What the grader has answered so far.
pub type GraderReplies = BTreeMap<GraderCall, GraderResult>;

/// The result of a test or a group, as a grader reads and prints it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GraderResult {
    verdict: GraderVerdict,
    score: f64,
}

/// The verdicts that graders know, with the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Display, EnumString)]
#[strum(serialize_all = "UPPERCASE")]
enum GraderVerdict {
    Rte,
    Mle,
    Tle,
    Ole,
    Wa,
    Ac,
}

impl GraderResult {
    /// Reads a grader's output, such as `AC 12.5`. Returns `None` for anything else, including a judge error.
    pub fn parse(output: &str) -> Option<Self> {
        let (verdict, score) = output.trim().split_once(char::is_whitespace)?;
        let verdict = verdict.parse().ok()?;
        let score: f64 = score.trim_start().parse().ok()?;
        score.is_finite().then_some(Self { verdict, score })
    }

    fn accepted(score: f64) -> Self {
        let verdict = GraderVerdict::Ac;
        Self { verdict, score }
    }

    fn is_accepted(self) -> bool {
        self.verdict == GraderVerdict::Ac
    }

    fn reaches(self, score_max: f64) -> bool {
        self.is_accepted() && self.score >= score_max * (1.0 - ROUNDING)
    }
}

impl Scoring {
    /// Like [`Self::award`], for a problem with a grader. A grader does not say which test has cost points. So if a
    /// group falls short although its tests have passed, its last test becomes a wrong answer.
    ///
    /// # Errors
    /// Returns the next call that `replies` lacks, and leaves `results` unchanged.
    pub fn award_graded(
        &self,
        results: &mut [CaseResult],
        replies: &GraderReplies,
    ) -> Result<Points, GraderCall> {
        let has_not_run =
            |result: &CaseResult| matches!(result.verdict, Verdict::CompileError | Verdict::InternalError);
        if results.iter().any(has_not_run) {
            return Ok(Points::new(0.0, self.max));
        }

        let mut walk = GradingWalk {
            results,
            replies,
            shortfalls: Vec::new(),
        };
        let total = walk.grade_group(&self.root)?;
        if total.reaches(self.max) {
            return Ok(Points::new(self.max, self.max));
        }

        if walk.shortfalls.is_empty() {
            walk.note_shortfall(&self.root, total, self.max);
        }
        for (case, message) in walk.shortfalls {
            let result = &mut results[case];
            result.verdict = Verdict::WrongAnswer;
            result.assessment.get_or_insert_default().message = message;
        }

        let earned = if total.is_accepted() { total.score } else { 0.0 };
        Ok(Points::new(earned, self.max))
    }
}

impl GroupGrading {
    /// Returns the highest score that a group with these parts can get.
    pub(super) fn best_score(&self, parts: &[GroupPart]) -> f64 {
        if self.is_custom {
            return self.score_max.unwrap_or(POINTS_MAX);
        }

        let scores = parts.iter().map(|part| match part {
            GroupPart::Test { points, .. } => *points,
            GroupPart::Group(group) => group.best_points(),
        });
        let results: Vec<GraderResult> = scores.map(GraderResult::accepted).collect();
        self.grade_by_default(&results).score
    }

    /// Does what Kattis's default grader does. Of several flags for the same thing, the last counts.
    fn grade_by_default(&self, mut parts: &[GraderResult]) -> GraderResult {
        let last_of = |names: &[&str]| {
            let mut flags = self.flags.iter().map(String::as_str);
            flags.rfind(|flag| names.contains(flag))
        };
        if last_of(&["ignore_sample"]).is_some() && parts.len() == 2 {
            parts = &parts[1..];
        }

        let rule = match last_of(&["sum", "avg", "min", "max"]) {
            Some("avg") => PointsRule::Mean,
            Some("min") => PointsRule::Min,
            Some("max") => PointsRule::Max,
            _ => PointsRule::Sum,
        };
        let score = rule.combine(parts.iter().map(|part| part.score));
        if last_of(&["accept_if_any_accepted"]).is_some() && parts.iter().any(|part| part.is_accepted()) {
            return GraderResult::accepted(score);
        }

        let mut errors = parts.iter().filter(|part| !part.is_accepted());
        let error = match last_of(&["worst_error", "no_errors", "first_error", "always_accept"]) {
            Some("always_accept") => None,
            Some("first_error") => errors.next(),
            _ => errors.min_by_key(|part| part.verdict),
        };
        let verdict = error.map_or(GraderVerdict::Ac, |part| part.verdict);
        GraderResult { verdict, score }
    }

    fn grade_test(&self, result: Option<&CaseResult>, accept_score: f64) -> GraderResult {
        let verdict = match result.map(|result| result.verdict) {
            Some(Verdict::Accepted) => {
                let score = result.and_then(CaseResult::score);
                return GraderResult::accepted(score.unwrap_or(accept_score));
            }
            // In problemtools, a program that runs out of memory crashes.
            Some(Verdict::RuntimeError | Verdict::MemoryLimit) => GraderVerdict::Rte,
            Some(Verdict::TimeLimit) => GraderVerdict::Tle,
            Some(Verdict::OutputLimit) => GraderVerdict::Ole,
            Some(Verdict::WrongAnswer | Verdict::CompileError | Verdict::InternalError) | None => {
                GraderVerdict::Wa
            }
        };

        let score = self.reject_score;
        GraderResult { verdict, score }
    }
}

/// One pass over the groups, from the tests upwards.
struct GradingWalk<'a> {
    results: &'a [CaseResult],
    replies: &'a GraderReplies,
    /// The last test of each group that fell short without a failed test, with a message.
    shortfalls: Vec<(usize, String)>,
}

impl GradingWalk<'_> {
    fn grade_group(&mut self, group: &TestGroup) -> Result<GraderResult, GraderCall> {
        let grading = group.grading.clone().unwrap_or_default();
        let earlier_shortfalls = self.shortfalls.len();

        let mut parts = Vec::new();
        for part in &group.parts {
            let result = match part {
                GroupPart::Test { case, points } => grading.grade_test(self.results.get(*case), *points),
                GroupPart::Group(subgroup) => self.grade_group(subgroup)?,
            };
            parts.push(result);
            if group.stops_at_rejection && !result.is_accepted() {
                break;
            }
        }
        if !grading.is_custom {
            return Ok(grading.grade_by_default(&parts));
        }

        let lines = parts
            .iter()
            .map(|part| format!("{} {:?}\n", part.verdict, part.score));
        let call = GraderCall {
            arguments: grading.flags,
            input: lines.collect(),
        };
        let result = *self.replies.get(&call).ok_or(call)?;

        // The scores below this group need not be points.
        self.shortfalls.truncate(earlier_shortfalls);
        if let Some(score_max) = grading.score_max
            && !result.reaches(score_max)
        {
            self.note_shortfall(group, result, score_max);
        }
        Ok(result)
    }

    fn note_shortfall(&mut self, group: &TestGroup, result: GraderResult, score_max: f64) {
        let mut cases = Vec::new();
        group.for_each_test(&mut |case, _| cases.push(case));

        let has_passed = |case: &usize| {
            let result = self.results.get(*case);
            result.is_some_and(|result| result.verdict == Verdict::Accepted)
        };
        if cases.iter().all(has_passed)
            && let Some(&last) = cases.iter().max()
        {
            let GraderResult { verdict, score } = result;
            let message =
                format!("the grader gave this test's group {verdict} with {score} of {score_max} points");
            self.shortfalls.push((last, message));
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn only_a_verdict_with_a_number_is_a_reply() {
        assert_eq!(
            GraderResult::parse("AC  -1.5\r\n"),
            Some(GraderResult::accepted(-1.5))
        );
        for output in ["", "AC", "JE 0", "AC nan", "AC inf", "AC 1\nAC 2", "1 AC"] {
            assert_eq!(GraderResult::parse(output), None, "{output}");
        }
    }

    #[test]
    fn default_grader_follows_its_flags() {
        let parts = ["WA 1", "AC 5", "TLE 0"].map(|line| GraderResult::parse(line).unwrap());
        for (flags, part_count, expected) in [
            ("", 3, "TLE 6"),
            ("first_error avg", 3, "WA 2"),
            ("always_accept max min", 3, "AC 0"),
            ("accept_if_any_accepted first_error max", 3, "AC 5"),
            ("ignore_sample", 2, "AC 5"),
            ("ignore_sample accept_if_any_accepted", 1, "WA 1"),
        ] {
            let grading = GroupGrading {
                flags: flags.split(' ').map(str::to_owned).collect(),
                ..GroupGrading::default()
            };
            let result = grading.grade_by_default(&parts[..part_count]);
            assert_eq!(Some(result), GraderResult::parse(expected), "{flags}");
        }
    }
}
