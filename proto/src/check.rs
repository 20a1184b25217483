//! Checks: what a client can ask the generation workers before it submits a run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::method_files::FileContent;
use crate::{Digest, MethodId, ReportedModel};

/// The most files in one check.
pub const CHECKED_FILES_MAX: usize = 20_000;
/// The most models that answer one run.
pub const CHECKED_MODELS_MAX: usize = 256;

/// What a check asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckQuestion {
    /// Which external methods does the worker have now? It sends [`crate::link::WorkerMsg::MethodsOffered`] before its
    /// empty answer.
    Methods,
    /// What do a method's other files contain?
    Files {
        /// The method.
        method: MethodId,
        /// Whether only the workers that offer it under that name are asked.
        is_named: bool,
        /// The paths from the directory of its main file.
        names: Vec<String>,
    },
    /// Which model answers?
    Model(ModelQuestion),
}

/// Describes the short call that shows which model answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelQuestion {
    /// For a worker, the replica to call. From a client, the run's endpoint, or empty if the coordinator chooses it.
    pub endpoint: String,
    /// The name under which the run asks for the model.
    pub model: String,
    /// The run's extra request fields.
    pub options: String,
    /// The run's token limit.
    pub max_tokens: u32,
    /// Whether the model is a base model.
    pub is_completion: bool,
    /// Whether the question is if the model reasons, and not which one it is.
    pub is_about_reasoning: bool,
}

/// What a worker has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckAnswer {
    /// The contents of the files that it has checked.
    pub files: BTreeMap<String, FileContent>,
    /// The model that has answered.
    pub model: Option<ReportedModel>,
    /// Why that model is unknown.
    pub error: Option<String>,
    /// Whether the model reasons, if that was the question.
    pub model_reasons: Option<bool>,
    /// The source and prompt files below the method's directory. Clients never see them.
    pub sources: BTreeMap<String, FileContent>,
}

/// One worker's part in a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerAnswer {
    /// The worker's name.
    pub worker: String,
    /// `None` until the worker has answered.
    pub answer: Option<CheckAnswer>,
}

/// How far a check has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckProgress {
    /// The workers that the question concerns. For a model, that is one worker for each server.
    pub answers: Vec<WorkerAnswer>,
    /// Whether further answers are expected.
    pub is_pending: bool,
    /// Set if no worker can call the model, because its endpoint has refused their keys.
    pub refusal: Option<String>,
    /// In the first reply to a question about files: those that stored runs show the method to both read and write.
    pub own_files: Vec<String>,
    /// In the last reply to such a question: stands for the source that the workers have now.
    pub source_ticket: Option<Digest>,
}

/// A model that answers to a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnsweringModel {
    /// The name in the request.
    pub asked: String,
    /// What the server has reported.
    pub reported: ReportedModel,
}

impl CheckProgress {
    /// Whether the check can go on only once a suitable worker joins.
    pub fn lacks_worker(&self) -> bool {
        self.answers.is_empty() && self.refusal.is_none()
    }
}
