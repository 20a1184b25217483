//! Why a method fails: what it believed about its final programs, and what its repairs achieved.

use std::collections::BTreeMap;
use std::fmt;

use roundhouse_proto::is_default;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use super::failures::FailureCause;
use super::summary::SampleOutcome;

/// The counts of a run. They are keys of the statistics in summary.json.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MethodDiagnosis {
    /// `None` if the run has no score or was given its programs, or if the file does not record beliefs.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) final_programs: Option<FinalPrograms>,
    /// Divides [`FinalPrograms::untested_wrong`] by the reason.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) untested_reasons: BTreeMap<UntestedReason, usize>,
    /// Whether the method has tested or reviewed any program.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) method_tests: bool,
    /// Present only if the run has judged its rounds, and the method has several.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) repairs: Option<Repairs>,
}

/// The number of samples for each belief and verdict.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FinalPrograms {
    pub(crate) accepted_right: usize,
    pub(crate) accepted_wrong: usize,
    pub(crate) rejected_right: usize,
    pub(crate) rejected_wrong: usize,
    pub(crate) untested_right: usize,
    pub(crate) untested_wrong: usize,
    /// The samples that are in none of the other counts.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) without_verdict: usize,
}

/// What became of the programs before the final ones. Each number counts samples.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Repairs {
    /// The samples whose first program failed, by the cause of that failure.
    pub(crate) by_cause: BTreeMap<FailureCause, RepairCounts>,
    /// The method rejected a right program.
    pub(crate) right_rejected: usize,
    /// The method rejected a right program, and the final program is wrong.
    pub(crate) rejected_then_broken: usize,
    /// The method rejected none of its right programs, and the final program is wrong nevertheless.
    pub(crate) otherwise_broken: usize,
}

/// The samples whose first program failed for one cause.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RepairCounts {
    pub(crate) failed: usize,
    /// How many of them ended with a right program.
    pub(crate) mended: usize,
}

/// The facts about one sample. They are keys of its result in summary.json.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SampleDiagnosis {
    /// The belief about the final program. `None` if no session has ended, or if the file does not record beliefs.
    #[serde(skip_serializing_if = "is_default")]
    pub belief: Option<Belief>,
    /// The belief about each round's program. Empty if the method has checked none.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) round_beliefs: Vec<Belief>,
    /// Why the final program is untested, if the reason is known.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) untested_reason: UntestedReason,
    /// Why the first program failed, if it was judged and did.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) first_failure_cause: Option<FailureCause>,
    /// Whether the program of any round was judged and is right.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) had_right_round: bool,
    /// Whether the method rejected such a program.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) rejected_right_round: bool,
}

/// What a method believed about a program.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    IntoStaticStr
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Belief {
    /// The program passed the method's own check.
    Accepted,
    /// The program failed that check.
    Rejected,
    /// No check of the program is known.
    #[serde(other)]
    Untested,
}

impl Belief {
    pub(crate) fn from_check(has_passed: bool) -> Self {
        if has_passed {
            Self::Accepted
        } else {
            Self::Rejected
        }
    }
}

/// Why a final program is untested.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    IntoStaticStr
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum UntestedReason {
    /// A built-in method wrote it in its last allowed round.
    LastRound,
    /// A built-in method had no usable test.
    NoCases,
    /// An external method ran it only on tests of its own, and reported no result.
    OwnTests,
    /// The sample has no program.
    NoProgram,
    #[default]
    #[serde(other)]
    Unknown,
}

/// The verdict of a final program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Correctness {
    Wrong,
    Right,
}

/// The samples behind one count. Both the counts and the viewer's filter use these groups, so they cannot disagree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SampleGroup {
    Judged(Correctness),
    Believed(Correctness, Belief),
    UntestedWrong(UntestedReason),
    WithoutVerdict,
    FirstFailed(FailureCause),
    Mended(FailureCause),
    RightRejected,
    RejectedThenBroken,
    OtherwiseBroken,
}

impl SampleDiagnosis {
    /// Returns the groups of a sample that has this `outcome`.
    pub(crate) fn groups(&self, outcome: SampleOutcome) -> Vec<SampleGroup> {
        let correctness = match outcome {
            SampleOutcome::Passed => Correctness::Right,
            SampleOutcome::Failed => Correctness::Wrong,
            SampleOutcome::NotJudgeable | SampleOutcome::Error | SampleOutcome::Open => {
                return vec![SampleGroup::WithoutVerdict];
            }
        };
        let is_wrong = correctness == Correctness::Wrong;
        let belief = self.belief.unwrap_or(Belief::Untested);

        let mut groups = vec![
            SampleGroup::Judged(correctness),
            SampleGroup::Believed(correctness, belief),
        ];
        if is_wrong && belief == Belief::Untested {
            groups.push(SampleGroup::UntestedWrong(self.untested_reason));
        }

        if let Some(cause) = self.first_failure_cause {
            groups.push(SampleGroup::FirstFailed(cause));
            if !is_wrong {
                groups.push(SampleGroup::Mended(cause));
            }
        }

        if self.rejected_right_round {
            groups.push(SampleGroup::RightRejected);
            if is_wrong {
                groups.push(SampleGroup::RejectedThenBroken);
            }
        } else if self.had_right_round && is_wrong {
            groups.push(SampleGroup::OtherwiseBroken);
        }
        groups
    }
}

impl FinalPrograms {
    pub(crate) fn count(&self, correctness: Correctness, belief: Belief) -> usize {
        match (belief, correctness) {
            (Belief::Accepted, Correctness::Right) => self.accepted_right,
            (Belief::Accepted, Correctness::Wrong) => self.accepted_wrong,
            (Belief::Rejected, Correctness::Right) => self.rejected_right,
            (Belief::Rejected, Correctness::Wrong) => self.rejected_wrong,
            (Belief::Untested, Correctness::Right) => self.untested_right,
            (Belief::Untested, Correctness::Wrong) => self.untested_wrong,
        }
    }

    pub(crate) fn total(&self, correctness: Correctness) -> usize {
        let beliefs = [Belief::Accepted, Belief::Rejected, Belief::Untested];
        beliefs
            .into_iter()
            .map(|belief| self.count(correctness, belief))
            .fold(0, usize::saturating_add)
    }
}

/// Writes the group's name in the address of a page.
impl fmt::Display for SampleGroup {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: &[&str] = match *self {
            Self::Judged(correctness) => &[correctness.into()],
            Self::Believed(correctness, belief) => &[belief.into(), correctness.into()],
            Self::UntestedWrong(reason) => &["untested_wrong", reason.into()],
            Self::WithoutVerdict => &["without_verdict"],
            Self::FirstFailed(cause) => &["first", cause.into()],
            Self::Mended(cause) => &["mended", cause.into()],
            Self::RightRejected => &["right_rejected"],
            Self::RejectedThenBroken => &["rejected_then_broken"],
            Self::OtherwiseBroken => &["otherwise_broken"],
        };
        formatter.write_str(&words.join("_"))
    }
}
