//! The client's view of a fleet's experiments. The field names are the keys in `--json` output.

use roundhouse_core::OwnerKind;
use roundhouse_core::run::LaterStage;
use roundhouse_proto::RunId;
use roundhouse_proto::wire::{FieldReader, WireError, v1};
use roundhouse_text::line::{NAME_CHARS_MAX, hinted_lines, one_line};
use serde::Serialize;

use super::MESSAGE_CHARS_MAX;
use super::seen::{RunList, SeenRun};

/// The most reasons that are kept for one comparison.
const REASONS_MAX: usize = 8;

/// The place of a run in its experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ExperimentPart {
    /// The experiment's name.
    pub name: String,
    /// The run's method, with its version and its arguments.
    pub method: String,
    /// The number of a later stage, from 2.
    pub stage: Option<usize>,
    /// The baseline that a stage extends, or with which a method is compared.
    pub baseline: Option<RunId>,
    /// Whether the run waits until its comparison releases it.
    pub held: bool,
    /// The newest comparison in which the run is a method.
    pub comparison: Option<SeenComparison>,
    #[serde(skip)]
    in_open_comparison: bool,
    #[serde(skip)]
    pauses_comparison: bool,
}

/// How far the comparison of one method has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SeenComparison {
    /// A later comparison has a higher number.
    #[serde(skip)]
    pub number: i64,
    /// One of `working`, `waiting`, `stopped` and `concluded`.
    pub state: String,
    /// What it waits for, or why it has stopped. Each may have a second line of the form `hint: …`.
    pub reasons: Vec<String>,
    /// The outcome, as in `compare --json`.
    pub outcome: Option<String>,
    /// The first sentence of the conclusion.
    pub sentence: Option<String>,
    /// The caveats of that conclusion.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<SeenCaveat>,
}

/// A reason to doubt a score or a conclusion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SeenCaveat {
    /// Its kind, as in summary.json.
    pub kind: String,
    /// What is wrong. It may have further lines of the form `hint: …`.
    pub text: String,
}

impl From<v1::Caveat> for SeenCaveat {
    fn from(v1::Caveat { kind, text }: v1::Caveat) -> Self {
        let text = if text.is_empty() {
            kind.replace('_', " ")
        } else {
            text
        };
        Self {
            kind: one_line(&kind, MESSAGE_CHARS_MAX),
            text: hinted_lines(&text, MESSAGE_CHARS_MAX),
        }
    }
}

impl ExperimentPart {
    pub(super) fn new(part: v1::ExperimentPart, name: Option<&str>, method: &str) -> Result<Self, WireError> {
        let fields = FieldReader::new("ExperimentPart");
        let baseline = if part.baseline.is_empty() {
            None
        } else {
            Some(RunId(fields.uuid("baseline", &part.baseline)?))
        };

        Ok(Self {
            name: one_line(name.unwrap_or_default(), NAME_CHARS_MAX),
            method: one_line(method, NAME_CHARS_MAX),
            stage: usize::try_from(part.stage).ok().filter(|number| *number > 0),
            baseline,
            held: part.held,
            comparison: part.comparison.map(SeenComparison::from),
            in_open_comparison: part.in_open_comparison,
            pauses_comparison: part.pauses_comparison,
        })
    }
}

impl From<v1::ComparisonStatus> for SeenComparison {
    fn from(status: v1::ComparisonStatus) -> Self {
        let reasons = status.reasons.iter().take(REASONS_MAX);
        Self {
            number: status.number,
            caveats: status.caveats.into_iter().map(SeenCaveat::from).collect(),
            state: one_line(&status.state, NAME_CHARS_MAX),
            reasons: reasons
                .map(|text| hinted_lines(text, MESSAGE_CHARS_MAX))
                .collect(),
            outcome: status.outcome.map(|text| one_line(&text, NAME_CHARS_MAX)),
            sentence: status.sentence.map(|text| one_line(&text, MESSAGE_CHARS_MAX)),
        }
    }
}

impl SeenComparison {
    /// Whether the coordinator goes on without the user.
    pub fn is_working(&self) -> bool {
        self.state == "working"
    }

    /// Whether the coordinator has done all that the command asked for.
    pub fn is_concluded(&self) -> bool {
        self.state == "concluded"
    }
}

impl SeenRun {
    /// Returns which stage of which baseline the run is, if it is a later one. Such a run has no score.
    pub fn later_stage(&self) -> Option<LaterStage> {
        let part = self.experiment.as_ref()?;
        Some(LaterStage {
            baseline: part.baseline?,
            number: part.stage?,
        })
    }

    /// Returns the newest comparison in which the run is a method.
    pub fn comparison(&self) -> Option<&SeenComparison> {
        self.experiment.as_ref()?.comparison.as_ref()
    }

    /// Whether the run waits until its comparison releases it.
    pub fn is_held(&self) -> bool {
        self.experiment.as_ref().is_some_and(|part| part.held)
    }

    /// Whether pausing or cancelling the run would stop a comparison, even if the run itself has ended.
    pub fn is_in_open_comparison(&self) -> bool {
        self.experiment
            .as_ref()
            .is_some_and(|part| part.in_open_comparison)
    }

    /// Whether a comparison waits until the run is resumed.
    pub fn pauses_comparison(&self) -> bool {
        self.experiment
            .as_ref()
            .is_some_and(|part| part.pauses_comparison)
    }

    /// Returns the baseline that a later stage extends, or else the run itself.
    pub fn first_stage(&self) -> RunId {
        self.later_stage().map_or(self.run, |stage| stage.baseline)
    }

    /// Whether `run` is a stage of the baseline that this run is compared with or extends.
    pub fn is_compared_with(&self, run: &Self) -> bool {
        self.experiment.as_ref().and_then(|part| part.baseline) == Some(run.first_stage())
    }

    /// Whether the run or its comparison may still call a model.
    pub fn may_spend(&self) -> bool {
        !self.state.is_over() || self.is_in_open_comparison()
    }
}

impl RunList {
    /// Returns the runs with this `--name`, the newest first. If the caller has any, those of other owners are left out.
    pub fn named(&self, name: &str) -> Vec<SeenRun> {
        let has_name = |run: &&SeenRun| !name.is_empty() && run.subdirectory.as_deref() == Some(name);
        let mut runs: Vec<SeenRun> = self.runs.iter().filter(has_name).cloned().collect();

        let is_own = |run: &SeenRun| {
            self.caller
                .as_ref()
                .is_none_or(|caller| caller.continues(run.owner.as_ref()))
        };
        if runs.iter().any(is_own) {
            runs.retain(is_own);
        }
        runs
    }

    /// Like [`Self::named`], but never returns the run of another owner. An admin also gets those without an owner, which
    /// are from before the cluster had credentials.
    pub(crate) fn own_named(&self, name: &str) -> Vec<SeenRun> {
        let is_admin = self
            .caller
            .as_ref()
            .is_some_and(|caller| caller.kind == OwnerKind::Admin);

        let mut runs = self.named(name);
        runs.retain(|run| run.owner == self.caller || (is_admin && run.owner.is_none()));
        runs
    }
}
