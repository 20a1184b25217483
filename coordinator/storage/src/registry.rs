//! The registry, which lists a coordinator's runs and their directories.
//!
//! A coordinator with multiple runs keeps one file per run, `DATA/runs/RUN.json`. The file is durable before the core
//! receives the run, so an accepted run survives a crash at any point. If the store has no record of the run, the run
//! is resubmitted on the next startup. For `coordinator run`, the registry stores nothing, because there is only one
//! run and the caller supplies its directory.
//!
//! To delete a run, the coordinator first marks it for deletion, then removes its records, its results and finally its
//! registry file. A deletion that was interrupted by a crash is completed on the next startup. An unreadable run is set
//! aside (skipped but left untouched), and the reason is recorded.
//!
//! What a deleted run has used stays in `DATA/runs/SPEC.usage`. The file is named by the digest
//! of the specification, because a later run may have the same id.
//!
//! With a store in PostgreSQL, each change goes there first, and the files are a cache.
//!
//! ```text
//! {"version":1,"run":"…","spec":"…","dir":"/srv/outputs/run_20260209_153045","name":""}
//! {"version":1,"run":"…",…,"deleting":"keep_results"}
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_core::Owner;
use roundhouse_proto::{Digest, RunId};
use serde::{Deserialize, Serialize};

use crate::disk::{DiskError, cannot, create_private_dir, if_found, private_options, sync_dir};
use crate::failpoint;
use crate::store::{PostgresStore, StoreError};

/// The version of the file format. Newer versions are rejected.
const VERSION: u32 = 1;
/// The file name suffix of a registry file.
const FILE_SUFFIX: &str = ".json";
/// The file name suffix of the usage of a deleted run.
pub(crate) const USAGE_SUFFIX: &str = ".usage";
/// The file name suffix of an incomplete registry file.
const TEMP_SUFFIX: &str = ".tmp";

/// An error from reading or writing the registry.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum RegistryError {
    /// An I/O operation failed.
    #[error(transparent)]
    Io(#[from] DiskError),
    /// The shared store failed.
    #[error("cannot change the list of runs")]
    Store(#[from] StoreError),
    /// A registry file has invalid content.
    #[error("`{}` is damaged: {detail}", path.display())]
    Damaged { path: PathBuf, detail: String },
    /// A registry file was written by a newer release.
    #[error(
        "`{}` has version {found}, but this release supports versions up to {VERSION}; use a newer release",
        path.display()
    )]
    Newer { path: PathBuf, found: u32 },
}

/// The registry's entry for an accepted run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryEntry {
    /// The run's id.
    pub run: RunId,
    /// The digest of the run's specification.
    pub spec: Digest,
    /// The run directory. The path is absolute, so that it stays valid after a restart from another working directory.
    pub dir: PathBuf,
    /// The requested subdirectory of the output directory, or empty if there is none.
    pub name: String,
    /// Set while the run is being deleted. The value says whether to keep the results. The coordinator does not list
    /// such runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleting: Option<ResultRetention>,
    /// Who submitted the run, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
}

/// Whether deleting a run also deletes its results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResultRetention {
    /// The results are kept.
    KeepResults,
    /// The results are removed.
    RemoveResults,
}

/// An unreadable run, which the coordinator leaves untouched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableRun {
    /// The run's id.
    pub run: RunId,
    /// The run directory, if known.
    pub dir: Option<PathBuf>,
    /// The reason why the run cannot be read.
    pub reason: String,
}

#[derive(Serialize, Deserialize)]
struct RegistryFile {
    version: u32,
    #[serde(flatten)]
    entry: RegistryEntry,
}

/// The version field, which is parsed first because the rest of a newer file may have a different structure.
#[derive(Deserialize)]
struct RegistryVersion {
    version: u32,
}

/// The runs of a coordinator.
#[derive(Debug)]
pub struct RunRegistry {
    place: RegistryLocation,
    shared: Option<PostgresStore>,
    entries: Mutex<BTreeMap<RunId, Arc<RegistryEntry>>>,
    set_aside: Mutex<BTreeMap<RunId, UnreadableRun>>,
}

#[derive(Debug)]
enum RegistryLocation {
    /// The directory of the only run. It is returned for every run id.
    One(PathBuf),
    /// The directory that holds one registry file per run.
    Many(PathBuf),
}

