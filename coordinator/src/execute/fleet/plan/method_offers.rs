//! Finds out which main file a method's name stands for on the workers.
//!
//! Its hash becomes part of the run's id, so submitting again after an edit starts a new run.

use std::collections::BTreeMap;

use roundhouse_proto::{MethodId, MethodSelector};
use roundhouse_text::quote::quoted;

use super::method_copies::{listed, listed_groups};
use crate::client::CoordinatorConnection;
use crate::client::seen::SeenWorkerState;
use crate::console::exit_code::{WithHint as _, usage};
use crate::messages::list::MessageList;
use crate::request::method::MethodOptions;

/// The external methods of the workers that accept jobs, each with the names of those workers.
pub(super) struct MethodOffers(BTreeMap<MethodId, Vec<String>>);

impl MethodOffers {
    pub(super) async fn read(client: &CoordinatorConnection) -> anyhow::Result<Self> {
        let mut workers = client.workers().await?;
        workers.retain(|worker| worker.state == SeenWorkerState::Joined && !worker.draining);

        let mut offers: BTreeMap<MethodId, Vec<String>> = BTreeMap::new();
        for worker in workers {
            for method in worker.methods {
                offers.entry(method).or_default().push(worker.name.clone());
            }
        }
        Ok(Self(offers))
    }

    /// Returns the method that the workers have under `name`, if any has one.
    ///
    /// # Errors
    /// Fails if the workers disagree on it.
    pub(super) fn find(&self, name: &str) -> anyhow::Result<Option<MethodId>> {
        let named: Vec<_> = self.0.iter().filter(|(method, _)| method.name == name).collect();
        if named.len() < 2 {
            return Ok(named.first().map(|(method, _)| MethodId::clone(method)));
        }

        let groups = listed_groups(named.iter().map(|(_, workers)| workers.as_slice()));
        Err(usage(format!(
            "the workers have different versions of the method `{name}`: its main file differs between {groups}"
        ))
        .hint("copy that file to all of them, or choose one version with `--method PATH`"))
    }

    /// Whether some worker would take the jobs of `wanted`.
    pub(super) fn contains(&self, wanted: MethodSelector<'_>) -> bool {
        wanted.is_among(self.0.keys())
    }

    /// Warns if workers seem to have the client's method `own`, but none has the same main file.
    pub(super) fn warn_of_other_main_file(&self, own: &MethodId, messages: &mut MessageList) {
        let similar = self
            .0
            .iter()
            .filter(|(method, _)| method.function == own.function);

        let wanted = MethodSelector {
            id: own,
            is_named: false,
        };
        if !self.contains(wanted)
            && let Some((method, workers)) = similar.min_by_key(|(method, _)| method.name != own.name)
        {
            messages.warning(format!(
                "no worker has your copy of {}: it differs from {} on {}",
                quoted(&own.name),
                quoted(&method.name),
                listed(workers)
            ));
            messages.hint("copy your file to the workers, and then repeat this command");
        }
    }
}

/// Returns the error for a `name` that neither a worker nor a stored run has.
pub(super) fn unknown(options: &MethodOptions, name: &str) -> anyhow::Error {
    let error = options.check(&mut MessageList::default()).err();
    let message = error.map(|error| error.to_string()).unwrap_or_default();

    usage(message).hint(format!(
        "or first start a worker with `worker join --role gen --method {name}=PATH`"
    ))
}
