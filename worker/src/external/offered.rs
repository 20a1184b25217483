//! The external methods that a worker offers. Their files may be edited while it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use roundhouse_proto::MethodId;
use roundhouse_proto::method_files::{EditedFile, FileContent, MethodFiles};
use roundhouse_runtime::log::Message;

use super::function::missing_interpreter;
use super::installed::{InstalledMethod, MethodFileError};
use super::reads::{MethodPlace, OwnWrites, edited_main_file, is_undone};
use super::traced::TracedFiles;
use crate::log::print_message;

/// The most edits whose undoing a worker looks for.
const WATCHED_MAX: usize = 64;

/// The methods that the operator has installed on this worker.
pub(crate) struct OfferedMethods {
    installed: Vec<InstalledMethod>,
    /// Those that could be started when they were last opened, with the hashes that they had then.
    current: Mutex<Vec<InstalledMethod>>,
    /// The main files that were below the working directory when the worker started.
    began_in_working_dir: BTreeSet<PathBuf>,
    traced: Mutex<TracedFiles>,
    pub(super) own_writes: Mutex<OwnWrites>,
    /// The edits for which runs may be waiting, the oldest first.
    watched: Mutex<Vec<EditedFile>>,
}

impl OfferedMethods {
    /// Offers the methods of a local run as they are. It has no other worker, so its samples must fail instead of waiting.
    pub(crate) fn for_local_run(installed: &[InstalledMethod]) -> Self {
        Self {
            installed: installed.to_vec(),
            current: Mutex::new(installed.to_vec()),
            began_in_working_dir: BTreeSet::new(),
            traced: Mutex::default(),
            own_writes: Mutex::default(),
            watched: Mutex::default(),
        }
    }

    /// Offers those methods that can be started, and warns of the others.
    pub(crate) fn for_fleet(installed: &[InstalledMethod], data_dir: &Path) -> Self {
        let paths = installed.iter().map(|method| method.path.clone());
        let methods = Self {
            began_in_working_dir: paths.filter(|path| is_in_working_dir(path)).collect(),
            traced: Mutex::new(TracedFiles::load(data_dir)),
            ..Self::for_local_run(installed)
        };

        methods.reopen();
        methods
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.installed.is_empty()
    }

    pub(crate) fn ids(&self) -> Vec<MethodId> {
        self.current
            .lock()
            .iter()
            .map(|method| method.id.clone())
            .collect()
    }

    /// Hashes the main files again. A method that cannot be started is not offered, since it would take samples from the
    /// other workers only to fail.
    pub(crate) fn reopen(&self) {
        let offered_before = self.ids();

        let mut current = Vec::new();
        for method in &self.installed {
            let name = &method.id.name;
            match self.open_startable(method) {
                Ok(method) => current.push(method),
                Err(error) if offered_before.iter().any(|id| id.name == *name) => {
                    print_message(Message::warning(format!(
                        "this worker does not offer `{name}`: {error}"
                    )));
                }
                Err(_) => {}
            }
        }
        let before = std::mem::replace(&mut *self.current.lock(), current.clone());
        for edited in before.iter().filter(|method| !current.contains(method)) {
            self.watch(edited_main_file(edited));
        }
    }

    /// Begins to look whether an edit is undone.
    pub(crate) fn watch(&self, edit: EditedFile) {
        let mut watched = self.watched.lock();
        watched.retain(|other| *other != edit);
        watched.push(edit);
        if watched.len() > WATCHED_MAX {
            watched.remove(0);
        }
    }

    /// Forgets the edits that are undone, and returns whether there were any.
    pub(crate) fn forget_undone_edits(&self) -> bool {
        let mut undone = self.watched.lock().clone();
        undone.retain(is_undone);

        self.watched.lock().retain(|edit| !undone.contains(edit));
        !undone.is_empty()
    }

    /// Hashes the source and the prompts below a method's directory.
    pub(crate) fn hash_sources(&self, wanted: &MethodId) -> BTreeMap<String, FileContent> {
        let place = self
            .find(wanted)
            .and_then(|method| MethodPlace::new(&method.path).ok());
        place.map(|place| place.hash_sources()).unwrap_or_default()
    }

    /// Finds the method that runs the sessions of `wanted`. Two directories may have the same main file beside different
    /// prompts, so the name decides between those.
    pub(crate) fn find(&self, wanted: &MethodId) -> Option<InstalledMethod> {
        let current = self.current.lock();
        let same_code = current.iter().filter(|method| method.id.is_same_code(wanted));
        same_code
            .min_by_key(|method| method.id.name != wanted.name)
            .cloned()
    }