impl RunRegistry {
    /// Creates the registry for a coordinator with a single run, whose directory is `dir`.
    pub fn for_single_run(dir: PathBuf) -> Self {
        Self {
            place: RegistryLocation::One(dir),
            shared: None,
            entries: Mutex::default(),
            set_aside: Mutex::default(),
        }
    }

    /// Reads the registry of a data directory. The caller must hold the store's lock. A run is marked as unreadable if
    /// its file is corrupt or was written by a newer release.
    ///
    /// # Errors
    /// Fails if the directory cannot be read or created, or if a corrupt file's name is not a run id.
    pub fn open(data_dir: &Path) -> Result<Self, RegistryError> {
        let place = data_dir.join("runs");
        create_private_dir(&place).map_err(cannot("make", &place))?;

        let mut entries = BTreeMap::new();
        let mut set_aside = BTreeMap::new();
        for file in fs::read_dir(&place).map_err(cannot("list", &place))? {
            let path = file.map_err(cannot("list", &place))?.path();
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or_default();

            if name.ends_with(TEMP_SUFFIX) {
                // The file is incomplete, so the run was never acknowledged to the client.
                fs::remove_file(&path).map_err(cannot("remove", &path))?;
                continue;
            }
            let Some(stem) = name.strip_suffix(FILE_SUFFIX) else {
                continue;
            };

            match read_entry(&path, stem) {
                Ok(entry) => {
                    entries.insert(entry.run, Arc::new(entry));
                }
                Err(error @ RegistryError::Io(_)) => return Err(error),
                Err(error) => {
                    let Ok(run) = stem.parse() else { return Err(error) };
                    let unreadable = UnreadableRun {
                        run,
                        dir: None,
                        reason: error.to_string(),
                    };
                    set_aside.insert(run, unreadable);
                }
            }
        }

        Ok(Self {
            place: RegistryLocation::Many(place),
            shared: None,
            entries: Mutex::new(entries),
            set_aside: Mutex::new(set_aside),
        })
    }

    /// Makes the registry write every change to `store` too. The directory must be that store's cache.
    #[must_use]
    pub fn shared_through(self, store: Option<PostgresStore>) -> Self {
        Self {
            shared: store,
            ..self
        }
    }

    fn share(&self, name: &str, content: Option<&[u8]>) -> Result<(), StoreError> {
        match &self.shared {
            Some(store) => store.write_file(&format!("runs/{name}"), content),
            None => Ok(()),
        }
    }

    /// Updates every run's entry to point to a directory with the same name under `output_dir`. After a restore or a
    /// move, the old location must be avoided, because another coordinator may be using it. Returns the runs whose
    /// directory does not exist.
    ///
    /// # Errors
    /// Fails if an I/O error occurs.
    pub fn move_to(&self, output_dir: &Path) -> Result<Vec<RunId>, RegistryError> {
        let parent_for = |name: &str| match name {
            "" => output_dir.to_owned(),
            name => output_dir.join(name),
        };
        let (here, elsewhere): (Vec<_>, Vec<_>) = self
            .entries()
            .into_iter()
            .partition(|entry| entry.dir.parent() == Some(&parent_for(&entry.name)));

        let mut taken: BTreeSet<PathBuf> = here.iter().map(|entry| entry.dir.clone()).collect();
        for entry in elsewhere {
            // Runs that were in different output directories before the move may have the same name.
            let dir_name = entry.dir.file_name().unwrap_or_default().to_string_lossy();
            let dir = unused_dir(&parent_for(&entry.name), &dir_name, &taken);
            taken.insert(dir.clone());
            self.add(RegistryEntry {
                dir,
                ..(*entry).clone()
            })?;
        }

        let missing = self
            .entries()
            .into_iter()
            .filter(|entry| entry.deleting.is_none() && !entry.dir.is_dir())
            .map(|entry| entry.run)
            .collect();
        Ok(missing)
    }

    /// Returns the path of a run's registry file in `data_dir`.
    pub fn file_of(data_dir: &Path, run: RunId) -> PathBuf {
        data_dir.join("runs").join(format!("{run}{FILE_SUFFIX}"))
    }

    /// Returns a run's directory, or `None` if the run is unknown or being deleted.
    pub fn dir_of(&self, run: RunId) -> Option<PathBuf> {
        match &self.place {
            RegistryLocation::One(dir) => Some(dir.clone()),
            RegistryLocation::Many(_) => self.find(run).map(|entry| entry.dir.clone()),
        }
    }

