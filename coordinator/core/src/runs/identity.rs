//! Decides which run a repeated command refers to.
//!
//! A client derives a run's id from its settings, so two owners can ask for the same id. The first one gets it.
//! Other owners get an id that is derived from that id and from the owner.

use std::collections::BTreeSet;

use roundhouse_proto::{Digest, RunId};

use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::owner::{Owner, OwnerKind};
use crate::record::StoreWrite;

impl Coordinator {
    /// Returns the id that `asked` stands for when `caller` submits it: that of a run which the caller continues, or
    /// else the id for a new run.
    pub fn resolve_run(&self, asked: RunId, caller: Option<&Owner>) -> RunId {
        let Some(caller) = caller else { return asked };

        let id_for_caller = scoped(asked, caller);
        let owners: BTreeSet<&Owner> = self
            .runs
            .values()
            .filter_map(|run| run.record.owner.as_ref())
            .collect();
        let ids_for_owners = owners.into_iter().map(|owner| scoped(asked, owner));
        let continued_run = [id_for_caller, asked]
            .into_iter()
            .chain(ids_for_owners)
            .filter_map(|id| self.runs.get(&id))
            .find(|run| caller.continues(run.record.owner.as_ref()));
        if let Some(run) = continued_run {
            return run.spec.run;
        }

        // A personal run has the same id whether or not another owner came first.
        if caller.kind == OwnerKind::Personal || self.runs.contains_key(&asked) {
            id_for_caller
        } else {
            asked
        }
    }

    /// Returns when a command last submitted a run or chose it again. While no worker offers a method, its name stands for
    /// the version of the latest such run.
    pub fn submitted_unix_us(&self, id: RunId) -> Option<i64> {
        let run = self.runs.get(&id)?;
        Some(run.record.repeated_unix_us.unwrap_or(run.spec.started.unix_us))
    }

    pub(crate) fn repeated(&mut self, id: RunId, unix_us: i64, effects: &mut Effects) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.record.repeated_unix_us = Some(unix_us);
            effects.write(StoreWrite::Run(run.record.clone()));
        }
    }
}

/// Derives an owner's own id for a run. If this changes, users pay for their runs again.
fn scoped(run: RunId, owner: &Owner) -> RunId {
    let text = format!(
        "roundhouse owner 1\n{run}\n{}\n{}",
        <&str>::from(owner.kind),
        owner.name
    );
    RunId::from_digest(Digest::compute(text.as_bytes()))
}