    /// Hashes those of a method's files that are below its directory, or that it has read on this worker.
    pub(crate) fn hash_files(&self, wanted: &MethodId, names: Vec<String>) -> BTreeMap<String, FileContent> {
        let mut contents = BTreeMap::new();
        let Some(method) = self.find(wanted) else {
            return contents;
        };
        let Ok(place) = MethodPlace::new(&method.path) else {
            return contents;
        };

        let traced = self.traced.lock().names_of(&method.path);
        for name in names {
            if traced.contains(&name) || (place.contains(&name) && !place.is_shadowed(&name)) {
                let content = place.content(&name);
                contents.insert(name, content);
            }
        }
        contents
    }

    /// Notes the files that a sample has read.
    pub(super) fn add_traced(&self, main_file: &Path, files: &MethodFiles) {
        let names = files.read.iter().map(|file| file.name.clone());
        self.traced.lock().add(main_file, names);
    }

    fn open_startable(&self, method: &InstalledMethod) -> Result<InstalledMethod, MethodFileError> {
        let current = InstalledMethod::reopen(&method.id, &method.path)?;
        if let Some(interpreter) = missing_interpreter(&current) {
            return Err(MethodFileError::MissingInterpreter(interpreter));
        }

        // A link such as `current` now leads to another release, but relative paths still lead to the old one.
        if self.began_in_working_dir.contains(&method.path) && !is_in_working_dir(&method.path) {
            return Err(MethodFileError::LeftWorkingDir(current.path));
        }
        Ok(current)
    }
}

fn is_in_working_dir(main_file: &Path) -> bool {
    MethodPlace::new(main_file).is_ok_and(|place| place.is_in_working_dir())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::fs;
    use std::os::unix::fs::symlink;

    use roundhouse_proto::method_files::FileRead;

    use super::*;

    fn install(root: &Path, name: &str, text: &str) -> InstalledMethod {
        let dir = root.join(name);
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("mine.py"), text).unwrap();
        InstalledMethod::open(Some(name), &dir.join("mine.py:solve")).unwrap()
    }

    #[test]
    fn outside_files_are_hashed_only_once_traced() {
        let root = tempfile::tempdir().unwrap();
        let method = install(root.path(), "lab", "");
        let key = root.path().join("key");
        fs::write(&key, "secret").unwrap();
        symlink(root.path(), root.path().join("lab/link")).unwrap();

        let methods = OfferedMethods::for_local_run(std::slice::from_ref(&method));
        let names = [
            "*.py",
            "../*.py",
            "../key",
            "absent/a.txt",
            "link/absent",
            "link/key",
            key.to_str().unwrap(),
        ];
        let checked = || -> Vec<String> {
            let contents = methods.hash_files(&method.id, names.map(str::to_owned).to_vec());
            contents.into_keys().collect()
        };
        assert_eq!(checked(), ["*.py", "absent/a.txt"]);

        let mut files = MethodFiles::default();
        files.read.insert(FileRead {
            name: "../key".to_owned(),
            path: String::new(),
            from_working_dir: String::new(),
            content: FileContent::Absent,
        });
        methods.add_traced(&method.path, &files);
        assert_eq!(checked(), ["*.py", "../key", "absent/a.txt"]);
    }

    #[test]
    fn name_decides_between_equal_main_files() {
        let root = tempfile::tempdir().unwrap();
        let installed = ["a", "b"].map(|name| install(root.path(), name, ""));
        let methods = OfferedMethods::for_local_run(&installed);

        for method in installed {
            assert_eq!(methods.find(&method.id), Some(method));
        }
    }

    #[test]
    fn method_is_offered_only_with_its_interpreter() {
        let root = tempfile::tempdir().unwrap();
        let methods = OfferedMethods::for_local_run(&[install(root.path(), "lab", "")]);

        for (first_line, is_offered) in [
            ("#!/no/such/python", false),
            ("#!/bin/sh -e", true),
            ("#!/usr/bin/env no-such-python", false),
            ("#!/usr/bin/env sh\r\n", true),
            ("#!/usr/bin/env -S PATH=/elsewhere own-python", true),
        ] {
            let edited = install(root.path(), "lab", first_line);
            methods.reopen();
            assert_eq!(
                methods.ids(),
                is_offered.then_some(edited.id).as_slice(),
                "{first_line}"
            );
        }
    }
}