    /// Returns a run's entry. Returns `None` if the run is unknown or being deleted, or if this is a single-run
    /// registry.
    pub fn find(&self, run: RunId) -> Option<Arc<RegistryEntry>> {
        self.entry(run).filter(|entry| entry.deleting.is_none())
    }

    /// Like [`Self::find`], but includes runs that are being deleted.
    pub fn entry(&self, run: RunId) -> Option<Arc<RegistryEntry>> {
        self.entries.lock().get(&run).cloned()
    }

    /// Returns all runs sorted by id, including those being deleted. Empty for a single-run registry.
    pub fn entries(&self) -> Vec<Arc<RegistryEntry>> {
        self.entries.lock().values().cloned().collect()
    }

    /// Returns the unreadable runs, sorted by id.
    pub fn set_aside(&self) -> Vec<UnreadableRun> {
        self.set_aside.lock().values().cloned().collect()
    }

    /// Sets aside a run that cannot be read.
    pub fn mark_unreadable(&self, run: RunId, reason: String) {
        let dir = self.entry(run).map(|entry| entry.dir.clone());
        if let RegistryLocation::Many(_) = self.place {
            let aside = UnreadableRun { run, dir, reason };
            self.set_aside.lock().entry(run).or_insert(aside);
        }
    }

    /// Whether a run has been set aside as unreadable.
    pub fn is_set_aside(&self, run: RunId) -> bool {
        self.set_aside.lock().contains_key(&run)
    }

    /// Durably adds a run. Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails if an I/O error occurs, in which case the run is not added.
    ///
    /// # Panics
    /// Panics if this is a single-run registry.
    pub fn add(&self, entry: RegistryEntry) -> Result<(), RegistryError> {
        let name = format!("{}{FILE_SUFFIX}", entry.run);
        let stored = RegistryFile {
            version: VERSION,
            entry,
        };
        let text = serde_json::to_vec(&stored).map_err(|error| RegistryError::Damaged {
            path: PathBuf::from(&name),
            detail: error.to_string(),
        })?;

        self.write(&name, &text)?;
        self.entries
            .lock()
            .insert(stored.entry.run, Arc::new(stored.entry));
        Ok(())
    }

    fn write(&self, name: &str, content: &[u8]) -> Result<(), RegistryError> {
        let RegistryLocation::Many(place) = &self.place else {
            panic!("a registry of one run takes no other in");
        };

        self.share(name, Some(content))?;

        let path = place.join(name);
        let unfinished = place.join(format!("{name}{TEMP_SUFFIX}"));
        failpoint::reach("registry.write");
        write_synced(&unfinished, content).map_err(cannot("write", &unfinished))?;

        failpoint::reach("registry.rename");
        fs::rename(&unfinished, &path).map_err(cannot("rename", &path))?;

        failpoint::reach("registry.sync");
        Ok(sync_dir(place).map_err(cannot("sync", place))?)
    }

    /// Durably stores the usage of the run with the specification `spec`, before that run is deleted.
    ///
    /// # Errors
    /// Fails if an I/O error occurs.
    pub fn keep_usage(&self, spec: Digest, usage: &[u8]) -> Result<(), RegistryError> {
        self.write(&format!("{spec}{USAGE_SUFFIX}"), usage)
    }

    /// Reads the usage of the deleted runs. A run that still exists, because its deletion failed, is omitted.
    ///
    /// # Errors
    /// Fails if a file cannot be read or decoded.
    pub fn kept_usage<T>(&self, decode: fn(&[u8]) -> io::Result<T>) -> Result<Vec<T>, RegistryError> {
        let RegistryLocation::Many(place) = &self.place else {
            return Ok(Vec::new());
        };

        let existing: BTreeSet<PathBuf> = self
            .entries()
            .into_iter()
            .filter(|entry| entry.deleting.is_none())
            .map(|entry| place.join(format!("{}{USAGE_SUFFIX}", entry.spec)))
            .collect();

        let mut kept = Vec::new();
        for file in fs::read_dir(place).map_err(cannot("list", place))? {
            let path = file.map_err(cannot("list", place))?.path();
            if path.to_string_lossy().ends_with(USAGE_SUFFIX) && !existing.contains(&path) {
                let usage = fs::read(&path).and_then(|bytes| decode(&bytes));
                kept.push(usage.map_err(cannot("read", &path))?);
            }
        }

        Ok(kept)
    }

