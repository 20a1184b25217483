//! Builds the specification and the blobs of a run for a coordinator.

use anyhow::bail;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_dataset::BlobSpool;
use roundhouse_server::driver::stamp;

use crate::console::messages::printing;
use crate::console::verbosity;
use crate::messages::list::MessageList;
use crate::plan::older_releases::protocol::EarlierSettings;
use crate::request::{AnswerSource, Fleet, RunRequest};
use crate::spec::announcement;
use crate::spec::build::RunDraft;
use crate::spec::inputs::{RunInputs, RunProblems};

/// A run that is ready to be submitted.
pub struct BuiltRun {
    /// The specification.
    pub spec: RunSpec,
    /// The blobs that it refers to.
    pub parts: BlobSpool,
    /// The settings that the same flags gave under an earlier protocol.
    pub earlier: Option<EarlierSettings>,
    /// The length of each sample's statement, in bytes. It is empty if no estimate is needed.
    pub statements: Vec<usize>,
    calls_note: Option<String>,
}

impl BuiltRun {
    /// Reads the problems of a run, and builds it.
    ///
    /// # Errors
    /// Fails if a choice is missing or the problems cannot be read.
    pub fn load(request: &RunRequest<Fleet>) -> anyhow::Result<Self> {
        printing(|messages| {
            let inputs = inputs(request, messages)?;
            inputs.check_before_download(&request.options, messages)?;

            let problems = inputs.load(&request.options, messages)?;
            let built = Self::new(request, &inputs, &problems, messages)?;
            announcement::announce(&built.spec.data_set, messages);
            built.announce_calls(messages);
            Ok(built)
        })
    }

    /// Wraps a specification that is derived from a stored one, so that the coordinator has all of its blobs.
    pub fn derived(spec: RunSpec) -> Self {
        Self {
            spec,
            parts: BlobSpool::default(),
            earlier: None,
            statements: Vec::new(),
            calls_note: None,
        }
    }

    /// Builds the run, and adds any warnings about it. Its id is random.
    pub(super) fn new(
        request: &RunRequest<Fleet>,
        inputs: &RunInputs,
        problems: &RunProblems,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let draft = RunDraft::new(&request.options, inputs, problems, messages)?;
        note_needs_of_workers(&draft, messages);
        let calls_note = draft.calls_note();

        let statements = match draft.model_at {
            ModelAt::Offline => Vec::new(),
            ModelAt::Endpoint { .. } => draft.statement_lengths().repeat(draft.samples() as usize),
        };
        let earlier = EarlierSettings::for_draft(&draft);
        let (mut spec, parts) = draft.build_spec(stamp())?;
        spec.priority = request.place.priority.unwrap_or(0);
        inputs.warn_of_playback(&spec, messages);

        Ok(Self {
            spec,
            parts,
            earlier,
            statements,
            calls_note,
        })
    }

    /// Notes how many calls the run makes if it has no sample yet.
    pub(super) fn announce_calls(&self, messages: &mut MessageList) {
        if let Some(text) = &self.calls_note
            && !verbosity::is_on_screen()
        {
            messages.note(text);
        }
    }
}

/// Resolves where a run's problems and answers come from.
pub(super) fn inputs(request: &RunRequest<Fleet>, messages: &mut MessageList) -> anyhow::Result<RunInputs> {
    match &request.answers {
        AnswerSource::Model => {
            RunInputs::for_fleet(&request.options, request.place.endpoint.as_deref(), messages)
        }
        AnswerSource::Samples(samples) => RunInputs::for_samples(&request.options, samples, messages),
        AnswerSource::StoredRun(dir) => bail!("`{}` can be continued only on this machine", dir.display()),
    }
}

/// Says what the evaluation workers must have installed, since a client cannot check that.
fn note_needs_of_workers(draft: &RunDraft<'_>, messages: &mut MessageList) {
    let layout = &draft.loaded.info.layout;
    let packages = &draft.survey.packages;

    if !packages.is_empty() {
        let names: Vec<&str> = packages.iter().map(String::as_str).collect();
        messages.note(format!(
            "the tests need {}; install what is missing in the Python of every evaluation worker. The \
             sandbox hides most packages, except in a virtual environment that has a file \
             `roundhouse-environment`",
            names.join(", ")
        ));
    }

    if let Some(environment) = &layout.environment {
        let loopback = if environment.expects_loopback {
            " --allow-loopback"
        } else {
            ""
        };
        messages.note(format!(
            "every evaluation worker needs this benchmark's environment: run \
             `coordinator dataset install` on its host, and start it with `--python PATH{loopback}`"
        ));
    }

    if layout.checks_references {
        messages.note(
            "to find the problems whose reference solution fails on the workers, submit \
             `--model reference` too",
        );
    }
}
