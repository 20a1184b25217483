//! Lets workers up to release 0.7, which cannot raise a token limit, serve the runs of a newer client.
//!
//! A client that sees such a worker submits the former rule itself. But a run may be submitted before any worker has joined.
//! It then takes the former rule here, together with its experiment, unless one of those runs has begun.

use std::sync::Arc;

use roundhouse_proto::{Role, RunId, WorkerFeature};

use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::record::StoreWrite;
use crate::runs::pipeline::Run;
use crate::workers::needs::{JobRequirements, newest_feature};

const NOTICE: &str =
    "the generation workers are of an older release, so a model that reasons gets at most 32,768 tokens";

impl Coordinator {
    /// Whether every connected generation worker can raise a token limit.
    pub fn allows_long_reasoning(&self) -> bool {
        self.fleet
            .generators()
            .all(|(_, hello)| hello.features.contains(&WorkerFeature::LongReasoning))
    }

    /// Whether any run has a rule for its limit that an older coordinator would not follow.
    pub(super) fn may_raise_limits(&self) -> bool {
        self.runs.values().any(Run::may_raise_limit)
    }

    /// Gives a run the former rule, if it could not begin otherwise.
    pub(super) fn fit_limits_to_workers(&mut self, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get(&id) else { return };
        if !run.may_raise_limit() || run.has_begun() || !self.has_only_older_workers(run) {
            return;
        }

        let related: Vec<&Run> = self
            .runs
            .values()
            .filter(|other| other.may_raise_limit() && run.must_ask_like(other))
            .collect();
        if related.iter().any(|run| run.has_begun()) {
            return;
        }

        let ids: Vec<RunId> = related.iter().map(|run| run.spec.run).collect();
        for id in ids {
            let Some(run) = self.runs.get_mut(&id) else {
                continue;
            };
            run.take_former_limits();
            effects.write(StoreWrite::Run(run.record.clone()));
            effects.notify(id, ProgressEvent::Notice(NOTICE.to_owned()));
        }
    }

    /// Whether workers could take the run's sessions, but for their release.
    fn has_only_older_workers(&self, run: &Run) -> bool {
        let Some(mut needs) = self.needs_of_sessions(run) else {
            return false;
        };
        if self.fleet.serves(Role::Gen, needs) {
            return false;
        }

        if let JobRequirements::Session { feature, .. } = &mut needs {
            *feature = None;
        }
        self.fleet.serves(Role::Gen, needs)
    }
}

impl Run {
    pub(super) fn take_former_limits(&mut self) {
        self.record.has_former_limits = true;
        Arc::make_mut(&mut self.spec).session.reasoning_max_tokens = None;
        self.session_feature = newest_feature(&self.spec, Role::Gen);
    }

    fn may_raise_limit(&self) -> bool {
        self.spec.session.raised_limit().is_some()
    }

    fn has_begun(&self) -> bool {
        self.record.first_grant_ms.is_some()
    }

    /// Whether `other` is this run, belongs to its experiment, or shares samples with it.
    fn must_ask_like(&self, other: &Self) -> bool {
        let builds_on = |run: &Self, earlier: &Self| {
            let id = earlier.spec.run;
            run.spec.parent == Some(id) || run.spec.sources().any(|source| source.run == id)
        };
        let group = &self.spec.calls.budget_group;
        let shares_experiment = group.is_some()
            && *group == other.spec.calls.budget_group
            && self.record.owner == other.record.owner;

        self.spec.run == other.spec.run
            || shares_experiment
            || builds_on(self, other)
            || builds_on(other, self)
    }
}