    /// Durably marks a run as being deleted. The coordinator stops listing the run, and [`Self::remove`] completes the
    /// deletion. Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails if an I/O error occurs, in which case the run remains listed.
    pub fn begin_deletion(&self, run: RunId, results: ResultRetention) -> Result<(), RegistryError> {
        match self.entry(run) {
            None => Ok(()),
            Some(entry) => self.add(RegistryEntry {
                deleting: Some(results),
                ..(*entry).clone()
            }),
        }
    }

    /// Durably removes a run whose records have been deleted. Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails if an I/O error occurs. The removal is retried on the next startup.
    pub fn remove(&self, run: RunId) -> Result<(), RegistryError> {
        let RegistryLocation::Many(place) = &self.place else {
            return Ok(());
        };

        let name = format!("{run}{FILE_SUFFIX}");
        self.share(&name, None)?;

        let path = place.join(name);
        failpoint::reach("registry.remove");
        if_found(fs::remove_file(&path)).map_err(cannot("remove", &path))?;
        sync_dir(place).map_err(cannot("sync", place))?;

        self.entries.lock().remove(&run);
        self.set_aside.lock().remove(&run);
        Ok(())
    }
}

/// Returns the first of `parent/name`, `parent/name_2` and so on that is not `taken`.
fn unused_dir(parent: &Path, name: &str, taken: &BTreeSet<PathBuf>) -> PathBuf {
    let mut dir = parent.join(name);
    let mut number = 1;
    while taken.contains(&dir) {
        number += 1;
        dir = parent.join(format!("{name}_{number}"));
    }

    dir
}

