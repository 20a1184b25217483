//! Remembers which files a worker's methods have read, also across its restarts. It may hash those wherever they are.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_proto::check::CHECKED_FILES_MAX;
use serde::{Deserialize, Serialize};

/// The file in the worker's data directory. If it is lost or damaged, the files count as unchecked until they are read again.
const FILE: &str = "traced-files.json";

/// The files that the methods have read on this worker.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct TracedFiles {
    /// Where the methods have started. From another directory, they may find other files.
    working_dir: PathBuf,
    /// The paths from each method's directory, by the path of its main file.
    names: BTreeMap<PathBuf, BTreeSet<String>>,
    /// Where this is saved, unless the worker belongs to a local run.
    #[serde(skip)]
    path: Option<PathBuf>,
}

impl TracedFiles {
    pub(super) fn load(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let working_dir = std::env::current_dir().unwrap_or_default();

        let text = fs::read(&path).unwrap_or_default();
        let names = match serde_json::from_slice::<Self>(&text) {
            Ok(saved) if saved.working_dir == working_dir => saved.names,
            Ok(_) | Err(_) => BTreeMap::new(),
        };
        Self {
            working_dir,
            names,
            path: Some(path),
        }
    }

    pub(super) fn names_of(&self, main_file: &Path) -> BTreeSet<String> {
        self.names.get(main_file).cloned().unwrap_or_default()
    }

    /// Adds the files that a sample has read, and saves the list if any of them is new.
    pub(super) fn add(&mut self, main_file: &Path, read: impl Iterator<Item = String>) {
        let names = self.names.entry(main_file.to_owned()).or_default();
        let count_before = names.len();
        names.extend(read.take(CHECKED_FILES_MAX.saturating_sub(count_before)));

        if names.len() > count_before
            && let Err(error) = self.save()
        {
            tracing::warn!(%error, "cannot save which files the method has read");
        }
    }

    fn save(&self) -> std::io::Result<()> {
        match &self.path {
            Some(path) => fs::write(path, serde_json::to_vec(self)?),
            None => Ok(()),
        }
    }
}
