//! One run on this machine: its request, and what the command has arranged around it.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use roundhouse_core::limits::pricing::BudgetUnit;
use roundhouse_core::run::fingerprint::{RunFingerprints, RunRelation};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_judge::isolation::IsolationFlags;
use roundhouse_proto::ExternalMethod;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_results::files::recording;
use roundhouse_results::files::run_dir::name::safe_name;
use roundhouse_worker::commands::cores;
use roundhouse_worker::llm::served::ServedModel;

use super::model::keyless;
use super::model::served;
use super::sharing::RunShare;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::printing;
use crate::execute::unused::{RunFacts, Way};
use crate::messages::list::MessageList;
use crate::plan::KnownRun;
use crate::request::command::TypedCommand;
use crate::request::machine::{EndpointOptions, Machine};
use crate::request::{AnswerSource, Approval, RunRequest, Stages};
use crate::spec::endpoints::ConfiguredEndpoints;
use crate::spec::inputs::RunInputs;
use crate::spec::model_servers::ModelServers;

/// The number of concurrent evaluations per core in a run that only judges. Writing a result to disk usually takes
/// longer than running the program, and sandboxes should not sit idle during that write.
const SLOTS_PER_CORE: u32 = 16;
/// The maximum number of slots that a worker accepts.
const SLOTS_MAX: u32 = 4096;
/// If there are fewer concurrent sessions than this, the machine spends most of its time waiting for the model.
const FEW_SESSIONS: u32 = 8;

/// A run that is about to start or to continue.
#[derive(Clone, Copy)]
pub(crate) struct LocalRun<'a> {
    pub(crate) request: &'a RunRequest<Machine>,
    pub(crate) approval: Approval,
    /// The server of `--serve`, which the runs of one model share.
    pub(crate) server: Option<&'a ServedModel>,
    pub(crate) part: Option<&'a ExperimentPart>,
}

/// What an experiment has planned for one of its runs.
pub(crate) struct ExperimentPart {
    /// The name of the run's directory, and the fingerprints that the run must have.
    pub(crate) run: KnownRun,
    /// The directory that has all runs of the experiment.
    pub(crate) experiment_dir: PathBuf,
    /// The directories of the runs from which it takes samples.
    pub(crate) sources: Vec<PathBuf>,
    /// The directories of the runs whose replies its external method may get.
    pub(crate) reply_sources: Vec<PathBuf>,
    /// The directory of the baseline that it extends, if it is a later stage.
    pub(crate) first_stage: Option<PathBuf>,
    /// The model's servers. They replace any that are stored, because the directory may come from another user.
    pub(crate) servers: ModelServers,
    /// The command that continues the experiment, and with it the run.
    pub(crate) command: TypedCommand,
    /// How the experiment's cost was approved. A run that turns out to cost more is approved in the same way.
    pub(crate) approval: Approval,
    /// The tokens of the longest answer that has exceeded its limit in the experiment so far, or 0.
    pub(crate) overlong_tokens: u64,
    /// Whether the command has no other run.
    pub(crate) is_only_run: bool,
    /// Set if other runs may overlap with it.
    pub(crate) share: Option<RunShare>,
}

impl<'a> LocalRun<'a> {
    pub(crate) fn new(
        request: &'a RunRequest<Machine>,
        approval: Approval,
        server: Option<&'a ServedModel>,
    ) -> Self {
        Self {
            request,
            approval,
            server,
            part: None,
        }
    }

