//! Who has answered some calls. Samples are combined in one run only if this is the same for all of them.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::check::AnsweringModel;
use roundhouse_proto::{ReportedModel, RunId, SessionEvent, SessionSettings};

use crate::coordinator::Coordinator;
use crate::limits::endpoint;
use crate::run::{ModelAt, RunSpec};
use crate::runs::pipeline::{ProblemState, Run};
use crate::views::summary::{ProblemSummary, RunSummary};

/// The maximum number of models that are kept for one name. A server can send a new name with every answer.
const MODELS_MAX: usize = 32;

/// The servers and the models behind some answers. Whatever is unknown is left out, and differs from nothing.
#[derive(Clone, Debug, Default)]
pub struct Answerers {
    /// The models that answered to each name.
    models: BTreeMap<String, Vec<ReportedModel>>,
    endpoint: Option<String>,
    /// The hashes of the servers' addresses. A local run leaves them out, since its planner compares the addresses.
    pub(super) servers: BTreeSet<u64>,
}

/// How today's servers differ from those that have answered a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerChange {
    /// They have another address or command, which may have the same weights.
    Address,
    /// The model's files have other contents.
    Checkpoint,
}

impl Coordinator {
    /// Compares the servers that have answered a loaded run with those that the connected workers have for its endpoint.
    /// Returns `None` if they are the same, or if no worker has that endpoint.
    pub fn server_change(&self, run: RunId) -> Option<ServerChange> {
        let run = self.runs.get(&run)?;
        let endpoint = run.record.endpoint.as_deref()?;

        let mut servers = BTreeSet::new();
        let mut checkpoints = BTreeSet::new();
        for (_, offer) in self.fleet.servers(endpoint) {
            servers.extend(offer.known_ids());
            checkpoints.extend(offer.checkpoint);
        }

        let is_gone = |earlier: Option<u64>, current: &BTreeSet<u64>| {
            !current.is_empty() && earlier.is_some_and(|id| !current.contains(&id))
        };
        let callers = || {
            run.problems()
                .iter()
                .flat_map(|problem| &problem.callers)
                .flatten()
        };
        if callers().any(|caller| is_gone(caller.checkpoint, &checkpoints)) {
            return Some(ServerChange::Checkpoint);
        }
        callers()
            .any(|caller| is_gone(caller.server, &servers))
            .then_some(ServerChange::Address)
    }

    /// Returns who has answered a loaded run.
    pub fn answerers_of(&self, run: RunId) -> Option<Answerers> {
        self.runs.get(&run).map(Answerers::from_run)
    }

    /// Returns who would answer a new run, if its models have been checked and a worker offers its endpoint.
    pub fn checked_answerers(&self, spec: &RunSpec) -> Option<Answerers> {
        let mut answerers = Answerers::from_models(spec.checked_models.as_ref()?);

        let open = &self.fleet.capacity().open_endpoints;
        let endpoint = match &spec.model_at {
            ModelAt::Endpoint { name: Some(name) } => open.get(name)?.as_str(),
            ModelAt::Endpoint { name: None } => endpoint::choose(&spec.session.model, open)?,
            ModelAt::Offline => return None,
        };

        let servers = self.fleet.servers(endpoint);
        answerers
            .servers
            .extend(servers.flat_map(|(_, offer)| offer.known_ids()));
        answerers.endpoint = Some(endpoint.to_owned());
        Some(answerers)
    }
}

impl Answerers {
    /// Describes these models, on unknown servers.
    pub fn from_models(models: &[AnsweringModel]) -> Self {
        let mut answerers = Self::default();
        for model in models {
            answerers.add_model(&model.asked, &model.reported);
        }
        answerers
    }

    /// Returns who has answered one sample of a run.
    pub fn from_sample(run: &RunSummary, sample: &ProblemSummary) -> Self {
        let callers = sample.callers.iter().flatten();
        let mut answerers = Self {
            endpoint: run.endpoint.clone(),
            servers: callers.filter_map(|caller| caller.server).collect(),
            ..Self::default()
        };
        answerers.add_events(&run.spec.session, &sample.events);
        answerers
    }

    pub(super) fn from_run(run: &Run) -> Self {
        let mut answerers = Self::default();
        for problem in run.problems() {
            answerers.add_session(run, problem);
        }
        answerers
    }

    /// Lists the models, without their servers.
    pub fn models(&self) -> Vec<AnsweringModel> {
        let mut list = Vec::new();
        for (asked, models) in &self.models {
            list.extend(models.iter().map(|reported| AnsweringModel {
                asked: asked.clone(),
                reported: reported.clone(),
            }));
        }
        list
    }

    /// Notes that `reported` answers to the name `asked`.
    pub fn add_model(&mut self, asked: &str, reported: &ReportedModel) {
        if reported.model.is_empty() {
            return;
        }

        let models = self.models.entry(asked.to_owned()).or_default();
        match models.iter_mut().find(|model| !model.contradicts(reported)) {
            // A busy server leaves out the path of its weights, and such a report would agree with any weights.
            Some(known) if reported.says_more_than(known) => known.clone_from(reported),
            Some(_) => {}
            None => models.push(reported.clone()),
        }
        models.truncate(MODELS_MAX);
    }

    /// Whether it is known which model answers to `asked`.
    pub fn knows(&self, asked: &str) -> bool {
        self.models.contains_key(asked)
    }

    /// Whether each model has come with the path of its weights, and not only with a name.
    pub fn names_weights(&self) -> bool {
        let mut models = self.models.values().flatten();
        !self.models.is_empty() && models.all(|model| !model.root.is_empty())
    }

    /// Describes how these models have replaced the `earlier` ones. A few earlier answers of a gateway's fallback do not
    /// make today's model a new one, so both directions must differ.
    pub fn replacement_of(&self, earlier: &Self) -> Option<String> {
        earlier.change_since(self)?;
        self.change_since(earlier)
    }

    /// Describes a server or a model of `earlier` that is not among these.
    pub fn change_since(&self, earlier: &Self) -> Option<String> {
        for (asked, earlier_models) in &earlier.models {
            let Some(models) = self.models.get(asked) else {
                continue;
            };

            let is_gone = |was: &&ReportedModel| models.iter().all(|model| model.contradicts(was));
            if let Some(was) = earlier_models.iter().find(is_gone) {
                return Some(format!(
                    "the answering model changed from `{was}` to `{}`",
                    models[0]
                ));
            }
        }

        let has_other_endpoint =
            self.endpoint.is_some() && earlier.endpoint.is_some() && self.endpoint != earlier.endpoint;
        let has_other_address = !self.servers.is_empty() && !earlier.servers.is_subset(&self.servers);
        (has_other_endpoint || has_other_address)
            .then(|| "the server's address, command or checkpoint changed".to_owned())
    }

    pub(super) fn add_session(&mut self, run: &Run, problem: &ProblemState) {
        self.endpoint.clone_from(&run.record.endpoint);
        self.servers.extend(
            problem
                .callers
                .iter()
                .flatten()
                .filter_map(|caller| caller.server),
        );
        self.add_events(&run.spec.session, &problem.events);
    }

    /// Notes the models that have answered in a session with these settings.
    fn add_events(&mut self, settings: &SessionSettings, events: &[SessionEvent]) {
        for event in events {
            if let SessionEvent::Said {
                speaker,
                answered_by: Some(reported),
                ..
            } = event
            {
                self.add_model(settings.model_of(*speaker), reported);
            }
        }
    }
}
