//! The requirements that a job places on a worker, besides a free slot.

use std::borrow::Cow;

use roundhouse_proto::feature::RunWorkload;
use roundhouse_proto::{Comparator, Language, MethodSelector, Role, WorkerFeature};

use crate::run::RunSpec;

/// The requirements of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobRequirements<'a> {
    Nothing,
    /// Requires support for the language, and access to the endpoint with a key that has not been rejected.
    Session {
        endpoint: Option<&'a str>,
        language: Language,
        /// The most recently introduced worker feature that the session needs.
        feature: Option<WorkerFeature>,
        /// The external method that must be installed on the worker.
        method: Option<MethodSelector<'a>>,
        /// Whether the worker must allow arguments for that method.
        has_arguments: bool,
    },
    /// Requires an interpreter or compiler for the language, and any features that the tests use.
    Evaluation {
        language: Language,
        /// The implementation and minor version that the run is pinned to.
        minor: Option<&'a str>,
        judge: JudgeNeeds,
    },
}

impl<'a> JobRequirements<'a> {
    /// Returns a key that identifies these requirements among jobs with the same role. The common cases do not
    /// allocate.
    pub(crate) fn key(self) -> Cow<'a, str> {
        match self {
            Self::Nothing => "".into(),
            Self::Session {
                endpoint: Some(name),
                language: Language::Python3,
                feature: None,
                method: None,
                has_arguments: false,
            }
            | Self::Evaluation {
                language: Language::Python3,
                minor: Some(name),
                judge: JudgeNeeds::NONE,
            } => name.into(),
            Self::Session { .. } | Self::Evaluation { .. } => format!("{self:?}").into(),
        }
    }
}

/// The requirements of a run's checkers, interactors and function tasks. They apply to all the run's evaluations,
/// because the evaluations share a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JudgeNeeds {
    /// The language of the checkers and interactors, if it is not Python.
    pub(crate) language: Option<Language>,
    /// Whether the run uses an interactor.
    pub(crate) is_interactive: bool,
    /// Whether any problem runs a checker after its interactor.
    pub(crate) has_checked_interactor: bool,
    /// The most recently introduced worker feature that the run's tasks need.
    pub(crate) functions: Option<WorkerFeature>,
}

impl JudgeNeeds {
    /// No requirements, so every worker qualifies.
    pub(crate) const NONE: Self = Self {
        language: None,
        is_interactive: false,
        has_checked_interactor: false,
        functions: None,
    };

    pub(crate) fn for_run(spec: &RunSpec) -> Self {
        Self {
            language: spec.comparators().find_map(Comparator::language),
            is_interactive: spec.comparators().any(Comparator::is_interactive),
            has_checked_interactor: spec.comparators().any(Comparator::is_checked_interactor),
            functions: newest_feature(spec, Role::Eval),
        }
    }
}

/// Returns the most recently introduced worker feature that a run's jobs of `role` need.
pub(crate) fn newest_feature(spec: &RunSpec, role: Role) -> Option<WorkerFeature> {
    let workload = RunWorkload {
        session: &spec.session,
        prompts: &spec.prompts,
        evaluation: &spec.evaluation,
        problems: &spec.problems,
    };
    workload.newest_feature(role)
}