    pub(crate) fn machine(self) -> &'a Machine {
        &self.request.place
    }

    pub(crate) fn share(self) -> Option<&'a RunShare> {
        self.part?.share.as_ref()
    }

    /// Returns the directory through which its judges take turns with those of other runs.
    pub(crate) fn core_locks(self) -> Option<&'a Path> {
        Some(&self.share()?.machine.core_locks)
    }

    pub(crate) fn is_dry(self) -> bool {
        self.approval == Approval::DryRun
    }

    /// Does a part of building the run, and prints its messages. Those of a later stage would repeat the first stage's.
    pub(crate) fn announcing<T>(self, work: impl FnOnce(&mut MessageList) -> T) -> T {
        if self.request.options.stage.is_some() {
            work(&mut MessageList::default())
        } else {
            printing(work)
        }
    }

    /// Describes a new or a planned run, for the warnings about its flags.
    pub(crate) fn facts(self, spec: &'a RunSpec) -> RunFacts<'a> {
        let way = if self.is_dry() { Way::DryRun } else { Way::Local };
        RunFacts::new(self.request, spec, way)
    }

    /// Returns the directory of the first run whose sessions a new run takes over.
    pub(crate) fn source(self) -> Option<&'a Path> {
        match &self.request.answers {
            AnswerSource::Samples(samples) => samples.keeps_sessions.then_some(&samples.path),
            AnswerSource::Model | AnswerSource::StoredRun(_) => Some(self.part?.sources.first()?),
        }
    }

    /// Resolves the inputs of a new run, and finds the servers of its model.
    pub(crate) fn inputs(self, messages: &mut MessageList) -> anyhow::Result<(RunInputs, ModelServers)> {
        let options = &self.request.options;
        if let AnswerSource::Samples(samples) = &self.request.answers {
            return Ok((
                RunInputs::for_samples(options, samples, messages)?,
                ModelServers::default(),
            ));
        }

        let endpoints = if self.is_dry() {
            keyless::endpoints(&self.endpoints(), options, variable)?
        } else {
            self.configured_endpoints()?
        };
        let inputs = RunInputs::for_local_run(options, &endpoints, messages)?;
        let servers = match &inputs.model_at {
            ModelAt::Endpoint { name: Some(name) } => ModelServers::new(endpoints.servers_of(name)),
            ModelAt::Offline | ModelAt::Endpoint { name: None } => ModelServers::default(),
        };
        Ok((inputs, servers))
    }

    /// Returns how the model is reached. With `--serve`, that includes the address of the run's own server.
    pub(crate) fn endpoints(self) -> EndpointOptions {
        match self.server {
            Some(server) => served::endpoints(self.request, server),
            None => self.machine().endpoints.clone(),
        }
    }

    /// Starts the run's server, if it has one that is not running, and waits until it answers.
    pub(crate) fn wait_for_server(self, model: &str) -> anyhow::Result<()> {
        let Some(server) = self.server else {
            return Ok(());
        };

        let beside_run = self.request.stored_run().and_then(Path::parent);
        let log_dir = beside_run.unwrap_or(&self.machine().output_dir);
        let log = log_dir.join(format!("server-{}.log", safe_name(model)));
        Ok(server.wait_until_ready(model, log)?)
    }

    /// Returns the endpoints that the request and this machine's variables define.
    pub(crate) fn configured_endpoints(self) -> anyhow::Result<ConfiguredEndpoints> {
        let options = self.endpoints();
        let endpoints =
            ConfiguredEndpoints::new(&options, self.request.options.api, variable).map_err(usage)?;

        for file in &options.api_key_file {
            let path = &file.value;
            std::fs::File::open(path).with_context(|| format!("read the key in `{}`", path.display()))?;
        }
        Ok(endpoints)
    }

    /// Returns which weaker forms of isolation the user accepts.
    pub(crate) fn isolation(self) -> IsolationFlags {
        let host = &self.machine().host;
        IsolationFlags {
            allow_weak_isolation: host.allow_weak_isolation,
            i_know_this_is_unsafe: host.i_know_this_is_unsafe,
            allow_loopback: host.allow_loopback,
            programs_are_ours: false,
        }
    }

    /// Returns the number of concurrent sessions of a new run.
    pub(crate) fn generation_slots(self) -> u32 {
        if self.request.stages == Stages::Judge {
            0
        } else if self.request.options.sequential {
            1
        } else {
            self.machine().workers.unwrap_or((cores() / 2).max(1))
        }
    }

    /// Returns the number of concurrent evaluations. Unless the user has chosen it, a command that only judges gets
    /// enough for all cores, and any other gets `usual`.
    pub(crate) fn evaluation_slots(self, usual: u32) -> u32 {
        self.machine().eval_workers.unwrap_or(match self.request.stages {
            Stages::Judge => cores().saturating_mul(SLOTS_PER_CORE).min(SLOTS_MAX),
            Stages::Generate | Stages::Both => usual,
        })
    }

    /// Whether the number of concurrent sessions is left at a default that is low, because there are few cores.
    pub(crate) fn has_few_sessions(self) -> bool {
        self.machine().workers.is_none() && !self.request.options.sequential && cores() / 2 < FEW_SESSIONS
    }

    /// Returns a clause that says where the run's limit in `unit` comes from. It is empty outside an experiment.
    pub(crate) fn budget_origin(self, unit: BudgetUnit) -> &'static str {
        let is_given = self.request.options.calls.has_budget_in(unit);

        match self.part {
            None => "",
            Some(_) if is_given => "; that limit is what was left of the experiment's budget",
            Some(_) => {
                "; that limit is what was left of the experiment's budget in an earlier command, and it \
                 stays in force"
            }
        }
    }

    /// Checks that `--record` can be honoured, if it is given.
    pub(crate) fn check_recording(self, external: Option<&ExternalMethod>) -> anyhow::Result<()> {
        match (&self.machine().record, external) {
            (None, _) => Ok(()),
            (Some(file), None) => Ok(recording::check(file)?),
            (Some(_), Some(_)) => Err(usage("`--record` cannot record an executable method")
                .hint("keep its answers with `--answers DIR`")),
        }
    }

    /// Checks that a run of an experiment has the settings and problems after which its directory is named.
    pub(crate) fn check_planned(self, spec: &RunSpec) -> anyhow::Result<()> {
        if let Some(part) = self.part
            && RunFingerprints::compute(spec).relation_to(&part.run.fingerprints) != RunRelation::Same
        {
            bail!(
                Diagnostic::new(format!(
                    "`{}` does not match the experiment's settings",
                    part.run.name
                ))
                .hint(
                    "if a file has changed since the command began, repeat the command; otherwise remove \
                     that directory"
                )
            );
        }
        Ok(())
    }
}

/// Reads an environment variable.
pub(crate) fn variable(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().into_owned())
}