/// Reads a registry file, and checks that it belongs to `expected_run`.
fn read_entry(path: &Path, expected_run: &str) -> Result<RegistryEntry, RegistryError> {
    let text = fs::read(path).map_err(cannot("read", path))?;
    let damaged = |error: serde_json::Error| RegistryError::Damaged {
        path: path.to_owned(),
        detail: error.to_string(),
    };

    let RegistryVersion { version } = serde_json::from_slice(&text).map_err(damaged)?;
    if version > VERSION {
        return Err(RegistryError::Newer {
            path: path.to_owned(),
            found: version,
        });
    }

    let RegistryFile { entry, .. } = serde_json::from_slice(&text).map_err(damaged)?;
    if entry.run.to_string() != expected_run {
        return Err(RegistryError::Damaged {
            path: path.to_owned(),
            detail: format!("it belongs to run {}", entry.run),
        });
    }

    Ok(entry)
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = private_options().truncate(true).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use uuid::Uuid;

    use super::*;

    fn entry(n: u128) -> RegistryEntry {
        RegistryEntry {
            run: RunId(Uuid::from_u128(n)),
            spec: Digest::compute(b"spec"),
            dir: PathBuf::from(format!("/outputs/run_{n}")),
            name: String::new(),
            deleting: None,
            owner: None,
        }
    }

    #[test]
    fn added_runs_survive_reopening() {
        let data = tempfile::tempdir().unwrap();
        let registry = RunRegistry::open(data.path()).unwrap();
        assert!(registry.entries().is_empty());
        registry.add(entry(1)).unwrap();
        registry.add(entry(2)).unwrap();
        let again = RunRegistry::open(data.path()).unwrap();
        assert_eq!(again.entries(), [entry(1), entry(2)].map(Arc::new));
        assert_eq!(again.find(entry(2).run), Some(Arc::new(entry(2))));
        assert_eq!(again.dir_of(entry(1).run), Some(entry(1).dir));
        assert_eq!(again.dir_of(entry(3).run), None);
    }

    #[test]
    fn moved_runs_get_distinct_directories() {
        let (data, outputs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let registry = RunRegistry::open(data.path()).unwrap();
        let at = |n, dir: &Path, name: &str| RegistryEntry {
            dir: dir.to_owned(),
            name: name.to_owned(),
            ..entry(n)
        };
        let new = outputs.path();
        fs::create_dir(new.join("run_a")).unwrap();
        for entry in [
            at(1, Path::new("/old/run_a"), ""),
            at(2, &new.join("run_a"), ""),
            at(3, Path::new("/old/nightly/run_b"), "nightly"),
        ] {
            registry.add(entry).unwrap();
        }
        assert_eq!(registry.move_to(new).unwrap(), [entry(1).run, entry(3).run]);
        let moved = RunRegistry::open(data.path()).unwrap();
        let dirs = [1, 2, 3].map(|n| moved.dir_of(entry(n).run).unwrap());
        assert_eq!(
            dirs,
            ["run_a_2", "run_a", "nightly/run_b"].map(|name| new.join(name))
        );
    }

    #[test]
    fn open_removes_temporary_files_but_keeps_journals() {
        let data = tempfile::tempdir().unwrap();
        let runs = data.path().join("runs");
        let journal = runs.join(entry(1).run.to_string());
        fs::create_dir_all(&journal).unwrap();
        fs::write(runs.join("x.tmp"), "{\"vers").unwrap();
        let registry = RunRegistry::open(data.path()).unwrap();
        assert!(registry.entries().is_empty());
        assert!(journal.is_dir() && !runs.join("x.tmp").exists());
    }

    #[test]
    fn unreadable_run_is_set_aside() {
        let (sound, odd) = (entry(1), entry(2).run);
        for (text, expected) in [
            ("{\"version\":2,\"later\":1}".to_owned(), "has version 2"),
            ("{\"version\":1}".to_owned(), "is damaged: missing field `run`"),
            ("{".to_owned(), "is damaged: EOF"),
            (String::new(), "is damaged: EOF"),
        ] {
            let data = tempfile::tempdir().unwrap();
            RunRegistry::open(data.path())
                .unwrap()
                .add(sound.clone())
                .unwrap();
            let path = data.path().join(format!("runs/{odd}.json"));
            fs::write(&path, text).unwrap();
            let registry = RunRegistry::open(data.path()).unwrap();
            assert_eq!(registry.entries(), [Arc::new(sound.clone())]);
            let [UnreadableRun { run, dir, reason }] = &registry.set_aside()[..] else {
                panic!("{expected}: one run should be set aside");
            };
            assert_eq!((*run, dir, registry.is_set_aside(odd)), (odd, &None, true));
            assert!(reason.contains(expected), "{reason}");
            assert!(reason.contains(&path.display().to_string()), "{reason}");
            registry.remove(odd).unwrap();
            assert!(!path.exists() && registry.set_aside().is_empty());
        }
    }

    #[test]
    fn misnamed_file_is_set_aside_or_rejected() {
        let data = tempfile::tempdir().unwrap();
        RunRegistry::open(data.path()).unwrap().add(entry(1)).unwrap();
        let file = |name: &str| data.path().join("runs").join(format!("{name}.json"));
        let (right, wrong) = (file(&entry(1).run.to_string()), file(&entry(2).run.to_string()));
        fs::rename(right, &wrong).unwrap();
        let aside = RunRegistry::open(data.path()).unwrap().set_aside();
        assert!(aside[0].reason.contains("it belongs to run"), "{aside:?}");
        fs::rename(wrong, file("a")).unwrap();
        let error = RunRegistry::open(data.path()).unwrap_err().to_string();
        assert!(error.contains("it belongs to run"), "{error}");
    }

    #[test]
    fn run_being_deleted_stays_hidden_after_crash() {
        let data = tempfile::tempdir().unwrap();
        let run = entry(1).run;
        let registry = RunRegistry::open(data.path()).unwrap();
        registry.add(entry(1)).unwrap();
        registry
            .begin_deletion(run, ResultRetention::RemoveResults)
            .unwrap();
        for registry in [registry, RunRegistry::open(data.path()).unwrap()] {
            assert_eq!((registry.find(run), registry.dir_of(run)), (None, None));
            let left = registry.entry(run).unwrap();
            assert_eq!(
                (&left.dir, left.deleting),
                (&entry(1).dir, Some(ResultRetention::RemoveResults))
            );
        }
        let registry = RunRegistry::open(data.path()).unwrap();
        for _ in 0..2 {
            registry.remove(run).unwrap();
            assert_eq!(registry.entry(run), None);
        }
        assert!(RunRegistry::open(data.path()).unwrap().entries().is_empty());
        // Deleting an unknown run is a no-op.
        registry
            .begin_deletion(run, ResultRetention::KeepResults)
            .unwrap();
        assert_eq!(registry.entry(run), None);
    }

    #[test]
    fn single_run_registry_returns_directory_for_any_id() {
        let registry = RunRegistry::for_single_run(PathBuf::from("out/run_1"));
        assert_eq!(registry.dir_of(entry(9).run), Some(PathBuf::from("out/run_1")));
        assert_eq!(registry.find(entry(9).run), None);
    }
}
