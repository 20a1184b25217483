//! Decides which runs need a newer release, because an older one would silently ignore a setting and produce wrong
//! results.
//!
//! A run's jobs go only to workers that advertise each [`WorkerFeature`] that they use. A [`TaggedPart`] keeps an older
//! coordinator from resuming the run.

use std::collections::BTreeMap;

use strum::{AsRefStr, Display, VariantArray};

use crate::package::PackageKind;
use crate::{
    Comparator, Digest, EvaluationSettings, ExtractionRule, ProblemSpec, PromptSet, Role, SessionSettings,
    TaskType,
};

/// A feature that older workers lack. The variants are in release order, so a worker that supports one feature also
/// supports all earlier features.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    AsRefStr,
    Display,
    VariantArray
)]
#[strum(serialize_all = "kebab-case")]
pub enum WorkerFeature {
    /// The harness of a function task runs before the program.
    Harness,
    /// The tests of a function task run in a separate process from the program.
    Separation,
    /// A model request omits the temperature or top-p parameter.
    OmittedSampling,
    /// A model request includes a system message.
    SystemMessage,
    /// The model is a base model, which completes a text instead of answering chat messages.
    Completion,
    /// A program and its tests are combined into one source file.
    JoinedTasks,
    /// A session extracts programs using a benchmark's own rule, or extracts them for a task whose program and tests
    /// share a source file.
    Extraction,
    /// A session prefills the model's reply, or judges an answer without the code of the problem statement.
    Protocols,
    /// A session puts the answer into a gap of the statement's code.
    Infilling,
    /// A program is judged by the rules of a contest package.
    Packages,
    /// A contest package adds code to a program, or has a grader or a newer kind of validator.
    PackagePrograms,
    /// The worker answers checks. No job needs that.
    Checks,
    /// A model that reasons gets the limit of [`crate::token_limit`].
    LongReasoning,
    /// A template reads the parts of a problem, or the pieces of a published wording.
    ProblemParts,
}

impl WorkerFeature {
    /// Returns the worker role whose jobs use this feature.
    pub fn role(self) -> Role {
        match self {
            Self::Harness | Self::Separation | Self::JoinedTasks | Self::Packages | Self::PackagePrograms => {
                Role::Eval
            }
            Self::OmittedSampling
            | Self::SystemMessage
            | Self::Completion
            | Self::Extraction
            | Self::Protocols
            | Self::Infilling
            | Self::Checks
            | Self::LongReasoning
            | Self::ProblemParts => Role::Gen,
        }
    }

    /// Describes what this feature enables a worker to do.
    pub fn ability(self) -> &'static str {
        match self {
            Self::Harness => "run the harness of the tests",
            Self::Separation => "separate a program from its tests",
            Self::OmittedSampling => "leave a sampling parameter out of a request",
            Self::SystemMessage => "send a system message",
            Self::Completion => "call a base model",
            Self::JoinedTasks => "join a program with its tests",
            Self::Extraction => "extract a program as the benchmark does",
            Self::Protocols => "follow the benchmark's protocol",
            Self::Infilling => "fill a gap in a program",
            Self::Checks => "check the files of a method, or the model",
            Self::LongReasoning => "raise the token limit for a model that reasons",
            Self::ProblemParts => "fill a prompt with a published wording, or with the parts of a problem",
            Self::Packages => "judge by the rules of a contest package",
            Self::PackagePrograms => {
                "run the included code, the grader or the validator of this contest package"
            }
        }
    }
}

/// The parts of a run's specification that reach its workers.
#[derive(Clone, Copy, Debug)]
pub struct RunWorkload<'a> {
    /// The settings of the sessions.
    pub session: &'a SessionSettings,
    /// The digests of the prompt templates, by name.
    pub prompts: &'a BTreeMap<String, Digest>,
    /// How programs are judged.
    pub evaluation: &'a EvaluationSettings,
    /// The problems.
    pub problems: &'a [ProblemSpec],
}

impl RunWorkload<'_> {
    /// Returns the most recently introduced feature that the jobs of `role` use.
    pub fn newest_feature(self, role: Role) -> Option<WorkerFeature> {
        let mut features = WorkerFeature::VARIANTS.iter().copied();
        features.rfind(|feature| feature.role() == role && self.uses(*feature))
    }

    fn uses(self, feature: WorkerFeature) -> bool {
        let session = self.session;
        let mut tasks = self.problems.iter().map(|problem| &problem.task);

        match feature {
            WorkerFeature::Harness => tasks.any(|task| task.harness().is_some()),
            WorkerFeature::Separation => tasks.any(TaskType::is_separate),
            WorkerFeature::OmittedSampling => {
                session.sampling.temperature.is_none() || session.sampling.top_p.is_none()
            }
            WorkerFeature::SystemMessage => self.prompts.contains_key(PromptSet::SYSTEM),
            WorkerFeature::Completion => session.completion.is_some(),
            WorkerFeature::JoinedTasks => tasks.any(TaskType::is_joined),
            WorkerFeature::Extraction => {
                // A protocol omits the introduction of the team with an empty template, which older workers reject.
                let omits_team = self.prompts.get("team") == Some(&Digest::compute(b""));
                omits_team || !session.extraction.is_usual() || tasks.any(TaskType::is_joined)
            }
            WorkerFeature::Protocols => {
                session.call_rules.prefill.is_some() || session.extraction == ExtractionRule::Standalone
            }
            WorkerFeature::Checks => false,
            WorkerFeature::LongReasoning => session.long_reasoning_limit().is_some(),
            WorkerFeature::ProblemParts => {
                // An external method gets the parts in case it reads them, and fails visibly if it misses them.
                let has_parts = self.problems.iter().any(|problem| problem.parts.is_some());
                self.prompts.contains_key(PromptSet::PIECES) || (has_parts && session.external.is_none())
            }
            WorkerFeature::Infilling => session.has_gaps,
            WorkerFeature::Packages => {
                let mut comparators = self.problems.iter().filter_map(|problem| problem.comparator);
                comparators.any(Comparator::is_package)
            }
            WorkerFeature::PackagePrograms => {
                let mut comparators = self.problems.iter().filter_map(|problem| problem.comparator);
                comparators.any(is_beyond_plain_package)
            }
        }
    }
}

fn is_beyond_plain_package(comparator: Comparator) -> bool {
    matches!(comparator, Comparator::Package { kind, .. } if kind != PackageKind::Plain)
}

/// A part of a run specification that serializes as a JSON object. It is stored with its tag, if it has one, so that
/// older releases refuse to resume the run.
pub trait TaggedPart {
    /// Returns the name of the feature, if any, that this part uses and that an older release would silently ignore.
    fn tag(&self) -> Option<&'static str>;
}

impl TaggedPart for SessionSettings {
    fn tag(&self) -> Option<&'static str> {
        if let Some(method) = &self.external
            && (method.id.function.is_some() || !method.arguments.is_empty())
        {
            Some("method-call")
        } else if self.has_gaps {
            Some("gaps")
        } else if self.external.is_some() {
            Some("external")
        } else if self.call_rules.prefill.is_some() {
            Some("prefill")
        } else if !self.extraction.is_usual() {
            Some("extraction")
        } else if self.completion.is_some() {
            Some("completion")
        } else {
            None
        }
    }
}

/// The digests of the prompt templates.
impl TaggedPart for BTreeMap<String, Digest> {
    fn tag(&self) -> Option<&'static str> {
        [PromptSet::PIECES, PromptSet::SYSTEM]
            .into_iter()
            .find(|name| self.contains_key(*name))
    }
}
