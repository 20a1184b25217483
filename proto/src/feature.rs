//! The features that a worker advertises. If a job needed a feature that an older worker lacks, the worker would
//! silently ignore the feature and produce wrong results. A run's jobs therefore go only to workers that support all of
//! the run's features.

use strum::{AsRefStr, Display, VariantArray};

use crate::work::Role;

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
}

impl WorkerFeature {
    /// Returns the worker role whose jobs use this feature.
    pub fn role(self) -> Role {
        match self {
            Self::Harness | Self::Separation | Self::JoinedTasks | Self::Packages => Role::Eval,
            Self::OmittedSampling
            | Self::SystemMessage
            | Self::Completion
            | Self::Extraction
            | Self::Protocols
            | Self::Infilling => Role::Gen,
        }
    }
}
