//! The runs that earlier commands have left in an experiment, as a back end reports them.

use std::collections::BTreeSet;

use super::known::{KnownRun, StoredRun};

/// The stored runs of one experiment.
#[derive(Default)]
pub struct StoredRuns {
    /// Those that a command may use.
    pub runs: Vec<StoredRun>,
    /// Those whose settings cannot be read.
    pub unreadable: Vec<UnreadableRun>,
    /// The names of those that `--new` has replaced. They are in neither list above.
    pub superseded: BTreeSet<String>,
    /// The replaced runs that can be read. They keep the numbers of their methods' versions.
    pub replaced: Vec<KnownRun>,
}

/// A run directory whose settings cannot be read.
pub struct UnreadableRun {
    /// The directory's name.
    pub name: String,
    /// Why they cannot.
    pub error: anyhow::Error,
}

impl StoredRuns {
    /// Returns the usable and the replaced runs that have a version of the `wanted` method.
    pub fn versions_of(&mut self, wanted: &KnownRun) -> Vec<&mut KnownRun> {
        let usable = self.runs.iter_mut().map(|stored| &mut stored.run);
        usable
            .chain(&mut self.replaced)
            .filter(|run| run.has_method_of(wanted))
            .collect()
    }

    /// Keeps the run `name` from being used again.
    pub fn supersede(&mut self, name: String) {
        let replaced = self.runs.extract_if(.., |stored| stored.run.name == name);
        self.replaced.extend(replaced.map(|stored| stored.run));
        self.unreadable.retain(|run| run.name != name);
        self.superseded.insert(name);
    }
}
