//! Lists the libraries that an interpreter's programs can import. This reads directories, and runs none of their code.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use roundhouse_proto::Digest;

use super::{PythonInstallation, SYSTEM_RUNTIME, entries, is_offered};

/// The number of files and directories that identify a library without a version.
const STAMPED_PATHS_MAX: usize = 256;
/// How much of each of those files is read.
const STAMPED_BYTES_MAX: u64 = 64 << 10;
/// The number of digits of the hash that stands in for a version.
const STAMP_CHARS: usize = 8;

impl PythonInstallation {
    /// Returns the version of each installed top-level module that the sandbox shows. A module that no installer has
    /// recorded gets a hash of its source instead.
    pub fn libraries(&self) -> BTreeMap<String, String> {
        let is_marked = self.environment_file().is_some();

        let mut libraries = BTreeMap::new();
        for directory in &self.package_dirs {
            let shows_all = is_marked || SYSTEM_RUNTIME.iter().any(|system| directory.starts_with(system));
            let paths = sorted_entries(directory);
            let versions = recorded_versions(&paths);

            for path in paths.iter().filter(|path| shows_all || is_offered(path)) {
                let Some(name) = module_name(path) else {
                    continue;
                };
                let version = || versions.get(name).cloned().unwrap_or_else(|| source_stamp(path));
                libraries.entry(name.to_owned()).or_insert_with(version);
            }
        }
        libraries
    }
}

/// Returns the name under which an entry of a package directory is imported, if it is a module.
fn module_name(path: &Path) -> Option<&str> {
    let is_module = path
        .extension()
        .is_none_or(|ending| ending == "py" || ending == "so");
    let name = path.file_name()?.to_str()?.split('.').next()?;
    let is_identifier = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');

    (is_module && is_identifier && name != "__pycache__").then_some(name)
}

/// Returns the versions that installers have recorded, by module. A namespace package has those of all its parts.
fn recorded_versions(paths: &[PathBuf]) -> BTreeMap<String, String> {
    let mut versions = BTreeMap::<String, String>::new();
    for path in paths {
        let Some((distribution, version)) = distribution_at(path) else {
            continue;
        };

        for module in modules_of(distribution, path) {
            let listed = versions.entry(module).or_default();
            if !listed.is_empty() {
                listed.push_str(", ");
            }
            listed.push_str(version);
        }
    }
    versions
}

/// Reads the name and the version from a path such as `numpy-2.1.0.dist-info` or `six-1.16.0-py3.11.egg-info`.
fn distribution_at(path: &Path) -> Option<(&str, &str)> {
    let name = path.file_name()?.to_str()?;
    let stem = name
        .strip_suffix(".dist-info")
        .or(name.strip_suffix(".egg-info"))?;

    let mut parts = stem.split('-');
    Some((parts.next()?, parts.next()?))
}

/// Returns the top-level modules of a distribution. Its list of files is the last resort, since that can have megabytes.
fn modules_of(distribution: &str, metadata: &Path) -> BTreeSet<String> {
    if let Ok(names) = fs::read_to_string(metadata.join("top_level.txt")) {
        return names.lines().map(str::to_owned).collect();
    }
    if metadata.with_file_name(distribution).exists() {
        return BTreeSet::from([distribution.to_owned()]);
    }

    let files = fs::read_to_string(metadata.join("RECORD")).unwrap_or_default();
    let names = files.lines().filter_map(|line| line.split(['/', '.']).next());
    names.map(str::to_owned).collect()
}

fn source_stamp(module: &Path) -> String {
    let mut pending = vec![module.to_owned()];
    let mut content = Vec::new();

    for _ in 0..STAMPED_PATHS_MAX {
        let Some(path) = pending.pop() else {
            break;
        };
        content.extend(path.file_name().unwrap_or_default().as_encoded_bytes());

        if path.is_file() {
            // An unreadable file counts as empty, since no program can import it.
            let _ = File::open(&path).and_then(|file| file.take(STAMPED_BYTES_MAX).read_to_end(&mut content));
        } else {
            let children = sorted_entries(&path).into_iter();
            pending.extend(children.filter(|child| module_name(child).is_some()));
        }
    }

    let digest = Digest::compute(&content).to_string();
    format!("#{}", &digest[..STAMP_CHARS])
}

fn sorted_entries(directory: &Path) -> Vec<PathBuf> {
    let mut paths = entries(directory);
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn only_importable_libraries_are_listed() {
        let home = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = home.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let python = PythonInstallation {
            name: "CPython 3.12.1".to_owned(),
            executable: home.path().join("bin/python"),
            package_dirs: vec![home.path().join("site")],
            last_examination: Default::default(),
        };

        write("site/numpy/__init__.py", "");
        write("site/numpy-2.1.0.dist-info/METADATA", "");
        write("site/dateutil/__init__.py", "");
        write(
            "site/python_dateutil-2.9.dist-info/RECORD",
            "dateutil/__init__.py,,\n",
        );
        write("site/own/__init__.py", "x = 1");
        let usual = serde_json::json!({"dateutil": "2.9", "numpy": "2.1.0"});
        assert_eq!(serde_json::json!(python.libraries()), usual);

        write("pyvenv.cfg", "");
        write("roundhouse-environment", "");
        let before = python.libraries();
        write("site/own/__pycache__/__init__.cpython-312.pyc", "");
        assert_eq!(python.libraries(), before);

        write("site/own/__init__.py", "x = 2");
        assert_ne!(python.libraries()["own"], before["own"]);
    }
}
