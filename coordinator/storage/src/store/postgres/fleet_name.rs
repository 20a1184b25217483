//! The name of the fleet that a store belongs to, which keeps a second fleet from taking over its runs by mistake.

use roundhouse_text::quote::quoted;

use super::PostgresStore;
use crate::store::StoreError;

/// The file in the store that holds the name.
const NAME_FILE: &str = "store/fleet";

/// Whether a data directory has been used with a store before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Membership {
    Member,
    Newcomer,
}

impl PostgresStore {
    /// Checks that the store belongs to the fleet `name`. A member may omit the name. A store without a name takes this
    /// one, but a newcomer may name only an unused store.
    pub(super) fn check_fleet(&self, name: Option<&str>, membership: Membership) -> Result<(), StoreError> {
        let is_member = membership == Membership::Member;
        if let Some(name) = name
            && (is_member || !self.is_used()?)
        {
            self.replace_file(NAME_FILE, None, name.as_bytes())?;
        }

        let stored = self.file(NAME_FILE)?;
        let stored = stored.as_deref().map(String::from_utf8_lossy);
        if stored.as_deref() == name || (name.is_none() && is_member) {
            return Ok(());
        }

        let (owner, hint) = match stored.as_deref() {
            Some(stored) => (
                format!("the cluster {}", quoted(stored)),
                "give each cluster a database of its own; to join that cluster, give its name with `--fleet`",
            ),
            None => (
                "a cluster without a name".to_owned(),
                "give each cluster a database of its own; to name that cluster, restart one of its coordinators with `--fleet`",
            ),
        };
        Err(StoreError::Postgres {
            server: self.to_string(),
            detail: format!("it belongs to {owner}"),
            is_transient: false,
            hint: Some(hint.to_owned()),
        })
    }
}
