//! Resolves the name of a method that workers have installed to its hash.
//!
//! The hash becomes part of the run's id, so submitting again after a change to the method starts a new run.

use std::collections::BTreeSet;

use roundhouse_proto::MethodId;

use crate::client::CoordinatorConnection;
use crate::client::seen::SeenWorkerState;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::printing;
use crate::request::method::{MethodChoice, MethodOptions};

/// Replaces a name that is not built in with the method that the connected workers have under that name.
///
/// # Errors
/// Fails if the coordinator cannot be reached, or if no worker has such a method, or if the workers disagree on it.
pub(super) async fn resolve(
    options: &mut MethodOptions,
    client: &CoordinatorConnection,
) -> anyhow::Result<()> {
    let Some(MethodChoice::Unknown(name)) = &options.choice else {
        return Ok(());
    };

    let workers = client.workers().await?;
    let mut named: BTreeSet<MethodId> = workers
        .into_iter()
        .filter(|worker| worker.state == SeenWorkerState::Joined)
        .flat_map(|worker| worker.methods)
        .filter(|method| method.name == *name)
        .collect();

    let Some(method) = named.pop_first() else {
        let unknown = printing(|messages| options.check(messages))
            .err()
            .map(|error| error.to_string());
        return Err(usage(unknown.unwrap_or_default()).hint(format!(
            "or first start a worker with `worker join --role gen --method {name}=PATH`"
        )));
    };
    if !named.is_empty() {
        return Err(usage(format!(
            "the workers have different versions of the method `{name}`"
        ))
        .hint("choose one with `--method PATH`; `coordinator workers --json` shows the hashes"));
    }

    options.choice = Some(MethodChoice::OfWorkers(method));
    Ok(())
}
