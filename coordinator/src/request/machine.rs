//! The options that configure this machine for a run. They are not stored with the run.

use std::path::PathBuf;
use std::sync::Arc;

use roundhouse_proto::method_files::SourceSnapshot;
use roundhouse_runtime::endpoint::{BaseUrl, EndpointFlag, KeyFileFlag, TokenTimeouts};
use roundhouse_worker::llm::served::ServeOptions;

use crate::data::problem_cache::ProblemCache;

/// How a run uses this machine.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// How the model is reached.
    pub endpoints: EndpointOptions,
    /// The model server that the command starts.
    pub serve: Option<ServeOptions>,
    /// The interpreter and the sandbox.
    pub host: HostOptions,
    /// The number of samples that are generated at once.
    pub workers: Option<u32>,
    /// The number of evaluations in progress at once.
    pub eval_workers: Option<u32>,
    /// The directory in which the run directory is created.
    pub output_dir: PathBuf,
    /// The directory of the run's state, if that is not inside the run directory.
    pub data_dir: Option<PathBuf>,
    /// The file to which the model's answers are saved.
    pub record: Option<PathBuf>,
    /// The problems that have been read. The executor gives all runs of a command the same cache.
    pub problem_cache: ProblemCache,
    /// What the source of the run's method contained when the command began.
    pub method_source: Option<Arc<SourceSnapshot>>,
}

impl Machine {
    /// Whether the command starts a server whose model does not depend on `--model`.
    pub fn serves_fixed_model(&self) -> bool {
        self.serve
            .as_ref()
            .is_some_and(|serve| !serve.command.has_model())
    }
}

/// The addresses and keys of model servers, and how they are called.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "each field is described by its flag")]
pub struct EndpointOptions {
    pub base_url: Option<BaseUrl>,
    pub endpoint: Vec<EndpointFlag>,
    pub api_key_file: Vec<KeyFileFlag>,
    pub no_stream: bool,
    pub answers: Option<PathBuf>,
    pub answers_id: Option<String>,
    pub timeouts: TokenTimeouts,
}

/// The interpreter and the sandbox.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "each field is described by its flag")]
pub struct HostOptions {
    pub python: Option<PathBuf>,
    pub allow_weak_isolation: bool,
    pub i_know_this_is_unsafe: bool,
    pub allow_loopback: bool,
    pub skip_references: bool,
}
