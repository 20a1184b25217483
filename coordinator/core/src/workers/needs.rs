//! The requirements that a job places on a worker, besides a free slot.

use std::borrow::Cow;

use roundhouse_proto::{Comparator, Language, MethodSelector};

use crate::run::RunSpec;

/// The requirements of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobRequirements<'a> {
    Nothing,
    /// Requires support for the language, and access to the endpoint with a key that has not been rejected.
    Session {
        endpoint: Option<&'a str>,
        /// The model's files that have answered so far. A worker that serves other files must not add samples.
        checkpoint: Option<u64>,
        language: Language,
        /// The external method that must be installed on the worker.
        method: Option<MethodSelector<'a>>,
        /// Whether the worker must allow arguments for that method.
        has_arguments: bool,
    },
    /// Requires an interpreter or compiler for the language, and for that of the run's checkers.
    Evaluation {
        language: Language,
        /// The implementation and minor version that the run is pinned to.
        minor: Option<&'a str>,
        /// See [`checker_language`].
        checkers: Option<Language>,
        /// Whether the tests need a loopback device.
        opens_sockets: bool,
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
                checkpoint: None,
                language: Language::Python3,
                method: None,
                has_arguments: false,
            }
            | Self::Evaluation {
                language: Language::Python3,
                minor: Some(name),
                checkers: None,
                opens_sockets: false,
            } => name.into(),
            Self::Session { .. } | Self::Evaluation { .. } => format!("{self:?}").into(),
        }
    }
}

/// Returns the language of a run's checkers and interactors, if it is not Python. All the run's evaluations require it,
/// because they share a queue.
pub(crate) fn checker_language(spec: &RunSpec) -> Option<Language> {
    spec.comparators().find_map(Comparator::language)
}
