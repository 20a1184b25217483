//! Session errors and their failure classes.

use roundhouse_proto::{Failure, FailureClass};

use super::replay::ReplayFault;
use crate::generate::prompts::PromptError;

/// Why a session cannot begin or continue.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// The settings allow zero rounds.
    #[error("setting `max_rounds` is 0: expected at least 1")]
    NoRounds,
    /// A message could not be rendered.
    #[error(transparent)]
    Prompt(#[from] PromptError),
    /// The first prompt does not fit in the model's context on this server, or leaves no space for a response.
    #[error(
        "the server's context is too small for the first prompt; raise it (llama.cpp `-c`, vLLM `--max-model-len`, \
         Ollama `OLLAMA_CONTEXT_LENGTH`): {message}"
    )]
    ContextTooSmall {
        /// The server's message.
        message: String,
    },
    /// The caller did not perform the step that [`super::GenerationSession::step`] returned.
    #[error("the session was given {given} while it waits for {awaited}")]
    OutOfTurn {
        /// A description of the input that the caller passed in.
        given: &'static str,
        /// A description of the input that the step requires.
        awaited: &'static str,
    },
    /// The report is for a different test set.
    #[error("the report on round {round} has {found} cases: expected {expected}")]
    ReportSize {
        /// The zero-based round number.
        round: u32,
        /// The number of cases in the test set.
        expected: usize,
        /// The number of cases in the report.
        found: usize,
    },
    /// Every case had an infrastructure error.
    #[error("no case of round {round} could be judged")]
    NothingJudged {
        /// The zero-based round number.
        round: u32,
    },
    /// The stored events do not belong to this session.
    #[error("replay event {index} of the session")]
    Replay {
        /// The zero-based index of the event.
        index: usize,
        /// How the stored event differs from the expected one.
        #[source]
        fault: ReplayFault,
    },
}

impl From<SessionError> for Failure {
    fn from(error: SessionError) -> Self {
        let class = match &error {
            SessionError::ReportSize { .. } | SessionError::NothingJudged { .. } => FailureClass::InfraRetry,
            SessionError::ContextTooSmall { .. } => FailureClass::Model,
            // The stored events may come from different prompt templates, which another worker may have.
            SessionError::Replay { .. } => FailureClass::InfraFatal,
            SessionError::NoRounds | SessionError::Prompt(_) | SessionError::OutOfTurn { .. } => {
                FailureClass::Job
            }
        };
        let message = format!("{:#}", anyhow::Error::new(error));
        Self::new(class, message)
    }
}
